//! Deterministic network simulation in virtual time. Runs Quarry's sync state machine, peer scoring
//! and headers presync on 5 to 200 hosts, with latency, loss, limited bandwidth, partitions,
//! crashes, clock skew and malicious hosts.
//!
//! The seed determines the whole run. Every seed must satisfy these invariants:
//!
//! - Once the network is connected and quiet, all honest hosts converge on one tip.
//! - No honest host is banned.
//! - No buffer exceeds its limit.
//! - The same seed produces the same trace.
//!
//! `make sim SEEDS=…` runs more seeds; see `docs/dev/testing.md`.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use itertools::Itertools;
use quarry_core::util::limits::sized;

use super::sim::{END, LAST_BLOCKS, Report, SECOND, World};

/// Environment variable and default for the number of seeds, and for the first seed.
const SEEDS: (&str, u64) = ("QUARRY_SIM_SEEDS", 16);
const FIRST: (&str, u64) = ("QUARRY_SIM_FIRST", 1);
/// The variable that names a file for the seeds' traces, which a refactoring must not change.
const TRACES: &str = "QUARRY_SIM_TRACES";
/// Interval of progress reports, in seeds, so that an interrupted run still shows results.
const REPORT_EVERY: usize = 500;

fn setting((name, default): (&str, u64)) -> u64 {
    match std::env::var(name) {
        Ok(text) => text.parse().unwrap_or_else(|_| panic!("{name} is not a number: {text}")),
        Err(_) => default,
    }
}

/// Runs one simulation and checks convergence. The other invariants are checked during the run.
fn run(seed: u64, hosts: Option<usize>) -> World {
    let mut world = World::new(seed, hosts);
    world.run(END);
    let tips = world.tips();
    let heights: Vec<_> = tips.iter().map(|tip| world.block_store.height(tip)).collect();
    let agree = tips.iter().all(|tip| *tip == tips[0]);
    assert!(agree, "honest hosts did not converge, heights {heights:?}\n{}", world.describe());
    for host in &world.hosts {
        assert!(host.up, "plans end with all hosts up");
        assert!(host.chain.header_count() <= world.block_store.len());
    }
    world
}

/// After any combination of failures, the network converges on one tip.
///
/// Covers scenario P17.
#[test]
fn networks_converge_for_every_seed() {
    let (first, count) = (setting(FIRST), sized(1, setting(SEEDS)));
    let next = AtomicU64::new(first);
    let results = Mutex::new(Results::default());
    let started = Instant::now();
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= first + count {
                        break;
                    }
                    let result =
                        catch_unwind(AssertUnwindSafe(|| Outcome::of(seed, &run(seed, None))));
                    let mut results = results.lock().unwrap_or_else(PoisonError::into_inner);
                    match result {
                        Ok(outcome) => results.outcomes.push(outcome),
                        Err(_) => {
                            eprintln!("seed {seed} violated an invariant");
                            results.failed.push(seed);
                        }
                    }
                    if results.count().is_multiple_of(REPORT_EVERY) {
                        results.print_summary(started);
                    }
                }
            });
        }
    });
    let results = results.into_inner().unwrap_or_else(PoisonError::into_inner);
    results.print_summary(started);
    if let Ok(file) = std::env::var(TRACES) {
        let traces = results.outcomes.iter().map(|it| it.trace).sorted();
        let lines = traces.map(|(seed, trace)| format!("{seed} {trace:016x}\n"));
        std::fs::write(file, lines.collect::<String>()).unwrap();
    }
    let failed = results.failed;
    assert!(failed.is_empty(), "seeds that violated an invariant: {failed:?}");
}

/// Results of the seeds run so far.
#[derive(Default)]
struct Results {
    outcomes: Vec<Outcome>,
    /// Seeds that violated an invariant.
    failed: Vec<u64>,
}

/// Summary of one successful run.
struct Outcome {
    /// The seed, and the hash of all that sync did.
    trace: (u64, u64),
    hosts: usize,
    /// Seconds from the end of regular mining until convergence.
    converged_after: Option<u64>,
    report: Report,
}

impl Outcome {
    fn of(seed: u64, world: &World) -> Self {
        let after = |time: u64| time.saturating_sub(LAST_BLOCKS) / SECOND;
        Self {
            trace: (seed, world.trace),
            hosts: world.hosts.len(),
            converged_after: world.converged_at.map(after),
            report: world.report.clone(),
        }
    }
}

impl Results {
    fn count(&self) -> usize {
        self.outcomes.len() + self.failed.len()
    }

    fn print_summary(&self, started: Instant) {
        let hosts: usize = self.outcomes.iter().map(|outcome| outcome.hosts).sum();
        let mut all = Report::default();
        for outcome in &self.outcomes {
            all.add(&outcome.report);
        }
        let seconds = started.elapsed().as_secs_f64();
        println!(
            "{} networks, {hosts} hosts, in {seconds:.1} s, {} failed {:?}: {all:?}",
            self.count(),
            self.failed.len(),
            self.failed,
        );
        let outcomes = self.outcomes.iter();
        let mut after: Vec<_> = outcomes.filter_map(|outcome| outcome.converged_after).collect();
        after.sort_unstable();
        let at = |percent: usize| after.get(after.len().saturating_sub(1) * percent / 100);
        println!(
            "seconds from the last regular block to convergence: median {:?}, p95 {:?}, max {:?}",
            at(50),
            at(95),
            at(100)
        );
    }
}

/// Regression seeds: hosts must not keep waiting for withheld or nonexistent blocks while their
/// peers offer a chain that can be downloaded.
///
/// Covers scenario P17.
#[test]
fn regression_seeds_converge() {
    for seed in [72, 284, 762, 1239] {
        run(seed, None);
    }
}

#[test]
#[ignore = "`make test-long` runs it"]
fn two_hundred_hosts_converge_long_variant() {
    let world = run(7, Some(200));
    assert_eq!(world.hosts.len(), 200);
}

#[test]
fn same_seed_produces_the_same_trace() {
    for seed in 1..=sized(1, 3) {
        let (one, other) = (run(seed, Some(12)), run(seed, Some(12)));
        assert_eq!(one.trace, other.trace, "seed {seed}");
        assert_ne!(one.trace, run(seed + 100, Some(12)).trace);
    }
}

/// Checks that the seeds actually exercise reorgs, headers presync, bans, slow responses and ranges.
#[test]
fn seeds_exercise_reorgs_presync_and_bans() {
    let mut all = Report::default();
    for seed in 1..=12 {
        all.add(&run(seed, None).report);
    }
    assert!(all.reorgs >= 20 && all.deepest_reorg >= 3, "{all:?}");
    assert!(all.presyncs > 0 && all.bans > 0 && all.slow_responses > 0, "{all:?}");
    assert!(all.range_blocks > 0, "{all:?}");
}
