//! Locking and unlocking the wallet, changing its passphrase, and the secrets held in memory while
//! it is unlocked.

use std::path::Path;

use zeroize::Zeroizing;

use super::error::WalletError;
use super::file::{SecretText, WalletFile};
use super::phrase::Entropy;
use super::seal::{EncryptedSecret, KdfParams};
use super::store::Wallet;
use super::unlocked::Unlocked;

impl Wallet {
    /// Decrypts the secret into memory, and verifies that the file's HD addresses derive from it.
    ///
    /// # Errors
    /// [`WalletError::WrongPassphrase`], [`WalletError::NotEncrypted`], or [`WalletError::Corrupt`]
    /// if the file contains foreign keys.
    pub fn unlock(&mut self, passphrase: &str) -> Result<(), WalletError> {
        self.reload()?;
        let encrypted = self
            .file
            .encryption
            .as_ref()
            .ok_or(WalletError::NotEncrypted)?;
        let bytes = encrypted.decrypt(passphrase, &self.file.header())?;
        let entropy = Entropy::from_bytes(bytes).ok_or_else(|| WalletError::Corrupt {
            path: self.path.clone(),
            what: "the decrypted entropy has an invalid length for BIP39".to_owned(),
        })?;
        let mut unlocked = Unlocked::new(entropy);
        unlocked.check(&self.file, &self.path, |hash| !self.checked.contains(hash))?;
        let addresses = self.file.accounts.iter().flat_map(|it| &it.addresses);
        self.checked.extend(addresses.map(|record| record.hash));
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
    /// This handle stays unlocked; other processes find a newly encrypted wallet locked. Existing
    /// backups keep their old passphrase.
    ///
    /// # Errors
    /// [`WalletError::Locked`], [`WalletError::EmptyPassphrase`], or an I/O error.
    pub fn set_passphrase(&mut self, passphrase: Option<&str>) -> Result<(), WalletError> {
        self.set_passphrase_with(passphrase, KdfParams::DEFAULT)
    }

    /// Like [`set_passphrase`](Self::set_passphrase), with custom KDF parameters.
    ///
    /// # Errors
    /// See [`set_passphrase`](Self::set_passphrase).
    pub fn set_passphrase_with(
        &mut self,
        passphrase: Option<&str>,
        kdf: KdfParams,
    ) -> Result<(), WalletError> {
        self.modify(|file, unlocked| {
            if file.watch_only {
                return Err(WalletError::WatchOnly);
            }
            let unlocked = unlocked.ok_or(WalletError::Locked)?;
            put_secret(file, &unlocked.entropy, passphrase, kdf)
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
        self.check_private_keys()?;
        let unlocked = self.unlocked.as_ref().ok_or(WalletError::Locked)?;
        Ok(unlocked.entropy.phrase())
    }

    /// Fails if the wallet is watch-only.
    pub(super) const fn check_private_keys(&self) -> Result<(), WalletError> {
        if self.file.watch_only {
            Err(WalletError::WatchOnly)
        } else {
            Ok(())
        }
    }
}

/// Stores the entropy in `file`: encrypted if there is a passphrase, otherwise as a plaintext
/// phrase.
pub(super) fn put_secret(
    file: &mut WalletFile,
    entropy: &Entropy,
    passphrase: Option<&str>,
    kdf: KdfParams,
) -> Result<(), WalletError> {
    match passphrase {
        None => {
            file.phrase = Some(SecretText(entropy.phrase()));
            file.encryption = None;
        }
        Some(passphrase) => {
            let encrypted =
                EncryptedSecret::encrypt(entropy.as_bytes(), passphrase, kdf, &file.header())?;
            file.phrase = None;
            file.encryption = Some(encrypted);
        }
    }
    Ok(())
}

/// Loads the secret of an unencrypted wallet file; returns `None` for other files.
///
/// Individual addresses are not verified until they sign, since an attacker who can write the file
/// could replace the secret as well. Until then only the checksum protects them.
pub(super) fn checked_plain_secret(
    file: &WalletFile,
    path: &Path,
) -> Result<Option<Unlocked>, WalletError> {
    let Some(phrase) = &file.phrase else {
        return Ok(None);
    };
    let entropy = Entropy::from_phrase(&phrase.0).map_err(|error| WalletError::Corrupt {
        path: path.to_owned(),
        what: format!("invalid recovery phrase: {error}"),
    })?;
    let mut unlocked = Unlocked::new(entropy);
    unlocked.check(file, path, |_| false)?;
    Ok(Some(unlocked))
}
