//! Discovers our public address from the addresses that peers observe via identify.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use libp2p::Multiaddr;

use super::address_book::NetGroup;
use super::multiaddr::{ip_of, is_dialable};

/// Distinct netgroups that must report an address, so that one attacker cannot set it.
const MIN_WITNESSES: usize = 3;
/// Maximum unconfirmed addresses; the one with the fewest reports is evicted.
const MAX_UNCONFIRMED: usize = 16;
/// Maximum confirmed addresses. A host has few, but an attacker in enough netgroups could confirm
/// any number.
const MAX_CONFIRMED: usize = 4;

/// Signals that an address has just been confirmed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Confirmed {
    /// The previously confirmed address that was evicted for it.
    pub(crate) evicted: Option<Multiaddr>,
}

/// Our addresses as reported by peers.
#[derive(Debug, Default)]
pub(crate) struct ObservedAddresses {
    /// The addresses with too few reports, each with the netgroups (IPv4 /16 or IPv6 /32) of the
    /// peers that have reported it.
    unconfirmed: BTreeMap<Multiaddr, BTreeSet<NetGroup>>,
    /// Ordered from least to most recently reported.
    confirmed: Vec<Multiaddr>,
}

impl ObservedAddresses {
    /// The confirmed addresses, most recently reported first.
    pub(crate) fn confirmed(&self) -> impl Iterator<Item = &Multiaddr> {
        self.confirmed.iter().rev()
    }

    /// Records that the peer at `witness` sees us at `address`. Returns `Some` if this confirms the
    /// address, which may evict the least recently reported one.
    pub(crate) fn record(&mut self, address: &Multiaddr, witness: IpAddr) -> Option<Confirmed> {
        let is_public = ip_of(address).is_some_and(|ip| NetGroup::of(ip) != NetGroup::Local);
        if !is_public || !is_dialable(address) {
            return None;
        }
        if let Some(index) = self.confirmed.iter().position(|confirmed| confirmed == address) {
            // Move the address to the end, as the most recently reported.
            self.confirmed[index..].rotate_left(1);
            return None;
        }

        if self.unconfirmed.len() >= MAX_UNCONFIRMED && !self.unconfirmed.contains_key(address) {
            self.evict_least_reported();
        }
        let witnesses = self.unconfirmed.entry(address.clone()).or_default();
        witnesses.insert(NetGroup::of(witness));
        if witnesses.len() < MIN_WITNESSES {
            return None;
        }

        self.unconfirmed.remove(address);
        let is_full = self.confirmed.len() >= MAX_CONFIRMED;
        let evicted = is_full.then(|| self.confirmed.remove(0));
        self.confirmed.push(address.clone());
        Some(Confirmed { evicted })
    }

    fn evict_least_reported(&mut self) {
        let least_reported = self
            .unconfirmed
            .iter()
            .min_by_key(|(_, witnesses)| witnesses.len())
            .map(|(address, _)| address.clone());
        if let Some(address) = least_reported {
            self.unconfirmed.remove(&address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_netgroups_must_agree() {
        let mut observed = ObservedAddresses::default();
        let ours: Multiaddr = "/ip4/40.1.1.1/tcp/7667".parse().unwrap();
        let mut note = |witness: &str| observed.record(&ours, witness.parse().unwrap()).is_some();
        assert!(!note("9.9.1.1") && !note("9.9.2.2") && !note("9.9.3.3"));
        assert!(!note("9.8.1.1") && note("9.7.1.1"));
        assert!(!note("9.6.1.1"), "an address is confirmed only once");
        let local: Multiaddr = "/ip4/10.0.0.1/tcp/7667".parse().unwrap();
        for i in 0..9 {
            let witness = IpAddr::from([20 + i, 1, 1, 1]);
            assert_eq!(observed.record(&local, witness), None);
        }
        assert!(observed.confirmed().eq([&ours]));
    }

    /// Attackers in three netgroups must not be able to fill memory with confirmed addresses.
    #[test]
    fn confirmed_addresses_are_bounded() {
        let mut observed = ObservedAddresses::default();
        let address = |last: u8| -> Multiaddr {
            let text = format!("/ip4/40.1.1.{last}/tcp/7667");
            text.parse().unwrap()
        };
        let mut name = |last, witnesses: &[u8]| {
            witnesses.iter().fold(None, |confirmation, group| {
                let witness = IpAddr::from([*group, 1, 1, 1]);
                observed.record(&address(last), witness).or(confirmation)
            })
        };
        for last in 0..4 {
            let confirmation = name(last, &[20, 21, 22]);
            assert_eq!(confirmation, Some(Confirmed { evicted: None }));
        }
        // An address that is reported again stays, and an evicted address can return.
        assert_eq!(name(0, &[23]), None);
        for (last, oldest) in [(4, 1), (1, 2), (5, 3)] {
            let evicted = Some(address(oldest));
            assert_eq!(name(last, &[20, 21, 22]), Some(Confirmed { evicted }));
        }
        let confirmed: Vec<_> = observed.confirmed().cloned().collect();
        assert_eq!(confirmed, [5, 1, 4, 0].map(address));
    }

    #[test]
    fn unconfirmed_addresses_are_bounded() {
        let mut observed = ObservedAddresses::default();
        for i in 0..1_000_u16 {
            let [a, b] = i.to_be_bytes();
            let address = format!("/ip4/40.{a}.{b}.1/tcp/7667").parse().unwrap();
            observed.record(&address, IpAddr::from([9, 9, 9, 9]));
        }
        assert_eq!(observed.unconfirmed.len(), MAX_UNCONFIRMED);
    }
}
