//! The lab when its user, or one of its nodes, does something else than the manual expects.

use std::fs;

use serde_json::{Value, json};
use test_support::cli::{DataDir, wait_until};
use test_support::harness::{self, signal, stdout_of};

use super::support::Lab;

/// Resumes a frozen process when dropped, so that a failing test leaves none.
struct Frozen(Value);

impl Drop for Frozen {
    fn drop(&mut self) {
        signal(&self.0, "-CONT");
    }
}

fn wait_for_caption(lab: &Lab, what: &str, wanted: impl Fn(&Value) -> bool) -> Value {
    let mut caption = Value::Null;
    wait_until(what, || {
        caption = lab.events("caption").pop().unwrap_or_default();
        wanted(&caption)
    });
    caption
}

#[test]
fn double_spend_works_on_a_new_lab_that_was_split_first() {
    let lab = Lab::start("--no-mine");
    lab.ok("cut");
    assert_eq!(lab.column("height"), json!([0, 0, 0]));
    let first = lab.ok("pay 1 2 1 --label shop");
    let rival = lab.ok("pay 1 1 1 --double-spend shop --via 3");
    assert_eq!(lab.rpc(1, "getrawmempool"), json!([first.trim()]));
    assert_eq!(lab.rpc(3, "getrawmempool"), json!([rival.trim()]));
}

#[test]
fn payment_prefers_a_coin_that_both_sides_know() {
    let lab = Lab::start("--no-mine");
    lab.ok("cut --fund");
    assert_eq!(lab.column("height"), json!([3, 3, 3]));
    // The fee makes node 1's next reward its largest coin.
    let fee_payer = lab.ok("pay 2 3 1");
    wait_until("node 1 has the payment", || {
        lab.rpc(1, "getrawmempool") == json!([fee_payer.trim()])
    });
    lab.ok("mine 1");
    lab.ok("mine 3");
    lab.ok("pay 1 2 1 --label shop");
    let rival = lab.ok("pay 1 1 1 --double-spend shop --via 3");
    assert_eq!(lab.rpc(3, "getrawmempool"), json!([rival.trim()]));
}

#[test]
fn impossible_double_spend_is_explained() {
    let lab = Lab::start("--no-mine");
    let error = |words| lab.run(words).stderr;
    lab.ok("cut");
    lab.ok("mine 1");
    lab.ok("pay 1 2 1 --label shop");
    let unknown = error("pay 1 1 1 --double-spend shop --via 3");
    assert!(unknown.contains("does not know these coins"), "{unknown}");
    lab.ok("pay 1 1 1 --double-spend shop");
    let seen = error("pay 1 3 1 --double-spend shop");
    assert!(seen.contains("already has a transaction"), "{seen}");
    lab.ok("mine 1");
    let spent = error("pay 1 3 1 --double-spend shop");
    assert!(spent.contains("has spent these coins already"), "{spent}");
}

#[test]
fn actions_go_on_without_a_frozen_node_until_it_returns() {
    let lab = Lab::start("--nodes 3 --no-mine");
    let frozen = Frozen(lab.column("pid")[1].clone());
    signal(&frozen.0, "-STOP");
    lab.ok("cut 1");
    assert_eq!(lab.column("state")[1], "unresponsive");
    lab.ok("mine 1");
    lab.ok("heal");
    let error = lab.run("mine 2").stderr;
    assert!(error.contains("node 2 is not responding"), "{error}");
    drop(frozen);
    wait_until("node 2 is back and has the block", || {
        lab.column("state") == json!(["up", "up", "up"]) && lab.column("height") == json!([1, 1, 1])
    });
}

#[test]
fn log_follows_a_mempool_through_a_crash() {
    let lab = Lab::start("--nodes 1 --no-mine");
    lab.ok("pay 1 1 1");
    lab.ok("kill 1");
    lab.ok("start 1");
    wait_until("the log agrees with the mempool", || {
        let is_logged = (lab.events("mempool").pop()).is_some_and(|last| last["state"] == "added");
        is_logged == (lab.rpc(1, "getrawmempool") != json!([]))
    });
}

#[test]
fn lesson_does_not_announce_an_ending_that_did_not_happen() {
    let lab = Lab::start("--scenario double-spend");
    for step in 1..=6 {
        wait_for_caption(&lab, "the next step waits", |caption| {
            caption["step"] == step && caption["waiting"] == true
        });
        if step == 6 {
            lab.ok("mine miner 2");
        }
        lab.ok("next");
    }
    let last = wait_for_caption(&lab, "the last step", |caption| caption["step"] == 7);
    assert_eq!(last["status"], "differs");
    let text = last["text"].as_str().unwrap();
    assert!(text.contains("'purchase' at shop is 0. It is 3."), "{text}");

    lab.ok("restart");
    assert_eq!(lab.events("payment"), Vec::<Value>::new());
    wait_for_caption(&lab, "the first step", |caption| caption["step"] == 1);
    assert_eq!(lab.column("height"), json!([1, 1, 1, 1]));
    lab.down();
}

#[test]
fn lesson_confirms_the_payment_after_its_miner_was_restarted() {
    let lab = Lab::start("--scenario double-spend");
    for step in 1..=3 {
        wait_for_caption(&lab, "the next step waits", |caption| {
            caption["step"] == step && caption["waiting"] == true
        });
        if step == 3 {
            lab.ok("stop miner");
        }
        lab.ok("next");
    }
    wait_for_caption(&lab, "the lesson waits for the miner", |caption| {
        caption["text"] == "The lesson waits until miner is running again."
    });
    lab.ok("start miner");
    wait_for_caption(&lab, "the payment is confirmed", |caption| {
        caption["title"] == "One confirmation"
    });
    lab.down();
}

#[test]
fn restart_needs_a_scenario_and_shares_a_prefix_with_resume() {
    let lab = Lab::start("--nodes 1 --no-mine --block-time 1h");
    let error = lab.run("restart").stderr;
    assert!(error.contains("no lesson to restart"), "{error}");
    let error = lab.run("res").stderr;
    assert!(error.contains("unrecognized subcommand 'res'"), "{error}");
    assert_eq!(lab.ok("resu").trim(), "mining is on");
}

#[cfg(target_os = "linux")]
#[test]
fn lab_starts_nodes_after_its_binary_was_replaced() {
    let datadir = DataDir::new();
    fs::create_dir_all(datadir.file("bin")).unwrap();
    let program = datadir.file("bin/quarry");
    // A file that this process had open for writing could still be open in another test's child.
    stdout_of(harness::command("cp").arg(harness::binary()).arg(&program));
    let mut start = harness::command(&program);
    start.arg("--datadir").arg(datadir.file(""));
    let line = "network --nodes 1 --no-mine --detach --dashboard-listen 127.0.0.1:0";
    stdout_of(start.args(line.split(' ')));
    fs::remove_file(&program).unwrap();
    fs::write(&program, "another version").unwrap();
    let added = datadir.run(&["network", "add"]);
    datadir.run(&["network", "down"]).ok();
    assert!(added.ok().contains("added node 2"));
}
