//! Scenarios in which an asymmetry, a bias or a failed assumption is large.

use std::cmp::Ordering;

use quarry_sim::report::measurement::{Measurement, pool};
use quarry_sim::statistics::Level;

use super::case::{load, measure};
use super::checks::asymmetry;

const RACE: &str = "node = [{}, { share = 0.4, strategy = 'race', confirmations = 6, give_up = 20 }]\n\
                    network.block_time = '10m'\n";

fn repeats(text: &str, end: &str, count: u64) -> Vec<Vec<Measurement>> {
    (0..count).map(|repeat| measure(&load(text, end, repeat))).collect()
}

fn pooled(runs: &[Vec<Measurement>], key: &str) -> Measurement {
    pool(runs.iter().flatten().filter(|found| found.key == key)).remove(0)
}

fn width(found: &Measurement) -> f64 {
    let [low, high] = found.bounds(Level::P95).unwrap();
    high - low
}

/// The width of the 95 % interval of one run that the scatter of the runs calls for.
fn scatter(runs: &[Vec<Measurement>], key: &str) -> f64 {
    let value = |runs| pooled(runs, key).sample.value().unwrap();
    let mean = value(runs);
    let squares: f64 = runs.chunks(1).map(|run| (value(run) - mean).powi(2)).sum();
    3.92 * (squares / (runs.len() - 1) as f64).sqrt()
}

#[test]
fn place_in_the_file_gives_no_advantage() {
    for network in [
        "model = { block_size = '1MB', upload = '80mbit' }",
        "model = { block_size = '1MB', upload = '80mbit', relay = 'announce' }",
        "network.regions = 'internet-2015'",
        "network.topology = 'random:3'\nnetwork.latency = '200ms'",
        "network.topology = 'random:3'\nnetwork.latency = '200ms'\n\
         link = [{ a = 'group2', b = 'group2', latency = '190ms' }]",
    ] {
        let text = format!(
            "node = [{{ name = 'a' }}, {{ count = 5 }}, {{ name = 'b' }}]\n\
             network.block_time = '1s'\n{network}\n"
        );
        let runs = repeats(&text, "end.blocks = 600", 60);
        let index = runs[0].iter().position(|found| found.key == "stale_rate.a");
        let errors = asymmetry(&runs, index.unwrap()).unwrap();
        assert!(errors.abs() < 3.0, "{network}: {errors}");
    }
}

#[test]
fn repeat_has_the_network_of_its_seed_also_with_an_attacker() {
    let text = "node = [{ count = 8 }, { strategy = 'selfish' }]\nend.blocks = 1\n\
                network.topology = 'random:3'\nnetwork.regions = 'internet-2019'\n";
    let [first, second] = [0, 1].map(|repeat| load(text, "", repeat).config);
    assert!(first.topology != second.topology && first.placement != second.placement);
    assert_eq!(second, load(text, "network.seed = 2", 0).config);
}

#[test]
fn pooled_interval_includes_the_variance_between_random_topologies() {
    let text = "node = [{ share = 0.45 }, { share = 0.45 }, { count = 8 }]\n\
                network = { block_time = '10s', latency = '1s', topology = 'random:2' }\n";
    let runs = repeats(text, "end.blocks = 2000", 20);
    for runs in [&runs[..], &runs[..5]] {
        let needed = scatter(runs, "stale_rate") / (runs.len() as f64).sqrt();
        assert!((needed..1.7 * needed).contains(&width(&pooled(runs, "stale_rate"))));
    }
    assert!(pooled(&runs[..3], "stale_rate").too_few_samples().unwrap().contains("--repeat 5"));
}

#[test]
fn short_runs_hold_the_long_run_value_however_they_end() {
    for (end, is_marked) in
        [("end.time = '1d'", true), ("end.blocks = 144", true), ("end.trials = 3", false)]
    {
        let rate = pooled(&repeats(RACE, end, 200), "success_rate");
        assert_eq!(rate.contains(0.493, Level::P99), Some(true), "{end}: {rate}");
        assert_eq!(rate.too_few_samples().is_some(), is_marked, "{end}: {rate}");
    }
    let runs = repeats("node = [{ name = 'a' }]\n", "end.time = '4s'", 300);
    for (key, truth) in [("mean_interval", 1.0), ("revenue_per_hour.a", 3_600.0)] {
        let found = pooled(&runs, key);
        assert_eq!(found.contains(truth, Level::P99), Some(true), "{found}");
        assert_eq!(found.too_few_samples(), None);
    }
}

#[test]
fn run_that_is_too_short_for_the_leads_marks_everything_that_depends_on_them() {
    for attackers in ["share = 0.48", "share = 0.66, count = 2"] {
        let text = format!("node = [{{}}, {{ name = 'x', strategy = 'selfish', {attackers} }}]\n");
        let runs = repeats(&text, "end.blocks = 2000", 1);
        for key in ["revenue", "revenue.x", "stale_rate", "stale_rate.x", "revenue_per_hour.x"] {
            assert!(pooled(&runs, key).too_few_samples().unwrap().contains("each run needs"));
        }
    }
}

#[test]
fn interval_of_the_block_time_is_as_narrow_as_retargeting_makes_it() {
    let text = "network = { nodes = 1, block_time = '10m' }\nchain.retarget = 'quarry'\n";
    for half_life in ["1h", "2h", "2d"] {
        let runs =
            repeats(text, &format!("chain.half_life = '{half_life}'\nend.blocks = 1000"), 60);
        let ratio = width(&pooled(&runs[..1], "mean_interval")) / scatter(&runs, "mean_interval");
        assert!((0.8..1.35).contains(&ratio), "{half_life}: {ratio}");
    }
}

#[test]
fn theory_names_each_assumption_that_fails() {
    let selfish = "node = [{ count = 10 }, { share = 0.35, strategy = 'selfish' }]\nnetwork.block_time = '10m'\n";
    let stale = "network.block_time = '10m'\nnetwork.nodes = 4\n";
    for (text, more, expected) in [
        (selfish, "", None),
        (selfish, "network.latency = '10ms'", Some("γ = 0")),
        (selfish, "network.latency = '10ms'\nmodel.gamma = 0.5", None),
        (selfish, "model.reaction_delay = '1m'", Some("delays below")),
        (RACE, "", None),
        (&RACE.replace("20", "3"), "", Some("never gives up")),
        (stale, "model.validation_delay = '10s'", None),
        (stale, "model.hop_delay = '1m'", Some("a delay below")),
    ] {
        let found = measure(&load(text, &format!("{more}\nend.blocks = 50000"), 0)).remove(0);
        let agrees = found.contains(found.theory.unwrap(), Level::P99).unwrap();
        match expected {
            Some(part) => assert!(found.to_string().contains(part), "{found}"),
            None => assert!(found.caveat.is_none() && agrees, "{found}"),
        }
    }
}

#[test]
fn retargeting_does_not_narrow_the_interval_of_given_finds() {
    let mut scenario = load("chain.retarget = 'quarry'\n", "end.blocks = 2500", 0);
    scenario.given_finds = Some(2_500);
    let found = pooled(&[measure(&scenario)], "mean_interval");
    // That of 2,500 exponential intervals is 3.92 / 50 of their mean.
    let relative = width(&found) / found.sample.value().unwrap();
    assert!((0.07..0.09).contains(&relative), "{relative}");
}

#[test]
fn uniform_ties_put_the_threshold_of_selfish_mining_at_one_quarter() {
    // Without the rule, this latency would let the attacker win two ties in three.
    for (share, more, expected) in [
        (0.21, "", Ordering::Less),
        (0.25, "", Ordering::Equal),
        (0.25, ", linked = true", Ordering::Equal),
        (0.29, "", Ordering::Greater),
    ] {
        let text = format!(
            "node = [{{ count = 3 }}, {{ share = {share}, strategy = 'selfish'{more} }}]\n\
             network = {{ block_time = '10m', latency = '50ms' }}\nmodel.ties = 'uniform'\n"
        );
        let runs = repeats(&text, "end.blocks = 100000", 1);
        let [revenue, gamma] = ["revenue", "gamma"].map(|key| pooled(&runs, key));
        let [low, high] = revenue.bounds(Level::P99).unwrap();
        assert_eq!(f64::clamp(share, low, high).total_cmp(&share), expected, "{revenue}");
        assert_eq!(revenue.contains(revenue.theory.unwrap(), Level::P99), Some(true), "{revenue}");
        assert_eq!(gamma.contains(0.5, Level::P99), Some(true), "{gamma}");
    }
}

#[test]
fn doubled_hash_rate_puts_the_chain_one_half_life_ahead() {
    for (half_life, lead) in [("", 12.0), ("chain.half_life = '10h'", 60.0)] {
        let text = format!(
            "network = {{ nodes = 1, block_time = '10m' }}\nchain.retarget = 'quarry'\n{half_life}\n\
             step = [{{ action = 'hash_rate', factor = 2 }}]\n"
        );
        let interval = pooled(&repeats(&text, "end.blocks = 600", 20), "mean_interval");
        let ahead = 600.0 - interval.sample.value().unwrap();
        assert!((0.8 * lead..1.2 * lead).contains(&ahead), "{ahead}");
    }
}
