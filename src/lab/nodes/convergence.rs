//! Checks whether the nodes that can reach each other agree on a chain.

use std::collections::BTreeMap;
use std::sync::Arc;

use quarry_core::primitives::Work;
use quarry_rpc::results::GetBlockchainInfo;
use serde_json::json;

use super::client::NodeClient;
use super::parallel::for_each;

/// How far the nodes that can reach each other agree, from worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Convergence {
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

/// The state of each node that has responded, by its number.
pub(super) type Chains = BTreeMap<usize, GetBlockchainInfo>;

/// Queries the nodes at the same time, because a mining network changes its tip often.
pub(super) fn query(clients: &[Arc<NodeClient>]) -> Chains {
    let chains = for_each(clients, |client| {
        let chain = client.get("getblockchaininfo", json!([])).ok()?;
        Some((client.number, chain))
    });
    chains.into_iter().flatten().collect()
}

/// Compares the tips within each of `components`. While the nodes mine, `targets` keeps the most
/// work that each component had in the first call, by its first node.
pub(super) fn compare(
    chains: &Chains,
    components: &[Vec<usize>],
    mut targets: Option<&mut BTreeMap<usize, Work>>,
) -> Convergence {
    let each = components.iter().map(|component| {
        let chains: Option<Vec<_>> = component.iter().map(|node| chains.get(node)).collect();
        let Some([first, others @ ..]) = chains.as_deref() else {
            return Convergence::Pending;
        };
        let works = others.iter().chain([first]).map(|chain| &chain.chainwork);
        let has_caught_up = targets.as_mut().is_some_and(|targets| {
            let most = works.clone().max().cloned().unwrap_or_default();
            let target = &*targets.entry(component[0]).or_insert(most);
            works.clone().all(|work| work >= target)
        });
        if others.iter().all(|other| other.bestblockhash == first.bestblockhash) {
            Convergence::Agreed
        } else if others.iter().all(|other| other.chainwork == first.chainwork) {
            Convergence::Tie
        } else if has_caught_up {
            Convergence::CaughtUp
        } else {
            Convergence::Pending
        }
    });
    each.min().unwrap_or(Convergence::Agreed)
}
