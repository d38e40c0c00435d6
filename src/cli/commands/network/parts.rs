//! Whether nodes are one network, by what each says about itself.

use std::collections::HashSet;

use super::watch::Seen;

/// The numbers of the nodes, those together that are connected, be it through others.
pub(super) fn parts(nodes: &[(u64, &Seen)]) -> Vec<Vec<u64>> {
    let mut parts: Vec<Vec<(u64, &Seen)>> = Vec::new();
    for (number, seen) in nodes.iter().copied() {
        let is_linked = |(_, other): &(u64, &Seen)| {
            seen.peers.contains(&other.id) || other.peers.contains(&seen.id)
        };
        let (linked, others): (Vec<_>, Vec<_>) = parts
            .into_iter()
            .partition(|part| part.iter().any(is_linked));
        parts = others;
        parts.push(
            linked
                .into_iter()
                .flatten()
                .chain([(number, seen)])
                .collect(),
        );
    }
    let numbers = parts.iter().map(|part| {
        let mut numbers: Vec<_> = part.iter().map(|(number, _)| *number).collect();
        numbers.sort_unstable();
        numbers
    });
    let mut numbers: Vec<_> = numbers.collect();
    numbers.sort_unstable();
    numbers
}

/// How many tips the nodes have.
pub(super) fn count_tips(nodes: &[(u64, &Seen)]) -> usize {
    let tips: HashSet<_> = nodes.iter().map(|(_, seen)| &seen.tip).collect();
    tips.len()
}

/// Whether the nodes are connected and have one tip. A tip alone says little: without a new block since a cut it is one before
/// they hear of each other.
pub(super) fn are_one(nodes: &[(u64, &Seen)]) -> bool {
    parts(nodes).len() <= 1 && count_tips(nodes) <= 1
}

#[cfg(test)]
mod tests {
    use super::*;

    // `quarry network heal` was once done some seconds before the nodes had heard of each other.
    #[test]
    fn convergence_requires_one_tip_and_connectivity() {
        let node = |id: &str, peer: &str, tip: &str| Seen {
            id: id.to_owned(),
            peers: vec![peer.to_owned()],
            tip: tip.to_owned(),
            ..Seen::default()
        };
        let first = node("a", "b", "1");
        for (other, expected) in [
            (node("b", "a", "1"), true),
            (node("b", "a", "2"), false),
            (node("c", "d", "1"), false),
        ] {
            assert_eq!(are_one(&[(1, &first), (2, &other)]), expected, "{other:?}");
        }
    }
}
