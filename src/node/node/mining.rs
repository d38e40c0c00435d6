//! Pauses mining while the node is behind the network, because blocks mined on an old tip only
//! create forks.
//!
//! Mining is paused while blocks are being downloaded (`SyncProgress`). Headers with more work
//! do not pause it for long if their blocks never arrive: the sender may have left or be
//! withholding them, and the chain must keep growing.
//!
//! A node that mines before it knows the network's tip can outmine a young or paced network within
//! a second, and so erase its blocks. It therefore first meets the peers that it can find, and syncs
//! from them. One peer is not enough, because that peer may have just started too.

use std::convert::Infallible;
use std::time::Duration;

use quarry_core::util::log;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::chain::ChainReader;
use crate::miner::{MinerHandle, StratumHandle};
use crate::network::NetworkHandle;
use crate::network::sync::SyncState;

/// How long to wait for the first peer if peer addresses are known. Connecting takes a second or
/// two on a slow link.
const KNOWN_PEER_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for mDNS to find the nodes of the LAN. libp2p sends two queries within it.
const MDNS_TIME: Duration = Duration::from_millis(1500);
/// How long after startup peers may delay mining by rejecting the node, or by announcing more
/// blocks than they deliver. An attached lab admits a new node well within this time.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);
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
    /// Returns the startup delay, unless there is no peer to wait for.
    async fn delay(self, network: &NetworkHandle, is_paced: bool) -> Option<StartupDelay> {
        // A node's share of an experiment must not depend on its connections.
        if is_paced && network.controls().allowed.is_some() {
            return None;
        }
        let knows_peers =
            self.configured || self.has_chain && !network.known_peers().await.is_empty();
        (knows_peers || self.mdns).then_some(StartupDelay {
            knows_peers,
            mdns: self.mdns,
        })
    }
}

/// The delay before mining, in which the node meets its peers and syncs from them.
#[derive(Debug, Clone, Copy)]
struct StartupDelay {
    knows_peers: bool,
    mdns: bool,
}

impl StartupDelay {
    fn lasts(
        self,
        sync: &SyncState,
        is_meeting_peers: bool,
        height: u32,
        uptime: Duration,
    ) -> bool {
        let end = match sync {
            // A chain of its own would later replace every block of the network.
            _ if is_meeting_peers && height == 0 => Duration::MAX,
            _ if is_meeting_peers => STARTUP_TIMEOUT,
            SyncState::Headers { .. } | SyncState::Blocks { .. } => STARTUP_TIMEOUT,
            SyncState::Alone if self.knows_peers => KNOWN_PEER_TIMEOUT,
            SyncState::Alone | SyncState::Synced { .. } if self.mdns => MDNS_TIME,
            SyncState::Alone | SyncState::Synced { .. } => Duration::ZERO,
        };
        uptime < end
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
    expected: ExpectedPeers,
    cancel: CancellationToken,
) -> Result<(), Infallible> {
    let StopOnDrop(miner) = &miner;
    let mines = miner.status().payout.is_some();
    if mines || stratum.is_some() {
        let began = Instant::now();
        let mut status = network.status();
        let mut delay = tokio::select! {
            () = cancel.cancelled() => return Ok(()),
            delay = expected.delay(&network, miner.target_hash_rate().is_some()) => delay,
        };
        let mut works = None;
        loop {
            let is_meeting_peers = network.diagnosis().is_meeting_peers;
            let sync = status.borrow_and_update().sync;
            delay = delay.filter(|delay| {
                delay.lasts(&sync, is_meeting_peers, chain.tip().height, began.elapsed())
            });
            let may_work = delay.is_none() && !network.sync_progress(&chain).pauses_mining();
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
                () = sleep(PAUSE_POLL), if !may_work => {}
            }
        }
    }
    cancel.cancelled().await;
    Ok(())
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

    /// Returns the first whole second of uptime at which a node in this state mines.
    fn first_second(knows_peers: bool, sync: SyncState, is_meeting_peers: bool) -> Option<u64> {
        let delay = StartupDelay {
            knows_peers,
            mdns: !knows_peers,
        };
        (0..100).find(|at| !delay.lasts(&sync, is_meeting_peers, 9, Duration::from_secs(*at)))
    }

    // Without the delay, each restart would mine a few stale blocks on the old local tip.
    #[test]
    fn mining_waits_for_the_initial_sync_up_to_a_timeout() {
        for (sync, second) in [(ALONE, 5), (HEADERS, 60), (BLOCKS, 60), (SYNCED, 0)] {
            assert_eq!(first_second(true, sync, false), Some(second), "{sync:?}");
        }
    }

    // Nodes that start together are synced with each other before they meet the network.
    #[test]
    fn new_node_waits_for_mdns_and_for_every_peer_that_it_finds() {
        for sync in [ALONE, SYNCED] {
            assert_eq!(first_second(false, sync, false), Some(2));
            assert_eq!(first_second(false, sync, true), Some(60));
            let delay = StartupDelay {
                knows_peers: false,
                mdns: true,
            };
            assert!(delay.lasts(&sync, true, 0, Duration::from_secs(86_400)));
        }
    }
}
