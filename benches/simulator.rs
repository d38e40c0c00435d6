//! Benchmark of the simulator: `make bench-sim`.
//!
//! A simulated case is one `network run --simulate`, which uses one core. Its CPU time includes reading the
//! scenario, building the topology and writing the report. `QUARRY_BENCH` selects parts, from
//! `theory arrivals large scaling graph agreement`. The last one runs real nodes, for about 17 minutes.

use std::env;
use std::fs;
use std::process::Stdio;
use std::time::Duration;

use quarry_sim::model::random::Random;
use quarry_sim::model::topology::Topology;
use serde_json::Value;
use tempfile::TempDir;
use test_support::harness::{self, Process};

const TIME_LIMIT: Duration = Duration::from_secs(1_800);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const NETWORK: &str = "[network]\ntopology = 'random:8'\nlatency = '100ms'\nblock_time = '10m'\n\
                       nodes = 10000\n[end]\nblocks = 1000000\n";

/// What one run has cost, and its `summary.json`.
struct Run {
    /// In seconds.
    cpu: f64,
    /// In MiB.
    peak: f64,
    summary: Value,
}

/// Runs a scenario with the words of `flags`. `network.toml` is [`NETWORK`].
fn run(scenario: &str, flags: &str) -> Run {
    let directory = TempDir::new().expect("a temporary directory");
    fs::write(directory.path().join("network.toml"), NETWORK).expect("a writable directory");
    let mut command = harness::quarry();
    command.current_dir(directory.path()).args(["network", "run", scenario]);
    command.args("--record summary --out results".split(' '));
    command.args(flags.split_whitespace()).stdout(Stdio::null());
    let (before, mut peak) = (harness::children_cpu(), 0);
    let mut child = Process::spawn(&mut command).without_watchdog();
    let status = harness::poll(TIME_LIMIT, POLL_INTERVAL, || {
        peak = harness::peak_resident_kib(child.pid()).unwrap_or(peak);
        child.exit_status()
    });
    assert!(status.is_some_and(|status| status.success()), "{scenario} {flags} failed");
    let (cpu, peak) = (harness::children_cpu() - before, peak as f64 / 1024.0);
    let summary = fs::read(directory.path().join("results/summary.json"));
    let summary = serde_json::from_slice(&summary.expect("a summary")).expect("valid JSON");
    Run { cpu, peak, summary }
}

/// Simulates a scenario, and prints the cost.
fn simulate(scenario: &str, flags: &str) -> Run {
    let run = run(scenario, &format!("--simulate {flags}"));
    println!("{scenario} {flags}: {:.2} s, {:.0} MiB", run.cpu, run.peak);
    run
}

fn theory() {
    let race = "--set trials=1e9 --set end.blocks=1e7";
    for (scenario, flags) in [
        ("selfish-mining", "--set blocks=1e7"),
        ("selfish-mining", "--set blocks=1e7 --set block_time=10m"),
        ("race-attack", race),
        ("race-attack", &format!("{race} --set block_time=10m --set give_up=20")),
        ("stale-rate", "--set blocks=1e7 --set block_time=10m --set latency=1s"),
    ] {
        let summary = simulate(scenario, flags).summary;
        let comparison = &summary["comparison"];
        let found =
            &summary["measurements"][comparison["measurement"].as_str().unwrap_or_default()];
        let [value, interval, theory] = ["value", "interval_99", "theory"].map(|key| &found[key]);
        println!("    {value}, 99 % interval {interval}, theory {theory}");
        println!("    {}", comparison["explanation"].as_str().unwrap_or_default());
    }
}

fn arrivals() {
    for jitter in ["0ms", "50ms"] {
        let flags = format!("--propagate-all --set blocks=2000 --set jitter={jitter}");
        let millions = 2_000.0 * 9_999.0 / 1e6 / simulate("network.toml", &flags).cpu;
        println!("    {millions:.2} million arrivals per second");
    }
}

fn scaling() {
    let base = simulate("network.toml", "");
    for flags in ["--set blocks=1e7", "--set nodes=1e5"] {
        let run = simulate("network.toml", flags);
        let (time, memory) = (run.cpu / base.cpu, run.peak / base.peak);
        println!("    {time:.2} times the time, {memory:.2} times the memory");
    }
}

/// Times a run of one block on a graph file. Each link has a latency of its own, and the rows are in no order.
fn graph() {
    let directory = TempDir::new().expect("a temporary directory");
    let mut random = Random::new(1, "graph");
    let flags = [10_000, 100_000].map(|nodes| {
        let mut links = Topology::Random(16).edges(nodes, 1).expect("enough nodes");
        links.sort_by_cached_key(|_| random.fraction().to_bits());
        let mut text = "source,target,latency_ms\n".to_owned();
        for (a, b) in links {
            text += &format!("{a},{b},{:.3}\n", 5.0 + 200.0 * random.fraction());
        }
        let path = directory.path().join(format!("{nodes}.csv"));
        fs::write(&path, text).expect("a writable directory");
        format!("--simulate --set blocks=1 --set nodes={nodes} --set links={}", path.display())
    });
    let turns = [(); 5].map(|()| flags.each_ref().map(|flags| run("network.toml", flags).cpu));
    let [small, large] = [0, 1].map(|size| {
        let mut seconds = turns.map(|turn| turn[size]);
        seconds.sort_by(f64::total_cmp);
        seconds[seconds.len() / 2]
    });
    println!(
        "80,000 links: {small:.2} s; 800,000 links: {large:.2} s, {:.2} times as long",
        large / small
    );
}

fn agreement() {
    let ring = "--set nodes=8 --set topology=ring --set latency=100ms";
    for (scenario, flags) in [("stale-rate", ring), ("stale-rate", ""), ("selfish-mining", "")] {
        let summary = run(scenario, flags).summary;
        let found = &summary["measurements"]["model_agreement"];
        println!(
            "{scenario} {flags}: model_agreement {} of {} blocks, overloaded: {}",
            found["value"], found["samples"], summary["overloaded"]
        );
    }
}

fn main() {
    let wanted = env::var("QUARRY_BENCH")
        .unwrap_or_else(|_| "theory arrivals scaling graph agreement".to_owned());
    for part in wanted.split_whitespace() {
        match part {
            "theory" => theory(),
            "arrivals" => arrivals(),
            "large" => drop(simulate("network.toml", "")),
            "scaling" => scaling(),
            "graph" => graph(),
            "agreement" => agreement(),
            _ => panic!("QUARRY_BENCH names the unknown part {part:?}"),
        }
    }
}
