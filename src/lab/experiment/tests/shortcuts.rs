//! Neither a shortcut nor the record level changes a result.

use std::fmt::Write;

use quarry_core::util::limits::sized;
use quarry_sim::model::random::Random;
use quarry_sim::report::record_level::RecordLevel;
use quarry_sim::scenario::Scenario;
use quarry_sim::simulator::Shortcuts;

use super::run::{run, scenario};

const NONE: Shortcuts =
    Shortcuts { drop_messages: false, skip_propagation: false, drop_final_blocks: false };

fn pick<'a>(random: &mut Random, choices: &[&'a str]) -> &'a str {
    choices[random.below(choices.len())]
}

/// Returns the steps of a network whose first `honest` nodes are public.
fn random_steps(random: &mut Random, honest: usize) -> String {
    let (mut text, mut stopped, mut payments) = (String::new(), None, 0);
    for _ in 0..random.below(9) {
        let (node, delay) = (1 + random.below(honest), random.below(60_000));
        let wait = match random.below(6) {
            0 => format!("height = {}", random.below(300)),
            1 => format!("until = {{ metric = 'height', node = 1, min = {} }}", random.below(300)),
            2 => format!("until = {{ metric = 'blocks', min = {} }}", random.below(400)),
            3 => format!("after = '{delay}ms'\nuntil = {{ metric = 'tips', min = 2 }}"),
            _ => format!("after = '{delay}ms'"),
        };
        let other = node % honest + 1;
        let action = match (random.below(10), stopped) {
            (0 | 1, _) => format!("'cut'\ngroups = [{:?}]", Vec::from_iter(1..node.max(2))),
            (2 | 3, _) => "'heal'".to_owned(),
            (4, _) => {
                format!("'link'\na = {node}\nb = {other}\nup = true\nlatency = '{}ms'", delay % 400)
            }
            (5, _) => "'add'".to_owned(),
            (_, Some(node)) => {
                stopped = None;
                format!("'start'\nnode = {node}")
            }
            (6, None) => {
                stopped = Some(node.max(2));
                format!("'stop'\nnode = {}", node.max(2))
            }
            (7, None) => format!("'mine'\nnode = {node}\ncount = {}", 1 + delay % 12),
            (8, None) => format!("'traffic'\nrate = {}", delay % 50),
            _ => {
                payments += 1;
                format!("'pay'\nfrom = {node}\nto = {other}\namount = 1\nlabel = 'p{payments}'")
            }
        };
        writeln!(text, "[[step]]\n{wait}\naction = {action}").unwrap();
    }
    text + "[[step]]\naction = 'heal'\n"
}

/// Returns the keys of `[network]` for regions, and the tables for relay, bandwidth and retargeting.
fn random_model(random: &mut Random) -> String {
    format!(
        "{}[chain]\nretarget = '{}'\n[model]\nrelay = '{}'\nmiss_rate = {}\n{}{}{}",
        pick(random, &["", "regions = 'internet-2015'\n"]),
        pick(random, &["none", "quarry", "quarry", "bitcoin"]),
        pick(random, &["flood", "announce", "compact"]),
        pick(random, &["0", "0.3"]),
        pick(random, &["", "gamma = 0.5\n", "ties = 'uniform'\n"]),
        pick(random, &["", "upload = '2mbit'\n"]),
        pick(random, &["", "download = '500kbit'\n"]),
    )
}

/// Every second scenario has the keys of [`random_model`], longer intervals and more strategies.
fn random_scenario(seed: u64) -> Scenario {
    let is_research = seed % 2 == 1;
    let random = &mut Random::new(seed, "scenario");
    let honest = 4 + random.below(8);
    let mut text = format!(
        "[network]\nseed = {seed}\ntopology = '{}'\nlatency = '{}'\njitter = '{}'\n\
         bandwidth = '{}'\ntraffic = {}\n{}{}",
        pick(random, &["mesh", "ring", "line", "star", "random:3"]),
        pick(random, &["0ms", "5ms", "20ms", "100ms", "700ms"]),
        pick(random, &["0ms", "0ms", "10ms", "200ms"]),
        pick(random, &["unlimited", "unlimited", "1mbit", "100kbit"]),
        pick(random, &["0", "0", "10"]),
        if is_research {
            let block_time = pick(random, &["1s", "10s", "2m"]);
            format!("block_time = '{block_time}'\n{}", random_model(random))
        } else {
            String::new()
        },
        "[[node]]\n".repeat(honest),
    );
    let strategy = pick(random, &["", "", "", "'selfish'", "'race'\nconfirmations = 2"]);
    if !strategy.is_empty() {
        let (share, peers) = (
            pick(random, &["0.2", "0.45", "0.55"]),
            pick(random, &["", "peers = [1, 3]", "linked = true"]),
        );
        writeln!(text, "[[node]]\nstrategy = {strategy}\nshare = {share}\n{peers}").unwrap();
    }
    if is_research && random.below(4) == 0 {
        let strategy = pick(random, &["lead-stubborn", "equal-fork-stubborn", "trail-stubborn"]);
        writeln!(
            text,
            "[[node]]\nstrategy = '{strategy}'\nshare = 0.3\ncount = 2\nlinked = {}",
            seed % 4 == 1
        )
        .unwrap();
    }
    if is_research {
        let factor = pick(random, &["0.05", "0.5", "4"]);
        writeln!(text, "[[step]]\nheight = 20\naction = 'hash_rate'\nfactor = {factor}").unwrap();
    }
    text += &random_steps(random, honest);
    let is_long = text.contains("'bitcoin'");
    writeln!(text, "[end]\nblocks = {}", if is_long { 4_000 } else { 1_500 }).unwrap();
    let mut scenario = scenario(&text);
    let model = &mut scenario.config.model;
    for delay in [&mut model.hop, &mut model.validation, &mut model.reaction] {
        *delay *= [0, 1, 1, 100][random.below(4)];
    }
    scenario
}

#[test]
fn each_shortcut_gives_the_same_files_in_random_scenarios() {
    compare_shortcuts(0..sized(10, 60));
}

#[test]
#[ignore = "`make test-long` runs it"]
fn each_shortcut_gives_the_same_files_long_variant() {
    compare_shortcuts(60..400);
}

fn compare_shortcuts(seeds: std::ops::Range<u64>) {
    let each = [
        Shortcuts::ALL,
        Shortcuts { drop_messages: true, ..NONE },
        Shortcuts { skip_propagation: true, ..NONE },
        Shortcuts { drop_final_blocks: true, ..NONE },
    ];
    for seed in seeds {
        let scenario = random_scenario(seed);
        let text = &scenario.source.text;
        let plain = run(&scenario, RecordLevel::Blocks, NONE);
        assert_eq!(plain.summary()["error"], serde_json::Value::Null, "{text}");
        for shortcuts in each {
            let fast = run(&scenario, RecordLevel::Blocks, shortcuts);
            for (name, content) in &plain.0 {
                assert!(fast.0[name] == *content, "{name} differs with {shortcuts:?}:\n{text}");
            }
        }
    }
}

#[test]
fn record_level_changes_only_which_files_are_written() {
    for seed in 0..sized(4, 20) {
        let scenario = random_scenario(seed);
        let all = run(&scenario, RecordLevel::Events, Shortcuts::ALL);
        for (level, files) in
            [(RecordLevel::Summary, 2), (RecordLevel::Blocks, 5), (RecordLevel::Arrivals, 8)]
        {
            let some = run(&scenario, level, Shortcuts::ALL);
            let plots = all.0.keys().filter(|name| name.ends_with(".svg")).count();
            assert_eq!(some.0.len(), files + plots);
            for (name, content) in &some.0 {
                assert!(
                    all.0[name] == *content,
                    "{name} differs at {level}:\n{}",
                    scenario.source.text
                );
            }
        }
    }
}
