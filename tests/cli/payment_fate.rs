//! What `send`, `get-balance` and `wallet history` say of a payment, on a chain whose rewards mature
//! at once. `tests/payments` combines these situations at random.

use std::fs;

use serde_json::{Value, json};
use test_support::cli::{DataDir, Node, Run, wait_until};

const NOBODY: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

/// A data directory on `regtest`'s rules, but with `dev`'s maturity.
pub(crate) fn easy_network() -> DataDir {
    let datadir = DataDir::new();
    let spec = datadir.run(&["--chain", "regtest", "chain", "show"]).ok();
    let spec = spec.replace("coinbase_maturity = 100", "coinbase_maturity = 1");
    let spec = spec.replace("name = \"regtest\"", "name = \"easy\"");
    fs::write(datadir.file("network.toml"), spec).unwrap();
    datadir
}

fn run(datadir: &DataDir, line: &str) -> Run {
    datadir.run(&line.split(' ').collect::<Vec<_>>())
}

fn json(datadir: &DataDir, line: &str) -> Value {
    datadir.json(&line.split(' ').collect::<Vec<_>>())
}

fn pay(amount: &str) -> String {
    format!("send --to {NOBODY} --amount {amount}")
}

/// Starts a command whose standard output and error go to the files `out` and `err`.
fn start(datadir: &DataDir, line: &str) -> Node {
    let files = r#">"$QUARRY_DATADIR/out" 2>"$QUARRY_DATADIR/err""#;
    datadir.spawn_shell(&format!(r#"exec "$quarry" {line} {files}"#))
}

fn read(datadir: &DataDir, name: &str) -> String {
    fs::read_to_string(datadir.file(name)).unwrap_or_default()
}

fn wait_for_mempool(datadir: &DataDir, size: usize) {
    wait_until("the mempool has the payments", || {
        json(datadir, "rpc getmempoolinfo")["size"] == size
    });
}

/// Starts a node that has the peer `other`, and waits until both have the same tip.
fn join(datadir: &DataDir, (other, node): (&DataDir, &Node)) -> Node {
    let peer = node.summary["p2p"].as_str().unwrap();
    let joined = datadir.up(&["--no-mine", "--peer", peer]);
    let tip = |datadir| run(datadir, "rpc getbestblockhash").ok();
    wait_until("the nodes agree", || tip(datadir) == tip(other));
    joined
}

fn stop(mut node: Node) {
    node.signal("-TERM");
    assert_eq!(node.wait(), Some(0));
}

#[test]
fn wallet_commands_say_what_their_user_needs() {
    let datadir = easy_network();
    let created = run(&datadir, "create-wallet");
    assert!(created.stderr.contains("--datadir"), "{created:?}");
    assert!(created.stderr.contains("wallet phrase`"), "{created:?}");
    assert_eq!(run(&datadir, "create-wallet").stderr, "");
    let first = created.ok().replace("New address: ", "");
    run(&datadir, "mine 2").ok();
    let node = datadir.up(&["--no-mine"]);
    let sent = run(&datadir, &pay("57"));
    assert!(sent.stderr.contains("the recent block 2;"), "{sent:?}");
    assert!(!sent.stderr.contains("no other node"), "{sent:?}");
    let reason = |more: &str| {
        let refused = run(&datadir, &pay(more));
        assert_eq!((refused.status, &*refused.stdout), (1, "Not enough funds!\n"));
        refused.stderr
    };
    assert!(reason("43 --fee-rate 1").contains("The fee comes on top"));
    assert!(reason(&format!("1 --from {first}")).contains("The whole wallet can send 43"));
    let shop = run(&datadir, "--wallet shop create-wallet").ok();
    run(&datadir, &format!("send --to {} --amount 3", shop.replace("New address: ", ""))).ok();
    let balance = run(&datadir, "get-balance");
    assert!(balance.stderr.contains("40 can be sent now"), "{balance:?}");
    let both = || {
        ["get-balance", "--wallet shop get-balance", "wallet history"].map(|it| json(&datadir, it))
    };
    let with_node = both();
    assert_eq!(json(&datadir, "rpc listwallets"), json!([""]));
    stop(node);
    assert_eq!(both(), with_node);
    assert_eq!([&with_node[0]["available"], &with_node[1]["pending"]], [40, 3]);
    assert!(reason("1 --wallet shop").contains("once a block has confirmed it"));
    let history = run(&datadir, "wallet history --count 1").ok();
    for part in ["1 older payment", "Sent 3 to", "pending", "Rewards: 100 from 2 blocks."] {
        assert!(history.contains(part), "{history}");
    }
}

#[test]
fn consolidate_without_a_node_confirms_its_transactions_and_prints_the_fee() {
    let datadir = easy_network();
    run(&datadir, "mine 4").ok();
    let merged = run(&datadir, "wallet consolidate --fee-rate 1").ok();
    assert_eq!(merged, "Merged 4 outputs into 1 for a fee of 0.00000636.");
    assert_eq!(json(&datadir, "wallet history")["payments"][0]["confirmations"], 1);
}

#[test]
fn payments_of_a_stopped_node_are_marked_and_all_arrive() {
    let (hub, member) = (easy_network(), easy_network());
    run(&member, "mine 2").ok();
    let hub_node = hub.up(&["--no-mine"]);
    stop(join(&member, (&hub, &hub_node)));
    run(&member, &pay("1 --wait")).fails(1, &["nothing was sent"]);
    for amount in ["7", "8", "9"] {
        let sent = run(&member, &pay(amount));
        assert!(sent.stderr.contains("no other node has this"), "{sent:?}");
        assert!(sent.ok().starts_with("Success!\n"));
    }
    run(&hub, "mine 5").ok();
    let _member_node = join(&member, (&hub, &hub_node));
    wait_for_mempool(&hub, 3);
    run(&hub, "mine 1").ok();
    assert_eq!(hub.balance(NOBODY), "24");
    wait_until("the hub has saved its peers", || {
        read(&hub, "easy/peers.json").contains("\"has_had_peers\": true")
    });
    // The hub has only had an inbound peer, and does not stop cleanly.
    drop(hub_node);
    let warnings = json(&hub, &pay("1"))["warnings"].to_string();
    assert!(warnings.contains("no other node has this"), "{warnings}");
}

#[test]
fn wait_ends_with_the_confirmations_the_loss_or_a_signal() {
    let datadir = easy_network();
    run(&datadir, "mine 1").ok();
    let node = datadir.up(&["--no-mine"]);
    let mine = || run(&datadir, &format!("mine 1 --address {NOBODY}")).ok();
    let result = || serde_json::from_str::<Value>(&read(&datadir, "out")).unwrap();

    let mut waiting = start(&datadir, &pay("1 --wait 2 --json"));
    wait_for_mempool(&datadir, 1);
    mine();
    stop(node);
    let _node = datadir.up(&["--no-mine"]);
    mine();
    assert_eq!(waiting.wait(), Some(0));
    assert_eq!([&result()["success"], &result()["confirmations"]], [&json!(true), &json!(2)]);

    let mut waiting = start(&datadir, &pay("2 --wait"));
    wait_for_mempool(&datadir, 1);
    waiting.signal("-TERM");
    assert_eq!(waiting.wait(), None);
    let txid = json(&datadir, "rpc getrawmempool")[0].take();
    let receipt = format!("Sent, but the wait has not finished.\n{}\n", txid.as_str().unwrap());
    assert_eq!(read(&datadir, "out"), receipt);
    assert!(read(&datadir, "err").contains("the wait was interrupted"));

    let mut waiting = start(&datadir, &pay("3 --wait --json"));
    wait_for_mempool(&datadir, 2);
    let first = run(&datadir, "rpc getblockhash 1").ok();
    run(&datadir, &format!("rpc invalidateblock {first}")).ok();
    assert_eq!(waiting.wait(), Some(1));
    assert_eq!([&result()["success"], &result()["state"]], [&json!(false), &json!("lost")]);
    assert!(result()["error"].to_string().contains("the reward of a block"));

    run(&datadir, "mine 1").ok();
    let lost = result()["txid"].as_str().unwrap().to_owned();
    assert!(run(&datadir, &pay("3")).stderr.contains(&lost));
}

#[test]
fn wait_follows_a_fee_bump() {
    let datadir = easy_network();
    run(&datadir, "create-wallet").ok();
    let _node = datadir.up(&["--no-mine"]);
    let early = run(&datadir, "get-balance");
    assert!(early.stderr.contains("no peer yet"), "{early:?}");
    run(&datadir, "mine 1").ok();
    let mut waiting = start(&datadir, &pay("1 --wait"));
    wait_for_mempool(&datadir, 1);
    let first = json(&datadir, "rpc getrawmempool")[0].take();
    let bump = format!("rpc bumpfee {}", first.as_str().unwrap());
    let bump = json(&datadir, &bump)["txid"].take();
    run(&datadir, "mine 1").ok();
    assert_eq!(waiting.wait(), Some(0));
    let receipt = format!("Success!\n{}\n", bump.as_str().unwrap());
    assert_eq!(read(&datadir, "out"), receipt);
}

#[test]
fn killed_wait_has_named_its_payment_and_resumes_with_its_id() {
    let datadir = easy_network();
    run(&datadir, "mine 1").ok();
    let node = datadir.up(&["--no-mine"]);
    let order = pay("50 --id 7 --wait");
    let waiting = start(&datadir, &format!("{order} --json"));
    wait_until("the receipt", || read(&datadir, "err").ends_with('\n'));
    drop((waiting, node));
    let receipt: Value = serde_json::from_str(&read(&datadir, "err")).unwrap();
    let resumed = json(&datadir, &order);
    assert_eq!(resumed["txid"], receipt["txid"]);
    assert_eq!(json(&datadir, &order), resumed);
    assert_eq!(datadir.balance(NOBODY), "50");
    run(&datadir, &pay("49 --id 7")).fails(1, &["another recipient or amount"]);
    run(&datadir, &pay("1 --id=")).fails(2, &["empty"]);

    let sent = run(&datadir, &pay("1 --id a\n\x1b[2J"));
    assert!(sent.stderr.starts_with("Sent "), "{sent:?}");
    assert!(run(&datadir, "wallet history").ok().contains(r#"ID "a\n\u{1b}[2J""#));
}

#[test]
fn wait_and_its_repeat_fail_once_a_replacement_has_redirected_the_payment() {
    let datadir = easy_network();
    let own = json(&datadir, "mine 1")["address"].take();
    let _node = datadir.up(&["--no-mine"]);
    let mut waiting = start(&datadir, &pay("3 --id 7 --wait"));
    wait_for_mempool(&datadir, 1);
    let first = json(&datadir, "rpc getrawmempool")[0].take();
    let txid = first.as_str().unwrap();
    run(&datadir, &format!(r#"rpc bumpfee {txid} {{"outputs":[{{{own}:3}}]}}"#)).ok();
    wait_until("the wait names its cause", || {
        read(&datadir, "err").contains("is waiting, because")
    });
    run(&datadir, "mine 1").ok();
    assert_eq!(waiting.wait(), Some(1));
    run(&datadir, &pay("3 --id 7")).fails(1, &[txid, "is lost, because"]);
}

#[test]
fn mine_without_a_node_confirms_the_payments_of_a_killed_node() {
    let datadir = easy_network();
    for line in ["mine 1", "--wallet shop create-wallet", "--wallet shop mine 1"] {
        run(&datadir, line).ok();
    }
    let node = datadir.up(&["--no-mine"]);
    run(&datadir, &pay("1")).ok();
    run(&datadir, &pay("7 --wallet shop")).ok();
    drop(node);
    run(&datadir, "mine 1").ok();
    assert_eq!(datadir.balance(NOBODY), "8");
}

#[test]
fn node_that_has_lost_its_peers_does_not_trust_the_depth_of_its_own_blocks() {
    let (hub, laptop) = (easy_network(), easy_network());
    run(&laptop, "mine 1").ok();
    let hub_node = hub.up(&["--no-mine"]);
    let _node = join(&laptop, (&hub, &hub_node));
    run(&laptop, "rpc setnetworkactive false").ok();
    wait_until("the node is cut off", || {
        run(&laptop, "get-balance").stderr.contains("no peer is connected")
    });
    run(&laptop, "mine 110").ok();
    let [first, second] = ["1", "2"].map(|it| json(&laptop, &pay(it))["txid"].take());
    let entry = json(&laptop, &format!("rpc getmempoolentry {}", second.as_str().unwrap()));
    assert_eq!(entry["depends"], json!([first]));
}

#[test]
fn loser_of_two_machines_with_one_phrase_reports_the_loss() {
    let (winner, loser) = (easy_network(), easy_network());
    run(&winner, "mine 1").ok();
    let phrase = run(&winner, "wallet phrase").ok();
    loser.run_with_input(&["restore-wallet"], &phrase).ok();
    let winner_node = winner.up(&["--no-mine"]);
    stop(join(&loser, (&winner, &winner_node)));
    let lost = json(&loser, &pay("7"))["txid"].take();
    run(&winner, &pay("8")).ok();
    run(&winner, "mine 2").ok();
    let _loser_node = join(&loser, (&winner, &winner_node));
    wait_until("the log reports the loss", || {
        // The wallet has seen the confirmation only if it was loaded before the reorg.
        read(&loser, "test.log")
            .replace("no longer confirmed: it is ", "")
            .contains("from you of 7 coins is lost, because another transaction, in block 2")
    });
    let history = json(&loser, "wallet history");
    let mut payments = history["payments"].as_array().unwrap().iter();
    assert_eq!(payments.find(|it| it["txid"] == lost).unwrap()["state"], "lost");
}

#[test]
fn payment_of_a_named_wallet_survives_a_crash() {
    let datadir = easy_network();
    run(&datadir, "--wallet shop create-wallet").ok();
    run(&datadir, "--wallet shop mine 1").ok();
    let node = datadir.up(&["--no-mine"]);
    run(&datadir, &pay("7 --wallet shop")).ok();
    drop(node);
    let _node = datadir.up(&["--no-mine"]);
    wait_for_mempool(&datadir, 1);
    assert_eq!(json(&datadir, "rpc listwallets"), json!([]));
}

/// Returns a node that has one reward and the headers of seven more blocks, and those blocks.
fn node_that_is_behind() -> (DataDir, Node, Vec<String>) {
    let (datadir, other) = (easy_network(), easy_network());
    let address = run(&datadir, "create-wallet").ok().replace("New address: ", "");
    let _other_node = other.up(&["--no-mine"]);
    let hashes = run(&other, &format!("mine 8 --address {address}")).ok();
    let block = |hash| run(&other, &format!("rpc getblock {hash} 0")).ok();
    let blocks: Vec<String> = hashes.lines().map(block).collect();
    let node = datadir.up(&["--no-mine"]);
    for block in &blocks {
        run(&datadir, &format!("rpc submitheader {}", &block[..160])).ok();
    }
    run(&datadir, &format!("rpc submitblock {}", blocks[0])).ok();
    (datadir, node, blocks)
}

#[test]
fn send_waits_for_the_download() {
    let (datadir, node, blocks) = node_that_is_behind();
    assert_eq!(json(&datadir, "get-balance")["partial"], true);
    stop(node);
    run(&datadir, &pay("1")).fails(1, &["nothing was sent", "block 1 of 8"]);
    let _node = datadir.up(&["--no-mine"]);
    let mut waiting = start(&datadir, &pay("60"));
    wait_until("send waits", || read(&datadir, "err").contains("block 1 of 8"));
    for block in &blocks[1..] {
        run(&datadir, &format!("rpc submitblock {block}")).ok();
    }
    assert_eq!(waiting.wait(), Some(0));
    assert_eq!(json(&datadir, "get-balance")["partial"], false);
}

#[test]
fn waiting_send_outlasts_the_restart_of_the_peer_that_has_the_blocks() {
    let (datadir, source, other) = (easy_network(), easy_network(), easy_network());
    let created = json(&datadir, "create-wallet");
    run(&source, "mine 140").ok();
    run(&source, &format!("mine 9 --address {}", created["address"].as_str().unwrap())).ok();
    let node = datadir.up(&["--no-mine"]);
    let _peer = join(&other, (&datadir, &node));
    let flags = ["--no-mine", "--peer", node.summary["p2p"].as_str().unwrap()];
    let slow = source.up(&[&flags[..], &["--link", "*,bandwidth=20kbit"]].concat());
    wait_until("the download runs", || {
        json(&datadir, "rpc getblockchaininfo")["sync"]["state"] == "downloading"
    });
    let mut waiting = start(&datadir, &pay("1"));
    wait_until("send waits", || read(&datadir, "err").contains("note: behind"));
    stop(slow);
    let _restarted = source.up(&flags);
    assert_eq!(waiting.wait(), Some(0), "{}", read(&datadir, "err"));
}

#[test]
fn unfinished_download_ends_with_the_command_that_send_names() {
    let (datadir, node, _) = node_that_is_behind();
    stop(node);
    run(&datadir, &pay("1")).fails(1, &["to pay anyway", "mine 1`"]);
    run(&datadir, &format!("mine 1 --address {NOBODY}")).ok();
    run(&datadir, &pay("1")).ok();
}

#[test]
fn node_with_a_peer_pays_although_nobody_delivers_a_better_chain() {
    let (datadir, node, _) = node_that_is_behind();
    let other = easy_network();
    let _peer = join(&other, (&datadir, &node));
    let sent = run(&datadir, &pay("1"));
    assert!(sent.stderr.contains("no peer delivers"), "{sent:?}");
    sent.ok();
    let receipt = run(&datadir, &format!("--json {}", pay("2")));
    assert!(receipt.ok().contains("no peer delivers"));
    assert!(run(&datadir, "get-balance").stderr.contains("may be outdated"));
    for command in ["status", "doctor"] {
        assert!(run(&datadir, command).ok().contains("no peer delivers"));
    }
}

#[test]
#[ignore = "`make test-long` runs it"]
fn send_gives_up_on_a_stalled_download_long_variant() {
    let (datadir, _node, _) = node_that_is_behind();
    run(&datadir, &pay("1")).fails(1, &["nothing was sent", "stalled"]);
    wait_for_mempool(&datadir, 0);
}

#[test]
fn wait_ends_when_the_directory_changes_to_another_network() {
    let datadir = easy_network();
    run(&datadir, "mine 1").ok();
    let node = datadir.up(&["--no-mine"]);
    let mut waiting = start(&datadir, &format!("{} --wait", pay("1")));
    wait_until("the command waits", || read(&datadir, "err").contains("Waiting for"));
    stop(node);
    let spec = read(&datadir, "network.toml").replace("\"easy\"", "\"other\"");
    fs::write(datadir.file("network.toml"), spec).unwrap();
    assert_eq!(waiting.wait(), Some(1));
    assert!(read(&datadir, "err").contains("changed to another network"));
}
