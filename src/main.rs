//! The program `quarry`: everything is in the library.

use std::io::{Write, stdout};

/// With the C library's, each thread that answers keeps what its largest answer took (docs/decisions/0016).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() {
    let status = quarry::cli::run(std::env::args_os());
    let _ = stdout().flush();
    // Without the destructors of RocksDB's globals: a thread that was not waited for any longer may still open or close the
    // database, and would abort the process when it meets what they leave.
    signal_hook::low_level::exit(status.into());
}
