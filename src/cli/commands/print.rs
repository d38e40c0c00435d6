//! The `print-blockchain` command.

use std::io::{self, BufWriter, Write};

use itertools::Itertools;
use serde::Serialize;

use crate::cli::args::PrintArgs;
use crate::cli::backend::{Backend, HASHES_PER_REQUEST, IfMissing};
use crate::cli::block_json::{self, pychain};
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult};
use crate::cli::term::output::JsonArray;

/// Prints the active chain from the tip to the genesis block.
pub(super) fn run(context: &Context, args: &PrintArgs) -> CliResult {
    let backend = Backend::find(context, IfMissing::Fail)?;
    let mut out = BufWriter::new(io::stdout().lock());
    match args.full {
        // `--full`
        Some(None) => print_blocks(&backend, out, |block| block)?,
        // `--full y`
        Some(Some(true)) => print_blocks(&backend, out, pychain::Block::from)?,
        // No flag, or `--full n`
        None | Some(Some(false)) if context.out.is_json() => {
            let mut array = JsonArray::begin(out)?;
            print_hashes(&backend, |hash| Ok(array.push(&hash)?))?;
            array.end()?;
        }
        None | Some(Some(false)) => {
            print_hashes(&backend, |hash| Ok(writeln!(out, "{hash}")?))?;
            out.flush()?;
        }
    }
    backend.close()
}

/// Passes the block hashes to `print`, from the tip down. They are fetched by height, so this fails
/// at the end if a reorg has replaced the tip meanwhile.
fn print_hashes(backend: &Backend, mut print: impl FnMut(String) -> CliResult) -> CliResult {
    let (height, tip) = backend.tip()?;
    print(tip.to_string())?;
    for heights in &(0..height).rev().chunks(HASHES_PER_REQUEST) {
        for hash in backend.hashes_at(heights)? {
            print(hash.to_string())?;
        }
    }
    if backend.hashes_at(height..=height)? == [tip] {
        Ok(())
    } else {
        Err(CliError::failure(
            "the chain was reorganised while printing, so the output mixes two branches; try again",
        ))
    }
}

/// Prints full blocks. It follows parent hashes, so the output is a single branch even if a reorg
/// happens meanwhile.
fn print_blocks<T: Serialize>(
    backend: &Backend,
    out: impl Write,
    format: impl Fn(block_json::Block) -> T,
) -> CliResult {
    let mut array = JsonArray::begin(out)?;
    let (tip_height, mut hash) = backend.tip()?;
    for height in (0..=tip_height).rev() {
        let block = backend.block(&hash)?;
        array.push(&format(block_json::Block::new(&block, height)))?;
        hash = block.header.prev_block;
    }
    Ok(array.end()?)
}
