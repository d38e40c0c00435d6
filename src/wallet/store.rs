//! The wallet itself: one HD key tree in one file, open in this process and perhaps in others.
//!
//! Every change takes the file's lock, takes up what others wrote, writes, and only then changes what this handle shows. So two
//! processes never hand out one address, and a failed write changes nothing. The calls block on the disk, and those that take a
//! passphrase compute for some tenths of a second: keep them off the async executor.

use std::collections::HashSet;
use std::fmt;
use std::path::{Path, PathBuf};

use crate::primitives::{PubkeyHash, sha256, unix_now};

use super::disk::{self, FileHash, Stamp, WriteLock};
use super::error::WalletError;
use super::file::WalletFile;
use super::hd;
use super::log::SentLog;
use super::phrase::{self, Entropy};
use super::places::Places;
use super::seal::KdfParams;
use super::secret::{checked_plain_secret, put_secret};
use super::unlocked::Unlocked;

/// An open wallet.
///
/// # Security
/// An encrypted wallet opens locked: it lists and makes addresses and tells what it owns, and cannot sign. Secrets are
/// wiped when the wallet is locked or dropped, and are in no `Debug` form and no error.
pub struct Wallet {
    pub(super) path: PathBuf,
    pub(super) file: WalletFile,
    /// Where in `file` an address stands.
    pub(super) places: Places,
    /// The payments that were sent.
    pub(super) log: SentLog,
    /// How often the set of descriptors has changed since the wallet was opened.
    key_changes: u64,
    pub(super) unlocked: Option<Unlocked>,
    /// Addresses that an unlocking has checked: the next one need not.
    pub(super) checked: HashSet<PubkeyHash>,
    /// Of the file that was read or written last.
    stamp: Option<Stamp>,
    /// Of the same file: while that is there, it need not be parsed again.
    hash: FileHash,
}

impl fmt::Debug for Wallet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Wallet")
            .field("path", &self.path)
            .field("encrypted", &self.is_encrypted())
            .field("locked", &self.is_locked())
            .field("addresses", &self.places.len())
            .finish_non_exhaustive()
    }
}

/// Making, opening and reloading.
impl Wallet {
    /// Makes a new wallet, with a new phrase of 12 words, at a place where nothing is. Creates the folder if needed.
    /// The wallet is unlocked.
    ///
    /// # Errors
    /// [`WalletError::AlreadyExists`], [`WalletError::EmptyPassphrase`], or why the disk refused.
    pub fn create(path: impl AsRef<Path>, passphrase: Option<&str>) -> Result<Self, WalletError> {
        Self::create_with(path, passphrase, KdfParams::DEFAULT)
    }

    /// [`create`](Self::create) with a chosen cost of the passphrase.
    ///
    /// # Errors
    /// As `create`.
    pub fn create_with(
        path: impl AsRef<Path>,
        passphrase: Option<&str>,
        kdf: KdfParams,
    ) -> Result<Self, WalletError> {
        Self::write_new(path.as_ref(), Entropy::generate()?, passphrase, kdf)
    }

    /// Makes the wallet of an existing BIP39 phrase (English; 12, 15, 18, 21 or 24 words). It knows no addresses yet:
    /// see [`discover`](Self::discover).
    ///
    /// # Errors
    /// [`WalletError::BadPhrase`], and as [`create`](Self::create).
    pub fn restore(
        path: impl AsRef<Path>,
        phrase: &str,
        passphrase: Option<&str>,
    ) -> Result<Self, WalletError> {
        Self::restore_with(path, phrase, passphrase, KdfParams::DEFAULT)
    }

    /// [`restore`](Self::restore) with a chosen cost of the passphrase.
    ///
    /// # Errors
    /// As `restore`.
    pub fn restore_with(
        path: impl AsRef<Path>,
        phrase: &str,
        passphrase: Option<&str>,
        kdf: KdfParams,
    ) -> Result<Self, WalletError> {
        Self::write_new(
            path.as_ref(),
            Entropy::from_phrase(phrase)?,
            passphrase,
            kdf,
        )
    }

    fn write_new(
        path: &Path,
        entropy: Entropy,
        passphrase: Option<&str>,
        kdf: KdfParams,
    ) -> Result<Self, WalletError> {
        if passphrase == Some("") {
            return Err(WalletError::EmptyPassphrase);
        }
        disk::make_folder(path)?;
        let lock = WriteLock::acquire(path)?;
        lock.check_vacant()?;
        let unlocked = Unlocked::new(entropy);
        let mut file = WalletFile::new(unlocked.id()?, unix_now());
        put_secret(&mut file, &unlocked.entropy, passphrase, kdf)?;
        let hash = file.save(&lock)?;
        Self::of_file(path, file, hash, Some(unlocked))
    }

    /// Makes a wallet that has no private keys and watches what is imported into it.
    ///
    /// # Errors
    /// [`WalletError::AlreadyExists`], or why the disk refused.
    pub fn create_watch_only(path: impl AsRef<Path>) -> Result<Self, WalletError> {
        let path = path.as_ref();
        disk::make_folder(path)?;
        let lock = WriteLock::acquire(path)?;
        lock.check_vacant()?;
        let mut id = [0; 20];
        phrase::fill_random(&mut id)?;
        let mut file = WalletFile::new(PubkeyHash::from_bytes(id), unix_now());
        file.watch_only = true;
        let hash = file.save(&lock)?;
        Self::of_file(path, file, hash, None)
    }

    /// Makes a copy of a wallet file the wallet of another place, after the same checks as [`open`](Self::open). Payments are taken
    /// along where their log is beside the copy.
    ///
    /// # Errors
    /// [`WalletError::AlreadyExists`], those of opening the copy, or why the disk refused.
    pub fn restore_file(
        path: impl AsRef<Path>,
        copy: impl AsRef<Path>,
    ) -> Result<Self, WalletError> {
        let path = path.as_ref();
        // With the addresses that its log alone knows.
        let mut copied = Self::open(copy)?;
        disk::make_folder(path)?;
        let lock = WriteLock::acquire(path)?;
        lock.check_vacant()?;
        // A log that outlived its wallet knows more than the copy's.
        let mut there = SentLog::new(path, copied.file.id);
        there.refresh()?;
        let has_payments = |log: &SentLog| log.sent().iter().next().is_some();
        if !has_payments(&there) && has_payments(&copied.log) {
            copied.log.copy_to(&lock)?;
        }
        let hash = copied.file.save(&lock)?;
        Self::of_file(path, copied.file, hash, copied.unlocked)
    }

    fn of_file(
        path: &Path,
        file: WalletFile,
        hash: FileHash,
        unlocked: Option<Unlocked>,
    ) -> Result<Self, WalletError> {
        let mut wallet = Self {
            stamp: Stamp::of(path),
            hash,
            path: path.to_owned(),
            places: Places::of(&file, Places::default()),
            log: SentLog::new(path, file.id),
            key_changes: 0,
            file,
            unlocked,
            checked: HashSet::new(),
        };
        wallet.log.refresh()?;
        wallet.take_in_log();
        Ok(wallet)
    }

    /// Opens the wallet of a file. An encrypted one is locked.
    ///
    /// # Errors
    /// [`WalletError::NotFound`], [`WalletError::Symlink`], [`WalletError::WrongMode`], [`WalletError::Corrupt`],
    /// [`WalletError::UnknownVersion`], [`WalletError::KdfOutOfBounds`], or why the disk refused.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, WalletError> {
        let path = path.as_ref();
        // Before reading: a file that comes in between is read again later.
        let stamp = Stamp::of(path);
        let (file, hash) = read(path)?;
        let unlocked = checked_plain_secret(&file, path)?;
        Ok(Self {
            stamp,
            ..Self::of_file(path, file, hash, unlocked)?
        })
    }

    /// Writes a copy of the file to a place where nothing is, and beside it the log of payments that need care.
    ///
    /// # Security
    /// The copy is as secret as the wallet, and has the passphrase that the wallet has now.
    ///
    /// # Errors
    /// [`WalletError::AlreadyExists`], or why the disk refused.
    pub fn back_up(&mut self, copy: impl AsRef<Path>) -> Result<(), WalletError> {
        self.refresh_log()?;
        self.reload()?;
        let lock = WriteLock::acquire(copy.as_ref())?;
        lock.check_vacant()?;
        if self.log.sent().iter().next().is_some() {
            self.log.copy_to(&lock)?;
        }
        self.file.save(&lock).map(drop)
    }

    /// Takes up what another process changed. A wallet whose passphrase was changed or set elsewhere is locked after.
    ///
    /// # Errors
    /// As [`open`](Self::open); [`WalletError::Replaced`] if the file now holds another wallet.
    pub fn refresh(&mut self) -> Result<(), WalletError> {
        self.refresh_log()?;
        match self.stamp {
            Some(seen) if Stamp::of(&self.path) == Some(seen) => Ok(()),
            _ => self.reload(),
        }
    }

    /// Takes in what was added to the log.
    pub(super) fn refresh_log(&mut self) -> Result<(), WalletError> {
        if self.log.refresh()? {
            self.take_over_payments();
        }
        self.take_in_issued();
        Ok(())
    }

    /// Takes up the file if a byte of it has changed, whatever its stamp says.
    pub(super) fn reload(&mut self) -> Result<(), WalletError> {
        let stamp = Stamp::of(&self.path);
        if self.hash != disk::hash(&self.path)? {
            let (file, hash) = read(&self.path)?;
            self.adopt(file)?;
            self.hash = hash;
        }
        self.stamp = stamp;
        Ok(())
    }

    fn adopt(&mut self, file: WalletFile) -> Result<(), WalletError> {
        if file.id != self.file.id {
            return Err(WalletError::Replaced {
                path: self.path.clone(),
            });
        }
        let same_secret =
            file.phrase == self.file.phrase && file.encryption == self.file.encryption;
        if same_secret {
            if let Some(unlocked) = &mut self.unlocked {
                unlocked.check(&file, &self.path, |hash| self.places.get(hash).is_none())?;
            }
        } else {
            self.unlocked = checked_plain_secret(&file, &self.path)?;
        }
        self.put(file);
        Ok(())
    }

    /// Changes the file under its lock: what `change` returns was written.
    pub(super) fn modify<T>(
        &mut self,
        change: impl FnOnce(&mut WalletFile, Option<&mut Unlocked>) -> Result<T, WalletError>,
    ) -> Result<T, WalletError> {
        let lock = WriteLock::acquire(&self.path)?;
        self.refresh_log()?;
        self.reload()?;
        let mut file = self.file.clone();
        let result = change(&mut file, self.unlocked.as_mut())?;
        if !file.outgoing.is_empty() {
            self.log.write_anew(&lock)?;
            file.outgoing.clear();
        }
        self.hash = file.save(&lock)?;
        self.stamp = Stamp::of(&self.path);
        self.put(file);
        Ok(result)
    }

    fn put(&mut self, file: WalletFile) {
        self.places = Places::of(&file, std::mem::take(&mut self.places));
        if !file.has_keys_of(&self.file) {
            self.key_changes = self.key_changes.wrapping_add(1);
        }
        self.file = file;
        self.take_in_log();
    }

    /// What the log knows beyond a file that was just read or written.
    fn take_in_log(&mut self) {
        self.take_over_payments();
        self.forget_issued();
        self.take_in_issued();
    }

    /// Payments that an older program kept in the wallet's file.
    fn take_over_payments(&mut self) {
        for record in &self.file.outgoing {
            self.log.take_over(record);
        }
    }
}

/// What kind of wallet it is.
impl Wallet {
    /// Where the wallet is.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// How many lines of the log of payments, the file beside the wallet's, are damaged.
    #[must_use]
    pub const fn damaged_log_lines(&self) -> u64 {
        self.log.damaged()
    }

    /// Whether the file is protected by a passphrase.
    #[must_use]
    pub fn is_encrypted(&self) -> bool {
        self.file.encryption.is_some()
    }

    /// Whether the private keys are out of reach until [`unlock`](Self::unlock). A wallet that has none is not locked.
    #[must_use]
    pub fn is_locked(&self) -> bool {
        self.unlocked.is_none() && self.has_private_keys()
    }

    /// Whether there are private keys, within reach or not.
    #[must_use]
    pub const fn has_private_keys(&self) -> bool {
        !self.file.watch_only
    }

    /// How often the set of its descriptors has changed since it was opened here: as long as it has not, what was worked out from
    /// one of its keys holds.
    #[must_use]
    pub const fn key_changes(&self) -> u64 {
        self.key_changes
    }

    /// Unix time in seconds of the wallet's making.
    #[must_use]
    pub const fn created(&self) -> u64 {
        self.file.created()
    }

    /// The version of the file's format.
    #[must_use]
    pub const fn format_version(&self) -> u32 {
        self.file.version()
    }

    /// The fingerprint of the master key (BIP32), by which signers know their keys.
    #[must_use]
    pub const fn fingerprint(&self) -> [u8; 4] {
        hd::fingerprint(&self.file.id)
    }
}

fn read(path: &Path) -> Result<(WalletFile, FileHash), WalletError> {
    let bytes = disk::read(path)?;
    Ok((WalletFile::parse(&bytes, path)?, sha256(&bytes)))
}
