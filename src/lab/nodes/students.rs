//! Presents a lab of real nodes to a class: it adds the students' nodes, and pays and mines for them.
//!
//! A *gift* is the payment that gives a student coins to start with. Its *payer* is one of the
//! teacher's nodes, the *hosts*. A *side* is a set of nodes that can reach each other.
//!
//! Unlike the teacher's actions, these calls wait only for the nodes that they concern, so that one
//! frozen node does not stop a whole class.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quarry_core::keys::Address;
use quarry_core::primitives::{Amount, Block, BlockHash, Encode, PubkeyHash, Txid};
use quarry_core::util::sync::lock;
use quarry_rpc::requests;
use quarry_rpc::results::SentTxid;
use quarry_sim::error::LabError;
use quarry_sim::model::action::{Outcome, Payment};
use quarry_sim::model::chain::BLOCK_WORK;
use quarry_sim::model::inspection::Inspection;
use quarry_sim::model::observed::ObservedNode;
use quarry_sim::model::values::{Coins, NodeRef};

use super::chain_reader::{ChainReader, SignedTransaction};
use super::client::NodeClient;
use super::cluster::Cluster;
use super::controller::Controller;
use super::network_actions::{self, Presence};
use super::payments::inspection::inspector;
use super::payments::mining::Mining;
use super::payments::paying::{self, Approval, Shortfall};
use super::payments::wallet_rpc;
use super::process::child::Termination;
use super::process::supervisor::ProcessSupervisor;
use super::reconciler::{Reconciler, SETTLE_TIMEOUT};
use super::template::Template;

/// The block time of the browsers in a lesson whose own nodes have no miners.
const DEFAULT_BLOCK_TIME: Duration = Duration::from_secs(5);
/// The fee of a student's first coins, in satoshis. It puts them ahead of any queue of a lesson.
const GIFT_FEE: u64 = 100_000;
/// The bytes of a block that one gift needs, with its part of the header and the coinbase.
const GIFT_SPACE: u64 = 500;

/// The coins with which each student starts.
#[derive(Clone, Copy)]
pub(crate) struct Gift {
    pub(crate) amount: Amount,
    /// The node that should pay them.
    pub(crate) payer: Option<usize>,
}

/// What has become of the gifts that were signed for a student.
pub(crate) enum Delivery {
    /// The student's side of the network has one of the gifts, or cannot accept a gift now.
    Unchanged,
    /// The student's side lacked this gift, and has accepted it.
    Sent(Txid),
    /// No gift spends coins that exist in the chain of the student's side.
    Invalid,
}

/// A class's handle to one network. Two handles are equal if they lead to the same network.
#[derive(Clone)]
pub(crate) struct StudentNodes {
    controller: Arc<Controller>,
}

impl PartialEq for StudentNodes {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.controller, &other.controller)
    }
}

impl StudentNodes {
    /// Creates a handle, and makes the lab log the balances of its nodes.
    pub(crate) fn new(controller: &Arc<Controller>) -> Self {
        let cluster = controller.cluster();
        cluster.observer.follow_balances(&cluster.clients());
        Self { controller: Arc::clone(controller) }
    }

    pub(crate) fn controller(&self) -> &Controller {
        &self.controller
    }

    fn cluster(&self) -> &Cluster {
        self.controller.cluster()
    }

    fn reconciler(&self) -> &Reconciler {
        &self.controller.reconciler
    }

    fn mining(&self) -> Mining<'_> {
        Mining::new(self.reconciler())
    }

    fn processes(&self) -> Result<&ProcessSupervisor, LabError> {
        self.controller.processes().ok_or(LabError::Unavailable("class"))
    }

    /// Returns the number of the node with this number or name.
    pub(crate) fn resolve(&self, node: &NodeRef) -> Result<usize, LabError> {
        Ok(self.cluster().node(node)?.number)
    }

    /// The mean time between blocks, if all miners have their rates.
    pub(crate) fn block_time(&self) -> Duration {
        self.cluster().config.interval().unwrap_or(DEFAULT_BLOCK_TIME)
    }

    pub(crate) fn wait_until_started(&self) -> Result<(), LabError> {
        self.cluster().wait_until_started()
    }

    /// Starts the node of the student with this ID without waiting for it, and returns its number.
    pub(crate) fn add(&self, id: usize, name: &str) -> Result<usize, LabError> {
        self.processes()?.add_student(self.reconciler(), id, name)
    }

    /// Links a node that is starting, creates its wallet, and waits until it has synced. Returns the
    /// wallet's address.
    pub(crate) fn prepare(&self, node: usize) -> Result<PubkeyHash, LabError> {
        let cluster = self.cluster();
        cluster.wait_until_up(&*cluster.node(&node.into())?)?;
        self.reconciler().send_controls()?;
        let address = wallet_rpc::register_address(cluster, &*cluster.client(&node.into())?)?;
        self.wait_until_synced(node)?;
        wallet_rpc::pubkey_hash(&address, &cluster.config.chain)
    }

    /// Waits until a node has a peer and the greatest height of its side. A timeout is no error,
    /// because the teacher may cut the node off meanwhile. It then syncs later.
    fn wait_until_synced(&self, node: usize) -> Result<(), LabError> {
        let side = self
            .reconciler()
            .sides()
            .into_iter()
            .find(|side| side.contains(&node))
            .unwrap_or_default();
        let best_height = self.cluster().log.observed(|observed| {
            side.iter().filter_map(|number| observed.node(*number)).map(|node| node.height).max()
        });
        let is_alone = side.len() <= 1;
        let has_synced =
            |node: &ObservedNode| !node.peers.is_empty() && Some(node.height) >= best_height;
        self.cluster().wait_until(SETTLE_TIMEOUT, |observed| {
            is_alone || observed.node(node).is_some_and(has_synced)
        })?;
        Ok(())
    }

    /// Returns the coins that it takes to give `amount` to this many students.
    pub(crate) fn cost_of_gifts(amount: Amount, students: usize) -> Amount {
        let units = (amount.units() + GIFT_FEE).saturating_mul(students as u64);
        Amount::from_units(units).unwrap_or(Amount::MAX)
    }

    /// Returns the node that pays a gift: its payer, or else the first of the teacher's nodes. Only
    /// the nodes in `sides` count.
    fn payer_among(&self, gift: Gift, sides: &[Vec<usize>]) -> Option<Arc<NodeClient>> {
        let hosts = self.reconciler().desired().hosts();
        let mut candidates = gift.payer.into_iter().chain(hosts);
        let payer = candidates.find(|node| sides.iter().any(|side| side.contains(node)))?;
        self.cluster().client(&payer.into()).ok()
    }

    /// Returns the running node that pays a gift.
    fn payer(&self, gift: Gift) -> Result<Arc<NodeClient>, LabError> {
        self.payer_among(gift, &self.reconciler().sides()).ok_or(LabError::NodeDown(1))
    }

    /// Returns the node that pays a gift to the student's `node`, if such a payer can reach it.
    fn payer_for(&self, gift: Gift, node: usize) -> Option<Arc<NodeClient>> {
        let mut sides = self.reconciler().sides();
        sides.retain(|side| side.contains(&node));
        self.payer_among(gift, &sides)
    }

    /// Lets the payer mine the coins for the gifts to this many students.
    pub(crate) fn reserve(&self, gift: Gift, students: usize) -> Result<(), LabError> {
        let payer = self.payer(gift)?;
        let cost = Self::cost_of_gifts(gift.amount, students);
        self.mining().reserve(&payer, cost)
    }

    /// Returns the longest chain among the teacher's running nodes. All blocks have the same work, so
    /// that chain is the best.
    pub(crate) fn best_chain(&self) -> Result<ChainReader, LabError> {
        let hosts = self.reconciler().desired().hosts();
        let best = self.cluster().log.observed(|observed| {
            let running = observed.running().filter(|(number, _)| hosts.contains(number));
            running.min_by_key(|(_, node)| Reverse(node.height)).map_or(1, |(number, _)| number)
        });
        self.cluster().client(&best.into()).map(ChainReader::new)
    }

    /// Returns the tip of all nodes, if they can reach each other and none has a branch that could
    /// still win.
    pub(crate) fn common_tip(&self) -> Option<BlockHash> {
        let is_connected = self.reconciler().sides().len() == 1;
        self.cluster().log.observed(|observed| {
            let (_, first) = observed.running().next()?;
            let agrees = |(number, node): (usize, &ObservedNode)| {
                let is_down_and_behind = node.state.is_down() && node.height < first.height;
                node.tip == first.tip || is_down_and_behind || observed.removed.contains(&number)
            };
            (is_connected && (1..).zip(&observed.nodes).all(agrees)).then_some(first.tip)
        })
    }

    /// Checks that the student's side has one of the `signed_gifts`, and otherwise sends the newest
    /// one whose inputs still exist.
    pub(crate) fn deliver(
        &self,
        node: usize,
        gift: Gift,
        signed_gifts: &[SignedTransaction],
    ) -> Result<Delivery, LabError> {
        let Some(payer) = self.payer_for(gift, node) else {
            return Ok(Delivery::Unchanged);
        };
        if has_any(&payer, signed_gifts)? {
            return Ok(Delivery::Unchanged);
        }
        // Newer gifts replace older ones, so try the newest first.
        for tx in signed_gifts.iter().rev() {
            match payer.reject_reason(&tx.hex)?.as_deref() {
                None => {
                    let SentTxid(txid) =
                        payer.get(&requests::sendrawtransaction_any_fee(&tx.hex))?;
                    return Ok(Delivery::Sent(txid));
                }
                Some("missing-inputs") => {}
                Some(_) => return Ok(Delivery::Unchanged),
            }
        }
        // The inputs are also missing if a block has just confirmed the gift.
        Ok(if has_any(&payer, signed_gifts)? { Delivery::Unchanged } else { Delivery::Invalid })
    }

    /// Pays a new gift to a student. `record` can store the signed transaction before it is sent.
    /// Returns `None` if the student can reach no payer.
    pub(crate) fn give(
        &self,
        node: usize,
        gift: Gift,
        label: &str,
        record: Approval<'_>,
    ) -> Result<Option<Txid>, LabError> {
        let Some(payer) = self.payer_for(gift, node) else {
            return Ok(None);
        };
        self.mining().reserve(&payer, Self::cost_of_gifts(gift.amount, 1))?;
        let payment = Payment {
            from: payer.number.into(),
            to: node.into(),
            amount: Coins(gift.amount),
            fee: Amount::from_units(GIFT_FEE).ok().map(Coins),
            label: Some(label.to_owned()),
            via: None,
            double_spend: None,
        };
        let txid = self.pay_if(&payment, record)?.txid;
        if let Some(txid) = txid {
            // The student should have the coins when the join returns. If this fails, they arrive
            // over a link.
            let _ = self.submit_with_ancestors(&payer, txid, node);
        }
        Ok(txid)
    }

    /// Copies a transaction from the payer's mempool to a student's. A gift can spend the change of
    /// earlier ones, which a node that has just joined may not have downloaded yet.
    fn submit_with_ancestors(
        &self,
        payer: &NodeClient,
        txid: Txid,
        node: usize,
    ) -> Result<(), LabError> {
        let student = self.cluster().client(&node.into())?;
        // This call fails if a miner has just confirmed the transaction.
        let ancestors = payer.get(&requests::getmempoolancestors(txid)).unwrap_or_default();
        for txid in ancestors.into_iter().chain([txid]) {
            let data = payer.get(&requests::getrawtransaction_hex(txid))?;
            student.get(&requests::sendrawtransaction_any_fee(&data))?;
        }
        Ok(())
    }

    /// Lets the payer mine blocks with these gifts alone. Other payments must stay unconfirmed,
    /// because a student may be about to replace one.
    pub(crate) fn confirm(&self, gift: Gift, txids: &[Txid]) -> Result<(), LabError> {
        let payer = self.payer(gift)?;
        let gifts_per_block = u64::from(self.cluster().config.chain.max_block_size) / GIFT_SPACE;
        for chunk in txids.chunks(gifts_per_block.max(1) as usize) {
            let mempool: BTreeSet<Txid> =
                payer.get(&requests::getrawmempool())?.into_iter().collect();
            let unconfirmed: Vec<_> =
                chunk.iter().copied().filter(|txid| mempool.contains(txid)).collect();
            if !unconfirmed.is_empty() {
                self.mining().mine_with_only(&payer, &unconfirmed)?;
            }
        }
        Ok(())
    }

    /// Whether a payment only raises the fee of the one that it replaces: it names a fee, and has
    /// the same recipient and the same amount. A class's ledger may not have that payment yet.
    pub(crate) fn is_fee_bump(&self, payment: &Payment) -> bool {
        let Ok(recipient) = self.resolve(&payment.to) else {
            return false;
        };
        let Some(earlier) = &payment.double_spend else {
            return false;
        };
        let Coins(amount) = payment.amount;
        payment.fee.is_some()
            && lock(&self.controller.payments)
                .find(earlier)
                .is_ok_and(|earlier| earlier.recipient == recipient && earlier.amount == amount)
    }

    /// Pays from the coins that the sender has, without mining more. If `is_fee_bump`, fails if the
    /// replacement would also reverse another payment.
    pub(crate) fn pay(&self, payment: &Payment, is_fee_bump: bool) -> Result<Outcome, LabError> {
        self.pay_if(payment, &|_| match &payment.double_spend {
            Some(earlier) if is_fee_bump => lock(&self.controller.payments).check_fee_bump(earlier),
            _ => Ok(()),
        })
    }

    /// Describes a payment for its sender's page, without logging it.
    pub(crate) fn inspect(&self, txid: Txid) -> Result<Inspection, LabError> {
        inspector(self.cluster(), &self.controller.payments, &txid.to_string())?.describe()
    }

    pub(crate) fn address(&self, key: PubkeyHash) -> Address {
        Address::new(key, self.cluster().config.chain.address_version)
    }

    /// Sends a payment, unless `approve` rejects the signed transaction.
    fn pay_if(&self, payment: &Payment, approve: Approval<'_>) -> Result<Outcome, LabError> {
        let history = &self.controller.payments;
        paying::pay(self.reconciler(), payment, history, Shortfall::Fail, approve)
            .map_err(|error| self.cluster().explain_rpc_error(error))
    }

    pub(crate) fn set_presence(
        &self,
        node: usize,
        presence: Presence,
    ) -> Result<Outcome, LabError> {
        network_actions::set_presence(self.reconciler(), &node.into(), presence)
    }

    /// Reconnects the nodes of all students who have left the network.
    pub(crate) fn return_all(&self) -> Result<(), LabError> {
        self.reconciler().change(|desired| Ok(desired.return_students()))?;
        Ok(())
    }

    pub(crate) fn rename(&self, node: usize, name: &str) -> Result<(), LabError> {
        self.reconciler().change_later(|desired| {
            Arc::make_mut(&mut desired.names).rename(node, name)?;
            let name = desired.names[node - 1].clone();
            self.cluster().node(&node.into())?.rename(name);
            Ok(())
        })
    }

    /// Stops a student's node for good, and frees its name. Its directory stays.
    pub(crate) fn remove(&self, node: usize) -> Result<(), LabError> {
        self.reconciler().change(|desired| {
            desired.change_student(node, |student| {
                student.is_removed = true;
                student.is_away = false;
                student.is_mining = false;
            })
        })?;
        self.rename(node, &format!("removed-{node}"))?;
        match self.processes()?.stop(self.cluster(), &node.into(), Termination::Graceful) {
            Ok(_) | Err(LabError::NodeDown(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Divides the hash rate between the teacher's nodes and the browsers of these nodes.
    pub(crate) fn set_miners(&self, miners: &BTreeSet<usize>) -> Result<(), LabError> {
        self.reconciler().change(|desired| {
            for (node, state) in desired.students.nodes.clone() {
                let is_mining = miners.contains(&node);
                if !state.is_removed && state.is_mining != is_mining {
                    desired.change_student(node, |student| student.is_mining = is_mining)?;
                }
            }
            Ok(())
        })
    }

    /// Returns the hashes per second of a student's browser, or `None` if mining is paused.
    pub(crate) fn hash_rate(&self, node: usize) -> Option<f64> {
        let total = match self.reconciler().hash_rate() {
            0.0 => BLOCK_WORK as f64 / DEFAULT_BLOCK_TIME.as_secs_f64(),
            total => total,
        };
        let desired = self.reconciler().desired();
        let share = if desired.mining {
            desired.students.browser_share(node, &desired.shares)
        } else if self.cluster().config.mining {
            return None;
        } else {
            // On a network that starts without continuous mining, the students are the only miners.
            1.0 / desired.students.miners_with(node)
        };
        Some(total * desired.hash_rate * share)
    }

    /// Returns a block from the template of a student's node, which pays `payout`.
    pub(crate) fn template(
        &self,
        node: usize,
        payout: PubkeyHash,
        extra_nonce: u64,
    ) -> Result<Template, LabError> {
        Template::request(&*self.cluster().client(&node.into())?, payout, extra_nonce)
    }

    /// Submits a block through a student's node. Returns false if it is stored on a side branch.
    pub(crate) fn submit(&self, node: usize, block: &Block) -> Result<bool, LabError> {
        let client = self.cluster().client(&node.into())?;
        self.cluster().observer.credit_block(block.hash(), node);
        let data = hex::encode(block.to_bytes());
        match client.submit_block(&data)?.as_deref() {
            None => Ok(true),
            Some("inconclusive" | "duplicate") => Ok(false),
            Some(reason) => {
                Err(LabError::Rejected(format!("node {node} rejects the block: {reason}")))
            }
        }
    }
}

/// Returns true if the node's chain or mempool has one of `transactions`.
fn has_any(node: &NodeClient, transactions: &[SignedTransaction]) -> Result<bool, LabError> {
    for tx in transactions {
        if node.has_transaction(tx.txid)? {
            return Ok(true);
        }
    }
    Ok(false)
}
