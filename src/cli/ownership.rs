//! Keeps root from leaving files in another user's data directory, which that user cannot open.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;

use quarry_node::{DataDir, other_owner, shell_word};

use super::error::{CliError, CliResult};

/// Fails if root is about to write to another user's `datadir`. Call this before anything is
/// written.
pub(crate) fn check(datadir: &DataDir) -> CliResult {
    if rustix::process::geteuid().is_root()
        && let Some(owner) = other_owner(datadir)
        && owner_of_new_file(datadir).is_some_and(|new_owner| new_owner != owner)
    {
        let path = shell_word(datadir.path());
        return Err(CliError::Failure(format!(
            "{path} belongs to user {owner}, who could not open the files that root would \
             write; run this command with `sudo -u '#{owner}'`, or, if that user no longer \
             needs the directory, run `chown -R root {path}`"
        )));
    }
    Ok(())
}

/// Finds out who would own a new file in `datadir`. Some file systems, such as FAT and network
/// shares, give every file the same owner.
fn owner_of_new_file(datadir: &DataDir) -> Option<u32> {
    let path = datadir.path().join(format!(".owner-{}", std::process::id()));
    let metadata = File::create_new(&path).ok()?.metadata();
    let _ = fs::remove_file(path);
    Some(metadata.ok()?.uid())
}
