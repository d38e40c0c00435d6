//! The state that outlives the restart with which a running node restores a snapshot.
//!
//! The listening sockets stay open, so a client that connects meanwhile waits and is not refused.
//! `node.json` and the cookie stay valid.

use std::io;
use std::net::SocketAddr;

use super::config::NodeConfig;
use super::config::extended::ExtendedSettings;
use super::config::ports::{self, Bound, PortError, Service};
use super::running::Published;
use crate::chain::SettableClock;
use crate::miner::{AutoMining, HashRate};
use crate::network::Controls;

/// The listening sockets of the RPC, explorer and Stratum servers.
pub(super) struct Sockets {
    pub(super) rpc: Bound,
    pub(super) explorer: Bound,
    pub(super) stratum: Option<Bound>,
}

impl Sockets {
    pub(super) fn bind(config: &NodeConfig) -> Result<Self, PortError> {
        // A default port must not take a port that is explicitly configured for a service bound
        // later.
        let is_configured = |address| config.is_configured(address);
        let bind = |service, at| ports::bind_unless(service, at, config.port_offset, is_configured);
        Ok(Self {
            rpc: bind(Service::Rpc, config.rpc_listen)?,
            explorer: bind(Service::Explorer, config.explorer_listen)?,
            stratum: config
                .stratum
                .map(|stratum| bind(Service::Stratum, stratum.listen))
                .transpose()?,
        })
    }

    pub(super) fn try_clone(&self) -> io::Result<Self> {
        Ok(Self {
            rpc: self.rpc.try_clone()?,
            explorer: self.explorer.try_clone()?,
            stratum: self.stratum.as_ref().map(Bound::try_clone).transpose()?,
        })
    }
}

/// The settings that RPC calls can change while the node runs.
pub(super) struct Adjustable {
    /// The clock, which `setmocktime` may have set.
    pub(super) time: SettableClock,
    pub(super) controls: Controls,
    pub(super) hash_rate: Option<HashRate>,
    pub(super) auto_mining: AutoMining,
    /// The wallets to load, besides those that every start loads.
    pub(super) wallets: Vec<String>,
}

impl Adjustable {
    /// Returns the values for a node's first start.
    pub(super) fn initial(extended: &ExtendedSettings) -> Self {
        Self {
            time: SettableClock::default(),
            controls: extended.controls(),
            hash_rate: extended.hash_rate,
            auto_mining: extended.auto_mining(),
            wallets: Vec::new(),
        }
    }
}

/// The part of a stopped node that its clients can see.
pub(super) struct Presence {
    pub(super) sockets: Sockets,
    pub(super) p2p: SocketAddr,
    pub(super) published: Published,
}

/// Everything that a node passes to its next start.
pub(crate) struct Handover {
    pub(super) presence: Presence,
    pub(super) adjustable: Adjustable,
}
