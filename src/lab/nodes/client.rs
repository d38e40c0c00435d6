//! The lab's connection to one run of a node: its RPC and its event stream.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quarry_core::primitives::{Amount, BlockHash, Txid};
use quarry_core::util::sync::lock;
use quarry_node::NetworkDir;
use quarry_rpc::results::{
    GetBalances, GetMempoolInfo, GetMiningStatus, GetRawTransaction, MempoolAcceptEntry,
};
use quarry_rpc::{Client, ClientError, RpcError, code};
use quarry_sim::error::LabError;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};

use super::attach::running_node::RunningNode;
use super::onsets::Onsets;
use crate::directory::reachable;

/// Timeout of an RPC call, so that a frozen node cannot block the lab.
const RPC_TIMEOUT: Duration = Duration::from_secs(30);

/// The socket of an event stream, by which another thread can end it.
#[derive(Default)]
struct Stream {
    socket: Option<Arc<TcpStream>>,
    is_closed: bool,
}

/// Reads from the socket of a [`Stream`], without a second file descriptor.
pub(super) struct SharedSocket(Arc<TcpStream>);

impl Read for SharedSocket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.as_ref().read(buffer)
    }
}

pub(super) struct NodeClient {
    pub(super) number: usize,
    /// Its wallet methods use the default wallet.
    pub(super) rpc: Client,
    /// The multiaddr at which other nodes dial it, with its peer ID.
    pub(super) address: String,
    pub(super) peer_id: String,
    /// The payout address of its miner, if it has one.
    pub(super) payout: Option<String>,
    /// The parameters of the last successful call of each control method.
    pub(super) applied: Mutex<BTreeMap<&'static str, Value>>,
    /// The peers that it had when the lab last began to restrict them.
    pub(super) earlier_peers: Mutex<Vec<String>>,
    /// The confirmed and the pending balance that were logged last.
    pub(super) balance: Mutex<Option<[Amount; 2]>>,
    /// The address of its default wallet, as last read. A payment to a frozen node needs no call with it.
    pub(super) wallet_address: Mutex<Option<String>>,
    pub(super) onsets: Mutex<Onsets>,
    /// Held during each of its payments, so that two do not select the same coin.
    pub(super) paying: Mutex<()>,
    /// Whether its event stream is open. A node closes it as soon as it begins to shut down.
    pub(super) is_streaming: AtomicBool,
    /// Whether it has sent an event since the lab last checked that it responds.
    pub(super) has_sent_event: AtomicBool,
    /// Set if the lab has not started the node.
    pub(super) attached: Option<Arc<RunningNode>>,
    /// Where the lab reaches its explorer.
    pub(super) explorer: SocketAddr,
    stream: Mutex<Stream>,
}

impl NodeClient {
    /// Connects to the node with process ID `pid`. Returns `None` if it is not ready yet.
    pub(super) fn open(number: usize, dir: &NetworkDir, pid: u32) -> Option<Self> {
        let rpc = Client::find(dir.path()).ok()?.for_wallet("");
        // `node.json` may be left over from an earlier process.
        let node = Some(rpc.node()).filter(|node| node.pid == pid)?;
        let address = node.p2p.first()?.clone();
        let (_, peer_id) = address.rsplit_once("/p2p/")?;
        // A block that is mined before the saved mempool has been loaded would lack its payments.
        let mempool = rpc.get_within::<GetMempoolInfo>("getmempoolinfo", json!([]), RPC_TIMEOUT);
        mempool.ok().filter(|mempool| mempool.loaded)?;
        let miner = rpc.get_within::<GetMiningStatus>("getminingstatus", json!([]), RPC_TIMEOUT);
        Some(Self {
            number,
            peer_id: peer_id.to_owned(),
            payout: miner.ok().and_then(|miner| miner.address),
            address,
            explorer: reachable(node.explorer?),
            rpc,
            attached: None,
            earlier_peers: Mutex::default(),
            stream: Mutex::default(),
            applied: Mutex::default(),
            balance: Mutex::default(),
            wallet_address: Mutex::default(),
            onsets: Mutex::default(),
            paying: Mutex::default(),
            is_streaming: AtomicBool::new(false),
            has_sent_event: AtomicBool::new(false),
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
            earlier_peers: Mutex::default(),
            applied: Mutex::default(),
            balance: Mutex::default(),
            wallet_address: Mutex::default(),
            onsets: Mutex::default(),
            paying: Mutex::default(),
            is_streaming: AtomicBool::new(false),
            has_sent_event: AtomicBool::new(false),
            explorer: node.explorer,
            stream: Mutex::default(),
            attached: Some(node),
        }
    }

    /// Returns the seconds by which the node's clock is ahead of the lab's.
    pub(super) fn clock_offset(&self) -> f64 {
        let node = self.attached.as_ref();
        node.map_or(0.0, |node| lock(&node.clock).offset())
    }

    /// Renews the lease on an attached node's list of allowed peers, if the lab has set one. A list
    /// that has expired is sent again with the next controls.
    pub(super) fn renew_lease(&self) {
        let mut applied = lock(&self.applied);
        let has_list = applied.get("setallowedpeers").is_some_and(|params| params[0].is_array());
        if has_list && self.attached.as_ref().is_some_and(|node| node.renew_lease()) {
            applied.remove("setallowedpeers");
        }
    }

    /// Opens `/events`, and returns what follows the status line.
    ///
    /// The lab owns the socket, because it must end the stream of a host that has vanished without
    /// closing it. With HTTP/1.0 the response is not chunked.
    pub(super) fn open_events(&self) -> io::Result<BufReader<SharedSocket>> {
        let socket = Arc::new(TcpStream::connect_timeout(&self.explorer, RPC_TIMEOUT)?);
        let mut stream = lock(&self.stream);
        if stream.is_closed {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        stream.socket = Some(Arc::clone(&socket));
        drop(stream);
        let request = format!("GET /events HTTP/1.0\r\nHost: {}\r\n\r\n", self.explorer);
        socket.as_ref().write_all(request.as_bytes())?;
        let (mut reader, mut status) = (BufReader::new(SharedSocket(socket)), String::new());
        reader.read_line(&mut status)?;
        match status.trim().split_once(' ') {
            Some((_, "200 OK")) => Ok(reader),
            Some((_, other)) => Err(io::Error::other(other.to_owned())),
            None => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    /// Ends the event stream for good.
    pub(super) fn close(&self) {
        let mut stream = lock(&self.stream);
        stream.is_closed = true;
        if let Some(socket) = stream.socket.take() {
            // An error means that the connection has ended already.
            let _ = socket.shutdown(Shutdown::Both);
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        lock(&self.stream).is_closed
    }

    /// Calls an RPC method whose result does not matter.
    pub(super) fn call(&self, method: &str, params: Value) -> Result<(), LabError> {
        self.get::<IgnoredAny>(method, params).map(drop)
    }

    /// Calls an RPC method and deserializes its result.
    pub(super) fn get<T: DeserializeOwned>(
        &self,
        method: &str,
        params: Value,
    ) -> Result<T, LabError> {
        self.get_within(method, params, RPC_TIMEOUT)
    }

    pub(super) fn get_within<T: DeserializeOwned>(
        &self,
        method: &str,
        params: Value,
        timeout: Duration,
    ) -> Result<T, LabError> {
        let result = self.rpc.get_within(method, params, timeout);
        result.map_err(|source| LabError::Rpc { node: self.number, source: source.into() })
    }

    /// Returns the confirmed and the pending balance of the default wallet.
    pub(super) fn balances(&self) -> Result<[Amount; 2], LabError> {
        match self.get("getbalances", json!([])) {
            Ok(GetBalances { mine, .. }) => Ok([mine.trusted.0, mine.untrusted_pending.0]),
            // A node that has never mined or been paid has no wallet.
            Err(error) if has_code(&error, code::WALLET_NOT_FOUND) => Ok([Amount::ZERO; 2]),
            Err(error) => Err(error),
        }
    }

    /// Whether the node's chain or its mempool has a transaction.
    pub(super) fn has_transaction(&self, txid: Txid) -> Result<bool, LabError> {
        match self.get::<GetRawTransaction>("getrawtransaction", json!([txid, 1])) {
            Ok(tx) => Ok(tx.blockhash.is_none() || tx.confirmations > Some(0)),
            Err(error) if has_code(&error, code::INVALID_ADDRESS_OR_KEY) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns the reason for which the node's mempool would reject a transaction, if any.
    pub(super) fn reject_reason(&self, hex: &str) -> Result<Option<String>, LabError> {
        let mut entries: Vec<MempoolAcceptEntry> =
            self.get("testmempoolaccept", json!([[hex], 0]))?;
        Ok(entries.pop().and_then(|entry| entry.reject_reason))
    }

    /// Returns a block in hex, as `submitblock` takes it.
    pub(super) fn raw_block(&self, hash: BlockHash) -> Result<String, LabError> {
        self.get("getblock", json!([hash, 0]))
    }

    /// Returns the URL of the node's explorer, if it is on this machine. The dashboard relays the
    /// explorers of all nodes.
    pub(super) fn explorer(&self) -> Option<String> {
        let is_local = self.attached.is_none() || self.explorer.ip().is_loopback();
        is_local.then(|| format!("http://{}/", self.explorer))
    }
}

pub(super) fn has_code(error: &LabError, code: i32) -> bool {
    rejection(error).is_some_and(|it| it.code == code)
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
