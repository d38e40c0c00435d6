//! The loaded wallets of a running node: sync, rescan, spending and rebroadcast.
//!
//! A wallet is *open* if the service keeps it in sync. An open wallet is either loaded, or
//! *unlisted*: synced in the background, but not listed or selected by RPC clients.
//!
//! The default wallet is `wallet.json` in the data directory. Its name is empty, as in Bitcoin
//! Core, and it counts as loaded whenever its file exists. Named wallets live in `wallets/` and
//! must be loaded explicitly. Each wallet has its own lock, so call its methods only from blocking
//! threads.
//!
//! | module | contents |
//! |---|---|
//! | `loaded` | one loaded wallet: its lock, unlock timer and locked coins |
//! | `open` | a synced wallet as one call sees it |
//! | `sync`, `rescan` | keeping the transaction store in sync with the chain and mempool |
//! | `background` | the task that syncs idle wallets |
//! | `discovery` | the addresses that are watched before they are revealed |
//! | `index` | a large wallet's transaction store on disk |
//! | `candidates`, `merge` | the coins that are offered to coin selection, or merged |
//! | `spend_request`, `relatives` | the options of a new transaction; its relatives in the mempool |
//! | `spend`, `fee_bump`, `psbt` | building, signing and broadcasting transactions; RBF and CPFP |
//! | `pay`, `catch_up` | the steps and checks of a payment; the wait for the network before it |
//! | `history`, `conflicts` | saving and restoring transactions; conflicts that a rescan misses |
//! | `journal`, `rebroadcast` | recording, rebroadcasting and abandoning outgoing transactions |
//! | `abandoned` | abandoning transactions under a wallet's other names |
//! | `addresses`, `address_cache` | labels and groupings; cached descriptors |
//! | `fate` | whether a payment has arrived, still can, or is lost; the events that report it |
//! | `idempotency`, `tagged` | the keys that make a payment safe to retry; finding them on chain |
//! | `startup` | the list of wallets to load at startup |
//! | `active_chain`, `side_blocks` | lookups in the active chain; the blocks outside it |
//! | `context`, `error` | the node services that wallets use; errors |

mod abandoned;
mod active_chain;
mod address_cache;
pub mod addresses;
mod background;
mod candidates;
pub mod catch_up;
mod conflicts;
mod context;
mod discovery;
mod error;
pub mod fate;
pub mod fee_bump;
mod history;
pub mod idempotency;
mod index;
mod journal;
mod loaded;
mod merge;
mod open;
pub mod pay;
pub mod psbt;
mod rebroadcast;
mod relatives;
mod rescan;
mod side_blocks;
pub mod spend;
mod spend_request;
mod startup;
mod sync;
mod tagged;
#[cfg(test)]
mod testing;

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use std::{fs, io};

use active_chain::is_active;
pub use address_cache::AddressDisplay;
pub use candidates::origin;
pub use context::{Peers, Progress, WalletContext};
pub use error::{BumpError, Error};
use fate::{ChangeLog, PaymentEvent};
pub use index::INDEX_DIRECTORY;
pub use loaded::LoadedWallet;
pub use merge::coins_to_merge;
pub use open::{OpenWallet, wallet_transaction};
use quarry_core::primitives::{Amount, BlockHash, PubkeyHash, Transaction};
use quarry_core::util::log;
use quarry_core::util::sync::lock;
pub use rebroadcast::abandon;
use rebroadcast::has_unconfirmed;
pub use startup::check_startup_wallets;
use tokio::sync::broadcast::{Receiver, Sender, channel};
use tokio::sync::watch;

use crate::{TxStore, Wallet, WalletError};

/// The events of one sync.
type Events = Vec<PaymentEvent>;

/// The number of syncs whose events a subscriber may leave unread.
const EVENT_CAPACITY: usize = 256;

/// Waits for anything that can change a wallet's payments.
pub struct NextChange {
    /// Reports a new tip at once. The background sync would report it too, but only after the pause
    /// between its passes.
    tips: watch::Receiver<()>,
    /// Reports all other changes.
    others: watch::Receiver<()>,
}

impl NextChange {
    /// Returns once a payment may have changed.
    pub async fn wait(mut self) {
        tokio::select! {
            _ = self.tips.changed() => {}
            _ = self.others.changed() => {}
        }
    }
}

/// The channel on which payment events are published.
struct EventChannel {
    sender: Sender<Events>,
    /// Kept for the first subscriber, which may come after the first sync.
    first_receiver: Option<Receiver<Events>>,
}

impl EventChannel {
    fn new() -> Self {
        let (sender, receiver) = channel(EVENT_CAPACITY);
        Self { sender, first_receiver: Some(receiver) }
    }

    fn subscribe(&mut self) -> Receiver<Events> {
        self.first_receiver.take().unwrap_or_else(|| self.sender.subscribe())
    }
}

/// The wallets of a data directory. Clones share the same wallets.
///
/// The default wallet's file may be created later, and other processes may add addresses to wallet
/// files. Both are detected on each use.
#[derive(Clone)]
pub struct WalletService {
    inner: Arc<Inner>,
    max_tx_fee: Amount,
}

/// The state that all clones of a `WalletService` share.
struct Inner {
    data_dir: PathBuf,
    /// Keyed by wallet name; the default wallet's name is empty.
    loaded: Mutex<BTreeMap<String, LoadedWallet>>,
    /// The wallets that the node keeps in sync without loading them, by name. They are not loaded,
    /// because a request that names no wallet goes to the only loaded one, and would then fail or
    /// reach another wallet. A wallet that a client has unloaded stays here in its closed state, so
    /// that the background sync does not open it again.
    unlisted: Mutex<BTreeMap<String, LoadedWallet>>,
    /// The hash and height of the chain's tip when the last sync began.
    synced_at: Mutex<Option<(BlockHash, u32)>>,
    events: Mutex<EventChannel>,
    /// Held while a call uses a wallet that is not loaded, and to load or unload one. Only one
    /// instance of a wallet can open its index.
    opening: Mutex<()>,
}

impl WalletService {
    /// Creates the service for a data directory without reading any file.
    pub fn new(data_dir: impl Into<PathBuf>) -> Self {
        let data_dir = data_dir.into();
        let path = crate::wallet_file(&data_dir, "").expect("the empty wallet name is valid");
        let default = LoadedWallet::new(String::new(), path);
        Self {
            inner: Arc::new(Inner {
                data_dir,
                loaded: Mutex::new(BTreeMap::from([(String::new(), default)])),
                unlisted: Mutex::default(),
                synced_at: Mutex::default(),
                events: Mutex::new(EventChannel::new()),
                opening: Mutex::default(),
            }),
            max_tx_fee: crate::default_max_fee(),
        }
    }

    /// Sets the highest fee that a wallet transaction may pay (`--max-tx-fee`).
    pub fn with_max_tx_fee(self, max_tx_fee: Amount) -> Self {
        Self { max_tx_fee, ..self }
    }

    /// The highest fee that a wallet transaction may pay.
    pub const fn max_tx_fee(&self) -> Amount {
        self.max_tx_fee
    }

    /// The data directory that holds the wallets.
    pub fn data_dir(&self) -> &Path {
        &self.inner.data_dir
    }

    /// Returns the name that a client means by `typed`.
    pub fn resolve_wallet_name<'a>(&self, typed: &'a str) -> &'a str {
        crate::resolve_wallet_name(&self.inner.data_dir, typed)
    }

    /// Returns the first result that `query` gets from a wallet with `address`. Wallets that fail
    /// or are busy with a rescan are skipped. Blocking.
    pub fn find_in_stores<T>(
        &self,
        context: &WalletContext,
        address: &PubkeyHash,
        query: impl Fn(&TxStore) -> Option<T>,
    ) -> Option<T> {
        let owns_address =
            |wallet: &LoadedWallet| wallet.with_keys(|keys| keys.owns(address)).unwrap_or(false);
        self.loaded_wallets()
            .iter()
            .filter(|wallet| wallet.wait_until_idle() && owns_address(wallet))
            .find_map(|wallet| wallet.with_synced(context, |open| query(open.tx_store)).ok()?)
    }

    /// The directory of the named wallets.
    pub fn dir(&self) -> PathBuf {
        crate::wallets_dir(&self.inner.data_dir)
    }

    /// Returns the named wallet, or the only loaded wallet if no name is given.
    ///
    /// # Errors
    /// The wallet is not loaded, or several are loaded and no name is given.
    pub fn select(&self, name: Option<&str>) -> Result<LoadedWallet, Error> {
        let loaded = self.loaded();
        if let Some(name) = name {
            return loaded.get(name).cloned().ok_or(Error::NotLoaded);
        }
        let mut existing = loaded.values().filter(|wallet| wallet.exists());
        match (existing.next(), existing.next()) {
            (Some(only), None) => Ok(only.clone()),
            (Some(_), Some(_)) => Err(Error::NotSpecified),
            // Fall back to the default wallet, whose "not found" error explains how to create it.
            (None, _) => loaded.get("").cloned().ok_or(Error::NoneLoaded),
        }
    }

    /// Runs `work` on the wallet that `select` returns. A named wallet that is not loaded is opened
    /// as an unlisted one. Blocking.
    pub fn with_any<T>(
        &self,
        name: Option<&str>,
        work: impl FnOnce(&LoadedWallet) -> T,
    ) -> Result<T, Error> {
        let name = match (self.select(name), name) {
            (Err(Error::NotLoaded), Some(name)) => name,
            (selected, _) => return Ok(work(&selected?)),
        };
        let _opening = lock(&self.inner.opening);
        if let Ok(loaded) = self.select(Some(name)) {
            return Ok(work(&loaded));
        }

        // The files of a wallet that is not loaded may have been deleted, replaced or overwritten.
        let unlisted = lock(&self.inner.unlisted).get(name).cloned();
        if let Some(unlisted) = unlisted.filter(LoadedWallet::matches_its_files) {
            return Ok(work(&unlisted));
        }
        self.close_unlisted(name);
        let wallet = Wallet::open(self.path_of(name)?)?;
        Ok(work(&self.add_unlisted(name, wallet)))
    }

    fn add_unlisted(&self, name: &str, wallet: Wallet) -> LoadedWallet {
        let added = LoadedWallet::with_wallet(name.to_owned(), wallet);
        lock(&self.inner.unlisted).insert(name.to_owned(), added.clone());
        added
    }

    fn close_unlisted(&self, name: &str) {
        let wallet = lock(&self.inner.unlisted).remove(name);
        if let Some(wallet) = wallet {
            wallet.unload();
        }
    }

    /// Closes the unlisted wallets whose files are gone or unusable, unless a call is using one.
    fn close_replaced(&self) {
        let Ok(_opening) = self.inner.opening.try_lock() else {
            return;
        };
        let unlisted = lock(&self.inner.unlisted).clone();
        for (name, wallet) in unlisted {
            if matches!(wallet.with_keys(|_| ()), Err(Error::Wallet(_))) {
                self.close_unlisted(&name);
            }
        }
    }

    /// Opens, as unlisted, each wallet on disk that has sent a transaction which is not confirmed.
    /// Syncing the wallet then rebroadcasts that transaction and reports its state. Blocking.
    fn open_senders(&self, context: &WalletContext) {
        // This is best effort: if the directory cannot be listed, no further wallet is opened.
        for name in self.names_on_disk().unwrap_or_default() {
            let _opening = lock(&self.inner.opening);
            // A wallet that cannot be opened reports that when its user selects it.
            if self.select(Some(&name)).is_err()
                && !lock(&self.inner.unlisted).contains_key(&name)
                && let Ok(Ok(wallet)) = self.path_of(&name).map(Wallet::open)
                && has_unconfirmed(context, &wallet)
            {
                self.add_unlisted(&name, wallet);
            }
        }
    }

    /// Submits the unconfirmed payments of all wallets on disk to the mempool. Blocking.
    pub fn submit_unconfirmed(&self, context: &WalletContext) {
        self.open_senders(context);
        for wallet in self.open_wallets() {
            if wallet.with_keys(|keys| has_unconfirmed(context, keys)).unwrap_or(false)
                && let Err(error) = wallet.with_synced(context, |_| ())
            {
                log::warn!(wallet = wallet.name(), %error, "cannot submit the wallet's payments");
            }
        }
    }

    fn loaded_wallets(&self) -> Vec<LoadedWallet> {
        self.loaded().values().cloned().collect()
    }

    /// Returns the loaded and the unlisted wallets.
    fn open_wallets(&self) -> Vec<LoadedWallet> {
        let mut wallets = self.loaded_wallets();
        wallets.extend(lock(&self.inner.unlisted).values().cloned());
        wallets
    }

    /// Returns those of `addresses` that belong to an open wallet. Blocking.
    pub fn owned(&self, coin_type: u32, addresses: &HashSet<PubkeyHash>) -> HashSet<PubkeyHash> {
        let mut owned = HashSet::new();
        if addresses.is_empty() {
            return owned;
        }
        for wallet in &self.open_wallets() {
            // A wallet that cannot be opened owns nothing.
            let _ = wallet.with_keys(|keys| {
                owned.extend(addresses.iter().filter(|hash| keys.watches(coin_type, hash)));
            });
        }
        owned
    }

    /// Subscribes to the events of all open wallets.
    pub fn subscribe(&self) -> Receiver<Events> {
        lock(&self.inner.events).subscribe()
    }

    /// The names of the loaded wallets.
    pub fn names(&self) -> Vec<String> {
        let loaded = self.loaded();
        let existing = loaded.iter().filter(|(_, wallet)| wallet.exists());
        existing.map(|(name, _)| name.clone()).collect()
    }

    /// The names of all wallets on disk.
    ///
    /// # Errors
    /// The wallet directory cannot be listed.
    pub fn names_on_disk(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        if self.path_of("").is_ok_and(|path| path.exists()) {
            names.push(String::new());
        }
        let entries = match fs::read_dir(self.dir()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(names),
            other => other?,
        };
        for entry in entries {
            names.extend(crate::wallet_name(&entry?.path()));
        }
        names.sort();
        Ok(names)
    }

    /// The path of the named wallet's file, whether or not it exists.
    ///
    /// # Errors
    /// The name is not a valid wallet name.
    pub fn path_of(&self, name: &str) -> Result<PathBuf, Error> {
        crate::wallet_file(&self.inner.data_dir, name)
            .map_err(|error| Error::InvalidName(error.to_string()))
    }

    /// Registers an opened or newly created wallet.
    ///
    /// # Errors
    /// A wallet with this name is already loaded.
    pub fn load(&self, name: &str, wallet: Wallet) -> Result<LoadedWallet, Error> {
        let _opening = lock(&self.inner.opening);
        self.close_unlisted(name);
        let mut loaded = self.loaded();
        // The default wallet has an entry even before its file is created.
        if !name.is_empty() && loaded.contains_key(name) {
            return Err(Error::AlreadyLoaded(name.to_owned()));
        }
        let added = LoadedWallet::with_wallet(name.to_owned(), wallet);
        loaded.insert(name.to_owned(), added.clone());
        Ok(added)
    }

    /// Opens and registers a wallet file.
    ///
    /// # Errors
    /// The file does not exist or cannot be opened, or the wallet is already loaded.
    pub fn load_from_disk(&self, name: &str) -> Result<LoadedWallet, Error> {
        let path = self.path_of(name)?;
        let open = || match Wallet::open(&path) {
            Err(WalletError::NotFound { path }) => Err(Error::FileNotFound(path)),
            other => Ok(other?),
        };
        let Some(loaded) = self.select(Some(name)).ok().filter(LoadedWallet::exists) else {
            return self.load(name, open()?);
        };
        // Each `send` calls this, so the files are parsed again only to report a failure.
        if !loaded.is_usable() {
            open()?;
        }
        match name {
            // The default wallet is loaded implicitly, so loading it again is not an error.
            "" => Ok(loaded),
            _ => Err(Error::AlreadyLoaded(name.to_owned())),
        }
    }

    /// Loads the wallets marked `load_on_startup` and checks that the default wallet can be opened.
    /// Failures are only logged, because the node works without wallets. Blocking.
    pub fn load_startup_wallets(&self) {
        if let Ok(default) = self.select(Some(""))
            && let Err(error) = default.with_keys(|_| ())
            && !matches!(error, Error::Wallet(WalletError::NotFound { .. }))
        {
            log::warn!(%error, "cannot open the default wallet");
        }

        let names = startup::names(&self.inner.data_dir).unwrap_or_else(|error| {
            log::warn!(%error, "cannot read the list of startup wallets");
            Vec::new()
        });
        for name in names {
            if let Err(error) = self.load_from_disk(&name) {
                log::warn!(wallet = name, %error, "cannot load wallet");
            }
        }
    }

    /// Syncs every open wallet, publishes its events, and rebroadcasts its pending transactions if
    /// requested. Returns `false` if the mempool has stopped, or if a wallet failed, which is
    /// logged. Blocking.
    pub fn sync(&self, context: &WalletContext, should_rebroadcast: bool) -> bool {
        let reader = context.reader();
        let tip = reader.tip();
        let tip = (tip.hash, tip.height);
        let previous_tip = lock(&self.inner.synced_at).replace(tip);
        // At the first sync and after a reorg, any wallet on disk may have a payment to
        // rebroadcast.
        if previous_tip.is_none_or(|block| !is_active(reader, block)) {
            self.open_senders(context);
        }
        self.close_replaced();
        if wait_for_mempool(context).is_err() {
            return false;
        }

        let start = previous_tip.unwrap_or(tip);
        let mut is_synced = true;
        let mut events = Vec::new();
        for wallet in self.open_wallets() {
            is_synced &= wallet.sync(context, should_rebroadcast, start, &mut events);
        }
        self.publish(events);
        is_synced
    }

    /// Syncs a wallet, which need not be loaded, publishes its events, and runs `read` on its log
    /// of changed payments. Also returns a handle that waits for the next change. Blocking.
    ///
    /// # Errors
    /// The wallet cannot be selected, opened or synced.
    pub fn follow<T>(
        &self,
        context: &WalletContext,
        name: Option<&str>,
        read: impl FnOnce(&OpenWallet<'_>, &mut ChangeLog) -> T,
    ) -> Result<(T, NextChange), Error> {
        let tips = context.chain.events().tip_changes();
        let tip = context.reader().tip();
        let start = lock(&self.inner.synced_at).unwrap_or((tip.hash, tip.height));
        wait_for_mempool(context)?;

        let mut events = Vec::new();
        let followed =
            self.with_any(name, |wallet| wallet.follow(context, start, &mut events, read));
        self.publish(events);
        // The outer error is from opening the wallet, and the inner one from syncing it.
        let (result, others) = followed??;
        Ok((result, NextChange { tips, others }))
    }

    fn publish(&self, events: Events) {
        if !events.is_empty() {
            // Sending fails without a subscriber, which is usual: only a terminal subscribes.
            let _ = lock(&self.inner.events).sender.send(events);
        }
    }

    /// Whether a new mempool transaction certainly concerns no open wallet. Never blocks.
    pub(super) fn all_ignore(&self, tx: &Transaction) -> bool {
        [&self.inner.loaded, &self.inner.unlisted].iter().all(|wallets| {
            wallets
                .try_lock()
                .is_ok_and(|wallets| wallets.values().all(|wallet| wallet.ignores(tx)))
        })
    }

    /// Runs the timers as if `elapsed` had passed (`mockscheduler`): wallets whose unlock timeout
    /// ends are locked, and transactions are rebroadcast if that would be due. Blocking.
    pub fn advance_timers(&self, context: &WalletContext, elapsed: Duration) {
        for wallet in self.loaded_wallets() {
            wallet.advance_unlock_timer(elapsed);
        }
        let should_rebroadcast = elapsed >= background::REBROADCAST_INTERVAL;
        self.sync(context, should_rebroadcast);
    }

    /// Adds a wallet to the startup list or removes it.
    ///
    /// # Errors
    /// The list cannot be updated.
    pub fn load_on_startup(&self, name: &str, should_load: bool) -> Result<(), Error> {
        // The lock serializes the read-modify-write of the list.
        let _loaded = self.loaded();
        startup::set(&self.inner.data_dir, name, should_load).map_err(Error::StartupListUpdate)
    }

    /// Unloads a wallet and drops its keys from memory.
    ///
    /// # Errors
    /// The wallet is neither loaded nor open without being listed.
    pub fn unload(&self, name: &str) -> Result<(), Error> {
        let _opening = lock(&self.inner.opening);
        let loaded = self.loaded().remove(name);
        let unlisted = lock(&self.inner.unlisted).get(name).cloned();
        let is_open = |wallet: &LoadedWallet| wallet.with_keys(|_| ()).is_ok();
        let wallet = loaded.or_else(|| unlisted.filter(is_open)).ok_or(Error::NotLoaded)?;
        wallet.unload();
        lock(&self.inner.unlisted).insert(name.to_owned(), wallet);
        Ok(())
    }

    fn loaded(&self) -> MutexGuard<'_, BTreeMap<String, LoadedWallet>> {
        // Poisoning is ignored: single inserts and removals cannot leave the map inconsistent.
        lock(&self.inner.loaded)
    }
}

/// Waits until the mempool has finished its current change, so that no wallet sees half a
/// replacement. Any query does that, because the mempool responds only between two changes.
fn wait_for_mempool(context: &WalletContext) -> Result<(), Error> {
    context.mempool.info_blocking()?;
    Ok(())
}
