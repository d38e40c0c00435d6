//! Finds temporary files and databases that interrupted operations left in a data directory.

use std::fs;
use std::path::{Path, PathBuf};

use super::{Diagnosis, shell_word};
use crate::node::folder::NetworkFolder;
use crate::node::mending::{DAMAGED, size_of_folder};
use crate::os::files::is_unfinished;
use crate::wallet::named_folder;

/// Suffix of the temporary files that earlier versions wrote for wallets and other JSON files.
const FORMER_ENDING: &str = ".json.tmp";

/// Checks the top level of the data directory and the directory of named wallets.
pub(super) fn in_data_folder(found: &mut Diagnosis, path: &Path) {
    unfinished_files(found, path);
    unfinished_files(found, &named_folder(path));
}

/// Checks a network directory for temporary files and extra databases.
pub(super) fn in_network_folder(found: &mut Diagnosis, folder: &NetworkFolder) {
    // A running node may be writing a temporary file right now.
    if !found.is_used {
        unfinished_files(found, folder.path());
    }
    leftover_folders(found, folder);
}

/// Lists a directory in sorted order. An unreadable directory yields an empty list.
pub(super) fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

/// Reports the temporary files of interrupted atomic writes.
fn unfinished_files(found: &mut Diagnosis, folder: &Path) {
    let is_former = |path: &PathBuf| path.to_string_lossy().ends_with(FORMER_ENDING);
    for path in entries(folder) {
        if is_unfinished(&path) || is_former(&path) {
            let what = format!("{} is left over from an interrupted write", path.display());
            let why = "this temporary file is never read; the original file is intact";
            found.note(what, why, Some(format!("rm {}", shell_word(&path))));
        }
    }
}

/// Reports backup and scratch databases next to the active one.
fn leftover_folders(found: &mut Diagnosis, folder: &NetworkFolder) {
    for path in entries(folder.path()) {
        let name = path
            .file_name()
            .map(|name| name.to_string_lossy().into_owned());
        let Some(name) = name else {
            continue;
        };
        let why = if name.starts_with(DAMAGED) {
            "this is an old database that the node does not need; it may hold the only copy of blocks that a reindex could not recover and no peer has"
        } else if (path == folder.salvage() || path == folder.scratch()) && !found.is_used {
            "an interrupted command left this temporary database; the node does not need it"
        } else {
            continue;
        };
        let kib = size_of_folder(&path) >> 10;
        let what = format!("{} uses {kib} KiB", path.display());
        found.note(what, why, Some(format!("rm -r {}", shell_word(&path))));
    }
}

#[cfg(test)]
mod tests {
    use super::super::diagnose;
    use super::*;
    use crate::consensus::ChainSpec;
    use crate::node::folder::DataFolder;
    use crate::os::files::unfinished;

    #[test]
    fn what_interrupted_work_left_is_named_with_the_command_that_ends_it() {
        let dir = tempfile::tempdir().expect("create a directory");
        let folder = DataFolder::new(dir.path());
        let network = folder.network(&ChainSpec::dev());
        network.create().expect("the directory is writable");
        fs::create_dir(named_folder(dir.path())).expect("the directory is writable");
        let files = [
            unfinished(&folder.spec_file()),
            unfinished(&dir.path().join("wallets/shop.json")),
            unfinished(&network.node_file()),
            unfinished(&network.mempool_file()),
            // The temporary name that earlier versions used.
            dir.path().join("wallet.json.tmp"),
        ];
        for file in &files {
            fs::write(file, "").expect("the directory is writable");
        }
        let aside = network.path().join("db.damaged-1");
        fs::create_dir(&aside).expect("the directory is writable");
        let advice = || {
            let settings = folder.settings_file();
            let quarry = |command: &str| format!("quarry {command}");
            let found = diagnose(&folder, Some("dev"), None, &settings, &quarry, &mut |_| {});
            let mends = found.findings.into_iter().map(|one| (one.what, one.mend));
            mends.collect::<Vec<_>>()
        };
        let advised = advice();
        let says = |command: String| {
            let mut mends = advised.iter().filter_map(|(_, mend)| mend.as_ref());
            assert!(mends.any(|mend| *mend == command), "{command}: {advised:?}");
        };
        for file in &files {
            says(format!("rm {}", shell_word(file)));
        }
        says(format!("rm -r {}", shell_word(&aside)));
        fs::create_dir(network.rebuild()).expect("the directory is writable");
        let advised = advice();
        let swap = advised
            .iter()
            .find(|(what, _)| what.contains(&*network.rebuild().to_string_lossy()));
        let mend = swap.and_then(|(_, mend)| mend.as_deref());
        assert_eq!(mend, Some("quarry reindex"), "{advised:?}");
    }
}
