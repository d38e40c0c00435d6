//! `verifychain`: reads active-chain blocks back from disk and revalidates them.

use std::collections::{HashMap, HashSet};
use std::error::Error;
use std::sync::Arc;

use quarry_chain::ChainReader;
use quarry_core::consensus::{
    CheckedBlock, ConnectContext, check_block_context_free, check_block_contextual, connect_block,
};
use quarry_core::primitives::{BlockUndo, Coin, OutPoint, Txid};
use quarry_core::util::log;

use crate::results::VerifyChain;
use crate::schema::method::{AnyMethod, Call, DefaultValue, Kind, Method, RpcResult, optional};

/// Default number of blocks to check (Bitcoin Core, `DEFAULT_CHECKBLOCKS`).
const DEFAULT_BLOCKS: i64 = 6;

// The lowest `checklevel` that includes each check.
const CONTEXT_FREE_LEVEL: i64 = 1;
const UNDO_DATA_LEVEL: i64 = 2;
const CONTEXTUAL_LEVEL: i64 = 3;
const SIGNATURE_LEVEL: i64 = 4;

pub(crate) static METHODS: &[&AnyMethod] = &[&VERIFYCHAIN];

pub(crate) const VERIFYCHAIN: Method<VerifyChain> = Method {
    name: "verifychain",
    params: &[
        optional(
            "checklevel",
            Kind::Integer,
            "How thorough the check is; each level includes the previous ones. 0: read the \
             blocks; 1: context-free checks; 2: read the undo data; 3: contextual checks and \
             reconnection against the undo data; 4: signatures",
        )
        .with_default(DefaultValue::Integer(CONTEXTUAL_LEVEL)),
        optional(
            "nblocks",
            Kind::Integer,
            "The number of most recent blocks to check, or 0 for all",
        )
        .with_default(DefaultValue::Integer(DEFAULT_BLOCKS)),
    ],
    description: "Revalidates the most recent blocks of the active chain. For a full database \
        check, stop the node and run `quarry verify-chain`.",
    run: verifychain,
};

fn verifychain(call: &Call<'_>) -> RpcResult<VerifyChain> {
    let level: i64 = call.args.integer_or_default("checklevel")?;
    let requested: i64 = call.args.integer_or_default("nblocks")?;
    let reader = &call.context.view();
    let tip_height = reader.tip().height;
    // A count of 0, or one that is negative or huge, selects all blocks except the genesis block.
    let blocks = match u32::try_from(requested) {
        Ok(0) | Err(_) => tip_height,
        Ok(blocks) => blocks.min(tip_height),
    };
    for height in (tip_height - blocks + 1..=tip_height).rev() {
        call.check_cancelled()?;
        if let Err(error) = verify(reader, height, level) {
            let reason = error.to_string();
            log::error!(height, reason, "verifychain: block failed verification");
            return Ok(VerifyChain(false));
        }
    }
    Ok(VerifyChain(true))
}

/// Checks the active-chain block at `height` as thoroughly as the `checklevel` `level` demands. The
/// error says why the block or its undo data is corrupt or invalid.
fn verify(reader: &ChainReader, height: u32, level: i64) -> Result<(), Box<dyn Error>> {
    let missing = |what: &str| format!("the {what} is missing");
    let hash = reader.hash_at(height).ok_or_else(|| missing("block"))?;
    let block = reader.block(&hash)?.ok_or_else(|| missing("block"))?;
    if level < CONTEXT_FREE_LEVEL {
        return Ok(());
    }

    let spec = reader.spec();
    let checked = check_block_context_free(spec, Arc::new(block))?;
    if level < UNDO_DATA_LEVEL {
        return Ok(());
    }

    let undo = reader.undo(&hash)?.ok_or_else(|| missing("undo data"))?;
    if level < CONTEXTUAL_LEVEL {
        return Ok(());
    }

    let parent = checked.block().header.prev_block;
    let median_time_past = reader.header_info(&parent).map_or(0, |info| info.median_time_past);
    check_block_contextual(&checked, height, median_time_past)?;
    let coins = spent_coins(&checked, &undo).ok_or("the undo data does not match the block")?;
    let context = ConnectContext {
        height,
        median_time_past,
        median_time_at: &|height| reader.median_time_at(height),
    };
    // Treat no transaction as already verified, so that every signature check is returned.
    let is_verified = |_: &Txid| false;
    let effect = connect_block(spec, &checked, &context, &coins, &is_verified)?;
    if effect.undo != undo {
        return Err("the undo data differs from the coins that the block spent".into());
    }
    if level < SIGNATURE_LEVEL {
        return Ok(());
    }

    for (_, scripts) in effect.script_checks {
        scripts.verify()?;
    }
    Ok(())
}

/// The coins from earlier blocks that a block spent, keyed by outpoint. Returns `None` unless the
/// undo data has one coin for each input.
fn spent_coins(block: &CheckedBlock, undo: &BlockUndo) -> Option<HashMap<OutPoint, Coin>> {
    let block_txids: HashSet<&Txid> = block.txids().iter().collect();
    let outpoints: Vec<OutPoint> = block.spent_outpoints().collect();
    if outpoints.len() != undo.spent.len() {
        return None;
    }
    let coins = outpoints
        .into_iter()
        .zip(undo.spent.iter().copied())
        .filter(|(outpoint, _)| !block_txids.contains(&outpoint.txid))
        .collect();
    Some(coins)
}
