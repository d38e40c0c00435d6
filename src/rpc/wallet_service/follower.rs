//! Background task that keeps idle wallets in sync.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::{JoinError, spawn_blocking};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::rpc::context::RpcContext;

/// Minimum interval between sync passes, so that events are processed in batches.
const PAUSE: Duration = Duration::from_millis(100);
/// Interval between rebroadcasts of wallet transactions that are neither confirmed nor in the
/// mempool.
const REBROADCAST_INTERVAL: Duration = Duration::from_secs(60);

/// Follows the chain and the mempool with every loaded wallet until `cancel`.
///
/// # Errors
/// A panic.
pub async fn sync_wallets(
    context: Arc<RpcContext>,
    cancel: CancellationToken,
) -> Result<(), JoinError> {
    let mut last_sent = Instant::now();
    loop {
        // Subscribe before syncing, so that an event during the pass triggers the next one.
        let mut events = context.chain.subscribe();
        let should_rebroadcast = last_sent.elapsed() >= REBROADCAST_INTERVAL;
        if should_rebroadcast {
            last_sent = Instant::now();
        }
        let inner = Arc::clone(&context);
        spawn_blocking(move || inner.wallet.sync(&inner, should_rebroadcast)).await?;
        let something_happens = async {
            sleep(PAUSE).await;
            tokio::select! {
                _ = events.next() => {}
                () = sleep(REBROADCAST_INTERVAL.saturating_sub(last_sent.elapsed())) => {}
            }
        };
        tokio::select! {
            () = cancel.cancelled() => return Ok(()),
            () = something_happens => {}
        }
    }
}
