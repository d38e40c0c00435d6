//! JSON representations of headers, blocks and transactions, matching Bitcoin Core
//! (`rpc/blockchain.cpp`, `core_io.cpp`).
//!
//! Quarry has no witnesses, so `strippedsize` equals `size`, `weight` is four times `size`, and
//! `hash` equals `txid`.

use data_encoding::HEXLOWER;
use quarry_chain::{ChainReader, HeaderInfo, Tip};
use quarry_core::keys::Address;
use quarry_core::primitives::{
    Amount, Block, Coin, CompactTarget, Encode, Script, Transaction, TxIn, TxOut, Txid,
};
use quarry_wallet::with_checksum;
use serde::{Serialize, Serializer};

use super::script_asm::{script_pubkey_asm, script_sig_asm};
use crate::results::{
    CoinbaseSummary, DecimalAmount, DecodedInput, DecodedOutput, DecodedTransaction, GetBlock,
    GetBlockHeader, GetRawTransaction, OutputValue, Prevout, ScriptPubKey, ScriptSig,
};

/// Weight units per non-witness byte (BIP141).
pub(crate) const WITNESS_SCALE_FACTOR: usize = 4;
/// The opcode that ends a P2PK script.
const OP_CHECKSIG: u8 = 0xac;

/// The difficulty of a compact target; 0 if the encoding is invalid, which no accepted header's is.
pub(crate) fn difficulty(bits: CompactTarget) -> f64 {
    bits.to_target().map_or(0.0, |target| target.difficulty())
}

/// The expanded target in hex; empty if the encoding is invalid.
pub(crate) fn target(bits: CompactTarget) -> String {
    bits.to_target().map_or_else(|_| String::new(), |target| target.to_string())
}

/// A block's confirmation count, including the block itself; -1 if it is not on the active chain.
pub(crate) fn confirmations(info: &HeaderInfo, tip: &Tip) -> i64 {
    match tip.height.checked_sub(info.height) {
        Some(depth) if info.in_active_chain => i64::from(depth) + 1,
        Some(_) | None => -1,
    }
}

/// The `getblockheader` result, which is also the start of the `getblock` result.
pub(crate) fn header(reader: &ChainReader, info: &HeaderInfo, tip: &Tip) -> GetBlockHeader {
    let HeaderInfo { header, height, .. } = *info;
    let next_height = height.checked_add(1).filter(|_| info.in_active_chain);
    GetBlockHeader {
        hash: info.hash,
        confirmations: confirmations(info, tip),
        height,
        version: header.version,
        version_hex: format!("{:08x}", header.version),
        merkleroot: header.merkle_root,
        time: header.time,
        mediantime: info.median_time_past,
        nonce: header.nonce,
        bits: header.bits.to_string(),
        target: target(header.bits),
        difficulty: difficulty(header.bits),
        chainwork: info.chainwork,
        // The count is unknown until the block is downloaded. Bitcoin Core reports 0 then.
        tx_count: info.tx_count.unwrap_or(0) as usize,
        previousblockhash: (height > 0).then_some(header.prev_block),
        nextblockhash: next_height.and_then(|height| reader.hash_at(height)),
    }
}

/// The `getblock` result. `tx` holds the block's txids or its decoded transactions.
pub(crate) fn block<T>(header: GetBlockHeader, block: &Block, tx: Vec<T>) -> GetBlock<T> {
    let size = block.encoded_len();
    GetBlock {
        header: GetBlockHeader { tx_count: block.transactions.len(), ..header },
        strippedsize: size,
        size,
        weight: size * WITNESS_SCALE_FACTOR,
        coinbase_tx: block.transactions.first().and_then(coinbase_summary),
        tx,
    }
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

/// A transaction that is decoded only while it is serialized, so that a block's reply holds one
/// decoded transaction at a time.
pub(crate) struct BlockTransaction<'a> {
    view: TxView<'a>,
    address_version: u8,
}

impl Serialize for BlockTransaction<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        raw_transaction(&self.view, self.address_version).serialize(serializer)
    }
}

/// The transactions of a verbose block. `spent` holds the coins that the block spends, in block
/// order, if undo data is available.
pub(crate) fn block_transactions<'a>(
    block: &'a Block,
    mut spent: Option<&'a [Coin]>,
    with_prevouts: bool,
    address_version: u8,
) -> Vec<BlockTransaction<'a>> {
    let mut transactions = Vec::with_capacity(block.transactions.len());
    for tx in &block.transactions {
        let coins = match &mut spent {
            Some(remaining) if !tx.is_coinbase() => remaining.split_off(..tx.inputs.len()),
            Some(_) | None => None,
        };
        let view = TxView { tx, txid: tx.txid(), spent: coins, with_prevouts };
        transactions.push(BlockTransaction { view, address_version });
    }
    transactions
}

fn coinbase_summary(coinbase: &Transaction) -> Option<CoinbaseSummary> {
    let input = coinbase.inputs.first()?;
    Some(CoinbaseSummary {
        version: coinbase.version.cast_unsigned(),
        locktime: coinbase.lock_time,
        sequence: input.sequence,
        coinbase: HEXLOWER.encode(input.script_sig.as_bytes()),
    })
}

/// Renders a transaction without the coins that it spends.
pub(crate) fn decoded(tx: &Transaction, address_version: u8) -> DecodedTransaction {
    let view = TxView { tx, txid: tx.txid(), spent: None, with_prevouts: false };
    transaction(&view, address_version)
}

/// The decoded transaction, without the fields that describe its block.
fn transaction(view: &TxView<'_>, address_version: u8) -> DecodedTransaction {
    let TxView { tx, txid, spent, with_prevouts } = *view;
    let size = tx.encoded_len();
    let inputs = tx.inputs.iter().enumerate().map(|(index, txin)| {
        let coin = spent.and_then(|spent| spent.get(index)).filter(|_| with_prevouts);
        input(tx, txin, coin, address_version)
    });
    let outputs = tx.outputs.iter().enumerate().map(|(n, output)| DecodedOutput {
        value: output_value(output),
        n,
        script_pubkey: script_pubkey(&output.script_pubkey, address_version),
    });
    DecodedTransaction {
        txid,
        hash: txid,
        version: tx.version.cast_unsigned(),
        size,
        vsize: size,
        weight: size * WITNESS_SCALE_FACTOR,
        locktime: tx.lock_time,
        vin: inputs.collect(),
        vout: outputs.collect(),
        fee: spent.and_then(|spent| fee(tx, spent)).map(DecimalAmount),
    }
}

/// The decoded transaction and its hex, without the fields that describe its block.
pub(crate) fn raw_transaction(view: &TxView<'_>, address_version: u8) -> GetRawTransaction {
    GetRawTransaction {
        decoded: transaction(view, address_version),
        hex: HEXLOWER.encode(&view.tx.to_bytes()),
        vsize_adjusted: None,
        in_active_chain: None,
        blockhash: None,
        confirmations: None,
        time: None,
        blocktime: None,
    }
}

/// Sets the fields that describe the block containing a transaction.
pub(crate) fn put_block_fields(result: &mut GetRawTransaction, info: &HeaderInfo, tip: &Tip) {
    result.blockhash = Some(info.hash);
    // Clamp the -1 of a stale block: Bitcoin Core reports 0 here, unlike in `getblock`.
    result.confirmations = Some(u64::try_from(confirmations(info, tip)).unwrap_or(0));
    result.time = Some(info.header.time);
    result.blocktime = Some(info.header.time);
}

/// The fee of a transaction; `None` unless `spent` has one coin per input.
pub(crate) fn fee(tx: &Transaction, spent: &[Coin]) -> Option<Amount> {
    if spent.len() != tx.inputs.len() {
        return None;
    }
    let total_in = Amount::checked_sum(spent.iter().map(|coin| coin.value))?;
    let output_values: Vec<Amount> =
        tx.outputs.iter().map(|output| output.value.check().ok()).collect::<Option<_>>()?;
    total_in.checked_sub(Amount::checked_sum(output_values)?)
}

fn input(tx: &Transaction, input: &TxIn, coin: Option<&Coin>, address_version: u8) -> DecodedInput {
    let script = HEXLOWER.encode(input.script_sig.as_bytes());
    if tx.is_coinbase() {
        return DecodedInput::Coinbase { coinbase: script, sequence: input.sequence };
    }
    DecodedInput::Spend {
        txid: input.previous_output.txid,
        vout: input.previous_output.vout,
        script_sig: ScriptSig { asm: script_sig_asm(input.script_sig.as_bytes()), hex: script },
        prevout: coin.map(|coin| Prevout {
            generated: coin.is_coinbase,
            height: coin.height,
            value: DecimalAmount(coin.value),
            script_pubkey: script_pubkey(&Script::p2pkh(&coin.pubkey_hash), address_version),
        }),
        sequence: input.sequence,
    }
}

/// The `value` of a decoded output. A value above `MAX_MONEY`, which can occur in a block that was
/// stored but never connected, is shown as a string of satoshis.
fn output_value(output: &TxOut) -> OutputValue {
    match output.value.check() {
        Ok(value) => OutputValue::Valid(DecimalAmount(value)),
        Err(_) => OutputValue::TooLarge(output.value.0.to_string()),
    }
}

/// The `scriptPubKey` object.
pub(crate) fn script_pubkey(script: &Script, address_version: u8) -> ScriptPubKey {
    let bytes = script.as_bytes();
    let hex = HEXLOWER.encode(bytes);
    let address = script.as_p2pkh().map(|hash| Address::new(hash, address_version).to_string());
    // Bitcoin's genesis output is P2PK, the only non-P2PKH output that can be in the chain.
    // Its first byte pushes a key of 33 or 65 bytes.
    let bare_key = match bytes {
        [33 | 65, key @ .., OP_CHECKSIG] => Some(HEXLOWER.encode(key)),
        _ => None,
    };
    let (kind, descriptor) = match (&address, bare_key) {
        (Some(address), _) => ("pubkeyhash", format!("addr({address})")),
        (None, Some(key)) => ("pubkey", format!("pk({key})")),
        (None, None) => ("nonstandard", format!("raw({hex})")),
    };
    ScriptPubKey {
        asm: script_pubkey_asm(bytes),
        desc: with_checksum(descriptor),
        hex,
        address,
        kind: kind.to_owned(),
    }
}
