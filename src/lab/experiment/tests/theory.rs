//! Simulated runs against published results, and against themselves.

use quarry_sim::report::record_level::RecordLevel;
use quarry_sim::scenario::{BUILT_IN, Scenario};
use quarry_sim::simulator::Shortcuts;
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::run::{built_in, run, scenario};

fn measurement(scenario: &Scenario, key: &str) -> Value {
    let summary = run(scenario, RecordLevel::Summary, Shortcuts::ALL).summary();
    summary["measurements"][key].clone()
}

#[test]
fn built_in_scenarios_pass_without_a_warning() {
    for (name, _) in BUILT_IN {
        let scenario = built_in(name, &[]);
        assert_eq!((scenario.validity_warning(), scenario.inputs.notes()), (None, vec![]));
        let is_short = scenario.expected_blocks() * (scenario.config.nodes.len() as u64) < 100_000;
        let level = if is_short { RecordLevel::Events } else { RecordLevel::Summary };
        let summary = run(&scenario, level, Shortcuts::ALL).summary();
        assert_eq!(summary["status"], "passed", "{name}: {summary:#}");
        assert_eq!(summary["warnings"], serde_json::json!([]), "{name}");
        assert_eq!(summary["backend"], "simulator");
    }
}

#[test]
fn results_agree_with_the_theory_when_blocks_are_slow_beside_the_delays() {
    let slow = ("block_time", "10m");
    for (name, key, settings) in [
        ("selfish-mining", "revenue", &[slow, ("blocks", "100000"), ("alpha", "0.3")][..]),
        ("race-attack", "success_rate", &[slow, ("trials", "5000"), ("give_up", "15")]),
        (
            "stale-rate",
            "stale_rate",
            &[("block_time", "1m"), ("latency", "1s"), ("blocks", "100000")],
        ),
    ] {
        let found = measurement(&built_in(name, settings), key);
        assert_eq!(found["theory_in_interval_99"], true, "{name}: {found:#}");
        assert_eq!(found["too_few_samples"], false, "{name}");
    }
}

/// If this fails, the model or a file format has changed, and published runs can no longer be
/// repeated. If you change the digest, `CHANGELOG.md` must name the releases whose
/// results differ.
#[test]
fn files_of_a_seed_have_a_fixed_digest() {
    let scenario = scenario(
        "[network]\nnodes = 12\ntopology = 'random:3'\nlatency = '80ms'\njitter = '30ms'\n\
         bandwidth = '1mbit'\ntraffic = 20\nseed = 7\n\
         [[node]]\n[[node]]\nstrategy = 'race'\nshare = 0.3\nconfirmations = 2\npeers = [1, 5]\n\
         [[step]]\nat = '100s'\naction = 'cut'\n[[step]]\nafter = '30s'\naction = 'heal'\n\
         [end]\nblocks = 1200",
    );
    let files = run(&scenario, RecordLevel::Events, Shortcuts::ALL);
    assert!(files == run(&scenario, RecordLevel::Events, Shortcuts::ALL));
    let mut digest = Sha256::new();
    for (_, content) in files.0.iter().filter(|(name, _)| name.ends_with(".csv")) {
        digest.update(content);
    }
    // The first record, like the summary and the report, names the version.
    digest.update(files.0["events.jsonl"].split_once('\n').unwrap().1);
    // The rates of reorg events follow from `reorgs.csv`; see the module `reorgs`.
    let mut measurements = files.summary()["measurements"].take();
    measurements.as_object_mut().unwrap().retain(|key, _| !key.starts_with("reorg_rate."));
    digest.update(measurements.to_string());
    assert_eq!(
        hex::encode(digest.finalize()),
        "eb7d15ce760b5ad3193d6505b7f207d9a54d3ca4d01dc2b4362e1297f5c6bada"
    );
}
