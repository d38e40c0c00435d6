//! `up --join`: fetches an invitation's chain spec, and remembers the network and the peer.
//!
//! The network becomes the default through `network.toml`. The peer and the network key go to a
//! configuration file in the network's directory. Nothing is written until every check has passed.

use std::path::{self, Path, PathBuf};

use quarry_core::consensus::ChainSpec;
use quarry_core::os::files::{Readers, write_atomic};
use quarry_core::os::interfaces::is_in_docker_network;
use quarry_core::os::pod::is_pod;
use quarry_node::network::{
    Condition, FetchError, Invitation, check_network_key, fetch_spec, fetch_spec_on_lan,
};
use quarry_node::node::{DataDir, NetworkDir, NodeSettings, shell_word};

use crate::cli::commands::default_network;
use crate::cli::context::{Context, quarry_command};
use crate::cli::error::{CliError, CliResult, Context as _};

const JOINED_FILE: &str = "joined.toml";

/// Returns the chain spec of the network that the node is to run.
pub(in crate::cli::commands) fn join(
    context: &Context,
    invitation: &Invitation,
) -> CliResult<ChainSpec> {
    check_selection(context, invitation)?;
    let datadir = &context.selected;
    let known = default_network::known(context).find(|spec| spec.chain_id() == invitation.chain_id);
    // A file that cannot be read is about to be replaced.
    let before = known
        .as_ref()
        .and_then(|spec| remembered(&datadir.network(spec)).ok())
        .unwrap_or_default();
    let key = given_key(context)?;
    let is_repeated =
        before.peer == Some(vec![invitation.address()]) && before.network_key_file == key;
    // Only the inviter can show that a private network has been opened.
    let is_regtest = invitation.chain_id == ChainSpec::regtest().chain_id();
    let drops_key = key.is_none() && before.network_key_file.is_some();
    let may_use_lan = !context.settings.no_mdns.unwrap_or(is_regtest) && !drops_key;
    let spec = match known {
        // A service that always passes the flag must also start while that node is down.
        Some(spec) if is_repeated => spec,
        known => fetch(context, invitation, key.as_deref(), known, may_use_lan)?,
    };
    if drops_key {
        context.out.warn("this node no longer uses its network key");
    }
    if spec != context.spec {
        default_network::replace(context, &spec)?;
        context.out.note(format_args!(
            "note: {}",
            default_network::describe(context, &spec)
        ));
    }
    remember(
        &datadir.network(&spec),
        &[invitation.address()],
        key.as_deref(),
    )?;
    Ok(spec)
}

/// Adds the remembered settings to `settings`. Also returns a condition if they turn mDNS off, which
/// the user has not chosen.
pub(super) fn with_remembered(
    mut settings: NodeSettings,
    network: &NetworkDir,
) -> CliResult<(NodeSettings, Option<Condition>)> {
    let (joined, file) = (remembered(network)?, network.path().join(JOINED_FILE));
    let (file, inviters) = (file.display(), joined.peer.unwrap_or_default());
    let hides_lan = joined.no_mdns == Some(true) || inviters.iter().any(|it| is_container(it));
    let condition = (hides_lan && settings.no_mdns.is_none()).then(|| {
        let cause = "mDNS is off, because this node has joined a container";
        let remedy = format!(
            "to find LAN nodes, delete the lines `peer` and `no-mdns` in {file}, and restart the \
             node"
        );
        Condition::new("remembered_setting", cause, remedy)
    });
    let peers = settings.peer.get_or_insert_default();
    for peer in inviters {
        if !peers.contains(&peer) {
            peers.push(peer);
        }
    }
    let has_containers = peers
        .iter()
        .chain(settings.bootnode.iter().flatten())
        .any(|it| is_container(it));
    settings.no_mdns = settings
        .no_mdns
        .or(joined.no_mdns)
        .or(has_containers.then_some(true));
    if let (None, Some(key)) = (&settings.network_key_file, joined.network_key_file) {
        check_network_key(&key).or_fail_to(format!(
            "use the key named in {file} (if it has moved, pass --network-key-file; to make the \
             network public, delete that line)"
        ))?;
        tracing::info!(%file, "the network is private until its key is removed from this file");
        settings.network_key_file = Some(key);
    }
    Ok((settings, condition))
}

/// Whether a peer is in a Compose network that this machine hosts. mDNS is then off by default, or the
/// node would relay the chain of its LAN to the containers.
fn is_container(peer: &str) -> bool {
    peer.split(['/', ':'])
        .any(|part| part.parse().is_ok_and(is_in_docker_network))
}

/// Formats `quarry up` for joining another network in `datadir`.
pub(super) fn up_command(datadir: &DataDir, network_key_file: Option<&Path>) -> String {
    let key = network_key_file.and_then(|key| path::absolute(key).ok());
    let key = key.map(|key| format!(" --network-key-file {}", shell_word(&key)));
    quarry_command(datadir, "", "up") + &key.unwrap_or_default()
}

fn remembered(network: &NetworkDir) -> CliResult<NodeSettings> {
    match network.path().join(JOINED_FILE) {
        file if file.exists() => NodeSettings::read(&file).or_fail(),
        _ => Ok(NodeSettings::default()),
    }
}

fn given_key(context: &Context) -> CliResult<Option<PathBuf>> {
    let key = context
        .settings
        .network_key_file
        .as_ref()
        .map(path::absolute);
    key.transpose().or_bad("--network-key-file")
}

/// Remembers the key with which a node has started, so that a plain `up` does not open its network.
/// A pod has all its settings at every start, so there a missing key is deliberate.
pub(super) fn remember_key(context: &Context) -> CliResult {
    let (before, key) = (remembered(&context.network())?, given_key(context)?);
    if key.is_none() || key == before.network_key_file || is_pod() || context.is_ephemeral() {
        return Ok(());
    }
    let peers = before.peer.unwrap_or_default();
    remember(&context.network(), &peers, key.as_deref())
}

fn remember(network: &NetworkDir, peers: &[String], key: Option<&Path>) -> CliResult {
    let mut table = toml::Table::new();
    table.insert("peer".into(), peers.to_vec().into());
    if let Some(key) = key {
        table.insert("network-key-file".into(), key.display().to_string().into());
    }
    // The containers' network may be down at the next start.
    if peers.iter().any(|it| is_container(it)) {
        table.insert("no-mdns".into(), true.into());
    }
    let text = format!("# Written by `quarry up`. Delete a line to forget it.\n{table}");
    let file = network.path().join(JOINED_FILE);
    let write = |()| write_atomic(&file, text.as_bytes(), Readers::AsUsual);
    let written = network.create().and_then(write);
    written.or_fail_to(format!("write to {}", network.path().display()))
}

/// Fails if later commands would not reach the joined network, or would lose a running node.
fn check_selection(context: &Context, invitation: &Invitation) -> CliResult {
    let name = &context.spec.name;
    if context.settings.chain.is_some() && context.spec.chain_id() != invitation.chain_id {
        return Err(CliError::Usage(format!(
            "the invitation is for another network than '{name}', which is selected by --chain, QUARRY_CHAIN or quarry.toml; remove that setting"
        )));
    }
    context.require_stopped()
}

/// A `known` spec serves if the node is too old to send one. If the node has moved, any member on
/// the LAN serves.
fn fetch(
    context: &Context,
    invitation: &Invitation,
    key: Option<&Path>,
    known: Option<ChainSpec>,
    may_use_lan: bool,
) -> CliResult<ChainSpec> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.or_fail_to("start the async runtime")?;
    let address = invitation.address();
    let advice = match (runtime.block_on(fetch_spec(invitation, key)), known) {
        (Ok(spec), _) | (Err(FetchError::Unsupported), Some(spec)) => return Ok(spec),
        (Err(error @ FetchError::Unsupported), None) => format!(
            "{error}; save the output of `quarry chain show` on that node as FILE, and replace --join with --chain FILE --peer {address}"
        ),
        (Err(error), _) => error.to_string(),
    };
    if may_use_lan
        && let Some(spec) = runtime.block_on(fetch_spec_on_lan(&invitation.chain_id, key))
    {
        context.out.note(format_args!(
            "note: the node at {address} is unavailable; joining through a node on the LAN"
        ));
        return Ok(spec);
    }
    Err(CliError::Failure(format!(
        "cannot join through the node at {address}: {advice}"
    )))
}
