//! The `quarry network` commands on a running lab.

use std::fs;

use serde_json::{Value, json};
use test_support::cli::{DataDir, wait_until};
use test_support::harness::signal;

use super::support::Lab;

#[test]
fn ring_is_exact_before_and_after_a_cut_and_after_adding_a_node() {
    let lab = Lab::start("--nodes 5 --topology ring --no-mine");
    let ring = json!([[2, 5], [1, 3], [2, 4], [3, 5], [1, 4]]);
    assert_eq!(lab.column("peers"), ring);
    assert_eq!(lab.ok("cut granite,2 3-4"), "cut: nodes 1-2 | 3-4 | 5");
    assert_eq!(lab.column("peers"), json!([[2], [1], [4], [3], []]));
    lab.ok("mine 1");
    lab.ok("mine 4 2");
    assert_eq!(lab.ok("heal"), "healed: all nodes are connected and have the same tip");
    assert_eq!(lab.column("peers"), ring);
    assert_eq!(lab.column("blocks_found"), json!([1, 0, 0, 2, 0]));
    for node in 1..=5 {
        assert_eq!(lab.rpc(node, "getconnectioncount"), 2);
        assert_eq!(lab.rpc(node, "getblockcount"), 2);
        assert_eq!(lab.rpc(node, "listbanned"), json!([]));
    }
    assert_eq!(lab.ok("add"), "added node 6 (Flint)");
    assert_eq!(lab.column("peers"), json!([[2, 6], [1, 3], [2, 4], [3, 5], [4, 6], [1, 5]]));
    assert_eq!(lab.rpc(6, "getblockcount"), 2);
}

#[test]
fn heal_after_a_tie_says_that_the_next_block_decides() {
    let lab = Lab::start("--nodes 2 --no-mine --block-time 1s");
    for words in ["cut", "mine 1", "mine 2"] {
        lab.ok(words);
    }
    let healed = lab.ok("heal");
    assert!(healed.contains("equal work: the next block decides"), "{healed}");
    lab.ok("mine 2");
    assert!(lab.ok("heal").ends_with("the same tip"));
    assert_eq!(lab.rpc(1, "getbestblockhash"), lab.rpc(2, "getbestblockhash"));
}

#[test]
fn link_is_shaped_at_both_ends_and_delays_blocks() {
    let lab = Lab::start("--nodes 3 --topology line --no-mine --block-time 1s");
    let shown = lab.ok("link 2 1 --latency 300ms --bandwidth 1mbit");
    assert_eq!(shown, "link 1-2: up, latency 300ms, jitter 0ms, bandwidth 1mbit");
    for node in [1, 2] {
        assert_eq!(lab.rpc(node, "getlinks").to_string().matches("1000000").count(), 1);
    }
    lab.ok("mine 1");
    wait_until("all nodes have the block", || lab.events("block_seen").len() == 3);
    let seen = lab.events("block_seen");
    let at =
        |node: usize| seen.iter().find(|seen| seen["node"] == node).unwrap()["t"].as_f64().unwrap();
    // Load can only add to the delay.
    assert!(at(2) - at(1) >= 0.3, "{seen:?}");
    lab.ok("link 2 3 --down");
    lab.ok("link 1 3 --up");
    assert_eq!(lab.column("peers"), json!([[2, 3], [1], [1]]));
}

#[test]
fn shares_set_the_hash_rates_and_only_miners_with_a_share_find_blocks() {
    let lab = Lab::start("--hash-shares 50,50,0 --block-time 500ms --no-mine");
    let rate = |node| lab.rpc(node, "getminingstatus")["target_hashrate"].as_f64().unwrap();
    assert_eq!(rate(1), 0.0);
    lab.ok("shares 75,0,25");
    lab.ok("resume");
    // 65,537 hashes per block, twice a second.
    for (node, share) in [(1, 0.75), (2, 0.0), (3, 0.25)] {
        assert!((rate(node) - share * 131_074.0).abs() < 1.0, "node {node}");
    }
    wait_until("blocks are found", || lab.column("height")[1].as_u64() >= Some(5));
    lab.ok("pause");
    assert_eq!(lab.column("blocks_found")[1], 0);
    assert_eq!(lab.column("hash_share"), json!([0.75, 0.0, 0.25]));
}

#[test]
fn traffic_fills_blocks_and_leaves_the_default_wallets_alone() {
    let lab = Lab::start("--nodes 2 --block-time 1s --traffic 10");
    let count = |block: &Value| block["transactions"].as_u64().unwrap() - 1;
    wait_until("payments are mined", || lab.events("block").iter().map(count).sum::<u64>() > 20);
    assert_eq!(lab.events("transaction"), [] as [Value; 0]);
    for node in [1, 2] {
        assert_eq!(lab.rpc(node, "listwallets"), json!([""]));
        let history = lab.rpc(node, "listtransactions * 1000");
        assert!(
            history.as_array().unwrap().iter().all(|entry| entry["generated"] == true),
            "{history}"
        );
    }
}

#[test]
fn double_spend_by_commands_reverses_the_payment_and_works_twice() {
    let lab = Lab::start("--no-mine");
    for round in 1..=2 {
        lab.ok("mine 1");
        lab.ok("heal");
        lab.ok("cut 1,2");
        let paid = lab.ok("pay 1 2 10 --label shop");
        lab.ok("mine 1");
        let rival = lab.ok("pay 1 3 10 --double-spend shop --via 3");
        lab.ok("mine 3 2");
        lab.ok("heal");
        let states = |txid: &str| {
            let (_, tx) = lab.request(&format!("api/tx/{txid}"), &[], None);
            Vec::from_iter(tx["nodes"].as_array().unwrap().iter().map(|node| node["state"].clone()))
        };
        assert_eq!(states(&rival), ["confirmed"; 3]);
        assert!(states(&paid).iter().all(|state| state == "unknown"));
        assert_eq!(lab.rpc(2, "getbalance").as_f64(), Some(0.0));
        assert_eq!(lab.events("transaction").len(), 2 * round);
    }
}

#[test]
fn payment_funds_its_sender_first() {
    let lab = Lab::start("--nodes 2 --no-mine --block-time 1s");
    let txid = lab.ok("pay marble granite 1.5");
    wait_until("the payment arrives", || lab.rpc(1, "getrawmempool") == json!([txid]));
    lab.ok("mine 2");
    lab.ok("heal");
    assert_eq!(lab.request("api/node/1", &[], None).1["balance"], "1.50000000");
}

#[test]
fn dead_node_is_shown_and_catches_up_after_a_restart() {
    let lab = Lab::start("--no-mine --block-time 1s");
    signal(&lab.column("pid")[1], "-KILL");
    wait_until("the lab shows the failure", || lab.column("state")[1] == "failed");
    assert!(lab.ok("status").contains("failed: signal: 9"));
    lab.run("mine 2").fails(1, &["node 2 is not running"]);
    lab.ok("mine 1 3");
    lab.ok("kill 3");
    lab.ok("stop 1");
    assert_eq!(lab.column("state"), json!(["stopped", "failed", "stopped"]));
    for node in ["2", "1", "slate"] {
        lab.ok(&format!("start {node}"));
    }
    assert_eq!(lab.column("peers"), json!([[2, 3], [1, 3], [1, 2]]));
    assert_eq!(lab.rpc(2, "getblockcount"), 3);
    lab.run("start 2").fails(1, &["node 2 is already running"]);
}

#[test]
fn chain_survives_a_restart_and_fresh_deletes_only_the_nodes() {
    let flags = "--nodes 2 --no-mine --block-time 1s";
    let lab = Lab::start(flags);
    let address = lab.datadir.new_address();
    lab.ok("mine 1 2");
    let lab = Lab::start_in(lab.down(), flags);
    assert_eq!(lab.rpc(2, "getblockcount"), 2);
    assert_eq!(lab.events("block").len(), 3, "stored blocks are logged");
    let datadir = lab.down();
    fs::write(datadir.file("network/notes.txt"), "mine").unwrap();
    let lab = Lab::start_in(datadir, &format!("{flags} --fresh"));
    assert_eq!(lab.column("height"), json!([0, 0]));
    assert_eq!(lab.datadir.run(&["list-addresses"]).ok(), address);
    assert!(lab.datadir.file("network/notes.txt").exists());
}

#[test]
fn settings_file_of_a_node_is_honoured() {
    let datadir = DataDir::new();
    fs::create_dir_all(datadir.file("network/node-2")).unwrap();
    let settings = "explorer-listen = \"127.0.0.2:0\"\nthreads = 2\nhash-rate = 5\n";
    fs::write(datadir.file("network/node-2/quarry.toml"), settings).unwrap();
    let lab = Lab::start_in(datadir, "--nodes 2 --no-mine --block-time 1s");
    let explorer = lab.column("explorer")[1].to_string();
    assert!(explorer.contains("127.0.0.2"), "{explorer}");
    let notes = json!(lab.events("note")).to_string();
    assert!(notes.contains("'hash-rate' in") && notes.contains("has no effect"), "{notes}");
}

#[test]
fn detach_returns_a_linked_network_or_the_reason_why_there_is_none() {
    /// Stops the background process, also if the test fails.
    struct Detached(DataDir);
    impl Drop for Detached {
        fn drop(&mut self) {
            self.0.run(&["network", "down"]);
        }
    }
    let Detached(datadir) = &Detached(DataDir::new());
    let start = ["network", "--detach", "--no-mine", "--dashboard-listen", "127.0.0.1:0"];
    let status = datadir.json(&start);
    assert_eq!(status["nodes"][0]["peers"], json!([2, 3]));
    datadir.run(&start).fails(1, &["is running in", "network down"]);
    datadir.run(&["network", "down"]).ok();
    // `down` returns after the nodes have closed their databases.
    datadir.run(&["network", "exec", "1", "--", "verify-chain"]).ok();

    fs::write(datadir.file("network/node-2/quarry.toml"), "colour = 1").unwrap();
    datadir.run(&start).fails(1, &["node 2 exited", "colour"]);
    datadir.run(&["network", "status"]).fails(1, &["no network is running"]);
}

#[test]
fn heal_undoes_rpc_changes_and_a_node_that_rejects_the_chain_does_not_block_the_start() {
    let flags = "--nodes 2 --no-mine --block-time 1s";
    let lab = Lab::start(flags);
    lab.rpc(1, "setnetworkactive false");
    lab.rpc(2, "setallowedpeers []");
    lab.ok("mine 1");
    assert!(lab.ok("heal").ends_with("the same tip"));
    let tip = lab.rpc(2, "getbestblockhash");
    lab.rpc(2, &format!("invalidateblock {}", tip.as_str().unwrap()));
    let lab = Lab::start_in(lab.down(), flags);
    assert_eq!(lab.column("height"), json!([1, 0]));
    assert!(json!(lab.events("note")).to_string().contains("reject the best chain"));
}

#[test]
fn stuck_node_is_named_with_its_reason_until_it_follows_again() {
    const REASON: &str = "node 3 reports invalid_chain: a peer's chain has more work";
    let lab = Lab::start("--no-mine");
    let version = env!("CARGO_PKG_VERSION");
    assert_eq!(lab.column("version"), json!([version, version, version]));
    // Node 3 is `alone` on purpose, which is no condition of the lab.
    for words in ["mine 1 2", "wait", "cut 1,2"] {
        lab.ok(words);
    }
    let block = lab.rpc(3, "getbestblockhash");
    let block = block.as_str().unwrap();
    lab.rpc(3, &format!("invalidateblock {block}"));
    // Node 1 is alone against the lab's orders. Once that shows, node 3 has been queried too.
    wait_until("node 3 is alone", || {
        lab.rpc(3, "getblockchaininfo")["conditions"][0]["name"] == "alone"
    });
    lab.rpc(1, "setnetworkactive false");
    wait_until("the lab shows that node 1 is alone", || {
        lab.column("conditions")[0][0]["name"] == "alone"
    });
    assert_eq!(lab.column("conditions")[2], json!([]));
    // That remedy names the node's directory, which guests and saved runs must not get.
    let saved = lab.datadir.file("run.html");
    lab.ok(&format!("save {}", saved.display()));
    let (_, guest) = lab.request("api/status", &[("X-Forwarded-For", "192.0.2.1")], None);
    assert!(lab.ok("status").contains("rpc setnetworkactive"));
    for text in [guest.to_string(), fs::read_to_string(saved).unwrap()] {
        assert!(text.contains(r#""name":"alone""#) && !text.contains("rpc setnetworkactive"));
    }

    lab.run("heal").fails(1, &["node 3 stays apart", REASON]);
    let mut shown = Value::Null;
    wait_until("the lab shows the reason", || {
        shown = lab.column("conditions");
        shown[2] != json!([])
    });
    assert_eq!([&shown[0], &shown[1]], [&json!([]); 2]);
    let shown = shown[2][0].as_object_mut().unwrap();
    assert_eq!(shown.remove("blocking"), Some(json!(true)));
    let own = lab.rpc(3, "getblockchaininfo")["conditions"].take();
    assert_eq!(json!([shown]), own);
    let status = lab.ok("status");
    assert!(status.contains(REASON) && status.contains(version), "{status}");
    lab.run("wait --timeout 100ms").fails(1, &["node 3 has tip", REASON]);

    lab.rpc(3, &format!("reconsiderblock {block}"));
    assert!(lab.ok("heal").ends_with("the same tip"));
    wait_until("the condition has ended", || lab.column("conditions") == json!([[], [], []]));
    let last: Value = lab.events("diagnosis").pop().unwrap();
    assert_eq!((&last["node"], &last["conditions"]), (&json!(3), &json!([])));

    lab.ok("kill 2");
    assert!(lab.ok("heal").ends_with("the same tip; node 2 is not running"));
}

#[test]
fn heal_names_every_node_behind_a_stuck_or_stopped_relay() {
    let lab = Lab::start("--no-mine --nodes 4 --topology line");
    for words in ["mine 1 2", "wait"] {
        lab.ok(words);
    }
    let block = lab.rpc(2, "getbestblockhash");
    lab.rpc(2, &format!("invalidateblock {}", block.as_str().unwrap()));
    lab.ok("mine 1 2");
    lab.run("heal").fails(1, &["nodes 2-4 stay apart", "node 2 reports invalid_chain"]);
    lab.ok("stop 2");
    lab.run("heal").fails(1, &["node 1 stays apart", "node 2 is not running"]);
}

#[test]
fn heal_returns_although_new_blocks_are_always_on_their_way() {
    let lab = Lab::start("--hash-shares 100,0 --block-time 100ms --latency 1s --traffic 0");
    let healed = lab.ok("heal");
    assert!(healed.contains("all nodes are connected"), "{healed}");
}

#[test]
fn sender_without_coins_syncs_and_mines_until_its_wallet_spends_the_reward() {
    let lab = Lab::start("--chain regtest --nodes 2 --no-mine --latency 100ms");
    lab.ok("mine 1 5");
    let txid = lab.ok("pay 2 1 1");
    assert_eq!(lab.rpc(2, "getblockcount"), 5 + 101);
    assert_eq!(lab.rpc(2, "getrawmempool"), json!([txid]));
}

#[test]
fn cut_names_the_nodes_that_lose_their_own_side() {
    let lab = Lab::start("--nodes 4 --topology star --no-mine");
    let done = lab.ok("cut");
    assert!(done.starts_with("cut: nodes 1-2 | 3-4; "), "{done}");
    assert!(done.ends_with("also cuts off 1 node: 4"), "{done}");
    assert_eq!(lab.column("peers"), json!([[2], [1], [], []]));
}
