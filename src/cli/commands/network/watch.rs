//! What a node says about itself, asked for again and again.

use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::mpsc::Sender;
use tokio_util::sync::CancellationToken;

use super::links::peer_id;
use crate::rpc::{Client, ClientError};

/// How long between two questions.
const PERIOD: Duration = Duration::from_millis(500);
/// How long between two looks for a node that is starting.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How a node is doing.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Seen {
    pub(super) height: u64,
    pub(super) tip: String,
    /// Blocks of the chain before that this tip is not built on.
    pub(super) replaced: u64,
    /// Its id as a peer.
    pub(super) id: String,
    /// The ids of its peers.
    pub(super) peers: Vec<String>,
    pub(super) hash_rate: f64,
    pub(super) found: u64,
    /// The address of its pages.
    pub(super) explorer: String,
}

/// Tells how the node of a process is doing, until `stop` or until nobody listens. Blocks.
pub(super) fn watch(
    place: usize,
    datadir: &Path,
    pid: u32,
    tell: &Sender<(usize, Seen)>,
    stop: &CancellationToken,
) {
    let mut found = None;
    let mut tip = String::new();
    while !stop.is_cancelled() {
        let Some(client) = &found else {
            // The files may still be those of a node before.
            let client = Client::find(datadir).ok();
            found = client.filter(|client| client.node().pid == pid);
            if found.is_none() {
                sleep(POLL_INTERVAL);
            }
            continue;
        };
        // One that does not answer is ending, which its process tells.
        if let Ok(seen) = look(client, &tip) {
            tip.clone_from(&seen.tip);
            if tell.blocking_send((place, seen)).is_err() {
                return;
            }
        }
        sleep(PERIOD);
    }
}

/// How a node is doing whose tip was `before`; that is empty where it was not looked at.
pub(super) fn look(client: &Client, before: &str) -> Result<Seen, ClientError> {
    let ask = |method| client.call(method, json!([]));
    let number = |value: &Value| value.as_u64().unwrap_or(0);
    let chain = ask("getblockchaininfo")?;
    let miner = ask("getminingstatus")?;
    let tip = chain["bestblockhash"].as_str().unwrap_or_default();
    let peers = ask("getpeerinfo")?;
    let peers = peers.as_array().into_iter().flatten();
    let explorer = client.node().explorer;
    Ok(Seen {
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

/// How many blocks from `tip` down are no longer in the best chain.
fn replaced(client: &Client, tip: &str) -> Result<u64, ClientError> {
    let mut hash = tip.to_owned();
    let mut count = 0;
    loop {
        let header = client.call("getblockheader", json!([hash]))?;
        // Bitcoin Core's -1 for a block that is on a side branch. The first block never is.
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
