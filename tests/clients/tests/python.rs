//! Tests with Python libraries from PyPI: `python-bitcoinlib` as RPC client and signer, `embit`
//! as an offline signer, and `bdkpython` as a wallet.

use std::path::Path;

use bitcoincore_rpc::{Auth, Client, RpcApi};
use quarry_clients::harness::{FREE_PORTS, Process, command, quarry, stdout_of};
use quarry_clients::{Node, python};
use serde_json::{Value, json};

/// Coinbase maturity, in blocks.
const MATURITY: u64 = 100;

/// Runs a script that must succeed, and returns its standard output.
fn run(script: &str, arguments: &[&str]) -> String {
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts");
    stdout_of(command(python()).arg(scripts.join(script)).args(arguments))
}

#[test]
fn python_bitcoinlib_signs_funds_and_sends_transactions() {
    let node = Node::start();
    let cookie = node.cookie_file();
    let cookie = cookie.to_str().expect("a path in ASCII");
    let combined_output = run("python_bitcoinlib.py", &[node.address(), cookie]);
    assert!(combined_output.starts_with("paid "), "{combined_output}");
}

#[test]
fn embit_signs_offline() {
    let offline = "embit_offline.py";
    let address = run(offline, &["address"]);

    let node = Node::start();
    let url = format!("http://{}", node.address());
    let client =
        Client::new(&url, Auth::CookieFile(node.cookie_file())).expect("the cookie is readable");
    let call = |method: &str, params: &[Value]| -> Value {
        client.call(method, params).unwrap_or_else(|error| panic!("{method}: {error}"))
    };
    let hashes = call("generatetoaddress", &[json!(MATURITY + 1), json!(address)]);
    let block = call("getblock", &[hashes[0].clone(), json!(2)]);
    let coinbase = &block["tx"][0];
    let previous = coinbase["hex"].as_str().expect("hex");
    let to = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

    let signed = run(offline, &["sign", previous, "0", to]);

    let txid = call("sendrawtransaction", &[json!(signed)]);
    call("generatetoaddress", &[json!(1), json!(address)]);
    let coin = call("gettxout", &[txid, json!(0)]);
    assert_eq!(coin["confirmations"], json!(1));
    assert_eq!(coin["scriptPubKey"]["address"], json!(to));
}

#[test]
fn connect_snippet_syncs_and_pays_on_regtest() {
    let node = Node::start();
    run("connect_snippet.py", &[&node.esplora_url(), "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn"]);
}

#[test]
fn connect_snippet_syncs_and_pays_on_a_network_with_its_own_genesis_block() {
    let directory = tempfile::tempdir().expect("a temporary directory can be created");
    let in_directory = |arguments: &[&str]| {
        let mut command = quarry();
        command.arg("--datadir").arg(directory.path()).args(arguments);
        command
    };
    let nobody = "1111111111111111111114oLvT2";
    stdout_of(&mut in_directory(&["init-blockchain", "--name", "team", "--address", nobody]));
    let mut up = in_directory(&["up", "--no-mine", "--no-mdns", "--faucet", "1"]);
    let mut node = Process::spawn_logged(up.args(FREE_PORTS));
    let file = node.wait_until_up(&directory.path().join("team")).expect("the node starts");
    stdout_of(&mut in_directory(&["mine", "2"]));

    let explorer = file["explorer"].as_str().expect("node.json has the address");
    run(
        "connect_snippet.py",
        &[&format!("http://{explorer}/api"), "1BgGZ9tcN4rm9KBzDn7KprQz87SZ26SAMH"],
    );
}
