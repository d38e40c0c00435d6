//! Finds the payments whose state may differ from the one at a client's cursor.
//!
//! Nothing is stored for this. The chain shows which payments have been confirmed since a cursor, and
//! a [`ChangeLog`] in memory shows which of the others have changed.

use std::borrow::Cow;

use hashlink::LinkedHashMap;
use itertools::Itertools;
use quarry_core::primitives::{BlockHash, Txid, sha256, unix_now};
use quarry_core::util::limits::small_in_tests;

use super::cursor::{Cursor, HistoryEnd, LogPosition, Since};
use crate::service::active_chain::{SETTLED_DEPTH, is_used_up_to, last_active};
use crate::service::{Error, OpenWallet, WalletContext};
use crate::{TxStatus, TxStore, WalletTx};

/// The number of confirmed payments after which a list ends with its block. With more, a new client
/// would keep the wallet locked for longer.
fn page_size() -> usize {
    small_in_tests(10_000, 8)
}

/// The changes of one transaction store that its chain does not show, numbered in order.
#[derive(Debug)]
pub struct ChangeLog {
    position: LogPosition,
    /// The unconfirmed payments, by the number of their latest change.
    unconfirmed: LinkedHashMap<Txid, u64>,
    /// The number of each reorg that no later one has exceeded, and the height of its fork.
    forks: Vec<(u64, u32)>,
    /// The part of the history that is known to be on disk.
    history: Option<HistoryEnd>,
}

impl ChangeLog {
    pub(super) fn new() -> Self {
        let log = getrandom::u64().unwrap_or_else(|_| unix_now());
        Self {
            position: LogPosition { log, change: 0 },
            unconfirmed: LinkedHashMap::new(),
            forks: Vec::new(),
            history: None,
        }
    }

    pub(crate) const fn position(&self) -> LogPosition {
        self.position
    }

    pub(super) fn record(&mut self, txid: Txid) {
        self.position.change += 1;
        self.unconfirmed.insert(txid, self.position.change);
    }

    pub(super) fn forget(&mut self, confirmed: &Txid) {
        self.unconfirmed.remove(confirmed);
    }

    pub(super) fn record_fork(&mut self, height: u32) {
        self.position.change += 1;
        self.forks.truncate(self.forks.partition_point(|it| it.1 < height));
        self.forks.push((self.position.change, height));
    }

    /// Returns the payments that have changed, and the next cursor. A new block changes a confirmed
    /// payment until it has `confirmations`.
    ///
    /// A payment that has failed comes before the one that takes its place, and a parent before its child.
    ///
    /// # Errors
    /// The wallet's history does not continue the cursor's, or cannot be read.
    pub fn since<'a>(
        &mut self,
        context: &WalletContext,
        open: &'a OpenWallet<'_>,
        since: &Since,
        confirmations: u32,
    ) -> Result<(Vec<Cow<'a, WalletTx>>, Cursor), Error> {
        let store = &*open.tx_store;
        let mut next = Cursor {
            block: store.tip(),
            confirmations,
            imports: open.wallet.import_count(),
            history: self.synced_history(open)?,
            position: self.position,
            next_height: None,
        };
        let cursor = match since {
            Since::Start => None,
            Since::Now => return Ok((Vec::new(), next)),
            Since::Cursor(cursor) if *cursor == next => return Ok((Vec::new(), next)),
            Since::Cursor(cursor) => Some(cursor),
        };
        if let Some(Cursor { history, .. }) = cursor
            && *history != next.history
            && *history != history_end(open, history.length)?
        {
            return Err(Error::ForeignCursor);
        }

        let seen = cursor.and_then(|it| self.number_of(it));
        let changed = self.unconfirmed.iter().rev();
        let changed = changed.take_while(|(_, number)| Some(**number) > seen);
        let changed = changed.filter_map(|(txid, _)| store.transaction(txid)).collect_vec();
        let (pending, mut payments): (Vec<_>, Vec<_>) =
            changed.into_iter().rev().partition(|tx| tx.place == TxStatus::Mempool);

        let cursor = match cursor {
            Some(it) if it.confirmations < confirmations || has_used_import(context, open, it)? => {
                None
            }
            cursor => cursor,
        };
        let mut lowest = 0;
        if let Some(cursor) = cursor {
            (lowest, next.block) = self.resume(context, store, cursor, confirmations);
        }
        if let Some(cursor) = cursor.filter(|_| seen.is_none()) {
            payments.extend(found_below(open, cursor, lowest)?);
        }
        let mut previous = None;
        for (count, tx) in store.payments_since(lowest).enumerate() {
            let height = tx.place.block().map(|(_, height)| height);
            if count >= page_size() && height != previous {
                next.next_height = height;
                break;
            }
            previous = height;
            payments.push(Cow::Owned(tx));
        }
        payments.extend(pending);
        Ok((payments, next))
    }

    /// Returns the height from which confirmed payments are listed for a cursor, and the tip as of
    /// which the client then knows them.
    fn resume(
        &self,
        context: &WalletContext,
        store: &TxStore,
        cursor: &Cursor,
        confirmations: u32,
    ) -> (u32, (BlockHash, u32)) {
        let tip = store.tip();
        let fork = self.fork(context, cursor).min(tip.1);
        // The client may have seen blocks above its cursor's, which a reorg has removed since.
        let latest_reorg = self.forks.last().map(|(number, _)| *number);
        let has_reorg = fork != cursor.block.1 || latest_reorg > self.number_of(cursor);
        let is_same_chain = cursor.block == tip && !has_reorg;
        let depth = if is_same_chain { 1 } else { confirmations };
        let lowest_changed = fork.saturating_add(2).saturating_sub(depth);
        match cursor.next_height {
            Some(height) if height <= lowest_changed => (height, tip),
            // New blocks have changed the earlier pages. The next list has those changes, because a
            // list that went back after each block might never end.
            Some(height) if !has_reorg && store.payments_since(height).next().is_some() => {
                (height, cursor.block)
            }
            Some(_) | None => (lowest_changed, tip),
        }
    }

    /// Returns the number of the last change that a cursor includes, if the cursor is from this log.
    fn number_of(&self, cursor: &Cursor) -> Option<u64> {
        (cursor.position.log == self.position.log).then_some(cursor.position.change)
    }

    /// Returns the height up to which the chain has not changed since a cursor. A reorg counts even if
    /// it was undone, because the client may have acted on it, and then failed to save its next cursor.
    fn fork(&self, context: &WalletContext, cursor: &Cursor) -> u32 {
        let common = last_active(context.reader(), cursor.block).map_or(0, |it| it.1);
        let undone = match self.number_of(cursor) {
            Some(seen) => {
                let first = self.forks.partition_point(|it| it.0 <= seen);
                self.forks.get(first).map_or(common, |it| it.1)
            }
            // The reorgs before this log are unknown.
            None => cursor.block.1.saturating_sub(SETTLED_DEPTH),
        };
        common.min(undone)
    }

    /// Fsyncs the history if it has grown, so that the wallet forgets no payment that a client knows.
    fn synced_history(&mut self, open: &OpenWallet<'_>) -> Result<HistoryEnd, Error> {
        let file = open.wallet.history_file();
        match self.history.filter(|it| it.length == file.size()) {
            Some(end) => Ok(end),
            None => Ok(*self.history.insert(history_end(open, file.sync()?)?)),
        }
    }
}

fn history_end(open: &OpenWallet<'_>, length: u64) -> Result<HistoryEnd, Error> {
    // All networks share a wallet's history.
    let mark = open.wallet.history_file().mark(length)?;
    let hash = sha256(&[&mark.digest[..], open.chain.as_bytes()].concat());
    let digest = u64::from_be_bytes(std::array::from_fn(|at| hash[at]));
    Ok(HistoryEnd { length, digest })
}

/// Whether an address that was imported since a cursor can add to the payments that the cursor includes.
fn has_used_import(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    cursor: &Cursor,
) -> Result<bool, Error> {
    let imported = open.wallet.imported_after(cursor.imports);
    let are_used = imported.map(|hash| is_used_up_to(context.reader(), &hash, cursor.block.1));
    are_used.process_results(|mut each| each.contains(&true))
}

/// Returns the payments below `height` that a rescan has found since a cursor.
fn found_below<'a>(
    open: &'a OpenWallet<'_>,
    cursor: &Cursor,
    height: u32,
) -> Result<Vec<Cow<'a, WalletTx>>, Error> {
    let records = open.wallet.history(open.chain, cursor.history.length)?;
    let payments = records.filter_ok(|(_, record)| !record.tx.is_coinbase());
    let payments =
        payments.filter_map_ok(|(_, record)| open.tx_store.transaction(&record.tx.txid()));
    let old = payments.filter_ok(|tx| tx.place.block().is_some_and(|it| it.1 < height));
    Ok(old.try_collect()?)
}
