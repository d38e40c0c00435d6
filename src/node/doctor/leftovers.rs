//! Finds temporary files and databases that interrupted operations left in a data directory.

use std::path::{Path, PathBuf};

use quarry_core::consensus::ChainSpec;
use quarry_core::os::files::is_temp_path;
use quarry_wallet::wallets_dir;

use super::{CommandLine, DoctorReport, shell_word};
use crate::datadir::reindex::{BACKUP_PREFIX, dir_size};
use crate::datadir::{DataDir, NetworkDir, readable_entries};

/// Reports leftover temporary files in the top level of the data directory and in the directory of
/// named wallets.
pub(super) fn check_datadir(report: &mut DoctorReport, path: &Path) {
    report_unfinished_files(report, path);
    report_unfinished_files(report, &wallets_dir(path));
}

/// Reports an ephemeral node of network `spec` that has died.
pub(super) fn check_ephemeral(
    report: &mut DoctorReport,
    dir: &DataDir,
    spec: &ChainSpec,
    quarry: CommandLine<'_>,
) {
    if let Some(death) = dir.ephemeral_death(spec) {
        let why = "commands for this network fail until the fix has deleted its data; the fix \
            reports the death a last time";
        report.problem(death, why, Some(quarry("stop")));
    }
}

/// Checks a network directory for temporary files and extra databases.
pub(super) fn check_network_dir(report: &mut DoctorReport, dir: &NetworkDir) {
    // A running node may be writing a temporary file right now.
    if !report.is_used {
        report_unfinished_files(report, dir.path());
    }
    report_leftover_databases(report, dir);
    if !report.is_used && dir.snapshots().is_restoring() {
        let why = "the database may look damaged until a command opens the chain, which finishes \
            the restore";
        report.note("the restore of a snapshot was interrupted", why, None);
    }
}

/// Lists a directory in sorted order. An unreadable directory yields an empty list.
pub(super) fn entries(dir: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> = readable_entries(dir).map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

/// Reports the temporary files of interrupted atomic writes.
fn report_unfinished_files(report: &mut DoctorReport, dir: &Path) {
    for path in entries(dir) {
        if is_temp_path(&path) {
            let what = format!("{} is left over from an interrupted write", path.display());
            let why = "this temporary file is never read; the original file is intact";
            report.note(what, why, Some(format!("rm {}", shell_word(&path))));
        }
    }
}

/// Reports backup and scratch databases next to the active one.
fn report_leftover_databases(report: &mut DoctorReport, dir: &NetworkDir) {
    for path in entries(dir.path()) {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_temporary = path == dir.salvage() || path == dir.scratch();
        let why = if name.starts_with(BACKUP_PREFIX) {
            "this is an old database that the node does not need; it may hold the only copy of \
             blocks that a reindex could not recover and no peer has"
        } else if is_temporary && !report.is_used {
            "an interrupted command left this temporary database; the node does not need it"
        } else {
            continue;
        };
        let kib = dir_size(&path) >> 10;
        let what = format!("{} uses {kib} KiB", path.display());
        report.note(what, why, Some(format!("rm -r {}", shell_word(&path))));
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use quarry_core::os::files::temp_path;

    use super::super::{PlannedStart, examine};
    use super::*;

    #[test]
    fn leftovers_are_reported_with_a_cleanup_command() {
        let tmp = tempfile::tempdir().expect("create a directory");
        let dir = DataDir::new(tmp.path());
        let network = dir.network(&ChainSpec::dev());
        network.create().expect("the directory is writable");
        fs::create_dir(wallets_dir(tmp.path())).expect("the directory is writable");
        let files = [
            temp_path(&dir.spec_file()),
            temp_path(&tmp.path().join("wallets/shop.json")),
            temp_path(&network.node_file()),
            temp_path(&network.mempool_file()),
        ];
        for file in &files {
            fs::write(file, "").expect("the directory is writable");
        }
        let backup_path = network.path().join("db.damaged-1");
        fs::create_dir(&backup_path).expect("the directory is writable");
        let advice = || {
            let start = PlannedStart::default();
            let quarry = |command: &str| format!("quarry {command}");
            let found = examine(&dir, Some("dev"), None, &start, &quarry, &mut |_| {});
            let fixes = found.findings.into_iter().map(|one| (one.what, one.fix));
            fixes.collect::<Vec<_>>()
        };
        let advised = advice();
        let says = |command: String| {
            let mut fixes = advised.iter().filter_map(|(_, fix)| fix.as_ref());
            assert!(fixes.any(|fix| *fix == command), "{command}: {advised:?}");
        };
        for file in &files {
            says(format!("rm {}", shell_word(file)));
        }
        says(format!("rm -r {}", shell_word(&backup_path)));
        fs::create_dir(network.rebuild()).expect("the directory is writable");
        let advised = advice();
        let swap =
            advised.iter().find(|(what, _)| what.contains(&*network.rebuild().to_string_lossy()));
        let fix = swap.and_then(|(_, fix)| fix.as_deref());
        assert_eq!(fix, Some("quarry reindex"), "{advised:?}");
    }
}
