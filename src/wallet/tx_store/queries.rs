//! Read-only queries on the transaction store: balances, UTXOs and history.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use itertools::Itertools;
use quarry_chain::storage::Order;
use quarry_core::primitives::{Amount, Coin, OutPoint, PubkeyHash, Transaction, Txid};

use super::transaction::{UNCONFIRMED, inputs};
use super::{Payee, TxStatus, TxStore, WalletTx};
use crate::balance::{AddressCoins, BalanceContext, OutPoints};

/// The wallet's balances, in the categories of Bitcoin Core's `getbalances`. No coin counts twice.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WalletBalances {
    /// Spendable now: confirmed, mature coins and the wallet's own unconfirmed change.
    pub trusted: Amount,
    /// Unconfirmed outputs of transactions that depend on other parties' inputs.
    pub pending: Amount,
    /// Coinbase outputs that have not matured.
    pub immature: Amount,
}

/// An unspent wallet output, as reported by `listunspent`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListedCoin {
    /// The output's txid and index.
    pub outpoint: OutPoint,
    /// The output. If it is unconfirmed, its height is that of the next block.
    pub coin: Coin,
    /// Number of confirmations; 0 in the mempool.
    pub confirmations: u32,
    /// Whether the output is confirmed or is the wallet's own unconfirmed change.
    pub(crate) is_trusted: bool,
    /// Whether this is a coinbase output that has not matured.
    pub is_immature: bool,
}

/// Saturation is unreachable: consensus rejects blocks that would exceed the maximum supply.
pub(super) fn amount(units: u64) -> Amount {
    Amount::from_units(units).unwrap_or(Amount::MAX)
}

impl TxStore {
    /// Returns the balances. The cost depends on the number of immature and unconfirmed outputs,
    /// not on the size of the wallet.
    #[must_use]
    pub fn balances(&self) -> WalletBalances {
        let immature = self.immature_units(0);
        let (mut own, mut pending) = (0_u64, 0_u64);
        for coin in self.mempool_coins() {
            let sum = if coin.is_trusted { &mut own } else { &mut pending };
            *sum += coin.coin.value.units();
        }
        WalletBalances {
            trusted: amount(self.free.saturating_sub(immature).saturating_add(own)),
            pending: amount(pending),
            immature: amount(immature),
        }
    }

    /// Returns the value of the spendable coins with at least `confirmations` (1 or more)
    /// confirmations. The cost depends on the number of coins with fewer.
    #[must_use]
    pub fn spendable(&self, confirmations: u32) -> Amount {
        let above = self.height_below(confirmations);
        let young = self.confirmed.coins_at(above..=u32::MAX);
        let young = self.unreserved_value(young);
        let immature = self.immature_units(confirmations);
        amount(self.free.saturating_sub(young).saturating_sub(immature))
    }

    /// Returns the value of the unreserved immature coinbase outputs with at least `confirmations`
    /// confirmations, in satoshis.
    fn immature_units(&self, confirmations: u32) -> u64 {
        let first = self.height_below(self.maturity);
        let last = self.height_below(confirmations);
        let mined = self.confirmed.coins_mined_at(first..);
        self.unreserved_value(mined.filter(|(_, coin)| coin.height < last))
    }

    /// Returns the lowest height that has fewer than `confirmations` confirmations.
    pub(super) const fn height_below(&self, confirmations: u32) -> u32 {
        self.tip.1.saturating_add(2).saturating_sub(confirmations)
    }

    /// Returns the total value of the unreserved coins among `coins`, in satoshis.
    pub(super) fn unreserved_value(&self, coins: impl Iterator<Item = (OutPoint, Coin)>) -> u64 {
        let free = coins.filter(|(point, _)| !self.reserved.contains_key(point));
        free.map(|(_, coin)| coin.value.units()).sum()
    }

    /// Returns all unspent wallet outputs: confirmed ones, oldest first, then those in the mempool.
    #[doc(hidden)]
    pub fn unspent(&self) -> impl Iterator<Item = ListedCoin> {
        self.listed_all(self.confirmed.coins_at(0..=u32::MAX)).chain(self.mempool_coins())
    }

    /// Returns the unspent outputs within a range of confirmations, optionally only those of
    /// `addresses`.
    ///
    /// The lookup is indexed, so its cost depends on the number of outputs at those addresses or in
    /// those blocks. Confirmed outputs come first, sorted by address (if given), then in chain
    /// order.
    pub fn unspent_with<'b>(
        &'b self,
        confirmations: RangeInclusive<u32>,
        addresses: Option<&'b HashSet<PubkeyHash>>,
    ) -> Box<dyn Iterator<Item = ListedCoin> + 'b> {
        let (least, most) = confirmations.clone().into_inner();
        let lowest = self.height_below(most.saturating_add(1));
        let highest = self.tip.1.saturating_add(1).saturating_sub(least.max(1));
        let confirmed: Box<dyn Iterator<Item = (OutPoint, Coin)>> = match addresses {
            Some(addresses) => {
                let mut sorted: Vec<PubkeyHash> = addresses.iter().copied().collect();
                sorted.sort_unstable();
                let coins = sorted.into_iter();
                Box::new(coins.flat_map(move |hash| self.confirmed.coins_of(hash)))
            }
            None => Box::new(self.confirmed.coins_at(lowest..=highest)),
        };
        let unconfirmed =
            if confirmations.contains(&0) { self.mempool_coins() } else { Vec::new() };
        let found = self.listed_all(confirmed).chain(unconfirmed);
        Box::new(found.filter(move |coin| {
            let is_there = addresses.is_none_or(|wanted| wanted.contains(&coin.coin.pubkey_hash));
            is_there && confirmations.contains(&coin.confirmations)
        }))
    }

    /// Returns the confirmed unspent outputs, of one address or of all, from the value `start` on.
    pub(crate) fn unspent_by_value(
        &self,
        address: Option<PubkeyHash>,
        start: Amount,
        order: Order,
    ) -> impl Iterator<Item = ListedCoin> {
        self.listed_all(self.confirmed.coins_by_value(address, start, order))
    }

    /// Returns the confirmed unspent outputs that have a value, lowest [origin](Self::origin) first.
    pub(crate) fn unspent_by_origin(&self) -> impl Iterator<Item = ListedCoin> {
        self.listed_all(self.confirmed.coins_by_origin())
    }

    /// Returns a coin's *origin*: the height of the highest block whose loss could erase it. A reward
    /// or a receipt depends on its own block. The wallet's own transactions can confirm again after
    /// a reorg, so their outputs have the highest origin of their inputs.
    pub(crate) fn origin(&self, point: OutPoint, coin: Coin) -> u32 {
        let (mut open, mut visited, mut highest) = (vec![(point, coin)], HashSet::new(), 0);
        while let Some((point, coin)) = open.pop() {
            match self.unconfirmed.get(&point.txid).map(|entry| &entry.view) {
                None => highest = highest.max(self.confirmed.origin(&point, &coin)),
                Some(tx) if tx.fee.is_none() => return self.tip.1.saturating_add(1),
                Some(tx) if visited.insert(tx.txid) => open.extend(&tx.debits),
                Some(_) => {}
            }
        }
        // A missing reward has no height.
        highest.min(self.tip.1.saturating_add(1))
    }

    /// Returns the number of confirmed transactions of an address and its confirmed coins, or
    /// `None` if it has no transaction. The cost does not depend on their number.
    pub fn address_coins(
        &self,
        owner: PubkeyHash,
        involved: &OutPoints,
    ) -> Option<(usize, AddressCoins)> {
        let totals = self.confirmed.address(&owner)?;
        let immature = self.confirmed.coins_mined_at(self.height_below(self.maturity)..);
        let involved =
            involved.iter().filter_map(|point| Some((*point, self.confirmed.coin(point)?)));
        let coins = AddressCoins {
            context: BalanceContext { tip_height: self.tip.1, coinbase_maturity: self.maturity },
            owner,
            units: totals.units,
            special: immature.chain(involved).collect(),
        };
        Some((totals.transactions, coins))
    }

    pub(super) fn listed_all<'b>(
        &'b self,
        coins: impl Iterator<Item = (OutPoint, Coin)> + 'b,
    ) -> impl Iterator<Item = ListedCoin> + 'b {
        let free = coins.filter(|(point, _)| !self.reserved.contains_key(point));
        free.map(|(point, coin)| self.listed(point, coin))
    }

    /// Returns the wallet output at `point`, if it is unspent and unreserved.
    #[must_use]
    pub fn coin(&self, point: &OutPoint) -> Option<ListedCoin> {
        if self.reserved.contains_key(point) {
            return None;
        }
        if let Some(coin) = self.confirmed.coin(point) {
            return Some(self.listed(*point, coin));
        }
        let made = self.unconfirmed.get(&point.txid).map(|entry| &entry.view);
        let in_mempool = made.filter(|tx| tx.place == TxStatus::Mempool)?;
        let mut credits = in_mempool.credits.iter();
        let credit = credits.find(|credit| credit.vout == point.vout)?;
        Some(self.listed_unconfirmed(in_mempool, credit, &mut HashMap::new()))
    }

    /// Returns a wallet output, whatever the status of its transaction and whether spent or not.
    #[must_use]
    pub fn output(&self, point: &OutPoint) -> Option<Coin> {
        let Some(entry) = self.unconfirmed.find(&point.txid) else {
            return self.confirmed.output(point);
        };
        let credits = &entry.view.credits;
        let credit = credits[credits.binary_search_by_key(&point.vout, |it| it.vout).ok()?];
        Some(Coin {
            value: credit.value,
            pubkey_hash: credit.hash,
            height: UNCONFIRMED,
            is_coinbase: entry.view.is_coinbase,
        })
    }

    /// Returns the wallet outputs that an unconfirmed transaction spends.
    pub(super) fn debits(&self, tx: &Transaction) -> Vec<(OutPoint, Coin)> {
        let debits = inputs(tx).filter_map(|point| Some((point, self.output(&point)?)));
        debits.collect()
    }

    /// Returns whether a confirmed, mempool or inactive transaction spends a wallet output.
    #[must_use]
    pub(crate) fn is_spent(&self, point: &OutPoint) -> bool {
        let is_confirmed = self.confirmed.contains(&point.txid);
        self.reserved.contains_key(point) || (is_confirmed && self.confirmed.coin(point).is_none())
    }

    fn listed(&self, outpoint: OutPoint, coin: Coin) -> ListedCoin {
        ListedCoin {
            outpoint,
            coin,
            confirmations: self.confirmations_at(coin.height),
            is_trusted: true,
            is_immature: coin.is_coinbase && self.is_immature(coin.height),
        }
    }

    /// Returns the unspent wallet outputs of mempool transactions.
    pub(crate) fn mempool_coins(&self) -> Vec<ListedCoin> {
        let mut trust = HashMap::new();
        let mut listed = Vec::new();
        for tx in self.unconfirmed.in_mempool() {
            for credit in &tx.credits {
                if self.reserved.contains_key(&tx.outpoint(credit)) {
                    continue;
                }
                listed.push(self.listed_unconfirmed(tx, credit, &mut trust));
            }
        }
        listed
    }

    /// Lists an output of a mempool transaction. `trust` caches the results of `is_trusted`.
    fn listed_unconfirmed(
        &self,
        tx: &WalletTx,
        credit: &Payee,
        trust: &mut HashMap<Txid, bool>,
    ) -> ListedCoin {
        ListedCoin {
            outpoint: tx.outpoint(credit),
            coin: Coin {
                value: credit.value,
                pubkey_hash: credit.hash,
                height: self.tip.1.saturating_add(1),
                is_coinbase: false,
            },
            confirmations: 0,
            is_trusted: self.is_trusted(tx, trust),
            is_immature: false,
        }
    }

    /// Returns whether a transaction is in the mempool and only this wallet could double-spend it.
    #[must_use]
    pub fn trusts(&self, tx: &WalletTx) -> bool {
        tx.place == TxStatus::Mempool && self.is_trusted(tx, &mut HashMap::new())
    }

    /// Returns whether a mempool transaction and all its unconfirmed ancestors spend only wallet
    /// outputs, so that no other party can double-spend it.
    fn is_trusted(&self, tx: &WalletTx, known: &mut HashMap<Txid, bool>) -> bool {
        // Most are receipts, which need no search.
        if tx.fee.is_none() {
            return false;
        }
        // An explicit stack avoids relying on the mempool's ancestor limit to bound recursion.
        let (mut open, mut seen) = (vec![tx], Vec::new());
        while let Some(next) = open.pop() {
            let trusted = known.get(&next.txid).copied();
            if trusted == Some(true) || seen.contains(&next.txid) {
                continue;
            }
            let parents = self.mempool_parents(next);
            match parents.filter(|_| trusted.is_none() && next.fee.is_some()) {
                Some(parents) => open.extend(parents),
                None => {
                    // Cache only `tx`: some of the ancestors visited may be trusted.
                    known.insert(tx.txid, false);
                    return false;
                }
            }
            seen.push(next.txid);
        }
        known.extend(seen.into_iter().map(|txid| (txid, true)));
        true
    }

    /// Returns a transaction's mempool parents, or `None` if a parent is neither confirmed nor in
    /// the mempool.
    fn mempool_parents(&self, tx: &WalletTx) -> Option<Vec<&WalletTx>> {
        let mut parents = Vec::new();
        for (point, _) in &tx.debits {
            if self.confirmed.contains(&point.txid) {
                continue;
            }
            match self.unconfirmed.get(&point.txid).map(|entry| &entry.view) {
                Some(parent) if parent.place == TxStatus::Mempool => parents.push(parent),
                Some(_) | None => return None,
            }
        }
        Some(parents)
    }

    /// Returns the confirmations of the block at `height`: 1 for the tip, 0 above it.
    #[must_use]
    pub(crate) fn confirmations_at(&self, height: u32) -> u32 {
        let above = self.tip.1.checked_sub(height);
        above.map_or(0, |above| above.saturating_add(1))
    }

    /// Returns the confirmations for a transaction status; negative if a block conflicts with it.
    #[must_use]
    pub fn confirmations(&self, place: TxStatus) -> i64 {
        match place {
            TxStatus::Block { height, .. } => i64::from(self.confirmations_at(height)),
            TxStatus::Conflicted { with: Some((_, height)) } => {
                -i64::from(self.confirmations_at(height))
            }
            TxStatus::Mempool
            | TxStatus::Sent
            | TxStatus::Abandoned
            | TxStatus::Conflicted { with: None } => 0,
        }
    }

    /// Returns whether a coinbase output created at `height` has too few confirmations to be spent.
    #[must_use]
    pub fn is_immature(&self, height: u32) -> bool {
        self.confirmations_at(height) < self.maturity
    }

    /// Returns a wallet transaction. Unlike [`status`](Self::status), this takes time linear in its
    /// inputs and outputs.
    #[must_use]
    pub fn transaction(&self, txid: &Txid) -> Option<Cow<'_, WalletTx>> {
        match self.unconfirmed.find(txid) {
            Some(Cow::Borrowed(entry)) => Some(Cow::Borrowed(&entry.view)),
            Some(Cow::Owned(entry)) => Some(Cow::Owned(entry.view)),
            None => self.confirmed.get(txid).map(Cow::Owned),
        }
    }

    /// Returns the content of a wallet transaction that is not confirmed.
    pub fn unconfirmed_tx(&self, txid: &Txid) -> Option<Arc<Transaction>> {
        self.unconfirmed.find(txid).map(|it| Arc::clone(&it.tx))
    }

    /// Returns the transactions that are not confirmed, except rewards, in the order first seen.
    pub(crate) fn unconfirmed_txids(&self) -> Vec<Txid> {
        self.unconfirmed.iter().map(|it| it.view.txid).collect()
    }

    /// Returns the same transactions.
    pub(crate) fn unconfirmed_views(&self) -> impl Iterator<Item = &WalletTx> {
        self.unconfirmed.iter().map(|it| &it.view)
    }

    /// Returns `txid` if it is one of those transactions.
    pub(crate) fn unconfirmed_view(&self, txid: &Txid) -> Option<&WalletTx> {
        self.unconfirmed.get(txid).map(|it| &it.view)
    }

    /// Returns those that are among `txids`, in the order first seen, each with whether this store has
    /// disconnected its block.
    pub(crate) fn unconfirmed_among(
        &self,
        txids: &HashSet<Txid>,
    ) -> impl Iterator<Item = (&WalletTx, bool)> {
        let entries = txids.iter().filter_map(|txid| self.unconfirmed.get(txid));
        let entries = entries.sorted_by_key(|it| it.order());
        entries.map(|it| (&it.view, it.was_confirmed))
    }

    /// Returns the transactions other than rewards that are confirmed at or above `height`, in chain order.
    pub(crate) fn payments_since(&self, height: u32) -> impl Iterator<Item = WalletTx> {
        // Each sync without a new block would otherwise search the index.
        let payments = || self.confirmed.payments(height, Order::Ascending);
        (height <= self.tip.1).then(payments).into_iter().flatten()
    }

    /// Returns the outgoing transactions that are neither confirmed nor in the mempool.
    pub(crate) fn absent_outgoing(&self) -> impl Iterator<Item = &WalletTx> {
        let inactive = self.unconfirmed.inactive_outgoing();
        let all = inactive.chain(self.unconfirmed.dead_outgoing());
        all.map(|entry| &entry.view)
    }

    /// Returns the outgoing transactions, in any status, that have the lock time of a payment's tag.
    pub(crate) fn outgoing_with_lock_time(
        &self,
        lock_time: u32,
    ) -> impl Iterator<Item = Cow<'_, WalletTx>> {
        let confirmed = self.confirmed.tagged(lock_time).map(Cow::Owned);
        let unconfirmed = self.unconfirmed.tagged(lock_time).map(Cow::Borrowed);
        confirmed.chain(unconfirmed).filter(|tx| tx.is_outgoing())
    }

    /// Returns a predicate for the addresses that a confirmed or mempool transaction pays.
    pub(crate) fn paid_addresses(&self) -> impl Fn(&PubkeyHash) -> bool {
        let credits = self.unconfirmed.in_mempool().flat_map(|tx| &tx.credits);
        let pending: HashSet<PubkeyHash> = credits.map(|it| it.hash).collect();
        move |hash| pending.contains(hash) || self.confirmed.address(hash).is_some()
    }

    /// Returns the status of a wallet transaction.
    #[must_use]
    pub(crate) fn status(&self, txid: &Txid) -> Option<TxStatus> {
        let unconfirmed = self.unconfirmed.find(txid).map(|it| it.view.place);
        unconfirmed.or_else(|| self.confirmed.status(txid))
    }

    /// Returns the number of wallet transactions.
    #[must_use]
    pub fn transaction_count(&self) -> usize {
        self.confirmed.len() + self.unconfirmed.len()
    }

    /// Returns all transactions: confirmed ones in chain order, then the rest in the order first
    /// seen.
    #[doc(hidden)]
    pub fn history(&self) -> impl Iterator<Item = Cow<'_, WalletTx>> {
        self.history_since(0)
    }

    /// Returns all transactions in display order: mempool transactions first, then confirmed ones,
    /// newest first. Inactive, abandoned and conflicted transactions are merged among the confirmed
    /// ones by time.
    pub fn newest_first(&self) -> impl Iterator<Item = Cow<'_, WalletTx>> {
        let unconfirmed = self.unconfirmed.views(Order::Descending);
        self.in_display_order(unconfirmed, self.confirmed.since(0, Order::Descending))
    }

    /// Like [`newest_first`](Self::newest_first), without reading the rewards.
    pub fn newest_payments(&self) -> impl Iterator<Item = Cow<'_, WalletTx>> {
        let unconfirmed = self.unconfirmed.iter().rev().map(|it| Cow::Borrowed(&it.view));
        self.in_display_order(unconfirmed, self.confirmed.payments(0, Order::Descending))
    }

    fn in_display_order<'a>(
        &'a self,
        unconfirmed: impl Iterator<Item = Cow<'a, WalletTx>>,
        confirmed: impl Iterator<Item = WalletTx>,
    ) -> impl Iterator<Item = Cow<'a, WalletTx>> {
        let mut inactive = unconfirmed.filter(|tx| tx.place != TxStatus::Mempool).peekable();
        let mut confirmed = confirmed.peekable();
        let merged = std::iter::from_fn(move || {
            let next = confirmed.peek().map(|tx| match tx.place {
                TxStatus::Block { time, .. } => u64::from(time),
                _ => tx.seen,
            });
            if inactive.peek().map(|tx| tx.seen) > next {
                inactive.next()
            } else {
                confirmed.next().map(Cow::Owned)
            }
        });
        let in_mempool = self.unconfirmed.in_mempool().rev();
        in_mempool.map(Cow::Borrowed).chain(merged)
    }

    /// Returns the transactions confirmed from `height` on, oldest first, and then the unconfirmed ones.
    pub fn history_since(&self, height: u32) -> impl Iterator<Item = Cow<'_, WalletTx>> {
        let confirmed = self.confirmed.since(height, Order::Ascending).map(Cow::Owned);
        confirmed.chain(self.unconfirmed.views(Order::Ascending))
    }
}

#[cfg(test)]
mod tests {
    use quarry_core::primitives::{
        Block, BlockHash, BlockHeader, CompactTarget, MerkleRoot, Transaction,
    };

    use super::*;
    use crate::testing::transaction;

    const EXTERNAL: OutPoint = OutPoint { txid: Txid::from_bytes([7; 32]), vout: 0 };

    fn hash(number: u8) -> PubkeyHash {
        PubkeyHash::from_bytes([number; 20])
    }

    /// The wallet owns every hash except number 9.
    fn owns(owner: &PubkeyHash) -> bool {
        *owner != hash(9)
    }

    /// Builds a transaction that spends `from` and pays `units` satoshis to each hash in `to`.
    fn tx(from: &[OutPoint], to: &[u8], units: u64) -> Transaction {
        transaction(from, to.iter().map(|number| (hash(*number), units)), 0)
    }

    fn point(tx: &Transaction, vout: u32) -> OutPoint {
        OutPoint { txid: tx.txid(), vout }
    }

    /// Returns a store that has connected one block with these transactions.
    fn store_of(transactions: Vec<Transaction>) -> TxStore {
        let header = BlockHeader {
            version: 4,
            prev_block: BlockHash::ZERO,
            merkle_root: MerkleRoot::ZERO,
            time: 1,
            bits: CompactTarget(0),
            nonce: 0,
        };
        let block = Block { header, transactions };
        let mut store = TxStore::new(BlockHash::ZERO, 0, 1);
        store.connect(block.hash(), 1, &block, &owns);
        store
    }

    #[test]
    fn is_spent_is_false_for_unspent_and_unknown_outputs() {
        let paid = tx(&[EXTERNAL], &[0, 1, 2], 1_000);
        let spender = tx(&[point(&paid, 0)], &[9], 1_000);
        let mut store = store_of(vec![paid.clone(), spender]);
        let in_mempool = tx(&[point(&paid, 1)], &[9, 1], 500);
        store.add_mempool_tx(&in_mempool, in_mempool.txid(), 5, &owns);
        assert!(store.is_spent(&point(&paid, 0)), "in the chain");
        assert!(store.is_spent(&point(&paid, 1)), "in the mempool");
        for unspent in [point(&paid, 2), point(&in_mempool, 1), EXTERNAL] {
            assert!(!store.is_spent(&unspent), "{unspent}");
        }
    }

    #[test]
    fn outpoint_lookup_matches_unspent_list() {
        let paid = tx(&[EXTERNAL], &[0, 1, 9], 1_000);
        let mut store = store_of(vec![paid.clone()]);
        let in_mempool = tx(&[point(&paid, 1)], &[9, 1], 500);
        store.add_mempool_tx(&in_mempool, in_mempool.txid(), 5, &owns);
        let of_others = tx(&[OutPoint { vout: 1, ..EXTERNAL }], &[2], 1_000);
        store.add_mempool_tx(&of_others, of_others.txid(), 6, &owns);
        let listed: Vec<ListedCoin> = store.unspent().collect();
        assert_eq!(listed.len(), 3);
        for coin in listed {
            assert_eq!(store.coin(&coin.outpoint), Some(coin));
        }
        for none in [point(&paid, 1), point(&paid, 2), point(&in_mempool, 0)] {
            assert_eq!(store.coin(&none), None, "{none}");
        }
    }

    #[test]
    fn address_filter_sorts_by_address_then_chain_order() {
        let store = store_of(vec![tx(&[EXTERNAL], &[2, 1, 0, 1, 2], 1_000)]);
        let addresses = HashSet::from([0, 1, 2].map(hash));
        let found = store.unspent_with(0..=9, Some(&addresses));
        let vouts: Vec<u32> = found.map(|coin| coin.outpoint.vout).collect();
        assert_eq!(vouts, [2, 1, 3, 0, 4]);
        assert_eq!(store.unspent_with(0..=0, Some(&addresses)).count(), 0);
    }

    /// An untrusted transaction (`mixed`) must not make its trusted parent (`own`), or that
    /// parent's other children, untrusted.
    ///
    /// ```text
    /// paid ── own ─┬── mixed
    /// theirs ──────┘
    ///         own ──── after
    /// ```
    #[test]
    fn untrusted_child_does_not_taint_trusted_parent() {
        let paid = tx(&[EXTERNAL], &[0], 1_000);
        let own = tx(&[point(&paid, 0)], &[1, 1], 500);
        let theirs = tx(&[OutPoint { vout: 1, ..EXTERNAL }], &[2], 1_000);
        let mixed = tx(&[point(&theirs, 0), point(&own, 0)], &[1], 1_500);
        let after = tx(&[point(&own, 1)], &[2], 500);
        let mut store = store_of(vec![paid]);
        for tx in [&own, &theirs, &mixed, &after] {
            store.add_mempool_tx(tx, tx.txid(), 5, &owns);
        }
        let trust = |tx: &Transaction| store.coin(&point(tx, 0)).map(|coin| coin.is_trusted);
        assert_eq!((trust(&mixed), trust(&after)), (Some(false), Some(true)));
        let sums = store.balances();
        assert_eq!((sums.trusted.units(), sums.pending.units()), (500, 1_500));
    }
}
