//! Reports why a node would not start. It runs the same checks as a real start, and adds the
//! consequence and the fix to each error.

use std::io;

use quarry_chain::storage::StorageError;
use quarry_chain::{ChainError, inspect};
use quarry_core::consensus::ChainSpec;
use quarry_network::NetworkError;

use super::{CommandLine, DoctorReport, UNUSABLE, move_aside_command, shell_word};
use crate::config::Config;
use crate::config::settings::NodeSettings;
use crate::datadir::lock::lock_holder;
use crate::datadir::open::OpenError;
use crate::datadir::{DataDir, NetworkDir};
use crate::servers::Sockets;
use crate::start_checks::start_errors;
use crate::start_error::StartError;

const DOES_NOT_START: &str = "the node does not start until this is corrected";

/// The result of the checks with which the command `up` resolves its settings.
#[derive(Debug, Default)]
pub struct PlannedStart {
    /// Why the configuration file cannot be loaded.
    pub settings_error: Option<String>,
    /// Why `up` rejects the settings.
    pub refusal: Option<String>,
    /// Why the selected wallet cannot give the miner an address.
    pub wallet_refusal: Option<String>,
    /// The node's configuration. Without one, the node's files are checked with the defaults.
    pub config: Option<Config>,
}

/// Reports a configuration file that cannot be loaded.
pub(super) fn report_settings_file(report: &mut DoctorReport, start: &PlannedStart) {
    if let Some(error) = &start.settings_error {
        let why = "the node and most commands fail until you correct this file, or the --config \
            that names it";
        report.problem(error, why, None);
    }
}

/// Reports a selected wallet that cannot provide a mining address.
pub(super) fn report_wallet(report: &mut DoctorReport, start: &PlannedStart) {
    if let Some(error) = &start.wallet_refusal {
        let why = "the block rewards go to this wallet, so the node starts only with --no-mine or \
            --mining-address";
        report.problem(error, why, None);
    }
}

/// Reports what stops a node of the network `spec`, apart from the contents of its database.
pub(super) fn check(
    report: &mut DoctorReport,
    dir: &DataDir,
    spec: &ChainSpec,
    start: &PlannedStart,
    quarry: CommandLine<'_>,
) {
    if let Some(error) = &start.refusal {
        report.problem(error, DOES_NOT_START, None);
    }
    let defaults = Config::new(dir.clone(), spec.clone(), NodeSettings::default());
    let config = start.config.as_ref().unwrap_or(&defaults);
    for error in start_errors(config).into_iter().chain(port_error(config)) {
        report_start_error(report, &error, config, quarry);
    }
}

/// Binds the node's ports for an instant, and returns the error, if any.
fn port_error(config: &Config) -> Option<StartError> {
    // A node skips the default ports that are busy.
    if config.has_default_addresses() {
        return None;
    }
    // All networks share the settings, so any node of this data directory may hold these ports.
    if config.datadir.networks().any(|network| network.occupant().is_some()) {
        return None;
    }
    Sockets::bind(config).err()
}

fn report_start_error(
    report: &mut DoctorReport,
    error: &StartError,
    config: &Config,
    quarry: CommandLine<'_>,
) {
    let (why, fix) = match error {
        StartError::Open(OpenError::UnfinishedReindex(_)) => {
            report_reindex(report, &config.network_dir(), &config.spec, quarry);
            return;
        }
        StartError::Open(OpenError::CreateDirectory { .. }) if report.is_read_only => return,
        StartError::Open(OpenError::LostDatabase(_)) => {
            (UNUSABLE, Some(quarry("reindex --salvage")))
        }
        StartError::Network(NetworkError::File { path, source })
            if source.kind() == io::ErrorKind::PermissionDenied =>
        {
            let why = "the node cannot start unless it can read its identity key";
            (why, Some(format!("chmod 600 {}", shell_word(path))))
        }
        StartError::Network(
            NetworkError::File { path, .. } | NetworkError::BadIdentity { path, .. },
        ) => {
            let why = "the node cannot start with this key; without the file it generates a new \
                peer ID, so its /p2p/… addresses change";
            (why, Some(move_aside_command(path)))
        }
        StartError::Network(NetworkError::NetworkKey(_)) => {
            ("the node cannot start without its pre-shared key", None)
        }
        _ => (DOES_NOT_START, None),
    };
    report.problem(error.to_string(), why, fix);
}

/// Reports an unfinished reindex: still running, interrupted in its swap, or interrupted earlier.
fn report_reindex(
    report: &mut DoctorReport,
    dir: &NetworkDir,
    spec: &ChainSpec,
    quarry: CommandLine<'_>,
) {
    // While a reindex prepares the old database, the new one has no lock yet.
    let holder = lock_holder(&dir.rebuild()).or_else(|| lock_holder(&dir.database()));
    if let Some(pid) = holder {
        let why = "the chain is unusable until the reindex finishes";
        report.note(format!("process {pid} is reindexing this chain"), why, None);
    } else if !dir.database().exists() {
        let what = format!(
            "a reindex was interrupted before {} replaced the old database",
            dir.rebuild().display()
        );
        let why = "the new database is complete, but the chain is unusable until it is renamed";
        report.problem(what, why, Some(quarry("reindex")));
    } else {
        let why = "the chain is unusable until the reindex finishes; it resumes where it stopped";
        let command = if is_unopenable(dir, spec) { "reindex --salvage" } else { "reindex" };
        report.problem("a reindex was interrupted", why, Some(quarry(command)));
    }
}

/// Returns true if RocksDB cannot open the database.
fn is_unopenable(dir: &NetworkDir, spec: &ChainSpec) -> bool {
    let read_all = false;
    let inspection = inspect(&dir.database(), spec, read_all, &mut |_| {});
    dir.has_lost_database()
        || matches!(inspection, Err(ChainError::Storage(StorageError::Database(_))))
}
