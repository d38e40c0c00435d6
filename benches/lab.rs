//! Benchmark of the lab: `make bench-lab`. `QUARRY_BENCH` selects among the parts `start`, `large`,
//! `largest`, `ring`, `latency` and `shares`; the default is all of them, which takes about 20 minutes.

use std::collections::HashMap;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};
use std::{env, fs};

use serde_json::Value;
use tempfile::TempDir;
use test_support::harness;

/// The 99.5th percentile of the standard normal distribution.
const Z_99: f64 = 2.576;

fn main() {
    let chosen = env::var("QUARRY_BENCH").unwrap_or_default();
    let parts: [(&str, fn()); 6] = [
        ("start", start),
        ("large", large),
        ("largest", largest),
        ("ring", ring),
        ("latency", latency),
        ("shares", shares),
    ];
    for (name, part) in parts {
        if chosen.is_empty() || chosen.split(' ').any(|word| word == name) {
            part();
        }
    }
}

/// A detached lab, which is stopped when dropped.
struct Lab {
    dir: TempDir,
    /// Seconds from the command until all nodes were linked and the dashboard's page was read.
    startup: f64,
    url: String,
}

impl Lab {
    fn start(flags: &str) -> Self {
        let dir = TempDir::new().expect("a temporary directory");
        let mut lab = Self { dir, startup: 0.0, url: String::new() };
        let begin = Instant::now();
        let status = lab.run(&format!("--detach --dashboard-listen 127.0.0.1:0 {flags}"));
        lab.url = status["dashboard"].as_str().expect("a URL").to_owned();
        assert!(lab.get("").read_to_string().expect("the page").contains("<html"));
        lab.startup = begin.elapsed().as_secs_f64();
        lab
    }

    fn run(&self, words: &str) -> Value {
        let mut command = harness::quarry();
        command.arg("--datadir").arg(self.dir.path()).args(["--json", "network"]);
        let output = harness::stdout_of(command.args(words.split_whitespace()));
        serde_json::from_str(&output).expect("JSON")
    }

    fn get(&self, path: &str) -> ureq::Body {
        let request = ureq::get(format!("{}{path}", self.url)).config().proxy(None).build();
        request.call().expect("the dashboard responds").into_body()
    }

    fn nodes(&self) -> Vec<Value> {
        self.run("status")["nodes"].as_array().expect("nodes").clone()
    }

    /// Returns the `block_seen` records since mining began, live, and the time when it began.
    fn arrivals(&self) -> (f64, impl Iterator<Item = Value> + use<>) {
        let lines =
            BufReader::new(self.get("api/events").into_reader()).lines().map_while(Result::ok);
        let mut records = lines
            .filter_map(|line| serde_json::from_str::<Vec<Value>>(line.strip_prefix("data:")?).ok())
            .flatten();
        let started =
            records.find(|record| record["type"] == "started").expect("the lab has started");
        (time(&started), records.filter(|record| record["type"] == "block_seen"))
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if !self.url.is_empty() {
            self.run("down");
        }
    }
}

fn time(record: &Value) -> f64 {
    record["t"].as_f64().expect("a time")
}

/// Returns the median, minimum and maximum.
fn spread(mut values: Vec<f64>) -> String {
    values.sort_by(f64::total_cmp);
    let count = values.len();
    format!("{:.2} ({:.2} to {:.2}, n = {count})", values[count / 2], values[0], values[count - 1])
}

fn start() {
    let times = (0..5).map(|_| Lab::start("--nodes 8").startup).collect();
    println!("8 nodes, linked, funded and served: {} s", spread(times));
}

/// Returns the number after `name` in a file of a process's directory in `/proc`.
fn proc_field(pid: u64, file: &str, name: &str) -> u64 {
    let text = fs::read_to_string(format!("/proc/{pid}/{file}")).expect("the process runs");
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    let number = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
    number.expect("the field")
}

/// Returns the disk space of a file or of a directory tree, including reserved space.
fn disk_bytes(path: &Path) -> u64 {
    // A running node can delete a file at any time.
    let own = fs::symlink_metadata(path).map_or(0, |metadata| metadata.blocks() * 512);
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    own + entries.map(|entry| disk_bytes(&entry.path())).sum::<u64>()
}

fn large() {
    const WATCHED: Duration = Duration::from_secs(60);
    let lab = Lab::start("--nodes 200 --topology random:4 --block-time 5s");
    let pid = |node: &Value| node["pid"].as_u64().expect("the node runs");
    let pids = Vec::from_iter(lab.nodes().iter().map(pid));
    let lab_pid = proc_field(pids[0], "status", "PPid:");
    let all = || pids.iter().chain([&lab_pid]);
    let cpu = || all().map(harness::process_cpu).sum::<f64>();
    let before = cpu();
    sleep(WATCHED);
    let cores = (cpu() - before) / WATCHED.as_secs_f64();
    let pss = |pid: &u64| proc_field(*pid, "smaps_rollup", "Pss:") as f64 / 1024.0;
    let memory = spread(pids.iter().map(pss).collect());
    let disk = (disk_bytes(lab.dir.path()) >> 10) as f64 / 1024.0 / pids.len() as f64;
    lab.run("pause");
    lab.run("mine 1");
    let healed = lab.run("heal");
    println!(
        "200 nodes: up in {:.1} s; {cores:.2} cores for 60 s; then PSS {memory} MiB, \
         disk {disk:.2} MiB per node, height {}",
        lab.startup,
        lab.nodes()[199]["height"]
    );
    println!("200 nodes: {}", healed["done"]);
}

fn largest() {
    largest_with(0);
    largest_with(1);
}

fn largest_with(traffic: u32) {
    let scenario = format!(
        r#"
        network = {{ nodes = 500, topology = "random:4", block_time = "10s", traffic = {traffic} }}
        step = [{{ height = 20 }}, {{ until = {{ metric = "tips", equals = 1 }} }}]
        "#
    );
    let dir = TempDir::new().expect("a temporary directory");
    fs::write(dir.path().join("largest.toml"), scenario).expect("a writable directory");
    let mut command = harness::quarry();
    let words = "--datadir data --json network run largest.toml --out results";
    let begin = Instant::now();
    let output = harness::stdout_of(command.current_dir(dir.path()).args(words.split(' ')));
    let summary: Value = serde_json::from_str(&output).expect("JSON");
    println!(
        "500 nodes, traffic {traffic}, height 20 and then one tip: {} after {:.0} s; \
         overloaded: {}; load: {}",
        summary["status"],
        begin.elapsed().as_secs_f64(),
        summary["overloaded"],
        summary["load"]
    );
}

fn ring() {
    let lab = Lab::start("--nodes 8 --topology ring --block-time 2s");
    let report = |when: &str| {
        let count = |node| lab.run(&format!("exec {node} -- rpc getconnectioncount")).to_string();
        let peers = Vec::from_iter(lab.nodes().iter().map(|node| node["peers"].to_string()));
        println!(
            "ring {when}: peers {}, connections {}",
            peers.join(" "),
            Vec::from_iter((1..=8).map(count)).join(" ")
        );
    };
    sleep(Duration::from_secs(300));
    report("after 5 minutes");
    lab.run("cut");
    sleep(Duration::from_secs(10));
    lab.run("heal");
    report("after a cut and a heal");
}

fn latency() {
    let lab = Lab::start("--hash-shares 100,0 --block-time 500ms --traffic 4 --latency 200ms");
    let mut first_seen = HashMap::new();
    let delays = lab.arrivals().1.filter_map(|seen| {
        let other: f64 = first_seen.insert(seen["hash"].to_string(), time(&seen))?;
        Some((time(&seen) - other).abs() * 1e3)
    });
    println!("block delay on a 200 ms link: {} ms", spread(delays.take(100).collect()));
}

fn shares() {
    const BLOCKS: usize = 1_000;
    let lab = Lab::start("--hash-shares 50,30,20 --block-time 200ms");
    let (started, arrivals) = lab.arrivals();
    let found: Vec<_> = arrivals.filter(|seen| seen["mined"] == true).take(BLOCKS).collect();
    for (node, share) in [(1, 0.5), (2, 0.3), (3, 0.2)] {
        let count = found.iter().filter(|seen| seen["node"] == node).count();
        let (mean, margin) =
            (BLOCKS as f64 * share, Z_99 * f64::sqrt(BLOCKS as f64 * share * (1.0 - share)));
        println!(
            "share {share}: {count} of {BLOCKS} blocks; 99 % interval {:.0} to {:.0}",
            mean - margin,
            mean + margin
        );
    }
    let interval = |count: usize| (time(&found[count - 1]) - started) / count as f64 * 1e3;
    println!(
        "mean interval for 200 ms: {:.1} ms; over the first 100 blocks {:.1} ms",
        interval(BLOCKS),
        interval(100)
    );
}
