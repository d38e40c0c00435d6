//! The wallets' part of a snapshot. A snapshot keeps its copies in a data directory's layout.

use std::path::{Path, PathBuf};

use quarry_core::consensus::ChainSpec;
use quarry_core::os::files::create_private_dir_all;
use quarry_core::util::format::count;
use quarry_core::util::log;

use super::{Result, at, files};
use crate::wallet::{Wallet, wallet_file, wallet_name, wallets_dir};

/// Lists the wallet files in a data directory or a snapshot, relative to it.
fn wallet_files(dir: &Path) -> Result<Vec<PathBuf>> {
    let listed = files::names(&wallets_dir(dir))?;
    let named = listed
        .iter()
        .filter_map(|file| wallet_name(Path::new(file)));
    let names = [String::new()].into_iter().chain(named);
    let paths = names.filter_map(|name| wallet_file(Path::new(""), &name).ok());
    Ok(paths.filter(|path| dir.join(path).exists()).collect())
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    if let Some(dir) = to.parent() {
        create_private_dir_all(dir).map_err(at(dir))?;
    }
    Ok(Wallet::open(from)?.back_up(to)?)
}

/// Copies every wallet of the data directory into the snapshot.
pub(super) fn save(data_dir: &Path, snapshot: &Path) -> Result<()> {
    let files = wallet_files(data_dir)?;
    files
        .iter()
        .try_for_each(|file| copy(&data_dir.join(file), &snapshot.join(file)))
}

/// Checks that every wallet opens. Returns the warnings about the payment IDs that the snapshot lacks.
pub(super) fn check(
    data_dir: &Path,
    snapshot: &Path,
    spec: &ChainSpec,
    forgets_ids: bool,
) -> Result<Vec<String>> {
    // An open wallet holds a file descriptor, so they are opened in turn.
    let saved_files = wallet_files(snapshot)?;
    for file in &saved_files {
        Wallet::open(snapshot.join(file))?;
    }
    let mut warnings = Vec::new();
    for file in wallet_files(data_dir)? {
        let wallet = Wallet::open(data_dir.join(&file))?;
        let saved = saved_files.contains(&file).then(|| snapshot.join(&file));
        let saved = saved.map(Wallet::open).transpose()?;
        let (verb, consequence) = if forgets_ids {
            ("drops", "so a repeated order pays again")
        } else {
            (
                "keeps",
                "so a repeated order pays nothing; --forget-ids drops them",
            )
        };
        if let ids @ 1.. = wallet.count_ids_since(spec.chain_id(), saved.as_ref()) {
            let (file, ids) = (file.display(), count(ids, "payment ID"));
            warnings.push(format!(
                "{file} {verb} {ids} that the snapshot lacks, {consequence}"
            ));
        }
    }
    Ok(warnings)
}

/// Brings back the wallets that have been deleted since the snapshot, and resets what every wallet
/// knows about the chain. Otherwise wallets would broadcast their later payments again.
pub(super) fn roll_back(
    data_dir: &Path,
    snapshot: &Path,
    spec: &ChainSpec,
    forgets_ids: bool,
) -> Result<()> {
    let saved_files = wallet_files(snapshot)?;
    for file in saved_files
        .iter()
        .filter(|file| !data_dir.join(file).exists())
    {
        copy(&snapshot.join(file), &data_dir.join(file))?;
    }
    for file in wallet_files(data_dir)? {
        let copy = snapshot.join(&file);
        let saved = saved_files.contains(&file).then(|| Wallet::open(&copy));
        let (mut wallet, saved) = (Wallet::open(data_dir.join(file))?, saved.transpose()?);
        if saved
            .as_ref()
            .is_some_and(|saved| saved.fingerprint() != wallet.fingerprint())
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_wallet_with_a_slash_in_its_name_is_brought_back() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let (data_dir, snapshot) = (dir.path().join("data"), dir.path().join("snapshot"));
        let path = wallet_file(&data_dir, "specter/shop").expect("valid name");
        let saved = Wallet::create(&path, None).expect("writable directory");
        save(&data_dir, &snapshot).expect("writable directory");
        std::fs::remove_file(&path).expect("the file exists");
        roll_back(&data_dir, &snapshot, &ChainSpec::regtest(), false).expect("valid snapshot");
        let restored = Wallet::open(&path).expect("the wallet is back");
        assert_eq!(restored.fingerprint(), saved.fingerprint());
    }
}
