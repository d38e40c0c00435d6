//! Reads the state of the nodes, and keeps what the invariants need to know about their past.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::client::{Client, list, number, text};
use crate::health::{self, Log};
use crate::mempools::Mempool;
use crate::tips::{Block, BlockTree, ChainView};
use crate::topology::{Link, NodeId, link};

/// The running nodes' state. It is read node by node, so it is consistent only once they are quiet.
#[derive(Default)]
pub struct Snapshot {
    pub chains: BTreeMap<NodeId, ChainView>,
    pub mempools: BTreeMap<NodeId, Mempool>,
    /// The size of the largest mempool.
    pub mempool_bytes: u64,
}

impl Snapshot {
    /// The links that at least one end reports.
    pub fn links(&self) -> BTreeSet<Link> {
        let chains = self.chains.iter();
        let links = chains.flat_map(|(id, view)| view.peers.iter().map(|peer| link(*id, *peer)));
        links.collect()
    }
}

/// What is known about one node.
struct Node {
    /// `None` while the node is stopped.
    client: Option<Client>,
    log: Log,
    /// Its former and current tips, without those that are ancestors of a later one.
    tips: BTreeSet<String>,
    invalidated: Option<String>,
    latest_now: u64,
}

pub struct Observer {
    dir: PathBuf,
    are_counters_optional: bool,
    nodes: BTreeMap<NodeId, Node>,
    by_peer_id: BTreeMap<String, NodeId>,
    pub tree: BlockTree,
}

impl Observer {
    pub fn new(dir: &Path, are_counters_optional: bool) -> Self {
        Self {
            dir: dir.to_owned(),
            are_counters_optional,
            nodes: BTreeMap::new(),
            by_peer_id: BTreeMap::new(),
            tree: BlockTree::default(),
        }
    }

    pub fn on_started(&mut self, id: NodeId) -> Result<(), String> {
        let client = Client::find(&self.dir.join(format!("node{id}")))?;
        let info = client.call("getnodeinfo", json!([])).map_err(blame(id))?;
        self.by_peer_id.insert(text(&info["peerid"]).to_owned(), id);
        let node = self.nodes.entry(id).or_insert_with(|| Node {
            client: None,
            log: Log::new(self.dir.join(format!("node{id}.log"))),
            tips: BTreeSet::new(),
            invalidated: None,
            latest_now: 0,
        });
        node.client = Some(client);
        Ok(())
    }

    pub fn on_stopped(&mut self, id: NodeId) {
        self.node(id).client = None;
    }

    pub fn on_killed(&mut self, id: NodeId) {
        self.on_stopped(id);
        // Blocks from peers need not be durable yet.
        self.node(id).tips.clear();
    }

    pub fn on_invalidated(&mut self, id: NodeId, hash: String) -> Result<(), String> {
        let client = self.nodes[&id].client.as_ref().expect("the node runs");
        fetch_chain(&mut self.tree, client, &hash).map_err(blame(id))?;
        self.node(id).invalidated = Some(hash);
        Ok(())
    }

    /// Forgets a node's invalidation. Returns whether it had one.
    pub fn on_reconsidered(&mut self, id: NodeId) -> bool {
        self.node(id).invalidated.take().is_some()
    }

    /// Reads all running nodes. Fails if one does not respond or has penalized a peer.
    pub fn snapshot(&mut self) -> Result<Snapshot, String> {
        let mut snapshot = Snapshot::default();
        for id in self.running() {
            self.read(id, &mut snapshot).map_err(blame(id))?;
        }
        Ok(snapshot)
    }

    /// Checks the counters of the running nodes, and the logs of all.
    pub fn check_health(&mut self) -> Result<(), String> {
        for (id, node) in &mut self.nodes {
            node.log.check().map_err(blame(*id))?;
            if let Some(client) = &node.client {
                let metrics = client.metrics().map_err(blame(*id))?;
                health::check_counters(&metrics, self.are_counters_optional).map_err(blame(*id))?;
            }
        }
        Ok(())
    }

    /// Returns why `node` would reject a transaction of `holder`, or `None` if it would accept it.
    pub fn reject_reason(&self, node: NodeId, holder: NodeId, txid: &str) -> Option<String> {
        let call = |id: NodeId, method, params| {
            let client = self.nodes[&id].client.as_ref()?;
            // Without a reason the check is repeated, and the next snapshot reports a dead node.
            client.call(method, params).ok()
        };
        let hex = call(holder, "getrawtransaction", json!([txid]))?;
        let results = call(node, "testmempoolaccept", json!([[hex]]))?;
        results[0]["reject-reason"].as_str().map(str::to_owned)
    }

    /// Describes every running node in a line, for a failure report.
    pub fn describe(&self) -> String {
        let describe = |(id, node): (&NodeId, &Node)| {
            let Some(client) = &node.client else {
                return format!("node {id}: stopped");
            };
            let methods = ["getblockchaininfo", "getmempoolinfo", "getpeerinfo"];
            let [chain, mempool, peers] = match client.batch(methods.map(|name| (name, json!([]))))
            {
                Ok(results) => results,
                Err(error) => return format!("node {id}: {error}"),
            };
            let peers = list(&peers).iter().map(|peer| {
                let id = self.by_peer_id.get(text(&peer["peerid"])).unwrap_or(&0);
                let (height, score) = (&peer["synced_blocks"], &peer["score"]);
                format!("{id} (height {height}, score {score})")
            });
            format!(
                "node {id}: height {}, headers {}, tip {:.8}, mempool {}, peers {}, warnings {}",
                chain["blocks"],
                chain["headers"],
                text(&chain["bestblockhash"]),
                mempool["size"],
                peers.collect::<Vec<_>>().join(" "),
                chain["warnings"],
            )
        };
        let lines: Vec<_> = self.nodes.iter().map(describe).collect();
        lines.join("\n")
    }

    fn node(&mut self, id: NodeId) -> &mut Node {
        self.nodes.get_mut(&id).expect("the node has started")
    }

    fn running(&self) -> Vec<NodeId> {
        let running = self.nodes.iter().filter(|(_, node)| node.client.is_some());
        running.map(|(id, _)| *id).collect()
    }

    fn read(&mut self, id: NodeId, snapshot: &mut Snapshot) -> Result<(), String> {
        let node = self.nodes.get_mut(&id).expect("the node has started");
        let client = node.client.as_ref().expect("the node runs");
        let [tips, mempool, peers, totals] = client.batch([
            ("getchaintips", json!([])),
            ("getrawmempool", json!([true])),
            ("getpeerinfo", json!([])),
            ("getnettotals", json!([])),
        ])?;
        health::check_scores(&peers)?;

        let with_status = |statuses: &'static [&str]| {
            let tips = list(&tips).iter();
            let tips = tips.filter(move |tip| statuses.contains(&text(&tip["status"])));
            tips.map(|tip| (text(&tip["hash"]), number(&tip["height"])))
        };
        let (tip, _) = with_status(&["active"]).next().expect("one tip is active");
        fetch_chain(&mut self.tree, client, tip)?;
        if !node.tips.contains(tip) {
            node.tips.retain(|old| !self.tree.contains(tip, old));
            node.tips.insert(tip.to_owned());
        }
        let forks = with_status(&["valid-fork", "valid-headers"]);
        let fork_height = forks.map(|(_, height)| height).max().unwrap_or(0);

        // `timemillis` follows the mock time. A node has the system time whenever it starts.
        let now = number(&totals["timemillis"]) / 1_000;
        let system = SystemTime::now().duration_since(UNIX_EPOCH);
        let system = system.expect("the clock is after 1970").as_secs();
        node.latest_now = node.latest_now.max(now).max(system);

        let mut connected = BTreeSet::new();
        for peer in list(&peers).iter().map(|peer| text(&peer["peerid"])) {
            let known = self.by_peer_id.get(peer);
            connected.insert(*known.ok_or(format!("its peer {peer} is not part of the walk"))?);
        }
        let view = ChainView {
            tip: tip.to_owned(),
            peers: connected,
            former_tips: node.tips.clone(),
            fork_height,
            invalidated: node.invalidated.clone(),
            now,
            latest_now: node.latest_now,
        };
        snapshot.chains.insert(id, view);

        let entries = mempool.as_object().expect("a verbose mempool is an object");
        let bytes = entries.values().map(|entry| number(&entry["vsize"])).sum();
        snapshot.mempool_bytes = snapshot.mempool_bytes.max(bytes);
        let with_parents = |(txid, entry): (&String, &Value)| {
            let parents = list(&entry["depends"]).iter();
            (txid.clone(), parents.map(|txid| text(txid).to_owned()).collect())
        };
        snapshot.mempools.insert(id, entries.iter().map(with_parents).collect());
        Ok(())
    }
}

/// Adds a block and its missing ancestors to the tree.
fn fetch_chain(tree: &mut BlockTree, client: &Client, tip: &str) -> Result<(), String> {
    let mut next = Some(tip.to_owned());
    while let Some(hash) = next.filter(|hash| !tree.0.contains_key(hash)) {
        let found = client.call("getblock", json!([hash]))?;
        next = found["previousblockhash"].as_str().map(str::to_owned);
        let block = Block {
            parent: next.clone(),
            height: number(&found["height"]),
            time: number(&found["time"]),
            size: number(&found["size"]),
        };
        tree.0.insert(hash, block);
    }
    Ok(())
}

/// Returns a function that names the node in an error.
fn blame(id: NodeId) -> impl Fn(String) -> String {
    move |error| format!("node {id}: {error}")
}
