//! Finds the other copies of a wallet's recovery phrase in its data directory, and removes those in
//! snapshots.
//!
//! A passphrase protects nothing while another file has the same phrase in clear text. Such a file
//! can be a backup, the same wallet restored under another name, or part of a chain snapshot that a
//! release up to 0.7.0 saved. Copies are recognized by their wallet ID, which is the hash of the
//! master public key.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use quarry_core::os::files::temp_path;
use quarry_core::primitives::PubkeyHash;
use zeroize::Zeroizing;

use super::error::WalletError;
use super::files::{paths_of_wallet, read_start, wallet_id, wallet_paths};
use super::persist::format::WalletFile;
use super::persist::io::{self, WriteLock};

/// How every wallet file begins.
const HEADER: &[u8] = b"{\n  \"format\": \"quarry-wallet\"";
/// The JSON key of a recovery phrase in clear text.
const PHRASE_KEY: &[u8] = b"\"phrase\": ";
/// The JSON key of an encrypted recovery phrase.
const ENCRYPTION_KEY: &[u8] = b"\"encryption\": ";
/// The directory of a network's snapshots.
const SNAPSHOTS: &str = "snapshots";
/// How deep the search goes: the depth of `NETWORK/snapshots/NAME/wallets/FILE`, with one level to
/// spare. The limit also ends a cycle of symbolic links.
const MAX_DEPTH: usize = 6;

/// Removes the keys from each snapshot that has the recovery phrase of an encrypted wallet in clear
/// text, unless it has a key that the wallet lacks. This needs no passphrase.
///
/// Each file is replaced atomically, so the next call completes an interrupted one. If there is nothing
/// to remove, only the first bytes of the wallet files are read.
///
/// # Errors
/// A wallet stays locked by another process, or a snapshot cannot be written.
pub fn remove_phrases_from_snapshots(data_dir: &Path) -> Result<(), WalletError> {
    let encrypted = files_with_key(wallet_paths(data_dir), ENCRYPTION_KEY);
    if encrypted.is_empty() {
        return Ok(());
    }
    // A failure does not keep the phrase in the remaining snapshots.
    let mut result = Ok(());
    for (path, id) in files_with_key(snapshot_files(data_dir), PHRASE_KEY) {
        for (live_path, _) in encrypted.iter().filter(|(_, live_id)| *live_id == id) {
            result = result.and(remove_phrase(&path, live_path));
        }
    }
    result
}

/// Removes the keys from the snapshot's file at `path`, if the wallet at `live_path` has them all.
fn remove_phrase(path: &Path, live_path: &Path) -> Result<(), WalletError> {
    // The lock keeps two commands from writing the same copy.
    let _lock = WriteLock::acquire(live_path)?;
    // A wallet that does not open may need the snapshot's keys.
    if let Ok(live) = io::read(live_path).and_then(|bytes| WalletFile::parse(&bytes, live_path))
        && let Some(mut keyless) = without_keys_of(&live, &read_or_empty(path), path)
    {
        WriteLock::for_backup(path, |lock| keyless.save(lock).map(drop))?;
    }
    Ok(())
}

/// Returns the wallet file `bytes` without its keys, if `live` has all of them. Otherwise the file may
/// be the only copy of a key, such as an imported one.
fn without_keys_of(live: &WalletFile, bytes: &[u8], path: &Path) -> Option<WalletFile> {
    let copy = WalletFile::parse(bytes, path).ok()?;
    let has_all_keys =
        live.id == copy.id && live.encryption.is_some() && live.has_imports_of(&copy);
    has_all_keys.then(|| copy.without_keys())
}

/// Removes the keys from the snapshots' copies of the wallet `live`, which is about to be saved with
/// a new passphrase. This includes the copies with an earlier passphrase.
///
/// # Errors
/// [`WalletError::ClearCopy`] if any other file has the recovery phrase in clear text. Nothing is changed
/// then.
pub(super) fn remove_keys_from_snapshots(
    data_dir: &Path,
    live_path: &Path,
    live: &WalletFile,
) -> Result<(), WalletError> {
    // The live wallet's temporary file is no copy, because the next write replaces it.
    let live_files = [live_path.canonicalize().ok(), temp_path(live_path).canonicalize().ok()];
    let mut keyless_copies = Vec::new();
    for (path, bytes) in copies_of(data_dir, live.id) {
        if live_files.contains(&path.canonicalize().ok()) {
            continue;
        }
        if is_in_snapshot(data_dir, &path)
            && let Some(keyless) = without_keys_of(live, &bytes, &path)
        {
            keyless_copies.push((path, keyless));
        } else if has_phrase(&bytes) {
            return Err(WalletError::ClearCopy { path });
        }
    }

    for (path, mut file) in keyless_copies {
        WriteLock::for_backup(&path, |lock| file.save(lock).map(drop))?;
    }
    Ok(())
}

/// Fails if a file in `data_dir` has the recovery phrase of the wallet `id` in clear text, which would
/// defeat the passphrase of a new copy.
pub(super) fn check_no_clear_copy(data_dir: &Path, id: PubkeyHash) -> Result<(), WalletError> {
    match copies_of(data_dir, id).find(|(_, bytes)| has_phrase(bytes)) {
        Some((path, _)) => Err(WalletError::ClearCopy { path }),
        None => Ok(()),
    }
}

/// Fails if the wallet `id` has a passphrase under any name, which a new copy without one would defeat.
pub(super) fn check_no_encrypted_copy(data_dir: &Path, id: PubkeyHash) -> Result<(), WalletError> {
    for path in paths_of_wallet(data_dir, id) {
        let file = WalletFile::parse(&read_or_empty(&path), &path);
        if file.is_ok_and(|file| file.encryption.is_some()) {
            return Err(WalletError::EncryptedCopy { path });
        }
    }
    Ok(())
}

/// Returns the files in `data_dir` that have the recovery phrase of the wallet `id` in clear text.
pub(super) fn clear_copies(data_dir: &Path, id: PubkeyHash) -> Vec<PathBuf> {
    copies_of(data_dir, id).filter(|(_, bytes)| has_phrase(bytes)).map(|(path, _)| path).collect()
}

/// Returns the wallet files in the snapshots of all networks.
fn snapshot_files(data_dir: &Path) -> Vec<PathBuf> {
    let networks = fs::read_dir(data_dir).into_iter().flatten().flatten();
    let directories = networks.map(|network| network.path().join(SNAPSHOTS));
    directories.flat_map(|directory| wallet_files(&directory, MAX_DEPTH - 2)).collect()
}

/// Returns those of `paths` whose first bytes have the JSON key `key`, each with its wallet ID.
fn files_with_key(paths: Vec<PathBuf>, key: &[u8]) -> Vec<(PathBuf, PubkeyHash)> {
    let with_id = |path: PathBuf| {
        let start = read_start(&path).filter(|start| contains(start, key))?;
        Some((path, wallet_id(&start)?))
    };
    paths.into_iter().filter_map(with_id).collect()
}

/// Returns the path and the content of each file of the wallet `id` in `data_dir`.
fn copies_of(
    data_dir: &Path,
    id: PubkeyHash,
) -> impl Iterator<Item = (PathBuf, Zeroizing<Vec<u8>>)> {
    wallet_files(data_dir, MAX_DEPTH).into_iter().filter_map(move |path| {
        let bytes = read_or_empty(&path);
        (wallet_id(&bytes) == Some(id)).then_some((path, bytes))
    })
}

/// Returns whether `path` is below `NETWORK/snapshots` in `data_dir`.
fn is_in_snapshot(data_dir: &Path, path: &Path) -> bool {
    let relative = path.strip_prefix(data_dir).unwrap_or(path);
    relative.iter().nth(1).is_some_and(|component| component == SNAPSHOTS)
}

/// Reads a file. An unreadable file yields no bytes, so the search skips it instead of failing.
fn read_or_empty(path: &Path) -> Zeroizing<Vec<u8>> {
    Zeroizing::new(fs::read(path).unwrap_or_default())
}

/// Returns whether a wallet file has a recovery phrase in clear text. This searches the bytes
/// instead of parsing them, because a corrupt file can still disclose the phrase.
fn has_phrase(bytes: &[u8]) -> bool {
    contains(bytes, PHRASE_KEY)
}

fn contains(bytes: &[u8], text: &[u8]) -> bool {
    bytes.windows(text.len()).any(|window| window == text)
}

/// Finds the files at most `depth` levels below `path` that begin like a wallet file, whatever
/// their names. Unreadable directories are skipped.
fn wallet_files(path: &Path, depth: usize) -> Vec<PathBuf> {
    if path.is_file() {
        return if has_header(path) { vec![path.to_owned()] } else { Vec::new() };
    }
    // Skip databases: closing any descriptor of their LOCK file would release this process's lock.
    if depth == 0 || path.join("LOCK").exists() {
        return Vec::new();
    }
    let Ok(entries) = fs::read_dir(path) else {
        return Vec::new();
    };
    entries.flatten().flat_map(|entry| wallet_files(&entry.path(), depth - 1)).collect()
}

fn has_header(path: &Path) -> bool {
    let mut start = [0; HEADER.len()];
    let result = File::open(path).and_then(|mut file| file.read_exact(&mut start));
    result.is_ok() && start == HEADER
}
