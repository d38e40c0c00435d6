//! UTXO set queries and Merkle inclusion proofs.

use std::collections::BTreeSet;
use std::sync::Arc;

use quarry_core::primitives::{
    Amount, Decode, Encode, MerkleProof, OutPoint, Script, Transaction, Txid,
};
use quarry_core::util::input::excerpt;
use quarry_mempool::Pool;

use super::utxo_digest::{SetDigest, SetHash};
use crate::error::{RpcError, code, db_read};
use crate::json::amount::capped_amount;
use crate::json::core_types;
use crate::results::{DecimalAmount, GetTxOut, GetTxOutProof, GetTxOutSetInfo, VerifyTxOutProof};
use crate::schema::arguments::Arguments;
use crate::schema::method::{
    AnyMethod, Call, DefaultValue, Kind, Method, RpcResult, optional, required,
};

/// Coins that `gettxoutsetinfo` reads between two checks for cancellation, each of which locks a
/// mutex. With `muhash`, they take a few milliseconds.
const COINS_PER_CANCELLATION_CHECK: usize = 256;

pub(crate) static METHODS: &[&AnyMethod] =
    &[&GETTXOUT, &GETTXOUTPROOF, &GETTXOUTSETINFO, &VERIFYTXOUTPROOF];

pub(crate) const GETTXOUT: Method<Option<GetTxOut>> = Method {
    name: "gettxout",
    params: &[
        required("txid", Kind::Text, "The transaction id"),
        required("n", Kind::Integer, "The output index").with_example("0"),
        optional(
            "include_mempool",
            Kind::Boolean,
            "Include outputs created by mempool transactions, and exclude outputs spent by \
             them",
        )
        .with_default(DefaultValue::Boolean(true)),
    ],
    description: "Returns details of an unspent transaction output.",
    run: gettxout,
};

pub(crate) const GETTXOUTPROOF: Method<GetTxOutProof> = Method {
    name: "gettxoutproof",
    params: &[
        required("txids", Kind::List, "The transaction ids").with_example(
            r#"["4a5e1e4baab89f3a32518a88c31bc87f618f76673e2cc77ab2127b7afdeda33b"]"#,
        ),
        optional("blockhash", Kind::Text, "The block to search, on the active chain or a fork"),
    ],
    description: "Returns a Merkle proof that the given transactions are included in one \
        block.",
    run: gettxoutproof,
};

pub(crate) const GETTXOUTSETINFO: Method<GetTxOutSetInfo> = Method {
    name: "gettxoutsetinfo",
    params: &[
        optional(
            "hash_type",
            Kind::Text,
            "The UTXO set hash to compute: \"hash_serialized_3\", \"muhash\" or \"none\". \
             Both hashes match Bitcoin Core's. muhash takes microseconds per UTXO, or \
             minutes for 100 million",
        )
        .with_default(DefaultValue::Text("hash_serialized_3")),
        optional(
            "hash_or_height",
            Kind::IntegerOrText,
            "Not supported: only the UTXO set at the tip is available",
        ),
        optional("use_index", Kind::Boolean, "Ignored").with_default(DefaultValue::Boolean(true)),
    ],
    description: "Returns statistics about the UTXO set. Scans the entire set.",
    run: gettxoutsetinfo,
};

pub(crate) const VERIFYTXOUTPROOF: Method<VerifyTxOutProof> = Method {
    name: "verifytxoutproof",
    params: &[required("proof", Kind::Text, "The hex-encoded proof").with_example("\"00\"")],
    description: "Verifies a proof from gettxoutproof against the active chain.",
    run: verifytxoutproof,
};

/// What the mempool knows about an outpoint.
#[derive(Default)]
struct MempoolLookup {
    /// Whether a mempool transaction spends the outpoint.
    is_spent: bool,
    /// The mempool transaction with the outpoint's txid.
    creator: Option<Arc<Transaction>>,
}

impl MempoolLookup {
    fn of(pool: &Pool, outpoint: &OutPoint) -> Self {
        Self {
            is_spent: pool.spender(outpoint).is_some(),
            creator: pool.get(&outpoint.txid).cloned(),
        }
    }
}

/// Looks for the output in the mempool, unless the call excludes it, and then in the UTXO set.
fn gettxout(call: &Call<'_>) -> RpcResult<Option<GetTxOut>> {
    let txid = call.args.required_txid("txid")?;
    let vout: u32 = call.args.required_integer("n")?;
    let outpoint = OutPoint { txid, vout };
    let include_mempool = call.args.boolean_or_default("include_mempool")?;
    let (in_mempool, reader) = if include_mempool {
        call.context.mempool_and_view(move |pool| MempoolLookup::of(pool, &outpoint))?
    } else {
        (MempoolLookup::default(), call.context.view())
    };
    if in_mempool.is_spent {
        return Ok(None);
    }

    let tip = reader.tip();
    let address_version = reader.spec().address_version;
    if let Some(tx) = &in_mempool.creator
        && let Some(output) = tx.outputs.get(vout as usize)
    {
        return Ok(Some(GetTxOut {
            bestblock: tip.hash,
            confirmations: 0,
            // The mempool has validated the amount, so the fallback is never used.
            value: DecimalAmount(output.value.check().unwrap_or(Amount::ZERO)),
            script_pubkey: core_types::script_pubkey(&output.script_pubkey, address_version),
            coinbase: false,
        }));
    }

    // `coins` returns one `Option` for each outpoint, which is `None` unless the coin is unspent.
    let Some(coin) = db_read(reader.coins(&[outpoint]))?.pop().flatten() else {
        return Ok(None);
    };
    let script = Script::p2pkh(&coin.pubkey_hash);
    Ok(Some(GetTxOut {
        bestblock: tip.hash,
        confirmations: (u64::from(tip.height) + 1).saturating_sub(coin.height.into()),
        value: DecimalAmount(coin.value),
        script_pubkey: core_types::script_pubkey(&script, address_version),
        coinbase: coin.is_coinbase,
    }))
}

fn gettxoutsetinfo(call: &Call<'_>) -> RpcResult<GetTxOutSetInfo> {
    let hash_type = call.args.text_or_default("hash_type")?;
    let hash = SetHash::named(hash_type).ok_or_else(|| {
        let hash_type = excerpt(hash_type);
        RpcError::invalid_parameter(format!(
            "'{hash_type}' is not a valid hash_type; expected hash_serialized_3, muhash or none"
        ))
    })?;
    if call.args.any("hash_or_height").is_some() {
        return Err(RpcError::invalid_parameter(
            "Querying specific block heights requires coinstatsindex, which is not supported",
        ));
    }

    let view = call.context.view();
    let (stats, coins) = db_read(view.all_coins())?;
    let mut digest = SetDigest::new(hash);
    for (index, coin) in coins.enumerate() {
        if index % COINS_PER_CANCELLATION_CHECK == 0 {
            call.check_cancelled()?;
        }
        let (outpoint, coin) = db_read(coin)?;
        digest.add(&outpoint, &coin);
    }

    let bogosize = digest.bogosize;
    let transactions = digest.transactions;
    let hashes = digest.finish();
    Ok(GetTxOutSetInfo {
        height: stats.height,
        bestblock: stats.tip,
        txouts: stats.coins,
        bogosize,
        hash_serialized_3: hashes.serialized,
        muhash: hashes.muhash,
        total_amount: DecimalAmount(capped_amount(stats.total)),
        transactions,
        disk_size: super::chain::size_on_disk(&call.context.database),
        accumulator: stats.accumulator.to_hex(),
    })
}

fn gettxoutproof(call: &Call<'_>) -> RpcResult<GetTxOutProof> {
    let mut wanted = BTreeSet::new();
    for value in call.args.list("txids").unwrap_or_default() {
        let txid = Arguments::txid_in("txid", value)?;
        if !wanted.insert(txid) {
            let message = format!("Invalid parameter, duplicated txid: {txid}");
            return Err(RpcError::invalid_parameter(message));
        }
    }
    let Some(first) = wanted.first() else {
        return Err(RpcError::invalid_parameter("Parameter 'txids' cannot be empty"));
    };

    let reader = &call.context.view();
    let hash = match call.args.block_hash("blockhash")? {
        Some(hash) if reader.header_info(&hash).is_none() => {
            return Err(RpcError::not_found("Block not found"));
        }
        Some(hash) => hash,
        None => {
            let location = db_read(reader.transaction(first))?;
            location.ok_or_else(|| RpcError::not_found("Transaction not yet in block"))?.block
        }
    };
    let block = db_read(reader.block(&hash))?
        .ok_or_else(|| RpcError::new(code::MISC_ERROR, "Block not available"))?;

    let txids: Vec<Txid> = block.transactions.iter().map(Transaction::txid).collect();
    let included = txids.iter().filter(|txid| wanted.contains(txid)).count();
    if included != wanted.len() {
        return Err(RpcError::not_found(
            "Not all transactions found in specified or retrieved block",
        ));
    }
    let proof = MerkleProof::new(block.header, &txids, |txid| wanted.contains(txid));
    Ok(GetTxOutProof(hex::encode(proof.to_bytes())))
}

fn verifytxoutproof(call: &Call<'_>) -> RpcResult<VerifyTxOutProof> {
    let bytes = call.args.required_hex("proof", "Proof decode failed")?;
    let proof = MerkleProof::from_bytes(&bytes).map_err(|error| {
        let message = format!("Proof decode failed ({error})");
        RpcError::new(code::DESERIALIZATION_ERROR, message)
    })?;
    let Some(proven) = proof.txids() else {
        return Ok(VerifyTxOutProof(Vec::new()));
    };
    let info = call
        .context
        .view()
        .header_info(&proof.header.hash())
        .filter(|info| info.in_active_chain)
        .ok_or_else(|| RpcError::not_found("Block not found in chain"))?;
    // With a false transaction count, an inner Merkle node could pass as a txid (CVE-2017-12842).
    if info.tx_count != Some(proof.count) {
        return Ok(VerifyTxOutProof(Vec::new()));
    }
    Ok(VerifyTxOutProof(proven))
}
