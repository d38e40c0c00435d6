//! Assertions over all nodes of a test network.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use tempfile::TempDir;
use test_support::harness::{quarry, stdout_of};

use crate::support::{Node, eventually};

/// Limit on a node's resident memory, in kB.
const MAX_RESIDENT: u64 = 120_000;

/// A chain spec file: a built-in chain with a different target spacing.
pub struct Spec {
    dir: TempDir,
}

impl Spec {
    pub fn with_spacing(chain: &str, spacing: u32) -> Self {
        let dir = TempDir::new().expect("a directory can be created");
        let text = stdout_of(quarry().args(["--chain", chain, "chain", "show"]));
        let line = |line: &str| match line.split(" = ").next() {
            Some("name") => format!("name = \"{chain}-{spacing}\""),
            Some("target_spacing") => format!("target_spacing = {spacing}"),
            Some("half_life") => format!("half_life = {}", spacing * 10),
            _ => line.to_owned(),
        };
        let text: Vec<_> = text.lines().map(line).collect();
        std::fs::write(dir.path().join("spec.toml"), text.join("\n"))
            .expect("the file is accessible");
        Self { dir }
    }

    /// Returns the file's path, for `--chain`.
    pub fn path(&self) -> String {
        let path: PathBuf = self.dir.path().join("spec.toml");
        path.to_str().expect("a plain path").to_owned()
    }
}

/// Queries all nodes concurrently, so that a new block is unlikely to arrive between the queries.
fn request<T: Send>(nodes: &[Node], query: impl Fn(&Node) -> T + Sync) -> Vec<T> {
    let query = &query;
    scope(|scope| {
        let asked = nodes.iter().map(|node| scope.spawn(move || query(node)));
        let asked: Vec<_> = asked.collect();
        asked
            .into_iter()
            .map(|response| response.join().expect("the query does not panic"))
            .collect()
    })
}

/// Waits until all nodes have the same tip. Returns the seconds that this took.
pub fn agree(seconds: u64, what: &str, nodes: &[Node]) -> f64 {
    let start = Instant::now();
    eventually(seconds, what, || {
        let tips = request(nodes, |node| node.rpc("getbestblockhash", &[]).ok());
        tips[0].is_some() && tips.iter().all(|tip| *tip == tips[0])
    });
    start.elapsed().as_secs_f64()
}

/// Returns a node's connection count.
pub fn connections(node: &Node) -> u64 {
    let count = node.rpc("getconnectioncount", &[]).ok();
    count.and_then(|count| count.as_u64()).unwrap_or(0)
}

/// Waits until every node has at least `least` connections.
pub fn connected(seconds: u64, what: &str, nodes: &[Node], least: u64) {
    eventually(seconds, what, || {
        let counts = request(nodes, connections);
        counts.iter().all(|count| *count >= least)
    });
}

/// Returns the greatest height of any node.
pub fn highest(nodes: &[Node]) -> u64 {
    request(nodes, Node::height).into_iter().max().expect("nodes")
}

/// Messages received per connection, keyed by `(local peer ID, remote peer ID)`.
type Links = BTreeMap<(String, String), u64>;

fn links(nodes: &[Node]) -> Links {
    let of_one = |node: &Node| {
        let own = node.node_file()["p2p"][0]
            .as_str()
            .and_then(|address| address.rsplit('/').next().map(str::to_owned))
            .expect("an address ends in the id");
        let peers = node.call("getpeerinfo", &[]);
        let peers = peers.as_array().cloned().unwrap_or_default();
        let link = |peer: serde_json::Value| {
            let peer_id = peer["peerid"].as_str().expect("an id").to_owned();
            let received = peer["messages_received"].as_u64().expect("a number");
            ((own.clone(), peer_id), received)
        };
        peers.into_iter().map(link).collect::<Vec<_>>()
    };
    request(nodes, of_one).into_iter().flatten().collect()
}

/// Asserts that both ends list every connection, and that each receives messages on it within
/// `pause`. Returns the number of connections.
pub fn assert_links_live(nodes: &[Node], pause: Duration) -> usize {
    eventually(60, "links are known at both ends", || {
        let links = links(nodes);
        let mut ends = links.keys();
        ends.all(|(here, there)| links.contains_key(&(there.clone(), here.clone())))
    });
    let before = links(nodes);
    sleep(pause);
    let after = links(nodes);
    let mut live = 0;
    for (ends, received) in &before {
        match after.get(ends) {
            Some(now) => assert!(
                now > received,
                "nothing came on the link {ends:?} within {pause:?}: {received} messages, then {now}"
            ),
            // In large networks, nodes with many peers evict some.
            None if nodes.len() > 15 => continue,
            None => panic!("the link {ends:?} is gone"),
        }
        live += 1;
    }
    assert!(live > before.len() / 2, "{live} of {}", before.len());
    live / 2
}

/// Asserts that a transaction reaches all nodes. Transactions are relayed by gossip only, so this
/// checks that gossip works.
pub fn assert_transaction_propagates(nodes: &[Node]) {
    let address = |node: &Node| node.rpc("getnewaddress", &[]).ok();
    let payee = nodes.iter().rev().find_map(address);
    let payee = payee.expect("some node has a wallet");
    let payee = payee.as_str().expect("an address");
    let pay = |node: &Node| node.rpc("sendtoaddress", &[payee, "0.25"]).ok();
    let txid = nodes.iter().find_map(pay);
    let txid = txid.expect("some node has funds");
    let txid = txid.as_str().expect("a txid");
    eventually(60, "all nodes have the transaction", || {
        let known = request(nodes, |node| node.rpc("getrawtransaction", &[txid, "1"]).is_ok());
        known.iter().all(|known| *known)
    });
}

/// Asserts that every node's peak memory is below the limit. Returns a summary of the median and
/// maximum of current and peak memory.
pub fn assert_memory(nodes: &[Node]) -> String {
    let (mut now, mut most): (Vec<_>, Vec<_>) = nodes.iter().map(Node::resident).unzip();
    now.sort_unstable();
    most.sort_unstable();
    let summary = |sizes: &[u64]| {
        let last = sizes.len() - 1;
        format!("{} to {}", sizes[last / 2] / 1_000, sizes[last] / 1_000)
    };
    let summary = format!("current {} MB, peak {} MB", summary(&now), summary(&most));
    assert!(most.iter().all(|size| *size < MAX_RESIDENT), "{summary}");
    summary
}

/// Stops all nodes and verifies each UTXO set against its blocks.
pub fn end(nodes: &mut [Node]) {
    for node in nodes {
        node.stop();
        node.assert_consistent();
    }
}

/// Reads an integer from an environment variable, defaulting to `usual`.
pub fn number(variable: &str, usual: usize) -> usize {
    match std::env::var(variable) {
        Ok(text) => text.parse().expect("a number"),
        Err(_) => usual,
    }
}
