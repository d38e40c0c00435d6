//! Tests with whole network tasks on loopback.

mod controls;
mod public_port;
mod slots;
mod stalls;
mod tip_reports;

use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry_chain::testing::TestChain;
use quarry_core::primitives::BlockHash;
use quarry_mempool::testing::Running;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;

use crate::testing::ms;
use crate::{AllowedPeer, BanTarget, Config, Controls, NetworkHandle, PeerInfo, start};

/// Upper bound on every wait, to turn a hang into a failure.
const TIMEOUT: Duration = Duration::from_secs(120);

struct Node {
    network: NetworkHandle,
    runtime: Runtime,
    _mempool: Running,
    chain: TestChain,
    dir: TempDir,
}

impl Node {
    /// Starts a node that allows no peers.
    fn isolated() -> Self {
        Self::start(Some(vec![AllowedPeer::Nobody]), |_| {})
    }

    /// Starts an ordinary node with manual peers.
    fn with_peers(peers: &[&Self]) -> Self {
        Self::start(None, |config| config.peers = peers.iter().map(|peer| peer.address()).collect())
    }

    fn start(allowed: Option<Vec<AllowedPeer>>, change: impl FnOnce(&mut Config)) -> Self {
        Self::over(TestChain::new(), allowed, change)
    }

    fn over(
        chain: TestChain,
        allowed: Option<Vec<AllowedPeer>>,
        change: impl FnOnce(&mut Config),
    ) -> Self {
        let handle = chain.handle().clone();
        let mempool = Running::over(&chain);
        let dir = TempDir::new().unwrap();
        let mut config = Config::new(dir.path(), vec![([127, 0, 0, 1], 0).into()]);
        config.mdns = false;
        change(&mut config);
        config.controls = Controls { allowed, links: Vec::new() };
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().unwrap();
        let (network, _) = {
            let _entered = runtime.enter();
            let cancel = CancellationToken::new();
            start(config, handle, mempool.handle().clone(), cancel).unwrap()
        };
        until("the node listens", || !network.listen_addresses().is_empty());
        Self { network, runtime, _mempool: mempool, chain, dir }
    }

    fn id(&self) -> String {
        self.network.local_peer_id().into()
    }

    fn address(&self) -> String {
        self.network.listen_addresses().remove(0)
    }

    fn allow(&self, peers: &[String]) {
        let peers = peers.iter().map(|peer| peer.parse().unwrap()).collect();
        let done = self.network.set_allowed_peers(Some(peers));
        self.runtime.block_on(done).unwrap();
    }

    fn shape(&self, rule: &str) {
        let rules = vec![rule.parse().unwrap()];
        self.network.set_links(rules, None).unwrap();
    }

    fn peers(&self) -> Vec<PeerInfo> {
        self.runtime.block_on(self.network.peers())
    }

    fn has_exactly(&self, expected: &[&Self]) -> bool {
        let peers = self.peers();
        let has = |other: &&Self| peers.iter().any(|peer| peer.peer_id == other.id());
        peers.len() == expected.len() && expected.iter().all(has)
    }

    fn warns(&self, words: &str) -> bool {
        let warnings = self.network.warnings();
        warnings.iter().any(|warning| warning.contains(words))
    }

    fn tip(&self) -> BlockHash {
        self.chain.reader().tip().hash
    }

    /// Mines `count` blocks that differ from those with another `salt`.
    fn mine(&self, count: u32, salt: u32) {
        for _ in 0..count {
            let block = self.chain.block_on(self.tip(), Vec::new(), salt);
            self.chain.submit(&block).unwrap();
        }
    }
}

fn until(what: &str, condition: impl Fn() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < TIMEOUT, "timed out waiting until {what}");
        sleep(ms(2));
    }
}

fn follow(nodes: &[Node], leader: &Node) {
    until("all nodes follow", || nodes.iter().all(|node| node.tip() == leader.tip()));
}
