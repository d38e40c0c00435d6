//! Unmodified pooler cpuminer mines over Stratum and `getblocktemplate`, and a second node accepts
//! its blocks.
//!
//! The test is skipped with a notice if `minerd` is not installed.

use std::time::Duration;

use bitcoincore_rpc::{Auth, Client, RpcApi};
use quarry_clients::harness::{Process, holds_within};
use quarry_clients::{Minerd, Node, skipped};
use serde_json::{Value, json};

/// The coinbase payout address.
const ADDRESS: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

/// Timeout for each step. cpuminer runs at the lowest priority, so it is slow on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(300);

/// A node and an RPC client connected to it.
struct RpcNode {
    node: Node,
    client: Client,
}

impl RpcNode {
    fn start(flags: &[&str]) -> Self {
        let node = Node::start_with(flags);
        let url = format!("http://{}", node.address());
        let cookie = Auth::CookieFile(node.cookie_file());
        let client = Client::new(&url, cookie).expect("the cookie is readable");
        Self { node, client }
    }

    fn call(&self, method: &str, params: &[Value]) -> Value {
        self.client.call(method, params).unwrap_or_else(|error| panic!("{method}: {error}"))
    }

    fn height(&self) -> u64 {
        self.call("getblockcount", &[]).as_u64().expect("a height")
    }

    fn tip(&self) -> Value {
        self.call("getbestblockhash", &[])
    }
}

/// Asserts that the miner finds a block, and that the other node syncs it with the right payout.
fn assert_mines(mining: Process, served: &RpcNode, other: &RpcNode) {
    let before = served.height();
    let found = holds_within(TIMEOUT, || served.height() > before);
    assert!(found, "minerd found no block");
    drop(mining);
    let followed = holds_within(TIMEOUT, || other.tip() == served.tip());
    assert!(followed, "the second node did not sync to the same tip");
    let block = other.call("getblock", &[other.tip(), json!(2)]);
    let payee = &block["tx"][0]["vout"][0]["scriptPubKey"]["address"];
    assert_eq!(*payee, json!(ADDRESS));
}

#[test]
fn cpuminer_mines_by_stratum_and_by_getblocktemplate() {
    let minerd = match Minerd::find() {
        Ok(minerd) => minerd,
        Err(why) => return skipped("mining with pooler's cpuminer", &why),
    };
    let served = RpcNode::start(&["--stratum-listen", "127.0.0.1:0"]);
    let other = RpcNode::start(&["--peer", served.node.peer_address()]);

    let info = served.call("getstratuminfo", &[]);
    let stratum_address = info["listening"].as_str().expect("an address");
    let (url, worker) = (format!("stratum+tcp://{stratum_address}"), format!("{ADDRESS}.rig"));
    let mining = minerd.mine(&["-o", &url, "-u", &worker, "-p", "x"]);
    assert_mines(mining, &served, &other);
    let info = served.call("getstratuminfo", &[]);
    let known = &info["workers"][0];
    assert_eq!(known["name"], json!(worker));
    assert!(known["blocks_found"].as_u64() > Some(0), "{known}");

    let url = format!("http://{}", served.node.address());
    let cookie =
        std::fs::read_to_string(served.node.cookie_file()).expect("the cookie is readable");
    let payee = format!("--coinbase-addr={ADDRESS}");
    let config = served.node.cookie_file().with_file_name("minerd.json");
    let credentials = json!({ "userpass": cookie.trim() }).to_string();
    std::fs::write(&config, credentials).expect("the directory is writable");
    let config = config.to_str().expect("valid UTF-8");
    let mining = minerd.mine(&["-o", &url, "-c", config, &payee]);
    assert_mines(mining, &served, &other);
}
