//! Diagnoses a corrupt, edited or missing `network.toml`, the chain spec of a custom network. The
//! database stores a copy from which the file can be restored.

use itertools::Itertools;
use quarry_core::consensus::ChainSpec;

use super::{DoctorReport, move_aside_command, shell_word};
use crate::datadir::{ChainChoiceError, DataDir, NetworkDir};

/// Reports a chain spec that cannot be loaded. `choice` is the `--chain` value.
pub(super) fn unknown(
    found: &mut DoctorReport,
    dir: &DataDir,
    choice: Option<&str>,
    error: &ChainChoiceError,
    quarry: &dyn Fn(&str) -> String,
) {
    let backup_path = match error {
        ChainChoiceError::Unknown(_) => None,
        ChainChoiceError::Unreadable { path, .. } | ChainChoiceError::Damaged { path, .. } => {
            Some(move_aside_command(path))
        }
    };
    // A file given with --chain need not belong to any chain in this data directory.
    let chains = match choice {
        None => dir.custom_networks(),
        Some(_) => Vec::new(),
    };
    let (why, fix) = match write_spec(dir, &chains, quarry) {
        _ if chains.is_empty() => (
            "the network is unknown without its chain spec; get a copy by running `quarry chain \
             show` on another node"
                .to_owned(),
            backup_path,
        ),
        Some(write) => (
            format!(
                "every command needs the chain spec; the database in {} has a copy",
                names(&chains)
            ),
            Some(write),
        ),
        None => (
            format!(
                "the chain in {} needs this spec: replace the file with the output of `quarry \
                 chain show` on another node",
                names(&chains)
            ),
            None,
        ),
    };
    found.problem(error.to_string(), &why, fix);
}

/// Reports a `network.toml` that differs from the spec stored in the database, for example after a
/// manual edit. Returns true if it differs.
pub(super) fn contradicts_chain(
    found: &mut DoctorReport,
    dir: &DataDir,
    spec: &ChainSpec,
    quarry: &dyn Fn(&str) -> String,
) -> bool {
    let (file, chain) = (dir.spec_file(), dir.network(spec));
    let differences = match chain.stored_spec() {
        // A built-in spec comes from the binary, so restoring the file cannot fix a mismatch.
        Ok(stored) if file.exists() && !is_built_in(spec) => stored.differences(spec),
        _ => return false,
    };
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
    found.problem(what, why, write_spec(dir, &[chain], quarry));
    true
}

pub(super) fn is_built_in(spec: &ChainSpec) -> bool {
    [ChainSpec::dev(), ChainSpec::regtest()].contains(spec)
}

/// Reports chains of custom networks that commands do not find, because `network.toml` is missing
/// or names another network.
pub(super) fn forgotten(found: &mut DoctorReport, dir: &DataDir, quarry: &dyn Fn(&str) -> String) {
    let (spec, chains) = (dir.spec_file(), dir.custom_networks());
    if chains.is_empty() {
        return;
    }
    let (names, file) = (names(&chains), spec.display());
    let what = if spec.exists() {
        format!("there is a chain in {names}, but {file} describes another network")
    } else {
        format!("there is a chain in {names}, but {file} is missing")
    };
    let why = "commands use that chain only if its spec is given with --chain FILE";
    found.note(what, why, write_spec(dir, &chains, quarry));
}

/// Returns a command that backs up `network.toml` and restores it from the database. Returns `None`
/// unless there is exactly one chain and its stored spec is readable.
fn write_spec(
    dir: &DataDir,
    chains: &[NetworkDir],
    quarry: &dyn Fn(&str) -> String,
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

fn names(chains: &[NetworkDir]) -> String {
    chains.iter().map(|it| it.path().display()).join(" or ")
}
