//! Status types that the network layer reports to the rest of the node.

use std::sync::atomic::AtomicU64;

use quarry_core::primitives::{BlockHash, Work};

use super::condition::Condition;
use super::transport::ByteCounts;

/// A connected peer that has completed the status handshake.
#[derive(Debug, Clone)]
pub struct PeerInfo {
    /// Sequential peer number, not reused while the node runs.
    pub number: u64,
    /// The libp2p peer ID.
    pub peer_id: String,
    /// Remote multiaddr of the connection.
    pub address: String,
    /// Transport protocol: `tcp` or `quic-v1`.
    pub transport: String,
    /// Whether the peer dialed us.
    pub inbound: bool,
    /// Whether this is a manual peer, added by `--peer` or `add_peer`, or an allowed peer.
    pub reserved: bool,
    /// Age of the connection, in seconds.
    pub connected_seconds: u64,
    /// Latest ping round-trip time.
    pub latency_ms: Option<u64>,
    /// Minimum ping round-trip time.
    pub least_latency_ms: Option<u64>,
    /// Bytes transferred over the peer's connections.
    pub bytes: ByteCounts,
    /// The peer's user agent, in printable ASCII.
    pub agent: String,
    /// Height that the peer claimed in the handshake.
    pub starting_height: u32,
    /// Height of the best block that the peer has claimed or relayed.
    pub height: u32,
    /// Hash of that block.
    pub best_hash: BlockHash,
    /// Chain work at that block.
    pub work: Work,
    /// Misbehavior score, from 0 up to the ban threshold of 100.
    pub score: f64,
    /// Gossipsub peer score; negative values reduce trust in the peer.
    pub gossip_score: f64,
    /// Gossip messages, requests and responses received.
    pub messages_received: u64,
    /// Requests and responses sent. Outgoing gossip is not counted per peer.
    pub messages_sent: u64,
    /// The height that headers presync has reached, while it runs.
    pub presync_height: Option<u32>,
    /// Whether we request addresses from this peer, or it has requested ours.
    pub exchanges_addresses: bool,
    /// Addresses received from this peer.
    pub addresses_received: u64,
}

/// The node's conditions, and the findings that decide whether it is ready.
#[derive(Debug, Clone, Default)]
pub struct Diagnosis {
    /// All conditions that apply now.
    pub conditions: Vec<Condition>,
    /// Why no peer is connected, if none is.
    pub alone: Option<String>,
    /// Why the node is behind all of its peers and not catching up, if it is.
    pub stuck: Option<String>,
    /// Whether every configured peer has turned out to be this node or, in a pod, a service name
    /// without addresses. The node then has no peer to wait for.
    pub has_only_itself: bool,
}

/// The current network state, for the status line and health checks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkStatus {
    /// Whether networking is enabled; see [`set_active`](super::NetworkHandle::set_active).
    pub active: bool,
    /// Number of peers that have completed the status handshake.
    pub peers: usize,
    /// How many of `peers` are inbound.
    pub inbound: usize,
    /// Our listen multiaddrs, including our peer ID, as another node would dial them.
    pub listening: Vec<String>,
    /// Our external multiaddrs, including our peer ID: configured, or observed by peers in several
    /// netgroups.
    pub external: Vec<String>,
    /// Monitoring data. A change in the metrics alone does not notify subscribers.
    pub metrics: NetworkMetrics,
}

/// Metrics on the health of the network layer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NetworkMetrics {
    /// Peers in the gossipsub mesh of the `blocks` topic.
    pub mesh_blocks: usize,
    /// Peers in the gossipsub mesh of the `txs` topic.
    pub mesh_transactions: usize,
    /// Peers disconnected since startup because they stopped delivering gossip.
    pub silent_links: u64,
    /// Number of active bans.
    pub bans: usize,
    /// Peers in the address book.
    pub addresses: usize,
    /// Bytes transferred over all connections since startup.
    pub bytes: ByteCounts,
}

/// Counts, since startup, of events that do not occur in a healthy network.
#[derive(Debug, Default)]
pub struct Counters {
    /// Better chains that only the periodic status poll revealed.
    pub poll_discoveries: AtomicU64,
    /// Additions to a peer's misbehavior score.
    pub penalties: AtomicU64,
    /// Peers that were disconnected because they had stopped delivering gossip.
    pub(crate) silent_links: AtomicU64,
}

/// A peer in the address book.
#[derive(Debug, Clone)]
pub struct KnownPeer {
    /// The libp2p peer ID.
    pub peer_id: String,
    /// The peer's newest multiaddr, preferring TCP.
    pub address: String,
    /// When we, or the peer that advertised the address, last saw it, in Unix seconds.
    pub last_seen: u64,
}

/// A manual peer, added by `--peer` or at run time.
#[derive(Debug, Clone)]
pub struct AddedPeer {
    /// The address, in a format that `add_peer` accepts.
    pub address: String,
    /// The remote address of each connection, and whether it is inbound.
    pub connections: Vec<(String, bool)>,
}

/// A ban. Times are Unix seconds.
#[derive(Debug, Clone)]
pub struct BanInfo {
    /// A peer ID, or a subnet such as `10.0.0.0/8`.
    pub target: String,
    /// When the ban was created; 0 if unknown.
    pub created: u64,
    /// When the ban expires.
    pub until: u64,
}
