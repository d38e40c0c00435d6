//! The format of wallet files, versions 1 to 3, and what makes a file well-formed.
//!
//! In clear: the header, each network's extended public key and the addresses handed out, so that a locked wallet can list them
//! and make more. Secret: the entropy, as a phrase in a wallet without passphrase, else sealed. Version 2 adds imported
//! descriptors, labels, and wallets without private keys; a file that has none of these is written as version 1, so that older
//! programs can read it. Version 3 adds coins that are kept back, and is written where there are some.
//!
//! # Invariants
//! A file that [`WalletFile::parse`] returns is byte for byte what [`WalletFile::save`] writes, its checksum fits,
//! exactly one of `phrase` and `encryption` is there (neither in a wallet without private keys), and in each account the indices of
//! a branch count up from 0 without gap to the next index. The checksum finds accidents; intent is found by the seal and by
//! [`WalletFile::check_accounts`].

use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::io::{self, Write};
use std::path::Path;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use crate::primitives::{PubkeyHash, sha256};

use super::account::Account;
use super::disk::{FileHash, WriteLock};
use super::error::WalletError;
use super::hd::{AccountKey, Branch};
use super::records::{ImportRecord, KeptRecord, OutgoingRecord, is_false};
use super::seal::Sealed;

/// The value of `format` in every version.
const FORMAT: &str = "quarry-wallet";
/// The newest version this program reads and writes.
pub(super) const VERSION: u32 = 3;
/// The version of a file that holds nothing that came with version 3.
const SECOND_VERSION: u32 = 2;
/// The version of a file that holds nothing that came with version 2.
const FIRST_VERSION: u32 = 1;
/// The version that seals are bound to. What is sealed has not changed since the first.
const SEAL_VERSION: u32 = 1;

/// A text that is wiped when dropped and never printed.
#[derive(Clone)]
pub(super) struct SecretText(pub(super) Zeroizing<String>);

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

impl PartialEq for SecretText {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_str() == other.0.as_str()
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

/// The whole file.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WalletFile {
    format: String,
    version: u32,
    /// Unix time in seconds of the wallet's making.
    created: u64,
    /// Which wallet this is, see [`wallet_id`](super::hd::wallet_id).
    pub(super) id: PubkeyHash,
    /// The recovery phrase of a wallet without passphrase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) phrase: Option<SecretText>,
    /// The entropy of a wallet with passphrase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) encryption: Option<Sealed>,
    /// One entry a coin type, in the order of first use.
    pub(super) accounts: Vec<Account>,
    /// There are no private keys: it watches imported descriptors.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(super) watch_only: bool,
    /// Imported descriptors, in the order of their import.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) imports: Vec<ImportRecord>,
    /// Names of addresses, the wallet's own and others'.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) labels: BTreeMap<PubkeyHash, String>,
    /// Payments that older programs kept here. They are in the [log](super::log) now and leave this file with its next change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) outgoing: Vec<OutgoingRecord>,
    /// Coins that payments do not use by themselves.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) kept_back: Vec<KeptRecord>,
    /// Double SHA-256, in hex, of the compact JSON of all the above with this field empty.
    checksum: String,
}

/// The part of the file that the seal authenticates.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Header {
    format: &'static str,
    version: u32,
    created: u64,
    id: PubkeyHash,
}

impl WalletFile {
    /// A file without secret and addresses; the caller sets one of `phrase` and `encryption`.
    pub(super) fn new(id: PubkeyHash, created: u64) -> Self {
        Self {
            format: FORMAT.to_owned(),
            version: FIRST_VERSION,
            created,
            id,
            phrase: None,
            encryption: None,
            accounts: Vec::new(),
            watch_only: false,
            imports: Vec::new(),
            labels: BTreeMap::new(),
            outgoing: Vec::new(),
            kept_back: Vec::new(),
            checksum: String::new(),
        }
    }

    pub(super) fn header(&self) -> Header {
        Header {
            format: FORMAT,
            version: SEAL_VERSION,
            created: self.created,
            id: self.id,
        }
    }

    /// Whether the accounts and imported descriptors are those of another state of the file, however far they go.
    pub(super) fn has_keys_of(&self, other: &Self) -> bool {
        fn key(import: &ImportRecord) -> (u32, &str) {
            (import.coin_type, &import.descriptor)
        }
        let (ours, theirs) = (self.imports.iter(), other.imports.iter());
        self.accounts.len() == other.accounts.len() && ours.map(key).eq(theirs.map(key))
    }

    /// Makes it the file of a lock, with the version and the checksum that belong to what it holds.
    pub(super) fn save(&mut self, lock: &WriteLock) -> Result<FileHash, WalletError> {
        self.complete();
        lock.replace_with(|draft| self.write_to(draft))
    }

    /// The bytes that [`save`](Self::save) writes.
    #[cfg(test)]
    pub(super) fn render(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.each_piece(|piece| bytes.extend_from_slice(piece));
        bytes
    }

    fn complete(&mut self) {
        self.version = self.needed_version();
        self.put_checksum();
    }

    fn put_checksum(&mut self) {
        self.checksum.clear();
        let mut hasher = Sha256::new();
        serde_json::to_writer(Pieces(|piece: &[u8]| hasher.update(piece)), self)
            .expect(ALWAYS_JSON);
        self.checksum = hex::encode(sha256(&hasher.finalize()));
    }

    /// Writes its text piece by piece: that of a large wallet has tens of megabytes.
    fn write_to(&self, mut writer: impl Write) -> io::Result<()> {
        serde_json::to_writer_pretty(&mut writer, self)?;
        writer.write_all(b"\n")
    }

    /// Hands over what [`save`](Self::save) would write.
    fn each_piece(&self, take: impl FnMut(&[u8])) {
        let mut whole = self.clone();
        whole.complete();
        whole.write_to(Pieces(take)).expect(ALWAYS_JSON);
    }

    /// Whether these are the bytes of [`save`](Self::save).
    fn renders_as(&self, bytes: &[u8]) -> bool {
        let mut rest = Some(bytes);
        self.each_piece(|piece| rest = rest.and_then(|rest| rest.strip_prefix(piece)));
        rest.is_some_and(<[u8]>::is_empty)
    }

    /// The oldest version that has room for what the file holds.
    fn needed_version(&self) -> u32 {
        let is_first = !self.watch_only
            && self.imports.is_empty()
            && self.labels.is_empty()
            && self.outgoing.is_empty();
        match (self.kept_back.is_empty(), is_first) {
            (true, true) => FIRST_VERSION,
            (true, false) => SECOND_VERSION,
            (false, _) => VERSION,
        }
    }

    /// Unix time in seconds of the wallet's making.
    pub(super) const fn created(&self) -> u64 {
        self.created
    }

    /// What of the version the file has, for people.
    pub(super) const fn version(&self) -> u32 {
        self.version
    }

    /// Reads and checks the bytes of the file at `path` (which is only named in errors).
    pub(super) fn parse(bytes: &[u8], path: &Path) -> Result<Self, WalletError> {
        let corrupt = |what: String| WalletError::Corrupt {
            path: path.to_owned(),
            what,
        };
        check_version(bytes, path)?;
        // The parser's message can quote the text, and the text holds the phrase: tell the place only.
        let file: Self = serde_json::from_slice(bytes).map_err(|error| {
            corrupt(format!(
                "it cannot be read at line {}, column {}",
                error.line(),
                error.column()
            ))
        })?;
        // What is rendered has the right checksum: to compute it once more is left to a file that is refused.
        if !file.renders_as(bytes) {
            let mut summed = file.clone();
            summed.put_checksum();
            let what = match file.checksum == summed.checksum {
                true => "it was changed by another program",
                false => "its checksum does not fit",
            };
            return Err(corrupt(what.to_owned()));
        }
        match (&file.phrase, &file.encryption) {
            (None, None) if file.watch_only && file.accounts.is_empty() => {}
            (Some(_), None) if !file.watch_only => {}
            (None, Some(sealed)) if !file.watch_only => {
                sealed
                    .check_shape()
                    .map_err(|what| corrupt(what.to_owned()))?;
                sealed.params()?;
            }
            _ => {
                return Err(corrupt(
                    "it needs either a phrase or an encrypted one".to_owned(),
                ));
            }
        }
        for import in &file.imports {
            import.check().map_err(corrupt)?;
            if import.secret.is_some() == file.watch_only {
                return Err(corrupt(
                    "a wallet has private keys for all of its descriptors or for none".to_owned(),
                ));
            }
        }
        if file.outgoing.iter().any(|sent| sent.outgoing().is_none()) {
            return Err(corrupt("a payment that was sent cannot be read".to_owned()));
        }
        let mut coin_types = HashSet::new();
        let mut hashes = HashSet::new();
        for account in &file.accounts {
            account.check().map_err(corrupt)?;
            if !coin_types.insert(account.coin_type) {
                return Err(corrupt(format!(
                    "coin type {} is listed twice",
                    account.coin_type
                )));
            }
            if !account
                .addresses
                .iter()
                .all(|address| hashes.insert(address.hash))
            {
                return Err(corrupt("an address is listed twice".to_owned()));
            }
        }
        Ok(file)
    }

    /// The account of a coin type, if it was begun.
    pub(super) fn account(&self, coin_type: u32) -> Option<&Account> {
        self.accounts
            .iter()
            .find(|account| account.coin_type == coin_type)
    }

    /// Position and next index of the imported descriptor that makes the addresses of a branch, if one does.
    pub(super) fn next_import(&self, coin_type: u32, branch: Branch) -> Option<(usize, u32)> {
        let mut imports = self.imports.iter().enumerate();
        imports
            .find(|(_, record)| {
                record.active && record.coin_type == coin_type && record.branch() == branch
            })
            .map(|(at, record)| (at, record.next))
    }

    /// Checks that the keys in clear belong to the seed, so that nobody slipped an address of his own into the file:
    /// every extended public key, and the addresses that `is_new` asks for (some 0.1 ms each).
    pub(super) fn check_accounts<'a>(
        &self,
        path: &Path,
        is_new: impl Fn(&PubkeyHash) -> bool,
        key_of: impl Fn(u32) -> Option<&'a AccountKey>,
    ) -> Result<(), WalletError> {
        for account in &self.accounts {
            let right = key_of(account.coin_type).map(AccountKey::public);
            if right.is_none() || right != account.public() || !account.derives(&is_new) {
                return Err(WalletError::Corrupt {
                    path: path.to_owned(),
                    what: format!(
                        "keys of coin type {} are not this wallet's",
                        account.coin_type
                    ),
                });
            }
        }
        Ok(())
    }
}

const ALWAYS_JSON: &str = "a struct of texts and numbers always has a JSON form";

/// Gives what is written to a function, and keeps nothing.
struct Pieces<F>(F);

impl<F: FnMut(&[u8])> Write for Pieces<F> {
    fn write(&mut self, piece: &[u8]) -> io::Result<usize> {
        self.0(piece);
        Ok(piece.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Looks at format and version alone, so that a newer file is named as such and not as damaged.
fn check_version(bytes: &[u8], path: &Path) -> Result<(), WalletError> {
    #[derive(Deserialize)]
    struct Probe {
        format: String,
        version: u64,
    }
    let corrupt = |what: &str| WalletError::Corrupt {
        path: path.to_owned(),
        what: what.to_owned(),
    };
    let probe: Probe = serde_json::from_slice(bytes)
        .map_err(|_| corrupt("it is not JSON with a format and a version"))?;
    if probe.format != FORMAT {
        return Err(corrupt("it is not a wallet file of quarry"));
    }
    if !(u64::from(FIRST_VERSION)..=u64::from(VERSION)).contains(&probe.version) {
        return Err(WalletError::UnknownVersion {
            path: path.to_owned(),
            found: probe.version,
            known: VERSION,
        });
    }
    Ok(())
}
