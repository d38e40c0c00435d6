//! Results that describe the node's networking and its controls for experiments.

use std::net::{IpAddr, SocketAddr};

use quarry_core::primitives::ChainId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Number;

use crate::results::DecimalAmount;
use crate::results::fields::nullable;
use crate::settings::FixedSettings;

/// The state of P2P networking.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetNetworkInfo {
    /// The Bitcoin Core version whose RPC interface is implemented.
    pub version: u32,
    /// The user agent, with Bitcoin Core's version and Quarry's version.
    pub(crate) subversion: String,
    /// Bitcoin Core's protocol version. It refers only to the block and transaction formats,
    /// because peers use their own protocol.
    pub(crate) protocolversion: u32,
    /// The node's service flags, in hex. Every node serves all blocks.
    pub(crate) localservices: String,
    /// The names of the node's service flags: always `NETWORK`.
    pub(crate) localservicesnames: Vec<String>,
    /// Always true: the node relays transactions.
    pub(crate) localrelay: bool,
    /// Always 0: the node does not adjust its clock to its peers.
    pub(crate) timeoffset: i64,
    /// Whether P2P networking is enabled.
    pub(crate) networkactive: bool,
    /// The number of connected peers.
    pub connections: usize,
    /// The number of inbound peers.
    pub(crate) connections_in: usize,
    /// The number of outbound peers.
    pub(crate) connections_out: usize,
    /// The reachability of IPv4 and IPv6.
    pub(crate) networks: Vec<Reachability>,
    /// The minimum fee rate for relay, in coins/kvB.
    pub(crate) relayfee: DecimalAmount,
    /// The fee rate that a replacement must add, in coins/kvB.
    pub(crate) incrementalfee: DecimalAmount,
    /// The IP addresses and ports at which the node accepts peers.
    pub(crate) localaddresses: Vec<LocalAddress>,
    /// Quarry: the node's external and listen addresses, as values for `--peer`.
    pub(crate) multiaddresses: Vec<String>,
    /// The conditions that are not part of normal operation.
    pub warnings: Vec<String>,
    /// Quarry: why the node has no peers. Present while no peer is connected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why_no_peers: Option<String>,
    /// Quarry: the argument of `up --join` with which another node joins this one. Present if the
    /// node has an address to offer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub invitation: Option<String>,
}

impl GetNetworkInfo {
    /// Returns the node's release, such as `0.2.0`.
    pub fn quarry_version(&self) -> Option<String> {
        self.subversion.split('/').find_map(|part| part.strip_prefix("Quarry:")).map(str::to_owned)
    }
}

/// Whether the node can reach the peers of one network.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Reachability {
    /// The network: `ipv4` or `ipv6`.
    pub(crate) name: String,
    /// Always false: the node cannot be limited to one network.
    pub(crate) limited: bool,
    /// Whether the node has P2P networking.
    pub(crate) reachable: bool,
    /// Always empty: the node uses no proxy.
    pub(crate) proxy: String,
    /// Always false: the node uses no proxy.
    pub(crate) proxy_randomize_credentials: bool,
}

/// An address at which the node accepts peers.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct LocalAddress {
    /// The IP address.
    pub(crate) address: IpAddr,
    /// The TCP or UDP port.
    pub(crate) port: u16,
    /// Always 1: addresses are not ranked.
    pub(crate) score: u32,
}

/// The number of connected peers.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ConnectionCount(pub usize);

/// Whether P2P networking is now enabled.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkActive(pub bool);

/// The P2P traffic since startup.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct GetNetTotals {
    /// The bytes received.
    pub(crate) totalbytesrecv: u64,
    /// The bytes sent.
    pub(crate) totalbytessent: u64,
    /// The node's time in Unix milliseconds, rounded down to a second.
    pub(crate) timemillis: u64,
    /// The upload limit. Quarry has none, so the values are fixed.
    pub(crate) uploadtarget: UploadTarget,
}

/// A limit on the bytes sent in each cycle.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct UploadTarget {
    /// The length of a cycle, in seconds.
    pub(crate) timeframe: u64,
    /// Always 0, which means no limit.
    pub(crate) target: u64,
    /// Always false.
    pub(crate) target_reached: bool,
    /// Always true: the node serves all blocks.
    pub(crate) serve_historical_blocks: bool,
    /// Always 0.
    pub(crate) bytes_left_in_cycle: u64,
    /// Always 0.
    pub(crate) time_left_in_cycle: u64,
}

/// The node's identity and settings.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetNodeInfo {
    /// The name that the operator has given the node, or null.
    #[serde(deserialize_with = "nullable")]
    pub name: Option<String>,
    /// The node's libp2p peer ID.
    pub peerid: String,
    /// The network's name.
    pub chain: String,
    /// The network's chain ID.
    pub chainid: ChainId,
    /// The network's chain spec, as TOML that `--chain` accepts.
    // It is optional so that the lab can attach to the nodes of a network during their upgrade.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub chainspec: Option<String>,
    /// Present, and true, if no peer is connected, although the node has known peers before.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cutoff: bool,
    /// Present, and true, if the network is private: the node has a pre-shared key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub networkkey: bool,
    /// The IP address and port at which the node accepts peers, or null if it accepts none.
    #[serde(deserialize_with = "nullable")]
    pub p2p: Option<SocketAddr>,
    /// The explorer's IP address and port, or null if the node does not serve it.
    #[serde(deserialize_with = "nullable")]
    pub explorer: Option<SocketAddr>,
    /// The system time, in Unix seconds. `setmocktime` does not change it.
    pub time: f64,
    /// The seconds since the node started.
    pub uptime: f64,
    /// The time set by `setmocktime`, in Unix seconds, or 0 for the system clock.
    pub mocktime: u64,
    /// Whether the node mines a block for each transaction that enters the mempool.
    pub automine: bool,
    /// The seconds between timed blocks, or null if the node mines no timed blocks.
    #[serde(deserialize_with = "nullable")]
    pub blocktime: Option<f64>,
    /// The arguments that restore the settings with which the node was started.
    pub configured: ConfiguredControls,
    /// The settings that stay fixed while the node runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub settings: Option<FixedSettings>,
}

/// The arguments that restore the settings with which the node was started.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ConfiguredControls {
    /// The argument of `setallowedpeers`. Null if all peers may connect.
    #[serde(deserialize_with = "nullable")]
    pub allowedpeers: Option<Vec<String>>,
    /// The argument of `setlinks`.
    pub links: Vec<LinkEntry>,
    /// The argument of `sethashrate`, in hashes per second. Null for no limit.
    #[serde(deserialize_with = "nullable")]
    pub hashrate: Option<f64>,
}

/// The peer IDs and multiaddresses of the allowed peers, or null if all peers may connect.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct GetAllowedPeers(pub Vec<String>);

/// False if the list of `setallowedpeers` has expired already.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LeaseAllowedPeers(pub bool);

/// A link shape, in the form that `setlinks` accepts.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LinkEntry {
    /// A peer ID, or `*` for all other peers.
    pub peer: String,
    // The delays are not `f64`, so that a whole number is written without a fraction.
    /// The one-way delay, in milliseconds.
    pub latency: Number,
    /// The most by which the delay varies in either direction, in milliseconds.
    pub jitter: Number,
    /// The bandwidth, in bits per second. Present if it is limited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bandwidth: Option<u64>,
}
