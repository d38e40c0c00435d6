//! The Stratum server: accept loop, connection eviction and block submission.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::AtomicU32;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use quarry_chain::{BlockAccepted, ChainHandle, Clock};
use quarry_core::primitives::BlockHash;
use quarry_core::util::sync::lock;
use quarry_core::util::{LogLimiter, log};
use quarry_http::reject_connection;
use quarry_mempool::MempoolHandle;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::{Id, JoinError, JoinHandle, JoinSet};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::connection;
use super::context::ServerContext;
use super::job_source::JobSource;
use super::jobs::Work;
use super::limits::{FAIR_SHARE_SLOTS, MAX_CONNECTIONS, MAX_PER_ADDRESS};
use super::payout::Payouts;
use super::session::FoundBlock;
use super::slot::Slot;
use super::stats::{Stats, StratumInfo, WorkerInfo};

/// Backoff after a failed `accept` (usually "too many open files"), so that the loop does not spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Capacity of the channel that reports parents of rejected blocks to the job source. Further
/// reports would be redundant and are dropped.
const REJECTED_CAPACITY: usize = 8;
/// Error sent, best effort, to a connection that exceeds a connection limit.
const BUSY: &[u8] =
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
    let (enabled, is_enabled) = watch::channel(true);
    let (rejected_sender, rejected) = mpsc::channel(REJECTED_CAPACITY);
    let (work_sender, work) = watch::channel(None);
    let handle = StratumHandle {
        listening: listener.local_addr()?,
        started,
        stats: Arc::default(),
        enabled: Arc::new(enabled),
    };
    let source = JobSource {
        chain: chain.clone(),
        mempool,
        clock: Arc::clone(&clock),
        enabled: is_enabled,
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
        rejections: (LogLimiter::new("rejected miners", 60), String::new()).into(),
    });
    let submitter = Arc::new(BlockSubmitter {
        chain,
        rejected: rejected_sender,
        stats: Arc::clone(&handle.stats),
        last_fork_tip: Mutex::default(),
    });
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
            () = connections.ended(), if !connections.tasks.is_empty() => continue,
            accepted = listener.accept() => accepted,
        };
        let (stream, from) = match accepted {
            Ok((stream, from)) => (stream, from.ip()),
            Err(error) => {
                log::warn!(%error, "cannot accept a Stratum connection");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let now = context.started.elapsed();
        let has_slot = || permits.available_permits() > 0 || connections.evict_for(from, now);
        if !connections.admits(from) || !has_slot() {
            context.log_rejection(from, "the server or this address has too many connections");
            reject_connection(stream, BUSY);
            continue;
        }
        // A permit is either free now or will be as soon as the evicted connection's task exits.
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else {
            break;
        };
        let slot = Arc::new(Slot::new(now, cancel.child_token()));
        let submitter = Arc::clone(&submitter);
        let connection = connection::run(
            (stream, from),
            Arc::clone(&context),
            work.clone(),
            Arc::clone(&slot),
            move |found| Arc::clone(&submitter).submit(found),
        );
        connections.spawn(from, slot, async move {
            connection.await;
            drop(permit);
        });
    }
    drop(listener);
    while !connections.tasks.is_empty() {
        connections.ended().await;
    }
}

/// The connection tasks, with the IP group and slot of each.
#[derive(Default)]
struct Connections {
    tasks: JoinSet<()>,
    of: HashMap<Id, (IpGroup, Arc<Slot>)>,
    count: HashMap<IpGroup, usize>,
}

/// The unit for per-host limits: one IP address, or one /64 for public IPv6, where that is the
/// smallest allocation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct IpGroup(IpAddr);

impl IpGroup {
    fn of(from: IpAddr) -> Self {
        Self(match from.to_canonical() {
            IpAddr::V6(ip)
                if !(ip.is_loopback() || ip.is_unique_local() || ip.is_unicast_link_local()) =>
            {
                IpAddr::V6((ip.to_bits() & u128::MAX << 64).into())
            }
            ip => ip,
        })
    }
}

impl Connections {
    /// Returns whether the per-address limit allows another connection from `from`.
    fn admits(&self, from: IpAddr) -> bool {
        let group = IpGroup::of(from);
        group.0.is_loopback() || self.slot_count(&group) < MAX_PER_ADDRESS
    }

    fn slot_count(&self, group: &IpGroup) -> usize {
        self.count.get(group).copied().unwrap_or(0)
    }

    /// Evicts the least useful connection to admit one from `from`: an idle connection, or else one
    /// from an IP group with more than its fair share of slots. Returns whether a connection was
    /// evicted.
    fn evict_for(&self, from: IpAddr, now: Duration) -> bool {
        let fair = (self.slot_count(&IpGroup::of(from)) + 1).max(FAIR_SHARE_SLOTS);
        let open = self.of.values();
        let open = open.filter(|(_, slot)| !slot.close.is_cancelled());
        let ranked = open.map(|(group, slot)| {
            // Loopback has no fair-share limit, because it may be a proxy for many miners.
            let slot_count = if group.0.is_loopback() { 0 } else { self.slot_count(group) };
            ((slot.is_idle(now), slot_count, slot.idleness(now)), slot)
        });
        let victim = ranked
            .filter(|((is_idle, slot_count, _), _)| *is_idle || *slot_count > fair)
            .max_by_key(|(rank, _)| *rank);
        victim.is_some_and(|(_, slot)| {
            slot.close.cancel();
            true
        })
    }

    fn spawn(
        &mut self,
        from: IpAddr,
        slot: Arc<Slot>,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        let group = IpGroup::of(from);
        let id = self.tasks.spawn(task).id();
        self.of.insert(id, (group, slot));
        *self.count.entry(group).or_default() += 1;
    }

    /// Waits for one connection task to finish. A panic is logged as an error and affects only that
    /// connection.
    async fn ended(&mut self) {
        let id = match self.tasks.join_next_with_id().await {
            None => return,
            Some(Ok((id, ()))) => id,
            Some(Err(error)) => {
                log::error!(%error, "Stratum connection task failed");
                JoinError::id(&error)
            }
        };
        let Some((group, _)) = self.of.remove(&id) else {
            return;
        };
        if let Some(count) = self.count.get_mut(&group) {
            *count -= 1;
            if *count == 0 {
                self.count.remove(&group);
            }
        }
    }
}

/// Submits the blocks that the connections find.
struct BlockSubmitter {
    chain: ChainHandle,
    rejected: mpsc::Sender<BlockHash>,
    stats: Arc<Stats>,
    /// The most recent tip during which a stale block was submitted.
    last_fork_tip: Mutex<Option<BlockHash>>,
}

impl BlockSubmitter {
    /// Returns whether a block on `parent` is stale and another stale block was already submitted
    /// during the current tip. One is enough to show the fork; at a low difficulty, storing them
    /// all would let a miner fill the disk.
    fn is_surplus_stale_block(&self, parent: &BlockHash) -> bool {
        let tip = self.chain.reader().tip().hash;
        // Ignoring poison is safe: each update is a single assignment.
        let mut last_fork_tip = lock(&self.last_fork_tip);
        *parent != tip && last_fork_tip.replace(tip) == Some(tip)
    }

    /// Submits a solved block to the chain, which also has it announced to peers.
    async fn submit(self: Arc<Self>, found: FoundBlock) {
        let FoundBlock { block, worker } = found;
        let (hash, parent) = (block.hash(), block.block().header.prev_block);
        if self.is_surplus_stale_block(&parent) {
            self.stats.stale_block(&worker);
            return;
        }
        match self.chain.submit_found(block).await {
            Ok(BlockAccepted::NewTip { height }) => {
                self.stats.found_block(&worker);
                log::info!(height, %hash, worker = &*worker, "an external miner found a block");
            }
            Ok(BlockAccepted::SideBranch { height }) => {
                self.stats.stale_block(&worker);
                log::info!(height, %hash, worker = &*worker, "an external miner found a stale block");
            }
            Ok(BlockAccepted::AlreadyKnown) => {}
            Err(error) if error.blames_block() => {
                log::error!(%error, %hash, "external miner's block was rejected as invalid; sending empty templates until the tip changes");
                // If the channel is full, the job source already has reports to act on.
                let _ = self.rejected.try_send(parent);
            }
            Err(error) => {
                // The chain writer thread reports its own failure to the node.
                log::debug!(%error, "cannot submit external miner's block");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::net::Ipv4Addr;

    use quarry_chain::testing::TestChain;
    use quarry_core::primitives::Block;

    use super::super::limits::SHARE_TIMEOUT;
    use super::*;
    use crate::testing::{Node, TEST_TIMEOUT};

    fn slot(began: Duration) -> Arc<Slot> {
        Arc::new(Slot::new(began, CancellationToken::new()))
    }

    fn v6(subnet: u16, host: u16) -> IpAddr {
        [0x2001, 0xdb8, 0, subnet, 0, 0, 0, host].into()
    }

    #[tokio::test]
    async fn connections_per_ip_group_are_limited() {
        let mut connections = Connections::default();
        let (here, there) = (IpAddr::from([127, 0, 0, 1]), IpAddr::from([10, 0, 0, 1]));
        let ends = CancellationToken::new();
        let hosts: [fn(u16) -> IpAddr; 3] =
            [|_| [127, 0, 0, 1].into(), |_| [10, 0, 0, 1].into(), |host| v6(1, host)];
        for from in hosts {
            for host in 0..MAX_PER_ADDRESS as u16 {
                assert!(connections.admits(from(host)));
                let slot = slot(Duration::ZERO);
                connections.spawn(from(host), slot, ends.clone().cancelled_owned());
            }
        }
        assert!(!connections.admits(v6(1, 999)) && connections.admits(v6(2, 0)));
        assert!(connections.admits(here) && !connections.admits(there));
        // A dual-stack socket reports IPv4 peers as IPv4-mapped addresses.
        let mapped = |ip: [u8; 4]| IpAddr::from(Ipv4Addr::from(ip).to_ipv6_mapped());
        assert!(connections.admits(mapped([127, 0, 0, 1])));
        assert!(!connections.admits(mapped([10, 0, 0, 1])));
        assert!(connections.admits(IpAddr::from([10, 0, 0, 2])));
        ends.cancel();
        while !connections.tasks.is_empty() {
            connections.ended().await;
        }
        assert!(connections.admits(there));
        assert!(connections.count.is_empty() && connections.of.is_empty());
    }

    // Sending an occasional line must not hold a slot forever, or 512 such connections would lock
    // out all miners.
    #[tokio::test]
    async fn idle_connection_is_evicted_when_full() {
        let mut connections = Connections::default();
        let second = Duration::from_secs(1);
        let slots: Vec<_> = (0..4_u32).map(|at| slot(at * second)).collect();
        for slot in &slots {
            let task = slot.close.clone().cancelled_owned();
            connections.spawn(IpAddr::from([127, 0, 0, 1]), Arc::clone(slot), task);
        }
        slots[0].record_share(10 * second);
        slots[1].record_share(5 * second);
        let closed = || -> Vec<bool> {
            let closed = slots.iter().map(|slot| slot.close.is_cancelled());
            closed.collect()
        };
        // Connections without any share are evicted first, oldest first, then those whose last
        // share is oldest.
        let evict_for = |now: Duration| connections.evict_for([127, 0, 0, 1].into(), now);
        assert!(!evict_for(12 * second), "the third is still in its grace period");
        assert!(evict_for(14 * second));
        assert_eq!(closed(), [false, false, true, false]);
        assert!(evict_for(14 * second));
        assert_eq!(closed(), [false, false, true, true]);
        assert!(!evict_for(14 * second), "the remaining two submit shares");
        assert!(evict_for(SHARE_TIMEOUT + 6 * second));
        assert_eq!(closed(), [false, true, true, true]);
        while connections.tasks.len() > 1 {
            connections.ended().await;
        }
    }

    // Occasional shares are cheap, so without a fair-share limit four addresses could hold all 512
    // slots.
    #[tokio::test]
    async fn active_connection_above_fair_share_is_evicted() {
        let now = Duration::from_secs(1);
        let mining = |from: IpAddr| {
            let mut connections = Connections::default();
            for at in 0..FAIR_SHARE_SLOTS as u64 + 2 {
                let slot = slot(Duration::ZERO);
                slot.record_share(Duration::from_millis(at));
                let task = slot.close.clone().cancelled_owned();
                connections.spawn(from, slot, task);
            }
            connections
        };
        let [many, one] = [1, 2].map(|host| IpAddr::from([10, 0, 0, host]));
        let mut connections = mining(many);
        assert!(!connections.evict_for(many, now));
        for _ in 0..2 {
            assert!(connections.evict_for(one, now));
            connections.ended().await;
        }
        assert!(!connections.evict_for(one, now), "the group is down to its fair share");
        assert!(!mining(Ipv4Addr::LOCALHOST.into()).evict_for(one, now));
    }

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
        assert_eq!(read_until_closed(handle.info().listening).as_bytes(), BUSY);
        cancel.cancel();
        runtime.block_on(task).expect("no panic");
    }

    // On regtest every second hash solves a block, so unlimited stale blocks would fill the disk.
    #[test]
    fn one_stale_block_is_stored_per_tip() {
        let chain = TestChain::new();
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let submitter = Arc::new(BlockSubmitter {
            chain: chain.handle().clone(),
            rejected: mpsc::channel(1).0,
            stats: Arc::default(),
            last_fork_tip: Mutex::default(),
        });
        let parent = || chain.reader().tip().hash;
        let siblings = |parent: BlockHash| -> Vec<Block> {
            let salts = 0..5;
            salts.map(|salt| chain.block_on(parent, Vec::new(), salt)).collect()
        };
        for height in 1..4 {
            for block in siblings(parent()) {
                let (block, worker) = (quarry_chain::PreparedBlock::mined(block), "worker".into());
                runtime.block_on(Arc::clone(&submitter).submit(FoundBlock { block, worker }));
            }
            assert_eq!(chain.reader().tip().height, height);
            let headers = chain.reader().header_count();
            assert_eq!(headers, 1 + 2 * height as usize, "one stale block per tip");
        }
    }
}
