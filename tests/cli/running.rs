//! A running node and its data directory: startup, shutdown, ports and settings.

use std::net::TcpListener;
use std::thread::sleep;
use std::time::Duration;

use test_support::cli::{DataDir, wait_until};

#[test]
fn first_start_creates_a_wallet_and_mines_to_it() {
    let datadir = DataDir::new().with_shipped_limits();
    let mut node = datadir.up(&["--threads", "1"]);
    let address = datadir.run(&["list-addresses"]).ok();
    assert_eq!(node.summary["mining_address"], address.as_str());
    assert_eq!(node.summary["network"], "dev");
    wait_until("the wallet has a block reward", || {
        datadir.json(&["rpc", "getbalance"]).as_f64() >= Some(50.0)
    });
    assert_ne!(datadir.run(&["rpc", "getblockcount"]).ok(), "0");
    assert_eq!(datadir.run(&["rpc", "stop"]).status, 0);
    assert_eq!(node.wait(), Some(0));
}

#[test]
fn signals_cause_a_graceful_shutdown() {
    let datadir = DataDir::new();
    for signal in ["-TERM", "-INT"] {
        let mut node = datadir.up(&["--no-mine"]);
        let network = datadir.file("dev");
        assert!(network.join("node.json").exists() && network.join(".cookie").exists());
        node.signal(signal);
        assert_eq!(node.wait(), Some(0), "{signal}");
        assert!(!network.join("node.json").exists() && !network.join(".cookie").exists());
    }
    assert!(!datadir.file("wallet.json").exists(), "without mining no wallet is needed");
}

/// A failure to write `fees.dat` must not fail `savemempool` or be logged as a lost mempool.
#[test]
fn unwritable_fee_file_is_not_reported_as_a_mempool_failure() {
    let datadir = DataDir::new();
    let mut node = datadir.up(&["--no-mine"]);
    let fees = datadir.file("dev/fees.dat");
    std::fs::create_dir(&fees).expect("fees.dat does not exist yet");
    datadir.run(&["rpc", "savemempool"]).ok();
    node.signal("-TERM");
    assert_eq!(node.wait(), Some(0));
    let log = std::fs::read_to_string(datadir.file("test.log")).expect("read the log");
    assert!(
        log.contains("cannot save fee estimates")
            && log.contains(&fees.display().to_string())
            && !log.contains("cannot save the mempool"),
        "{log}"
    );
}

/// A process supervisor may send SIGTERM during startup. The shutdown must be graceful, unless the
/// program has not written anything yet.
#[test]
fn signal_during_startup_causes_a_graceful_shutdown() {
    for delay in [0, 2, 5, 10, 20, 40, 80, 160, 320, 640] {
        let datadir = DataDir::new();
        let mut node = datadir.start(&["--threads", "1"]);
        sleep(Duration::from_millis(delay));
        node.signal("-TERM");
        let status = node.wait();
        let untouched = !datadir.file("wallet.json").exists() && !datadir.file("dev").exists();
        assert!(status == Some(0) || status.is_none() && untouched, "{delay} ms: {status:?}");
        assert!(!datadir.file("dev/node.json").exists() && !datadir.file("dev/.cookie").exists());
        if datadir.file("dev/db").exists() {
            datadir.run(&["verify-chain"]).ok();
        }
    }
}

#[test]
fn two_nodes_on_one_machine_take_different_ports() {
    // Use an offset that no other test uses; a node on this machine may hold the default ports.
    let offset = ["--port-offset", "21000", "--no-mine", "--listen", "127.0.0.1"];
    let (one, other) = (DataDir::new(), DataDir::new());
    let first = one.up_at(&offset);
    let second = other.up_at(&offset);
    let ports = |node: &test_support::cli::Node| {
        ["p2p", "rpc", "explorer"]
            .map(|service| node.summary[service].as_str().expect("valid address").to_owned())
    };
    for (a, b) in ports(&first).iter().zip(ports(&second)) {
        assert_ne!(*a, b);
    }
    let reported = second.summary["stepped_over"].to_string();
    for port in ["28667", "28668", "28669"] {
        assert!(reported.contains(port), "{reported}");
    }
}

#[test]
fn an_explicit_busy_port_is_an_error() {
    let datadir = DataDir::new();
    let taken = TcpListener::bind("127.0.0.1:0").expect("bind a port");
    let address = taken.local_addr().expect("the socket is bound").to_string();
    for flag in ["--listen", "--rpc-listen", "--explorer-listen"] {
        let mut words = vec!["up", "--no-mine", "--no-mdns"];
        for other in ["--listen", "--rpc-listen", "--explorer-listen"] {
            words.extend([other, if other == flag { &address } else { "127.0.0.1:0" }]);
        }
        datadir.run(&words).fails(1, &[&address, flag]);
        assert!(!datadir.file("dev/node.json").exists());
    }
}

#[test]
fn datadir_in_use_is_reported_with_the_process_id() {
    let datadir = DataDir::new();
    let node = datadir.up(&["--no-mine"]);
    let pid = node.pid().to_string();
    datadir.run(&["up", "--no-mine", "--no-mdns"]).fails(1, &["in use", &pid]);
    datadir.run(&["verify-chain"]).fails(1, &[&pid, " stop`"]);
}

/// `rpc stop` returns only after the node has released its data directory.
#[test]
fn a_stopped_node_starts_again_at_once() {
    let datadir = DataDir::new();
    // Keep the handles: dropping one waits for the process, and only `rpc stop` should wait here.
    let mut nodes = Vec::new();
    for _ in 0..3 {
        nodes.push(datadir.up(&["--no-mine"]));
        datadir.run(&["rpc", "stop"]).ok();
        assert!(!datadir.file("dev/node.json").exists());
    }
}

#[test]
fn health_status_and_peers() {
    let datadir = DataDir::new();
    datadir.run(&["health"]).fails(1, &["no node is running"]);
    datadir.run(&["peers"]).fails(1, &["start one with", " up`"]);
    let node = datadir.up(&["--no-mine"]);
    assert_eq!(datadir.run(&["health"]).ok(), "healthy");
    assert_eq!(datadir.run(&["peers"]).ok(), "no peers");
    assert_eq!(datadir.json(&["status"])["node"]["pid"], node.pid());
    // The endpoint behind `quarry health` is also available over plain HTTP.
    assert_eq!(node.page("healthy"), "healthy\n");
    // Dropping the handle kills the node without a graceful shutdown.
    drop(node);
    datadir.run(&["peers"]).fails(1, &["cannot connect to", "start one with", " up`"]);
}

/// The image's health check runs without the container's arguments, such as `--chain`.
#[test]
fn health_finds_the_node_of_any_network() {
    let datadir = DataDir::new();
    let _node = datadir.up(&["--chain", "regtest", "--no-mine"]);
    assert_eq!(datadir.run(&["health"]).ok(), "healthy");
    let other = datadir.run(&["--chain", "dev", "health"]);
    other.fails(1, &["no node is running"]);
}

/// Without `--chain`, commands must point to the running node, and `mine` must not create a `dev`
/// chain next to it.
#[test]
fn omitted_chain_flag_points_to_the_running_node() {
    let datadir = DataDir::new();
    datadir.new_address();
    let _node = datadir.up(&["--chain", "regtest", "--no-mine"]);
    for words in [&["status"][..], &["mine", "1"], &["rpc", "getblockcount"]] {
        let run = datadir.run(words);
        run.fails(1, &["'regtest' is running here", "with --chain regtest"]);
    }
    assert!(!datadir.file("dev").exists());
    let advises_up = |words: &[&str]| {
        let report = datadir.json(words);
        let mut findings = report["findings"].as_array().unwrap().iter();
        findings.any(|it| it["mend"].as_str().is_some_and(|fix| fix.ends_with(" up")))
    };
    assert!(!advises_up(&["doctor"]));
    assert!(advises_up(&["--chain", "dev", "doctor"]));
    // An explicit --chain does create the other chain.
    datadir.run(&["--chain", "dev", "mine", "1"]).ok();
}

/// Without `--chain` and without a node, the error must point to the existing chain.
#[test]
fn omitted_chain_flag_points_to_the_existing_chain() {
    let datadir = DataDir::new();
    datadir.run(&["--chain", "regtest", "mine", "1"]).ok();
    let run = datadir.run(&["status"]);
    run.fails(1, &["to use the existing 'regtest' chain add --chain regtest"]);
}

#[test]
fn a_peer_is_added_once_and_removed_once_even_if_it_was_never_reached() {
    let datadir = DataDir::new();
    let _node = datadir.up(&["--no-mine"]);
    // Nothing listens on this port.
    let addnode = |command| datadir.run(&["rpc", "addnode", "127.0.0.1:9", command]);
    addnode("remove").fails(1, &["-24"]);
    addnode("add").ok();
    addnode("add").fails(1, &["-23", "already added"]);
    addnode("remove").ok();
    addnode("remove").fails(1, &["-24"]);
}

#[test]
fn peers_command_manages_manual_peers_and_bans() {
    let datadir = DataDir::new();
    let _node = datadir.up(&["--no-mine"]);
    let peers = |words: &[&str]| datadir.run(&[&["peers"], words].concat());
    assert_eq!(peers(&["list-added"]).ok(), "no manual peers");
    peers(&["add", "127.0.0.1:9"]).ok();
    assert!(peers(&["list-added"]).ok().contains("not connected"));
    peers(&["remove", "127.0.0.1:9"]).ok();
    peers(&["try", "127.0.0.1:9"]).ok();
    peers(&["ban", "10.1.2.3/8", "--hours", "2"]).ok();
    let bans = datadir.json(&["peers", "list-banned"]);
    assert_eq!(bans[0]["address"], "10.0.0.0/8");
    assert_eq!(bans[0]["ban_duration"], 7_200);
    peers(&["ban", "10.0.0.0/8"]).fails(1, &["-23", "already banned"]);
    peers(&["ban", "nobody"]).fails(1, &["-30", "Invalid IP/Subnet"]);
    peers(&["ban", "7"]).fails(1, &["no connected peer has the number 7"]);
    peers(&["unban", "7"]).fails(1, &["cannot unban by peer number", "peers list-banned`"]);
    peers(&["unban", "10.0.0.0/8"]).ok();
    peers(&["unban", "10.0.0.0/8"]).fails(1, &["-30"]);
    peers(&["disconnect", "10.0.0.1:1"]).fails(1, &["-29"]);
    let totals = datadir.json(&["rpc", "getnettotals"]);
    assert_eq!(totals["totalbytesrecv"], 0);
}

#[test]
fn flag_beats_environment_beats_file_beats_default() {
    let mut datadir = DataDir::new();
    let chain = |datadir: &DataDir, words: &[&str]| {
        datadir.json(&[words, &["chain", "show"]].concat())["name"].to_string()
    };
    assert_eq!(chain(&datadir, &[]), "\"dev\"");
    let (own, ..) = DataDir::with_network();
    let spec = own.file("network.toml");
    std::fs::write(
        datadir.file("quarry.toml"),
        format!("chain = '{}'\nno-mine = true\n", spec.display()),
    )
    .expect("write the file");
    assert_eq!(chain(&datadir, &[]), "\"mine\"");
    datadir.set("QUARRY_CHAIN", "regtest");
    assert_eq!(chain(&datadir, &[]), "\"regtest\"");
    assert_eq!(chain(&datadir, &["--chain", "dev"]), "\"dev\"");
    datadir.set("QUARRY_CHAIN", "");
    assert_eq!(chain(&datadir, &[]), "\"mine\"", "an empty variable counts as unset");
    for other in [
        "QUARRY_WALLET",
        "QUARRY_LOG_FORMAT",
        "QUARRY_THREADS",
        "QUARRY_NO_MINE",
        "QUARRY_PORT_OFFSET",
    ] {
        datadir.set(other, "");
    }
    let node = datadir.up(&[]);
    assert_eq!(node.summary["mining_address"], serde_json::Value::Null);
}

#[test]
fn logs_can_be_json() {
    let datadir = DataDir::new();
    let mut node = datadir.up(&["--no-mine", "--log-format", "json"]);
    node.signal("-TERM");
    node.wait();
    let log = std::fs::read_to_string(datadir.file("test.log")).expect("read the log");
    assert!(log.lines().count() >= 2, "{log}");
    for line in log.lines() {
        let event: serde_json::Value =
            serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
        assert!(event["level"].is_string() && event["timestamp"].is_string(), "{line}");
    }
}

/// Otherwise the user would learn of the problem only when a later wallet call fails.
#[test]
fn unusable_wallets_are_logged_at_startup() {
    use std::os::unix::fs::PermissionsExt;

    let datadir = DataDir::new();
    datadir.new_address();
    let wallet = datadir.file("wallet.json");
    let list = datadir.file("startup-wallets.json");
    std::fs::set_permissions(&wallet, PermissionsExt::from_mode(0o644))
        .expect("the test owns the file");
    std::fs::write(&list, "{").expect("write the file");
    let _node = datadir.up(&["--no-mine"]);
    let log = std::fs::read_to_string(datadir.file("test.log")).expect("read the log");
    let close = format!("chmod 600 {}", wallet.display());
    assert!(log.contains(&close), "{log}");
    assert!(log.contains(&list.display().to_string()), "{log}");
    std::fs::remove_file(&wallet).expect("the test owns the file");
    let asked = datadir.run(&["rpc", "getnewaddress"]);
    assert!(asked.stderr.contains("the same --datadir"), "{asked:?}");
}

/// As with `bitcoin-cli -stdin`, this keeps secrets out of the process list.
///
/// Covers scenario R13.
#[test]
fn rpc_parameters_can_come_from_stdin() {
    let datadir = DataDir::new();
    let node = datadir.up(&["--no-mine"]);
    let words = ["rpc", "--stdin", "getblockhash"];
    let hash = datadir.run_with_input(&words, "0\n");
    assert_eq!(hash.status, 0, "{}", hash.stderr);
    assert_eq!(hash.stdout, datadir.run(&["rpc", "getblockhash", "0"]).stdout);
    let two = datadir.run_with_input(&["rpc", "--stdin", "getblockhash", "0"], "1\n");
    assert_ne!(two.status, 0, "one parameter too many");
    drop(node);
}

/// A second data directory stands in for a remote machine. The password never appears on a command
/// line.
#[test]
fn remote_rpc_authenticates_with_user_and_password() {
    let home = DataDir::new();
    let made = home.json(&["rpc-auth", "alice"]);
    let text = |name: &str| made[name].as_str().expect("a string").to_owned();
    let node = home.up(&["--no-mine", "--rpc-auth", &text("rpc-auth")]);
    let address = node.summary["rpc"].as_str().expect("the endpoint is available").to_owned();
    let mut away = DataDir::new();
    let ask = ["rpc", "--connect", &address, "--user", "alice", "getblockcount"];
    away.run(&ask).fails(1, &["--password-file", "QUARRY_RPC_PASSWORD"]);
    std::fs::write(away.file("password"), text("password") + "\n")
        .expect("the directory is writable");
    let file = away.file("password").display().to_string();
    let by_file = [&ask[..], &["--password-file", &file]].concat();
    assert_eq!(away.run(&by_file).ok(), "0");
    away.set("QUARRY_RPC_PASSWORD", text("password"));
    assert_eq!(away.run(&ask).ok(), "0");
    away.set("QUARRY_RPC_PASSWORD", "guessed");
    away.run(&ask).fails(1, &[&address, "rpc-auth"]);
    let nowhere = ["rpc", "--connect", "127.0.0.1", "--user", "alice", "stop"];
    away.run(&nowhere).fails(2, &["--connect", "HOST:PORT"]);
    away.run(&["rpc", "--connect", &address, "uptime"]).fails(2, &["--user"]);
    drop(node);
    away.run(&ask).fails(1, &["cannot connect to"]);
}
