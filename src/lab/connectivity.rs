//! Derives the connectivity of a lab from the status of its nodes.

use std::collections::HashSet;

use super::status::Status;

/// Returns the connected components of the peer graph, each as a sorted list of node numbers.
pub(crate) fn partitions(nodes: &[(u64, &Status)]) -> Vec<Vec<u64>> {
    let mut partitions: Vec<Vec<(u64, &Status)>> = Vec::new();
    for (number, status) in nodes.iter().copied() {
        let is_linked = |(_, other): &(u64, &Status)| {
            status.peers.contains(&other.id) || other.peers.contains(&status.id)
        };
        let (linked, others): (Vec<_>, Vec<_>) = partitions
            .into_iter()
            .partition(|partition| partition.iter().any(is_linked));
        partitions = others;
        partitions.push(
            linked
                .into_iter()
                .flatten()
                .chain([(number, status)])
                .collect(),
        );
    }
    let numbers = partitions.iter().map(|partition| {
        let mut numbers: Vec<_> = partition.iter().map(|(number, _)| *number).collect();
        numbers.sort_unstable();
        numbers
    });
    let mut numbers: Vec<_> = numbers.collect();
    numbers.sort_unstable();
    numbers
}

/// Returns the number of distinct chain tips.
pub(crate) fn count_tips(nodes: &[(u64, &Status)]) -> usize {
    let tips: HashSet<_> = nodes.iter().map(|(_, status)| &status.tip).collect();
    tips.len()
}

/// Returns true if the nodes are connected and have the same tip. Equal tips are not enough: if no
/// block was mined during a partition, they are equal before the nodes reconnect.
pub(super) fn has_converged(nodes: &[(u64, &Status)]) -> bool {
    partitions(nodes).len() <= 1 && count_tips(nodes) <= 1
}

#[cfg(test)]
mod tests {
    use super::*;

    // `quarry network heal` must not return before the nodes have reconnected.
    #[test]
    fn convergence_requires_one_tip_and_connectivity() {
        let node = |id: &str, peer: &str, tip: &str| Status {
            id: id.to_owned(),
            peers: vec![peer.to_owned()],
            tip: tip.to_owned(),
            ..Status::default()
        };
        let first = node("a", "b", "1");
        for (other, expected) in [
            (node("b", "a", "1"), true),
            (node("b", "a", "2"), false),
            (node("c", "d", "1"), false),
        ] {
            assert_eq!(
                has_converged(&[(1, &first), (2, &other)]),
                expected,
                "{other:?}"
            );
        }
    }
}
