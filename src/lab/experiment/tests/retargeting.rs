//! The simulated difficulty, and the block rate that follows from it.

use quarry_core::consensus::{HeaderChain, ParentContext, required_bits};
use quarry_sim::model::chain::{BLOCK_WORK, TARGET};
use quarry_sim::report::record_level::RecordLevel;
use quarry_sim::simulator::Shortcuts;

use super::run::{Files, built_in, run, run_finds, scenario};

fn column(files: &Files, name: &str) -> Vec<f64> {
    let cells = files.rows("blocks.csv", &[name]);
    Vec::from_iter(cells.iter().map(|cell| cell.parse().unwrap()))
}

fn one_miner(retarget: &str, rest: &str) -> String {
    format!("[network]\nnodes = 1\nblock_time = '10s'\n[chain]\nretarget = '{retarget}'\n{rest}")
}

#[test]
fn quarry_difficulty_equals_what_a_node_requires() {
    let scenario = scenario(&one_miner("quarry", "[end]\nblocks = 1"));
    let spec = scenario.config.chain.clone();
    // The gaps include two emergency adjustments.
    let seconds = [3, 4, 4, 30, 31, 175, 180, 900, 905, 906];
    let finds = Vec::from_iter((0..).zip(seconds).map(|(index, at)| (at * 1_000 + index, 1)));
    let mut parent =
        ParentContext { base: TARGET, ..*HeaderChain::from_genesis(&spec).tip_context() };
    for (at, found) in seconds.into_iter().zip(column(&run_finds(scenario, &finds), "difficulty")) {
        let time = spec.genesis.time + at as u32;
        let required = required_bits(&spec, &parent, time);
        let work = required.bits.to_target().unwrap().work().to_f64();
        assert!((found - work / BLOCK_WORK as f64).abs() < 1e-6, "{at} s: {found}");
        (parent.base, parent.latest_time_before) = (required.base, Some(parent.latest_time));
        parent.latest_time = time;
    }
}

#[test]
fn bitcoin_difficulty_changes_every_2016_blocks_by_at_most_four() {
    let mut time = 0;
    let finds = Vec::from_iter((1..=4_032).map(|height| {
        time += if height < 2_016 { 20_000 } else { 1_000 };
        (time, 1)
    }));
    let files = run_finds(scenario(&one_miner("bitcoin", "[end]\nblocks = 1")), &finds);
    let difficulty = column(&files, "difficulty");
    let halved = 0.5 * 2_016.0 / 2_015.0;
    for (height, expected) in
        [(2_015, 1.0), (2_016, halved), (4_031, halved), (4_032, 4.0 * halved)]
    {
        assert!((difficulty[height - 1] - expected).abs() < 1e-4, "{height}");
    }
}

/// Each block must take as many hashes as its difficulty says. With an emergency adjustment, that
/// holds for the integral of the rate of finds.
#[test]
fn finds_come_at_the_hash_rate_divided_by_the_difficulty() {
    for (retarget, factor, tolerance) in
        [("none", 3.0, 0.02), ("bitcoin", 3.0, 0.02), ("quarry", 0.25, 0.02)]
    {
        let rest =
            format!("[[step]]\naction = 'hash_rate'\nfactor = {factor}\n[end]\nblocks = 40000");
        let files =
            run(&scenario(&one_miner(retarget, &rest)), RecordLevel::Blocks, Shortcuts::ALL);
        let (times, difficulty) = (column(&files, "found_at"), column(&files, "difficulty"));
        let hashes = times[times.len() - 1] / 10.0 * factor;
        let ratio = difficulty.iter().sum::<f64>() / hashes;
        assert!((ratio - 1.0).abs() < tolerance, "{retarget}: {ratio}");
        let late_interval = (times[39_999] - times[19_999]) / 20_000.0;
        let expected = if retarget == "none" { 10.0 / factor } else { 10.0 };
        assert!((late_interval / expected - 1.0).abs() < tolerance, "{retarget}: {late_interval}");
    }
}

#[test]
fn emergency_adjustment_ends_a_stall_when_the_rule_says() {
    let text =
        one_miner("quarry", "[[step]]\naction = 'hash_rate'\nfactor = 0.01\n[end]\nblocks = 1");
    // The chance of no block until each step of the adjustment, which begins after 130 s.
    let (mut expected, mut survival, mut rate) = (0.0, 1.0, 0.001);
    for length in [130.0].into_iter().chain([10.0; 30]) {
        let next = survival * libm::exp(-rate * length);
        expected += (survival - next) / rate;
        (survival, rate) = (next, f64::min(2.0 * rate, 0.256));
    }
    let mut scenario = scenario(&text);
    let times = (0..400).map(|seed| {
        scenario.config.seed = seed;
        column(&run(&scenario, RecordLevel::Blocks, Shortcuts::ALL), "found_at")[0]
    });
    let mean = times.sum::<f64>() / 400.0;
    assert!((mean - expected).abs() < 7.0, "{mean} s, not {expected} s");
}

#[test]
fn selfish_mining_pays_only_after_the_first_retarget() {
    let mut scenario = built_in("time-to-profit", &[("height", "6000")]);
    let mut sums = [0.0; 2];
    for seed in 0..30 {
        scenario.config.seed = seed;
        let all = &run(&scenario, RecordLevel::Summary, Shortcuts::ALL).summary()["measurements"];
        for (sum, word) in sums.iter_mut().zip(["before", "after"]) {
            let found = &all[format!("revenue_per_hour_{word}_retarget.miner")];
            *sum += found["value"].as_f64().unwrap() / 30.0;
            assert!(found["theory"].is_number());
        }
    }
    // An honest miner with 40 % earns 2.4 blocks per hour. The theory is 2.046 and 2.899.
    assert!((sums[0] - 2.046).abs() < 0.07 && (sums[1] - 2.899).abs() < 0.1, "{sums:?}");
}
