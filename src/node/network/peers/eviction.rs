//! Inbound peer eviction, after Bitcoin Core's `node/eviction.cpp`.
//!
//! Connections are cheap, so without eviction an attacker could hold all inbound slots forever.
//! Peers are protected by properties that are hard to fake: a randomly favoured netgroup, low
//! latency, first relay of transactions or blocks, and connection age. Of the rest, the youngest in
//! the netgroup with the most connections is evicted.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::BuildHasher;
use std::time::Duration;

use crate::network::discovery::NetGroup;

/// Peers protected per criterion. The four criteria leave a third of the minimum 24 slots.
const PROTECTED: usize = 4;

/// An inbound peer that may be evicted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EvictionCandidate<P> {
    pub(crate) peer: P,
    pub(crate) group: NetGroup,
    pub(crate) since: Duration,
    /// Minimum ping time.
    pub(crate) latency: Option<Duration>,
    /// When the peer was last the first to relay a block.
    pub(crate) block: Option<Duration>,
    /// When the peer was last the first to relay transactions.
    pub(crate) transactions: Option<Duration>,
}

/// Selects the peer to evict, or `None` if all are protected. `salt` must be secret and constant
/// while the node runs.
pub(crate) fn evict<P: Copy>(
    salt: &impl BuildHasher,
    candidates: Vec<EvictionCandidate<P>>,
) -> Option<P> {
    let mut sizes: HashMap<NetGroup, usize> = HashMap::new();
    for candidate in &candidates {
        *sizes.entry(candidate.group).or_default() += 1;
    }
    let mut left = candidates;
    protect(&mut left, PROTECTED, |candidate| {
        Some(salt.hash_one(candidate.group))
    });
    protect(&mut left, PROTECTED, |candidate| candidate.latency);
    protect(&mut left, PROTECTED, |candidate| {
        candidate.transactions.map(Reverse)
    });
    protect(&mut left, PROTECTED, |candidate| {
        candidate.block.map(Reverse)
    });
    let half = left.len() / 2;
    protect(&mut left, half, |candidate| Some(candidate.since));
    let last = left
        .iter()
        .max_by_key(|candidate| (sizes.get(&candidate.group).copied(), candidate.since));
    last.map(|candidate| candidate.peer)
}

/// Removes from the candidates the `count` lowest-ranked peers that have a rank.
fn protect<P, K: Ord>(
    left: &mut Vec<EvictionCandidate<P>>,
    count: usize,
    rank: impl Fn(&EvictionCandidate<P>) -> Option<K>,
) {
    left.sort_by_key(|candidate| {
        let rank = rank(candidate);
        (rank.is_none(), rank)
    });
    let ranked = left
        .iter()
        .take_while(|candidate| rank(candidate).is_some());
    let count = ranked.count().min(count);
    left.drain(..count);
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasherDefault, DefaultHasher};

    use super::*;
    use crate::network::testing::ms;

    /// A deterministic salt.
    type Fixed = BuildHasherDefault<DefaultHasher>;

    fn candidate(peer: u16, group: u16, since: u64) -> EvictionCandidate<u16> {
        EvictionCandidate {
            peer,
            group: NetGroup::V4(group),
            since: ms(since),
            latency: None,
            block: None,
            transactions: None,
        }
    }

    /// P8: attackers in four netgroups hold all slots, have the lowest latency and always relay
    /// transactions. Honest peers relay blocks. Both kinds keep connecting alternately.
    ///
    /// Covers scenario P8.
    #[test]
    fn honest_peers_regain_slots_from_few_netgroups() {
        let salt = Fixed::default();
        for slots in [24, 40_u16] {
            let mut candidates: Vec<_> = (0..slots)
                .map(|peer| candidate(peer, peer % 4, u64::from(peer)))
                .collect();
            for time in slots..slots + 400 {
                let now = u64::from(time);
                for old in &mut candidates {
                    let NetGroup::V4(group) = old.group else {
                        continue;
                    };
                    let is_honest = group >= 4;
                    old.latency =
                        Some(ms(if is_honest { 30 } else { 5 } + u64::from(old.peer % 7)));
                    if !is_honest {
                        old.transactions = Some(ms(now));
                    } else if (old.peer + time) % 3 == 0 {
                        old.block = Some(ms(now));
                    }
                }
                let is_honest = time % 2 == 0;
                let group = if is_honest { time } else { time / 2 % 4 };
                let evicted = evict(&salt, candidates.clone()).expect("a peer is evicted");
                candidates.retain(|old| old.peer != evicted);
                candidates.push(candidate(time, group, now));
            }
            let honest = candidates.iter().filter(|one| one.group >= NetGroup::V4(4));
            let honest = honest.count();
            assert!(honest * 4 >= usize::from(slots), "{honest} of {slots}");
        }
    }

    #[test]
    fn each_criterion_protects_and_largest_netgroup_is_evicted() {
        let salt = Fixed::default();
        let alone = vec![candidate(1, 1, 1)];
        assert_eq!(evict(&salt, alone), None);
        // Ten old peers in one netgroup, one peer in another, then one more in the first.
        let mut candidates: Vec<_> = (0..10)
            .map(|peer| candidate(peer, 1, u64::from(peer)))
            .collect();
        candidates.push(candidate(10, 2, 10));
        candidates.push(candidate(11, 1, 11));
        let evicted = evict(&salt, candidates.clone()).expect("not all peers are protected");
        assert!(evicted != 10, "the small netgroup is not chosen");
        for criterion in 0..3 {
            let mut better = candidates.clone();
            let of_it = better.iter_mut().find(|one| one.peer == evicted);
            let of_it = of_it.expect("the evicted peer is a candidate");
            match criterion {
                0 => of_it.latency = Some(ms(1)),
                1 => of_it.block = Some(ms(1)),
                _ => of_it.transactions = Some(ms(1)),
            }
            assert_ne!(evict(&salt, better), Some(evicted));
        }
    }
}
