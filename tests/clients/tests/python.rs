//! Tests with Python libraries from PyPI: `python-bitcoinlib` as RPC client and signer, and `embit`
//! as an offline signer.

use std::path::Path;

use bitcoincore_rpc::{Auth, Client, RpcApi};
use quarry_clients::harness::{command, stdout_of};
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
