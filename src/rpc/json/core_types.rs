//! JSON representations of headers, blocks and transactions, matching Bitcoin Core
//! (`rpc/blockchain.cpp`, `core_io.cpp`).
//!
//! Quarry has no witnesses, so `strippedsize` equals `size`, `weight` is four times `size`, and
//! `hash` equals `txid`.

use serde_json::{Map, Value, json};

use crate::chain::{ChainReader, HeaderInfo, Tip};
use crate::keys::Address;
use crate::primitives::{
    Amount, Block, BlockHash, Coin, CompactTarget, Encode, Script, Transaction, TxIn, TxOut, Txid,
};
use crate::wallet::with_checksum;

use super::amount::amount;
use super::script_asm::asm;

/// Weight units per non-witness byte (BIP141).
pub(crate) const WEIGHT: usize = 4;

/// The difficulty of a compact target; 0 if the encoding is invalid, which no accepted header's is.
pub(crate) fn difficulty(bits: CompactTarget) -> f64 {
    bits.to_target().map_or(0.0, |target| target.difficulty())
}

/// The expanded target in hex.
pub(crate) fn target(bits: CompactTarget) -> String {
    bits.to_target()
        .map_or_else(|_| String::new(), |target| target.to_string())
}

/// A block's confirmation count, including the block itself; -1 if it is not on the active chain.
pub(crate) fn confirmations(info: &HeaderInfo, tip: &Tip) -> i64 {
    match tip.height.checked_sub(info.height) {
        Some(above) if info.in_active_chain => i64::from(above) + 1,
        Some(_) | None => -1,
    }
}

/// The `getblockheader` result, which is also the start of the `getblock` result.
pub(crate) fn header(reader: &ChainReader, info: &HeaderInfo, tip: &Tip) -> Map<String, Value> {
    let HeaderInfo { header, height, .. } = *info;
    let mut fields = Map::new();
    let mut put = |name: &str, value: Value| fields.insert(name.to_owned(), value);
    put("hash", json!(info.hash));
    put("confirmations", json!(confirmations(info, tip)));
    put("height", json!(height));
    put("version", json!(header.version));
    put("versionHex", json!(format!("{:08x}", header.version)));
    put("merkleroot", json!(header.merkle_root));
    put("time", json!(header.time));
    put("mediantime", json!(info.median_time_past));
    put("nonce", json!(header.nonce));
    put("bits", json!(header.bits.to_string()));
    put("target", json!(target(header.bits)));
    put("difficulty", json!(difficulty(header.bits)));
    put("chainwork", json!(info.chainwork));
    put("nTx", json!(info.tx_count.unwrap_or(0)));
    if height > 0 {
        put("previousblockhash", json!(header.prev_block));
    }
    let next = height.checked_add(1).filter(|_| info.in_active_chain);
    if let Some(next) = next.and_then(|next| reader.hash_at(next)) {
        put("nextblockhash", json!(next));
    }
    fields
}

/// Level of detail for a block's transactions.
pub(crate) enum Detail<'a> {
    /// Txids only.
    Ids,
    /// Decoded transactions.
    Full {
        /// The coins spent by the block, in block order, if undo data is available.
        spent: Option<&'a [Coin]>,
        /// Whether each input includes its `prevout`.
        with_prevouts: bool,
    },
}

/// The `getblock` result.
pub(crate) fn block(
    reader: &ChainReader,
    info: &HeaderInfo,
    tip: &Tip,
    block: &Block,
    detail: &Detail<'_>,
) -> Value {
    let mut fields = header(reader, info, tip);
    let size = block.encoded_len();
    fields.insert("nTx".into(), json!(block.transactions.len()));
    fields.insert("strippedsize".into(), json!(size));
    fields.insert("size".into(), json!(size));
    fields.insert("weight".into(), json!(size * WEIGHT));
    if let Some(coinbase) = block.transactions.first().and_then(coinbase_summary) {
        fields.insert("coinbase_tx".into(), coinbase);
    }
    let version = reader.spec().address_version;
    let transactions: Vec<Value> = match detail {
        Detail::Ids => block
            .transactions
            .iter()
            .map(|tx| json!(tx.txid()))
            .collect(),
        Detail::Full {
            spent,
            with_prevouts,
        } => {
            let mut spent = spent.map(<[Coin]>::iter);
            let full = |tx: &Transaction| {
                let coins: Option<Vec<Coin>> = if tx.is_coinbase() {
                    None
                } else {
                    spent
                        .as_mut()
                        .map(|spent| spent.take(tx.inputs.len()).copied().collect())
                };
                let rendered = TxView {
                    tx,
                    txid: tx.txid(),
                    spent: coins.as_deref(),
                    with_prevouts: *with_prevouts,
                };
                let mut fields = transaction(&rendered, version);
                fields.insert("hex".into(), json!(hex::encode(tx.to_bytes())));
                Value::Object(fields)
            };
            block.transactions.iter().map(full).collect()
        }
    };
    fields.insert("tx".into(), Value::Array(transactions));
    Value::Object(fields)
}

/// The `coinbase_tx` object of `getblock`.
fn coinbase_summary(coinbase: &Transaction) -> Option<Value> {
    let input = coinbase.inputs.first()?;
    Some(json!({
        "version": coinbase.version.cast_unsigned(),
        "locktime": coinbase.lock_time,
        "sequence": input.sequence,
        "coinbase": hex::encode(input.script_sig.as_bytes()),
    }))
}

/// A transaction and the data needed to render it as JSON.
pub(crate) struct TxView<'a> {
    pub(crate) tx: &'a Transaction,
    pub(crate) txid: Txid,
    /// The spent coins in input order, if known. Needed to compute the fee.
    pub(crate) spent: Option<&'a [Coin]>,
    /// Whether each input includes its `prevout`.
    pub(crate) with_prevouts: bool,
}

/// The decoded transaction, without the fields that describe its block.
pub(crate) fn transaction(rendered: &TxView<'_>, version: u8) -> Map<String, Value> {
    let TxView {
        tx,
        txid,
        spent,
        with_prevouts,
    } = *rendered;
    let size = tx.encoded_len();
    let inputs = tx.inputs.iter().enumerate().map(|(index, txin)| {
        let coin = spent
            .and_then(|spent| spent.get(index))
            .filter(|_| with_prevouts);
        input(tx, txin, coin, version)
    });
    let outputs = tx.outputs.iter().enumerate().map(|(index, output)| {
        json!({
            "value": output_value(output),
            "n": index,
            "scriptPubKey": script_pubkey(&output.script_pubkey, version),
        })
    });
    let mut fields = Map::new();
    let mut put = |name: &str, value: Value| fields.insert(name.to_owned(), value);
    put("txid", json!(txid));
    put("hash", json!(txid));
    put("version", json!(tx.version.cast_unsigned()));
    put("size", json!(size));
    put("vsize", json!(size));
    put("weight", json!(size * WEIGHT));
    put("locktime", json!(tx.lock_time));
    put("vin", inputs.collect());
    put("vout", outputs.collect());
    if let Some(fee) = spent.and_then(|spent| fee(tx, spent)) {
        put("fee", amount(fee));
    }
    fields
}

/// Adds the fields that describe the block containing a transaction.
pub(crate) fn put_block_fields(
    fields: &mut Map<String, Value>,
    block: &BlockHash,
    info: &HeaderInfo,
    tip: &Tip,
) {
    fields.insert("blockhash".into(), json!(block));
    // For a stale block Bitcoin Core reports 0 here, but -1 in `getblock`.
    fields.insert(
        "confirmations".into(),
        json!(confirmations(info, tip).max(0)),
    );
    fields.insert("time".into(), json!(info.header.time));
    fields.insert("blocktime".into(), json!(info.header.time));
}

/// The fee of a transaction; `None` unless `spent` has one coin per input.
pub(crate) fn fee(tx: &Transaction, spent: &[Coin]) -> Option<Amount> {
    if spent.len() != tx.inputs.len() {
        return None;
    }
    let inputs = Amount::checked_sum(spent.iter().map(|coin| coin.value))?;
    let outputs = tx.outputs.iter().map(|output| output.value.check().ok());
    let outputs = Amount::checked_sum(outputs.collect::<Option<Vec<_>>>()?)?;
    inputs.checked_sub(outputs)
}

fn input(tx: &Transaction, input: &TxIn, coin: Option<&Coin>, version: u8) -> Value {
    let script = hex::encode(input.script_sig.as_bytes());
    if tx.is_coinbase() {
        return json!({ "coinbase": script, "sequence": input.sequence });
    }
    let mut rendered = json!({
        "txid": input.previous_output.txid,
        "vout": input.previous_output.vout,
        "scriptSig": { "asm": asm(input.script_sig.as_bytes(), true), "hex": script },
    });
    if let (Some(coin), Some(fields)) = (coin, rendered.as_object_mut()) {
        let script = script_pubkey(&Script::p2pkh(&coin.pubkey_hash), version);
        fields.insert(
            "prevout".into(),
            json!({
                "generated": coin.is_coinbase,
                "height": coin.height,
                "value": amount(coin.value),
                "scriptPubKey": script,
            }),
        );
    }
    if let Some(fields) = rendered.as_object_mut() {
        fields.insert("sequence".into(), json!(input.sequence));
    }
    rendered
}

/// Values above `MAX_MONEY` can occur in blocks that were stored but never connected.
fn output_value(output: &TxOut) -> Value {
    match output.value.check() {
        Ok(value) => amount(value),
        Err(_) => json!(output.value.0.to_string()),
    }
}

/// The `scriptPubKey` object.
pub(crate) fn script_pubkey(script: &Script, version: u8) -> Value {
    let bytes = script.as_bytes();
    let hex = hex::encode(bytes);
    let address = script.as_p2pkh().map(|hash| Address::new(hash, version));
    let address = address.map(|address| address.to_string());
    // Bitcoin's genesis output is P2PK, the only non-P2PKH output that can be in the chain.
    let bare_key = match bytes {
        [65, key @ .., 0xac] | [33, key @ .., 0xac] => Some(hex::encode(key)),
        _ => None,
    };
    let (kind, descriptor) = match (&address, bare_key) {
        (Some(address), _) => ("pubkeyhash", format!("addr({address})")),
        (None, Some(key)) => ("pubkey", format!("pk({key})")),
        (None, None) => ("nonstandard", format!("raw({hex})")),
    };
    let mut fields = Map::new();
    fields.insert("asm".into(), json!(asm(bytes, false)));
    fields.insert("desc".into(), json!(with_checksum(descriptor)));
    fields.insert("hex".into(), json!(hex));
    if let Some(address) = address {
        fields.insert("address".into(), json!(address));
    }
    fields.insert("type".into(), json!(kind));
    Value::Object(fields)
}
