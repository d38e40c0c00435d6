//! The action `heal`: restores the links, waits until the nodes follow one chain, and names those
//! that do not.
//!
//! A *side* is a set of nodes that the desired links connect, and a *part* is a set that is
//! connected in fact. A *condition* is a problem that a node reports about itself. A *blocking* one
//! keeps the node from following the best chain.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quarry_core::primitives::Work;
use quarry_rpc::results::{Condition, SyncProgress};
use quarry_sim::error::LabError;
use quarry_sim::model::action::Outcome;
use quarry_sim::model::condition::{brief, in_full, subject};
use quarry_sim::model::event::NodeState;
use quarry_sim::model::names::format_groups;
use quarry_sim::model::observed::ObservedState;

use super::convergence::{self, Chains, Convergence};
use super::diagnosis;
use super::reconciler::{Reconciler, SETTLE_TIMEOUT};

/// How long a node's conditions can trail its state: the interval of its diagnosis, and a round trip
/// to a peer. With less, `heal` would miss a new condition, or fail for one that has ended.
const DIAGNOSIS_DELAY: Duration = Duration::from_secs(5);
/// At the timeout, the nodes count as syncing if a tip has changed within this time.
const STANDSTILL: Duration = Duration::from_secs(15);

/// What one round of queries shows.
#[derive(Clone, Copy)]
struct Round {
    convergence: Convergence,
    /// A node with less work than its peers has a blocking condition.
    is_blocked: bool,
    /// Such a node has the condition `invalid_chain`, which waiting does not end.
    is_rejecting: bool,
}

impl Round {
    /// Evaluates the nodes' responses. [`convergence::compare`] describes `targets`.
    fn new(
        chains: &Chains,
        sides: &[Vec<usize>],
        targets: Option<&mut BTreeMap<usize, Work>>,
    ) -> Self {
        let lagging = lagging(chains, sides);
        let conditions = || lagging.iter().flat_map(|node| &chains[node].conditions);
        Self {
            convergence: convergence::compare(chains, sides, targets),
            is_blocked: conditions().any(Condition::is_blocking),
            is_rejecting: conditions().any(|condition| condition.name == Condition::INVALID_CHAIN),
        }
    }
}

/// Decides when the wait ends. Its times count from the first round.
#[derive(Default)]
struct Watch {
    /// Whether a stuck node could seem to have caught up. A node that mines its own branch can
    /// reach the work of the others before it reports its condition.
    may_hide_stuck_node: bool,
    /// Since when a lagging node has been rejecting the best chain, without interruption.
    rejecting_since: Option<Duration>,
}

impl Watch {
    /// Returns true if the wait should end after this round, whether the nodes agree or not.
    fn is_over(&mut self, now: Duration, round: Round) -> bool {
        if round.is_rejecting {
            let since = *self.rejecting_since.get_or_insert(now);
            return now - since >= DIAGNOSIS_DELAY;
        }
        self.rejecting_since = None;
        match round.convergence {
            Convergence::Agreed => true,
            Convergence::Pending => false,
            Convergence::Tie | Convergence::CaughtUp => {
                let has_had_time_to_report = !self.may_hide_stuck_node || now >= DIAGNOSIS_DELAY;
                !round.is_blocked && has_had_time_to_report
            }
        }
    }
}

/// Waits until the nodes converge, so that the user's next command sees the reorg.
pub(super) fn heal(reconciler: &Reconciler, with_students: bool) -> Result<Outcome, LabError> {
    // Send every control again, which also undoes what the user has changed over RPC.
    reconciler.forget_controls();
    let was_cut = reconciler.change(|desired| Ok(desired.heal(with_students)))?;
    let outcome = if was_cut { "healed" } else { "not cut" };
    let description = wait(reconciler);
    // The user's next `status` should have the conditions that this result quotes.
    diagnosis::update(reconciler);
    let down = reconciler.cluster.log.observed(describe_down);
    Ok(Outcome::done(format!("{outcome}: {}{down}", description?)))
}

/// Returns the state that the nodes have reached, or fails if some stay apart.
fn wait(reconciler: &Reconciler) -> Result<String, LabError> {
    let cluster = &reconciler.cluster;
    let mut watch = Watch {
        // A scenario keeps its own timing.
        may_hide_stuck_node: reconciler.desired().mining && !cluster.has_scenario,
        ..Watch::default()
    };
    let mut targets = BTreeMap::new();
    let mut first_round_at = None;
    let mut last_works = Vec::new();
    let mut changed_at = Instant::now();

    let last_round = reconciler.poll(SETTLE_TIMEOUT, |desired| {
        let clients = cluster.clients();
        let sides = desired.components(clients.iter().map(|client| client.number));
        let chains = convergence::query(&clients);
        let works: Vec<Work> = chains.values().map(|chain| chain.chainwork).collect();
        if works != last_works {
            last_works = works;
            changed_at = Instant::now();
        }
        let round = Round::new(&chains, &sides, desired.mining.then_some(&mut targets));
        let now = first_round_at.get_or_insert_with(Instant::now).elapsed();
        watch.is_over(now, round).then_some((round, chains))
    })?;

    let Some((round, chains)) = last_round else {
        let chains = convergence::query(&cluster.clients());
        let may_be_syncing = changed_at.elapsed() < STANDSTILL;
        return describe_laggards(reconciler, &chains, may_be_syncing);
    };
    let agreement = match round.convergence {
        Convergence::Agreed => " and have the same tip",
        Convergence::Tie => ", and their branches have equal work: the next block decides",
        Convergence::CaughtUp if !round.is_rejecting => " and have caught up",
        _ => {
            // The wait has ended before its timeout, so it has seen no standstill.
            let may_be_syncing = true;
            return describe_laggards(reconciler, &chains, may_be_syncing);
        }
    };
    describe_connections(reconciler, agreement)
}

/// Says whether the running nodes are connected, and appends `agreement` if they are. Fails if a node
/// is cut off against the desired state.
fn describe_connections(reconciler: &Reconciler, agreement: &str) -> Result<String, LabError> {
    let log = &reconciler.cluster.log;
    let parts = log.observed(ObservedState::components);
    let separation = match &parts[..] {
        [] => return Ok("no node is running".to_owned()),
        [_] => return Ok(format!("all nodes are connected{agreement}")),
        parts => format!("no running node or link joins nodes {}", format_groups(parts)),
    };

    // Nodes without a path between them are apart on purpose, but not those whose relay is down.
    let all_nodes = 1..=log.observed(|observed| observed.nodes.len());
    let mut cut_off = unconnected(&parts, &reconciler.desired().components(all_nodes));
    cut_off.retain(|node| parts.iter().any(|part| part.contains(node)));
    if cut_off.is_empty() {
        return Ok(separation);
    }
    let apart = subject(&cut_off, "stays", "stay");
    let down = log.observed(describe_down);
    Err(LabError::NotConverged(format!("{apart} apart: {separation}{down}")))
}

/// Returns the nodes that have less work than another node of their side.
fn lagging(chains: &Chains, sides: &[Vec<usize>]) -> Vec<usize> {
    let work_of = |node: &usize| chains.get(node).map(|chain| chain.chainwork);
    let mut lagging = Vec::new();
    for side in sides {
        if let Some(most_work) = side.iter().filter_map(work_of).max() {
            lagging.extend(
                side.iter().filter(|node| work_of(node).is_some_and(|work| work < most_work)),
            );
        }
    }
    lagging.sort_unstable();
    lagging
}

/// Returns the nodes outside the largest connected part of their side.
fn unconnected(parts: &[Vec<usize>], sides: &[Vec<usize>]) -> Vec<usize> {
    let mut unconnected = Vec::new();
    for side in sides {
        let parts_of_side = parts.iter().filter(|part| side.contains(&part[0]));
        // Reversed, so that the first of several largest parts wins.
        if let Some(largest) = parts_of_side.rev().max_by_key(|part| part.len()) {
            unconnected.extend(side.iter().filter(|node| !largest.contains(node)));
        }
    }
    unconnected.sort_unstable();
    unconnected
}

/// Whether the node is fetching a better chain, however short its lead.
fn is_downloading(sync: SyncProgress) -> bool {
    sync.is_syncing() || (!sync.is_behind() && sync.height < sync.target)
}

/// Names the nodes that do not follow the others. Returns the text as `Ok` if they are only
/// syncing, and as an error if they are cut off or stuck. `may_be_syncing` is false if no tip has
/// changed for `STANDSTILL`.
fn describe_laggards(
    reconciler: &Reconciler,
    chains: &Chains,
    may_be_syncing: bool,
) -> Result<String, LabError> {
    let sides = reconciler.sides();
    let parts = reconciler.cluster.log.observed(ObservedState::components);
    let unconnected = unconnected(&parts, &sides);
    let lagging = lagging(chains, &sides);
    let conditions: BTreeMap<_, _> = chains
        .iter()
        .map(|(&node, chain)| (node, diagnosis::unexplained(reconciler, node, &chain.conditions)))
        .collect();
    let is_blocked = |node: &usize| conditions[node].iter().any(|condition| condition.blocking);
    let is_syncing = may_be_syncing || lagging.iter().any(|node| is_downloading(chains[node].sync));
    // The node that knows the cause need not be the one that stays apart.
    let reported = conditions.iter().map(|(node, conditions)| (*node, conditions.as_slice()));

    let (apart, how) = if !unconnected.is_empty() {
        (unconnected, "without a connection to the others")
    } else if lagging.is_empty() {
        return Ok("the nodes are still connecting or syncing".to_owned());
    } else if is_syncing && !lagging.iter().any(is_blocked) {
        let mut clauses = vec![subject(&lagging, "is still syncing", "are still syncing")];
        clauses.extend(brief(reported));
        return Ok(clauses.join("; "));
    } else {
        (lagging, "on a chain with less work")
    };
    let mut lines = vec![format!("{} apart, {how}", subject(&apart, "stays", "stay"))];
    lines.extend(in_full(reported));
    Err(LabError::NotConverged(lines.join("\n")))
}

/// Returns a clause that names the nodes that are not running. It is empty if all run, or none.
fn describe_down(observed: &ObservedState) -> String {
    let down: Vec<_> = (1..)
        .zip(&observed.nodes)
        .filter(|(number, node)| node.state != NodeState::Up && !observed.removed.contains(number))
        .map(|(number, _)| number)
        .collect();
    if down.is_empty() || observed.running().next().is_none() {
        return String::new();
    }
    format!("; {} not running", subject(&down, "is", "are"))
}

#[cfg(test)]
mod tests {
    use super::Convergence::{Agreed, CaughtUp, Pending, Tie};
    use super::*;

    /// Returns the second at which the wait ends, if it does within the timeout.
    fn end(is_mining: bool, at: impl Fn(u64) -> (Convergence, &'static str)) -> Option<u64> {
        let mut watch = Watch { may_hide_stuck_node: is_mining, ..Watch::default() };
        (0..SETTLE_TIMEOUT.as_secs()).find(|second| {
            let (convergence, name) = at(*second);
            let round = Round {
                convergence,
                is_blocked: Condition::new(name, "", "").is_blocking(),
                is_rejecting: name == Condition::INVALID_CHAIN,
            };
            watch.is_over(Duration::from_secs(*second), round)
        })
    }

    #[test]
    fn agreement_ends_the_wait_at_once() {
        assert_eq!(end(true, |_| (Agreed, "")), Some(0));
        assert_eq!(end(false, |_| (Tie, "")), Some(0));
    }

    #[test]
    fn node_that_mines_its_own_branch_has_not_caught_up() {
        assert_eq!(end(true, |_| (CaughtUp, "")), Some(5));
        assert_eq!(end(true, |_| (CaughtUp, "wrong_clock")), None);
        let late = |second| (CaughtUp, if second < 2 { "" } else { "invalid_chain" });
        assert_eq!(end(true, late), Some(7));
    }

    #[test]
    fn condition_that_ends_or_may_end_does_not_cut_the_wait_short() {
        for (name, until) in [("invalid_chain", 3), ("undelivered_chain", 20), ("behind", 20)] {
            let at = |second| match second {
                25.. => (Agreed, ""),
                _ => (Pending, if second < until { name } else { "" }),
            };
            assert_eq!(end(false, at), Some(25), "{name}");
        }
    }

    #[test]
    fn only_nodes_that_the_links_should_reach_are_unconnected() {
        let parts = [vec![1], vec![2, 3], vec![4], vec![5], vec![6]];
        assert_eq!(unconnected(&parts, &[vec![1, 2, 3], vec![4], vec![5, 6]]), [1, 6]);
    }
}
