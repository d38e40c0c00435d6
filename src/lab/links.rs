//! Makes the nodes follow a layout, and checks whether they agree on a chain.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::resume_unwind;
use std::sync::Arc;
use std::thread;

use serde::Deserialize;
use serde_json::{Value, json};

use super::layout::{Layout, LinkShape, millis};
use super::model::Model;
use super::session::Session;
use super::{LabError, lock};

/// Maximum number of nodes that are called at the same time.
const PARALLEL_CALLS: usize = 16;

/// The parameters of the last successful call of each control method.
pub(super) type Applied = BTreeMap<&'static str, Value>;

/// Calls `work` for each node, several at a time, and returns the results in order.
pub(super) fn for_each<N: Send + Sync, T: Send>(
    nodes: &[Arc<N>],
    work: impl Fn(&N) -> T + Sync,
) -> Vec<T> {
    let work = &work;
    thread::scope(|scope| {
        let chunks = nodes.chunks(nodes.len().div_ceil(PARALLEL_CALLS).max(1));
        let threads: Vec<_> = chunks
            .map(|chunk| scope.spawn(move || Vec::from_iter(chunk.iter().map(|node| work(node)))))
            .collect();
        let results = threads.into_iter().map(|thread| thread.join());
        results
            .flat_map(|result| result.unwrap_or_else(|panic| resume_unwind(panic)))
            .collect()
    })
}

/// Sends each running node the controls that differ from those it has. `hash_rate` is the total of
/// all nodes. Returns the errors: a node that fails does not keep the others from following.
pub(super) fn follow(
    layout: &Layout,
    sessions: &[Arc<Session>],
    hash_rate: f64,
    seed: u64,
) -> Vec<LabError> {
    let running: BTreeMap<_, _> = sessions
        .iter()
        .map(|session| (session.number, session))
        .collect();
    let ids: BTreeSet<_> = sessions.iter().map(|session| &session.peer_id).collect();
    let mut neighbours: BTreeMap<usize, Vec<(&Session, LinkShape)>> = BTreeMap::new();
    for ((a, b), shape) in layout.open_links() {
        if let (Some(first), Some(second)) = (running.get(&a), running.get(&b)) {
            neighbours.entry(a).or_default().push((second, shape));
            neighbours.entry(b).or_default().push((first, shape));
        }
    }
    let results = for_each(sessions, |session| {
        let neighbours = neighbours.get(&session.number).into_iter().flatten();
        let shaped = neighbours
            .clone()
            .filter(|(_, shape)| *shape != LinkShape::default());
        let links: Vec<_> = shaped
            .map(|(peer, shape)| link(&peer.peer_id, *shape))
            .collect();
        // Only the higher-numbered end dials, so that a link is one connection.
        let mut allowed: Vec<_> = neighbours
            .map(|(peer, _)| {
                if peer.number < session.number {
                    &peer.address
                } else {
                    &peer.peer_id
                }
            })
            .collect();
        // An attached node keeps its peers outside the lab, unless they could bridge a partition.
        let earlier = session
            .contact
            .iter()
            .flat_map(|contact| &contact.earlier_peers);
        allowed.extend(earlier.filter(|id| layout.groups.is_empty() && !ids.contains(id)));
        let share = layout
            .shares
            .get(session.number - 1)
            .filter(|_| layout.mining);
        let rate = json!([share.map_or(0.0, |share| share * hash_rate)]);
        let controls = [
            ("setlinks", json!([links, seed])),
            ("setallowedpeers", json!([allowed])),
            ("setnetworkactive", json!([true])),
        ];
        let rate = session.payout.is_some().then_some(("sethashrate", rate));
        let mut applied = lock(&session.applied);
        for (method, params) in controls.into_iter().chain(rate) {
            if applied.get(method) != Some(&params) {
                // After a timeout it is unknown what the node has.
                applied.remove(method);
                session.call(method, params.clone())?;
                applied.insert(method, params);
            }
        }
        Ok::<_, LabError>(())
    });
    results.into_iter().filter_map(Result::err).collect()
}

fn link(peer_id: &str, shape: LinkShape) -> Value {
    let mut link = json!({ "peer": peer_id, "latency": millis(shape.latency), "jitter": millis(shape.jitter) });
    if let Some(bandwidth) = shape.bandwidth {
        link["bandwidth"] = bandwidth.into();
    }
    link
}

/// Returns true if the running nodes are connected by exactly the layout's open links.
pub(super) fn is_followed(layout: &Layout, model: &Model) -> bool {
    let running: BTreeSet<_> = model.running().map(|(number, _)| number).collect();
    let is_running = |(a, b): &(usize, usize)| running.contains(a) && running.contains(b);
    let actual = model
        .running()
        .flat_map(|(a, node)| node.peers.range(a..).map(move |b| (a, *b)));
    actual
        .filter(is_running)
        .eq(layout.open_links().map(|(edge, _)| edge).filter(is_running))
}

/// How far the nodes that can reach each other agree, from worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Convergence {
    /// Links are missing, or a node has less work than one that it can reach.
    Pending,
    /// The nodes have different tips with equal work. The next block decides.
    Tie,
    /// Each node has reached the work that the best one had at first, but new blocks are on their
    /// way. On slow links with fast blocks, the tips are never all equal.
    CaughtUp,
    /// The nodes have the same tip.
    Agreed,
}

#[derive(Deserialize)]
struct ChainInfo {
    bestblockhash: String,
    chainwork: String,
}

/// Asks the nodes for their tips, and compares those within each of `components`. While the nodes
/// mine, `goals` keeps the most work that each component had in the first call, by its first node.
pub(super) fn convergence(
    sessions: &[Arc<Session>],
    components: &[Vec<usize>],
    mut goals: Option<&mut BTreeMap<usize, String>>,
) -> Convergence {
    // Query the nodes at the same time, because a mining network changes its tip often.
    let chains = for_each(sessions, |session| {
        Some((
            session.number,
            session
                .get::<ChainInfo>("getblockchaininfo", json!([]))
                .ok()?,
        ))
    });
    let chains: BTreeMap<_, _> = chains.into_iter().flatten().collect();
    let each = components.iter().map(|component| {
        let chains: Option<Vec<_>> = component.iter().map(|node| chains.get(node)).collect();
        let Some([first, others @ ..]) = chains.as_deref() else {
            return Convergence::Pending;
        };
        // Hex numbers of one length compare as their values do.
        let works = others.iter().chain([first]).map(|chain| &chain.chainwork);
        let has_caught_up = goals.as_mut().is_some_and(|goals| {
            let most = works.clone().max().cloned().unwrap_or_default();
            let goal = &*goals.entry(component[0]).or_insert(most);
            works.clone().all(|work| work >= goal)
        });
        if others
            .iter()
            .all(|other| other.bestblockhash == first.bestblockhash)
        {
            Convergence::Agreed
        } else if others
            .iter()
            .all(|other| other.chainwork == first.chainwork)
        {
            Convergence::Tie
        } else if has_caught_up {
            Convergence::CaughtUp
        } else {
            Convergence::Pending
        }
    });
    each.min().unwrap_or(Convergence::Agreed)
}
