//! Turns the `/events` streams of the nodes into the lab's events.
//!
//! Every node reports every block and transaction. The first report makes the observer fetch and
//! log the details, and later reports wait for that, so the log describes a thing before it names it.

mod connections;
mod recent;

use std::array;
use std::collections::{HashMap, HashSet};
use std::io::{self, BufRead};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use quarry_core::primitives::{Amount, BlockHash, Txid, Work};
use quarry_core::util::log;
use quarry_core::util::sync::lock;
use quarry_explorer::{StreamEvent, StreamRecord};
use quarry_rpc::requests;
use quarry_rpc::results::{DecodedInput, DecodedTransaction, GetBlock, OutputValue};
use quarry_sim::error::LabError;
use quarry_sim::model::event::{Event, Level, Output};
use quarry_sim::model::log::Log;

use self::connections::Connections;
use self::recent::Recent;
use super::client::NodeClient;
use super::parallel::for_each;

/// Maximum number of a node's stored blocks that are logged when the lab connects to it.
const MAX_HISTORY: usize = 200;

/// Maximum number of a transaction's recipients whose balances are logged before it is confirmed.
const MAX_RECIPIENTS: usize = 4;
/// Pads a list of recipients. Node numbers start at 1.
const NO_NODE: usize = 0;

/// The mempool state of a transaction that a node has.
const ADDED: &str = "added";
/// The mempool state of a transaction that left while the lab was not following the node.
const LOST: &str = "lost";

/// The owner of an address.
#[derive(Debug, Clone, Copy)]
struct Owner {
    node: usize,
    /// Whether the address is that of the node's background traffic, rather than its default
    /// wallet.
    is_traffic: bool,
}

/// Writes the events of all nodes to the lab's log. One thread per node calls `follow`.
pub(super) struct Observer {
    log: Log,
    /// The blocks that have been logged.
    blocks: Recent<BlockHash, ()>,
    /// Whether each transaction is in the log. Background traffic is not.
    transactions: Recent<Txid, bool>,
    /// The first nodes that each logged transaction pays, padded with [`NO_NODE`].
    recipients: Recent<Txid, [usize; MAX_RECIPIENTS]>,
    /// The node that gets the credit for each block that was mined outside it, as in a browser. That
    /// node reports the block as received.
    miners: Recent<BlockHash, usize>,
    /// Whether changes of the nodes' balances are logged.
    follows_balances: AtomicBool,
    /// The owner of each address that the lab knows.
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

    /// Records that an address belongs to a node's default wallet.
    pub(super) fn add_wallet_address(&self, address: String, node: usize) {
        lock(&self.owners).insert(address, Owner { node, is_traffic: false });
    }

    /// Records that an address belongs to a node's traffic wallet.
    pub(super) fn add_traffic_address(&self, address: String, node: usize) {
        lock(&self.owners).insert(address, Owner { node, is_traffic: true });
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

    /// Logs a node's balance if it has changed. Call this before logging the event that changed it,
    /// so that a scenario that reacts to the event sees the new balance.
    pub(super) fn log_balance(&self, client: &NodeClient) {
        if !self.follows_balances.load(Ordering::SeqCst) {
            return;
        }
        let mut logged = client.wallet.lock_logged_balances();
        // A node that does not respond is asked again with its next event.
        if let Ok(balances) = client.balances()
            && logged.replace(balances) != Some(balances)
        {
            self.log.push(Event::Balance {
                node: client.number,
                confirmed: balances.confirmed.to_decimal_string8(),
                pending: balances.pending.to_decimal_string8(),
            });
        }
    }

    /// Logs the node's balance if the transaction pays that node.
    fn log_recipient_balance(&self, client: &NodeClient, txid: Txid) {
        if self.recipients.peek(txid).is_some_and(|nodes| nodes.contains(&client.number)) {
            self.log_balance(client);
        }
    }

    /// Logs a node's current state, calls `ready`, and logs its events until its stream ends.
    pub(super) fn follow(&self, client: &NodeClient, ready: impl FnOnce()) -> Result<(), LabError> {
        self.connections.add_node(client);
        if let Some(payout) = &client.payout {
            self.add_wallet_address(payout.clone(), client.number);
        }
        let stream = client.open_events().map_err(stream_error)?;
        // The stream is opened first, so that no change falls between the state and the events.
        self.log_state(client)?;
        ready();

        let mut event_name = String::new();
        for line in stream.lines() {
            let line = line.map_err(stream_error)?;
            if let Some(name) = line.strip_prefix("event:") {
                client.events.record_activity();
                name.trim().clone_into(&mut event_name);
            } else if let Some(data) = line.strip_prefix("data:") {
                let result = match StreamRecord::parse(&event_name, data) {
                    Ok(Some(record)) => self.handle(client, record),
                    Ok(None) => Ok(()),
                    Err(error) => Err(stream_error(error.into())),
                };
                // A node that is shutting down, or a transaction that is gone, loses one event.
                if let Err(error) = result {
                    log::debug!(%error, event = event_name, "cannot describe an event");
                }
            }
        }
        Ok(())
    }

    /// Logs one event of a node, with its time converted to the lab's clock.
    fn handle(&self, client: &NodeClient, record: StreamRecord) -> Result<(), LabError> {
        let node = client.number;
        let time = self.log.time_of(record.timestamp - client.clock_offset());
        match record.event {
            StreamEvent::BlockSeen { hash, mined, .. } => {
                self.describe_block(client, hash, time)?;
                let mined = mined || self.miners.peek(hash) == Some(node);
                self.log.push_at(time, Event::BlockSeen { hash, node, mined });
            }
            StreamEvent::Tip { hash, height } => {
                self.describe_block(client, hash, time)?;
                self.log_balance(client);
                self.log.push_at(time, Event::Tip { node, hash, height });
            }
            StreamEvent::Reorg {
                fork_height, old_tip, new_tip, disconnected, connected, ..
            } => {
                let reorg =
                    Event::Reorg { node, fork_height, old_tip, new_tip, disconnected, connected };
                self.log.push_at(time, reorg);
            }
            StreamEvent::TxAdded { txid, .. } => {
                let containing_block = None;
                let is_logged = self.describe_transaction(client, txid, containing_block, time)?;
                if is_logged {
                    self.log_recipient_balance(client, txid);
                    self.log_mempool(time, node, txid, ADDED);
                }
            }
            StreamEvent::TxRemoved { txid, reason } => {
                let is_logged = self.transactions.get(txid) == Some(true);
                if is_logged {
                    self.log_recipient_balance(client, txid);
                    self.log_mempool(time, node, txid, &reason);
                }
            }
            StreamEvent::PeerConnected { peer, .. } => self.connections.add_peer(client, &peer),
            StreamEvent::PeerDisconnected { peer, .. } => {
                self.connections.remove_peer(client, &peer)
            }
            StreamEvent::Gap { .. } => {
                let text = format!("the lab fell behind node {node} and missed some of its events");
                self.log.note(Level::Warning, text);
                self.log_state(client)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn is_logged(&self, txid: Txid) -> bool {
        self.transactions.peek(txid) == Some(true)
    }

    /// Logs that a transaction has entered a node's mempool (`ADDED`), or why it has left.
    fn log_mempool(&self, time: f64, node: usize, txid: Txid, state: &str) {
        let mut mempools = lock(&self.mempools);
        let mempool = mempools.entry(node).or_default();
        if state == ADDED {
            mempool.insert(txid);
        } else {
            mempool.remove(&txid);
        }
        self.log.push_at(time, Event::Mempool { txid, node, state: state.to_owned() });
    }

    /// Logs how a node's mempool has changed while the lab was not following it, as after a crash.
    fn log_mempool_changes(&self, client: &NodeClient) -> Result<(), LabError> {
        let node = client.number;
        let time = self.log.now();
        let txids = client.get(&requests::getrawmempool())?;
        let actual: HashSet<Txid> =
            txids.into_iter().filter(|txid| self.is_logged(*txid)).collect();
        let logged = lock(&self.mempools).get(&node).cloned().unwrap_or_default();
        for txid in logged.difference(&actual) {
            self.log_mempool(time, node, *txid, LOST);
        }
        for txid in actual.difference(&logged) {
            self.log_mempool(time, node, *txid, ADDED);
        }
        Ok(())
    }

    /// Logs a node's tip, the blocks that lead to it, its mempool and its peers.
    fn log_state(&self, client: &NodeClient) -> Result<(), LabError> {
        let chain = client.get(&requests::getblockchaininfo())?;
        let hash = chain.bestblockhash;
        self.log_history(client, hash)?;
        self.log_balance(client);
        self.log.push(Event::Tip { node: client.number, hash, height: chain.blocks });
        self.log_mempool_changes(client)?;
        let peers = client.get(&requests::getpeerinfo())?;
        let peer_ids = peers.iter().map(|peer| peer.peerid.as_str()).collect();
        self.connections.set_peers(client, &peer_ids);
        Ok(())
    }

    /// Logs the latest blocks up to `tip` that the log lacks, the oldest first.
    fn log_history(&self, client: &NodeClient, tip: BlockHash) -> Result<(), LabError> {
        let _one_at_a_time = lock(&self.history);
        let mut unknown = Vec::new();
        let mut next = Some(tip);
        while let Some(hash) = next
            && unknown.len() < MAX_HISTORY
            && self.blocks.get(hash).is_none()
        {
            let block = client.get(&requests::getblock(hash))?;
            next = block.header.previousblockhash;
            unknown.push((hash, block));
        }
        for (hash, block) in unknown.into_iter().rev() {
            self.blocks.get_or_try(hash, || {
                let payments =
                    block.tx.iter().copied().filter(|txid| self.is_logged(*txid)).collect();
                self.log.push(block_event(hash, &block, payments));
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Logs a block and its transactions, unless that has been done.
    fn describe_block(
        &self,
        client: &NodeClient,
        hash: BlockHash,
        time: f64,
    ) -> Result<(), LabError> {
        self.blocks.get_or_try(hash, || {
            let block = client.get(&requests::getblock(hash))?;
            let mut payments = Vec::new();
            // The first transaction is the coinbase.
            for &txid in block.tx.iter().skip(1) {
                let is_logged =
                    self.describe_transaction(client, txid, Some(hash), time).unwrap_or(false);
                if is_logged {
                    payments.push(txid);
                }
            }
            let guest_block = self.guest_block(client, hash, &block);
            self.log.push_at(time, block_event(hash, &block, payments));
            if let Some(event) = guest_block {
                self.log.push_at(time, event);
            }
            Ok(())
        })
    }

    /// Returns the event for a new block that looks like a guest's. Nodes do not report which peer has
    /// sent a block, so its coinbase decides.
    fn guest_block(&self, client: &NodeClient, hash: BlockHash, block: &GetBlock) -> Option<Event> {
        if self.connections.guests().is_empty() {
            return None;
        }
        let request = requests::getrawtransaction_in_block(*block.tx.first()?, Some(hash));
        let coinbase = client.get(&request).ok()?;
        let reward = self.outputs(&coinbase.decoded).into_iter().next()?;
        reward.node.is_none().then_some(Event::GuestBlock { hash, address: reward.address })
    }

    /// Logs a transaction unless that has been done. Returns false for background traffic.
    fn describe_transaction(
        &self,
        client: &NodeClient,
        txid: Txid,
        block: Option<BlockHash>,
        time: f64,
    ) -> Result<bool, LabError> {
        self.transactions.get_or_try(txid, || {
            let tx = client.get(&requests::getrawtransaction_in_block(txid, block))?;
            let inputs = inputs(&tx.decoded);
            let outputs = self.outputs(&tx.decoded);

            let owners = lock(&self.owners);
            let is_traffic = |output: &Output| {
                let owner = output.address.as_ref().and_then(|address| owners.get(address));
                owner.is_some_and(|owner| owner.is_traffic)
            };
            if outputs.iter().all(is_traffic) {
                return Ok(false);
            }

            let mut nodes = outputs.iter().filter_map(|output| output.node);
            let recipients = array::from_fn(|_| nodes.next().unwrap_or(NO_NODE));
            self.recipients.set(txid, recipients);
            self.log.push_at(time, Event::Transaction { txid, inputs, outputs });
            Ok(true)
        })
    }

    /// Describes the outputs of a transaction, each with the node that owns its address.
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

fn stream_error(error: io::Error) -> LabError {
    LabError::io("read the event stream")(error)
}

/// Returns the outpoints that a decoded transaction spends, as `txid:vout`.
pub(super) fn inputs(tx: &DecodedTransaction) -> Vec<String> {
    let outpoint = |input: &DecodedInput| match input {
        DecodedInput::Spend { txid, vout, .. } => Some(format!("{txid}:{vout}")),
        DecodedInput::Coinbase { .. } => None,
    };
    tx.vin.iter().filter_map(outpoint).collect()
}

/// Converts chain work to a `u64`. No processor does 2^64 hashes, so the result is exact on every
/// chain that a lab can mine.
fn saturating_u64(work: Work) -> u64 {
    let append_byte = |sum: u64, byte: u8| sum.saturating_mul(256).saturating_add(byte.into());
    work.to_be_bytes().into_iter().fold(0, append_byte)
}

fn block_event(hash: BlockHash, block: &GetBlock, payments: Vec<Txid>) -> Event {
    Event::Block {
        hash,
        parent: block.header.previousblockhash.unwrap_or(BlockHash::ZERO),
        height: block.header.height,
        transactions: block.tx.len(),
        size: block.size,
        payments,
        chain_work: saturating_u64(block.header.chainwork),
    }
}
