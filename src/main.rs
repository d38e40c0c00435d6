//! The program `quarry`: everything is in the library.

use std::process::ExitCode;

/// With the C library's, each thread that answers keeps what its largest answer took (docs/decisions/0016).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    quarry::cli::run(std::env::args_os())
}
