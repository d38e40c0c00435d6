//! Checks whether the nodes that can reach each other agree on a chain.

use std::collections::BTreeMap;
use std::sync::Arc;

use quarry_core::primitives::Work;
use quarry_rpc::requests;
use quarry_rpc::results::GetBlockchainInfo;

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

/// Returns the chain state of each node that responds. The nodes are queried at the same time,
/// because a mining network changes its tip often.
pub(super) fn query(clients: &[Arc<NodeClient>]) -> Chains {
    let chains = for_each(clients, |client| {
        let chain = client.get(&requests::getblockchaininfo()).ok()?;
        Some((client.number, chain))
    });
    chains.into_iter().flatten().collect()
}

/// Compares the tips within each of `components`, the sets of nodes that can reach each other, and
/// returns the worst result.
///
/// While the nodes mine, their tips may never be equal. The caller then passes the same `targets`
/// to each call. It records the most work that each component had in the first call, under the
/// number of the component's first node. A component whose nodes all have that work has caught up.
pub(super) fn compare(
    chains: &Chains,
    components: &[Vec<usize>],
    mut targets: Option<&mut BTreeMap<usize, Work>>,
) -> Convergence {
    components
        .iter()
        .map(|component| compare_component(chains, component, targets.as_deref_mut()))
        .min()
        .unwrap_or(Convergence::Agreed)
}

/// Compares the tips of one component. The result is `Pending` if a node has not responded.
fn compare_component(
    chains: &Chains,
    component: &[usize],
    targets: Option<&mut BTreeMap<usize, Work>>,
) -> Convergence {
    let responses: Option<Vec<_>> = component.iter().map(|node| chains.get(node)).collect();
    let Some(chains @ [first, others @ ..]) = responses.as_deref() else {
        return Convergence::Pending;
    };

    let mut has_caught_up = false;
    if let Some(targets) = targets {
        let most_work = chains.iter().map(|chain| chain.chainwork).max().unwrap_or_default();
        let target = *targets.entry(component[0]).or_insert(most_work);
        has_caught_up = chains.iter().all(|chain| chain.chainwork >= target);
    }

    if others.iter().all(|other| other.bestblockhash == first.bestblockhash) {
        Convergence::Agreed
    } else if others.iter().all(|other| other.chainwork == first.chainwork) {
        Convergence::Tie
    } else if has_caught_up {
        Convergence::CaughtUp
    } else {
        Convergence::Pending
    }
}
