//! The `print-blockchain` command.

use std::io::{self, BufWriter, Write};

use serde::Serialize;

use super::super::access::{Access, Missing};
use super::super::args::PrintArgs;
use super::super::block_json::{self, pychain};
use super::super::context::Context;
use super::super::error::{CliError, CliResult};
use super::super::output::JsonArray;

/// Prints the active chain from the tip to the genesis block.
pub(super) fn run(context: &Context, args: &PrintArgs) -> CliResult {
    let access = Access::find(context, Missing::Refuse)?;
    let out = BufWriter::new(io::stdout().lock());
    match (args.full, context.out.is_json()) {
        (Some(None), _) => full(&access, out, |block| block)?,
        (Some(Some(true)), _) => full(&access, out, pychain::Block::from)?,
        (None | Some(Some(false)), true) => {
            let mut array = JsonArray::begin(out)?;
            hashes(&access, |hash| Ok(array.push(&hash)?))?;
            array.end()?;
        }
        (None | Some(Some(false)), false) => {
            let mut out = out;
            hashes(&access, |hash| Ok(writeln!(out, "{hash}")?))?;
            out.flush()?;
        }
    }
    access.close()
}

fn hashes(access: &Access, mut print: impl FnMut(String) -> CliResult) -> CliResult {
    let (height, tip) = access.tip()?;
    print(tip.to_string())?;
    for height in (0..height).rev() {
        print(access.hash_at(height)?.to_string())?;
    }
    match access.hash_at(height)? == tip {
        true => Ok(()),
        false => Err(CliError::failure(
            "the chain was reorganised while printing, so the output mixes two branches; try again",
        )),
    }
}

/// Prints full blocks. It follows parent hashes, so the output is a single branch even if a reorg
/// happens meanwhile.
fn full<T: Serialize>(
    access: &Access,
    out: impl Write,
    format: impl Fn(block_json::Block) -> T,
) -> CliResult {
    let mut array = JsonArray::begin(out)?;
    let (top, mut hash) = access.tip()?;
    for height in (0..=top).rev() {
        let block = access.block(&hash)?;
        array.push(&format(block_json::Block::new(&block, height)))?;
        hash = block.header.prev_block;
    }
    Ok(array.end()?)
}
