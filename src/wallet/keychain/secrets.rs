//! The secrets of an unlocked wallet, and how they are stored in and loaded from the wallet file.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::Path;

use quarry_core::keys::SecretKey;
use quarry_core::primitives::{PubkeyHash, sha256};
use quarry_core::util::input;
use zeroize::Zeroizing;

use super::account::AddressRecord;
use super::encryption::{self, EncryptedSecret, KdfParams};
use super::hd::{self, AccountKey};
use super::mnemonic::{Entropy, SEED_BYTES};
use crate::descriptor::Descriptor;
use crate::error::WalletError;
use crate::persist::format::{SecretText, WalletFile};
use crate::persist::import_record::ImportRecord;

/// Domain separator for the key that encrypts imported descriptors. It is part of the file format.
const IMPORT_KEY_DOMAIN: &[u8] = b"quarry wallet, imported keys";

/// The secrets of an unlocked wallet. Each field is zeroized on drop.
pub(crate) struct Unlocked {
    /// The entropy that the recovery phrase encodes.
    pub(crate) entropy: Entropy,
    /// The BIP39 seed, from which all HD keys derive.
    seed: Zeroizing<[u8; SEED_BYTES]>,
    /// The account keys derived so far, by coin type.
    accounts: BTreeMap<u32, AccountKey>,
}

/// Stores the entropy in `file`: encrypted if there is a passphrase, otherwise as a plaintext
/// phrase.
pub(crate) fn store_secret(
    file: &mut WalletFile,
    entropy: &Entropy,
    passphrase: Option<&str>,
    kdf: KdfParams,
) -> Result<(), WalletError> {
    // `input::secret` removes a byte order mark and a line ending, which a user cannot see.
    match passphrase.map(input::secret) {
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
pub(crate) fn load_plain_secret(
    file: &WalletFile,
    path: &Path,
) -> Result<Option<Unlocked>, WalletError> {
    let Some(SecretText(phrase)) = &file.phrase else {
        return Ok(None);
    };
    let entropy = Entropy::from_phrase(phrase)
        .map_err(|error| WalletError::corrupt(path, format!("invalid recovery phrase: {error}")))?;
    let mut unlocked = Unlocked::new(entropy);
    let needs_check = |_: &PubkeyHash| false;
    unlocked.check(file, path, needs_check)?;
    Ok(Some(unlocked))
}

impl Unlocked {
    /// Derives the BIP39 seed, which takes a few milliseconds.
    pub(crate) fn new(entropy: Entropy) -> Self {
        let seed = entropy.seed();
        Self { entropy, seed, accounts: BTreeMap::new() }
    }

    /// Returns a coin type's account key, deriving and caching it on first use.
    pub(crate) fn account(&mut self, coin_type: u32) -> Result<&AccountKey, WalletError> {
        Ok(match self.accounts.entry(coin_type) {
            Entry::Occupied(cached) => cached.into_mut(),
            Entry::Vacant(slot) => slot.insert(AccountKey::derive(&self.seed, coin_type)?),
        })
    }

    /// Derives the file's account keys, and verifies the wallet ID, the xpubs and the addresses
    /// selected by `is_new` against the seed.
    pub(crate) fn check(
        &mut self,
        file: &WalletFile,
        path: &Path,
        is_new: impl Fn(&PubkeyHash) -> bool,
    ) -> Result<(), WalletError> {
        if self.id()? != file.id {
            let what = "the wallet ID does not match the seed";
            return Err(WalletError::corrupt(path, what));
        }
        for account in &file.accounts {
            self.account(account.coin_type)?;
        }
        file.check_accounts(path, is_new, |coin_type| self.accounts.get(&coin_type))
    }

    /// Returns the wallet ID of this seed.
    pub(crate) fn id(&self) -> Result<PubkeyHash, WalletError> {
        hd::wallet_id(&self.seed)
    }

    /// Derives an address's private key. [`check`](Self::check) or [`account`](Self::account) must
    /// have cached its account key.
    pub(crate) fn secret_key(
        &self,
        coin_type: u32,
        record: &AddressRecord,
    ) -> Result<SecretKey, WalletError> {
        let account =
            self.cached_account(coin_type).ok_or(WalletError::Derivation { coin_type })?;
        account.secret_key(record.branch(), record.index)
    }

    /// Returns a coin type's account key, if [`check`](Self::check) or [`account`](Self::account)
    /// has cached it.
    pub(crate) fn cached_account(&self, coin_type: u32) -> Option<&AccountKey> {
        self.accounts.get(&coin_type)
    }

    /// Encrypts a private descriptor for the wallet file, with the public descriptor as associated
    /// data. Returns `None` if the descriptor has no private key.
    pub(crate) fn encrypt_import(
        &self,
        descriptor: &Descriptor,
    ) -> Result<Option<String>, WalletError> {
        let Some(secret) = descriptor.secret_to_file() else {
            return Ok(None);
        };
        encryption::encrypt_with_key(&self.import_key(), &secret, &descriptor.to_file()).map(Some)
    }

    /// Decrypts an imported private descriptor. Returns `None` unless this wallet encrypted it.
    pub(crate) fn decrypt_import(&self, record: &ImportRecord) -> Option<Descriptor> {
        let encrypted = record.secret.as_ref()?;
        let text = encryption::decrypt_with_key(&self.import_key(), encrypted, &record.descriptor)?;
        Descriptor::from_file(&text)
    }

    /// Derives the encryption key for imported descriptors from the seed, so that changing the
    /// passphrase does not require re-encrypting them.
    fn import_key(&self) -> Zeroizing<[u8; 32]> {
        let mut bytes = Zeroizing::new([0; IMPORT_KEY_DOMAIN.len() + SEED_BYTES]);
        bytes[..IMPORT_KEY_DOMAIN.len()].copy_from_slice(IMPORT_KEY_DOMAIN);
        bytes[IMPORT_KEY_DOMAIN.len()..].copy_from_slice(self.seed.as_slice());
        Zeroizing::new(sha256(bytes.as_slice()))
    }
}
