//! Locking and unlocking the wallet, and changing its passphrase.

use std::path::Path;

use zeroize::Zeroizing;

use super::encryption::KdfParams;
use super::mnemonic::Entropy;
use super::secrets::{Unlocked, store_secret};
use crate::copies;
use crate::error::WalletError;
use crate::wallet::Wallet;

impl Wallet {
    /// Decrypts the secret into memory, and verifies that the file's HD addresses derive from it.
    ///
    /// # Errors
    /// [`WalletError::WrongPassphrase`], [`WalletError::NotEncrypted`], or [`WalletError::Corrupt`]
    /// if the file contains foreign keys.
    pub fn unlock(&mut self, passphrase: &str) -> Result<(), WalletError> {
        self.reload()?;
        let encrypted = self.file.encryption.as_ref().ok_or(WalletError::NotEncrypted)?;
        let bytes = encrypted.decrypt(passphrase, &self.file.header())?;
        let entropy = Entropy::from_bytes(bytes).ok_or_else(|| {
            let what = "the decrypted entropy has an invalid length for BIP39";
            WalletError::corrupt(&self.path, what)
        })?;
        let mut unlocked = Unlocked::new(entropy);
        unlocked.check(&self.file, &self.path, |hash| !self.verified_addresses.contains(hash))?;
        let addresses = self.file.accounts.iter().flat_map(|account| &account.addresses);
        self.verified_addresses.extend(addresses.map(|record| record.hash));
        self.unlocked = Some(unlocked);
        Ok(())
    }

    /// Wipes the secret from memory.
    ///
    /// # Errors
    /// [`WalletError::NotEncrypted`] if the wallet has no passphrase.
    pub fn lock(&mut self) -> Result<(), WalletError> {
        if !self.is_encrypted() {
            return Err(WalletError::NotEncrypted);
        }
        self.unlocked = None;
        Ok(())
    }

    /// Encrypts the secret under a new passphrase, or stores it in plaintext if `passphrase` is
    /// `None`.
    ///
    /// This handle stays unlocked; other processes find a newly encrypted wallet locked. Old snapshots in
    /// `data_dir` lose their copies of the keys, and backups elsewhere keep their old passphrase.
    ///
    /// # Errors
    /// [`WalletError::Locked`], [`WalletError::EmptyPassphrase`], [`WalletError::ClearCopy`], or an I/O
    /// error.
    pub fn set_passphrase(
        &mut self,
        passphrase: Option<&str>,
        kdf: KdfParams,
        data_dir: &Path,
    ) -> Result<(), WalletError> {
        let path = self.path.clone();
        self.modify(|file, unlocked| {
            if file.watch_only {
                return Err(WalletError::WatchOnly);
            }
            let unlocked = unlocked.ok_or(WalletError::Locked)?;
            store_secret(file, &unlocked.entropy, passphrase, kdf)?;
            // The snapshots lose their keys only once the passphrase has been accepted, and the file
            // on disk is known to have those keys.
            if passphrase.is_some() {
                copies::remove_keys_from_snapshots(data_dir, &path, file)?;
            }
            Ok(())
        })
    }

    /// Returns the BIP39 recovery phrase.
    ///
    /// # Security
    /// The phrase can spend all of the wallet's coins. Display it, but never log or store it.
    ///
    /// # Errors
    /// [`WalletError::Locked`], [`WalletError::WatchOnly`].
    pub fn recovery_phrase(&self) -> Result<Zeroizing<String>, WalletError> {
        Ok(self.secrets()?.entropy.phrase())
    }

    /// Returns the wallet's secrets. Fails if the wallet is watch-only or locked.
    pub(super) fn secrets(&self) -> Result<&Unlocked, WalletError> {
        self.check_private_keys()?;
        self.unlocked.as_ref().ok_or(WalletError::Locked)
    }

    /// Fails if the wallet is watch-only.
    pub const fn check_private_keys(&self) -> Result<(), WalletError> {
        if self.file.watch_only { Err(WalletError::WatchOnly) } else { Ok(()) }
    }
}
