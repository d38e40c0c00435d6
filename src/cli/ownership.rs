//! Keeps root from leaving files in another user's data directory, which that user cannot open.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;

use quarry_node::{DataDir, other_owner, shell_word};

use super::error::{CliError, CliResult};

/// Call this before anything is written to `datadir`.
pub(crate) fn check(datadir: &DataDir) -> CliResult {
    let is_root = rustix::process::geteuid().is_root();
    match is_root.then(|| other_owner(datadir)).flatten() {
        Some(owner) if owner_of_new_file(datadir).is_some_and(|it| it != owner) => {
            let path = shell_word(datadir.path());
            Err(CliError::Failure(format!(
                "{path} belongs to user {owner}, who could not open the files that root would \
                 write; run this command with `sudo -u '#{owner}'`, or, if that user no longer \
                 needs the directory, run `chown -R root {path}`"
            )))
        }
        _ => Ok(()),
    }
}

/// Some file systems, such as FAT and network shares, give every file the same owner.
fn owner_of_new_file(datadir: &DataDir) -> Option<u32> {
    let path = datadir.path().join(format!(".owner-{}", std::process::id()));
    let file = File::create_new(&path).ok()?.metadata();
    let _ = fs::remove_file(path);
    file.ok().map(|file| file.uid())
}
