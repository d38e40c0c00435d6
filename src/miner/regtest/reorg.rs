//! A reorg on demand: a competing branch that is one block longer than the blocks it replaces.
//!
//! Each new block has the timestamp and the transactions of the block at its height, so time locks
//! and coinbase maturity hold as before. The rewards go to the faucet.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use quarry_chain::SubmitError;
use quarry_core::primitives::{Block, BlockHash, Encode, Transaction, Txid};
use quarry_mempool::TemplateTx;

use super::double_spend::{DoubleSpend, KeySource, Planner};
use super::{BlockId, MAX_RACES, Regtest, RegtestError, database, faucet_payout, lock};
use crate::generate::zero_fee_entry;

/// Number of dropped transactions that are remembered for the explorer.
const MAX_REMEMBERED: usize = 1000;

/// The transactions that [`Regtest::reorg`] does not mine again.
#[derive(Debug)]
pub struct ReorgChanges {
    /// These stay out of the mempool until they are submitted by hand.
    pub drop: Vec<Txid>,
    /// A conflicting transaction confirms in place of each of these.
    pub double_spend: Vec<Txid>,
    /// These return to the mempool.
    pub unconfirm: Vec<Txid>,
}

/// The result of [`Regtest::reorg`].
#[derive(Debug, serde::Serialize)]
pub struct Reorg {
    /// The last block common to both branches.
    fork: BlockId,
    /// Highest first.
    disconnected: Vec<BlockId>,
    /// Lowest first.
    connected: Vec<BlockId>,
    /// Transactions that left the chain without a replacement: the requested ones, and those that
    /// spend from a transaction that left.
    dropped: Vec<Txid>,
    /// The serialization of each of `dropped`, which RPC no longer finds by its txid.
    dropped_hex: Vec<String>,
    double_spends: Vec<DoubleSpend>,
    /// Transactions that left the chain for the mempool, parents first.
    unconfirmed: Vec<Txid>,
}

/// The contents of the new branch.
#[derive(Default)]
struct Branch {
    /// Timestamp and transactions of each block, lowest first.
    blocks: Vec<(u64, Vec<TemplateTx>)>,
    /// Transactions of the old branch that are neither in the new one nor in the mempool.
    removed: HashSet<Txid>,
    dropped: Vec<Arc<Transaction>>,
    /// Transactions that return to the mempool, parents first.
    returned: Vec<Arc<Transaction>>,
}

impl Branch {
    /// Replaces `old` block by block. The replacements of unconfirmed transactions go into a
    /// further block with the timestamp `now`.
    fn new(
        old: Vec<Block>,
        changes: &ReorgChanges,
        mut replacements: HashMap<Txid, Arc<Transaction>>,
        now: u64,
    ) -> Self {
        let drops: HashSet<&Txid> = changes.drop.iter().collect();
        let mut returned: HashSet<Txid> = changes.unconfirm.iter().copied().collect();
        let mut branch = Self::default();
        for block in old {
            let mut kept = Vec::new();
            for tx in block.transactions {
                let (txid, is_coinbase) = (tx.txid(), tx.is_coinbase());
                let replacement = replacements.remove(&txid);
                let is_replaced = replacement.is_some();
                let tx = replacement.unwrap_or_else(|| Arc::new(tx));
                let is_dropped = drops.contains(&txid) || spends(&tx, &branch.removed);
                if is_coinbase || is_replaced || is_dropped {
                    branch.removed.insert(txid);
                }
                if is_dropped {
                    branch.dropped.push(tx);
                } else if returned.contains(&txid) || spends(&tx, &returned) {
                    returned.insert(txid);
                    branch.returned.push(tx);
                } else if !is_coinbase {
                    kept.push(zero_fee_entry(tx));
                }
            }
            branch.blocks.push((block.header.time.into(), kept));
        }
        let rest = replacements
            .into_values()
            .filter(|tx| !spends(tx, &branch.removed) && !spends(tx, &returned));
        let last = (now, rest.map(zero_fee_entry).collect());
        branch.blocks.push(last);
        branch
    }

    fn contains(&self, txid: &Txid) -> bool {
        let mut all = self.blocks.iter().flat_map(|(_, transactions)| transactions);
        all.any(|tx| tx.txid == *txid)
    }
}

fn spends(tx: &Transaction, parents: &HashSet<Txid>) -> bool {
    let mut inputs = tx.inputs.iter();
    inputs.any(|input| parents.contains(&input.previous_output.txid))
}

impl Regtest {
    /// Replaces the last `depth` blocks with a branch that has more work and differs by `changes`.
    /// Invalid arguments change nothing.
    pub fn reorg(
        &self,
        depth: u32,
        changes: &ReorgChanges,
        keys: KeySource<'_>,
    ) -> Result<Reorg, RegtestError> {
        let _turn = self.take_turn();
        let tip = self.chain.reader().tip();
        let height = tip.height;
        if !(1..=height).contains(&depth) {
            return Err(RegtestError::Depth { depth, height });
        }
        let (fork_hash, old) = self.blocks_below(tip.hash, depth)?;
        let fork = BlockId { hash: fork_hash, height: height - depth };
        let old_ids = old.iter().zip(fork.height + 1..height + 1);
        let old_ids = old_ids.map(|(block, height)| BlockId { hash: block.hash(), height });
        let mut disconnected: Vec<_> = old_ids.rev().collect();

        let mut planner = Planner::new(self, keys, fork.height, height);
        let to_drop = changes.drop.iter().map(|txid| planner.droppable(txid));
        let to_drop = to_drop.collect::<Result<Vec<_>, _>>()?;
        for txid in &changes.unconfirm {
            planner.droppable(txid)?;
        }
        let double_spends = changes.double_spend.iter();
        let double_spends = double_spends.map(|txid| planner.double_spend(*txid));
        let double_spends = double_spends.collect::<Result<Vec<_>, _>>()?;
        let branch = Branch::new(old, changes, planner.into_replacements(), self.chain.now());
        let mut to_return = changes.unconfirm.iter();
        if let Some(lost) = to_return.find(|txid| branch.removed.contains(txid)) {
            return Err(RegtestError::CannotReturn(*lost));
        }
        if let Some(lost) = double_spends.iter().find(|one| !branch.contains(&one.replacement)) {
            return Err(RegtestError::AlsoDropped(lost.txid));
        }

        self.refresh_held()?;
        let mut dropped = branch.dropped;
        // A page that the reorg's events refresh must find these already.
        self.remember_dropped(&dropped);
        self.mempool.add_dropped_blocking(to_drop);
        let connected = self.mine_branch(fork.hash, branch.blocks, &mut disconnected);
        if connected.is_err() {
            self.mempool.remove_dropped_blocking(changes.drop.clone());
        }
        let connected = connected?;
        let (unconfirmed, rejected) = self.hold(branch.returned)?;
        self.remember_dropped(&rejected);
        dropped.extend(rejected);
        let hex = dropped.iter().map(|tx| hex::encode(tx.to_bytes()));
        Ok(Reorg {
            fork,
            disconnected,
            connected,
            dropped: dropped.iter().map(|tx| tx.txid()).collect(),
            dropped_hex: hex.collect(),
            double_spends,
            unconfirmed,
        })
    }

    /// Keeps the `returned` transactions and their descendants out of automatic blocks. Returns the
    /// IDs of those that are in the mempool, and those that its policy rejected.
    fn hold(
        &self,
        returned: Vec<Arc<Transaction>>,
    ) -> Result<(Vec<Txid>, Vec<Arc<Transaction>>), RegtestError> {
        let (mut unconfirmed, mut rejected) = (Vec::new(), Vec::new());
        for tx in returned {
            let txid = tx.txid();
            // The mempool re-adds disconnected transactions itself, unless the reorg is very deep.
            if !self.mempool.contains_blocking(txid) {
                // The query below shows the outcome.
                let _ = self.mempool.resubmit_blocking(Arc::clone(&tx));
            }
            if let Some(descendants) = self.mempool.descendants_blocking(txid) {
                let family = descendants.iter().map(|entry| entry.txid).chain([txid]);
                lock(&self.state.held).extend(family);
                unconfirmed.push(txid);
            } else if !self.is_confirmed(&txid)? {
                rejected.push(tx);
            }
        }
        Ok((unconfirmed, rejected))
    }

    fn remember_dropped(&self, transactions: &[Arc<Transaction>]) {
        let mut latest = lock(&self.state.dropped);
        for tx in transactions.iter().rev() {
            latest.push_front(tx.txid());
        }
        latest.truncate(MAX_REMEMBERED);
    }

    /// Returns up to `count` transactions that a reorg dropped and that have not come back, those of
    /// the latest reorg first.
    pub fn dropped(&self, count: usize) -> Result<Vec<Txid>, RegtestError> {
        let mut found = Vec::new();
        for txid in self.ever_dropped() {
            if found.len() == count {
                break;
            }
            let is_absent = !found.contains(&txid) && !self.mempool.contains_blocking(txid);
            if is_absent && !self.is_confirmed(&txid)? {
                found.push(txid);
            }
        }
        Ok(found)
    }

    /// Returns the transactions that reorgs are known to have dropped, even if they have come back.
    pub fn ever_dropped(&self) -> Vec<Txid> {
        // The mempool knows only those that were named, but it keeps them across a restart.
        let named = self.mempool.dropped_blocking();
        let mut named: Vec<Txid> = named.iter().map(|tx| tx.txid()).collect();
        named.sort_unstable();
        let latest = lock(&self.state.dropped);
        latest.iter().copied().chain(named).collect()
    }

    /// Returns the `count` blocks that end at `hash`, lowest first, and the hash of their parent.
    fn blocks_below(
        &self,
        mut hash: BlockHash,
        count: u32,
    ) -> Result<(BlockHash, Vec<Block>), RegtestError> {
        let mut blocks = Vec::new();
        for _ in 0..count {
            let block = self.chain.reader().block(&hash).map_err(database)?;
            let block = block.ok_or(SubmitError::UnknownBlock(hash))?;
            hash = block.header.prev_block;
            blocks.push(block);
        }
        blocks.reverse();
        Ok((hash, blocks))
    }

    /// Mines `blocks` on `parent`, and then empty blocks if another miner has extended the old
    /// branch meanwhile. Adds that miner's blocks to the front of `disconnected`.
    fn mine_branch(
        &self,
        mut parent: BlockHash,
        blocks: Vec<(u64, Vec<TemplateTx>)>,
        disconnected: &mut Vec<BlockId>,
    ) -> Result<Vec<BlockId>, RegtestError> {
        let reader = self.chain.reader();
        let planned = blocks.len();
        let empty = std::iter::repeat_with(|| (self.chain.now(), Vec::new()));
        let mut connected = Vec::new();
        for (time, transactions) in blocks.into_iter().chain(empty.take(MAX_RACES)) {
            while let Some(height) = disconnected.first().map(|block| block.height + 1)
                && let Some(hash) = reader.hash_at(height)
            {
                disconnected.insert(0, BlockId { hash, height });
            }
            // A test may have set the clock back since the replaced block was mined.
            let now = self.chain.now();
            let is_too_late = time > now.saturating_add(reader.spec().max_future_drift.into());
            let time = if is_too_late { now } else { time };
            let (block, is_active) = self.mine_on(parent, transactions, faucet_payout(), time)?;
            parent = block.hash;
            connected.push(block);
            if is_active && connected.len() >= planned {
                self.chain.sync_blocking()?;
                return Ok(connected);
            }
        }
        Err(RegtestError::Outpaced)
    }
}
