//! Looking up the descriptor, the public key and the private key of a wallet address.

use quarry_core::keys::SecretKey;
use quarry_core::primitives::PubkeyHash;

use super::addresses::Source;
use super::hd::{self, Branch, INDEX_END};
use super::secrets::Unlocked;
use crate::descriptor::{DerivedKey, Descriptor, KeyOrigin};
use crate::error::WalletError;
use crate::persist::address_index::AddressLocation;
use crate::wallet::Wallet;

impl Wallet {
    /// Returns the public key and key origin of a wallet address, or `None` if only its hash is
    /// known.
    #[must_use]
    pub fn public_key(&self, hash: &PubkeyHash) -> Option<DerivedKey> {
        let (descriptor, index) = self.descriptor_of(hash)?;
        descriptor.public_key(index)
    }

    /// Returns the public descriptor that a wallet address derives from, and the address's index.
    #[must_use]
    pub fn descriptor_of(&self, hash: &PubkeyHash) -> Option<(Descriptor, u32)> {
        let (source, index) = self.source_of(hash)?;
        Some((self.descriptor(source)?, index))
    }

    /// Returns the public descriptor identified by `source`.
    #[must_use]
    pub fn descriptor(&self, source: Source) -> Option<Descriptor> {
        match source {
            Source::Phrase { account, branch } => {
                self.branch_descriptor(self.file.accounts.get(account)?, branch)
            }
            Source::Import(import) => self.file.imports.get(import)?.parsed(),
        }
    }

    /// Returns the private key of an address, or `None` if the address is not the wallet's.
    ///
    /// # Errors
    /// [`WalletError::Locked`], [`WalletError::WatchOnly`], or [`WalletError::Corrupt`] if the
    /// derived key does not match the address.
    pub fn secret_key_for(&self, hash: &PubkeyHash) -> Result<Option<SecretKey>, WalletError> {
        let Some(location) = self.address_index.get(hash) else {
            return Ok(None);
        };
        match self.derive_secret_key(self.secrets()?, location)? {
            Some(key) if key.public_key().pubkey_hash() == *hash => Ok(Some(key)),
            Some(_) | None => Err(WalletError::corrupt(
                &self.path,
                format!("the key derived for public key hash {hash} does not match it"),
            )),
        }
    }

    /// Derives the private key of the address at `location`. Returns `None` if the wallet file has
    /// no such record, or if an imported descriptor yields no private key.
    fn derive_secret_key(
        &self,
        unlocked: &Unlocked,
        location: AddressLocation,
    ) -> Result<Option<SecretKey>, WalletError> {
        match location {
            AddressLocation::Phrase { account, address } => {
                if let Some(account) = self.file.accounts.get(account)
                    && let Some(record) = account.addresses.get(address)
                {
                    unlocked.secret_key(account.coin_type, record).map(Some)
                } else {
                    Ok(None)
                }
            }
            AddressLocation::Import { import, index } => {
                let record = self.file.imports.get(import);
                let descriptor = record.and_then(|record| unlocked.decrypt_import(record));
                Ok(descriptor.and_then(|descriptor| descriptor.secret_key(index)))
            }
        }
    }

    /// Derives the private key at `origin` from the recovery phrase, and returns it if it matches
    /// `hash`. This also works for addresses that this copy of the wallet has not revealed.
    ///
    /// # Errors
    /// [`WalletError::Locked`], [`WalletError::WatchOnly`].
    pub(crate) fn secret_key_at(
        &self,
        origin: &KeyOrigin,
        hash: &PubkeyHash,
    ) -> Result<Option<SecretKey>, WalletError> {
        let unlocked = self.secrets()?;
        let [purpose, hardened_coin_type, account, branch_number, index] = origin.path[..] else {
            return Ok(None);
        };
        // Clear the hardened bit. The comparison with the account's path checks that it was set.
        let coin_type = hardened_coin_type % INDEX_END;
        let is_wallet_account = origin.fingerprint == self.fingerprint()
            && [purpose, hardened_coin_type, account] == hd::account_path(coin_type);
        if is_wallet_account
            && let Some(account_key) = unlocked.cached_account(coin_type)
            && let Some(branch) = Branch::from_number(branch_number)
            && let Ok(key) = account_key.secret_key(branch, index)
            && key.public_key().pubkey_hash() == *hash
        {
            return Ok(Some(key));
        }
        Ok(None)
    }
}
