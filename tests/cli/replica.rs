//! The `replica` command, on a directory in place of the Compose volume.

use std::{fs, thread};

use serde_json::Value;
use test_support::cli::{DataDir, FREE_PORTS, Node, Run, wait_until};

/// Runs `replica` as the container `app-node-N`, whose data directory is `link-N`.
fn replica_line(number: u32, rest: &str) -> String {
    format!(
        r#"mkdir -p "$QUARRY_DATADIR/volume" && exec "$quarry" --datadir "$QUARRY_DATADIR/link-{number}" \
        replica --volume "$QUARRY_DATADIR/volume" --host app-node-{number} {rest}"#
    )
}

/// Stops gracefully on drop. Outside a container, a kill would leave its node running.
struct Replica(Node);

impl Drop for Replica {
    fn drop(&mut self) {
        self.0.signal("-TERM");
        let status = self.0.wait();
        assert!(status == Some(0) || thread::panicking(), "{status:?}");
    }
}

fn start(host: &DataDir, number: u32, flags: &str) -> Replica {
    let up = format!("-- up --no-mdns {flags} {}", FREE_PORTS.join(" "));
    Replica(host.spawn_shell(&replica_line(number, &up)))
}

/// Runs a command as `docker exec` does.
fn exec(host: &DataDir, number: u32, words: &str) -> Run {
    host.shell(&format!(r#""$quarry" --datadir "$QUARRY_DATADIR/link-{number}" {words}"#))
}

/// Returns null while the node does not respond.
fn rpc(host: &DataDir, number: u32, method: &str) -> Value {
    let run = exec(host, number, &format!("rpc {method}"));
    serde_json::from_str(&run.stdout).unwrap_or_default()
}

fn wait_for_node(host: &DataDir, number: u32, name: &str) {
    wait_until(&format!("container {number} serves {name}"), || {
        rpc(host, number, "getnodeinfo")["name"] == name
    });
}

fn wait_for_hash_rate(host: &DataDir, number: u32, expected: f64) {
    wait_until(&format!("container {number} has {expected} H/s"), || {
        let rate = rpc(host, number, "getminingstatus")["target_hashrate"].as_f64();
        rate.is_some_and(|rate| (rate - expected).abs() < 1.0)
    });
}

fn check(host: &DataDir, variables: &str) -> Run {
    let line = replica_line(1, "--check -- up");
    host.shell(&format!("export {variables}; {line}"))
}

#[test]
fn another_container_serves_the_first_node_and_hands_it_back() {
    let mut host = DataDir::new();
    host.set("QUARRY_REPLICA_BLOCK_TIME", "20s");
    let first = start(&host, 1, "");
    wait_for_node(&host, 1, "node-1");
    let _second = start(&host, 2, "");
    wait_for_node(&host, 2, "node-2");
    // A block of the genesis difficulty takes 2,097,156 hashes.
    let total = 2_097_156.0 / 20.0;
    wait_for_hash_rate(&host, 1, total / 2.0);

    let created = host.shell(&replica_line(1000, "-- --json create-wallet"));
    let created: Value = serde_json::from_str(&created.ok()).unwrap();
    let address = created["address"].as_str().unwrap();
    let owns_address =
        |number| rpc(&host, number, &format!("getaddressinfo {address}"))["ismine"] == true;
    assert!(owns_address(1) && !owns_address(2));

    drop(first);
    wait_for_node(&host, 2, "node-1");
    assert!(owns_address(2));
    exec(&host, 2, "mine 1").ok();
    exec(&host, 2, &format!("faucet {address} 11")).fails(1, &["at most 10"]);
    wait_for_hash_rate(&host, 2, total);

    let _first = start(&host, 1, "");
    wait_for_node(&host, 2, "node-2");
    wait_for_node(&host, 1, "node-1");
    assert!(owns_address(1));
}

#[test]
fn container_returns_to_its_node_if_the_first_node_cannot_start() {
    let host = DataDir::new();
    let first = start(&host, 1, "");
    wait_for_node(&host, 1, "node-1");
    let up = format!("-- up --no-mdns {}", FREE_PORTS.join(" "));
    let line = replica_line(2, &format!(r#"{up} 2> "$QUARRY_DATADIR/errors""#));
    let _second = Replica(host.spawn_shell(&line));
    wait_for_node(&host, 2, "node-2");
    fs::write(host.file("volume/node-1/quarry.toml"), "thread = 1").unwrap();
    drop(first);
    wait_until("container 2 has tried node-1", || {
        let errors = fs::read_to_string(host.file("errors")).unwrap();
        errors.contains("returns to node-2")
    });
    wait_for_node(&host, 2, "node-2");
}

#[test]
fn check_rejects_settings_beside_a_running_node() {
    let host = DataDir::new();
    let _first = start(&host, 1, "");
    wait_for_node(&host, 1, "node-1");
    for variables in [
        "QUARRY_REPLICA_BLOCK_TIME= QUARRY_LAN_ADDRESS=",
        "QUARRY_REPLICA_BLOCK_TIME=10s QUARRY_LAN_ADDRESS=192.0.2.7",
        "QUARRY_CHAIN=regtest QUARRY_MINING_ADDRESS=1111111111111111111114oLvT2",
    ] {
        check(&host, variables).ok();
    }

    let own = fs::read_to_string(host.file("volume/own.toml")).unwrap();
    let edited = own.replace("target_spacing = 10", "target_spacing = 2");
    fs::write(host.file("edited.toml"), edited).unwrap();
    for (variables, cause) in [
        ("QUARRY_CHAIN=/missing.toml", "/missing.toml"),
        ("QUARRY_CHAIN=$QUARRY_DATADIR/edited.toml", "target_spacing"),
        ("QUARRY_CHAIN=dev QUARRY_LAN_ADDRESS=192.0.2.7", "own.toml"),
        ("QUARRY_REPLICA_BLOCK_TIME=2s", "only to a new network"),
        ("QUARRY_REPLICA_BLOCK_TIME=200ms", "whole seconds"),
        ("QUARRY_MINING_ADDRESS=typo", "--mining-address"),
        ("QUARRY_HASH_RATE=fast", "--hash-rate"),
    ] {
        check(&host, variables).fails(2, &[cause]);
    }
    check(&host, "QUARRY_LAN_ADDRESS=0.0.0.0").fails(1, &["0.0.0.0:7657"]);
    assert_eq!(rpc(&host, 1, "getnodeinfo")["name"], "node-1");
}

#[test]
fn check_reads_the_flags_of_the_command() {
    let mut host = DataDir::new();
    host.set("QUARRY_REPLICA_CHECK", "true");
    host.shell(&replica_line(1, "-- up --threads 1")).ok();
    host.shell(&replica_line(1, "-- up --thread 1")).fails(2, &["--thread"]);
    host.shell(&replica_line(1, "-- up --mining-address typo")).fails(2, &["--mining-address"]);
}

#[test]
fn check_leaves_a_new_volume_new() {
    let host = DataDir::new();
    fs::create_dir_all(host.file("volume/lost+found")).unwrap();
    check(&host, "QUARRY_CHAIN=/missing.toml").fails(2, &["/missing.toml"]);
    check(&host, "QUARRY_REPLICA_BLOCK_TIME=2s").ok();
    check(&host, "QUARRY_CHAIN=$QUARRY_DATADIR/volume/own.toml").ok();
    let mut names: Vec<_> = fs::read_dir(host.file("volume"))
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .collect();
    names.sort();
    assert_eq!(names, ["credentials.lock", "lost+found"]);
}

#[test]
fn volume_stays_on_the_chain_on_which_it_has_started() {
    let name = |host: &DataDir| {
        let shown = host.shell(&replica_line(1, "-- --json chain show")).ok();
        serde_json::from_str::<Value>(&shown).unwrap()["name"].clone()
    };
    let on_dev = DataDir::new();
    fs::create_dir_all(on_dev.file("volume/node-2/dev")).unwrap();
    assert_eq!(name(&on_dev), "dev");

    let host = DataDir::new();
    assert_eq!(name(&host), "compose");
    let own = fs::read(host.file("volume/own.toml")).unwrap();
    let replica = start(&host, 1, "--chain regtest");
    wait_until("the volume has stored the chain", || {
        !host.file("volume/network.toml").is_symlink()
    });
    drop(replica);
    assert_eq!(name(&host), "regtest");
    assert_eq!(fs::read(host.file("volume/own.toml")).unwrap(), own);
}
