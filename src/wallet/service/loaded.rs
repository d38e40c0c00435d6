//! A loaded wallet: its unlock timer, sync state and locked coins.
//!
//! A mutex serializes spends. Each transaction is in the mempool and the transaction store before
//! the next coin selection starts, so two spends never pick the same coin. Only blocking threads
//! wait for the mutex.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quarry_chain::Clock;
use quarry_core::primitives::{BlockHash, OutPoint, PubkeyHash, Transaction};
use quarry_core::util::log;
use quarry_core::util::sync::lock;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::{AbortHandle, spawn_blocking};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::address_cache::{AddressCache, AddressDisplay};
use super::context::WalletContext;
use super::discovery::{search_if_restored, search_widely};
use super::error::Error;
use super::fate::{ChangeLog, ErasedRewards, PaymentEvent, Reporter};
use super::index::Index;
use super::open::OpenWallet;
use super::rescan;
use super::sync::SyncState;
use crate::{Wallet, WalletError, WalletStamp, stamp_of};

/// How many times a busy wallet is polled before it is assumed to be rescanning.
const IDLE_POLLS: u32 = 200;
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A handle to a loaded wallet. Clones share the same wallet.
#[derive(Clone)]
pub struct LoadedWallet {
    inner: Arc<Inner>,
}

/// The state that all clones of a `LoadedWallet` share.
struct Inner {
    /// Whether `createwallet` was called with `blank`, which the wallet file does not record.
    is_created_blank: AtomicBool,
    name: String,
    path: PathBuf,
    state: Mutex<State>,
    /// The cache has its own mutex, so that deriving descriptors does not block other users of the
    /// wallet.
    cache: Mutex<AddressCache>,
    /// Cancels the requested rescan in progress, which holds `state`.
    rescan: Mutex<Option<CancellationToken>>,
    /// Wakes the clients that follow the wallet's payments, for any change other than a new tip.
    followers: watch::Sender<()>,
}

/// The part of a wallet that its mutex protects.
#[derive(Default)]
struct State {
    /// The keys and files; `None` until the first use opens them.
    wallet: Option<Wallet>,
    /// When the wallet relocks, if it is unlocked.
    locks_at: Option<Deadline>,
    /// The task that relocks the wallet even if it is idle.
    timer: Option<AbortHandle>,
    /// The transaction store; `None` before the first sync, and after it has been discarded.
    sync_state: Option<SyncState>,
    /// Coins excluded from automatic selection (`lockunspent`).
    locked_coins: BTreeSet<OutPoint>,
    /// Whether the persistent coin locks have been loaded into `locked_coins`.
    coin_locks_loaded: bool,
    /// Set on unload, so that remaining handles fail.
    is_unloaded: bool,
    /// Whether the last background sync failed, so that a lasting failure is logged only once.
    has_sync_failed: bool,
    /// A cache of the coinbase transactions that reorgs have removed from the chain.
    erased: RefCell<ErasedRewards>,
    /// Turns changes of the store into payment events. The first report creates it.
    reporter: Option<Reporter>,
    /// Identifies the version of the wallet's files after their last use here. A different stamp
    /// later means that another program has changed them.
    stamp: Option<WalletStamp>,
    /// Whether another program has ever changed those files between two uses.
    is_outdated: bool,
}

/// When an unlocked wallet relocks: by real time or by the node's clock, whichever comes first. A
/// frozen mock time therefore cannot keep a wallet unlocked.
struct Deadline {
    /// The deadline in real time.
    real: Instant,
    /// Unix time by `clock`.
    until: u64,
    clock: Clock,
}

impl Deadline {
    fn has_passed(&self) -> bool {
        // `until` is rounded down to a second, so reaching it is not enough.
        self.real <= Instant::now() || self.until < (self.clock)()
    }
}

impl LoadedWallet {
    pub(crate) fn new(name: String, path: PathBuf) -> Self {
        Self {
            inner: Arc::new(Inner {
                name,
                path,
                state: Mutex::default(),
                cache: Mutex::default(),
                rescan: Mutex::default(),
                followers: watch::Sender::default(),
                is_created_blank: AtomicBool::new(false),
            }),
        }
    }

    pub(crate) fn with_wallet(name: String, mut wallet: Wallet) -> Self {
        let loaded = Self::new(name, wallet.path().to_owned());
        // A newly created encrypted wallet is still unlocked, but must be loaded locked.
        let _ = wallet.lock();
        loaded.state().wallet = Some(wallet);
        loaded
    }

    /// The wallet name; empty for the default wallet.
    pub fn name(&self) -> &str {
        &self.inner.name
    }

    /// Records whether `createwallet` was called with `blank`.
    pub fn set_created_blank(&self, is_blank: bool) {
        self.inner.is_created_blank.store(is_blank, Ordering::Relaxed);
    }

    /// Whether `createwallet` was called with `blank`.
    pub fn is_created_blank(&self) -> bool {
        self.inner.is_created_blank.load(Ordering::Relaxed)
    }

    /// The path of the wallet file.
    pub fn path(&self) -> &Path {
        &self.inner.path
    }

    /// Whether the wallet file exists or has been opened before.
    pub(crate) fn exists(&self) -> bool {
        self.inner.path.exists() || self.state().wallet.is_some()
    }

    /// Runs `work` with exclusive access to the wallet, refreshed from disk but not synced with the
    /// chain. Blocking.
    ///
    /// # Errors
    /// The wallet cannot be opened.
    pub fn with_keys<T>(&self, work: impl FnOnce(&mut Wallet) -> T) -> Result<T, Error> {
        let mut state = self.state();
        state.lock_if_due();
        Ok(work(state.open(&self.inner.path)?))
    }

    /// Syncs the wallet with the chain and mempool, then runs `work` with exclusive access.
    /// Blocking.
    ///
    /// # Errors
    /// The wallet cannot be opened or synced.
    pub fn with_synced<T>(
        &self,
        context: &WalletContext,
        work: impl FnOnce(&mut OpenWallet<'_>) -> T,
    ) -> Result<T, Error> {
        let mut state = self.state();
        let result = state.with_synced(&self.inner.path, context, work);
        self.wake_followers(&state);
        result
    }

    /// Wakes the clients that wait for changes, if the store has unreported ones or is gone.
    fn wake_followers(&self, state: &State) {
        if state.sync_state.as_ref().is_none_or(|sync_state| sync_state.tx_store.has_changed()) {
            self.inner.followers.send_replace(());
        }
    }

    /// Syncs the wallet, adds its events to `events`, and runs `read` on its changes. Also returns
    /// a channel that reports the next change, unless that is a new tip. Blocking.
    ///
    /// # Errors
    /// The wallet cannot be opened or synced, or its changes cannot be saved.
    pub(super) fn follow<T>(
        &self,
        context: &WalletContext,
        start: (BlockHash, u32),
        events: &mut Vec<PaymentEvent>,
        read: impl FnOnce(&OpenWallet<'_>, &mut ChangeLog) -> T,
    ) -> Result<(T, watch::Receiver<()>), Error> {
        let mut state = self.state();
        let result = self.report(&mut state, context, start, events, read)?;
        Ok((result, self.inner.followers.subscribe()))
    }

    /// Syncs the wallet, adds its events to `events`, and runs `read` on its changes. The first
    /// call reports only the confirmations above the block `start`.
    fn report<T>(
        &self,
        state: &mut State,
        context: &WalletContext,
        start: (BlockHash, u32),
        events: &mut Vec<PaymentEvent>,
        read: impl FnOnce(&OpenWallet<'_>, &mut ChangeLog) -> T,
    ) -> Result<T, Error> {
        let mut reporter = state.reporter.take();
        let result = state.with_synced(&self.inner.path, context, |open| {
            let reporter = reporter.get_or_insert_with(|| Reporter::new(context, open, start));
            // Report nothing until the changes are saved. Otherwise a client could learn of a
            // payment that the wallet forgets in a restart, and would never be told what became of
            // it.
            if open.tx_store.has_unsaved() {
                return Err(Error::Unsaved);
            }
            let old_position = reporter.changes.position();
            events.extend(reporter.update(context, open, self.name()));
            if reporter.changes.position() != old_position {
                self.inner.followers.send_replace(());
            }
            Ok(read(open, &mut reporter.changes))
        });
        state.reporter = reporter;
        result?
    }

    /// Syncs the wallet, and rebroadcasts its pending transactions if requested. Adds its events to
    /// `events`. Does nothing if the wallet has no file or has been unloaded. Returns `false` after
    /// a failure, which is logged. Blocking.
    pub(super) fn sync(
        &self,
        context: &WalletContext,
        should_rebroadcast: bool,
        start: (BlockHash, u32),
        events: &mut Vec<PaymentEvent>,
    ) -> bool {
        let mut state = self.state();
        let path = &self.inner.path;
        if state.is_unloaded || !path.exists() {
            return true;
        }

        let mut synced = self.report(&mut state, context, start, events, |_, _| ());
        // Rebroadcast in a second sync. An eviction from the mempool pauses a transaction's
        // rebroadcasts, so the first sync must process the pending evictions before `retry_all`
        // ends the pauses.
        if should_rebroadcast && let Some(sync_state) = &mut state.sync_state {
            sync_state.rebroadcaster.retry_all();
            synced = state.with_synced(path, context, |_| ()).and(synced);
        }

        let wallet = self.name();
        let had_failed = std::mem::replace(&mut state.has_sync_failed, synced.is_err());
        match &synced {
            Ok(()) if had_failed => log::info!(wallet, "the wallet is in sync again"),
            // A failure to save is logged where it happens.
            Ok(()) | Err(Error::ShuttingDown | Error::Unsaved) => {}
            Err(error) if had_failed => log::debug!(wallet, %error, "wallet sync failed again"),
            Err(error) => {
                log::warn!(
                    wallet,
                    %error,
                    "cannot sync the wallet or rebroadcast its transactions; will retry"
                );
            }
        }
        synced.is_ok()
    }

    /// Whether the wallet's file can be opened, or another call is using it.
    pub(super) fn is_usable(&self) -> bool {
        let state = self.inner.state.try_lock().ok();
        state.is_none_or(|mut state| state.open(&self.inner.path).is_ok())
    }

    /// Whether the wallet is open, and no other program has changed its files since then.
    pub(super) fn matches_its_files(&self) -> bool {
        let mut state = self.state();
        !state.has_foreign_change(&self.inner.path) && state.open(&self.inner.path).is_ok()
    }

    /// Waits until no other call uses the wallet. Returns `false` if that takes more than a second.
    pub(super) fn wait_until_idle(&self) -> bool {
        for _ in 0..IDLE_POLLS {
            if self.inner.state.try_lock().is_ok() {
                return true;
            }
            std::thread::sleep(IDLE_POLL_INTERVAL);
        }
        false
    }

    /// Whether a new mempool transaction certainly does not concern this wallet. Never blocks.
    pub(super) fn ignores(&self, tx: &Transaction) -> bool {
        let Ok(state) = self.inner.state.try_lock() else {
            return false;
        };
        if state.is_unloaded {
            return true;
        }
        match (&state.sync_state, &state.wallet) {
            (Some(sync_state), Some(wallet)) => sync_state.ignores(wallet, tx),
            _ => false,
        }
    }

    /// Returns the display data for `hashes`, calling `make` with the index of each cache miss.
    /// `key_changes` is the wallet's counter from when the hashes were collected.
    pub fn address_displays(
        &self,
        key_changes: u64,
        hashes: &[PubkeyHash],
        make: impl Fn(usize) -> AddressDisplay,
    ) -> Vec<Arc<AddressDisplay>> {
        // Poisoning is ignored, as a partly filled cache is still valid.
        let cached = lock(&self.inner.cache).find(key_changes, hashes.iter());
        let mut misses = Vec::new();
        for (index, (hash, display)) in hashes.iter().zip(&cached).enumerate() {
            if display.is_none() {
                misses.push((*hash, make(index)));
            }
        }
        let added = if misses.is_empty() {
            Vec::new()
        } else {
            lock(&self.inner.cache).put(key_changes, misses)
        };

        let mut added = added.into_iter();
        cached
            .into_iter()
            .map(|hit| hit.or_else(|| added.next()).expect("every cache miss was filled, in order"))
            .collect()
    }

    /// Rescans the blocks within `heights`, and rebuilds the transaction store if it lacks any of
    /// their transactions. `None` rebuilds it in any case. Returns `false` if the rescan was
    /// aborted. An abort leaves an in-memory store as it was, while the next sync completes a store
    /// that has an index. Blocking.
    ///
    /// # Errors
    /// Another rescan is in progress, or the wallet cannot be opened or synced.
    pub fn rescan(
        &self,
        context: &WalletContext,
        heights: Option<RangeInclusive<u32>>,
    ) -> Result<bool, Error> {
        let stop = context.stop.child_token();
        match &mut *lock(&self.inner.rescan) {
            Some(running) if !running.is_cancelled() => return Err(Error::Rescanning),
            slot => *slot = Some(stop.clone()),
        }
        // A cancelled token marks the rescan as over, however it ends.
        let _guard = stop.clone().drop_guard();
        let abortable = WalletContext { stop, ..context.clone() };

        let mut state = self.state();
        let path = &self.inner.path;
        let is_complete = state.with_synced(path, context, |open| match heights {
            Some(heights) => rescan::is_complete(&abortable, open.wallet, open.tx_store, heights),
            // `false` makes the store count as incomplete, so that it is rebuilt.
            None => search_widely(&context.reader().view(), open.wallet).map(|()| false),
        })?;
        let result = match is_complete {
            Ok(true) => Ok(()),
            Ok(false) => state.rebuild_store(path, &abortable),
            Err(error) => Err(error),
        };
        self.wake_followers(&state);

        // An abort cancels only the rescan's own token.
        let was_aborted = abortable.stop.is_cancelled() && !context.stop.is_cancelled();
        match result {
            Ok(()) => Ok(true),
            Err(Error::ShuttingDown) if was_aborted => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Aborts the [`rescan`](Self::rescan) in progress. Returns `false` if there is none.
    pub fn abort_rescan(&self) -> bool {
        let token = lock(&self.inner.rescan).take();
        let Some(running) = token.filter(|token| !token.is_cancelled()) else {
            return false;
        };
        running.cancel();
        true
    }

    /// Unlocks the wallet for `duration`, replacing any earlier timeout. Blocks during key
    /// derivation. A task on `runtime` relocks the wallet, unless `stop` is cancelled first.
    ///
    /// # Errors
    /// The passphrase is wrong, or the wallet is unencrypted or cannot be opened.
    pub fn unlock(
        &self,
        passphrase: &str,
        duration: Duration,
        clock: Clock,
        stop: CancellationToken,
        runtime: &Handle,
    ) -> Result<(), Error> {
        let mut state = self.state();
        state.open(&self.inner.path)?.unlock(passphrase)?;
        let until = clock().saturating_add(duration.as_secs());
        let due = Instant::now().checked_add(duration);
        state.locks_at = due.map(|real| Deadline { real, until, clock });

        let wallet = self.clone();
        let timer = runtime.spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = sleep(duration) => {
                    // Relocking waits for any spend in progress, so it needs a blocking thread.
                    // There is no caller to report a failure to.
                    let _ = spawn_blocking(move || wallet.state().lock_if_due()).await;
                }
            }
        });
        state.cancel_timer();
        state.timer = Some(timer.abort_handle());
        Ok(())
    }

    /// Shortens the unlock timeout by `elapsed`, and locks the wallet if it has ended.
    pub(super) fn advance_unlock_timer(&self, elapsed: Duration) {
        let mut state = self.state();
        if let Some(Deadline { real, .. }) = &mut state.locks_at {
            *real = real.checked_sub(elapsed).unwrap_or_else(Instant::now);
        }
        state.lock_if_due();
    }

    /// Locks the wallet immediately.
    ///
    /// # Errors
    /// The wallet is unencrypted or cannot be opened.
    pub fn lock(&self) -> Result<(), Error> {
        let mut state = self.state();
        state.locks_at = None;
        state.cancel_timer();
        Ok(state.open(&self.inner.path)?.lock()?)
    }

    /// Drops the wallet, its keys and its transaction store.
    pub(crate) fn unload(&self) {
        let mut state = self.state();
        state.cancel_timer();
        *state = State { is_unloaded: true, ..State::default() };
        self.wake_followers(&state);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Recover from a panic: the wallet writes its file before updating memory, and the possibly
        // inconsistent transaction store is discarded and rebuilt.
        self.inner.state.lock().unwrap_or_else(|poisoned| {
            let mut state = PoisonError::into_inner(poisoned);
            state.sync_state = None;
            self.inner.state.clear_poison();
            state
        })
    }
}

impl State {
    /// Syncs the wallet and runs `work`. If a read of the wallet's on-disk index fails meanwhile,
    /// the result may be wrong. The call then fails and deletes the index, unless `work` has
    /// already broadcast a transaction.
    fn with_synced<T>(
        &mut self,
        path: &Path,
        context: &WalletContext,
        work: impl FnOnce(&mut OpenWallet<'_>) -> T,
    ) -> Result<T, Error> {
        self.is_outdated = self.has_foreign_change(path);
        let result = self.open_synced(path, context).and_then(|mut open| {
            let result = work(&mut open);
            if !open.has_sent {
                open.index.check()?;
            }
            Ok(result)
        });
        self.stamp = Some(stamp_of(path));
        if let Err(Error::IndexUnreadable(_)) = &result {
            self.delete_index(context)?;
        }
        result
    }

    /// Whether another program has changed the wallet's files since this wallet first synced.
    fn has_foreign_change(&self, path: &Path) -> bool {
        self.is_outdated || self.stamp.is_some_and(|stamp| stamp != stamp_of(path))
    }

    fn delete_index(&mut self, context: &WalletContext) -> Result<(), Error> {
        if let Some(wallet) = &self.wallet {
            self.sync_state = None;
            Index::new(context, wallet).delete()?;
        }
        Ok(())
    }

    /// Replaces the transaction store with one from a full rescan. A store that is only in memory
    /// stays until that rescan has succeeded.
    fn rebuild_store(&mut self, path: &Path, context: &WalletContext) -> Result<(), Error> {
        if self.sync_state.as_ref().is_some_and(|sync_state| sync_state.index.is_open()) {
            self.sync_state = None;
        }
        Index::new(context, self.open(path)?).delete()?;
        let mut rebuilt = None;
        SyncState::sync_to_tip(&mut rebuilt, context, self.open(path)?)?;
        self.sync_state = rebuilt;
        Ok(())
    }

    /// Opens and syncs the wallet. This is separate from the generic `with_synced`, so that it is
    /// not compiled once for each wallet RPC.
    fn open_synced(
        &mut self,
        path: &Path,
        context: &WalletContext,
    ) -> Result<OpenWallet<'_>, Error> {
        self.check_loaded()?;
        self.lock_if_due();
        let State { wallet, locks_at, sync_state, locked_coins, coin_locks_loaded, erased, .. } =
            self;
        let wallet = open_or_refresh(wallet, path)?;
        if !*coin_locks_loaded {
            *coin_locks_loaded = true;
            locked_coins.extend(wallet.locked_coins(&context.spec().chain_id()));
        }
        search_if_restored(context, wallet)?;
        let sync_state = SyncState::sync_to_tip(sync_state, context, wallet)?;
        unlock_spent_coins(locked_coins, sync_state, wallet, context);

        let unlocked_until = if wallet.is_locked() {
            0
        } else {
            locks_at.as_ref().map_or(0, |deadline| deadline.until)
        };
        Ok(OpenWallet {
            index: &mut sync_state.index,
            has_sent: false,
            erased,
            wallet,
            tx_store: &mut sync_state.tx_store,
            locked_coins,
            unlocked_until,
            coin_type: context.spec().coin_type,
            chain: context.spec().chain_id(),
        })
    }

    fn open(&mut self, path: &Path) -> Result<&mut Wallet, Error> {
        self.check_loaded()?;
        Ok(open_or_refresh(&mut self.wallet, path)?)
    }

    /// Fails if the wallet has been unloaded. A call that began before the unload must not reopen
    /// the file: if the wallet has been loaded again, the two instances could spend the same coins.
    fn check_loaded(&self) -> Result<(), Error> {
        if self.is_unloaded { Err(Error::NotLoaded) } else { Ok(()) }
    }

    fn cancel_timer(&mut self) {
        if let Some(timer) = self.timer.take() {
            timer.abort();
        }
    }

    fn lock_if_due(&mut self) {
        if self.locks_at.as_ref().is_some_and(Deadline::has_passed) {
            self.locks_at = None;
            if let Some(wallet) = &mut self.wallet {
                // This fails only for an unencrypted wallet, which has nothing to lock.
                let _ = wallet.lock();
            }
        }
    }
}

/// Opens the wallet file, or refreshes the wallet if it is open already.
fn open_or_refresh<'a>(
    wallet: &'a mut Option<Wallet>,
    path: &Path,
) -> Result<&'a mut Wallet, WalletError> {
    match wallet {
        Some(wallet) => {
            wallet.refresh()?;
            Ok(wallet)
        }
        none => Ok(none.insert(Wallet::open(path)?)),
    }
}

/// Unlocks coins that have been spent (Bitcoin Core, `AddToSpends`), which would otherwise stay
/// listed and persisted forever.
fn unlock_spent_coins(
    locked_coins: &mut BTreeSet<OutPoint>,
    SyncState { tx_store, index, .. }: &SyncState,
    wallet: &mut Wallet,
    context: &WalletContext,
) {
    let spent: Vec<OutPoint> =
        locked_coins.iter().filter(|point| tx_store.is_spent(point)).copied().collect();
    if spent.is_empty() || index.check().is_err() {
        return;
    }
    locked_coins.retain(|point| !tx_store.is_spent(point));
    let chain = context.spec().chain_id();
    if let Err(error) = wallet.unlock_coins(&chain, Some(&spent)) {
        // The cleanup is repeated after the next restart.
        log::warn!(%error, "cannot remove spent coins from the wallet's persistent coin locks");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::KdfParams;

    #[test]
    fn stale_handle_cannot_use_an_unloaded_wallet() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join("wallet.json");
        Wallet::create(&path, None).expect("new wallet file");
        let service = LoadedWallet::new(String::new(), path);
        let late = service.clone();
        late.with_keys(|_| ()).expect("loaded wallet");
        service.unload();
        assert!(late.with_keys(|_| ()).is_err() && late.lock().is_err());
    }

    #[test]
    fn repeated_unlocks_keep_a_single_relock_timer() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join("wallet.json");
        let cheap = KdfParams::new(8, 1, 1).expect("valid KDF parameters");
        Wallet::create_with(&path, Some("open sesame"), cheap, 0).expect("new wallet file");
        let service = LoadedWallet::new(String::new(), path);
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let alive = || runtime.metrics().num_alive_tasks();
        let settles_at = |count| {
            let start = Instant::now();
            while alive() != count {
                assert!(start.elapsed() < Duration::from_secs(20), "{}", alive());
                std::thread::yield_now();
            }
        };
        let stop = CancellationToken::new();
        for seconds in [1_000, 10, 100_000_000] {
            let duration = Duration::from_secs(seconds);
            service
                .unlock("open sesame", duration, Arc::new(|| 0), stop.clone(), runtime.handle())
                .expect("the right passphrase");
            settles_at(1);
        }
        service.lock().expect("encrypted wallet");
        settles_at(0);
    }

    /// S2: after a call panics while holding the wallet lock, the next call sees the state on disk.
    ///
    /// Covers scenario S2.
    #[test]
    fn panic_under_the_wallet_lock_fails_only_that_call() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join("wallet.json");
        Wallet::create(&path, None).expect("new wallet file");
        let service = LoadedWallet::new(String::new(), path);
        let addresses = |service: &LoadedWallet| {
            let listed = service.with_keys(|wallet| wallet.addresses(0).len());
            listed.expect("wallet is usable")
        };
        let before = addresses(&service);
        let call = std::panic::AssertUnwindSafe(|| {
            service.with_keys::<()>(|wallet| {
                wallet.draw(0).expect("the file is written");
                panic!("deliberate panic under the wallet lock");
            })
        });
        assert!(std::panic::catch_unwind(call).is_err());
        assert_eq!(addresses(&service), before + 1, "the written address persists");
    }
}
