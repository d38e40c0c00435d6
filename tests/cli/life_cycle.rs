//! `up -d`, `logs`, `down` and `reset`, and a node whose directory is deleted.

use std::fs;

use serde_json::{Value, json};
use test_support::cli::{DataDir, Run, wait_until};

pub(crate) const NOBODY: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
const UP: &str =
    "up -d --listen 127.0.0.1:0 --rpc-listen 127.0.0.1:0 --explorer-listen 127.0.0.1:0";

pub(crate) fn regtest() -> DataDir {
    let mut datadir = DataDir::new();
    datadir.set("QUARRY_CHAIN", "regtest");
    datadir
}

pub(crate) fn run(datadir: &DataDir, line: &str) -> Run {
    datadir.run(&line.split(' ').collect::<Vec<_>>())
}

fn balance_and_state(datadir: &DataDir) -> Value {
    let state = datadir.json(&["wallet", "history"])["payments"][0]["state"].take();
    json!([datadir.json(&["get-balance"])["balance"], state])
}

#[test]
fn logs_follows_a_detached_node_until_it_is_down() {
    let datadir = regtest();
    run(&datadir, "logs").fails(1, &["no log", "--detach"]);
    run(&datadir, UP).ok();
    let mut follower = datadir.spawn(&["logs", "-f"]);
    let mut lines = follower.lines();
    let first = lines.next().unwrap();
    run(&datadir, "mine 1").ok();
    let mut second = datadir.spawn(&["down"]);
    run(&datadir, "down").ok();
    assert_eq!(second.wait(), Some(0));
    let rest: Vec<_> = lines.collect();
    assert_eq!(follower.wait(), Some(0));
    assert!(rest.concat().contains("height=1"), "{rest:?}");
    assert!(run(&datadir, "logs").ok().starts_with(&format!("{first}\n{}", rest.join("\n"))));
    assert_eq!(run(&datadir, "logs -n 1").ok().lines().count(), 1);
    assert!(run(&datadir, "down").ok().starts_with("No node"));
}

#[test]
fn node_that_has_never_had_a_peer_logs_why() {
    let datadir = regtest();
    run(&datadir, UP).ok();
    wait_until("the log has the cause", || {
        let log = run(&datadir, "logs").ok();
        log.contains("no peers are connected: mDNS is off")
    });
    run(&datadir, "down").ok();
}

#[test]
fn wallet_is_right_after_a_reset_and_after_a_peer_has_brought_the_chain_back() {
    let (datadir, other) = (regtest(), regtest());
    let order = format!("send --to {NOBODY} --amount 7 --id 1");
    for line in ["--chain dev mine 1", "mine 110", &order] {
        run(&datadir, line).ok();
    }
    let before = balance_and_state(&datadir);
    assert_eq!(before, json!([111 * 50 - 7, "confirmed"]));
    let peer = other.up(&[]);
    let join = || datadir.up(&["--peer", peer.summary["p2p"].as_str().unwrap()]);
    let node = join();
    run(&other, "rpc waitforblockheight 111").ok();
    run(&datadir, "reset --yes").fails(1, &["is running"]);
    wait_until("the peer is recorded", || {
        let file = fs::read_to_string(datadir.file("regtest/peers.json"));
        file.is_ok_and(|text| text.contains("\"has_had_peers\": true"))
    });
    drop(node);

    let keys = || ["wallet.json", "regtest/node.key"].map(|it| fs::read(datadir.file(it)).unwrap());
    let keys_before = keys();
    fs::write(datadir.file("regtest/db/notes.txt"), "mine").unwrap();
    run(&datadir, "reset").fails(2, &["--yes"]);
    assert!(run(&datadir, "reset --yes").ok().contains("bring it back"));
    assert!(keys() == keys_before && datadir.file("regtest/db/notes.txt").exists());
    assert_eq!(datadir.json(&["--chain", "dev", "status"])["height"], 1);
    assert_eq!(balance_and_state(&datadir), json!([0, "dropped"]));
    run(&datadir, &order).fails(1, &["is dropped", "may still arrive"]);
    // These blocks have the same rewards as the deleted ones.
    run(&datadir, "mine 110").ok();
    assert_eq!(balance_and_state(&datadir), json!([110 * 50, "dropped"]));

    let _node = join();
    wait_until("the chain is back", || balance_and_state(&datadir) == before);
    run(&datadir, &order).ok();
    assert_eq!(datadir.json(&["rpc", "getrawmempool"]), json!([]));
}

#[test]
#[cfg(target_os = "linux")]
fn reset_prompts_and_also_replaces_a_corrupt_chain() {
    let datadir = regtest();
    run(&datadir, "mine 1").ok();
    fs::remove_file(datadir.file("regtest/db/CURRENT")).unwrap();
    for (response, status) in [("\n", 1), ("y\n", 0)] {
        let mut terminal = datadir.on_terminal(r#"exec "$quarry" reset"#);
        terminal.type_in(response);
        terminal.wait();
        assert_eq!(run(&datadir, "status").status, status);
    }
    assert_eq!(datadir.json(&["status"])["height"], 0);
}

#[test]
fn node_exits_without_its_directory_and_writes_nothing_into_the_next_one() {
    let datadir = regtest();
    let mut node = datadir.up(&[]);
    node.signal("-STOP");
    fs::rename(datadir.file("regtest"), datadir.file("moved")).unwrap();
    fs::create_dir_all(datadir.file("regtest/db")).unwrap();
    node.signal("-CONT");
    assert_eq!(node.wait(), Some(1));
    assert!(!datadir.file("regtest/mempool.dat").exists());
}

#[test]
fn node_exits_if_only_its_files_are_deleted() {
    let datadir = regtest();
    let mut node = datadir.up(&[]);
    // This is how NFS deletes a file that is open.
    fs::rename(datadir.file("regtest/db/LOCK"), datadir.file("regtest/db/.nfs1")).unwrap();
    assert_eq!(node.wait(), Some(1));
}

#[test]
fn logs_is_about_the_running_node_or_says_that_it_is_not() {
    let datadir = regtest();
    run(&datadir, UP).ok();
    let mut follower = datadir.spawn(&["logs", "-f"]);
    let mut followed = follower.lines();
    followed.next().unwrap();
    fs::rename(datadir.file("regtest/node.log"), datadir.file("old.log")).unwrap();
    let hash = run(&datadir, "mine 1").ok();
    wait_until("the renamed log has a successor", || {
        let logs = run(&datadir, "logs");
        logs.stdout.contains(&hash) && logs.stderr.is_empty()
    });
    run(&datadir, "down").ok();
    assert!(followed.any(|line| line.contains(&hash)));
    let _node = datadir.up(&[]);
    let logs = run(&datadir, "logs");
    assert!(logs.stderr.contains("has written nothing"), "{logs:?}");
}

#[test]
fn typo_in_the_settings_does_not_put_the_node_out_of_reach() {
    let datadir = DataDir::new();
    let settings = |more: &str| {
        fs::write(datadir.file("quarry.toml"), format!("{more}\nchain = 'regtest'\n")).unwrap();
    };
    settings("");
    let mut node = datadir.up(&[]);
    // Without this line, `down` would look at another network and report success.
    fs::write(datadir.file("quarry.toml"), "chain = regtest\n").unwrap();
    run(&datadir, "down").fails(1, &["line 1"]);
    settings("peer=127.0.0.1:19000");
    run(&datadir, "status").fails(1, &["line 1", "text needs quotes"]);
    assert!(run(&datadir, "doctor").stdout.contains("running (process"));
    assert_eq!(run(&datadir, "health").ok(), "healthy");
    let stopped = run(&datadir, "stop");
    assert!(stopped.stderr.contains("line 1"), "{stopped:?}");
    assert_eq!((stopped.status, node.wait()), (0, Some(0)));
}

#[test]
fn invalid_line_is_skipped_only_if_one_running_node_can_be_meant() {
    let datadir = DataDir::new();
    let file = datadir.file("quarry.toml");
    let mut other = datadir.up(&["--chain", "regtest"]);
    fs::write(&file, "chian = 'regtest'\n").unwrap();
    run(&datadir, "down").fails(1, &["line 1", "--chain regtest"]);
    fs::remove_file(&file).unwrap();
    let mut default = datadir.up(&["--chain", "dev", "--no-mine"]);
    for text in ["chain = 'dev'\nchain = 'regtest'", "network = 'regtest'"] {
        fs::write(&file, text).unwrap();
        run(&datadir, "down").fails(1, &["invalid configuration", "--chain regtest"]);
    }
    assert_eq!(run(&datadir, "--chain regtest down").ok(), "Stopped.");
    assert_eq!(other.wait(), Some(0));
    fs::write(&file, "chain = regtest").unwrap();
    run(&datadir, "down").fails(1, &["line 1"]);
    fs::write(&file, "rpcport = 18443").unwrap();
    let stopped = run(&datadir, "down");
    assert!(stopped.stderr.contains("line 1"), "{stopped:?}");
    assert_eq!((stopped.status, default.wait()), (0, Some(0)));
    // The line may be meant to select a node in another data directory.
    run(&datadir, "down").fails(1, &["line 1"]);
}

#[test]
fn txid_after_a_reset_does_not_depend_on_the_blanks_of_the_id() {
    let datadir = regtest();
    run(&datadir, "mine 101").ok();
    let addresses = datadir.json(&["list-addresses"]);
    let from = addresses[0]["address"].as_str().unwrap();
    let file = datadir.file("blocks.dat");
    datadir.run(&["export-blocks", file.to_str().unwrap()]).ok();
    let txids = ["a\r", "a"].map(|id| {
        run(&datadir, "reset --yes --forget-ids").ok();
        datadir.run(&["import-blocks", file.to_str().unwrap()]).ok();
        let order = format!("send --from {from} --to {NOBODY} --amount 7 --id {id}");
        run(&datadir, &order).ok()
    });
    assert_eq!(txids[0], txids[1]);
}

#[test]
#[cfg(target_os = "linux")]
fn start_that_is_killed_says_where_its_reason_is() {
    let failed = regtest().shell(&format!("ulimit -c 0; ulimit -f 1; \"$quarry\" {UP}"));
    failed.fails(1, &["SIGXFSZ", " logs`"]);
}

#[test]
fn restart_is_not_taken_for_reset() {
    let tip = run(&regtest(), "restart").stderr;
    assert!(tip.contains("'down'") && !tip.contains("reset"), "{tip}");
}

#[test]
fn mine_pays_the_mining_address_and_status_names_it() {
    let datadir = regtest();
    let _node =
        datadir.up(&["--mining-address", NOBODY, "--hash-rate", "0", "--allow-peer", "none"]);
    assert_eq!(datadir.json(&["mine", "1"])["address"], NOBODY);
    assert_eq!(run(&datadir, &format!("mine 2 --address {NOBODY}")).stderr, "");
    wait_until("status has the balance", || {
        datadir.json(&["status"])["node"]["mining_balance"] == 150
    });
    let status = run(&datadir, "status").ok();
    assert!(status.contains(&format!("{NOBODY} (balance")), "{status}");
    assert!(status.contains("only for the node's allowed peers"), "{status}");
}

#[test]
fn short_help_fits_one_screen_and_the_long_one_has_the_rest() {
    let datadir = DataDir::new();
    for (command, omitted) in [("", "reindex"), ("up ", "--kademlia"), ("network up ", "--seed")] {
        let short = run(&datadir, &format!("{command}-h")).ok();
        let is_narrow = short.lines().all(|line| line.chars().count() <= 100);
        assert!(is_narrow && short.lines().count() <= 45 && !short.contains(omitted), "{short}");
        assert!(run(&datadir, &format!("{command}--help")).ok().contains(omitted));
    }
}

#[test]
fn replica_forgets_the_addresses_of_its_last_run() {
    let (host, mut replica) = (regtest(), regtest());
    let peer = host.up(&[]);
    let _node = replica.up(&["--peer", peer.summary["p2p"].as_str().unwrap()]);
    let known = |datadir: &DataDir| datadir.json(&["rpc", "getnodeaddresses"]);
    wait_until("the address is known", || known(&replica) != json!([]));
    run(&replica, "down").ok();
    replica.set("QUARRY_REPLICA", "1");
    let _node = replica.up(&[]);
    assert_eq!(known(&replica), json!([]));
}

#[test]
fn wait_outlasts_a_restore_whose_payment_a_peer_brings_back() {
    let (datadir, other) = (regtest(), regtest());
    run(&datadir, "mine 101").ok();
    run(&datadir, "snapshot save clean").ok();
    let peer = other.up(&[]);
    let _node = datadir.up(&["--peer", peer.summary["p2p"].as_str().unwrap()]);
    run(&other, "rpc waitforblockheight 101").ok();
    std::thread::scope(|scope| {
        let send = scope.spawn(|| run(&datadir, &format!("send --to {NOBODY} --amount 7 --wait")));
        wait_until("the peer has the payment", || {
            other.json(&["rpc", "getrawmempool"]) != json!([])
        });
        run(&datadir, "snapshot restore clean").ok();
        run(&other, "mine 1").ok();
        assert!(send.join().unwrap().ok().starts_with("Success!"));
    });
}

#[test]
fn wait_ends_when_a_restore_removes_its_payment() {
    let datadir = regtest();
    run(&datadir, "mine 101").ok();
    run(&datadir, "snapshot save clean").ok();
    let _node = datadir.up(&[]);
    std::thread::scope(|scope| {
        let send = scope.spawn(|| run(&datadir, &format!("send --to {NOBODY} --amount 7 --wait")));
        wait_until("the payment is pending", || {
            datadir.json(&["rpc", "getrawmempool"]) != json!([])
        });
        run(&datadir, "snapshot restore clean").ok();
        send.join().unwrap().fails(1, &["no longer has the payment"]);
    });
}
