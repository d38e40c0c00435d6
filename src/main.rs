//! Quarry: a peer-to-peer proof-of-work payment node that uses Bitcoin's formats.
//!
//! This crate is the command line. `docs/dev/architecture.md` describes the crates below it.

mod cli;

use std::io::{Write, stdout};

/// With the system allocator, each thread that serves requests retains the memory of its largest
/// response (see decision 0016 in docs/dev/decisions/).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() {
    let status = cli::run(std::env::args_os());
    let _ = stdout().flush();
    // `_exit` skips RocksDB's static destructors. A thread that missed the shutdown timeout may
    // still be opening or closing the database, and would abort the process if it used the
    // destroyed globals.
    signal_hook::low_level::exit(status.into());
}
