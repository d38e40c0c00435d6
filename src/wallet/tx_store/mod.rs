//! The transaction store: the wallet's transactions and UTXOs, kept in sync with the chain and the
//! mempool.
//!
//! The store does no I/O and is not persisted. Its owner feeds it blocks and mempool changes, with
//! a predicate that identifies the wallet's addresses. The initial rescan uses the same methods as
//! later updates.
//!
//! # Invariants
//! - The confirmed UTXOs are the wallet's outputs that are unspent at `tip`, regardless of the
//!   mempool.
//! - After any sequence of reorgs, the store equals one rebuilt by a rescan (W6 in
//!   `tests/faults.md`, checked by a property test).
//! - A transaction that is neither confirmed nor in the mempool is kept only if this wallet sent
//!   it.

mod confirmed;
mod orphans;
mod queries;
mod spenders;
mod transaction;
mod unconfirmed;

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use crate::keys::parse_script_sig;
use crate::primitives::{
    Block, BlockHash, Coin, OutPoint, PubkeyHash, Transaction, Txid, coins_of,
};

use confirmed::Confirmed;
use orphans::Orphans;
use spenders::SpenderIndex;
use transaction::UNCONFIRMED;
use unconfirmed::Unconfirmed;

pub use queries::{ListedCoin, WalletBalances};
pub use transaction::{Payee, TxStatus, WalletTx};

/// An in-memory view of the wallet's transactions, UTXOs and balances at one chain tip.
#[derive(Debug, Clone)]
pub struct TxStore {
    maturity: u32,
    tip: (BlockHash, u32),
    confirmed: Confirmed,
    unconfirmed: Unconfirmed,
    orphans: Orphans,
    /// The mempool and outgoing transactions that spend each wallet output.
    reserved: SpenderIndex,
    /// Total value of the confirmed UTXOs that no unconfirmed transaction reserves, in satoshis.
    free: u64,
    /// Sequence number of the most recent outgoing transaction.
    last_sent: u32,
}

impl TxStore {
    /// Creates an empty store at the given tip. Coinbase outputs need `maturity` confirmations.
    #[must_use]
    pub fn new(tip: BlockHash, height: u32, maturity: u32) -> Self {
        Self {
            maturity,
            tip: (tip, height),
            confirmed: Confirmed::default(),
            unconfirmed: Unconfirmed::default(),
            orphans: Orphans::default(),
            reserved: SpenderIndex::default(),
            free: 0,
            last_sent: 0,
        }
    }

    /// Returns the hash and height of the last block processed.
    #[must_use]
    pub const fn tip(&self) -> (BlockHash, u32) {
        self.tip
    }

    /// Applies a connected block. Blocks must come in height order, but a rescan may skip those
    /// without wallet transactions.
    pub fn connect(
        &mut self,
        hash: BlockHash,
        height: u32,
        block: &Block,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) {
        for (index, tx) in (0_u32..).zip(&block.transactions) {
            if self.touches(tx, owns) {
                let place = TxStatus::Block {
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

    /// Moves the tip without applying a block. Any skipped blocks must have no wallet transactions.
    pub const fn set_tip(&mut self, hash: BlockHash, height: u32) {
        self.tip = (hash, height);
    }

    /// Undoes the tip block. Its transactions do not count as mempool transactions until they are
    /// passed to [`add_mempool_tx`](Self::add_mempool_tx).
    pub fn disconnect(&mut self, hash: &BlockHash, height: u32, block: &Block) {
        while let Some(known) = self.confirmed.pop(hash) {
            self.unconfirm(known);
        }
        self.tip = (block.header.prev_block, height.saturating_sub(1));
        let conflicted_by_block = TxStatus::Conflicted {
            with: Some((*hash, height)),
        };
        let unconflicted: Vec<Txid> = self
            .unconfirmed
            .iter()
            .filter(|tx| tx.place == conflicted_by_block)
            .map(|tx| tx.txid)
            .collect();
        for txid in unconflicted {
            self.set_status(txid, TxStatus::Sent);
        }
    }

    /// Records a mempool transaction, first seen at Unix time `time`, if it involves the wallet.
    pub fn add_mempool_tx(
        &mut self,
        tx: &Transaction,
        txid: Txid,
        time: u64,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) {
        self.add_unconfirmed(tx, txid, time, TxStatus::Mempool, owns);
    }

    /// Records a transaction that the wallet sent. Call this in the order of sending. Its inputs
    /// stay reserved even outside the mempool, unless it is `abandoned`.
    pub fn add_sent_tx(
        &mut self,
        tx: &Transaction,
        txid: Txid,
        time: u64,
        abandoned: bool,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) {
        if self.status(&txid).is_none() {
            let place = match (abandoned, self.conflicting_block(tx)) {
                (true, _) => TxStatus::Abandoned,
                (false, with @ Some(_)) => TxStatus::Conflicted { with },
                (false, None) => TxStatus::Sent,
            };
            self.add_unconfirmed(tx, txid, time, place, owns);
            let parents = tx.inputs.iter().map(|input| input.previous_output.txid);
            let missing = parents.filter(|id| self.status(id).is_none()).collect();
            self.orphans.insert(tx, txid, missing);
        }
        if let Some(mut known) = self.transaction(&txid).map(Cow::into_owned) {
            if !known.is_own {
                self.last_sent = self.last_sent.saturating_add(1);
                known.mark_sent(tx, self.last_sent);
            }
            known.is_abandoned = abandoned;
            known.seen = known.seen.min(time);
            if known.place.is_confirmed() {
                self.confirmed.update_metadata(known)
            } else {
                self.unconfirmed.insert(known)
            }
        }
    }

    /// Handles a transaction's removal from the mempool. An outgoing transaction keeps its inputs
    /// reserved, unless it had been abandoned and was rebroadcast by a third party. Any other
    /// transaction is dropped from the store.
    pub fn remove_mempool_tx(&mut self, txid: &Txid) {
        let Some(known) = self.unconfirmed.get(txid) else {
            return;
        };
        if known.place != TxStatus::Mempool {
            return;
        }
        if known.is_own {
            self.set_status(*txid, known.evicted_status());
        } else {
            self.remove_unconfirmed(txid);
        }
    }

    /// Builds a conflicted [`WalletTx`] for an incoming transaction that the store dropped when a
    /// reorg disconnected its block. Returns `None` if it does not pay the wallet.
    #[must_use]
    pub fn reorged_out_tx(
        &self,
        tx: &Transaction,
        txid: Txid,
        time: u64,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) -> Option<WalletTx> {
        let credits = credits(tx, txid, owns);
        let with = self.conflicting_block(tx);
        let place = TxStatus::Conflicted { with };
        (!credits.is_empty()).then(|| WalletTx {
            seen: time,
            ..WalletTx::new(tx, txid, place, credits, Vec::new())
        })
    }

    /// Returns whether a transaction pays the wallet or spends one of its outputs.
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

    /// Returns a wallet output of an unconfirmed transaction.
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

    /// Returns a wallet output, whether confirmed or not and whether spent or not.
    #[must_use]
    pub fn output(&self, point: &OutPoint) -> Option<Coin> {
        let confirmed = self.confirmed.output(point);
        confirmed.or_else(|| self.unconfirmed_output(point))
    }

    fn confirm(&mut self, tx: &Transaction, place: TxStatus, owns: &dyn Fn(&PubkeyHash) -> bool) {
        let txid = tx.txid();
        if self.confirmed.contains(&txid) {
            return;
        }
        let before = self.remove_unconfirmed(&txid);
        let points: Vec<OutPoint> = tx.inputs.iter().map(|i| i.previous_output).collect();
        for double_spend in self.conflicting_spenders(&points) {
            self.conflict(&double_spend, place.block());
        }
        let debit = |point| Some((point, self.confirmed.coin(&point)?));
        let debits = points.into_iter().filter_map(debit).collect();
        let mut known = WalletTx::new(tx, txid, place, credits(tx, txid, owns), debits);
        if let Some(before) = before {
            known.copy_metadata(tx, &before);
        }
        let (spent, made) = self.unreserved_values(&known);
        self.free = self.free - spent + made;
        self.confirmed.push(known);
        self.orphans.remove(tx, txid);
        self.resolve_orphans(txid, owns);
    }

    /// Reprocesses the orphans that were waiting for `parent`, so that they reserve its outputs.
    fn resolve_orphans(&mut self, parent: Txid, owns: &dyn Fn(&PubkeyHash) -> bool) {
        while let Some((txid, tx)) = self.orphans.pop_child(parent) {
            if let Some(&WalletTx { seen, place, .. }) = self.unconfirmed.get(&txid) {
                self.put_unconfirmed(&tx, txid, seen, place, owns);
            }
        }
    }

    /// Updates the balance for a disconnected transaction, and keeps it if the wallet sent it.
    fn unconfirm(&mut self, known: WalletTx) {
        let (spent, made) = self.unreserved_values(&known);
        self.free = self.free - made + spent;
        if known.is_own && !known.is_coinbase {
            let place = known.evicted_status();
            let known = WalletTx { place, ..known };
            if place.reserves_inputs() {
                self.reserve(&known);
            }
            self.unconfirmed.insert(known);
        }
    }

    /// Returns the values of a transaction's unreserved debits and unreserved credits, in satoshis.
    fn unreserved_values(&self, tx: &WalletTx) -> (u64, u64) {
        let is_free = |credit: &&Payee| !self.reserved.contains(&tx.outpoint(credit));
        let made = tx.credits.iter().filter(is_free);
        let made = made.map(|credit| credit.value.units()).sum();
        (self.unreserved_value(tx.debits.iter().copied()), made)
    }

    fn add_unconfirmed(
        &mut self,
        tx: &Transaction,
        txid: Txid,
        time: u64,
        place: TxStatus,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) {
        match self.status(&txid) {
            Some(TxStatus::Block { .. } | TxStatus::Mempool) => return,
            None if place == TxStatus::Mempool && !self.touches(tx, owns) => return,
            Some(TxStatus::Sent | TxStatus::Abandoned | TxStatus::Conflicted { .. }) | None => {}
        }
        self.put_unconfirmed(tx, txid, time, place, owns);
        self.resolve_orphans(txid, owns);
    }

    /// Inserts an unconfirmed transaction, replacing any earlier entry for it.
    fn put_unconfirmed(
        &mut self,
        tx: &Transaction,
        txid: Txid,
        time: u64,
        place: TxStatus,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) {
        let before = self.unconfirmed.get(&txid).cloned();
        // Recompute the debits: if the store was built on a branch without the parent, the parent
        // can arrive after this transaction.
        let known = before.iter().flat_map(|known| &known.debits);
        let known: HashMap<OutPoint, Coin> = known.copied().collect();
        let debits: Vec<(OutPoint, Coin)> = tx
            .inputs
            .iter()
            .filter_map(|input| {
                let point = input.previous_output;
                // Include outputs spent on chain: a reorg of their spender lets this transaction
                // reserve them.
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
            if before.place.reserves_inputs() {
                self.release(before);
            }
            known.copy_metadata(tx, before);
        }
        if place.reserves_inputs() {
            self.reserve(&known);
        }
        self.unconfirmed.insert(known);
    }

    /// Reserves a transaction's inputs.
    fn reserve(&mut self, known: &WalletTx) {
        for (point, _) in &known.debits {
            if self.reserved.insert(*point, known.txid) {
                let coin = self.confirmed.coin(point);
                self.free -= coin.map_or(0, |coin| coin.value.units());
            }
        }
    }

    /// Releases a transaction's inputs. Those that another transaction also spends stay reserved.
    fn release(&mut self, known: &WalletTx) {
        for (point, _) in &known.debits {
            if self.reserved.remove(point, &known.txid) {
                let coin = self.confirmed.coin(point);
                self.free += coin.map_or(0, |coin| coin.value.units());
            }
        }
    }

    fn set_status(&mut self, txid: Txid, place: TxStatus) {
        let Some(known) = self.unconfirmed.get_mut(&txid) else {
            return;
        };
        let (held, holds) = (known.place.reserves_inputs(), place.reserves_inputs());
        known.place = place;
        let known = known.clone();
        match (held, holds) {
            (true, false) => self.release(&known),
            (false, true) => self.reserve(&known),
            (true, true) | (false, false) => {}
        }
    }

    /// Removes all mempool transactions, so that the caller can reload the mempool. Outgoing
    /// transactions are kept.
    pub fn clear_mempool(&mut self) {
        let in_mempool = self.unconfirmed.iter();
        let in_mempool: Vec<Txid> = in_mempool
            .filter(|tx| tx.place == TxStatus::Mempool)
            .map(|tx| tx.txid)
            .collect();
        // Remove children first, while their parents are still in the store.
        for txid in in_mempool.iter().rev() {
            self.remove_mempool_tx(txid);
        }
    }

    /// Removes an unconfirmed transaction and releases its inputs.
    fn remove_unconfirmed(&mut self, txid: &Txid) -> Option<WalletTx> {
        let known = self.unconfirmed.remove(txid)?;
        if known.place.reserves_inputs() {
            self.release(&known);
        }
        Some(known)
    }
}

/// Counts the inputs whose scriptSig contains one of the wallet's public keys.
fn own_inputs(tx: &Transaction, owns: &dyn Fn(&PubkeyHash) -> bool) -> usize {
    let inputs = tx.inputs.iter();
    let signed = inputs.filter_map(|input| parse_script_sig(&input.script_sig).ok());
    signed.filter(|(_, key)| owns(&key.pubkey_hash())).count()
}

/// Returns the outputs of a transaction that pay the wallet.
fn credits(tx: &Transaction, txid: Txid, owns: &dyn Fn(&PubkeyHash) -> bool) -> Vec<Payee> {
    coins_of(tx, txid, UNCONFIRMED, false)
        .filter(|(_, coin)| owns(&coin.pubkey_hash))
        .map(|(point, coin)| Payee::of(&point, &coin))
        .collect()
}

/// Conflicts, abandonment and rebroadcast.
impl TxStore {
    /// Returns the outgoing transactions that are not confirmed, in the mempool, conflicted or
    /// abandoned, in the order sent.
    ///
    /// Transactions whose inputs the wallet has since respent are omitted: rebroadcasting one with
    /// a higher fee would replace the newer spend.
    #[must_use]
    pub fn rebroadcast_candidates(&self) -> Vec<Txid> {
        let evicted = self
            .unconfirmed
            .iter()
            .filter(|tx| tx.place == TxStatus::Sent);
        let evicted = evicted.filter(|tx| !self.is_superseded(tx));
        evicted.map(|tx| tx.txid).collect()
    }

    /// Returns whether a mempool transaction or a later outgoing transaction spends one of `tx`'s
    /// inputs.
    fn is_superseded(&self, tx: &WalletTx) -> bool {
        let spenders = tx
            .debits
            .iter()
            .flat_map(|(point, _)| self.reserved.of(point));
        let mut spenders = spenders.filter_map(|txid| self.unconfirmed.get(txid));
        spenders
            .any(|other| other.place == TxStatus::Mempool || other.send_sequence > tx.send_sequence)
    }

    /// Returns the transactions that [`abandon`](Self::abandon) would affect, without duplicates:
    /// `txid`, its outgoing descendants, and earlier outgoing spends of the same inputs. The result
    /// is empty unless `txid` has the status [`TxStatus::Sent`].
    #[must_use]
    pub fn abandon_set(&self, txid: &Txid) -> Vec<Txid> {
        let mut found = Vec::new();
        let mut stack = vec![*txid];
        let mut done = HashSet::new();
        while let Some(txid) = stack.pop() {
            let is_sent = |tx: &&WalletTx| tx.place == TxStatus::Sent;
            let Some(known) = self.unconfirmed.get(&txid).filter(is_sent) else {
                continue;
            };
            if done.insert(txid) {
                found.push(txid);
                stack.extend(self.children(known));
                stack.extend(self.sent_before(known));
            }
        }
        found
    }

    /// Abandons and returns the transactions listed by [`abandon_set`](Self::abandon_set).
    pub fn abandon(&mut self, txid: &Txid) -> Vec<Txid> {
        let abandoned = self.abandon_set(txid);
        for txid in &abandoned {
            if let Some(known) = self.unconfirmed.get_mut(txid) {
                known.is_abandoned = true;
            }
            self.set_status(*txid, TxStatus::Abandoned);
        }
        abandoned
    }

    /// Marks a transaction as conflicted because `block`, at or below the store's tip, spends one
    /// of its non-wallet inputs.
    pub fn mark_conflicted(&mut self, txid: &Txid, block: (BlockHash, u32)) {
        self.conflict(txid, Some(block));
    }

    /// Returns the earlier outgoing transactions that `known` replaced. Unless they are abandoned
    /// with it, they would keep its inputs reserved and be rebroadcast.
    fn sent_before(&self, known: &WalletTx) -> Vec<Txid> {
        let points: Vec<OutPoint> = known.debits.iter().map(|(point, _)| *point).collect();
        let mut conflicting_spenders = self.conflicting_spenders(&points);
        conflicting_spenders.retain(|txid| {
            let double_spend = self.unconfirmed.get(txid);
            double_spend
                .is_some_and(|double_spend| double_spend.send_sequence < known.send_sequence)
        });
        conflicting_spenders
    }

    /// Returns the unconfirmed spenders of a transaction's wallet outputs. An output can have
    /// several.
    fn children(&self, known: &WalletTx) -> Vec<Txid> {
        let outputs = known.credits.iter().map(|credit| known.outpoint(credit));
        self.conflicting_spenders(&outputs.collect::<Vec<_>>())
    }

    /// Returns the lowest block that conflicts with `tx` or one of its ancestors. A reorg
    /// disconnects that block last.
    fn conflicting_block(&self, tx: &Transaction) -> Option<(BlockHash, u32)> {
        let spent = tx.inputs.iter().map(|input| input.previous_output);
        let blocks = spent.filter_map(|point| match self.status(&point.txid)? {
            TxStatus::Conflicted { with } => with,
            TxStatus::Block { .. } => self.status(self.confirmed.spender(&point)?)?.block(),
            TxStatus::Mempool | TxStatus::Sent | TxStatus::Abandoned => None,
        });
        blocks.min_by_key(|(_, height)| *height)
    }

    /// Returns the confirmed, mempool and outgoing transactions that spend a wallet output.
    pub fn spenders(&self, point: &OutPoint) -> impl Iterator<Item = &Txid> {
        let confirmed = self.confirmed.spender(point);
        confirmed.into_iter().chain(self.reserved.of(point))
    }

    /// Returns the mempool and outgoing transactions that spend any of `points`.
    fn conflicting_spenders(&self, points: &[OutPoint]) -> Vec<Txid> {
        let spenders = points.iter().flat_map(|point| self.reserved.of(point));
        spenders.copied().collect()
    }

    /// Marks a double-spent outgoing transaction and its descendants as conflicted. A transaction
    /// that the wallet did not send is removed instead, and its descendants are left unchanged,
    /// because a rescan would not know about it.
    fn conflict(&mut self, txid: &Txid, block: Option<(BlockHash, u32)>) {
        let mut stack = vec![*txid];
        let mut done = HashSet::new();
        while let Some(txid) = stack.pop() {
            let Some(known) = self.unconfirmed.get(&txid).cloned() else {
                continue;
            };
            if !done.insert(txid) {
                continue;
            }
            if known.is_abandoned {
                // Treat it as if it had never been rebroadcast: its descendants are unaffected.
                self.set_status(txid, TxStatus::Abandoned);
            } else if known.is_own {
                stack.extend(self.children(&known));
                self.set_status(txid, TxStatus::Conflicted { with: block });
            } else {
                self.remove_unconfirmed(&txid);
            }
        }
    }
}
