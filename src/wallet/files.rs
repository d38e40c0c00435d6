//! Keeps a wallet's file, journal and history together: where they are created, copied and used.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use quarry_core::os::files::is_mount_point;
use quarry_core::primitives::{ChainId, PubkeyHash};
use zeroize::Zeroizing;

use super::error::WalletError;
use super::paths::{three_files, wallet_file, wallet_name, wallets_dir};
use super::persist::history::History;
use super::persist::io::WriteLock;
use super::persist::journal::{Journal, has_line_of};
use super::persist::outgoing::Outgoing;
use super::tx_store::TxRecord;

/// Fails unless the wallet `id` can be written to the path of `lock`. A journal or a history may remain
/// there only from the same wallet, whose IDs it then keeps.
pub(super) fn check_vacant(lock: &WriteLock, id: &PubkeyHash) -> Result<(), WalletError> {
    lock.check_vacant()?;
    let [path, companions @ ..] = three_files(lock.path());
    let mut files = Vec::new();
    for file in companions {
        if file.metadata().is_ok_and(|it| it.len() > 0) && !has_line_of(&file, id)? {
            files.push(file);
        }
    }
    if files.is_empty() {
        return Ok(());
    }
    Err(WalletError::Leftovers { path, files })
}

/// Gives the wallet `id`, which is about to be restored at the path of `lock`, the payment IDs that it has
/// under other names in the data directory.
pub(super) fn collect_ids(
    lock: &WriteLock,
    id: PubkeyHash,
    data_dir: &Path,
) -> Result<(), WalletError> {
    let entries = [data_dir, &wallets_dir(data_dir)].map(fs::read_dir);
    let mut journal = Journal::open(lock.path(), id)?;
    for entry in entries.into_iter().flatten().flatten().flatten() {
        let (found, other) = (entry.path(), entry.path().with_extension(""));
        let [_, its_journal, _] = three_files(&other);
        // A journal that cannot be read most likely belongs to another wallet.
        if found == its_journal && has_line_of(&found, &id).unwrap_or(false) {
            journal.merge_ids(&Journal::open(&other, id)?);
        }
    }
    journal.save(lock)
}

/// Abandons in the wallet `id`, which is about to be restored at the path of `lock`, what it has abandoned
/// under other names in the data directory. `backup` is the journal of the backup.
pub(super) fn collect_abandoned(
    lock: &WriteLock,
    id: PubkeyHash,
    data_dir: &Path,
    backup: &Journal,
) -> Result<(), WalletError> {
    // Unlike a journal, a history never drops an abandoned transaction.
    let mut records: BTreeMap<ChainId, Vec<TxRecord>> = BTreeMap::new();
    for other in names_of(data_dir, id) {
        for ((chain, _), record) in History::new(&other, id).abandoned()? {
            records.entry(chain).or_default().push(record);
        }
    }
    let mut journal = Journal::open(lock.path(), id)?;
    for (chain, mut records) in records {
        records.sort_by_key(|record| record.seen);
        History::new(lock.path(), id).append(lock, chain, &records)?;
        // A load applies the journal after the history, so the journal must agree.
        let in_backup: Vec<Outgoing> = records
            .iter()
            .filter_map(|record| backup.sent().get(&chain, &record.tx.txid()).cloned())
            .collect();
        journal.adopt_abandoned(lock, chain, &in_backup)?;
    }
    Ok(())
}

/// Returns the paths of the wallet `id` in the data directory: one for each name that it has there.
pub(super) fn names_of(data_dir: &Path, id: PubkeyHash) -> Vec<PathBuf> {
    let named = fs::read_dir(wallets_dir(data_dir)).into_iter().flatten();
    let named = named.flatten().map(|entry| entry.path());
    let named = named.filter(|path| wallet_name(path).is_some());
    let is_it = |path: &PathBuf| {
        // The ID is the fourth key. The phrase follows it.
        let mut start = Zeroizing::new([0; 160]);
        let read = |start| File::open(path).and_then(|mut file| file.read_exact(start));
        path.is_file() && read(&mut *start).is_ok() && has_id(&*start, id)
    };
    named.chain(wallet_file(data_dir, "")).filter(is_it).collect()
}

/// Returns whether the bytes of a wallet file, which may be damaged or cut off, have the wallet ID `id`.
pub(super) fn has_id(bytes: &[u8], id: PubkeyHash) -> bool {
    let text = format!("\"id\": \"{id}\"");
    bytes.windows(text.len()).any(|it| it == text.as_bytes())
}

/// Fails if one of the three files is mounted by itself, and so lies apart from the others.
pub fn check_mounts(wallet: &Path) -> Result<(), WalletError> {
    let mut files = three_files(wallet).into_iter();
    let mounted = files.find(|file| is_mount_point(file));
    mounted.map_or(Ok(()), |path| Err(WalletError::Mounted { path }))
}
