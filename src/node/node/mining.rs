//! Pauses mining while the node is behind the network, because blocks mined on an old tip only
//! create forks.
//!
//! Mining is paused while blocks are being downloaded (`SyncState::Blocks`). Headers with more work
//! do not pause it for long if their blocks never arrive: the sender may have left or be
//! withholding them, and the chain must keep growing.
//!
//! A node can mine its first block within a second of starting, before it knows the network's tip.
//! So if it expects peers, it first waits for one and syncs from it, subject to timeouts in case
//! the peers are gone. The first node of a new network does not wait, and neither does a paced
//! miner: its share of an experiment must not depend on its connections.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use quarry_core::util::log;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::miner::{MinerHandle, StratumHandle};
use crate::network::NetworkHandle;
use crate::network::sync::SyncState;

/// How long to wait for the first peer if peer addresses are known. Connecting takes a second or
/// two on a slow link.
const KNOWN_PEER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for the first peer if only mDNS could find one, which takes under a second.
const MDNS_PEER_TIMEOUT: Duration = Duration::from_millis(1500);
/// How long after startup the initial sync may delay mining. This bounds the delay caused by a peer
/// that announces more blocks than it delivers.
const INITIAL_SYNC_TIMEOUT: Duration = Duration::from_secs(30);

/// Stops the miner threads when dropped, including on a panic or an early return. Nothing else
/// stops them, and shutdown joins them.
pub(super) struct StopOnDrop(pub(super) MinerHandle);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop();
    }
}

/// Evidence at startup that the node is likely to find peers.
#[derive(Debug, Clone, Copy)]
pub(super) struct ExpectedPeers {
    /// Manual peers or bootnodes are configured.
    pub(super) configured: bool,
    /// mDNS discovery is enabled.
    pub(super) mdns: bool,
    /// The chain has blocks after genesis, so this is not the node's first start.
    pub(super) has_chain: bool,
}

impl ExpectedPeers {
    /// Returns how long to wait for the first peer.
    async fn timeout(self, network: &NetworkHandle) -> Duration {
        if !self.configured && !self.has_chain {
            return Duration::ZERO;
        }
        if self.configured || !network.known_peers().await.is_empty() {
            return KNOWN_PEER_TIMEOUT;
        }
        if self.mdns {
            MDNS_PEER_TIMEOUT
        } else {
            Duration::ZERO
        }
    }
}

/// The startup delay before mining: waiting for the first peer and syncing from it.
#[derive(Debug)]
struct StartupDelay {
    /// How long to wait for the first peer. Set to zero permanently once the delay has ended.
    timeout: Duration,
}

impl StartupDelay {
    /// Returns the time since startup at which the delay ends in the current sync state, or `None`
    /// if it has ended.
    fn waits_until(&mut self, sync: &SyncState, since_start: Duration) -> Option<Duration> {
        let end = match sync {
            _ if self.timeout.is_zero() => Duration::ZERO,
            SyncState::Alone => self.timeout,
            SyncState::Headers { .. } | SyncState::Blocks { .. } => INITIAL_SYNC_TIMEOUT,
            SyncState::Synced { .. } => Duration::ZERO,
        };
        if since_start < end {
            return Some(end);
        }
        self.timeout = Duration::ZERO;
        None
    }
}

/// Enables and pauses the CPU miner and the Stratum server, which both start disabled, until
/// `cancel` is cancelled. The miner is stopped when this future ends or is dropped, even if it was
/// never polled.
pub(super) async fn gate(
    miner: StopOnDrop,
    stratum: Option<StratumHandle>,
    network: NetworkHandle,
    expected: ExpectedPeers,
    cancel: CancellationToken,
) -> Result<(), Infallible> {
    let StopOnDrop(miner) = &miner;
    let mines = miner.status().payout.is_some();
    if mines || stratum.is_some() {
        let began = Instant::now();
        let mut status = network.status();
        let timeout = tokio::select! {
            () = cancel.cancelled() => return Ok(()),
            timeout = expected.timeout(&network) => timeout,
        };
        let is_paced = miner.target_hash_rate().is_some();
        let mut start = StartupDelay {
            timeout: if is_paced { Duration::ZERO } else { timeout },
        };
        let mut works = None;
        loop {
            let sync = status.borrow_and_update().sync;
            let wait = start.waits_until(&sync, began.elapsed());
            let may_work = wait.is_none() && !sync.is_initial_block_download();
            if works != Some(may_work) {
                if mines {
                    miner.set_enabled(may_work);
                }
                if let Some(stratum) = &stratum {
                    stratum.set_enabled(may_work);
                }
                if !may_work || works.is_some() {
                    let state = if may_work {
                        "resumed"
                    } else {
                        "is paused while the node syncs with its peers"
                    };
                    log::info!(paused = !may_work, "mining {state}");
                }
                works = Some(may_work);
            }
            tokio::select! {
                () = cancel.cancelled() => break,
                changed = status.changed() => if changed.is_err() {
                    break;
                },
                () = sleep_until_or_forever(wait.map(|wait| began + wait)) => {}
            }
        }
    }
    cancel.cancelled().await;
    Ok(())
}

/// Sleeps until `end`, or forever if it is `None`.
async fn sleep_until_or_forever(end: Option<Instant>) {
    match end {
        Some(end) => sleep_until(end).await,
        None => pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALONE: SyncState = SyncState::Alone;
    const SYNCED: SyncState = SyncState::Synced { height: 9 };
    const HEADERS: SyncState = SyncState::Headers {
        height: 0,
        target: 9,
    };
    const BLOCKS: SyncState = SyncState::Blocks {
        height: 0,
        target: 9,
    };

    /// Returns whether a node with known peers still delays mining at each (second, sync state).
    fn waits<const N: usize>(states: [(u64, SyncState); N]) -> [bool; N] {
        let mut start = StartupDelay {
            timeout: KNOWN_PEER_TIMEOUT,
        };
        states.map(|(second, sync)| {
            let since = Duration::from_secs(second);
            start.waits_until(&sync, since).is_some()
        })
    }

    // Without the delay, each restart would mine a few stale blocks on the old local tip.
    #[test]
    fn mining_waits_for_the_initial_sync_up_to_a_timeout() {
        let joins = [(0, ALONE), (1, HEADERS), (9, BLOCKS), (10, SYNCED)];
        assert_eq!(waits(joins), [true, true, true, false]);
        let no_peer = [(0, ALONE), (4, ALONE), (5, ALONE)];
        assert_eq!(waits(no_peer), [true, true, false]);
        let endless = [(1, HEADERS), (29, HEADERS), (30, HEADERS)];
        assert_eq!(waits(endless), [true, true, false]);
        // Once the delay has ended, later peer changes do not restart it.
        let later = [(1, SYNCED), (2, ALONE), (3, HEADERS)];
        assert_eq!(waits(later), [false; 3]);
        assert_eq!(waits([(5, ALONE), (6, HEADERS)]), [false; 2]);
    }
}
