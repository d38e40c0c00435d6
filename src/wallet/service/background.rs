//! The task that syncs idle wallets. Without it, they would miss events and rescan while a caller
//! waits, and a transaction evicted from the mempool would not be rebroadcast until the next use.

use std::time::{Duration, Instant};

use quarry_chain::events::{
    ChainEvent, Event, EventReader, MempoolEvent, Published, RemovalReason,
};
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::WalletService;
use super::context::WalletContext;
use super::sync::retry_delay;

/// Number of events after which a sync pass runs in any case, well before the log drops them.
const MAX_SKIPPED_EVENTS: usize = 64;
/// Minimum interval between sync passes, so that events are processed in batches.
const MIN_SYNC_INTERVAL: Duration = Duration::from_millis(100);
/// The number of new blocks per `FAST_DOWNLOAD_INTERVAL` from which a download counts as fast, and
/// idle wallets stop syncing until it ends. It is a quarter of the event log's capacity. In a
/// slower download the blocks can be large, and the log would keep them in memory for the waiting
/// wallets.
const FAST_DOWNLOAD_BLOCKS: u32 = 2_000;
const FAST_DOWNLOAD_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between rebroadcasts of inactive outgoing transactions.
pub(super) const REBROADCAST_INTERVAL: Duration = Duration::from_secs(60);

impl WalletService {
    /// Waits for an event that a wallet may need soon. The next pass applies the skipped ones too.
    async fn next_relevant(&self, events: &mut EventReader) {
        for _ in 0..MAX_SKIPPED_EVENTS {
            let Ok(Published { event, .. }) = events.next().await else {
                return;
            };
            let can_wait = match &*event {
                Event::Mempool(MempoolEvent::Added { tx, .. }) => self.all_ignore(tx),
                Event::Chain(ChainEvent::HeadersAdvanced { .. })
                | Event::Peer(_)
                | Event::BlockSeen(_)
                | Event::Released(_) => true,
                Event::Mempool(MempoolEvent::Removed { reason, .. }) => {
                    *reason == RemovalReason::Confirmed
                }
                Event::Chain(_) => false,
            };
            if !can_wait {
                return;
            }
        }
    }

    /// Keeps every open wallet in sync and rebroadcasts periodically, until `cancel` fires.
    ///
    /// # Errors
    /// A sync pass panicked.
    pub async fn run_sync(
        &self,
        context: WalletContext,
        cancel: CancellationToken,
    ) -> Result<(), JoinError> {
        let mut last_rebroadcast = Instant::now();
        let height = || context.reader().tip().height;
        let mut height_before = height();
        let mut measured_at = Instant::now();
        loop {
            // A pass is much shorter than `FAST_DOWNLOAD_INTERVAL`, so one measurement spans
            // several.
            if measured_at.elapsed() >= FAST_DOWNLOAD_INTERVAL {
                height_before = height();
                measured_at = Instant::now();
            }

            // Subscribe before syncing, so that an event during the pass triggers the next one.
            let mut events = context.chain.subscribe();
            let should_rebroadcast = last_rebroadcast.elapsed() >= REBROADCAST_INTERVAL;
            if should_rebroadcast {
                last_rebroadcast = Instant::now();
            }
            let service = self.clone();
            let sync_context = context.clone();
            let is_synced =
                spawn_blocking(move || service.sync(&sync_context, should_rebroadcast)).await?;

            let delay = if is_synced {
                REBROADCAST_INTERVAL.saturating_sub(last_rebroadcast.elapsed())
            } else {
                retry_delay()
            };
            let next_trigger = async {
                let pause = sleep(MIN_SYNC_INTERVAL);
                tokio::select! {
                    () = self.next_relevant(&mut events) => {}
                    () = sleep(delay) => {}
                }
                // Usually the pause is over by now, and has cost no wakeup of its own.
                if pause.deadline() > tokio::time::Instant::now() {
                    pause.await;
                }
                wait_out_download(height_before, FAST_DOWNLOAD_INTERVAL, height).await;
            };
            tokio::select! {
                () = cancel.cancelled() => return Ok(()),
                () = next_trigger => {}
            }
        }
    }
}

/// Waits as long as the chain grows by at least [`FAST_DOWNLOAD_BLOCKS`]: first since
/// `last_height`, and then in each `interval`.
///
/// During such a download, wallets would miss events again and again, and each time look up
/// thousands of addresses. One lookup afterwards costs nothing for a block that does not concern
/// them.
async fn wait_out_download(
    mut last_height: u32,
    interval: Duration,
    mut tip_height: impl FnMut() -> u32,
) {
    loop {
        let height = tip_height();
        if height.saturating_sub(last_height) < FAST_DOWNLOAD_BLOCKS {
            return;
        }
        last_height = height;
        sleep(interval).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn idle_wallets_wait_only_for_a_fast_download() {
        let mut heights = [100, 3_000, 30_000, 31_000, 60_000].into_iter();
        for remaining in [4, 1] {
            wait_out_download(0, Duration::ZERO, || heights.next().unwrap()).await;
            assert_eq!(heights.len(), remaining);
        }
    }
}
