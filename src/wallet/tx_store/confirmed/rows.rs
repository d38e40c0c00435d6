//! The keys and rows of the tables of confirmed transactions. A change needs a new version of the
//! wallet index (`service::index`).
//!
//! A *reward* is a coinbase transaction. A *credit* is an output that pays the wallet, and a
//! *debit* is an input that spends one.

use quarry_core::primitives::{Amount, BlockHash, Coin, OutPoint, PubkeyHash, Txid};
use serde::{Deserialize, Serialize};

use crate::tx_store::{Payee, Total, TxStatus, WalletTx};

/// A transaction's height and its index in the block. Integers in keys are big-endian, so that
/// positions sort in chain order.
pub(super) type Position = [u8; 8];

/// The highest position.
pub(super) const MAX_POSITION: Position = [0xff; 8];

/// Concatenates the parts of a key. If they are only a prefix, this is the first key that has it.
pub(super) fn key<const N: usize>(parts: &[&[u8]]) -> [u8; N] {
    padded_key(parts, 0)
}

/// Returns the last key that begins with `parts`.
pub(super) fn last_key<const N: usize>(parts: &[&[u8]]) -> [u8; N] {
    padded_key(parts, 0xff)
}

fn padded_key<const N: usize>(parts: &[&[u8]], padding: u8) -> [u8; N] {
    let mut key = [padding; N];
    let mut start = 0;
    for part in parts {
        key[start..start + part.len()].copy_from_slice(part);
        start += part.len();
    }
    key
}

pub(super) fn position(height: u32, index: u32) -> Position {
    key(&[&height.to_be_bytes(), &index.to_be_bytes()])
}

/// The position of the first transaction in the block at `height`, which is its reward.
pub(super) fn block_start(height: u32) -> Position {
    position(height, 0)
}

pub(super) fn output_key(point: &OutPoint) -> [u8; 36] {
    key(&[point.txid.as_bytes(), &point.vout.to_be_bytes()])
}

/// The part of a key that sorts the largest value first.
pub(super) const fn descending(value: Amount) -> [u8; 8] {
    (!value.units()).to_be_bytes()
}

/// A txid that is serialized as bytes instead of text.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(from = "[u8; 32]", into = "[u8; 32]")]
pub(super) struct RawTxid(pub Txid);

impl From<[u8; 32]> for RawTxid {
    fn from(bytes: [u8; 32]) -> Self {
        Self(Txid::from_bytes(bytes))
    }
}

impl From<RawTxid> for [u8; 32] {
    fn from(txid: RawTxid) -> Self {
        txid.0.to_bytes()
    }
}

/// The fields of [`TxStatus::Block`].
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Location {
    pub block: [u8; 32],
    pub height: u32,
    pub index: u32,
    time: u32,
}

impl Location {
    pub(super) fn position(&self) -> Position {
        position(self.height, self.index)
    }

    pub(super) const fn status(&self) -> TxStatus {
        TxStatus::Block {
            hash: BlockHash::from_bytes(self.block),
            height: self.height,
            index: self.index,
            time: self.time,
        }
    }
}

/// A wallet output with its outpoint: the txid, the output index and the coin.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct CoinRow(RawTxid, u32, Coin);

impl CoinRow {
    pub(super) const fn new(point: OutPoint, coin: Coin) -> Self {
        Self(RawTxid(point.txid), point.vout, coin)
    }

    pub(super) const fn parts(&self) -> (OutPoint, Coin) {
        let Self(RawTxid(txid), vout, coin) = *self;
        (OutPoint { txid, vout }, coin)
    }
}

/// A wallet output, spent or unspent.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct OutputRow {
    pub coin: Coin,
    /// The index of its transaction in the block.
    pub index: u32,
    /// The height of the highest block whose loss in a reorg could erase the output.
    pub origin: u32,
    /// The confirmed transaction that spends the output, if any.
    pub spender: Option<RawTxid>,
}

/// The totals of an address that has at least one transaction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AddressRow {
    pub transactions: usize,
    /// The value of its UTXOs, in satoshis.
    pub units: u64,
    /// Its credits in rewards, spent or not.
    pub mined: Total,
    /// Its credits in other transactions, spent or not.
    pub paid: Total,
}

/// A [`Payee`]: the output index, the public key hash and the value.
type PayeeRow = (u32, [u8; 20], Amount);

/// A confirmed [`WalletTx`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct TxRow {
    pub txid: RawTxid,
    pub location: Location,
    seen: u64,
    is_coinbase: bool,
    is_own: bool,
    credits: Box<[PayeeRow]>,
    debits: Box<[CoinRow]>,
    payees: Box<[PayeeRow]>,
    fee: Option<Amount>,
    lock_time: u32,
}

impl TxRow {
    /// Converts a confirmed transaction to its row.
    ///
    /// # Panics
    /// If the transaction is unconfirmed.
    pub(super) fn new(tx: &WalletTx) -> Self {
        let TxStatus::Block { hash, height, index, time } = tx.status else {
            unreachable!("callers store only confirmed transactions");
        };
        let rows = |outputs: &[Payee]| {
            outputs
                .iter()
                .map(|output| (output.vout, output.hash.to_bytes(), output.value))
                .collect()
        };
        Self {
            txid: RawTxid(tx.txid),
            location: Location { block: hash.to_bytes(), height, index, time },
            seen: tx.seen,
            is_coinbase: tx.is_coinbase,
            is_own: tx.is_own,
            credits: rows(&tx.credits),
            debits: tx.debits.iter().map(|&(point, coin)| CoinRow::new(point, coin)).collect(),
            payees: rows(&tx.payees),
            fee: tx.fee,
            lock_time: tx.lock_time,
        }
    }

    pub(super) fn first_credit(&self) -> Option<CoinRow> {
        let &(vout, hash, value) = self.credits.first()?;
        let coin = Coin {
            value,
            pubkey_hash: PubkeyHash::from_bytes(hash),
            height: self.location.height,
            is_coinbase: self.is_coinbase,
        };
        Some(CoinRow(self.txid, vout, coin))
    }

    pub(super) fn transaction(&self) -> WalletTx {
        let payee = |&(vout, hash, value): &PayeeRow| Payee {
            vout,
            hash: PubkeyHash::from_bytes(hash),
            value,
        };
        WalletTx {
            txid: self.txid.0,
            status: self.location.status(),
            seen: self.seen,
            is_coinbase: self.is_coinbase,
            is_own: self.is_own,
            own_inputs: 0,
            credits: self.credits.iter().map(payee).collect(),
            debits: self.debits.iter().map(CoinRow::parts).collect(),
            payees: self.payees.iter().map(payee).collect(),
            fee: self.fee,
            lock_time: self.lock_time,
        }
    }
}
