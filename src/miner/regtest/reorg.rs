//! A reorg on demand: a competing branch that is one block longer than the blocks it replaces.
//!
//! Each new block has the timestamp and the transactions of the block at its height, so time locks
//! and coinbase maturity hold as before. The rewards go to the faucet.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use super::double_spend::{DoubleSpend, KeySource, Planner};
use super::{BlockId, MAX_RACES, Regtest, RegtestError, database, faucet_payout};
use crate::chain::SubmitError;
use crate::mempool::TemplateTx;
use crate::miner::generate::zero_fee_entry;
use crate::primitives::{Block, BlockHash, Transaction, Txid};

/// The result of [`Regtest::reorg`].
#[derive(Debug, serde::Serialize)]
pub(crate) struct Reorg {
    /// The last block common to both branches.
    fork: BlockId,
    /// Highest first.
    disconnected: Vec<BlockId>,
    /// Lowest first.
    connected: Vec<BlockId>,
    /// Transactions that left the chain without a replacement: the requested ones, and those that
    /// spend from a transaction that left.
    dropped: Vec<Txid>,
    double_spends: Vec<DoubleSpend>,
}

/// The contents of the new branch.
#[derive(Default)]
struct Branch {
    /// Timestamp and transactions of each block, lowest first.
    blocks: Vec<(u64, Vec<TemplateTx>)>,
    /// Transactions of the old branch that are not in the new one.
    removed: HashSet<Txid>,
    dropped: Vec<Txid>,
}

impl Branch {
    /// Replaces `old` block by block. The replacements of unconfirmed transactions go into a
    /// further block with the timestamp `now`.
    fn new(
        old: Vec<Block>,
        drops: &[Txid],
        mut replacements: HashMap<Txid, Arc<Transaction>>,
        now: u64,
    ) -> Self {
        let drops: HashSet<&Txid> = drops.iter().collect();
        let mut branch = Self::default();
        for block in old {
            let mut kept = Vec::new();
            for tx in block.transactions {
                let (txid, is_coinbase) = (tx.txid(), tx.is_coinbase());
                let replacement = replacements.remove(&txid);
                let is_replaced = replacement.is_some();
                let tx = replacement.unwrap_or_else(|| Arc::new(tx));
                let is_dropped = drops.contains(&txid) || branch.spends_removed(&tx);
                if is_coinbase || is_replaced || is_dropped {
                    branch.removed.insert(txid);
                }
                if is_dropped {
                    branch.dropped.push(txid);
                } else if !is_coinbase {
                    kept.push(zero_fee_entry(tx));
                }
            }
            branch.blocks.push((block.header.time.into(), kept));
        }
        let rest = replacements
            .into_values()
            .filter(|tx| !branch.spends_removed(tx));
        let last = (now, rest.map(zero_fee_entry).collect());
        branch.blocks.push(last);
        branch
    }

    fn spends_removed(&self, tx: &Transaction) -> bool {
        let mut inputs = tx.inputs.iter();
        inputs.any(|input| self.removed.contains(&input.previous_output.txid))
    }

    fn contains(&self, txid: &Txid) -> bool {
        let mut all = self
            .blocks
            .iter()
            .flat_map(|(_, transactions)| transactions);
        all.any(|tx| tx.txid == *txid)
    }
}

impl Regtest {
    /// Replaces the last `depth` blocks with a branch that has more work. The branch lacks the
    /// transactions `drops`, and conflicts with those in `double_spends`. Invalid arguments change
    /// nothing.
    pub(crate) fn reorg(
        &self,
        depth: u32,
        drops: &[Txid],
        double_spends: &[Txid],
        keys: KeySource<'_>,
    ) -> Result<Reorg, RegtestError> {
        let _turn = self.take_turn();
        let tip = self.chain.reader().tip();
        let height = tip.height;
        if !(1..=height).contains(&depth) {
            return Err(RegtestError::Depth { depth, height });
        }
        let (fork_hash, old) = self.blocks_below(tip.hash, depth)?;
        let fork = BlockId {
            hash: fork_hash,
            height: height - depth,
        };
        let old_ids = old.iter().zip(fork.height + 1..height + 1);
        let old_ids = old_ids.map(|(block, height)| BlockId {
            hash: block.hash(),
            height,
        });
        let mut disconnected: Vec<_> = old_ids.rev().collect();

        let mut planner = Planner::new(self, keys, fork.height, height);
        let to_drop = drops.iter().map(|txid| planner.droppable(txid));
        let to_drop = to_drop.collect::<Result<Vec<_>, _>>()?;
        let double_spends = double_spends.iter().map(|txid| planner.double_spend(*txid));
        let double_spends = double_spends.collect::<Result<Vec<_>, _>>()?;
        let branch = Branch::new(old, drops, planner.into_replacements(), self.chain.now());
        if let Some(lost) = double_spends
            .iter()
            .find(|one| !branch.contains(&one.replacement))
        {
            return Err(RegtestError::AlsoDropped(lost.txid));
        }

        self.mempool.add_dropped_blocking(to_drop);
        let connected = self.mine_branch(fork.hash, branch.blocks, &mut disconnected);
        if connected.is_err() {
            self.mempool.remove_dropped_blocking(drops.to_vec());
        }
        Ok(Reorg {
            fork,
            disconnected,
            connected: connected?,
            dropped: branch.dropped,
            double_spends,
        })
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
