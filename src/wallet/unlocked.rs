//! The secrets of a wallet while it is unlocked.

use std::collections::BTreeMap;
use std::path::Path;

use zeroize::Zeroizing;

use crate::keys::SecretKey;
use crate::primitives::{PubkeyHash, sha256};

use super::account::AddressRecord;
use super::descriptor::Descriptor;
use super::error::WalletError;
use super::file::WalletFile;
use super::hd::{self, AccountKey};
use super::phrase::Entropy;
use super::records::ImportRecord;
use super::seal;

/// Domain separator for the key that encrypts imported descriptors. It is part of the file format.
const IMPORT_KEY_DOMAIN: &[u8] = b"quarry wallet, imported keys";

/// The secrets of an unlocked wallet. Each field is zeroized on drop.
pub(super) struct Unlocked {
    pub(super) entropy: Entropy,
    seed: Zeroizing<[u8; 64]>,
    accounts: BTreeMap<u32, AccountKey>,
}

impl Unlocked {
    /// Derives the BIP39 seed, which takes a few milliseconds.
    pub(super) fn new(entropy: Entropy) -> Self {
        let seed = entropy.seed();
        Self {
            entropy,
            seed,
            accounts: BTreeMap::new(),
        }
    }

    /// Returns a coin type's account key, deriving and caching it on first use.
    pub(super) fn account(&mut self, coin_type: u32) -> Result<&AccountKey, WalletError> {
        if !self.accounts.contains_key(&coin_type) {
            let key = AccountKey::derive(&self.seed, coin_type)?;
            self.accounts.insert(coin_type, key);
        }
        self.accounts
            .get(&coin_type)
            .ok_or(WalletError::Derivation { coin_type })
    }

    /// Derives the file's account keys, and verifies the wallet ID, the xpubs and the addresses
    /// selected by `is_new` against the seed.
    pub(super) fn check(
        &mut self,
        file: &WalletFile,
        path: &Path,
        is_new: impl Fn(&PubkeyHash) -> bool,
    ) -> Result<(), WalletError> {
        if self.id()? != file.id {
            let what = "the wallet ID does not match the seed".to_owned();
            return Err(WalletError::Corrupt {
                path: path.to_owned(),
                what,
            });
        }
        for account in &file.accounts {
            self.account(account.coin_type)?;
        }
        file.check_accounts(path, is_new, |coin_type| self.accounts.get(&coin_type))
    }

    /// Returns the wallet ID of this seed.
    pub(super) fn id(&self) -> Result<PubkeyHash, WalletError> {
        hd::wallet_id(&self.seed)
    }

    /// Derives an address's private key. [`check`](Self::check) or [`account`](Self::account) must
    /// have cached its account key.
    pub(super) fn secret_key(
        &self,
        coin_type: u32,
        record: &AddressRecord,
    ) -> Result<SecretKey, WalletError> {
        let account = self.accounts.get(&coin_type);
        account
            .ok_or(WalletError::Derivation { coin_type })?
            .secret_key(record.branch(), record.index)
    }

    /// Returns a coin type's account key, if [`check`](Self::check) or [`account`](Self::account)
    /// has cached it.
    pub(super) fn known_account(&self, coin_type: u32) -> Option<&AccountKey> {
        self.accounts.get(&coin_type)
    }

    /// Encrypts a private descriptor for the wallet file, with the public descriptor as associated
    /// data.
    pub(super) fn encrypt_import(
        &self,
        descriptor: &Descriptor,
    ) -> Result<Option<String>, WalletError> {
        let secret = descriptor.secret_to_file();
        secret
            .map(|secret| {
                seal::encrypt_with_key(&self.import_key(), &secret, &descriptor.to_file())
            })
            .transpose()
    }

    /// Decrypts an imported private descriptor. Returns `None` unless this wallet encrypted it.
    pub(super) fn decrypt_import(&self, record: &ImportRecord) -> Option<Descriptor> {
        let encrypted = record.secret.as_ref()?;
        let text = seal::decrypt_with_key(&self.import_key(), encrypted, &record.descriptor)?;
        Descriptor::from_file(&text)
    }

    /// Derives the encryption key for imported descriptors from the seed, so that changing the
    /// passphrase does not require re-encrypting them.
    fn import_key(&self) -> Zeroizing<[u8; 32]> {
        let mut bytes = Zeroizing::new([0; IMPORT_KEY_DOMAIN.len() + 64]);
        bytes[..IMPORT_KEY_DOMAIN.len()].copy_from_slice(IMPORT_KEY_DOMAIN);
        bytes[IMPORT_KEY_DOMAIN.len()..].copy_from_slice(self.seed.as_slice());
        Zeroizing::new(sha256(bytes.as_slice()))
    }
}
