//! Deletes the chains and wallets of a data directory, and nothing else.
//!
//! The user may have named another program's directory by mistake, so a familiar file name is not
//! enough. A chain or a wallet is recognised by its content, and no symbolic link is followed.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use quarry_wallet::service;
use quarry_wallet::{files_of_wallet, wallets_dir};

use super::reindex::BACKUP_PREFIX;
use super::{DataDir, NetworkDir};

/// What a node writes in the directory of a network, besides its database and backups of that.
const NETWORK_ENTRIES: [&str; 14] = [
    "db.rebuild",
    "db.salvage",
    "db.verify",
    "index",
    service::INDEX_DIRECTORY,
    "snapshots",
    ".cookie",
    "node.json",
    "node.key",
    "node.log",
    "peers.json",
    "peers.json.damaged",
    "mempool.dat",
    "fees.dat",
];

impl DataDir {
    /// Returns true if the directory has a valid chain spec, which only Quarry writes.
    pub fn has_own_spec(&self) -> bool {
        let is_file = self.spec_file().symlink_metadata().is_ok_and(|metadata| metadata.is_file());
        is_file && self.default_chain().is_ok()
    }

    /// Deletes the chains that `is_selected` accepts, and returns true if no chain remains. `extra`
    /// names the caller's own files beside each database. No node may be running here.
    pub fn erase_chains(
        &self,
        extra: &[&str],
        is_selected: impl Fn(&NetworkDir) -> bool,
    ) -> io::Result<bool> {
        let has_own_spec = self.has_own_spec();
        let is_chain = |network: &NetworkDir| {
            // The spec cannot be read from a corrupt database, so such a chain is recognised by the
            // files around it.
            let is_corrupt_chain =
                || has_own_spec && network.has_chain() && network.path().join("node.key").exists();
            is_directory(network.path()) && (is_corrupt_chain() || network.stored_spec().is_ok())
        };
        let networks = entries(self.path())?.into_iter().map(NetworkDir);
        let (selected, remaining): (Vec<_>, Vec<_>) =
            networks.filter(is_chain).partition(is_selected);
        for network in &selected {
            erase_network(network, extra)?;
        }
        Ok(remaining.is_empty())
    }

    /// Deletes the wallets, which all chains of the directory share.
    pub fn erase_wallets(&self) -> io::Result<()> {
        let named_dir = wallets_dir(self.path());
        let mut files = files_of_wallet(&self.wallet_file());
        for wallet in entries(&named_dir)? {
            files.extend(files_of_wallet(&wallet));
        }
        if self.has_own_spec() {
            files.push(self.path().join("startup-wallets.json"));
        }
        for file in &files {
            remove(file)?;
        }
        remove_if_empty(&named_dir);
        Ok(())
    }
}

/// Deletes the files that a node writes in `network`, and those named in `extra`.
fn erase_network(network: &NetworkDir, extra: &[&str]) -> io::Result<()> {
    for path in entries(network.path())? {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        if NETWORK_ENTRIES.contains(&name)
            || extra.contains(&name)
            || name.starts_with(BACKUP_PREFIX)
        {
            remove(&path)?;
        }
    }
    // The database identifies the directory, so it is deleted last.
    remove(&network.database())?;
    remove_if_empty(network.path());
    Ok(())
}

/// Returns true for a directory, and false for a link to one.
pub(super) fn is_directory(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|metadata| metadata.is_dir())
}

/// Lists a directory. A link or a file has no entries.
fn entries(dir: &Path) -> io::Result<Vec<PathBuf>> {
    if !is_directory(dir) {
        return Ok(Vec::new());
    }
    fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect()
}

/// Removes a file, a link or a directory with its contents, if it exists.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    let removed = if is_directory(path) { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    match removed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

fn remove_if_empty(dir: &Path) {
    // This fails for a directory that has the user's files, which is the intended result.
    let _ = fs::remove_dir(dir);
}
