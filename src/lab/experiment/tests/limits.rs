//! The limits and warnings that a run states about itself.

use quarry_sim::report::record_level::RecordLevel;
use quarry_sim::simulator::Shortcuts;
use serde_json::{Value, json};

use super::run::{run, scenario};

fn summary(text: &str) -> Value {
    run(&scenario(&format!("end.blocks = 400\n{text}")), RecordLevel::Summary, Shortcuts::ALL)
        .summary()
}

fn attacked(keys: &str, more: &str) -> String {
    format!(
        "node = [{{ count = 4 }}, {{ share = 0.35, strategy = {keys} }}]\nnetwork.block_time = '10m'\n{more}"
    )
}

#[test]
fn limit_is_stated_only_where_it_applies() {
    assert_eq!(summary("network.latency = '50ms'")["limits"], json!([]));
    let regions = summary("network.regions = 'internet-2019'");
    assert!(!regions["limits"].to_string().contains("round-trip"));
    let large = "network.bandwidth = '1gbit'\nmodel.block_size = '1MB'";
    let cut = "step = [{ action = 'cut', groups = [[1]] }]";
    for (text, expected) in [
        ("", &["defaults of [model]"][..]),
        ("network.regions = 'simblock-2019'", &["round-trip", "Random network"]),
        (large, &["slow start", "own bandwidth", "compact blocks", "Validation"]),
        (cut, &["looks for no others", "difficulty is fixed", "calibrated"]),
        ("chain.retarget = 'quarry'", &["true timestamps"]),
        ("network = { latency = '1ms', jitter = '5ms' }", &["jitter is capped"]),
        ("model.gamma = 0.5", &["`gamma` has no effect unless"]),
        ("step = [{ action = 'pay', from = 1, to = 2, amount = 1 }]", &["no coins"]),
        (&attacked("'selfish'", ""), &["without links", "only for the γ", "per hour"]),
        (
            &attacked("'race', confirmations = 2, linked = true", ""),
            &["with links", "become stale"],
        ),
    ] {
        let limits = summary(text)["limits"].to_string();
        assert!(expected.iter().all(|part| limits.contains(part)), "{text}: {limits}");
    }
}

#[test]
fn compact_relay_without_misses_states_that_mempools_are_complete() {
    for (relay, applies) in
        [("'compact'", true), ("'compact', miss_rate = 0.5", false), ("'announce'", false)]
    {
        let text = format!("model = {{ block_size = '1MB', relay = {relay} }}");
        let limits = summary(&text)["limits"].to_string();
        assert_eq!(limits.contains("complete mempools"), applies, "{relay}");
    }
}

#[test]
fn optimal_has_a_warning_and_a_caveat_where_it_is_not_optimal() {
    for (more, is_optimal) in [
        ("", true),
        ("network.latency = '10ms'\nmodel.gamma = 0", true),
        ("network.latency = '10ms'", false),
        ("model.ties = 'uniform'", false),
    ] {
        let found = summary(&attacked("'optimal'", more));
        assert_eq!(found["warnings"] == json!([]), is_optimal, "{more}");
        assert_eq!(
            found["measurements"]["revenue"]["theory_caveat"].is_null(),
            is_optimal,
            "{more}"
        );
    }
}

#[test]
fn reorg_rates_that_a_given_gamma_distorts_are_withheld() {
    for (strategy, withheld) in [("'selfish'", [true, false]), ("'lead-stubborn'", [true, true])] {
        let found = summary(&attacked(strategy, "model.gamma = 0.5"));
        for (depth, is_withheld) in ["1", "2"].into_iter().zip(withheld) {
            let rate = &found["measurements"][format!("reorg_rate.{depth}")];
            assert_eq!(rate.get("value").unwrap().is_null(), is_withheld);
            assert_eq!(found["results"]["reorg_events"][depth].is_null(), is_withheld);
        }
    }
}

#[test]
fn consequence_of_a_setting_causes_a_warning() {
    for (text, expected) in [
        ("chain = { retarget = 'quarry', half_life = '501s' }", "at most 500 s"),
        (
            "network = { nodes = 5, topology = 'random:3' }\nstep = [{ action = 'add' }]",
            "one link fewer",
        ),
        ("step = [{ title = 'Change', show = 'coins' }]", "will be empty"),
    ] {
        let warnings = summary(text)["warnings"].to_string();
        assert!(warnings.contains(expected), "{text}: {warnings}");
    }
}
