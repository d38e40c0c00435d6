//! What one student's page shows: the response of `/api/class/me`. It calls no node.

use std::cmp::Reverse;

use quarry_core::primitives::{Amount, BlockHash};
use quarry_sim::error::LabError;
use quarry_sim::model::backend::LiveNetwork;
use quarry_sim::model::event::NodeState;
use quarry_sim::model::observed::{ObservedNode, ObservedState};
use quarry_sim::model::status::CompletedTask;
use serde::Serialize;

use super::ledger::{Balance, BlockEntry, LISTED, OwnPayment, Terms};
use super::lesson::LessonPage;
use super::state::State;

#[derive(Serialize)]
struct Mempool {
    count: usize,
    payments: Vec<Terms>,
}

#[derive(Serialize)]
struct OtherNode {
    node: usize,
    name: String,
    color: &'static str,
    student: bool,
    up: bool,
    peer: bool,
    reachable: bool,
}

/// `docs/reference/lab.md` describes the keys.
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

pub(super) fn coins(satoshis: u64) -> String {
    (Amount::from_units(satoshis).unwrap_or(Amount::MAX)).to_decimal_string8()
}

/// Describes the nodes of the teacher and of the students who have not been removed.
fn other_nodes(observed: &ObservedState, own: Option<usize>) -> Vec<OtherNode> {
    let mut parts = observed.components().into_iter();
    let side = own.and_then(|own| parts.find(|part| part.contains(&own)));
    let describe = |(number, node): (usize, &ObservedNode)| OtherNode {
        node: number,
        name: node.name.clone(),
        color: node.color,
        student: observed.students.contains(&number),
        up: node.state == NodeState::Up,
        peer: own.is_some_and(|own| node.peers.contains(&own)),
        reachable: side.as_ref().is_some_and(|side| side.contains(&number)),
    };
    let nodes = (1..).zip(&observed.nodes);
    let present = nodes.filter(|(number, _)| !observed.removed.contains(number));
    present.map(describe).collect()
}

impl Page {
    pub(super) fn new(state: &State, id: usize, version: u64) -> Result<Self, LabError> {
        let (network, seat, member) = (state.network()?, state.roster.seat(id), state.member(id));
        let (ledger, node) = (&network.ledger, member.map(|member| member.node));
        let (seen, nodes) = network.nodes.controller().log().observed(|observed| {
            let seen = node.and_then(|node| observed.node(node)).cloned();
            (seen, other_nodes(observed, node))
        });
        let is_prepared = member.is_some_and(|member| member.payout.is_some());
        // No node has the number 0, so the lists are empty for a student without a node.
        let number = node.unwrap_or(0);
        let (count, mut queue) = ledger.mempool(number);
        let fee = |terms: &Terms| terms.fee.as_ref()?.parse::<Amount>().ok();
        queue.sort_by_cached_key(|terms| Reverse(fee(terms)));
        let blocks = Vec::from_iter(ledger.chain(number).take(LISTED).cloned());
        Ok(Self {
            version: version.to_string(),
            name: seat.name.clone(),
            node,
            address: member
                .and_then(|member| Some(network.nodes.address(member.payout?).to_string())),
            state: seen.as_ref().map(|seen| match seen.state {
                NodeState::Up if !is_prepared => NodeState::Starting,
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
                Some(_) => seen.map_or(0, |seen| seen.blocks_found),
                None => seat.blocks,
            },
            height: blocks.first().map(|tip| tip.height),
            tip: blocks.first().map(|tip| tip.hash),
            blocks,
            mempool: Mempool { count, payments: queue.into_iter().take(LISTED).cloned().collect() },
            payments: ledger.payments(number),
            nodes,
            lesson: network.lesson.as_ref().map(|lesson| lesson.page(id, node, ledger)),
            tasks: seat.tasks.clone(),
        })
    }
}
