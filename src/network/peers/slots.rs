//! Chooses an outbound connection to close when there are too many.

use std::hash::{BuildHasher, Hash};

use itertools::Itertools;

use crate::discovery::NetGroup;
use crate::limits::MAX_OUTBOUND;

/// Outbound slots kept free for redialing lost peers.
const SPARE: usize = 2;

/// Selects one of the `outbound` peers to disconnect, if there are more public peers than `limit`
/// plus [`SPARE`], or if the hard maximum of connections is almost reached.
///
/// A surplus arises because lost peers are redialed even without a free slot, so that partitions
/// heal. An attacker that keeps disconnecting could thus collect all slots. The peer is therefore
/// taken from the largest netgroup (IPv4 /16 or IPv6 /32). It is chosen at random and not by age,
/// because the age may correlate with the sides of a partition. LAN peers are chosen only near the
/// hard maximum.
pub(crate) fn select_surplus<P: Copy + Hash>(
    limit: usize,
    salt: &impl BuildHasher,
    outbound: &[(P, NetGroup)],
) -> Option<P> {
    let group_sizes = outbound.iter().counts_by(|(_, group)| *group);
    let local_peers = group_sizes.get(&NetGroup::Local).copied().unwrap_or(0);
    let has_public_surplus = outbound.len() - local_peers > limit + SPARE;
    let lacks_spare_slots =
        outbound.len() > limit && outbound.len() + SPARE > MAX_OUTBOUND as usize;
    if !has_public_surplus && !lacks_spare_slots {
        return None;
    }
    outbound
        .iter()
        .filter(|(_, group)| lacks_spare_slots || *group != NetGroup::Local)
        .max_by_key(|(peer, group)| (group_sizes.get(group).copied(), salt.hash_one(peer)))
        .map(|(peer, _)| *peer)
}

#[cfg(test)]
mod tests {
    use std::hash::RandomState;

    use super::*;
    use crate::limits::OUTBOUND_TARGET;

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
        let mut outbound: Vec<_> = (0..MAX_OUTBOUND).map(|peer| (peer, NetGroup::Local)).collect();
        for _ in 0..SPARE {
            let peer =
                select_surplus(OUTBOUND_TARGET, &salt, &outbound).expect("there is a surplus");
            outbound.retain(|(other, _)| *other != peer);
        }
        assert_eq!(outbound.len(), limit);
        assert_eq!(select_surplus(OUTBOUND_TARGET, &salt, &outbound), None);
    }
}
