//! Checks whether the node is in sync with its network, and lets a payment wait until it is.
//!
//! A node that is behind may not yet have the transaction that an earlier request with the same
//! idempotency key has sent, so a retry could pay twice. It may also select coins that are already
//! spent in a block that it has not downloaded.

use std::thread::sleep;
use std::time::{Duration, Instant};

use super::context::{Progress, WalletContext};
use super::error::Error;

/// How long `wait` waits for the node to catch up. This is enough to find peers after a start, or
/// to recover from a stalled block request. A longer wait would outlast the timeouts of RPC
/// clients.
const TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How far the node is behind its network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lag {
    /// The node has all the blocks and transactions that it knows of.
    None,
    /// The node looks for its peers, fetches the last few blocks, or fills its mempool.
    Brief,
    /// The node is behind by more than a call should wait for.
    Long,
}

impl Lag {
    /// Measures the node's current lag. Blocking.
    ///
    /// Call this before syncing the wallet. After `Lag::None`, the sync then includes everything
    /// that the network had. In the other order, a block could arrive between the two steps, and
    /// the wallet would lack it although the node reports no lag.
    pub fn of(context: &WalletContext) -> Result<Self, Error> {
        Self::with_progress(context, context.peers.progress())
    }

    /// Derives the lag from the given download progress and the state of the mempool.
    fn with_progress(context: &WalletContext, progress: Progress) -> Result<Self, Error> {
        if progress.is_behind {
            return Ok(Self::Long);
        }
        let is_mempool_loading = !context.mempool.info_blocking()?.is_loaded;
        if progress.is_connecting || progress.height < progress.target || is_mempool_loading {
            Ok(Self::Brief)
        } else {
            Ok(Self::None)
        }
    }
}

/// Waits until the node has no lag. Blocking.
///
/// # Errors
/// [`Error::CatchingUp`] if the lag is long, or outlasts the timeout.
pub fn wait(context: &WalletContext) -> Result<(), Error> {
    wait_until(context, Instant::now() + TIMEOUT)
}

fn wait_until(context: &WalletContext, deadline: Instant) -> Result<(), Error> {
    // The height to reach. It has no limit until the node has heard from its peers.
    let mut sync_target = u32::MAX;
    loop {
        let mut progress = context.peers.progress();
        // Keep the lowest target that peers have reported during this wait. On a busy chain, a new
        // block is always on its way, so a target that rose with it might never be reached.
        if !progress.is_connecting {
            sync_target = sync_target.min(progress.target);
            progress.target = sync_target;
        }
        match Lag::with_progress(context, progress)? {
            Lag::None => return Ok(()),
            Lag::Brief if Instant::now() < deadline => {}
            Lag::Brief | Lag::Long => return Err(Error::CatchingUp),
        }
        context.check_shutdown()?;
        sleep(POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;
    use crate::service::Peers;
    use crate::service::testing::Node;

    const SYNCED: Progress =
        Progress { is_behind: false, is_connecting: false, height: 10, target: 10 };

    /// A network whose progress depends on how often it has been queried.
    struct Scripted {
        progress: fn(u32) -> Progress,
        queries: AtomicU32,
    }

    impl Peers for Scripted {
        fn progress(&self) -> Progress {
            (self.progress)(self.queries.fetch_add(1, Ordering::Relaxed))
        }

        fn is_chain_partial(&self) -> bool {
            false
        }

        fn is_cut_off(&self) -> bool {
            false
        }
    }

    fn scripted(node: &Node, progress: fn(u32) -> Progress) -> WalletContext {
        let queries = AtomicU32::new(0);
        WalletContext { peers: Arc::new(Scripted { progress, queries }), ..node.context.clone() }
    }

    #[test]
    fn wait_ends_although_a_block_is_always_on_its_way() {
        let node = Node::new();
        let context =
            scripted(&node, |queries| Progress { height: queries, target: queries + 3, ..SYNCED });
        assert_eq!(Lag::of(&context).unwrap(), Lag::Brief);
        wait(&context).unwrap();
        // The first query of the wait saw the target 4.
        assert_eq!(context.peers.progress().height, 5);
    }

    #[test]
    fn download_that_follows_the_search_for_peers_ends_the_wait_with_an_error() {
        let node = Node::new();
        let context = scripted(&node, |queries| Progress {
            is_connecting: queries < 3,
            is_behind: queries >= 3,
            ..SYNCED
        });
        assert!(matches!(wait(&context), Err(Error::CatchingUp)));
    }

    #[test]
    fn search_for_peers_that_never_ends_fails_at_the_deadline() {
        let node = Node::new();
        let context = scripted(&node, |_| Progress { is_connecting: true, ..SYNCED });
        let deadline = Instant::now() + 2 * POLL_INTERVAL;
        let waited = wait_until(&context, deadline);
        assert!(matches!(waited, Err(Error::CatchingUp)));
        assert!(Instant::now() >= deadline);
    }
}
