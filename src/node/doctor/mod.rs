//! Read-only diagnosis of a data directory. Each finding has a description, its consequence and,
//! where possible, a shell command that fixes it.

mod chain_spec;
mod leftovers;
mod optional_files;
mod permissions;
mod start;
mod wallet;

pub use permissions::other_owner;
pub use start::PlannedStart;

use std::fs;
use std::io;
use std::iter;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use quarry_chain::storage::StorageError;
use quarry_chain::{ChainError, inspect};
use quarry_core::consensus::ChainSpec;
use quarry_core::os::files::sync_dir;
use quarry_core::primitives::Amount;
use quarry_core::util::format::shell_word;
use quarry_network::Condition;
use quarry_rpc::{Client, ClientError, requests};

use crate::datadir::lock::Occupant;
use crate::datadir::{DataDir, NetworkDir};

/// Name of the fact that holds the data directory's path. The JSON key `data_folder` of `quarry
/// doctor` is derived from it, so it must not change.
pub const DATADIR_FACT: &str = "Data folder";

/// The consequence that is reported for a database that cannot be used.
const UNUSABLE: &str = "the chain is unusable until this is fixed; wallets are not affected";

/// The bits of a file mode that allow the group, and all other users, to write.
const GROUP_WRITE: u32 = 0o020;
const OTHERS_WRITE: u32 = 0o002;

/// Expands a subcommand, such as `up`, to a full command line for the examined data directory.
type CommandLine<'a> = &'a dyn Fn(&str) -> String;

/// Severity of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Level {
    /// Something is broken or about to break.
    Problem,
    /// Information that requires no action.
    Note,
}

/// One problem or note.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The severity.
    pub level: Level,
    /// A description of the finding.
    pub what: String,
    /// Its consequence for the user.
    pub why: String,
    /// A shell command that fixes it, or `None` if no single command does.
    pub fix: Option<String>,
}

/// The result of [`examine`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DoctorReport {
    /// General information about the data directory, as name and value.
    pub facts: Vec<(&'static str, String)>,
    /// The problems and notes.
    pub findings: Vec<Finding>,
    /// True if a chain was found and inspected.
    pub has_chain: bool,
    /// True if a running node or another process has the database open.
    pub is_used: bool,
    /// True if a read-only file system has been reported, which explains why nothing can be created.
    is_read_only: bool,
}

impl DoctorReport {
    /// Returns true if no finding is a problem.
    pub fn is_healthy(&self) -> bool {
        self.findings.iter().all(|finding| finding.level == Level::Note)
    }

    fn problem(&mut self, what: impl Into<String>, why: &str, fix: Option<String>) {
        self.add(Level::Problem, what.into(), why, fix);
    }

    fn note(&mut self, what: impl Into<String>, why: &str, fix: Option<String>) {
        self.add(Level::Note, what.into(), why, fix);
    }

    fn add(&mut self, level: Level, what: String, why: &str, fix: Option<String>) {
        self.findings.push(Finding { level, what, why: why.to_owned(), fix });
    }
}

/// Checks a data directory without modifying it.
///
/// `choice` is the `--chain` value, `wallet` the `--wallet` value and `start` the result of the
/// checks of `up`. `quarry` expands a subcommand to a full command line for this data directory.
/// `progress` receives the name of each column family as it is scanned.
pub fn examine(
    dir: &DataDir,
    choice: Option<&str>,
    wallet: Option<&str>,
    start: &PlannedStart,
    quarry: &dyn Fn(&str) -> String,
    progress: &mut dyn FnMut(&str),
) -> DoctorReport {
    let mut report = DoctorReport::default();
    let path = dir.path();
    report.facts.push((DATADIR_FACT, path.display().to_string()));
    let chain = dir.chain(choice);
    if let Ok(spec) = &chain
        && let Err(error) = dir.network(spec).check_links()
    {
        report.problem(error.to_string(), "the chain cannot be opened", None);
        return report;
    }

    match fs::metadata(path) {
        Ok(metadata) if metadata.is_dir() => check_mode(&mut report, path, &metadata),
        Ok(_) => {
            let why = "it cannot be used as a data directory: choose another --datadir";
            report.problem(format!("{} is not a directory", path.display()), why, None);
            return report;
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let what = format!("{} does not exist yet; is the path correct?", path.display());
            let why = "the first command that needs the data directory creates it";
            report.note(what, why, Some(quarry("up")));
            start::report_settings_file(&mut report, start);
            start::report_wallet(&mut report, start);
            match chain {
                Ok(spec) => start::check(&mut report, dir, &spec, start, quarry),
                Err(error) => {
                    chain_spec::report_unloadable(&mut report, dir, choice, &error, quarry)
                }
            }
            return report;
        }
        Err(error) => {
            let what = format!("{} cannot be read: {error}", path.display());
            let why = "no command can work without access: run quarry as the directory's owner";
            report.problem(what, why, None);
            return report;
        }
    }

    let storage_dirs = match &chain {
        Ok(spec) => dir.network(spec).storage_dirs(),
        Err(_) => vec![path.to_owned()],
    };
    let has_usable_disks = check_disks(&mut report, &storage_dirs);
    if !has_usable_disks || !permissions::check_access(&mut report, dir, &quarry("doctor")) {
        return report;
    }

    start::report_settings_file(&mut report, start);
    // `check_all` itself reports a wallet that is missing or does not open, with a fix.
    let is_wallet_usable = wallet::check_all(&mut report, dir, wallet, chain.as_ref().ok(), quarry);
    if is_wallet_usable {
        start::report_wallet(&mut report, start);
    }
    optional_files::check_datadir(&mut report, path);
    leftovers::check_datadir(&mut report, path);

    match chain {
        Ok(spec) => {
            leftovers::check_ephemeral(&mut report, dir, &spec, quarry);
            start::check(&mut report, dir, &spec, start, quarry);
            check_chain(&mut report, dir, choice, &spec, quarry, progress);
        }
        Err(error) => chain_spec::report_unloadable(&mut report, dir, choice, &error, quarry),
    }
    report
}

/// Checks the selected chain. Without a `--chain` value, first checks that `network.toml` matches
/// the stored chains.
fn check_chain(
    report: &mut DoctorReport,
    dir: &DataDir,
    choice: Option<&str>,
    spec: &ChainSpec,
    quarry: CommandLine<'_>,
    progress: &mut dyn FnMut(&str),
) {
    let network = dir.network(spec);
    if choice.is_none() {
        if !network.path().exists() {
            chain_spec::report_hidden_chains(report, dir, quarry);
        }
        let has_mismatch = chain_spec::report_mismatch(report, dir, spec, quarry);
        if has_mismatch {
            return;
        }
    }
    check_network(report, &network, spec, quarry, progress);
}

/// Reports a data directory that other users can write.
fn check_mode(report: &mut DoctorReport, path: &Path, metadata: &fs::Metadata) {
    let mode = metadata.permissions().mode() & 0o777;
    // Kubernetes gives the pod's `fsGroup` write access whenever the pod starts.
    let forbidden = if quarry_core::os::pod::is_fs_group_dir(metadata) {
        OTHERS_WRITE
    } else {
        GROUP_WRITE | OTHERS_WRITE
    };
    if mode & forbidden != 0 {
        let what = format!("{} is writable by other users (mode {mode:03o})", path.display());
        let why = "they could replace the wallet or the chain database; if its file system has \
            fixed modes, as exFAT does, move it elsewhere instead";
        report.problem(what, why, Some(format!("chmod go-w {}", shell_word(path))));
    }
}

/// Checks the disks of `dirs`. Returns false if no node can run on them.
fn check_disks(report: &mut DoctorReport, dirs: &[PathBuf]) -> bool {
    if let Some((free_bytes, low_space)) = Condition::of_disks(dirs) {
        report.facts.push(("Free space", format!("{} MiB", free_bytes >> 20)));
        if let Some(condition) = low_space {
            report.problem(&condition.name, &condition.to_string(), None);
        }
    }
    let unsupported = dirs
        .iter()
        .filter_map(|dir| sync_dir(dir).err())
        .find(|error| error.kind() == io::ErrorKind::Unsupported);
    let Some(error) = unsupported else {
        return true;
    };
    report.problem(error.to_string(), "the node cannot store a chain there", None);
    false
}

/// Checks a network's directory: its node, its files and its database. Sets `report.is_used`, on
/// which the checks after the first depend.
fn check_network(
    report: &mut DoctorReport,
    dir: &NetworkDir,
    spec: &ChainSpec,
    quarry: CommandLine<'_>,
    progress: &mut dyn FnMut(&str),
) {
    let id = spec.chain_id();
    report.facts.push(("Network", format!("{} (chain id {})", spec.name, id.short())));
    if !dir.path().exists() {
        let what = format!("no chain for network '{}' yet", spec.name);
        report.note(what, "the node creates it on first start", Some(quarry("up")));
        return;
    }
    report.is_used = check_node(report, dir);
    optional_files::check_network_dir(report, dir);
    leftovers::check_network_dir(report, dir);
    check_database(report, dir, spec, quarry, progress);
}

/// Reports whether a node is running. Returns true if a node or any other process is using the
/// database.
fn check_node(report: &mut DoctorReport, dir: &NetworkDir) -> bool {
    let occupant = dir.occupant();
    let state = match (occupant, dir.lock_holder_pid()) {
        (Some(Occupant::Node(pid)), _) => {
            format!("running (process {pid}); only some database checks are possible")
        }
        (Some(_), Some(pid)) => format!("process {pid} has the database open"),
        (Some(_), None) => "a process in another container has the database open".to_owned(),
        (None, _) => "not running".to_owned(),
    };
    report.facts.push(("Node", state));

    let info =
        Client::find(dir.path()).and_then(|client| client.get(&requests::getblockchaininfo()));
    match info {
        Ok(info) => {
            report.facts.push(("Sync", info.sync.to_string()));
            for condition in &info.conditions {
                // `check_disks` reports low disk space, as a problem and not as a note.
                if condition.name != Condition::LOW_DISK_SPACE {
                    report.note(&condition.name, &condition.to_string(), None);
                }
            }
        }
        Err(ClientError::NotRunning(_)) => {}
        Err(ClientError::File { path, source }) => {
            let what = format!("cannot read {}: {source}", path.display());
            let why =
                "commands use this file to find the running node; if one is running, restart it";
            report.note(what, why, Some(format!("rm {}", shell_word(&path))));
        }
        Err(ClientError::Stale { .. }) if occupant.is_none() => {
            let process =
                dir.recorded_pid().map(|pid| format!(" (process {pid})")).unwrap_or_default();
            let what = format!(
                "{} and .cookie are left over from a node that was killed{process}",
                dir.node_file().display()
            );
            let why = "commands ignore these files, and the node replaces them at its next start";
            report.note(what, why, None);
        }
        Err(error) => {
            let why = "a process that has the database open may be starting, stopping or \
                suspended, or in another container";
            let remove = occupant.is_none().then(|| format!("rm {}", shell_word(&dir.node_file())));
            report.note(error.to_string(), why, remove);
        }
    }
    occupant.is_some()
}

/// Inspects the database, and reports its statistics and any corruption. Every entry is read,
/// unless another process has the database open.
fn check_database(
    report: &mut DoctorReport,
    dir: &NetworkDir,
    spec: &ChainSpec,
    quarry: CommandLine<'_>,
    progress: &mut dyn FnMut(&str),
) {
    let path = dir.database();
    if !path.join("CURRENT").exists() {
        // `start::check` has already reported a database that is lost or being rebuilt.
        if !dir.has_chain() {
            report.note(
                "there is no database yet",
                "the node creates it on first start",
                Some(quarry("up")),
            );
        }
        return;
    }

    let read_all = !report.is_used;
    let inspection = match inspect(&path, spec, read_all, &mut |column| progress(column)) {
        Ok(Some(inspection)) => inspection,
        Ok(None) => {
            let why = "the process creating the database is still running or was killed; the next \
                command completes it";
            report.note("the database has no block yet", why, Some(quarry("up")));
            return;
        }
        Err(error) if report.is_used => {
            let what = format!("cannot inspect the database while it is in use: {error}");
            report.note(what, "stop the node for a complete check", Some(quarry("stop")));
            return;
        }
        Err(error) => {
            let fix = fix_for(&error, dir, spec, quarry);
            report.problem(error.to_string(), UNUSABLE, fix);
            return;
        }
    };

    report.has_chain = true;
    if let Some(stats) = &inspection.stats {
        report.facts.push(("Chain", format!("height {}, tip {}", stats.height, stats.tip)));
        let total = match Amount::from_units(stats.total) {
            Ok(total) => total.to_string(),
            Err(_) => format!("{} satoshis", stats.total),
        };
        report.facts.push(("Coins", format!("{} UTXOs, total value {total}", stats.coins)));
    }
    if !inspection.columns.is_empty() {
        let entries: u64 = inspection.columns.iter().map(|(_, scan)| scan.rows).sum();
        report.facts.push(("Database", format!("{entries} entries read")));
    }

    if let Some(what) = &inspection.contradiction {
        report.problem(what.clone(), UNUSABLE, Some(quarry("reindex")));
    }
    let unreadable = inspection.unreadable().filter_map(|(column, scan)| {
        let error = scan.first_error.as_deref().unwrap_or_default();
        // The check of the tip may have failed on the same entry.
        let is_new = inspection.contradiction.as_deref() != Some(error);
        is_new.then(|| format!("part of column family '{column}' is unreadable: {error}"))
    });
    let miscounted = inspection.miscounted().map(|(column, entries, expected)| {
        format!("column family '{column}' has {entries} entries, expected {expected}")
    });
    for what in unreadable.chain(miscounted) {
        let why = "the node stops when it reads the corrupt data; after a reindex, lost blocks are \
            downloaded from peers";
        report.problem(what, why, Some(quarry("reindex")));
    }
}

/// Returns the command that fixes a database that cannot be opened, if there is one.
fn fix_for(
    error: &ChainError,
    dir: &NetworkDir,
    spec: &ChainSpec,
    quarry: CommandLine<'_>,
) -> Option<String> {
    match error {
        ChainError::Storage(StorageError::Database(_)) => {
            if permissions::has_unreadable_file(&dir.database()) {
                return Some(format!("chmod -R u+rwX {}", shell_word(dir.path())));
            }
            Some(quarry("reindex --salvage"))
        }
        ChainError::Damaged(_) | ChainError::Storage(StorageError::Damaged { .. }) => {
            Some(quarry("reindex"))
        }
        // Another version of Quarry defined this built-in network differently, so the chain must
        // start over.
        ChainError::OtherNetwork { .. } if chain_spec::is_built_in(spec) => {
            let database = shell_word(&dir.database());
            let backup = shell_word(&dir.next_backup_path());
            Some(format!("mv {database} {backup}"))
        }
        // No repair applies. For example, the data is intact but the user selected another chain
        // spec.
        ChainError::OtherNetwork { .. } | ChainError::Storage(_) | ChainError::Thread(_) => None,
    }
}

/// Returns an unused name, next to `path`, to which a corrupt file can be moved. Earlier backups
/// are never overwritten, because one may hold the only copy of a key.
fn backup_path(path: &Path) -> PathBuf {
    let with_suffix = |suffix: String| {
        let mut name = path.as_os_str().to_owned();
        name.push(suffix);
        PathBuf::from(name)
    };
    let numbered = (2_u32..).map(|number| format!(".damaged-{number}"));
    iter::once(".damaged".to_owned())
        .chain(numbered)
        .map(with_suffix)
        .find(|candidate| fs::symlink_metadata(candidate).is_err())
        .expect("an unused suffix always exists")
}

fn move_aside_command(path: &Path) -> String {
    format!("mv {} {}", shell_word(path), shell_word(&backup_path(path)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_quoted_for_the_shell() {
        assert_eq!(shell_word(Path::new("/a/b-1.c")), "/a/b-1.c");
        assert_eq!(shell_word(Path::new("/a b")), "'/a b'");
        assert_eq!(shell_word(Path::new("/a'b")), r"'/a'\''b'");
    }

    #[test]
    fn missing_datadir_is_a_note() {
        let tmp = tempfile::tempdir().expect("create a directory");
        let dir = DataDir::new(tmp.path().join("mistyped"));
        let start = PlannedStart::default();
        let quarry = |command: &str| format!("quarry {command}");
        let found = examine(&dir, None, None, &start, &quarry, &mut |_| {});
        assert!(found.is_healthy() && !found.has_chain);
        assert!(found.findings[0].what.ends_with("is the path correct?"));
    }
}
