//! The wallet's confirmed transactions and UTXOs, in tables that can move to disk.
//!
//! A *credit* is an output that pays the wallet; a *debit* is an input that spends a credit.
//!
//! A *reward* is a coinbase transaction. A transaction's *position* is its height and its index in
//! the block. A coin's *origin* is the height of the highest block whose loss in a reorg could
//! erase the coin. A UTXO's *kind* is a byte of flags (`MINED`, `ZERO_VALUE`). A *tag* is a hash of
//! a payment's idempotency key, stored in the transaction's lock time and sequence number.
//!
//! The parameters of a table's type are the bytes that identify it in the database, and the length
//! of its keys.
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
use quarry_core::primitives::{Amount, BlockHash, Coin, OutPoint, PubkeyHash, Transaction, Txid};
use quarry_core::util::limits::small_in_unit_tests;
use rows::{
    AddressRow, CoinRow, Location, MAX_POSITION, OutputRow, Position, RawTxid, TxRow, block_start,
    descending, key, last_key, output_key, position,
};
use serde::{Deserialize, Serialize};
use tables::{CoinIndex, Transactions};

use super::transaction::{TxStatus, WalletTx, reward_height};
use super::{Change, Total};

/// A bit of a UTXO's kind. It sets coinbase outputs apart, because they may be immature.
const MINED: u8 = 1;
/// A bit of a UTXO's kind. It sets outputs without value apart, because they accumulate once the
/// subsidy ends (after 4,950 blocks on regtest).
const ZERO_VALUE: u8 = 2;
const ALL_KINDS: [u8; 4] = [0, MINED, ZERO_VALUE, MINED | ZERO_VALUE];

/// The offset of the position in a key of `by_age`, where it follows the kind.
const POSITION_IN_AGE_KEY: usize = 1;
/// The offset of the position in a key of `by_address`, where it follows the address and the value.
const POSITION_IN_ADDRESS_KEY: usize = 20 + 8;

/// The most transactions that an address can have for its coins to be sorted in memory. The coins
/// of a busier address are filtered from all coins instead.
fn max_sorted() -> usize {
    small_in_unit_tests(50_000, 8)
}

/// The wallet's confirmed transactions, with indexes of their unspent outputs.
#[derive(Debug, Clone, Default)]
pub(super) struct Confirmed {
    transactions: Transactions,
    /// Locations by txid. A reward whose first output pays the wallet is found in `outputs`
    /// instead.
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
    /// The totals of each address, by its public key hash.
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
    /// No transaction has a higher position. Reading down from there skips the deleted rows.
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
            self.update_coin_indexes(Change::Add, point, &output);
        }
        self.update_totals(Change::Add, tx);
    }

    /// Removes and returns the last transaction, if it is in `block`. Also returns whether it was
    /// [listed as unsaved](Self::add_unsaved).
    pub(super) fn pop(&mut self, block: &BlockHash, height: u32) -> Option<(WalletTx, bool)> {
        // A search below the block would step over the deleted rows of every earlier reorg.
        let first = block_start(height);
        let last = self.counters.last;
        if last < first {
            return None;
        }
        self.counters.last = first;
        let (_, row) = self.transactions.range(first..=last, Order::Descending).next()?;
        let location = row.location;
        self.counters.last = location.position();
        if location.block != block.to_bytes() {
            return None;
        }
        let tx = row.transaction();

        let was_unsaved = self.unsaved.get(&location.position()).is_some();
        self.remove_unsaved(&tx.status);
        self.transactions.remove(location.position());
        if needs_location_row(&tx, location) {
            self.locations.remove(tx.txid.to_bytes());
        }
        if let Some(key) = tagged_key(&tx, location) {
            self.tagged.remove(key);
        }

        for (point, output) in outputs_of(&tx, location, self.origin_of(&tx, location)) {
            self.outputs.remove(output_key(&point));
            self.update_coin_indexes(Change::Remove, point, &output);
        }
        for (point, _) in &tx.debits {
            self.set_spender(*point, None);
        }
        self.update_totals(Change::Remove, &tx);
        Some((tx, was_unsaved))
    }

    /// Returns the origin of a transaction's outputs. If the wallet funds it alone, that is the
    /// highest origin of its inputs. Otherwise it is the transaction's own height.
    fn origin_of(&self, tx: &WalletTx, location: Location) -> u32 {
        match tx.debits.iter().map(|(point, coin)| self.origin(point, coin)).max() {
            Some(inherited) if !tx.has_foreign_inputs() => inherited,
            Some(_) | None => location.height,
        }
    }

    /// Returns the origin of a confirmed wallet output.
    pub(super) fn origin(&self, point: &OutPoint, coin: &Coin) -> u32 {
        if coin.is_coinbase {
            return coin.height;
        }
        self.outputs.get(&output_key(point)).map_or(coin.height, |output| output.origin)
    }

    /// Marks a credit as spent, or with `None` as unspent, and updates the tables of UTXOs.
    fn set_spender(&mut self, point: OutPoint, spender: Option<RawTxid>) {
        if let Some(output) = self.outputs.get(&output_key(&point)).map(Cow::into_owned) {
            self.outputs.insert(output_key(&point), OutputRow { spender, ..output });
            let change = if spender.is_some() { Change::Remove } else { Change::Add };
            self.update_coin_indexes(change, point, &output);
        }
    }

    /// Adds a credit to the tables of UTXOs, or removes it.
    fn update_coin_indexes(&mut self, change: Change, point: OutPoint, output: &OutputRow) {
        let coin = output.coin;
        let position = position(coin.height, output.index);
        let vout = point.vout.to_be_bytes();
        let age_key = key(&[&[kind_of(&coin)], &position, &vout]);
        let value_key: [u8; 20] = key(&[&descending(coin.value), &position, &vout]);
        let address_key = key(&[coin.pubkey_hash.as_bytes(), &value_key]);
        let origin_key = key(&[&output.origin.to_be_bytes(), &position, &vout]);

        match change {
            Change::Add => {
                let row = CoinRow::new(point, coin);
                if !coin.is_coinbase {
                    self.by_origin.insert(origin_key, row);
                }
                self.by_age.insert(age_key, row);
                self.by_value.insert(value_key, row);
                self.by_address.insert(address_key, row);
            }
            Change::Remove => {
                if !coin.is_coinbase {
                    self.by_origin.remove(origin_key);
                }
                self.by_age.remove(age_key);
                self.by_value.remove(value_key);
                self.by_address.remove(address_key);
            }
        }
    }

    /// Adds a transaction to the totals of the wallet and of its addresses, or removes it.
    fn update_totals(&mut self, change: Change, tx: &WalletTx) {
        self.counters.transactions = change.apply_to_count(self.counters.transactions);
        if tx.is_coinbase {
            self.counters.rewards.apply(change, &tx.credits);
        }

        let signed = |value: Amount| value.units().cast_signed() * i64::from(change.sign());
        let stored_row = |hash: &PubkeyHash| self.address(hash).unwrap_or_default();
        let mut rows = BTreeMap::new();
        for credit in &tx.credits {
            let row = rows.entry(credit.hash).or_insert_with_key(stored_row);
            row.units = row.units.saturating_add_signed(signed(credit.value));
            let received = if tx.is_coinbase { &mut row.mined } else { &mut row.paid };
            received.apply(change, &[*credit]);
        }
        for (_, coin) in &tx.debits {
            let row = rows.entry(coin.pubkey_hash).or_insert_with_key(stored_row);
            row.units = row.units.saturating_add_signed(-signed(coin.value));
        }

        for (hash, mut row) in rows {
            row.transactions = change.apply_to_count(row.transactions);
            match row.transactions {
                0 => self.addresses.remove(hash.to_bytes()),
                _ => self.addresses.insert(hash.to_bytes(), row),
            }
        }
    }

    /// Changes the metadata (sent, first seen, payees) of a transaction, and returns its status if
    /// it is stored.
    pub(super) fn update(
        &mut self,
        tx: &Transaction,
        txid: &Txid,
        change: impl FnOnce(&mut WalletTx),
    ) -> Option<TxStatus> {
        let before = self.reward_by_height(tx, txid).or_else(|| self.get(txid))?;
        let mut after = before.clone();
        change(&mut after);
        if after != before {
            self.transactions.insert(TxRow::new(&after));
        }
        Some(after.status)
    }

    /// Finds a reward at the height that it contains. A rescan updates millions of rewards in chain
    /// order, so these lookups read neighbouring rows. Each lookup by txid would read from the disk,
    /// once the index has outgrown the block cache.
    fn reward_by_height(&self, tx: &Transaction, txid: &Txid) -> Option<WalletTx> {
        let position = block_start(reward_height(tx)?);
        if position > self.counters.last {
            return None;
        }
        let row = self.transactions.rewards.get(&position)?;
        let RawTxid(stored_txid) = row.txid;
        (stored_txid == *txid).then(|| row.transaction())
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
        if let TxStatus::Block { height, index, .. } = status
            && self.counters.first_unsaved.is_some()
        {
            self.unsaved.remove(position(*height, *index));
        }
    }

    /// Returns the oldest `count` transactions that are listed as missing from the history.
    pub(super) fn unsaved(&mut self, count: usize) -> Vec<WalletTx> {
        let Some(first) = self.counters.first_unsaved else {
            return Vec::new();
        };
        let rows = self.unsaved.range(first..=MAX_POSITION, Order::Ascending);
        let positions: Vec<Position> = rows.take(count).map(|(position, _)| position).collect();
        self.counters.first_unsaved = positions.first().copied();
        positions
            .iter()
            .filter_map(|position| self.transactions.get(position))
            .map(|row| row.transaction())
            .collect()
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
        if let Some(location) = self.locations.get(txid.as_bytes()) {
            return Some(location.status());
        }
        let position = self.position_by_output(*txid)?;
        Some(self.transactions.get(&position)?.location.status())
    }

    fn position_of(&self, txid: &Txid) -> Option<Position> {
        // Skip the lookups for a wallet that was moved to a new node: it reads its whole history
        // before it has any block.
        if self.counters.transactions == 0 {
            return None;
        }
        #[cfg(test)]
        super::tests::TXID_LOOKUPS.with(|lookups| lookups.update(|count| count + 1));
        let by_location = || Some(self.locations.get(txid.as_bytes())?.position());
        self.position_by_output(*txid).or_else(by_location)
    }

    /// Finds a transaction whose first output pays the wallet.
    fn position_by_output(&self, txid: Txid) -> Option<Position> {
        let output = self.outputs.get(&output_key(&OutPoint { txid, vout: 0 }))?;
        Some(position(output.coin.height, output.index))
    }

    /// Returns the transactions other than rewards at or above `height`.
    pub(super) fn payments(&self, height: u32, order: Order) -> impl Iterator<Item = WalletTx> {
        let rows = self.transactions.payments.range(block_start(height)..=MAX_POSITION, order);
        rows.map(|(_, row)| row.transaction())
    }

    /// Returns the transactions with debits that have the lock time of a payment's tag.
    pub(super) fn tagged(&self, lock_time: u32) -> impl Iterator<Item = WalletTx> {
        let prefix = lock_time.to_be_bytes();
        let keys = key(&[&prefix])..=last_key(&[&prefix]);
        self.tagged
            .range(keys, Order::Ascending)
            // The position follows the four bytes of the lock time.
            .filter_map(|([_, _, _, _, position @ ..], _)| self.transactions.get(&position))
            .map(|row| row.transaction())
    }

    pub(super) fn reward_at(&self, height: u32) -> Option<Txid> {
        let RawTxid(txid) = self.transactions.rewards.get(&block_start(height))?.txid;
        Some(txid)
    }

    /// Returns the rewards, newest first.
    pub(super) fn rewards(&self) -> impl Iterator<Item = WalletTx> {
        let keys = block_start(0)..=self.counters.last;
        let rows = self.transactions.rewards.range(keys, Order::Descending);
        rows.map(|(_, row)| row.transaction())
    }

    /// Returns the transactions at or above `height`.
    pub(super) fn since(&self, height: u32, order: Order) -> impl Iterator<Item = WalletTx> {
        let rows = self.transactions.range(block_start(height)..=MAX_POSITION, order);
        rows.map(|(_, row)| row.transaction())
    }

    /// Returns an output that pays the wallet, spent or unspent.
    pub(super) fn output(&self, point: &OutPoint) -> Option<Coin> {
        Some(self.outputs.get(&output_key(point))?.coin)
    }

    /// Returns the confirmed transaction that spends a wallet output.
    pub(super) fn spender(&self, point: &OutPoint) -> Option<Txid> {
        let RawTxid(txid) = self.outputs.get(&output_key(point))?.spender?;
        Some(txid)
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
        self.coins_since(&ALL_KINDS, *heights.start())
            .take_while(move |(_, coin)| coin.height <= *heights.end())
    }

    /// Returns the UTXOs with a nonzero value, lowest origin first.
    pub(super) fn coins_by_origin(&self) -> impl Iterator<Item = (OutPoint, Coin)> {
        let rewards =
            self.coins_since(&[MINED], 0).map(|(point, coin)| (coin.height, (point, coin)));
        let others = self
            .by_origin
            .range([0; 16]..=[0xff; 16], Order::Ascending)
            .map(|(key, row)| (origin_in_key(key), row.parts()));
        rewards
            .merge_by(others, |(reward_origin, _), (other_origin, _)| reward_origin <= other_origin)
            .map(|(_, utxo)| utxo)
            .filter(|(_, coin)| coin.value > Amount::ZERO)
    }

    /// Returns the coinbase UTXOs created in a range of heights, oldest first.
    pub(super) fn coins_mined_at(
        &self,
        heights: RangeFrom<u32>,
    ) -> impl Iterator<Item = (OutPoint, Coin)> {
        self.coins_since(&[MINED, MINED | ZERO_VALUE], heights.start)
    }

    /// Returns the UTXOs of the given kinds that were created at or above `height`, oldest first.
    fn coins_since(&self, kinds: &[u8], height: u32) -> impl Iterator<Item = (OutPoint, Coin)> {
        let of_kind = |kind: &u8| {
            let keys = key(&[&[*kind], &height.to_be_bytes()])..=last_key(&[&[*kind]]);
            Box::new(self.by_age.range(keys, Order::Ascending, &self.transactions))
        };
        kinds
            .iter()
            .map(of_kind)
            .kmerge_by(|(left, _), (right, _)| {
                left[POSITION_IN_AGE_KEY..] < right[POSITION_IN_AGE_KEY..]
            })
            .map(|(_, row)| row.parts())
    }

    /// Returns the UTXOs of an address, oldest first.
    pub(super) fn coins_of(&self, hash: PubkeyHash) -> impl Iterator<Item = (OutPoint, Coin)> {
        if self.address(&hash).is_some_and(|row| row.transactions > max_sorted()) {
            let all_coins = self.coins_at(0..=u32::MAX);
            return Either::Left(all_coins.filter(move |(_, coin)| coin.pubkey_hash == hash));
        }
        let keys = key(&[hash.as_bytes()])..=last_key(&[hash.as_bytes()]);
        let rows = self
            .by_address
            .range(keys, Order::Ascending, &self.transactions)
            .sorted_unstable_by(|(left, _), (right, _)| {
                left[POSITION_IN_ADDRESS_KEY..].cmp(&right[POSITION_IN_ADDRESS_KEY..])
            });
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
        // The keys sort the largest value first.
        let (first, last, key_order) = match order {
            Order::Ascending => (descending(Amount::MAX), descending(start), Order::Descending),
            Order::Descending => (descending(start), descending(Amount::ZERO), Order::Ascending),
        };
        match address.map(PubkeyHash::to_bytes) {
            Some(hash) => {
                let keys = key(&[&hash, &first])..=last_key(&[&hash, &last]);
                let rows = self.by_address.range(keys, key_order, &self.transactions);
                Either::Left(rows.map(|(_, row)| row.parts()))
            }
            None => {
                let keys = key(&[&first])..=last_key(&[&last]);
                let rows = self.by_value.range(keys, key_order, &self.transactions);
                Either::Right(rows.map(|(_, row)| row.parts()))
            }
        }
    }
}

/// Returns the first byte of a coin's key in `by_age`.
fn kind_of(coin: &Coin) -> u8 {
    let mined = if coin.is_coinbase { MINED } else { 0 };
    let zero_value = if coin.value == Amount::ZERO { ZERO_VALUE } else { 0 };
    mined | zero_value
}

/// Returns the origin with which a key of `by_origin` begins.
fn origin_in_key(key: [u8; 16]) -> u32 {
    u32::from_be_bytes(std::array::from_fn(|byte| key[byte]))
}

/// Whether a transaction is anything but a reward whose first output pays the wallet.
fn needs_location_row(tx: &WalletTx, location: Location) -> bool {
    location.index > 0 || tx.credits.first().is_none_or(|credit| credit.vout > 0)
}

/// Returns a transaction's key in `tagged`, if it belongs in that table.
fn tagged_key(tx: &WalletTx, location: Location) -> Option<[u8; 12]> {
    let lock_time = tx.tagged_lock_time().filter(|_| !tx.debits.is_empty())?;
    Some(key(&[&lock_time.to_be_bytes(), &location.position()]))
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
