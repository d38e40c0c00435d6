//! Node configuration: the resolved [`Config`], the settings it is built from, and port selection.

pub(super) mod mining_request;
pub(super) mod ports;
pub(super) mod settings;
pub(super) mod small_file;
mod values;

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

use ports::{ListenAt, Service};
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Amount, PubkeyHash, Work};
use quarry_explorer::{BroadcastPolicy, CorsOrigin};
use quarry_miner::{AutoMining, CpuShare, GuestMining, HashRate, Kernel, Niceness, ThreadCount};
use quarry_network::{Controls, Installation};
use quarry_rpc::RpcUser;
use settings::NodeSettings;

use crate::datadir::{DataDir, NetworkDir};

/// Everything that a node is started with. Defaults have been applied.
#[derive(Debug, Clone)]
pub struct Config {
    /// The data directory.
    pub datadir: DataDir,
    /// The chain spec of the network.
    pub spec: ChainSpec,
    /// P2P listen addresses. Later entries without a port use the port of the first. An empty list
    /// selects the default address.
    pub listen: Vec<ListenAt>,
    /// Listen address of the RPC server.
    pub rpc_listen: ListenAt,
    /// Listen address of the explorer.
    pub explorer_listen: ListenAt,
    /// Added to all default ports.
    pub port_offset: u16,
    /// `Host` header values that the RPC server and explorer accept, besides `localhost` and IP
    /// addresses.
    pub allowed_hosts: Vec<String>,
    /// RPC users, in addition to cookie authentication.
    pub rpc_users: Vec<RpcUser>,
    /// Enables QUIC in addition to TCP.
    pub quic: bool,
    /// Enables peer discovery on the LAN with mDNS.
    pub mdns: bool,
    /// Enables peer discovery with the Kademlia DHT.
    pub kademlia: bool,
    /// Addresses to advertise to peers, for example behind NAT.
    pub external_addresses: Vec<String>,
    /// Makes the router forward the P2P port.
    pub upnp: bool,
    /// How the node is installed and started. The network needs this mainly to suggest commands
    /// that the user can run to fix a problem.
    pub installation: Installation,
    /// Manual peers, to which the node stays connected.
    pub peers: Vec<String>,
    /// Nodes to dial for initial peer discovery.
    pub bootnodes: Vec<String>,
    /// File with the pre-shared key of a private network.
    pub network_key_file: Option<PathBuf>,
    /// Minimum total work of a chain accepted from peers (Bitcoin Core's `nMinimumChainWork`).
    pub minimum_work: Work,
    /// The mining address as the user gave it, for the commands that mine through this node.
    pub mining_address: Option<String>,
    /// Payout address for CPU mining. `None` disables it.
    pub mine_to: Option<PubkeyHash>,
    /// Number of mining threads.
    pub threads: ThreadCount,
    /// The SHA-256d kernel for mining. `None` selects the fastest.
    pub miner_kernel: Option<Kernel>,
    /// Fraction of the time that each mining thread spends hashing.
    pub cpu_share: CpuShare,
    /// Scheduling niceness of the mining threads.
    pub miner_nice: Niceness,
    /// Settings of the Stratum server. `None` disables it.
    pub stratum: Option<StratumSettings>,
    /// The hash rate to which the CPU miner is paced. `None` mines as fast as possible.
    pub hash_rate: Option<HashRate>,
    /// How this node may mine if it is a guest, that is, if it has joined a network whose miners
    /// keep to set hash rates.
    pub guest: Option<GuestMining>,
    /// When the node mines blocks by itself, apart from the CPU miner.
    pub auto_mining: AutoMining,
    /// The initial list of allowed peers, and the artificial latency and bandwidth limits of links.
    pub controls: Controls,
    /// The name that the explorer and the RPC report for this node.
    pub node_name: Option<String>,
    /// The origins whose pages may use the Esplora API.
    pub esplora_cors: Vec<CorsOrigin>,
    /// The clients that may broadcast through the Esplora API.
    pub esplora_broadcast: BroadcastPolicy,
    /// The largest payment of the faucet. `None` turns the faucet off.
    pub faucet: Option<Amount>,
    /// The name of the wallet from which the faucet pays. The default wallet's name is empty.
    pub faucet_wallet: String,
    /// The highest fee that a wallet transaction may pay.
    pub max_tx_fee: Amount,
    /// The number of test accounts to fund on regtest.
    pub test_accounts: u32,
    /// The name of an RPC user whose password is given in plain text, on regtest.
    pub rpc_user: Option<String>,
    /// The password of `rpc_user`.
    pub rpc_password: Option<String>,
}

impl Config {
    /// Applies the defaults to `settings`. The caller sets `mine_to`, `guest`, `stratum` and
    /// `rpc_users`, because resolving them can fail or needs the wallet.
    pub fn new(datadir: DataDir, spec: ChainSpec, settings: NodeSettings) -> Self {
        Self {
            // mDNS is off by default on regtest, so that a test does not reorganise to the longer
            // chain of another test on the same LAN.
            mdns: !settings.no_mdns.unwrap_or(spec.is_regtest()),
            datadir,
            spec,
            auto_mining: settings.auto_mining(),
            controls: settings.controls(),
            max_tx_fee: settings.max_tx_fee(),
            test_accounts: settings.test_accounts(),
            listen: settings.listen.unwrap_or_default(),
            rpc_listen: settings.rpc_listen.unwrap_or_default(),
            explorer_listen: settings.explorer_listen.unwrap_or_default(),
            port_offset: settings.port_offset.unwrap_or(0),
            allowed_hosts: settings.allow_host.unwrap_or_default(),
            quic: settings.quic.unwrap_or(false),
            kademlia: settings.kademlia.unwrap_or(false),
            external_addresses: settings.external_address.unwrap_or_default(),
            upnp: settings.upnp.unwrap_or(false),
            installation: Installation::default(),
            peers: settings.peer.unwrap_or_default(),
            bootnodes: settings.bootnode.unwrap_or_default(),
            network_key_file: settings.network_key_file,
            minimum_work: settings.minimum_chain_work.unwrap_or_default(),
            threads: settings.threads.unwrap_or_default(),
            miner_kernel: settings.miner_kernel,
            cpu_share: settings.cpu_share.unwrap_or_default(),
            miner_nice: settings.miner_nice.unwrap_or_default(),
            hash_rate: settings.hash_rate,
            node_name: settings.node_name,
            esplora_cors: settings.esplora_cors.unwrap_or_default(),
            esplora_broadcast: settings.esplora_broadcast.unwrap_or_default(),
            faucet: settings.faucet.filter(|cap| *cap > Amount::ZERO),
            faucet_wallet: String::new(),
            rpc_user: settings.rpc_user,
            rpc_password: settings.rpc_password,
            mining_address: settings.mining_address,
            mine_to: None,
            guest: None,
            stratum: None,
            rpc_users: Vec::new(),
        }
    }

    /// Returns the network's subdirectory of the data directory.
    pub(super) fn network_dir(&self) -> NetworkDir {
        self.datadir.network(&self.spec)
    }

    /// Returns the settings of a P2P network that listens on the addresses `listen`.
    pub(super) fn network(&self, listen: Vec<SocketAddr>) -> quarry_network::Config {
        quarry_network::Config {
            quic: self.quic,
            mdns: self.mdns,
            kademlia: self.kademlia,
            external: self.external_addresses.clone(),
            upnp: self.upnp,
            installation: self.installation.clone(),
            peers: self.peers.clone(),
            bootnodes: self.bootnodes.clone(),
            network_key_file: self.network_key_file.clone(),
            minimum_work: self.minimum_work,
            controls: self.controls.clone(),
            ..quarry_network::Config::new(self.network_dir().path(), listen)
        }
    }

    /// Returns true if no setting changes a listen address.
    pub(super) fn has_default_addresses(&self) -> bool {
        let default = ListenAt::default();
        self.listen.is_empty()
            && self.rpc_listen == default
            && self.explorer_listen == default
            && self.stratum.is_none()
            && self.port_offset == 0
    }

    /// Returns true if peers or bootnodes are configured, so that the node is not ready without a
    /// peer.
    pub(super) const fn expects_peers(&self) -> bool {
        !self.peers.is_empty() || !self.bootnodes.is_empty()
    }

    /// Returns the user of `--rpc-user` and `--rpc-password`, if any.
    pub(super) fn password_user(&self) -> io::Result<Option<RpcUser>> {
        match (&self.rpc_user, self.rpc_password.as_deref()) {
            (None, None) => Ok(None),
            (Some(name), Some(password)) if !password.is_empty() => {
                let user = RpcUser::with_public_password(name, password)
                    .map_err(|error| io::Error::other(format!("--rpc-user: {error}")))?;
                Ok(Some(user))
            }
            _ => Err(io::Error::other(
                "give both --rpc-user and a non-empty --rpc-password, or neither",
            )),
        }
    }

    /// Returns true if `address` conflicts with a port that was explicitly configured for any
    /// service.
    pub(crate) fn is_configured(&self, address: SocketAddr) -> bool {
        let http = [self.rpc_listen, self.explorer_listen];
        let stratum = self.stratum.map(|stratum| stratum.listen);
        let mut configured = self.listen.iter().copied().chain(http).chain(stratum);
        configured.any(|listen| listen.conflicts_with(address))
    }
}

/// Settings of the Stratum server for external miners.
#[derive(Debug, Clone, Copy)]
pub struct StratumSettings {
    /// The listen address.
    pub listen: ListenAt,
    /// Payout address for workers that do not supply their own.
    pub payout: Option<PubkeyHash>,
}

/// The addresses that a started node listens on.
#[derive(Debug, Clone)]
pub struct Endpoints {
    /// The primary P2P listen address.
    pub p2p: SocketAddr,
    /// The RPC server's address.
    pub rpc: SocketAddr,
    /// The explorer's address.
    pub explorer: SocketAddr,
    /// The Stratum server's address, if it is enabled.
    pub stratum: Option<SocketAddr>,
    /// Services that use another port because their default was busy, each with that default port.
    pub busy_defaults: Vec<(Service, u16)>,
}

impl Endpoints {
    /// Returns the address of `service`, or `None` if it is disabled.
    pub const fn of(&self, service: Service) -> Option<SocketAddr> {
        match service {
            Service::P2p => Some(self.p2p),
            Service::Rpc => Some(self.rpc),
            Service::Explorer => Some(self.explorer),
            Service::Stratum => self.stratum,
        }
    }

    /// Returns an address at which local clients can reach `socket`: a wildcard IP is replaced by
    /// loopback.
    pub fn local(socket: SocketAddr) -> SocketAddr {
        let ip = match socket {
            SocketAddr::V4(v4) if v4.ip().is_unspecified() => Ipv4Addr::LOCALHOST.into(),
            SocketAddr::V6(v6) if v6.ip().is_unspecified() => Ipv6Addr::LOCALHOST.into(),
            other => other.ip(),
        };
        SocketAddr::new(ip, socket.port())
    }
}
