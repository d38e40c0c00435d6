//! Fixture for attack tests: a victim node, an honest peer, and the checks that must hold
//! afterwards.

use std::net::SocketAddr;
use std::time::Duration;

use libp2p::identity::Keypair;
use quarry_core::primitives::Block;
use quarry_network::PeerInfo;
use test_support::node::{LIMIT, Node, OwnCoin, agree, holds_within, spec, to_us};

use crate::isolated::{TestEnv, resident};
use crate::mock_peer::{MockPeer, Rpc, honest};

/// Allowed memory growth under attack, in MiB: the node's bounded buffers plus memory that the
/// allocator retains.
const MAX_GROWTH_MIB: u64 = 64;

/// ```text
/// witness ── victim ── attackers
/// ```
pub struct Fixture {
    pub test_env: TestEnv,
    pub victim: Node,
    pub witness: Node,
    pub coins: Vec<OwnCoin>,
    /// Connection number of the witness's link to the victim, used to detect a reconnect.
    link: Option<u64>,
    memory: Option<u64>,
}

impl Fixture {
    pub async fn new(test_env: TestEnv) -> Self {
        let attacked = SocketAddr::new(test_env.ip, 0);
        let victim = Node::start_with(spec(), None, |config| {
            if test_env.is_public() {
                config.listen.push(attacked);
            }
        })
        .await;
        let witness = Node::new(&[&victim]).await;
        let coins = victim.mine_coins(0, 50).await;
        agree("the initial state", &[&victim, &witness]).await;
        let link = link(&witness).await;
        Self { link, test_env, victim, witness, coins, memory: resident() }
    }

    /// Returns the victim's address for attackers.
    pub fn address(&self) -> SocketAddr {
        let ip = format!("/{}/", self.test_env.ip);
        let all = self.victim.network.listen_addresses();
        let address = all.iter().find(|address| address.contains(&ip));
        let mut parts = address.expect("the node listens there").split('/').skip(2);
        let (ip, port) = (parts.next(), parts.nth(1));
        let text = format!("{}:{}", ip.expect("an IP"), port.expect("a port"));
        text.parse().expect("an address")
    }

    pub fn topic(&self, name: &str) -> String {
        format!("/quarry/{}/{name}/1", self.network())
    }

    pub fn network(&self) -> String {
        self.victim.spec.chain_id().short()
    }

    /// Connects a mock peer and grafts it into the mesh of both gossip topics.
    pub async fn join(&self, key: &Keypair) -> MockPeer {
        let responder = honest(self.victim.chain.reader());
        let mut peer = MockPeer::connect(self.address(), key, responder).await;
        for name in ["blocks", "txs"] {
            assert!(peer.gossip(&Rpc::join(&self.topic(name))).await);
        }
        let handshake = holds_within(LIMIT, async || self.info(&peer).await.is_some());
        assert!(handshake.await, "the status handshake timed out");
        peer
    }

    pub async fn info(&self, peer: &MockPeer) -> Option<PeerInfo> {
        let id = peer.id.to_string();
        let peers = self.victim.network.peers().await;
        peers.into_iter().find(|info| info.peer_id == id)
    }

    /// Builds the next block without submitting it. If `large`, it is too large to gossip in full.
    pub fn block(&self, salt: u32, large: bool) -> Block {
        let mut outputs = vec![to_us(self.victim.subsidy())];
        outputs.extend(vec![to_us(0); if large { 3_000 } else { 0 }]);
        self.victim.next_block(salt, outputs, Vec::new())
    }

    /// Asserts that the attack had no effect, then stops both nodes. They must share a tip, keep
    /// their original connection, and relay blocks both ways within one block interval.
    pub async fn end(self, attacker: Option<&MockPeer>) {
        assert_eq!(self.victim.tip(), self.witness.tip());
        assert_eq!(link(&self.witness).await, self.link, "the honest peers were disconnected");
        self.assert_propagates(&self.victim, &self.witness, 1_000).await;
        self.assert_propagates(&self.witness, &self.victim, 2_000).await;
        if let (Some(before), Some(after)) = (self.memory, resident()) {
            assert!(after < before + MAX_GROWTH_MIB, "memory grew from {before} to {after} MiB");
        }
        if let Some(attacker) = attacker {
            let lines = self.test_env.lines_about(attacker.id);
            let expected = if self.test_env.is_public() { 1..=1 } else { 0..=1 };
            assert!(expected.contains(&lines.len()), "{lines:#?}");
        }
        for (peer, lines) in self.test_env.banned() {
            assert_eq!(lines, 1, "the ban of {peer} was logged more than once");
        }
        self.victim.stop().await;
        self.witness.stop().await;
    }

    /// Asserts that a new block reaches `listener` within one block interval. Allows three
    /// attempts, in case the machine is busy.
    async fn assert_propagates(&self, miner: &Node, listener: &Node, salt: u32) {
        let block_time = Duration::from_secs(self.victim.spec.target_spacing.into());
        for chance in 0..3 {
            miner.mine(salt + chance, 0).await;
            if holds_within(block_time, async || listener.tip() == miner.tip()).await {
                return;
            }
        }
        panic!("block propagation takes longer than a block interval");
    }
}

/// Returns the connection number of the witness's only peer.
async fn link(witness: &Node) -> Option<u64> {
    let links = witness.network.peers().await;
    links.first().map(|info| info.number)
}

/// Sleeps long enough that an event which must not happen would have happened, even on a busy
/// machine.
pub async fn settle() {
    tokio::time::sleep(Duration::from_secs(2)).await;
}
