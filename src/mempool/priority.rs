//! Fee deltas set by `prioritisetransaction`.
//!
//! A delta changes the fee that this node assumes for admission, eviction and mining. It is never
//! paid or relayed. A delta can be set before its transaction arrives, and is removed when the
//! transaction confirms.

use super::pool::Pool;
use crate::primitives::{Amount, Txid};

/// Maximum number of fee deltas, about a megabyte. Only the operator can add them, by RPC.
const MAX_PRIORITIES: usize = 10_000;

/// The limit on the number of fee deltas has been reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "{MAX_PRIORITIES} transactions already have a fee delta; clear one by applying the opposite delta"
)]
pub struct TooManyPriorities;

/// A transaction's fee delta.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Priority {
    /// The txid.
    pub txid: Txid,
    /// The delta in satoshis.
    pub delta: i64,
    /// The base fee, if the transaction is in the mempool.
    pub fee: Option<Amount>,
}

impl Pool {
    /// Adds `delta` satoshis to a transaction's fee delta. The transaction need not be in the
    /// mempool.
    ///
    /// # Errors
    /// Returns [`TooManyPriorities`] if the limit on fee deltas has been reached.
    pub fn prioritise(&mut self, txid: Txid, delta: i64) -> Result<(), TooManyPriorities> {
        let before = self.priority_of(&txid);
        let after = before.saturating_add(delta);
        if after == 0 {
            self.priorities.remove(&txid);
        } else if before == 0 && self.priorities.len() >= MAX_PRIORITIES {
            return Err(TooManyPriorities);
        } else {
            self.priorities.insert(txid, after);
        }
        let change = i128::from(after) - i128::from(before);
        let Some(entry) = self.entries.get(&txid) else {
            return Ok(());
        };
        let ancestors = self.ancestors_of(&entry.parents);
        for ancestor in ancestors {
            self.update(&ancestor, |entry| entry.descendants.fee += change);
        }
        for descendant in self.descendants_of(&txid) {
            self.update(&descendant, |entry| entry.ancestors.fee += change);
        }
        self.update(&txid, |entry| {
            entry.priority = after;
            for sums in [&mut entry.own, &mut entry.ancestors, &mut entry.descendants] {
                sums.fee += change;
            }
        });
        Ok(())
    }

    /// The priority of a transaction; 0 for those that have none.
    pub(super) fn priority_of(&self, txid: &Txid) -> i64 {
        self.priorities.get(txid).copied().unwrap_or(0)
    }

    /// Every priority.
    pub fn priorities(&self) -> Vec<Priority> {
        let priority = |(txid, delta): (&Txid, &i64)| Priority {
            txid: *txid,
            delta: *delta,
            fee: self.entries.get(txid).map(|entry| entry.fee),
        };
        self.priorities.iter().map(priority).collect()
    }
}
