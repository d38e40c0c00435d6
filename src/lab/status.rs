//! Polls the status of a lab node over RPC.

use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::mpsc::Sender;
use tokio_util::sync::CancellationToken;

use crate::rpc::{Client, ClientError};

/// Interval between status queries.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between attempts to find a node that is still starting.
const STARTUP_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A snapshot of one node's state.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Status {
    pub(crate) height: u64,
    pub(crate) tip: String,
    /// Number of blocks that a reorg has disconnected since the previous snapshot.
    pub(crate) replaced: u64,
    /// The node's libp2p peer ID.
    pub(crate) id: String,
    /// The peer IDs of its connected peers.
    pub(crate) peers: Vec<String>,
    /// Hashes per second.
    pub(crate) hash_rate: f64,
    /// Number of blocks that the node has mined.
    pub(crate) found: u64,
    /// The URL of its explorer.
    pub(crate) explorer: String,
}

/// Polls the node with process ID `pid` in the network directory `dir`, and sends each snapshot
/// together with `index`. Blocks until `stop` is cancelled or the receiver is dropped.
pub(crate) fn watch(
    index: usize,
    dir: &Path,
    pid: u32,
    sender: &Sender<(usize, Status)>,
    stop: &CancellationToken,
) {
    let mut found = None;
    let mut tip = String::new();
    while !stop.is_cancelled() {
        let Some(client) = &found else {
            // `node.json` may be left over from an earlier process, so check the process ID.
            let client = Client::find(dir).ok();
            found = client.filter(|client| client.node().pid == pid);
            if found.is_none() {
                sleep(STARTUP_POLL_INTERVAL);
            }
            continue;
        };
        // A node that does not respond is shutting down. The supervisor reports its exit.
        if let Ok(status) = query(client, &tip) {
            tip.clone_from(&status.tip);
            if sender.blocking_send((index, status)).is_err() {
                return;
            }
        }
        sleep(POLL_INTERVAL);
    }
}

/// Queries a node's status. `before` is its tip hash in the previous snapshot, or empty if there
/// was none.
pub(super) fn query(client: &Client, before: &str) -> Result<Status, ClientError> {
    let call = |method| client.call(method, json!([]));
    let number = |value: &Value| value.as_u64().unwrap_or(0);
    let chain = call("getblockchaininfo")?;
    let miner = call("getminingstatus")?;
    let tip = chain["bestblockhash"].as_str().unwrap_or_default();
    let peers = call("getpeerinfo")?;
    let peers = peers.as_array().into_iter().flatten();
    let explorer = client.node().explorer;
    Ok(Status {
        height: number(&chain["blocks"]),
        replaced: match before {
            "" => 0,
            before if before == tip => 0,
            before => replaced(client, before)?,
        },
        tip: tip.to_owned(),
        id: peer_id(client),
        peers: peers
            .filter_map(|peer| peer["peerid"].as_str().map(str::to_owned))
            .collect(),
        hash_rate: miner["hashrate"].as_f64().unwrap_or(0.0),
        found: number(&miner["blocks_found"]),
        explorer: explorer.map_or_else(String::new, |at| format!("http://{at}/")),
    })
}

/// Counts the blocks, from `tip` back to the fork point, that are no longer on the active chain.
fn replaced(client: &Client, tip: &str) -> Result<u64, ClientError> {
    let mut hash = tip.to_owned();
    let mut count = 0;
    loop {
        let header = client.call("getblockheader", json!([hash]))?;
        // As in Bitcoin Core, a stale block has -1 confirmations. The loop ends at the genesis
        // block at the latest.
        if header["confirmations"].as_i64() != Some(-1) {
            return Ok(count);
        }
        count += 1;
        hash = header["previousblockhash"]
            .as_str()
            .unwrap_or_default()
            .to_owned();
    }
}

/// Returns a node's peer ID, taken from the multiaddr in its `node.json`.
pub(super) fn peer_id(client: &Client) -> String {
    let address = client.node().p2p.first().map(String::as_str);
    let (_, id) = address
        .unwrap_or_default()
        .rsplit_once("/p2p/")
        .unwrap_or_default();
    id.to_owned()
}
