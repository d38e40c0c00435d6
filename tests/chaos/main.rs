//! A seeded random walk on real node processes: bursts of blocks, small and large payments, large
//! blocks, quick blocks over links that open late, cuts, link shapes, invalidations, reorgs, mock
//! times and restarts. It runs on 3 to 8 nodes, and on 12 to 24 ordinary peers behind a hub or in
//! two LANs (`topology`).
//!
//! The seed determines the topology and the steps, but not the timing. After each step, or each
//! group of racing steps, these invariants must hold:
//!
//! - Exactly the open links are connected (`convergence`).
//! - Each node is on the valid chain with the most work that it can reach (`tips`).
//! - Connected nodes with the same tip agree on the mempool (`mempools`).
//! - No node needed the periodic poll, penalized a peer, logged an error or exited (`health`).
//!
//! `jobs` tests parallel CI jobs instead. `make chaos` runs more of both; see `docs/dev/testing.md`.

#![cfg(unix)]

mod client;
mod convergence;
mod health;
mod jobs;
mod layout;
mod mempools;
mod observer;
mod plan;
mod script;
mod shell;
mod step;
mod tips;
mod topology;
mod walk;

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Instant;

use test_support::harness::{self, Process};
use test_support::namespace;
use topology::Family;
use walk::{Counts, Options, Outcome};

/// Environment variables, with the defaults of the short run.
const SEEDS: (&str, u64) = ("QUARRY_CHAOS_SEEDS", 4);
const FIRST: (&str, u64) = ("QUARRY_CHAOS_FIRST", 1);
const STEPS: (&str, u64) = ("QUARRY_CHAOS_STEPS", 30);
/// Seeds that run at once. A walk mostly waits, so there are more of them than cores.
const JOBS: (&str, u64) = ("QUARRY_CHAOS_JOBS", 5);
/// The nodes' log filter, such as `info,quarry::network=debug`.
const LOG: &str = "QUARRY_CHAOS_LOG";
/// Another binary to test, such as an older release.
const BINARY: &str = "QUARRY_TEST_BINARY";
/// Marks the copy of this program that runs in a network namespace.
const INSIDE: &str = "QUARRY_CHAOS_INSIDE";
/// That copy's exit code after a success. It would exit with 0 if it found no test to run.
const PASSED: i32 = 42;

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|text| !text.is_empty())
}

fn setting((name, default): (&str, u64)) -> u64 {
    variable(name).map_or(default, |text| {
        let number = text.parse();
        number.unwrap_or_else(|_| panic!("{name} is not a number: {text}"))
    })
}

#[test]
fn network_walk_converges_without_polls_or_penalties() {
    let seeds = setting(FIRST)..setting(FIRST) + harness::sized(1, setting(SEEDS));
    run_seeds(Family::Small, seeds, harness::sized(8, setting(STEPS) as usize));
}

#[test]
fn payments_reach_every_node_behind_a_hub() {
    run_seeds(Family::Star, 1..2, plan::OPENING_PAYMENTS);
}

#[test]
#[ignore = "`make chaos-network` runs it"]
fn large_networks_converge_behind_a_firewall() {
    if variable(INSIDE).is_some() {
        let seeds = setting(FIRST)..setting(FIRST) + setting(SEEDS);
        run_seeds(Family::Large, seeds, setting(STEPS) as usize);
        std::process::exit(PASSED);
    }
    let probe = "nft list ruleset && setpriv --regid 1 --clear-groups true";
    let Some(mut command) = namespace::command(probe) else {
        return harness::skipped(
            "large networks",
            "their firewall needs root, 'unshare', 'setpriv' and 'nft'",
        );
    };
    command.arg(std::env::current_exe().expect("this program has a path"));
    command.args(["--ignored", "--nocapture", "behind_a_firewall"]);
    let mut copy = Process::spawn(command.env(INSIDE, "1")).without_watchdog();
    assert_eq!(copy.wait().code(), Some(PASSED), "the walks failed");
}

fn run_seeds(family: Family, seeds: Range<u64>, steps: usize) {
    let binary = variable(BINARY);
    let options = Options {
        family,
        steps,
        are_counters_optional: binary.is_some(),
        binary: binary.as_deref().unwrap_or(harness::binary()).into(),
        log_filter: variable(LOG),
    };
    let next = AtomicU64::new(seeds.start);
    let job = || {
        let claimed = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        let claimed = claimed.take_while(|seed| seeds.contains(seed));
        let outcomes = claimed.map(|seed| (seed, run_and_print(seed, &options)));
        outcomes.collect::<Vec<_>>()
    };
    let started = Instant::now();
    let mut outcomes = Vec::new();
    thread::scope(|scope| {
        let jobs: Vec<_> = (0..setting(JOBS).max(1)).map(|_| scope.spawn(job)).collect();
        for job in jobs {
            outcomes.extend(job.join().expect("the walk itself does not panic"));
        }
    });

    let ran = total(outcomes.iter().map(|(_, outcome)| &outcome.ran));
    let rejected = total(outcomes.iter().map(|(_, outcome)| &outcome.rejected));
    println!("steps that ran: {ran:?}\nsteps that a node rejected: {rejected:?}");
    let (steps, seconds) = (ran.values().sum::<usize>(), started.elapsed().as_secs());
    println!("total: {steps} steps, {} seeds, {seconds} s", outcomes.len());
    outcomes.retain(|(_, outcome)| outcome.failure.is_some());
    let mut failed: Vec<_> = outcomes.iter().map(|(seed, _)| seed).collect();
    failed.sort_unstable();
    assert!(failed.is_empty(), "seeds that failed: {failed:?}");
}

/// The short run of `make chaos-payments`.
#[test]
fn payments_arrive_exactly_once_with_fixed_seeds() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/payments/walk.py");
    let mut walk = harness::command("python3");
    walk.envs([harness::SMALL_LIMITS]);
    // Without payments, the walk has only its last phase.
    let size: &[&str] = harness::sized(&["--payments=0"], &[]);
    let summary =
        harness::stdout_of(walk.args(["-B", script, "--quarry", harness::binary()]).args(size));
    println!("{summary}");
}

fn run_and_print(seed: u64, options: &Options) -> Outcome {
    let started = Instant::now();
    let outcome = walk::run(seed, options);
    let (steps, seconds) = (outcome.ran.values().sum::<usize>(), started.elapsed().as_secs());
    let line = format!("seed {seed} ({}): {steps} steps, {seconds} s", outcome.topology);
    match &outcome.failure {
        Some(report) => println!("{report}\n{line}, FAILED"),
        None => println!("{line}, ok"),
    }
    outcome
}

fn total<'a>(all: impl Iterator<Item = &'a Counts>) -> Counts {
    let mut total = Counts::new();
    for (kind, count) in all.flatten() {
        *total.entry(kind).or_default() += count;
    }
    total
}
