//! Multi-node tests on loopback. They use `regtest`, so each test controls which node mines which
//! block.

use crate::support::{Node, eventually};

/// A regtest address outside the test wallets. Nothing is ever spent from it.
const EXTERNAL_ADDRESS: &str = "mfWxJ45yp2SFn7UciZyNpvDKrzbhyfKrY8";

fn node() -> Node {
    Node::on_loopback("regtest", &["--no-mine"])
}

fn started() -> Node {
    let mut node = node();
    node.up(&[]);
    node
}

#[test]
fn late_joiner_syncs_and_then_relays() {
    let first = started();
    first.generate(150, EXTERNAL_ADDRESS);
    let mut late = node();
    late.up(&["--peer", &first.peer_address()]);
    eventually(60, "the late joiner has the tip", || late.tip() == first.tip());
    first.generate(1, EXTERNAL_ADDRESS);
    eventually(60, "the late joiner receives the next block", || late.tip() == first.tip());
    late.generate(1, EXTERNAL_ADDRESS);
    eventually(60, "a block propagates in the other direction", || late.tip() == first.tip());
}

/// ```text
/// 0 ── a1 … a5          mined by `one` before the nodes connect
///  └── b1 ……… b8        mined by `other`: more work, so both converge here
/// ```
#[test]
fn joined_partitions_converge_on_the_most_work() {
    let (mut one, mut other) = (started(), started());
    one.generate(5, EXTERNAL_ADDRESS);
    other.generate(8, EXTERNAL_ADDRESS);
    let most_work = other.tip();
    assert_ne!(one.tip(), most_work);
    one.call("addnode", &[&other.peer_address(), "add"]);
    eventually(60, "both have the tip with the most work", || {
        one.tip() == most_work && other.tip() == most_work
    });
    let tips = one.call("getchaintips", &[]);
    assert_eq!(
        tips.as_array().expect("a list").len(),
        2,
        "the stale branch must still be listed: {tips}"
    );
    for node in [&mut one, &mut other] {
        node.stop();
        node.assert_consistent();
    }
}

#[test]
fn restarted_node_rejoins_gossip() {
    let first = started();
    let mut second = node();
    second.up(&["--peer", &first.peer_address()]);
    first.generate(3, EXTERNAL_ADDRESS);
    eventually(60, "the second follows", || second.tip() == first.tip());
    // The node restarts with the same peer ID before its peer notices the disconnect.
    second.kill();
    second.up(&["--peer", &first.peer_address()]);
    eventually(60, "it is connected again", || second.call("getconnectioncount", &[]) != 0);
    first.generate(1, EXTERNAL_ADDRESS);
    eventually(60, "the restarted node receives the next block", || second.tip() == first.tip());
    second.generate(1, EXTERNAL_ADDRESS);
    eventually(60, "the restarted node's block propagates", || second.tip() == first.tip());
}

#[test]
fn transaction_from_one_node_is_mined_by_another() {
    let first = started();
    let address = first.ok(&["create-wallet"]);
    let address = address.strip_prefix("New address: ").expect("the address");
    let mut second = node();
    second.up(&["--peer", &first.peer_address()]);
    // Coinbases mature after 100 blocks.
    first.generate(101, address);
    eventually(60, "the second follows", || second.tip() == first.tip());
    let txid = first.call("sendtoaddress", &[EXTERNAL_ADDRESS, "12.5"]);
    let txid = txid.as_str().expect("a txid");
    eventually(60, "the other node has the transaction", || {
        second.call("getrawmempool", &[]).to_string().contains(txid)
    });
    second.generate(1, EXTERNAL_ADDRESS);
    eventually(60, "the transaction confirms on the first node", || {
        first.call("getrawtransaction", &[txid, "1"])["confirmations"] == 1
    });
    assert_eq!(first.call("getrawmempool", &[]), serde_json::json!([]));
}

#[test]
fn nodes_of_different_chains_do_not_connect() {
    let first = started();
    let mut outsider = Node::on_loopback("dev", &["--no-mine"]);
    outsider.up(&["--peer", &first.peer_address()]);
    first.generate(2, EXTERNAL_ADDRESS);
    eventually(60, "the outsider has reached the node and left it", || {
        outsider.log().contains("is on another network")
            && [&first, &outsider].iter().all(|node| node.call("getconnectioncount", &[]) == 0)
    });
    assert_eq!(outsider.height(), 0);
}

#[test]
fn known_peers_are_listed_and_bans_accept_a_netmask() {
    let first = started();
    let mut second = node();
    second.up(&["--bootnode", &first.peer_address(), "--external-address", "203.0.113.9:7667"]);
    let port = first.peer_address();
    let port = port.split('/').nth(4).and_then(|port| port.parse::<u64>().ok());
    eventually(60, "the peer is in the address book", || {
        let known = second.call("getnodeaddresses", &["0"]);
        let mut known = known.as_array().into_iter().flatten();
        known.any(|peer| peer["port"].as_u64() == port && peer["network"] == "ipv4")
    });
    assert_eq!(second.call("getnodeaddresses", &["0", "ipv6"]), serde_json::json!([]));
    for (params, message) in [(["-1", "ipv4"], "out of range"), (["1", "onion"], "not recognized")]
    {
        let error = second.rpc("getnodeaddresses", &params).expect_err("refused");
        assert!(error.contains(message), "{error}");
    }
    let info = second.call("getnetworkinfo", &[]);
    assert_eq!(info["localaddresses"][0]["address"], "203.0.113.9");
    second.call("setban", &["10.1.2.3/255.0.0.0", "add"]);
    assert_eq!(second.call("listbanned", &[])[0]["address"], "10.0.0.0/8");
    second.call("setban", &["10.0.0.0/8", "remove"]);
    assert_eq!(second.call("listbanned", &[]), serde_json::json!([]));
}

#[test]
fn quic_is_rejected_in_a_private_network() {
    let node = Node::on_loopback("regtest", &[]);
    let made = node.ok(&["network-key", "new"]);
    let refused = node.run_up(&["--no-mine", "--quic", "--network-key-file", made.trim()]);
    assert!(!refused.status.success());
    let message = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(message.contains("cannot be combined with --network-key-file"), "{message}");
}

#[test]
fn manual_ban_survives_a_crash() {
    let mut node = started();
    node.call("setban", &["10.0.0.0/8", "add"]);
    let file = node.database().with_file_name("peers.json");
    eventually(60, "the ban is saved", || {
        std::fs::read_to_string(&file).is_ok_and(|text| text.contains("10.0.0.0/8"))
    });
    node.kill();
    node.up(&[]);
    assert_eq!(node.call("listbanned", &[])[0]["address"], "10.0.0.0/8");
}
