//! What one student's page shows: the response of `/api/class/me`. It calls no node.

use std::cmp::Reverse;

use quarry_core::primitives::{Amount, BlockHash};
use quarry_sim::error::LabError;
use quarry_sim::model::backend::LiveNetwork;
use quarry_sim::model::event::NodeState;
use quarry_sim::model::observed::{ObservedNode, ObservedState};
use quarry_sim::model::status::CompletedTask;
use serde::Serialize;

use super::ledger::{Balance, BlockEntry, LISTED, Ledger, OwnPayment, Terms};
use super::lesson::LessonPage;
use super::state::State;

/// The number of transactions in a node's mempool, and some of the payments among them.
#[derive(Serialize)]
struct Mempool {
    count: usize,
    payments: Vec<Terms>,
}

impl Mempool {
    /// Describes a node's mempool by the payments with the highest fees.
    fn of(ledger: &Ledger, node: usize) -> Self {
        let (count, mut payments) = ledger.mempool(node);
        let fee = |terms: &Terms| terms.fee.as_ref()?.parse::<Amount>().ok();
        payments.sort_by_cached_key(|terms| Reverse(fee(terms)));
        Self { count, payments: payments.into_iter().take(LISTED).cloned().collect() }
    }
}

/// A node of the network, as seen from the student's own node.
#[derive(Serialize)]
struct OtherNode {
    node: usize,
    name: String,
    color: &'static str,
    student: bool,
    up: bool,
    /// Whether it is connected directly to the student's node.
    peer: bool,
    /// Whether any path of connections leads to it from the student's node.
    reachable: bool,
}

/// One student's page. `docs/reference/lab.md` describes the keys.
#[derive(Serialize)]
pub(crate) struct Page {
    version: String,
    name: String,
    node: Option<usize>,
    address: Option<String>,
    state: Option<NodeState>,
    paused: bool,
    attacks: bool,
    away: bool,
    may_mine: bool,
    fast: bool,
    block_time: f64,
    balance: Option<Balance>,
    class_balance: String,
    blocks_found: u64,
    height: Option<u32>,
    tip: Option<BlockHash>,
    blocks: Vec<BlockEntry>,
    mempool: Mempool,
    payments: Vec<OwnPayment>,
    nodes: Vec<OtherNode>,
    pub(crate) lesson: Option<LessonPage>,
    tasks: Vec<CompletedTask>,
}

/// Formats satoshis as coins with eight decimals.
pub(super) fn coins(satoshis: u64) -> String {
    Amount::from_units(satoshis).unwrap_or(Amount::MAX).to_decimal_string8()
}

/// Describes the nodes of the teacher and of the students who have not been removed. `viewer` is
/// the node of the student who sees the page.
fn other_nodes(observed: &ObservedState, viewer: Option<usize>) -> Vec<OtherNode> {
    let side = viewer
        .and_then(|viewer| observed.components().into_iter().find(|side| side.contains(&viewer)));
    let describe = |(number, node): (usize, &ObservedNode)| OtherNode {
        node: number,
        name: node.name.clone(),
        color: node.color,
        student: observed.students.contains(&number),
        up: node.state == NodeState::Up,
        peer: viewer.is_some_and(|viewer| node.peers.contains(&viewer)),
        reachable: side.as_ref().is_some_and(|side| side.contains(&number)),
    };
    (1..)
        .zip(&observed.nodes)
        .filter(|(number, _)| !observed.removed.contains(number))
        .map(describe)
        .collect()
}

impl Page {
    /// Builds the page of the student with this roster ID. `version` counts the changes of that
    /// page, so that the browser can wait for the next one.
    pub(super) fn new(state: &State, id: usize, version: u64) -> Result<Self, LabError> {
        let network = state.network()?;
        let ledger = &network.ledger;
        let seat = state.roster.seat(id);
        let member = state.member(id);
        let node = member.map(|member| member.node);
        let payout = member.and_then(|member| member.payout);
        let (logged, nodes) = network.nodes.controller().log().observed(|observed| {
            let logged = node.and_then(|node| observed.node(node)).cloned();
            (logged, other_nodes(observed, node))
        });
        // No node has the number 0, so the lists are empty for a student without a node.
        let number = node.unwrap_or(0);
        let blocks: Vec<_> = ledger.chain(number).take(LISTED).cloned().collect();

        Ok(Self {
            version: version.to_string(),
            name: seat.name.clone(),
            node,
            address: payout.map(|payout| network.nodes.address(payout).to_string()),
            state: logged.as_ref().map(|logged| match logged.state {
                // The student can use the node only once it has synced and has a wallet.
                NodeState::Up if payout.is_none() => NodeState::Starting,
                state => state,
            }),
            paused: network.is_paused,
            attacks: state.allows_attacks(),
            away: member.is_some_and(|member| member.is_away),
            may_mine: seat.may_mine,
            fast: member.is_some_and(|member| member.miner.is_fast()),
            block_time: network.nodes.block_time().as_secs_f64(),
            balance: ledger.balance(number).cloned(),
            class_balance: coins(seat.balance),
            blocks_found: match network.lesson {
                Some(_) => logged.map_or(0, |logged| logged.blocks_found),
                None => seat.blocks,
            },
            height: blocks.first().map(|tip| tip.height),
            tip: blocks.first().map(|tip| tip.hash),
            blocks,
            mempool: Mempool::of(ledger, number),
            payments: ledger.payments(number),
            nodes,
            lesson: network.lesson.as_ref().map(|lesson| lesson.page(id, node, ledger)),
            tasks: seat.tasks.clone(),
        })
    }
}
