//! Other copies of a wallet's secrets in its data directory, which would defeat a new passphrase: backups,
//! restored wallets, and the snapshots of releases up to 0.7.0.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use quarry_core::os::files::temp_path;
use quarry_core::primitives::PubkeyHash;
use zeroize::Zeroizing;

use super::error::WalletError;
use super::files::{has_id, names_of};
use super::persist::format::WalletFile;
use super::persist::io::WriteLock;

/// How every wallet file begins.
const HEADER: &[u8] = b"{\n  \"format\": \"quarry-wallet\"";
/// The depth of `NETWORK/snapshots/NAME/wallets/FILE`, with one level to spare. It also ends a loop of links.
const MAX_DEPTH: usize = 6;

/// Removes the keys of the wallet `id` from the snapshots in `data_dir`, if the wallet `live` has them all.
///
/// # Errors
/// [`WalletError::ClearCopy`] if any other file has the recovery phrase in clear text. Nothing is changed
/// then.
pub(super) fn remove(
    data_dir: &Path,
    id: PubkeyHash,
    live: Option<(&Path, &WalletFile)>,
) -> Result<(), WalletError> {
    let resolve = |path: &Path| path.canonicalize().ok();
    // The next write replaces the wallet's own temporary file.
    let own_files = live.map(|(path, _)| [resolve(path), resolve(&temp_path(path))]);
    let is_own = |path: &Path| own_files.iter().any(|own| own.contains(&resolve(path)));
    let mut saved = Vec::new();
    for (path, bytes) in copies_of(data_dir, id).filter(|(path, _)| !is_own(path)) {
        let inside = path.strip_prefix(data_dir).unwrap_or(&path);
        let is_in_snapshot = inside.iter().nth(1).is_some_and(|it| it == "snapshots");
        let is_spare = |copy: &WalletFile| live.is_some_and(|(_, it)| it.has_imports_of(copy));
        match WalletFile::parse(&bytes, &path) {
            Ok(copy) if is_in_snapshot && is_spare(&copy) => {
                saved.push((path, copy.without_keys()))
            }
            _ if has_phrase(&bytes) => return Err(WalletError::ClearCopy { path }),
            _ => {}
        }
    }
    for (path, mut file) in saved {
        WriteLock::for_backup(&path, |lock| file.save(lock).map(drop))?;
    }
    Ok(())
}

/// Fails if the wallet `id` has a passphrase under any name, which a new copy without one would defeat.
pub(super) fn check_clear_copy(data_dir: &Path, id: PubkeyHash) -> Result<(), WalletError> {
    let is_encrypted = |path: &PathBuf| {
        WalletFile::parse(&read(path), path).is_ok_and(|file| file.encryption.is_some())
    };
    let encrypted = names_of(data_dir, id).into_iter().find(is_encrypted);
    encrypted.map_or(Ok(()), |path| Err(WalletError::EncryptedCopy { path }))
}

/// Returns the files in `data_dir` that have the recovery phrase of the wallet `id` in clear text.
pub(super) fn clear_copies(data_dir: &Path, id: PubkeyHash) -> Vec<PathBuf> {
    let clear = copies_of(data_dir, id).filter(|(_, bytes)| has_phrase(bytes));
    clear.map(|(path, _)| path).collect()
}

fn copies_of(
    data_dir: &Path,
    id: PubkeyHash,
) -> impl Iterator<Item = (PathBuf, Zeroizing<Vec<u8>>)> {
    let files = wallet_files(data_dir, MAX_DEPTH).into_iter();
    let files = files.map(|path| (path.clone(), read(&path)));
    files.filter(move |(_, bytes)| has_id(bytes, id))
}

fn read(path: &Path) -> Zeroizing<Vec<u8>> {
    Zeroizing::new(fs::read(path).unwrap_or_default())
}

/// A damaged file need not parse to give the phrase away.
fn has_phrase(bytes: &[u8]) -> bool {
    const KEY: &[u8] = b"\"phrase\": ";
    bytes.windows(KEY.len()).any(|it| it == KEY)
}

/// Finds the files that begin like a wallet file, whatever their names.
fn wallet_files(path: &Path, depth: usize) -> Vec<PathBuf> {
    if path.is_file() {
        let mut start = [0; HEADER.len()];
        let read = File::open(path).and_then(|mut file| file.read_exact(&mut start));
        return Vec::from_iter((read.is_ok() && start == HEADER).then(|| path.to_owned()));
    }
    // Closing any descriptor of a database's LOCK would release this process's lock on it.
    if depth == 0 || path.join("LOCK").exists() {
        return Vec::new();
    }
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    entries.flat_map(|entry| wallet_files(&entry.path(), depth - 1)).collect()
}
