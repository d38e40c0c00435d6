//! A wallet follows a reorg without loading the mempool again, and ends as a fresh scan does.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs;

use quarry_chain::events::{Event, MempoolEvent, RemovalReason};
use quarry_chain::testing::{TestChain, coinbase_coin, key, key_hash, pay};
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{
    Block, BlockHash, COIN, Coin, OutPoint, Script, Transaction, Txid, coins_of, sha256,
};
use quarry_core::util::limits::sized;
use quarry_mempool::{Policy, TxSource};

use super::{EventOutcome, SyncState};
use crate::service::WalletContext;
use crate::service::conflicts::find_conflicts;
use crate::service::testing::Node;
use crate::{Descriptor, Import, TxStatus, TxStore, Wallet, WalletTx};

/// The numbers of the wallet's key and of an external key.
const OURS: u8 = 1;
const THEIRS: u8 = 2;
const MATURITY: u32 = 3;

/// A node with a wallet that stays loaded.
struct Fixture {
    state: Option<SyncState>,
    wallet: Wallet,
    node: Node,
    /// Makes each block differ from its siblings.
    salt: u32,
}

impl Fixture {
    fn new(policy: Policy) -> Self {
        let spec =
            ChainSpec { name: "unit".into(), coinbase_maturity: MATURITY, ..ChainSpec::regtest() };
        let node = Node::over(TestChain::with_spec(spec), policy);
        let mut wallet = Wallet::open(node.dir.path().join("wallet.json")).unwrap();
        let import = Import {
            descriptor: Descriptor::of_secret(key(OURS)),
            range: (0, 0),
            next: None,
            active: false,
            change: false,
            created: 1,
        };
        wallet.import(node.context.spec().coin_type, &[import]).unwrap();
        Self { state: None, wallet, node, salt: 0 }
    }

    /// Returns a synced wallet, and the blocks of `count` mature rewards that it has.
    fn with_rewards(count: u32) -> (Self, Vec<Block>) {
        let mut fixture = Self::new(Policy::default());
        let blocks = fixture.node.chain.extend(count);
        for _ in 0..=MATURITY {
            fixture.mine(Vec::new());
        }
        fixture.sync();
        (fixture, blocks)
    }

    fn mine(&mut self, transactions: Vec<Transaction>) -> Block {
        let tip = self.node.chain.reader().tip().hash;
        self.mine_on(tip, THEIRS, transactions)
    }

    fn mine_on(&mut self, parent: BlockHash, miner: u8, transactions: Vec<Transaction>) -> Block {
        self.salt += 1;
        let block = self.node.chain.block_with(parent, transactions, self.salt, |block| {
            block.transactions[0].outputs[0].script_pubkey = Script::p2pkh(&key_hash(miner));
        });
        self.node.chain.submit(&block).unwrap();
        block
    }

    fn reconsider(&self, block: &Block) {
        self.node.chain.handle().reconsider_block_blocking(block.hash()).unwrap();
    }

    /// Spends the reward of `block` in the mempool.
    fn spend(&self, block: &Block) -> Transaction {
        let tx = pay(OURS, &[coinbase_coin(block)], &[(THEIRS, 49 * COIN)]);
        self.node.context.mempool.submit_blocking(tx.clone(), TxSource::Local).unwrap();
        tx
    }

    fn sync(&mut self) -> &mut TxStore {
        let context = &self.node.context;
        // A query waits until the mempool has published its events.
        context.mempool.info_blocking().unwrap();
        &mut SyncState::sync_to_tip(&mut self.state, context, &mut self.wallet).unwrap().tx_store
    }

    /// Runs `change`, and lets the wallet apply its events before the mempool has seen them.
    fn change_ahead_of_mempool(&mut self, change: impl FnOnce(&mut Self)) {
        let _held = self.node.context.mempool.hold_blocking();
        change(self);
        self.apply_events();
    }

    fn apply_events(&mut self) {
        let state = self.state.as_mut().unwrap();
        let outcome = state.apply_events(&self.node.context, &mut self.wallet).unwrap();
        assert_eq!(outcome, EventOutcome::UpToDate);
    }

    /// Finishes a reorg without a rebroadcast, which could hide a missing transaction.
    fn finish_reorg(&mut self) -> &mut TxStore {
        let state = self.state.as_mut().unwrap();
        let outcome = state.finish_reorg(&self.node.context, &mut self.wallet).unwrap();
        assert_eq!(outcome, EventOutcome::UpToDate);
        &mut state.tx_store
    }

    /// Loads a copy of the wallet's files, without its index.
    fn fresh_scan(&self) -> Vec<String> {
        let dir = tempfile::tempdir().unwrap();
        for entry in fs::read_dir(self.node.dir.path()).unwrap().map(Result::unwrap) {
            if entry.path().is_file() {
                fs::copy(entry.path(), dir.path().join(entry.file_name())).unwrap();
            }
        }
        let context =
            WalletContext { data_dir: dir.path().to_owned(), ..self.node.context.clone() };
        let mut wallet = Wallet::open(dir.path().join("wallet.json")).unwrap();
        let mut state = SyncState::load(&context, &mut wallet).unwrap();
        find_conflicts(&context, &mut state.tx_store, &state.unchecked).unwrap();
        describe(&state.tx_store)
    }
}

/// Describes a store's balances, coins and transactions.
fn describe(store: &TxStore) -> Vec<String> {
    let mut lines = BTreeSet::from([format!("{:?} {:?}", store.tip(), store.balances())]);
    lines.extend(store.unspent().map(|coin| format!("{coin:?}")));
    for tx in store.history() {
        let WalletTx { txid, status, seen, credits, debits, payees, fee, .. } = &*tx;
        let conflicts = (store.wallet_conflicts(&tx), store.mempool_conflicts(txid));
        let causes = (store.is_abandoned(txid), store.missing_ancestor(txid));
        lines.insert(format!(
            "{txid} {:?}",
            (status, seen, credits, debits, payees, fee, conflicts, causes)
        ));
    }
    lines.into_iter().collect()
}

#[test]
fn short_reorg_touches_only_the_transactions_that_it_changes() {
    let (mut fixture, blocks) = Fixture::with_rewards(20);
    let spends: Vec<Transaction> = blocks.iter().map(|block| fixture.spend(block)).collect();
    let replaced = fixture.mine(vec![spends[0].clone()]);
    fixture.sync().take_changed();

    let sibling = fixture.mine_on(replaced.header.prev_block, THEIRS, Vec::new());
    fixture.mine_on(sibling.hash(), THEIRS, Vec::new());
    let store = fixture.sync();
    // A reload of the mempool would take out and put back all twenty.
    assert_eq!(store.take_changed(), Some(HashSet::from([spends[0].txid()])));
    assert!(spends.iter().all(|tx| store.status(&tx.txid()) == Some(TxStatus::Mempool)));
}

/// Covers scenario W6.
#[test]
fn sync_waits_for_the_mempool_to_drop_a_spend_that_has_become_immature() {
    let (mut fixture, blocks) = Fixture::with_rewards(2);
    let txid = fixture.spend(&blocks[0]).txid();
    fixture.sync();
    fixture.change_ahead_of_mempool(|fixture| fixture.node.invalidate(&blocks[1]));
    assert_eq!(fixture.finish_reorg().status(&txid), Some(TxStatus::Sent));
}

/// The mempool keeps the spend and reports nothing, while the store has abandoned it.
///
/// Covers scenario W6.
#[test]
fn spend_stays_in_the_mempool_if_its_reward_returns_at_once() {
    let (mut fixture, blocks) = Fixture::with_rewards(1);
    let txid = fixture.spend(&blocks[0]).txid();
    fixture.sync();
    let held = fixture.node.context.mempool.hold_blocking();
    fixture.node.invalidate(&blocks[0]);
    fixture.apply_events();
    fixture.reconsider(&blocks[0]);
    drop(held);
    let store = fixture.finish_reorg();
    assert_eq!(store.status(&txid), Some(TxStatus::Mempool));
    assert!(!store.is_abandoned(&txid));
}

/// Covers scenario W6.
#[test]
fn spend_that_was_reported_before_the_block_of_its_coin_is_found() {
    let (mut fixture, _) = Fixture::with_rewards(0);
    let replaced = fixture.mine(Vec::new());
    fixture.sync();
    let mut block = replaced.clone();
    fixture.change_ahead_of_mempool(|fixture| {
        block = fixture.mine_on(replaced.header.prev_block, OURS, Vec::new());
        let mut parent = block.hash();
        for _ in 0..MATURITY {
            parent = fixture.mine_on(parent, THEIRS, Vec::new()).hash();
        }
    });
    let txid = fixture.spend(&block).txid();
    // Skipping the event has the same effect as ignoring it.
    fixture.state.as_mut().unwrap().events = fixture.node.context.chain.subscribe();
    assert_eq!(fixture.finish_reorg().status(&txid), Some(TxStatus::Mempool));
}

/// Covers scenario W6.
#[test]
fn second_reorg_during_the_first_is_finished_too() {
    let (mut fixture, blocks) = Fixture::with_rewards(1);
    let txid = fixture.spend(&blocks[0]).txid();
    let replaced = fixture.mine(Vec::new());
    fixture.sync();
    fixture.change_ahead_of_mempool(|fixture| fixture.node.invalidate(&replaced));
    let held = fixture.node.context.mempool.hold_blocking();
    fixture.node.invalidate(&blocks[0]);
    fixture.reconsider(&blocks[0]);
    drop(held);
    assert_eq!(fixture.finish_reorg().status(&txid), Some(TxStatus::Mempool));
}

/// Random transactions, blocks and reorgs, which follow from a seed.
struct Traffic {
    seed: u32,
    draws: u32,
    /// Every output that was ever created, oldest first.
    outputs: Vec<(OutPoint, Coin)>,
    /// Every transaction that was ever built, parents first. A block may confirm any of them.
    transactions: Vec<Transaction>,
}

impl Traffic {
    fn below(&mut self, limit: u32) -> u32 {
        self.draws += 1;
        let hash = sha256(&[self.seed.to_be_bytes(), self.draws.to_be_bytes()].concat());
        u32::from_be_bytes(*hash.first_chunk().unwrap()) % limit
    }

    fn owner(&mut self) -> u8 {
        if self.below(2) == 0 { OURS } else { THEIRS }
    }

    /// Submits a spend of a recent output. It may be invalid, or replace others with its higher fee.
    fn submit(&mut self, fixture: &Fixture) {
        let skipped = self.below(16) as usize % self.outputs.len();
        let (point, coin) = self.outputs[self.outputs.len() - 1 - skipped];
        let from = if coin.pubkey_hash == key_hash(OURS) { OURS } else { THEIRS };
        let half = (coin.value.units() / 2).saturating_sub(u64::from(self.draws) * 1_000);
        let tx = pay(from, &[point], &[(self.owner(), half), (self.owner(), half)]);
        if fixture.node.context.mempool.submit_blocking(tx.clone(), TxSource::Local).is_ok() {
            self.outputs.extend(coins_of(&tx, tx.txid(), 0, false));
            self.transactions.push(tx);
        }
    }

    /// Mines `count` blocks on the active block at `fork`.
    fn mine(&mut self, fixture: &mut Fixture, fork: u32, count: u32) {
        let mut coins = HashMap::new();
        for height in 1..=fork {
            for tx in &active_block(fixture, height).transactions {
                apply(&mut coins, tx, height);
            }
        }
        let mut parent = active_block(fixture, fork).hash();
        for height in fork + 1..=fork + count {
            let mut chosen = Vec::new();
            for tx in self.transactions.clone() {
                let is_mature = |coin: &Coin| !coin.is_coinbase || height - coin.height >= MATURITY;
                if coins.get(&tx.inputs[0].previous_output).is_some_and(is_mature)
                    && self.below(3) == 0
                {
                    apply(&mut coins, &tx, height);
                    chosen.push(tx);
                }
            }
            let block = fixture.mine_on(parent, self.owner(), chosen);
            let reward = &block.transactions[0];
            apply(&mut coins, reward, height);
            self.outputs.extend(coins_of(reward, reward.txid(), height, true));
            parent = block.hash();
        }
    }

    /// Replaces the last blocks, removes them, or removes and restores them.
    fn reorg(&mut self, fixture: &mut Fixture) {
        let height = fixture.node.chain.reader().tip().height;
        let depth = height.min(1 + self.below(5));
        let first = active_block(fixture, height - depth + 1);
        match self.below(4) {
            0 => fixture.node.invalidate(&first),
            1 => {
                fixture.node.invalidate(&first);
                fixture.reconsider(&first);
            }
            _ => self.mine(fixture, height - depth, depth + 1),
        }
    }
}

fn active_block(fixture: &Fixture, height: u32) -> Block {
    let reader = fixture.node.chain.reader();
    reader.block(&reader.hash_at(height).unwrap()).unwrap().unwrap()
}

fn apply(coins: &mut HashMap<OutPoint, Coin>, tx: &Transaction, height: u32) {
    coins.remove(&tx.inputs[0].previous_output);
    coins.extend(coins_of(tx, tx.txid(), height, tx.is_coinbase()));
}

/// Covers scenario W6.
#[test]
fn store_equals_a_fresh_scan_after_random_reorgs() {
    let mut reasons = Vec::new();
    let mut returned_count = 0;
    for seed in 0..sized(3, 8) {
        let mut fixture = Fixture::new(Policy { max_usage: 10_000, ..Policy::default() });
        let mut events = fixture.node.context.chain.subscribe();
        let mut traffic = Traffic { seed, draws: 0, outputs: Vec::new(), transactions: Vec::new() };
        traffic.mine(&mut fixture, 0, 8);
        for round in 0..12 {
            for _ in 0..2 {
                let height = fixture.node.chain.reader().tip().height;
                traffic.mine(&mut fixture, height, 1);
                for _ in 0..8 {
                    traffic.submit(&fixture);
                }
            }
            let is_confirmed = |tx: &WalletTx| tx.status.is_confirmed();
            let confirmed: Vec<Txid> =
                fixture.sync().history().filter(|tx| is_confirmed(tx)).map(|tx| tx.txid).collect();

            fixture.change_ahead_of_mempool(|fixture| traffic.reorg(fixture));
            let store = fixture.finish_reorg();
            let is_in_mempool = |txid: &&Txid| store.status(txid) == Some(TxStatus::Mempool);
            returned_count += confirmed.iter().filter(is_in_mempool).count();

            let context = format!("seed {seed}, round {round}");
            let incremental = describe(store);
            let state = fixture.state.as_mut().unwrap();
            let followed = state.tx_store.clone();
            state.load_mempool(&fixture.node.context, &fixture.wallet).unwrap();
            assert_eq!(incremental, describe(&state.tx_store), "a reload differs: {context}");
            state.tx_store = followed;

            let synced = describe(fixture.sync());
            assert_eq!(synced, fixture.fresh_scan(), "a fresh scan differs: {context}");
            while let Some(published) = events.try_next() {
                if let Event::Mempool(MempoolEvent::Removed { reason, .. }) =
                    *published.unwrap().event
                {
                    reasons.push(reason);
                }
            }
        }
    }

    assert!(returned_count > 0);
    for reason in [
        RemovalReason::Conflict,
        RemovalReason::Replaced,
        RemovalReason::Evicted,
        RemovalReason::Reorg,
    ] {
        assert!(reasons.contains(&reason), "{reason:?} has not occurred");
    }
}
