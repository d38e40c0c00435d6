//! Wallet sync: builds a wallet's transaction store from its index, a rescan and the saved
//! history, then keeps it current from chain and mempool events.
//!
//! A wallet syncs whenever it is used. A background task also syncs idle wallets; otherwise they
//! would miss events and rescan while a caller waits, and a transaction evicted from the mempool
//! would not be rebroadcast until the next use.
//!
//! Addresses are discovered before the blocks that pay them are connected. A store that has passed
//! over a payment must be built again.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashSet};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quarry_core::primitives::{PubkeyHash, Transaction, Txid};
use quarry_core::util::log;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::conflicts::find_conflicts;
use super::context::WalletContext;
use super::error::Error;
use super::fate::SETTLED_DEPTH;
use super::index::Index;
use super::rebroadcast::{Rebroadcaster, is_settled};
use super::{WalletService, history, rescan};
use crate::events::{ChainEvent, Event, EventReader, MempoolEvent, RemovalReason};
use crate::wallet::{AddressRanges, LOOKAHEAD, TxStore, Wallet, coinbase_confirmations};

/// Maximum sync attempts. An attempt is repeated if events were missed or more wallet addresses
/// were discovered, and each one leaves less to scan.
const MAX_SYNC_ATTEMPTS: u32 = 100;
/// Delay before saving or syncing is tried again after a failure, such as a full disk.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// A wallet's transaction store and the state needed to keep it in sync.
pub(crate) struct SyncState {
    pub(crate) tx_store: TxStore,
    pub(super) index: Index,
    events: EventReader,
    /// Events buffered until the next `TipChanged`, so that each tip change is applied atomically.
    buffered_events: Vec<Arc<Event>>,
    /// Whether a rescan ran since events were last processed. If so, the store's tip may be below
    /// the blocks that created the inputs of its mempool transactions.
    was_rescanned: bool,
    /// The wallet's revealed address counts when `lookahead` was computed.
    extent: AddressRanges,
    /// Addresses that are watched but not yet revealed.
    lookahead: HashSet<PubkeyHash>,
    /// Transactions that may conflict with a block that the store skipped, or that it connected
    /// before it knew them.
    unchecked: Vec<Txid>,
    pub(super) rebroadcaster: Rebroadcaster,
    /// When saving last failed.
    save_failed: Option<Instant>,
    /// The height at which the journal was last searched for settled transactions.
    pruned_at: Option<u32>,
}

impl fmt::Debug for SyncState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SyncState")
            .field("tip", &self.tx_store.tip())
            .field("transactions", &self.tx_store.transaction_count())
            .finish_non_exhaustive()
    }
}

/// Outcome of processing the pending events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    UpToDate,
    /// Events were missed, so blocks must be rescanned.
    MissedEvents,
    /// The store may lack transactions of a new address, so it must be loaded again.
    Incomplete,
}

impl SyncState {
    /// Brings the sync state up to date, loading it if it is `None`.
    ///
    /// # Errors
    /// Disk I/O fails, or the chain changes faster than the wallet can rescan.
    pub(crate) fn sync_to_tip<'a>(
        sync_state: &'a mut Option<Self>,
        context: &WalletContext,
        wallet: &mut Wallet,
    ) -> Result<&'a mut Self, Error> {
        let coin_type = context.spec().coin_type;
        let (rollbacks, mut catch_ups) = (context.reader().rollback_count(), 0);
        for _ in 0..MAX_SYNC_ATTEMPTS {
            let paid = RefCell::new(BTreeSet::new());
            let mut current = match sync_state.take() {
                Some(current) => current,
                None => match Self::load(context, wallet, &paid)? {
                    Some(made) => made,
                    None => continue,
                },
            };
            if !current.extend_lookahead(context, wallet)? {
                continue;
            }
            let progress = current.process_events(context, wallet, &paid)?;
            let missed_events = progress == Progress::MissedEvents;
            if progress == Progress::Incomplete
                || (missed_events && !current.catch_up(context, wallet, &paid)?)
            {
                current.save(context, wallet);
                continue;
            }
            // A download can overflow the event log during every rescan. The store has all blocks
            // from before this call by now.
            catch_ups += u32::from(missed_events);
            let is_outrun = catch_ups > 1 && context.reader().rollback_count() == rollbacks;
            let unchecked = std::mem::take(&mut current.unchecked);
            find_conflicts(context, &mut current.tx_store, &unchecked)?;
            current.save(context, wallet);
            current.index.check()?;
            let paid: Vec<PubkeyHash> = paid.into_inner().into_iter().collect();
            let has_more = !paid.is_empty() && wallet.mark_used(coin_type, &paid)?;
            if has_more || (missed_events && !is_outrun) {
                // The new lookahead addresses may already have a history.
                let is_complete = current.extend_lookahead(context, wallet)?;
                *sync_state = is_complete.then_some(current);
                continue;
            }
            if current
                .rebroadcaster
                .run(context, wallet, &current.tx_store)
            {
                // Process the mempool's events, so that the caller sees the new statuses.
                *sync_state = Some(current);
                continue;
            }
            return Ok(sync_state.insert(current));
        }
        Err(Error::Rescanning)
    }

    /// Whether a new mempool transaction would certainly leave the store unchanged. It does not
    /// read the index.
    pub(super) fn ignores(&self, wallet: &Wallet, coin_type: u32, tx: &Transaction) -> bool {
        let owns = |hash: &_| wallet.watches(coin_type, hash) || self.lookahead.contains(hash);
        !self.index.is_open() && self.tx_store.ignores(tx, &owns)
    }

    /// Rescans from the index's checkpoint, or else from the genesis block. Returns `None` if it
    /// must be retried because of a reorg.
    fn load(
        context: &WalletContext,
        wallet: &mut Wallet,
        paid: &RefCell<BTreeSet<PubkeyHash>>,
    ) -> Result<Option<Self>, Error> {
        let spec = context.spec();
        let coin_type = spec.coin_type;
        discover(context, wallet, |hash| context.is_used(hash))?;
        let lookahead = wallet.unrevealed(coin_type, LOOKAHEAD, None);
        let lookahead: HashSet<PubkeyHash> = lookahead.into_iter().collect();
        let mut index = Index::new(context, wallet);
        let watched = wallet.watched(coin_type).chain(lookahead.iter().copied());
        let resumed = index.resume(context, wallet, watched)?;
        let first = resumed.as_ref().map_or(0, |store| store.tip().1 + 1);
        let empty = || TxStore::new(spec.genesis_block().hash(), 0, coinbase_confirmations(spec));
        let mut made = Self {
            tx_store: resumed.unwrap_or_else(empty),
            index,
            events: context.chain.subscribe(),
            buffered_events: Vec::new(),
            was_rescanned: false,
            extent: wallet.address_ranges(coin_type),
            lookahead,
            unchecked: Vec::new(),
            rebroadcaster: Rebroadcaster::default(),
            save_failed: None,
            pruned_at: None,
        };
        if !made.rescan_from(first, context, wallet, paid)? {
            return Ok(None);
        }
        let owns = |hash: &PubkeyHash| owns(wallet, coin_type, &made.lookahead, paid, hash);
        history::restore(
            context,
            wallet,
            (&mut made.tx_store, &mut made.index),
            &owns,
        )?;
        made.finish_rescan(context, wallet, paid);
        Ok(Some(made))
    }

    /// Rewinds the store to the active chain and rescans from there. Returns `false` if a full
    /// rescan is needed.
    fn catch_up(
        &mut self,
        context: &WalletContext,
        wallet: &mut Wallet,
        paid: &RefCell<BTreeSet<PubkeyHash>>,
    ) -> Result<bool, Error> {
        let is_complete = self.index.rewind(context, wallet, &mut self.tx_store)?
            && self.rescan_from(self.tx_store.tip().1 + 1, context, wallet, paid)?;
        if is_complete {
            self.finish_rescan(context, wallet, paid);
        }
        Ok(is_complete)
    }

    /// Rescans from `height` and resubscribes to events. Returns `false` if a reorg went below the
    /// starting block, or a new address has older transactions.
    fn rescan_from(
        &mut self,
        height: u32,
        context: &WalletContext,
        wallet: &mut Wallet,
        paid: &RefCell<BTreeSet<PubkeyHash>>,
    ) -> Result<bool, Error> {
        // Subscribe before scanning, so that concurrent changes are seen twice rather than missed.
        self.events = context.chain.subscribe();
        self.buffered_events.clear();
        let coin_type = context.spec().coin_type;
        let find = |state: &Self, wallet: &Wallet, end| {
            let lookahead = state.lookahead.iter().copied();
            let watched = wallet.watched(coin_type).chain(lookahead);
            rescan::find_relevant(context, watched, height, state.tx_store.tip(), end)
        };
        let mut relevant = find(self, wallet, None)?;
        let is_new = |hash: &PubkeyHash| is_unrevealed(wallet, coin_type, &self.lookahead, hash);
        if let Some(found) = relevant.take_if(|found| found.used.iter().any(is_new))
            && self.discover_ahead(context, wallet)?
        {
            // Later blocks may have arrived after the discovery.
            relevant = find(self, wallet, Some(found.end))?;
        }
        let Some(relevant) = relevant else {
            return Ok(false);
        };
        let lookahead = &self.lookahead;
        let owns = |hash: &PubkeyHash| owns(wallet, coin_type, lookahead, paid, hash);
        let mut checkpoint = |store: &mut TxStore| self.index.checkpoint_if_due(wallet, store);
        rescan::connect_relevant(
            context,
            relevant,
            &mut self.tx_store,
            &owns,
            &mut checkpoint,
        )
    }

    /// Loads the mempool, and schedules the search for conflicts and a rebroadcast.
    fn finish_rescan(
        &mut self,
        context: &WalletContext,
        wallet: &Wallet,
        paid: &RefCell<BTreeSet<PubkeyHash>>,
    ) {
        self.load_mempool(context, wallet, paid);
        self.unchecked = self.tx_store.unconfirmed_txids();
        self.was_rescanned = true;
        self.rebroadcaster.retry_all();
    }

    /// Saves the store's changes. A failure must not block the wallet, so it is only logged.
    fn save(&mut self, context: &WalletContext, wallet: &mut Wallet) {
        if self
            .save_failed
            .is_some_and(|at| at.elapsed() < RETRY_DELAY)
        {
            return;
        }
        let saved = history::save(context, wallet, (&mut self.tx_store, &mut self.index));
        if let Err(error) = saved.and_then(|()| self.prune_journal(context, wallet))
            && !matches!(error, Error::ShuttingDown)
        {
            log::warn!(%error, "cannot save the wallet's transaction history; will retry");
            self.save_failed = Some(Instant::now());
        }
    }

    /// Drops settled transactions from the journal. The search reads all of them, so it runs only
    /// once in the time that a transaction takes to settle.
    fn prune_journal(&mut self, context: &WalletContext, wallet: &mut Wallet) -> Result<(), Error> {
        let (_, height) = self.tx_store.tip();
        if self
            .pruned_at
            .is_none_or(|at| at.abs_diff(height) >= SETTLED_DEPTH)
        {
            self.pruned_at = Some(height);
            let chain = context.spec().chain_id();
            wallet.prune_outgoing(chain, |sent| is_settled(&self.tx_store, sent))?;
        }
        Ok(())
    }

    /// Replaces the store's mempool state with the wallet's transactions now in the mempool.
    fn load_mempool(
        &mut self,
        context: &WalletContext,
        wallet: &Wallet,
        paid: &RefCell<BTreeSet<PubkeyHash>>,
    ) {
        let coin_type = context.spec().coin_type;
        self.tx_store.clear_mempool();
        for (txid, tx, time) in context.mempool.transactions_blocking() {
            let owns = |hash: &PubkeyHash| owns(wallet, coin_type, &self.lookahead, paid, hash);
            self.tx_store.add_mempool_tx(&tx, txid, time, &owns);
        }
    }

    /// Reveals the addresses that the chain pays, and [extends the lookahead](Self::extend_lookahead).
    fn discover_ahead(
        &mut self,
        context: &WalletContext,
        wallet: &mut Wallet,
    ) -> Result<bool, Error> {
        discover(context, wallet, |hash| context.is_in_chain(hash))?;
        self.extend_lookahead(context, wallet)
    }

    /// Extends the lookahead after addresses were revealed or imported. Returns `false` if a new
    /// address may have history that the store lacks, which requires a full rescan.
    fn extend_lookahead(
        &mut self,
        context: &WalletContext,
        wallet: &Wallet,
    ) -> Result<bool, Error> {
        let coin_type = context.spec().coin_type;
        let extent = wallet.address_ranges(coin_type);
        if extent == self.extent {
            return Ok(true);
        }
        let Some(mut added) = wallet.imported_since(coin_type, &self.extent) else {
            return Ok(false);
        };
        let external = extent.external.checked_sub(self.extent.external);
        let change = extent.change.checked_sub(self.extent.change);
        let before = (!self.lookahead.is_empty()).then_some(&self.extent);
        match (external.zip(change), before) {
            (Some((0, 0)), None) | (Some((..=LOOKAHEAD, ..=LOOKAHEAD)), Some(_)) => {}
            (Some(_), Some(before)) => {
                let skipped = wallet.addresses(coin_type).into_iter().filter(|it| {
                    let next = if it.is_change() {
                        before.change
                    } else {
                        before.external
                    };
                    !it.is_imported && it.index >= next.saturating_add(LOOKAHEAD)
                });
                added.extend(skipped.map(|it| it.hash));
            }
            // The wallet has lost addresses, or had no account for this network. A restored phrase
            // may have old history there.
            (None, _) | (Some(_), None) => return Ok(false),
        }
        let lookahead = wallet.unrevealed(coin_type, LOOKAHEAD, before);
        for hash in lookahead.iter().chain(&added) {
            if context.is_in_mempool(hash) || context.is_used_up_to(hash, self.tx_store.tip().1)? {
                return Ok(false);
            }
        }
        self.lookahead
            .retain(|hash| !wallet.watches(coin_type, hash));
        self.lookahead.extend(lookahead);
        self.extent = extent;
        Ok(true)
    }

    /// Applies all pending chain and mempool events.
    fn process_events(
        &mut self,
        context: &WalletContext,
        wallet: &mut Wallet,
        paid: &RefCell<BTreeSet<PubkeyHash>>,
    ) -> Result<Progress, Error> {
        let (mut reorganised, mut in_sync) = (false, true);
        let before = self.tx_store.tip();
        while let Some(event) = self.events.try_next() {
            let Ok((_, event)) = event else {
                return Ok(Progress::MissedEvents);
            };
            let new_tip = match &*event {
                Event::Chain(ChainEvent::TipChanged { hash, height }) => Some((*hash, *height)),
                Event::Chain(_) | Event::Mempool(_) | Event::Peer(_) => None,
            };
            let begins_change = matches!(
                &*event,
                Event::Chain(ChainEvent::Connected { .. } | ChainEvent::Disconnected { .. })
            );
            if !begins_change && self.buffered_events.is_empty() {
                self.apply(context, wallet, &event, paid);
                continue;
            }
            self.buffered_events.push(event);
            if let Some(new_tip) = new_tip {
                if self.is_unrevealed_paid(wallet, context.spec().coin_type)
                    && !self.discover_ahead(context, wallet)?
                {
                    return Ok(Progress::Incomplete);
                }
                for event in std::mem::take(&mut self.buffered_events) {
                    reorganised |= self.apply(context, wallet, &event, paid);
                }
                // A rescan that ran before these events were published leaves the store ahead of
                // them.
                let tip = self.tx_store.tip();
                let is_ahead = tip.1 >= new_tip.1 && context.reader().hash_at(tip.1) == Some(tip.0);
                // After a rescan during a reorg, the store may only match a later tip change.
                in_sync = tip == new_tip || is_ahead;
                reorganised |= !in_sync;
                // During a download, the events may not end for a long time.
                if self.index.is_checkpoint_due(&mut self.tx_store) {
                    self.save(context, wallet);
                }
            }
        }
        if !in_sync {
            return Ok(Progress::MissedEvents);
        }
        let was_behind = std::mem::take(&mut self.was_rescanned) && self.tx_store.tip() != before;
        if reorganised || was_behind {
            // The mempool processes the tip change before it responds to this query.
            self.load_mempool(context, wallet, paid);
        }
        Ok(Progress::UpToDate)
    }

    /// Whether a buffered block pays an address that is watched but not yet revealed.
    fn is_unrevealed_paid(&self, wallet: &Wallet, coin_type: u32) -> bool {
        let transactions = self
            .buffered_events
            .iter()
            .flat_map(|event| match &**event {
                Event::Chain(ChainEvent::Connected { block, .. }) => block.transactions.as_slice(),
                _ => &[],
            });
        let outputs = transactions.flat_map(|tx| &tx.outputs);
        let mut hashes = outputs.filter_map(|output| output.script_pubkey.as_p2pkh());
        hashes.any(|hash| is_unrevealed(wallet, coin_type, &self.lookahead, &hash))
    }

    /// Applies one event. Returns `true` if it disconnected a block.
    fn apply(
        &mut self,
        context: &WalletContext,
        wallet: &Wallet,
        event: &Event,
        paid: &RefCell<BTreeSet<PubkeyHash>>,
    ) -> bool {
        self.rebroadcaster.observe(event, &self.tx_store);
        let coin_type = context.spec().coin_type;
        let lookahead = &self.lookahead;
        let owns = |hash: &PubkeyHash| owns(wallet, coin_type, lookahead, paid, hash);
        match event {
            Event::Chain(ChainEvent::Connected {
                hash,
                height,
                block,
            }) => {
                // A block that does not extend the store's tip was already covered by the rescan.
                if block.header.prev_block == self.tx_store.tip().0 {
                    self.tx_store.connect(*hash, *height, block, &owns);
                }
                false
            }
            Event::Chain(ChainEvent::Disconnected {
                hash,
                height,
                block,
            }) => {
                let is_tip = *hash == self.tx_store.tip().0;
                if is_tip {
                    self.tx_store.disconnect(hash, *height, block);
                }
                is_tip
            }
            Event::Mempool(MempoolEvent::Added { tx, txid, .. }) => {
                self.tx_store
                    .add_mempool_tx(tx, *txid, context.now(), &owns);
                false
            }
            Event::Mempool(MempoolEvent::Removed { txid, reason }) => {
                self.tx_store.remove_mempool_tx(txid);
                if matches!(reason, RemovalReason::Conflict | RemovalReason::Reorg) {
                    self.unchecked.push(*txid);
                }
                false
            }
            Event::Chain(
                ChainEvent::Reorg { .. }
                | ChainEvent::TipChanged { .. }
                | ChainEvent::HeadersAdvanced { .. }
                | ChainEvent::Rejected { .. },
            )
            | Event::Peer(_) => false,
        }
    }
}

/// Whether `hash` is a wallet or lookahead address. Unrevealed addresses are added to `paid`.
fn owns(
    wallet: &Wallet,
    coin_type: u32,
    lookahead: &HashSet<PubkeyHash>,
    paid: &RefCell<BTreeSet<PubkeyHash>>,
    hash: &PubkeyHash,
) -> bool {
    let is_watched = wallet.watches(coin_type, hash) || lookahead.contains(hash);
    if is_watched && is_unrevealed(wallet, coin_type, lookahead, hash) {
        paid.borrow_mut().insert(*hash);
    }
    is_watched
}

fn is_unrevealed(
    wallet: &Wallet,
    coin_type: u32,
    lookahead: &HashSet<PubkeyHash>,
    hash: &PubkeyHash,
) -> bool {
    (lookahead.contains(hash) && !wallet.watches(coin_type, hash))
        || wallet.is_unrevealed(coin_type, hash)
}

/// Reveals the addresses of the phrase that the chain pays, and those of imported ranges that
/// `is_import_used` accepts. A rescan would find only one gap limit of them at a time.
fn discover(
    context: &WalletContext,
    wallet: &mut Wallet,
    is_import_used: impl Fn(&PubkeyHash) -> Result<bool, Error>,
) -> Result<(), Error> {
    let (coin_type, mut failure) = (context.spec().coin_type, None);
    let mut or_unused = |used: Result<bool, Error>| {
        used.unwrap_or_else(|error| {
            failure.get_or_insert(error);
            false
        })
    };
    // `load_mempool` finds the addresses that only the mempool pays.
    let mut may_be_used = context.reader().history_filter();
    let more = wallet.undiscovered(coin_type, |hash| {
        may_be_used(hash) && or_unused(context.is_in_chain(hash))
    })?;
    let more: BTreeSet<PubkeyHash> = more.into_iter().collect();
    if !more.is_empty() {
        wallet.discover(coin_type, |hash| more.contains(hash))?;
    }
    wallet.discover_imported(coin_type, |hash| or_unused(is_import_used(hash)))?;
    failure.map_or(Ok(()), Err)
}

/// Waits while the chain grows by [`FAST_DOWNLOAD_BLOCKS`]: since the height `before`, and then in
/// each `interval`. Wallets would miss events again and again, and each time look up thousands of
/// addresses. One lookup afterwards costs nothing for a block that does not concern them.
async fn wait_out_download(mut before: u32, interval: Duration, mut height: impl FnMut() -> u32) {
    loop {
        let now = height();
        if now.saturating_sub(before) < FAST_DOWNLOAD_BLOCKS {
            return;
        }
        before = now;
        sleep(interval).await;
    }
}

impl WalletService {
    /// Waits for an event that a wallet may need soon. The next pass applies the skipped ones too.
    async fn next_relevant(&self, context: &WalletContext, events: &mut EventReader) {
        for _ in 0..MAX_SKIPPED_EVENTS {
            let Ok((_, event)) = events.next().await else {
                return;
            };
            let can_wait = match &*event {
                Event::Mempool(MempoolEvent::Added { tx, .. }) => {
                    self.all_ignore(context.spec().coin_type, tx)
                }
                Event::Chain(ChainEvent::HeadersAdvanced { .. }) | Event::Peer(_) => true,
                Event::Mempool(MempoolEvent::Removed { reason, .. }) => {
                    *reason == RemovalReason::Confirmed
                }
                Event::Chain(_) => false,
            };
            if !can_wait {
                return;
            }
        }
    }

    /// Keeps every open wallet in sync and rebroadcasts periodically, until `cancel` fires.
    ///
    /// # Errors
    /// A sync pass panicked.
    pub(crate) async fn run_sync(
        &self,
        context: WalletContext,
        cancel: CancellationToken,
    ) -> Result<(), JoinError> {
        let mut last_rebroadcast = Instant::now();
        let height = || context.reader().tip().height;
        loop {
            let height_before = height();
            // Subscribe before syncing, so that an event during the pass triggers the next one.
            let mut events = context.chain.subscribe();
            let should_rebroadcast = last_rebroadcast.elapsed() >= REBROADCAST_INTERVAL;
            if should_rebroadcast {
                last_rebroadcast = Instant::now();
            }
            let (service, inner) = (self.clone(), context.clone());
            let is_synced = spawn_blocking(move || service.sync(&inner, should_rebroadcast));
            let delay = if is_synced.await? {
                REBROADCAST_INTERVAL.saturating_sub(last_rebroadcast.elapsed())
            } else {
                RETRY_DELAY
            };
            let next_trigger = async {
                let pause = sleep(MIN_SYNC_INTERVAL);
                tokio::select! {
                    () = self.next_relevant(&context, &mut events) => {}
                    () = sleep(delay) => {}
                }
                // Usually the pause is over by now, and has cost no wakeup of its own.
                if pause.deadline() > tokio::time::Instant::now() {
                    pause.await;
                }
                wait_out_download(height_before, FAST_DOWNLOAD_INTERVAL, height).await;
            };
            tokio::select! {
                () = cancel.cancelled() => return Ok(()),
                () = next_trigger => {}
            }
        }
    }
}

/// Number of events after which a sync pass runs in any case, well before the log drops them.
const MAX_SKIPPED_EVENTS: usize = 64;
/// Minimum interval between sync passes, so that events are processed in batches.
const MIN_SYNC_INTERVAL: Duration = Duration::from_millis(100);
/// Blocks per interval from which idle wallets wait for a download to end: a quarter of the event
/// log. With fewer, the log would retain large blocks for the waiting wallets.
const FAST_DOWNLOAD_BLOCKS: u32 = 2_000;
const FAST_DOWNLOAD_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between rebroadcasts of inactive outgoing transactions.
pub(super) const REBROADCAST_INTERVAL: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::rpc::tests::Node;

    /// Opens the node's wallet and runs a full rescan.
    fn freshly_rescanned(node: &Node) -> (Wallet, SyncState) {
        let mut wallet = Wallet::open(node.dir.path().join("wallet.json")).expect("file exists");
        let made = SyncState::load(
            &node.context.wallet_context(),
            &mut wallet,
            &RefCell::default(),
        );
        let made = made.expect("database read");
        (wallet, made.expect("no concurrent reorg"))
    }

    /// The chain can advance between the rescan and the mempool query. A coin confirmed in that
    /// window must still be seen as spent by its mempool transaction.
    ///
    /// Covers scenario W6.
    #[test]
    fn mempool_spend_of_a_coin_confirmed_during_rescan_is_detected() {
        let node = Node::new();
        let address = node.call("getnewaddress", json!([]));
        let (mut wallet, mut sync_state) = freshly_rescanned(&node);
        node.call("generatetoaddress", json!([101, address]));
        let txid = node.call("sendtoaddress", json!([address, 1]));
        let txid: Txid = txid.as_str().expect("string").parse().expect("txid");
        let paid = RefCell::default();
        sync_state.load_mempool(&node.context.wallet_context(), &wallet, &paid);
        let state = sync_state.process_events(&node.context.wallet_context(), &mut wallet, &paid);
        assert_eq!(state.expect("database read"), Progress::UpToDate);
        let known = sync_state
            .tx_store
            .transaction(&txid)
            .expect("transaction in the mempool");
        assert_eq!(known.debits.len(), 1);
    }

    /// Covers scenario W6.
    #[test]
    fn store_rescanned_to_a_fork_point_resumes_from_events() {
        let node = Node::new();
        let blocks = node.chain.extend(2);
        let (mut wallet, mut sync_state) = freshly_rescanned(&node);
        sync_state.tx_store.set_tip(blocks[0].hash(), 1);
        node.chain.extend(1);
        node.call("invalidateblock", json!([blocks[1].hash().to_string()]));
        let state = sync_state.process_events(
            &node.context.wallet_context(),
            &mut wallet,
            &RefCell::default(),
        );
        assert_eq!(state.expect("database read"), Progress::UpToDate);
        assert_eq!(sync_state.tx_store.tip(), (blocks[0].hash(), 1));
    }

    #[tokio::test]
    async fn idle_wallets_wait_only_for_a_fast_download() {
        let mut heights = [100, 3_000, 30_000, 31_000, 60_000].into_iter();
        for remaining in [4, 1] {
            wait_out_download(0, Duration::ZERO, || heights.next().unwrap()).await;
            assert_eq!(heights.len(), remaining);
        }
    }

    #[test]
    fn start_does_not_repeat_the_replay_of_earlier_starts() {
        let node = Node::new();
        let address = node.call("getnewaddress", json!([]));
        node.call("unloadwallet", json!([""]));
        let start = || {
            let (mut wallet, mut state) = freshly_rescanned(&node);
            let replayed = state.tx_store.rows_in_memory();
            state.save(&node.context.wallet_context(), &mut wallet);
            replayed
        };
        for blocks in [40, 3, 3] {
            node.call("generatetoaddress", json!([blocks, address]));
            // The first start writes history, which the second one may have to read.
            assert_eq!([start(), start(), start()][2], 0);
        }
    }

    #[test]
    fn deep_reorg_leaves_nothing_in_memory_or_for_the_next_start() {
        let node = Node::new();
        let address = node.call("getnewaddress", json!([]));
        node.call("unloadwallet", json!([""]));
        let blocks = node.call("generatetoaddress", json!([40, address]));
        let context = node.context.wallet_context();
        let start = || {
            let (mut wallet, mut state) = freshly_rescanned(&node);
            let rows = state.tx_store.rows_in_memory();
            state.save(&context, &mut wallet);
            assert_eq!(state.tx_store.history().count(), 40);
            assert!(state.tx_store.unconfirmed_txids().is_empty());
            rows
        };
        start();
        node.call("invalidateblock", json!([blocks[0]]));
        let rows = start();
        assert!(rows < 2 * 40, "{rows}");
        assert_eq!(start(), 0);
    }
}
