//! A naive wallet, with which property tests compare the real transaction store. It has no indexes:
//! each answer comes from a search of the whole chain and mempool.
//!
//! A transaction is *live* if it is in the active chain or the mempool, and *dead* otherwise. It is
//! *foreign* if it neither pays the wallet nor spends its coins. A *reward* is a coinbase
//! transaction.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use quarry_core::primitives::{
    Amount, Block, BlockHash, OutPoint, PubkeyHash, Transaction, Txid, coins_of,
};

use super::{Detail, Received, TxStatus, TxStore, WalletBalances, WalletTx};

/// A transaction that is in the chain or the mempool.
struct LiveTx {
    txid: Txid,
    inputs: Vec<OutPoint>,
    status: TxStatus,
}

/// The model that a [`TxStore`] is compared with.
#[derive(Default)]
pub struct NaiveWallet {
    /// Every transaction that ever concerned the wallet.
    pub known: BTreeMap<Txid, Transaction>,
    /// The abandoned transactions, including the rewards whose blocks the wallet saw being
    /// disconnected.
    pub abandoned: BTreeSet<Txid>,
    /// Every other transaction that was ever in the chain or the mempool.
    foreign: BTreeMap<Txid, Transaction>,
    /// The foreign transactions that are in the node's stored blocks.
    stored: BTreeSet<Txid>,
    /// The foreign transactions that the wallet need not know, because the node no longer has them.
    forgotten: BTreeSet<Txid>,
    /// The wallet's outputs in `known`, with their values in satoshis.
    outputs: BTreeMap<OutPoint, u64>,
    /// The transactions of the chain and the mempool.
    live: Vec<LiveTx>,
    /// The height of the tip at the last call of `observe`.
    height: u32,
}

/// Returns the outputs that a transaction spends, which for a coinbase are none.
fn inputs(tx: &Transaction) -> Vec<OutPoint> {
    tx.inputs
        .iter()
        .map(|input| input.previous_output)
        .filter(|point| *point != OutPoint::NULL)
        .collect()
}

impl NaiveWallet {
    /// Starts on another chain without a reorg, as after a move to a new node.
    pub fn forget_chain(&mut self) {
        self.live.clear();
    }

    /// Allows the store to forget the foreign transactions that were never in a stored block. Call
    /// this when the wallet is loaded again: the store keeps foreign ancestors only in memory, and
    /// can recover only those that the node's blocks contain.
    pub fn forget_unstored(&mut self) {
        let unstored = self.foreign.keys().filter(|txid| !self.stored.contains(*txid));
        self.forgotten.extend(unstored);
    }

    /// Allows the store to forget all foreign transactions. Call this when the wallet moves to a
    /// node that lacks the old blocks.
    pub fn forget_stored(&mut self) {
        self.stored.clear();
        self.forget_unstored();
    }

    /// Updates the model to the node's current state. `blocks` is the active chain from height 1,
    /// `pool` is the mempool with parents first, and `owns` identifies the wallet's addresses.
    pub fn observe(
        &mut self,
        blocks: &[Block],
        pool: &[Transaction],
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) {
        // Abandon every reward. `see` undoes this for the rewards that are still in the chain.
        for LiveTx { txid, .. } in self.live.drain(..) {
            if self.known.get(&txid).is_some_and(Transaction::is_coinbase) {
                self.abandoned.insert(txid);
            }
        }

        self.height = 0;
        for block in blocks {
            self.height += 1;
            let hash = block.hash();
            let time = block.header.time;
            for (index, tx) in (0..).zip(&block.transactions) {
                self.see(tx, TxStatus::Block { hash, height: self.height, index, time }, owns);
            }
        }
        for tx in pool {
            self.see(tx, TxStatus::Mempool, owns);
        }

        while let Some(txid) = self.known.keys().find(|txid| self.inherits_abandonment(txid)) {
            self.abandoned.insert(*txid);
        }
    }

    /// Records a live transaction as the wallet's or as foreign.
    fn see(&mut self, tx: &Transaction, status: TxStatus, owns: &dyn Fn(&PubkeyHash) -> bool) {
        let txid = tx.txid();
        let mut concerns_wallet = inputs(tx).iter().any(|point| self.outputs.contains_key(point));
        for (point, coin) in coins_of(tx, txid, self.height, tx.is_coinbase()) {
            if owns(&coin.pubkey_hash) {
                self.outputs.insert(point, coin.value.units());
                concerns_wallet = true;
            }
        }

        if concerns_wallet {
            self.known.insert(txid, tx.clone());
        } else {
            self.foreign.insert(txid, tx.clone());
            if status.is_confirmed() {
                self.stored.insert(txid);
            }
            self.forgotten.remove(&txid);
        }
        self.abandoned.remove(&txid);
        self.live.push(LiveTx { txid, inputs: inputs(tx), status });
    }

    fn live_status(&self, txid: &Txid) -> Option<TxStatus> {
        self.live.iter().find(|live| live.txid == *txid).map(|live| live.status)
    }

    /// Returns a transaction and its ancestors in the wallet, as far as they are not live.
    fn dead_lineage(&self, txid: Txid) -> BTreeSet<Txid> {
        let mut lineage = BTreeSet::new();
        let mut stack = vec![txid];
        while let Some(txid) = stack.pop() {
            if self.known.contains_key(&txid)
                && self.live_status(&txid).is_none()
                && lineage.insert(txid)
            {
                stack.extend(inputs(&self.known[&txid]).iter().map(|point| point.txid));
            }
        }
        lineage
    }

    /// Returns the blocks that double-spend a transaction or any ancestor, lowest first. The search
    /// does not pass the ancestors in `unknown`.
    fn conflicting_blocks(&self, txid: Txid, unknown: &BTreeSet<Txid>) -> Vec<(BlockHash, u32)> {
        let mut needed = BTreeSet::new();
        let mut stack = vec![txid];
        let mut visited = BTreeSet::new();
        while let Some(txid) = stack.pop() {
            if let Some(tx) = self.known.get(&txid).or_else(|| self.foreign.get(&txid))
                && self.live_status(&txid).is_none()
                && !unknown.contains(&txid)
                && visited.insert(txid)
            {
                needed.extend(inputs(tx));
                stack.extend(inputs(tx).iter().map(|point| point.txid));
            }
        }
        self.live
            .iter()
            .filter(|live| live.inputs.iter().any(|point| needed.contains(point)))
            .filter_map(|live| live.status.block())
            .collect()
    }

    /// Returns the status that the store must have for a transaction.
    ///
    /// This is normally `status`. However, the store may have saved the conflict of a foreign
    /// ancestor before it forgot that ancestor, and then knows more than `status` requires. Its
    /// answer is accepted if the conflict is real, and in a lower block than any required one.
    fn expected_status(&self, txid: &Txid, store: &TxStore) -> TxStatus {
        let status = self.status(txid);
        let Some(conflict) = store.status(txid).and_then(|stored| stored.conflicting_block())
        else {
            return status;
        };
        let (_, conflict_height) = conflict;
        let is_real = self.conflicting_blocks(*txid, &BTreeSet::new()).contains(&conflict);
        let is_lowest =
            status.conflicting_block().is_none_or(|(_, height)| conflict_height < height);
        if is_real && is_lowest { TxStatus::Conflicted { with: Some(conflict) } } else { status }
    }

    /// Whether a transaction is not yet marked as abandoned, but descends from one that is.
    fn inherits_abandonment(&self, txid: &Txid) -> bool {
        let is_abandoned = |txid: &Txid| self.abandoned.contains(txid);
        !is_abandoned(txid) && self.dead_lineage(*txid).iter().any(is_abandoned)
    }

    /// Returns the status of a wallet transaction. The first rule that applies decides:
    ///
    /// 1. A live transaction is confirmed or in the mempool.
    /// 2. It is conflicted if a block double-spends it or an ancestor.
    /// 3. It is abandoned if it is marked so, or if it is or descends from a dead reward.
    /// 4. It is conflicted if the mempool double-spends it or an ancestor in the wallet.
    /// 5. Otherwise it is inactive (`TxStatus::Sent`).
    pub fn status(&self, txid: &Txid) -> TxStatus {
        if let Some(status) = self.live_status(txid) {
            return status;
        }
        if let Some(lowest_block) = self.conflicting_blocks(*txid, &self.forgotten).first() {
            return TxStatus::Conflicted { with: Some(*lowest_block) };
        }

        let lineage = self.dead_lineage(*txid);
        let lacks_reward = lineage.iter().any(|txid| self.known[txid].is_coinbase());
        if self.abandoned.contains(txid) || lacks_reward {
            return TxStatus::Abandoned;
        }

        let needed: Vec<OutPoint> =
            lineage.iter().flat_map(|txid| inputs(&self.known[txid])).collect();
        let is_double_spent =
            self.live.iter().flat_map(|live| &live.inputs).any(|point| needed.contains(point));
        if is_double_spent { TxStatus::Conflicted { with: None } } else { TxStatus::Sent }
    }

    /// Whether no other party can double-spend a transaction: it is confirmed, or it spends only
    /// the wallet's outputs of trusted transactions.
    fn is_trusted(&self, txid: &Txid) -> bool {
        let is_trusted_output =
            |point: &OutPoint| self.outputs.contains_key(point) && self.is_trusted(&point.txid);
        self.status(txid).is_confirmed() || inputs(&self.known[txid]).iter().all(is_trusted_output)
    }

    /// Asserts that the store has the same transactions, conflicts, coins and balances. A reward
    /// needs `maturity` confirmations to be spent. `context` is printed if an assertion fails.
    pub fn assert_matches(&self, store: &TxStore, maturity: u32, context: &str) {
        let statuses: BTreeMap<Txid, TxStatus> =
            self.known.keys().map(|txid| (*txid, self.expected_status(txid, store))).collect();
        let actual: BTreeMap<Txid, TxStatus> =
            store.history().map(|tx| (tx.txid, tx.status)).collect();
        assert_eq!(actual, statuses, "{context}");
        assert_eq!(store.newest_first().count(), statuses.len(), "{context}");
        assert_totals_match_history(store, maturity, context);

        let mut spent = BTreeSet::new();
        for tx in store.history() {
            self.assert_inputs_match(store, &tx, context);
            if !matches!(tx.status, TxStatus::Abandoned | TxStatus::Conflicted { .. }) {
                spent.extend(inputs(&self.known[&tx.txid]));
            }
        }

        let (coins, balances) = self.expected_funds(&statuses, &spent, maturity);
        let actual: BTreeSet<OutPoint> = store.unspent().map(|coin| coin.outpoint).collect();
        assert_eq!(actual, coins, "{context}");
        assert_eq!(store.balances(), balances, "{context}");
    }

    /// Asserts that the store has the right debits and conflicts for one transaction.
    fn assert_inputs_match(&self, store: &TxStore, tx: &WalletTx, context: &str) {
        let points = inputs(&self.known[&tx.txid]);
        let expected_debits: Vec<_> =
            points.iter().filter_map(|point| Some((*point, *self.outputs.get(point)?))).collect();
        let debits: Vec<_> =
            tx.debits.iter().map(|(point, coin)| (*point, coin.value.units())).collect();
        assert_eq!(debits, expected_debits, "{context}");

        let shares_input =
            |other: &Transaction| inputs(other).iter().any(|point| points.contains(point));
        let conflicts: BTreeSet<Txid> = self
            .known
            .iter()
            .filter(|(txid, other)| **txid != tx.txid && shares_input(other))
            .map(|(txid, _)| *txid)
            .collect();
        assert_eq!(store.wallet_conflicts(tx), conflicts, "{context}");
    }

    /// Returns the unspent outputs and the balances that the store must have.
    fn expected_funds(
        &self,
        statuses: &BTreeMap<Txid, TxStatus>,
        spent: &BTreeSet<OutPoint>,
        maturity: u32,
    ) -> (BTreeSet<OutPoint>, WalletBalances) {
        let mut coins = BTreeSet::new();
        let mut trusted = 0;
        let mut pending = 0;
        let mut immature = 0;
        for (point, units) in self.outputs.iter().filter(|(point, _)| !spent.contains(*point)) {
            let is_coinbase = self.known[&point.txid].is_coinbase();
            let is_immature = match statuses[&point.txid] {
                TxStatus::Block { height, .. } => {
                    let confirmations = self.height + 1 - height;
                    is_coinbase && confirmations < maturity
                }
                TxStatus::Mempool => false,
                _ => continue,
            };
            coins.insert(*point);
            if is_immature {
                immature += units;
            } else if self.is_trusted(&point.txid) {
                trusted += units;
            } else {
                pending += units;
            }
        }

        let amount = |units: u64| Amount::from_units(units).expect("small");
        let balances = WalletBalances {
            trusted: amount(trusted),
            pending: amount(pending),
            immature: amount(immature),
        };
        (coins, balances)
    }
}

/// Asserts that the stored totals equal sums over every transaction and coin.
fn assert_totals_match_history(store: &TxStore, maturity: u32, context: &str) {
    let history: Vec<_> = store.history().collect();
    assert_reward_totals_match(store, &history, context);
    assert_payments_match(store, &history, context);
    assert_trusted_balances_match(store, &history, context);
    assert_received_matches(store, &history, maturity, context);
}

/// Asserts the number and the value of the rewards that the chain has, and of those that it lacks.
fn assert_reward_totals_match(store: &TxStore, history: &[Cow<'_, WalletTx>], context: &str) {
    let [in_chain, missing] = store.reward_totals();
    for (total, is_confirmed) in [(in_chain, true), (missing, false)] {
        let rewards =
            history.iter().filter(|tx| tx.is_coinbase && tx.status.is_confirmed() == is_confirmed);
        let units = rewards.clone().flat_map(|tx| &tx.credits).map(|credit| credit.value.units());
        assert_eq!(
            (total.count, total.amount().units()),
            (rewards.count(), units.sum()),
            "{context}"
        );
    }
}

/// Asserts that the store lists exactly the transactions other than rewards as payments.
fn assert_payments_match(store: &TxStore, history: &[Cow<'_, WalletTx>], context: &str) {
    let payments: BTreeSet<_> =
        history.iter().filter(|tx| !tx.is_coinbase).map(|tx| tx.txid).collect();
    assert_eq!(payments, store.newest_payments().map(|tx| tx.txid).collect(), "{context}");
}

/// Asserts that the trusted balance of each paid address is the sum of its trusted, mature coins.
fn assert_trusted_balances_match(store: &TxStore, history: &[Cow<'_, WalletTx>], context: &str) {
    let mut trusted: BTreeMap<_, _> =
        history.iter().flat_map(|tx| &tx.credits).map(|credit| (credit.hash, 0)).collect();
    for listed in store.unspent().filter(|listed| listed.is_trusted && !listed.is_immature) {
        *trusted.entry(listed.coin.pubkey_hash).or_default() += listed.coin.value.units();
    }
    assert_eq!(store.trusted_by_address(), trusted, "{context}");
}

/// Asserts what each address has received, for several filters and at each level of detail.
fn assert_received_matches(
    store: &TxStore,
    history: &[Cow<'_, WalletTx>],
    maturity: u32,
    context: &str,
) {
    let addresses = history.iter().flat_map(|tx| &tx.credits).map(|credit| credit.hash).collect();
    for (min_confirmations, include_immature) in [(0, false), (1, true), (4, false)] {
        let mut expected =
            expected_received(store, history, maturity, min_confirmations, include_immature);
        let actual =
            |detail| store.received(&addresses, min_confirmations, include_immature, detail);
        assert_eq!(actual(Detail::Txids), expected, "{context}");

        for received in expected.values_mut() {
            received.txids.clear();
        }
        assert_eq!(actual(Detail::Confirmations), expected, "{context}");

        let units = |by_address: BTreeMap<_, Received>| {
            by_address.into_iter().map(|(hash, received)| (hash, received.units))
        };
        itertools::assert_equal(units(actual(Detail::Units)), units(expected));
    }
}

/// Sums the credits in `history` that [`TxStore::received`] must count.
fn expected_received(
    store: &TxStore,
    history: &[Cow<'_, WalletTx>],
    maturity: u32,
    min_confirmations: i64,
    include_immature: bool,
) -> BTreeMap<PubkeyHash, Received> {
    let mut by_address = BTreeMap::<_, Received>::new();
    for tx in history.iter().filter(|tx| tx.status.is_confirmed() || tx.status == TxStatus::Mempool)
    {
        let confirmations = store.confirmations(tx.status);
        let is_immature = tx.is_coinbase && confirmations < i64::from(maturity);
        if confirmations < min_confirmations || (is_immature && !include_immature) {
            continue;
        }
        for credit in &tx.credits {
            let received = by_address.entry(credit.hash).or_default();
            received.units += u128::from(credit.value.units());
            received.confirmations = confirmations;
            received.txids.insert(tx.txid);
        }
    }
    by_address
}
