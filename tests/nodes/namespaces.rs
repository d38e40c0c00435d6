//! Zero-configuration discovery between nodes in network namespaces. Requires root and `ip`;
//! skipped otherwise.

use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::lan::{Lan, ip};
use crate::support::{Node, eventually};

#[test]
fn unconfigured_nodes_discover_each_other_mine_and_transact() {
    let Some(lan) = Lan::new(2) else {
        return;
    };
    let node = |host| lan.node(host, "dev", &["--threads", "1", "--miner-nice", "0"]);
    let (mut one, mut other) = (node(0), node(1));
    let start = Instant::now();
    one.up(&[]);
    other.up(&[]);
    eventually(60, "they are connected", || {
        one.call("getconnectioncount", &[]) == 1 && other.call("getconnectioncount", &[]) == 1
    });
    println!("connected {:.1} s after the start of the first", start.elapsed().as_secs_f64());

    // Blocks propagate promptly in both directions.
    eventually(60, "they have one tip", || one.tip() == other.tip());
    let mut delays = Vec::new();
    for round in 0..6 {
        let (from, to) = if round % 2 == 0 { (&one, &other) } else { (&other, &one) };
        let height = from.height();
        eventually(120, "a new block", || from.height() > height);
        let seen = Instant::now();
        let hash = from.call("getblockhash", &[&(height + 1).to_string()]);
        let hash = hash.as_str().expect("a hash");
        eventually(30, "the other node has the block", || {
            to.rpc("getblockheader", &[hash]).is_ok()
        });
        delays.push(seen.elapsed().as_secs_f64());
    }
    println!("blocks reached the other node after {delays:.2?} s");

    let payee = other.ok(&["list-addresses"]).lines().next().expect("an address").to_owned();
    let txid = one.call("sendtoaddress", &[&payee, "0.25"]);
    let txid = txid.as_str().expect("a txid").to_owned();
    eventually(120, "the transaction confirms on the other node", || {
        other
            .rpc("getrawtransaction", &[&txid, "1"])
            .is_ok_and(|tx| tx["confirmations"].as_u64() >= Some(1))
    });

    // Both nodes keep mining while partitioned, and converge after the heal.
    lan.set_link(1, false);
    let cut_at = one.height().max(other.height());
    eventually(180, "each mines alone", || {
        one.height() >= cut_at + 2 && other.height() >= cut_at + 2
    });
    assert_ne!(one.tip(), other.tip());
    lan.set_link(1, true);
    eventually(90, "they agree again", || one.tip() == other.tip());
    for node in [&mut one, &mut other] {
        node.stop();
        node.assert_consistent();
    }
}

#[test]
fn hosts_join_a_custom_network_with_the_command_that_they_are_given() {
    if let Some(lan) = Lan::new(3) {
        join_the_first_host(&lan, "@10.77.0.1:7667");
    }
}

#[test]
fn hosts_join_a_custom_network_on_an_ipv6_only_lan() {
    if let Some(lan) = Lan::new(3) {
        // Linux prefers the interface that came up first, such as Docker's bridge before the Wi-Fi.
        for command in [
            "link add docker0 type veth peer name container",
            "link set docker0 up",
            "link set container up",
            "route add multicast ff00::/8 dev docker0 table local metric 1",
        ] {
            ip(&format!("-n {} {command}", lan.host(0))).unwrap();
        }
        join_the_first_host(&lan.ipv6_only(), "@/ip6/fd77::1/tcp/7667");
    }
}

fn join_the_first_host(lan: &Lan, its_address: &str) {
    let [mut first, mut second, mut third] =
        [0, 1, 2].map(|host| lan.node(host, "", &["--no-mine"]));
    first.ok(&["c"]);
    first.ok(&["i", "--address", &first.ok(&["l"])]);
    for node in [&mut first, &mut second, &mut third] {
        node.up(&[]);
    }
    let info = |node: &Node| node.call("getnetworkinfo", &[]);
    let invitation = info(&first)["invitation"].as_str().unwrap().to_owned();
    assert!(invitation.ends_with(its_address), "{invitation}");
    eventually(60, "each side names the other, and nobody has switched", || {
        let has_command = |node: &Node| node.log().contains(&format!(" up --join {invitation}\n"));
        first.log().contains("another network, 'dev'")
            && has_command(&second)
            && has_command(&third)
            && info(&second)["connections"] == 1
    });
    for node in [&mut second, &mut third] {
        node.stop();
        node.up(&["--join", &invitation]);
    }
    let nodes = [&first, &second, &third];
    eventually(60, "all are connected, and the warnings have ended", || {
        let mut all = nodes.into_iter().map(info);
        all.all(|info| info["connections"] == 2 && info["warnings"].get(0).is_none())
    });
    third.ok(&["c"]);
    let txid = first.ok(&["rpc", "sendtoaddress", &third.ok(&["l"]), "1.5"]);
    eventually(60, "the payment is relayed", || second.rpc("getmempoolentry", &[&txid]).is_ok());
    second.ok(&["mine", "1"]);
    eventually(60, "all have one tip", || nodes.iter().all(|node| node.tip() == second.tip()));
    assert_eq!(third.call("getbalance", &[]).as_f64(), Some(1.5));
}

/// Two nodes with a copied data directory share a peer ID, so mDNS hides them from each other. The
/// node must log why it finds no peer.
///
/// Covers libp2p pitfall 10.
#[test]
fn duplicate_peer_id_on_the_lan_is_logged() {
    let Some(lan) = Lan::new(2) else {
        return;
    };
    let node = |host| lan.node(host, "dev", &["--no-mine"]);
    let (mut one, mut copy) = (node(0), node(1));
    for node in [&mut one, &mut copy] {
        node.up(&[]);
        node.stop();
    }
    copy.copy_identity_of(&one);
    let warnings = |node: &Node| {
        let log = node.log();
        log.matches("has our own peer ID").count()
    };
    one.up(&[]);
    // The node receives its own mDNS announcements, which must not trigger the warning.
    sleep(Duration::from_secs(8));
    assert_eq!(warnings(&one), 0, "a lone node must not warn");
    copy.up(&[]);
    eventually(30, "the copy logs the duplicate peer ID", || warnings(&copy) > 0);
    sleep(Duration::from_secs(8));
    assert_eq!(warnings(&copy), 1);
    assert!(warnings(&one) <= 1);
    for node in [&mut one, &mut copy] {
        node.stop();
    }
}

#[test]
fn node_joins_after_its_inviter_has_moved_and_reconnects_when_it_moves_itself() {
    let Some(lan) = Lan::new(2) else {
        return;
    };
    let [mut host, mut guest] = [0, 1].map(|at| lan.node(at, "", &["--no-mine"]));
    host.up(&[]);
    let invitation = host.call("getnetworkinfo", &[])["invitation"].take();
    let outdated = invitation.as_str().unwrap().replace(":7667", ":9");
    guest.up(&["--join", &outdated]);
    assert!(guest.log().contains("joining through a node on the LAN"));
    eventually(60, "they are connected", || guest.call("getconnectioncount", &[]) == 1);

    guest.call("logging", &[r#"["all"]"#]);
    lan.renumber(1, 99);
    host.ok(&["mine", "1"]);
    eventually(60, "the moved node has the block", || guest.height() == 1);
    let log = guest.log();
    assert!(log.contains("DEBUG") && !log.contains("ping failed"));
}

#[test]
fn status_names_a_busy_mdns_port() {
    let Some(lan) = Lan::new(1) else {
        return;
    };
    // A QUIC listener does not share its UDP port.
    let mut holder = lan.node(0, "regtest", &["--quic", "--listen", "0.0.0.0:5353"]);
    holder.up(&[]);
    let mut node = lan.node(0, "dev", &["--no-mine"]);
    node.up(&[]);
    eventually(60, "the cause is shown", || {
        node.ok(&["status"]).contains("mDNS cannot use UDP port 5353")
    });
}

#[test]
fn new_node_mines_beside_a_closed_one_unless_it_is_a_replica() {
    let Some(lan) = Lan::new(2) else {
        return;
    };
    let mines = |node: &Node| node.call("getminingstatus", &[])["running"] == true;
    let mut closed = lan.node(0, "dev", &["--no-mine", "--allow-peer", "none"]);
    closed.up(&[]);
    let mut node = lan.node(1, "dev", &["--hash-rate", "1"]);
    node.up(&[]);
    eventually(60, "it mines, and says why it is alone", || {
        mines(&node) && node.ok(&["status"]).contains("closes the connection")
    });
    node.stop();
    let prefix = ["ip", "netns", "exec", &lan.host(1), "env", "QUARRY_REPLICA=2"];
    let mut replica = Node::new(&prefix, "dev", &["--hash-rate", "1"]);
    replica.up(&[]);
    eventually(60, "the replica says what it waits for", || {
        let status = replica.ok(&["status"]);
        status.contains(":7667 rejects this new node")
            && status.contains("waiting for the node's peers")
            && !mines(&replica)
    });
    closed.call("setallowedpeers", &["null"]);
    eventually(60, "the replica mines", || mines(&replica));
}

#[test]
fn status_names_a_lan_node_behind_a_firewall() {
    let Some(lan) = Lan::new(2) else {
        return;
    };
    let nodes = [0, 1].map(|at| {
        ip(&format!("-n {} rule add ipproto tcp sport 7667 blackhole", lan.host(at))).unwrap();
        let mut node = lan.node(at, "dev", &["--no-mine"]);
        node.up(&[]);
        node
    });
    eventually(60, "the cause is shown", || {
        let status = nodes[0].ok(&["status"]);
        status.contains("mDNS has found a node at 10.77.0.") && status.contains("cannot be reached")
    });
}

#[test]
fn host_of_a_compose_network_joins_it_only_on_request() {
    let Some(lan) = Lan::new(3) else {
        return;
    };
    for change in ["eth0 down", "eth0 name br-0123456789ab up"] {
        ip(&format!("-n {} link set {change}", lan.host(0))).unwrap();
    }
    let [mut host, mut first, mut second] = [0, 1, 2].map(|at| lan.node(at, "dev", &["--no-mine"]));
    first.up(&[]);
    host.up(&[]);
    second.up(&[]);
    let has_searched =
        |node: &Node| node.call("getblockchaininfo", &[])["sync"]["connecting"] == false;
    eventually(60, "the containers meet", || {
        second.call("getconnectioncount", &[]) != 0 && has_searched(&second) && has_searched(&host)
    });
    assert_eq!(host.call("getconnectioncount", &[]), 0);
    host.stop();
    let invitation = first.call("getnetworkinfo", &[])["invitation"].take();
    host.up(&["--join", invitation.as_str().unwrap()]);
    eventually(60, "the host joins", || host.call("getconnectioncount", &[]) != 0);
    let joined = std::fs::read_to_string(host.database().with_file_name("joined.toml")).unwrap();
    assert!(joined.contains("no-mdns = true"), "{joined}");
}
