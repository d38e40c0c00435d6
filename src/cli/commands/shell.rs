//! `completions` and `man`: shell integration, generated from the argument definitions.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use clap::CommandFactory;
use clap_complete::Shell;

use crate::cli::args::Args;
use crate::cli::error::{CliResult, Context as _};

/// Prints the completion script for `shell`.
pub(super) fn completions(shell: Shell) -> CliResult {
    // clap_complete panics on a write error, such as a closed pipe, so it writes to memory.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Args::command(), "quarry", &mut script);
    let mut out = io::stdout().lock();
    out.write_all(&script)?;
    Ok(out.flush()?)
}

/// Writes `quarry.1` and one page per command to `directory`.
pub(super) fn man_pages(directory: &Path) -> CliResult {
    fs::create_dir_all(directory)
        .and_then(|()| clap_mangen::generate_to(Args::command(), directory))
        .or_fail_to(format!("write man pages to {}", directory.display()))
}
