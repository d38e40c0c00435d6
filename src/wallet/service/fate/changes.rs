//! Finds the payments whose state may differ from the one at a client's cursor.
//!
//! A *cursor* is a token that records what a client has been told. It comes with each list of
//! changes, and the client passes it to its next request. The *history* is the append-only file
//! with a record of each wallet transaction.
//!
//! Nothing is stored for this. The chain shows which payments have been confirmed since a cursor,
//! and a [`ChangeLog`] in memory shows which of the others have changed.

use std::borrow::Cow;

use hashlink::LinkedHashMap;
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

/// A reorg in a [`ChangeLog`].
#[derive(Debug)]
struct Fork {
    /// The number of the change.
    change: u64,
    /// The height of the last block that both branches share.
    height: u32,
}

/// The changes of one transaction store that its chain does not show, numbered in order.
#[derive(Debug)]
pub struct ChangeLog {
    /// The log's random ID, and the number of its latest change.
    position: LogPosition,
    /// The unconfirmed payments, by the number of their latest change.
    unconfirmed: LinkedHashMap<Txid, u64>,
    /// The reorgs, oldest first. A later one replaces those at or above its height, so the heights
    /// ascend.
    forks: Vec<Fork>,
    /// The part of the history that is known to be on disk.
    history: Option<HistoryEnd>,
}

impl ChangeLog {
    pub(super) fn new() -> Self {
        // The ID only has to differ from those of earlier logs, so the time is a sufficient
        // fallback.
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

    /// Records that the state of an unconfirmed payment has changed.
    pub(super) fn record(&mut self, txid: Txid) {
        self.position.change += 1;
        self.unconfirmed.insert(txid, self.position.change);
    }

    /// Removes a payment that has confirmed. From then on, the chain shows its changes.
    pub(super) fn forget(&mut self, confirmed: &Txid) {
        self.unconfirmed.remove(confirmed);
    }

    /// Records a reorg whose last common block is at `height`.
    pub(super) fn record_fork(&mut self, height: u32) {
        self.position.change += 1;
        self.forks.truncate(self.forks.partition_point(|fork| fork.height < height));
        self.forks.push(Fork { change: self.position.change, height });
    }

    /// Returns the payments that have changed, and the next cursor. A new block changes a confirmed
    /// payment until it has `confirmations`.
    ///
    /// A payment that has failed comes before the one that takes its place, and a parent before its
    /// child.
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

        let last_change = cursor.and_then(|cursor| self.last_change_of(cursor));
        let (pending, mut payments): (Vec<_>, Vec<_>) = self
            .unconfirmed_since(store, last_change)
            .partition(|tx| tx.status == TxStatus::Mempool);

        // The confirmed payments are listed from the start if the cursor does not cover them all.
        let mut first_height = 0;
        if let Some(cursor) = cursor
            && cursor.confirmations >= confirmations
            && !has_used_import(context, open, cursor)?
        {
            (first_height, next.block) = self.resume(context, store, cursor, confirmations);
            if last_change.is_none() {
                payments.extend(found_below(open, cursor, first_height)?);
            }
        }
        next.next_height = add_confirmed_page(store, first_height, &mut payments);
        payments.extend(pending);
        Ok((payments, next))
    }

    /// Returns the unconfirmed payments that have changed after `last_change`, in the order of
    /// their changes. Without `last_change`, returns all.
    fn unconfirmed_since<'a>(
        &self,
        store: &'a TxStore,
        last_change: Option<u64>,
    ) -> impl Iterator<Item = Cow<'a, WalletTx>> {
        let newest_first: Vec<_> = self
            .unconfirmed
            .iter()
            .rev()
            .take_while(|(_, change)| last_change.is_none_or(|last| **change > last))
            .filter_map(|(txid, _)| store.transaction(txid))
            .collect();
        newest_first.into_iter().rev()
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
        let fork = self.fork_height(context, cursor).min(store.tip_height());
        // The client may have seen blocks above its cursor's, which a reorg has removed since.
        let latest_reorg = self.forks.last().map(|fork| fork.change);
        let has_reorg = fork != cursor.height() || latest_reorg > self.last_change_of(cursor);
        let is_same_chain = cursor.block == tip && !has_reorg;
        let depth = if is_same_chain { 1 } else { confirmations };
        // At the fork, the block at height `h` had `fork - h + 1` confirmations. This is the lowest
        // block that had fewer than `depth`.
        let lowest_changed = fork.saturating_add(2).saturating_sub(depth);
        match cursor.next_height {
            Some(height) if height <= lowest_changed => (height, tip),
            // The client is partway through the pages, and new blocks have changed the earlier
            // ones. Finish the pages first, and keep the cursor's old tip so that the next list has
            // those changes. A list that went back after each block might never end.
            Some(height) if !has_reorg && store.payments_since(height).next().is_some() => {
                (height, cursor.block)
            }
            Some(_) | None => (lowest_changed, tip),
        }
    }

    /// Returns the number of the last change that a cursor includes, if the cursor is from this
    /// log.
    fn last_change_of(&self, cursor: &Cursor) -> Option<u64> {
        (cursor.position.log == self.position.log).then_some(cursor.position.change)
    }

    /// Returns the height up to which the chain has not changed since a cursor. A reorg counts even
    /// if it was undone, because the client may have acted on it, and then failed to save its next
    /// cursor.
    fn fork_height(&self, context: &WalletContext, cursor: &Cursor) -> u32 {
        let common_height =
            last_active(context.reader(), cursor.block).map_or(0, |(_, height)| height);
        let deepest_reorg = match self.last_change_of(cursor) {
            Some(last_change) => {
                let first_unseen = self.forks.partition_point(|fork| fork.change <= last_change);
                self.forks.get(first_unseen).map_or(common_height, |fork| fork.height)
            }
            // The reorgs before this log are unknown.
            None => cursor.height().saturating_sub(SETTLED_DEPTH),
        };
        common_height.min(deepest_reorg)
    }

    /// Fsyncs the history if it has grown, so that the wallet forgets no payment that a client
    /// knows.
    fn synced_history(&mut self, open: &OpenWallet<'_>) -> Result<HistoryEnd, Error> {
        let file = open.wallet.history_file();
        if let Some(end) = self.history
            && end.length == file.size()
        {
            return Ok(end);
        }
        let end = history_end(open, file.sync()?)?;
        self.history = Some(end);
        Ok(end)
    }
}

/// Adds one page of the payments that are confirmed from `first_height` on. A page ends with a
/// whole block. Returns the height at which the next page begins, if there is one.
fn add_confirmed_page(
    store: &TxStore,
    first_height: u32,
    payments: &mut Vec<Cow<'_, WalletTx>>,
) -> Option<u32> {
    let mut previous_height = None;
    for (count, tx) in store.payments_since(first_height).enumerate() {
        let height = tx.status.block().map(|(_, height)| height);
        if count >= page_size() && height != previous_height {
            return height;
        }
        previous_height = height;
        payments.push(Cow::Owned(tx));
    }
    None
}

fn history_end(open: &OpenWallet<'_>, length: u64) -> Result<HistoryEnd, Error> {
    let mark = open.wallet.history_file().mark(length)?;
    // All networks share a wallet's history, so the digest includes the chain ID.
    let hash = sha256(&[&mark.digest[..], open.chain.as_bytes()].concat());
    let digest = u64::from_be_bytes(std::array::from_fn(|index| hash[index]));
    Ok(HistoryEnd { length, digest })
}

/// Whether an address that was imported since a cursor can add to the payments that the cursor
/// includes.
fn has_used_import(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    cursor: &Cursor,
) -> Result<bool, Error> {
    for hash in open.wallet.imported_after(cursor.imports) {
        if is_used_up_to(context.reader(), &hash, cursor.height())? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the payments below `height` that a rescan has found since a cursor.
fn found_below<'a>(
    open: &'a OpenWallet<'_>,
    cursor: &Cursor,
    height: u32,
) -> Result<Vec<Cow<'a, WalletTx>>, Error> {
    let mut payments = Vec::new();
    for line in open.wallet.history(open.chain, cursor.history.length)? {
        let (_, record) = line?;
        if !record.tx.is_coinbase()
            && let Some(tx) = open.tx_store.transaction(&record.tx.txid())
            && tx.status.block().is_some_and(|(_, block_height)| block_height < height)
        {
            payments.push(tx);
        }
    }
    Ok(payments)
}
