//! Turns the `/events` streams of the nodes into the lab's events.
//!
//! Every node reports every block and transaction. The first report makes the observer fetch and
//! log the details, and later reports wait for that, so the log describes a thing before it names it.

mod connections;
mod recent;

use std::collections::{HashMap, HashSet};
use std::io::{self, BufRead};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use quarry_core::primitives::{Amount, BlockHash, Txid, Work};
use quarry_core::util::log;
use quarry_core::util::sync::lock;
use quarry_explorer::{StreamEvent, StreamRecord};
use quarry_rpc::results::{
    DecodedInput, DecodedTransaction, GetBlock, GetBlockchainInfo, GetRawTransaction, OutputValue,
    PeerEntry,
};
use quarry_sim::error::LabError;
use quarry_sim::model::event::{Event, Level, Output};
use quarry_sim::model::log::Log;
use serde_json::json;

use self::connections::Connections;
use self::recent::Recent;
use super::client::NodeClient;
use super::parallel::for_each;

/// Maximum number of a node's stored blocks that are logged when the lab connects to it.
const HISTORY: usize = 200;

/// Maximum number of a transaction's recipients whose balances are logged before it is confirmed.
const MAX_RECIPIENTS: usize = 4;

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

/// The state that the streams of all nodes share.
pub(super) struct Observer {
    log: Log,
    blocks: Recent<BlockHash, ()>,
    /// Whether each transaction is logged, which background traffic is not.
    transactions: Recent<Txid, bool>,
    /// The first nodes that each logged transaction pays, padded with zeros.
    recipients: Recent<Txid, [usize; MAX_RECIPIENTS]>,
    /// The nodes for which blocks were mined outside them. A node reports such a block as received.
    miners: Recent<BlockHash, usize>,
    follows_balances: AtomicBool,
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
            recipients: Recent::new(),
            miners: Recent::new(),
            follows_balances: AtomicBool::new(false),
            owners: Mutex::default(),
            mempools: Mutex::default(),
            history: Mutex::default(),
        }
    }

    /// Records that an address belongs to a node's default wallet or to its traffic wallet.
    pub(super) fn add_address(&self, address: String, node: usize, is_traffic: bool) {
        lock(&self.owners).insert(address, Owner { node, is_traffic });
    }

    /// Records that a block, which is about to be submitted to `node`, was mined for that node.
    pub(super) fn credit_block(&self, hash: BlockHash, node: usize) {
        self.miners.set(hash, node);
    }

    /// Starts to log the balances of the nodes, beginning with those of `clients`.
    pub(super) fn follow_balances(&self, clients: &[Arc<NodeClient>]) {
        self.follows_balances.store(true, Ordering::SeqCst);
        for_each(clients, |client| self.log_balance(client));
    }

    /// Logs a node's balance if it has changed. It precedes the record of its cause, so that a
    /// scenario that has seen the cause has the balance too.
    pub(super) fn log_balance(&self, client: &NodeClient) {
        if !self.follows_balances.load(Ordering::SeqCst) {
            return;
        }
        let mut logged = lock(&client.balance);
        // A node that does not respond is asked again with its next event.
        if let Ok(balances) = client.balances()
            && logged.replace(balances) != Some(balances)
        {
            let [confirmed, pending] = balances.map(Amount::to_decimal_string8);
            self.log.push(Event::Balance { node: client.number, confirmed, pending });
        }
    }

    fn log_recipient_balance(&self, client: &NodeClient, txid: Txid) {
        if (self.recipients.peek(txid)).is_some_and(|nodes| nodes.contains(&client.number)) {
            self.log_balance(client);
        }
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
                client.has_sent_event.store(true, Ordering::Relaxed);
                event.trim().clone_into(&mut name);
            } else if let Some(data) = line.strip_prefix("data:") {
                let record = StreamRecord::parse(&name, data).map_err(io::Error::from);
                let handled = record
                    .map_err(failed())
                    .and_then(|record| record.map_or(Ok(()), |record| self.handle(client, record)));
                // A node that is shutting down, or a transaction that is gone, loses one event.
                if let Err(error) = handled {
                    log::debug!(%error, event = name, "cannot describe an event");
                }
            }
        }
        Ok(())
    }

    fn handle(&self, client: &NodeClient, record: StreamRecord) -> Result<(), LabError> {
        let node = client.number;
        let t = self.log.time_of(record.timestamp - client.clock_offset());
        let event = match record.event {
            StreamEvent::BlockSeen { hash, mined, .. } => {
                self.describe_block(client, hash, t)?;
                let mined = mined || self.miners.peek(hash) == Some(node);
                Event::BlockSeen { hash, node, mined }
            }
            StreamEvent::Tip { hash, height } => {
                self.describe_block(client, hash, t)?;
                self.log_balance(client);
                Event::Tip { node, hash, height }
            }
            StreamEvent::Reorg {
                fork_height, old_tip, new_tip, disconnected, connected, ..
            } => Event::Reorg { node, fork_height, old_tip, new_tip, disconnected, connected },
            StreamEvent::TxAdded { txid, .. }
                if self.describe_transaction(client, txid, None, t)? =>
            {
                self.log_recipient_balance(client, txid);
                self.log_mempool(t, node, txid, ADDED);
                return Ok(());
            }
            StreamEvent::TxRemoved { txid, reason }
                if self.transactions.get(txid) == Some(true) =>
            {
                self.log_recipient_balance(client, txid);
                self.log_mempool(t, node, txid, &reason);
                return Ok(());
            }
            StreamEvent::PeerConnected { peer, .. } => {
                self.connections.set_peer(client, &peer, true);
                return Ok(());
            }
            StreamEvent::PeerDisconnected { peer, .. } => {
                self.connections.set_peer(client, &peer, false);
                return Ok(());
            }
            StreamEvent::Gap { .. } => {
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
        let chain: GetBlockchainInfo = client.get("getblockchaininfo", json!([]))?;
        let (hash, height) = (chain.bestblockhash, chain.blocks);
        self.log_history(client, hash)?;
        self.log_balance(client);
        self.log.push(Event::Tip { node, hash, height });
        self.log_mempool_changes(client)?;
        let peers: Vec<PeerEntry> = client.get("getpeerinfo", json!([]))?;
        let peers = peers.iter().map(|peer| peer.peerid.as_str());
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
            let block: GetBlock = client.get("getblock", json!([hash]))?;
            next = block.header.previousblockhash;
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
            let block: GetBlock = client.get("getblock", json!([hash]))?;
            let is_logged = |txid: &&Txid| {
                self.describe_transaction(client, **txid, Some(hash), t).unwrap_or(false)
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
            let tx: GetRawTransaction = client.get("getrawtransaction", json!([txid, 1, block]))?;
            let (inputs, outputs) = (inputs(&tx.decoded), self.outputs(&tx.decoded));
            let owners = lock(&self.owners);
            let is_traffic = |output: &Output| {
                let owner = output.address.as_ref().and_then(|address| owners.get(address));
                owner.is_some_and(|owner| owner.is_traffic)
            };
            if outputs.iter().all(is_traffic) {
                return Ok(false);
            }
            let mut nodes = outputs.iter().filter_map(|output| output.node);
            let recipients = [(); MAX_RECIPIENTS].map(|()| nodes.next().unwrap_or(0));
            self.recipients.set(txid, recipients);
            self.log.push_at(t, Event::Transaction { txid, inputs, outputs });
            Ok(true)
        })
    }

    pub(super) fn outputs(&self, tx: &DecodedTransaction) -> Vec<Output> {
        let owners = lock(&self.owners);
        let outputs = tx.vout.iter().map(|output| {
            let address = output.script_pubkey.address.clone();
            let owner = address.as_ref().and_then(|address| owners.get(address));
            let amount = match &output.value {
                OutputValue::Valid(amount) => amount.0,
                // No node accepts such a transaction.
                OutputValue::TooLarge(_) => Amount::ZERO,
            };
            Output {
                address,
                amount: amount.to_decimal_string8(),
                node: owner.map(|owner| owner.node),
            }
        });
        outputs.collect()
    }
}

/// Returns the outpoints that a decoded transaction spends, as `txid:vout`.
pub(super) fn inputs(tx: &DecodedTransaction) -> Vec<String> {
    let outpoint = |input: &DecodedInput| match input {
        DecodedInput::Spend { txid, vout, .. } => Some(format!("{txid}:{vout}")),
        DecodedInput::Coinbase { .. } => None,
    };
    tx.vin.iter().filter_map(outpoint).collect()
}

/// No processor does 2^64 hashes, so this is exact on every chain that a lab can mine.
fn saturated(work: Work) -> u64 {
    let add = |sum: u64, byte: u8| sum.saturating_mul(256).saturating_add(byte.into());
    work.to_be_bytes().into_iter().fold(0, add)
}

fn block_event(hash: BlockHash, block: &GetBlock, payments: Vec<Txid>) -> Event {
    Event::Block {
        hash,
        parent: block.header.previousblockhash.unwrap_or(BlockHash::ZERO),
        height: block.header.height,
        transactions: block.tx.len(),
        size: block.size,
        payments,
        chain_work: saturated(block.header.chainwork),
    }
}
