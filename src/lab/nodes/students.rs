//! Presents a lab of real nodes to a class: it adds the students' nodes, and pays and mines for them.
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
use quarry_sim::error::LabError;
use quarry_sim::model::action::{Outcome, Payment};
use quarry_sim::model::chain::BLOCK_WORK;
use quarry_sim::model::inspection::Inspection;
use quarry_sim::model::observed::{ObservedNode, ObservedState};
use quarry_sim::model::values::{Coins, NodeRef};
use serde_json::json;

use super::chain_reader::{ChainReader, Signed};
use super::client::NodeClient;
use super::cluster::Cluster;
use super::controller::Controller;
use super::network_actions;
use super::payments::inspection::inspector;
use super::payments::wallets::{Approval, Shortfall, Wallets};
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
    /// The student's side of the network has one, or cannot accept one now.
    Unchanged,
    /// It lacked this one, and has accepted it.
    Sent(Txid),
    /// None spends coins that exist in its chain.
    Invalid,
}

#[derive(Clone)]
pub(crate) struct StudentNodes(Arc<Controller>);

impl PartialEq for StudentNodes {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl StudentNodes {
    /// Also makes the lab log the balances of its nodes.
    pub(crate) fn new(controller: &Arc<Controller>) -> Self {
        let cluster = controller.cluster();
        cluster.observer.follow_balances(&cluster.clients());
        Self(Arc::clone(controller))
    }

    pub(crate) fn controller(&self) -> &Controller {
        &self.0
    }

    fn cluster(&self) -> &Cluster {
        self.0.cluster()
    }

    fn reconciler(&self) -> &Reconciler {
        &self.0.reconciler
    }

    fn processes(&self) -> Result<&ProcessSupervisor, LabError> {
        self.0.processes().ok_or(LabError::Unavailable("class"))
    }

    /// Returns the number of the node with this number or name.
    pub(crate) fn resolve(&self, node: &NodeRef) -> Result<usize, LabError> {
        Ok(self.cluster().node(node)?.number)
    }

    /// The mean time between blocks, if all miners have their rates.
    pub(crate) fn block_time(&self) -> Duration {
        (self.cluster().config.interval()).unwrap_or(DEFAULT_BLOCK_TIME)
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
        let (cluster, reconciler) = (self.cluster(), self.reconciler());
        cluster.wait_until_up(&*cluster.node(&node.into())?)?;
        reconciler.send_controls()?;
        let address = Wallets::new(reconciler).address(&*cluster.client(&node.into())?)?;
        let mut sides = reconciler.sides().into_iter();
        let side = sides.find(|side| side.contains(&node)).unwrap_or_default();
        let height = |observed: &ObservedState, node| observed.node(node).map(|own| own.height);
        let target = (cluster.log)
            .observed(|observed| side.iter().filter_map(|node| height(observed, *node)).max());
        let has_synced = |observed: &ObservedState| {
            let is_linked = observed.node(node).is_some_and(|own| !own.peers.is_empty());
            side.len() <= 1 || is_linked && height(observed, node) >= target
        };
        // The teacher may cut the node off meanwhile. It then syncs later.
        cluster.wait_until(SETTLE_TIMEOUT, has_synced)?;
        let parsed = Address::parse(&address, cluster.config.chain.address_version);
        (parsed.map(|address| address.pubkey_hash())).map_err(LabError::invalid)
    }

    /// Returns the coins that it takes to give `amount` to this many students.
    pub(crate) fn cost_of_gifts(amount: Amount, students: usize) -> Amount {
        let units = (amount.units() + GIFT_FEE).saturating_mul(students as u64);
        Amount::from_units(units).unwrap_or(Amount::MAX)
    }

    /// The node that pays a gift: its payer, or else the first of the teacher's nodes. It must be
    /// running, and be able to reach `student` if one is given.
    fn payer(&self, gift: Gift, student: Option<usize>) -> Option<Arc<NodeClient>> {
        let mut sides = self.reconciler().sides();
        sides.retain(|side| student.is_none_or(|student| side.contains(&student)));
        let hosts = self.reconciler().desired().hosts();
        let mut payers = gift.payer.into_iter().chain(hosts);
        let payer = payers.find(|payer| sides.iter().any(|side| side.contains(payer)))?;
        self.cluster().client(&payer.into()).ok()
    }

    /// Lets the payer mine the coins for the gifts to this many students.
    pub(crate) fn reserve(&self, gift: Gift, students: usize) -> Result<(), LabError> {
        let payer = self.payer(gift, None).ok_or(LabError::NodeDown(1))?;
        let cost = Self::cost_of_gifts(gift.amount, students);
        Wallets::new(self.reconciler()).reserve(&payer, cost)
    }

    /// The chain of the teacher's running node with the most blocks, which all have the same work.
    pub(crate) fn best_chain(&self) -> Result<ChainReader, LabError> {
        let hosts = self.reconciler().desired().hosts();
        let best = self.cluster().log.observed(|observed| {
            let running = observed.running().filter(|(number, _)| hosts.contains(number));
            running.min_by_key(|(_, node)| Reverse(node.height)).map_or(1, |(number, _)| number)
        });
        self.cluster().client(&best.into()).map(ChainReader)
    }

    /// The tip of all nodes, if they can reach each other and none has a branch that could still win.
    pub(crate) fn common_tip(&self) -> Option<BlockHash> {
        let is_connected = self.reconciler().sides().len() == 1;
        self.cluster().log.observed(|observed| {
            let (_, first) = observed.running().next()?;
            let agrees = |(number, node): (usize, &ObservedNode)| {
                node.tip == first.tip
                    || node.state.is_down() && node.height < first.height
                    || observed.removed.contains(&number)
            };
            (is_connected && (1..).zip(&observed.nodes).all(agrees)).then_some(first.tip)
        })
    }

    /// Sends one of the `earlier` gifts for a student again, if the student's side has none of them.
    pub(crate) fn deliver(
        &self,
        node: usize,
        gift: Gift,
        earlier: &[Signed],
    ) -> Result<Delivery, LabError> {
        let Some(payer) = self.payer(gift, Some(node)) else {
            return Ok(Delivery::Unchanged);
        };
        let has_one = || {
            earlier.iter().try_fold(false, |has, gift| {
                Ok::<_, LabError>(has || payer.has_transaction(gift.txid)?)
            })
        };
        if has_one()? {
            return Ok(Delivery::Unchanged);
        }
        for gift in earlier.iter().rev() {
            match payer.reject_reason(&gift.hex)?.as_deref() {
                None => {
                    return payer
                        .get("sendrawtransaction", json!([gift.hex, 0]))
                        .map(Delivery::Sent);
                }
                Some("missing-inputs") => {}
                Some(_) => return Ok(Delivery::Unchanged),
            }
        }
        // The inputs are also missing if a block has just confirmed the gift.
        Ok(if has_one()? { Delivery::Unchanged } else { Delivery::Invalid })
    }

    /// Pays a student from one of the teacher's nodes. Returns `None` if the student can reach none.
    pub(crate) fn give(
        &self,
        node: usize,
        gift: Gift,
        label: &str,
        record: Approval<'_>,
    ) -> Result<Option<Txid>, LabError> {
        let Some(payer) = self.payer(gift, Some(node)) else {
            return Ok(None);
        };
        Wallets::new(self.reconciler()).reserve(&payer, Self::cost_of_gifts(gift.amount, 1))?;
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
        // The student has the coins when the join returns. If this fails, they arrive over a link.
        let _ = txid.map(|txid| self.submit_with_ancestors(&payer, txid, node));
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
        let ancestors: Vec<Txid> =
            (payer.get("getmempoolancestors", json!([txid]))).unwrap_or_default();
        for txid in ancestors.into_iter().chain([txid]) {
            let data: String = payer.get("getrawtransaction", json!([txid]))?;
            student.call("sendrawtransaction", json!([data, 0]))?;
        }
        Ok(())
    }

    /// Lets the payer mine blocks with these gifts alone. Other payments must stay unconfirmed,
    /// because a student may be about to replace one.
    pub(crate) fn confirm(&self, gift: Gift, txids: &[Txid]) -> Result<(), LabError> {
        let payer = self.payer(gift, None).ok_or(LabError::NodeDown(1))?;
        let fitting = u64::from(self.cluster().config.chain.max_block_size) / GIFT_SPACE;
        for txids in txids.chunks(fitting.max(1) as usize) {
            let mempool: BTreeSet<Txid> = payer.get("getrawmempool", json!([]))?;
            let txids = Vec::from_iter(txids.iter().copied().filter(|txid| mempool.contains(txid)));
            if !txids.is_empty() {
                Wallets::new(self.reconciler()).mine_funding(&payer, &txids)?;
            }
        }
        Ok(())
    }

    /// Whether a payment only raises the fee of the one that it replaces: it names a fee, and has
    /// the same recipient and the same amount. A class's ledger may not have that payment yet.
    pub(crate) fn is_fee_bump(&self, payment: &Payment) -> bool {
        let (Some(earlier), Some(_), Ok(to)) =
            (&payment.double_spend, payment.fee, self.resolve(&payment.to))
        else {
            return false;
        };
        (lock(&self.0.payments).find(earlier))
            .is_ok_and(|made| (made.recipient, made.amount) == (to, payment.amount.0))
    }

    /// Pays from the coins that the sender has. A fee bump must reverse no other payment.
    pub(crate) fn pay(&self, payment: &Payment, is_fee_bump: bool) -> Result<Outcome, LabError> {
        let bumped = payment.double_spend.as_ref().filter(|_| is_fee_bump);
        self.pay_if(payment, &|_| {
            bumped.map_or(Ok(()), |txid| lock(&self.0.payments).check_fee_bump(txid))
        })
    }

    /// Describes a payment for its sender's page, without logging it.
    pub(crate) fn inspect(&self, txid: Txid) -> Result<Inspection, LabError> {
        inspector(self.cluster(), &self.0.payments, &txid.to_string())?.describe()
    }

    pub(crate) fn address(&self, key: PubkeyHash) -> Address {
        Address::new(key, self.cluster().config.chain.address_version)
    }

    fn pay_if(&self, payment: &Payment, approve: Approval<'_>) -> Result<Outcome, LabError> {
        let paid = Wallets::new(self.reconciler()).pay(
            payment,
            &self.0.payments,
            Shortfall::Fail,
            approve,
        );
        paid.map_err(|error| self.cluster().explain_rpc_error(error))
    }

    pub(crate) fn set_away(&self, node: usize, is_away: bool) -> Result<Outcome, LabError> {
        network_actions::set_away(self.reconciler(), &node.into(), is_away)
    }

    pub(crate) fn return_all(&self) -> Result<(), LabError> {
        (self.reconciler().change(|desired| Ok(desired.return_students()))).map(drop)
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
            desired.change_student(node, |own| {
                (own.is_removed, own.is_away, own.is_mining) = (true, false, false);
            })
        })?;
        self.rename(node, &format!("removed-{node}"))?;
        match self.processes()?.stop(self.cluster(), &node.into(), false) {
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
                    desired.change_student(node, |own| own.is_mining = is_mining)?;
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
        let share = match (desired.mining, self.cluster().config.mining) {
            (true, _) => desired.students.browser_share(node, &desired.shares),
            (false, true) => return None,
            // On a network that starts without continuous mining, the students are the only miners.
            (false, false) => 1.0 / desired.students.miners_with(node),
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
        match client.get::<Option<String>>("submitblock", json!([data]))?.as_deref() {
            None => Ok(true),
            Some("inconclusive" | "duplicate") => Ok(false),
            Some(reason) => {
                Err(LabError::Rejected(format!("node {node} rejects the block: {reason}")))
            }
        }
    }
}
