//! The secret of an open wallet: unlocked, locked, put under another passphrase, shown.

use std::path::Path;

use zeroize::Zeroizing;

use super::error::WalletError;
use super::file::{SecretText, WalletFile};
use super::phrase::Entropy;
use super::seal::{KdfParams, Sealed};
use super::store::Wallet;
use super::unlocked::Unlocked;

impl Wallet {
    /// Decrypts the secret into memory, and checks that every address in the file is this wallet's.
    ///
    /// # Errors
    /// [`WalletError::WrongPassphrase`], [`WalletError::NotEncrypted`], [`WalletError::Corrupt`] for foreign keys.
    pub fn unlock(&mut self, passphrase: &str) -> Result<(), WalletError> {
        self.reload()?;
        let sealed = self
            .file
            .encryption
            .as_ref()
            .ok_or(WalletError::NotEncrypted)?;
        let bytes = sealed.open(passphrase, &self.file.header())?;
        let entropy = Entropy::from_bytes(bytes).ok_or_else(|| WalletError::Corrupt {
            path: self.path.clone(),
            what: "the secret has no length of BIP39".to_owned(),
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
    /// [`WalletError::NotEncrypted`]: a wallet without passphrase cannot be locked.
    pub fn lock(&mut self) -> Result<(), WalletError> {
        if !self.is_encrypted() {
            return Err(WalletError::NotEncrypted);
        }
        self.unlocked = None;
        Ok(())
    }

    /// Encrypts the file under a new passphrase, or stores it in clear. The wallet stays unlocked here; other
    /// processes find theirs locked. Copies of the old file keep the old protection.
    ///
    /// # Errors
    /// [`WalletError::Locked`], [`WalletError::EmptyPassphrase`], or why the disk refused.
    pub fn set_passphrase(&mut self, passphrase: Option<&str>) -> Result<(), WalletError> {
        self.set_passphrase_with(passphrase, KdfParams::DEFAULT)
    }

    /// [`set_passphrase`](Self::set_passphrase) with a chosen cost.
    ///
    /// # Errors
    /// As `set_passphrase`.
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

    /// The words that restore this wallet anywhere.
    ///
    /// # Security
    /// Whoever reads them owns every coin. Show them; never log or store them.
    ///
    /// # Errors
    /// [`WalletError::Locked`], [`WalletError::WatchOnly`].
    pub fn recovery_phrase(&self) -> Result<Zeroizing<String>, WalletError> {
        self.check_private_keys()?;
        let unlocked = self.unlocked.as_ref().ok_or(WalletError::Locked)?;
        Ok(unlocked.entropy.phrase())
    }

    /// Fails for a wallet without private keys.
    pub(super) const fn check_private_keys(&self) -> Result<(), WalletError> {
        match self.file.watch_only {
            true => Err(WalletError::WatchOnly),
            false => Ok(()),
        }
    }
}

/// Puts the secret into the file, sealed or in clear.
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
            let sealed = Sealed::seal(entropy.as_bytes(), passphrase, kdf, &file.header())?;
            file.phrase = None;
            file.encryption = Some(sealed);
        }
    }
    Ok(())
}

/// The secret of a file without passphrase. Who can write such a file can put another secret there, so the checksum is
/// all that guards its addresses until one of them signs.
pub(super) fn checked_plain_secret(
    file: &WalletFile,
    path: &Path,
) -> Result<Option<Unlocked>, WalletError> {
    let Some(phrase) = &file.phrase else {
        return Ok(None);
    };
    let entropy = Entropy::from_phrase(&phrase.0).map_err(|error| WalletError::Corrupt {
        path: path.to_owned(),
        what: format!("its recovery phrase: {error}"),
    })?;
    let mut unlocked = Unlocked::new(entropy);
    unlocked.check(file, path, |_| false)?;
    Ok(Some(unlocked))
}
