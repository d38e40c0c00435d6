//! The strategies in the simulator: their revenue, γ, rule tables and several attackers.

use quarry_core::util::limits::sized;
use quarry_sim::report::record_level::RecordLevel;
use quarry_sim::scenario::Scenario;
use quarry_sim::simulator::Shortcuts;
use serde_json::Value;

use super::run::{built_in, run, run_finds, scenario};

fn measurements(scenario: &Scenario) -> Value {
    run(scenario, RecordLevel::Summary, Shortcuts::ALL).summary()["measurements"].clone()
}

#[test]
fn each_strategy_earns_what_its_theory_says() {
    for (strategy, alpha, gamma) in [
        ("selfish", "0.3", "0.5"),
        ("lead-stubborn", "0.35", "0.9"),
        ("equal-fork-stubborn", "0.35", "0.5"),
        ("trail-stubborn", "0.4", "0"),
        ("trail-stubborn", "0.35", "0.5"),
        ("optimal", "0.35", "0"),
        ("optimal", "0.35", "0.5"),
        ("optimal", "0.3", "1"),
    ] {
        let settings =
            [("strategy", strategy), ("alpha", alpha), ("gamma", gamma), ("blocks", "300000")];
        let all = measurements(&built_in("stubborn-mining", &settings));
        let found = &all["revenue"];
        assert_eq!(found["theory_in_interval_99"], true, "{settings:?}: {found:#}");
        assert_eq!(found["too_few_samples"], false, "{settings:?}");
        assert_eq!(found["interval_95"], all["revenue.attacker"]["interval_95"]);
    }
}

#[test]
fn gamma_replaces_the_order_of_arrival() {
    // Over these slow links, the attacker's block reaches the other miners first. With `announce`,
    // they do not even pass its rival on.
    let cases = [("0", "flood"), ("0.3", "flood"), ("0", "announce"), ("0.5", "compact")];
    for (gamma, relay) in cases.into_iter().take(sized(1, cases.len())) {
        let settings = [
            ("relay", relay),
            ("nodes", "8"),
            ("topology", "ring"),
            ("block_time", "10m"),
            ("latency", "100ms"),
            ("gamma", gamma),
            ("blocks", "300000"),
        ];
        let found = &measurements(&built_in("selfish-mining", &settings))["gamma"];
        let measured = found["value"].as_f64().unwrap();
        assert!((measured - gamma.parse::<f64>().unwrap()).abs() < 0.02, "{found:#}");
    }
}

#[test]
fn selfish_mining_as_rules_gives_the_same_blocks() {
    let rules = scenario(include_str!("../../../../examples/strategies/selfish-rules.toml"));
    let [rules, built_in] = [rules, built_in("selfish-mining", &[])]
        .map(|scenario| run(&scenario, RecordLevel::Blocks, Shortcuts::ALL));
    assert!(rules.0["blocks.csv"] == built_in.0["blocks.csv"]);
    let theory = rules.summary()["measurements"]["revenue"]["theory"].as_f64();
    assert!((theory.unwrap() - 0.48372).abs() < 1e-4);
}

#[test]
fn rule_that_always_overrides_publishes_blocks_that_follow_each_other_closely() {
    let honest = scenario(
        "[[node]]\n[[node]]\nstrategy = 'rules'\nrules = [{ lead = '>0', do = 'override' }, \
         { lead = '<0', do = 'adopt' }, { do = 'wait' }]\n[end]\nblocks = 1",
    );
    let files = run_finds(honest, &[(1_000, 2), (1_001, 2), (2_000, 1)]);
    assert_eq!(files.rows("blocks.csv", &["height", "stale"]), ["1 false", "2 false", "3 false"]);
}

#[test]
fn attacker_with_the_longer_lead_overrides_the_other() {
    let finds = [2, 2, 3, 3, 3, 1, 1].into_iter().zip(1..).map(|(miner, at)| (at * 1_000, miner));
    let files = run_finds(built_in("two-selfish-miners", &[]), &Vec::from_iter(finds));
    let main = files.rows("blocks.csv", &["stale", "miner"]).into_iter();
    let main = Vec::from_iter(main.filter(|row| row.starts_with("false")));
    assert_eq!(main, ["false second", "false second", "false second", "false honest"]);
    let revenue = &files.summary()["measurements"];
    let values =
        ["revenue", "revenue.first", "revenue.second", "stale_rate.first", "stale_rate.honest"];
    assert_eq!(
        values.map(|key| revenue[key]["value"].as_f64().unwrap()),
        [0.75, 0.0, 0.75, 1.0, 0.5]
    );
}

#[test]
fn large_miner_loses_fewer_blocks_than_a_small_one() {
    let all = measurements(&built_in("miner-advantage", &[("blocks", "300000")]));
    let bound = |key: &str, end: usize| all[key]["interval_99"][end].as_f64().unwrap();
    assert!(bound("stale_rate.pool-1", 1) < bound("stale_rate.pool-5", 0));
    // miningsimulation reports 1.0092 % of the accepted blocks.
    let expected = 0.010_092 / 1.010_092;
    assert!((bound("stale_rate.pool-1", 0)..bound("stale_rate.pool-1", 1)).contains(&expected));
}

#[test]
fn given_gamma_reports_no_number_of_reorgs() {
    for (setting, has_reorgs) in [(("gamma", "0.9"), false), (("latency", "10ms"), true)] {
        let files =
            run(&built_in("selfish-mining", &[setting]), RecordLevel::Summary, Shortcuts::ALL);
        assert_eq!(files.summary()["results"]["reorgs"].is_number(), has_reorgs);
        // The reorg events do not count nodes, so both runs have them.
        let of_nodes = files.0["report.html"].replace(">Reorg events", "");
        assert_eq!(of_nodes.contains(">Reorg"), has_reorgs);
    }
}

#[test]
fn attacker_exchanges_blocks_only_with_its_side_until_the_heal() {
    for (side, miners, expected) in [
        // It neither sees the honest blocks nor answers them, and adopts them after the heal.
        ("[3]", [3, 3, 1, 1, 1, 3], "1 true, 2 true, 1 false, 2 false, 3 false, 4 false"),
        // It overrides them at the heal.
        ("[3]", [3, 3, 3, 1, 1, 2], "1 false, 2 false, 3 false, 1 true, 2 true, 4 false"),
        // What it publishes on its own side does not cross the cut.
        ("[1, 3]", [3, 3, 1, 2, 1, 2], "1 false, 2 false, 1 true, 1 true, 3 false, 4 false"),
    ] {
        let cut = scenario(&format!(
            "node = [{{}}, {{}}, {{ strategy = 'selfish' }}]\n\
             step = [{{ action = 'cut', groups = [{side}] }}, {{ at = '5.5s', action = 'heal' }}]"
        ));
        let finds: Vec<_> = (1..).map(|second| second * 1_000).zip(miners).collect();
        let rows = run_finds(cut, &finds).rows("blocks.csv", &["height", "stale"]);
        assert_eq!(rows.join(", "), expected, "{side}");
    }
}
