//! `network --simulate`: a live lab on the simulator.

use std::collections::BTreeSet;
use std::fs;

use serde_json::{Value, json};
use test_support::cli::{DataDir, wait_until};

use super::support::Lab;

const GROUPS: &str = r#"
title = "Groups"

[network]
topology = "random:4"
block_time = "10m"
mining = false

[[node]]
name = "Home"
count = 200
share = 0.3

[[node]]
name = "Pool"
share = 0.5

[[node]]
name = "Farm"
count = 150
share = 0.2

[[step]]
action = "mine"
node = "Pool"
"#;

/// Starts a simulation of the scenario `text`.
fn play(text: &str, flags: &str) -> Lab {
    let datadir = DataDir::new();
    let file = datadir.file("scenario.toml");
    fs::write(&file, text).unwrap();
    let flags = format!("--simulate --scenario {} {flags}", file.display());
    Lab::start_in(datadir, &flags)
}

fn status(lab: &Lab) -> Value {
    lab.datadir.json(&["network", "status"])
}

fn time(lab: &Lab) -> f64 {
    status(lab)["simulation"]["time"].as_f64().unwrap()
}

/// Returns the height of each tip of the census, with its nodes in each group.
fn tips(lab: &Lab) -> Value {
    let status = status(lab);
    let tips = status["simulation"]["census"]["tips"].as_array().unwrap();
    let tip = |tip: &Value| json!([tip["height"], tip["nodes"]]);
    tips.iter().map(tip).collect()
}

#[track_caller]
fn assert_fails(datadir: &DataDir, words: &str, code: i32, cause: &str) {
    let run = datadir.run(&Vec::from_iter(words.split_whitespace()));
    assert!(run.stderr.contains(cause), "{words}: {}", run.stderr);
    assert_eq!(run.status, code, "{words}");
}

#[test]
fn commands_fork_heal_and_pay_on_a_simulation() {
    let lab = Lab::start("--simulate --speed 100 --nodes 4 --latency 50ms --no-mine");
    assert!(lab.ok("status").contains("time runs at speed 100"));
    assert_eq!(lab.ok("cut 1,2"), "cut: nodes 1-2 | 3-4");
    lab.ok("mine 1");
    lab.ok("mine 3 2");
    wait_until("each side has its own tip", || lab.column("height") == json!([1, 1, 2, 2]));
    assert_eq!(lab.ok("heal"), "healed");
    assert_eq!(lab.column("height"), json!([2, 2, 2, 2]));
    assert_eq!(lab.column("blocks_found"), json!([1, 0, 2, 0]));
    assert_eq!(lab.events("reorg").len(), 2);

    let txid = lab.ok("pay 3 1 7");
    let get = |path: String| lab.request(&path, &[], None);
    wait_until("node 1 has the payment", || {
        get("api/node/1".into()).1["unconfirmed"] == "7.00000000"
    });
    lab.ok("mine 4");
    wait_until("node 1 has the coins", || get("api/node/1".into()).1["balance"] == "7.00000000");
    let tip = lab.column("tip")[0].clone();
    let (_, block) = get(format!("api/block/{}", tip.as_str().unwrap()));
    assert_eq!(block["txs"][0]["outputs"][0]["node"], 4);
    assert_eq!(block["txs"][1]["txid"], json!(txid));
    assert_eq!(
        get(format!("api/tx/{txid}")).1["nodes"][0],
        json!({"node": 1, "state": "confirmed", "block": tip, "confirmations": 1})
    );
    assert_eq!(get(format!("api/block/{}", "f".repeat(64))).0, 400);

    lab.ok("stop 2");
    lab.ok("add");
    assert_eq!(lab.column("up"), json!([true, false, true, true, true]));
    assert_eq!(lab.column("height")[4], 3);
    assert_eq!(lab.column("explorer")[0], Value::Null);
    let words = "network exec 1 -- status";
    assert_fails(&lab.datadir, words, 1, "a simulated node has no process");
    lab.down();
}

#[test]
fn paused_time_stands_still_and_delivers_no_block() {
    let lab = Lab::start("--simulate --nodes 2 --latency 10m --no-mine");
    assert_eq!(lab.ok("speed pause"), "time is paused at speed 1");
    let paused_at = time(&lab);
    lab.ok("cut");
    lab.ok("mine 1");
    assert_eq!(lab.ok("speed 100000"), "time is paused at speed 100000");
    assert_eq!(lab.ok("heal"), "healed; the nodes will catch up when time runs again");
    assert_eq!((time(&lab), lab.column("height")), (paused_at, json!([1, 0])));
    assert_eq!(lab.events("block_seen")[0]["t"], paused_at);
    assert_eq!(lab.ok("speed resume"), "time runs at speed 100000");
    wait_until("the block arrives", || lab.column("height") == json!([1, 1]));
    assert!(lab.events("block_seen")[1]["t"].as_f64().unwrap() > paused_at + 600.0);
}

#[test]
fn impossible_speed_is_reported_once_and_old_blocks_are_dropped() {
    // On any machine, the limit on records per second makes these blocks take several seconds.
    let text = "title = 'Fast'\n[network]\nnodes = 3\nblock_time = '1s'\n[end]\nblocks = 7000";
    let lab = play(text, "--speed 1e6");
    wait_until("the scenario ends", || status(&lab)["mining"] == false);
    let mut notes = lab.events("note");
    notes.retain(|note| note["text"].as_str().unwrap().contains("cannot keep speed 1000000"));
    assert_eq!(notes.len(), 1);
    // The same seed gives the same hashes.
    let other = Lab::start("--simulate --no-mine");
    let genesis = other.column("tip")[0].as_str().unwrap().to_owned();
    let (_, body) = lab.request(&format!("api/block/{genesis}"), &[], None);
    assert!(body["error"].as_str().unwrap().contains("dropped"), "{body}");
}

#[test]
fn large_simulation_logs_a_sample_and_counts_all_nodes() {
    let lab = Lab::start("--simulate --speed 1000 --nodes 20000 --topology random:4 --no-mine");
    let sample = || {
        BTreeSet::from_iter(
            lab.column("node").as_array().unwrap().iter().map(|node| node.as_u64().unwrap()),
        )
    };
    let first = sample();
    assert!(first.len() <= 12 && first.contains(&1) && first.contains(&20_000));
    assert_eq!(tips(&lab), json!([[0, [20_000]]]));
    // This request is longer than a lab of real nodes accepts.
    assert_eq!(
        lab.ok("cut 1-19990"),
        "cut: nodes 1-19990 | 19991-20000; the topology has too few links to keep each side \
         connected, which also cuts off 9 nodes: 19992-20000"
    );
    assert!(!first.contains(&777));
    lab.ok("mine 777");
    assert!(sample().contains(&777));
    wait_until("the larger side has the block", || tips(&lab) == json!([[1, [19_990]], [0, [10]]]));
    let text = lab.ok("status");
    assert!(text.contains("19990 at 1 (") && text.lines().count() < 25, "{text}");
    lab.ok("heal");
    wait_until("all have the block", || tips(&lab) == json!([[1, [20_000]]]));
    assert_eq!(lab.events("block_seen").len(), sample().len());

    let hidden = (2..).find(|node| !sample().contains(node)).unwrap();
    lab.ok(&format!("cut {hidden}"));
    assert!(sample().contains(&hidden));
}

#[test]
fn census_has_the_groups_of_a_scenario_and_the_sample_its_named_nodes() {
    let lab = play(GROUPS, "");
    wait_until("all have the block", || tips(&lab) == json!([[1, [200, 150, 1]]]));
    let status = status(&lab);
    let groups = status["simulation"]["census"]["groups"].as_array().unwrap();
    let summary = |group: &Value| {
        let percent = (100.0 * group["share"].as_f64().unwrap()).round() as u64;
        json!([group["name"], group["first"], percent])
    };
    assert_eq!(
        Value::from_iter(groups.iter().map(summary)),
        json!([["Home", 1, 30], ["Farm", 202, 20], ["others", null, 50]])
    );
    let sample = lab.column("node");
    for node in [1, 200, 201, 202, 351] {
        assert!(sample.as_array().unwrap().contains(&json!(node)), "{sample}");
    }
}

#[test]
fn lesson_plays_to_its_end_and_restarts_at_the_chosen_speed() {
    let lab = Lab::start("--simulate --speed 20 --scenario double-spend");
    let caption = || lab.events("caption").pop().unwrap_or_default();
    wait_until("the lesson begins", || caption()["step"] == 1);
    let steps = caption()["steps"].as_u64().unwrap();
    for step in 1..=steps {
        wait_until("the next caption is true", || {
            let caption = caption();
            caption["step"] == step && caption["status"].is_null()
        });
        if step < steps {
            lab.ok("next");
        }
    }
    assert!(!lab.events("reorg").is_empty());
    lab.ok("speed 30");
    lab.ok("restart");
    wait_until("the lesson begins again", || caption()["step"] == 1);
    assert!(lab.events("reorg").is_empty());
    assert_eq!(status(&lab)["simulation"]["speed"], 30.0);
}

#[test]
fn next_says_when_the_lesson_needs_time_that_is_paused() {
    let lab = play(
        "[[step]]\ntitle = 'First'\ntext = 'Go on.'\n\
         [[step]]\nafter = '1s'\ntitle = 'Second'\ntext = 'Done.'",
        "",
    );
    wait_until("the lesson begins", || !lab.events("caption").is_empty());
    lab.ok("speed pause");
    lab.ok("next");
    assert_fails(&lab.datadir, "network next", 1, "speed resume");
}

#[test]
fn real_lab_rejects_speed_and_a_simulation_leaves_its_files_alone() {
    let lab = Lab::start("--nodes 1 --no-mine");
    lab.ok("mine 1 2");
    assert_fails(&lab.datadir, "network speed 2", 1, "--simulate");
    assert!(status(&lab).get("simulation").is_none());
    let datadir = Lab::start_in(lab.down(), "--simulate --fresh").down();
    let files = fs::read_dir(datadir.file("network")).unwrap();
    let names = BTreeSet::from_iter(files.map(|file| file.unwrap().file_name()));
    assert_eq!(Vec::from_iter(names), ["lock", "node-1"]);
    let lab = Lab::start_in(datadir, "--nodes 1 --no-mine");
    assert_eq!(lab.column("height"), json!([2]));
}

#[test]
fn misplaced_and_impossible_flags_are_usage_errors() {
    let datadir = DataDir::new();
    for (words, cause) in [
        ("--speed 60", "--simulate"),
        ("--nodes 513", "add --simulate"),
        ("--simulate --speed 0", "from 0.001 to 1000000"),
        ("--simulate --speed NaN", "from 0.001 to 1000000"),
        ("--simulate --nodes 100001", "100000"),
        ("--simulate status", "takes no command"),
        ("attach --simulate", "unexpected argument"),
        ("speed fast", "`pause` and `resume`"),
    ] {
        assert_fails(&datadir, &format!("network {words}"), 2, cause);
    }
    let file = datadir.file("speed.toml");
    fs::write(&file, GROUPS.replace("\"mine\"\nnode = \"Pool\"", "\"speed\"")).unwrap();
    let words = format!("network --simulate --scenario {}", file.display());
    assert_fails(&datadir, &words, 2, "not \"speed\"");
}

#[test]
fn hash_rate_command_changes_the_shares_of_both_back_ends() {
    for flags in ["--simulate --nodes 2", "--nodes 2 --block-time 5s --traffic 0"] {
        let lab = Lab::start(flags);
        assert_eq!(lab.ok("hash-rate 3 --node 2"), "total hash rate: 2 times that at the start");
        wait_until("the status has the shares", || status(&lab)["nodes"][1]["hash_share"] == 0.75);
        assert_eq!(lab.ok("hash-rate 0.25"), "total hash rate: 0.5 times that at the start");
        assert_fails(&lab.datadir, "network hash-rate 0", 1, "must stay from 0.01");
    }
}

#[test]
fn live_lab_pauses_mining_when_a_strategy_fails() {
    let text = "[[node]]\n[[node]]\n[end]\nblocks = 1000";
    let lab = play(text, "--speed 100 --strategy 2=false");
    wait_until("mining is paused", || status(&lab)["mining"] == false);
}

#[test]
fn wait_ends_when_a_simulated_block_has_arrived() {
    let lab = Lab::start_in(DataDir::new(), "--simulate --no-mine --latency 50ms");
    for command in ["speed pause", "cut 1,2", "mine 1"] {
        lab.ok(command);
    }
    lab.run("wait --timeout 50ms").fails(1, &["node 2 has tip", "at height 0"]);
    lab.ok("speed resume");
    lab.ok("wait");
    assert_eq!(lab.column("height"), json!([1, 1, 0]));
}
