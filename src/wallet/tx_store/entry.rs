//! One unconfirmed wallet transaction, with the facts from which its status is derived, and its
//! position in the order first seen.
//!
//! A *reward* is a coinbase transaction, and a *receipt* is a payment that the wallet has received
//! from someone else.

use std::ops::RangeInclusive;
use std::sync::Arc;

use quarry_core::primitives::{OutPoint, Transaction, Txid};
use serde::{Deserialize, Serialize};

use super::records::BlockConflict;
use super::transaction::{TxStatus, WalletTx, inputs};

/// An unconfirmed transaction and the facts about it.
#[derive(Debug, Clone)]
pub(super) struct Entry {
    pub(super) tx: Arc<Transaction>,
    /// The transaction as queries return it, with the derived status and debits.
    pub(super) view: WalletTx,
    /// Orders transactions that were first seen in the same second.
    pub(super) sequence: u64,
    /// Whether the wallet has given up rebroadcasting the transaction. This is cleared when the
    /// transaction enters the mempool or a block.
    pub(super) abandoned: bool,
    /// The active chain's double spends of its non-wallet inputs, and of the inputs of its
    /// ancestors.
    pub(super) conflicts: Vec<BlockConflict>,
    /// The ancestor that the node lacks. Like the status, it is derived from the facts.
    pub(super) missing: Option<MissingAncestor>,
    /// Whether this store has disconnected a block that contained the transaction.
    pub(super) was_confirmed: bool,
}

/// A reward or a receipt that a transaction descends from, and that is neither confirmed nor in the
/// mempool. A reorg may have removed it, or the node may not have downloaded its block yet.
///
/// The order of the fields matters: rewards sort after receipts, and then later ones after earlier
/// ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct MissingAncestor {
    pub(crate) is_reward: bool,
    /// Unix time when the wallet first saw it.
    pub(crate) seen: u64,
    pub(crate) txid: Txid,
}

impl MissingAncestor {
    pub(super) const fn reward(seen: u64, txid: Txid) -> Self {
        Self { is_reward: true, seen, txid }
    }
}

/// Sorts transactions in the order first seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct SeenOrder {
    /// Unix time when the transaction was first seen.
    pub(super) seen: u64,
    /// Orders transactions that were first seen in the same second.
    pub(super) sequence: u64,
}

impl SeenOrder {
    pub(super) const ALL_KEYS: RangeInclusive<[u8; 16]> = [0; 16]..=[0xff; 16];

    /// Encodes the order as a database key that sorts in the same way.
    pub(super) fn key(self) -> [u8; 16] {
        ((u128::from(self.seen) << 64) | u128::from(self.sequence)).to_be_bytes()
    }

    pub(super) const fn from_key(key: [u8; 16]) -> Self {
        let key = u128::from_be_bytes(key);
        Self { seen: (key >> 64) as u64, sequence: key as u64 }
    }
}

impl Entry {
    pub(super) const fn new(tx: Arc<Transaction>, view: WalletTx, sequence: u64) -> Self {
        Self {
            tx,
            view,
            sequence,
            abandoned: false,
            conflicts: Vec::new(),
            missing: None,
            was_confirmed: false,
        }
    }

    pub(super) const fn order(&self) -> SeenOrder {
        SeenOrder { seen: self.view.seen, sequence: self.sequence }
    }

    /// Returns the missing ancestor that the children of this transaction inherit. That may be the
    /// transaction itself, if it is a reward or a receipt outside the mempool.
    pub(super) fn missing_for_children(&self) -> Option<MissingAncestor> {
        let view = &self.view;
        if view.is_outgoing() || view.status == TxStatus::Mempool {
            return self.missing;
        }
        let itself =
            MissingAncestor { is_reward: view.is_coinbase, seen: view.seen, txid: view.txid };
        self.missing.max(Some(itself))
    }

    /// Returns all the inputs if the status reserves them, and otherwise none.
    pub(super) fn reserved_inputs(&self) -> impl Iterator<Item = OutPoint> {
        inputs(&self.tx).filter(|_| self.view.status.reserves_inputs())
    }
}
