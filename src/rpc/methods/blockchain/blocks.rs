//! Block queries: `getblock`, `getblockheader`, `getblockstats` and `getchaintxstats`.

use quarry_chain::{ChainReader, HeaderInfo, Tip};
use quarry_core::primitives::{Amount, Block, BlockHash, Coin, Decode, Encode, Transaction};
use quarry_core::util::input::excerpt;
use serde_json::{Map, Value, json};

use super::block_stats::{BlockStats, utxo_bytes};
use crate::error::{RpcError, code, db_read};
use crate::json::core_types;
use crate::schema::method::{Call, Kind, Method, RpcResult, SAMPLE_BLOCK, optional, required};

/// Default window of `getchaintxstats` in seconds: one month, as in Bitcoin Core.
const DEFAULT_WINDOW_SECONDS: u32 = 30 * 24 * 60 * 60;
/// Bytes of response buffer to reserve for each byte of a block whose transactions are decoded. A
/// transaction's JSON is about ten times as large as its binary form.
const JSON_BYTES_PER_BLOCK_BYTE: usize = 12;

pub(crate) static METHODS: &[Method] = &[
    Method {
        name: "getblock",
        params: &[
            required("blockhash", Kind::Text, "The block hash"),
            optional(
                "verbosity",
                Kind::Verbosity,
                "0 for hex-encoded data, 1 for an object with txids, 2 to add decoded \
                 transactions, 3 to add the prevout of each input",
            )
            .with_default("1")
            .with_alias("verbose"),
        ],
        description: "Returns a block from the active chain or a fork.",
        result: "\"hex\" (string) with verbosity 0\n{\"hash\": \"hex\", \"confirmations\": n \
            (-1 if not on the active chain), \"size\": n, \"strippedsize\": n, \"weight\": n, \
            \"coinbase_tx\": {\"version\": n, \"locktime\": n, \"sequence\": n, \"coinbase\": \
            \"hex\"}, \"height\": n, \"version\": n, \"versionHex\": \"hex\", \"merkleroot\": \
            \"hex\", \"tx\": [\"txid\"|{...}, ...], \"time\": n, \"mediantime\": n, \"nonce\": \
            n, \"bits\": \"hex\", \"target\": \"hex\", \"difficulty\": n, \"chainwork\": \
            \"hex\", \"nTx\": n, \"previousblockhash\"?: \"hex\", \"nextblockhash\"?: \"hex\"} \
            (object)",
        run: getblock,
    },
    Method {
        name: "getblockheader",
        params: &[
            required("blockhash", Kind::Text, "The block hash"),
            optional("verbose", Kind::Boolean, "true for an object, false for hex-encoded data")
                .with_default("true"),
        ],
        description: "Returns a block header from the active chain or a fork.",
        result: "\"hex\" (string) if verbose is false\n{\"hash\": \"hex\", \"confirmations\": n \
            (-1 if not on the active chain), \"height\": n, \"version\": n, \"versionHex\": \
            \"hex\", \"merkleroot\": \"hex\", \"time\": n, \"mediantime\": n, \"nonce\": n, \
            \"bits\": \"hex\", \"target\": \"hex\", \"difficulty\": n, \"chainwork\": \"hex\", \
            \"nTx\": n, \"previousblockhash\"?: \"hex\", \"nextblockhash\"?: \"hex\"} (object)",
        run: getblockheader,
    },
    Method {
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
        description: "Returns statistics for a block. Amounts are in satoshis and fee rates in \
            sat/vB. The coinbase counts only towards `outs`, `txs`, `subsidy` and the UTXO set \
            changes.",
        result: "{\"avgfee\"?: n, \"avgfeerate\"?: n, \"avgtxsize\"?: n, \"blockhash\"?: \
            \"hex\", \"feerate_percentiles\"?: [n, ...] (10th, 25th, 50th, 75th, 90th by size), \
            \"height\"?: n, \"ins\"?: n, \"maxfee\"?: n, \"maxfeerate\"?: n, \"maxtxsize\"?: n, \
            \"medianfee\"?: n, \"mediantime\"?: n, \"mediantxsize\"?: n, \"minfee\"?: n, \
            \"minfeerate\"?: n, \"mintxsize\"?: n, \"outs\"?: n, \"subsidy\"?: n, \
            \"swtotal_size\"?: n, \"swtotal_weight\"?: n, \"swtxs\"?: n, \"time\"?: n, \
            \"total_out\"?: n, \"total_size\"?: n, \"total_weight\"?: n, \"totalfee\"?: n, \
            \"txs\"?: n, \"utxo_increase\"?: n, \"utxo_size_inc\"?: n, \
            \"utxo_increase_actual\"?: n, \"utxo_size_inc_actual\"?: n} (object)",
        run: getblockstats,
    },
    Method {
        name: "getchaintxstats",
        params: &[
            optional("nblocks", Kind::Integer, "The window size in blocks (default: one month)"),
            optional("blockhash", Kind::Text, "The last block of the window (default: the tip)")
                .with_example(SAMPLE_BLOCK),
        ],
        description: "Returns the total number of transactions in the chain and their rate over \
            a window of blocks.",
        result: "{\"time\": n, \"txcount\": n, \"window_final_block_hash\": \"hex\", \
            \"window_final_block_height\": n, \"window_block_count\": n, \"window_interval\"?: \
            n (seconds), \"window_tx_count\"?: n, \"txrate\"?: n (per second)} (object)",
        run: getchaintxstats,
    },
];

/// Looks up the header whose hash is in the argument `name`.
pub(crate) fn known_header(call: &Call<'_>, name: &str) -> Result<HeaderInfo, RpcError> {
    header_in(call.context.reader(), call, name)
}

/// Like `known_header`, but looks in `reader`, which may be a snapshot of the chain.
fn header_in(reader: &ChainReader, call: &Call<'_>, name: &str) -> Result<HeaderInfo, RpcError> {
    let hash: BlockHash = call.args.required_block_hash(name)?;
    reader.header_info(&hash).ok_or_else(|| RpcError::not_found("Block not found"))
}

fn getblockheader(call: &Call<'_>) -> RpcResult {
    let reader = &call.context.view();
    let info = header_in(reader, call, "blockhash")?;
    if call.args.boolean("verbose").unwrap_or(true) {
        return Ok(json!(core_types::header(reader, &info, &reader.tip())));
    }
    Ok(json!(hex::encode(info.header.to_array())))
}

fn getblock(call: &Call<'_>) -> RpcResult {
    let verbosity = call.args.verbosity("verbosity", 1)?;
    let reader = &call.context.view();
    let info = header_in(reader, call, "blockhash")?;
    let hash = info.hash;
    let raw = db_read(reader.raw_block(&hash))?.ok_or_else(not_available)?;
    if verbosity == 0 {
        return call.hex_result(&raw);
    }

    let block = db_read(Block::from_bytes(&raw))?;
    let tip = &reader.tip();
    let header = core_types::header(reader, &info, tip);
    if verbosity == 1 {
        let txids = block.transactions.iter().map(Transaction::txid).collect();
        return call.typed_result(&core_types::block(header, &block, txids));
    }

    // Only active-chain blocks have undo data, which fees and prevouts require.
    let undo = db_read(reader.undo(&hash))?;
    let spent = undo.as_ref().map(|undo| &undo.spent[..]);
    let with_prevouts = verbosity >= 3;
    let address_version = reader.spec().address_version;
    let decoded = core_types::block_transactions(&block, spent, with_prevouts, address_version);
    let result = core_types::block(header, &block, decoded);
    call.sized_result(&result, JSON_BYTES_PER_BLOCK_BYTE * raw.len())
}

fn not_available() -> RpcError {
    RpcError::new(code::MISC_ERROR, "Block not available (not fully downloaded)")
}

fn getblockstats(call: &Call<'_>) -> RpcResult {
    let reader = &call.context.view();
    let info = block_by_hash_or_height(call, reader, &reader.tip())?;
    if !info.in_active_chain {
        let message = format!("Block is not in chain {}", reader.spec().name);
        return Err(RpcError::invalid_parameter(message));
    }
    let block = db_read(reader.block(&info.hash))?.ok_or_else(not_available)?;
    let undo = db_read(reader.undo(&info.hash))?.ok_or_else(not_available)?;
    let stats = all_stats(&info, &block, &undo.spent, reader.spec().subsidy_at(info.height))?;
    match call.args.list("stats") {
        None | Some([]) => Ok(Value::Object(stats)),
        Some(names) => select_stats(&stats, names),
    }
}

/// Returns only the statistics that `names` lists. Fails on an unknown name.
fn select_stats(stats: &Map<String, Value>, names: &[Value]) -> RpcResult {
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
    Ok(Value::Object(selected))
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

/// The full result of `getblockstats`, with sorted keys. `spent` is the block's undo data.
fn all_stats(
    info: &HeaderInfo,
    block: &Block,
    spent: &[Coin],
    subsidy: Amount,
) -> Result<Map<String, Value>, RpcError> {
    let stats = BlockStats::of(block, spent).ok_or_else(|| {
        RpcError::new(code::DATABASE_ERROR, "database: undo data does not match the block")
    })?;
    let mut fields = stats.to_json();
    let mut put = |name: &str, value: Value| fields.insert(name.to_owned(), value);
    put("blockhash", json!(info.hash));
    put("height", json!(info.height));
    put("mediantime", json!(info.median_time_past));
    put("subsidy", json!(subsidy.units()));
    put("time", json!(info.header.time));

    // The `_actual` values exclude unspendable outputs. Only the genesis block can have one.
    let outputs = block.transactions.iter().flat_map(|tx| &tx.outputs);
    let mut unspendable = 0;
    let mut unspendable_bytes = 0;
    for output in outputs.filter(|output| output.script_pubkey.as_p2pkh().is_none()) {
        unspendable += 1;
        unspendable_bytes += utxo_bytes(output.encoded_len());
    }
    put("utxo_increase_actual", json!(stats.utxo_increase - unspendable));
    put("utxo_size_inc_actual", json!(stats.utxo_bytes - unspendable_bytes));
    fields.sort_keys();
    Ok(fields)
}

fn getchaintxstats(call: &Call<'_>) -> RpcResult {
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
    let mut fields = json!({
        "time": last.header.time,
        "txcount": total,
        "window_final_block_hash": last.hash,
        "window_final_block_height": last.height,
        "window_block_count": blocks,
    });
    if blocks > 0 {
        let seconds = i64::from(last.median_time_past) - i64::from(first.median_time_past);
        let count = total.saturating_sub(before_window);
        fields["window_interval"] = json!(seconds);
        fields["window_tx_count"] = json!(count);
        if seconds > 0
            && let Ok(seconds) = u32::try_from(seconds)
            && let Ok(count) = u32::try_from(count)
        {
            let rate = f64::from(count) / f64::from(seconds);
            fields["txrate"] = json!(rate);
        }
    }
    Ok(fields)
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
