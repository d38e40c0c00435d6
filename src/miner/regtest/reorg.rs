//! A reorg on demand: a competing branch that is one block longer than the blocks it replaces.
//!
//! Each new block has the timestamp and the transactions of the block at its height, so time locks
//! and coinbase maturity hold as before. Equal timestamps also give equal bits, so the new branch
//! raises the difficulty only by the step of its one extra block.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use quarry_chain::SubmitError;
use quarry_core::primitives::{Block, BlockHash, Encode, PubkeyHash, Transaction, Txid};
use quarry_mempool::TemplateTx;

use super::double_spend::{DoubleSpend, KeySource, Planner, ReorgChanges};
use super::{BlockId, MAX_RACES, Regtest, RegtestError, database_error, lock};
use crate::generate::zero_fee_entry;

/// Number of dropped transactions that are remembered for the explorer. A transaction is dropped if
/// it leaves the chain without a replacement and does not return to the mempool.
const MAX_REMEMBERED: usize = 1000;
/// Maximum depth that a reorg chooses itself. A payment's nearest replaceable ancestor can be days old,
/// and the user does not see that. A low limit would get in the way of a test that takes a few minutes.
const MAX_CHOSEN_DEPTH: u32 = 100;

/// How [`Regtest::reorg`] mines its branch.
#[derive(Debug, Clone, Copy)]
pub struct ReorgOptions<'a> {
    /// The number of blocks to disconnect. The default is the least that the changes need, or 1
    /// without changes. That is 0 for the double spend of an unconfirmed transaction.
    pub depth: Option<u32>,
    /// Recipient of the block rewards.
    pub payout: PubkeyHash,
    /// When the reorg gives up.
    pub deadline: Instant,
    /// Setting this flag makes the reorg give up.
    pub cancel: &'a AtomicBool,
}

/// The result of [`Regtest::reorg`].
#[derive(Debug)]
pub struct Reorg {
    /// The last block common to both branches.
    pub fork: BlockId,
    /// The blocks of the old branch, highest first.
    pub disconnected: Vec<BlockId>,
    /// The blocks of the new branch, lowest first.
    pub connected: Vec<BlockId>,
    /// Transactions that left the chain without a replacement: the requested ones, and those that
    /// spend from a transaction that left.
    pub dropped: Vec<Txid>,
    /// The serialization of each of `dropped`, which RPC no longer finds by its txid.
    pub dropped_hex: Vec<String>,
    /// The transactions that the new branch makes invalid.
    pub double_spends: Vec<DoubleSpend>,
    /// Transactions that left the chain for the mempool, parents first.
    pub unconfirmed: Vec<Txid>,
}

/// A validated plan for a reorg.
struct Plan {
    /// The transactions of [`ReorgChanges::drop`].
    to_drop: Vec<Arc<Transaction>>,
    double_spends: Vec<DoubleSpend>,
    branch: Branch,
}

/// A block of the new branch that is yet to be mined.
#[derive(Default)]
struct PlannedBlock {
    /// The timestamp of the block that it replaces, in Unix seconds. `None` above the old tip.
    time: Option<u32>,
    transactions: Vec<TemplateTx>,
}

/// The contents of the new branch.
#[derive(Default)]
struct Branch {
    /// The blocks, lowest first.
    blocks: Vec<PlannedBlock>,
    /// Transactions of the old branch that are neither in the new one nor in the mempool.
    removed: HashSet<Txid>,
    /// Transactions that leave the chain without a replacement.
    dropped: Vec<Arc<Transaction>>,
    /// Transactions that return to the mempool, parents first.
    returned: Vec<Arc<Transaction>>,
}

impl Branch {
    /// Replaces `old_blocks` block by block. The replacements of unconfirmed transactions go into a
    /// further block.
    fn new(
        old_blocks: Vec<Block>,
        changes: &ReorgChanges,
        mut replacements: HashMap<Txid, Arc<Transaction>>,
    ) -> Self {
        let to_drop: HashSet<&Txid> = changes.drop.iter().collect();
        let mut to_return: HashSet<Txid> = changes.unconfirm.iter().copied().collect();
        let mut branch = Self::default();
        for block in old_blocks {
            let mut transactions = Vec::new();
            for original in block.transactions {
                let txid = original.txid();
                let is_coinbase = original.is_coinbase();
                let replacement = replacements.remove(&txid);
                let is_replaced = replacement.is_some();
                let tx = replacement.unwrap_or_else(|| Arc::new(original));

                let is_dropped = to_drop.contains(&txid) || spends_from(&tx, &branch.removed);
                if is_coinbase || is_replaced || is_dropped {
                    branch.removed.insert(txid);
                }
                if is_dropped {
                    branch.dropped.push(tx);
                } else if to_return.contains(&txid) || spends_from(&tx, &to_return) {
                    // Its descendants cannot stay confirmed either.
                    to_return.insert(txid);
                    branch.returned.push(tx);
                } else if !is_coinbase {
                    transactions.push(zero_fee_entry(tx));
                }
            }
            branch.blocks.push(PlannedBlock { time: Some(block.header.time), transactions });
        }

        let transactions = replacements
            .into_values()
            .filter(|tx| !spends_from(tx, &branch.removed) && !spends_from(tx, &to_return))
            .map(zero_fee_entry)
            .collect();
        branch.blocks.push(PlannedBlock { time: None, transactions });
        branch
    }

    fn contains(&self, txid: &Txid) -> bool {
        self.blocks.iter().flat_map(|block| &block.transactions).any(|tx| tx.txid == *txid)
    }
}

fn spends_from(tx: &Transaction, parents: &HashSet<Txid>) -> bool {
    tx.inputs.iter().any(|input| parents.contains(&input.previous_output.txid))
}

impl Regtest {
    /// Replaces the last blocks with a branch that has more work and differs by `changes`. Invalid
    /// arguments change nothing, and a reorg that gives up leaves only a side branch.
    pub fn reorg(
        &self,
        options: ReorgOptions<'_>,
        changes: &ReorgChanges,
        keys: KeySource<'_>,
    ) -> Result<Reorg, RegtestError> {
        let _operation = self.lock_operation();
        let planner = Planner::new(self, keys)?;
        let tip = planner.tip();
        let depth = match options.depth {
            Some(depth) => depth,
            None => match planner.least_depth(changes)? {
                depth @ ..=MAX_CHOSEN_DEPTH => depth,
                depth => return Err(RegtestError::DepthNotGiven(depth)),
            },
        };
        if options.depth == Some(0) || depth > tip.height {
            return Err(RegtestError::Depth { depth, height: tip.height });
        }

        let (fork_hash, old_blocks) = self.blocks_below(tip.hash, depth)?;
        let fork = BlockId { hash: fork_hash, height: tip.height - depth };
        let mut disconnected: Vec<BlockId> = (fork.height + 1..)
            .zip(&old_blocks)
            .map(|(height, block)| BlockId { hash: block.hash(), height })
            .collect();
        disconnected.reverse();
        let Plan { to_drop, double_spends, branch } =
            Self::plan(planner, depth, old_blocks, changes)?;

        self.refresh_held()?;
        let mut dropped = branch.dropped;
        // The reorg's events refresh explorer pages, which must already find the dropped transactions.
        self.remember_dropped(&dropped);
        self.mempool.add_dropped_blocking(to_drop)?;
        let connected = match self.mine_branch(fork, branch.blocks, options, &mut disconnected) {
            Ok(connected) => connected,
            Err(error) => {
                // The first error is the one to report, even if the mempool has stopped too.
                let _ = self.mempool.remove_dropped_blocking(changes.drop.clone());
                return Err(error);
            }
        };

        let (unconfirmed, rejected) = self.hold(branch.returned)?;
        self.remember_dropped(&rejected);
        dropped.extend(rejected);
        Ok(Reorg {
            fork,
            disconnected,
            connected,
            dropped: dropped.iter().map(|tx| tx.txid()).collect(),
            dropped_hex: dropped.iter().map(|tx| hex::encode(tx.to_bytes())).collect(),
            double_spends,
            unconfirmed,
        })
    }

    /// Checks that `changes` are possible and compatible, and plans the branch that replaces
    /// `old_blocks`. Changes neither the chain nor the mempool.
    fn plan(
        mut planner: Planner<'_>,
        depth: u32,
        old_blocks: Vec<Block>,
        changes: &ReorgChanges,
    ) -> Result<Plan, RegtestError> {
        let to_drop = changes
            .drop
            .iter()
            .map(|txid| planner.droppable(txid, depth))
            .collect::<Result<Vec<_>, _>>()?;
        for txid in &changes.unconfirm {
            planner.droppable(txid, depth)?;
        }
        let double_spends = changes
            .double_spend
            .iter()
            .map(|txid| planner.double_spend(*txid, depth))
            .collect::<Result<Vec<_>, _>>()?;

        let branch = Branch::new(old_blocks, changes, planner.into_replacements());
        for txid in &changes.unconfirm {
            if branch.removed.contains(txid) {
                return Err(RegtestError::CannotReturn(*txid));
            }
        }
        // Without other changes, only a replaced coinbase can take an input away.
        let is_only_change =
            double_spends.len() == 1 && to_drop.is_empty() && changes.unconfirm.is_empty();
        for DoubleSpend { txid, replacement, .. } in &double_spends {
            if !branch.contains(replacement) {
                return Err(if is_only_change {
                    RegtestError::RewardReplaced(*txid)
                } else {
                    RegtestError::AlsoDropped(*txid)
                });
            }
        }
        Ok(Plan { to_drop, double_spends, branch })
    }

    /// Keeps the `returned` transactions and their descendants out of automatic blocks. Returns the
    /// txids that are in the mempool, and the transactions that its policy rejected.
    fn hold(
        &self,
        returned: Vec<Arc<Transaction>>,
    ) -> Result<(Vec<Txid>, Vec<Arc<Transaction>>), RegtestError> {
        let mut unconfirmed = Vec::new();
        let mut rejected = Vec::new();
        for tx in returned {
            let txid = tx.txid();
            // The mempool re-adds disconnected transactions itself, unless the reorg is very deep.
            if !self.mempool.contains_blocking(txid)? {
                // The query below shows the outcome.
                let _ = self.mempool.resubmit_blocking(Arc::clone(&tx));
            }
            if let Some(descendants) = self.mempool.descendants_blocking(txid)? {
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
        let mut txids = Vec::new();
        for txid in self.ever_dropped()? {
            if txids.len() == count {
                break;
            }
            let is_absent = !txids.contains(&txid) && !self.mempool.contains_blocking(txid)?;
            if is_absent && !self.is_confirmed(&txid)? {
                txids.push(txid);
            }
        }
        Ok(txids)
    }

    /// Returns the transactions that reorgs are known to have dropped, even if they have come back.
    pub fn ever_dropped(&self) -> Result<Vec<Txid>, RegtestError> {
        // The mempool knows only the transactions that the user named, but it keeps them across a
        // restart.
        let mut named: Vec<Txid> =
            self.mempool.dropped_blocking()?.iter().map(|tx| tx.txid()).collect();
        named.sort_unstable();
        let latest = lock(&self.state.dropped);
        Ok(latest.iter().copied().chain(named).collect())
    }

    /// Returns the `count` blocks that end at `hash`, lowest first, and the hash of their parent.
    fn blocks_below(
        &self,
        mut hash: BlockHash,
        count: u32,
    ) -> Result<(BlockHash, Vec<Block>), RegtestError> {
        let mut blocks = Vec::new();
        for _ in 0..count {
            let block = self
                .chain
                .reader()
                .block(&hash)
                .map_err(database_error)?
                .ok_or(SubmitError::UnknownBlock(hash))?;
            hash = block.header.prev_block;
            blocks.push(block);
        }
        blocks.reverse();
        Ok((hash, blocks))
    }

    /// Mines `blocks` on `fork`, and then empty blocks if other miners have extended the old branch
    /// meanwhile. Adds those miners' blocks to the front of `disconnected`.
    fn mine_branch(
        &self,
        fork: BlockId,
        blocks: Vec<PlannedBlock>,
        options: ReorgOptions<'_>,
        disconnected: &mut Vec<BlockId>,
    ) -> Result<Vec<BlockId>, RegtestError> {
        let reader = self.chain.reader();
        let needed = blocks.len();
        // The deeper the reorg, the more blocks the other miners find during it.
        let empty_blocks = std::iter::repeat_with(PlannedBlock::default).take(needed + MAX_RACES);
        let mut connected = Vec::new();
        let mut parent = fork;
        for planned in blocks.into_iter().chain(empty_blocks) {
            let block = loop {
                if options.cancel.load(Ordering::Relaxed) {
                    return Err(RegtestError::Cancelled);
                }
                if Instant::now() >= options.deadline {
                    return Err(RegtestError::TimedOut { mined: connected.len(), needed });
                }
                while let height = disconnected.first().unwrap_or(&fork).height + 1
                    && let Some(hash) = reader.hash_at(height)
                {
                    disconnected.insert(0, BlockId { hash, height });
                }

                let time = self.timestamp(&planned, parent.height + 1);
                let transactions = planned.transactions.clone();
                if let Some(block) =
                    self.try_mine_on(parent.hash, transactions, options.payout, time)?
                {
                    break block;
                }
            };
            parent = block.id;
            connected.push(block.id);
            if block.is_tip && connected.len() >= needed {
                self.chain.sync_blocking()?;
                return Ok(connected);
            }
        }
        Err(RegtestError::Outpaced)
    }

    /// Returns the timestamp for the new block at `height`: that of the block that it replaces, even
    /// if another miner has only just found that block, or else the current time.
    fn timestamp(&self, planned: &PlannedBlock, height: u32) -> u64 {
        let reader = self.chain.reader();
        let active_time = || Some(reader.header_info(&reader.hash_at(height)?)?.header.time);
        let replaced_time = planned.time.or_else(active_time).map(u64::from);

        // A test may have set the clock back since the replaced block was mined.
        let now = self.chain.now();
        let latest = now.saturating_add(reader.spec().max_future_drift.into());
        replaced_time.filter(|time| *time <= latest).unwrap_or(now)
    }
}
