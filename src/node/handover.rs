//! The state that a node keeps when it restores a snapshot.
//!
//! To restore a snapshot, a running node stops its components and starts them again in the same
//! process. Its sockets and HTTP connections stay open, and requests wait for the restored state.
//! `node.json` and the RPC cookie stay valid.

use std::sync::Arc;

use quarry_chain::SettableClock;
use quarry_miner::{AutoMining, HashRate};
use quarry_network::Controls;
use quarry_rpc::{Cookie, NodeFile};

use super::config::Config;
use super::datadir::NetworkDir;
use super::servers::Servers;

/// The settings that RPC calls can change while the node runs.
pub(super) struct RuntimeSettings {
    /// The clock, which `setmocktime` may have set.
    pub(super) time: SettableClock,
    /// The allowed peers, and the latency and bandwidth limits of links.
    pub(super) controls: Controls,
    pub(super) hash_rate: Option<HashRate>,
    pub(super) auto_mining: AutoMining,
    /// The fixed fee estimate in sat/kvB, if one is set.
    pub(super) fee_estimate: Option<u64>,
    /// The wallets to load, besides those that every start loads.
    pub(super) wallets: Vec<String>,
    /// The wallets that exist and are not loaded, even if every start would load them.
    pub(super) unloaded_wallets: Vec<String>,
}

impl RuntimeSettings {
    /// Returns the values for a node's first start.
    pub(super) fn initial(config: &Config) -> Self {
        Self {
            time: SettableClock::default(),
            controls: config.controls.clone(),
            hash_rate: config.hash_rate,
            auto_mining: config.auto_mining,
            fee_estimate: None,
            wallets: Vec::new(),
            unloaded_wallets: Vec::new(),
        }
    }
}

/// Guard that removes `node.json` and the RPC cookie, through which commands find the node.
pub(super) struct PublishedFiles {
    pub(super) dir: NetworkDir,
    pub(super) node_file: NodeFile,
    pub(super) cookie: Arc<Cookie>,
}

impl Drop for PublishedFiles {
    fn drop(&mut self) {
        self.node_file.remove(self.dir.path());
        self.cookie.remove();
    }
}

/// What clients use to reach the node: its servers, and the files that say where they are.
pub(super) struct Frontend {
    pub(super) servers: Servers,
    pub(super) published: PublishedFiles,
}

/// Everything that a node passes to its next start.
pub struct Handover {
    pub(super) frontend: Frontend,
    pub(super) runtime_settings: RuntimeSettings,
}
