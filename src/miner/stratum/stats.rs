//! In-memory Stratum statistics per worker name, aggregated over all connections that use the name.
//!
//! Every `Duration` that stands for a point in time is the server's uptime.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quarry_core::primitives::PubkeyHash;

use super::difficulty::Difficulty;
use super::limits::MAX_WORKERS;
use super::session::{Event, Now};

/// Time constant of the hash rate average: after this long it reflects 63% of a change. Shares are
/// infrequent, so a shorter one would be noisy.
const TIME_CONSTANT: Duration = Duration::from_secs(120);
/// Shortest period over which a hash rate is estimated, so that an immediate share gives a finite
/// rate.
const MIN_OBSERVED_PERIOD: Duration = Duration::from_secs(1);

/// Statistics of one Stratum worker.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct WorkerInfo {
    /// The name given in `mining.authorize`.
    pub name: String,
    /// The worker's payout address.
    pub payout: PubkeyHash,
    /// The user agent of the worker's most recent connection.
    pub agent: String,
    /// Number of open connections.
    pub connections: u32,
    /// Difficulty of the most recent accepted share.
    pub difficulty: f64,
    /// Hashes per second, estimated from the shares of the last few minutes.
    pub hash_rate: f64,
    /// Number of accepted shares.
    pub accepted: u64,
    /// Number of stale shares.
    pub stale: u64,
    /// Number of shares rejected for other reasons.
    pub rejected: u64,
    /// Number of blocks that became the tip.
    pub blocks_found: u64,
    /// Number of blocks found too late to become the tip.
    pub stale_blocks: u64,
    /// The highest difficulty achieved by any share's hash.
    pub best_share: f64,
    /// Unix time of the most recent accepted share, in seconds.
    pub last_share: Option<u64>,
}

/// Server-wide Stratum statistics. Share and block counts are totals since startup.
#[derive(Debug, Clone, PartialEq)]
pub struct StratumInfo {
    /// The server's listen address.
    pub listening: SocketAddr,
    /// Number of open connections, including those without an authorized worker.
    pub connections: usize,
    /// Number of connected workers.
    pub active_workers: usize,
    /// Total hashes per second, estimated from the shares of the last few minutes.
    pub hash_rate: f64,
    /// Number of accepted shares.
    pub accepted: u64,
    /// Number of stale shares.
    pub stale: u64,
    /// Number of shares rejected for other reasons.
    pub rejected: u64,
    /// Number of blocks that became the tip.
    pub blocks_found: u64,
    /// Number of blocks found too late to become the tip.
    pub stale_blocks: u64,
}

/// A hash rate estimated from shares, as an exponential moving average.
#[derive(Debug, Clone, Copy)]
struct ShareRate {
    /// Exponentially decayed sum of the shares' expected hashes.
    hashes: f64,
    started_at: Duration,
    updated_at: Duration,
}

impl ShareRate {
    const fn new(now: Duration) -> Self {
        Self { hashes: 0.0, started_at: now, updated_at: now }
    }

    /// Returns the fraction that remains after decaying for `time`.
    fn decay(time: Duration) -> f64 {
        (-time.as_secs_f64() / TIME_CONSTANT.as_secs_f64()).exp()
    }

    fn add(&mut self, difficulty: Difficulty, now: Duration) {
        self.hashes =
            self.hashes * Self::decay(now.saturating_sub(self.updated_at)) + difficulty.hashes();
        self.updated_at = now;
    }

    fn per_second(&self, now: Duration) -> f64 {
        let hashes = self.hashes * Self::decay(now.saturating_sub(self.updated_at));
        // Correct the startup bias while the observed period is short relative to the time
        // constant.
        let observed = now.saturating_sub(self.started_at).max(MIN_OBSERVED_PERIOD);
        let observed_weight = 1.0 - Self::decay(observed);
        hashes / (TIME_CONSTANT.as_secs_f64() * observed_weight)
    }
}

/// The statistics of one worker. `info.hash_rate` is not stored, but computed from `rate` on
/// demand.
#[derive(Debug)]
struct Worker {
    info: WorkerInfo,
    rate: ShareRate,
    /// When the worker last authorized or had a share accepted.
    last_seen: Duration,
}

impl Worker {
    fn new(name: &str, payout: PubkeyHash, now: Duration) -> Self {
        Self {
            info: WorkerInfo { name: name.to_owned(), payout, ..WorkerInfo::default() },
            rate: ShareRate::new(now),
            last_seen: now,
        }
    }

    fn record_accepted(&mut self, difficulty: Difficulty, reached: Difficulty, now: Now) {
        self.info.accepted += 1;
        self.info.difficulty = difficulty.value();
        self.info.best_share = self.info.best_share.max(reached.value());
        self.info.last_share = Some(now.unix);
        self.rate.add(difficulty, now.uptime);
        self.last_seen = now.uptime;
    }
}

#[derive(Debug, Default)]
struct Totals {
    connections: usize,
    accepted: u64,
    stale: u64,
    rejected: u64,
    blocks_found: u64,
    stale_blocks: u64,
}

#[derive(Debug, Default)]
struct StatsTable {
    workers: BTreeMap<Arc<str>, Worker>,
    totals: Totals,
}

/// The server's statistics, shared between connections.
#[derive(Debug, Default)]
pub(super) struct Stats(Mutex<StatsTable>);

impl Stats {
    fn table(&self) -> MutexGuard<'_, StatsTable> {
        // Ignoring poison is safe: after a panic a counter is at most one behind.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a new connection.
    pub(super) fn connected(&self) {
        self.table().totals.connections += 1;
    }

    /// Records the closing of a connection on which the workers in `names` were authorized.
    pub(super) fn disconnected(&self, names: &[Arc<str>]) {
        let mut table = self.table();
        table.totals.connections = table.totals.connections.saturating_sub(1);
        for name in names {
            if let Some(worker) = table.workers.get_mut(name) {
                worker.info.connections = worker.info.connections.saturating_sub(1);
            }
        }
        table.prune();
    }

    /// Records an event for the worker called `name`.
    pub(super) fn record(&self, name: &Arc<str>, event: Event, now: Now) {
        let mut table = self.table();
        match event {
            Event::Joined { payout, agent } => table.join(name, payout, agent, now),
            Event::Accepted { difficulty, reached } => {
                table.totals.accepted += 1;
                if let Some(worker) = table.workers.get_mut(name) {
                    worker.record_accepted(difficulty, reached, now);
                }
            }
            Event::Stale => {
                table.totals.stale += 1;
                if let Some(worker) = table.workers.get_mut(name) {
                    worker.info.stale += 1;
                }
            }
            Event::Rejected => {
                table.totals.rejected += 1;
                if let Some(worker) = table.workers.get_mut(name) {
                    worker.info.rejected += 1;
                }
            }
        }
    }

    /// Records a block that became the tip.
    pub(super) fn found_block(&self, name: &Arc<str>) {
        let mut table = self.table();
        table.totals.blocks_found += 1;
        if let Some(worker) = table.workers.get_mut(name) {
            worker.info.blocks_found += 1;
        }
    }

    /// Records a block found too late to become the tip.
    pub(super) fn stale_block(&self, name: &Arc<str>) {
        let mut table = self.table();
        table.totals.stale_blocks += 1;
        if let Some(worker) = table.workers.get_mut(name) {
            worker.info.stale_blocks += 1;
        }
    }

    /// Returns the total hashes per second of all workers.
    pub(super) fn hash_rate(&self, now: Duration) -> f64 {
        self.table().hash_rate(now)
    }

    /// Returns the statistics of all workers, sorted by name.
    pub(super) fn list(&self, now: Duration) -> Vec<WorkerInfo> {
        self.table()
            .workers
            .values()
            .map(|worker| WorkerInfo {
                hash_rate: worker.rate.per_second(now),
                ..worker.info.clone()
            })
            .collect()
    }

    /// Returns the server-wide statistics.
    pub(super) fn info(&self, listening: SocketAddr, now: Duration) -> StratumInfo {
        let table = self.table();
        let is_active = |worker: &&Worker| worker.info.connections > 0;
        StratumInfo {
            listening,
            connections: table.totals.connections,
            active_workers: table.workers.values().filter(is_active).count(),
            hash_rate: table.hash_rate(now),
            accepted: table.totals.accepted,
            stale: table.totals.stale,
            rejected: table.totals.rejected,
            blocks_found: table.totals.blocks_found,
            stale_blocks: table.totals.stale_blocks,
        }
    }
}

impl StatsTable {
    fn hash_rate(&self, now: Duration) -> f64 {
        // `sum` would return -0.0 for an empty iterator.
        self.workers.values().fold(0.0, |sum, worker| sum + worker.rate.per_second(now))
    }

    fn join(&mut self, name: &Arc<str>, payout: PubkeyHash, agent: String, now: Now) {
        let worker = self
            .workers
            .entry(Arc::clone(name))
            .or_insert_with(|| Worker::new(name, payout, now.uptime));
        worker.info.connections += 1;
        worker.info.agent = agent;
        worker.last_seen = now.uptime;
        self.prune();
    }

    /// Drops the least recently seen disconnected workers while there are more than
    /// [`MAX_WORKERS`].
    fn prune(&mut self) {
        let surplus = self.workers.len().saturating_sub(MAX_WORKERS);
        if surplus == 0 {
            return;
        }
        let mut disconnected: Vec<_> = self
            .workers
            .iter()
            .filter(|(_, worker)| worker.info.connections == 0)
            .map(|(name, worker)| (worker.last_seen, Arc::clone(name)))
            .collect();
        disconnected.sort_unstable();
        for (_, name) in disconnected.into_iter().take(surplus) {
            self.workers.remove(&name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Now {
        Now { unix: 1_800_000_000 + seconds, uptime: Duration::from_secs(seconds) }
    }

    fn join() -> Event {
        Event::Joined { payout: PubkeyHash::ZERO, agent: "test".into() }
    }

    #[test]
    fn hash_rate_converges_quickly_and_decays() {
        let (workers, name) = (Stats::default(), Arc::from("w"));
        workers.record(&name, join(), at(0));
        let difficulty = Difficulty::new(1.0).unwrap();
        let share = Event::Accepted { difficulty, reached: difficulty };
        let expected = difficulty.hashes() / 5.0;
        for second in (5..=600).step_by(5) {
            workers.record(&name, share.clone(), at(second));
            let rate = workers.list(at(second).uptime)[0].hash_rate;
            assert!(second < 30 || (rate / expected - 1.0).abs() < 0.2, "{rate}");
        }
        let later = &workers.list(at(3600).uptime)[0];
        assert!(later.hash_rate < expected / 1e6);
        assert_eq!((later.accepted, later.last_share), (120, Some(1_800_000_600)));
    }

    #[test]
    fn found_and_stale_blocks_are_counted_separately() {
        let (workers, name) = (Stats::default(), Arc::from("w"));
        workers.record(&name, join(), at(0));
        workers.found_block(&name);
        workers.stale_block(&name);
        workers.stale_block(&name);
        let worker = &workers.list(at(1).uptime)[0];
        assert_eq!((worker.blocks_found, worker.stale_blocks), (1, 2));
        let address = SocketAddr::from(([127, 0, 0, 1], 3333));
        let info = workers.info(address, at(1).uptime);
        assert_eq!((info.blocks_found, info.stale_blocks), (1, 2));
    }

    #[test]
    fn disconnected_workers_are_pruned_at_limit() {
        let workers = Stats::default();
        let stays: Arc<str> = Arc::from("stays");
        workers.record(&stays, join(), at(0));
        for number in 0..2 * MAX_WORKERS as u64 {
            let name: Arc<str> = Arc::from(format!("w{number}"));
            workers.connected();
            workers.record(&name, join(), at(1 + number));
            workers.disconnected(&[name]);
        }
        let list = workers.list(at(9999).uptime);
        assert_eq!(list.len(), MAX_WORKERS);
        assert!(list.iter().any(|worker| worker.name == "stays"));
        let address = SocketAddr::from(([127, 0, 0, 1], 3333));
        let info = workers.info(address, at(9999).uptime);
        assert_eq!((info.connections, info.active_workers), (0, 1));
    }

    // Connected workers and their shares must be counted even above `MAX_WORKERS`.
    #[test]
    fn connected_workers_are_never_pruned() {
        let workers = Stats::default();
        let names: Vec<Arc<str>> =
            (0..MAX_WORKERS + 100).map(|number| Arc::from(format!("w{number}"))).collect();
        for name in &names {
            workers.connected();
            workers.record(name, join(), at(0));
        }
        for name in &names {
            workers.record(name, Event::Stale, at(1));
        }
        let address = SocketAddr::from(([127, 0, 0, 1], 3333));
        let info = workers.info(address, at(1).uptime);
        assert_eq!(info.active_workers, names.len());
        assert_eq!(info.stale, names.len() as u64);
        for name in &names {
            workers.disconnected(std::slice::from_ref(name));
        }
        assert_eq!(workers.list(at(2).uptime).len(), MAX_WORKERS);
        workers.record(&names[0], Event::Rejected, at(2));
        assert_eq!(workers.info(address, at(2).uptime).rejected, 1);
    }
}
