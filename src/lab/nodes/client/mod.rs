//! The lab's connection to one run of a node: its RPC and its event stream.

mod applied_controls;
mod event_stream;
mod wallet_state;

use std::io::{self, BufRead};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quarry_core::primitives::{BlockHash, Txid};
use quarry_node::NetworkDir;
use quarry_rpc::requests::{self, Request};
use quarry_rpc::results::{GetBalances, SubmitBlock};
use quarry_rpc::{Client, ClientError, RpcError, code};
use quarry_sim::error::LabError;
use serde::de::DeserializeOwned;

use self::applied_controls::{AppliedControls, Control};
use self::event_stream::EventStream;
pub(super) use self::wallet_state::Balances;
use self::wallet_state::WalletState;
use super::attach::running_node::RunningNode;
use super::onsets::Onsets;
use crate::directory::reachable;

/// Timeout of an RPC call, so that a frozen node cannot block the lab.
const RPC_TIMEOUT: Duration = Duration::from_secs(30);

/// The connection to one run of a node. A node that restarts gets a new client, so nothing that the
/// lab remembers here outlasts the run.
pub(super) struct NodeClient {
    /// The node's number in the lab, counted from 1.
    pub(super) number: usize,
    /// The RPC client. Wallet methods use the node's default wallet.
    pub(super) rpc: Client,
    /// The multiaddr at which other nodes dial the node, with its peer ID.
    pub(super) address: String,
    pub(super) peer_id: String,
    /// The payout address of the node's miner, if it has one.
    pub(super) payout: Option<String>,
    /// The address at which the lab reaches the node's explorer.
    pub(super) explorer: SocketAddr,
    /// Set if the lab has not started the node.
    pub(super) attached: Option<Arc<RunningNode>>,
    pub(super) events: EventStream,
    pub(super) wallet: WalletState,
    /// When the lab first saw each of the problems that the node reports.
    pub(super) onsets: Mutex<Onsets>,
    /// The peers, link shapes and hash rate that the lab has sent to the node.
    controls: AppliedControls,
}

impl NodeClient {
    /// Connects to the node with process ID `pid`. Returns `None` if it is not ready yet.
    pub(super) fn open(number: usize, dir: &NetworkDir, pid: u32) -> Option<Self> {
        let rpc = Client::find(dir.path()).ok()?.for_wallet("");
        let node = rpc.node();
        // `node.json` may be left over from an earlier process.
        if node.pid != pid {
            return None;
        }
        let address = node.p2p.first()?.clone();
        let (_, peer_id) = address.rsplit_once("/p2p/")?;

        // A block that is mined before the saved mempool has been loaded would lack its payments.
        let mempool = rpc.get_within(&requests::getmempoolinfo(), RPC_TIMEOUT).ok()?;
        if !mempool.loaded {
            return None;
        }

        let miner = rpc.get_within(&requests::getminingstatus(), RPC_TIMEOUT);
        Some(Self {
            number,
            peer_id: peer_id.to_owned(),
            payout: miner.ok().and_then(|miner| miner.address),
            address,
            explorer: reachable(node.explorer?),
            rpc,
            attached: None,
            events: EventStream::default(),
            wallet: WalletState::default(),
            onsets: Mutex::default(),
            controls: AppliedControls::default(),
        })
    }

    /// Connects to a node that the lab has not started.
    pub(super) fn attached(number: usize, node: Arc<RunningNode>) -> Self {
        Self {
            number,
            rpc: node.rpc.clone(),
            address: node.address.clone(),
            peer_id: node.peer_id.clone(),
            payout: node.payout.clone(),
            explorer: node.explorer,
            attached: Some(node),
            events: EventStream::default(),
            wallet: WalletState::default(),
            onsets: Mutex::default(),
            controls: AppliedControls::default(),
        }
    }

    /// Returns the seconds by which the node's clock is ahead of the lab's.
    pub(super) fn clock_offset(&self) -> f64 {
        self.attached.as_deref().map_or(0.0, RunningNode::clock_offset)
    }

    /// Calls the control methods whose parameters differ from those of the last call.
    pub(super) fn send_controls(
        &self,
        controls: impl IntoIterator<Item = Control>,
    ) -> Result<(), LabError> {
        self.controls.update(controls, |control| self.get(control).map(drop))
    }

    /// Makes the next [`Self::send_controls`] send every control.
    pub(super) fn forget_controls(&self) {
        self.controls.forget();
    }

    /// Keeps the lab's list of allowed peers in force at an attached node.
    pub(super) fn renew_lease(&self) {
        self.controls.renew_lease(self.attached.as_deref());
    }

    /// Returns the IDs of the peers that an attached node had before the lab restricted it.
    pub(super) fn earlier_peers(&self) -> Vec<String> {
        self.controls.earlier_peers(self.attached.as_deref())
    }

    /// Opens the node's event stream, and returns what follows the HTTP status line.
    pub(super) fn open_events(&self) -> io::Result<impl BufRead> {
        self.events.open(self.explorer, RPC_TIMEOUT)
    }

    /// Calls an RPC method and deserializes its result.
    pub(super) fn get<T: DeserializeOwned>(&self, request: &Request<T>) -> Result<T, LabError> {
        self.get_within(request, RPC_TIMEOUT)
    }

    /// Like `get`, with another timeout.
    pub(super) fn get_within<T: DeserializeOwned>(
        &self,
        request: &Request<T>,
        timeout: Duration,
    ) -> Result<T, LabError> {
        self.rpc
            .get_within(request, timeout)
            .map_err(|source| LabError::Rpc { node: self.number, source: source.into() })
    }

    /// Returns the confirmed and the pending balance of the default wallet.
    pub(super) fn balances(&self) -> Result<Balances, LabError> {
        match self.get(&requests::getbalances()) {
            Ok(GetBalances { mine, .. }) => {
                Ok(Balances { confirmed: mine.trusted.0, pending: mine.untrusted_pending.0 })
            }
            // A node that has never mined or been paid has no wallet.
            Err(error) if has_code(&error, code::WALLET_NOT_FOUND) => Ok(Balances::ZERO),
            Err(error) => Err(error),
        }
    }

    /// Whether the node's chain or its mempool has a transaction.
    pub(super) fn has_transaction(&self, txid: Txid) -> Result<bool, LabError> {
        match self.get(&requests::getrawtransaction_decoded(txid)) {
            // Without a block hash, it is in the mempool. Without confirmations, its block is
            // stale.
            Ok(tx) => Ok(tx.blockhash.is_none() || tx.confirmations > Some(0)),
            Err(error) if has_code(&error, code::INVALID_ADDRESS_OR_KEY) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns the reason for which the node's mempool would reject a transaction, if any.
    pub(super) fn reject_reason(&self, hex: &str) -> Result<Option<String>, LabError> {
        let mut entries = self.get(&requests::testmempoolaccept_any_fee(hex))?;
        Ok(entries.pop().and_then(|entry| entry.reject_reason))
    }

    /// Returns a block in hex, as `submitblock` takes it.
    pub(super) fn raw_block(&self, hash: BlockHash) -> Result<String, LabError> {
        self.get(&requests::getblock_hex(hash))
    }

    /// Submits a block in hex. Returns the BIP22 reason, unless the node has accepted the block.
    pub(super) fn submit_block(&self, hex: &str) -> Result<Option<String>, LabError> {
        let response = self.get(&requests::submitblock(hex))?;
        Ok(response.map(|SubmitBlock(reason)| reason))
    }

    /// Returns the URL of the node's explorer, if it is on this machine. The dashboard relays the
    /// explorers of all nodes.
    pub(super) fn explorer_url(&self) -> Option<String> {
        let is_local = self.attached.is_none() || self.explorer.ip().is_loopback();
        is_local.then(|| format!("http://{}/", self.explorer))
    }
}

/// Returns true if a node has responded with this JSON-RPC error code.
pub(super) fn has_code(error: &LabError, code: i32) -> bool {
    rejection(error).is_some_and(|rejection| rejection.code == code)
}

/// Returns the JSON-RPC error with which a node has responded, if `error` is one.
pub(super) fn rejection(error: &LabError) -> Option<&RpcError> {
    let LabError::Rpc { source, .. } = error else {
        return None;
    };
    match source.downcast_ref()? {
        ClientError::Rpc(rejection) => Some(rejection),
        _ => None,
    }
}
