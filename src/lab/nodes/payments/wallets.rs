//! The actions `mine`, `fund` and `pay`.
//!
//! A double spend across a partition needs a coin that both sides know. Payments prefer such a
//! coin, and the lab provides one where it can.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use itertools::Itertools;
use quarry_core::primitives::{Amount, BlockHash, Txid};
use quarry_core::util::format;
use quarry_core::util::sync::lock;
use quarry_rpc::results::{GenerateBlock, GetTxOut};
use quarry_sim::error::LabError;
use quarry_sim::model::action::{Outcome, Payment, check_label};
use quarry_sim::model::event::{Event, Level};
use quarry_sim::model::observed::ObservedState;
use quarry_sim::model::payments::{Funding, History, SentPayment, Utxo, total, with_fee};
use quarry_sim::model::values::Coins;
use serde_json::json;

use super::{rejection, wallet_rpc};
use crate::nodes::chain_reader::SignedTransaction;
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
/// Maximum number of a sender's coins that are looked up on the other sides of a partition.
const MAX_LOOKUPS: usize = 200;
/// Maximum number of sides on which coins are looked up. Each student who has left the network is a
/// side.
const MAX_SIDES: usize = 8;
/// A side whose node takes longer than this to respond is left out, because it may be frozen.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// The confirmations that the coins of a class's payment should have, from best to worst. A recent
/// block reward can become stale, and chains of unconfirmed payments have a limit.
const SAFE_CONFIRMATIONS: [u32; 3] = [3, 1, 0];
/// The minimum number of confirmations that also admits unconfirmed coins.
const ANY_CONFIRMATIONS: u32 = 0;
/// How long `mine` waits until the log shows its blocks.
const LOG_TIMEOUT: Duration = Duration::from_secs(2);

/// What happens if the sender of a payment has too few coins.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shortfall {
    /// The sender mines a block reward, if that is enough.
    Mine,
    /// The payment fails, as a student's must.
    Fail,
}

/// A hook that sees a transaction before it is sent. An error keeps it from being sent.
pub(crate) type Approval<'a> = &'a dyn Fn(&SignedTransaction) -> Result<(), LabError>;

/// Selects from the shortest prefix of `coins` that covers the payment. If all coins together do not
/// cover it, returns their total instead.
fn select_first(
    mut coins: Vec<Utxo>,
    amount: Amount,
    fee: Option<Amount>,
) -> Result<Funding, Amount> {
    // Coins that match the amount exactly would leave nothing for the automatic fee.
    let needed = amount.units().saturating_add(fee.map_or(1, Amount::units));
    let mut sum = 0;
    for (index, coin) in coins.iter().enumerate() {
        sum += coin.amount.units();
        if sum >= needed {
            coins.truncate(index + 1);
            break;
        }
    }
    Funding::select(coins, amount, fee)
}

/// The actions that use the wallets of a lab's nodes.
pub(crate) struct Wallets<'a> {
    reconciler: &'a Reconciler,
    cluster: &'a Cluster,
}

impl<'a> Wallets<'a> {
    pub(crate) const fn new(reconciler: &'a Reconciler) -> Self {
        Self { reconciler, cluster: &reconciler.cluster }
    }

    /// Returns the address of a node's default wallet, and creates the wallet if necessary.
    pub(crate) fn address(&self, client: &NodeClient) -> Result<String, LabError> {
        let address = wallet_rpc::wallet_address(client)?;
        self.cluster.observer.add_wallet_address(address.clone(), client.number);
        client.wallet.cache_address(address.clone());
        Ok(address)
    }

    /// Returns how many blocks a node must mine before its wallet can spend the first reward.
    fn maturity(&self) -> u32 {
        self.cluster.config.chain.wallet_maturity()
    }

    fn next_subsidy(&self, client: &NodeClient) -> Result<Amount, LabError> {
        let height: u32 = client.get("getblockcount", json!([]))?;
        Ok(self.cluster.config.chain.subsidy_at(height + 1))
    }

    /// Mines blocks at once, to the node's own wallet.
    pub(crate) fn mine(&self, client: &NodeClient, count: u32) -> Result<Outcome, LabError> {
        let node = client.number;
        let blocks_found =
            |observed: &ObservedState| observed.node(node).map_or(0, |node| node.blocks_found);
        let found_before = self.cluster.log.observed(blocks_found);
        let blocks = wallet_rpc::mine(client, count, &self.address(client)?)?;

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
        self.address(client)?;
        let balance = total(&wallet_rpc::spendable(client)?);
        let missing = amount.units().saturating_sub(balance);
        let subsidy = self.next_subsidy(client)?.units();
        if missing > 0 && subsidy > 0 {
            let blocks = missing.div_ceil(subsidy) + u64::from(self.maturity() - 1);
            for _ in 0..blocks.min(MAX_RESERVE_BLOCKS) {
                self.mine_funding(client, &[])?;
            }
        }
        Ok(())
    }

    /// Mines a block with exactly these transactions, and logs that it serves to give coins to others.
    pub(crate) fn mine_funding(&self, client: &NodeClient, txids: &[Txid]) -> Result<(), LabError> {
        let mined: GenerateBlock =
            client.get("generateblock", json!([self.address(client)?, txids]))?;
        self.cluster.log.push(Event::Funding { blocks: vec![mined.hash] });
        Ok(())
    }

    /// Gives the first nodes that have less than half a block reward a whole one, while the network
    /// is still connected. Returns their numbers. Students get none, because they earn their blocks.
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
                let address = self.address(node)?;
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
        for coin in self.shared(&coins, nodes) {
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
        let mut raw_blocks = Vec::new();
        for (node, address) in miners {
            // Each node gets the blocks of those before it at once, so that they do not compete.
            for block in &raw_blocks {
                // This fails if the node lacks a miner's new block. The next attempt sees that.
                let _ = node.call("submitblock", json!([block]));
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

    /// Returns one node of each side of a partition that `node` cannot reach.
    fn other_sides(&self, node: usize) -> Vec<Arc<NodeClient>> {
        self.reconciler
            .sides()
            .iter()
            .filter(|side| !side.contains(&node))
            .filter_map(|side| self.cluster.client(&side[0].into()).ok())
            .collect()
    }

    /// Returns those of the oldest `coins` that all of `nodes` would let their owner spend.
    fn shared<'c>(
        &self,
        coins: &'c [Utxo],
        nodes: &[Arc<NodeClient>],
    ) -> impl Iterator<Item = &'c Utxo> {
        let maturity = u64::from(self.cluster.config.chain.coinbase_maturity);
        let is_spendable_at = move |coin: &Utxo, node: &NodeClient| {
            let params = json!([coin.outpoint.txid, coin.outpoint.vout]);
            let output: Option<GetTxOut> = node.get("gettxout", params).unwrap_or_default();
            output.is_some_and(|output| !output.coinbase || output.confirmations >= maturity)
        };
        coins
            .iter()
            .take(MAX_LOOKUPS)
            .filter(move |coin| nodes.iter().all(|node| is_spendable_at(coin, node)))
    }

    /// Selects coins that the other sides of a partition can spend too, if those suffice, and
    /// otherwise any coins. The inner error is the sender's balance, if that is too low.
    fn select(
        &self,
        sender: &NodeClient,
        amount: Amount,
        fee: Option<Amount>,
        confirmations: u32,
    ) -> Result<Result<Funding, Amount>, LabError> {
        let coins = wallet_rpc::confirmed(sender, confirmations)?;
        let mut others = self.other_sides(sender.number);
        others.truncate(MAX_SIDES);
        others.retain(|node| node.rpc.call_within("uptime", json!([]), LOOKUP_TIMEOUT).is_ok());
        if !others.is_empty() {
            let shared = self.shared(&coins, &others);
            if let Ok(funding) = select_first(shared.cloned().collect(), amount, fee) {
                return Ok(Ok(funding));
            }
        }
        Ok(select_first(coins, amount, fee))
    }

    /// Selects the safest coins that suffice for a payment.
    fn safest_funding(
        &self,
        sender: &NodeClient,
        amount: Amount,
        fee: Option<Amount>,
    ) -> Result<Funding, LabError> {
        let mut balance = Amount::ZERO;
        for confirmations in SAFE_CONFIRMATIONS {
            match self.select(sender, amount, fee, confirmations)? {
                Ok(funding) => return Ok(funding),
                Err(total) => balance = total,
            }
        }
        let cost = with_fee(amount, fee);
        Err(LabError::invalid(format!(
            "the wallet has {balance} coins, and the payment needs {cost}; pay less, or mine a block"
        )))
    }

    /// Returns true if every running node has the same tip.
    fn has_one_tip(&self) -> bool {
        let tips = for_each(&self.cluster.clients(), |node| {
            node.get::<BlockHash>("getbestblockhash", json!([])).ok()
        });
        tips.iter().all_equal()
    }

    /// Mines a reward for `sender` and hands the blocks to `others`, as if that had happened before
    /// the split. They are empty, so that no transaction crosses the partition with them.
    fn fund_on_all_sides(
        &self,
        sender: &NodeClient,
        others: &[Arc<NodeClient>],
    ) -> Result<(), LabError> {
        let address = self.address(sender)?;
        for _ in 0..self.maturity() {
            let mined: GenerateBlock = sender.get("generateblock", json!([address, []]))?;
            let block = sender.raw_block(mined.hash)?;
            for node in others {
                node.call("submitblock", json!([block]))?;
            }
        }
        self.reconciler.wait_for_convergence(SETTLE_TIMEOUT)?;
        Ok(())
    }

    /// Selects coins for a payment. A sender that one block reward would help mines it first.
    fn funding_with_reward(
        &self,
        sender: &NodeClient,
        amount: Amount,
        fee: Option<Amount>,
    ) -> Result<Funding, LabError> {
        // The rewards of two senders would compete.
        static FUNDING: Mutex<()> = Mutex::new(());

        let node = sender.number;
        let cost = with_fee(amount, fee);
        let insufficient_funds = |balance| LabError::insufficient_funds(node, balance, cost);
        let balance = match self.select(sender, amount, fee, ANY_CONFIRMATIONS)? {
            Ok(funding) => return Ok(funding),
            Err(balance) => balance,
        };
        let with_reward = balance.checked_add(self.next_subsidy(sender)?);
        if with_reward.is_some_and(|sum| sum < cost) {
            return Err(insufficient_funds(balance));
        }

        let _one_at_a_time = lock(&FUNDING);
        let others = self.other_sides(node);
        let is_shared = !others.is_empty() && !self.cluster.has_scenario && self.has_one_tip();
        let detail = if is_shared {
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
        self.select(sender, amount, fee, ANY_CONFIRMATIONS)?.map_err(insufficient_funds)
    }

    /// Pays from one node's wallet to another's. `approve` sees the transaction before any node does.
    pub(crate) fn pay(
        &self,
        payment: &Payment,
        history: &Mutex<History>,
        shortfall: Shortfall,
        approve: Approval<'_>,
    ) -> Result<Outcome, LabError> {
        let sender = self.cluster.client(&payment.from)?;
        let recipient = self.cluster.client(&payment.to)?;
        let relay = self.cluster.client(payment.via.as_ref().unwrap_or(&payment.from))?;
        let from = sender.number;
        let to = recipient.number;
        let Coins(amount) = payment.amount;
        let fee = payment.fee.map(|Coins(fee)| fee);
        if let Some(label) = &payment.label {
            check_label(label)?;
        }
        let destination = match recipient.wallet.cached_address() {
            Some(address) => address,
            None => self.address(&recipient)?,
        };

        let _paying = sender.wallet.lock_payments();
        let reused_funding = match &payment.double_spend {
            Some(earlier) => Some(lock(history).funding_of_rival(earlier, from, amount, fee)?),
            None => None,
        };
        let change_address = self.address(&sender)?;
        let funding = match (reused_funding, shortfall) {
            (Some(funding), _) => funding,
            (None, Shortfall::Mine) => self.funding_with_reward(&sender, amount, fee)?,
            (None, Shortfall::Fail) => self.safest_funding(&sender, amount, fee)?,
        };

        let chain = &self.cluster.config.chain;
        let hex =
            wallet_rpc::sign(&funding, &sender, chain, &change_address, &destination, amount)?;
        approve(&SignedTransaction::new(hex.clone())?)?;
        let is_double_spend = payment.double_spend.is_some();
        // The second parameter lifts the limit on the fee rate, because the user has chosen the fee.
        let txid = relay
            .get("sendrawtransaction", json!([hex, 0]))
            .map_err(|error| rejection::explain(error, &relay, &hex, &funding, is_double_spend))?;

        let paid_fee = Amount::from_units(funding.fee).ok();
        let size = hex.len() / 2;
        lock(history).add(SentPayment {
            amount,
            txid,
            label: payment.label.clone(),
            sender: from,
            recipient: to,
            funding,
            hex,
        });
        // A payment without change pays nothing to its sender, whose balance changes all the same.
        self.cluster.observer.log_balance(&sender);
        self.cluster.log.push(Event::Payment {
            txid,
            from,
            to,
            amount: amount.to_decimal_string8(),
            label: payment.label.clone(),
            fee: paid_fee.map(Amount::to_decimal_string8),
            size: Some(size),
        });
        Ok(Outcome::paid(txid, from, to, amount))
    }
}
