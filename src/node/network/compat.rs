//! Released items that the crate itself does not use: an adapter to the current entry point, and
//! deprecated aliases for renamed and moved items.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::{Config, Controls, LinkTimes, NetworkError, NetworkHandle, check_free};
use crate::chain::ChainHandle;
use crate::mempool::MempoolHandle;
use quarry_core::primitives::Work;

/// Settings of [`spawn`].
#[derive(Debug, Clone)]
pub struct NetworkConfig {
    /// TCP addresses to listen on. Port 0 picks a free port. mDNS finds no peers if the node
    /// listens only on 127.0.0.1.
    pub listen: Vec<SocketAddr>,
    /// Also listen for QUIC on the same UDP ports, and prefer QUIC when dialing. Cannot be combined
    /// with a private network.
    pub quic: bool,
    /// Discover peers on the LAN with mDNS.
    pub mdns: bool,
    /// Discover peers with Kademlia random walks. Useful from about 50 nodes.
    pub kademlia: bool,
    /// Our public addresses, advertised ahead of those that peers observe. Each is `IP:port` or a
    /// multiaddr without a DNS name.
    pub external: Vec<String>,
    /// Manual peers (`--peer`): always connected, and exempt from limits and bans. Each is
    /// `host:port`, `/ip4/…/tcp/…[/p2p/…]`, `/ip4/…/udp/…/quic-v1[/p2p/…]` or
    /// `/dns4/…/tcp/…[/p2p/…]`.
    pub peers: Vec<String>,
    /// Bootnodes (`--bootnode`), in the same formats as `peers`.
    pub bootnodes: Vec<String>,
    /// Pre-shared key file of a private network. Only nodes with the same key can connect.
    pub network_key_file: Option<PathBuf>,
    /// File with the libp2p identity key. Created with mode 0600 if missing.
    pub identity_file: PathBuf,
    /// File with known addresses and bans. Created if missing.
    pub peers_file: PathBuf,
    /// Announce large blocks as compact blocks. If false, only the header is announced and peers
    /// download the block, which is useful for comparing the two methods.
    pub compact_blocks: bool,
    /// Request addresses from peers and dial them. Disable this to keep a fixed topology.
    pub ask_addresses: bool,
    /// Timeouts for detecting broken connections.
    pub link_times: LinkTimes,
    /// Minimum chain work (`nMinimumChainWork`). Chains with less are neither stored nor relayed,
    /// which protects a node that has no chain yet.
    pub minimum_work: Work,
    /// User agent sent to peers, such as `quarry/0.1.0`; at most 64 bytes.
    pub agent: String,
}

impl NetworkConfig {
    /// Default settings with mDNS and no peers, listening on `listen` and storing files in `dir`.
    pub fn new(dir: &Path, listen: Vec<SocketAddr>) -> Self {
        let config = Config::new(dir, listen);
        Self {
            listen: config.listen,
            quic: config.quic,
            mdns: config.mdns,
            kademlia: config.kademlia,
            external: config.external,
            peers: config.peers,
            bootnodes: config.bootnodes,
            network_key_file: config.network_key_file,
            identity_file: config.identity_file,
            peers_file: config.peers_file,
            compact_blocks: config.compact_blocks,
            ask_addresses: config.ask_addresses,
            link_times: config.link_times,
            minimum_work: config.minimum_work,
            agent: config.agent,
        }
    }
}

impl From<NetworkConfig> for Config {
    fn from(config: NetworkConfig) -> Self {
        Self {
            listen: config.listen,
            quic: config.quic,
            mdns: config.mdns,
            kademlia: config.kademlia,
            external: config.external,
            peers: config.peers,
            bootnodes: config.bootnodes,
            network_key_file: config.network_key_file,
            identity_file: config.identity_file,
            peers_file: config.peers_file,
            compact_blocks: config.compact_blocks,
            ask_addresses: config.ask_addresses,
            link_times: config.link_times,
            minimum_work: config.minimum_work,
            agent: config.agent,
            controls: Controls::default(),
            inbound_slots: super::limits::MAX_INBOUND,
            upnp: false,
            installation: super::Installation::default(),
        }
    }
}

/// Starts the network task. Must be called inside a tokio runtime.
///
/// The task ends when `cancel` is cancelled. It fails if the chain stops or a background task
/// panics; the caller should join it and stop the node on an error.
///
/// # Errors
/// [`NetworkError`] if an address is invalid, a port is in use, or the identity or network key
/// cannot be loaded.
pub fn spawn(
    config: NetworkConfig,
    chain: ChainHandle,
    mempool: MempoolHandle,
    cancel: CancellationToken,
) -> Result<(NetworkHandle, JoinHandle<Result<(), NetworkError>>), NetworkError> {
    // Check all addresses before binding any, because 0.0.0.0 and [::] conflict in this check.
    for address in &config.listen {
        check_free(*address, config.quic)?;
    }
    super::start(config.into(), chain, mempool, cancel)
}

#[doc(hidden)]
#[deprecated(note = "renamed to `Misbehavior`")]
pub use super::Misbehavior as Fault;

#[doc(hidden)]
#[deprecated(note = "renamed to `BanAction`")]
pub use super::BanAction as Verdict;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::util::LogLimiter`")]
pub use quarry_core::util::LogLimiter as LogBudget;
