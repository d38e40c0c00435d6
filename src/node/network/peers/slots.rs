//! Inbound and outbound connection slots. An attacker cannot choose our outbound peers, so they
//! make up at least a quarter of all connections.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};

use crate::network::discovery::NetGroup;
use crate::network::limits::{MAX_INBOUND, MAX_OUTBOUND, OUTBOUND_TARGET};

/// Maximum inbound connections per outbound connection.
const SHARE: usize = 3;
/// Maximum outbound connections above [`OUTBOUND_TARGET`], for any reason.
const MAX_EXTRA: usize = MAX_OUTBOUND as usize - OUTBOUND_TARGET;
/// Outbound slots kept free for redialing lost peers.
const SPARE: usize = 2;

/// The connection limits that follow from the current peer counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Slots {
    /// Current inbound limit. It assumes at least [`OUTBOUND_TARGET`] outbound peers, because the
    /// first node of a network has none and must still accept connections.
    pub(crate) inbound: u32,
    /// Extra outbound connections wanted in order to raise the inbound limit.
    pub(crate) extra: usize,
}

impl Slots {
    pub(crate) fn new(inbound: usize, outbound: usize) -> Self {
        let share = SHARE * outbound.max(OUTBOUND_TARGET);
        Self {
            inbound: u32::try_from(share).map_or(MAX_INBOUND, |share| share.min(MAX_INBOUND)),
            extra: (inbound + 1)
                .div_ceil(SHARE)
                .saturating_sub(OUTBOUND_TARGET)
                .min(MAX_EXTRA - SPARE),
        }
    }

    /// Total extra outbound connections: [`Self::extra`] plus `stale` for a stale tip. They add up
    /// so that a stale tip brings a new peer even when extra slots are already in use.
    pub(crate) fn extra_with(self, stale: usize) -> usize {
        (self.extra + stale).min(MAX_EXTRA)
    }
}

/// Selects an outbound connection to close when there are more than `enough` plus [`SPARE`].
///
/// Lost peers are redialed without a free slot so that partitions heal, which would let an attacker
/// that keeps disconnecting collect all slots. The surplus is taken from the largest netgroup, at
/// random, because connection age may correlate with the sides of a partition. LAN peers are kept
/// while there are free slots to dial others.
pub(crate) fn select_surplus<P: Copy + Hash>(
    enough: usize,
    salt: &impl BuildHasher,
    outbound: &[(P, NetGroup)],
) -> Option<P> {
    let mut sizes: HashMap<NetGroup, usize> = HashMap::new();
    for (_, group) in outbound {
        *sizes.entry(*group).or_default() += 1;
    }
    let local = sizes.get(&NetGroup::Local).copied().unwrap_or(0);
    let is_crowded = outbound.len() > enough && outbound.len() + SPARE > MAX_OUTBOUND as usize;
    if outbound.len() - local <= enough + SPARE && !is_crowded {
        return None;
    }
    let may_go = |(_, group): &&(P, NetGroup)| is_crowded || *group != NetGroup::Local;
    let rank = |(peer, group): &&(P, NetGroup)| (sizes.get(group).copied(), salt.hash_one(peer));
    let most = outbound.iter().filter(may_go).max_by_key(rank);
    most.map(|(peer, _)| *peer)
}

#[cfg(test)]
mod tests {
    use std::hash::RandomState;

    use super::*;

    /// P15: starting from no inbound peers, fill inbound slots and add outbound peers as requested.
    ///
    /// Covers scenario P15.
    #[test]
    fn at_least_a_quarter_of_connections_are_outbound() {
        let (mut inbound, mut outbound) = (0, OUTBOUND_TARGET);
        for _ in 0..100 {
            let slots = Slots::new(inbound, outbound);
            if inbound < slots.inbound as usize {
                inbound += 1;
            }
            assert!(outbound * 4 >= inbound + outbound, "{inbound} {outbound}");
            outbound = outbound.max(OUTBOUND_TARGET + slots.extra);
        }
        assert_eq!(inbound, MAX_INBOUND as usize, "all inbound slots are used");
        assert!(outbound < MAX_OUTBOUND as usize);
        // A node with few outbound peers gets the inbound limit for eight.
        assert_eq!(Slots::new(24, 3).inbound, 24);
        assert_eq!(
            Slots::new(24, 8),
            Slots {
                inbound: 24,
                extra: 1
            }
        );
        assert_eq!(Slots::new(2, 2).extra, 0);
    }

    /// P15: outbound connections above the target must eventually be closed.
    ///
    /// Covers scenario P15.
    #[test]
    fn surplus_outbound_peers_are_evicted_from_the_largest_netgroup() {
        let salt = RandomState::new();
        let groups = [1, 2, 3, 3, 4, 5, 6, 7, 8, 3, 9, 10];
        let mut outbound: Vec<_> = (0..).zip(groups.map(NetGroup::V4)).collect();
        let mut gone = Vec::new();
        while let Some(peer) = select_surplus(OUTBOUND_TARGET, &salt, &outbound) {
            outbound.retain(|(other, _)| *other != peer);
            gone.push(peer);
        }
        assert_eq!(outbound.len(), OUTBOUND_TARGET + SPARE);
        assert!(gone.iter().all(|peer| [2, 3, 9].contains(peer)), "{gone:?}");
        assert_eq!(select_surplus(OUTBOUND_TARGET, &salt, &outbound), None);
    }

    /// P18: if LAN peers held all slots, the other side of a partition could not be dialed.
    ///
    /// Covers scenario P18.
    #[test]
    fn lan_peers_leave_outbound_slots_free() {
        let salt = RandomState::new();
        let limit = MAX_OUTBOUND as usize - SPARE;
        let mut outbound: Vec<_> = (0..MAX_OUTBOUND)
            .map(|peer| (peer, NetGroup::Local))
            .collect();
        for _ in 0..SPARE {
            let peer =
                select_surplus(OUTBOUND_TARGET, &salt, &outbound).expect("there is a surplus");
            outbound.retain(|(other, _)| *other != peer);
        }
        assert_eq!(outbound.len(), limit);
        assert_eq!(select_surplus(OUTBOUND_TARGET, &salt, &outbound), None);
    }

    /// P15: a stale tip must add a connection even when full inbound slots already require extras.
    ///
    /// Covers scenario P15.
    #[test]
    fn stale_tip_adds_to_extra_outbound_slots() {
        assert_eq!(Slots::new(2, 8).extra_with(0), 0);
        assert_eq!(Slots::new(2, 8).extra_with(1), 1);
        assert_eq!(Slots::new(24, 8).extra_with(1), 2);
        let full = Slots::new(40, 14);
        assert_eq!(full.extra_with(1), full.extra + 1);
        assert_eq!(OUTBOUND_TARGET + full.extra_with(4), MAX_OUTBOUND as usize);
    }
}
