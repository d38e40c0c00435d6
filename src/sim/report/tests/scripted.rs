//! From an event log with known blocks to the measurements and the files.

use std::collections::HashMap;
use std::fs;

use quarry_core::primitives::BlockHash;
use quarry_core::util::build;
use serde_json::{Value, json};

use crate::model::config::BackendKind;
use crate::model::event::{Event, NodeState, Record};
use crate::model::load::Load;
use crate::model::spreadsheet::cell;
use crate::report::analysis::Analysis;
use crate::report::files::{RUN_FILES, SWEEP_FILES};
use crate::report::highlights::Highlights;
use crate::report::recognition::results_in;
use crate::report::record_level::RecordLevel;
use crate::report::run::{Results, Run, Totals};
use crate::report::run_files::RunFiles;
use crate::report::status::Status;
use crate::report::sweep::{Point, Sweep};
use crate::report::sweep_files;
use crate::report::traffic::TrafficPeriods;
use crate::report::warnings::warnings;
use crate::scenario::Scenario;
use crate::scenario::cycles::cycles;
use crate::scenario::observations::Observations;
use crate::statistics::Sample;

fn hash(block: usize) -> BlockHash {
    format!("{:064x}", block + 1).parse().unwrap()
}

/// A run that is written down instead of mined. Block 0 is the genesis block.
struct Script {
    directory: tempfile::TempDir,
    scenario: Scenario,
    files: RunFiles,
    seen: Observations,
    highlights: Highlights,
    traffic: TrafficPeriods,
    heights: HashMap<usize, u32>,
}

impl Script {
    fn new(text: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("scenario.toml");
        fs::write(&path, format!("{text}\n[end]\nblocks = 1")).unwrap();
        let scenario =
            Scenario::load(path.to_str().unwrap(), &[], &[], BackendKind::Nodes).unwrap();
        let mut script = Self {
            files: RunFiles::create(directory.path(), RecordLevel::Events).unwrap(),
            seen: Observations::new(scenario.roster()),
            directory,
            scenario,
            highlights: Highlights::default(),
            traffic: TrafficPeriods::default(),
            heights: HashMap::new(),
        };
        for (node, config) in (1..).zip(script.scenario.config.nodes.clone()) {
            let (name, color, state) = (config.name, "#3b82f6", NodeState::Up);
            script
                .push(0.0, Event::Node { node, name, color, state, explorer: None, reason: None });
        }
        script.block(0, usize::MAX - 1);
        script.push(0.0, Event::Started);
        script
    }

    fn push(&mut self, t: f64, event: Event) {
        let record = Record { t, event };
        self.seen.apply(&record);
        self.highlights.add(&record, &self.seen);
        self.traffic.apply(&record, 0);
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
                chain_work: u64::from(height) + 1,
            },
        );
    }

    /// Node `miner` finds the next block on `parent`, `block` seconds after the start. The other
    /// nodes get it 0.25 s later, and are the first to report it.
    fn find(&mut self, miner: usize, parent: usize) -> usize {
        let block = self.heights.len();
        self.block(block, parent);
        let (hash, height) = (hash(block), self.heights[&block]);
        let others = (1..=self.scenario.config.nodes.len()).filter(|node| *node != miner);
        for node in others.chain([miner]) {
            let t = block as f64 + if node == miner { 0.0 } else { 0.25 };
            self.push(t, Event::BlockSeen { hash, node, mined: node == miner });
            let tip = self.seen.tip(node);
            if tip.is_none_or(|tip| self.seen.tree.height(tip) < height) {
                self.push(t, Event::Tip { node, hash, height });
            }
        }
        block
    }

    fn results(&self) -> Results {
        let (scenario, seen, traffic) = (&self.scenario, &self.seen, &self.traffic);
        Results {
            seed: 1,
            status: Status::Passed,
            error: None,
            analysis: Analysis::new(scenario, seen).with_traffic(traffic, BackendKind::Nodes),
            checks: Vec::new(),
            overload: None,
            totals: Totals::new(scenario, seen),
            checksum: None,
            limits: Vec::new(),
            warnings: warnings(scenario, seen, &self.highlights, traffic, false),
        }
    }

    /// Writes the files, and returns a function that reads one.
    fn finish(self) -> impl Fn(&str) -> String {
        let results = self.results();
        let run = Run {
            scenario: &self.scenario,
            seen: &self.seen,
            load: &Load::default(),
            highlights: &self.highlights,
            traffic: &self.traffic,
            started_at: 0.0,
            ended: 10.0,
            results,
        };
        self.files.write_graph(&self.scenario.config).unwrap();
        self.files.finish(&run).unwrap();
        let directory = self.directory;
        assert_eq!(
            results_in(directory.path()).len() + 2,
            RUN_FILES.len(),
            "all but the replay, and the events, which lack the lab's record, are recognised"
        );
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
        "hash,parent,height,miner,found_at,stale,transactions,size,cycle,difficulty,mining_started\n\
         {one},{genesis},1,{formula},1.000000,false,1,200,1,1,0\n\
         {two},{genesis},1,<b>,2.000000,true,1,200,1,1,0\n\
         {three},{one},2,<b>,3.000000,false,1,200,1,1,0\n"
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
    script.summary()["comparison"]["explanation"].as_str().unwrap().to_owned()
}

#[test]
fn measured_delay_is_named_as_the_cause_only_if_it_accounts_for_the_difference() {
    // x = 0.5 * 0.25 s / 1 s, so the formula gives 1/9.
    let explained = stale_rate_explanation(9);
    assert!(explained.contains("lies outside"), "{explained}");
    assert!(explained.contains("measured delay of 250.0 ms"), "{explained}");
    assert!(explained.contains("gives 11.1 %, which lies inside"), "{explained}");
    let unexplained = stale_rate_explanation(3);
    assert!(unexplained.contains("outside the interval too"), "{unexplained}");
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
    let read = script.finish();
    assert!(read("report.html").contains("Theory at the measured γ = 25.0 %"));
    let summary: Value = serde_json::from_str(&read("summary.json")).unwrap();
    assert_eq!(summary["measurements"]["gamma"]["samples"], 4);
    assert_eq!(
        summary["comparison"]["factors"]["gamma"],
        json!({ "measured": 0.25, "assumed": 0.0 })
    );
    assert_eq!(summary["comparison"]["factors"]["natural_stale_rate"]["measured"], 0.0);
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
        assert_eq!(cell(text), expected);
    }
}

#[test]
fn cycles_end_when_all_miners_agree() {
    let mut script = Script::new("[[node]]\n[[node]]\nstrategy = 'selfish'");
    let mut tip = script.find(1, 0);
    // A tie that the honest miner decides.
    script.find(2, tip);
    tip = script.find(1, tip);
    tip = script.find(1, tip);
    // A lead of three, which lasts until the second honest block.
    let fork = tip;
    for _ in 0..3 {
        tip = script.find(2, tip);
    }
    let rival = script.find(1, fork);
    script.find(1, rival);
    // An honest block, and a lead that the end of the run cuts short.
    for miner in [1, 1, 2, 2] {
        tip = script.find(miner, tip);
    }
    let lengths = Vec::from_iter(cycles(&script.seen.unsettled()).map(<[_]>::len));
    assert_eq!(lengths, [1, 3, 5, 1, 3]);
}

#[test]
fn small_sample_gets_no_verdict() {
    let mut script = Script::new("[network]\nnodes = 2\nlatency = '66ms'");
    let mut tip = 0;
    for block in 0..13 {
        let parent = tip;
        tip = script.find(1, parent);
        if block == 3 || block == 8 {
            script.find(2, parent);
        }
    }
    let read = script.finish();
    let report = read("report.html");
    assert!(
        report.contains("13.3 %") && report.contains("too few samples to test the theory, 3.4 %")
    );
    assert!(!report.contains('✓') && !report.contains("99 %"));
    let summary: Value = serde_json::from_str(&read("summary.json")).unwrap();
    let stale_rate = &summary["measurements"]["stale_rate"];
    assert_eq!(stale_rate["too_few_samples"], true);
    assert_eq!(stale_rate["theory_in_interval_99"], true);
}

#[test]
fn stale_rate_has_a_theory_only_with_a_fixed_delay() {
    for (link, has_theory) in
        [("", true), ("jitter = '40ms'", false), ("bandwidth = '1mbit'", false)]
    {
        let summary = Script::new(&format!("[network]\nlatency = '50ms'\n{link}")).summary();
        let theory = &summary["measurements"]["stale_rate"]["theory"];
        assert_eq!(theory.is_number(), has_theory, "{link}");
    }
}

#[test]
fn link_and_size_settings_that_empty_blocks_do_not_test_get_a_warning() {
    for (text, expected) in [
        ("", None),
        ("[network]\nbandwidth = '1mbit'", Some("every block was empty")),
        (
            "[parameters]\nmax_block_size = 1000\n[chain]\nmax_block_size = '$max_block_size'",
            Some("max_block_size had no effect"),
        ),
    ] {
        let mut script = Script::new(text);
        script.find(1, 0);
        let warnings = script.results().warnings;
        assert_eq!(warnings.len(), usize::from(expected.is_some()), "{text}");
        assert!(expected.is_none_or(|part| warnings[0].contains(part)));
    }
}

/// Writes the files of a sweep with one run for each point, and returns a function that reads one.
fn write_sweep(keys: &[&str], runs: Vec<(Vec<String>, Script)>) -> impl Fn(&str) -> String + use<> {
    let points = (1..).zip(runs).map(|(number, (values, script))| Point {
        values,
        runs: vec![(format!("run-{number}"), script.results())],
        scenario: script.scenario,
    });
    let sweep = Sweep {
        keys: keys.iter().map(|key| (*key).to_owned()).collect(),
        points: points.collect(),
        status: Status::Passed,
    };
    let out = tempfile::tempdir().unwrap();
    sweep_files::write_sweep(out.path(), &sweep).unwrap();
    assert_eq!(results_in(out.path()).len(), SWEEP_FILES.len());
    move |name| fs::read_to_string(out.path().join(name)).unwrap()
}

#[test]
fn sweep_shows_the_traffic_that_was_reached_and_warns_in_every_file() {
    let runs = [(50.0, 500), (1000.0, 1_080)].map(|(rate, sent)| {
        let mut script = Script::new(&format!("[network]\ntraffic = {rate}"));
        script.push(0.0, Event::Traffic { rate });
        script.find(1, 0);
        script.traffic.end_period(10.0, sent);
        (vec![rate.to_string()], script)
    });
    let read = write_sweep(&["traffic"], runs.into());
    for name in SWEEP_FILES {
        let text = read(name);
        assert!(text.contains("reached 108.0 payments per second"), "{name}");
        assert!(!text.contains("reached 50.0"), "{name}");
    }
    assert!(read("results.csv").contains("run-2,1000,1,passed,false,traffic_rate,108.000000,"));
    let report = read("report.html");
    let (_, plot) = report.split_once("Stale rate against traffic").unwrap();
    let (plot, _) = plot.split_once("</figure>").unwrap();
    assert!(plot.contains("Traffic achieved (per second)") && !plot.contains(">1000<"));
}

#[test]
fn series_of_a_two_key_sweep_have_their_own_colours_and_theory() {
    let values = (1..=3).flat_map(|n| (1..=5).map(move |q| (n, q)));
    let runs = values.map(|(n, q)| {
        let text =
            format!("[[node]]\n[[node]]\nstrategy = 'race'\nshare = 0.0{q}\nconfirmations = {n}");
        let mut script = Script::new(&text);
        (script.seen.trials, script.seen.trials_won) = (100, q);
        (vec![n.to_string(), format!("0.0{q}")], script)
    });
    let report = write_sweep(&["n", "q"], runs.collect())("report.html");
    let plots = report.split("<figcaption>Successful attacks against n").skip(1);
    let series = plots.map(|plot| {
        let (plot, _) = plot.split_once("</svg>").unwrap();
        let ticks = plot.split(r#"text-anchor="middle">"#).skip(1);
        let ticks = ticks.filter_map(|text| text.split_once('<')?.0.parse::<f64>().ok());
        assert_eq!(Vec::from_iter(ticks), [0.0, 1.0, 2.0, 3.0]);
        assert!(!plot.contains("\" transform="), "a series is moved");
        let groups = plot.split(r#"<g class="series-"#).skip(1);
        String::from_iter(groups.map(|group| {
            assert_eq!(group.matches(r#"class="expected""#).count(), 3);
            assert!(group.contains(r#"<polyline class="curve""#));
            assert_eq!(group.contains("<circle"), group.starts_with('0'));
            &group[..1]
        }))
    });
    assert_eq!(Vec::from_iter(series), ["3210", "0"]);
}

/// The keys of an object, in their order.
fn keys(object: &Value) -> String {
    Vec::from_iter(object.as_object().unwrap().keys().map(String::as_str)).join(" ")
}

/// A run of one block, whose stale rate has a theory.
fn run_of_one_block() -> Script {
    let mut script = Script::new("[network]\nnodes = 2\nlatency = '50ms'");
    script.find(1, 0);
    script
}

#[test]
fn run_summary_keeps_its_keys_their_order_and_its_number_formats() {
    let text = run_of_one_block().finish()("summary.json");
    for part in ["\n  \"seed\": 1,\n", "\n  \"duration\": 10.0,\n", "\"status\": \"passed\""] {
        assert!(text.contains(part), "{part} is not in {text}");
    }
    let summary: Value = serde_json::from_str(&text).unwrap();
    for (pointer, expected) in [
        (
            "",
            "scenario title version commit backend seed parameters given_finds block_time status \
             error started_at mining_started duration nodes results measurements comparison \
             assertions overloaded load warnings limits",
        ),
        (
            "/nodes/0",
            "node name count hash_share blocks_found main_chain_blocks tip height strategy region command",
        ),
        (
            "/results",
            "blocks stale_blocks height reorgs deepest_reorg median_delay p95_delay largest_block \
             difficulty reorg_depths mean_delay delay_percentiles reorg_events",
        ),
        (
            "/measurements",
            "stale_rate mean_interval share.Granite share.Marble stale_rate.Granite \
             revenue.Granite revenue_per_hour.Granite stale_rate.Marble revenue.Marble \
             revenue_per_hour.Marble reorg_rate.1 reorg_rate.2 reorg_rate.3 reorg_rate.4 \
             reorg_rate.5 reorg_rate.6 reorg_rate.10 reorg_rate.20 reorg_rate.50 reorg_rate.100",
        ),
        (
            "/measurements/stale_rate",
            "value samples interval_95 interval_99 theory theory_in_interval_99 relative_error \
             theory_in_interval_95 too_few_samples theory_caveat",
        ),
        (
            "/comparison",
            "measurement factors adjusted_theory adjusted_theory_in_interval_99 explanation \
             adjusted_theory_in_interval_95",
        ),
        ("/comparison/factors/delay", "measured assumed"),
        ("/load", "event_lag_median event_lag_p95 hash_rate_checks hash_rate_checks_failed"),
    ] {
        assert_eq!(keys(summary.pointer(pointer).unwrap()), expected);
    }
}

#[test]
fn sweep_summary_keeps_its_keys_and_their_order() {
    let text = write_sweep(&[], vec![(Vec::new(), run_of_one_block())])("summary.json");
    let summary: Value = serde_json::from_str(&text).unwrap();
    for (pointer, expected) in [
        (
            "",
            "scenario title version commit backend given_finds status overloaded swept points \
             warnings limits",
        ),
        ("/points/0", "parameters measurements runs"),
        ("/points/0/runs/0", "directory seed status error overloaded comparison results warnings"),
    ] {
        assert_eq!(keys(summary.pointer(pointer).unwrap()), expected);
    }
}

#[test]
fn summaries_and_reports_name_the_version_and_the_commit() {
    let run = run_of_one_block().finish();
    let sweep = write_sweep(&[], vec![(Vec::new(), run_of_one_block())]);
    for read in [&run as &dyn Fn(&str) -> String, &sweep] {
        let summary: Value = serde_json::from_str(&read("summary.json")).unwrap();
        assert_eq!(summary["version"], env!("CARGO_PKG_VERSION"));
        assert_eq!(summary.get("commit"), Some(&json!(build::commit())));
        let heading = format!("Quarry {} · scenario", build::describe());
        assert!(read("report.html").contains(&heading));
    }
}

#[test]
fn every_class_of_a_report_has_a_style() {
    let mut script = Script::new("");
    script.find(1, 0);
    script.push(2.0, Event::Partition { groups: Vec::new() });
    let report = script.finish()("report.html");
    let (style, body) = report.split_once("</style>").unwrap();
    let attributes = body.split(" class=\"").skip(1);
    let classes = attributes.flat_map(|rest| rest.split('"').next().unwrap().split_whitespace());
    let classes = Vec::from_iter(classes);
    assert!(classes.contains(&"highlights"));
    for class in classes {
        assert!(style.contains(&format!(".{class}")), "{class}");
    }
}

#[test]
fn low_agreement_does_not_rule_out_a_busy_machine() {
    let text = |same: usize, is_overloaded: bool| {
        let analysis = Analysis::default().with_agreement(Some(Sample::proportion(same, 100)));
        analysis.cross_check(is_overloaded).unwrap()
    };
    assert!(text(87, false).contains("other programs may have delayed"));
    assert!(text(87, true).contains("was overloaded"));
    assert!(text(99, false).ends_with("the same parent."));
}
