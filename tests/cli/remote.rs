//! The commands with `--connect`, through a tunnel that can fail.

use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread;

use serde_json::{Value, json};
use test_support::cli::{DataDir, Node, Run, wait_until};

use crate::follow::{start, wait_for, with_shop};
use crate::payment_fate::easy_network;

const NOBODY: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

/// What a tunnel does with a response, after the node has got the request.
#[derive(Debug, Clone, Copy)]
enum Loss {
    /// It closes the connection.
    Close,
    /// It responds as a reverse proxy does whose server has failed.
    BadGateway,
    /// It keeps the connection open, and delivers nothing.
    Silence,
}

#[derive(Default)]
struct TunnelState {
    /// The node's RPC address. Without one, each new connection is closed.
    target: Option<String>,
    /// A method, and what happens to the response to its next call.
    next_loss: Option<(&'static str, Loss)>,
    /// Everything that has crossed, in both directions.
    traffic: String,
}

/// A TCP proxy on loopback.
struct Tunnel {
    address: String,
    state: Arc<Mutex<TunnelState>>,
}

impl Tunnel {
    fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let state = Arc::<Mutex<TunnelState>>::default();
        let shared = Arc::clone(&state);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let target = shared.lock().unwrap().target.clone();
                if let Some(Ok(node)) = target.map(TcpStream::connect) {
                    let state = Arc::clone(&shared);
                    thread::spawn(move || relay(&client, &node, &state));
                }
            }
        });
        Self { address, state }
    }

    fn lead_to(&self, node: Option<&Node>) {
        let rpc = node.map(|node| node.summary["rpc"].as_str().unwrap().to_owned());
        self.state.lock().unwrap().target = rpc;
    }

    fn lose_response(&self, method: &'static str, loss: Loss) {
        self.state.lock().unwrap().next_loss = Some((method, loss));
    }

    fn traffic(&self) -> String {
        self.state.lock().unwrap().traffic.clone()
    }
}

/// Copies in both directions until one side closes.
fn relay(mut client: &TcpStream, mut node: &TcpStream, state: &Mutex<TunnelState>) {
    let loss = OnceLock::new();
    let receive = |mut from: &TcpStream| {
        let mut bytes = vec![0; 64 << 10];
        let count = from.read(&mut bytes).ok().filter(|count| *count > 0)?;
        bytes.truncate(count);
        state.lock().unwrap().traffic += &String::from_utf8_lossy(&bytes);
        Some(bytes)
    };
    let (requests, responses) = (client, node);
    thread::scope(|scope| {
        scope.spawn(|| {
            while let Some(bytes) = receive(requests) {
                let text = String::from_utf8_lossy(&bytes);
                let is_called = |(method, _): &mut (&str, Loss)| text.contains(*method);
                if let Some((_, kind)) = state.lock().unwrap().next_loss.take_if(is_called) {
                    loss.set(kind).unwrap();
                }
                let _ = node.write_all(&bytes);
            }
            let _ = node.shutdown(Shutdown::Both);
        });
        while let Some(bytes) = receive(responses) {
            match loss.get() {
                None => drop(client.write_all(&bytes)),
                Some(Loss::Silence) => {}
                Some(Loss::Close) => break,
                Some(Loss::BadGateway) => {
                    let page = b"HTTP/1.1 502 Bad Gateway\r\nContent-Length: 6\r\n\r\n<html>";
                    let _ = client.write_all(page);
                    break;
                }
            }
        }
        let _ = client.shutdown(Shutdown::Both);
    });
}

/// The machine of a node with 100 coins on a custom network, and a tunnel to it.
struct Server {
    datadir: DataDir,
    credentials: Value,
    tunnel: Tunnel,
}

impl Server {
    fn new() -> Self {
        let datadir = easy_network();
        run(&datadir, "mine 2").ok();
        let credentials = datadir.json(&["rpc-auth", "alice"]);
        Self { datadir, credentials, tunnel: Tunnel::new() }
    }

    fn up(&self, more: &[&str]) -> Node {
        let auth = self.credentials["rpc-auth"].as_str().unwrap();
        let node = self.datadir.up(&[&["--no-mine", "--rpc-auth", auth], more].concat());
        self.tunnel.lead_to(Some(&node));
        node
    }

    /// Sets the variables with which `machine` uses this node.
    fn client(&self, mut machine: DataDir) -> DataDir {
        machine.set("QUARRY_CONNECT", &self.tunnel.address);
        machine.set("QUARRY_RPC_USER", "alice");
        machine.set("QUARRY_RPC_PASSWORD", self.credentials["password"].as_str().unwrap());
        machine.set("QUARRY_CHAIN", "");
        machine
    }

    fn mempool_size(&self) -> Value {
        json(&self.datadir, "rpc getmempoolinfo")["size"].take()
    }
}

fn run(datadir: &DataDir, line: &str) -> Run {
    datadir.run(&line.split(' ').collect::<Vec<_>>())
}

fn json(datadir: &DataDir, line: &str) -> Value {
    datadir.json(&line.split(' ').collect::<Vec<_>>())
}

fn stop(mut node: Node) {
    node.signal("-TERM");
    node.wait();
}

#[test]
fn commands_print_what_they_print_on_the_machine_of_the_node() {
    let server = Server::new();
    let home = &server.datadir;
    run(home, "--wallet unloaded create-wallet").ok();
    let _node = server.up(&["--faucet", "5"]);
    let away = server.client(DataDir::new());

    let address = json(&away, "create-wallet")["address"].as_str().unwrap().to_owned();
    let sent = run(&away, &format!("send --to {address} --amount 7"));
    let note = format!("note: using the node at {}, on network 'easy'\n", server.tunnel.address);
    assert!(sent.stderr.starts_with(&note) && sent.stdout.starts_with("Success!"), "{sent:?}");
    run(home, "mine 1").ok();
    for line in [
        "get-balance",
        &format!("get-balance --address {address}"),
        &format!("--wallet missing get-balance --address {NOBODY}"),
        "list-addresses",
        "wallet history",
        "--wallet unloaded list-addresses",
        "--wallet unloaded get-balance",
    ] {
        assert_eq!(json(&away, line), json(home, line), "{line}");
    }
    assert_eq!(json(&away, "rpc listwallets"), json!([""]));
    let named: Value = serde_json::from_str(&run(&away, "--json get-balance").stderr).unwrap();
    assert_eq!(named, json!({ "node": server.tunnel.address, "network": "easy" }));

    let [remote, local] = [&away, home].map(|machine| json(machine, "status"));
    assert_eq!([&remote["tip"], &remote["chain_id"]], [&local["tip"], &local["chain_id"]]);
    assert!(remote["datadir"].is_null() && remote["node"]["pid"].is_null(), "{remote}");
    let [remote, local] = [&away, home].map(|machine| run(machine, "status").ok());
    assert!(remote.contains("/connect") && !remote.contains("http://"), "{remote}");
    for part in [".cookie)\n", "/connect\n", "/api\n", "/faucet (up to ", "\nP2P "] {
        assert!(local.contains(part), "{part}: {local}");
    }

    run(&away, "--wallet missing get-balance")
        .fails(1, &["`quarry --wallet missing create-wallet`"]);
    let foreign = format!("send --from {NOBODY} --to {address} --amount 1");
    run(&away, &foreign).fails(1, &["nothing was sent", "not an address of this wallet"]);
    assert_eq!(fs::read_dir(away.path()).unwrap().count(), 0);
}

#[test]
fn encrypted_wallet_is_created_and_pays_without_its_phrase_crossing() {
    let server = Server::new();
    let home = &server.datadir;
    let _node = server.up(&[]);
    let mut away = server.client(DataDir::new());
    away.set("QUARRY_WALLET", "shop");
    away.set("QUARRY_PASSPHRASE", "sesame");

    run(&away, "create-wallet --show-phrase").fails(2, &["never leaves"]);
    let address = json(&away, "create-wallet --encrypt")["address"].take();
    run(&away, "create-wallet --encrypt").fails(1, &["already has this wallet"]);
    assert_ne!(json(&away, "create-wallet")["address"], address);
    run(home, &format!("mine 1 --address {}", address.as_str().unwrap())).ok();
    assert_eq!(json(home, "--wallet shop rpc getwalletinfo")["unlocked_until"], 0);
    run(&away, &format!("send --to {NOBODY} --amount 1")).ok();
    assert_eq!(json(home, "--wallet shop rpc getwalletinfo")["unlocked_until"], 0);

    let phrase = home.shell(r#"QUARRY_PASSPHRASE=sesame "$quarry" --wallet shop wallet phrase"#);
    let traffic = server.tunnel.traffic();
    assert!(traffic.contains("createwallet"));
    assert!(!traffic.contains(&phrase.ok()) && !traffic.contains("tprv"));
}

#[test]
fn no_command_uses_another_node_than_its_user_means() {
    let server = Server::new();
    let _node = server.up(&[]);
    let mut away = DataDir::new();
    let local_address = away.new_address();
    away = server.client(away);
    let before = away.snapshot();

    for line in ["up --detach", "mine 1", "stop", "wallet phrase", "restore-wallet", "network"] {
        run(&away, line).fails(2, &["needs a data directory", "QUARRY_CONNECT"]);
    }
    run(&away, "--datadir elsewhere wallet history").fails(2, &["--datadir", "QUARRY_CONNECT"]);
    run(&away, "--chain dev get-balance").fails(1, &["'easy'", "--chain"]);
    run(&away, "rpc-auth bob").ok();
    assert_eq!(away.snapshot(), before);

    // The dashboard's container has the credentials' variables, but runs local commands.
    away.set("QUARRY_CONNECT", "");
    assert_eq!(run(&away, "list-addresses").ok(), local_address);
    run(&away, "list-addresses --user alice").fails(2, &["--connect"]);
    let host = &server.tunnel.address;
    let suggestion = format!("`QUARRY_CONNECT={host} quarry --wallet new create-wallet`");
    run(&away, &format!("--wallet new list-addresses --connect {host}")).fails(1, &[&suggestion]);
}

#[test]
fn send_pays_once_and_reports_an_unknown_outcome_if_the_response_is_lost() {
    let server = Server::new();
    let _node = server.up(&[]);
    let away = server.client(DataDir::new());
    let send = format!("send --to {NOBODY} --amount 1");
    for (count, loss) in (1..).zip([Loss::Close, Loss::BadGateway, Loss::Silence]) {
        server.tunnel.lose_response("sendfrom", loss);
        run(&away, &send).fails(1, &["the outcome is unknown", "`quarry wallet history`"]);
        assert_eq!(server.tunnel.traffic().matches("sendfrom").count(), count, "{loss:?}");
        assert_eq!(server.mempool_size(), count, "{loss:?}");
    }

    let with_id = format!("{send} --id order");
    server.tunnel.lose_response("sendfrom", Loss::Close);
    run(&away, &with_id).fails(1, &["the outcome is unknown"]);
    assert!(run(&away, &with_id).stderr.contains("nothing more is paid"));
    server.tunnel.lose_response("getwalletbalance", Loss::Close);
    run(&away, &send).fails(1, &["nothing was sent"]);
    assert_eq!(server.mempool_size(), 4);
}

#[test]
fn signal_ends_a_send_on_a_silent_connection_and_reports_an_unknown_outcome() {
    let server = Server::new();
    let _node = server.up(&[]);
    let away = server.client(DataDir::new().with_shipped_limits());
    server.tunnel.lose_response("sendfrom", Loss::Silence);
    let mut send = start(&away, &format!("quarry send --to {NOBODY} --amount 1"));
    wait_until("the mempool has the payment", || server.mempool_size() == 1);
    send.signal("-TERM");
    assert_eq!(send.wait(), None);
    let error = fs::read_to_string(away.file("err")).unwrap();
    assert!(error.contains("the outcome is unknown") && error.contains("(interrupted)"), "{error}");
}

#[test]
fn follower_fails_at_the_port_of_the_explorer() {
    let server = Server::new();
    let node = server.up(&[]);
    let away = server.client(DataDir::new());
    let explorer = node.summary["explorer"].as_str().unwrap();
    let host = explorer.trim_start_matches("http://").trim_end_matches('/');
    run(&away, &format!("wallet history --follow --connect {host}")).fails(1, &["RPC port"]);
}

#[test]
fn rpc_outlasts_the_silence_timeout_only_while_the_node_works_on_the_call() {
    let server = Server::new();
    let _node = server.up(&[]);
    let away = server.client(DataDir::new());
    thread::scope(|scope| {
        // The timeout of tests is 5 s.
        scope.spawn(|| assert_eq!(json(&away, "rpc waitfornewblock 7000")["height"], 2));
        server.tunnel.lose_response("getblockcount", Loss::Silence);
        run(&away, "rpc getblockcount").fails(1, &["timed out"]);
    });
}

#[test]
fn shop_of_the_manual_outlasts_outages_until_another_node_responds() {
    let server = Server::new();
    let home = &server.datadir;
    let mut away = server.client(with_shop());
    away.set("QUARRY_WALLET", "shop");
    let order = || json(home, "--wallet shop create-wallet")["address"].take();
    let orders = [order(), order(), order()];
    let ship = |number: usize| {
        let address = orders[number].as_str().unwrap();
        run(home, &format!("send --to {address} --amount 2")).ok();
        run(home, "mine 3").ok();
        wait_for(&away, "out", &format!("ship {address}"));
    };

    let mut shop = start(&away, "python3 -u shop.py");
    wait_for(&away, "err", "waiting for the node");
    let node = server.up(&[]);
    ship(0);
    server.tunnel.lose_response("listpaymentchanges", Loss::Close);
    ship(1);
    server.tunnel.lead_to(None);
    stop(node);
    let node = server.up(&[]);
    ship(2);

    server.tunnel.lead_to(None);
    stop(node);
    let _other = server.up(&["--ephemeral"]);
    assert_eq!(shop.wait(), Some(1));
    wait_for(&away, "err", "has replaced the node");
    assert_eq!(fs::read_to_string(away.file("out")).unwrap().lines().count(), 3);
}

#[test]
fn send_waits_for_its_confirmation_across_a_restart() {
    let server = Server::new();
    let node = server.up(&[]);
    let away = server.client(DataDir::new());
    let mut send = start(&away, &format!("quarry send --to {NOBODY} --amount 1 --wait"));
    wait_for(&away, "err", "Waiting for 1 confirmation");
    server.tunnel.lead_to(None);
    stop(node);
    wait_for(&away, "err", "waiting for the node");

    let _node = server.up(&[]);
    wait_until("the mempool has the payment", || server.mempool_size() == 1);
    run(&server.datadir, "mine 1").ok();
    assert_eq!(send.wait(), Some(0));
    assert_eq!(server.tunnel.traffic().matches("sendfrom").count(), 1);
}
