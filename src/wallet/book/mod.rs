//! The wallet's book: its coins and transactions, kept in step with the chain and the mempool block by block.
//!
//! Pure: the owner feeds it what happens and tells it which hashes are the wallet's. Nothing in it is kept on disk; it is made
//! from the blocks that touch the wallet's addresses, by the same calls that later follow the chain.
//!
//! # Invariants
//! - Its coins are the outputs to the wallet that are unspent in the chain up to `tip`, whatever waits in the mempool.
//! - The book depends on the blocks and waiting transactions alone: fed block by block through any reorganisation, it is
//!   equal to one made anew at the end (row W6; a property test).
//! - A transaction that is neither in the chain nor waiting is kept only if this wallet sent it.

mod confirmed;
mod conflicts;
mod holders;
mod orphans;
mod sums;
mod transaction;
mod unconfirmed;

use std::borrow::Cow;
use std::collections::HashMap;

use crate::keys::parse_script_sig;
use crate::primitives::{
    Block, BlockHash, Coin, OutPoint, PubkeyHash, Transaction, Txid, coins_of,
};

use confirmed::Confirmed;
use holders::Holders;
use orphans::Orphans;
use transaction::UNCONFIRMED;
use unconfirmed::Unconfirmed;

pub use sums::{BookBalances, ListedCoin};
pub use transaction::{Payee, Place, WalletTx};

/// See the description of its module.
#[derive(Debug, Clone)]
pub struct Book {
    maturity: u32,
    tip: (BlockHash, u32),
    confirmed: Confirmed,
    unconfirmed: Unconfirmed,
    orphans: Orphans,
    /// Which waiting and sent transactions spend an output to the wallet.
    holders: Holders,
    /// Sum of the coins that nothing holds, in base units.
    free: u64,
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
            confirmed: Confirmed::default(),
            unconfirmed: Unconfirmed::default(),
            orphans: Orphans::default(),
            holders: Holders::default(),
            free: 0,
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
                self.confirm(tx, place, owns);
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
        while let Some(known) = self.confirmed.pop(hash) {
            self.unconfirm(known);
        }
        self.tip = (block.header.prev_block, height.saturating_sub(1));
        let no_more = Place::Conflicted {
            with: Some((*hash, height)),
        };
        let free_again: Vec<Txid> = self
            .unconfirmed
            .iter()
            .filter(|tx| tx.place == no_more)
            .map(|tx| tx.txid)
            .collect();
        for txid in free_again {
            self.set_place(txid, Place::Sent);
        }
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
        if self.place(&txid).is_none() {
            let place = match (abandoned, self.rival_block(tx)) {
                (true, _) => Place::Abandoned,
                (false, with @ Some(_)) => Place::Conflicted { with },
                (false, None) => Place::Sent,
            };
            self.take_unconfirmed(tx, txid, time, place, owns);
            let parents = tx.inputs.iter().map(|input| input.previous_output.txid);
            let missing = parents.filter(|id| self.place(id).is_none()).collect();
            self.orphans.insert(tx, txid, missing);
        }
        if let Some(mut known) = self.transaction(&txid).map(Cow::into_owned) {
            if !known.is_own {
                self.last_sent = self.last_sent.saturating_add(1);
                known.make_own(tx, self.last_sent);
            }
            known.is_given_up = abandoned;
            known.seen = known.seen.min(time);
            match known.place.is_confirmed() {
                true => self.confirmed.amend(known),
                false => self.unconfirmed.insert(known),
            }
        }
    }

    /// A transaction left the mempool. What the wallet sent keeps its coins reserved, unless it was given up: somebody else had
    /// sent it again.
    pub fn left(&mut self, txid: &Txid) {
        let Some(known) = self.unconfirmed.get(txid) else {
            return;
        };
        if known.place != Place::Mempool {
            return;
        }
        if known.is_own {
            self.set_place(*txid, known.place_outside());
        } else {
            self.forget(txid);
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
        let spends = |point: &OutPoint| {
            self.confirmed.coin(point).is_some() || self.unconfirmed_output(point).is_some()
        };
        let mut hashes = tx
            .outputs
            .iter()
            .filter_map(|out| out.script_pubkey.as_p2pkh());
        let mut inputs = tx.inputs.iter().map(|input| input.previous_output);
        inputs.any(|point| spends(&point)) || hashes.any(|hash| owns(&hash))
    }

    /// An output to the wallet of a transaction that is not in the chain.
    fn unconfirmed_output(&self, point: &OutPoint) -> Option<Coin> {
        let tx = self.unconfirmed.get(&point.txid)?;
        let credit = tx.credits.iter().find(|credit| credit.vout == point.vout)?;
        Some(Coin {
            value: credit.value,
            pubkey_hash: credit.hash,
            height: UNCONFIRMED,
            is_coinbase: false,
        })
    }

    /// An output to the wallet, wherever its transaction is, and spent or not.
    #[must_use]
    pub fn output(&self, point: &OutPoint) -> Option<Coin> {
        let confirmed = self.confirmed.output(point);
        confirmed.or_else(|| self.unconfirmed_output(point))
    }

    fn confirm(&mut self, tx: &Transaction, place: Place, owns: &dyn Fn(&PubkeyHash) -> bool) {
        let txid = tx.txid();
        if self.confirmed.contains(&txid) {
            return;
        }
        let before = self.forget(&txid);
        let points: Vec<OutPoint> = tx.inputs.iter().map(|i| i.previous_output).collect();
        for rival in self.rivals(&points) {
            self.conflict(&rival, place.block());
        }
        let debit = |point| Some((point, self.confirmed.coin(&point)?));
        let debits = points.into_iter().filter_map(debit).collect();
        let mut known = WalletTx::new(tx, txid, place, credits(tx, txid, owns), debits);
        if let Some(before) = before {
            known.keep_notes(tx, &before);
        }
        let (spent, made) = self.free_units(&known);
        self.free = self.free - spent + made;
        self.confirmed.push(known);
        self.orphans.remove(tx, txid);
        self.complete_children(txid, owns);
    }

    /// Lets the payments that came before their parent hold its outputs.
    fn complete_children(&mut self, parent: Txid, owns: &dyn Fn(&PubkeyHash) -> bool) {
        while let Some((txid, tx)) = self.orphans.pop_child(parent) {
            if let Some(&WalletTx { seen, place, .. }) = self.unconfirmed.get(&txid) {
                self.put_unconfirmed(&tx, txid, seen, place, owns);
            }
        }
    }

    /// Takes in that a transaction has left the chain.
    fn unconfirm(&mut self, known: WalletTx) {
        let (spent, made) = self.free_units(&known);
        self.free = self.free - made + spent;
        if known.is_own && !known.is_coinbase {
            let place = known.place_outside();
            let known = WalletTx { place, ..known };
            if place.holds_coins() {
                self.reserve(&known);
            }
            self.unconfirmed.insert(known);
        }
    }

    /// The sums of those debits and of those credits of a transaction that nothing holds, in base units.
    fn free_units(&self, tx: &WalletTx) -> (u64, u64) {
        let is_free = |credit: &&Payee| !self.holders.holds(&tx.point(credit));
        let made = tx.credits.iter().filter(is_free);
        let made = made.map(|credit| credit.value.units()).sum();
        (self.units_of(tx.debits.iter().copied()), made)
    }

    fn take_unconfirmed(
        &mut self,
        tx: &Transaction,
        txid: Txid,
        time: u64,
        place: Place,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) {
        match self.place(&txid) {
            Some(Place::Block { .. } | Place::Mempool) => return,
            None if place == Place::Mempool && !self.touches(tx, owns) => return,
            Some(Place::Sent | Place::Abandoned | Place::Conflicted { .. }) | None => {}
        }
        self.put_unconfirmed(tx, txid, time, place, owns);
        self.complete_children(txid, owns);
    }

    /// Notes a transaction outside the chain, in place of what was known of it.
    fn put_unconfirmed(
        &mut self,
        tx: &Transaction,
        txid: Txid,
        time: u64,
        place: Place,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) {
        let before = self.unconfirmed.get(&txid).cloned();
        // What it spends may have come after it: a book can begin while a branch is the best one that lacks it.
        let known = before.iter().flat_map(|known| &known.debits);
        let known: HashMap<OutPoint, Coin> = known.copied().collect();
        let debits: Vec<(OutPoint, Coin)> = tx
            .inputs
            .iter()
            .filter_map(|input| {
                let point = input.previous_output;
                // Also one that the chain has spent: this holds it once the block of its spender is left.
                let coin = self.output(&point);
                Some((point, coin.or_else(|| known.get(&point).copied())?))
            })
            .collect();
        let has_others = (1..tx.inputs.len()).contains(&debits.len());
        let mut known = WalletTx {
            seen: time,
            lacks_debits: has_others && own_inputs(tx, owns) > debits.len(),
            ..WalletTx::new(tx, txid, place, credits(tx, txid, owns), debits)
        };
        if let Some(before) = &before {
            if before.place.holds_coins() {
                self.release(before);
            }
            known.keep_notes(tx, before);
        }
        if place.holds_coins() {
            self.reserve(&known);
        }
        self.unconfirmed.insert(known);
    }

    /// Its inputs are taken.
    fn reserve(&mut self, known: &WalletTx) {
        for (point, _) in &known.debits {
            if self.holders.take(*point, known.txid) {
                let coin = self.confirmed.coin(point);
                self.free -= coin.map_or(0, |coin| coin.value.units());
            }
        }
    }

    /// Its inputs are free again, but for those that another payment of the wallet holds, too.
    fn release(&mut self, known: &WalletTx) {
        for (point, _) in &known.debits {
            if self.holders.let_go(point, &known.txid) {
                let coin = self.confirmed.coin(point);
                self.free += coin.map_or(0, |coin| coin.value.units());
            }
        }
    }

    fn set_place(&mut self, txid: Txid, place: Place) {
        let Some(known) = self.unconfirmed.get_mut(&txid) else {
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
        let waiting = self.unconfirmed.iter();
        let waiting: Vec<Txid> = waiting
            .filter(|tx| tx.place == Place::Mempool)
            .map(|tx| tx.txid)
            .collect();
        // Children first: what they spend is still known.
        for txid in waiting.iter().rev() {
            self.left(txid);
        }
    }

    /// Takes out a transaction that is not in the chain.
    fn forget(&mut self, txid: &Txid) -> Option<WalletTx> {
        let known = self.unconfirmed.remove(txid)?;
        if known.place.holds_coins() {
            self.release(&known);
        }
        Some(known)
    }
}

/// How many inputs of a transaction name a key of the wallet.
fn own_inputs(tx: &Transaction, owns: &dyn Fn(&PubkeyHash) -> bool) -> usize {
    let inputs = tx.inputs.iter();
    let signed = inputs.filter_map(|input| parse_script_sig(&input.script_sig).ok());
    signed.filter(|(_, key)| owns(&key.pubkey_hash())).count()
}

/// The outputs of a transaction that pay the wallet.
fn credits(tx: &Transaction, txid: Txid, owns: &dyn Fn(&PubkeyHash) -> bool) -> Vec<Payee> {
    coins_of(tx, txid, UNCONFIRMED, false)
        .filter(|(_, coin)| owns(&coin.pubkey_hash))
        .map(|(point, coin)| Payee::of(&point, &coin))
        .collect()
}
