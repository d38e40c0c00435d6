//! Diagnoses a corrupt, edited or missing `network.toml`, the chain spec of a custom network. The
//! database stores a copy from which the file can be restored.

use itertools::Itertools;
use quarry_core::consensus::ChainSpec;

use super::{CommandLine, DoctorReport, move_aside_command, shell_word};
use crate::datadir::{ChainChoiceError, DataDir, NetworkDir};

/// Reports a chain spec that cannot be loaded. `choice` is the `--chain` value.
pub(super) fn report_unloadable(
    report: &mut DoctorReport,
    dir: &DataDir,
    choice: Option<&str>,
    error: &ChainChoiceError,
    quarry: CommandLine<'_>,
) {
    // A file given with --chain need not belong to any chain in this data directory.
    let chains = match choice {
        None => dir.custom_networks(),
        Some(_) => Vec::new(),
    };
    if chains.is_empty() {
        let why = "the network is unknown without its chain spec; get a copy by running `quarry chain \
                   show` on another node";
        let fix = match error {
            ChainChoiceError::Unknown(_) => None,
            ChainChoiceError::Unreadable { path, .. } | ChainChoiceError::Damaged { path, .. } => {
                Some(move_aside_command(path))
            }
        };
        report.problem(error.to_string(), why, fix);
        return;
    }

    let paths = list_paths(&chains);
    let fix = restore_command(dir, &chains, quarry);
    let why = if fix.is_some() {
        format!("every command needs the chain spec; the database in {paths} has a copy")
    } else {
        format!(
            "the chain in {paths} needs this spec: replace the file with the output of `quarry \
             chain show` on another node"
        )
    };
    report.problem(error.to_string(), &why, fix);
}

/// Reports a `network.toml` that differs from the spec stored in the database, for example after a
/// manual edit. Returns true if it differs.
pub(super) fn report_mismatch(
    report: &mut DoctorReport,
    dir: &DataDir,
    spec: &ChainSpec,
    quarry: CommandLine<'_>,
) -> bool {
    let file = dir.spec_file();
    let chain = dir.network(spec);
    let Ok(stored) = chain.stored_spec() else {
        return false;
    };
    // A built-in spec comes from the binary, so restoring the file cannot fix a mismatch.
    if !file.exists() || is_built_in(spec) {
        return false;
    }
    let differences = stored.differences(spec);
    if differences.is_empty() {
        return false;
    }
    let what = format!(
        "the chain in {} belongs to another network than {}; differences (database / file): {}",
        chain.path().display(),
        file.display(),
        differences.join(", ")
    );
    let why = "the chain is unusable without its original spec; the database has a copy";
    report.problem(what, why, restore_command(dir, &[chain], quarry));
    true
}

/// Returns true for the specs of `dev` and `regtest`, which are compiled into the binary.
pub(super) fn is_built_in(spec: &ChainSpec) -> bool {
    [ChainSpec::dev(), ChainSpec::regtest()].contains(spec)
}

/// Reports chains of custom networks that commands do not find, because `network.toml` is missing
/// or names another network.
pub(super) fn report_hidden_chains(
    report: &mut DoctorReport,
    dir: &DataDir,
    quarry: CommandLine<'_>,
) {
    let chains = dir.custom_networks();
    if chains.is_empty() {
        return;
    }
    let paths = list_paths(&chains);
    let file = dir.spec_file();
    let what = if file.exists() {
        format!("there is a chain in {paths}, but {} describes another network", file.display())
    } else {
        format!("there is a chain in {paths}, but {} is missing", file.display())
    };
    let why = "commands use that chain only if its spec is given with --chain FILE";
    report.note(what, why, restore_command(dir, &chains, quarry));
}

/// Returns a command that backs up `network.toml` and restores it from the database. Returns `None`
/// unless there is exactly one chain and its stored spec is readable.
fn restore_command(
    dir: &DataDir,
    chains: &[NetworkDir],
    quarry: CommandLine<'_>,
) -> Option<String> {
    let [chain] = chains else {
        return None;
    };
    chain.stored_spec().ok()?;
    let database = shell_word(&chain.database());
    let show = quarry(&format!("--chain {database} chain show"));
    let file = dir.spec_file();
    let write = format!("{show} > {}", shell_word(&file));
    Some(if file.exists() { format!("{} && {write}", move_aside_command(&file)) } else { write })
}

fn list_paths(chains: &[NetworkDir]) -> String {
    chains.iter().map(|chain| chain.path().display()).join(" or ")
}
