//! Wallet sync: builds a wallet's transaction store from its index, a rescan and the saved
//! history, then keeps it current from chain and mempool events.
//!
//! A wallet syncs whenever it is used, and the task in `background` syncs the idle ones.
//!
//! The store keeps only the transactions of addresses that are watched when it connects their
//! block. New addresses are therefore discovered first. If one turns out to have been paid in a
//! block that the store has already connected, the store is built again.
//!
//! The *index* is the database to which a large wallet moves its store. The *history* is the
//! append-only file with a record of each wallet transaction. The *journal* is the wallet's file of
//! outgoing transactions and idempotency keys.

#[cfg(test)]
mod reorg_tests;

use std::sync::Arc;
use std::time::{Duration, Instant};

use quarry_chain::ChainReader;
use quarry_chain::events::{
    ChainEvent, Event, EventReader, Lagged, MempoolEvent, Published, RemovalReason,
};
use quarry_core::primitives::{BlockHash, OutPoint, Transaction, Txid};
use quarry_core::util::limits::small_in_tests;
use quarry_core::util::log;
use quarry_mempool::MempoolTx;

use super::abandoned::adopt_abandoned;
use super::active_chain::{SETTLED_DEPTH, is_active};
use super::conflicts::{find_conflicts, trace_in_mempool, trace_in_side_blocks};
use super::context::WalletContext;
use super::discovery::Discovery;
use super::error::Error;
use super::index::Index;
use super::journal::is_settled;
use super::rebroadcast::Rebroadcaster;
use super::{history, rescan};
use crate::{TxStore, Wallet, coinbase_confirmations};

/// Maximum passes of one sync. Another one follows if the wallet has gained addresses, or has
/// submitted transactions to the mempool.
const MAX_PASSES: u32 = 100;
/// How long a sync waits for the events of a tip that it has seen. Without them it must rescan, and
/// load the whole mempool again.
const TIP_EVENT_TIMEOUT: Duration = Duration::from_millis(100);
const TIP_EVENT_POLL_INTERVAL: Duration = Duration::from_micros(200);

/// Delay before saving or syncing is tried again after a failure, such as a full disk.
pub(super) fn retry_delay() -> Duration {
    small_in_tests(Duration::from_secs(10), Duration::from_millis(200))
}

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
    /// The reorg that the store has applied, until the store has the mempool's part of it too.
    reorg: Option<Reorg>,
    discovery: Discovery,
    /// Transactions that may conflict with a block that the store skipped, or that it connected
    /// before it knew them.
    unchecked: Vec<Txid>,
    pub(super) rebroadcaster: Rebroadcaster,
    /// When saving last failed.
    save_failed: Option<Instant>,
    /// The height at which the journal was last searched for settled transactions.
    pruned_at: Option<u32>,
}

/// The blocks that a store has disconnected, as far as they concern the mempool.
struct Reorg {
    /// The height of the lowest block.
    first_height: u32,
    /// The outputs that [`TxStore::disconnect`] has returned.
    outpoints: Vec<OutPoint>,
}

/// Outcome of processing the pending events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EventOutcome {
    UpToDate,
    /// Events were missed, so blocks must be rescanned.
    MissedEvents,
    /// The store may lack transactions of a new address, so it must be loaded again.
    Incomplete,
}

impl SyncState {
    /// Brings the sync state up to date, loading it if it is `None`.
    ///
    /// Each pass applies the pending events, or rescans if some were missed, and then searches for
    /// conflicts and saves. Another pass follows if the store had to be discarded, or if the pass
    /// itself has left more to apply.
    ///
    /// # Errors
    /// Disk I/O fails, the node is shutting down, or the wallet keeps gaining addresses.
    pub(crate) fn sync_to_tip<'a>(
        sync_state: &'a mut Option<Self>,
        context: &WalletContext,
        wallet: &mut Wallet,
    ) -> Result<&'a mut Self, Error> {
        let mut has_retried_events = false;
        for _ in 0..MAX_PASSES {
            let mut current = match sync_state.take() {
                Some(current) => current,
                None => Self::load(context, wallet)?,
            };
            let outcome = current.process_events(context, wallet)?;
            let is_complete = match outcome {
                EventOutcome::UpToDate => true,
                EventOutcome::MissedEvents => current.catch_up(context, wallet)?,
                EventOutcome::Incomplete => false,
            };
            if !is_complete {
                // Drop this store. The next pass loads a new one.
                current.save(context, wallet);
                continue;
            }

            let unchecked = std::mem::take(&mut current.unchecked);
            find_conflicts(context, &mut current.tx_store, &unchecked)?;
            adopt_abandoned(context.spec().chain_id(), wallet, &mut current.tx_store);
            current.save(context, wallet);
            current.index.check()?;

            // A rescan ends at a tip that was current during this call, and one more pass applies
            // the events since then. There is only one such pass, because during a block download
            // each pass may miss events again.
            let should_retry_events = outcome == EventOutcome::MissedEvents && !has_retried_events;
            has_retried_events |= should_retry_events;
            let needs_pass = current.discovery.reveal_paid(wallet)?
                || should_retry_events
                || current.rebroadcaster.run(context, wallet, &current.tx_store);
            if !needs_pass {
                return Ok(sync_state.insert(current));
            }
            *sync_state = Some(current);
        }
        Err(Error::Rescanning)
    }

    /// Whether a new mempool transaction would certainly leave the store unchanged. It does not
    /// read the index.
    pub(super) fn ignores(&self, wallet: &Wallet, tx: &Transaction) -> bool {
        let owns = |hash: &_| self.discovery.watches(wallet, hash);
        !self.index.is_open() && self.tx_store.ignores(tx, &owns)
    }

    /// Rescans from the index's checkpoint, or else from the genesis block.
    fn load(context: &WalletContext, wallet: &mut Wallet) -> Result<Self, Error> {
        let spec = context.spec();
        let (events, view) = subscribe(context);
        let discovery = Discovery::new(context, &view, wallet)?;
        let mut index = Index::new(context, wallet);
        let (mut tx_store, first_height) =
            match index.resume(context, &view, wallet, discovery.watched(wallet))? {
                Some(tx_store) => {
                    let next_height = tx_store.tip_height() + 1;
                    (tx_store, next_height)
                }
                None => {
                    let genesis = spec.genesis_block().hash();
                    (TxStore::new(genesis, 0, coinbase_confirmations(spec)), 0)
                }
            };

        let heights = first_height..=view.tip().height;
        let relevant = rescan::find_relevant(context, &view, discovery.watched(wallet), heights)?;
        rescan::connect_relevant(
            context,
            &view,
            &relevant,
            wallet,
            &mut tx_store,
            &mut index,
            &discovery.owns(wallet),
        )?;
        drop(view);
        drop(relevant);
        history::restore(context, wallet, &mut tx_store, &mut index, &discovery.owns(wallet))?;

        let mut sync_state = Self {
            tx_store,
            index,
            events,
            buffered_events: Vec::new(),
            was_rescanned: false,
            reorg: None,
            discovery,
            unchecked: Vec::new(),
            rebroadcaster: Rebroadcaster::default(),
            save_failed: None,
            pruned_at: None,
        };
        sync_state.finish_rescan(context, wallet)?;
        trace_in_side_blocks(context, &mut sync_state.tx_store);
        Ok(sync_state)
    }

    /// Rewinds the store to the active chain and rescans from there. Returns `false` if it must be
    /// loaded again, because a block is missing or a new address has older transactions.
    fn catch_up(&mut self, context: &WalletContext, wallet: &mut Wallet) -> Result<bool, Error> {
        let (events, view) = subscribe(context);
        self.events = events;
        self.buffered_events.clear();
        if !self.index.rewind(context, &view, wallet, &mut self.tx_store)? {
            return Ok(false);
        }

        let height = self.tx_store.tip_height();
        let find_relevant = |discovery: &Discovery, wallet: &Wallet| {
            let heights = height + 1..=view.tip().height;
            rescan::find_relevant(context, &view, discovery.watched(wallet), heights)
        };
        let mut relevant = find_relevant(&self.discovery, wallet)?;
        if relevant.used.iter().any(|hash| self.discovery.is_unrevealed(wallet, hash)) {
            if !self.discovery.reveal_used(context, &view, wallet, height)? {
                return Ok(false);
            }
            relevant = find_relevant(&self.discovery, wallet)?;
        }

        rescan::connect_relevant(
            context,
            &view,
            &relevant,
            wallet,
            &mut self.tx_store,
            &mut self.index,
            &self.discovery.owns(wallet),
        )?;
        self.finish_rescan(context, wallet)?;
        Ok(true)
    }

    /// Loads the mempool, and schedules the search for conflicts and a rebroadcast.
    fn finish_rescan(&mut self, context: &WalletContext, wallet: &Wallet) -> Result<(), Error> {
        self.load_mempool(context, wallet)?;
        self.unchecked = self.tx_store.unconfirmed_txids();
        self.was_rescanned = true;
        self.rebroadcaster.retry_all();
        Ok(())
    }

    /// Saves the store's changes. A failure must not block the wallet, so it is logged, and only
    /// holds back the reports of those changes.
    fn save(&mut self, context: &WalletContext, wallet: &mut Wallet) {
        if self.save_failed.is_some_and(|failed_at| failed_at.elapsed() < retry_delay()) {
            return;
        }
        let saved = history::save(context, wallet, &mut self.tx_store, &mut self.index);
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
        let height = self.tx_store.tip_height();
        if self.pruned_at.is_none_or(|pruned_at| pruned_at.abs_diff(height) >= SETTLED_DEPTH) {
            self.pruned_at = Some(height);
            let chain = context.spec().chain_id();
            wallet.prune_outgoing(chain, |sent| is_settled(&self.tx_store, sent))?;
        }
        Ok(())
    }

    /// Replaces the store's mempool state with the wallet's transactions now in the mempool.
    fn load_mempool(&mut self, context: &WalletContext, wallet: &Wallet) -> Result<(), Error> {
        let transactions = context.mempool.transactions_blocking()?;
        self.tx_store.clear_mempool();
        self.add_mempool_txs(context, wallet, transactions);
        self.reorg = None;
        Ok(())
    }

    fn add_mempool_txs(
        &mut self,
        context: &WalletContext,
        wallet: &Wallet,
        transactions: Vec<MempoolTx>,
    ) {
        let owns = self.discovery.owns(wallet);
        for MempoolTx { txid, tx, time } in transactions {
            self.tx_store.add_mempool_tx(&tx, txid, time, &owns);
            trace_in_mempool(context, &mut self.tx_store, &tx, txid);
        }
    }

    /// Applies all pending events. After a reorg, it also waits for those of the mempool.
    fn process_events(
        &mut self,
        context: &WalletContext,
        wallet: &mut Wallet,
    ) -> Result<EventOutcome, Error> {
        match self.apply_events(context, wallet)? {
            EventOutcome::UpToDate => self.finish_reorg(context, wallet),
            outcome => Ok(outcome),
        }
    }

    /// Applies the mempool's part of a reorg, if there was one. It reads only the transactions that
    /// the reorg concerns, whatever the size of the mempool.
    fn finish_reorg(
        &mut self,
        context: &WalletContext,
        wallet: &mut Wallet,
    ) -> Result<EventOutcome, Error> {
        let Some(Reorg { first_height, mut outpoints }) = self.reorg.take() else {
            return Ok(EventOutcome::UpToDate);
        };
        // During a long reorg, the mempool can report a spend before the chain reports the block of
        // its coin. The store has then ignored that spend.
        outpoints.extend(self.tx_store.outpoints_since(first_height));
        // The mempool processes the reorg, and publishes its events, before it responds.
        let spenders = context.mempool.transactions_spending_blocking(outpoints)?;
        self.add_mempool_txs(context, wallet, spenders);

        let outcome = self.apply_events(context, wallet)?;
        // Another reorg has followed. Repeating these steps might never end, unlike a reload.
        if outcome == EventOutcome::UpToDate && self.reorg.is_some() {
            self.load_mempool(context, wallet)?;
        }
        Ok(outcome)
    }

    /// Applies all pending chain and mempool events. From the first event of a tip change until its
    /// `TipChanged`, events are buffered, and then applied together.
    fn apply_events(
        &mut self,
        context: &WalletContext,
        wallet: &mut Wallet,
    ) -> Result<EventOutcome, Error> {
        let (old_hash, old_height) = self.tx_store.tip();
        let view = context.reader().view();
        if !self.discovery.extend(context, &view, wallet, old_height)? {
            return Ok(EventOutcome::Incomplete);
        }
        // The chain publishes the events of a new tip shortly after that tip becomes visible. The
        // caller may already have seen the tip, so wait briefly for its events.
        let mut awaited_tip = Some(view.tip().hash).filter(|hash| *hash != old_hash);
        drop(view);

        let deadline = Instant::now() + TIP_EVENT_TIMEOUT;
        let mut was_out_of_sync = false;
        let mut is_in_sync = true;
        while let Some(event) = self.next_event(awaited_tip.is_some().then_some(deadline)) {
            let Ok(Published { event, .. }) = event else {
                return Ok(EventOutcome::MissedEvents);
            };
            let new_tip = match &*event {
                Event::Chain(ChainEvent::TipChanged { hash, height }) => Some((*hash, *height)),
                _ => None,
            };
            let begins_change = matches!(
                &*event,
                Event::Chain(ChainEvent::Connected { .. } | ChainEvent::Disconnected { .. })
            );
            if !begins_change && self.buffered_events.is_empty() {
                self.apply(context, wallet, &event);
                continue;
            }
            self.buffered_events.push(event);
            let Some((hash, height)) = new_tip else {
                continue;
            };

            if awaited_tip == Some(hash) {
                awaited_tip = None;
            }
            let view = context.reader().view();
            let store_height = self.tx_store.tip_height();
            if self.is_unrevealed_paid(wallet)
                && !self.discovery.reveal_used(context, &view, wallet, store_height)?
            {
                return Ok(EventOutcome::Incomplete);
            }
            for event in std::mem::take(&mut self.buffered_events) {
                self.apply(context, wallet, &event);
            }
            // After a rescan during a reorg, the store may only match a later tip change.
            is_in_sync = self.has_reached(&view, hash, height);
            was_out_of_sync |= !is_in_sync;
            // During a download, the events may not end for a long time.
            if self.index.is_checkpoint_due(&mut self.tx_store) {
                self.save(context, wallet);
            }
        }
        if !is_in_sync || awaited_tip.is_some() {
            return Ok(EventOutcome::MissedEvents);
        }

        let has_moved = self.reorg.is_some() || self.tx_store.tip() != (old_hash, old_height);
        let was_rescanned = std::mem::take(&mut self.was_rescanned);
        if was_out_of_sync || (was_rescanned && has_moved) {
            // The mempool processes the tip change before it responds to this query.
            self.load_mempool(context, wallet)?;
        }
        Ok(EventOutcome::UpToDate)
    }

    /// Whether the store is at the given block, or ahead of it on the view's chain. A rescan that
    /// ran before the block's events were published leaves the store ahead.
    fn has_reached(&self, view: &ChainReader, hash: BlockHash, height: u32) -> bool {
        let tip = self.tx_store.tip();
        let is_ahead = self.tx_store.tip_height() >= height && is_active(view, tip);
        tip == (hash, height) || is_ahead
    }

    /// Returns the next event. If none is pending, waits for one until `deadline`, if that is
    /// given.
    fn next_event(&mut self, deadline: Option<Instant>) -> Option<Result<Published, Lagged>> {
        loop {
            let event = self.events.try_next();
            if event.is_some() || deadline.is_none_or(|deadline| deadline <= Instant::now()) {
                return event;
            }
            std::thread::sleep(TIP_EVENT_POLL_INTERVAL);
        }
    }

    /// Whether a buffered block pays an address that is watched but not yet revealed.
    fn is_unrevealed_paid(&self, wallet: &Wallet) -> bool {
        let transactions = self.buffered_events.iter().flat_map(|event| match &**event {
            Event::Chain(ChainEvent::Connected { block, .. }) => {
                block.block().transactions.as_slice()
            }
            _ => &[],
        });
        let outputs = transactions.flat_map(|tx| &tx.outputs);
        let mut hashes = outputs.filter_map(|output| output.script_pubkey.as_p2pkh());
        hashes.any(|hash| self.discovery.is_unrevealed(wallet, &hash))
    }

    fn apply(&mut self, context: &WalletContext, wallet: &Wallet, event: &Event) {
        self.rebroadcaster.observe(event, &self.tx_store);
        let owns = self.discovery.owns(wallet);
        match event {
            Event::Chain(ChainEvent::Connected { height, block }) => {
                // A block that does not extend the store's tip was already covered by the rescan.
                if block.block().header.prev_block == self.tx_store.tip_hash() {
                    self.tx_store.connect(block.hash(), *height, block.block(), &owns);
                }
            }
            Event::Chain(ChainEvent::Disconnected { hash, height, block }) => {
                if *hash == self.tx_store.tip_hash() {
                    let outpoints = self.tx_store.disconnect(hash, *height, block);
                    let reorg = self
                        .reorg
                        .get_or_insert(Reorg { first_height: *height, outpoints: Vec::new() });
                    reorg.first_height = reorg.first_height.min(*height);
                    reorg.outpoints.extend(outpoints);
                }
            }
            Event::Mempool(MempoolEvent::Added { tx, txid, .. }) => {
                self.tx_store.add_mempool_tx(tx, *txid, context.now(), &owns);
                trace_in_mempool(context, &mut self.tx_store, tx, *txid);
            }
            Event::Mempool(MempoolEvent::Removed { txid, reason }) => {
                self.tx_store.remove_mempool_tx(txid);
                if matches!(reason, RemovalReason::Conflict | RemovalReason::Reorg) {
                    self.unchecked.push(*txid);
                }
            }
            Event::Chain(
                ChainEvent::Reorg { .. }
                | ChainEvent::TipChanged { .. }
                | ChainEvent::HeadersAdvanced { .. }
                | ChainEvent::Rejected { .. },
            )
            | Event::Peer(_)
            | Event::BlockSeen(_)
            | Event::Released(_) => {}
        }
    }
}

/// Subscribes before it takes the view, so that a change in between is seen twice rather than
/// missed.
fn subscribe(context: &WalletContext) -> (EventReader, ChainReader) {
    (context.chain.subscribe(), context.reader().view())
}

#[cfg(test)]
mod tests {
    use quarry_core::primitives::{Amount, COIN};

    use super::*;
    use crate::TxStatus;
    use crate::service::testing::Node;

    /// Opens the node's wallet and runs a full rescan.
    fn freshly_rescanned(node: &Node) -> (Wallet, SyncState) {
        let mut wallet = Wallet::open(node.dir.path().join("wallet.json")).expect("file exists");
        let made = SyncState::load(&node.context, &mut wallet);
        (wallet, made.expect("database read"))
    }

    /// The chain can advance between the rescan and the mempool query. A coin confirmed in that
    /// window must still be seen as spent by its mempool transaction.
    ///
    /// Covers scenario W6.
    #[test]
    fn mempool_spend_of_a_coin_confirmed_during_rescan_is_detected() {
        let node = Node::new();
        let address = node.new_address();
        let (mut wallet, mut sync_state) = freshly_rescanned(&node);
        node.mine_to(address, 101);
        let txid = node.pay(address, Amount::from_units(COIN).unwrap());
        sync_state.load_mempool(&node.context, &wallet).unwrap();
        let state = sync_state.process_events(&node.context, &mut wallet);
        assert_eq!(state.expect("database read"), EventOutcome::UpToDate);
        let known = sync_state.tx_store.transaction(&txid).expect("transaction in the mempool");
        assert_eq!(known.debits.len(), 1);
    }

    #[test]
    fn stopped_mempool_is_not_taken_for_an_empty_one() {
        let node = Node::new();
        let address = node.new_address();
        node.mine_to(address, 101);
        let txid = node.pay(address, Amount::from_units(COIN).unwrap());
        let (mut wallet, mut sync_state) = freshly_rescanned(&node);
        node.stop_mempool();

        let reloaded = sync_state.load_mempool(&node.context, &wallet);
        assert!(matches!(reloaded, Err(Error::ShuttingDown)));
        assert_eq!(sync_state.tx_store.status(&txid), Some(TxStatus::Mempool));

        drop(sync_state);
        let loaded = SyncState::load(&node.context, &mut wallet);
        assert!(matches!(loaded, Err(Error::ShuttingDown)));
    }

    /// Covers scenario W6.
    #[test]
    fn store_rescanned_to_a_fork_point_resumes_from_events() {
        let node = Node::new();
        let blocks = node.chain.extend(2);
        let (mut wallet, mut sync_state) = freshly_rescanned(&node);
        sync_state.tx_store.set_tip(blocks[0].hash(), 1);
        node.chain.extend(1);
        node.invalidate(&blocks[1]);
        let state = sync_state.process_events(&node.context, &mut wallet);
        assert_eq!(state.expect("database read"), EventOutcome::UpToDate);
        assert_eq!(sync_state.tx_store.tip(), (blocks[0].hash(), 1));
    }

    /// Keeping the store as it is would keep stale coins.
    ///
    /// Covers scenario W6.
    #[test]
    fn sync_reaches_a_tip_whose_events_it_has_not_got() {
        let node = Node::new();
        let address = node.new_address();
        let blocks = node.mine_to(address, 3);
        let (mut wallet, mut state) = freshly_rescanned(&node);
        node.invalidate(&blocks[1]);
        let context = node.context.clone();
        state.events = context.chain.subscribe();
        let mut state = Some(state);
        let synced = SyncState::sync_to_tip(&mut state, &context, &mut wallet).unwrap();
        assert_eq!(synced.tx_store.reward_totals().map(|it| it.count), [1, 2]);
    }

    #[test]
    fn wait_for_an_event_ends_with_that_event_or_at_its_deadline() {
        let node = Node::new();
        let (_wallet, mut state) = freshly_rescanned(&node);
        let after = |milliseconds| Some(Instant::now() + Duration::from_millis(milliseconds));
        assert!(state.next_event(None).is_none() && state.next_event(after(5)).is_none());
        std::thread::scope(|scope| {
            scope.spawn(|| node.chain.extend(1));
            assert!(state.next_event(after(60_000)).is_some());
        });
    }

    #[test]
    fn start_does_not_repeat_the_replay_of_earlier_starts() {
        let node = Node::new();
        let address = node.new_address();
        let start = || {
            let (mut wallet, mut state) = freshly_rescanned(&node);
            let replayed = state.tx_store.rows_in_memory();
            state.save(&node.context, &mut wallet);
            replayed
        };
        for blocks in [40, 3, 3] {
            node.mine_to(address, blocks);
            // The first start writes history, which the second one may have to read.
            assert_eq!([start(), start(), start()][2], 0);
        }
    }

    #[test]
    fn deep_reorg_leaves_nothing_in_memory_or_for_the_next_start() {
        let node = Node::new();
        let address = node.new_address();
        let blocks = node.mine_to(address, 40);
        let context = node.context.clone();
        let start = || {
            let (mut wallet, mut state) = freshly_rescanned(&node);
            let rows = state.tx_store.rows_in_memory();
            state.save(&context, &mut wallet);
            assert_eq!(state.tx_store.history().count(), 40);
            assert!(state.tx_store.unconfirmed_txids().is_empty());
            rows
        };
        start();
        node.invalidate(&blocks[0]);
        let rows = start();
        assert!(rows < 2 * 40, "{rows}");
        assert_eq!(start(), 0);
    }
}
