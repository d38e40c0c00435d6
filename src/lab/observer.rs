//! Turns the `/events` streams of the nodes into the lab's events.
//!
//! Every node reports every block and transaction. The first report makes the observer fetch and
//! log the details, and later reports wait for that, so the log describes a thing before it names it.

use std::collections::{HashMap, HashSet};
use std::hash::Hash;
use std::io::{self, BufRead, BufReader};
use std::mem;
use std::sync::{Arc, Mutex};

use serde::Deserialize;
use serde_json::{Value, json};

use super::event::{Event, Level, Output};
use super::log::Log;
use super::member::Session;
use super::payments::coins;
use super::topology::edge;
use super::{LabError, lock, remote};
use crate::primitives::{Amount, BlockHash, Txid};

/// Number of blocks, and of transactions, that are remembered at least, and twice as many at most.
/// One that is reported after it was forgotten is logged again.
const REMEMBERED: usize = 50_000;
/// Maximum number of a node's stored blocks that are logged when the lab connects to it.
const HISTORY: usize = 200;

/// A slot that holds a value once one thread has computed it.
type Slot<V> = Arc<Mutex<Option<V>>>;

/// Remembers a value for each recent key, in two generations.
struct Recent<K, V>(Mutex<[HashMap<K, Slot<V>>; 2]>);

impl<K: Copy + Eq + Hash, V: Copy> Recent<K, V> {
    fn new() -> Self {
        Self(Mutex::default())
    }

    fn slot(&self, key: K) -> Slot<V> {
        let [new, old] = &mut *lock(&self.0);
        if new.len() >= REMEMBERED {
            *old = mem::take(new);
        }
        Arc::clone(
            new.entry(key)
                .or_insert_with(|| old.remove(&key).unwrap_or_default()),
        )
    }

    fn get(&self, key: K) -> Option<V> {
        *lock(&self.slot(key))
    }

    /// Returns the key's value. One caller computes it while the others wait.
    fn get_or_try(
        &self,
        key: K,
        compute: impl FnOnce() -> Result<V, LabError>,
    ) -> Result<V, LabError> {
        let slot = self.slot(key);
        let mut value = lock(&slot);
        Ok(match *value {
            Some(known) => known,
            None => *value.insert(compute()?),
        })
    }
}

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
    /// The node number of each peer ID.
    numbers: Mutex<HashMap<String, usize>>,
    /// Each node and a peer that it reports.
    peers: Mutex<HashSet<(usize, usize)>>,
    /// Held while stored blocks are logged, so that only the first node with a chain is asked.
    history: Mutex<()>,
}

impl Observer {
    pub(super) fn new(log: Log) -> Self {
        Self {
            log,
            blocks: Recent::new(),
            transactions: Recent::new(),
            owners: Mutex::default(),
            numbers: Mutex::default(),
            peers: Mutex::default(),
            history: Mutex::default(),
        }
    }

    /// Records that an address belongs to a node's default wallet or to its traffic wallet.
    pub(super) fn add_address(&self, address: String, node: usize, is_traffic: bool) {
        lock(&self.owners).insert(address, Owner { node, is_traffic });
    }

    /// Logs a node's current state, calls `ready`, and logs its events until its stream ends.
    pub(super) fn follow(&self, session: &Session, ready: impl FnOnce()) -> Result<(), LabError> {
        lock(&self.numbers).insert(session.peer_id.clone(), session.number);
        if let Some(payout) = &session.payout {
            self.add_address(payout.clone(), session.number, false);
        }
        let failed = || LabError::io("read the event stream");
        let request =
            remote::agent().get(format!("{}events", session.explorer().unwrap_or_default()));
        let response = request.call();
        let response = response.map_err(io::Error::other).map_err(failed())?;
        if !response.status().is_success() {
            return Err(failed()(io::Error::other(response.status().to_string())));
        }
        // The stream is opened first, so that no change falls between the state and the events.
        self.log_state(session)?;
        ready();
        let mut name = String::new();
        for line in BufReader::new(response.into_body().into_reader()).lines() {
            let line = line.map_err(failed())?;
            if let Some(event) = line.strip_prefix("event:") {
                event.trim().clone_into(&mut name);
            } else if let Some(data) = line.strip_prefix("data:") {
                let data = serde_json::from_str(data).unwrap_or_default();
                // A node that is shutting down, or a transaction that is gone, loses one event.
                if let Err(error) = self.handle(session, &name, &data) {
                    tracing::debug!(%error, event = name, "cannot describe an event");
                }
            }
        }
        Ok(())
    }

    fn handle(&self, session: &Session, name: &str, data: &Value) -> Result<(), LabError> {
        let node = session.number;
        let t = data["timestamp"]
            .as_f64()
            .map_or_else(|| self.log.now(), |time| self.log.time_of(time));
        let hash = |key: &str| session.parse::<BlockHash>(name, data[key].clone());
        let number = |key: &str| session.parse::<u32>(name, data[key].clone());
        let txid = || session.parse::<Txid>(name, data["txid"].clone());
        let event = match name {
            "block_seen" => {
                let hash = hash("hash")?;
                self.describe_block(session, hash, t)?;
                Event::BlockSeen {
                    hash,
                    node,
                    mined: data["mined"] == true,
                }
            }
            "tip" => {
                let hash = hash("hash")?;
                self.describe_block(session, hash, t)?;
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
            "tx_added" if self.describe_transaction(session, txid()?, None, t)? => Event::Mempool {
                txid: txid()?,
                node,
                state: "added".to_owned(),
            },
            "tx_removed" if self.transactions.get(txid()?) == Some(true) => Event::Mempool {
                txid: txid()?,
                node,
                state: session.parse(name, data["reason"].clone())?,
            },
            "peer_connected" | "peer_disconnected" => {
                if let Some(peer) = self.number_of(&data["peer"]) {
                    self.set_peer(node, peer, name == "peer_connected");
                }
                return Ok(());
            }
            "gap" => {
                let text = format!("the lab fell behind node {node} and missed some of its events");
                self.log.note(Level::Warning, text);
                return self.log_state(session);
            }
            _ => return Ok(()),
        };
        self.log.push_at(t, event);
        Ok(())
    }

    fn number_of(&self, peer_id: &Value) -> Option<usize> {
        lock(&self.numbers).get(peer_id.as_str()?).copied()
    }

    /// Logs a node's tip, the blocks that lead to it, and its peers.
    fn log_state(&self, session: &Session) -> Result<(), LabError> {
        let node = session.number;
        let chain = session.call("getblockchaininfo", json!([]))?;
        let hash = session.parse("getblockchaininfo", chain["bestblockhash"].clone())?;
        let height = session.parse("getblockchaininfo", chain["blocks"].clone())?;
        self.log_history(session, hash)?;
        self.log.push(Event::Tip { node, hash, height });
        let peers: Vec<Value> = session.get("getpeerinfo", json!([]))?;
        let peers: HashSet<_> = peers
            .iter()
            .filter_map(|peer| self.number_of(&peer["peerid"]))
            .collect();
        let known: Vec<_> = lock(&self.numbers).values().copied().collect();
        for peer in known {
            self.set_peer(node, peer, peers.contains(&peer));
        }
        Ok(())
    }

    fn log_history(&self, session: &Session, tip: BlockHash) -> Result<(), LabError> {
        let _one_at_a_time = lock(&self.history);
        let mut unknown = Vec::new();
        let mut next = Some(tip);
        while let Some(hash) =
            next.filter(|hash| unknown.len() < HISTORY && self.blocks.get(*hash).is_none())
        {
            let block: BlockInfo = session.get("getblock", json!([hash]))?;
            next = block.parent;
            unknown.push((hash, block));
        }
        for (hash, block) in unknown.into_iter().rev() {
            self.blocks.get_or_try(hash, || {
                self.log.push(block_event(hash, &block, Vec::new()));
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Logs a block and its transactions, unless that has been done.
    fn describe_block(&self, session: &Session, hash: BlockHash, t: f64) -> Result<(), LabError> {
        self.blocks.get_or_try(hash, || {
            let block: BlockInfo = session.get("getblock", json!([hash]))?;
            let is_logged = |txid: &&Txid| {
                self.describe_transaction(session, **txid, Some(hash), t)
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
        session: &Session,
        txid: Txid,
        block: Option<BlockHash>,
        t: f64,
    ) -> Result<bool, LabError> {
        self.transactions.get_or_try(txid, || {
            let tx = session.call("getrawtransaction", json!([txid, 1, block]))?;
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

    fn set_peer(&self, node: usize, peer: usize, connected: bool) {
        let mut peers = lock(&self.peers);
        let has_changed = if connected {
            peers.insert((node, peer))
        } else {
            peers.remove(&(node, peer))
        };
        if has_changed && peers.contains(&(peer, node)) {
            let (a, b) = edge(node, peer);
            self.log.push(Event::Connection { a, b, connected });
        }
    }

    /// Ends the connections of a node that has exited.
    pub(super) fn forget_peers(&self, node: usize) {
        let own: Vec<_> = lock(&self.peers)
            .iter()
            .filter(|(from, _)| *from == node)
            .copied()
            .collect();
        for (_, peer) in own {
            self.set_peer(node, peer, false);
        }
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
