//! The Stratum server's startup, handle and accept loop.

use std::net::SocketAddr;
use std::sync::atomic::AtomicU32;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use quarry_chain::{ChainHandle, Clock};
use quarry_core::util::log;
use quarry_http::reject_connection;
use quarry_mempool::MempoolHandle;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::connection;
use super::connection_set::Connections;
use super::context::ServerContext;
use super::job_source::JobSource;
use super::jobs::Work;
use super::limits::MAX_CONNECTIONS;
use super::payout::Payouts;
use super::slot::Slot;
use super::stats::{Stats, StratumInfo, WorkerInfo};
use super::submitter::BlockSubmitter;

/// Backoff after a failed `accept` (usually "too many open files"), so that the loop does not spin.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// Capacity of the channel that reports parents of rejected blocks to the job source. Further
/// reports would be redundant and are dropped.
const REJECTED_CAPACITY: usize = 8;
/// Error sent, best effort, to a connection that exceeds a connection limit.
const BUSY_RESPONSE: &[u8] =
    b"{\"id\":null,\"result\":null,\"error\":[20,\"too many connections; try again later\",null]}\n";

/// Configuration of the Stratum server.
#[derive(Debug, Clone, Copy)]
pub struct StratumConfig {
    /// Payout settings for mined blocks.
    pub payouts: Payouts,
    /// Maximum concurrent connections, for staying within the file descriptor limit. The server's
    /// built-in limit also applies.
    pub connections: usize,
}

/// A cloneable handle to the Stratum server.
#[derive(Debug, Clone)]
pub struct StratumHandle {
    listening: SocketAddr,
    started: Instant,
    stats: Arc<Stats>,
    enabled: Arc<watch::Sender<bool>>,
}

impl StratumHandle {
    /// Returns server-wide statistics.
    pub fn info(&self) -> StratumInfo {
        self.stats.info(self.listening, self.started.elapsed())
    }

    /// Returns per-worker statistics, sorted by name.
    pub fn workers(&self) -> Vec<WorkerInfo> {
        self.stats.list(self.started.elapsed())
    }

    /// Enables or disables sending jobs, for example during initial block download.
    pub fn set_enabled(&self, enabled: bool) {
        self.enabled.send_replace(enabled);
    }
}

/// Serves Stratum miners on `listener` until `cancel` is triggered. The caller must join the
/// returned task.
///
/// # Errors
/// Fails if the listener's local address is unavailable or the OS random number generator fails.
pub fn serve(
    listener: TcpListener,
    config: StratumConfig,
    chain: ChainHandle,
    mempool: MempoolHandle,
    clock: Clock,
    cancel: CancellationToken,
) -> std::io::Result<(StratumHandle, JoinHandle<()>)> {
    let started = Instant::now();
    let (enabled_sender, enabled) = watch::channel(true);
    let (rejected_sender, rejected) = mpsc::channel(REJECTED_CAPACITY);
    let (work_sender, work) = watch::channel(None);
    let handle = StratumHandle {
        listening: listener.local_addr()?,
        started,
        stats: Arc::default(),
        enabled: Arc::new(enabled_sender),
    };

    let source = JobSource {
        chain: chain.clone(),
        mempool,
        clock: Arc::clone(&clock),
        enabled,
        work: work_sender,
        stats: Arc::clone(&handle.stats),
        started,
    };
    let context = Arc::new(ServerContext {
        spec: Arc::clone(chain.reader().spec()),
        clock,
        started,
        payouts: config.payouts,
        // Start at a random value, so that nodes mining to the same address assign different extra
        // nonces.
        next_extra_nonce: AtomicU32::new(getrandom::u32().map_err(std::io::Error::other)?),
        stats: Arc::clone(&handle.stats),
        rejections: Mutex::default(),
    });
    let submitter =
        Arc::new(BlockSubmitter::new(chain, rejected_sender, Arc::clone(&handle.stats)));

    let limit = config.connections.min(MAX_CONNECTIONS);
    // Run both in one task, so that a panic in either ends the task and the node notices.
    let task = tokio::spawn(async move {
        tokio::join!(
            source.run(rejected, cancel.clone()),
            accept(listener, limit, context, submitter, work, cancel.clone()),
        );
    });
    Ok((handle, task))
}

/// Accepts up to `limit` concurrent connections until cancelled, then waits for their tasks.
async fn accept(
    listener: TcpListener,
    limit: usize,
    context: Arc<ServerContext>,
    submitter: Arc<BlockSubmitter>,
    work: watch::Receiver<Option<Arc<Work>>>,
    cancel: CancellationToken,
) {
    let permits = Arc::new(Semaphore::new(limit));
    let mut connections = Connections::default();
    loop {
        let accepted = tokio::select! {
            () = cancel.cancelled() => break,
            () = connections.ended(), if !connections.is_empty() => continue,
            accepted = listener.accept() => accepted,
        };
        let (stream, from) = match accepted {
            Ok((stream, from)) => (stream, from.ip()),
            Err(error) => {
                log::warn!(%error, "cannot accept a Stratum connection");
                sleep(ACCEPT_BACKOFF).await;
                continue;
            }
        };

        let now = context.started.elapsed();
        let has_slot = connections.admits(from)
            && (permits.available_permits() > 0 || connections.evict_for(from, now));
        if !has_slot {
            context.log_rejection(from, "the server or this address has too many connections");
            reject_connection(stream, BUSY_RESPONSE);
            continue;
        }

        // A permit is either free now or will be as soon as the evicted connection's task exits.
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else {
            break;
        };
        let slot = Arc::new(Slot::new(now, cancel.child_token()));
        let submitter = Arc::clone(&submitter);
        let connection = connection::run(
            stream,
            from,
            Arc::clone(&context),
            work.clone(),
            Arc::clone(&slot),
            move |block| Arc::clone(&submitter).submit(block),
        );
        connections.spawn(from, slot, async move {
            connection.await;
            drop(permit);
        });
    }

    drop(listener);
    while !connections.is_empty() {
        connections.ended().await;
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;
    use crate::testing::{Node, TEST_TIMEOUT};

    /// Connects and returns everything that the server sends before it closes the connection.
    fn read_until_closed(address: SocketAddr) -> String {
        let mut text = String::new();
        let mut stream = std::net::TcpStream::connect(address).expect("the server is listening");
        stream.set_read_timeout(Some(TEST_TIMEOUT)).expect("a timeout above 0");
        stream.read_to_string(&mut text).expect("the server closes the connection");
        text
    }

    // A non-blocking tokio write on a newly accepted socket would hardly ever deliver this error.
    #[test]
    fn connection_over_limit_receives_error() {
        let node = Node::new();
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let cancel = CancellationToken::new();
        let config =
            StratumConfig { payouts: Payouts { address_version: 0, node: None }, connections: 0 };
        let (handle, task) = runtime.block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
            let (chain, mempool) = (node.chain.handle().clone(), node.mempool().clone());
            let clock = Arc::clone(&node.clock);
            serve(listener, config, chain, mempool, clock, cancel.clone())
                .expect("the server starts")
        });
        assert_eq!(read_until_closed(handle.info().listening).as_bytes(), BUSY_RESPONSE);
        cancel.cancel();
        runtime.block_on(task).expect("no panic");
    }
}
