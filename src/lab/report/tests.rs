//! From an event log with known blocks to the measurements and the files.

use std::collections::HashMap;
use std::fs;

use serde_json::{Value, json};

use super::analysis::Analysis;
use super::files::{self, RunFiles};
use super::load::Load;
use super::run::{Results, Run, Status, Story};
use crate::lab::event::{Event, NodeState, Record};
use crate::lab::scenario::Scenario;
use crate::lab::scenario::observations::Observations;
use crate::primitives::BlockHash;

fn hash(block: usize) -> BlockHash {
    format!("{:064x}", block + 1).parse().unwrap()
}

/// A run that is written down instead of mined. Block 0 is the genesis block.
struct Script {
    directory: tempfile::TempDir,
    scenario: Scenario,
    files: RunFiles,
    seen: Observations,
    heights: HashMap<usize, u32>,
}

impl Script {
    fn new(text: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("scenario.toml");
        fs::write(&path, format!("{text}\n[end]\nblocks = 1")).unwrap();
        let scenario = Scenario::load(path.to_str().unwrap(), &[]).unwrap();
        let mut script = Self {
            files: RunFiles::create(directory.path()).unwrap(),
            seen: Observations::new(scenario.attacker.as_ref().map(|role| role.node)),
            directory,
            scenario,
            heights: HashMap::new(),
        };
        for (node, plan) in (1..).zip(script.scenario.plan().nodes) {
            let (name, color, state) = (plan.name, "#3b82f6", NodeState::Up);
            script.push(
                0.0,
                Event::Node {
                    node,
                    name,
                    color,
                    state,
                    explorer: None,
                    reason: None,
                },
            );
        }
        script.block(0, usize::MAX - 1);
        script.push(0.0, Event::Started);
        script
    }

    fn push(&mut self, t: f64, event: Event) {
        let record = Record { t, event };
        self.seen.apply(&record);
        self.files.record(&record, &self.seen).unwrap();
    }

    fn block(&mut self, block: usize, parent: usize) {
        let height = self.heights.get(&parent).map_or(0, |height| height + 1);
        self.heights.insert(block, height);
        let (hash, parent) = (hash(block), hash(parent));
        self.push(
            0.0,
            Event::Block {
                hash,
                parent,
                height,
                transactions: 1,
                size: 200,
                payments: Vec::new(),
            },
        );
    }

    /// Node `miner` finds the next block on `parent`, `block` seconds after the start. The other
    /// nodes get it 0.25 s later, and are the first to report it.
    fn find(&mut self, miner: usize, parent: usize) -> usize {
        let block = self.heights.len();
        self.block(block, parent);
        let (hash, height) = (hash(block), self.heights[&block]);
        let others = (1..=self.scenario.plan.nodes.len()).filter(|node| *node != miner);
        for node in others.chain([miner]) {
            let t = block as f64 + if node == miner { 0.0 } else { 0.25 };
            self.push(
                t,
                Event::BlockSeen {
                    hash,
                    node,
                    mined: node == miner,
                },
            );
            let tip = self.seen.node(node).unwrap().tip;
            if tip.is_none_or(|tip| self.seen.tree.height(tip) < height) {
                self.push(t, Event::Tip { node, hash, height });
            }
        }
        block
    }

    /// Writes the files, and returns a function that reads one.
    fn finish(self) -> impl Fn(&str) -> String {
        let results = Results {
            seed: 1,
            status: Status::Passed,
            error: None,
            analysis: Analysis::new(&self.scenario, &self.seen),
            checks: Vec::new(),
            overload: None,
        };
        let run = Run {
            scenario: &self.scenario,
            seen: &self.seen,
            load: &Load::default(),
            story: &Story::default(),
            started_at: 0.0,
            ended: 10.0,
            results,
        };
        self.files.finish(&run).unwrap();
        let directory = self.directory;
        move |name| fs::read_to_string(directory.path().join(name)).unwrap()
    }

    fn summary(self) -> Value {
        serde_json::from_str(&self.finish()("summary.json")).unwrap()
    }
}

#[test]
fn files_list_each_block_and_arrival() {
    let mut script = Script::new("[[node]]\nname = '=cmd|\"x\"'\n[[node]]\nname = '<b>'");
    let first = script.find(1, 0);
    script.find(2, 0);
    script.find(2, first);
    let read = script.finish();
    let [genesis, one, two, three] = [0, 1, 2, 3].map(hash);
    let formula = r#""'=cmd|""x""""#;
    let expected = format!(
        "hash,parent,height,miner,found_at,stale,transactions\n\
         {one},{genesis},1,{formula},1.000000,false,1\n\
         {two},{genesis},1,<b>,2.000000,true,1\n\
         {three},{one},2,<b>,3.000000,false,1\n"
    );
    assert_eq!(read("blocks.csv"), expected);
    let arrivals = read("arrivals.csv");
    assert!(arrivals.starts_with(&format!(
        "hash,node,seen_at\n{one},<b>,1.250000\n{one},{formula},1.000000\n"
    )));
    assert_eq!(arrivals.lines().count(), 7);
    let report = read("report.html");
    assert!(report.contains("&lt;b&gt;") && !report.contains("<b>") && !report.contains("NaN"));
    let summary: Value = serde_json::from_str(&read("summary.json")).unwrap();
    assert_eq!(summary["results"]["stale_blocks"], 1);
    assert_eq!(summary["measurements"]["mean_interval"]["value"], 1.0);
    assert!((summary["results"]["median_delay"].as_f64().unwrap() - 0.25).abs() < 0.001);
}

#[test]
fn run_without_blocks_has_a_report() {
    let read = Script::new("").finish();
    assert!(!read("report.html").contains("NaN"));
    let summary: Value = serde_json::from_str(&read("summary.json")).unwrap();
    assert_eq!(summary["measurements"]["stale_rate"]["value"], Value::Null);
}

/// Finds 200 blocks, of which every `period`th is stale, on links with a latency of 1 ms.
fn stale_rate_explanation(period: usize) -> String {
    let mut script = Script::new("[network]\nnodes = 2\nlatency = '1ms'");
    let (mut parent, mut tip) = (0, 0);
    for block in 1..=200 {
        if block % period == 0 {
            script.find(2, parent);
        } else {
            (parent, tip) = (tip, script.find(1, tip));
        }
    }
    script.summary()["comparison"]["explanation"]
        .as_str()
        .unwrap()
        .to_owned()
}

#[test]
fn measured_delay_is_named_as_the_cause_only_if_it_accounts_for_the_difference() {
    // x = 0.5 * 0.25 s / 1 s, so the formula gives 1/9.
    let explained = stale_rate_explanation(9);
    assert!(explained.contains("lies outside"), "{explained}");
    assert!(
        explained.contains("measured delay of 250.0 ms"),
        "{explained}"
    );
    assert!(
        explained.contains("gives 11.1 %, which lies inside"),
        "{explained}"
    );
    let unexplained = stale_rate_explanation(2);
    assert!(
        unexplained.contains("outside the interval too"),
        "{unexplained}"
    );
}

#[test]
fn gamma_counts_the_ties_that_honest_miners_decide() {
    let mut script = Script::new("[[node]]\n[[node]]\n[[node]]\nstrategy = 'selfish'");
    let mut tip = 0;
    // Who finds the block after each tie, and whether on the selfish block.
    for (miner, on_selfish) in [(1, true), (2, false), (1, false), (3, true), (2, false)] {
        let (own, honest) = (script.find(3, tip), script.find(1, tip));
        tip = script.find(miner, if on_selfish { own } else { honest });
    }
    let summary = script.summary();
    assert_eq!(
        summary["comparison"]["factors"]["gamma"],
        json!({ "measured": 0.25, "assumed": 0.0 })
    );
    assert_eq!(
        summary["comparison"]["factors"]["natural_stale_rate"]["measured"],
        0.0
    );
    assert_eq!(summary["measurements"]["revenue"]["value"], 0.3);
}

#[test]
fn theory_is_left_out_when_the_timeline_changes_its_parameters() {
    let mut script = Script::new("[[step]]\naction = 'shares'\nshares = [100, 0, 0]");
    script.find(1, 0);
    let summary = script.summary();
    assert_eq!(summary["comparison"], Value::Null);
    let measurements = summary["measurements"].as_object().unwrap();
    assert!(measurements.values().all(|found| found["theory"].is_null()));
}

#[test]
fn cells_that_look_like_formulas_stay_text() {
    for (text, expected) in [
        ("plain", "plain"),
        ("+1", "\"'+1\""),
        ("-a", "\"'-a\""),
        ("@a", "\"'@a\""),
        ("a;=b", "\"a;=b\""),
    ] {
        assert_eq!(files::cell(text), expected);
    }
}

#[test]
fn earlier_results_are_replaced_only_on_request() {
    let out = tempfile::tempdir().unwrap();
    let path = |name: &str| out.path().join(name);
    fs::write(path("notes.txt"), "mine").unwrap();
    files::prepare(out.path(), false).unwrap();
    fs::create_dir(path("run-01")).unwrap();
    fs::write(path("run-01/blocks.csv"), "old").unwrap();
    let error = files::prepare(out.path(), false).unwrap_err();
    assert!(error.to_string().contains("--overwrite") && path("run-01/blocks.csv").exists());
    files::prepare(out.path(), true).unwrap();
    assert!(!path("run-01").exists() && path("notes.txt").exists());
}
