//! Inbound peer eviction, after Bitcoin Core's `node/eviction.cpp`.
//!
//! Connections are cheap, so without eviction an attacker could hold all inbound slots forever.
//! Peers are protected by properties that are hard to fake: a randomly favoured netgroup, low
//! latency, first relay of transactions or blocks, and connection age. Of the rest, the youngest in
//! the netgroup with the most connections is evicted.

use std::{cmp::Reverse, collections::HashMap, hash::BuildHasher};

use super::addresses::Group;

/// Peers protected per criterion. The four criteria leave a third of the minimum 24 slots.
const KEPT: usize = 4;

/// An inbound peer that may be evicted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::network) struct Caller<P> {
    pub(in crate::network) peer: P,
    pub(in crate::network) group: Group,
    pub(in crate::network) since: u64,
    /// Minimum ping time.
    pub(in crate::network) latency: Option<u64>,
    /// When the peer was last the first to relay a block.
    pub(in crate::network) block: Option<u64>,
    /// When the peer was last the first to relay transactions.
    pub(in crate::network) payments: Option<u64>,
}

/// Selects the peer to evict, or `None` if all are protected. `salt` must be secret and constant
/// while the node runs.
pub(in crate::network) fn evict<P: Copy>(
    chance: &impl BuildHasher,
    callers: Vec<Caller<P>>,
) -> Option<P> {
    let mut sizes: HashMap<Group, usize> = HashMap::new();
    for caller in &callers {
        *sizes.entry(caller.group).or_default() += 1;
    }
    let mut left = callers;
    keep(&mut left, KEPT, |caller| {
        Some(chance.hash_one(caller.group))
    });
    keep(&mut left, KEPT, |caller| caller.latency);
    keep(&mut left, KEPT, |caller| caller.payments.map(Reverse));
    keep(&mut left, KEPT, |caller| caller.block.map(Reverse));
    let half = left.len() / 2;
    keep(&mut left, half, |caller| Some(caller.since));
    let last = left
        .iter()
        .max_by_key(|caller| (sizes.get(&caller.group).copied(), caller.since));
    last.map(|caller| caller.peer)
}

/// Removes from the candidates the `count` lowest-ranked peers that have a rank.
fn keep<P, K: Ord>(
    left: &mut Vec<Caller<P>>,
    count: usize,
    rank: impl Fn(&Caller<P>) -> Option<K>,
) {
    left.sort_by_key(|caller| {
        let rank = rank(caller);
        (rank.is_none(), rank)
    });
    let ranked = left.iter().take_while(|caller| rank(caller).is_some());
    let count = ranked.count().min(count);
    left.drain(..count);
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasherDefault, DefaultHasher};

    use super::*;

    /// A deterministic salt.
    type Fixed = BuildHasherDefault<DefaultHasher>;

    fn caller(peer: u16, group: u16, since: u64) -> Caller<u16> {
        Caller {
            peer,
            group: Group::V4(group),
            since,
            latency: None,
            block: None,
            payments: None,
        }
    }

    /// P8: attackers in four netgroups hold all slots, have the lowest latency and always relay
    /// transactions. Honest peers relay blocks. Both kinds keep connecting alternately.
    #[test]
    fn p08_honest_peers_regain_slots_from_few_netgroups() {
        let chance = Fixed::default();
        for places in [24, 40_u16] {
            let mut callers: Vec<_> = (0..places)
                .map(|peer| caller(peer, peer % 4, u64::from(peer)))
                .collect();
            for time in places..places + 400 {
                let now = u64::from(time);
                for old in &mut callers {
                    let Group::V4(group) = old.group else {
                        continue;
                    };
                    let is_honest = group >= 4;
                    old.latency = Some(if is_honest { 30 } else { 5 } + u64::from(old.peer % 7));
                    if !is_honest {
                        old.payments = Some(now);
                    } else if (old.peer + time) % 3 == 0 {
                        old.block = Some(now);
                    }
                }
                let is_honest = time % 2 == 0;
                let group = if is_honest { time } else { time / 2 % 4 };
                let gone = evict(&chance, callers.clone()).expect("a peer is evicted");
                callers.retain(|old| old.peer != gone);
                callers.push(caller(time, group, now));
            }
            let honest = callers.iter().filter(|one| one.group >= Group::V4(4));
            let honest = honest.count();
            assert!(honest * 4 >= usize::from(places), "{honest} of {places}");
        }
    }

    #[test]
    fn each_criterion_protects_and_largest_netgroup_is_evicted() {
        let chance = Fixed::default();
        let alone = vec![caller(1, 1, 1)];
        assert_eq!(evict(&chance, alone), None);
        // Ten old peers in one netgroup, one peer in another, then one more in the first.
        let mut callers: Vec<_> = (0..10)
            .map(|peer| caller(peer, 1, u64::from(peer)))
            .collect();
        callers.push(caller(10, 2, 10));
        callers.push(caller(11, 1, 11));
        let gone = evict(&chance, callers.clone()).expect("not all peers are protected");
        assert!(gone != 10, "the small netgroup is not chosen");
        for virtue in 0..3 {
            let mut better = callers.clone();
            let of_it = better.iter_mut().find(|one| one.peer == gone);
            let of_it = of_it.expect("the evicted peer is a candidate");
            match virtue {
                0 => of_it.latency = Some(1),
                1 => of_it.block = Some(1),
                _ => of_it.payments = Some(1),
            }
            assert_ne!(evict(&chance, better), Some(gone));
        }
    }
}
