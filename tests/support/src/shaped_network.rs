//! Joins running regtest nodes by shaped links, and measures the transfer of one block.
//!
//! The caller owns the processes. Node 0 mines the block, whose transactions are in no mempool.

use std::time::{Duration, Instant};

use quarry_core::consensus::ChainSpec;
use quarry_core::keys::Address;
use quarry_core::primitives::{Encode, OutPoint};
use quarry_rpc::Client;
use serde_json::{Value, json};

use crate::block::{key, signed, to_us};
use crate::harness::poll;

/// Flags of `quarry up` for a node that is passed to [`Network::new`].
pub const FLAGS: [&str; 3] = ["--no-mine", "--allow-peer", "none"];

/// Transactions in the block. They are few and large, so that validation takes negligible time.
const TX_COUNT: usize = 20;
/// Size of a signed transaction with one input, without its outputs.
const TX_BASE_BYTES: usize = 160;
/// Size of a P2PKH output.
const OUTPUT_BYTES: usize = 34;

/// Timeout for the handshakes, and for the links to go quiet.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a link without latency must be quiet. This exceeds sync's 2 s stall timeout.
const QUIET_PERIOD: Duration = Duration::from_secs(3);
/// Bytes that a node may receive in a quiet period. Pings and statuses never stop.
const QUIET_BYTES: u64 = 4_000;

/// The shape of every link, in both directions.
#[derive(Debug, Clone, Copy)]
pub struct Link {
    /// Bits per second, or `None` for no limit.
    pub bandwidth: Option<u64>,
    /// One-way delay.
    pub latency: Duration,
}

impl Link {
    /// Returns how long the bandwidth limit takes to let `bytes` through.
    pub fn sending_time(self, bytes: u64) -> Duration {
        self.bandwidth.map_or(Duration::ZERO, |bits| {
            Duration::from_secs_f64(bytes as f64 * 8.0 / bits as f64)
        })
    }

    pub fn round_trip(self) -> Duration {
        2 * self.latency
    }
}

/// The traffic towards one node in bytes, as counted at each end of its links.
#[derive(Debug, Clone, Copy)]
pub struct Traffic {
    /// Read by the node. This omits data that arrives after the node has abandoned a request.
    pub received: u64,
    /// Written by its peers. This omits connections that have been closed.
    pub sent: u64,
}

impl Traffic {
    /// Returns the greater count, because each of the two can omit data.
    pub fn bytes(self) -> u64 {
        self.received.max(self.sent)
    }

    fn since(self, earlier: Self) -> Self {
        Self {
            received: self.received - earlier.received,
            sent: self.sent.saturating_sub(earlier.sent),
        }
    }
}

/// A block that node 0 has mined, and the starting point of its measurement.
pub struct MinedBlock {
    pub hash: String,
    /// Serialized size in bytes.
    pub size: u64,
    mined_at: Instant,
    traffic_before: Vec<Traffic>,
}

/// The result of [`Network::measure`].
pub struct Transfer {
    /// Time from mining until the block was every node's tip, or `None` after a timeout.
    pub arrival: Option<Duration>,
    /// Traffic towards each node since just before the block was mined.
    pub traffic: Vec<Traffic>,
}

/// Nodes on a common chain, addressed by their index.
pub struct Network {
    nodes: Vec<Client>,
    peer_ids: Vec<String>,
    link: Link,
    /// Mature coinbase outputs that belong to [`key`].
    coins: Vec<OutPoint>,
}

impl Network {
    /// Sets the link rules of new nodes and gives the nodes a common chain. They stay isolated.
    ///
    /// The chain is copied over RPC, so that the connections are slow from their first message and
    /// no node has measured a faster link.
    pub fn new(nodes: Vec<Client>, link: Link) -> Self {
        let peer_id = |node| text(&call(node, "getnodeinfo", json!([]))["peerid"]);
        let mut network =
            Self { peer_ids: nodes.iter().map(peer_id).collect(), nodes, link, coins: Vec::new() };
        let latency = link.latency.as_millis();
        let rule = json!({ "peer": "*", "latency": latency, "bandwidth": link.bandwidth });
        for node in &network.nodes {
            call(node, "setlinks", json!([[rule]]));
        }

        let miner = &network.nodes[0];
        let count = ChainSpec::regtest().coinbase_maturity as usize + TX_COUNT;
        let hashes = call(miner, "generatetoaddress", json!([count, address()]));
        let hashes: Vec<String> = list(&hashes).iter().map(text).collect();
        for hash in &hashes {
            network.copy_block(hash, 1..network.nodes.len());
        }
        for hash in &hashes[..TX_COUNT] {
            let coinbase = text(&call(miner, "getblock", json!([hash]))["tx"][0]);
            let txid = coinbase.parse().expect("a txid");
            network.coins.push(OutPoint { txid, vout: 0 });
        }
        network
    }

    /// Copies a block from node 0 to the `receivers` over RPC.
    pub fn copy_block(&self, hash: &str, receivers: impl IntoIterator<Item = usize>) {
        let block = call(&self.nodes[0], "getblock", json!([hash, 0]));
        for receiver in receivers {
            let rejection = call(&self.nodes[receiver], "submitblock", json!([block]));
            assert!(rejection.is_null(), "block {hash}: {rejection}");
        }
    }

    /// Allows exactly the connections in `edges`, without waiting for them. The second node of
    /// each pair dials the first.
    pub fn allow(&self, edges: &[(usize, usize)]) {
        let mut allowed = vec![Vec::new(); self.nodes.len()];
        for &(listener, dialer) in edges {
            allowed[listener].push(&self.peer_ids[dialer]);
            allowed[dialer].push(&self.nodes[listener].node().p2p[0]);
        }
        for (node, peers) in self.nodes.iter().zip(allowed) {
            call(node, "setallowedpeers", json!([peers]));
        }
    }

    /// Like [`Self::allow`], but waits until the connections are established and quiet.
    pub fn connect(&self, edges: &[(usize, usize)]) {
        self.allow(edges);
        let connected = poll(SETTLE_TIMEOUT, POLL_INTERVAL, || {
            let peers = (0..self.nodes.len()).flat_map(|node| self.peers(node));
            let count = peers.filter(|peer| peer["pingtime"].is_number()).count();
            (count == 2 * edges.len()).then_some(())
        });
        assert!(
            connected.is_some(),
            "the nodes did not connect within {SETTLE_TIMEOUT:?} over {:?}",
            self.link
        );
        // No RPC reports gossipsub's subscriptions, but they have arrived once the links are quiet.
        self.await_quiet();
    }

    /// Mines a block of about `size` bytes on node 0. The coins suffice for one call.
    pub fn mine(&self, size: u64) -> MinedBlock {
        self.mine_burst(size, 1)
    }

    /// Like [`Self::mine`], but divides the bytes among `count` blocks. Returns the last block, with
    /// the size of all.
    pub fn mine_burst(&self, size: u64, count: usize) -> MinedBlock {
        let outputs = (size as usize / TX_COUNT - TX_BASE_BYTES) / OUTPUT_BYTES;
        let encoded =
            |coin: &OutPoint| hex::encode(signed(*coin, vec![to_us(1_000); outputs]).to_bytes());
        let transactions: Vec<String> = self.coins.iter().map(encoded).collect();
        let miner = &self.nodes[0];
        let traffic_before = self.traffic();
        let generate =
            |part: &[String]| text(&call(miner, "generateblock", json!([address(), part]))["hash"]);
        let mut hashes = Vec::from_iter(transactions.chunks(TX_COUNT / count).map(generate));
        let mined_at = Instant::now();
        let size = |hash: &String| number(&call(miner, "getblock", json!([hash]))["size"]);
        MinedBlock {
            size: hashes.iter().map(size).sum(),
            hash: hashes.pop().expect("a block was mined"),
            mined_at,
            traffic_before,
        }
    }

    /// Waits until `block` is every node's tip, at most until `timeout` after it was mined. If it
    /// arrives, also waits until the links are quiet, so that a late second copy is counted.
    pub fn measure(&self, block: &MinedBlock, timeout: Duration) -> Transfer {
        let has_arrived = self.nodes[1..].iter().all(|node| {
            let remaining = timeout.saturating_sub(block.mined_at.elapsed());
            // A timeout of 0 would wait forever.
            let params = json!([block.hash, remaining.as_millis().max(1)]);
            call(node, "waitforblock", params)["hash"] == block.hash
        });
        let arrival = has_arrived.then(|| block.mined_at.elapsed());
        if has_arrived {
            self.await_quiet();
        }
        Transfer { arrival, traffic: self.traffic_since(&block.traffic_before) }
    }

    /// Returns a node's `getpeerinfo`.
    pub fn peers(&self, node: usize) -> Vec<Value> {
        list(&call(&self.nodes[node], "getpeerinfo", json!([]))).to_vec()
    }

    /// Waits until only pings and statuses cross the links. Gives up after [`SETTLE_TIMEOUT`],
    /// when the byte counts already show the excess traffic.
    fn await_quiet(&self) {
        // A request in flight needs up to two round trips: protocol negotiation, then the response.
        let period = QUIET_PERIOD + 2 * self.link.round_trip();
        let (mut quiet_since, mut before) = (Instant::now(), self.traffic());
        poll(SETTLE_TIMEOUT, POLL_INTERVAL, || {
            let traffic = self.traffic_since(&before);
            if traffic.iter().any(|node| node.bytes() > QUIET_BYTES) {
                (quiet_since, before) = (Instant::now(), self.traffic());
            }
            (quiet_since.elapsed() >= period).then_some(())
        });
    }

    fn traffic(&self) -> Vec<Traffic> {
        let peers = (0..self.nodes.len()).flat_map(|node| self.peers(node));
        let peers: Vec<Value> = peers.collect();
        let towards = |(node, id): (&Client, &String)| {
            let connections = peers.iter().filter(|peer| peer["peerid"] == *id);
            Traffic {
                received: number(&call(node, "getnettotals", json!([]))["totalbytesrecv"]),
                sent: connections.map(|peer| number(&peer["bytessent"])).sum(),
            }
        };
        self.nodes.iter().zip(&self.peer_ids).map(towards).collect()
    }

    fn traffic_since(&self, before: &[Traffic]) -> Vec<Traffic> {
        let pairs = self.traffic().into_iter().zip(before);
        pairs.map(|(now, before)| now.since(*before)).collect()
    }
}

fn address() -> String {
    let owner = key().public_key().pubkey_hash();
    Address::new(owner, ChainSpec::regtest().address_version).to_string()
}

fn call(node: &Client, method: &str, params: Value) -> Value {
    node.call_by_name(method, params).unwrap_or_else(|error| panic!("{method} failed: {error}"))
}

fn text(value: &Value) -> String {
    value.as_str().expect("a string").to_owned()
}

fn number(value: &Value) -> u64 {
    value.as_u64().expect("a number")
}

fn list(value: &Value) -> &[Value] {
    value.as_array().expect("an array")
}
