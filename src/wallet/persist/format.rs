//! The JSON wallet file format, versions 1 to 4, and its validation.
//!
//! The header, each account's xpub and the revealed addresses are unencrypted, so that a locked
//! wallet can list and derive addresses. The BIP39 entropy is encrypted, or stored as a plaintext
//! phrase if the wallet has no passphrase.
//!
//! | Version | Adds |
//! |---|---|
//! | 1 | the phrase, accounts and addresses |
//! | 2 | imported descriptors, labels, watch-only wallets |
//! | 3 | locked coins |
//! | 4 | the public keys of imported hardened ranges |
//!
//! Each version only adds optional fields, so one type reads them all. The version follows from the
//! content: it is the lowest that can hold it.
//!
//! # Invariants
//! For every file that [`WalletFile::parse`] accepts:
//! - The bytes are exactly those that [`WalletFile::save`] would write, including the checksum.
//! - Exactly one of `phrase` and `encryption` is present, or neither in a watch-only wallet.
//! - The indexes of each branch run from 0 to its next index without gaps.
//!
//! The checksum detects accidental corruption. Authenticated encryption and
//! [`WalletFile::check_accounts`] detect tampering.

use std::collections::{BTreeMap, HashSet};
use std::io::{self, Write};
use std::path::Path;
use std::{fmt, fs};

use quarry_core::primitives::{ChainId, OutPoint, PubkeyHash, Txid, sha256};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use super::import_record::ImportRecord;
use super::io::{FileHash, WriteLock};
use crate::error::WalletError;
use crate::keychain::account::Account;
use crate::keychain::encryption::EncryptedSecret;
use crate::keychain::hd::{AccountKey, Branch};

/// The value of `format` in every version.
const FORMAT: &str = "quarry-wallet";
/// The newest format version.
const VERSION: u32 = 4;
/// The version in the encryption's associated data. It is fixed, because all file versions encrypt
/// the same data.
const ENCRYPTION_VERSION: u32 = 1;
/// Why serializing a wallet file into memory cannot fail.
const ALWAYS_JSON: &str = "strings and numbers always serialize to JSON";

/// A string that is zeroized on drop and redacted in `Debug` output.
#[derive(Clone, PartialEq)]
pub(crate) struct SecretText(pub(crate) Zeroizing<String>);

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

impl Serialize for SecretText {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for SecretText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(|text| Self(Zeroizing::new(text)))
    }
}

/// A locked coin, which automatic coin selection skips.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LockedCoinRecord {
    pub(crate) chain: ChainId,
    pub(crate) txid: Txid,
    pub(crate) vout: u32,
}

impl LockedCoinRecord {
    pub(crate) const fn outpoint(&self) -> OutPoint {
        OutPoint { txid: self.txid, vout: self.vout }
    }
}

/// The content of a wallet file.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct WalletFile {
    format: String,
    version: u32,
    /// Creation time, in Unix seconds.
    created: u64,
    /// The wallet ID; see [`wallet_id`](crate::keychain::hd::wallet_id).
    pub(crate) id: PubkeyHash,
    /// The plaintext recovery phrase, if the wallet has no passphrase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) phrase: Option<SecretText>,
    /// The encrypted entropy, if the wallet has a passphrase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) encryption: Option<EncryptedSecret>,
    /// One account per coin type, in order of first use.
    pub(crate) accounts: Vec<Account>,
    /// Whether the wallet has no private keys and only watches imported descriptors.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) watch_only: bool,
    /// Imported descriptors, in import order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) imports: Vec<ImportRecord>,
    /// Labels of the wallet's own and external addresses.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) labels: BTreeMap<PubkeyHash, String>,
    /// Coins excluded from automatic coin selection (persistent `lockunspent`).
    #[serde(default, skip_serializing_if = "Vec::is_empty", rename = "kept_back")]
    pub(crate) locked_coins: Vec<LockedCoinRecord>,
    /// Hex double SHA-256 of the file's compact JSON, computed with this field empty.
    checksum: String,
}

/// The fields that the encryption authenticates as associated data.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Header {
    format: &'static str,
    version: u32,
    created: u64,
    id: PubkeyHash,
}

impl WalletFile {
    /// Creates a file with no secret or addresses. The caller sets `phrase`, `encryption` or
    /// `watch_only`.
    pub(crate) fn new(id: PubkeyHash, created: u64) -> Self {
        Self {
            format: FORMAT.to_owned(),
            version: 1,
            created,
            id,
            phrase: None,
            encryption: None,
            accounts: Vec::new(),
            watch_only: false,
            imports: Vec::new(),
            labels: BTreeMap::new(),
            locked_coins: Vec::new(),
            checksum: String::new(),
        }
    }

    /// Returns the fields that the encryption of the secret authenticates.
    pub(crate) fn header(&self) -> Header {
        Header { format: FORMAT, version: ENCRYPTION_VERSION, created: self.created, id: self.id }
    }

    /// Returns whether another revision of this file has the same accounts and imported
    /// descriptors, ignoring their index ranges. Accounts are only ever added, so comparing their
    /// number is enough.
    pub(crate) fn has_keys_of(&self, other: &Self) -> bool {
        fn identity(import: &ImportRecord) -> (u32, &str) {
            (import.coin_type, &import.descriptor)
        }
        self.accounts.len() == other.accounts.len()
            && self.imports.iter().map(identity).eq(other.imports.iter().map(identity))
    }

    /// Returns whether this file has every descriptor that `other` has imported.
    pub(crate) fn has_imports_of(&self, other: &Self) -> bool {
        other
            .imports
            .iter()
            .all(|theirs| self.imports.iter().any(|ours| ours.descriptor == theirs.descriptor))
    }

    /// Returns a watch-only copy for a chain snapshot, with only the wallet ID, the creation time
    /// and the locked coins.
    pub(crate) fn without_keys(&self) -> Self {
        Self {
            watch_only: true,
            locked_coins: self.locked_coins.clone(),
            ..Self::new(self.id, self.created)
        }
    }

    /// Updates the version and checksum, then atomically replaces the file that `lock` protects.
    pub(crate) fn save(&mut self, lock: &WriteLock) -> Result<FileHash, WalletError> {
        self.update_version_and_checksum();
        lock.replace_with(|writer| self.write_to(writer))
    }

    /// Returns the bytes that [`save`](Self::save) would write.
    #[cfg(test)]
    pub(crate) fn render(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.for_each_chunk(|chunk| bytes.extend_from_slice(chunk));
        bytes
    }

    fn update_version_and_checksum(&mut self) {
        self.version = self.lowest_version();
        self.update_checksum();
    }

    /// Returns the lowest version that can hold the content; see the table in the module's
    /// documentation.
    fn lowest_version(&self) -> u32 {
        if self.imports.iter().any(|import| !import.cache.is_empty()) {
            VERSION
        } else if !self.locked_coins.is_empty() {
            3
        } else if self.watch_only || !self.imports.is_empty() || !self.labels.is_empty() {
            2
        } else {
            1
        }
    }

    fn update_checksum(&mut self) {
        self.checksum.clear();
        let mut hasher = Sha256::new();
        serde_json::to_writer(CallbackWriter(|chunk: &[u8]| hasher.update(chunk)), self)
            .expect(ALWAYS_JSON);
        self.checksum = hex::encode(sha256(&hasher.finalize()));
    }

    /// Streams the JSON to `writer`, because a large wallet's text has tens of megabytes.
    fn write_to(&self, mut writer: impl Write) -> io::Result<()> {
        serde_json::to_writer_pretty(&mut writer, self)?;
        writer.write_all(b"\n")
    }

    /// Passes the bytes that [`save`](Self::save) would write to a callback, in chunks.
    fn for_each_chunk(&self, on_chunk: impl FnMut(&[u8])) {
        let mut updated = self.clone();
        updated.update_version_and_checksum();
        updated.write_to(CallbackWriter(on_chunk)).expect(ALWAYS_JSON);
    }

    /// Returns whether [`save`](Self::save) would write exactly `bytes`.
    fn renders_as(&self, bytes: &[u8]) -> bool {
        // The bytes that remain to be matched, or `None` after a mismatch.
        let mut rest = Some(bytes);
        self.for_each_chunk(|chunk| rest = rest.and_then(|rest| rest.strip_prefix(chunk)));
        rest.is_some_and(<[u8]>::is_empty)
    }

    /// Returns the creation time, in Unix seconds.
    pub(crate) const fn created(&self) -> u64 {
        self.created
    }

    pub(crate) const fn version(&self) -> u32 {
        self.version
    }

    /// Parses and validates a wallet file. `path` is used only in errors.
    pub(crate) fn parse(bytes: &[u8], path: &Path) -> Result<Self, WalletError> {
        check_version(bytes, path)?;
        // serde's message may quote the input, which contains the phrase, so report only the
        // position.
        let file: Self = serde_json::from_slice(bytes).map_err(|error| {
            let what =
                format!("invalid content at line {}, column {}", error.line(), error.column());
            WalletError::corrupt(path, what)
        })?;
        file.check_bytes(bytes, path)?;
        file.check_secret(path)?;
        file.check_records(path)?;
        Ok(file)
    }

    /// Checks that `bytes`, from which this file was parsed, are what [`save`](Self::save) writes.
    fn check_bytes(&self, bytes: &[u8], path: &Path) -> Result<(), WalletError> {
        if self.renders_as(bytes) {
            return Ok(());
        }
        // Matching bytes imply a correct checksum. Recompute it only to explain a mismatch.
        let mut recomputed = self.clone();
        recomputed.update_checksum();
        let what = if self.checksum == recomputed.checksum {
            "it was modified by another program"
        } else {
            "checksum mismatch"
        };
        Err(WalletError::corrupt(path, what))
    }

    /// Checks that the file has its recovery phrase in exactly one form, or is watch-only.
    fn check_secret(&self, path: &Path) -> Result<(), WalletError> {
        let corrupt = |what: &str| WalletError::corrupt(path, what);
        match (&self.phrase, &self.encryption) {
            (None, None) if self.watch_only && self.accounts.is_empty() => {}
            (Some(_), None) if !self.watch_only => {}
            (None, Some(encrypted)) if !self.watch_only => {
                encrypted.check_encoding().map_err(corrupt)?;
                encrypted.params()?;
            }
            _ => {
                return Err(corrupt(
                    "it must contain either a plaintext or an encrypted recovery phrase",
                ));
            }
        }
        Ok(())
    }

    /// Checks that the imports and the accounts are well-formed.
    fn check_records(&self, path: &Path) -> Result<(), WalletError> {
        let corrupt = |what: &str| WalletError::corrupt(path, what);
        for import in &self.imports {
            import.check().map_err(|what| corrupt(&what))?;
            // A watch-only wallet must have no private descriptor, and any other wallet must have
            // one for every import.
            if import.secret.is_some() == self.watch_only {
                return Err(corrupt("it mixes descriptors with and without private keys"));
            }
        }

        let mut coin_types = HashSet::new();
        let mut hashes = HashSet::new();
        for account in &self.accounts {
            account.check().map_err(|what| corrupt(&what))?;
            if !coin_types.insert(account.coin_type) {
                return Err(corrupt(&format!("coin type {} is listed twice", account.coin_type)));
            }
            if !account.addresses.iter().all(|address| hashes.insert(address.hash)) {
                return Err(corrupt("an address is listed twice"));
            }
        }
        Ok(())
    }

    /// Returns the account of a coin type, if it exists.
    pub(crate) fn account(&self, coin_type: u32) -> Option<&Account> {
        self.accounts.iter().find(|account| account.coin_type == coin_type)
    }

    /// Returns the position of a coin type's account in `accounts`.
    pub(crate) fn account_position(&self, coin_type: u32) -> Option<usize> {
        self.accounts.iter().position(|account| account.coin_type == coin_type)
    }

    /// Returns the imported descriptors of a coin type, each with its position in `imports`.
    pub(crate) fn imports_of(
        &self,
        coin_type: u32,
    ) -> impl Iterator<Item = (usize, &ImportRecord)> {
        self.imports.iter().enumerate().filter(move |(_, record)| record.coin_type == coin_type)
    }

    pub(crate) fn locked_coins_of(
        &self,
        chain: ChainId,
    ) -> impl Iterator<Item = &LockedCoinRecord> {
        self.locked_coins.iter().filter(move |record| record.chain == chain)
    }

    /// Returns the position and next index of the active imported descriptor for a branch, if any.
    pub(crate) fn next_import(&self, coin_type: u32, branch: Branch) -> Option<(usize, u32)> {
        self.imports_of(coin_type)
            .find(|(_, record)| record.active && record.branch() == branch)
            .map(|(position, record)| (position, record.next))
    }

    /// Checks that the unencrypted keys derive from the seed, to detect addresses injected by an
    /// attacker. Covers every account xpub, and the addresses selected by `is_new` (about 0.1 ms
    /// each). `key_of` returns the account key that the seed yields for a coin type.
    pub(crate) fn check_accounts<'a>(
        &self,
        path: &Path,
        is_new: impl Fn(&PubkeyHash) -> bool,
        key_of: impl Fn(u32) -> Option<&'a AccountKey>,
    ) -> Result<(), WalletError> {
        for account in &self.accounts {
            let is_xpub_correct =
                key_of(account.coin_type).is_some_and(|key| Some(key.public()) == account.public());
            if !is_xpub_correct || !account.derives(&is_new) {
                let what = format!(
                    "keys of coin type {} do not derive from the wallet's seed",
                    account.coin_type
                );
                return Err(WalletError::corrupt(path, what));
            }
        }
        Ok(())
    }
}

/// A writer that passes each chunk to a callback, without buffering.
struct CallbackWriter<F>(F);

impl<F: FnMut(&[u8])> Write for CallbackWriter<F> {
    fn write(&mut self, chunk: &[u8]) -> io::Result<usize> {
        self.0(chunk);
        Ok(chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns whether the file at `path` declares the wallet format, in any version. The bytes read
/// are zeroized, because they may contain secrets.
pub(crate) fn has_wallet_format(path: &Path) -> bool {
    #[derive(Deserialize)]
    struct Probe {
        format: String,
    }
    let bytes = Zeroizing::new(fs::read(path).unwrap_or_default());
    serde_json::from_slice::<Probe>(&bytes).is_ok_and(|probe| probe.format == FORMAT)
}

/// Checks only `format` and `version`, so that a newer file is reported as unsupported rather than
/// corrupt.
fn check_version(bytes: &[u8], path: &Path) -> Result<(), WalletError> {
    #[derive(Deserialize)]
    struct Probe {
        format: String,
        version: u64,
    }
    let corrupt = |what: &str| WalletError::corrupt(path, what);
    let probe: Probe = serde_json::from_slice(bytes)
        .map_err(|_| corrupt("it is not JSON with a format and a version"))?;
    if probe.format != FORMAT {
        return Err(corrupt("it is not a Quarry wallet file"));
    }
    if !(1..=u64::from(VERSION)).contains(&probe.version) {
        return Err(WalletError::UnknownVersion {
            path: path.to_owned(),
            found: probe.version,
            known: VERSION,
        });
    }
    Ok(())
}
