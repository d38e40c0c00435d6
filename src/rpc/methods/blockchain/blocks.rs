//! Block queries: `getblock`, `getblockheader`, `getblockstats` and `getchaintxstats`.

use quarry_chain::{ChainReader, HeaderInfo, Tip};
use quarry_core::primitives::{Block, BlockHash, Decode, Transaction};
use quarry_core::util::input::excerpt;
use serde_json::{Map, Value};

use super::block_stats::BlockStats;
use crate::error::{RpcError, code, db_read};
use crate::json::core_types;
use crate::results::{GetBlockHeaderResult, GetBlockResult, GetBlockStats, GetChainTxStats};
use crate::schema::method::{
    AnyMethod, Call, DefaultValue, JsonText, Kind, Method, RpcResult, SAMPLE_BLOCK, optional,
    required,
};

/// Default window of `getchaintxstats` in seconds: one month, as in Bitcoin Core.
const DEFAULT_WINDOW_SECONDS: u32 = 30 * 24 * 60 * 60;
/// Bytes of response buffer to reserve for each byte of a block whose transactions are decoded. A
/// transaction's JSON is about ten times as large as its binary form.
const JSON_BYTES_PER_BLOCK_BYTE: usize = 12;

pub(crate) static METHODS: &[&AnyMethod] =
    &[&GETBLOCK, &GETBLOCKHEADER, &GETBLOCKSTATS, &GETCHAINTXSTATS];

pub(crate) const GETBLOCK: Method<JsonText<GetBlockResult>> = Method {
    name: "getblock",
    params: &[
        required("blockhash", Kind::Text, "The block hash"),
        optional(
            "verbosity",
            Kind::Verbosity,
            "0 for hex-encoded data, 1 for an object with txids, 2 to add decoded \
             transactions, 3 to add the prevout of each input",
        )
        .with_default(DefaultValue::Integer(1))
        .with_alias("verbose"),
    ],
    description: "Returns a block from the active chain or a fork.",
    run: getblock,
};

pub(crate) const GETBLOCKHEADER: Method<GetBlockHeaderResult> = Method {
    name: "getblockheader",
    params: &[
        required("blockhash", Kind::Text, "The block hash"),
        optional("verbose", Kind::Boolean, "true for an object, false for hex-encoded data")
            .with_default(DefaultValue::Boolean(true)),
    ],
    description: "Returns a block header from the active chain or a fork.",
    run: getblockheader,
};

pub(crate) const GETBLOCKSTATS: Method<JsonText<GetBlockStats>> = Method {
    name: "getblockstats",
    params: &[
        required(
            "hash_or_height",
            Kind::IntegerOrText,
            "The hash or height of a block on the active chain",
        )
        .with_example("0"),
        optional("stats", Kind::List, "The statistics to return (default: all)"),
    ],
    description: "Returns statistics for a block.",
    run: getblockstats,
};

pub(crate) const GETCHAINTXSTATS: Method<GetChainTxStats> = Method {
    name: "getchaintxstats",
    params: &[
        optional("nblocks", Kind::Integer, "The window size in blocks (default: one month)"),
        optional("blockhash", Kind::Text, "The last block of the window (default: the tip)")
            .with_example(SAMPLE_BLOCK),
    ],
    description: "Returns the total number of transactions in the chain and their rate over \
        a window of blocks.",
    run: getchaintxstats,
};

/// Looks up the header whose hash is in the argument `name`.
pub(crate) fn known_header(call: &Call<'_>, name: &str) -> Result<HeaderInfo, RpcError> {
    header_in(call.context.reader(), call, name)
}

/// Like `known_header`, but looks in `reader`, which may be a snapshot of the chain.
fn header_in(reader: &ChainReader, call: &Call<'_>, name: &str) -> Result<HeaderInfo, RpcError> {
    let hash: BlockHash = call.args.required_block_hash(name)?;
    reader.header_info(&hash).ok_or_else(|| RpcError::not_found("Block not found"))
}

fn getblockheader(call: &Call<'_>) -> RpcResult<GetBlockHeaderResult> {
    let reader = &call.context.view();
    let info = header_in(reader, call, "blockhash")?;
    if call.args.boolean_or_default("verbose")? {
        let header = core_types::header(reader, &info, &reader.tip());
        return Ok(GetBlockHeaderResult::Decoded(Box::new(header)));
    }
    Ok(GetBlockHeaderResult::Hex(hex::encode(info.header.to_array())))
}

fn getblock(call: &Call<'_>) -> RpcResult<JsonText<GetBlockResult>> {
    let verbosity = call.args.verbosity("verbosity")?;
    let reader = &call.context.view();
    let info = header_in(reader, call, "blockhash")?;
    let hash = info.hash;
    let raw = db_read(reader.raw_block(&hash))?.ok_or_else(not_available)?;
    if verbosity == 0 {
        return Ok(JsonText::hex(&raw));
    }

    let block = db_read(Block::from_bytes(&raw))?;
    let tip = &reader.tip();
    let header = core_types::header(reader, &info, tip);
    if verbosity == 1 {
        let txids = block.transactions.iter().map(Transaction::txid).collect();
        return JsonText::of(&GetBlockResult::WithTxids(core_types::block(header, &block, txids)));
    }

    // Only active-chain blocks have undo data, which fees and prevouts require.
    let undo = db_read(reader.undo(&hash))?;
    let spent = undo.as_ref().map(|undo| &undo.spent[..]);
    let with_prevouts = verbosity >= 3;
    let address_version = reader.spec().address_version;
    let decoded = core_types::block_transactions(&block, spent, with_prevouts, address_version);
    let result = core_types::block(header, &block, decoded);
    JsonText::of_view(&result, JSON_BYTES_PER_BLOCK_BYTE * raw.len())
}

fn not_available() -> RpcError {
    RpcError::new(code::MISC_ERROR, "Block not available (not fully downloaded)")
}

fn getblockstats(call: &Call<'_>) -> RpcResult<JsonText<GetBlockStats>> {
    let reader = &call.context.view();
    let info = block_by_hash_or_height(call, reader, &reader.tip())?;
    if !info.in_active_chain {
        let message = format!("Block is not in chain {}", reader.spec().name);
        return Err(RpcError::invalid_parameter(message));
    }
    let block = db_read(reader.block(&info.hash))?.ok_or_else(not_available)?;
    let undo = db_read(reader.undo(&info.hash))?.ok_or_else(not_available)?;
    let stats = BlockStats::of(&block, &undo.spent).ok_or_else(|| {
        RpcError::new(code::DATABASE_ERROR, "database: undo data does not match the block")
    })?;
    let result = stats.to_result(&info, reader.spec().subsidy_at(info.height));
    match call.args.list("stats") {
        None | Some([]) => JsonText::of(&result),
        Some(names) => select_stats(&result, names),
    }
}

/// Returns only the statistics that `names` lists, in that order and without duplicates. Fails on
/// an unknown name.
fn select_stats(stats: &GetBlockStats, names: &[Value]) -> RpcResult<JsonText<GetBlockStats>> {
    let stats = serde_json::to_value(stats).map_err(RpcError::internal)?;
    let mut selected = Map::new();
    for name in names {
        let Some(name) = name.as_str() else {
            let message = "stats: each statistic name must be a string";
            return Err(RpcError::wrong_type(message));
        };
        let Some(value) = stats.get(name) else {
            let name = excerpt(name);
            let message = format!("Invalid selected statistic '{name}'");
            return Err(RpcError::invalid_parameter(message));
        };
        selected.insert(name.to_owned(), value.clone());
    }
    JsonText::of_view(&selected, 0)
}

fn block_by_hash_or_height(
    call: &Call<'_>,
    reader: &ChainReader,
    tip: &Tip,
) -> Result<HeaderInfo, RpcError> {
    if call.args.text("hash_or_height").is_some() {
        return header_in(reader, call, "hash_or_height");
    }
    let height: i64 = call.args.required_integer("hash_or_height")?;
    if height < 0 {
        let message = format!("Target block height {height} is negative");
        return Err(RpcError::invalid_parameter(message));
    }
    let hash = u32::try_from(height).ok().and_then(|height| reader.hash_at(height));
    hash.and_then(|hash| reader.header_info(&hash)).ok_or_else(|| {
        let message = format!("Target block height {height} after current tip {}", tip.height);
        RpcError::invalid_parameter(message)
    })
}

fn getchaintxstats(call: &Call<'_>) -> RpcResult<GetChainTxStats> {
    let reader = &call.context.view();
    let tip = &reader.tip();
    let last_hash = call.args.block_hash("blockhash")?.unwrap_or(tip.hash);
    let last =
        reader.header_info(&last_hash).ok_or_else(|| RpcError::not_found("Block not found"))?;
    if !last.in_active_chain {
        return Err(RpcError::invalid_parameter("Block is not in main chain"));
    }
    let blocks = window_size(call, last.height)?;
    let first_height = last.height.saturating_sub(blocks);
    let first = reader
        .hash_at(first_height)
        .and_then(|hash| reader.header_info(&hash))
        .ok_or_else(|| RpcError::internal("the active chain has a gap"))?;

    let before_window = reader.transactions_up_to(first_height);
    let total = reader.transactions_up_to(last.height);
    let seconds = i64::from(last.median_time_past) - i64::from(first.median_time_past);
    let count = total.saturating_sub(before_window);
    let has_window = blocks > 0;
    Ok(GetChainTxStats {
        time: last.header.time,
        txcount: total,
        window_final_block_hash: last.hash,
        window_final_block_height: last.height,
        window_block_count: blocks,
        window_interval: has_window.then_some(seconds),
        window_tx_count: has_window.then_some(count),
        txrate: rate_per_second(count, seconds),
    })
}

/// The rate of `count` events in `seconds`; `None` if no time has passed, as in an empty window.
fn rate_per_second(count: u64, seconds: i64) -> Option<f64> {
    let count = u32::try_from(count).ok()?;
    let seconds = u32::try_from(seconds).ok()?;
    (seconds > 0).then(|| f64::from(count) / f64::from(seconds))
}

/// The size in blocks of the window that ends at `height`.
fn window_size(call: &Call<'_>, height: u32) -> Result<u32, RpcError> {
    let Some(requested) = call.args.integer::<i64>("nblocks")? else {
        let blocks_per_month = DEFAULT_WINDOW_SECONDS / call.context.spec().target_spacing.max(1);
        return Ok(blocks_per_month.min(height.saturating_sub(1)));
    };
    match u32::try_from(requested) {
        Ok(blocks) if blocks == 0 || blocks < height => Ok(blocks),
        Ok(_) | Err(_) => Err(RpcError::invalid_parameter(
            "Invalid block count: should be between 0 and the block's height - 1",
        )),
    }
}
