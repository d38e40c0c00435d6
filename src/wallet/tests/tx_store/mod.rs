//! Checks that the transaction store agrees with a naive model, and with a store rebuilt from a
//! rescan and the saved records (W6 in `tests/faults.md`).

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use proptest::prelude::*;
use quarry_core::primitives::{
    Amount, Block, BlockHash, BlockHeader, COIN, Coin, CompactTarget, MerkleRoot, OutPoint,
    PubkeyHash, Transaction, Txid, coins_of,
};

use crate::naive_model::NaiveWallet;
use crate::testing::transaction;
use crate::{BlockConflict, ListedCoin, TxRecord, TxStatus, TxStore, WalletBalances, WalletTx};

mod cases;

const MATURITY: u32 = 3;

/// The wallet owns the hashes numbered below 3.
fn hash(number: u8) -> PubkeyHash {
    PubkeyHash::from_bytes([number; 20])
}

fn owns(hash: &PubkeyHash) -> bool {
    hash.as_bytes()[0] < 3
}

fn tx(from: &[OutPoint], to: &[(u8, u64)], salt: u32) -> Transaction {
    let to = to.iter().map(|(number, units)| (hash(*number), *units));
    transaction(from, to, salt)
}

/// A model chain and mempool, and a transaction store that receives all their changes.
struct Model {
    blocks: Vec<Block>,
    pool: Vec<Transaction>,
    sent: Vec<Transaction>,
    /// The records saved so far.
    history: Vec<TxRecord>,
    /// The chain before the last reorg or reset.
    stale: Vec<Block>,
    /// Every transaction that was in a block or in the mempool, parents first.
    seen: Vec<Transaction>,
    /// The mempool before the current reorg.
    pool_before_reorg: Option<Vec<Transaction>>,
    /// The outputs whose spenders the store has requested during that reorg.
    uncertain: Vec<OutPoint>,
    store: TxStore,
    salt: u32,
}

impl Model {
    fn new() -> Self {
        Self {
            blocks: Vec::new(),
            pool: Vec::new(),
            sent: Vec::new(),
            history: Vec::new(),
            stale: Vec::new(),
            seen: Vec::new(),
            pool_before_reorg: None,
            uncertain: Vec::new(),
            store: TxStore::new(BlockHash::ZERO, 0, MATURITY),
            salt: 0,
        }
    }

    fn salt(&mut self) -> u32 {
        self.salt += 1;
        self.salt
    }

    /// Returns the chain's UTXO set.
    fn coins(&self) -> HashMap<OutPoint, Coin> {
        let mut coins = HashMap::new();
        for (height, block) in (1..).zip(&self.blocks) {
            for tx in &block.transactions {
                for input in &tx.inputs {
                    coins.remove(&input.previous_output);
                }
                coins.extend(coins_of(tx, tx.txid(), height, tx.is_coinbase()));
            }
        }
        coins
    }

    /// Removes mempool transactions with missing or spent inputs, and their descendants.
    fn clean_pool(&mut self) {
        let mut coins = self.coins();
        self.pool.retain(|tx| {
            let is_valid = tx.inputs.iter().all(|input| coins.contains_key(&input.previous_output));
            if is_valid {
                for input in &tx.inputs {
                    coins.remove(&input.previous_output);
                }
                coins.extend(coins_of(tx, tx.txid(), 0, false));
            }
            is_valid
        });
    }

    fn connect(&mut self, block: Block) {
        let height = u32::try_from(self.blocks.len()).expect("the count is small") + 1;
        self.store.connect(block.header.hash(), height, &block, &owns);
        self.blocks.push(block);
    }

    /// Mines a block that pays `to` and includes the mempool transactions selected by the bit mask
    /// `include`. If `double_spend` is set, every second one is replaced by a conflicting
    /// transaction.
    fn mine(&mut self, to: u8, include: u64, double_spend: bool) {
        let salt = self.salt();
        let mut transactions = vec![tx(&[OutPoint::NULL], &[(to, 50 * COIN)], salt)];
        let mut coins = self.coins();
        for (at, in_mempool) in self.pool.clone().iter().enumerate() {
            let known = in_mempool.inputs.iter().all(|i| coins.contains_key(&i.previous_output));
            if (include >> (at % 64)) & 1 == 0 || !known {
                continue;
            }
            let mut taken = in_mempool.clone();
            if double_spend && at.is_multiple_of(2) {
                taken.lock_time += 1_000_000;
            }
            for input in &taken.inputs {
                coins.remove(&input.previous_output);
            }
            coins.extend(coins_of(&taken, taken.txid(), 0, false));
            transactions.push(taken);
        }
        let prev_block = self.blocks.last().map_or(BlockHash::ZERO, |b| b.header.hash());
        let header = BlockHeader {
            version: 4,
            prev_block,
            merkle_root: MerkleRoot::ZERO,
            time: salt,
            bits: CompactTarget(0),
            nonce: salt,
        };
        self.connect(Block { header, transactions });
        let before: Vec<Transaction> = self.pool.clone();
        let mined: HashSet<Txid> = self
            .blocks
            .last()
            .into_iter()
            .flat_map(|block| block.transactions.iter().map(Transaction::txid))
            .collect();
        self.pool.retain(|tx| !mined.contains(&tx.txid()));
        self.clean_pool();
        for gone in before.iter().filter(|tx| !self.pool.contains(tx)) {
            self.store.remove_mempool_tx(&gone.txid());
        }
    }

    /// Disconnects `depth` blocks and returns their transactions to the model mempool.
    fn disconnect_blocks(&mut self, depth: usize) {
        self.pool_before_reorg.get_or_insert_with(|| self.pool.clone());
        let mut back = Vec::new();
        for _ in 0..depth.min(self.blocks.len()) {
            let height = u32::try_from(self.blocks.len()).expect("the count is small");
            let block = self.blocks.pop().expect("depth is capped at the chain length");
            self.uncertain.extend(self.store.disconnect(&block.header.hash(), height, &block));
            let mut held: Vec<_> = block.transactions.into_iter().skip(1).collect();
            held.append(&mut back);
            back = held;
        }
        back.append(&mut self.pool);
        self.pool = back;
    }

    /// Ends a reorg as the node does. The store gets the spenders that it has requested, and then
    /// the changes of the mempool.
    fn finish_reorg(&mut self) {
        self.clean_pool();
        let before = self.pool_before_reorg.take().expect("a reorg has begun");
        let uncertain = std::mem::take(&mut self.uncertain);
        for tx in &self.pool {
            if tx.inputs.iter().any(|input| uncertain.contains(&input.previous_output)) {
                self.store.add_mempool_tx(tx, tx.txid(), 5, &owns);
            }
        }
        for gone in before.iter().filter(|tx| !self.pool.contains(tx)) {
            self.store.remove_mempool_tx(&gone.txid());
        }
        for returned in self.pool.iter().filter(|tx| !before.contains(tx)) {
            self.store.add_mempool_tx(returned, returned.txid(), 5, &owns);
        }
    }

    /// Adds a mempool transaction that spends some UTXO. It is outgoing if the wallet owns that
    /// UTXO.
    fn pay(&mut self, pick: usize, to: u8, change: u8) {
        let mut coins = self.coins();
        for tx in &self.pool {
            for input in &tx.inputs {
                coins.remove(&input.previous_output);
            }
            coins.extend(coins_of(tx, tx.txid(), 0, false));
        }
        let mut points: Vec<(OutPoint, Coin)> = coins.into_iter().collect();
        points.sort_by_key(|(point, _)| *point);
        let Some((point, coin)) = points.get(pick % points.len().max(1)).copied() else {
            return;
        };
        let units = coin.value.units();
        if units < 10 {
            return;
        }
        let salt = self.salt();
        let payment = tx(&[point], &[(to, units / 2), (change, units / 3)], salt);
        if owns(&coin.pubkey_hash) {
            self.send(&payment);
        } else {
            self.store.add_mempool_tx(&payment, payment.txid(), 5, &owns);
        }
        self.pool.push(payment);
    }

    /// Reports a transaction to the store as sent by the wallet and accepted to the mempool.
    fn send(&mut self, payment: &Transaction) {
        let txid = payment.txid();
        self.store.add_mempool_tx(payment, txid, 5, &owns);
        self.store.add_sent_tx(payment, txid, 5, false, &owns);
        if !self.sent.contains(payment) {
            self.sent.push(payment.clone());
        }
    }

    /// Adds a spend of one or two recent outputs, of any owner, which replaces the mempool
    /// transactions that it conflicts with.
    fn spend(&mut self, random: u64) {
        let mut coins = Vec::from_iter(self.coins());
        coins.sort_by_key(|(point, coin)| (coin.height, *point));
        let made = self.pool.iter();
        coins.extend(made.flat_map(|tx| coins_of(tx, tx.txid(), 0, false)));
        let [first, second, to, change, ..] = random.to_le_bytes();
        let chosen = [first, second].map(|pick| coins.iter().rev().nth(usize::from(pick % 8)));
        let chosen: BTreeMap<OutPoint, Coin> = chosen.into_iter().flatten().copied().collect();
        let half = chosen.values().map(|coin| coin.value.units()).sum::<u64>() / 2;
        let points = Vec::from_iter(chosen.keys().copied());
        let new = tx(&points, &[(to % 8, half), (change % 8, half)], self.salt());
        let before = self.pool.clone();
        let conflicts =
            |tx: &Transaction| tx.inputs.iter().any(|it| points.contains(&it.previous_output));
        self.pool.retain(|tx| !conflicts(tx));
        self.pool.push(new.clone());
        self.clean_pool();
        if points.is_empty() || !self.pool.contains(&new) {
            self.pool = before;
            return;
        }
        for gone in before.iter().filter(|tx| !self.pool.contains(tx)) {
            self.store.remove_mempool_tx(&gone.txid());
        }
        self.store.add_mempool_tx(&new, new.txid(), 5, &owns);
    }

    /// Switches back to the chain before the last reorg or reset, while the wallet is open.
    fn return_to_stale_chain(&mut self) {
        let target = std::mem::replace(&mut self.stale, self.blocks.clone());
        let pairs = target.iter().zip(&self.blocks);
        let common = pairs.take_while(|(one, other)| one == other).count();
        self.disconnect_blocks(self.blocks.len() - common);
        for block in target.into_iter().skip(common) {
            self.connect(block);
        }
        self.finish_reorg();
    }

    /// Has a third party rebroadcast an outgoing, possibly abandoned, transaction. The mempool
    /// accepts it if it is valid.
    fn rebroadcast(&mut self, pick: usize) {
        let sent = self.sent.get(pick % self.sent.len().max(1)).cloned();
        let Some(payment) = sent.filter(|payment| !self.pool.contains(payment)) else {
            return;
        };
        self.pool.push(payment.clone());
        self.clean_pool();
        if self.pool.contains(&payment) {
            self.store.add_mempool_tx(&payment, payment.txid(), 5, &owns);
        }
    }

    /// Replaces one of the wallet's mempool transactions, evicting it and its descendants.
    fn replace(&mut self, pick: usize) {
        let own = self.pool.iter().filter(|tx| self.sent.contains(tx));
        let own: Vec<Transaction> = own.cloned().collect();
        let Some(old) = own.get(pick % own.len().max(1)) else {
            return;
        };
        let mut new = old.clone();
        new.lock_time += 2_000_000;
        let before = self.pool.clone();
        for in_mempool in self.pool.iter_mut().filter(|tx| *tx == old) {
            *in_mempool = new.clone();
        }
        self.clean_pool();
        // The store learns of the replacement before the mempool reports the evictions.
        self.send(&new);
        for gone in before.iter().filter(|tx| !self.pool.contains(tx)) {
            self.store.remove_mempool_tx(&gone.txid());
        }
    }

    /// Evicts a mempool transaction and its descendants.
    fn evict(&mut self, pick: usize) {
        if self.pool.is_empty() {
            return;
        }
        let at = pick % self.pool.len();
        let before = self.pool.clone();
        self.pool.remove(at);
        self.clean_pool();
        for gone in before.iter().filter(|tx| !self.pool.contains(tx)) {
            self.store.remove_mempool_tx(&gone.txid());
        }
    }

    /// Offers the mempool's transactions as ancestors, as the node does when they arrive.
    fn trace_ancestors(&mut self) {
        for tx in self.pool.iter().rev() {
            self.store.offer_ancestor(tx, tx.txid());
        }
        let confirmed = self.blocks.iter().flat_map(|block| &block.transactions);
        for tx in confirmed.chain(&self.pool) {
            if !self.seen.contains(tx) {
                self.seen.push(tx.clone());
            }
        }
    }

    fn unsaved_records(&self) -> Vec<TxRecord> {
        let read = |(hash, _): (BlockHash, u32), index: u32| {
            let block = self.blocks.iter().find(|block| block.hash() == hash);
            let block = block.ok_or("the block is not in the chain")?;
            Ok::<_, &str>(block.transactions.get(index as usize).cloned())
        };
        let unsaved = self.store.clone().unsaved().into_iter();
        let records = unsaved.map(|tx| self.store.record(&tx, read).expect("readable"));
        records.flatten().collect()
    }

    fn save(&mut self) {
        self.history.extend(self.unsaved_records());
        for tx in self.store.unsaved() {
            self.store.mark_saved(&tx.txid, &tx.status);
        }
    }

    fn restart(&mut self) {
        self.save();
        self.store = self.rescan();
    }

    /// Builds a store as a node does when it loads the wallet.
    fn rescan(&self) -> TxStore {
        let mut store = TxStore::new(BlockHash::ZERO, 0, MATURITY);
        let mut spends = HashMap::new();
        for (height, block) in (1..).zip(&self.blocks) {
            store.connect(block.hash(), height, block, &owns);
            for tx in &block.transactions {
                for point in tx.inputs.iter().map(|input| input.previous_output) {
                    spends.insert(
                        point,
                        BlockConflict::new(point, tx.txid(), (block.hash(), height)),
                    );
                }
            }
        }
        let mut records = [self.history.clone(), self.unsaved_records()].concat();
        for record in &mut records {
            record.conflicts.retain(|it| spends.values().any(|spend| spend == it));
        }
        for record in &records {
            store.restore(record.clone(), &owns);
        }
        store.finish_restore();
        for tx in &self.sent {
            let last = records.iter().rfind(|record| *record.tx == *tx);
            store.add_sent_tx(tx, tx.txid(), 5, last.is_some_and(|it| it.abandoned), &owns);
        }
        for tx in &self.pool {
            store.add_mempool_tx(tx, tx.txid(), 5, &owns);
        }
        for txid in store.unconfirmed_txids() {
            for conflict in store.unchecked_inputs(&txid).iter().filter_map(|it| spends.get(it)) {
                store.add_conflicts(&txid, [*conflict]);
            }
        }
        for tx in self.seen.iter().rev() {
            let is_confirmed = |block: &Block| block.transactions.contains(tx);
            if !self.blocks.iter().any(is_confirmed) {
                store.offer_ancestor(tx, tx.txid());
            }
        }
        for (point, _) in store.ancestor_inputs(&store.unconfirmed_txids()) {
            if let Some(spend) = spends.get(&point) {
                store.add_ancestor_conflict(*spend);
            }
        }
        store
    }
}

/// Returns a store's balances, UTXOs and history.
fn observable_state(store: &TxStore) -> (WalletBalances, Vec<String>, BTreeSet<String>) {
    let unspent = store.unspent().map(|coin| format!("{coin:?}"));
    let mut unspent: Vec<String> = unspent.collect();
    unspent.sort();
    let history = store.history().map(|tx| {
        let WalletTx { txid, status, credits, debits, payees, fee, .. } = &*tx;
        format!("{txid} {status:?} {credits:?} {debits:?} {payees:?} {fee:?}")
    });
    (store.balances(), unspent, history.collect())
}

/// Asserts that indexed queries agree with a linear scan of the UTXOs.
fn check_indexes(store: &TxStore, confirmations: std::ops::RangeInclusive<u32>) {
    let sorted = |coins: &mut dyn Iterator<Item = ListedCoin>| {
        let mut coins: Vec<ListedCoin> = coins.collect();
        coins.sort_by_key(|coin| coin.outpoint);
        coins
    };
    let least = *confirmations.start().max(&1);
    let enough = store
        .unspent()
        .filter(|coin| coin.is_trusted && !coin.is_immature && coin.confirmations >= least);
    let sum: u64 = enough.map(|coin| coin.coin.value.units()).sum();
    assert_eq!(store.spendable(least).units(), sum, "{least} confirmations");
    let addresses = HashSet::from([hash(0), hash(2)]);
    for wanted in [None, Some(&addresses)] {
        for range in [confirmations.clone(), 0..=u32::MAX] {
            let mut every = store.unspent().filter(|coin| {
                range.contains(&coin.confirmations)
                    && wanted.is_none_or(|wanted| wanted.contains(&coin.coin.pubkey_hash))
            });
            let found = sorted(&mut store.unspent_with(range.clone(), wanted));
            assert_eq!(found, sorted(&mut every), "{range:?} {wanted:?}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]
    /// After any sequence of events, the store equals a rescan and agrees with the naive model.
    ///
    /// Covers scenario W6.
    #[test]
    fn balances_equal_a_rescan(steps in proptest::collection::vec((0_u8..22, any::<u64>()), 1..60)) {
        let mut model = Model::new();
        let mut naive = NaiveWallet::default();
        for (step, random) in steps {
            let pick = usize::try_from((random >> 8) & 0xffff).expect("small");
            let who = |shift: u32| u8::try_from((random >> shift) & 7).expect("small");
            match step {
                0..=3 => model.mine(who(0), random, false),
                4 => model.mine(who(0), random, true),
                5..=8 => model.pay(pick, who(0), who(3)),
                9 => model.evict(pick),
                12 => model.replace(pick),
                13 => model.rebroadcast(pick),
                // Simulate a restart.
                14 => model.restart(),
                15..=19 => model.spend(random),
                20 => {
                    // The chain is replaced by an older or empty one while the wallet is closed.
                    model.stale = model.blocks.clone();
                    model.blocks.truncate(pick % (model.blocks.len() + 1));
                    model.pool.clear();
                    model.restart();
                    naive.forget_chain();
                }
                21 => model.return_to_stale_chain(),
                10 => {
                    // Reorg to a longer branch.
                    model.stale = model.blocks.clone();
                    let depth = 1 + pick % 4;
                    model.disconnect_blocks(depth);
                    for more in 0..=depth {
                        model.mine(who(0), random >> more, who(3) == 0);
                    }
                    model.finish_reorg();
                }
                _ => {
                    if let Some(txid) = naive.known.keys().nth(pick % naive.known.len().max(1)) {
                        let is_eligible = matches!(naive.status(txid), TxStatus::Sent | TxStatus::Conflicted { with: None });
                        let abandoned = model.store.abandon(txid);
                        prop_assert_eq!(abandoned.contains(txid), is_eligible);
                        naive.abandoned.extend(abandoned);
                    }
                }
            }
            model.trace_ancestors();
            model.save();
            naive.observe(&model.blocks, &model.pool, &owns);
            naive.assert_matches(&model.store, MATURITY, "the live store");
            let rescan = model.rescan();
            prop_assert_eq!(observable_state(&model.store), observable_state(&rescan));
            naive.assert_matches(&rescan, MATURITY, "after a restart");
            let least = u32::try_from(random & 3).expect("small");
            check_indexes(&model.store, least..=least + u32::try_from(random >> 60).expect("small"));
        }
    }
}
