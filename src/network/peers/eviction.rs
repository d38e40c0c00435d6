//! Shares the inbound slots of a full node among netgroups, subnets and addresses.
//!
//! Connections are cheap, so without eviction one attacker could hold all slots forever. Bitcoin
//! Core evicts a peer for every new one, but the peers of a hub have nowhere else to go, and would
//! evict each other in a circle. Here, each eviction makes the shares more equal, so evictions end.

use std::cmp::Reverse;
use std::net::IpAddr;
use std::time::Duration;

use itertools::Itertools;

use super::ip_prefix::{HOST, NETGROUP, SUBNET, prefix};
use crate::discovery::is_local;

/// The slots by which a range must exceed the new peer's range to give one up. With a lead of only
/// one, the eviction would merely reverse the lead.
const MIN_LEAD: usize = 2;

/// An inbound peer that may be evicted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EvictionCandidate<P> {
    pub(crate) peer: P,
    pub(crate) ip: IpAddr,
    /// When the peer connected.
    pub(crate) since: Duration,
    /// When the peer was last the first to relay a block.
    pub(crate) block_at: Option<Duration>,
    /// When the peer was last the first to relay transactions.
    pub(crate) transactions_at: Option<Duration>,
}

/// Selects the peer that gives its slot to a new peer at `ip`, or `None` to reject the new peer.
///
/// A peer on the LAN always gets a slot. Any other peer gets one if some netgroup has at least two
/// slots more than its own netgroup. Otherwise the subnets of its netgroup are compared in the same
/// way, and then the hosts of its subnet.
pub(crate) fn select_inbound_to_evict<P: Copy>(
    ip: IpAddr,
    mut candidates: Vec<EvictionCandidate<P>>,
) -> Option<P> {
    // Narrow the candidates down, from wide ranges to small ones. Until the new peer has earned a
    // slot, follow its own range. From then on, follow the range with the most slots.
    let mut gets_slot = is_local(ip);
    for lengths in [NETGROUP, SUBNET, HOST] {
        let slots_by_range = candidates.iter().counts_by(|candidate| prefix(candidate.ip, lengths));
        let (&largest_range, &most_slots) =
            slots_by_range.iter().max_by_key(|(_, slots)| **slots)?;
        let new_peer_range = prefix(ip, lengths);
        let new_peer_slots = slots_by_range.get(&new_peer_range).copied().unwrap_or(0);
        gets_slot |= most_slots >= new_peer_slots + MIN_LEAD;

        let range = if gets_slot { largest_range } else { new_peer_range };
        candidates.retain(|candidate| prefix(candidate.ip, lengths) == range);
    }
    if !gets_slot {
        return None;
    }
    // Evict the peer that has gone longest without relaying a new block, then without relaying new
    // transactions, and then the one that connected last.
    let least_useful = candidates.iter().min_by_key(|candidate| {
        (candidate.block_at, candidate.transactions_at, Reverse(candidate.since))
    })?;
    Some(least_useful.peer)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::ms;

    fn candidate(peer: usize, ip: IpAddr) -> EvictionCandidate<usize> {
        EvictionCandidate {
            peer,
            ip,
            since: ms(peer as u64),
            block_at: None,
            transactions_at: None,
        }
    }

    fn candidates(ips: &[&str]) -> Vec<EvictionCandidate<usize>> {
        let numbered = ips.iter().enumerate();
        numbered.map(|(peer, ip)| candidate(peer, ip.parse().unwrap())).collect()
    }

    fn evicted(new_ip: &str, ips: &[&str]) -> Option<usize> {
        select_inbound_to_evict(new_ip.parse().unwrap(), candidates(ips))
    }

    /// P8: attackers in four netgroups hold all slots, and are always the first to relay. Both
    /// they and honest peers keep connecting alternately.
    ///
    /// Covers scenario P8.
    #[test]
    fn honest_peers_regain_slots_from_few_netgroups() {
        let attacker = |peer: usize| IpAddr::from([9, peer as u8 / 2 % 4, peer as u8, 1]);
        for slots in [24, 40, 112] {
            let mut held: Vec<_> = (0..slots).map(|it| candidate(it, attacker(it))).collect();
            let is_attacker = |it: &EvictionCandidate<usize>| it.ip < IpAddr::from([10, 0, 0, 0]);
            for peer in slots..slots + 400 {
                for old in held.iter_mut().filter(|it| is_attacker(it)) {
                    old.block_at = Some(ms(peer as u64));
                }
                let honest = IpAddr::from([20, (peer / 2) as u8, 0, 1]);
                let ip = if peer % 2 == 0 { honest } else { attacker(peer) };
                if let Some(gone) = select_inbound_to_evict(ip, held.clone()) {
                    held.retain(|old| old.peer != gone);
                    held.push(candidate(peer, ip));
                }
            }
            assert_eq!(held.iter().filter(|it| is_attacker(it)).count(), 4);
        }
    }

    /// Covers scenario P8.
    #[test]
    fn one_address_or_subnet_keeps_nobody_else_out() {
        let host = ["9.9.9.9"; 3];
        for other in ["9.9.9.8", "9.9.8.9", "9.8.9.9", "2001:db8::1", "192.168.0.2"] {
            assert_eq!(evicted(other, &host), Some(2), "{other}");
        }
        assert_eq!(evicted("9.9.9.9", &host), None);
        assert_eq!(evicted("::ffff:9.9.9.9", &host), None);
        let subnet = ["9.9.9.1", "9.9.9.2", "9.9.9.3"];
        assert!(evicted("9.9.8.1", &subnet).is_some());
        assert_eq!(evicted("9.9.9.4", &subnet), None);
        let one_host = ["2001:db8::1", "2001:db8::2"];
        assert_eq!(evicted("2001:db8::3", &one_host), None);
        assert_eq!(evicted("2001:db8:0:1::1", &one_host), Some(1));
    }

    #[test]
    fn homes_keep_their_slots_except_against_the_lan() {
        let homes = ["9.1.0.1", "9.2.0.1", "9.3.0.1"];
        assert_eq!(evicted("9.4.0.1", &homes), None);
        assert!(evicted("192.168.0.2", &homes).is_some());
        assert_eq!(evicted("192.168.0.2", &[]), None);
    }

    #[test]
    fn least_useful_peer_of_the_most_crowded_address_is_evicted() {
        let mut held = candidates(&["9.9.9.9", "9.9.9.9", "9.9.9.9", "9.9.9.1", "9.9.1.1"]);
        let new_ip = IpAddr::from([8, 8, 8, 8]);
        assert_eq!(select_inbound_to_evict(new_ip, held.clone()), Some(2));
        held[2].block_at = Some(ms(1));
        assert_eq!(select_inbound_to_evict(new_ip, held.clone()), Some(1));
        held[1].transactions_at = Some(ms(2));
        assert_eq!(select_inbound_to_evict(new_ip, held), Some(0));
    }

    proptest! {
        #[test]
        fn evictions_end_although_every_peer_keeps_returning(
            ips in prop::collection::vec([9..10_u8, 0..3, 0..3, 0..3], 9..40)
        ) {
            let numbered = ips.into_iter().enumerate();
            let mut held: Vec<_> = numbered.map(|(at, ip)| candidate(at, ip.into())).collect();
            let mut outside = held.split_off(8);
            let mut round = || {
                let mut evictions = 0;
                for waiting in &mut outside {
                    if let Some(gone) = select_inbound_to_evict(waiting.ip, held.clone()) {
                        let slot = held.iter_mut().find(|it| it.peer == gone).unwrap();
                        std::mem::swap(slot, waiting);
                        evictions += 1;
                    }
                }
                evictions
            };
            prop_assert!((0..8).any(|_| round() == 0));
        }
    }
}
