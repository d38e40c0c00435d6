//! Mempool methods.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use quarry_core::primitives::{Amount, Encode, OutPoint, Txid};
use quarry_mempool::{EntryInfo, ImportOptions, MempoolInfo, OrphanInfo};
use serde::{Serialize, Serializer};
use serde_json::{Map, Value, json};

use crate::error::{RpcError, code, db_read};
use crate::json::amount::{capped_amount, signed_amount};
use crate::json::core_types::WITNESS_SCALE_FACTOR;
use crate::results::{DecimalAmount, GetMempoolInfo, SpenderEntry};
use crate::schema::arguments::{Arguments, parse_path};
use crate::schema::method::{Call, Kind, Method, RpcResult, optional, required};

const VERBOSE: &str = "true for an object of entries keyed by txid, false for an array of txids";
const ENTRIES_RESULT: &str = "[\"txid\", ...] (array), or {\"<txid>\": {...}, ...} (object)";

pub(crate) static METHODS: &[Method] = &[
    Method {
        name: "getmempoolancestors",
        params: &[
            required("txid", Kind::Text, "The transaction id"),
            optional("verbose", Kind::Boolean, VERBOSE).with_default("false"),
        ],
        description: "Returns the in-mempool ancestors of a mempool transaction, parents first.",
        result: ENTRIES_RESULT,
        run: getmempoolancestors,
    },
    Method {
        name: "getmempooldescendants",
        params: &[
            required("txid", Kind::Text, "The transaction id"),
            optional("verbose", Kind::Boolean, VERBOSE).with_default("false"),
        ],
        description: "Returns the in-mempool descendants of a mempool transaction, parents first.",
        result: ENTRIES_RESULT,
        run: getmempooldescendants,
    },
    Method {
        name: "getmempoolentry",
        params: &[required("txid", Kind::Text, "The transaction id")],
        description: "Returns the mempool entry of a transaction.",
        result: "{...} (object)",
        run: getmempoolentry,
    },
    Method {
        name: "getmempoolinfo",
        params: &[],
        description: "Returns the state of the mempool. Fee rates are in coins/kvB.",
        result: "{\"loaded\": true|false, \"size\": n (number of transactions), \"bytes\": n, \
            \"usage\": n, \"total_fee\": n, \"maxmempool\": n, \"mempoolminfee\": n, \
            \"minrelaytxfee\": n, \"incrementalrelayfee\": n, \"unbroadcastcount\": n, \
            \"permitbaremultisig\": false, \"maxdatacarriersize\": n, \"fullrbf\": true} (object)",
        run: getmempoolinfo,
    },
    Method {
        name: "getprioritisedtransactions",
        params: &[],
        description: "Returns the fee deltas set by prioritisetransaction, in satoshis.",
        result: "{\"<txid>\": {\"fee_delta\": n, \"in_mempool\": true|false, \"modified_fee\"?: \
            n}, ...} (object)",
        run: getprioritisedtransactions,
    },
    Method {
        name: "getorphantxs",
        params: &[optional(
            "verbosity",
            Kind::Integer,
            "0 for txids, 1 to add sizes and source peers, 2 to add the transaction hex",
        )
        .with_default("0")],
        description: "Returns the orphan transactions, whose parents are unknown. `from` holds \
            the sender's `id` in `getpeerinfo`, and is empty once that peer has disconnected.",
        result: "[\"txid\", ...] (array), or [{\"txid\": \"hex\", \"wtxid\": \"hex\", \
            \"bytes\": n, \"vsize\": n, \"weight\": n, \"from\": [n, ...], \"hex\"?: \"hex\"}, \
            ...] (array)",
        run: getorphantxs,
    },
    Method {
        name: "getrawmempool",
        params: &[
            optional("verbose", Kind::Boolean, VERBOSE).with_default("false"),
            optional(
                "mempool_sequence",
                Kind::Boolean,
                "Return the txids together with the mempool sequence number",
            )
            .with_default("false"),
        ],
        description: "Returns all transactions in the mempool, in the order of their priority \
            for block inclusion.",
        result: "[\"txid\", ...] (array), or {\"<txid>\": {...}, ...} (object), or {\"txids\": \
            [\"txid\", ...], \"mempool_sequence\": n} (object)",
        run: getrawmempool,
    },
    Method {
        name: "gettxspendingprevout",
        params: &[
            required(
                "outputs",
                Kind::List,
                "The outputs to check, each as {\"txid\": \"hex\", \"vout\": n}",
            )
            .with_example(
                "[{\"txid\": \
                 \"0000000000000000000000000000000000000000000000000000000000000001\", \
                 \"vout\": 0}]",
            ),
            optional("options", Kind::Object, "Lookup options").with_options(&[&[
                optional(
                    "mempool_only",
                    Kind::Boolean,
                    "Search only the mempool, not the active chain",
                )
                .with_default("true"),
                optional(
                    "return_spending_tx",
                    Kind::Boolean,
                    "Include each spending transaction, hex-encoded",
                )
                .with_default("false"),
            ]]),
        ],
        description: "Returns the transactions that spend the given outputs: those in the \
            mempool and, with mempool_only=false, those in the active chain. `blockhash` is \
            present if the spender is confirmed. Finding a confirmed spender reads the blocks \
            that use the output's address.",
        result: "[{\"txid\": \"hex\", \"vout\": n, \"spendingtxid\"?: \"hex\", \"spendingtx\"?: \
            \"hex\", \"blockhash\"?: \"hex\"}, ...] (array)",
        run: gettxspendingprevout,
    },
    Method {
        name: "importmempool",
        params: &[
            required(
                "filepath",
                Kind::Text,
                "Path on the node's host of a file written by savemempool",
            ),
            optional("options", Kind::Object, "Import options").with_options(&[&[
                optional(
                    "use_current_time",
                    Kind::Boolean,
                    "Use the current time as the entry time instead of the time stored in the file",
                )
                .with_default("true"),
                optional(
                    "apply_fee_delta_priority",
                    Kind::Boolean,
                    "Add the fee deltas in the file to the current ones",
                )
                .with_default("false"),
                optional(
                    "apply_unbroadcast_set",
                    Kind::Boolean,
                    "Broadcast the transactions that were submitted locally to the node that \
                     wrote the file",
                )
                .with_default("true"),
            ]]),
        ],
        description: "Imports the transactions from a mempool file that are still valid. The \
            format is Quarry's, not Bitcoin Core's mempool.dat. Quarry: `warnings` is present \
            if any transaction was not accepted.",
        result: "{\"warnings\"?: [\"str\", ...]} (object)",
        run: importmempool,
    },
    Method {
        name: "prioritisetransaction",
        params: &[
            required("txid", Kind::Text, "The transaction id"),
            optional("dummy", Kind::Amount, "Must be 0 or null"),
            optional(
                "fee_delta",
                Kind::Integer,
                "Satoshis to add to the fee (negative to subtract), on top of any earlier delta",
            ),
        ],
        description: "Treats a transaction as if it paid a higher or lower fee, for block \
            assembly and mempool eviction. It need not be in the mempool yet. The delta is \
            saved with the mempool, and lasts until the transaction confirms.",
        result: "true (boolean)",
        run: prioritisetransaction,
    },
    Method {
        name: "savemempool",
        params: &[],
        description: "Writes the mempool to disk, to be loaded at the next start. This also \
            happens at shutdown. Quarry: `warnings` is present if the fee estimates could not \
            be saved with it.",
        result: "{\"filename\": \"path\", \"warnings\"?: [\"str\", ...]} (object)",
        run: savemempool,
    },
];

/// The result of `getmempoolentry`.
#[derive(Serialize)]
struct MempoolEntry<'a> {
    vsize: u64,
    weight: u64,
    time: u64,
    height: u32,
    descendantcount: u64,
    descendantsize: u64,
    ancestorcount: u64,
    ancestorsize: u64,
    wtxid: Txid,
    fees: EntryFees,
    depends: &'a [Txid],
    spentby: &'a [Txid],
    #[serde(rename = "bip125-replaceable")]
    bip125_replaceable: bool,
    unbroadcast: bool,
}

/// The fees of an entry, in coins. A fee delta can make all but `base` negative.
#[derive(Serialize)]
struct EntryFees {
    base: DecimalAmount,
    modified: Value,
    ancestor: Value,
    descendant: Value,
}

/// Converts an entry to its result. `unbroadcast` holds the local transactions whose broadcast is
/// still outstanding.
fn describe_entry<'a>(entry: &'a EntryInfo, unbroadcast: &HashSet<Txid>) -> MempoolEntry<'a> {
    MempoolEntry {
        vsize: entry.size,
        weight: entry.size.saturating_mul(WITNESS_SCALE_FACTOR as u64),
        time: entry.time,
        height: entry.height,
        descendantcount: entry.descendants.count,
        descendantsize: entry.descendants.size,
        ancestorcount: entry.ancestors.count,
        ancestorsize: entry.ancestors.size,
        wtxid: entry.txid,
        fees: EntryFees {
            base: DecimalAmount(entry.fee),
            modified: signed_amount(i128::from(entry.fee.units()) + i128::from(entry.priority)),
            ancestor: signed_amount(entry.ancestors.fee),
            descendant: signed_amount(entry.descendants.fee),
        },
        depends: &entry.depends,
        spentby: &entry.spent_by,
        bip125_replaceable: true,
        unbroadcast: unbroadcast.contains(&entry.txid),
    }
}

fn getmempoolinfo(call: &Call<'_>) -> RpcResult {
    let info: MempoolInfo = call.context.mempool.info_blocking()?;
    Ok(json!(GetMempoolInfo {
        loaded: info.is_loaded,
        size: info.count,
        bytes: info.bytes,
        usage: info.usage,
        total_fee: DecimalAmount(info.total_fee),
        maxmempool: info.max_usage,
        mempoolminfee: DecimalAmount(capped_amount(info.min_fee_rate)),
        minrelaytxfee: DecimalAmount(capped_amount(info.min_relay_fee)),
        incrementalrelayfee: DecimalAmount(capped_amount(info.incremental_fee)),
        unbroadcastcount: call.context.mempool.with_unbroadcast(HashSet::len),
        permitbaremultisig: false,
        maxdatacarriersize: 0,
        fullrbf: true,
    }))
}

fn getrawmempool(call: &Call<'_>) -> RpcResult {
    let mempool = &call.context.mempool;
    let is_verbose = call.args.boolean("verbose").unwrap_or(false);
    if call.args.boolean("mempool_sequence").unwrap_or(false) {
        if is_verbose {
            return Err(RpcError::invalid_parameter(
                "Verbose results cannot contain mempool sequence values.",
            ));
        }
        let (txids, sequence) = mempool.ids_at_blocking()?;
        return Ok(json!({ "txids": txids, "mempool_sequence": sequence }));
    }
    if is_verbose {
        verbose_entries(call, &mempool.entries_blocking()?)
    } else {
        call.typed_result(&mempool.ids_blocking()?)
    }
}

fn getorphantxs(call: &Call<'_>) -> RpcResult {
    let verbosity: i64 = call.args.integer("verbosity")?.unwrap_or(0);
    if !(0..=2).contains(&verbosity) {
        return Err(RpcError::invalid_parameter(format!("Invalid verbosity value {verbosity}")));
    }
    let orphans = call.context.mempool.orphans_blocking()?;
    if verbosity == 0 {
        return Ok(orphans.iter().map(|orphan| json!(orphan.txid)).collect());
    }

    let peers = match &call.context.network {
        Some(network) => call.runtime.block_on(network.peers()),
        None => Vec::new(),
    };
    let peer_numbers: HashMap<String, u64> =
        peers.into_iter().map(|peer| (peer.peer_id, peer.number)).collect();
    let describe_orphan = |orphan: &OrphanInfo| {
        let size = orphan.tx.encoded_len();
        let sender = peer_numbers.get(&*orphan.peer);
        let mut fields = json!({
            "txid": orphan.txid,
            "wtxid": orphan.txid,
            "bytes": size,
            "vsize": size,
            "weight": size * WITNESS_SCALE_FACTOR,
            "from": sender.as_slice(),
        });
        if verbosity == 2 {
            fields["hex"] = json!(hex::encode(orphan.tx.to_bytes()));
        }
        fields
    };
    Ok(orphans.iter().map(describe_orphan).collect())
}

/// Formats entries as an object keyed by txid.
fn verbose_entries(call: &Call<'_>, entries: &[EntryInfo]) -> RpcResult {
    let unbroadcast = call.context.mempool.with_unbroadcast(HashSet::clone);
    let members = entries.iter().map(|entry| (entry.txid, describe_entry(entry, &unbroadcast)));
    let mut serializer = serde_json::Serializer::new(Vec::new());
    serializer.collect_map(members).map_err(RpcError::internal)?;
    call.raw_result(String::from_utf8(serializer.into_inner()).map_err(RpcError::internal)?)
}

fn getmempoolancestors(call: &Call<'_>) -> RpcResult {
    let txid = call.args.required_txid("txid")?;
    relatives(call, call.context.mempool.ancestors_blocking(txid)?)
}

fn getmempooldescendants(call: &Call<'_>) -> RpcResult {
    let txid = call.args.required_txid("txid")?;
    relatives(call, call.context.mempool.descendants_blocking(txid)?)
}

/// Formats the ancestors or descendants of a transaction. `entries` is `None` if that transaction
/// is not in the mempool.
fn relatives(call: &Call<'_>, entries: Option<Vec<EntryInfo>>) -> RpcResult {
    let entries = entries.ok_or_else(not_in_mempool)?;
    if call.args.boolean("verbose").unwrap_or(false) {
        verbose_entries(call, &entries)
    } else {
        Ok(entries.iter().map(|entry| json!(entry.txid)).collect())
    }
}

fn getmempoolentry(call: &Call<'_>) -> RpcResult {
    let txid = call.args.required_txid("txid")?;
    let mempool = &call.context.mempool;
    let entry = mempool.entry_blocking(txid)?.ok_or_else(not_in_mempool)?;
    call.typed_result(&mempool.with_unbroadcast(|unbroadcast| describe_entry(&entry, unbroadcast)))
}

fn not_in_mempool() -> RpcError {
    RpcError::not_found("Transaction not in mempool")
}

fn gettxspendingprevout(call: &Call<'_>) -> RpcResult {
    let list = call.args.list("outputs").unwrap_or_default();
    if list.is_empty() {
        return Err(RpcError::invalid_parameter("Invalid parameter, outputs are missing"));
    }
    let outpoints: Vec<OutPoint> = list.iter().map(parse_outpoint).collect::<Result<_, _>>()?;
    let options = call.args.options("options")?;
    let mempool_only = options.boolean("mempool_only").unwrap_or(true);
    let with_hex = options.boolean("return_spending_tx").unwrap_or(false);

    // The query runs on the mempool's thread, so it needs its own copy of the outpoints.
    let wanted = outpoints.clone();
    let (unconfirmed, reader) = call.context.mempool_and_view(move |pool| {
        let spender = |outpoint| pool.get(&pool.spender(outpoint)?).cloned();
        wanted.iter().map(spender).collect::<Vec<_>>()
    })?;

    let mut entries = Vec::with_capacity(outpoints.len());
    for (outpoint, unconfirmed) in outpoints.iter().zip(unconfirmed) {
        call.check_cancelled()?;
        let (spender, blockhash) = match unconfirmed {
            Some(tx) => (Some(tx), None),
            None if mempool_only => (None, None),
            None => match db_read(reader.spender(outpoint))? {
                Some(location) => (Some(Arc::new(location.tx)), Some(location.block)),
                None => (None, None),
            },
        };
        entries.push(SpenderEntry {
            txid: outpoint.txid,
            vout: outpoint.vout,
            spendingtxid: spender.as_ref().map(|tx| tx.txid()),
            spendingtx: spender.filter(|_| with_hex).map(|tx| hex::encode(tx.to_bytes())),
            blockhash,
        });
    }
    Ok(json!(entries))
}

fn parse_outpoint(value: &Value) -> Result<OutPoint, RpcError> {
    let txid = Arguments::txid_in("txid", &value["txid"])?;
    let Some(vout) = value["vout"].as_i64() else {
        return Err(RpcError::wrong_type(
            "JSON value of type null is not of expected type number: each output must be \
             {\"txid\": \"hex\", \"vout\": n}",
        ));
    };
    let vout = u32::try_from(vout)
        .map_err(|_| RpcError::invalid_parameter("Invalid parameter, vout cannot be negative"))?;
    Ok(OutPoint { txid, vout })
}

fn prioritisetransaction(call: &Call<'_>) -> RpcResult {
    let txid = call.args.required_txid("txid")?;
    if call.args.amount("dummy")?.is_some_and(|dummy| dummy != Amount::ZERO) {
        return Err(RpcError::invalid_parameter(
            "Priority is no longer supported, dummy argument to prioritisetransaction must be 0.",
        ));
    }
    let delta: i64 = call
        .args
        .integer("fee_delta")?
        .ok_or_else(|| RpcError::new(code::MISC_ERROR, "Missing fee_delta (third parameter)"))?;
    match call.context.mempool.prioritise_blocking(txid, delta) {
        Ok(()) => Ok(json!(true)),
        Err(error) => Err(RpcError::new(code::MISC_ERROR, error)),
    }
}

fn getprioritisedtransactions(call: &Call<'_>) -> RpcResult {
    let mut entries = Map::new();
    for priority in call.context.mempool.priorities_blocking()? {
        let mut entry =
            json!({ "fee_delta": priority.delta, "in_mempool": priority.fee.is_some() });
        if let Some(fee) = priority.fee {
            let modified = i128::from(fee.units()) + i128::from(priority.delta);
            entry["modified_fee"] = json!(modified);
        }
        entries.insert(priority.txid.to_string(), entry);
    }
    Ok(Value::Object(entries))
}

fn savemempool(call: &Call<'_>) -> RpcResult {
    let (path, warning) = call.context.mempool.save_blocking().map_err(|error| {
        RpcError::new(code::MISC_ERROR, format!("Unable to dump mempool to disk: {error}"))
    })?;
    let mut result = json!({ "filename": path.display().to_string() });
    if let Some(warning) = warning {
        result["warnings"] = json!([warning]);
    }
    Ok(result)
}

fn importmempool(call: &Call<'_>) -> RpcResult {
    let path = parse_path(call.args.required_text("filepath")?);
    let options = call.args.options("options")?;
    let options = ImportOptions {
        use_current_time: options.boolean("use_current_time").unwrap_or(true),
        apply_fee_deltas: options.boolean("apply_fee_delta_priority").unwrap_or(false),
        keep_local: options.boolean("apply_unbroadcast_set").unwrap_or(true),
    };
    let skipped = call.context.mempool.import_blocking(path, options).map_err(|error| {
        RpcError::new(code::MISC_ERROR, format!("Unable to import mempool file: {error}"))
    })?;
    if skipped == 0 {
        return Ok(json!({}));
    }
    let warning = format!(
        "{skipped} of the file's transactions did not enter the mempool, because they are \
         confirmed, expired or rejected"
    );
    Ok(json!({ "warnings": [warning] }))
}
