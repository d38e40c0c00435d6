//! Index of the unconfirmed transactions that spend each wallet output.

use std::collections::HashMap;

use crate::primitives::{OutPoint, Txid};

/// Maps wallet outputs to the mempool and outgoing transactions that reserve them. An output can
/// have several spenders, such as a replaced transaction and its replacement.
#[derive(Debug, Clone, Default)]
pub(super) struct SpenderIndex {
    /// Spenders in insertion order. No list is empty.
    by_coin: HashMap<OutPoint, Vec<Txid>>,
}

impl SpenderIndex {
    pub(super) fn contains(&self, point: &OutPoint) -> bool {
        self.by_coin.contains_key(point)
    }

    pub(super) fn of(&self, point: &OutPoint) -> &[Txid] {
        self.by_coin.get(point).map_or(&[], Vec::as_slice)
    }

    /// Adds a spender. Returns `true` if the output was not reserved before.
    pub(super) fn insert(&mut self, point: OutPoint, txid: Txid) -> bool {
        let spenders = self.by_coin.entry(point).or_default();
        if spenders.contains(&txid) {
            return false;
        }
        spenders.push(txid);
        spenders.len() == 1
    }

    /// Removes a spender. Returns `true` if it was the output's last one.
    pub(super) fn remove(&mut self, point: &OutPoint, txid: &Txid) -> bool {
        let Some(spenders) = self.by_coin.get_mut(point) else {
            return false;
        };
        spenders.retain(|spender| spender != txid);
        let is_free = spenders.is_empty();
        if is_free {
            self.by_coin.remove(point);
        }
        is_free
    }
}
