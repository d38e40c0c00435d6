//! What runs in a data directory, as the locks of its networks and of its lab show, and the advice
//! that follows from it.

use std::path::Path;

use quarry_core::consensus::ChainSpec;
use quarry_lab::{Lab, NODES};
use quarry_node::{DataDir, NetworkDir, Occupant, shell_word};

use super::context::{Context, quarry_command};
use super::error::{CliError, CliResult};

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
    let hint = lab_hint(&context.selected).or_else(|| other_network_hint(context));
    hint.inspect(|hint| context.out.note(format_args!("note: {hint}")));
}

/// Says how to address a running node that could have run the user's command.
pub(crate) fn other_node_hint(context: &Context) -> Option<String> {
    let matches = |spec: ChainSpec| context.settings.chain.is_none() || spec == context.spec;
    let mut members = NODES.map(|number| context.lab().node_dir(number));
    lab_hint(&context.selected)
        .filter(|_| members.any(|it| it.path().exists() && it.chain(None).is_ok_and(matches)))
        .or_else(|| other_network_hint(context))
}

/// If a lab runs in `datadir`, says how to address it.
pub(crate) fn lab_hint(datadir: &DataDir) -> Option<String> {
    let lab = quarry_command(datadir, "", "network");
    Lab::new(datadir.clone()).is_locked().ok()?.then(|| {
        format!(
            "`quarry network` is running, and each node has its own data directory: try \
             `{lab} exec 1 -- status`, or stop them all with `{lab} down`"
        )
    })
}

/// If the user has selected no chain and a node of another network runs, says how to address it.
pub(crate) fn other_network_hint(context: &Context) -> Option<String> {
    let own = context.network();
    let is_unselected = context.settings.chain.is_none();
    is_unselected.then(|| network_hint(&context.datadir, Some(&own)))?
}

/// Says how to address a node that runs in `datadir`, other than that of the network `own`.
pub(crate) fn network_hint(datadir: &DataDir, own: Option<&NetworkDir>) -> Option<String> {
    let mut others = datadir.networks().filter(|it| Some(it) != own);
    let network = others.find(|it| matches!(it.occupant(), Some(Occupant::Node(_))))?;
    let (name, chain) = name_and_flag(network.path())?;
    let is_stored = network.path().parent() == Some(datadir.path());
    let node = if is_stored { "a" } else { "an ephemeral" };
    Some(format!(
        "{node} node of network '{name}' is running here, which other commands reach with --chain {chain}"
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
