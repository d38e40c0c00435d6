//! `up --join`, and what nodes of different networks say about each other.

use std::fs;

use quarry_core::consensus::ChainSpec;
use test_support::cli::{DataDir, FREE_PORTS, Node, Run, wait_until};

/// A data directory whose default network has trivial proof of work. `variant` changes its ID.
fn with_network(name: &str, variant: u32) -> DataDir {
    let datadir = DataDir::new();
    let spec = ChainSpec {
        name: name.into(),
        halving_interval: 200 + variant,
        ..ChainSpec::regtest()
    };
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
    let run = datadir.run(
        &[
            &["up", "--no-mdns", "--join", invitation],
            &FREE_PORTS[..],
            flags,
        ]
        .concat(),
    );
    assert_eq!(datadir.snapshot(), before);
    run
}

fn wait_for_height(datadir: &DataDir, height: u32) {
    wait_until("the node has synced", || {
        datadir.json(&["status"])["height"] == height
    });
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
    guest
        .run(&["status", "--chain", "old"])
        .fails(2, &["old/db"]);

    let old = guest.file("old/network.toml");
    assert_eq!(
        guest.json(&["status", "--chain", old.to_str().unwrap()])["height"],
        5
    );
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

    guest
        .run(&["up", "--peer", &invitation])
        .fails(2, &["--join"]);

    drop(hosting);
    let impostor = with_network("dev", 0);
    let (_node, invitation) = up(&impostor, &[]);
    failed_join(&guest, &invitation, &[]).fails(1, &["differs from that built-in network"]);
    impostor
        .run(&["up", "--join", &invitation])
        .fails(1, &["is running", "stop"]);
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
    guest
        .run(&["chain", "use", "mine"])
        .fails(1, &["is running"]);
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
        let (_dialing, to_other) = up(
            &other,
            &["--peer", listening.summary["p2p"].as_str().unwrap()],
        );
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
        assert_eq!(
            invitation,
            format!("{}@{address}", ChainSpec::dev().chain_id())
        );
    }
}

#[test]
fn only_local_clients_read_in_ready_which_peer_is_missing() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (datadir, peer) = (
        with_network("club", 0),
        silent.local_addr().unwrap().to_string(),
    );
    let _node = up(&datadir, &["--peer", &peer]);
    let explorer = datadir.json(&["status"])["node"]["explorer"].take();
    let ready = |header: &str| {
        let mut stream = std::net::TcpStream::connect(explorer.as_str().unwrap()).unwrap();
        let request = format!("GET /ready HTTP/1.0\r\nHost: localhost\r\n{header}\r\n");
        std::io::Write::write_all(&mut stream, request.as_bytes()).unwrap();
        std::io::read_to_string(stream).unwrap()
    };
    wait_until("the peer is named", || ready("").contains(&peer));
    assert!(ready("Via: proxy\r\n").ends_with("not ready: no peers are connected\n"));
}

#[test]
fn guest_of_a_paced_network_mines_only_if_its_user_asks() {
    let mines = |datadir: &DataDir, flags: &[&str]| {
        let _node = datadir.up(flags);
        !datadir.json(&["rpc", "getminingstatus"])["address"].is_null()
    };
    let (host, guest, next) = (DataDir::new(), DataDir::new(), DataDir::new());
    let (paced, invitation) = up(&host, &["--hash-rate", "0"]);
    let address = guest.new_address();
    assert!(!mines(&guest, &["--join", &invitation]));
    assert!(!mines(&guest, &["--join", &invitation]));
    assert!(!mines(&guest, &["--mining-address", &address]));
    for flag in ["--hash-rate=1", "--threads=1", "--no-mine=false"] {
        assert!(mines(&guest, &[flag]), "{flag}");
    }
    assert!(!mines(&guest, &[]));

    // A guest passes the rule on, and a node without a pace ends it.
    let (inviter, invitation) = up(&guest, &[]);
    assert!(!mines(&next, &["--join", &invitation]));
    drop((paced, inviter));
    let (_unpaced, invitation) = up(&host, &[]);
    assert!(mines(&next, &["--join", &invitation]));
}

#[test]
fn key_in_the_data_directory_moves_with_it() {
    let (old, new) = (DataDir::new(), DataDir::new());
    let key = old.run(&["network-key", "new"]).ok();
    // Release 0.7.0 remembered the absolute path.
    fs::create_dir(old.file("dev")).unwrap();
    fs::write(
        old.file("dev/joined.toml"),
        format!("network-key-file = {key:?}"),
    )
    .unwrap();
    drop(up(&old, &[]));
    for name in ["dev", "network.key"] {
        fs::rename(old.file(name), new.file(name)).unwrap();
    }
    let (_node, invitation) = up(&new, &[]);
    failed_join(&old, &invitation, &[]).fails(1, &["key"]);
}
