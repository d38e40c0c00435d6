//! The [`Wallet`] handle: creating, opening, backing up and modifying a wallet file that several
//! processes may share.
//!
//! A wallet has three files: the *wallet file* with its keys, the *journal* of its outgoing
//! transactions and newest addresses, and the *history* of all its transactions. The *wallet ID* is
//! the hash of the master public key, so all copies of a wallet have the same one. A *payment ID*
//! is a client's idempotency key for a payment.
//!
//! Every modification takes the write lock, reloads other processes' changes, writes, and only then
//! updates the in-memory state. Two processes therefore never reveal the same address, and a failed
//! write changes nothing.
//!
//! Methods block on disk I/O, and those that take a passphrase compute for a few tenths of a
//! second. Do not call them on the async executor.

use std::collections::HashSet;
use std::fmt;
use std::path::{Path, PathBuf};

use quarry_core::primitives::{PubkeyHash, sha256, unix_now};

use super::copies;
use super::error::WalletError;
use super::files::{adopt_abandoned, adopt_ids, check_vacant};
use super::keychain::encryption::KdfParams;
use super::keychain::hd;
use super::keychain::mnemonic::{self, Entropy};
use super::keychain::secrets::{Unlocked, load_plain_secret, store_secret};
use super::paths::data_files;
use super::persist::address_index::AddressIndex;
use super::persist::format::WalletFile;
use super::persist::history::History;
use super::persist::io::{self, FileHash, FileStamp, WriteLock};
use super::persist::journal::Journal;

/// An open wallet.
///
/// # Security
/// An encrypted wallet opens locked: it can list, derive and recognize addresses, but cannot sign.
/// Secrets are zeroized when the wallet is locked or dropped, and never appear in `Debug` output or
/// errors.
pub struct Wallet {
    /// The path of the wallet file.
    pub(super) path: PathBuf,
    /// The content of the wallet file, plus the addresses that so far only the journal records.
    pub(super) file: WalletFile,
    /// The location of each address in `file`.
    pub(super) address_index: AddressIndex,
    /// Outgoing transactions, and addresses not yet written to the wallet file.
    pub(super) journal: Journal,
    /// Number of changes to the set of descriptors since the wallet was opened.
    key_changes: u64,
    /// The secrets, or `None` if the wallet is locked or watch-only.
    pub(super) unlocked: Option<Unlocked>,
    /// Addresses already verified against the seed, which later unlocks skip.
    pub(super) verified_addresses: HashSet<PubkeyHash>,
    /// Metadata of the wallet file when it was last read or written.
    stamp: Option<FileStamp>,
    /// Hash of the wallet file when it was last read or written, to avoid parsing it again.
    hash: FileHash,
}

impl fmt::Debug for Wallet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Wallet")
            .field("path", &self.path)
            .field("encrypted", &self.is_encrypted())
            .field("locked", &self.is_locked())
            .field("addresses", &self.address_index.len())
            .finish_non_exhaustive()
    }
}

/// Creating, opening and reloading.
impl Wallet {
    /// Creates an unlocked wallet with a new 12-word recovery phrase, creating its directory if
    /// needed.
    ///
    /// # Errors
    /// [`WalletError::AlreadyExists`], [`WalletError::EmptyPassphrase`], or an I/O error.
    pub fn create(path: impl AsRef<Path>, passphrase: Option<&str>) -> Result<Self, WalletError> {
        Self::create_with(path, passphrase, KdfParams::DEFAULT, unix_now())
    }

    /// Like [`create`](Self::create), with custom KDF parameters, and `now` as the creation time.
    ///
    /// # Errors
    /// See [`create`](Self::create).
    pub fn create_with(
        path: impl AsRef<Path>,
        passphrase: Option<&str>,
        kdf: KdfParams,
        now: u64,
    ) -> Result<Self, WalletError> {
        let entropy = Entropy::generate()?;
        Self::write_new(path.as_ref(), entropy, passphrase, kdf, now, |_, _| Ok(()))
    }

    /// Creates a wallet in `data_dir` from an English BIP39 phrase of 12, 15, 18, 21 or 24 words. Call
    /// [`discover`](Self::discover) afterwards to find its used addresses.
    ///
    /// # Errors
    /// [`WalletError::BadPhrase`], and the errors of [`create`](Self::create).
    pub fn restore(
        path: impl AsRef<Path>,
        data_dir: &Path,
        phrase: &str,
        passphrase: Option<&str>,
        kdf: KdfParams,
    ) -> Result<Self, WalletError> {
        let entropy = Entropy::from_phrase(phrase)?;
        let prepare = |lock: &WriteLock, id| {
            // A data directory must not hold the same phrase both encrypted and in clear text.
            match passphrase {
                Some(_) => copies::check_no_clear_copy(data_dir, id)?,
                None => copies::check_no_encrypted_copy(data_dir, id)?,
            }
            adopt_ids(lock, id, data_dir)
        };
        Self::write_new(path.as_ref(), entropy, passphrase, kdf, unix_now(), prepare)
    }

    /// Writes a new wallet with this entropy. Before it writes, and once the path is known to be
    /// vacant, it calls `prepare` with the wallet ID.
    fn write_new(
        path: &Path,
        entropy: Entropy,
        passphrase: Option<&str>,
        kdf: KdfParams,
        now: u64,
        prepare: impl FnOnce(&WriteLock, PubkeyHash) -> Result<(), WalletError>,
    ) -> Result<Self, WalletError> {
        if passphrase == Some("") {
            return Err(WalletError::EmptyPassphrase);
        }
        io::create_parent_dir(path)?;
        let lock = WriteLock::acquire(path)?;

        let unlocked = Unlocked::new(entropy);
        let mut file = WalletFile::new(unlocked.id()?, now);
        check_vacant(&lock, &file.id)?;
        prepare(&lock, file.id)?;
        store_secret(&mut file, &unlocked.entropy, passphrase, kdf)?;
        let hash = file.save(&lock)?;
        Self::from_file(path, file, hash, Some(unlocked))
    }

    /// Creates a wallet without private keys, with `now` as its creation time.
    pub fn create_watch_only(path: &Path, now: u64) -> Result<Self, WalletError> {
        io::create_parent_dir(path)?;
        let lock = WriteLock::acquire(path)?;
        // There is no seed to derive the wallet ID from.
        let mut id = PubkeyHash::ZERO.to_bytes();
        mnemonic::fill_random(&mut id)?;
        let mut file = WalletFile::new(PubkeyHash::from_bytes(id), now);
        check_vacant(&lock, &file.id)?;
        file.watch_only = true;
        let hash = file.save(&lock)?;
        let secrets = None;
        Self::from_file(path, file, hash, secrets)
    }

    /// Restores the backup at `backup_path` to `path` in `data_dir`, validating it as
    /// [`open`](Self::open) does. The backup's journal and history, if any, are restored too.
    ///
    /// # Errors
    /// [`WalletError::AlreadyExists`], the errors of opening the backup, or an I/O error.
    pub fn restore_file(
        path: impl AsRef<Path>,
        data_dir: &Path,
        backup_path: impl AsRef<Path>,
    ) -> Result<Self, WalletError> {
        let path = path.as_ref();
        // Opening the backup also applies the addresses recorded only in its journal.
        let backup = Self::open(backup_path)?;
        io::create_parent_dir(path)?;
        let lock = WriteLock::acquire(path)?;
        let mut file = backup.file.clone();
        check_vacant(&lock, &file.id)?;
        if !backup.is_encrypted() {
            copies::check_no_encrypted_copy(data_dir, file.id)?;
        }

        adopt_ids(&lock, file.id, data_dir)?;
        adopt_abandoned(&lock, file.id, data_dir, &backup.journal)?;
        let hash = backup.copy_to(&lock, &mut file)?;
        Self::from_file(path, file, hash, backup.unlocked)
    }

    /// Builds the handle for a wallet file that was just read or written, and replays its journal.
    fn from_file(
        path: &Path,
        file: WalletFile,
        hash: FileHash,
        unlocked: Option<Unlocked>,
    ) -> Result<Self, WalletError> {
        let mut wallet = Self {
            stamp: FileStamp::of(path),
            hash,
            path: path.to_owned(),
            address_index: AddressIndex::of(&file, AddressIndex::default()),
            journal: Journal::open(path, file.id)?,
            key_changes: 0,
            file,
            unlocked,
            verified_addresses: HashSet::new(),
        };
        // Only a node reads the history. Open it anyway, so that every command fails if it is
        // unreadable or accessible to other users.
        drop(wallet.history_file().lines()?);
        wallet.apply_journal();
        Ok(wallet)
    }

    /// Opens a wallet file. An encrypted wallet opens locked.
    ///
    /// # Errors
    /// [`WalletError::NotFound`], [`WalletError::Symlink`], [`WalletError::WrongMode`],
    /// [`WalletError::Corrupt`], [`WalletError::UnknownVersion`], [`WalletError::KdfOutOfBounds`],
    /// or an I/O error.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, WalletError> {
        let path = path.as_ref();
        // Take the stamp before reading, so that a concurrent replacement triggers a later reload.
        let stamp = FileStamp::of(path);
        let (file, hash) = read_wallet_file(path)?;
        let unlocked = load_plain_secret(&file, path)?;
        Ok(Self { stamp, ..Self::from_file(path, file, hash, unlocked)? })
    }

    /// Writes a backup to the new path `copy`, with a journal and a history unless they are empty.
    ///
    /// # Security
    /// The backup contains the wallet's secrets, protected by the current passphrase, if any.
    ///
    /// # Errors
    /// [`WalletError::AlreadyExists`], or an I/O error.
    pub fn back_up(&mut self, copy: impl AsRef<Path>) -> Result<(), WalletError> {
        self.refresh_journal()?;
        self.reload()?;
        // A wallet that was in use at the path has left a lock file, whereas a backup leaves none.
        let was_in_use = copy.as_ref().with_added_extension("lock").exists();
        WriteLock::for_backup(copy.as_ref(), |lock| {
            check_vacant(lock, &self.file.id)?;
            // A journal or history may remain at the path. If an earlier backup left them, remove
            // them: they are outdated, and `copy_to` would prefer their records to ours. If a
            // wallet that was in use left them, keep them, because its payment IDs may exist
            // nowhere else.
            if !was_in_use {
                for leftover in data_files(lock.path()).iter().filter(|file| file.exists()) {
                    std::fs::remove_file(leftover)
                        .map_err(|source| io::io_error("remove", leftover, source))?;
                }
            }
            self.copy_to(lock, &mut self.file.clone()).map(drop)
        })
    }

    /// Writes a copy with the wallet's transactions and locked coins, but without any key, to the new path
    /// `copy`.
    pub(crate) fn save_without_keys(&self, copy: &Path) -> Result<(), WalletError> {
        let mut file = self.file.without_keys();
        WriteLock::for_backup(copy, |lock| self.copy_to(lock, &mut file).map(drop))
    }

    /// Writes `file` to the path of `lock`, and merges this wallet's journal and history into any that
    /// remain there. The wallet file is written last, so an interrupted copy leaves no wallet.
    fn copy_to(&self, lock: &WriteLock, file: &mut WalletFile) -> Result<FileHash, WalletError> {
        let mut journal = Journal::open(lock.path(), self.file.id)?;
        journal.merge(&self.journal);
        journal.save(lock)?;
        // Later records win, so a surviving history goes after the copied one.
        History::new(lock.path(), self.file.id).prepend(lock, self.history_file().lines()?)?;
        file.save(lock)
    }

    /// Returns the files in `data_dir` that have this wallet's recovery phrase in clear text.
    pub fn clear_copies(&self, data_dir: &Path) -> Vec<PathBuf> {
        copies::clear_copies(data_dir, self.file.id)
    }

    /// Returns whether the wallet has a phrase or a descriptor. A copy in a snapshot has neither.
    pub(crate) const fn has_keys(&self) -> bool {
        self.has_private_keys() || !self.file.imports.is_empty()
    }

    /// Loads changes made by other processes. If another process set or changed the passphrase,
    /// this handle becomes locked.
    ///
    /// # Errors
    /// The errors of [`open`](Self::open), or [`WalletError::Replaced`] if the file now contains a
    /// different wallet.
    pub fn refresh(&mut self) -> Result<(), WalletError> {
        self.refresh_journal()?;
        let is_unchanged = self.stamp.is_some() && FileStamp::of(&self.path) == self.stamp;
        if is_unchanged { Ok(()) } else { self.reload() }
    }

    /// Applies new journal entries.
    pub(super) fn refresh_journal(&mut self) -> Result<(), WalletError> {
        self.journal.refresh()?;
        self.apply_revealed();
        Ok(())
    }

    /// Reloads the wallet file if its content hash changed, regardless of its stamp.
    pub(super) fn reload(&mut self) -> Result<(), WalletError> {
        let stamp = FileStamp::of(&self.path);
        if self.hash != io::hash(&self.path)? {
            let (file, hash) = read_wallet_file(&self.path)?;
            self.accept_reloaded(file)?;
            self.hash = hash;
        }
        self.stamp = stamp;
        Ok(())
    }

    /// Verifies a revision of the wallet file that another process wrote, and makes it the current one.
    fn accept_reloaded(&mut self, file: WalletFile) -> Result<(), WalletError> {
        if file.id != self.file.id {
            return Err(WalletError::Replaced { path: self.path.clone() });
        }
        let has_same_secret =
            file.phrase == self.file.phrase && file.encryption == self.file.encryption;
        if !has_same_secret {
            self.unlocked = load_plain_secret(&file, &self.path)?;
        } else if let Some(unlocked) = &mut self.unlocked {
            unlocked.check(&file, &self.path, |hash| self.address_index.get(hash).is_none())?;
        }
        self.set_file(file);
        Ok(())
    }

    /// Applies `change` to the up-to-date wallet file under the write lock. On success the change
    /// is durable. `change` also gets the secrets, if the wallet is unlocked.
    pub(super) fn modify<T>(
        &mut self,
        change: impl FnOnce(&mut WalletFile, Option<&mut Unlocked>) -> Result<T, WalletError>,
    ) -> Result<T, WalletError> {
        let lock = WriteLock::acquire(&self.path)?;
        self.refresh_journal()?;
        self.reload()?;
        let mut file = self.file.clone();
        let result = change(&mut file, self.unlocked.as_mut())?;
        self.hash = file.save(&lock)?;
        self.stamp = FileStamp::of(&self.path);
        self.set_file(file);
        Ok(result)
    }

    /// Applies `change` to the up-to-date journal under the write lock.
    pub(super) fn modify_journal(
        &mut self,
        change: impl FnOnce(&mut Journal, &WriteLock) -> Result<(), WalletError>,
    ) -> Result<(), WalletError> {
        let lock = WriteLock::acquire(&self.path)?;
        self.refresh_journal()?;
        change(&mut self.journal, &lock)
    }

    /// Replaces the in-memory wallet file, and updates the state that derives from it.
    fn set_file(&mut self, file: WalletFile) {
        self.address_index = AddressIndex::of(&file, std::mem::take(&mut self.address_index));
        if !file.has_keys_of(&self.file) {
            self.key_changes = self.key_changes.wrapping_add(1);
        }
        self.file = file;
        self.apply_journal();
    }

    /// Reapplies the journal on top of a wallet file that was just read or written.
    fn apply_journal(&mut self) {
        self.prune_revealed();
        self.apply_revealed();
    }
}

/// Properties of the wallet.
impl Wallet {
    /// Returns the path of the wallet file.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the number of journal lines skipped because they are corrupt or belong to another
    /// wallet.
    #[must_use]
    pub const fn corrupt_journal_lines(&self) -> u64 {
        self.journal.corrupt_lines()
    }

    /// Returns whether the wallet has a passphrase.
    #[must_use]
    pub fn is_encrypted(&self) -> bool {
        self.file.encryption.is_some()
    }

    /// Returns whether signing needs [`unlock`](Self::unlock) first. A watch-only wallet is never
    /// locked.
    #[must_use]
    pub fn is_locked(&self) -> bool {
        self.unlocked.is_none() && self.has_private_keys()
    }

    /// Returns whether the wallet has private keys, locked or not.
    #[must_use]
    pub const fn has_private_keys(&self) -> bool {
        !self.file.watch_only
    }

    /// Returns how often the set of descriptors has changed since the wallet was opened. Data
    /// cached from the descriptors stays valid while this number is unchanged.
    #[must_use]
    pub const fn key_changes(&self) -> u64 {
        self.key_changes
    }

    /// Returns the wallet's creation time, in Unix seconds.
    #[must_use]
    pub const fn created(&self) -> u64 {
        self.file.created()
    }

    /// Returns the wallet file's format version.
    #[must_use]
    pub const fn format_version(&self) -> u32 {
        self.file.version()
    }

    /// Returns the BIP32 master key fingerprint, by which PSBT signers recognize their keys.
    #[must_use]
    pub(crate) const fn fingerprint(&self) -> [u8; 4] {
        hd::fingerprint(&self.file.id)
    }
}

/// Reads and validates a wallet file. Returns its content and the hash of its bytes.
fn read_wallet_file(path: &Path) -> Result<(WalletFile, FileHash), WalletError> {
    let bytes = io::read(path)?;
    Ok((WalletFile::parse(&bytes, path)?, sha256(&bytes)))
}
