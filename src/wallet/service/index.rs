//! The wallet index: the database to which a large wallet moves its transactions, and
//! from which it resumes at the next start (decision 31 in `docs/dev/decisions`).
//!
//! A *checkpoint* writes the rows that the transaction store has in memory to the index. A start
//! resumes from the last checkpoint, and replays the later blocks and history records. The
//! *history* is the append-only file with a record of each wallet transaction.
//!
//! It holds only what the chain and the wallet's history also hold. An index that does not match
//! them or the wallet's keys, or that cannot be read, is deleted and built again.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use quarry_chain::ChainReader;
use quarry_chain::storage::{self, StorageError, TableDb, mentions_disk_failure, network_path};
use quarry_core::os::files::create_private_dir_all;
use quarry_core::primitives::PubkeyHash;
use quarry_core::util::limits::small_in_tests;
use quarry_core::util::log;

use super::active_chain::{is_active, is_used_up_to};
use super::context::WalletContext;
use super::error::{Error, db_read};
use crate::{TxStore, Wallet, coinbase_confirmations};

/// The directory of the indexes, within that of a network.
pub const INDEX_DIRECTORY: &str = "wallet-index";
const FORMAT_VERSION: u32 = 4;

/// Rows in memory at which a checkpoint is written: those of 3,000 rewards, or about 1 MiB. With
/// more, a start would replay more blocks; with fewer, small wallets would each open a database.
fn checkpoint_rows() -> usize {
    small_in_tests(6_000, 24)
}

/// Rows replayed by a start at which a checkpoint is written. The limit is lower, because every
/// later start would replay them again.
fn replayed_rows() -> usize {
    checkpoint_rows() / 20
}

/// The index of one wallet on one network. It exists on disk from its first checkpoint on.
pub(super) struct Index {
    /// The database's directory.
    dir: PathBuf,
    /// The format version and the chain ID, which an existing database must match.
    identity: Vec<u8>,
    /// `None` until a checkpoint has been loaded or written.
    db: Option<TableDb>,
    /// How many bytes of the history the store includes. `None` once that is all of them.
    pub(super) restored: Option<u64>,
    /// Set from a rewind or a long replay until a checkpoint includes the whole history. Without
    /// that checkpoint, each start would repeat the work.
    is_stale: bool,
}

impl Index {
    pub(super) fn new(context: &WalletContext, wallet: &Wallet) -> Self {
        let spec = context.spec();
        let data_dir = &context.data_dir;
        let name = wallet
            .path()
            .strip_prefix(data_dir)
            .expect("the service loads only the wallets of its data directory");
        Self {
            dir: network_path(data_dir, spec).join(INDEX_DIRECTORY).join(name.with_extension("db")),
            identity: [&FORMAT_VERSION.to_be_bytes()[..], spec.chain_id().as_bytes()].concat(),
            db: None,
            restored: Some(0),
            is_stale: false,
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.dir
    }

    pub(super) const fn is_open(&self) -> bool {
        self.db.is_some()
    }

    /// Returns the store of the last checkpoint, rewound to the view's chain. Returns `None` if
    /// there is no checkpoint that is right for a wallet with the addresses `watched`.
    pub(super) fn resume(
        &mut self,
        context: &WalletContext,
        view: &ChainReader,
        wallet: &Wallet,
        watched: impl Iterator<Item = PubkeyHash>,
    ) -> Result<Option<TxStore>, Error> {
        if !self.dir.exists() {
            return Ok(None);
        }
        match TableDb::open(&self.dir, &self.identity) {
            Ok(db) => match self.load(db, context, view, wallet, &watched.collect()) {
                Ok(Some(store)) if self.check().is_ok() => return Ok(Some(store)),
                Ok(_) | Err(Error::IndexUnreadable(_)) => *self = Self::new(context, wallet),
                Err(error) => return Err(error),
            },
            // After a disk failure, or while it is in use, the index may be intact. Keep it.
            Err(error) if mentions_disk_failure(&error.to_string()) => {
                return Err(self.error(error));
            }
            Err(error @ StorageError::InUse(_)) => return Err(self.error(error)),
            Err(error) => log::debug!(%error, "cannot open the wallet index"),
        }
        log::info!(
            index = %self.dir.display(),
            "the wallet index is outdated or unreadable, and is built again"
        );
        self.delete()?;
        Ok(None)
    }

    /// Returns the store of the checkpoint in `db`, if it fits the history, the chain and the keys.
    fn load(
        &mut self,
        db: TableDb,
        context: &WalletContext,
        view: &ChainReader,
        wallet: &Wallet,
        watched: &HashSet<PubkeyHash>,
    ) -> Result<Option<TxStore>, Error> {
        let maturity = coinbase_confirmations(context.spec());
        let owns = |hash: &PubkeyHash| watched.contains(hash);
        let Some((mut store, mark)) = TxStore::resume(&db, maturity, &owns) else {
            return Ok(None);
        };
        self.db = Some(db);
        self.restored = Some(mark.length);
        if wallet.history_file().mark(mark.length)? != mark
            || !store.used_addresses().is_subset(watched)
            || !self.rewind(context, view, wallet, &mut store)?
        {
            return Ok(None);
        }

        // An address that was added after the checkpoint may have older transactions.
        let mut may_be_used = view.history_filter();
        for hash in watched.difference(&store.used_addresses()) {
            if may_be_used(hash) && is_used_up_to(view, hash, store.tip_height())? {
                return Ok(None);
            }
        }
        Ok(Some(store))
    }

    /// Disconnects blocks from the store until its tip is on the view's chain, with checkpoints
    /// that bound its memory. Returns `false` if the chain database lacks one of the blocks.
    pub(super) fn rewind(
        &mut self,
        context: &WalletContext,
        view: &ChainReader,
        wallet: &Wallet,
        store: &mut TxStore,
    ) -> Result<bool, Error> {
        let old_tip = store.tip();
        let mut is_rewound = true;
        while !is_active(view, store.tip()) {
            context.check_shutdown()?;
            let (hash, height) = store.tip();
            let Some(block) = db_read(view.block_at(&hash, height))? else {
                is_rewound = false;
                break;
            };
            store.disconnect(&hash, height, &block);
            self.checkpoint_if_due(wallet, store)?;
        }
        self.is_stale |= self.is_open() && store.tip() != old_tip;
        Ok(is_rewound)
    }

    /// Notes that the store includes the whole history.
    pub(super) fn finish_restore(&mut self, store: &mut TxStore) {
        self.restored = None;
        self.is_stale |= self.is_open() && store.rows_in_memory() >= replayed_rows();
    }

    /// Whether the store has many rows in memory, or has done work that a start should not repeat.
    pub(super) fn is_checkpoint_due(&self, store: &mut TxStore) -> bool {
        store.rows_in_memory() >= checkpoint_rows() || (self.is_stale && self.restored.is_none())
    }

    /// Writes a checkpoint if one is due. The first one creates the database.
    pub(super) fn checkpoint_if_due(
        &mut self,
        wallet: &Wallet,
        store: &mut TxStore,
    ) -> Result<(), Error> {
        self.check()?;
        if !self.is_checkpoint_due(store) {
            return Ok(());
        }

        let db = match &self.db {
            Some(db) => db.clone(),
            None => self.create()?,
        };
        let history = wallet.history_file();
        let length = match self.restored {
            Some(length) => length,
            None => {
                let length = history.sync()?;
                self.is_stale = false;
                length
            }
        };
        let written = store.checkpoint(&db, history.mark(length)?);
        self.check()?;
        written.map_err(|error| self.error(error))
    }

    fn create(&mut self) -> Result<TableDb, Error> {
        // An aborted rescan may have left checkpoints of another store.
        self.delete()?;
        create_private_dir_all(&self.dir).map_err(|error| self.error(error))?;
        let db = TableDb::open(&self.dir, &self.identity).map_err(|error| self.error(error))?;
        Ok(self.db.insert(db).clone())
    }

    /// Fails if a read has failed, so that the store's results since the last check may be wrong.
    pub(super) fn check(&self) -> Result<(), Error> {
        match self.db.as_ref().and_then(TableDb::failure) {
            Some(reason) => Err(Error::IndexUnreadable(reason.to_owned())),
            None => Ok(()),
        }
    }

    /// Deletes the index, which no store may be using. RocksDB removes only its own files.
    pub(super) fn delete(&self) -> Result<(), Error> {
        if !self.dir.exists() {
            return Ok(());
        }
        storage::destroy(&self.dir).map_err(|error| self.error(error))
    }

    fn error(&self, error: impl std::fmt::Display) -> Error {
        Error::Database(format!("cannot write the wallet index {}: {error}", self.dir.display()))
    }
}
