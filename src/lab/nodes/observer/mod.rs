//! Turns the `/events` streams of the nodes into the lab's events.
//!
//! Every node reports every block and transaction. The first report makes the observer fetch and
//! log the details, and later reports wait for that, so the log describes a thing before it names it.

mod connections;
mod recent;

use std::collections::{HashMap, HashSet};
use std::io::BufRead;
use std::sync::Mutex;

use serde::Deserialize;
use serde_json::{Value, json};

use self::connections::Connections;
use self::recent::Recent;
use super::client::NodeClient;
use super::payments::transaction::coins;
use crate::lab::error::LabError;
use crate::lab::model::event::{Event, Level, Output};
use crate::lab::model::log::Log;
use crate::primitives::{Amount, BlockHash, Txid};
use crate::util::sync::lock;

/// Maximum number of a node's stored blocks that are logged when the lab connects to it.
const HISTORY: usize = 200;

/// The mempool state of a transaction that a node has.
const ADDED: &str = "added";
/// The mempool state of a transaction that left while the lab was not following the node.
const LOST: &str = "lost";

/// The owner of an address.
#[derive(Debug, Clone, Copy)]
struct Owner {
    node: usize,
    is_traffic: bool,
}

#[derive(Deserialize)]
struct BlockInfo {
    #[serde(rename = "previousblockhash")]
    parent: Option<BlockHash>,
    height: u32,
    size: usize,
    tx: Vec<Txid>,
}

/// The state that the streams of all nodes share.
pub(super) struct Observer {
    log: Log,
    blocks: Recent<BlockHash, ()>,
    /// Whether each transaction is logged, which background traffic is not.
    transactions: Recent<Txid, bool>,
    owners: Mutex<HashMap<String, Owner>>,
    pub(super) connections: Connections,
    /// The logged transactions that each node has in its mempool, according to the log.
    mempools: Mutex<HashMap<usize, HashSet<Txid>>>,
    /// Held while stored blocks are logged, so that only the first node with a chain is asked.
    history: Mutex<()>,
}

impl Observer {
    pub(super) fn new(log: Log) -> Self {
        Self {
            connections: Connections::new(log.clone()),
            log,
            blocks: Recent::new(),
            transactions: Recent::new(),
            owners: Mutex::default(),
            mempools: Mutex::default(),
            history: Mutex::default(),
        }
    }

    /// Records that an address belongs to a node's default wallet or to its traffic wallet.
    pub(super) fn add_address(&self, address: String, node: usize, is_traffic: bool) {
        lock(&self.owners).insert(address, Owner { node, is_traffic });
    }

    /// Logs a node's current state, calls `ready`, and logs its events until its stream ends.
    pub(super) fn follow(&self, client: &NodeClient, ready: impl FnOnce()) -> Result<(), LabError> {
        self.connections.add_node(client);
        if let Some(payout) = &client.payout {
            self.add_address(payout.clone(), client.number, false);
        }
        let failed = || LabError::io("read the event stream");
        let stream = client.open_events().map_err(failed())?;
        // The stream is opened first, so that no change falls between the state and the events.
        self.log_state(client)?;
        ready();
        let mut name = String::new();
        for line in stream.lines() {
            let line = line.map_err(failed())?;
            if let Some(event) = line.strip_prefix("event:") {
                event.trim().clone_into(&mut name);
            } else if let Some(data) = line.strip_prefix("data:") {
                let data = serde_json::from_str(data).unwrap_or_default();
                // A node that is shutting down, or a transaction that is gone, loses one event.
                if let Err(error) = self.handle(client, &name, &data) {
                    tracing::debug!(%error, event = name, "cannot describe an event");
                }
            }
        }
        Ok(())
    }

    fn handle(&self, client: &NodeClient, name: &str, data: &Value) -> Result<(), LabError> {
        let node = client.number;
        let t = data["timestamp"].as_f64().map_or_else(
            || self.log.now(),
            |time| self.log.time_of(time - client.clock_offset()),
        );
        let hash = |key: &str| client.parse::<BlockHash>(name, data[key].clone());
        let number = |key: &str| client.parse::<u32>(name, data[key].clone());
        let txid = || client.parse::<Txid>(name, data["txid"].clone());
        let event = match name {
            "block_seen" => {
                let hash = hash("hash")?;
                self.describe_block(client, hash, t)?;
                Event::BlockSeen {
                    hash,
                    node,
                    mined: data["mined"] == true,
                }
            }
            "tip" => {
                let hash = hash("hash")?;
                self.describe_block(client, hash, t)?;
                Event::Tip {
                    node,
                    hash,
                    height: number("height")?,
                }
            }
            "reorg" => Event::Reorg {
                node,
                fork_height: number("fork_height")?,
                old_tip: hash("old_tip")?,
                new_tip: hash("new_tip")?,
                disconnected: number("disconnected")?,
                connected: number("connected")?,
            },
            "tx_added" if self.describe_transaction(client, txid()?, None, t)? => {
                self.log_mempool(t, node, txid()?, ADDED);
                return Ok(());
            }
            "tx_removed" if self.transactions.get(txid()?) == Some(true) => {
                let reason: String = client.parse(name, data["reason"].clone())?;
                self.log_mempool(t, node, txid()?, &reason);
                return Ok(());
            }
            "peer_connected" | "peer_disconnected" => {
                if let Some(peer) = data["peer"].as_str() {
                    self.connections
                        .set_peer(client, peer, name == "peer_connected");
                }
                return Ok(());
            }
            "gap" => {
                let text = format!("the lab fell behind node {node} and missed some of its events");
                self.log.note(Level::Warning, text);
                return self.log_state(client);
            }
            _ => return Ok(()),
        };
        self.log.push_at(t, event);
        Ok(())
    }

    fn log_mempool(&self, t: f64, node: usize, txid: Txid, state: &str) {
        let mut mempools = lock(&self.mempools);
        let mempool = mempools.entry(node).or_default();
        if state == ADDED {
            mempool.insert(txid);
        } else {
            mempool.remove(&txid);
        }
        let state = state.to_owned();
        self.log.push_at(t, Event::Mempool { txid, node, state });
    }

    /// Logs how a node's mempool has changed while the lab was not following it, as after a crash.
    fn log_mempool_changes(&self, client: &NodeClient) -> Result<(), LabError> {
        let (node, t) = (client.number, self.log.now());
        let mut actual: HashSet<Txid> = client.get("getrawmempool", json!([]))?;
        actual.retain(|txid| self.transactions.peek(*txid) == Some(true));
        let logged = lock(&self.mempools).get(&node).cloned().unwrap_or_default();
        for txid in logged.difference(&actual) {
            self.log_mempool(t, node, *txid, LOST);
        }
        for txid in actual.difference(&logged) {
            self.log_mempool(t, node, *txid, ADDED);
        }
        Ok(())
    }

    /// Logs a node's tip, the blocks that lead to it, its mempool and its peers.
    fn log_state(&self, client: &NodeClient) -> Result<(), LabError> {
        let node = client.number;
        let chain = client.call("getblockchaininfo", json!([]))?;
        let hash = client.parse("getblockchaininfo", chain["bestblockhash"].clone())?;
        let height = client.parse("getblockchaininfo", chain["blocks"].clone())?;
        self.log_history(client, hash)?;
        self.log.push(Event::Tip { node, hash, height });
        self.log_mempool_changes(client)?;
        let peers: Vec<Value> = client.get("getpeerinfo", json!([]))?;
        let peers = peers.iter().filter_map(|peer| peer["peerid"].as_str());
        self.connections.set_peers(client, &peers.collect());
        Ok(())
    }

    fn log_history(&self, client: &NodeClient, tip: BlockHash) -> Result<(), LabError> {
        let _one_at_a_time = lock(&self.history);
        let mut unknown = Vec::new();
        let mut next = Some(tip);
        while let Some(hash) =
            next.filter(|hash| unknown.len() < HISTORY && self.blocks.get(*hash).is_none())
        {
            let block: BlockInfo = client.get("getblock", json!([hash]))?;
            next = block.parent;
            unknown.push((hash, block));
        }
        for (hash, block) in unknown.into_iter().rev() {
            self.blocks.get_or_try(hash, || {
                let is_logged = |txid: &Txid| self.transactions.peek(*txid) == Some(true);
                let payments = block.tx.iter().copied().filter(is_logged).collect();
                self.log.push(block_event(hash, &block, payments));
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Logs a block and its transactions, unless that has been done.
    fn describe_block(&self, client: &NodeClient, hash: BlockHash, t: f64) -> Result<(), LabError> {
        self.blocks.get_or_try(hash, || {
            let block: BlockInfo = client.get("getblock", json!([hash]))?;
            let is_logged = |txid: &&Txid| {
                self.describe_transaction(client, **txid, Some(hash), t)
                    .unwrap_or(false)
            };
            let payments = block.tx.iter().skip(1).filter(is_logged).copied().collect();
            self.log.push_at(t, block_event(hash, &block, payments));
            Ok(())
        })
    }

    /// Logs a transaction unless that has been done. Returns false for background traffic.
    fn describe_transaction(
        &self,
        client: &NodeClient,
        txid: Txid,
        block: Option<BlockHash>,
        t: f64,
    ) -> Result<bool, LabError> {
        self.transactions.get_or_try(txid, || {
            let tx = client.call("getrawtransaction", json!([txid, 1, block]))?;
            let (inputs, outputs) = (inputs(&tx), self.outputs(&tx));
            let owners = lock(&self.owners);
            let is_traffic = |output: &Output| {
                let owner = output
                    .address
                    .as_ref()
                    .and_then(|address| owners.get(address));
                owner.is_some_and(|owner| owner.is_traffic)
            };
            if outputs.iter().all(is_traffic) {
                return Ok(false);
            }
            self.log.push_at(
                t,
                Event::Transaction {
                    txid,
                    inputs,
                    outputs,
                },
            );
            Ok(true)
        })
    }

    /// Returns the outputs of a decoded transaction.
    pub(super) fn outputs(&self, tx: &Value) -> Vec<Output> {
        let owners = lock(&self.owners);
        let outputs = tx["vout"].as_array().into_iter().flatten().map(|output| {
            let address = output["scriptPubKey"]["address"].as_str();
            Output {
                address: address.map(str::to_owned),
                amount: coins(&output["value"])
                    .unwrap_or(Amount::ZERO)
                    .to_decimal_string8(),
                node: address
                    .and_then(|address| owners.get(address))
                    .map(|owner| owner.node),
            }
        });
        outputs.collect()
    }
}

/// Returns the outpoints that a decoded transaction spends, as `txid:vout`.
pub(super) fn inputs(tx: &Value) -> Vec<String> {
    let inputs = tx["vin"].as_array().into_iter().flatten();
    inputs
        .filter_map(|input| Some(format!("{}:{}", input["txid"].as_str()?, input["vout"])))
        .collect()
}

fn block_event(hash: BlockHash, block: &BlockInfo, payments: Vec<Txid>) -> Event {
    Event::Block {
        hash,
        parent: block.parent.unwrap_or(BlockHash::ZERO),
        height: block.height,
        transactions: block.tx.len(),
        size: block.size,
        payments,
    }
}
