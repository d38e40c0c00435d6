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
use serde::{Deserialize, Serialize};

use crate::error::AddressError;
use quarry_core::util::input::excerpt;

/// Maximum bans; the earliest to expire is evicted.
pub(super) const MAX_BANS: usize = 1_000;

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
        let ip = ip.to_canonical();
        let net = IpNet::new_assert(ip, if ip.is_ipv4() { 32 } else { 64 }).trunc();
        Self { net }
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
        let fail = || AddressError {
            input: excerpt(text),
            reason: "expected a peer ID, an IP such as 10.0.0.7, or a subnet such as 10.0.0.0/8"
                .into(),
        };
        let (address, prefix) = match text.split_once('/') {
            Some((address, bits)) => (address, Some(bits)),
            None => (text, None),
        };
        let ip: IpAddr = address.parse().map_err(|_| fail())?;
        let Some(prefix) = prefix else {
            return Ok(Self::host(ip));
        };
        let (is_mapped, ip) = (ip != ip.to_canonical(), ip.to_canonical());
        let netmask = prefix.parse().ok().filter(|_| ip.is_ipv4());
        let bits = netmask.and_then(|mask| ipv4_mask_to_prefix(mask).ok());
        let bits = bits.or_else(|| prefix.parse().ok()).ok_or_else(fail)?;
        // Both ::ffff:10.0.0.0/104 and ::ffff:10.0.0.0/8 are 10.0.0.0/8.
        let bits = bits.checked_sub(96).filter(|_| is_mapped).unwrap_or(bits);
        let net = IpNet::new(ip, bits).map_err(|_| fail())?.trunc();
        Ok(Self { net })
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

/// Upper bound on the length of a peer ID string, in bytes.
const MAX_TEXT: usize = 128;

impl FromStr for BanTarget {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        // Base58 decoding takes quadratic time.
        let peer = (text.len() <= MAX_TEXT).then(|| text.parse().ok());
        match peer.flatten() {
            Some(peer) => Ok(Self::Peer(peer)),
            None => text.parse().map(Self::Subnet),
        }
    }
}

/// A ban. Times are Unix seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BanEntry {
    /// When the ban was created; 0 if the peers file does not record it.
    #[serde(default)]
    pub created: u64,
    /// When the ban expires.
    pub until: u64,
    /// How many times the peer has been banned for misbehavior.
    pub times: u32,
}

/// All bans, keyed by the string form of their target, as stored in the peers file.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Bans(BTreeMap<String, BanEntry>);

impl Bans {
    /// Bans `peer` for misbehavior, for 1 h, 12 h, then 24 h on repeat offences.
    pub(crate) fn punish(&mut self, peer: PeerId, unix: u64) -> BanEntry {
        let ban = self.entry(&BanTarget::Peer(peer), unix);
        ban.times = ban.times.saturating_add(1);
        let hours = match ban.times {
            1 => 1,
            2 => 12,
            _ => 24,
        };
        ban.until = ban.until.max(unix.saturating_add(hours * 3_600));
        *ban
    }

    /// Bans `target` until the Unix time `until`.
    pub(crate) fn set(&mut self, target: &BanTarget, unix: u64, until: u64) {
        self.entry(target, unix).until = until;
    }

    fn entry(&mut self, target: &BanTarget, unix: u64) -> &mut BanEntry {
        let key = target.to_string();
        if self.0.len() >= MAX_BANS && !self.0.contains_key(&key) {
            let first = self.0.iter().min_by_key(|entry| entry.1.until);
            if let Some(first) = first.map(|entry| entry.0.clone()) {
                self.0.remove(&first);
            }
        }
        let ban = self.0.entry(key).or_insert(BanEntry { created: unix, until: 0, times: 0 });
        if ban.until <= unix {
            ban.created = unix;
        }
        ban
    }

    /// Lifts a ban. Returns whether it was active at `unix`.
    pub(crate) fn remove(&mut self, target: &BanTarget, unix: u64) -> bool {
        let removed = self.0.remove(&target.to_string());
        removed.is_some_and(|ban| ban.until > unix)
    }

    /// Ends the bans that have expired at `unix`, so that setting the clock back cannot revive
    /// them. Their entries remain to count repeat offences. Returns whether there were any.
    pub(crate) fn expire(&mut self, unix: u64) -> bool {
        let bans = self.0.values_mut();
        let expired = bans.filter(|ban| (1..=unix).contains(&ban.until));
        expired.map(|ban| ban.until = 0).count() > 0
    }

    /// Lifts all bans.
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// The bans that are active at `unix`.
    pub(crate) fn at(&self, unix: u64) -> Vec<(BanTarget, BanEntry)> {
        let bans = self.0.iter().filter(|(_, ban)| ban.until > unix);
        bans.filter_map(|(target, ban)| Some((target.parse().ok()?, *ban))).collect()
    }

    /// Enforces [`MAX_BANS`] on a list loaded from disk.
    pub(crate) fn truncate(&mut self) {
        while self.0.len() > MAX_BANS {
            self.0.pop_last();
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
        assert_eq!(bans.at(199)[0].0, target);
        assert!(bans.at(200).is_empty() && !bans.remove(&target, 200));
        bans.set(&target, 300, 400);
        assert_eq!(bans.at(300)[0].1.created, 300, "a new ban");
        assert!(bans.remove(&target, 300) && !bans.remove(&target, 300));
    }

    #[test]
    fn bans_are_bounded() {
        let mut bans = Bans::default();
        for i in 0..1_100 {
            bans.punish(PeerId::random(), i);
        }
        assert_eq!(bans.at(0).len(), MAX_BANS);
    }
}
