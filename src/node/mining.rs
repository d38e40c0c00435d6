//! Pauses mining while the node waits for its peers or is behind them, because blocks mined on an
//! old tip only create forks.

use std::convert::Infallible;
use std::time::Duration;

use quarry_chain::ChainReader;
use quarry_miner::{MinerHandle, StratumHandle};
use quarry_network::NetworkHandle;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Interval at which the end of a pause is checked.
const PAUSE_POLL: Duration = Duration::from_millis(100);

/// Stops the miner threads when dropped, including on a panic or an early return. Nothing else
/// stops them, and shutdown joins them.
pub(super) struct StopOnDrop(pub(super) MinerHandle);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop();
    }
}

/// Enables and pauses the CPU miner and the Stratum server, which both start disabled, until
/// `cancel` is cancelled. The miner is stopped when this future ends or is dropped, even if it was
/// never polled.
pub(super) async fn gate(
    miner: StopOnDrop,
    stratum: Option<StratumHandle>,
    network: NetworkHandle,
    chain: ChainReader,
    cancel: CancellationToken,
) -> Result<(), Infallible> {
    let StopOnDrop(miner) = &miner;
    let has_cpu_miner = miner.status().payout.is_some();
    if !has_cpu_miner && stratum.is_none() {
        cancel.cancelled().await;
        return Ok(());
    }

    let mut status = network.status();
    // The lab, which runs mining experiments on several nodes, gives each node a hash rate and a
    // list of allowed peers. Such a node does not wait for its peers, because its share of the
    // blocks must not depend on how fast it connects.
    let is_in_lab = miner.requested_hash_rate().is_some() && network.controls().allowed.is_some();
    let mut was_enabled = None;
    loop {
        let sync = network.sync_progress(&chain);
        let waits_for_peers = sync.connecting && !is_in_lab;
        let is_enabled = !sync.pauses_mining() && !waits_for_peers;
        if was_enabled != Some(is_enabled) {
            if has_cpu_miner {
                miner.set_enabled(is_enabled);
            }
            if let Some(stratum) = &stratum {
                stratum.set_enabled(is_enabled);
            }
            was_enabled = Some(is_enabled);
        }
        tokio::select! {
            () = cancel.cancelled() => break,
            changed = status.changed() => if changed.is_err() {
                break;
            },
            () = sleep(PAUSE_POLL), if !is_enabled => {}
        }
    }
    cancel.cancelled().await;
    Ok(())
}
