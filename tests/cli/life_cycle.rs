//! `up -d`, `logs`, `down` and `reset`, and a node whose directory is deleted.

use std::fs;

use serde_json::{Value, json};
use test_support::cli::{DataDir, Run, wait_until};

use crate::payment_fate::easy_network;

const NOBODY: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
const UP: &str =
    "up -d --listen 127.0.0.1:0 --rpc-listen 127.0.0.1:0 --explorer-listen 127.0.0.1:0";

fn regtest() -> DataDir {
    let mut datadir = DataDir::new();
    datadir.set("QUARRY_CHAIN", "regtest");
    datadir
}

fn run(datadir: &DataDir, line: &str) -> Run {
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
    assert!(
        run(&datadir, "logs")
            .ok()
            .starts_with(&format!("{first}\n{}", rest.join("\n")))
    );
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
    wait_until("the chain is back", || {
        balance_and_state(&datadir) == before
    });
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
    fs::rename(
        datadir.file("regtest/db/LOCK"),
        datadir.file("regtest/db/.nfs1"),
    )
    .unwrap();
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
        fs::write(
            datadir.file("quarry.toml"),
            format!("{more}\nchain = 'regtest'\n"),
        )
        .unwrap();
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
        run(&datadir, "reset --yes").ok();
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
    let _node = datadir.up(&[
        "--mining-address",
        NOBODY,
        "--hash-rate",
        "0",
        "--allow-peer",
        "none",
    ]);
    assert_eq!(datadir.json(&["mine", "1"])["address"], NOBODY);
    assert_eq!(
        run(&datadir, &format!("mine 2 --address {NOBODY}")).stderr,
        ""
    );
    wait_until("status has the balance", || {
        datadir.json(&["status"])["node"]["mining_balance"] == 150
    });
    let status = run(&datadir, "status").ok();
    assert!(status.contains(&format!("{NOBODY} (balance")), "{status}");
    assert!(
        status.contains("only for the node's allowed peers"),
        "{status}"
    );
}

#[test]
fn short_help_fits_one_screen_and_the_long_one_has_the_rest() {
    let datadir = DataDir::new();
    for (command, omitted) in [
        ("", "reindex"),
        ("up ", "--kademlia"),
        ("network up ", "--seed"),
    ] {
        let short = run(&datadir, &format!("{command}-h")).ok();
        let is_narrow = short.lines().all(|line| line.chars().count() <= 100);
        assert!(
            is_narrow && short.lines().count() <= 45 && !short.contains(omitted),
            "{short}"
        );
        assert!(
            run(&datadir, &format!("{command}--help"))
                .ok()
                .contains(omitted)
        );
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
fn reset_starts_over_on_a_network_that_has_never_had_a_peer() {
    let datadir = regtest();
    let order = format!("send --to {NOBODY} --amount 7 --id 1");
    run(&datadir, "--chain dev mine 1").ok();
    let script = || {
        run(&datadir, "mine 101").ok();
        let sent = datadir.json(&order.split(' ').collect::<Vec<_>>());
        let history = datadir.json(&["wallet", "history"]);
        let payments = history["payments"].as_array().unwrap().len();
        let result = json!([
            sent["warnings"],
            payments,
            history["rewards"],
            datadir.balance(NOBODY)
        ]);
        assert!(
            run(&datadir, "reset --yes")
                .ok()
                .contains("their IDs can be used again")
        );
        result
    };
    let first = script();
    assert_eq!(first[3], "7");
    assert_eq!([script(), script()], [first.clone(), first]);
    assert_eq!(
        datadir.json(&["--chain", "dev", "wallet", "history"])["rewards"]["count"],
        1
    );
}

#[test]
fn retry_pays_nothing_after_an_import_has_undone_a_reset() {
    let datadir = regtest();
    let order = |id| format!("send --to {NOBODY} --amount 7 --id {id}");
    run(&datadir, "mine 102").ok();
    run(&datadir, "snapshot save clean").ok();
    let receipt = run(&datadir, &order("plain")).ok();
    let node = datadir.up(&[]);
    let sent = run(&datadir, &order("bumped")).ok();
    let bump = datadir.json(&["rpc", "bumpfee", sent.lines().last().unwrap()]);
    run(&datadir, "mine 1").ok();
    run(&datadir, "stop").ok();
    drop(node);
    let file = datadir.file("blocks.dat");
    datadir.run(&["export-blocks", file.to_str().unwrap()]).ok();
    for rollback in ["reset --yes", "reset --yes", "snapshot restore clean"] {
        run(&datadir, rollback).ok();
        datadir.run(&["import-blocks", file.to_str().unwrap()]).ok();
        assert_eq!(run(&datadir, &order("plain")).ok(), receipt);
        let repeated = run(&datadir, &order("bumped --wait")).ok();
        assert_eq!(repeated.lines().last(), bump["txid"].as_str());
        assert_eq!(datadir.balance(NOBODY), "14");
    }
    // With a damaged list of peers, the reset keeps the IDs.
    fs::write(datadir.file("regtest/peers.json"), "?").unwrap();
    run(&datadir, "reset --yes").ok();
    for id in ["plain", "bumped"] {
        run(&datadir, &order(id)).fails(1, &["may still arrive"]);
    }
}

/// Without change, an equal payment on regtest would be the same transaction in each run.
#[test]
fn equal_payment_after_a_reset_is_not_taken_for_a_freed_id() {
    let datadir = regtest();
    let file = datadir.file("blocks.dat");
    run(&datadir, "mine 100").ok();
    datadir.run(&["export-blocks", file.to_str().unwrap()]).ok();
    let script = |ids: &[&str]| {
        datadir.run(&["import-blocks", file.to_str().unwrap()]).ok();
        let node = datadir.up(&[]);
        let txids: Vec<_> = ids
            .iter()
            .map(|id| {
                run(&datadir, &format!("rpc generatetoaddress 1 {NOBODY}")).ok();
                let order =
                    format!("address={NOBODY} amount=50 subtractfeefromamount=true id={id}");
                run(&datadir, &format!("rpc --named sendtoaddress {order}")).ok()
            })
            .collect();
        run(&datadir, "stop").ok();
        drop(node);
        run(&datadir, "reset --yes").ok();
        txids
    };
    assert_eq!(script(&["a"]), script(&["a"]));
    let txids = script(&["b", "a"]);
    assert_ne!(txids[0], txids[1]);
}

#[test]
fn fee_bump_of_an_equal_payment_is_not_taken_for_a_freed_id() {
    let datadir = regtest();
    let file = datadir.file("blocks.dat");
    let payment = format!("send --to {NOBODY} --amount 7");
    run(&datadir, "mine 101").ok();
    datadir.run(&["export-blocks", file.to_str().unwrap()]).ok();
    run(&datadir, &format!("{payment} --id 1")).ok();
    run(&datadir, "reset --yes").ok();
    datadir.run(&["import-blocks", file.to_str().unwrap()]).ok();
    let _node = datadir.up(&[]);
    let sent = run(&datadir, &payment).ok();
    datadir.json(&["rpc", "bumpfee", sent.lines().last().unwrap()]);
    for line in ["mine 1", &format!("{payment} --id 1"), "mine 1"] {
        run(&datadir, line).ok();
    }
    assert_eq!(datadir.balance(NOBODY), "14");
}

#[test]
fn fee_bump_that_the_wallet_had_forgotten_before_a_reset_keeps_the_id() {
    let datadir = regtest();
    let order = format!("send --to {NOBODY} --amount 7 --id 1");
    let file = datadir.file("blocks.dat");
    run(&datadir, "mine 101").ok();
    let node = datadir.up(&[]);
    let receipt = run(&datadir, &order).ok();
    run(&datadir, "snapshot save pending").ok();
    datadir.json(&["rpc", "bumpfee", receipt.lines().last().unwrap()]);
    for line in ["mine 1", "stop"] {
        run(&datadir, line).ok();
    }
    drop(node);
    datadir.run(&["export-blocks", file.to_str().unwrap()]).ok();
    for line in ["snapshot restore pending", "reset --yes"] {
        run(&datadir, line).ok();
    }
    datadir.run(&["import-blocks", file.to_str().unwrap()]).ok();
    for line in [&order, "mine 1"] {
        run(&datadir, line).ok();
    }
    assert_eq!(datadir.balance(NOBODY), "7");
}

#[test]
fn fee_bump_between_two_resets_keeps_the_id() {
    let datadir = regtest();
    let order = format!("send --to {NOBODY} --amount 7 --id 1");
    let file = datadir.file("blocks.dat");
    let undone_reset = || {
        run(&datadir, "stop").ok();
        datadir
            .run(&["export-blocks", "--force", file.to_str().unwrap()])
            .ok();
        run(&datadir, "reset --yes").ok();
        datadir.run(&["import-blocks", file.to_str().unwrap()]).ok();
    };
    run(&datadir, "mine 101").ok();
    let node = datadir.up(&[]);
    let receipt = run(&datadir, &order).ok();
    let txid = receipt.lines().last().unwrap();
    run(&datadir, "mine 1").ok();
    let tip = run(&datadir, "rpc getbestblockhash").ok();
    undone_reset();
    drop(node);
    let _node = datadir.up(&[]);
    run(&datadir, &format!("rpc invalidateblock {}", tip.trim())).ok();
    let bump = datadir.json(&["rpc", "bumpfee", txid]);
    run(&datadir, "mine 1").ok();
    undone_reset();
    let repeated = run(&datadir, &format!("{order} --wait")).ok();
    assert_eq!(repeated.lines().last(), bump["txid"].as_str());
    assert_eq!(datadir.balance(NOBODY), "7");
}

#[test]
fn restore_keeps_a_freed_id_whose_payment_has_returned_and_may_have_reached_a_peer() {
    let (datadir, other) = (easy_network(), easy_network());
    let order = |id| format!("send --to {NOBODY} --amount 7 --id {id}");
    let file = datadir.file("blocks.dat");
    for line in ["mine 101", "snapshot save early", &order(1), "mine 1"] {
        run(&datadir, line).ok();
    }
    datadir.run(&["export-blocks", file.to_str().unwrap()]).ok();
    run(&datadir, &order(2)).ok();
    run(&datadir, "reset --yes").ok();
    datadir.run(&["import-blocks", file.to_str().unwrap()]).ok();
    let peer = other.up(&[]);
    let node = datadir.up(&["--peer", peer.summary["p2p"].as_str().unwrap()]);
    run(&other, "rpc waitforblockheight 102").ok();
    for line in [&order(1), "stop"] {
        run(&datadir, line).ok();
    }
    drop(node);
    run(&datadir, "snapshot restore early").ok();
    run(&datadir, &order(1)).fails(1, &["may still arrive"]);
    // The other payment has not returned, so its ID is still free.
    run(&datadir, &order(2)).ok();
}

#[test]
fn restore_drops_later_ids_until_the_node_or_the_wallet_has_had_a_peer() {
    let (datadir, other, moved) = (easy_network(), easy_network(), easy_network());
    let order = format!("send --to {NOBODY} --amount 7 --id 1");
    for line in ["mine 101", "snapshot save clean", &order] {
        run(&datadir, line).ok();
    }
    let restore = || run(&datadir, "snapshot restore clean").stderr;
    assert!(restore().contains("drops 1 payment ID"));

    let peer = other.up(&[]);
    let join = || datadir.up(&["--peer", peer.summary["p2p"].as_str().unwrap()]);
    let node = join();
    run(&other, "rpc waitforblockheight 101").ok();
    let receipt = run(&datadir, &order).ok();
    run(&datadir, "mine 1").ok();
    run(&other, "rpc waitforblockheight 102").ok();
    run(&datadir, "stop").ok();
    drop(node);
    assert!(restore().contains("keeps 1 payment ID"));
    run(&datadir, &order).fails(1, &["may still arrive"]);
    // This conflict is deep, but the peer has the payment.
    let funds = datadir.json(&["get-balance"])["balance"].take();
    run(&datadir, &format!("send --to {NOBODY} --amount {funds}")).ok();
    run(&datadir, "mine 7").ok();
    run(&datadir, &order).fails(1, &["is lost", "may still arrive"]);
    restore();
    let _node = join();
    assert_eq!(run(&datadir, &order).ok(), receipt);

    for line in ["mine 1", "snapshot save clean"] {
        run(&moved, line).ok();
    }
    let files = format!("'{}'/wallet.json*", datadir.path().display());
    moved.shell(&format!("cp {files} \"$QUARRY_DATADIR\"")).ok();
    assert_eq!(moved.json(&["reset", "--yes"])["ids_kept"], true);
    let restored = run(&moved, "snapshot restore clean");
    assert!(restored.stderr.contains("keeps 1 payment"), "{restored:?}");
}

#[test]
fn regtest_fixture_with_a_peer_uses_its_ids_again() {
    let (datadir, other) = (regtest(), regtest());
    let order = format!("send --to {NOBODY} --amount 7 --id 1");
    run(&datadir, "mine 101").ok();
    run(&datadir, "snapshot save clean").ok();
    let peer = other.up(&[]);
    let _node = datadir.up(&["--peer", peer.summary["p2p"].as_str().unwrap()]);
    run(&other, "rpc waitforblockheight 101").ok();
    run(&datadir, &order).ok();
    run(&datadir, "stop").ok();
    let restored = run(&datadir, "snapshot restore clean");
    assert!(restored.stderr.contains("drops 1 payment ID"));
    run(&datadir, &order).ok();
    assert_eq!(datadir.balance(NOBODY), "7");
}

#[test]
fn copy_of_a_network_without_peers_uses_its_ids_again() {
    let (first, copy) = (easy_network(), DataDir::new());
    let order = format!("send --to {NOBODY} --amount 7 --id 1");
    for line in ["mine 3", "snapshot save clean", &order] {
        run(&first, line).ok();
    }
    let line = format!("cp -a '{}'/. \"$QUARRY_DATADIR\"", first.path().display());
    copy.shell(&line).ok();
    let restored = run(&copy, "snapshot restore clean");
    assert!(restored.stderr.contains("drops 1 payment"), "{restored:?}");
    run(&copy, &order).ok();
    assert_eq!(copy.balance(NOBODY), "7");
    assert_eq!(copy.json(&["reset", "--yes"])["ids_kept"], false);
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
        send.join()
            .unwrap()
            .fails(1, &["no longer has the payment"]);
    });
}
