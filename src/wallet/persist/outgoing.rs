//! The wallet's outgoing transactions: in memory, and as the journal (the wallet's append-only file
//! of frequent changes) stores them.
//!
//! # Invariants
//! A replaced transaction's `replaced_by` names its replacement for as long as the replacement is
//! in the set.

use std::collections::{BTreeMap, HashMap};

use quarry_core::primitives::{ChainId, Decode, Encode, Transaction, Txid};
use serde::{Deserialize, Serialize};

/// A transaction that the wallet sent, with its metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outgoing {
    /// The signed transaction.
    pub tx: Transaction,
    /// The transaction ID.
    pub txid: Txid,
    /// When the transaction was sent, in Unix seconds.
    pub time: u64,
    /// Whether the transaction was abandoned, which releases its inputs.
    pub abandoned: bool,
    /// The sender's comment.
    pub comment: String,
    /// The sender's name for the recipient (`comment_to`).
    pub to: String,
    /// The transaction that this one replaces.
    pub replaces: Option<Txid>,
    /// The transaction that replaced this one.
    pub replaced_by: Option<Txid>,
}

impl Outgoing {
    /// Creates a record without comments or replacement links.
    #[must_use]
    pub fn new(tx: Transaction, time: u64) -> Self {
        Self {
            txid: tx.txid(),
            tx,
            time,
            abandoned: false,
            comment: String::new(),
            to: String::new(),
            replaces: None,
            replaced_by: None,
        }
    }
}

/// The stored form of an outgoing transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct OutgoingRecord {
    /// The chain on which the transaction was sent.
    pub(crate) chain: ChainId,
    /// The signed transaction in hex.
    pub(crate) tx: String,
    /// Unix time in seconds.
    pub(crate) time: u64,
    /// Whether the transaction was abandoned, which releases its inputs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) abandoned: bool,
    /// The sender's comment.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) comment: String,
    /// The sender's name for the recipient (`comment_to`).
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) to: String,
    /// The transaction that this one replaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) replaces: Option<Txid>,
    /// The transaction that replaced this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) replaced_by: Option<Txid>,
}

impl OutgoingRecord {
    pub(crate) fn of(chain: ChainId, sent: &Outgoing) -> Self {
        Self {
            chain,
            tx: hex::encode(sent.tx.to_bytes()),
            time: sent.time,
            abandoned: sent.abandoned,
            comment: sent.comment.clone(),
            to: sent.to.clone(),
            replaces: sent.replaces,
            replaced_by: sent.replaced_by,
        }
    }

    /// Like [`of`](Self::of), but marks the transaction as abandoned.
    pub(super) fn abandoned(chain: ChainId, sent: &Outgoing) -> Self {
        Self { abandoned: true, ..Self::of(chain, sent) }
    }

    /// Decodes the record. Returns `None` if the transaction is malformed.
    pub(crate) fn outgoing(&self) -> Option<Outgoing> {
        let tx = Transaction::from_bytes(&hex::decode(&self.tx).ok()?).ok()?;
        Some(Outgoing {
            txid: tx.txid(),
            tx,
            time: self.time,
            abandoned: self.abandoned,
            comment: self.comment.clone(),
            to: self.to.clone(),
            replaces: self.replaces,
            replaced_by: self.replaced_by,
        })
    }
}

/// Outgoing transactions of all chains, indexed by txid.
#[derive(Debug, Default)]
pub(crate) struct OutgoingSet {
    /// The transactions with their chains, keyed by a counter that preserves the order of
    /// insertion.
    transactions: BTreeMap<u64, (ChainId, Outgoing)>,
    /// The key of each transaction in `transactions`.
    sequences: HashMap<(ChainId, Txid), u64>,
    /// The key that the next new transaction gets.
    next_sequence: u64,
}

impl OutgoingSet {
    /// Iterates oldest first.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &(ChainId, Outgoing)> {
        self.transactions.values()
    }

    /// Iterates over the transactions of one chain, oldest first.
    pub(crate) fn of_chain(&self, chain: ChainId) -> impl DoubleEndedIterator<Item = &Outgoing> {
        self.iter().filter(move |(sent_on, _)| *sent_on == chain).map(|(_, sent)| sent)
    }

    pub(crate) fn get(&self, chain: &ChainId, txid: &Txid) -> Option<&Outgoing> {
        let sequence = self.sequences.get(&(*chain, *txid))?;
        self.transactions.get(sequence).map(|(_, sent)| sent)
    }

    fn get_mut(&mut self, chain: &ChainId, txid: &Txid) -> Option<&mut Outgoing> {
        let sequence = self.sequences.get(&(*chain, *txid))?;
        self.transactions.get_mut(sequence).map(|(_, sent)| sent)
    }

    /// Adds a transaction, or updates an existing one without changing the order. If it replaces
    /// another transaction, sets that one's `replaced_by`.
    pub(crate) fn insert(&mut self, chain: ChainId, sent: Outgoing) {
        let txid = sent.txid;
        if let Some(replaced_txid) = sent.replaces
            && let Some(replaced) = self.get_mut(&chain, &replaced_txid)
        {
            replaced.replaced_by = Some(txid);
        }
        if let Some(existing) = self.get_mut(&chain, &txid) {
            *existing = sent;
            return;
        }
        self.sequences.insert((chain, txid), self.next_sequence);
        self.transactions.insert(self.next_sequence, (chain, sent));
        self.next_sequence += 1;
    }

    pub(crate) fn abandon(&mut self, chain: &ChainId, txid: &Txid) {
        if let Some(existing) = self.get_mut(chain, txid) {
            existing.abandoned = true;
        }
    }

    /// Removes a transaction. If it had replaced another one, that one no longer counts as
    /// replaced.
    pub(crate) fn remove(&mut self, chain: &ChainId, txid: &Txid) {
        let Some(sequence) = self.sequences.remove(&(*chain, *txid)) else {
            return;
        };
        let Some((_, sent)) = self.transactions.remove(&sequence) else {
            return;
        };
        if let Some(replaced_txid) = sent.replaces
            && let Some(replaced) = self.get_mut(chain, &replaced_txid)
            && replaced.replaced_by == Some(*txid)
        {
            replaced.replaced_by = None;
        }
    }
}
