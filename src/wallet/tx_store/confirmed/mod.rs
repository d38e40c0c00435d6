//! The wallet's confirmed transactions and UTXOs, in tables that can move to disk.
//!
//! A *credit* is an output that pays the wallet; a *debit* is an input that spends a credit.
//!
//! # Invariants
//! - A credit is in the tables of UTXOs if and only if it has no spender.
//! - [`Confirmed::pop`] exactly undoes [`Confirmed::push`] and returns its argument.
//! - Nothing panics if a row is absent, because an unreadable row counts as absent.

mod rows;
mod tables;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::{RangeFrom, RangeInclusive};

use itertools::{Either, Itertools};
use quarry_chain::storage::{AnyTable, Order, Table};
use quarry_core::primitives::{Amount, BlockHash, Coin, OutPoint, PubkeyHash, Txid};
use quarry_core::util::limits::small_in_unit_tests;
use rows::{
    AddressRow, CoinRow, Location, OutputRow, Position, RawTxid, TxRow, descending, key,
    output_key, position,
};
use serde::{Deserialize, Serialize};
use tables::{CoinIndex, Transactions};

use super::Total;
use super::transaction::{TxStatus, WalletTx};

/// The bits of a UTXO's kind. Coinbase outputs may be immature, and those without value accumulate
/// once the subsidy ends (after 4,950 blocks on regtest).
const MINED: u8 = 1;
const ZERO_VALUE: u8 = 2;

/// The coins of an address with more transactions are filtered from all coins, not sorted in memory.
fn max_sorted() -> usize {
    small_in_unit_tests(50_000, 8)
}

/// The wallet's confirmed transactions, with indexes of their unspent outputs.
#[derive(Debug, Clone, Default)]
pub(super) struct Confirmed {
    transactions: Transactions,
    /// By txid, except the rewards that are found through their first output.
    locations: Table<b'L', 32, Location>,
    /// Credits by outpoint.
    outputs: Table<b'O', 36, OutputRow>,
    /// UTXOs by kind, position and output index.
    by_age: CoinIndex<b'U', b'X', 13>,
    /// UTXOs by descending value, position and output index.
    by_value: CoinIndex<b'V', b'Y', 20>,
    /// UTXOs by address, and then as in `by_value`.
    by_address: CoinIndex<b'A', b'Z', 40>,
    /// UTXOs by origin, position and output index. Rewards are in that order in `by_age` instead.
    by_origin: Table<b'G', 16, CoinRow>,
    addresses: Table<b'S', 20, AddressRow>,
    /// By lock time and position, the transactions with debits that may have a payment's tag.
    tagged: Table<b'I', 12, ()>,
    /// By position, transactions that the wallet's history lacks. A rescan can find millions.
    unsaved: Table<b'N', 8, ()>,
    pub(super) counters: Counters,
}

/// The part of [`Confirmed`] that is not in a table.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Counters {
    transactions: usize,
    pub(super) rewards: Total,
    /// No unsaved transaction has a lower position. Reading from there skips the deleted rows.
    first_unsaved: Option<Position>,
    /// Likewise, no transaction has a higher position.
    last: Position,
}

impl Confirmed {
    pub(super) fn tables(&mut self) -> [&mut dyn AnyTable; 14] {
        [
            &mut self.transactions.rewards,
            &mut self.transactions.payments,
            &mut self.locations,
            &mut self.outputs,
            &mut self.by_age.rows,
            &mut self.by_age.bits,
            &mut self.by_value.rows,
            &mut self.by_value.bits,
            &mut self.by_address.rows,
            &mut self.by_address.bits,
            &mut self.by_origin,
            &mut self.addresses,
            &mut self.tagged,
            &mut self.unsaved,
        ]
    }

    /// Appends the wallet's next transaction in chain order. It must not be stored already.
    pub(super) fn push(&mut self, tx: &WalletTx) {
        let row = TxRow::new(tx);
        let location = row.location;
        self.transactions.insert(row);
        if needs_location_row(tx, location) {
            self.locations.insert(tx.txid.to_bytes(), location);
        }
        if let Some(key) = tagged_key(tx, location) {
            self.tagged.insert(key, ());
        }
        self.counters.last = self.counters.last.max(location.position());
        for (point, _) in &tx.debits {
            self.set_spender(*point, Some(RawTxid(tx.txid)));
        }
        for (point, output) in outputs_of(tx, location, self.origin_of(tx, location)) {
            self.outputs.insert(output_key(&point), output);
            self.set_unspent(point, &output, true);
        }
        self.count(tx, 1);
    }

    /// Removes and returns the last transaction, if it is in `block`. Also returns whether it was
    /// [listed as unsaved](Self::add_unsaved).
    pub(super) fn pop(&mut self, block: &BlockHash, height: u32) -> Option<(WalletTx, bool)> {
        // A search below the block would step over the deleted rows of every earlier reorg.
        let (first, last) = (position(height, 0), self.counters.last);
        self.counters.last = last.min(first);
        let keys = (first <= last).then_some(first..=last)?;
        let (_, row) = self.transactions.range(keys, Order::Descending).next()?;
        let location = row.location;
        self.counters.last = location.position();
        let tx = (location.block == block.to_bytes()).then(|| row.transaction())?;
        let was_unsaved = self.unsaved.get(&location.position()).is_some();
        self.remove_unsaved(&tx.place);
        self.transactions.remove(location.position());
        if needs_location_row(&tx, location) {
            self.locations.remove(tx.txid.to_bytes());
        }
        if let Some(key) = tagged_key(&tx, location) {
            self.tagged.remove(key);
        }
        for (point, output) in outputs_of(&tx, location, self.origin_of(&tx, location)) {
            self.outputs.remove(output_key(&point));
            self.set_unspent(point, &output, false);
        }
        for (point, _) in &tx.debits {
            self.set_spender(*point, None);
        }
        self.count(&tx, -1);
        Some((tx, was_unsaved))
    }

    /// Returns the origin of a transaction's outputs. Its fee is known if all its inputs are debits.
    fn origin_of(&self, tx: &WalletTx, location: Location) -> u32 {
        let origins = tx.debits.iter().map(|(point, coin)| self.origin(point, coin));
        let inherited = origins.max().filter(|_| tx.fee.is_some());
        inherited.unwrap_or(location.height)
    }

    /// Returns the origin of a confirmed wallet output.
    pub(super) fn origin(&self, point: &OutPoint, coin: &Coin) -> u32 {
        let stored = (!coin.is_coinbase).then(|| self.outputs.get(&output_key(point)));
        stored.flatten().map_or(coin.height, |output| output.origin)
    }

    fn set_spender(&mut self, point: OutPoint, spender: Option<RawTxid>) {
        if let Some(output) = self.outputs.get(&output_key(&point)).map(Cow::into_owned) {
            self.outputs.insert(output_key(&point), OutputRow { spender, ..output });
            self.set_unspent(point, &output, spender.is_none());
        }
    }

    /// Adds a credit to the tables of UTXOs, or removes it.
    fn set_unspent(&mut self, point: OutPoint, output: &OutputRow, is_unspent: bool) {
        let coin = output.coin;
        let kind =
            u8::from(coin.is_coinbase) * MINED + u8::from(coin.value == Amount::ZERO) * ZERO_VALUE;
        let (position, vout) = (position(coin.height, output.index), point.vout.to_be_bytes());
        let by_age = key(&[&[kind], &position, &vout], 0);
        let by_value: [u8; 20] = key(&[&descending(coin.value), &position, &vout], 0);
        let by_address = key(&[coin.pubkey_hash.as_bytes(), &by_value], 0);
        let by_origin = key(&[&output.origin.to_be_bytes(), &position, &vout], 0);
        let row = CoinRow::new(point, coin);
        match (coin.is_coinbase, is_unspent) {
            (true, _) => {}
            (false, true) => self.by_origin.insert(by_origin, row),
            (false, false) => self.by_origin.remove(by_origin),
        }
        let row = is_unspent.then_some(row);
        self.by_age.set(by_age, row);
        self.by_value.set(by_value, row);
        self.by_address.set(by_address, row);
    }

    /// Adds a transaction to the totals with a `sign` of 1, and removes it with -1.
    fn count(&mut self, tx: &WalletTx, sign: i8) {
        let step = |count: usize| count.saturating_add_signed(sign.into());
        self.counters.transactions = step(self.counters.transactions);
        let signed = |value: Amount| value.units().cast_signed() * i64::from(sign);
        if tx.is_coinbase {
            self.counters.rewards.add(sign, &tx.credits);
        }
        let mut rows = BTreeMap::new();
        let stored = |hash: &PubkeyHash| self.address(hash).unwrap_or_default();
        for credit in &tx.credits {
            let row = rows.entry(credit.hash).or_insert_with_key(stored);
            row.units = row.units.saturating_add_signed(signed(credit.value));
            let received = if tx.is_coinbase { &mut row.mined } else { &mut row.paid };
            received.add(sign, &[*credit]);
        }
        for (_, coin) in &tx.debits {
            let row = rows.entry(coin.pubkey_hash).or_insert_with_key(stored);
            row.units = row.units.saturating_add_signed(-signed(coin.value));
        }
        for (hash, mut after) in rows {
            after.transactions = step(after.transactions);
            match after.transactions {
                0 => self.addresses.remove(hash.to_bytes()),
                _ => self.addresses.insert(hash.to_bytes(), after),
            }
        }
    }

    /// Changes the metadata (sent, first seen, payees) of a transaction, and returns its status if
    /// it is stored.
    pub(super) fn update(
        &mut self,
        txid: &Txid,
        change: impl FnOnce(&mut WalletTx),
    ) -> Option<TxStatus> {
        let before = self.get(txid)?;
        let mut after = before.clone();
        change(&mut after);
        if after != before {
            self.transactions.insert(TxRow::new(&after));
        }
        Some(after.place)
    }

    /// Lists a transaction as missing from the history. Returns `false` if it is not confirmed.
    pub(super) fn add_unsaved(&mut self, txid: &Txid) -> bool {
        let Some(position) = self.position_of(txid) else {
            return false;
        };
        self.unsaved.insert(position, ());
        let first = self.counters.first_unsaved.get_or_insert(position);
        *first = position.min(*first);
        true
    }

    pub(super) fn remove_unsaved(&mut self, status: &TxStatus) {
        if let (TxStatus::Block { height, index, .. }, Some(_)) =
            (status, self.counters.first_unsaved)
        {
            self.unsaved.remove(position(*height, *index));
        }
    }

    /// Returns the oldest `count` transactions that are listed as missing from the history.
    pub(super) fn unsaved(&mut self, count: usize) -> Vec<WalletTx> {
        let rows = self.counters.first_unsaved.into_iter();
        let rows = rows.flat_map(|first| self.unsaved.range(first..=[0xff; 8], Order::Ascending));
        let positions: Vec<Position> = rows.take(count).map(|(position, _)| position).collect();
        self.counters.first_unsaved = positions.first().copied();
        let rows = positions.iter().filter_map(|it| self.transactions.get(it));
        rows.map(|row| row.transaction()).collect()
    }

    pub(super) const fn len(&self) -> usize {
        self.counters.transactions
    }

    pub(super) fn contains(&self, txid: &Txid) -> bool {
        self.position_of(txid).is_some()
    }

    /// Assembles a transaction, in time linear in its inputs and outputs.
    pub(super) fn get(&self, txid: &Txid) -> Option<WalletTx> {
        let position = self.position_of(txid)?;
        Some(self.transactions.get(&position)?.transaction())
    }

    pub(super) fn status(&self, txid: &Txid) -> Option<TxStatus> {
        match self.locations.get(txid.as_bytes()) {
            Some(location) => Some(location.status()),
            None => {
                Some(self.transactions.get(&self.position_by_output(*txid)?)?.location.status())
            }
        }
    }

    fn position_of(&self, txid: &Txid) -> Option<Position> {
        // A moved wallet reads its whole history before it has any block.
        if self.counters.transactions == 0 {
            return None;
        }
        let by_location = || Some(self.locations.get(txid.as_bytes())?.position());
        self.position_by_output(*txid).or_else(by_location)
    }

    fn position_by_output(&self, txid: Txid) -> Option<Position> {
        let output = self.outputs.get(&output_key(&OutPoint { txid, vout: 0 }))?;
        Some(position(output.coin.height, output.index))
    }

    /// Returns the transactions other than rewards at or above `height`.
    pub(super) fn payments(&self, height: u32, order: Order) -> impl Iterator<Item = WalletTx> {
        let rows = self.transactions.payments.range(position(height, 0)..=[0xff; 8], order);
        rows.map(|(_, row)| row.transaction())
    }

    /// Returns the transactions with debits that have the lock time of a payment's tag.
    pub(super) fn tagged(&self, lock_time: u32) -> impl Iterator<Item = WalletTx> {
        let prefix = lock_time.to_be_bytes();
        let keys = key(&[&prefix], 0)..=key(&[&prefix], 0xff);
        self.tagged
            .range(keys, Order::Ascending)
            .filter_map(|([_, _, _, _, position @ ..], _)| self.transactions.get(&position))
            .map(|row| row.transaction())
    }

    pub(super) fn reward_at(&self, height: u32) -> Option<Txid> {
        Some(self.transactions.rewards.get(&position(height, 0))?.txid.0)
    }

    /// Returns the rewards, newest first.
    pub(super) fn rewards(&self) -> impl Iterator<Item = WalletTx> {
        let rows = self.transactions.rewards.range([0; 8]..=self.counters.last, Order::Descending);
        rows.map(|(_, row)| row.transaction())
    }

    /// Returns the transactions at or above `height`.
    pub(super) fn since(&self, height: u32, order: Order) -> impl Iterator<Item = WalletTx> {
        let rows = self.transactions.range(position(height, 0)..=[0xff; 8], order);
        rows.map(|(_, row)| row.transaction())
    }

    /// Returns an output that pays the wallet, spent or unspent.
    pub(super) fn output(&self, point: &OutPoint) -> Option<Coin> {
        Some(self.outputs.get(&output_key(point))?.coin)
    }

    /// Returns the confirmed transaction that spends a wallet output.
    pub(super) fn spender(&self, point: &OutPoint) -> Option<Txid> {
        Some(self.outputs.get(&output_key(point))?.spender?.0)
    }

    pub(super) fn address(&self, hash: &PubkeyHash) -> Option<AddressRow> {
        self.addresses.get(hash.as_bytes()).map(Cow::into_owned)
    }

    /// Returns the addresses that have a transaction.
    pub(super) fn addresses(&self) -> impl Iterator<Item = (PubkeyHash, AddressRow)> {
        let rows = self.addresses.range([0; 20]..=[0xff; 20], Order::Ascending);
        rows.map(|(hash, row)| (PubkeyHash::from_bytes(hash), *row))
    }

    /// Returns a wallet output that no confirmed transaction spends.
    pub(super) fn coin(&self, point: &OutPoint) -> Option<Coin> {
        let output = self.outputs.get(&output_key(point))?;
        output.spender.is_none().then_some(output.coin)
    }

    /// Returns the UTXOs created in a range of heights, oldest first.
    pub(super) fn coins_at(
        &self,
        heights: RangeInclusive<u32>,
    ) -> impl Iterator<Item = (OutPoint, Coin)> {
        self.coins_since(&[0, MINED, ZERO_VALUE, MINED | ZERO_VALUE], *heights.start())
            .take_while(move |(_, coin)| coin.height <= *heights.end())
    }

    /// Returns the UTXOs with a nonzero value, lowest origin first.
    pub(super) fn coins_by_origin(&self) -> impl Iterator<Item = (OutPoint, Coin)> {
        let rewards = self.coins_since(&[MINED], 0).map(|it| (it.1.height, it));
        let others = self.by_origin.range([0; 16]..=[0xff; 16], Order::Ascending);
        let others =
            others.map(|([a, b, c, d, ..], row)| (u32::from_be_bytes([a, b, c, d]), row.parts()));
        let all = rewards.merge_by(others, |one, other| one.0 <= other.0);
        all.map(|it| it.1).filter(|it| it.1.value > Amount::ZERO)
    }

    /// Returns the coinbase UTXOs created in a range of heights, oldest first.
    pub(super) fn coins_mined_at(
        &self,
        heights: RangeFrom<u32>,
    ) -> impl Iterator<Item = (OutPoint, Coin)> {
        self.coins_since(&[MINED, MINED | ZERO_VALUE], heights.start)
    }

    fn coins_since(&self, kinds: &[u8], height: u32) -> impl Iterator<Item = (OutPoint, Coin)> {
        let of_kind = |kind: &u8| {
            let keys = key(&[&[*kind], &height.to_be_bytes()], 0)..=key(&[&[*kind]], 0xff);
            Box::new(self.by_age.range(keys, Order::Ascending, &self.transactions))
        };
        let rows = kinds.iter().map(of_kind).kmerge_by(|one, other| one.0[1..] < other.0[1..]);
        rows.map(|(_, row)| row.parts())
    }

    /// Returns the UTXOs of an address, oldest first.
    pub(super) fn coins_of(&self, hash: PubkeyHash) -> impl Iterator<Item = (OutPoint, Coin)> {
        if self.address(&hash).is_some_and(|it| it.transactions > max_sorted()) {
            return Either::Left(
                self.coins_at(0..=u32::MAX).filter(move |it| it.1.pubkey_hash == hash),
            );
        }
        let keys = key(&[hash.as_bytes()], 0)..=key(&[hash.as_bytes()], 0xff);
        let rows = self.by_address.range(keys, Order::Ascending, &self.transactions);
        // The position and the output index follow the address and the value.
        let rows = rows.sorted_unstable_by(|one, other| one.0[28..].cmp(&other.0[28..]));
        Either::Right(rows.map(|(_, row)| row.parts()))
    }

    /// Returns the UTXOs, of one address or of all, from the value `start` on in the given order of
    /// value. In descending order, the oldest of equal coins is first.
    pub(super) fn coins_by_value(
        &self,
        address: Option<PubkeyHash>,
        start: Amount,
        order: Order,
    ) -> impl Iterator<Item = (OutPoint, Coin)> {
        let (first, last, order) = match order {
            Order::Ascending => (Amount::MAX, start, Order::Descending),
            Order::Descending => (start, Amount::ZERO, Order::Ascending),
        };
        let (first, last) = (descending(first), descending(last));
        match address.map(PubkeyHash::to_bytes) {
            Some(hash) => {
                let keys = key(&[&hash, &first], 0)..=key(&[&hash, &last], 0xff);
                Either::Left(
                    self.by_address
                        .range(keys, order, &self.transactions)
                        .map(|(_, row)| row.parts()),
                )
            }
            None => {
                let keys = key(&[&first], 0)..=key(&[&last], 0xff);
                Either::Right(
                    self.by_value
                        .range(keys, order, &self.transactions)
                        .map(|(_, row)| row.parts()),
                )
            }
        }
    }
}

fn needs_location_row(tx: &WalletTx, location: Location) -> bool {
    location.index > 0 || tx.credits.first().is_none_or(|credit| credit.vout > 0)
}

fn tagged_key(tx: &WalletTx, location: Location) -> Option<[u8; 12]> {
    let lock_time = tx.tagged_lock_time().filter(|_| !tx.debits.is_empty())?;
    Some(key(&[&lock_time.to_be_bytes(), &location.position()], 0))
}

/// Returns a transaction's credits as unspent outputs.
fn outputs_of(
    tx: &WalletTx,
    location: Location,
    origin: u32,
) -> impl Iterator<Item = (OutPoint, OutputRow)> {
    tx.credits.iter().map(move |credit| {
        let coin = Coin {
            value: credit.value,
            pubkey_hash: credit.hash,
            height: location.height,
            is_coinbase: tx.is_coinbase,
        };
        (tx.outpoint(credit), OutputRow { coin, index: location.index, origin, spender: None })
    })
}
