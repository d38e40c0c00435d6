//! The simulation's clock, and the queue of updates for the player, which is the code that drives
//! the simulator.
//!
//! Frequent updates about blocks are small `ChainEvent`s. All others are log records. Arguments are
//! node indices, counted from 0, and updates have node numbers, counted from 1.

use std::collections::VecDeque;
use std::sync::Arc;

use quarry_core::primitives::{BlockHash, Txid};

use super::blocks::{Blocks, Body};
use super::time::{Micros, seconds};
use crate::model::backend::Update;
use crate::model::chain_event::{ChainEvent, simulated_block, simulated_hash, simulated_txid};
use crate::model::event::{Event, Record};
use crate::model::window::BlockId;

/// The clock of a simulation, and what it has to report.
#[derive(Default)]
pub(super) struct Output {
    now: Micros,
    /// `now` in seconds.
    seconds: f64,
    /// The queued updates in order. `None` is a placeholder for the next entry of `records`.
    /// Keeping the records apart makes this queue, which is on the hot path, cheap to push and pop.
    updates: VecDeque<Option<ChainEvent>>,
    records: VecDeque<Update>,
    pub(super) seed: u64,
    writes_records: bool,
    /// The real hash of each block, by its number. It is empty unless payments are signed. The
    /// player cannot derive real hashes from block numbers, so it then gets records in place of
    /// `ChainEvent`s, as it does from real nodes.
    pub(super) hashes: Vec<BlockHash>,
    /// The txid of each signed payment.
    pub(super) txids: Vec<Txid>,
}

impl Output {
    pub(super) fn new(seed: u64, writes_records: bool) -> Self {
        Self { seed, writes_records, ..Self::default() }
    }

    pub(super) const fn now(&self) -> Micros {
        self.now
    }

    pub(super) const fn seconds(&self) -> f64 {
        self.seconds
    }

    pub(super) fn advance_to(&mut self, time: Micros) {
        self.now = time;
        self.seconds = seconds(time);
    }

    /// The number of queued updates.
    pub(super) fn len(&self) -> usize {
        self.updates.len()
    }

    /// Removes and returns the oldest queued update.
    #[inline(always)]
    pub(super) fn take(&mut self) -> Option<Update> {
        match self.updates.pop_front()? {
            Some(event) => Some(Update::Chain(event)),
            None => self.records.pop_front(),
        }
    }

    fn push_record(&mut self, update: Update) {
        self.updates.push_back(None);
        self.records.push_back(update);
    }

    /// A block's real hash if it has one, and otherwise the hash that is derived from its number.
    pub(super) fn hash(&self, block: BlockId) -> BlockHash {
        self.hashes.get(block).copied().unwrap_or_else(|| simulated_hash(self.seed, block))
    }

    /// The inverse of [`Self::hash`]. Any other hash gives an arbitrary number.
    pub(super) fn block(&self, hash: &BlockHash) -> BlockId {
        self.hashes.iter().rposition(|known| known == hash).unwrap_or_else(|| simulated_block(hash))
    }

    pub(super) fn txid(&self, payment: usize) -> Txid {
        self.txids.get(payment).copied().unwrap_or_else(|| simulated_txid(self.seed, payment))
    }

    /// Queues a log record with the current time.
    pub(super) fn record(&mut self, event: Event) {
        let record = Arc::new(Record { t: self.seconds, event });
        self.push_record(Update::Record(record));
    }

    /// Whether the player reads the blocks from records. See [`Self::hashes`].
    #[inline(always)]
    const fn has_real_hashes(&self) -> bool {
        !self.hashes.is_empty()
    }

    /// Adds a record that repeats a [`ChainEvent`] or the configuration, if records are wanted.
    pub(super) fn detail(&mut self, event: impl FnOnce(&Self) -> Event) {
        if self.writes_records {
            let record = Arc::new(Record { t: self.seconds, event: event(self) });
            let update = if self.has_real_hashes() {
                Update::Record(record)
            } else {
                Update::Detail(record)
            };
            self.push_record(update);
        }
    }

    /// Queues a chain event, unless the player reads blocks from records. `Learned` is always
    /// queued, because no record corresponds to it.
    #[inline(always)]
    pub(super) fn chain(&mut self, event: ChainEvent) {
        if !self.has_real_hashes() || matches!(event, ChainEvent::Learned { .. }) {
            self.updates.push_back(Some(event));
        }
    }

    /// Reports a new block, which contains the payments with these numbers.
    pub(super) fn mined(
        &mut self,
        blocks: &Blocks,
        block: BlockId,
        parent: BlockId,
        payments: &[usize],
    ) {
        let Body { miner, work, transactions, size, is_sampled, .. } = *blocks.body(block);
        let miner = miner as usize + 1;
        self.chain(ChainEvent::Found { parent, miner, work, transactions, size, is_sampled });
        for &payment in payments {
            self.chain(ChainEvent::Includes { block, payment });
        }
        self.detail(|output| Event::Block {
            hash: output.hash(block),
            parent: output.hash(parent),
            height: blocks.tree.height(block),
            transactions: transactions as usize,
            size: size as usize,
            payments: payments.iter().map(|payment| output.txid(*payment)).collect(),
            chain_work: blocks.tree.work(block),
        });
        self.detail(|output| Event::BlockSeen {
            hash: output.hash(block),
            node: miner,
            mined: true,
        });
    }

    /// Reports that a node has received a block from another node.
    pub(super) fn received(&mut self, blocks: &Blocks, block: BlockId, node: usize) {
        let node = node + 1;
        let body = blocks.body(block);
        if body.is_sampled || body.has_payments {
            self.chain(ChainEvent::Received { block, node });
        }
        self.detail(|output| Event::BlockSeen { hash: output.hash(block), node, mined: false });
    }

    /// Reports that a node's tip has changed from `old` to `block`.
    pub(super) fn tip(&mut self, blocks: &Blocks, node: usize, old: BlockId, block: BlockId) {
        let node = node + 1;
        let tree = &blocks.tree;
        let extends = tree.parent(block) == Some(old);
        let disconnected = if extends { 0 } else { tree.branch_length(old, block) as u32 };
        self.chain(ChainEvent::Tip { block, node, disconnected });
        if disconnected > 0 {
            self.detail(|output| {
                let fork_height = tree.height(old) - disconnected;
                Event::Reorg {
                    node,
                    fork_height,
                    old_tip: output.hash(old),
                    new_tip: output.hash(block),
                    disconnected,
                    connected: tree.height(block) - fork_height,
                }
            });
        }
        self.detail(|output| Event::Tip {
            node,
            hash: output.hash(block),
            height: tree.height(block),
        });
    }
}
