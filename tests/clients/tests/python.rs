//! Tests with Python libraries from PyPI: `python-bitcoinlib` as RPC client and signer, and `embit`
//! as an offline signer.
//!
//! The tests are skipped with a notice if Python cannot create a virtual environment.

use std::path::PathBuf;

use bitcoincore_rpc::{Auth, Client, RpcApi};
use quarry_clients::{Node, Python, skipped};
use serde_json::{Value, json};

/// Coinbase maturity, in blocks.
const MATURITY: u64 = 100;

fn script(name: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "scripts", name]
        .iter()
        .collect()
}

fn python(packages: &[&str]) -> Option<Python> {
    match Python::with_packages(packages) {
        Ok(python) => Some(python),
        Err(reason) => {
            skipped("Python's libraries", &reason);
            None
        }
    }
}

#[test]
fn python_bitcoinlib_signs_funds_and_sends_transactions() {
    let Some(python) = python(&["python-bitcoinlib==0.12.2"]) else {
        return;
    };
    let node = Node::start();
    let cookie = node.cookie_file();
    let cookie = cookie.to_str().expect("a path in ASCII");
    let combined_output = python.run(&script("python_bitcoinlib.py"), &[node.address(), cookie]);
    assert!(combined_output.starts_with("paid "), "{combined_output}");
}

#[test]
fn embit_signs_offline() {
    let Some(python) = python(&["embit==0.8.0"]) else {
        return;
    };
    let offline = script("embit_offline.py");
    let address = python.run(&offline, &["address"]);

    let node = Node::start();
    let url = format!("http://{}", node.address());
    let client =
        Client::new(&url, Auth::CookieFile(node.cookie_file())).expect("the cookie is readable");
    let call = |method: &str, params: &[Value]| -> Value {
        client
            .call(method, params)
            .unwrap_or_else(|error| panic!("{method}: {error}"))
    };
    let hashes = call("generatetoaddress", &[json!(MATURITY + 1), json!(address)]);
    let block = call("getblock", &[hashes[0].clone(), json!(2)]);
    let coinbase = &block["tx"][0];
    let previous = coinbase["hex"].as_str().expect("hex");
    let to = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

    let signed = python.run(&offline, &["sign", previous, "0", to]);

    let txid = call("sendrawtransaction", &[json!(signed)]);
    call("generatetoaddress", &[json!(1), json!(address)]);
    let coin = call("gettxout", &[txid, json!(0)]);
    assert_eq!(coin["confirmations"], json!(1));
    assert_eq!(coin["scriptPubKey"]["address"], json!(to));
}
