//! A naive wallet for property tests. It has no indexes: each answer comes from a search of the
//! whole chain and mempool.

use std::collections::{BTreeMap, BTreeSet};

use quarry_core::primitives::{
    Amount, Block, BlockHash, OutPoint, PubkeyHash, Transaction, Txid, coins_of,
};

use super::{Detail, Received, TxStatus, TxStore, WalletBalances};

#[derive(Default)]
pub struct NaiveWallet {
    /// Every transaction that ever concerned the wallet.
    pub known: BTreeMap<Txid, Transaction>,
    /// Includes the rewards whose blocks the wallet saw being disconnected.
    pub abandoned: BTreeSet<Txid>,
    /// Every other transaction that was ever in the chain or the mempool.
    foreign: BTreeMap<Txid, Transaction>,
    /// Those of `foreign` that the node's blocks have.
    stored: BTreeSet<Txid>,
    /// Those of `foreign` that the wallet need not know, because the node no longer has them.
    forgotten: BTreeSet<Txid>,
    /// The wallet's outputs in `known`, with their values in satoshis.
    outputs: BTreeMap<OutPoint, u64>,
    /// The transactions of the chain and the mempool.
    live: Vec<(Txid, Vec<OutPoint>, TxStatus)>,
    height: u32,
}

fn inputs(tx: &Transaction) -> Vec<OutPoint> {
    let points = tx.inputs.iter().map(|input| input.previous_output);
    points.filter(|point| *point != OutPoint::NULL).collect()
}

impl NaiveWallet {
    /// Starts on another chain without a reorg, as after a move to a new node.
    pub fn forget_chain(&mut self) {
        self.live.clear();
    }

    /// Allows the wallet to forget the transactions of others that no stored block has, as at a load.
    pub fn forget_unstored(&mut self) {
        let unstored = self.foreign.keys().filter(|txid| !self.stored.contains(*txid));
        self.forgotten.extend(unstored);
    }

    /// Allows the wallet to forget all transactions of others, as on a node without the old blocks.
    pub fn forget_stored(&mut self) {
        self.stored.clear();
        self.forget_unstored();
    }

    /// Looks at the chain, from height 1, and at the mempool, which lists parents first.
    pub fn observe(
        &mut self,
        blocks: &[Block],
        pool: &[Transaction],
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) {
        // `see` takes those out again that are still in the chain.
        let is_reward = |txid: &Txid| self.known.get(txid).is_some_and(Transaction::is_coinbase);
        let before = self.live.drain(..).map(|it| it.0);
        self.abandoned.extend(before.filter(is_reward));
        self.height = 0;
        for block in blocks {
            self.height += 1;
            let (hash, height, time) = (block.hash(), self.height, block.header.time);
            for (index, tx) in (0..).zip(&block.transactions) {
                self.see(tx, TxStatus::Block { hash, height, index, time }, owns);
            }
        }
        for tx in pool {
            self.see(tx, TxStatus::Mempool, owns);
        }
        while let Some(txid) = self.known.keys().find(|txid| self.inherits_abandonment(txid)) {
            self.abandoned.insert(*txid);
        }
    }

    fn see(&mut self, tx: &Transaction, status: TxStatus, owns: &dyn Fn(&PubkeyHash) -> bool) {
        let txid = tx.txid();
        let mut concerns_wallet = inputs(tx).iter().any(|it| self.outputs.contains_key(it));
        for (point, coin) in coins_of(tx, txid, 0, false).filter(|it| owns(&it.1.pubkey_hash)) {
            self.outputs.insert(point, coin.value.units());
            concerns_wallet = true;
        }
        if concerns_wallet {
            self.known.insert(txid, tx.clone());
        } else {
            self.foreign.insert(txid, tx.clone());
            self.stored.extend(status.is_confirmed().then_some(txid));
            self.forgotten.remove(&txid);
        }
        self.abandoned.remove(&txid);
        self.live.push((txid, inputs(tx), status));
    }

    fn live_status(&self, txid: &Txid) -> Option<TxStatus> {
        self.live.iter().find(|it| it.0 == *txid).map(|it| it.2)
    }

    /// Returns a transaction and its ancestors in the wallet, as far as they are not live.
    fn dead_lineage(&self, txid: Txid) -> BTreeSet<Txid> {
        let (mut found, mut open) = (BTreeSet::new(), vec![txid]);
        while let Some(txid) = open.pop() {
            if self.known.contains_key(&txid)
                && self.live_status(&txid).is_none()
                && found.insert(txid)
            {
                open.extend(inputs(&self.known[&txid]).iter().map(|point| point.txid));
            }
        }
        found
    }

    /// Returns the blocks that double-spend a transaction or any ancestor, lowest first. The search
    /// does not pass the ancestors in `unknown`.
    fn conflicting_blocks(&self, txid: Txid, unknown: &BTreeSet<Txid>) -> Vec<(BlockHash, u32)> {
        let (mut needed, mut open) = (BTreeSet::new(), vec![txid]);
        let mut visited = BTreeSet::new();
        while let Some(txid) = open.pop() {
            if let Some(tx) = self.known.get(&txid).or_else(|| self.foreign.get(&txid))
                && self.live_status(&txid).is_none()
                && !unknown.contains(&txid)
                && visited.insert(txid)
            {
                needed.extend(inputs(tx));
                open.extend(inputs(tx).iter().map(|point| point.txid));
            }
        }
        self.live
            .iter()
            .filter(|(_, spent, _)| spent.iter().any(|point| needed.contains(point)))
            .filter_map(|(.., status)| status.block())
            .collect()
    }

    /// Returns the status that the store must have. It may have saved a true conflict of an ancestor
    /// before it forgot that ancestor.
    fn expected_status(&self, txid: &Txid, store: &TxStore) -> TxStatus {
        let status = self.status(txid);
        let Some(found) = store.status(txid).and_then(|place| place.conflicting_block()) else {
            return status;
        };
        let is_true = self.conflicting_blocks(*txid, &BTreeSet::new()).contains(&found);
        let is_lowest = status.conflicting_block().is_none_or(|(_, height)| found.1 < height);
        if is_true && is_lowest { TxStatus::Conflicted { with: Some(found) } } else { status }
    }

    fn inherits_abandonment(&self, txid: &Txid) -> bool {
        let is_dead = |it: &Txid| self.abandoned.contains(it);
        !is_dead(txid) && self.dead_lineage(*txid).iter().any(is_dead)
    }

    pub fn status(&self, txid: &Txid) -> TxStatus {
        if let Some(status) = self.live_status(txid) {
            return status;
        }
        let with = self.conflicting_blocks(*txid, &self.forgotten).first().copied();
        if with.is_some() {
            return TxStatus::Conflicted { with };
        }
        let lineage = self.dead_lineage(*txid);
        let needed: Vec<OutPoint> = lineage.iter().flat_map(|it| inputs(&self.known[it])).collect();
        let rival = self.live.iter().find(|it| it.1.iter().any(|point| needed.contains(point)));
        let lacks_reward = lineage.iter().any(|it| self.known[it].is_coinbase());
        match rival {
            _ if self.abandoned.contains(txid) || lacks_reward => TxStatus::Abandoned,
            Some(_) => TxStatus::Conflicted { with: None },
            None => TxStatus::Sent,
        }
    }

    fn is_trusted(&self, txid: &Txid) -> bool {
        let is_own =
            |point: &OutPoint| self.outputs.contains_key(point) && self.is_trusted(&point.txid);
        self.status(txid).is_confirmed() || inputs(&self.known[txid]).iter().all(is_own)
    }

    /// Asserts that the store has the same transactions, conflicts, coins and balances.
    pub fn assert_matches(&self, store: &TxStore, maturity: u32, context: &str) {
        let statuses: BTreeMap<Txid, TxStatus> =
            self.known.keys().map(|txid| (*txid, self.expected_status(txid, store))).collect();
        let found: BTreeMap<Txid, TxStatus> =
            store.history().map(|tx| (tx.txid, tx.place)).collect();
        assert_eq!(found, statuses, "{context}");
        assert_eq!(store.newest_first().count(), statuses.len(), "{context}");
        assert_totals_match_history(store, maturity, context);
        let mut spent = BTreeSet::new();
        for tx in store.history() {
            let points = inputs(&self.known[&tx.txid]);
            let own = points.iter().filter_map(|it| Some((*it, *self.outputs.get(it)?)));
            let debits = tx.debits.iter().map(|(point, coin)| (*point, coin.value.units()));
            assert_eq!(Vec::from_iter(debits), Vec::from_iter(own), "{context}");
            let shares_input =
                |other: &Transaction| inputs(other).iter().any(|it| points.contains(it));
            let rivals = self.known.iter().filter(|it| *it.0 != tx.txid && shares_input(it.1));
            let rivals: BTreeSet<Txid> = rivals.map(|it| *it.0).collect();
            assert_eq!(store.wallet_conflicts(&tx), rivals, "{context}");
            if !matches!(tx.place, TxStatus::Abandoned | TxStatus::Conflicted { .. }) {
                spent.extend(points);
            }
        }
        let (mut coins, mut sums) = (BTreeSet::new(), [0; 3]);
        for (point, units) in self.outputs.iter().filter(|it| !spent.contains(it.0)) {
            let is_coinbase = self.known[&point.txid].is_coinbase();
            let category = match statuses[&point.txid] {
                TxStatus::Block { height, .. }
                    if is_coinbase && self.height + 1 - height < maturity =>
                {
                    2
                }
                TxStatus::Block { .. } | TxStatus::Mempool => {
                    usize::from(!self.is_trusted(&point.txid))
                }
                _ => continue,
            };
            coins.insert(*point);
            sums[category] += units;
        }
        let found: BTreeSet<OutPoint> = store.unspent().map(|coin| coin.outpoint).collect();
        assert_eq!(found, coins, "{context}");
        let [trusted, pending, immature] = sums.map(|sum| Amount::from_units(sum).expect("small"));
        assert_eq!(store.balances(), WalletBalances { trusted, pending, immature }, "{context}");
    }
}

/// Asserts that the stored totals equal sums over every transaction and coin.
fn assert_totals_match_history(store: &TxStore, maturity: u32, context: &str) {
    let history: Vec<_> = store.history().collect();
    for (total, is_confirmed) in store.reward_totals().iter().zip([true, false]) {
        let rewards =
            history.iter().filter(|tx| tx.is_coinbase && tx.place.is_confirmed() == is_confirmed);
        let units = rewards.clone().flat_map(|tx| &tx.credits).map(|it| it.value.units());
        assert_eq!(
            (total.count, total.amount().units()),
            (rewards.count(), units.sum()),
            "{context}"
        );
    }
    let payments: BTreeSet<_> =
        history.iter().filter(|tx| !tx.is_coinbase).map(|tx| tx.txid).collect();
    assert_eq!(payments, store.newest_payments().map(|tx| tx.txid).collect(), "{context}");
    let credits = || history.iter().flat_map(|tx| tx.credits.iter().map(move |it| (tx, it)));
    let mut trusted: BTreeMap<_, _> = credits().map(|(_, it)| (it.hash, 0)).collect();
    for it in store.unspent().filter(|it| it.is_trusted && !it.is_immature) {
        *trusted.entry(it.coin.pubkey_hash).or_default() += it.coin.value.units();
    }
    assert_eq!(store.trusted_by_address(), trusted, "{context}");
    let addresses = trusted.into_keys().collect();
    for (least, include_immature) in [(0, false), (1, true), (4, false)] {
        let mut expected = BTreeMap::<_, Received>::new();
        for (tx, credit) in
            credits().filter(|it| it.0.place.is_confirmed() || it.0.place == TxStatus::Mempool)
        {
            let depth = store.confirmations(tx.place);
            if depth >= least && (include_immature || !tx.is_coinbase || depth >= maturity.into()) {
                let sum = expected.entry(credit.hash).or_default();
                sum.units += u128::from(credit.value.units());
                sum.confirmations = depth;
                sum.txids.insert(tx.txid);
            }
        }
        let found = |detail| store.received(&addresses, least, include_immature, detail);
        assert_eq!(found(Detail::Txids), expected, "{context}");
        expected.values_mut().for_each(|it| it.txids.clear());
        assert_eq!(found(Detail::Confirmations), expected, "{context}");
        let units = |all: BTreeMap<_, Received>| all.into_iter().map(|(hash, it)| (hash, it.units));
        itertools::assert_equal(units(found(Detail::Units)), units(expected));
    }
}
