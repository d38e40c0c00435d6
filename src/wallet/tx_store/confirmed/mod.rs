//! Compact storage for the wallet's confirmed transactions and UTXOs.
//!
//! These stay in memory while the wallet is loaded, so their size determines a node's long-term
//! memory growth. The chain changes only at its tip, so they are kept in stack-like tables whose
//! rows refer to each other by index. Each block hash and txid is stored once, and a [`WalletTx`]
//! is assembled on demand.
//!
//! A *credit* is an output that pays the wallet; a *debit* is an input that spends a credit.
//!
//! # Invariants
//! - Every table is in chain order, and a transaction's credits are in output order.
//! - A credit is in `coins` if and only if it has no spender.
//! - [`Confirmed::pop`] exactly undoes [`Confirmed::push`] and returns its argument.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::ops::{Range, RangeFrom, RangeInclusive};

use indexmap::IndexMap;
use itertools::Itertools;

use super::transaction::{Payee, TxStatus, WalletTx};
use crate::primitives::{Amount, BlockHash, Coin, OutPoint, PubkeyHash, Txid};

/// The wallet's confirmed transactions, with indexes of their unspent outputs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Confirmed {
    /// The blocks that contain a wallet transaction.
    blocks: Vec<BlockRow>,
    transactions: IndexMap<Txid, TxRow>,
    /// Outputs that pay the wallet, spent or unspent.
    credits: Vec<CreditRow>,
    /// Indexes into `credits`, one for each input that spends a wallet output.
    debits: Vec<u32>,
    coins: Coins,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct BlockRow {
    hash: BlockHash,
    height: u32,
    time: u32,
}

/// The fields of a [`WalletTx`] that are not stored in the other tables.
#[derive(Debug, Clone, PartialEq, Eq)]
struct TxRow {
    block: u32,
    /// The transaction's position in its block.
    index: u32,
    /// A transaction's credits and debits end where those of the next transaction begin.
    first_credit: u32,
    first_debit: u32,
    payees: Box<[Payee]>,
    fee: Option<Amount>,
    seen: u64,
    is_coinbase: bool,
    is_own: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct CreditRow {
    output: Payee,
    tx: u32,
    /// Index of the spending transaction. Never 0, since the first transaction has no credit to
    /// spend.
    spender: Option<NonZeroU32>,
}

/// Converts a table index to its stored width.
fn number(index: usize) -> u32 {
    u32::try_from(index).expect("a table has fewer than 2^32 rows, which would take 160 GB")
}

impl Confirmed {
    /// Appends the wallet's next transaction in chain order. It must not be stored already.
    ///
    /// # Panics
    /// If the transaction is unconfirmed, or one of its debits is not an earlier credit.
    pub(super) fn push(&mut self, tx: WalletTx) {
        let TxStatus::Block {
            hash,
            height,
            index,
            time,
        } = tx.place
        else {
            unreachable!("callers push only confirmed transactions");
        };
        let block = BlockRow { hash, height, time };
        if self.blocks.last() != Some(&block) {
            self.blocks.push(block);
        }
        let at = number(self.transactions.len());
        let row = TxRow {
            block: number(self.blocks.len() - 1),
            index,
            first_credit: number(self.credits.len()),
            first_debit: number(self.debits.len()),
            payees: tx.payees,
            fee: tx.fee,
            seen: tx.seen,
            is_coinbase: tx.is_coinbase,
            is_own: tx.is_own,
        };
        self.transactions.insert(tx.txid, row);
        for (point, coin) in &tx.debits {
            let credit = self
                .find(point)
                .expect("every debit spends a stored credit");
            self.credits[credit as usize].spender = NonZeroU32::new(at);
            self.coins.remove(credit, coin);
            self.debits.push(credit);
        }
        for output in tx.credits {
            let credit = number(self.credits.len());
            self.credits.push(CreditRow {
                output,
                tx: at,
                spender: None,
            });
            self.coins.insert(credit, &self.credit(credit).1);
        }
    }

    /// Removes and returns the last transaction, if it is in `block`.
    pub(super) fn pop(&mut self, block: &BlockHash) -> Option<WalletTx> {
        self.blocks.last().filter(|last| last.hash == *block)?;
        let at = number(self.transactions.len() - 1);
        let tx = self.transaction(at);
        let (credits, debits) = self.rows_of(at);
        for credit in credits.clone().map(number) {
            self.coins.remove(credit, &self.credit(credit).1);
        }
        self.credits.truncate(credits.start);
        for (credit, (_, coin)) in self.debits.drain(debits).zip(&tx.debits) {
            self.credits[credit as usize].spender = None;
            self.coins.insert(credit, coin);
        }
        self.transactions.pop();
        let last = self.transactions.last();
        let blocks = last.map_or(0, |(_, row)| row.block as usize + 1);
        self.blocks.truncate(blocks);
        Some(tx)
    }

    /// Updates a stored transaction's wallet metadata (sent, first seen, payees) from `tx`.
    pub(super) fn update_metadata(&mut self, tx: WalletTx) {
        if let Some(row) = self.transactions.get_mut(&tx.txid) {
            (row.is_own, row.seen, row.payees) = (tx.is_own, tx.seen, tx.payees);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.transactions.len()
    }

    pub(super) fn contains(&self, txid: &Txid) -> bool {
        self.transactions.contains_key(txid)
    }

    /// Assembles a transaction, in time linear in its inputs and outputs.
    pub(super) fn get(&self, txid: &Txid) -> Option<WalletTx> {
        let at = self.transactions.get_index_of(txid)?;
        Some(self.transaction(number(at)))
    }

    pub(super) fn status(&self, txid: &Txid) -> Option<TxStatus> {
        self.transactions.get(txid).map(|row| self.status_of(row))
    }

    /// Returns the transactions at or above `height`, oldest first.
    pub(super) fn since(&self, height: u32) -> impl DoubleEndedIterator<Item = WalletTx> {
        let is_below = |_: &Txid, row: &TxRow| self.height_of(row) < height;
        let first = self.transactions.partition_point(is_below);
        (first..self.len()).map(|at| self.transaction(number(at)))
    }

    /// Returns an output that pays the wallet, spent or unspent.
    pub(super) fn output(&self, point: &OutPoint) -> Option<Coin> {
        Some(self.credit(self.find(point)?).1)
    }

    /// Returns the confirmed transaction that spends a wallet output.
    pub(super) fn spender(&self, point: &OutPoint) -> Option<&Txid> {
        let spender = self.credits[self.find(point)? as usize].spender?;
        Some(self.row(spender.get()).0)
    }

    /// Returns the index in `credits` of an outpoint.
    fn find(&self, point: &OutPoint) -> Option<u32> {
        let at = self.transactions.get_index_of(&point.txid)?;
        let (rows, _) = self.rows_of(number(at));
        let credits = &self.credits[rows.clone()];
        let found = credits.binary_search_by_key(&point.vout, |credit| credit.output.vout);
        Some(number(rows.start + found.ok()?))
    }

    fn credit(&self, credit: u32) -> (OutPoint, Coin) {
        let CreditRow { output, tx, .. } = self.credits[credit as usize];
        let (txid, row) = self.row(tx);
        let point = OutPoint {
            txid: *txid,
            vout: output.vout,
        };
        let coin = Coin {
            value: output.value,
            pubkey_hash: output.hash,
            height: self.height_of(row),
            is_coinbase: row.is_coinbase,
        };
        (point, coin)
    }

    fn transaction(&self, at: u32) -> WalletTx {
        let (txid, row) = self.row(at);
        let (credits, debits) = self.rows_of(at);
        let (credits, debits) = (self.credits[credits].iter(), self.debits[debits].iter());
        WalletTx {
            txid: *txid,
            place: self.status_of(row),
            seen: row.seen,
            is_coinbase: row.is_coinbase,
            is_own: row.is_own,
            own_inputs: 0,
            credits: credits.map(|credit| credit.output).collect(),
            debits: debits.map(|credit| self.credit(*credit)).collect(),
            payees: row.payees.clone(),
            fee: row.fee,
        }
    }

    fn row(&self, at: u32) -> (&Txid, &TxRow) {
        let found = self.transactions.get_index(at as usize);
        found.expect("a row outlives the rows that refer to it")
    }

    /// Returns a transaction's index ranges in `credits` and `debits`.
    fn rows_of(&self, at: u32) -> (Range<usize>, Range<usize>) {
        let starts = |at: usize| match self.transactions.get_index(at) {
            Some((_, row)) => (row.first_credit as usize, row.first_debit as usize),
            None => (self.credits.len(), self.debits.len()),
        };
        let (own, next) = (starts(at as usize), starts(at as usize + 1));
        (own.0..next.0, own.1..next.1)
    }

    fn height_of(&self, row: &TxRow) -> u32 {
        self.blocks[row.block as usize].height
    }

    fn status_of(&self, row: &TxRow) -> TxStatus {
        let BlockRow { hash, height, time } = self.blocks[row.block as usize];
        TxStatus::Block {
            hash,
            height,
            index: row.index,
            time,
        }
    }
}

/// Indexes of the wallet's confirmed UTXOs. Entries are positions in `credits`, so they sort in
/// chain order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Coins {
    /// UTXOs with a nonzero value.
    nonzero: BTreeSet<u32>,
    /// Zero-value UTXOs. Coinbase outputs accumulate here once the subsidy ends (after 4,950 blocks
    /// on regtest).
    zero_value: BTreeSet<u32>,
    by_address: BTreeSet<(PubkeyHash, u32)>,
    /// Coinbase UTXOs, of which the newest may be immature.
    mined: BTreeSet<u32>,
}

impl Coins {
    pub(super) fn insert(&mut self, credit: u32, coin: &Coin) {
        self.by_value(coin).insert(credit);
        self.by_address.insert((coin.pubkey_hash, credit));
        if coin.is_coinbase {
            self.mined.insert(credit);
        }
    }

    pub(super) fn remove(&mut self, credit: u32, coin: &Coin) {
        self.by_value(coin).remove(&credit);
        self.by_address.remove(&(coin.pubkey_hash, credit));
        self.mined.remove(&credit);
    }

    fn by_value(&mut self, coin: &Coin) -> &mut BTreeSet<u32> {
        if coin.value > Amount::ZERO {
            &mut self.nonzero
        } else {
            &mut self.zero_value
        }
    }
}

impl Confirmed {
    /// Returns a wallet output that no confirmed transaction spends.
    pub fn coin(&self, point: &OutPoint) -> Option<Coin> {
        let credit = self.find(point)?;
        let is_unspent = self.credits[credit as usize].spender.is_none();
        is_unspent.then(|| self.credit(credit).1)
    }

    /// Returns the UTXOs created in a range of heights.
    pub fn coins_at(&self, heights: RangeInclusive<u32>) -> impl Iterator<Item = (OutPoint, Coin)> {
        let first = self.credits_below(*heights.start());
        let nonzero = self.coins.nonzero.range(first..);
        let all = nonzero.merge(self.coins.zero_value.range(first..));
        all.map(|credit| self.credit(*credit))
            .take_while(move |(_, coin)| coin.height <= *heights.end())
    }

    /// Returns the UTXOs with a nonzero value.
    pub fn nonzero_coins(&self) -> impl Iterator<Item = (OutPoint, Coin)> {
        let credits = self.coins.nonzero.iter();
        credits.map(|credit| self.credit(*credit))
    }

    /// Returns the UTXOs of an address.
    pub fn coins_of(&self, hash: PubkeyHash) -> impl Iterator<Item = (OutPoint, Coin)> {
        let credits = self.coins.by_address.range((hash, 0)..=(hash, u32::MAX));
        credits.map(|(_, credit)| self.credit(*credit))
    }

    /// Returns the coinbase UTXOs created in a range of heights.
    pub fn coins_mined_at(
        &self,
        heights: RangeFrom<u32>,
    ) -> impl Iterator<Item = (OutPoint, Coin)> {
        let credits = self.coins.mined.range(self.credits_below(heights.start)..);
        credits.map(|credit| self.credit(*credit))
    }

    fn credits_below(&self, height: u32) -> u32 {
        let is_below = |credit: &CreditRow| self.height_of(self.row(credit.tx).1) < height;
        number(self.credits.partition_point(is_below))
    }
}
