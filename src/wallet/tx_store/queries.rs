//! Read-only queries on the transaction store: balances, UTXOs and history.
//!
//! A *reward* is a coinbase transaction, and a *receipt* is a payment from someone else. A
//! transaction is *inactive* if it is neither confirmed nor in the mempool, but may still confirm.
//! An unconfirmed transaction *reserves* its inputs, so that no other payment selects them, unless
//! it is abandoned or conflicted.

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

/// Converts satoshis to an amount. It saturates, but no balance is that large: consensus rejects
/// blocks that would exceed the maximum supply.
pub(super) fn amount(units: u64) -> Amount {
    Amount::from_units(units).unwrap_or(Amount::MAX)
}

impl TxStore {
    /// Returns the balances. The cost depends on the number of immature and unconfirmed outputs,
    /// not on the size of the wallet.
    #[must_use]
    pub fn balances(&self) -> WalletBalances {
        let immature = self.immature_units(0);
        let mut change = 0_u64;
        let mut pending = 0_u64;
        for utxo in self.mempool_coins() {
            if utxo.is_trusted {
                change += utxo.coin.value.units();
            } else {
                pending += utxo.coin.value.units();
            }
        }
        WalletBalances {
            trusted: amount(self.free.saturating_sub(immature).saturating_add(change)),
            pending: amount(pending),
            immature: amount(immature),
        }
    }

    /// Returns the value of the spendable coins with at least `confirmations` (1 or more)
    /// confirmations. The cost depends on the number of coins with fewer.
    #[must_use]
    pub fn spendable(&self, confirmations: u32) -> Amount {
        let young_heights = self.lowest_height_with_fewer(confirmations)..=u32::MAX;
        let young = self.unreserved_value(self.confirmed.coins_at(young_heights));
        let immature = self.immature_units(confirmations);
        amount(self.free.saturating_sub(young).saturating_sub(immature))
    }

    /// Returns the value of the unreserved immature coinbase outputs with at least
    /// `min_confirmations`, in satoshis.
    fn immature_units(&self, min_confirmations: u32) -> u64 {
        let end = self.lowest_height_with_fewer(min_confirmations);
        self.unreserved_value(self.immature_coins().filter(|(_, coin)| coin.height < end))
    }

    /// Returns the confirmed coinbase UTXOs that have not matured, including reserved ones.
    pub(super) fn immature_coins(&self) -> impl Iterator<Item = (OutPoint, Coin)> {
        self.confirmed.coins_mined_at(self.lowest_height_with_fewer(self.maturity)..)
    }

    /// Returns the lowest height that has fewer than `confirmations` confirmations.
    const fn lowest_height_with_fewer(&self, confirmations: u32) -> u32 {
        // The block at height `h` has `tip - h + 1` confirmations, which is below `confirmations`
        // from `h = tip + 2 - confirmations` on.
        self.tip_height().saturating_add(2).saturating_sub(confirmations)
    }

    const fn next_height(&self) -> u32 {
        self.tip_height().saturating_add(1)
    }

    /// Returns the total value of the unreserved coins among `coins`, in satoshis.
    pub(super) fn unreserved_value(&self, coins: impl Iterator<Item = (OutPoint, Coin)>) -> u64 {
        let free = coins.filter(|(point, _)| !self.reserved.contains_key(point));
        free.map(|(_, coin)| coin.value.units()).sum()
    }

    /// Returns all unspent wallet outputs: confirmed ones, oldest first, then those in the mempool.
    #[doc(hidden)]
    pub fn unspent(&self) -> impl Iterator<Item = ListedCoin> {
        self.list_unreserved(self.confirmed.coins_at(0..=u32::MAX)).chain(self.mempool_coins())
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
        let (min_confirmations, max_confirmations) = confirmations.clone().into_inner();
        let lowest = self.lowest_height_with_fewer(max_confirmations.saturating_add(1));
        let highest = self.next_height().saturating_sub(min_confirmations.max(1));
        let confirmed: Box<dyn Iterator<Item = (OutPoint, Coin)>> = match addresses {
            Some(addresses) => {
                let mut sorted: Vec<PubkeyHash> = addresses.iter().copied().collect();
                sorted.sort_unstable();
                Box::new(sorted.into_iter().flat_map(move |hash| self.confirmed.coins_of(hash)))
            }
            None => Box::new(self.confirmed.coins_at(lowest..=highest)),
        };
        let unconfirmed =
            if confirmations.contains(&0) { self.mempool_coins() } else { Vec::new() };
        Box::new(self.list_unreserved(confirmed).chain(unconfirmed).filter(move |utxo| {
            addresses.is_none_or(|addresses| addresses.contains(&utxo.coin.pubkey_hash))
                && confirmations.contains(&utxo.confirmations)
        }))
    }

    /// Returns the confirmed unspent outputs, of one address or of all, from the value `start` on.
    pub(crate) fn unspent_by_value(
        &self,
        address: Option<PubkeyHash>,
        start: Amount,
        order: Order,
    ) -> impl Iterator<Item = ListedCoin> {
        self.list_unreserved(self.confirmed.coins_by_value(address, start, order))
    }

    /// Returns the confirmed unspent outputs with a nonzero value, lowest [origin](Self::origin)
    /// first.
    pub(crate) fn unspent_by_origin(&self) -> impl Iterator<Item = ListedCoin> {
        self.list_unreserved(self.confirmed.coins_by_origin())
    }

    /// Returns a coin's *origin*: the height of the highest block whose loss could erase it. A
    /// reward or a receipt depends on its own block. The wallet's own transactions can confirm
    /// again after a reorg, so their outputs have the highest origin of their inputs.
    pub(crate) fn origin(&self, point: OutPoint, coin: Coin) -> u32 {
        let mut stack = vec![(point, coin)];
        let mut visited = HashSet::new();
        let mut highest = 0;
        while let Some((point, coin)) = stack.pop() {
            match self.unconfirmed_view(&point.txid) {
                None => highest = highest.max(self.confirmed.origin(&point, &coin)),
                Some(tx) if tx.has_foreign_inputs() => return self.next_height(),
                Some(tx) if visited.insert(tx.txid) => stack.extend(&tx.debits),
                Some(_) => {}
            }
        }
        // A missing reward has only a placeholder height.
        highest.min(self.next_height())
    }

    /// Returns the number of confirmed transactions of an address and its confirmed coins, or
    /// `None` if it has no transaction. The coins are given as a total, so the cost does not depend
    /// on their number. Only the immature coins and those among `involved` are listed individually.
    pub fn address_coins(
        &self,
        owner: PubkeyHash,
        involved: &OutPoints,
    ) -> Option<(usize, AddressCoins)> {
        let totals = self.confirmed.address(&owner)?;
        let immature = self.immature_coins();
        let involved =
            involved.iter().filter_map(|point| Some((*point, self.confirmed.coin(point)?)));
        let coins = AddressCoins {
            context: BalanceContext {
                tip_height: self.tip_height(),
                coinbase_maturity: self.maturity,
            },
            owner,
            units: totals.units,
            immature_or_involved: immature.chain(involved).collect(),
        };
        Some((totals.transactions, coins))
    }

    /// Lists the unreserved coins among the confirmed `coins`.
    pub(super) fn list_unreserved<'b>(
        &'b self,
        coins: impl Iterator<Item = (OutPoint, Coin)> + 'b,
    ) -> impl Iterator<Item = ListedCoin> + 'b {
        let free = coins.filter(|(point, _)| !self.reserved.contains_key(point));
        free.map(|(point, coin)| self.list_confirmed(point, coin))
    }

    /// Returns the wallet output at `point`, if it is unspent and unreserved.
    #[must_use]
    pub fn coin(&self, point: &OutPoint) -> Option<ListedCoin> {
        if self.reserved.contains_key(point) {
            return None;
        }
        if let Some(coin) = self.confirmed.coin(point) {
            return Some(self.list_confirmed(*point, coin));
        }
        let tx = self.unconfirmed_view(&point.txid).filter(|tx| tx.status == TxStatus::Mempool)?;
        let credit = tx.credits.iter().find(|credit| credit.vout == point.vout)?;
        Some(self.list_unconfirmed(tx, credit, &mut HashMap::new()))
    }

    /// Returns a wallet output, whatever the status of its transaction and whether spent or not.
    #[must_use]
    pub fn output(&self, point: &OutPoint) -> Option<Coin> {
        let Some(entry) = self.unconfirmed.find(&point.txid) else {
            return self.confirmed.output(point);
        };
        let credits = &entry.view.credits;
        let index = credits.binary_search_by_key(&point.vout, |credit| credit.vout).ok()?;
        let credit = credits[index];
        Some(Coin {
            value: credit.value,
            pubkey_hash: credit.hash,
            height: UNCONFIRMED,
            is_coinbase: entry.view.is_coinbase,
        })
    }

    /// Returns the wallet outputs that an unconfirmed transaction spends.
    pub(super) fn debits(&self, tx: &Transaction) -> Vec<(OutPoint, Coin)> {
        inputs(tx).filter_map(|point| Some((point, self.output(&point)?))).collect()
    }

    /// Returns whether a confirmed, mempool or inactive transaction spends a wallet output.
    #[must_use]
    pub(crate) fn is_spent(&self, point: &OutPoint) -> bool {
        let is_confirmed = self.confirmed.contains(&point.txid);
        self.reserved.contains_key(point) || (is_confirmed && self.confirmed.coin(point).is_none())
    }

    fn list_confirmed(&self, outpoint: OutPoint, coin: Coin) -> ListedCoin {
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
        let mut trust_cache = HashMap::new();
        let mut listed = Vec::new();
        for tx in self.unconfirmed.in_mempool() {
            for credit in &tx.credits {
                if self.reserved.contains_key(&tx.outpoint(credit)) {
                    continue;
                }
                listed.push(self.list_unconfirmed(tx, credit, &mut trust_cache));
            }
        }
        listed
    }

    /// Lists an output of a mempool transaction. `trust_cache` holds results of `is_trusted`.
    fn list_unconfirmed(
        &self,
        tx: &WalletTx,
        credit: &Payee,
        trust_cache: &mut HashMap<Txid, bool>,
    ) -> ListedCoin {
        ListedCoin {
            outpoint: tx.outpoint(credit),
            coin: Coin {
                value: credit.value,
                pubkey_hash: credit.hash,
                height: self.next_height(),
                is_coinbase: false,
            },
            confirmations: 0,
            is_trusted: self.is_trusted(tx, trust_cache),
            is_immature: false,
        }
    }

    /// Returns whether a transaction is in the mempool and only this wallet could double-spend it.
    #[must_use]
    pub fn trusts(&self, tx: &WalletTx) -> bool {
        tx.status == TxStatus::Mempool && self.is_trusted(tx, &mut HashMap::new())
    }

    /// Returns whether a mempool transaction and all its unconfirmed ancestors spend only wallet
    /// outputs, so that no other party can double-spend it.
    fn is_trusted(&self, tx: &WalletTx, cache: &mut HashMap<Txid, bool>) -> bool {
        // Most mempool transactions are receipts, which need no search.
        if tx.has_foreign_inputs() {
            return false;
        }

        // An explicit stack avoids relying on the mempool's ancestor limit to bound recursion.
        let mut stack = vec![tx];
        let mut visited = Vec::new();
        while let Some(ancestor) = stack.pop() {
            let cached = cache.get(&ancestor.txid).copied();
            if cached == Some(true) || visited.contains(&ancestor.txid) {
                continue;
            }
            let is_untrusted = cached == Some(false) || ancestor.has_foreign_inputs();
            match self.mempool_parents(ancestor) {
                Some(parents) if !is_untrusted => stack.extend(parents),
                Some(_) | None => {
                    // Cache only `tx`: some of the ancestors visited may be trusted.
                    cache.insert(tx.txid, false);
                    return false;
                }
            }
            visited.push(ancestor.txid);
        }
        cache.extend(visited.into_iter().map(|txid| (txid, true)));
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
            match self.unconfirmed_view(&point.txid) {
                Some(parent) if parent.status == TxStatus::Mempool => parents.push(parent),
                Some(_) | None => return None,
            }
        }
        Some(parents)
    }

    /// Returns the confirmations of the block at `height`: 1 for the tip, 0 above it.
    #[must_use]
    pub(crate) fn confirmations_at(&self, height: u32) -> u32 {
        let blocks_above = self.tip_height().checked_sub(height);
        blocks_above.map_or(0, |blocks_above| blocks_above.saturating_add(1))
    }

    /// Returns the confirmations for a transaction status; negative if a block conflicts with it.
    #[must_use]
    pub fn confirmations(&self, status: TxStatus) -> i64 {
        match status {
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
        self.unconfirmed.find(txid).map(|entry| Arc::clone(&entry.tx))
    }

    /// Returns the transactions that are not confirmed, except rewards, in the order first seen.
    pub(crate) fn unconfirmed_txids(&self) -> Vec<Txid> {
        self.unconfirmed.iter().map(|entry| entry.view.txid).collect()
    }

    /// Like [`unconfirmed_txids`](Self::unconfirmed_txids), but returns the transactions
    /// themselves.
    pub(crate) fn unconfirmed_views(&self) -> impl Iterator<Item = &WalletTx> {
        self.unconfirmed.iter().map(|entry| &entry.view)
    }

    /// Returns the transaction `txid`, unless it is confirmed or a reward.
    pub(crate) fn unconfirmed_view(&self, txid: &Txid) -> Option<&WalletTx> {
        self.unconfirmed.get(txid).map(|entry| &entry.view)
    }

    /// Returns the unconfirmed transactions among `txids`, except rewards, in the order first seen.
    /// Each comes with whether this store has disconnected a block that contained it.
    pub(crate) fn unconfirmed_among(
        &self,
        txids: &HashSet<Txid>,
    ) -> impl Iterator<Item = (&WalletTx, bool)> {
        txids
            .iter()
            .filter_map(|txid| self.unconfirmed.get(txid))
            .sorted_by_key(|entry| entry.order())
            .map(|entry| (&entry.view, entry.was_confirmed))
    }

    /// Returns the transactions other than rewards that are confirmed at or above `height`, in
    /// chain order.
    pub(crate) fn payments_since(&self, height: u32) -> impl Iterator<Item = WalletTx> {
        // Without this test, each sync that has no new block would search the index.
        let is_in_chain = height <= self.tip_height();
        is_in_chain.then(|| self.confirmed.payments(height, Order::Ascending)).into_iter().flatten()
    }

    /// Returns the outgoing transactions that are neither confirmed nor in the mempool.
    pub(crate) fn absent_outgoing(&self) -> impl Iterator<Item = &WalletTx> {
        let inactive = self.unconfirmed.inactive_outgoing();
        inactive.chain(self.unconfirmed.dead_outgoing()).map(|entry| &entry.view)
    }

    /// Returns the outgoing transactions, in any status, with this lock time. Only the lock times
    /// that can encode an idempotency key (see `PaymentTag`) are indexed.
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
        let pending: HashSet<PubkeyHash> = credits.map(|credit| credit.hash).collect();
        move |hash| pending.contains(hash) || self.confirmed.address(hash).is_some()
    }

    /// Returns the status of a wallet transaction.
    #[must_use]
    pub(crate) fn status(&self, txid: &Txid) -> Option<TxStatus> {
        let unconfirmed = self.unconfirmed.find(txid).map(|entry| entry.view.status);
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
        let unconfirmed = self.unconfirmed.iter().rev().map(|entry| Cow::Borrowed(&entry.view));
        self.in_display_order(unconfirmed, self.confirmed.payments(0, Order::Descending))
    }

    /// Merges two lists that are newest first into the order that `newest_first` describes.
    fn in_display_order<'a>(
        &'a self,
        unconfirmed: impl Iterator<Item = Cow<'a, WalletTx>>,
        confirmed: impl Iterator<Item = WalletTx>,
    ) -> impl Iterator<Item = Cow<'a, WalletTx>> {
        let mut inactive = unconfirmed.filter(|tx| tx.status != TxStatus::Mempool).peekable();
        let mut confirmed = confirmed.peekable();
        let merged = std::iter::from_fn(move || {
            let confirmed_time = confirmed.peek().map(|tx| match tx.status {
                TxStatus::Block { time, .. } => u64::from(time),
                _ => tx.seen,
            });
            // `None` compares lowest, so once either list has ended, the other one is taken.
            if inactive.peek().map(|tx| tx.seen) > confirmed_time {
                inactive.next()
            } else {
                confirmed.next().map(Cow::Owned)
            }
        });
        self.unconfirmed.in_mempool().rev().map(Cow::Borrowed).chain(merged)
    }

    /// Returns the transactions confirmed from `height` on, oldest first, and then the unconfirmed
    /// ones.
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
