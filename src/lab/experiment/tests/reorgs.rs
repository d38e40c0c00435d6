//! Reorg events against the reorgs of the single nodes, and against theory.

use std::collections::BTreeMap;

use itertools::Itertools;
use quarry_sim::report::record_level::RecordLevel;
use quarry_sim::simulator::Shortcuts;
use serde_json::json;

use super::run::{built_in, run, scenario};

#[test]
fn event_is_the_deepest_reorg_from_its_fork_height() {
    for ties in ["first-seen", "uniform"] {
        let text = format!(
            "network = {{ nodes = 6, topology = 'ring', latency = '400ms' }}\nmodel.ties = '{ties}'\nend.blocks = 1500"
        );
        let files = run(&scenario(&text), RecordLevel::Arrivals, Shortcuts::ALL);
        let [heights, depths] =
            ["fork_height", "disconnected"].map(|column| files.rows("reorgs.csv", &[column]));
        let depths = depths.iter().map(|depth| depth.parse::<u32>().unwrap());
        let events = heights.iter().zip(depths).into_grouping_map().max();
        let (summary, counts) = (files.summary(), BTreeMap::from_iter(events.values().counts()));
        assert!(counts.len() > 2 && events.len() < heights.len());
        assert_eq!(summary["results"]["reorg_events"], json!(counts));
        let deep = events.values().filter(|depth| **depth >= 2).count() as f64;
        let rate = deep / summary["results"]["height"].as_f64().unwrap();
        assert_eq!(summary["measurements"]["reorg_rate.2"]["value"], json!(rate));
        assert_eq!(summary["measurements"]["reorg_rate.100"]["too_few_samples"], true);
    }
}

/// At γ = 0, a lead of two ends after `d` honest blocks in Catalan(d − 1) ways, and all `d` are undone.
#[test]
fn selfish_miner_forces_deep_reorgs_as_often_as_a_random_walk_predicts() {
    let (q, p) = (0.35_f64, 0.65_f64);
    let (mut deep, mut chance) = (1.0, p);
    for depth in (1..10).map(f64::from) {
        deep -= chance;
        chance *= p * q * (4.0 * depth - 2.0) / (depth + 1.0);
    }
    let blocks_per_cycle = p + 2.0 * q * p + q * q * (2.0 + q / (p - q));
    let settings = [("alpha", "0.35"), ("block_time", "10m"), ("blocks", "2e5")];
    let summary =
        run(&built_in("selfish-mining", &settings), RecordLevel::Summary, Shortcuts::ALL).summary();
    let [low, high] = [0, 1]
        .map(|end| summary["measurements"]["reorg_rate.10"]["interval_99"][end].as_f64().unwrap());
    assert!((low..high).contains(&(q * q * deep / blocks_per_cycle)), "{low} {high}");
}
