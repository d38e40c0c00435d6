//! `up --join`, and what nodes of different networks say about each other.

use std::fs;

use quarry_core::consensus::ChainSpec;
use serde_json::Value;
use test_support::cli::{DataDir, FREE_PORTS, Node, Run, wait_until};

/// A data directory whose default network has trivial proof of work. `variant` changes its ID.
fn with_network(name: &str, variant: u32) -> DataDir {
    let datadir = DataDir::new();
    let spec =
        ChainSpec { name: name.into(), halving_interval: 200 + variant, ..ChainSpec::regtest() };
    fs::write(datadir.file("network.toml"), spec.to_toml()).unwrap();
    datadir
}

/// Starts a node, and also returns its invitation.
fn up(datadir: &DataDir, flags: &[&str]) -> (Node, String) {
    let node = datadir.up(&[&["--no-mine"], flags].concat());
    let invitation = node.summary["invitation"].as_str().unwrap().to_owned();
    (node, invitation)
}

/// Runs a join that is to fail, and checks that it changes no file.
fn failed_join(datadir: &DataDir, invitation: &str, flags: &[&str]) -> Run {
    let before = datadir.snapshot();
    let run =
        datadir.run(&[&["up", "--no-mdns", "--join", invitation], &FREE_PORTS[..], flags].concat());
    assert_eq!(datadir.snapshot(), before);
    run
}

fn wait_for_height(datadir: &DataDir, height: u32) {
    wait_until("the node has synced", || datadir.json(&["status"])["height"] == height);
}

#[test]
fn join_remembers_the_network_the_peer_and_the_key_and_keeps_the_old_chain() {
    let (host, guest) = (with_network("club", 0), with_network("old", 0));
    let key = host.run(&["network-key", "new"]).ok();
    let with_key = ["--network-key-file", key.as_str()];
    host.run(&["mine", "3"]).ok();
    guest.run(&["mine", "5"]).ok();
    let addresses = guest.run(&["list-addresses"]).ok();
    let (hosting, invitation) = up(&host, &with_key);
    assert_eq!(host.json(&["status"])["node"]["invitation"], *invitation);
    failed_join(&guest, &invitation, &[]).fails(1, &["handshake failed", "--network-key-file"]);

    let joined = up(&guest, &[&["--join", &invitation], &with_key[..]].concat());
    wait_for_height(&guest, 3);
    drop(joined);
    // The address book must not be what reconnects the node.
    let _ = fs::remove_file(guest.file("club/peers.json"));
    host.run(&["mine", "1"]).ok();
    let restarted = up(&guest, &[]);
    wait_for_height(&guest, 4);
    drop((restarted, hosting));
    let (repeated, _) = up(&guest, &[&["--join", &invitation], &with_key[..]].concat());
    assert_eq!(repeated.summary["network"], "club");
    drop(repeated);
    fs::remove_file(&key).unwrap();
    guest.run(&["up"]).fails(1, &[&key, "club/joined.toml"]);
    guest.run(&["status", "--chain", "old"]).fails(2, &["old/db"]);

    let old = guest.file("old/network.toml");
    assert_eq!(guest.json(&["status", "--chain", old.to_str().unwrap()])["height"], 5);
    assert_eq!(guest.run(&["list-addresses"]).ok(), addresses);
}

#[test]
fn first_node_keeps_its_network_private_until_the_key_is_removed() {
    let (host, guest) = (with_network("club", 0), with_network("old", 0));
    host.run(&[&["up", "--network-key-file", "absent.key"][..], &FREE_PORTS].concat())
        .fails(1, &["absent.key"]);
    assert!(!host.file("club/joined.toml").exists());
    let key = host.run(&["network-key", "new"]).ok();
    drop(up(&host, &["--network-key-file", &key]));
    let (hosting, invitation) = up(&host, &[]);
    failed_join(&guest, &invitation, &[]).fails(1, &["handshake failed"]);
    drop(hosting);
    fs::remove_file(host.file("club/joined.toml")).unwrap();
    let (_hosting, invitation) = up(&host, &[]);
    let (joined, _) = up(&guest, &["--join", &invitation]);
    assert_eq!(joined.summary["network"], "club");
}

#[test]
fn failed_join_names_its_cause_and_changes_nothing() {
    let (host, guest) = (with_network("club", 0), with_network("club", 1));
    let (hosting, invitation) = up(&host, &[]);
    let wrong_id = format!("{}{}", "0".repeat(64), &invitation[64..]);
    failed_join(&guest, &wrong_id, &[]).fails(1, &["'club'", &invitation[..64], "another ID"]);
    failed_join(&guest, &invitation[1..], &[]).fails(2, &["64 hexadecimal digits"]);
    failed_join(&guest, &invitation, &["--chain", "dev"]).fails(2, &["remove that setting"]);

    guest.run(&["up", "--peer", &invitation]).fails(2, &["--join"]);

    drop(hosting);
    let impostor = with_network("dev", 0);
    let (_node, invitation) = up(&impostor, &[]);
    failed_join(&guest, &invitation, &[]).fails(1, &["differs from that built-in network"]);
    impostor.run(&["up", "--join", &invitation]).fails(1, &["is running", "stop"]);
}

#[test]
fn networks_with_one_name_keep_their_own_chains_and_coins() {
    let (host, guest) = (with_network("mine", 0), with_network("mine", 1));
    host.run(&["mine", "3"]).ok();
    guest.run(&["mine", "101"]).ok();
    let balance = guest.run(&["get-balance"]).ok();
    let (_hosting, invitation) = up(&host, &[]);
    let joined = up(&guest, &["--join", &invitation]);
    wait_for_height(&guest, 3);
    assert_ne!(guest.run(&["get-balance"]).ok(), balance);
    guest.run(&["chain", "use", "mine"]).fails(1, &["is running"]);
    drop(joined);

    let other = format!("mine_{}", &invitation[..16]);
    guest.run(&["chain", "use", "club"]).fails(2, &[&other]);
    guest.run(&["chain", "use", "mine"]).ok();
    assert_eq!(guest.run(&["get-balance"]).ok(), balance);
    guest.run(&["chain", "use", &other]).ok();
    assert_eq!(guest.json(&["status"])["height"], 3);
}

#[test]
fn both_nodes_name_the_other_network_and_its_invitation_also_after_a_restart() {
    let (one, other) = (with_network("one", 0), with_network("other", 0));
    let (listening, to_one) = up(&one, &[]);
    for _ in 0..2 {
        let (_dialing, to_other) =
            up(&other, &["--peer", listening.summary["p2p"].as_str().unwrap()]);
        for (datadir, name, invitation) in
            [(&one, "'other'", &to_other), (&other, "'one'", &to_one)]
        {
            let command = format!("{} up --join {invitation}", datadir.path().display());
            wait_until(&command, || {
                let cause = datadir.json(&["status"])["node"]["why_no_peers"].to_string();
                cause.contains(name) && cause.contains(&command)
            });
            assert!(datadir.run(&["doctor"]).stdout.contains(&command));
        }
    }
}

#[test]
fn invitation_has_the_external_address() {
    for address in ["203.0.113.5:9", "node.example:9"] {
        let datadir = DataDir::new();
        let (_node, invitation) = up(&datadir, &["--external-address", address]);
        assert_eq!(invitation, format!("{}@{address}", ChainSpec::dev().chain_id()));
    }
}

#[test]
fn only_local_clients_read_in_ready_which_peer_is_missing() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (datadir, peer) = (with_network("club", 0), silent.local_addr().unwrap().to_string());
    let _node = up(&datadir, &["--peer", &peer]);
    let explorer = datadir.json(&["status"])["node"]["explorer"].take();
    let ready = |header: &str| {
        let mut stream = std::net::TcpStream::connect(explorer.as_str().unwrap()).unwrap();
        let request =
            format!("GET /ready HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{header}\r\n");
        std::io::Write::write_all(&mut stream, request.as_bytes()).unwrap();
        std::io::read_to_string(stream).unwrap()
    };
    wait_until("the peer is named", || ready("").contains(&peer));
    assert!(ready("Via: proxy\r\n").ends_with("not ready: no peers are connected\n"));
}

/// Returns a host with coins and a paused miner, and the invitation to its network `club`.
fn paced_host() -> (DataDir, Node, String) {
    let host = with_network("club", 0);
    host.run(&["mine", "110"]).ok();
    let (node, invitation) = up(&host, &["--hash-rate", "0"]);
    (host, node, invitation)
}

/// `DataDir::new_address` expects the address version of `dev`.
fn new_address(datadir: &DataDir) -> String {
    let line = datadir.run(&["create-wallet"]).ok();
    line.strip_prefix("New address: ").unwrap().to_owned()
}

fn mining_status(datadir: &DataDir) -> Value {
    datadir.json(&["rpc", "getminingstatus"])
}

#[test]
fn guest_without_a_mining_flag_mines_no_block() {
    let (_host, _paced, invitation) = paced_host();
    let mut guest = with_network("old", 0);
    let address = new_address(&guest);
    fs::write(guest.file("quarry.toml"), "threads = 1\nno-mine = false").unwrap();
    guest.set("QUARRY_HASH_RATE", "1M");
    guest.set("QUARRY_MINING_ADDRESS", &address);
    let refusal = ["does not mine", "faucet"];

    let node = guest.up(&["--join", &invitation]);
    wait_for_height(&guest, 110);
    assert_eq!(node.summary["guest"], "off");
    assert_eq!(mining_status(&guest)["address"], Value::Null);
    let status = guest.run(&["status"]).ok();
    assert!(status.contains("off (a guest of a paced network does not mine"), "{status}");
    for words in [
        &["mine", "1"][..],
        &["rpc", "generatetoaddress", "1", &address],
        &["rpc", "generatetodescriptor", "1", &format!("addr({address})")],
        &["rpc", "generateblock", &address, "[]"],
    ] {
        guest.run(words).fails(1, &refusal);
    }
    guest.run(&["rpc", "sethashrate", "null"]).fails(1, &["does not mine"]);
    guest.run(&["stop"]).ok();
    drop(node);

    guest.run(&["mine", "1"]).fails(1, &refusal);
    assert_eq!(guest.json(&["status"])["height"], 110);
}

#[test]
fn guest_with_a_mining_flag_keeps_its_rate() {
    let (_host, _paced, invitation) = paced_host();
    let guest = with_network("old", 0);
    let address = new_address(&guest);
    // A block needs two hashes every 600 s.
    let assert_share = || {
        let rate = mining_status(&guest)["target_hashrate"].as_f64().unwrap();
        assert_eq!((rate * 600.0 * 20.0).round(), 2.0);
    };

    let node = guest.up(&["--join", &invitation, "--mining-address", &address]);
    wait_for_height(&guest, 110);
    assert_eq!(mining_status(&guest)["address"], address);
    assert_share();
    guest.run(&["rpc", "sethashrate", "1"]).fails(1, &["twentieth", "--hash-rate"]);
    guest.run(&["rpc", "sethashrate", "null"]).ok();
    assert_share();
    // The call takes over the miner's rate, and returns it when its client leaves.
    let waiting = guest.spawn(&["mine", "1"]);
    wait_until("the call mines", || mining_status(&guest)["target_hashrate"] == 0.0);
    assert_eq!(guest.json(&["status"])["height"], 110);
    drop(waiting);
    wait_until("the call has ended", || mining_status(&guest)["target_hashrate"] != 0.0);
    guest.run(&["rpc", "setnetworkactive", "false"]).ok();
    guest.run(&["snapshot", "save", "now"]).ok();
    guest.run(&["snapshot", "restore", "now"]).ok();
    assert_share();
    drop(node);

    for flags in
        [&["--hash-rate=50"][..], &["--hash-rate=0"], &["--no-mine=false", "--hash-rate=0.0001"]]
    {
        let _node = guest.up(flags);
        assert_eq!(guest.run(&["mine", "2"]).ok().lines().count(), 2, "{flags:?}");
    }
}

#[test]
fn guest_without_a_node_pays_without_mining() {
    let (host, _paced, invitation) = paced_host();
    let guest = with_network("old", 0);
    let (address, payee) = (new_address(&guest), new_address(&host));
    for _ in 0..4 {
        host.run(&["send", "--to", &address, "--amount", "5"]).ok();
    }
    host.run(&["mine", "6"]).ok();
    let node = guest.up(&["--join", &invitation]);
    wait_for_height(&guest, 116);
    guest.run(&["stop"]).ok();
    drop(node);

    let send = ["send", "--to", &payee, "--amount", "1"];
    guest.run(&[&send[..], &["--wait"]].concat()).fails(1, &["needs a running node"]);
    let first = guest.json(&send);
    let second = guest.json(&send);
    let merged = guest.json(&["wallet", "consolidate"]);
    for receipt in [&first, &second, &merged] {
        let warnings = receipt["warnings"].to_string();
        assert!(warnings.contains("does not mine"), "{receipt}");
    }
    assert_eq!(guest.json(&["status"])["height"], 116);

    let _node = guest.up(&[]);
    wait_until("the host has the transactions", || {
        let mempool = host.json(&["rpc", "getrawmempool"]);
        let txids = [&first["txid"], &second["txid"], &merged["txids"][0]];
        txids.iter().all(|txid| mempool.as_array().unwrap().contains(txid))
    });
}

#[test]
fn guest_passes_the_rule_on_and_an_unpaced_inviter_ends_it() {
    let (host, paced, invitation) = paced_host();
    let (guest, next) = (DataDir::new(), DataDir::new());
    let limit_after =
        |invitation: &str| up(&next, &["--join", invitation]).0.summary["guest"].clone();
    let (inviter, invitation) = up(&guest, &["--join", &invitation]);
    assert_eq!(limit_after(&invitation), "off");
    drop((paced, inviter));
    assert_eq!(limit_after(&invitation), "off");
    let (_unpaced, invitation) = up(&host, &[]);
    assert_eq!(limit_after(&invitation), Value::Null);
}

#[test]
fn key_in_the_data_directory_moves_with_it() {
    let (old, new) = (DataDir::new(), DataDir::new());
    let key = old.run(&["network-key", "new"]).ok();
    // Release 0.7.0 remembered the absolute path.
    fs::create_dir(old.file("dev")).unwrap();
    fs::write(old.file("dev/joined.toml"), format!("network-key-file = {key:?}")).unwrap();
    drop(up(&old, &[]));
    for name in ["dev", "network.key"] {
        fs::rename(old.file(name), new.file(name)).unwrap();
    }
    let (_node, invitation) = up(&new, &[]);
    failed_join(&old, &invitation, &[]).fails(1, &["key"]);
}
