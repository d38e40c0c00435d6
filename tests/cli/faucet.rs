//! `--faucet`, through the `faucet` command of another user and through the form.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::{fs, thread};

use serde_json::json;
use test_support::cli::{DataDir, Node, wait_until};

use super::development::RECIPIENT;

fn address() -> String {
    DataDir::new().new_address()
}

fn explorer(node: &Node) -> &str {
    node.summary["explorer"].as_str().unwrap()
}

#[test]
fn faucet_is_off_by_default_and_says_when_it_is_empty() {
    let (datadir, to) = (DataDir::new(), address());
    let request = || datadir.run(&["faucet", &to]);
    request().fails(1, &["--url", "--chain regtest"]);
    let node = datadir.up(&["--no-mine"]);
    request().fails(1, &["404", "has no faucet"]);
    assert!(!node.page("").contains("Faucet"));
    drop(node);

    let node = datadir.up(&["--no-mine", "--faucet", "100"]);
    request().fails(1, &["503", "faucet is empty"]);
    wait_for_metric(&node, "quarry_faucet_empty 1");
    datadir.run(&["mine", "2"]).ok();
    assert!(request().ok().starts_with("Paid 1 to"));
    let all = datadir.run(&["faucet", &to, "100"]);
    all.fails(1, &["faucet is empty", "cannot pay 100"]);

    // Each reward can start a chain of 25 payments.
    let mut results = (0..60).map(|_| datadir.run(&["faucet", &to, "0.01"]));
    let rejected = results.find(|run| run.status != 0).unwrap();
    rejected.fails(1, &["after the next block"]);
    datadir.run(&["mine", "1"]).ok();
    wait_for_metric(&node, "quarry_faucet_empty 0");
}

fn wait_for_metric(node: &Node, line: &str) {
    wait_until(line, || node.page("metrics").contains(line));
}

#[test]
fn faucet_limits_each_request_and_each_client_also_in_parallel() {
    let (datadir, guest, to) = (DataDir::new(), DataDir::new(), address());
    datadir.run(&["mine", "10"]).ok();
    let node = datadir.up(&["--no-mine", "--faucet", "2"]);
    let request = |to, amount| guest.run(&["faucet", "--url", explorer(&node), to, amount]);
    // Failures do not count.
    request(&to, "2.00000001").fails(1, &["400", "at most 2 per request"]);
    request(RECIPIENT, "1").fails(1, &["400"]);
    let paid: usize = thread::scope(|scope| {
        let sixteen = || (0..16).filter(|_| request(&to, "2").status == 0).count();
        let clients = [(); 4].map(|()| scope.spawn(sixteen));
        clients.map(|client| client.join().unwrap()).iter().sum()
    });
    assert_eq!(paid, 60);
    request(&to, "1").fails(1, &["429", "try again in"]);
    datadir.run(&["mine", "1"]).ok();
    assert_eq!(datadir.balance(&to), "120");
    assert_eq!(guest.snapshot(), []);
}

/// Makes `guest` remember an inviter whose explorer is at `port`, as `up --join` does. No node
/// dials that inviter, whose P2P port the test does not have.
fn remember_inviter(guest: &DataDir, port: u16) {
    fs::create_dir_all(guest.file("dev")).unwrap();
    let peer = format!("peer = ['127.0.0.1:{}']", port - 2);
    fs::write(guest.file("dev/joined.toml"), peer).unwrap();
}

fn explorer_port(node: &Node) -> u16 {
    let (_, port) = explorer(node).trim_end_matches('/').rsplit_once(':').unwrap();
    port.parse().unwrap()
}

#[test]
fn guest_uses_the_faucet_of_its_inviter_unless_it_has_one() {
    let (host, to) = (DataDir::new(), address());
    host.run(&["mine", "2"]).ok();
    let inviter = host.up(&["--no-mine", "--faucet", "2"]);
    let [stopped, running, with_faucet] = [(); 3].map(|()| DataDir::new());
    let _nodes = [running.up(&["--no-mine"]), with_faucet.up(&["--no-mine", "--faucet", "2"])];
    for guest in [&stopped, &running, &with_faucet] {
        remember_inviter(guest, explorer_port(&inviter));
    }
    stopped.run(&["faucet", &to]).ok();
    running.run(&["faucet", &to]).ok();
    with_faucet.run(&["faucet", &to]).fails(1, &["faucet is empty"]);
    assert_eq!(host.json(&["rpc", "getmempoolinfo"])["size"], 2);
}

#[test]
fn guest_does_not_use_the_faucet_of_another_network() {
    let (host, guest) = (DataDir::new(), DataDir::new());
    host.run(&["init-blockchain", "--address", &address()]).ok();
    let other_node = host.up(&["--no-mine", "--faucet", "2"]);
    remember_inviter(&guest, explorer_port(&other_node));
    guest.run(&["faucet", &address()]).fails(1, &["no explorer of this network", "--url"]);
}

#[test]
fn guest_follows_no_redirect_to_a_faucet() {
    let (host, guest) = (DataDir::new(), DataDir::new());
    let node = host.up(&["--no-mine", "--faucet", "2"]);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    remember_inviter(&guest, listener.local_addr().unwrap().port());
    let location = format!("{}api/block-height/0", explorer(&node));
    thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
        write!(stream, "HTTP/1.1 302 Found\r\nLocation: {location}\r\nContent-Length: 0\r\n\r\n")
    });
    guest.run(&["faucet", &address()]).fails(1, &["(302)", "--url"]);
}

#[test]
fn form_leads_to_its_payment_and_only_the_explorer_may_submit_it() {
    let (datadir, to) = (DataDir::new(), address());
    datadir.run(&["mine", "2"]).ok();
    let node = datadir.up(&["--no-mine", "--faucet", "2"]);
    let own = explorer(&node).trim_end_matches('/');
    let submit = |origin: &str, address: &str| {
        let request = ureq::post(format!("{own}/faucet")).header("Origin", origin);
        let request = request.config().proxy(None).http_status_as_error(false);
        let form = [("address", address), ("amount", "1.5")];
        let mut response = request.build().send_form(form).unwrap();
        let page = response.body_mut().read_to_string().unwrap();
        (response.status().as_u16(), page)
    };
    assert_eq!(submit("http://other.example", &to).0, 403);
    let (status, page) = submit(own, "\"><b>");
    assert!(status == 400 && page.contains(r#"value="&quot;&gt;&lt;b&gt;""#));
    let (status, page) = submit(own, &format!(" {to} "));
    let pending = datadir.json(&["rpc", "getrawmempool"]);
    assert_eq!((status, pending.as_array().unwrap().len()), (200, 1));
    assert!(page.contains(pending[0].as_str().unwrap()) && page.contains(&to));
}

#[test]
fn faucet_pays_from_the_selected_wallet_which_the_banner_names_and_need_not_be_loaded() {
    let (datadir, to) = (DataDir::new(), address());
    datadir.run(&["mine", "2"]).ok();
    datadir.run(&["--wallet", "tap", "create-wallet"]).ok();
    datadir.run(&["--wallet", "tap", "mine", "1"]).ok();
    let balance = |name| datadir.json(&["--wallet", name, "get-balance"])["balance"].as_f64();
    let node = datadir.up(&["--wallet", "tap", "--no-mine", "--faucet", "10"]);
    assert_eq!(node.summary["faucet"]["wallet"], "tap");
    for _ in 0..2 {
        datadir.run(&["faucet", &to, "10"]).ok();
    }
    assert_eq!(datadir.json(&["rpc", "listwallets"]), json!([""]));
    datadir.run(&["mine", "1", "--address", &to]).ok();
    assert_eq!([balance(""), balance("tap")], [Some(100.0), Some(30.0)]);
}

#[test]
fn faucet_pays_from_an_unloaded_wallet_and_says_when_it_is_locked() {
    let (datadir, to) = (DataDir::new(), address());
    datadir.run(&["mine", "2"]).ok();
    let _node = datadir.up(&["--no-mine", "--faucet", "10"]);
    datadir.run(&["rpc", "unloadwallet", ""]).ok();
    datadir.run(&["faucet", &to]).ok();
    datadir.run(&["rpc", "loadwallet", ""]).ok();
    datadir.run(&["rpc", "encryptwallet", "secret"]).ok();
    datadir.run(&["faucet", &to]).fails(1, &["503", "is locked"]);
    datadir.run(&["rpc", "walletpassphrase", "secret", "60"]).ok();
    datadir.run(&["faucet", &to]).ok();
}

#[test]
fn only_a_page_whose_origin_is_named_may_use_the_faucet() {
    let (datadir, to) = (DataDir::new(), address());
    datadir.run(&["mine", "2"]).ok();
    let flags = "--no-mine --faucet 2 --esplora-broadcast all --esplora-cors * --esplora-cors http://shop.example";
    let node = datadir.up(&flags.split(' ').collect::<Vec<_>>());
    let status = |origin: &str| {
        let request = ureq::post(format!("{}api/faucet", explorer(&node))).header("Origin", origin);
        let request = request.config().proxy(None).http_status_as_error(false);
        let body = json!({ "address": to }).to_string();
        request.build().send(body).unwrap().status().as_u16()
    };
    assert_eq!(status("http://other.example"), 403);
    assert_eq!(status("http://shop.example"), 200);
    assert_eq!(status(explorer(&node).trim_end_matches('/')), 200);
}

#[test]
fn faucet_does_not_pay_while_its_node_is_behind() {
    let (datadir, to) = (DataDir::new(), address());
    datadir.run(&["mine", "2"]).ok();
    let _node = datadir.up(&["--no-mine", "--faucet", "2", "--minimum-chain-work", "ffffffffffff"]);
    datadir.run(&["faucet", &to]).fails(1, &["503", "syncing"]);
    assert_eq!(datadir.json(&["rpc", "getrawmempool"]), json!([]));
}
