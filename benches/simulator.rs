//! Benchmark of the simulator: `make bench-sim`.
//!
//! Each case is one `network run --simulate`, which uses one core. Its CPU time includes reading the
//! scenario, building the topology and writing the report. `QUARRY_BENCH` selects parts, from
//! `theory arrivals large scaling`.

#[path = "../tests/shared/harness/mod.rs"]
mod harness;

use std::env;
use std::fs;
use std::process::Stdio;
use std::time::Duration;

use harness::Process;
use serde_json::Value;
use tempfile::TempDir;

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

/// Simulates a scenario with the words of `flags`, and prints the cost. `network.toml` is [`NETWORK`].
fn simulate(scenario: &str, flags: &str) -> Run {
    let directory = TempDir::new().expect("a temporary directory");
    fs::write(directory.path().join("network.toml"), NETWORK).expect("a writable directory");
    let mut command = harness::quarry();
    command
        .current_dir(directory.path())
        .args(["network", "run", scenario]);
    command.args("--simulate --record summary --out results".split(' '));
    command.args(flags.split_whitespace()).stdout(Stdio::null());
    let (before, mut peak) = (harness::children_cpu(), 0);
    let mut child = Process::spawn(&mut command).without_watchdog();
    let status = harness::poll(TIME_LIMIT, POLL_INTERVAL, || {
        peak = harness::peak_resident_kib(child.pid()).unwrap_or(peak);
        child.exit_status()
    });
    assert!(
        status.is_some_and(|status| status.success()),
        "{scenario} {flags} failed"
    );
    let (cpu, peak) = (harness::children_cpu() - before, peak as f64 / 1024.0);
    println!("{scenario} {flags}: {cpu:.2} s, {peak:.0} MiB");
    let summary = fs::read(directory.path().join("results/summary.json"));
    let summary = serde_json::from_slice(&summary.expect("a summary")).expect("valid JSON");
    Run { cpu, peak, summary }
}

fn theory() {
    let race = "--set trials=1e9 --set end.blocks=1e7";
    for (scenario, flags) in [
        ("selfish-mining", "--set blocks=1e7"),
        ("selfish-mining", "--set blocks=1e7 --set block_time=10m"),
        ("race-attack", race),
        (
            "race-attack",
            &format!("{race} --set block_time=10m --set give_up=20"),
        ),
        (
            "stale-rate",
            "--set blocks=1e7 --set block_time=10m --set latency=1s",
        ),
    ] {
        let summary = simulate(scenario, flags).summary;
        let comparison = &summary["comparison"];
        let found =
            &summary["measurements"][comparison["measurement"].as_str().unwrap_or_default()];
        let [value, interval, theory] = ["value", "interval_99", "theory"].map(|key| &found[key]);
        println!("    {value}, 99 % interval {interval}, theory {theory}");
        println!(
            "    {}",
            comparison["explanation"].as_str().unwrap_or_default()
        );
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

fn main() {
    let wanted = env::var("QUARRY_BENCH").unwrap_or_else(|_| "theory arrivals scaling".to_owned());
    for part in wanted.split_whitespace() {
        match part {
            "theory" => theory(),
            "arrivals" => arrivals(),
            "large" => drop(simulate("network.toml", "")),
            "scaling" => scaling(),
            _ => panic!("QUARRY_BENCH names the unknown part {part:?}"),
        }
    }
}
