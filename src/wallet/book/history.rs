//! The wallet's transactions, in their order and by their ids.
//!
//! They stay for as long as the wallet is loaded, so what one takes decides how a node's memory grows over the days.

use std::collections::{BTreeMap, HashMap};
use std::ops::RangeBounds;

use super::transaction::{Position, WalletTx};
use crate::primitives::Txid;

/// See the description of its module.
#[derive(Debug, Clone, Default)]
pub(super) struct History {
    /// Boxed, because a tree that grows at its end keeps half its places empty.
    by_position: BTreeMap<Position, Box<WalletTx>>,
    positions: HashMap<Txid, Position>,
}

impl History {
    /// Puts a transaction at a position that no other has, in place of what was known of it.
    pub(super) fn insert(&mut self, tx: WalletTx, position: Position) {
        if let Some(before) = self.positions.insert(tx.txid, position) {
            self.by_position.remove(&before);
        }
        self.by_position.insert(position, Box::new(tx));
    }

    pub(super) fn remove(&mut self, txid: &Txid) {
        if let Some(position) = self.positions.remove(txid) {
            self.by_position.remove(&position);
        }
    }

    pub(super) fn position(&self, txid: &Txid) -> Option<Position> {
        self.positions.get(txid).copied()
    }

    pub(super) fn at(&self, position: Position) -> Option<&WalletTx> {
        self.by_position.get(&position).map(Box::as_ref)
    }

    pub(super) fn get(&self, txid: &Txid) -> Option<&WalletTx> {
        self.at(self.position(txid)?)
    }

    pub(super) fn get_mut(&mut self, txid: &Txid) -> Option<&mut WalletTx> {
        let position = self.position(txid)?;
        self.by_position.get_mut(&position).map(Box::as_mut)
    }

    /// Those of some positions, the oldest first.
    pub(super) fn range(
        &self,
        positions: impl RangeBounds<Position>,
    ) -> impl DoubleEndedIterator<Item = &WalletTx> {
        self.by_position.range(positions).map(|(_, tx)| &**tx)
    }

    pub(super) fn len(&self) -> usize {
        self.positions.len()
    }
}
