//! Results that describe peers, known addresses and bans.

use std::collections::BTreeMap;
use std::net::IpAddr;

use quarry_core::primitives::{BlockHash, Work};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::results::DecimalAmount;

/// A connected peer. The oldest connection comes first.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PeerEntry {
    /// The peer's number, which is not reused while the node runs.
    pub id: u64,
    /// The peer's IP address and port.
    pub addr: String,
    /// The network of the peer's address: `ipv4` or `ipv6`.
    pub network: String,
    /// Quarry: the transport protocol, `tcp` or `quic-v1`.
    pub transport: String,
    /// The peer's service flags, in hex. Every node serves all blocks.
    pub(crate) services: String,
    /// The names of the peer's service flags: always `NETWORK`.
    pub(crate) servicesnames: Vec<String>,
    /// Always true: every peer relays transactions.
    pub(crate) relaytxes: bool,
    /// When data was last sent to the peer, in Unix seconds, or 0 if never.
    pub(crate) lastsend: u64,
    /// When data was last received from the peer, in Unix seconds, or 0 if never.
    pub(crate) lastrecv: u64,
    /// The bytes sent to the peer.
    pub bytessent: u64,
    /// The bytes received from the peer.
    pub bytesrecv: u64,
    /// When the connection was made, in Unix seconds.
    pub conntime: u64,
    /// Always 0: the peer's clock is not tracked.
    pub(crate) timeoffset: i64,
    /// Always 0: peers do not use Bitcoin's P2P protocol.
    pub version: u32,
    /// The peer's user agent, such as `quarry/0.1.0`.
    pub subver: String,
    /// Whether the peer dialed this node.
    pub(crate) inbound: bool,
    /// The height of the peer's best block when it connected.
    pub(crate) startingheight: u32,
    /// The height of the best block that the peer has claimed or relayed.
    pub synced_headers: u32,
    /// The height of the peer's best block. It always equals `synced_headers`.
    pub(crate) synced_blocks: u32,
    /// How the connection was made.
    pub connection_type: ConnectionType,
    /// Quarry: the libp2p peer ID.
    pub peerid: String,
    /// Quarry: the hash of the best block that the peer has claimed or relayed.
    pub(crate) best_hash: BlockHash,
    /// Quarry: the chain work at the peer's best block, in hex.
    pub chainwork: Work,
    /// Quarry: the misbehavior score. The peer is banned at 100.
    pub score: f64,
    /// Quarry: the Gossipsub score. A negative score reduces trust in the peer.
    pub(crate) gossip_score: f64,
    /// Quarry: the number of gossip messages, requests and responses received from the peer.
    pub(crate) messages_received: u64,
    /// Quarry: the number of requests and responses sent to the peer. Gossip is not counted.
    pub(crate) messages_sent: u64,
    /// The height that headers presync has reached, or -1 outside headers presync.
    pub(crate) presynced_headers: i64,
    /// Whether this node requests addresses from the peer, or the peer has requested them from it.
    pub(crate) addr_relay_enabled: bool,
    /// The number of addresses received from the peer.
    pub(crate) addr_processed: u64,
    /// Always 0: addresses arrive only on request.
    pub(crate) addr_rate_limited: u64,
    /// The latest ping's round-trip time, in seconds. Present once a ping has been answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pingtime: Option<f64>,
    /// The shortest round-trip time of a ping, in seconds. Present once a ping has been answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) minping: Option<f64>,
    /// Quarry: the remote multiaddress of the connection.
    pub multiaddress: String,
    /// Always empty: the local address of the connection is not tracked.
    pub(crate) addrbind: String,
    /// Always 0: the time of the peer's last transaction is not tracked.
    pub(crate) last_transaction: u64,
    /// Always 0: the time of the peer's last block is not tracked.
    pub(crate) last_block: u64,
    /// Always false: BIP152's high-bandwidth mode is not reported.
    pub(crate) bip152_hb_to: bool,
    /// Always false: BIP152's high-bandwidth mode is not reported.
    pub(crate) bip152_hb_from: bool,
    /// Always empty: the blocks requested from the peer are not reported.
    pub(crate) inflight: Vec<u32>,
    /// Always empty: there are no permission flags.
    pub(crate) permissions: Vec<String>,
    /// Always 0: the peer's minimum fee rate is not reported.
    pub(crate) minfeefilter: DecimalAmount,
    /// Always empty: the bytes sent are not counted by message type.
    pub(crate) bytessent_per_msg: BTreeMap<String, u64>,
    /// Always empty: the bytes received are not counted by message type.
    pub(crate) bytesrecv_per_msg: BTreeMap<String, u64>,
    /// The transport protocol, `tcp` or `quic-v1`.
    pub(crate) transport_protocol_type: String,
    /// Always empty: there is no BIP324 session.
    pub(crate) session_id: String,
}

/// How a connection was made, with Bitcoin Core's names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ConnectionType {
    /// The peer dialed this node.
    Inbound,
    /// This node dialed a manual peer or an allowed peer.
    Manual,
    /// This node dialed a peer that it chose itself.
    OutboundFullRelay,
}

/// A manual peer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AddedNodeEntry {
    /// The address with which the peer was added.
    pub addednode: String,
    /// Whether the peer is connected.
    pub connected: bool,
    /// The connections to the peer.
    pub addresses: Vec<AddedNodeConnection>,
}

/// A connection to a manual peer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AddedNodeConnection {
    /// The peer's IP address and port.
    pub address: String,
    /// The direction of the connection: `inbound` or `outbound`.
    pub connected: String,
}

/// A peer in the address book.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct NodeAddressEntry {
    /// When the peer was last seen, in Unix seconds.
    pub(crate) time: u64,
    /// The peer's service flags. Always 1: every node serves all blocks.
    pub(crate) services: u64,
    /// The peer's IP address.
    pub(crate) address: IpAddr,
    /// The peer's port.
    pub(crate) port: u16,
    /// The network of the address: `ipv4` or `ipv6`.
    pub(crate) network: &'static str,
    /// Quarry: the libp2p peer ID.
    pub(crate) peerid: String,
    /// Quarry: the value for `--peer`.
    pub(crate) multiaddress: String,
}

/// A ban.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BanEntry {
    /// The banned IP address or subnet. Quarry: a peer ID for a ban by peer ID.
    pub address: String,
    /// When the ban began, in Unix seconds.
    pub(crate) ban_created: u64,
    /// When the ban expires, in Unix seconds.
    pub(crate) banned_until: u64,
    /// The ban's whole duration, in seconds.
    pub(crate) ban_duration: u64,
    /// The seconds until the ban expires.
    pub time_remaining: u64,
}
