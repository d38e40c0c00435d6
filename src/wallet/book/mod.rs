//! The wallet's book: its coins and transactions, kept in step with the chain and the mempool block by block.
//!
//! Pure: the owner feeds it what happens and tells it which hashes are the wallet's. Nothing in it is kept on disk; it is made
//! from the blocks that touch the wallet's addresses, by the same calls that later follow the chain.
//!
//! # Invariants
//! - `coins` are the outputs to the wallet that are unspent in the chain up to `tip`, whatever waits in the mempool.
//! - The book depends on the blocks and waiting transactions alone: fed block by block through any reorganisation, it is
//!   equal to one made anew at the end (row W6; a property test).
//! - A transaction that is neither in the chain nor waiting is kept only if this wallet sent it.

mod coins;
mod conflicts;
mod history;
mod holders;
mod sums;
mod transaction;

use std::collections::HashMap;

use crate::primitives::{
    Block, BlockHash, Coin, OutPoint, PubkeyHash, Transaction, Txid, coins_of,
};

use coins::Coins;
use history::History;
use holders::Holders;
use transaction::{Position, UNCONFIRMED};

pub use sums::{BookBalances, ListedCoin};
pub use transaction::{Payee, Place, WalletTx};

/// See the description of its module.
#[derive(Debug, Clone)]
pub struct Book {
    maturity: u32,
    tip: (BlockHash, u32),
    transactions: History,
    coins: Coins,
    /// Which transaction of the chain spends an output to the wallet.
    spent: HashMap<OutPoint, Position>,
    /// Which waiting and sent ones do.
    holders: Holders,
    /// Sum of the coins that nothing holds, in base units.
    free: u64,
    /// Number of the next unconfirmed transaction.
    next_seen: u32,
    /// Number of the last payment that the wallet sent.
    last_sent: u32,
}

impl Book {
    /// An empty book that begins at a block. `maturity` is how many confirmations a mined coin needs.
    #[must_use]
    pub fn new(tip: BlockHash, height: u32, maturity: u32) -> Self {
        Self {
            maturity,
            tip: (tip, height),
            transactions: History::default(),
            coins: Coins::default(),
            spent: HashMap::new(),
            holders: Holders::default(),
            free: 0,
            next_seen: 0,
            last_sent: 0,
        }
    }

    /// The last block that the book knows of, and its height.
    #[must_use]
    pub const fn tip(&self) -> (BlockHash, u32) {
        self.tip
    }

    /// Takes in a block of the chain. While a book is made, blocks that do not touch the wallet may be left out; they must come
    /// in the order of their heights.
    pub fn connect(
        &mut self,
        hash: BlockHash,
        height: u32,
        block: &Block,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) {
        for (index, tx) in (0_u32..).zip(&block.transactions) {
            if self.touches(tx, owns) {
                let place = Place::Block {
                    hash,
                    height,
                    index,
                    time: block.header.time,
                };
                self.confirm(tx, place, (height, index), owns);
            }
        }
        self.tip = (hash, height);
    }

    /// Says that the chain goes on to a block which does not touch the wallet, or ends at one that was taken in.
    pub const fn set_tip(&mut self, hash: BlockHash, height: u32) {
        self.tip = (hash, height);
    }

    /// Takes back the last block. Its transactions are neither in the chain nor waiting then, until they are
    /// [`seen`](Self::seen) again.
    pub fn disconnect(&mut self, hash: &BlockHash, height: u32, block: &Block) {
        let count = u32::try_from(block.transactions.len()).unwrap_or(u32::MAX);
        for (index, tx) in (0..count).zip(&block.transactions).rev() {
            let is_here =
                |tx: &&WalletTx| matches!(&tx.place, Place::Block { hash: at, .. } if at == hash);
            if let Some(known) = self
                .transactions
                .at((height, index))
                .filter(is_here)
                .cloned()
            {
                self.unconfirm(tx, known);
            }
        }
        self.tip = (block.header.prev_block, height.saturating_sub(1));
        let no_more = Place::Conflicted {
            with: Some((*hash, height)),
        };
        let free_again: Vec<Txid> = self
            .outside_chain()
            .filter(|tx| tx.place == no_more)
            .map(|tx| tx.txid)
            .collect();
        for txid in free_again {
            self.set_place(txid, Place::Sent);
        }
    }

    /// Transactions that are not in the chain, in the order they were seen.
    fn outside_chain(&self) -> impl Iterator<Item = &WalletTx> {
        self.transactions.range((UNCONFIRMED, 0)..)
    }

    /// Takes in a transaction that waits in the mempool, at a time in seconds since 1970.
    pub fn seen(
        &mut self,
        tx: &Transaction,
        txid: Txid,
        time: u64,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) {
        self.take_unconfirmed(tx, txid, time, Place::Mempool, owns);
    }

    /// Takes in a transaction that the wallet sent. If it is neither in the chain nor waiting, its coins stay reserved, unless
    /// it was `abandoned`. Payments come in the order of their sending.
    pub fn sent(
        &mut self,
        tx: &Transaction,
        txid: Txid,
        time: u64,
        abandoned: bool,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) {
        if self.transactions.get(&txid).is_none() {
            let place = match (abandoned, self.rival_block(tx)) {
                (true, _) => Place::Abandoned,
                (false, with @ Some(_)) => Place::Conflicted { with },
                (false, None) => Place::Sent,
            };
            self.take_unconfirmed(tx, txid, time, place, owns);
        }
        if let Some(known) = self.transactions.get_mut(&txid) {
            if !known.is_own {
                self.last_sent = self.last_sent.saturating_add(1);
                known.make_own(tx, self.last_sent);
            }
            known.is_given_up = abandoned;
            known.seen = known.seen.min(time);
        }
    }

    /// A transaction left the mempool. What the wallet sent keeps its coins reserved, unless it was given up: somebody else had
    /// sent it again.
    pub fn left(&mut self, txid: &Txid) {
        let Some(known) = self.transactions.get(txid) else {
            return;
        };
        if known.place != Place::Mempool {
            return;
        }
        let known = known.clone();
        match known.is_own {
            true => self.set_place(*txid, known.place_outside()),
            false => self.forget(&known),
        }
    }

    /// A payment to the wallet of a block that left the chain, which the book has forgotten since, as it is neither in the chain nor
    /// waiting. `None` for one that pays others.
    #[must_use]
    pub fn lost(
        &self,
        tx: &Transaction,
        txid: Txid,
        time: u64,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) -> Option<WalletTx> {
        let credits = credits(tx, txid, owns);
        let with = self.rival_block(tx);
        let place = Place::Conflicted { with };
        (!credits.is_empty()).then(|| WalletTx {
            seen: time,
            ..WalletTx::new(tx, txid, place, credits, Vec::new())
        })
    }

    /// Whether a transaction pays the wallet or spends its coins.
    fn touches(&self, tx: &Transaction, owns: &dyn Fn(&PubkeyHash) -> bool) -> bool {
        let spends = |point: &OutPoint| self.coins.contains(point) || self.output(point).is_some();
        let mut hashes = tx
            .outputs
            .iter()
            .filter_map(|out| out.script_pubkey.as_p2pkh());
        let mut inputs = tx.inputs.iter().map(|input| input.previous_output);
        inputs.any(|point| spends(&point)) || hashes.any(|hash| owns(&hash))
    }

    /// An output to the wallet of a transaction that is not in the chain.
    fn output(&self, point: &OutPoint) -> Option<Coin> {
        let tx = self.transactions.get(&point.txid)?;
        let credit = tx.credits.iter().find(|credit| credit.vout == point.vout)?;
        let coin = Coin {
            value: credit.value,
            pubkey_hash: credit.hash,
            height: UNCONFIRMED,
            is_coinbase: false,
        };
        (!tx.place.is_confirmed()).then_some(coin)
    }

    /// A coin of the wallet that the chain has spent: what conflicts with that holds it once the block of its spender is left.
    fn spent_coin(&self, point: &OutPoint) -> Option<Coin> {
        let mut debits = self.confirmed_spender(point)?.debits.iter();
        debits
            .find(|(spent, _)| spent == point)
            .map(|(_, coin)| *coin)
    }

    fn confirm(
        &mut self,
        tx: &Transaction,
        place: Place,
        position: Position,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) {
        let (txid, height) = (tx.txid(), position.0);
        let before = self.transactions.get(&txid).cloned();
        if let Some(known) = before.as_ref() {
            if known.place.is_confirmed() {
                return;
            }
            if known.place.holds_coins() {
                self.release(known);
            }
        }
        let is_coinbase = tx.is_coinbase();
        let points: Vec<OutPoint> = tx.inputs.iter().map(|i| i.previous_output).collect();
        for rival in self.rivals(&points) {
            self.conflict(&rival, place.block());
        }
        let mut debits = Vec::new();
        for point in points {
            if let Some(coin) = self.coins.remove(&point) {
                self.free -= coin.value.units();
                self.spent.insert(point, position);
                debits.push((point, coin));
            }
        }
        let credits: Vec<Payee> = coins_of(tx, txid, height, is_coinbase)
            .filter(|(_, coin)| owns(&coin.pubkey_hash))
            .map(|(point, coin)| {
                self.add_coin(point, coin);
                Payee::of(&point, &coin)
            })
            .collect();
        let mut known = WalletTx::new(tx, txid, place, credits, debits);
        if let Some(before) = before {
            known.keep_notes(&before);
        }
        self.transactions.insert(known, position);
    }

    fn unconfirm(&mut self, tx: &Transaction, known: WalletTx) {
        for credit in &known.credits {
            let point = known.point(credit);
            if let Some(coin) = self.coins.remove(&point)
                && !self.holders.holds(&point)
            {
                self.free -= coin.value.units();
            }
        }
        for (point, coin) in &known.debits {
            self.spent.remove(point);
            self.add_coin(*point, *coin);
        }
        self.transactions.remove(&known.txid);
        if known.is_own && !tx.is_coinbase() {
            let place = known.place_outside();
            let position = self.next_position();
            let known = WalletTx { place, ..known };
            if place.holds_coins() {
                self.reserve(&known);
            }
            self.transactions.insert(known, position);
        }
    }

    fn take_unconfirmed(
        &mut self,
        tx: &Transaction,
        txid: Txid,
        time: u64,
        place: Place,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) {
        let before = self.transactions.get(&txid).cloned();
        match before.as_ref().map(|known| known.place) {
            Some(Place::Block { .. } | Place::Mempool) => return,
            None if place == Place::Mempool && !self.touches(tx, owns) => return,
            Some(Place::Sent | Place::Abandoned | Place::Conflicted { .. }) | None => {}
        }
        // What it spends may have come after it: a book can begin while a branch is the best one that lacks it.
        let known = before.iter().flat_map(|known| &known.debits);
        let known: HashMap<OutPoint, Coin> = known.copied().collect();
        let debits: Vec<(OutPoint, Coin)> = tx
            .inputs
            .iter()
            .filter_map(|input| {
                let point = input.previous_output;
                let coin = self.coins.get(&point).or_else(|| self.output(&point));
                let coin = coin.or_else(|| self.spent_coin(&point));
                Some((point, coin.or_else(|| known.get(&point).copied())?))
            })
            .collect();
        let mut known = WalletTx {
            seen: time,
            ..WalletTx::new(tx, txid, place, credits(tx, txid, owns), debits)
        };
        if let Some(before) = &before {
            if before.place.holds_coins() {
                self.release(before);
            }
            known.keep_notes(before);
        }
        let position = self.transactions.position(&txid);
        let position = position.unwrap_or_else(|| self.next_position());
        if place.holds_coins() {
            self.reserve(&known);
        }
        self.transactions.insert(known, position);
    }

    fn next_position(&mut self) -> Position {
        self.next_seen = self.next_seen.saturating_add(1);
        (UNCONFIRMED, self.next_seen)
    }

    fn add_coin(&mut self, point: OutPoint, coin: Coin) {
        if !self.holders.holds(&point) {
            self.free += coin.value.units();
        }
        self.coins.insert(point, coin);
    }

    /// Its inputs are taken.
    fn reserve(&mut self, known: &WalletTx) {
        for (point, _) in &known.debits {
            if self.holders.take(*point, known.txid) {
                let coin = self.coins.get(point);
                self.free -= coin.map_or(0, |coin| coin.value.units());
            }
        }
    }

    /// Its inputs are free again, but for those that another payment of the wallet holds, too.
    fn release(&mut self, known: &WalletTx) {
        for (point, _) in &known.debits {
            if self.holders.let_go(point, &known.txid) {
                let coin = self.coins.get(point);
                self.free += coin.map_or(0, |coin| coin.value.units());
            }
        }
    }

    fn set_place(&mut self, txid: Txid, place: Place) {
        let Some(known) = self.transactions.get_mut(&txid) else {
            return;
        };
        let (held, holds) = (known.place.holds_coins(), place.holds_coins());
        known.place = place;
        let known = known.clone();
        match (held, holds) {
            (true, false) => self.release(&known),
            (false, true) => self.reserve(&known),
            (true, true) | (false, false) => {}
        }
    }

    /// Forgets what waits in the mempool, to be told all of it anew. What the wallet sent stays.
    pub fn forget_waiting(&mut self) {
        let waiting = self.outside_chain();
        let waiting: Vec<Txid> = waiting
            .filter(|tx| tx.place == Place::Mempool)
            .map(|tx| tx.txid)
            .collect();
        // Children first: what they spend is still known.
        for txid in waiting.iter().rev() {
            self.left(txid);
        }
    }

    fn forget(&mut self, known: &WalletTx) {
        if known.place.holds_coins() {
            self.release(known);
        }
        self.transactions.remove(&known.txid);
    }
}

/// The outputs to the wallet of a transaction that is not in the chain.
fn credits(tx: &Transaction, txid: Txid, owns: &dyn Fn(&PubkeyHash) -> bool) -> Vec<Payee> {
    coins_of(tx, txid, UNCONFIRMED, false)
        .filter(|(_, coin)| owns(&coin.pubkey_hash))
        .map(|(point, coin)| Payee::of(&point, &coin))
        .collect()
}
