//! The wallets' part of a snapshot.
//!
//! A snapshot lays out its copies of the wallets as a data directory does. The copies have no keys,
//! unless a release up to 0.7.0 saved the snapshot.
//!
//! A *payment ID* is the idempotency key of a payment request. A restore keeps the IDs recorded
//! after the snapshot was saved, unless `forgets_ids` is set.

use std::path::{Path, PathBuf};

use quarry_core::consensus::ChainSpec;
use quarry_core::os::files::create_private_dir_all;
use quarry_core::util::format::count;
use quarry_core::util::log;

use super::{Result, files, io_error_at};
use crate::paths::DEFAULT_NAME;
use crate::{Wallet, WalletError, wallet_file, wallet_name, wallets_dir};

/// Lists the wallet files in a data directory or a snapshot, relative to it.
fn wallet_files(dir: &Path) -> Result<Vec<PathBuf>> {
    let file_names = files::names(&wallets_dir(dir))?;
    let mut names = vec![DEFAULT_NAME.to_owned()];
    names.extend(file_names.iter().filter_map(|file| wallet_name(Path::new(file))));
    let relative_paths = names.iter().filter_map(|name| wallet_file(Path::new(""), name).ok());
    Ok(relative_paths.filter(|path| dir.join(path).exists()).collect())
}

fn create_parent(path: &Path) -> Result<()> {
    let dir = path.parent().unwrap_or(path);
    create_private_dir_all(dir).map_err(io_error_at(dir))
}

/// Copies the transactions and locked coins of every wallet of the data directory into the snapshot.
pub(super) fn save(data_dir: &Path, snapshot: &Path) -> Result<()> {
    for file in wallet_files(data_dir)? {
        let copy = snapshot.join(&file);
        create_parent(&copy)?;
        Wallet::open(data_dir.join(file))?.save_without_keys(&copy)?;
    }
    Ok(())
}

/// Checks that every wallet opens. Returns the warnings about deleted wallets, and about the payment IDs
/// that the snapshot lacks.
pub(super) fn check(
    data_dir: &Path,
    snapshot: &Path,
    spec: &ChainSpec,
    forgets_ids: bool,
) -> Result<Vec<String>> {
    // An open wallet holds a file descriptor, so the wallets are opened one at a time.
    let saved_files = wallet_files(snapshot)?;
    let mut warnings = Vec::new();
    for file in &saved_files {
        if !Wallet::open(snapshot.join(file))?.has_keys() && !data_dir.join(file).exists() {
            let file = file.display();
            warnings.push(format!("{file} has been deleted, and a snapshot holds no keys"));
        }
    }

    let (verb, consequence) = if forgets_ids {
        ("drops", "so a repeated order pays again")
    } else {
        ("keeps", "so a repeated order pays nothing; --forget-ids drops them")
    };
    for file in wallet_files(data_dir)? {
        let wallet = Wallet::open(data_dir.join(&file))?;
        let is_saved = saved_files.contains(&file);
        let saved = if is_saved { Some(Wallet::open(snapshot.join(&file))?) } else { None };
        let id_count = wallet.count_ids_since(spec.chain_id(), saved.as_ref());
        if id_count > 0 {
            let file = file.display();
            let ids = count(id_count, "payment ID");
            warnings.push(format!("{file} {verb} {ids} that the snapshot lacks, {consequence}"));
        }
    }
    Ok(warnings)
}

/// Resets every wallet's transactions and locked coins on this chain to those in the snapshot.
/// Otherwise the wallets would rebroadcast the payments made since then. Also restores a deleted
/// wallet, if the snapshot is old enough to have its keys.
pub(super) fn roll_back(
    data_dir: &Path,
    snapshot: &Path,
    spec: &ChainSpec,
    forgets_ids: bool,
) -> Result<()> {
    let saved_files = wallet_files(snapshot)?;
    for file in saved_files.iter().filter(|file| !data_dir.join(file).exists()) {
        restore_deleted(data_dir, &data_dir.join(file), &snapshot.join(file))?;
    }

    for file in wallet_files(data_dir)? {
        let copy = snapshot.join(&file);
        let saved = saved_files.contains(&file).then(|| Wallet::open(&copy));
        let mut wallet = Wallet::open(data_dir.join(file))?;
        let saved = saved.transpose()?;
        if let Some(saved) = &saved
            && saved.has_keys()
            && saved.fingerprint() != wallet.fingerprint()
        {
            log::warn!(
                "{} is not the wallet that the snapshot saved, and is kept; the saved one is {}",
                wallet.path().display(),
                copy.display()
            );
        }
        wallet.roll_back(&spec.chain_id(), saved.as_ref(), forgets_ids)?;
    }
    Ok(())
}

/// Restores a deleted wallet to `path` from a snapshot's `copy`, if that has the keys.
fn restore_deleted(data_dir: &Path, path: &Path, copy: &Path) -> Result<()> {
    if !Wallet::open(copy)?.has_keys() {
        return Ok(());
    }
    match Wallet::restore_file(path, data_dir, copy) {
        Ok(_) => {}
        // The snapshot's restore is already committed, so it must finish without this wallet.
        Err(error @ (WalletError::Leftovers { .. } | WalletError::EncryptedCopy { .. })) => {
            log::warn!("{error}");
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_wallet_returns_only_from_an_old_snapshot() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let [data_dir, old, new] = ["data", "old", "new"].map(|name| dir.path().join(name));
        let path_in = |dir| wallet_file(dir, "specter/shop").expect("valid name");
        let (path, spec) = (path_in(&data_dir), ChainSpec::regtest());
        let mut saved = Wallet::create(&path, None).expect("writable directory");
        save(&data_dir, &new).expect("writable directory");
        create_parent(&path_in(&old)).expect("writable directory");
        saved.back_up(path_in(&old)).expect("vacant");
        std::fs::remove_file(&path).expect("the file exists");

        let warnings = check(&data_dir, &new, &spec, false).expect("valid snapshot");
        assert!(matches!(&warnings[..], [it] if it.contains("holds no keys")));
        roll_back(&data_dir, &new, &spec, false).expect("valid snapshot");
        assert!(!path.exists());
        roll_back(&data_dir, &old, &spec, false).expect("valid snapshot");
        let restored = Wallet::open(&path).expect("the wallet is back");
        assert_eq!(restored.fingerprint(), saved.fingerprint());
    }
}
