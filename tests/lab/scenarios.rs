//! `network run` and `network scenarios`: short runs of the built-in scenarios, and bad files.
//!
//! The runs are far too short for statistics, which the unit tests check with a simulation. These
//! tests check what must hold however the races between the nodes end.

use std::collections::{HashMap, HashSet};
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use test_support::cli::{DataDir, wait_until};
use test_support::harness::{self, Process, holds_within, output_of, text_of};

use super::support::Lab;

/// A working directory, which also holds the data directory and the temporary files.
pub(super) struct Workspace(tempfile::TempDir);

/// A row of `blocks.csv`.
struct Block {
    hash: String,
    parent: String,
    height: u32,
    miner: String,
    found_at: f64,
    is_stale: bool,
}

impl Workspace {
    pub(super) fn new() -> Self {
        let workspace = Self(tempfile::tempdir().unwrap());
        fs::create_dir(workspace.path("tmp")).unwrap();
        workspace
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(super) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    pub(super) fn json(&self, name: &str) -> Value {
        serde_json::from_str(&self.read(name)).unwrap()
    }

    /// Prepares `quarry network` with the words of `line`.
    pub(super) fn command(&self, line: &str) -> Command {
        let mut command = harness::quarry();
        command.current_dir(self.0.path()).env("TMPDIR", self.path("tmp"));
        command.args(["--datadir", "data", "network"]).args(line.split(' '));
        command
    }

    /// Checks the exit code, and that no lab is left behind. Returns standard output and error.
    #[track_caller]
    pub(super) fn check(&self, output: &Output, code: i32) -> String {
        let text = text_of(output);
        assert_eq!(output.status.code(), Some(code), "{text}");
        assert_eq!(fs::read_dir(self.path("tmp")).unwrap().count(), 0);
        assert!(!self.path("data/network").exists());
        text
    }

    #[track_caller]
    pub(super) fn network(&self, line: &str, code: i32) -> String {
        self.check(&output_of(&mut self.command(line)).unwrap(), code)
    }

    /// Runs a scenario that must pass, and returns its summary and its blocks.
    #[track_caller]
    fn run(&self, line: &str) -> (Value, Vec<Block>) {
        self.network(&format!("run {line} --out out"), 0);
        self.results("out")
    }

    fn rows(&self, name: &str, header: &str) -> Vec<Vec<String>> {
        let text = self.read(name);
        assert_eq!(text.lines().next(), Some(header));
        text.lines().skip(1).map(|line| line.split(',').map(str::to_owned).collect()).collect()
    }

    /// Reads the results of one run, and checks that its files agree with each other.
    fn results(&self, out: &str) -> (Value, Vec<Block>) {
        let summary = self.json(&format!("{out}/summary.json"));
        let rows = self.rows(
            &format!("{out}/blocks.csv"),
            "hash,parent,height,miner,found_at,stale,transactions,size,cycle,difficulty,mining_started",
        );
        let blocks = Vec::from_iter(rows.into_iter().map(|row| Block {
            hash: row[0].clone(),
            parent: row[1].clone(),
            height: row[2].parse().unwrap(),
            miner: row[3].clone(),
            found_at: row[4].parse().unwrap(),
            is_stale: row[5].parse().unwrap(),
        }));
        let main: Vec<_> = blocks.iter().filter(|block| !block.is_stale).collect();
        assert!(main.windows(2).all(|pair| pair[1].parent == pair[0].hash));
        assert_eq!(summary["results"]["blocks"], blocks.len());
        assert_eq!(summary["results"]["stale_blocks"], blocks.len() - main.len());
        let arrivals = self.rows(&format!("{out}/arrivals.csv"), "hash,node,seen_at");
        let arrivals: HashSet<_> = arrivals.iter().map(|row| (&row[0], &row[1])).collect();
        assert!(blocks.iter().all(|block| arrivals.contains(&(&block.hash, &block.miner))));
        let events = self.read(&format!("{out}/events.jsonl"));
        let events: Vec<Value> =
            events.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(events[0]["type"], "lab");
        let report = self.read(&format!("{out}/report.html"));
        assert!(
            !["src=", "url(", "<script", "<link", "NaN"].iter().any(|part| report.contains(part))
        );
        (summary, blocks)
    }
}

/// The miner of each block in the order found, with `*` after a stale one.
fn miners(blocks: &[Block]) -> String {
    let name = |block: &Block| format!("{}{}", block.miner, if block.is_stale { "*" } else { "" });
    Vec::from_iter(blocks.iter().map(name)).join(" ")
}

#[test]
fn double_spend_reverses_the_shops_payment() {
    let (summary, blocks) = Workspace::new().run("double-spend");
    assert_eq!(miners(&blocks), "buyer miner* buyer buyer");
    let assertions = summary["assertions"].as_array().unwrap();
    let values: Vec<_> = assertions.iter().map(|check| check["value"].as_f64().unwrap()).collect();
    assert_eq!(values, [1.0, 0.0, 2.0]);
}

#[test]
fn lesson_waits_at_each_caption_and_works_a_second_time() {
    let mut datadir = DataDir::new();
    for _ in 0..2 {
        let lab = Lab::start_in(datadir, "--scenario double-spend");
        let heights = [
            [1, 1, 1, 1],
            [1, 1, 1, 1],
            [1, 1, 1, 1],
            [2, 2, 1, 1],
            [2, 2, 1, 1],
            [2, 2, 3, 3],
            [3, 3, 3, 3],
            [3, 3, 3, 3],
        ];
        for (step, heights) in (1..).zip(heights) {
            let mut caption = Value::Null;
            wait_until("the next caption", || {
                caption = lab.events("caption").pop().unwrap_or_default();
                caption["step"] == step
            });
            assert_eq!(lab.column("height"), json!(heights), "step {step}");
            assert_eq!(caption["waiting"], step < 8);
            assert_eq!(lab.run("next").status == 0, step < 8);
        }
        assert_eq!(lab.column("tip")[0], lab.column("tip")[2]);
        datadir = lab.down();
    }
}

#[test]
fn eclipse_hides_the_payment_from_the_network() {
    let (summary, blocks) = Workspace::new().run("eclipse");
    assert_eq!(
        miners(&blocks),
        "attacker attacker* attacker* attacker* alice alice alice alice alice"
    );
    assert_eq!(
        summary["assertions"][0],
        json!({ "condition": "seen of 'bait' = 2", "value": 2.0, "passed": true })
    );
    assert_eq!(summary["results"]["deepest_reorg"], 3);
}

#[test]
fn partition_ends_in_a_reorg() {
    let (summary, blocks) = Workspace::new().run("partition --set depth=2 --set block_time=500ms");
    assert!(summary["results"]["deepest_reorg"].as_u64().unwrap() >= 2);
    assert!(blocks.iter().filter(|block| block.is_stale).count() >= 2);
}

#[test]
fn race_attack_counts_its_trials_and_wins_by_reorgs() {
    let (summary, blocks) =
        Workspace::new().run("race-attack --set q=0.7 --set trials=8 --set block_time=200ms");
    let success = &summary["measurements"]["success_rate"];
    assert_eq!((&success["samples"], &success["theory"]), (&json!(8), &json!(1.0)));
    // An attacker with this share loses fewer than one trial in a hundred.
    let won = (success["value"].as_f64().unwrap() * 8.0) as usize;
    assert!(won >= 4, "{summary:#}");
    let reversed = blocks.iter().filter(|block| block.is_stale && block.miner == "honest");
    assert!(reversed.count() >= 2 * won);
}

#[test]
fn selfish_mining_reports_the_revenue_of_the_main_chain() {
    let workspace = Workspace::new();
    let (summary, blocks) = workspace.run("selfish-mining --set blocks=60 --set block_time=200ms");
    let main: Vec<_> = blocks.iter().filter(|block| !block.is_stale).collect();
    let own = main.iter().filter(|block| block.miner == "selfish").count();
    let revenue = &summary["measurements"]["revenue"];
    assert_eq!(revenue["value"], own as f64 / main.len() as f64);
    assert!((revenue["theory"].as_f64().unwrap() - 0.484).abs() < 0.001);
    // The miner adopts a longer public chain and publishes its lead, so it ends at the same height.
    let nodes = summary["nodes"].as_array().unwrap();
    assert!(nodes.iter().all(|node| node["height"] == main.last().unwrap().height), "{summary:#}");
}

#[test]
fn stale_rate_sweep_pools_the_repeats_of_each_latency() {
    let workspace = Workspace::new();
    let settings = "--set latency=10ms,80ms --set nodes=2 --set blocks=8 --set block_time=200ms";
    workspace.network(&format!("run stale-rate --out out {settings} --repeat 2"), 0);
    let sweep = workspace.json("out/summary.json");
    for (point, latency) in sweep["points"].as_array().unwrap().iter().zip([0.01, 0.08]) {
        let mut found = 0;
        for (run, seed) in point["runs"].as_array().unwrap().iter().zip([1, 2]) {
            let out = format!("out/{}", run["directory"].as_str().unwrap());
            let (summary, blocks) = workspace.results(&out);
            assert_eq!(summary["seed"], seed);
            found += blocks.len();
            let blocks: HashMap<_, _> = blocks.iter().map(|block| (&block.hash, block)).collect();
            for row in workspace.rows(&format!("{out}/arrivals.csv"), "hash,node,seen_at") {
                let (block, seen_at) = (blocks[&row[0]], row[2].parse::<f64>().unwrap());
                assert!(row[1] == block.miner || seen_at >= block.found_at + latency);
            }
        }
        let stale_rate = &point["measurements"]["stale_rate"];
        assert!(found >= 16);
        assert_eq!(stale_rate["samples"], found);
        // A hop and the validation add 3.5 ms.
        let x = 0.5 * (latency + 0.0035) / 0.2;
        assert!((stale_rate["theory"].as_f64().unwrap() - x / (1.0 + x)).abs() < 1e-9);
    }
    let header = "run,latency,run_seed,status,overloaded,measurement,value,low_95,high_95,samples,theory,too_few_samples,warnings,theory_caveat";
    let rows = workspace.rows("out/results.csv", header);
    let measurements = [
        "stale_rate",
        "mean_interval",
        "share.Granite",
        "share.Marble",
        "stale_rate.Granite",
        "revenue.Granite",
        "revenue_per_hour.Granite",
        "stale_rate.Marble",
        "revenue.Marble",
        "revenue_per_hour.Marble",
        "reorg_rate.1",
        "reorg_rate.2",
        "reorg_rate.3",
        "reorg_rate.4",
        "reorg_rate.5",
        "reorg_rate.6",
        "reorg_rate.10",
        "reorg_rate.20",
        "reorg_rate.50",
        "reorg_rate.100",
        "model_agreement",
    ];
    let found = Vec::from_iter(rows.iter().map(|row| row[5].as_str()));
    assert_eq!(found, measurements.repeat(4));
    assert!(workspace.read("out/report.html").contains("run-4/report.html"));
}

#[test]
fn failed_assertion_exits_with_1_and_keeps_the_results() {
    let workspace = Workspace::new();
    let file = "[network]\nnodes = 2\nmining = false\n\
        [[step]]\naction = 'kill'\nnode = 2\n\
        [[step]]\naction = 'mine'\nnode = 1\ncount = 3\n\
        [[step]]\naction = 'start'\nnode = 2\n\
        [[assert]]\nmetric = 'height'\nnode = 2\nequals = 3\n\
        [[assert]]\nmetric = 'blocks'\nmin = 4\n";
    fs::write(workspace.path("mine.toml"), file).unwrap();
    let text = workspace.network("run mine.toml --out out", 1);
    assert!(text.contains("assertion passed: height of Marble = 3"), "{text}");
    assert!(text.contains("assertion FAILED: blocks >= 4 (measured 3)"), "{text}");
    assert_eq!(workspace.results("out").0["status"], "failed");

    let before = workspace.read("out/blocks.csv");
    assert!(workspace.network("run mine.toml --out out", 1).contains("--overwrite"));
    assert_eq!(workspace.read("out/blocks.csv"), before);
}

#[test]
fn interrupted_run_stops_its_nodes_and_writes_what_it_has() {
    let workspace = Workspace::new();
    let mut command = workspace.command(
        "run stale-rate --out out --set nodes=1 --set blocks=100000 --set block_time=100ms",
    );
    let run = Process::spawn(command.stdout(Stdio::piped()).stderr(Stdio::piped()));
    let events = || fs::read_to_string(workspace.path("out/events.jsonl")).unwrap_or_default();
    let has_mined = holds_within(Duration::from_secs(240), || events().contains(r#""mined":true"#));
    // Interrupt the run in any case, so that it stops its nodes.
    run.signal("-INT");
    let text = workspace.check(&run.wait_with_output(), 1);
    assert!(has_mined && text.contains("interrupted"), "{text}");
    let (summary, blocks) = workspace.results("out");
    assert_eq!(summary["status"], "interrupted");
    assert!(!blocks.is_empty());
}

#[test]
fn bad_input_is_rejected_before_anything_is_created() {
    let workspace = Workspace::new();
    fs::write(workspace.path("typo.toml"), "[network]\n  latncy = '5ms'\n").unwrap();
    fs::write(workspace.path("latin.toml"), b"\ntitle = '\xe9'\n").unwrap();
    for (line, expected) in [
        ("typo.toml", "typo.toml, line 2, column 3: unknown key `latncy`"),
        ("latin.toml", "line 2 is not UTF-8"),
        ("tmp", "not a regular file"),
        ("race", "neither a file nor a built-in scenario (partition,"),
        ("race-attack --set q=0.1,0.3,3", "--set q=3: `share` must be a fraction"),
        ("race-attack --set q=0.1 --set q=0.2", "given twice"),
        ("race-attack --set q", "KEY=VALUE"),
        ("race-attack --set n=1,2 --repeat 1000", "more than 1000 runs"),
    ] {
        let text = workspace.network(&format!("run {line} --out out"), 2);
        assert!(text.contains(expected), "{text}");
        assert!(!workspace.path("out").exists());
    }
}

#[test]
fn printed_scenario_runs_after_a_windows_editor_has_saved_it() {
    let workspace = Workspace::new();
    let list = workspace.network("scenarios", 0);
    assert_eq!(list.lines().filter(|line| !line.starts_with(' ')).count(), 18);
    assert!(list.contains("parameters: q=0.3 n=2 give_up=6 trials=300"), "{list}");
    assert!(workspace.network("scenarios nope", 2).contains("expected one of: partition"));
    let file = workspace.network("scenarios stale-rate", 0);
    fs::write(workspace.path("copy.toml"), format!("\u{feff}{}", file.replace('\n', "\r\n")))
        .unwrap();
    let (summary, _) = workspace.run("copy.toml --set nodes=1 --set blocks=1");
    assert_eq!(summary["title"], "Stale rate and latency");
}
