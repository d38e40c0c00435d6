//! Divides the chain's hash rate equally among the running replicas, the node containers of a
//! Docker Compose network. The total is the rate at which the initial difficulty gives the target
//! block time, so neither changes when the network is scaled.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quarry_core::consensus::ChainSpec;
use quarry_rpc::{Client, requests};

use super::volume::Volume;

/// A replica counts as running for this long after its last heartbeat.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(10);
/// A call delays the replica's other work, such as the forwarding of a signal, by at most this
/// long.
pub(super) const RPC_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns one replica's part of the hash rate, in hashes per second.
pub(super) fn share(volume: &Volume, spec: &ChainSpec) -> f64 {
    let total = spec.initial_work() / f64::from(spec.target_spacing);
    // If the volume cannot be listed, this replica counts as the only one until the next update.
    let entries = volume.entries().unwrap_or_default();
    let running = entries.iter().filter(|path| has_heartbeat(path)).count();
    total / running.max(1) as f64
}

/// Whether `path` is a `node-N.host` file that its replica has touched recently.
fn has_heartbeat(path: &Path) -> bool {
    if path.extension().is_none_or(|extension| extension != "host") {
        return false;
    }
    let modified = path.metadata().and_then(|file| file.modified());
    modified.is_ok_and(|time| time.elapsed().unwrap_or_default() < HEARTBEAT_TIMEOUT)
}

/// Keeps one node's hash rate at its share. It pauses while a lab (the dashboard service) runs,
/// because the lab then sets the rates.
pub(super) struct Pacer {
    spec: ChainSpec,
    network_dir: PathBuf,
    /// The node's rate, or `None` if a lab may have changed it.
    applied: Option<f64>,
}

impl Pacer {
    pub(super) const fn new(spec: ChainSpec, network_dir: PathBuf, initial_rate: f64) -> Self {
        Self { spec, network_dir, applied: Some(initial_rate) }
    }

    /// Sets the node's hash rate to its current share. If that fails, the next call tries again.
    pub(super) fn update(&mut self, volume: &Volume) {
        if volume.has_lab() {
            self.applied = None;
            return;
        }
        let rate = share(volume, &self.spec);
        if self.applied == Some(rate) {
            return;
        }
        let result = Client::find(&self.network_dir)
            .and_then(|node| node.get_within(&requests::sethashrate(Some(rate)), RPC_TIMEOUT));
        self.applied = result.is_ok().then_some(rate);
    }
}
