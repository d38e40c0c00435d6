//! Mines blocks on request, so that the nodes' default wallets have coins.
//!
//! To *fund* a node is to mine until its wallet can spend a block reward. A *side* is a set of
//! nodes that can reach each other while the network is split. A double spend across a split needs
//! a coin that both sides know, so the lab funds nodes before it splits the network.

use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools;
use quarry_core::primitives::{Amount, Txid};
use quarry_core::util::format;
use quarry_rpc::requests;
use quarry_rpc::results::GetBlockCount;
use quarry_sim::error::LabError;
use quarry_sim::model::action::Outcome;
use quarry_sim::model::event::{Event, Level};
use quarry_sim::model::observed::ObservedState;
use quarry_sim::model::payments::total;

use super::{selection, wallet_rpc};
use crate::nodes::client::NodeClient;
use crate::nodes::cluster::Cluster;
use crate::nodes::parallel::for_each;
use crate::nodes::reconciler::{Reconciler, SETTLE_TIMEOUT};

/// Maximum number of nodes that get a block before a split. More would distort the charts.
const MAX_FUNDED: usize = 8;
/// On a chain with a longer coinbase maturity, funding a split would take too many blocks.
const MAX_MATURITY_FOR_SPLIT: u32 = 10;
/// Maximum number of attempts to fund a split. A miner can make a funding block stale.
const FUNDING_ATTEMPTS: usize = 5;
/// Maximum number of blocks that are mined for the coins of a class at once.
const MAX_RESERVE_BLOCKS: u64 = 1_000;
/// How long `mine` waits until the log shows its blocks.
const LOG_TIMEOUT: Duration = Duration::from_secs(2);

/// Makes the nodes of a lab mine blocks to their own default wallets.
pub(crate) struct Mining<'a> {
    reconciler: &'a Reconciler,
    cluster: &'a Cluster,
}

impl<'a> Mining<'a> {
    pub(crate) const fn new(reconciler: &'a Reconciler) -> Self {
        Self { reconciler, cluster: &reconciler.cluster }
    }

    /// Returns how many blocks a node must mine before its wallet can spend the first reward.
    fn maturity(&self) -> u32 {
        self.cluster.config.chain.wallet_maturity()
    }

    /// Returns the subsidy of the block that would follow the node's tip.
    pub(super) fn next_subsidy(&self, client: &NodeClient) -> Result<Amount, LabError> {
        let GetBlockCount(height) = client.get(&requests::getblockcount())?;
        Ok(self.cluster.config.chain.subsidy_at(height + 1))
    }

    /// The action `mine`: like [`Self::mine`], but also says how much the blocks have raised the
    /// difficulty, which slows the miners down until it has fallen again.
    pub(crate) fn mine_and_report(
        &self,
        client: &NodeClient,
        count: u32,
    ) -> Result<Outcome, LabError> {
        let difficulty = || client.get(&requests::getmininginfo()).map(|info| info.next.difficulty);
        let before = difficulty()?;
        let mut outcome = self.mine(client, count)?;
        let percent = (100.0 * (difficulty()? / before - 1.0)).round();
        if percent >= 1.0 {
            outcome.done = format!("{}; the difficulty rose by {percent} %", outcome.done);
        }
        Ok(outcome)
    }

    /// Mines `count` blocks to the node's wallet, and waits until the log shows them.
    pub(crate) fn mine(&self, client: &NodeClient, count: u32) -> Result<Outcome, LabError> {
        let node = client.number;
        let blocks_found =
            |observed: &ObservedState| observed.node(node).map_or(0, |node| node.blocks_found);
        let found_before = self.cluster.log.observed(blocks_found);
        let blocks =
            wallet_rpc::mine(client, count, &wallet_rpc::register_address(self.cluster, client)?)?;

        // The user's next status shows these blocks, unless the lab has missed their events.
        let found_after = found_before + blocks.len() as u64;
        let is_at_tip = |observed: &ObservedState| {
            observed.mining || observed.node(node).map(|node| &node.tip) == blocks.last()
        };
        self.cluster.wait_until(LOG_TIMEOUT, |observed| {
            blocks_found(observed) >= found_after && is_at_tip(observed)
        })?;
        Ok(Outcome::mined(node, blocks))
    }

    /// Mines until the node has a spendable block reward, and waits until the others have it too.
    pub(crate) fn fund(&self, client: &NodeClient) -> Result<Outcome, LabError> {
        let outcome = self.mine(client, self.maturity())?;
        self.reconciler.wait_for_convergence(SETTLE_TIMEOUT)?;
        Ok(outcome)
    }

    /// Mines empty blocks until the node can spend `amount`, or the subsidy has ended.
    pub(crate) fn reserve(&self, client: &NodeClient, amount: Amount) -> Result<(), LabError> {
        // This creates the wallet if necessary.
        wallet_rpc::register_address(self.cluster, client)?;
        let balance = total(&wallet_rpc::spendable(client)?);
        let missing = amount.units().saturating_sub(balance);
        let subsidy = self.next_subsidy(client)?.units();
        if missing > 0 && subsidy > 0 {
            // The last reward needs further blocks on top of it before it can be spent.
            let blocks = missing.div_ceil(subsidy) + u64::from(self.maturity() - 1);
            for _ in 0..blocks.min(MAX_RESERVE_BLOCKS) {
                self.mine_with_only(client, &[])?;
            }
        }
        Ok(())
    }

    /// Mines a block that contains only the coinbase and `txids`. The log marks it as a block that
    /// the lab has mined to provide coins.
    pub(crate) fn mine_with_only(
        &self,
        client: &NodeClient,
        txids: &[Txid],
    ) -> Result<(), LabError> {
        let address = wallet_rpc::register_address(self.cluster, client)?;
        let mined = client.get(&requests::generateblock(&address, txids))?;
        self.cluster.log.push(Event::Funding { blocks: vec![mined.hash] });
        Ok(())
    }

    /// Prepares a split: each of the first `MAX_FUNDED` nodes mines a block reward, unless it has
    /// half a reward already. Returns the numbers of the nodes that have mined.
    ///
    /// Students' nodes are skipped, because students earn their own blocks. Nothing is mined if the
    /// network is split already, or if rewards take too long to mature.
    pub(crate) fn fund_before_split(&self) -> Result<Vec<usize>, LabError> {
        let nodes = self.cluster.clients();
        let students = self.reconciler.desired().students.clone();
        let mut funded = Vec::new();
        let maturity = self.cluster.config.chain.coinbase_maturity;
        if self.reconciler.sides().len() != 1 || maturity > MAX_MATURITY_FOR_SPLIT {
            return Ok(funded);
        }

        for _ in 0..FUNDING_ATTEMPTS {
            self.reconciler.wait_for_convergence(SETTLE_TIMEOUT)?;
            let mut unfunded = Vec::new();
            for node in nodes.iter().filter(|node| !students.contains(node.number)).take(MAX_FUNDED)
            {
                let address = wallet_rpc::register_address(self.cluster, node)?;
                if self.needs_reward(node, &nodes)? {
                    unfunded.push((node.as_ref(), address));
                }
            }
            if unfunded.is_empty() {
                break;
            }
            self.mine_rewards(&unfunded)?;
            funded.extend(unfunded.iter().map(|(node, _)| node.number));
        }

        self.reconciler.wait_for_convergence(SETTLE_TIMEOUT)?;
        funded.sort_unstable();
        funded.dedup();
        Ok(funded)
    }

    /// Returns true if `node` has less than half a block reward in coins that all of `nodes` know.
    fn needs_reward(&self, node: &NodeClient, nodes: &[Arc<NodeClient>]) -> Result<bool, LabError> {
        let threshold = self.next_subsidy(node)?.units() / 2;
        let coins = wallet_rpc::spendable(node)?;
        let mut sum = 0;
        // While the nodes mine, a reward can be on its way, or on a branch that will lose.
        for coin in selection::spendable_at_all(self.cluster, &coins, nodes) {
            sum += coin.amount.units();
            if sum >= threshold {
                return Ok(false);
            }
        }
        Ok(threshold > 0)
    }

    /// Lets each node mine one block to its address. The last node then mines until all of these
    /// rewards are mature.
    fn mine_rewards(&self, miners: &[(&NodeClient, String)]) -> Result<(), LabError> {
        let mut blocks = Vec::new();
        let mut raw_blocks: Vec<String> = Vec::new();
        for (node, address) in miners {
            // Each node gets the blocks of those before it at once, so that they do not compete.
            for block in &raw_blocks {
                // This fails if a background miner has found a parent that the node lacks. If a
                // reward is lost that way, the next attempt of `fund_before_split` mines another.
                let _ = node.submit_block(block);
            }
            for hash in wallet_rpc::mine(node, 1, address)? {
                raw_blocks.push(node.raw_block(hash)?);
                blocks.push(hash);
            }
        }
        if self.maturity() > 1
            && let Some((node, address)) = miners.last()
        {
            blocks.extend(wallet_rpc::mine(node, self.maturity() - 1, address)?);
        }
        self.cluster.log.push(Event::Funding { blocks });
        Ok(())
    }

    /// Funds the sender of a payment, and logs a note that says so.
    ///
    /// If the network is split, but all sides still have the same tip, every side gets the new
    /// blocks, so that the reward can be spent twice. A scenario's blocks never cross a split.
    pub(super) fn fund_sender(&self, sender: &NodeClient) -> Result<(), LabError> {
        let node = sender.number;
        let others = selection::other_sides(self.reconciler, node);
        let reaches_all_sides =
            !others.is_empty() && !self.cluster.has_scenario && self.has_one_tip();
        let detail = if reaches_all_sides {
            self.fund_on_all_sides(sender, &others)?;
            "; the lab has passed that on to every side, as if it had been mined before the split"
        } else {
            // The reward of a sender that is still syncing would become stale. A scenario keeps
            // its own timing.
            if !self.cluster.has_scenario {
                self.reconciler.wait_for_convergence(SETTLE_TIMEOUT)?;
            }
            self.fund(sender)?;
            ""
        };
        let blocks = format::count(self.maturity(), "block");
        let text =
            format!("node {node} had too few coins for a payment, and mined {blocks}{detail}");
        self.cluster.log.note(Level::Info, text);
        Ok(())
    }

    /// Returns true if every running node has the same tip.
    fn has_one_tip(&self) -> bool {
        let tips =
            for_each(&self.cluster.clients(), |node| node.get(&requests::getbestblockhash()).ok());
        tips.iter().all_equal()
    }

    /// Mines a reward for `sender` and hands the blocks to `others`, as if that had happened before
    /// the split. They are empty, so that no transaction crosses the partition with them.
    fn fund_on_all_sides(
        &self,
        sender: &NodeClient,
        others: &[Arc<NodeClient>],
    ) -> Result<(), LabError> {
        let address = wallet_rpc::register_address(self.cluster, sender)?;
        for _ in 0..self.maturity() {
            let mined = sender.get(&requests::generateblock(&address, &[]))?;
            let block = sender.raw_block(mined.hash)?;
            for node in others {
                node.submit_block(&block)?;
            }
        }
        self.reconciler.wait_for_convergence(SETTLE_TIMEOUT)?;
        Ok(())
    }
}
