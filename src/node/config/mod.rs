//! Node configuration: the resolved [`NodeConfig`], the settings it is built from, and port
//! selection.

pub(super) mod extended;
pub(super) mod ports;
pub(super) mod settings;
pub(super) mod small_file;
mod values;

use std::net::SocketAddr;
use std::path::PathBuf;

use crate::consensus::ChainSpec;
use crate::miner::{CpuShare, Kernel, Niceness, ThreadCount};
use crate::node::datadir::DataDir;
use crate::primitives::{PubkeyHash, Work};
use crate::rpc::RpcUser;
use ports::{ListenAt, Service};

/// The configuration for [`Node::start`](super::Node::start).
#[derive(Debug, Clone)]
pub struct NodeConfig {
    /// The data directory.
    pub folder: DataDir,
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
    /// Manual peers, to which the node stays connected.
    pub peers: Vec<String>,
    /// Nodes to dial for initial peer discovery.
    pub bootnodes: Vec<String>,
    /// File with the pre-shared key of a private network.
    pub network_key_file: Option<PathBuf>,
    /// Minimum total work of a chain accepted from peers (Bitcoin Core's `nMinimumChainWork`).
    pub minimum_work: Work,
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
}

impl NodeConfig {
    /// Returns true if `address` conflicts with a port that was explicitly configured for any
    /// service.
    pub(crate) fn is_configured(&self, address: SocketAddr) -> bool {
        let others = [self.rpc_listen, self.explorer_listen];
        let stratum = self.stratum.map(|stratum| stratum.listen);
        let mut addresses = self.listen.iter().copied().chain(others).chain(stratum);
        addresses.any(|at| {
            let ip = at.ip.filter(|ip| !ip.is_unspecified());
            let is_same = ip.is_none_or(|ip| ip == address.ip() || address.ip().is_unspecified());
            at.port == Some(address.port()) && is_same
        })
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
    pub stepped_over: Vec<(Service, u16)>,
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
            SocketAddr::V4(v4) if v4.ip().is_unspecified() => std::net::Ipv4Addr::LOCALHOST.into(),
            SocketAddr::V6(v6) if v6.ip().is_unspecified() => std::net::Ipv6Addr::LOCALHOST.into(),
            other => other.ip(),
        };
        SocketAddr::new(ip, socket.port())
    }
}
