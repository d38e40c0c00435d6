//! A seeded property test: a node's wallet agrees with a naive model after random sends, receipts,
//! replacements, reorgs, restarts and chain resets. Clients that follow it agree with its history.

use std::collections::{BTreeMap, HashSet};
use std::fs;
use std::mem::discriminant;

use quarry_chain::testing::{key, key_hash, pay};
use quarry_core::keys::sign_input;
use quarry_core::primitives::{Block, Coin, OutPoint, Script, Transaction, Txid, coins_of};
use quarry_mempool::TxSource;
use quarry_wallet::naive_model::NaiveWallet;
use quarry_wallet::service::OpenWallet;
use quarry_wallet::{TxStatus, coinbase_confirmations};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};
use serde_json::json;

use super::changes::Follower;
use crate::tests::Node;

/// The numbers of the wallet's imported key and of another party's key.
const OURS: u8 = 5;
const THEIRS: u8 = 1;
const SEEDS: u64 = 6;
const STEPS: u64 = 70;

struct World {
    node: Node,
    naive: NaiveWallet,
    rng: ChaCha8Rng,
    /// Each step adds to it, so that later transactions pay enough to replace earlier ones.
    fee: u64,
}

impl World {
    fn new(seed: u64) -> Self {
        let node = Node::new();
        node.call("importprivkey", json!([key(OURS).to_wif(0xef).as_str()]));
        Self { node, naive: NaiveWallet::default(), rng: ChaCha8Rng::seed_from_u64(seed), fee: 0 }
    }

    fn below(&mut self, limit: usize) -> usize {
        self.rng.next_u32() as usize % limit.max(1)
    }

    fn any_key(&mut self) -> u8 {
        [OURS, THEIRS][self.below(2)]
    }

    fn blocks(&self) -> Vec<Block> {
        let reader = self.node.chain.reader();
        let hashes = (1..).map_while(|height| reader.hash_at(height));
        hashes.map(|hash| reader.block(&hash).unwrap().unwrap()).collect()
    }

    fn pool(&self) -> Vec<Transaction> {
        let all = self.node.context.mempool.transactions_blocking().unwrap();
        all.iter().map(|entry| (*entry.tx).clone()).collect()
    }

    fn with_wallet<T>(&self, work: impl FnOnce(&mut OpenWallet<'_>) -> T) -> T {
        let context = &self.node.context;
        let wallet = context.wallet.select(Some("")).unwrap();
        wallet.with_synced(&context.wallet_context(), work).unwrap()
    }

    /// Signs a spend of one or two outputs, of the chain or of `pool`, that no block spends.
    fn random_spend(&mut self, pool: &[Transaction]) -> Option<Transaction> {
        let mut coins: Vec<(OutPoint, Coin)> = Vec::new();
        for tx in self.blocks().iter().flat_map(|block| &block.transactions) {
            coins.retain(|(point, _)| tx.inputs.iter().all(|it| it.previous_output != *point));
            coins.extend(coins_of(tx, tx.txid(), 0, false));
        }
        coins.extend(pool.iter().flat_map(|tx| coins_of(tx, tx.txid(), 0, false)));
        let signer =
            |coin: &Coin| [OURS, THEIRS].into_iter().find(|it| key_hash(*it) == coin.pubkey_hash);
        // Few candidates make conflicts likely.
        let coins: Vec<_> = coins.iter().rev().take(6).collect();
        let mut chosen = BTreeMap::new();
        for _ in 0..=self.below(2) {
            let (point, coin) = coins.get(self.below(coins.len()))?;
            chosen.insert(*point, (signer(coin)?, coin.value.units()));
        }
        let half = chosen.values().map(|it| it.1).sum::<u64>().checked_sub(self.fee)? / 2;
        let outputs = [(self.any_key(), half), (self.any_key(), half)];
        let mut tx = pay(THEIRS, &Vec::from_iter(chosen.keys().copied()), &outputs);
        for (index, (number, _)) in chosen.values().enumerate() {
            sign_input(&mut tx, index, &key(*number));
        }
        Some(tx)
    }

    fn mine(&mut self, transactions: Vec<Transaction>) {
        let payout = Script::p2pkh(&key_hash(self.any_key()));
        let (salt, chain) = (self.rng.next_u32(), &self.node.chain);
        let block = chain.block_with(chain.reader().tip().hash, transactions, salt, |block| {
            block.transactions[0].outputs[0].script_pubkey = payout;
        });
        chain.submit(&block).unwrap();
    }

    /// Mines a transaction that was never in the mempool, and may conflict with it.
    fn mine_rival(&mut self) {
        let rival = self.random_spend(&[]);
        self.mine(Vec::from_iter(rival));
    }

    /// Moves the wallet to a new node that has only the first `height` blocks.
    fn reset_chain(&mut self, height: usize) {
        let node = Node::without_wallet();
        for block in &self.blocks()[..height] {
            node.chain.submit(block).unwrap();
        }
        for name in ["wallet.json", "wallet.json.sent", "wallet.json.history"] {
            let from = self.node.dir.path().join(name);
            if from.exists() {
                fs::copy(from, node.dir.path().join(name)).unwrap();
            }
        }
        self.node = node;
        self.naive.forget_chain();
        self.naive.forget_stored();
    }

    fn step(&mut self) {
        self.fee += 100_000;
        let (blocks, pool) = (self.blocks(), self.pool());
        let known = Vec::from_iter(self.naive.known.keys().copied());
        let txid = known.get(self.below(known.len())).copied().unwrap_or(Txid::ZERO);
        let depth = (1 + self.below(3)).min(blocks.len());
        // The node rejects some of these actions, which must then change nothing.
        match self.below(20) {
            0..=6 => {
                if let Some(tx) = self.random_spend(&pool) {
                    let _ = self.node.context.mempool.submit_blocking(tx, TxSource::Local);
                }
            }
            7..=8 => {
                let address = self.node.context.address(key_hash(THEIRS));
                // An equal amount would repeat, and so abandon, a lost payment.
                let amount = format!("30.{:08}", self.fee);
                self.node.request("sendtoaddress", json!([address, amount]));
            }
            9 => {
                let txid = pool.last().map_or(txid, Transaction::txid);
                self.node.request("bumpfee", json!([txid]));
            }
            10..=11 => self.mine(pool),
            12..=13 => self.mine_rival(),
            14 if depth > 0 => {
                let hash = blocks[blocks.len() - depth].hash();
                self.node.call("invalidateblock", json!([hash]));
                self.mine_rival();
            }
            15 => self.reset_chain(blocks.len() - depth),
            16 if self.below(4) == 0 => self.reset_chain(0),
            16 | 17 => {
                // The wallet misses a block.
                self.node.call("unloadwallet", json!([""]));
                self.mine_rival();
                self.node.call("loadwallet", json!([""]));
                self.naive.forget_unstored();
            }
            _ => {
                let set = self.with_wallet(|open| open.tx_store.abandon_set(&txid));
                self.node.request("abandontransaction", json!([txid]));
                self.naive.abandoned.extend(set);
            }
        }
    }

    fn check(&mut self, context: &str) {
        // The mempool publishes the events of a tip change before it answers a second query. Then
        // the wallet may rebroadcast.
        let _ = (self.pool(), self.pool());
        self.with_wallet(|_| ());
        let (blocks, pool) = (self.blocks(), self.pool());
        let spec = self.node.context.spec();
        let mut naive = std::mem::take(&mut self.naive);
        self.with_wallet(|open| {
            naive.observe(&blocks, &pool, &|hash| open.wallet.watches(spec.coin_type, hash));
            naive.assert_matches(open.tx_store, coinbase_confirmations(spec), context);
        });
        self.naive = naive;
    }
}

/// Covers scenario W6.
#[test]
fn wallet_matches_a_naive_model() {
    let mut reached = HashSet::new();
    for seed in 0..SEEDS {
        let mut world = World::new(seed);
        for _ in 0..3 {
            world.mine(Vec::new());
        }
        world.check("at the start");
        let mut followers = [1, 3, 2].map(|confirmations| Follower::new("", confirmations));
        for step in 0..STEPS {
            world.step();
            let context = format!("seed {seed}, step {step}");
            world.check(&context);
            let [attentive, away, crashing] = &mut followers;
            attentive.assert_catches_up(&world.node, &context);
            crashing.poll_and_crash(&world.node);
            if step % 7 == 6 {
                away.assert_catches_up(&world.node, &context);
                crashing.assert_catches_up(&world.node, &context);
            }
            for status in world.naive.known.keys().map(|it| world.naive.status(it)) {
                let is_mempool_conflict = status == TxStatus::Conflicted { with: None };
                reached.insert((discriminant(&status), is_mempool_conflict));
            }
        }
    }
    assert_eq!(reached.len(), 6, "every state must occur");
}
