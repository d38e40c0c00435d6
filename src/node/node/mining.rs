//! Pauses mining while the node waits for its peers or is behind them, because blocks mined on an
//! old tip only create forks.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use quarry_core::os::pod::is_replica;
use quarry_core::util::log;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::chain::ChainReader;
use crate::miner::{MinerHandle, StratumHandle};
use crate::network::NetworkHandle;

/// Interval at which the end of a pause is checked.
const PAUSE_POLL: Duration = Duration::from_millis(100);
/// A replica logs no pause within this time of its start, because the end of the usual one would
/// follow the dashboard's link in Compose's output.
const USUAL_START: Duration = Duration::from_secs(3);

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
    let mines = miner.status().payout.is_some();
    if mines || stratum.is_some() {
        let mut status = network.status();
        // A node's share of an experiment must not depend on its connections.
        let is_in_lab = miner.target_hash_rate().is_some() && network.controls().allowed.is_some();
        let (started, mut works, mut has_logged_pause) = (Instant::now(), None, false);
        loop {
            let sync = network.sync_progress(&chain);
            let may_work = !sync.pauses_mining() && (is_in_lab || !sync.connecting);
            if works != Some(may_work) {
                if mines {
                    miner.set_enabled(may_work);
                }
                if let Some(stratum) = &stratum {
                    stratum.set_enabled(may_work);
                }
                works = Some(may_work);
            }
            let paused = !may_work && (!is_replica() || started.elapsed() >= USUAL_START);
            if std::mem::replace(&mut has_logged_pause, paused) != paused {
                let state = if paused {
                    "is paused while the node syncs with its peers"
                } else {
                    "resumed"
                };
                log::info!(paused, "mining {state}");
            }
            tokio::select! {
                () = cancel.cancelled() => break,
                changed = status.changed() => if changed.is_err() {
                    break;
                },
                () = sleep(PAUSE_POLL), if !may_work => {}
            }
        }
    }
    cancel.cancelled().await;
    Ok(())
}
