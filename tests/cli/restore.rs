//! What the clients of a running node, and other programs, see of a snapshot's restore.

use std::fs;
use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use serde_json::{Value, json};
use test_support::cli::{FREE_PORTS, wait_until};
use test_support::kept_alive::KeptAlive;

use super::development::{RECIPIENT, Regtest};

/// Starts a node with 101 blocks, and saves `base`.
fn with_snapshot(flags: &[&str]) -> Regtest {
    let datadir = Regtest::new();
    datadir.run(&["mine", "101"]).ok();
    datadir.detach(flags);
    datadir.run(&["snapshot", "save", "base"]).ok();
    datadir
}

fn connect(datadir: &Regtest) -> KeptAlive {
    KeptAlive::connect(&datadir.file("regtest"))
}

fn node_file(datadir: &Regtest) -> Value {
    let text = fs::read(datadir.file("regtest/node.json")).expect("a running node");
    serde_json::from_slice(&text).expect("node.json is JSON")
}

#[test]
fn kept_alive_connections_stay_open_and_see_the_restored_state_at_once() {
    let datadir = with_snapshot(&[]);
    let mut client = connect(&datadir);
    connect(&datadir).poll_during(RECIPIENT, || {
        for _ in 0..5 {
            client.call("generatetoaddress", json!([2, RECIPIENT]));
            let paid = |client: &mut KeptAlive| {
                client.get(&format!("/address/{RECIPIENT}"))["chain_stats"]["tx_count"].take()
            };
            assert_eq!(paid(&mut client), 2);
            client.call("restoresnapshot", json!(["base"]));
            assert_eq!(paid(&mut client), 0);
            assert_eq!(client.call("getblockcount", json!([])), 101);
        }
    });
}

#[test]
fn no_other_program_can_take_a_p2p_port_during_a_restore() {
    let datadir = with_snapshot(&[]);
    let file = node_file(&datadir);
    let port = file["p2p"][0].as_str().and_then(|at| at.split('/').nth(4));
    let address = format!("127.0.0.1:{}", port.expect("a TCP port"));
    let done = AtomicBool::new(false);
    let (restores, taken) = thread::scope(|scope| {
        let taker = scope.spawn(|| {
            let attempts = std::iter::repeat_with(|| TcpListener::bind(&address).ok());
            let mut attempts = attempts.take_while(|_| !done.load(Ordering::Relaxed));
            attempts.find_map(|listener| listener)
        });
        let restores = [(); 5].map(|()| datadir.run(&["snapshot", "restore", "base"]));
        done.store(true, Ordering::Relaxed);
        (restores, taker.join().expect("no panic"))
    });
    assert!(taken.is_none(), "the port was free");
    for restore in restores {
        restore.ok();
    }
    let peer = Regtest::new();
    peer.detach(&["--peer", file["p2p"][0].as_str().expect("a multiaddr")]);
    wait_until("the peer has synced", || peer.rpc("getblockcount") == 101);
}

#[test]
fn restore_that_a_peer_would_undo_is_rejected_and_its_advice_works() {
    let (first, second) = (with_snapshot(&[]), Regtest::new());
    let file = node_file(&first);
    second.detach(&["--peer", file["p2p"][0].as_str().expect("a multiaddr")]);
    let synced = |height: u32| second.rpc("getblockcount") == height;
    wait_until("the peer has synced", || synced(101));
    second.run(&["snapshot", "save", "base"]).ok();
    first.run(&["mine", "2"]).ok();
    wait_until("the peer has the later blocks", || synced(103));
    let restore = |node: &Regtest| node.run(&["snapshot", "restore", "base"]);
    restore(&first).fails(1, &["peers would undo", "setnetworkactive false"]);

    let nodes = [&first, &second];
    for node in nodes {
        node.run(&["rpc", "setnetworkactive", "false"]).ok();
    }
    for node in nodes {
        restore(node).ok();
    }
    first.run(&["mine", "1"]).ok();
    let tip = || first.run(&["rpc", "getbestblockhash"]).ok();
    wait_until("they meet again", || second.run(&["rpc", "getbestblockhash"]).ok() == tip());
    assert!(synced(102));
}

#[test]
fn long_poll_returns_and_a_stalled_request_does_not_prevent_the_restore() {
    let datadir = with_snapshot(&[]);
    datadir.run(&["mine", "1"]).ok();
    let file = node_file(&datadir);
    let mut stalled = TcpStream::connect(file["explorer"].as_str().expect("an address"));
    let head = "POST /api/tx HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\n";
    let stalled = stalled.as_mut().expect("the node listens");
    stalled.write_all(head.as_bytes()).expect("a request");
    let mut waiting = connect(&datadir);
    let long_poll = thread::spawn(move || {
        let height = waiting.call("waitfornewblock", json!([]))["height"].take();
        (height, waiting.call("getblockcount", json!([])))
    });
    wait_until("the long poll has begun", || {
        datadir.rpc("getrpcinfo").to_string().contains("waitfornewblock")
    });
    datadir.run(&["snapshot", "restore", "base"]).ok();
    let heights = long_poll.join().expect("both calls succeed");
    assert_eq!(heights, (json!(102), json!(101)));
}

#[test]
fn requests_after_a_restore_in_its_batch_are_not_run_on_the_old_state() {
    let datadir = with_snapshot(&[]);
    let mut client = connect(&datadir);
    let responses = client.post(&json!([
        { "id": 1, "method": "restoresnapshot", "params": ["base"] },
        { "id": 2, "method": "generatetoaddress", "params": [1, RECIPIENT] },
    ]));
    assert_eq!(responses[0]["result"]["height"], 101);
    let message = responses[1]["error"]["message"].to_string();
    assert!(message.contains("not the last request"), "{responses}");
    assert_eq!(client.call("getblockcount", json!([])), 101);
}

#[test]
fn unloaded_wallet_stays_unloaded_and_the_chosen_user_keeps_working() {
    let datadir = Regtest::new();
    let summary = datadir.detach(&[
        "--ephemeral",
        "--fund=1",
        "--rpc-user",
        "ci",
        "--rpc-password",
        "-pass: word",
    ]);
    datadir.run(&["snapshot", "save", "base"]).ok();
    datadir.rpc("--wallet= unloadwallet");
    datadir.rpc("createwallet test");
    datadir.run(&["snapshot", "restore", "base"]).ok();
    let rpc = &summary["rpc"];
    let as_user = |password: &str| {
        datadir.shell(&format!(
            "QUARRY_RPC_PASSWORD='{password}' \"$quarry\" --json rpc --connect {rpc} --user ci \
             listwallets"
        ))
    };
    let wallets: Value = serde_json::from_str(&as_user("-pass: word").ok()).expect("JSON");
    assert_eq!(wallets, json!(["test"]));
    assert_eq!(as_user("another").status, 1);
}

#[test]
fn rpc_user_needs_a_password_a_valid_name_and_regtest() {
    let datadir = Regtest::new();
    let up = |more: &[&str]| datadir.run(&[&["up", "--detach"], &FREE_PORTS[..], more].concat());
    up(&["--rpc-user", "ci"]).fails(1, &["--rpc-password"]);
    up(&["--ephemeral", "--rpc-user", "c:i", "--rpc-password", "x"])
        .fails(1, &["invalid user name"]);
    up(&["--rpc-user", "ci", "--rpc-password", "x", "--chain", "dev"])
        .fails(2, &["--rpc-user works only on regtest"]);
}

#[test]
fn rpc_password_needs_an_ephemeral_node_whatever_the_directory_holds() {
    let datadir = Regtest::new();
    let up = [&["up", "--detach"], &FREE_PORTS[..]].concat();
    let with_password = [&up[..], &["--rpc-user=ci", "--rpc-password=x"]].concat();
    let remedies = ["--ephemeral", "--rpc-auth"];
    // Another network could use the wallet later.
    datadir.run(&with_password).fails(2, &remedies);
    datadir.run(&["create-wallet"]).ok();
    datadir.run(&with_password).fails(2, &remedies);
    let settings = "rpc-user = 'ci'\nrpc-password = 'x'";
    fs::write(datadir.file("quarry.toml"), settings).expect("write the settings");
    datadir.run(&up).fails(2, &remedies);
    datadir.detach(&["--ephemeral"]);
}

#[test]
fn rpc_password_reaches_no_wallet_outside_the_ephemeral_node() {
    let datadir = Regtest::new();
    datadir.run(&["create-wallet"]).ok();
    let flags = ["--ephemeral", "--fund=1", "--rpc-user=ci", "--rpc-password=x"];
    let rpc = datadir.detach(&flags)["rpc"].take();
    let as_user = |call: &str| {
        datadir.shell(&format!(
            "QUARRY_RPC_PASSWORD=x \"$quarry\" rpc --connect {rpc} --user ci {call}"
        ))
    };
    as_user("listdescriptors true").ok();
    for call in [
        format!("backupwallet {}", datadir.file("copy.json").display()),
        format!("restorewallet dev {}", datadir.file("wallet.json").display()),
    ] {
        let run = as_user(&call);
        assert!(run.status == 1 && run.stderr.contains("--ephemeral"), "{run:?}");
        // The cookie still can. Neither method replaces a file, so the first call has written none.
        datadir.rpc(&call);
    }
}
