//! The requests of one student: the page, payments and other actions, answers, and mining.
//!
//! A browser mines by requesting a *job*, which is a block header to hash, and by submitting a
//! *find*, the nonce that solves it.

use std::sync::Arc;
use std::time::Duration;

use quarry_core::primitives::{BlockHash, PubkeyHash, Txid};
use quarry_sim::model::action::{Action, Outcome};
use quarry_sim::model::backend::LiveNetwork;
use quarry_sim::model::event::Level;
use serde::{Deserialize, Serialize};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use super::lesson::closed;
use super::page::Page;
use super::permissions::{self, Permitted};
use super::rejection::{Reason, Rejection};
use super::roster::random_bytes;
use super::state::{Class, Member, State};
use crate::nodes::StudentNodes;

/// How long a request for the page waits for a change. After that, the page is sent anyway, because
/// it also shows the other students.
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
/// The mask for random job IDs: the greatest integer that JavaScript reads exactly.
const MAX_JOB: u64 = (1 << 53) - 1;

/// A header for a browser to hash.
#[derive(Serialize)]
pub(crate) struct Work {
    job: u64,
    header: String,
    target: String,
    height: u32,
    parent: BlockHash,
    transactions: usize,
    reward: String,
    /// In hashes per second.
    rate: f64,
}

/// A nonce that a browser has found.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Find {
    job: u64,
    nonce: u32,
}

/// A student's answer to the question of a step.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Choice {
    step: usize,
    /// Counted from 1.
    choice: usize,
}

/// The response to a find whose block the node has accepted.
#[derive(Serialize)]
pub(crate) struct Accepted {
    hash: BlockHash,
    height: u32,
    /// Whether the block has become the tip of the student's node.
    best: bool,
}

/// One request of a student whose token and allowance have been checked.
pub(crate) struct Student {
    class: Arc<Class>,
    id: usize,
    _in_flight: OwnedSemaphorePermit,
}

/// The node of a student who may use it now.
struct UsableNode {
    nodes: StudentNodes,
    number: usize,
    payout: PubkeyHash,
}

fn no_node() -> Rejection {
    Reason::NoNode.because("You have no node at the moment. It comes by itself.")
}

impl Student {
    /// Identifies the student by `token`, and counts the request against the student's rate limit.
    pub(crate) fn new(class: &Arc<Class>, token: &str) -> Result<Self, Rejection> {
        let mut state = class.state();
        let now = class.now();
        let id = state.identify(token)?;
        let device = state.device(id);
        device.last_request = Some(now);
        let permit = device.allowance.request(now)?;
        Ok(Self { class: Arc::clone(class), id, _in_flight: permit })
    }

    /// Returns the student's page. If its version is still `after`, first waits a moment for a change.
    pub(crate) async fn page(&self, after: Option<&str>) -> Result<Page, Rejection> {
        let mut version = self.class.state().device(self.id).version.subscribe();
        let is_new = |version: &u64| Some(version.to_string().as_str()) != after;
        // After a timeout, the page is sent all the same.
        drop(timeout(POLL_TIMEOUT, version.wait_for(is_new)).await);
        let state = self.class.state();
        let version = *version.borrow();
        Ok(Page::new(&state, self.id, version)?)
    }

    /// Returns the student's node. Fails if the class is paused, or if the node is not prepared.
    fn usable_node(&self, state: &State) -> Result<UsableNode, Rejection> {
        if state.is_paused() {
            return Err(Reason::Paused.because("The teacher has paused the class."));
        }
        let member = state.member(self.id).ok_or_else(no_node)?;
        Ok(UsableNode {
            nodes: state.network()?.nodes.clone(),
            number: member.node,
            payout: member.payout.ok_or_else(no_node)?,
        })
    }

    /// Like [`Self::usable_node`], but also fails if the student may not mine.
    fn mining_node(&self, state: &State) -> Result<UsableNode, Rejection> {
        let usable = self.usable_node(state)?;
        if !state.roster.seat(self.id).may_mine {
            return Err(Reason::MiningStopped.because("The teacher has stopped your mining."));
        }
        Ok(usable)
    }

    /// Returns the student's entry in the network of `usable`. Fails if another network has
    /// replaced it.
    fn member<'a>(
        &self,
        state: &'a mut State,
        usable: &UsableNode,
    ) -> Result<&'a mut Member, Rejection> {
        let members = &mut state.network_of(&usable.nodes)?.members;
        members.get_mut(&self.id).ok_or_else(no_node)
    }

    /// Applies an action if the student may send it, and blocks until it has taken effect.
    pub(crate) fn act(&self, action: &Action) -> Result<Outcome, Rejection> {
        let mut state = self.class.state();
        let nodes = state.network()?.nodes.clone();
        let student_node = state.member(self.id).map(|member| member.node);
        let permitted = permissions::check(
            action,
            student_node,
            state.allows_attacks(),
            |payment| nodes.is_fee_bump(payment),
            |node| nodes.resolve(node).ok(),
        )?;
        let is_fee_bump =
            matches!(permitted, Permitted::Pay(payment) if nodes.is_fee_bump(payment));
        let usable = self.usable_node(&state)?;
        state.device(self.id).allowance.action(self.class.now())?;
        drop(state);

        let outcome = match permitted {
            Permitted::Pay(payment) => usable.nodes.pay(payment, is_fee_bump)?,
            Permitted::SetPresence(presence) => {
                usable.nodes.set_presence(usable.number, presence)?
            }
        };
        if let Some(txid) = outcome.txid {
            self.show_payment(&usable.nodes, txid);
        }
        Ok(outcome)
    }

    /// During a lesson, lets the page show the change, the key and the signature of a payment.
    fn show_payment(&self, nodes: &StudentNodes, txid: Txid) {
        let Ok(inspection) = nodes.inspect(txid) else {
            return;
        };
        let mut state = self.class.state();
        if let Ok(network) = state.network_of(nodes)
            && let Some(lesson) = &mut network.lesson
        {
            lesson.payments.insert(self.id, inspection);
            state.notify(self.id);
        }
    }

    /// Records an answer. The roster's file gets it with the next periodic save.
    pub(crate) fn answer(&self, choice: Choice) -> Result<Choice, Rejection> {
        let mut state = self.class.state();
        let network = state.network_mut()?;
        let lesson = network.lesson.as_mut().ok_or_else(closed)?;
        let (answer, tally) = lesson.answer(self.id, choice.step, choice.choice)?;
        network.nodes.controller().log().push(tally);
        state.roster.seat_mut(self.id).answer(answer);
        state.notify(self.id);
        Ok(choice)
    }

    /// Returns new work from the template of the student's node.
    pub(crate) fn work(&self) -> Result<Work, Rejection> {
        let usable = self.mining_node(&self.class.state())?;
        let paused = || Reason::MiningStopped.because("The teacher has paused mining.");
        let rate = usable.nodes.hash_rate(usable.number).ok_or_else(paused)?;
        let job = u64::from_le_bytes(random_bytes()?) & MAX_JOB;
        let template = usable.nodes.template(usable.number, usable.payout, job)?;
        let header = &template.block.header;
        let work = Work {
            job,
            header: hex::encode(header.to_array()),
            target: hex::encode(template.target.to_be_bytes()),
            height: template.height,
            parent: header.prev_block,
            transactions: template.block.transactions.len(),
            reward: template.reward.to_decimal_string8(),
            rate,
        };

        let mut state = self.class.state();
        // The teacher may have stopped the student meanwhile.
        self.mining_node(&state)?;
        let miner = &mut self.member(&mut state, &usable)?.miner;
        miner.assign(self.class.now(), job, template, rate);
        Ok(work)
    }

    /// Submits a block through the student's node.
    pub(crate) fn submit(&self, find: &Find) -> Result<Accepted, Rejection> {
        let mut state = self.class.state();
        let usable = self.mining_node(&state)?;
        let miner = &mut self.member(&mut state, &usable)?.miner;
        let was_fast = miner.is_fast();
        let template = miner.solve(self.class.now(), find.job, find.nonce)?;
        if miner.is_fast() && !was_fast {
            let text = format!(
                "node {} ({}) finds blocks far faster than a browser may hash, which can become a \
                 51 % attack",
                usable.number,
                state.roster.seat(self.id).name
            );
            usable.nodes.controller().log().note(Level::Warning, text);
        }
        drop(state);
        Ok(Accepted {
            hash: template.block.hash(),
            height: template.height,
            best: usable.nodes.submit(usable.number, &template.block)?,
        })
    }
}
