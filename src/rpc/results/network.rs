//! Results that describe the node, its peers and its bans.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use quarry_core::primitives::{BlockHash, ChainId, Work};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Number;

use super::fields::{DecimalAmount, nullable};

/// The result of `getnetworkinfo`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetNetworkInfo {
    pub version: u32,
    pub(crate) subversion: String,
    pub(crate) protocolversion: u32,
    pub(crate) localservices: String,
    pub(crate) localservicesnames: Vec<String>,
    pub(crate) localrelay: bool,
    pub(crate) timeoffset: i64,
    pub(crate) networkactive: bool,
    pub connections: usize,
    pub(crate) connections_in: usize,
    pub(crate) connections_out: usize,
    pub(crate) networks: Vec<Reachability>,
    pub(crate) relayfee: DecimalAmount,
    pub(crate) incrementalfee: DecimalAmount,
    pub(crate) localaddresses: Vec<LocalAddress>,
    pub(crate) multiaddresses: Vec<String>,
    pub warnings: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why_no_peers: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub invitation: Option<String>,
}

impl GetNetworkInfo {
    /// Returns the node's release, such as `0.2.0`.
    pub fn quarry_version(&self) -> Option<String> {
        self.subversion.split('/').find_map(|part| part.strip_prefix("Quarry:")).map(str::to_owned)
    }
}

/// Whether the node can reach the peers of one network, such as `ipv4`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Reachability {
    pub(crate) name: String,
    pub(crate) limited: bool,
    pub(crate) reachable: bool,
    pub(crate) proxy: String,
    pub(crate) proxy_randomize_credentials: bool,
}

/// An address at which the node accepts peers.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct LocalAddress {
    pub(crate) address: IpAddr,
    pub(crate) port: u16,
    pub(crate) score: u32,
}

/// The result of `getnodeinfo`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetNodeInfo {
    #[serde(deserialize_with = "nullable")]
    pub name: Option<String>,
    pub peerid: String,
    pub chain: String,
    pub chainid: ChainId,
    /// Whether the node has a pre-shared key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub networkkey: bool,
    #[serde(deserialize_with = "nullable")]
    pub p2p: Option<SocketAddr>,
    #[serde(deserialize_with = "nullable")]
    pub explorer: Option<SocketAddr>,
    /// The system time in Unix seconds.
    pub time: f64,
    /// In seconds.
    pub uptime: f64,
    /// 0 for the system clock.
    pub mocktime: u64,
    pub automine: bool,
    /// In seconds; null if the node mines no timed blocks.
    #[serde(deserialize_with = "nullable")]
    pub blocktime: Option<f64>,
    pub configured: ConfiguredControls,
}

/// The arguments of `setallowedpeers`, `setlinks` and `sethashrate` that restore the settings with
/// which the node was started.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ConfiguredControls {
    #[serde(deserialize_with = "nullable")]
    pub allowedpeers: Option<Vec<String>>,
    pub links: Vec<LinkEntry>,
    #[serde(deserialize_with = "nullable")]
    pub hashrate: Option<f64>,
}

/// One element of the result of `getlinks`, which `setlinks` also accepts.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LinkEntry {
    pub peer: String,
    /// In milliseconds, like `jitter`. A whole number is written without a fraction.
    pub latency: Number,
    pub jitter: Number,
    /// In bits per second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bandwidth: Option<u64>,
}

/// One element of the result of `getpeerinfo`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PeerEntry {
    pub id: u64,
    pub addr: String,
    pub network: String,
    pub transport: String,
    pub(crate) services: String,
    pub(crate) servicesnames: Vec<String>,
    pub(crate) relaytxes: bool,
    pub(crate) lastsend: u64,
    pub(crate) lastrecv: u64,
    pub bytessent: u64,
    pub bytesrecv: u64,
    pub conntime: u64,
    pub(crate) timeoffset: i64,
    pub version: u32,
    pub subver: String,
    pub(crate) inbound: bool,
    pub(crate) startingheight: u32,
    pub synced_headers: u32,
    pub(crate) synced_blocks: u32,
    pub connection_type: ConnectionType,
    pub peerid: String,
    pub(crate) best_hash: BlockHash,
    pub chainwork: Work,
    pub score: f64,
    pub(crate) gossip_score: f64,
    pub(crate) messages_received: u64,
    pub(crate) messages_sent: u64,
    /// -1 outside headers presync.
    pub(crate) presynced_headers: i64,
    pub(crate) addr_relay_enabled: bool,
    pub(crate) addr_processed: u64,
    pub(crate) addr_rate_limited: u64,
    /// In seconds, like `minping`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pingtime: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) minping: Option<f64>,
    pub multiaddress: String,
    pub(crate) addrbind: String,
    pub(crate) last_transaction: u64,
    pub(crate) last_block: u64,
    pub(crate) bip152_hb_to: bool,
    pub(crate) bip152_hb_from: bool,
    pub(crate) inflight: Vec<u32>,
    pub(crate) permissions: Vec<String>,
    pub(crate) minfeefilter: DecimalAmount,
    pub(crate) bytessent_per_msg: BTreeMap<String, u64>,
    pub(crate) bytesrecv_per_msg: BTreeMap<String, u64>,
    pub(crate) transport_protocol_type: String,
    pub(crate) session_id: String,
}

/// How a connection was made, with Bitcoin Core's names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ConnectionType {
    Inbound,
    Manual,
    OutboundFullRelay,
}

/// One element of the result of `getaddednodeinfo`: a manual peer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AddedNodeEntry {
    pub addednode: String,
    pub connected: bool,
    pub addresses: Vec<AddedNodeConnection>,
}

/// A connection to a manual peer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AddedNodeConnection {
    pub address: String,
    /// `inbound` or `outbound`.
    pub connected: String,
}

/// One element of the result of `listbanned`. Times are in seconds.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BanEntry {
    /// An IP address, a subnet or a peer ID.
    pub address: String,
    pub(crate) ban_created: u64,
    pub(crate) banned_until: u64,
    pub(crate) ban_duration: u64,
    pub time_remaining: u64,
}
