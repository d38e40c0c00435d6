//! What a Kubernetes pod imposes on a node: `fsGroup`, Secrets, and a Service without addresses.

use std::fs;
use std::net::{TcpListener, TcpStream};

use serde_json::json;
use test_support::cli::{DataDir, FREE_PORTS, wait_until};
use test_support::harness::skipped;

use super::development::RECIPIENT;

/// The kubelet sets this variable in every container. The node never connects to its value.
const POD: &str = "KUBERNETES_SERVICE_HOST";

/// Changes the volume's modes as the kubelet does whenever a pod with `fsGroup` starts.
const FS_GROUP: &str = r#"cd "$QUARRY_DATADIR" && chmod -R ug+rwX . &&
    find . -type d -exec chmod g+s {} +"#;

fn pod() -> DataDir {
    let mut datadir = DataDir::new();
    datadir.set("QUARRY_CHAIN", "regtest");
    datadir.set(POD, "127.0.0.1");
    datadir
}

#[test]
fn mining_node_keeps_its_wallets_and_identity_under_fs_group() {
    let datadir = pod();
    let mining = ["--hash-rate", "0"];
    let state = || {
        let calls = ["getbestblockhash", "getbalances", "listunspent"];
        let mut state = calls.map(|call| datadir.json(&["rpc", "--wallet=", call])).to_vec();
        state.push(datadir.json(&["rpc", "listwallets"]));
        state.push(json!(fs::read(datadir.file("regtest/node.key")).unwrap()));
        state
    };
    let pay_and_mine = || {
        let pay = ["rpc", "--wallet=", "sendtoaddress", RECIPIENT, "1"];
        datadir.run(&pay).ok();
        datadir.run(&["rpc", "generatetoaddress", "1", RECIPIENT]).ok();
    };

    datadir.shell(FS_GROUP).ok();
    let mut node = datadir.up(&mining);
    datadir.run(&["mine", "102"]).ok();
    let named = ["createwallet", "wallet_name=shop", "load_on_startup=true"];
    datadir.run(&[&["rpc", "--named"], &named[..]].concat()).ok();
    pay_and_mine();
    datadir.run(&["snapshot", "save", "base"]).ok();
    let saved = state();

    // The kill leaves the cookie and `node.json` behind.
    for signal in ["-TERM", "-KILL"] {
        let before = state();
        node.signal(signal);
        node.wait();
        datadir.shell(FS_GROUP).ok();
        let report = datadir.run(&["doctor"]);
        assert!(!report.stdout.contains("other users"), "{report:?}");
        node = datadir.up(&mining);
        assert_eq!(state(), before);
        pay_and_mine();
    }
    datadir.run(&["snapshot", "restore", "base"]).ok();
    assert_eq!(state(), saved);
}

#[test]
fn only_the_fs_group_of_a_pod_may_access_a_wallet() {
    let mut datadir = pod();
    datadir.run(&["create-wallet"]).ok();
    let addresses = datadir.run(&["list-addresses"]).ok();
    let assert_refused = |datadir: &DataDir| {
        let refused = datadir.run(&["list-addresses"]);
        refused.fails(1, &["accessible to other users", "chmod 600"]);
    };
    datadir.shell(r#"cd "$QUARRY_DATADIR" && chmod g-s . && chmod 660 wallet.json"#).ok();
    assert_refused(&datadir);
    datadir.shell(FS_GROUP).ok();
    assert_eq!(datadir.run(&["list-addresses"]).ok(), addresses);

    // On a shared machine, the same modes mean a team's directory.
    datadir.set(POD, "");
    assert_refused(&datadir);
    let report = datadir.run(&["doctor"]);
    assert!(report.stdout.contains("by other users"), "{report:?}");

    datadir.set(POD, "127.0.0.1");
    datadir.shell(r#"chmod 664 "$QUARRY_DATADIR/wallet.json""#).ok();
    assert_refused(&datadir);
}

/// Mounts a key with mode `$1` as the kubelet mounts a Secret, remounts it with the option `$2`, and
/// starts and stops a node with the remaining arguments.
const WITH_SECRET: &str = r#"set -e
cd "$QUARRY_DATADIR"
mkdir -p secret
mount -t tmpfs secret secret
mkdir secret/..version
"$quarry" network-key new --out secret/..version/network.key > /dev/null
chmod "$1" secret/..version/network.key
ln -s ..version secret/..data
ln -s ..data/network.key secret/network.key
mount -o "remount,bind,$2" secret
shift 2
"$quarry" up --detach --network-key-file "$PWD/secret/network.key" "$@"
"$quarry" stop
"#;

#[test]
fn network_key_may_be_a_secret_only_on_a_read_only_mount_of_a_pod() {
    let mut datadir = pod();
    // In a user namespace, root could not reach a binary in another user's home directory.
    let ways = ["unshare --mount", "unshare --map-root-user --mount"];
    let Some(unshare) = ways.into_iter().find(|unshare| {
        let probe = format!(r#"{unshare} mount -t tmpfs secret "$QUARRY_DATADIR""#);
        datadir.shell(&probe).status == 0
    }) else {
        return skipped("a Secret's mount", "mount namespaces are not available");
    };
    datadir.set("script", WITH_SECRET);
    let up = |datadir: &DataDir, mode_and_option: &str| {
        let ports = FREE_PORTS.join(" ");
        datadir.shell(&format!(r#"{unshare} sh -c "$script" sh {mode_and_option} {ports}"#))
    };
    up(&datadir, "440 ro").ok();
    up(&datadir, "644 ro").ok();
    up(&datadir, "644 rw").fails(1, &["network.key is accessible to other users"]);
    datadir.set(POD, "");
    up(&datadir, "644 ro").fails(1, &["network.key is accessible to other users"]);
}

/// A Service has no DNS record until one of its pods is ready, so the first pod cannot wait for it.
/// Elsewhere, such a name is a mistake or an outage.
#[test]
fn only_a_pod_is_ready_while_its_service_name_does_not_resolve() {
    // A label has at most 63 characters, so the lookup fails without asking any server.
    let service = "x".repeat(64);
    let up = |datadir: &DataDir| {
        let node = datadir.up(&["--peer", &service]);
        wait_until("the lookup has failed", || {
            let cause = &datadir.json(&["rpc", "getnetworkinfo"])["why_no_peers"];
            cause.as_str().is_some_and(|cause| cause.contains(&service))
        });
        node
    };
    let mut datadir = pod();
    assert_eq!(up(&datadir).page("ready"), "ready\n");
    datadir.set(POD, "");
    assert!(up(&datadir).page("metrics").contains("\nquarry_ready 0\n"));
}

#[test]
fn servers_of_the_chart_listen_on_ipv6_in_an_ipv6_cluster() {
    if TcpListener::bind("[::1]:0").is_err() {
        return skipped("an IPv6 cluster", "this machine has no IPv6, not even ::1");
    }
    for (service_host, probed) in [("127.0.0.1", "127.0.0.1"), ("fd00::1", "[::1]")] {
        let mut datadir = pod();
        datadir.set(POD, service_host);
        let flags = "--listen 127.0.0.1:0 --rpc-listen 127.0.0.1:0 --explorer-listen 0.0.0.0:0";
        let node = datadir.up_at(&flags.split(' ').collect::<Vec<_>>());
        let url = node.summary["explorer"].as_str().unwrap();
        let (_, port) = url.trim_end_matches('/').rsplit_once(':').unwrap();
        TcpStream::connect(format!("{probed}:{port}")).expect(service_host);
    }
}
