//! The task that keeps the wallets' books in step while nobody asks them.
//!
//! Without it a wallet that nobody uses for a while would miss events and have to read blocks while somebody waits, and a payment
//! that left the mempool would be sent again only at the next use.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::{JoinError, spawn_blocking};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::rpc::context::RpcContext;

/// The least pause between two looks: what happens in it is taken in at once.
const PAUSE: Duration = Duration::from_millis(100);
/// How often payments that wait nowhere are sent again.
const SEND_AGAIN_EVERY: Duration = Duration::from_secs(60);

/// Follows the chain and the mempool with every loaded wallet until `cancel`.
///
/// # Errors
/// A panic.
pub async fn follow_wallets(
    context: Arc<RpcContext>,
    cancel: CancellationToken,
) -> Result<(), JoinError> {
    let mut last_sent = Instant::now();
    loop {
        // Before the look: what happens during it is seen by the next one.
        let mut events = context.chain.subscribe();
        let sends_again = last_sent.elapsed() >= SEND_AGAIN_EVERY;
        if sends_again {
            last_sent = Instant::now();
        }
        let inner = Arc::clone(&context);
        spawn_blocking(move || inner.wallet.follow(&inner, sends_again)).await?;
        let something_happens = async {
            sleep(PAUSE).await;
            tokio::select! {
                _ = events.next() => {}
                () = sleep(SEND_AGAIN_EVERY.saturating_sub(last_sent.elapsed())) => {}
            }
        };
        tokio::select! {
            () = cancel.cancelled() => return Ok(()),
            () = something_happens => {}
        }
    }
}
