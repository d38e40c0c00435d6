//! Mempool methods.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use quarry_core::primitives::{Amount, Encode, OutPoint, Txid};
use quarry_mempool::{EntryInfo, ImportOptions, MempoolInfo, OrphanInfo, Priority};
use serde::Serializer;

use crate::error::{RpcError, code, db_read};
use crate::json::amount::capped_amount;
use crate::json::core_types::WITNESS_SCALE_FACTOR;
use crate::json::raw_transaction;
use crate::results::{
    DecimalAmount, FeeDeltaEntry, GetMempoolInfo, GetOrphanTxsResult, GetPrioritisedTransactions,
    GetRawMempoolResult, ImportMempool, MempoolEntries, MempoolEntry, MempoolEntryFees,
    MempoolRelativesResult, OrphanEntry, SaveMempool, SequencedTxids, SignedAmount, SpenderEntry,
    Success,
};
use crate::schema::arguments::parse_path;
use crate::schema::method::{
    AnyMethod, Call, DefaultValue, JsonText, Kind, Method, Param, RpcResult, optional, required,
};

const VERBOSE: Param = optional(
    "verbose",
    Kind::Boolean,
    "true for an object of entries keyed by txid, false for an array of txids",
)
.with_default(DefaultValue::Boolean(false));

pub(crate) static METHODS: &[&AnyMethod] = &[
    &GETMEMPOOLANCESTORS,
    &GETMEMPOOLDESCENDANTS,
    &GETMEMPOOLENTRY,
    &GETMEMPOOLINFO,
    &GETPRIORITISEDTRANSACTIONS,
    &GETORPHANTXS,
    &GETRAWMEMPOOL,
    &GETTXSPENDINGPREVOUT,
    &IMPORTMEMPOOL,
    &PRIORITISETRANSACTION,
    &SAVEMEMPOOL,
];

pub(crate) const GETMEMPOOLANCESTORS: Method<MempoolRelativesResult> = Method {
    name: "getmempoolancestors",
    params: &[required("txid", Kind::Text, "The transaction id"), VERBOSE],
    description: "Returns the in-mempool ancestors of a mempool transaction, parents first.",
    run: getmempoolancestors,
};

pub(crate) const GETMEMPOOLDESCENDANTS: Method<MempoolRelativesResult> = Method {
    name: "getmempooldescendants",
    params: &[required("txid", Kind::Text, "The transaction id"), VERBOSE],
    description: "Returns the in-mempool descendants of a mempool transaction, parents first.",
    run: getmempooldescendants,
};

pub(crate) const GETMEMPOOLENTRY: Method<MempoolEntry> = Method {
    name: "getmempoolentry",
    params: &[required("txid", Kind::Text, "The transaction id")],
    description: "Returns the mempool entry of a transaction.",
    run: getmempoolentry,
};

pub(crate) const GETMEMPOOLINFO: Method<GetMempoolInfo> = Method {
    name: "getmempoolinfo",
    params: &[],
    description: "Returns the state of the mempool.",
    run: getmempoolinfo,
};

pub(crate) const GETPRIORITISEDTRANSACTIONS: Method<GetPrioritisedTransactions> = Method {
    name: "getprioritisedtransactions",
    params: &[],
    description: "Returns the fee deltas set by prioritisetransaction.",
    run: getprioritisedtransactions,
};

pub(crate) const GETORPHANTXS: Method<GetOrphanTxsResult> = Method {
    name: "getorphantxs",
    params: &[optional(
        "verbosity",
        Kind::Integer,
        "0 for txids, 1 to add sizes and source peers, 2 to add the transaction hex",
    )
    .with_default(DefaultValue::Integer(0))],
    description: "Returns the orphan transactions, whose parents are unknown.",
    run: getorphantxs,
};

pub(crate) const GETRAWMEMPOOL: Method<JsonText<GetRawMempoolResult>> = Method {
    name: "getrawmempool",
    params: &[
        VERBOSE,
        optional(
            "mempool_sequence",
            Kind::Boolean,
            "Return the txids together with the mempool sequence number",
        )
        .with_default(DefaultValue::Boolean(false)),
    ],
    description: "Returns all transactions in the mempool, in the order of their priority \
        for block inclusion.",
    run: getrawmempool,
};

pub(crate) const GETTXSPENDINGPREVOUT: Method<Vec<SpenderEntry>> = Method {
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
            .with_default(DefaultValue::Boolean(true)),
            optional(
                "return_spending_tx",
                Kind::Boolean,
                "Include each spending transaction, hex-encoded",
            )
            .with_default(DefaultValue::Boolean(false)),
        ]]),
    ],
    description: "Returns the transactions that spend the given outputs: those in the \
        mempool and, with mempool_only=false, those in the active chain. Finding a confirmed \
        spender reads the blocks that use the output's address.",
    run: gettxspendingprevout,
};

pub(crate) const IMPORTMEMPOOL: Method<ImportMempool> = Method {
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
            .with_default(DefaultValue::Boolean(true)),
            optional(
                "apply_fee_delta_priority",
                Kind::Boolean,
                "Add the fee deltas in the file to the current ones",
            )
            .with_default(DefaultValue::Boolean(false)),
            optional(
                "apply_unbroadcast_set",
                Kind::Boolean,
                "Broadcast the transactions that were submitted locally to the node that \
                 wrote the file",
            )
            .with_default(DefaultValue::Boolean(true)),
        ]]),
    ],
    description: "Imports the transactions from a mempool file that are still valid. The \
        format is Quarry's, not Bitcoin Core's mempool.dat.",
    run: importmempool,
};

pub(crate) const PRIORITISETRANSACTION: Method<Success> = Method {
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
    run: prioritisetransaction,
};

pub(crate) const SAVEMEMPOOL: Method<SaveMempool> = Method {
    name: "savemempool",
    params: &[],
    description: "Writes the mempool to disk, to be loaded at the next start. This also \
        happens at shutdown.",
    run: savemempool,
};

/// Converts an entry to its result. `unbroadcast` holds the local transactions whose broadcast is
/// still outstanding.
fn describe_entry(entry: EntryInfo, unbroadcast: &HashSet<Txid>) -> MempoolEntry {
    let modified_fee = i128::from(entry.fee.units()) + i128::from(entry.priority);
    MempoolEntry {
        vsize: entry.size,
        vsize_bip141: entry.size,
        vsize_adjusted: entry.size,
        weight: entry.size.saturating_mul(WITNESS_SCALE_FACTOR as u64),
        time: entry.time,
        height: entry.height,
        descendantcount: entry.descendants.count,
        descendantsize: entry.descendants.size,
        ancestorcount: entry.ancestors.count,
        ancestorsize: entry.ancestors.size,
        wtxid: entry.txid,
        fees: MempoolEntryFees {
            base: DecimalAmount(entry.fee),
            modified: SignedAmount::from_satoshis(modified_fee),
            ancestor: SignedAmount::from_satoshis(entry.ancestors.fee),
            descendant: SignedAmount::from_satoshis(entry.descendants.fee),
        },
        depends: entry.depends,
        spentby: entry.spent_by,
        bip125_replaceable: true,
        unbroadcast: unbroadcast.contains(&entry.txid),
    }
}

fn getmempoolinfo(call: &Call<'_>) -> RpcResult<GetMempoolInfo> {
    let info: MempoolInfo = call.context.mempool.info_blocking()?;
    Ok(GetMempoolInfo {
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
    })
}

fn getrawmempool(call: &Call<'_>) -> RpcResult<JsonText<GetRawMempoolResult>> {
    let mempool = &call.context.mempool;
    let is_verbose = call.args.boolean_or_default("verbose")?;
    if call.args.boolean_or_default("mempool_sequence")? {
        if is_verbose {
            return Err(RpcError::invalid_parameter(
                "Verbose results cannot contain mempool sequence values.",
            ));
        }
        let (txids, mempool_sequence) = mempool.ids_at_blocking()?;
        let sequenced = SequencedTxids { txids, mempool_sequence };
        return JsonText::of(&GetRawMempoolResult::Sequenced(sequenced));
    }
    if !is_verbose {
        return JsonText::of(&GetRawMempoolResult::Txids(mempool.ids_blocking()?));
    }

    // A full mempool has many entries, so each is serialized as soon as it is built.
    let members = keyed_entries(call, mempool.entries_blocking()?);
    let mut serializer = serde_json::Serializer::new(Vec::new());
    serializer.collect_map(members).map_err(RpcError::internal)?;
    String::from_utf8(serializer.into_inner()).map(JsonText::from_text).map_err(RpcError::internal)
}

fn getorphantxs(call: &Call<'_>) -> RpcResult<GetOrphanTxsResult> {
    let verbosity: i64 = call.args.integer_or_default("verbosity")?;
    if !(0..=2).contains(&verbosity) {
        return Err(RpcError::invalid_parameter(format!("Invalid verbosity value {verbosity}")));
    }
    let orphans = call.context.mempool.orphans_blocking()?;
    if verbosity == 0 {
        return Ok(GetOrphanTxsResult::Txids(orphans.iter().map(|orphan| orphan.txid).collect()));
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
        OrphanEntry {
            txid: orphan.txid,
            wtxid: orphan.txid,
            bytes: size,
            vsize: size,
            vsize_bip141: size,
            weight: size * WITNESS_SCALE_FACTOR,
            from: sender.into_iter().copied().collect(),
            hex: (verbosity == 2).then(|| hex::encode(orphan.tx.to_bytes())),
        }
    };
    Ok(GetOrphanTxsResult::Entries(orphans.iter().map(describe_orphan).collect()))
}

/// Converts entries to their results, each with its txid.
fn keyed_entries(
    call: &Call<'_>,
    entries: Vec<EntryInfo>,
) -> impl Iterator<Item = (Txid, MempoolEntry)> + use<> {
    let unbroadcast = call.context.mempool.with_unbroadcast(HashSet::clone);
    entries.into_iter().map(move |entry| (entry.txid, describe_entry(entry, &unbroadcast)))
}

fn getmempoolancestors(call: &Call<'_>) -> RpcResult<MempoolRelativesResult> {
    let txid = call.args.required_txid("txid")?;
    relatives(call, call.context.mempool.ancestors_blocking(txid)?)
}

fn getmempooldescendants(call: &Call<'_>) -> RpcResult<MempoolRelativesResult> {
    let txid = call.args.required_txid("txid")?;
    relatives(call, call.context.mempool.descendants_blocking(txid)?)
}

/// Formats the ancestors or descendants of a transaction. `entries` is `None` if that transaction
/// is not in the mempool.
fn relatives(
    call: &Call<'_>,
    entries: Option<Vec<EntryInfo>>,
) -> RpcResult<MempoolRelativesResult> {
    let entries = entries.ok_or_else(not_in_mempool)?;
    if call.args.boolean_or_default("verbose")? {
        let members = keyed_entries(call, entries).collect();
        Ok(MempoolRelativesResult::Entries(MempoolEntries(members)))
    } else {
        Ok(MempoolRelativesResult::Txids(entries.iter().map(|entry| entry.txid).collect()))
    }
}

fn getmempoolentry(call: &Call<'_>) -> RpcResult<MempoolEntry> {
    let txid = call.args.required_txid("txid")?;
    let mempool = &call.context.mempool;
    let entry = mempool.entry_blocking(txid)?.ok_or_else(not_in_mempool)?;
    Ok(mempool.with_unbroadcast(|unbroadcast| describe_entry(entry, unbroadcast)))
}

fn not_in_mempool() -> RpcError {
    RpcError::not_found("Transaction not in mempool")
}

fn gettxspendingprevout(call: &Call<'_>) -> RpcResult<Vec<SpenderEntry>> {
    let list = call.args.list("outputs").unwrap_or_default();
    if list.is_empty() {
        return Err(RpcError::invalid_parameter("Invalid parameter, outputs are missing"));
    }
    let outpoints: Vec<OutPoint> =
        list.iter().map(raw_transaction::outpoint).collect::<Result<_, _>>()?;
    let options = call.args.options("options")?;
    let mempool_only = options.boolean_or_default("mempool_only")?;
    let with_hex = options.boolean_or_default("return_spending_tx")?;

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
    Ok(entries)
}

fn prioritisetransaction(call: &Call<'_>) -> RpcResult<Success> {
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
        Ok(()) => Ok(Success::TRUE),
        Err(error) => Err(RpcError::new(code::MISC_ERROR, error)),
    }
}

fn getprioritisedtransactions(call: &Call<'_>) -> RpcResult<GetPrioritisedTransactions> {
    let describe_priority = |Priority { txid, delta, fee }: Priority| {
        let modified_fee = fee.map(|fee| i128::from(fee.units()) + i128::from(delta));
        (txid, FeeDeltaEntry { fee_delta: delta, in_mempool: fee.is_some(), modified_fee })
    };
    let priorities = call.context.mempool.priorities_blocking()?;
    Ok(GetPrioritisedTransactions(priorities.into_iter().map(describe_priority).collect()))
}

fn savemempool(call: &Call<'_>) -> RpcResult<SaveMempool> {
    let (path, warning) = call.context.mempool.save_blocking().map_err(|error| {
        RpcError::new(code::MISC_ERROR, format!("Unable to dump mempool to disk: {error}"))
    })?;
    Ok(SaveMempool {
        filename: path.display().to_string(),
        warnings: warning.map(|warning| vec![warning]),
    })
}

fn importmempool(call: &Call<'_>) -> RpcResult<ImportMempool> {
    let path = parse_path(call.args.required_text("filepath")?);
    let options = call.args.options("options")?;
    let options = ImportOptions {
        use_current_time: options.boolean_or_default("use_current_time")?,
        apply_fee_deltas: options.boolean_or_default("apply_fee_delta_priority")?,
        keep_local: options.boolean_or_default("apply_unbroadcast_set")?,
    };
    let skipped = call.context.mempool.import_blocking(path, options).map_err(|error| {
        RpcError::new(code::MISC_ERROR, format!("Unable to import mempool file: {error}"))
    })?;
    if skipped == 0 {
        return Ok(ImportMempool { warnings: None });
    }
    let warning = format!(
        "{skipped} of the file's transactions did not enter the mempool, because they are \
         confirmed, expired or rejected"
    );
    Ok(ImportMempool { warnings: Some(vec![warning]) })
}
