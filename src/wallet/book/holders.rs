//! Index of the unconfirmed transactions that spend each wallet output.

use std::collections::HashMap;

use crate::primitives::{OutPoint, Txid};

/// Maps wallet outputs to the mempool and outgoing transactions that reserve them. An output can
/// have several spenders, such as a replaced transaction and its replacement.
#[derive(Debug, Clone, Default)]
pub(super) struct Holders {
    /// Spenders in insertion order. No list is empty.
    by_coin: HashMap<OutPoint, Vec<Txid>>,
}

impl Holders {
    pub(super) fn holds(&self, point: &OutPoint) -> bool {
        self.by_coin.contains_key(point)
    }

    pub(super) fn of(&self, point: &OutPoint) -> &[Txid] {
        self.by_coin.get(point).map_or(&[], Vec::as_slice)
    }

    /// Adds a spender. Returns `true` if the output was not reserved before.
    pub(super) fn take(&mut self, point: OutPoint, txid: Txid) -> bool {
        let holders = self.by_coin.entry(point).or_default();
        if holders.contains(&txid) {
            return false;
        }
        holders.push(txid);
        holders.len() == 1
    }

    /// Removes a spender. Returns `true` if it was the output's last one.
    pub(super) fn let_go(&mut self, point: &OutPoint, txid: &Txid) -> bool {
        let Some(holders) = self.by_coin.get_mut(point) else {
            return false;
        };
        holders.retain(|holder| holder != txid);
        let is_free = holders.is_empty();
        if is_free {
            self.by_coin.remove(point);
        }
        is_free
    }
}
