//! `verifychain`: reads active-chain blocks back from disk and revalidates them.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use quarry_chain::ChainReader;
use quarry_core::consensus::{
    CheckedBlock, ConnectContext, check_block_context_free, check_block_contextual, connect_block,
};
use quarry_core::primitives::{BlockUndo, Coin, OutPoint, Txid};
use quarry_core::util::log;
use serde_json::json;

use crate::schema::method::{Call, Kind, Method, RpcResult, optional};

/// Default number of blocks to check (Bitcoin Core, `DEFAULT_CHECKBLOCKS`).
const DEFAULT_BLOCKS: u32 = 6;
/// The most thorough `checklevel`.
const HIGHEST_LEVEL: u8 = 4;

pub(crate) static METHODS: &[Method] = &[Method {
    name: "verifychain",
    params: &[
        optional(
            "checklevel",
            Kind::Integer,
            "How thorough the check is; each level includes the previous ones. 0: read the \
             blocks; 1: context-free checks; 2: read the undo data; 3: contextual checks and \
             reconnection against the undo data; 4: signatures",
        )
        .with_default("3"),
        optional(
            "nblocks",
            Kind::Integer,
            "The number of most recent blocks to check, or 0 for all",
        )
        .with_default("6"),
    ],
    description: "Revalidates the most recent blocks of the active chain. For a full database \
        check, stop the node and run `quarry verify-chain`.",
    result: "true|false whether verification succeeded; failures are detailed in the node's log",
    run: verifychain,
}];

fn verifychain(call: &Call<'_>) -> RpcResult {
    let level: u8 = call
        .args
        .integer::<i64>("checklevel")?
        .map_or(3, |level| u8::try_from(level.clamp(0, HIGHEST_LEVEL.into())).unwrap_or(0));
    let wanted: i64 = call.args.integer("nblocks")?.unwrap_or(DEFAULT_BLOCKS.into());
    let reader = &call.context.view();
    let tip = reader.tip().height;
    let blocks = match u32::try_from(wanted) {
        Ok(0) | Err(_) => tip,
        Ok(blocks) => blocks.min(tip),
    };
    for height in (tip - blocks + 1..=tip).rev() {
        call.check_cancelled()?;
        if let Err(reason) = verify(reader, height, level) {
            log::error!(height, reason, "verifychain: block failed verification");
            return Ok(json!(false));
        }
    }
    Ok(json!(true))
}

/// Fails with the reason why a block or its undo data is corrupt or invalid.
fn verify(reader: &ChainReader, height: u32, level: u8) -> Result<(), String> {
    let broken = |error: &dyn std::error::Error| error.to_string();
    let missing = |what: &str| format!("the {what} is missing");
    let hash = reader.hash_at(height).ok_or_else(|| missing("block"))?;
    let block = reader.block(&hash).map_err(|error| broken(&error))?;
    let block = Arc::new(block.ok_or_else(|| missing("block"))?);
    if level < 1 {
        return Ok(());
    }
    let spec = reader.spec();
    let checked = check_block_context_free(spec, block).map_err(|error| broken(&error))?;
    if level < 2 {
        return Ok(());
    }
    let undo = reader.undo(&hash).map_err(|error| broken(&error))?;
    let undo = undo.ok_or_else(|| missing("undo data"))?;
    if level < 3 {
        return Ok(());
    }
    let parent = checked.block().header.prev_block;
    let median_time_past = reader.header_info(&parent).map_or(0, |info| info.median_time_past);
    check_block_contextual(&checked, height, median_time_past).map_err(|error| broken(&error))?;
    let coins = spent_coins(&checked, &undo).ok_or("the undo data does not match the block")?;
    let context = ConnectContext {
        height,
        median_time_past,
        median_time_at: &|height| reader.median_time_at(height),
    };
    let effect = connect_block(spec, &checked, &context, &coins, &|_| false)
        .map_err(|error| broken(&error))?;
    if effect.undo != undo {
        return Err("the undo data differs from the coins that the block spent".to_owned());
    }
    if level < HIGHEST_LEVEL {
        return Ok(());
    }
    for (_, scripts) in effect.script_checks {
        scripts.verify().map_err(|error| broken(&error))?;
    }
    Ok(())
}

/// The coins from earlier blocks that a block spent, keyed by outpoint.
fn spent_coins(block: &CheckedBlock, undo: &BlockUndo) -> Option<HashMap<OutPoint, Coin>> {
    let own: HashSet<&Txid> = block.txids().iter().collect();
    let outpoints: Vec<OutPoint> = block.spent_outpoints().collect();
    let pairs = (outpoints.len() == undo.spent.len())
        .then(|| outpoints.into_iter().zip(undo.spent.iter().copied()))?;
    Some(pairs.filter(|(outpoint, _)| !own.contains(&outpoint.txid)).collect())
}
