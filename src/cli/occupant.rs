//! Finds out from the lock files what runs in a data directory, and formats hints on how to reach
//! it.
//!
//! A command may find no node because the user's node is on another network, or belongs to a lab:
//! the local network of `quarry network`, whose nodes have data directories of their own.

use std::path::Path;

use quarry_core::consensus::ChainSpec;
use quarry_lab::{Lab, NODES};
use quarry_node::{DataDir, NetworkDir, Occupant, shell_word};

use super::context::{Context, datadir_command};
use super::error::{CliError, CliResult};

/// Whether a node, rather than another command, holds the lock of `network`.
pub(crate) fn runs_node(network: &NetworkDir) -> bool {
    matches!(network.occupant(), Some(Occupant::Node(_)))
}

/// Fails if a node runs in `network`. `stop` is the command that stops it.
pub(crate) fn require_stopped(network: &NetworkDir, stop: &str) -> CliResult {
    match network.occupant() {
        Some(Occupant::Node(pid)) => Err(CliError::Failure(format!(
            "a node of network '{}' (process {pid}) is running in {}: stop it first with `{stop}`",
            network.path().file_name().unwrap_or_default().display(),
            network.path().display()
        ))),
        _ => Ok(()),
    }
}

/// Prints what runs in place of a node of the selected network, and how to address it.
pub(crate) fn note_hint(context: &Context) {
    if let Some(hint) = lab_hint(&context.selected).or_else(|| other_network_hint(context)) {
        context.out.note(format_args!("note: {hint}"));
    }
}

/// Says how to address a running node that could have run the user's command.
pub(crate) fn other_node_hint(context: &Context) -> Option<String> {
    match lab_hint(&context.selected) {
        Some(hint) if lab_has_selected_chain(context) => Some(hint),
        _ => other_network_hint(context),
    }
}

/// Whether a node of the lab is on the selected chain or, if the user has selected none, on any
/// chain.
fn lab_has_selected_chain(context: &Context) -> bool {
    let is_selected = |spec: ChainSpec| context.settings.chain.is_none() || spec == context.spec;
    NODES
        .map(|number| context.lab().node_dir(number))
        .any(|datadir| datadir.path().exists() && datadir.chain(None).is_ok_and(is_selected))
}

/// If a lab runs in `datadir`, says how to address it.
pub(crate) fn lab_hint(datadir: &DataDir) -> Option<String> {
    if !Lab::new(datadir.clone()).is_locked().ok()? {
        return None;
    }
    let lab = datadir_command(datadir, "network");
    Some(format!(
        "`quarry network` is running, and each node has its own data directory: try \
         `{lab} exec 1 -- status`, or stop them all with `{lab} down`"
    ))
}

/// If the user has selected no chain and a node of another network runs, says how to address it.
pub(crate) fn other_network_hint(context: &Context) -> Option<String> {
    if context.settings.chain.is_some() {
        return None;
    }
    network_hint(&context.datadir, Some(&context.network()))
}

/// Says how to address a node that runs in `datadir`, other than the node of the `excluded`
/// network.
pub(crate) fn network_hint(datadir: &DataDir, excluded: Option<&NetworkDir>) -> Option<String> {
    let network = datadir.networks().filter(|network| Some(network) != excluded).find(runs_node)?;
    let (name, chain) = name_and_flag(network.path())?;
    let is_stored = network.path().parent() == Some(datadir.path());
    let kind = if is_stored { "a" } else { "an ephemeral" };
    Some(format!(
        "{kind} node of network '{name}' is running here, which other commands reach with --chain \
         {chain}"
    ))
}

/// Returns the name of a network's directory, and the value of `--chain` that selects it.
pub(crate) fn name_and_flag(network: &Path) -> Option<(String, String)> {
    let name = network.file_name()?.to_string_lossy().into_owned();
    let chain = match &*name {
        "dev" | "regtest" => name.clone(),
        // The database stores the chain spec, so `--chain` accepts its path.
        _ => shell_word(&network.join("db")),
    };
    Some((name, chain))
}
