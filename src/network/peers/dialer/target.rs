//! One target of the dialler: why we know it, and how soon it is dialled again.

use libp2p::PeerId;

use super::{Group, Route};

/// First delay and limit for targets that matter at once, milliseconds.
pub(super) const FAST: (u64, u64) = (1_000, 10_000);
/// First delay and limit for the others.
const SLOW: (u64, u64) = (5_000, 300_000);
/// A lost peer matters at once for this long.
pub(super) const LOST: u64 = 600_000;
/// Failures after which a peer found by mDNS is no longer urgent (some ten minutes).
const LOCAL_PATIENCE: u32 = 64;
/// Failures after which a known peer counts as gone (some five minutes).
const KNOWN_PATIENCE: u32 = 6;

/// Why we know a target. The first ones win.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::network) enum Source {
    /// `--peer`: always connected.
    Reserved,
    /// By hand: dialled once, whether or not there is a place.
    Once,
    /// `--bootnode`.
    Bootnode,
    /// mDNS.
    Local,
    /// Reached before, or told by itself.
    Known,
    /// Another peer told of it: dialled once, and then known or forgotten.
    Heard,
}

/// How the last connection to a peer ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::network) enum End {
    /// We had chosen it, and the link broke or it went: to be mended quickly.
    Lost,
    /// It had chosen us, and can do so again. To hang up must not make us dial.
    Left,
    /// We dialled it, and it hung up before a greeting or soon after, as who has no place does.
    Refused,
    /// We hung up, having enough others.
    Spared,
}

#[derive(Debug)]
pub(super) struct Target {
    pub(super) source: Source,
    pub(super) route: Route,
    /// The route as it was added: whoever gave it by hand names it so, whatever was learnt since.
    pub(super) given: Route,
    /// Peers that were reached through it.
    pub(super) peers: Vec<PeerId>,
    pub(super) failures: u32,
    pub(super) next: u64,
    /// Attempts under way.
    pub(super) busy: usize,
    /// Until then a loss is to be mended quickly.
    pub(super) lost_until: u64,
    /// It is ourselves, or on another network: left alone until then.
    pub(super) barred_until: u64,
    /// That it cannot be reached is not told again until then.
    pub(super) quiet_until: u64,
}

impl Target {
    pub(super) fn delay(&self, now: u64) -> u64 {
        let urgent = self.source == Source::Reserved
            || self.lost_until > now
            || self.source == Source::Local && self.failures < LOCAL_PATIENCE;
        let (first, limit) = if urgent { FAST } else { SLOW };
        let doubled = first.saturating_mul(1_u64 << self.failures.min(16));
        doubled.min(limit)
    }

    /// Whether nobody asked for it, and it has not answered for long. It is dialled on, since the fault may be with our line; but
    /// such targets become more as long as the node runs, so they must not be in the way of others.
    fn is_gone(&self, now: u64) -> bool {
        let patience = match self.source {
            Source::Local => LOCAL_PATIENCE,
            Source::Known => KNOWN_PATIENCE,
            Source::Reserved | Source::Once | Source::Bootnode | Source::Heard => return false,
        };
        self.failures >= patience && self.lost_until <= now
    }

    /// Its place in line. A neighbour that does not answer lets others go first: whoever is on the local network can make up any
    /// number of them. Those that are gone take turns with those that were heard of.
    pub(super) fn rank(&self, now: u64) -> Source {
        match self.source {
            _ if self.is_gone(now) => Source::Heard,
            Source::Local if self.failures > 0 => Source::Known,
            source => source,
        }
    }

    /// Whether it has to fit among the groups of the others: nobody asked for it.
    pub(super) fn is_found(&self) -> bool {
        matches!(self.source, Source::Known | Source::Heard)
    }

    /// The group of its first address, unless it is local or a name.
    pub(super) fn group(&self) -> Option<Group> {
        let Route::Addresses { addresses, .. } = &self.route else {
            return None;
        };
        let group = addresses.first().and_then(Group::of_address);
        group.filter(|group| *group != Group::Local)
    }

    pub(super) fn leads_to(&self, peer: &PeerId) -> bool {
        self.route.peer().as_ref() == Some(peer) || self.peers.contains(peer)
    }

    /// All connections to a peer that it leads to are gone.
    pub(super) fn ended(&mut self, now: u64, end: End) {
        let pause = match end {
            End::Lost => {
                self.lost_until = now + LOST;
                self.failures = 0;
                FAST.0
            }
            End::Left => FAST.0,
            End::Refused => {
                let delay = self.delay(now);
                self.failures = self.failures.saturating_add(1);
                delay
            }
            End::Spared => {
                self.lost_until = 0;
                self.failures = 0;
                SLOW.1
            }
        };
        self.next = self.next.max(now + pause);
    }
}
