//! Knapsack items: the window's transactions, each with its cost in block capacity.

use std::collections::HashMap;

use quarry_core::primitives::Txid;

use crate::mempool::entry::Entry;

/// An amount of block capacity, available or used.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Capacity {
    pub(super) bytes: u64,
    pub(super) sigops: u64,
}

impl Capacity {
    pub(super) const fn with(self, bytes: u64, sigops: u64) -> Self {
        Self {
            bytes: self.bytes + bytes,
            sigops: self.sigops + sigops,
        }
    }

    pub(super) const fn fits_in(self, limit: Self) -> bool {
        self.bytes <= limit.bytes && self.sigops <= limit.sigops
    }
}

/// Combines size and sigops into a single cost, according to which limits are binding.
pub(super) struct CostModel {
    /// Cost per byte.
    byte: u64,
    /// Cost per signature operation.
    sigop: u64,
    /// Upper bound on the total cost of any set that fits in the block.
    pub(super) limit: u64,
}

impl CostModel {
    /// Creates the cost model for transactions totalling `whole`, which exceeds `capacity`. If both
    /// limits are exceeded, size and sigops each count as a fraction of their limit.
    pub(super) fn new(whole: Capacity, capacity: Capacity) -> Self {
        let (bytes, sigops) = (
            whole.bytes.min(capacity.bytes).max(1),
            whole.sigops.min(capacity.sigops).max(1),
        );
        match (whole.bytes > capacity.bytes, whole.sigops > capacity.sigops) {
            (true, true) => Self {
                byte: sigops,
                sigop: bytes,
                limit: 2 * bytes * sigops,
            },
            (false, true) => Self {
                byte: 0,
                sigop: 1,
                limit: capacity.sigops,
            },
            (true | false, false) => Self {
                byte: 1,
                sigop: 0,
                limit: capacity.bytes,
            },
        }
    }

    fn cost(&self, entry: &Entry) -> u64 {
        // Every transaction has an output, and so a sigop: the cost is never zero.
        entry.own.size * self.byte + entry.own.sigops * self.sigop
    }
}

/// A transaction in the window, with its modified fee and cost.
pub(super) struct Item<'a> {
    pub(super) entry: &'a Entry,
    pub(super) fee: i128,
    pub(super) cost: u64,
    /// Window indexes of its parents, all lower than its own.
    pub(super) parents: Vec<usize>,
}

/// Converts the window's entries into items.
pub(super) fn of<'a>(window: &[&'a Entry], cost_model: &CostModel) -> Vec<Item<'a>> {
    let with_children = window.iter().enumerate();
    let indexes: HashMap<&Txid, usize> = with_children
        .filter(|(_, entry)| !entry.children.is_empty())
        .map(|(index, entry)| (&entry.txid, index))
        .collect();
    let item = |&entry: &&'a Entry| Item {
        entry,
        fee: entry.own.fee,
        cost: cost_model.cost(entry),
        parents: entry
            .parents
            .iter()
            .filter_map(|txid| indexes.get(txid).copied())
            .collect(),
    };
    window.iter().map(item).collect()
}
