//! The wallet's transactions that are in the chain, and the coins that they leave.
//!
//! They stay for as long as the wallet is loaded, so what one takes decides how a node's memory grows over the days. A chain
//! changes at its end alone: they are rows of a few tables that grow and shrink there, and refer to each other by number. No hash
//! of a block or transaction is held twice. A [`WalletTx`] is put together when it is asked for.
//!
//! # Invariants
//! - Every table is in the order of the chain, and the credits of one transaction in that of its outputs.
//! - A credit is in `coins` exactly if it has no spender.
//! - [`Confirmed::pop`] returns what [`Confirmed::push`] was given, and leaves what was there before (a property test).

mod coins;
#[cfg(test)]
mod tests;

use std::num::NonZeroU32;
use std::ops::Range;

use indexmap::IndexMap;

use super::transaction::{Payee, Place, WalletTx};
use crate::primitives::{Amount, BlockHash, Coin, OutPoint, Txid};

use coins::Coins;

/// See the description of its module.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Confirmed {
    /// Those that hold a transaction of the wallet.
    blocks: Vec<BlockRow>,
    transactions: IndexMap<Txid, TxRow>,
    /// Outputs to the wallet, spent or not.
    credits: Vec<CreditRow>,
    /// The numbers of those that are spent.
    debits: Vec<u32>,
    coins: Coins,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct BlockRow {
    hash: BlockHash,
    height: u32,
    time: u32,
}

/// What the other tables do not tell of a [`WalletTx`].
#[derive(Debug, Clone, PartialEq, Eq)]
struct TxRow {
    block: u32,
    /// Its place in that block.
    index: u32,
    /// Its credits and debits end where those of the next one begin.
    first_credit: u32,
    first_debit: u32,
    payees: Box<[Payee]>,
    fee: Option<Amount>,
    seen: u64,
    sent_as: u32,
    is_coinbase: bool,
    is_own: bool,
    is_given_up: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct CreditRow {
    output: Payee,
    tx: u32,
    /// Never the first transaction, which has nothing to spend.
    spender: Option<NonZeroU32>,
}

/// The number of a row.
fn number(index: usize) -> u32 {
    u32::try_from(index).expect("2^32 rows would take 160 GB")
}

impl Confirmed {
    /// Adds the chain's next transaction of the wallet, which is not here yet.
    ///
    /// # Panics
    /// If its place is no block, or one of its debits is no credit of those before it.
    pub(super) fn push(&mut self, tx: WalletTx) {
        let Place::Block {
            hash,
            height,
            index,
            time,
        } = tx.place
        else {
            unreachable!("only a block confirms");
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
            sent_as: tx.sent_as,
            is_coinbase: tx.is_coinbase,
            is_own: tx.is_own,
            is_given_up: tx.is_given_up,
        };
        self.transactions.insert(tx.txid, row);
        for (point, coin) in &tx.debits {
            let credit = self.find(point).expect("debits are found among the coins");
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

    /// Takes back the last transaction, if it is of this block.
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

    /// Takes over what was learnt about the sending of a transaction that is here.
    pub(super) fn amend(&mut self, tx: WalletTx) {
        if let Some(row) = self.transactions.get_mut(&tx.txid) {
            (row.is_own, row.is_given_up) = (tx.is_own, tx.is_given_up);
            (row.seen, row.sent_as, row.payees) = (tx.seen, tx.sent_as, tx.payees);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.transactions.len()
    }

    pub(super) fn contains(&self, txid: &Txid) -> bool {
        self.transactions.contains_key(txid)
    }

    /// Takes time by the inputs and outputs that it has.
    pub(super) fn get(&self, txid: &Txid) -> Option<WalletTx> {
        let at = self.transactions.get_index_of(txid)?;
        Some(self.transaction(number(at)))
    }

    pub(super) fn place(&self, txid: &Txid) -> Option<Place> {
        self.transactions.get(txid).map(|row| self.place_of(row))
    }

    /// Those of a height and above, the oldest first.
    pub(super) fn since(&self, height: u32) -> impl DoubleEndedIterator<Item = WalletTx> {
        let is_below = |_: &Txid, row: &TxRow| self.height_of(row) < height;
        let first = self.transactions.partition_point(is_below);
        (first..self.len()).map(|at| self.transaction(number(at)))
    }

    /// An output to the wallet, spent or not.
    pub(super) fn output(&self, point: &OutPoint) -> Option<Coin> {
        Some(self.credit(self.find(point)?).1)
    }

    /// The transaction that spends an output to the wallet.
    pub(super) fn spender(&self, point: &OutPoint) -> Option<&Txid> {
        let spender = self.credits[self.find(point)? as usize].spender?;
        Some(self.row(spender.get()).0)
    }

    /// The number of a credit.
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
            place: self.place_of(row),
            seen: row.seen,
            is_coinbase: row.is_coinbase,
            is_own: row.is_own,
            sent_as: row.sent_as,
            is_given_up: row.is_given_up,
            lacks_debits: false,
            credits: credits.map(|credit| credit.output).collect(),
            debits: debits.map(|credit| self.credit(*credit)).collect(),
            payees: row.payees.clone(),
            fee: row.fee,
        }
    }

    fn row(&self, at: u32) -> (&Txid, &TxRow) {
        let found = self.transactions.get_index(at as usize);
        found.expect("a row goes after all that refer to it")
    }

    /// Where the credits and the debits of a transaction are.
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

    fn place_of(&self, row: &TxRow) -> Place {
        let BlockRow { hash, height, time } = self.blocks[row.block as usize];
        Place::Block {
            hash,
            height,
            index: row.index,
            time,
        }
    }
}
