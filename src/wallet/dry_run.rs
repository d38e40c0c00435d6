//! Predicts, without writing anything, whether a wallet can be created or can reveal an address.

use std::path::{Path, PathBuf};

use super::error::WalletError;
use super::files::check_mounts;
use super::keychain::hd::Branch;
use super::paths::data_files;
use super::wallet::Wallet;

impl Wallet {
    /// Fails if [`create`](Self::create) would reject the passphrase, or the files beside `path`.
    ///
    /// # Errors
    /// [`WalletError::EmptyPassphrase`] or [`WalletError::Leftovers`].
    pub fn check_create(path: &Path, passphrase: Option<&str>) -> Result<(), WalletError> {
        if passphrase == Some("") {
            return Err(WalletError::EmptyPassphrase);
        }
        let [path, companions @ ..] = data_files(path);
        // Look for a journal or history that a deleted wallet has left. A new wallet gets a random
        // wallet ID, so any record in those files belongs to another wallet.
        let has_records = |file: &PathBuf| file.metadata().is_ok_and(|metadata| metadata.len() > 0);
        let files: Vec<_> = companions.into_iter().filter(has_records).collect();
        // The files are not leftovers if another process has just created the wallet.
        if files.is_empty() || path.exists() {
            return Ok(());
        }
        Err(WalletError::Leftovers { path, files })
    }

    /// Fails if [`new_address`](Self::new_address) would refuse to reveal a receiving address.
    ///
    /// # Errors
    /// [`WalletError::Mounted`], [`WalletError::NoActiveDescriptor`] or
    /// [`WalletError::LockedForNewNetwork`].
    pub fn check_new_address(&self, coin_type: u32) -> Result<(), WalletError> {
        check_mounts(&self.path)?;
        if self.file.next_import(coin_type, Branch::External).is_some() {
            return Ok(());
        }
        if self.file.watch_only {
            return Err(WalletError::NoActiveDescriptor);
        }
        if self.is_locked() && self.file.account(coin_type).is_none() {
            return Err(WalletError::LockedForNewNetwork { coin_type });
        }
        Ok(())
    }
}
