//! Keeps a wallet's file, journal and history together when it is created, restored or used.
//!
//! The journal and the history are append-only files beside the wallet file. They record the
//! wallet's transactions and its *payment IDs*, the idempotency keys that keep a repeated request
//! from paying twice. One wallet can be restored under several names in a data directory, each with
//! its own three files. Here, `id` is always the *wallet ID*, which all those copies share.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use quarry_core::os::files::is_mount_point;
use quarry_core::primitives::{ChainId, PubkeyHash};
use zeroize::Zeroizing;

use super::error::WalletError;
use super::paths::{DEFAULT_NAME, data_files, wallet_file, wallet_name, wallets_dir};
use super::persist::history::History;
use super::persist::io::WriteLock;
use super::persist::journal::Journal;
use super::persist::lines::has_line_of;
use super::persist::outgoing::Outgoing;
use super::tx_store::TxRecord;

/// How much of a wallet file is read to find its ID, which is the fourth key, and the name of the fifth.
/// That name shows whether the phrase is encrypted.
const START_BYTES: usize = 160;
/// What precedes the wallet ID in a wallet file.
const ID_KEY: &[u8] = b"\"id\": \"";

/// Fails unless the wallet `id` can be written to the path of `lock`. A journal or a history may remain
/// there only if it belongs to the same wallet, which then keeps its payment IDs.
pub(super) fn check_vacant(lock: &WriteLock, id: &PubkeyHash) -> Result<(), WalletError> {
    lock.check_vacant()?;
    let [path, companions @ ..] = data_files(lock.path());
    let mut files = Vec::new();
    for file in companions {
        let has_records = file.metadata().is_ok_and(|metadata| metadata.len() > 0);
        if has_records && !has_line_of(&file, id)? {
            files.push(file);
        }
    }
    if files.is_empty() {
        return Ok(());
    }
    Err(WalletError::Leftovers { path, files })
}

/// Copies payment IDs into the journal of the wallet `id`, which is about to be restored at the
/// path of `lock`. They come from every journal of the same wallet in the data directory, even one
/// whose wallet file has been deleted.
pub(super) fn adopt_ids(
    lock: &WriteLock,
    id: PubkeyHash,
    data_dir: &Path,
) -> Result<(), WalletError> {
    let listings = [data_dir, &wallets_dir(data_dir)].map(fs::read_dir);
    let mut journal = Journal::open(lock.path(), id)?;
    // Skip a directory that cannot be listed: `wallets/` need not exist.
    for listing in listings.into_iter().filter_map(Result::ok) {
        for entry in listing.flatten() {
            let path = entry.path();
            let wallet_path = path.with_extension("");
            let [_, journal_path, _] = data_files(&wallet_path);
            // A journal that cannot be read most likely belongs to another wallet.
            if path == journal_path && has_line_of(&path, &id).unwrap_or(false) {
                journal.merge_ids(&Journal::open(&wallet_path, id)?);
            }
        }
    }
    journal.save(lock)
}

/// Marks as abandoned, in the wallet `id` that is about to be restored at the path of `lock`, the
/// transactions that it has abandoned under its other names in the data directory. Otherwise the
/// restored wallet would broadcast them again. `backup` is the journal of the backup.
pub(super) fn adopt_abandoned(
    lock: &WriteLock,
    id: PubkeyHash,
    data_dir: &Path,
    backup: &Journal,
) -> Result<(), WalletError> {
    // Read the histories, because a journal drops its abandoned transactions when it is compacted.
    let mut abandoned: BTreeMap<ChainId, Vec<TxRecord>> = BTreeMap::new();
    for path in paths_of_wallet(data_dir, id) {
        for ((chain, _), record) in History::new(&path, id).abandoned()? {
            abandoned.entry(chain).or_default().push(record);
        }
    }

    let mut journal = Journal::open(lock.path(), id)?;
    for (chain, mut records) in abandoned {
        records.sort_by_key(|record| record.seen);
        History::new(lock.path(), id).append(lock, chain, &records)?;
        // A node that loads the wallet applies the journal after the history. If the backup's
        // journal has one of these transactions, it must therefore be marked there too.
        let in_backup: Vec<Outgoing> = records
            .iter()
            .filter_map(|record| backup.sent().get(&chain, &record.tx.txid()).cloned())
            .collect();
        journal.adopt_abandoned(lock, chain, &in_backup)?;
    }
    Ok(())
}

/// Returns the paths of the data directory's wallets. The default wallet need not exist.
pub(super) fn wallet_paths(data_dir: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    if let Ok(entries) = fs::read_dir(wallets_dir(data_dir)) {
        let files = entries.flatten().map(|entry| entry.path());
        paths.extend(files.filter(|path| wallet_name(path).is_some()));
    }
    paths.extend(wallet_file(data_dir, DEFAULT_NAME));
    paths
}

/// Returns the paths of the wallet `id` in the data directory: one for each name that it has there.
pub(super) fn paths_of_wallet(data_dir: &Path, id: PubkeyHash) -> Vec<PathBuf> {
    let mut paths = wallet_paths(data_dir);
    paths.retain(|path| read_start(path).is_some_and(|start| wallet_id(&start) == Some(id)));
    paths
}

/// Returns the first [`START_BYTES`] of `path`, if it is a readable file of at least that size.
pub(super) fn read_start(path: &Path) -> Option<Zeroizing<Vec<u8>>> {
    if !path.is_file() {
        return None;
    }
    let mut start = Zeroizing::new(vec![0; START_BYTES]);
    File::open(path).and_then(|mut file| file.read_exact(&mut start)).ok()?;
    Some(start)
}

/// Returns the wallet ID in the bytes of a wallet file, which may be corrupt or truncated.
pub(super) fn wallet_id(bytes: &[u8]) -> Option<PubkeyHash> {
    let key_position = bytes.windows(ID_KEY.len()).position(|window| window == ID_KEY)?;
    let digits = bytes[key_position + ID_KEY.len()..].split(|byte| *byte == b'"').next()?;
    str::from_utf8(digits).ok()?.parse().ok()
}

/// Fails if the wallet file, its journal or its history is itself a mount point, as when a
/// container mounts a single file. The other two files would then not be stored with it.
pub fn check_mounts(wallet: &Path) -> Result<(), WalletError> {
    match data_files(wallet).into_iter().find(|file| is_mount_point(file)) {
        Some(path) => Err(WalletError::Mounted { path }),
        None => Ok(()),
    }
}
