//! The ban list, by peer ID or subnet.
//!
//! Bans are manual or for misbehavior (1 h, 12 h, then 24 h). The caller supplies the time, and the
//! peers file stores the list.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::{IpNet, ipv4_mask_to_prefix};
use libp2p::PeerId;
use quarry_core::util::input::excerpt;
use serde::{Deserialize, Serialize};

use super::ip_prefix::{HOST, prefix};
use crate::error::AddressError;

/// Maximum bans; the earliest to expire is evicted.
pub(super) const MAX_BANS: usize = 1_000;
/// Upper bound on the length of a peer ID string, in bytes.
const MAX_PEER_ID_LEN: usize = 128;
/// Length in bits of the prefix `::ffff:0:0/96`, which precedes an IPv4-mapped address.
const MAPPED_PREFIX_LEN: u8 = 96;

const SECONDS_PER_HOUR: u64 = 3_600;

/// An IP subnet in CIDR notation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Subnet {
    /// All host bits are zero.
    net: IpNet,
}

impl Subnet {
    /// The subnet of a single address. IPv4-mapped IPv6 addresses are converted to IPv4.
    pub(crate) fn host(ip: IpAddr) -> Self {
        let net = ip.to_canonical().into();
        Self { net }
    }

    /// The smallest range that one host controls: the IPv4 address itself, or its IPv6 /64.
    pub(crate) fn of_owner(ip: IpAddr) -> Self {
        Self { net: prefix(ip, HOST) }
    }

    /// Whether `ip` is in this subnet.
    pub fn contains(&self, ip: IpAddr) -> bool {
        self.net.contains(&ip.to_canonical())
    }
}

impl Display for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.net)
    }
}

impl FromStr for Subnet {
    type Err = AddressError;

    /// Parses `10.0.0.7`, `10.0.0.0/8`, `10.0.0.0/255.0.0.0`, or an IPv6 address or prefix.
    fn from_str(text: &str) -> Result<Self, AddressError> {
        let invalid = || AddressError {
            input: excerpt(text),
            reason: "expected a peer ID, an IP such as 10.0.0.7, or a subnet such as 10.0.0.0/8"
                .into(),
        };
        let Some((address, mask)) = text.split_once('/') else {
            return text.parse().map(Self::host).map_err(|_| invalid());
        };
        let written_ip: IpAddr = address.parse().map_err(|_| invalid())?;
        let ip = written_ip.to_canonical();

        let mut prefix_len = parse_prefix_len(mask, ip).ok_or_else(invalid)?;
        // Both ::ffff:10.0.0.0/104 and ::ffff:10.0.0.0/8 are 10.0.0.0/8.
        let is_mapped = ip != written_ip;
        if is_mapped && prefix_len >= MAPPED_PREFIX_LEN {
            prefix_len -= MAPPED_PREFIX_LEN;
        }
        let net = IpNet::new(ip, prefix_len).map_err(|_| invalid())?.trunc();
        Ok(Self { net })
    }
}

/// Parses the part of a subnet after the slash: a number of bits, or a netmask if `ip` is IPv4.
fn parse_prefix_len(text: &str, ip: IpAddr) -> Option<u8> {
    match text.parse() {
        Ok(netmask) if ip.is_ipv4() => ipv4_mask_to_prefix(netmask).ok(),
        _ => text.parse().ok(),
    }
}

/// The peer or subnet to which a ban applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum BanTarget {
    /// A peer ID, at any address.
    Peer(PeerId),
    /// Every peer in a subnet.
    Subnet(Subnet),
}

impl Display for BanTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Peer(peer) => peer.fmt(f),
            Self::Subnet(subnet) => subnet.fmt(f),
        }
    }
}

impl FromStr for BanTarget {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        // Base58 decoding takes quadratic time.
        if text.len() <= MAX_PEER_ID_LEN
            && let Ok(peer) = text.parse()
        {
            return Ok(Self::Peer(peer));
        }
        text.parse().map(Self::Subnet)
    }
}

/// A ban. Times are Unix seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BanEntry {
    /// When the ban was created; 0 if the peers file does not record it.
    #[serde(default)]
    pub created: u64,
    /// When the ban expires; 0 once [`Bans::expire`] has ended it.
    pub until: u64,
    /// How many times the peer has been banned for misbehavior.
    pub times: u32,
}

/// All bans, keyed by the string form of their target, as stored in the peers file.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Bans {
    entries: BTreeMap<String, BanEntry>,
}

impl Bans {
    /// Bans `peer` for misbehavior, for 1 h, 12 h, then 24 h on repeat offences.
    pub(crate) fn punish(&mut self, peer: PeerId, unix_time: u64) -> BanEntry {
        let ban = self.entry(&BanTarget::Peer(peer), unix_time);
        ban.times = ban.times.saturating_add(1);
        let hours = match ban.times {
            1 => 1,
            2 => 12,
            _ => 24,
        };
        ban.until = ban.until.max(unix_time.saturating_add(hours * SECONDS_PER_HOUR));
        *ban
    }

    /// Bans `target` until the Unix time `until`.
    pub(crate) fn set(&mut self, target: &BanTarget, unix_time: u64, until: u64) {
        self.entry(target, unix_time).until = until;
    }

    /// Returns the entry of `target` for a new ban, and creates it if needed. If the list is full,
    /// that evicts the ban which expires first. Unless a ban is active, `created` becomes
    /// `unix_time`.
    fn entry(&mut self, target: &BanTarget, unix_time: u64) -> &mut BanEntry {
        let key = target.to_string();
        if self.entries.len() >= MAX_BANS
            && !self.entries.contains_key(&key)
            && let Some((first_to_expire, _)) = self.entries.iter().min_by_key(|(_, ban)| ban.until)
        {
            let evicted = first_to_expire.clone();
            self.entries.remove(&evicted);
        }
        let ban =
            self.entries.entry(key).or_insert(BanEntry { created: unix_time, until: 0, times: 0 });
        if ban.until <= unix_time {
            ban.created = unix_time;
        }
        ban
    }

    /// Lifts a ban. Returns whether it was active at `unix_time`.
    pub(crate) fn remove(&mut self, target: &BanTarget, unix_time: u64) -> bool {
        let removed = self.entries.remove(&target.to_string());
        removed.is_some_and(|ban| ban.until > unix_time)
    }

    /// Ends the bans that have expired at `unix_time`, so that setting the clock back cannot revive
    /// them. Their entries remain to count repeat offences. Returns whether there were any.
    pub(crate) fn expire(&mut self, unix_time: u64) -> bool {
        let mut has_changed = false;
        for ban in self.entries.values_mut().filter(|ban| ban.until != 0 && ban.until <= unix_time)
        {
            ban.until = 0;
            has_changed = true;
        }
        has_changed
    }

    /// Lifts all bans.
    pub(crate) fn clear(&mut self) {
        self.entries.clear();
    }

    /// The bans that are active at `unix_time`.
    pub(crate) fn active_at(&self, unix_time: u64) -> Vec<(BanTarget, BanEntry)> {
        self.entries
            .iter()
            .filter(|(_, ban)| ban.until > unix_time)
            .filter_map(|(target, ban)| Some((target.parse().ok()?, *ban)))
            .collect()
    }

    /// Enforces [`MAX_BANS`] on a list loaded from disk.
    pub(crate) fn truncate(&mut self) {
        while self.entries.len() > MAX_BANS {
            self.entries.pop_last();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_ban_target_gets_its_own_remedy() {
        let error = "10.0.0.0/33".parse::<BanTarget>().unwrap_err().to_string();
        assert!(error.contains("a subnet such as") && !error.contains("host:port"), "{error}");
    }

    #[test]
    fn ban_duration_grows_with_repeat_offences() {
        let mut bans = Bans::default();
        let peer = PeerId::random();
        let hours: Vec<_> = (0..4).map(|_| bans.punish(peer, 0).until / 3_600).collect();
        assert_eq!(hours, [1, 12, 24, 24]);
    }

    /// Decoding a megabyte of Base58 would take minutes.
    #[test]
    fn overlong_ban_target_is_rejected() {
        let error = "A".repeat(1 << 20).parse::<BanTarget>().expect_err("the input is too long");
        assert!(error.input.len() <= 80, "{error}");
        let peer = PeerId::random();
        assert_eq!(peer.to_string().parse(), Ok(BanTarget::Peer(peer)));
    }

    /// P20: an IPv4-mapped IPv6 address equals its IPv4 address.
    ///
    /// Covers scenario P20.
    #[test]
    fn subnets_parse_and_match_their_addresses() {
        let subnet = |text: &str| text.parse::<Subnet>().expect(text);
        for (text, shown) in [
            ("10.1.2.3", "10.1.2.3/32"),
            ("10.1.2.3/8", "10.0.0.0/8"),
            ("10.1.2.3/0", "0.0.0.0/0"),
            ("10.1.2.3/255.0.0.0", "10.0.0.0/8"),
            ("10.1.2.3/255.255.255.255", "10.1.2.3/32"),
            ("10.1.2.3/0.0.0.0", "0.0.0.0/0"),
            ("::ffff:10.1.2.3", "10.1.2.3/32"),
            ("::ffff:10.1.2.3/104", "10.0.0.0/8"),
            ("::ffff:10.0.0.1/24", "10.0.0.0/24"),
            ("::ffff:10.1.2.3/255.0.0.0", "10.0.0.0/8"),
            ("2001:db8::1/32", "2001:db8::/32"),
            ("::/0", "::/0"),
        ] {
            assert_eq!(subnet(text).to_string(), shown);
            assert_eq!(subnet(shown), subnet(text), "the display form round-trips");
        }
        let holds = |text: &str, ip: &str| subnet(text).contains(ip.parse().expect(ip));
        assert!(holds("10.0.0.0/8", "10.255.0.1") && !holds("10.0.0.0/8", "11.0.0.1"));
        assert!(holds("10.0.0.0/8", "::ffff:10.0.0.1"));
        assert!(!holds("::/0", "10.0.0.1") && !holds("0.0.0.0/0", "::2"));
        for text in [
            "",
            "10.0.0",
            "10.0.0.0/33",
            "::/129",
            "::ffff:10.0.0.1/64",
            "10.0.0.0/x",
            "10.0.0.0/255.0.255.0",
            "10.0.0.0/0.0.0.255",
            "::/255.0.0.0",
            "host",
        ] {
            assert!(text.parse::<BanTarget>().is_err(), "{text}");
        }
    }

    #[test]
    fn manual_bans_expire_at_the_given_time() {
        let mut bans = Bans::default();
        let target: BanTarget = "10.0.0.0/8".parse().expect("a subnet");
        bans.set(&target, 100, 200);
        assert_eq!(bans.active_at(199)[0].0, target);
        assert!(bans.active_at(200).is_empty() && !bans.remove(&target, 200));
        bans.set(&target, 300, 400);
        assert_eq!(bans.active_at(300)[0].1.created, 300, "a new ban");
        assert!(bans.remove(&target, 300) && !bans.remove(&target, 300));
    }

    #[test]
    fn bans_are_bounded() {
        let mut bans = Bans::default();
        for i in 0..1_100 {
            bans.punish(PeerId::random(), i);
        }
        assert_eq!(bans.active_at(0).len(), MAX_BANS);
    }
}
