//! Controls for network experiments: which peers may connect, and the shape of each link, which is
//! its artificial latency, jitter and bandwidth limit.

use std::fmt::{self, Display};
use std::str::FromStr;
use std::time::Duration;

use libp2p::PeerId;
use quarry_core::util::input::truncate;
use quarry_core::util::units::{parse_bandwidth, parse_duration};
use thiserror::Error;

use super::discovery::Route;

/// Maximum entries in the list of allowed peers, and in the list of link rules.
const MAX_ENTRIES: usize = 1_000;
/// Maximum latency plus jitter. A round trip must fit in the 5 s timeout of the status handshake.
const MAX_DELAY: Duration = Duration::from_secs(2);
/// Minimum bandwidth in bits per second. On a slower link, the handshake alone can time out.
const MIN_BANDWIDTH: u64 = 10_000;
/// Maximum length of a peer ID. Base58 decoding takes quadratic time.
const MAX_ID_LEN: usize = 80;
/// Maximum length of the input that an error message repeats.
const MAX_QUOTED_LEN: usize = 160;

/// The controls with which a node starts. Each can be changed through the handle.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Controls {
    /// The only peers that may connect; `None` allows all.
    pub allowed: Option<Vec<AllowedPeer>>,
    /// The rules that delay the data which this node sends.
    pub links: Vec<LinkRule>,
}

/// An invalid control.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "its message describes each variant")]
pub enum ControlError {
    #[error(
        "invalid allowed peer '{0}': expected a peer ID, a multiaddr such as \
         /ip4/10.0.0.7/tcp/7667/p2p/<id>, or none"
    )]
    AllowedPeer(String),
    #[error("invalid link peer '{0}': expected a peer ID or *")]
    LinkPeer(String),
    #[error("invalid link option '{0}': expected latency=TIME, jitter=TIME or bandwidth=RATE")]
    LinkOption(String),
    #[error("invalid link option: {0}")]
    LinkValue(String),
    #[error("latency plus jitter is {0:?}, but at most {MAX_DELAY:?} is supported")]
    Delay(Duration),
    #[error("the bandwidth is {0} bit/s, but at least {MIN_BANDWIDTH} bit/s is needed")]
    Bandwidth(u64),
    #[error("the list has {0} entries, but at most {MAX_ENTRIES} are supported")]
    TooMany(usize),
    #[error("only TCP links can be shaped; start the node without --quic")]
    Quic,
}

/// Checks the length of a list of allowed peers or link rules.
pub(super) fn check_length<T>(list: &[T]) -> Result<(), ControlError> {
    if list.len() > MAX_ENTRIES {
        return Err(ControlError::TooMany(list.len()));
    }
    Ok(())
}

/// An entry in the list of allowed peers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AllowedPeer {
    /// The word `none`, with which a flag expresses an empty list.
    Nobody,
    /// A peer that may connect.
    Id(PeerId),
    /// A peer that may connect and that we dial. The route includes its peer ID.
    Address(Route),
}

impl AllowedPeer {
    pub(super) fn id(&self) -> Option<PeerId> {
        match self {
            Self::Nobody => None,
            Self::Id(id) => Some(*id),
            Self::Address(route) => route.peer(),
        }
    }

    pub(super) const fn route(&self) -> Option<&Route> {
        match self {
            Self::Address(route) => Some(route),
            Self::Nobody | Self::Id(_) => None,
        }
    }
}

impl FromStr for AllowedPeer {
    type Err = ControlError;

    fn from_str(text: &str) -> Result<Self, ControlError> {
        if text == "none" {
            return Ok(Self::Nobody);
        }
        if let Some(id) = parse_id(text) {
            return Ok(Self::Id(id));
        }
        match Route::parse(text) {
            Ok(route) if route.peer().is_some() => Ok(Self::Address(route)),
            _ => Err(ControlError::AllowedPeer(shortened(text))),
        }
    }
}

impl Display for AllowedPeer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nobody => f.write_str("none"),
            Self::Id(id) => id.fmt(f),
            Self::Address(route) => route.fmt(f),
        }
    }
}

/// How the data sent to a peer is delayed. The default adds no delay.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Shape {
    /// One-way delay.
    pub latency: Duration,
    /// The delay varies uniformly by up to this much in either direction.
    pub jitter: Duration,
    /// Bits per second; `None` is unlimited.
    pub bandwidth: Option<u64>,
}

/// The shape of the link to one peer, or to every peer without a rule of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkRule {
    /// `None` stands for `*`, which matches all peers.
    pub(super) peer: Option<PeerId>,
    shape: Shape,
}

impl LinkRule {
    /// Creates the rule for `peer`, which is a peer ID or `*`.
    pub fn new(peer: &str, shape: Shape) -> Result<Self, ControlError> {
        let peer = match peer {
            "*" => None,
            id => Some(parse_id(id).ok_or_else(|| ControlError::LinkPeer(shortened(id)))?),
        };
        let delay = shape.latency.saturating_add(shape.jitter);
        if delay > MAX_DELAY {
            return Err(ControlError::Delay(delay));
        }
        if let Some(bandwidth) = shape.bandwidth
            && bandwidth < MIN_BANDWIDTH
        {
            return Err(ControlError::Bandwidth(bandwidth));
        }
        Ok(Self { peer, shape })
    }

    /// The peer ID, or `*`.
    pub fn peer_text(&self) -> String {
        self.peer.map_or_else(|| "*".into(), |id| id.to_string())
    }

    /// The latency, jitter and bandwidth of the link.
    pub const fn shape(&self) -> Shape {
        self.shape
    }
}

impl FromStr for LinkRule {
    type Err = ControlError;

    /// Parses `PEER|*,latency=200ms,jitter=10ms,bandwidth=1mbit`. Each option may be omitted.
    fn from_str(text: &str) -> Result<Self, ControlError> {
        let mut parts = text.split(',').map(str::trim);
        let peer = parts.next().unwrap_or_default();
        let duration = |value| parse_duration(value).map_err(ControlError::LinkValue);
        let mut shape = Shape::default();
        for option in parts {
            let invalid = || ControlError::LinkOption(shortened(option));
            let (name, value) = option.split_once('=').ok_or_else(invalid)?;
            let value = value.trim();
            match name.trim() {
                "latency" => shape.latency = duration(value)?,
                "jitter" => shape.jitter = duration(value)?,
                "bandwidth" => {
                    let bandwidth = parse_bandwidth(value).map_err(ControlError::LinkValue)?;
                    shape.bandwidth = Some(bandwidth);
                }
                _ => return Err(invalid()),
            }
        }
        Self::new(peer, shape)
    }
}

fn parse_id(text: &str) -> Option<PeerId> {
    if text.len() > MAX_ID_LEN {
        return None;
    }
    text.parse().ok()
}

/// Truncates user input for an error message.
fn shortened(text: &str) -> String {
    truncate(text, MAX_QUOTED_LEN).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::ms;

    #[test]
    fn allowed_peer_needs_a_peer_id() {
        let id = PeerId::random();
        for (text, peer, is_dialed) in [
            ("none".to_owned(), None, false),
            (id.to_string(), Some(id), false),
            (format!("/ip4/127.0.0.1/tcp/1/p2p/{id}"), Some(id), true),
            (format!("/dns/node-1/tcp/1/p2p/{id}"), Some(id), true),
        ] {
            let entry: AllowedPeer = text.parse().unwrap();
            assert_eq!((entry.id(), entry.route().is_some()), (peer, is_dialed));
            assert_eq!(entry.to_string(), text);
        }
        for text in ["", "*", "127.0.0.1:1", "/ip4/127.0.0.1/tcp/1", "12D3Koo"] {
            let expected = ControlError::AllowedPeer(text.into());
            assert_eq!(text.parse::<AllowedPeer>(), Err(expected));
        }
    }

    #[test]
    fn link_rule_is_parsed_and_checked() {
        let parse = str::parse::<LinkRule>;
        let rule = parse("*, latency=200ms,jitter=10ms,bandwidth=1mbit").unwrap();
        let shape = Shape { latency: ms(200), jitter: ms(10), bandwidth: Some(1_000_000) };
        assert_eq!((rule.peer, rule.shape()), (None, shape));
        let id = PeerId::random();
        let bare = parse(&id.to_string()).unwrap();
        assert_eq!((bare.peer, bare.shape()), (Some(id), Shape::default()));
        for (text, error) in [
            ("latency=1s", ControlError::LinkPeer("latency=1s".into())),
            ("*,loss=1", ControlError::LinkOption("loss=1".into())),
            ("*,latency=2s,jitter=1ms", ControlError::Delay(ms(2_001))),
            ("*,bandwidth=9kbit", ControlError::Bandwidth(9_000)),
        ] {
            assert_eq!(parse(text), Err(error));
        }
        assert!(matches!(parse("*,latency=soon"), Err(ControlError::LinkValue(_))));
    }
}
