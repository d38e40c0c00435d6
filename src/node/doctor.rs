//! A look at a data folder that changes nothing: what is wrong, why it matters, and the command that mends it.

mod access;
mod hints;
mod leftovers;
mod own_network;
mod wallet;

use std::fs;
use std::io;
use std::iter;
use std::path::{Path, PathBuf};

use super::folder::{DataFolder, NetworkFolder};
use super::lock_holder::lock_holder;
use super::mending::recorded_pid;
use super::settings::Settings;
use crate::chain::{ChainError, inspect};
use crate::consensus::ChainSpec;
use crate::network::{NetworkConfig, NetworkError, check_identity, check_network_key};
use crate::primitives::Amount;
use crate::rpc::{Client, ClientError};
use crate::storage::StorageError;

/// Less free space than this is told: a node could soon not write any more.
const LITTLE_SPACE: u64 = 256 << 20;

/// How bad a finding is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Level {
    /// Something does not work, or will not.
    Problem,
    /// Nothing to worry about, but worth knowing.
    Note,
}

/// Something found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// How bad it is.
    pub level: Level,
    /// What was found.
    pub what: String,
    /// Why it matters.
    pub why: String,
    /// The command that mends it, as one types it; none where no single command does.
    pub mend: Option<String>,
}

/// What the doctor says.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Diagnosis {
    /// What is so, by name.
    pub facts: Vec<(&'static str, String)>,
    /// What is not as it should be.
    pub findings: Vec<Finding>,
    /// Whether there is a chain that was looked at.
    pub has_chain: bool,
    /// Whether a process works on it.
    pub is_used: bool,
}

impl Diagnosis {
    /// Whether no problem was found.
    pub fn is_sound(&self) -> bool {
        let mut findings = self.findings.iter();
        findings.all(|finding| finding.level == Level::Note)
    }

    fn problem(&mut self, what: impl Into<String>, why: &str, mend: Option<String>) {
        self.add(Level::Problem, what.into(), why, mend);
    }

    fn note(&mut self, what: impl Into<String>, why: &str, mend: Option<String>) {
        self.add(Level::Note, what.into(), why, mend);
    }

    fn add(&mut self, level: Level, what: String, why: &str, mend: Option<String>) {
        self.findings.push(Finding {
            level,
            what,
            why: why.to_owned(),
            mend,
        });
    }
}

/// Looks at a data folder. `choice` is the network that was asked for, `wallet` the name of the wallet, `settings` the settings
/// file; `quarry` makes the exact command line of a command for this folder; `progress` is told what is being read.
pub fn diagnose(
    folder: &DataFolder,
    choice: Option<&str>,
    wallet: Option<&str>,
    settings: &Path,
    quarry: &dyn Fn(&str) -> String,
    progress: &mut dyn FnMut(&str),
) -> Diagnosis {
    let mut found = Diagnosis::default();
    let path = folder.path();
    found
        .facts
        .push(("Data folder", path.display().to_string()));
    match fs::metadata(path) {
        Ok(it) if it.is_dir() => check_mode(&mut found, path, &it),
        Ok(_) => {
            let why = "nothing can be stored in it: choose another --datadir";
            found.problem(format!("{} is not a folder", path.display()), why, None);
            return found;
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let what = format!(
                "{} does not exist yet; is the folder right?",
                path.display()
            );
            found.note(
                what,
                "the first command that needs it makes it",
                Some(quarry("up")),
            );
            return found;
        }
        Err(error) => {
            let what = format!("{} cannot be read: {error}", path.display());
            found.problem(
                what,
                "nothing works without it: run quarry as the user that owns it",
                None,
            );
            return found;
        }
    }
    check_space(&mut found, path);
    if !access::is_allowed(&mut found, path) {
        return found;
    }
    check_settings(&mut found, settings, &folder.settings_file());
    let chain = folder.chain(choice);
    wallet::check_all(&mut found, folder, wallet, chain.as_ref().ok(), quarry);
    hints::in_data_folder(&mut found, path);
    leftovers::in_data_folder(&mut found, path);
    match chain {
        Ok(spec) => {
            let network = folder.network(&spec);
            if choice.is_none() && !network.path().exists() {
                own_network::forgotten(&mut found, folder, quarry);
            }
            if choice.is_some()
                || !own_network::contradicts_chain(&mut found, folder, &spec, quarry)
            {
                check_network(&mut found, &network, &spec, quarry, progress);
            }
        }
        Err(error) => own_network::unknown(&mut found, folder, choice, &error, quarry),
    }
    found
}

#[cfg(unix)]
fn check_mode(found: &mut Diagnosis, path: &Path, it: &fs::Metadata) {
    use std::os::unix::fs::PermissionsExt;

    let mode = it.permissions().mode() & 0o777;
    if mode & 0o022 != 0 {
        let what = format!("others may write into {} (mode {mode:03o})", path.display());
        let why = "they could put files of their own in the place of wallet and chain";
        found.problem(what, why, Some(format!("chmod go-w {}", shell_word(path))));
    }
}

#[cfg(not(unix))]
fn check_mode(_: &mut Diagnosis, _: &Path, _: &fs::Metadata) {}

fn check_space(found: &mut Diagnosis, path: &Path) {
    match fs4::available_space(path) {
        Ok(free) => {
            found
                .facts
                .push(("Free space", format!("{} MiB", free >> 20)));
            if free < LITTLE_SPACE {
                let what = format!("the disk has {} MiB left", free >> 20);
                found.problem(
                    what,
                    "a node stops when it cannot write any more: make room",
                    None,
                );
            }
        }
        Err(error) => {
            let what = format!("the free space of the disk is not known: {error}");
            found.note(what, "a node stops when the disk is full", None);
        }
    }
}

/// `usual` is the file that need not be there.
fn check_settings(found: &mut Diagnosis, file: &Path, usual: &Path) {
    match Settings::read(file) {
        Ok(settings) => {
            let key = settings.network_key_file.as_deref();
            if let Some(Err(error)) = key.map(check_network_key) {
                found.problem(error.to_string(), "no node starts without the key", None);
            }
        }
        Err(_) if file == usual && !file.exists() => {}
        Err(error) if !file.exists() => {
            let why = "it was named by --config or QUARRY_CONFIG, and no command works without it";
            found.problem(error.to_string(), why, None);
        }
        Err(error) => {
            let why = "every command reads it: correct the line, or put the file aside";
            found.problem(error.to_string(), why, Some(put_aside(file)));
        }
    }
}

fn check_network(
    found: &mut Diagnosis,
    folder: &NetworkFolder,
    spec: &ChainSpec,
    quarry: &dyn Fn(&str) -> String,
    progress: &mut dyn FnMut(&str),
) {
    let id = spec.chain_id();
    found.facts.push((
        "Network",
        format!("{} (chain id {})", spec.name, id.short()),
    ));
    if !folder.path().exists() {
        let what = format!("there is no chain of network '{}' yet", spec.name);
        found.note(what, "a node makes it", Some(quarry("up")));
        return;
    }
    found.is_used = check_node(found, folder);
    check_key(found, folder);
    hints::in_network_folder(found, folder);
    leftovers::in_network_folder(found, folder);
    if folder.has_unfinished_reindex() {
        // While the old database is prepared, there is no new one yet.
        let holder = lock_holder(&folder.rebuild()).or_else(|| lock_holder(&folder.database()));
        match holder {
            Some(pid) => found.note(
                format!("process {pid} is reindexing this chain"),
                "it is not usable before that is done",
                None,
            ),
            None if !folder.database().exists() => found.problem(
                format!(
                    "a reindex ended before {} took the place of the old database",
                    folder.rebuild().display()
                ),
                "no command uses the chain before it has; the new database is complete",
                Some(quarry("reindex")),
            ),
            None => found.problem(
                "a reindex was begun and not finished",
                "no command uses the chain before it is; it goes on where it stopped",
                Some(quarry(match is_broken(folder, spec) {
                    true => "reindex --salvage",
                    false => "reindex",
                })),
            ),
        }
    }
    check_database(found, folder, spec, quarry, progress);
}

/// Whether RocksDB does not open the database.
fn is_broken(folder: &NetworkFolder, spec: &ChainSpec) -> bool {
    let found = inspect(&folder.database(), spec, false, &mut |_| {});
    let is_unopenable = |error| matches!(error, ChainError::Storage(StorageError::Database(_)));
    folder.has_lost_database() || found.is_err_and(is_unopenable)
}

/// Whether somebody works on the folder.
fn check_node(found: &mut Diagnosis, folder: &NetworkFolder) -> bool {
    let holder = lock_holder(&folder.database());
    match Client::find(folder.path()) {
        Ok(client) => {
            let pid = client.node().pid;
            found.facts.push((
                "Node",
                format!("running (process {pid}); its chain is looked at only in part"),
            ));
            return true;
        }
        Err(ClientError::Stale { .. }) if holder.is_none() => found.note(
            format!(
                "{} and .cookie are left from a node that was killed{}",
                folder.node_file().display(),
                recorded_pid(folder).map_or_else(String::new, |pid| format!(" (process {pid})"))
            ),
            "no command takes them for a running node, and the next node replaces them",
            None,
        ),
        Err(ClientError::NotRunning(_) | ClientError::Stale { .. }) => {}
        Err(ClientError::File { path, source }) => {
            let what = format!("cannot read {}: {source}", path.display());
            let why = "by it commands find a node that runs; if one does, start it again";
            found.note(what, why, Some(format!("rm {}", shell_word(&path))));
        }
        Err(error) => {
            let why = match holder {
                Some(_) => "a process has the database open, and does not answer as its node",
                None => "commands cannot tell whether a node runs here",
            };
            let cure = format!("rm {}", shell_word(&folder.node_file()));
            found.note(error.to_string(), why, holder.is_none().then_some(cure));
        }
    }
    match holder {
        Some(pid) => found
            .facts
            .push(("Node", format!("process {pid} has the database open"))),
        None => found.facts.push(("Node", "not running".to_owned())),
    }
    holder.is_some()
}

/// The key by which peers know the node.
fn check_key(found: &mut Diagnosis, folder: &NetworkFolder) {
    let file = NetworkConfig::new(folder.path(), Vec::new()).identity_file;
    let Err(error) = check_identity(&file) else {
        return;
    };
    let (why, mend) = match &error {
        NetworkError::File { source, .. } if source.kind() == io::ErrorKind::PermissionDenied => (
            "no node starts that cannot read it",
            format!("chmod 600 {}", shell_word(&file)),
        ),
        _ => (
            "no node starts with it; without it the next makes one, and a new peer id: addresses with /p2p/… change",
            put_aside(&file),
        ),
    };
    found.problem(error.to_string(), why, Some(mend));
}

fn check_database(
    found: &mut Diagnosis,
    folder: &NetworkFolder,
    spec: &ChainSpec,
    quarry: &dyn Fn(&str) -> String,
    progress: &mut dyn FnMut(&str),
) {
    let unusable = "no command can use the chain before it is mended; the wallet is not concerned";
    let path = folder.database();
    if folder.has_lost_database() {
        let what = format!("{} has lost its file CURRENT", path.display());
        found.problem(what, unusable, Some(quarry("reindex --salvage")));
        return;
    }
    if !path.join("CURRENT").exists() {
        if !folder.has_unfinished_reindex() {
            found.note(
                "there is no database yet",
                "a node makes it",
                Some(quarry("up")),
            );
        }
        return;
    }
    let inspection = match inspect(&path, spec, !found.is_used, &mut |column| progress(column)) {
        Ok(Some(inspection)) => inspection,
        Ok(None) => {
            let why = "whoever made the database is still at it, or was killed; the next command goes on with it";
            found.note("the chain has no block yet", why, Some(quarry("up")));
            return;
        }
        Err(error) if found.is_used => {
            let what = format!("the database cannot be looked at while it is in use: {error}");
            found.note(what, "stop the node to see more", Some(quarry("rpc stop")));
            return;
        }
        Err(error) => {
            let mend = mend_of(&error, folder, spec, quarry);
            found.problem(error.to_string(), unusable, mend);
            return;
        }
    };
    found.has_chain = true;
    if let Some(stats) = &inspection.stats {
        found.facts.push((
            "Chain",
            format!("height {}, tip {}", stats.height, stats.tip),
        ));
        let total = Amount::from_units(stats.total).map_or_else(
            |_| format!("{} base units", stats.total),
            |total| total.to_string(),
        );
        found
            .facts
            .push(("Coins", format!("{}, worth {total} in all", stats.coins)));
    }
    let rows: u64 = inspection.columns.iter().map(|(_, scan)| scan.rows).sum();
    if !inspection.columns.is_empty() {
        found.facts.push(("Database", format!("{rows} rows read")));
    }
    if let Some(what) = &inspection.contradiction {
        found.problem(what.clone(), unusable, Some(quarry("reindex")));
    }
    let unreadable = inspection.unreadable().map(|(column, scan)| {
        let error = scan.first_error.as_deref().unwrap_or_default();
        format!("a part of the column '{column}' cannot be read: {error}")
    });
    let miscounted = inspection.miscounted().map(|(column, rows, expected)| {
        format!("the column '{column}' has {rows} rows, and should have {expected}")
    });
    for what in unreadable.chain(miscounted) {
        let why = "the node ends when it comes upon it; blocks that are lost are fetched from peers again";
        found.problem(what, why, Some(quarry("reindex")));
    }
}

/// What helps against a database that cannot be opened.
fn mend_of(
    error: &ChainError,
    folder: &NetworkFolder,
    spec: &ChainSpec,
    quarry: &dyn Fn(&str) -> String,
) -> Option<String> {
    match error {
        ChainError::Storage(StorageError::Database(_)) => {
            if access::has_unreadable_file(&folder.database()) {
                return Some(format!("chmod -R u+rwX {}", shell_word(folder.path())));
            }
            Some(quarry("reindex --salvage"))
        }
        ChainError::Storage(StorageError::OlderSchema { .. }) => Some(quarry("reindex")),
        ChainError::Damaged(_) | ChainError::Storage(StorageError::Damaged { .. }) => {
            Some(quarry("reindex"))
        }
        // Such a chain was made by another version, and has to begin anew.
        ChainError::OtherNetwork { .. } if own_network::is_built_in(spec) => {
            let (path, aside) = (folder.database(), folder.free_damaged_name());
            Some(format!("mv {} {}", shell_word(&path), shell_word(&aside)))
        }
        // Nothing is wrong with the folder: another spec was asked for.
        ChainError::OtherNetwork { .. } | ChainError::Storage(_) | ChainError::Thread(_) => None,
    }
}

/// Where a damaged file can be kept beside its place. Nothing is there: an older one may hold the only copy of a key.
fn aside(path: &Path) -> PathBuf {
    let named = |ending: String| {
        let mut name = path.as_os_str().to_owned();
        name.push(ending);
        PathBuf::from(name)
    };
    let others = (2_u32..).map(|number| format!(".damaged-{number}"));
    let mut names = iter::once(".damaged".to_owned()).chain(others).map(named);
    let free = names.find(|name| fs::symlink_metadata(name).is_err());
    free.expect("no folder has so many files")
}

fn put_aside(path: &Path) -> String {
    format!("mv {} {}", shell_word(path), shell_word(&aside(path)))
}

/// A path as one word of a shell command.
pub fn shell_word(path: &Path) -> String {
    let text = path.display().to_string();
    let plain = |c: char| c.is_ascii_alphanumeric() || "/._-+:@,=".contains(c);
    match !text.is_empty() && text.chars().all(plain) {
        true => text,
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_one_word_each() {
        assert_eq!(shell_word(Path::new("/a/b-1.c")), "/a/b-1.c");
        assert_eq!(shell_word(Path::new("/a b")), "'/a b'");
        assert_eq!(shell_word(Path::new("/a'b")), r"'/a'\''b'");
    }

    #[test]
    fn a_folder_that_does_not_exist_has_no_chain_and_is_asked_about() {
        let dir = tempfile::tempdir().expect("a folder");
        let folder = DataFolder::new(dir.path().join("mistyped"));
        let settings = folder.settings_file();
        let quarry = |command: &str| format!("quarry {command}");
        let found = diagnose(&folder, None, None, &settings, &quarry, &mut |_| {});
        assert!(found.is_sound() && !found.has_chain);
        assert!(found.findings[0].what.ends_with("is the folder right?"));
    }
}
