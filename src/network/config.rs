//! Configuration of the network layer.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quarry_core::primitives::Work;

use super::condition::Condition;
use super::controls::Controls;
use super::limits::MAX_INBOUND;

/// How the node is installed and started. The network layer mainly needs this to put commands that
/// the user can run into the remedy of a `Condition`.
#[derive(Debug, Clone, Default)]
pub struct Installation {
    /// The flags that select this node on the command line, each after a space.
    pub flags: String,
    /// The `quarry up` command, with its flags, that starts a node in place of this one. A remedy
    /// appends `--join` or `--chain` to it. `None` stands for plain `quarry up`.
    pub up_command: Option<String>,
    /// The directories in which the node stores its data.
    pub directories: Vec<PathBuf>,
    /// Describes a setting that was stored at an earlier start and can explain a lack of peers. It
    /// is reported while the node has no peers.
    pub remembered: Option<Condition>,
    /// Whether the network's miners are limited to a set hash rate: this node was started with one,
    /// or has joined such a node. Nodes that join receive this flag with the chain spec.
    pub is_paced: bool,
}

/// Settings of [`start`](super::start).
#[derive(Debug, Clone)]
pub struct Config {
    /// TCP addresses to listen on. Port 0 picks a free port. mDNS finds no peers if the node
    /// listens only on 127.0.0.1.
    pub listen: Vec<SocketAddr>,
    /// Also listen for QUIC on the same UDP ports, and prefer QUIC when dialing. Cannot be combined
    /// with a private network.
    pub quic: bool,
    /// Maximum inbound connections, apart from those of manual and allowed peers.
    pub inbound_slots: usize,
    /// Discover peers on the LAN with mDNS.
    pub mdns: bool,
    /// Discover peers with Kademlia random walks. Useful from about 50 nodes.
    pub kademlia: bool,
    /// Our public addresses, advertised ahead of those that peers observe. Each is `host:port` or
    /// a multiaddr. A DNS name goes only into the invitation, because peers exchange only IPs.
    pub external: Vec<String>,
    /// Make the router forward the listen port, with UPnP.
    pub upnp: bool,
    /// How the node is installed and started.
    pub installation: Installation,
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
    /// Request addresses from peers and dial them. Disable this to keep a fixed topology.
    pub ask_addresses: bool,
    /// Timeouts for detecting broken connections.
    pub link_times: LinkTimes,
    /// Minimum chain work (`nMinimumChainWork`). Chains with less are neither stored nor relayed,
    /// which protects a node that has no chain yet.
    pub minimum_work: Work,
    /// User agent sent to peers, such as `quarry/0.1.0`; at most 64 bytes.
    pub agent: String,
    /// The allowed peers and link shapes. They take effect before the first connection.
    pub controls: Controls,
}

/// Timeouts for detecting connections that are open but broken. The defaults suit every network;
/// tests shorten them.
#[derive(Debug, Clone, Copy)]
pub struct LinkTimes {
    /// A peer is reconnected if its status reports new blocks but it delivers no block gossip for
    /// this long, or for ten target spacings if that is longer.
    pub gossip_silence: Duration,
    /// A second connection from a peer indicates a restart if the first is older than this.
    pub restart_age: Duration,
}

impl Default for LinkTimes {
    fn default() -> Self {
        Self { gossip_silence: Duration::from_secs(60), restart_age: Duration::from_secs(10) }
    }
}

impl Config {
    /// Default settings with mDNS and no peers, listening on `listen` and storing files in `dir`.
    pub fn new(dir: &Path, listen: Vec<SocketAddr>) -> Self {
        Self {
            listen,
            quic: false,
            inbound_slots: MAX_INBOUND,
            mdns: true,
            kademlia: false,
            external: Vec::new(),
            upnp: false,
            installation: Installation::default(),
            peers: Vec::new(),
            bootnodes: Vec::new(),
            network_key_file: None,
            identity_file: dir.join("node.key"),
            peers_file: dir.join(super::discovery::PEERS_FILE),
            ask_addresses: true,
            link_times: LinkTimes::default(),
            minimum_work: Work::ZERO,
            agent: concat!("quarry/", env!("CARGO_PKG_VERSION")).into(),
            controls: Controls::default(),
        }
    }
}
