//! `up --join`: fetches the chain spec from the node that has printed an invitation (the inviter),
//! and remembers the network and that peer for later starts.
//!
//! The network becomes the default through `network.toml`. The peer and the network's pre-shared
//! key go to a configuration file in the network's directory. Nothing is written until every check
//! has passed.
//!
//! A network is paced if its miners limit their hash rate. A node that joins one is a guest, which
//! does not mine unless asked to. `no-mine` in the configuration file records that.

use std::path::{self, Path, PathBuf};

use quarry_core::consensus::ChainSpec;
use quarry_core::os::files::{Readers, write_atomic};
use quarry_core::os::interfaces::is_in_docker_network;
use quarry_core::os::pod::is_pod;
use quarry_network::{
    Condition, FetchError, Installation, Invitation, check_network_key, fetch_spec,
    fetch_spec_on_lan,
};
use quarry_node::{DataDir, NetworkDir, NodeSettings, shell_word};

use crate::cli::commands::default_network;
use crate::cli::context::{Context, datadir_command};
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::guest;

/// Joins the invitation's network, and returns its chain spec. Does not start the node.
pub(in crate::cli::commands) fn join(
    context: &Context,
    invitation: &Invitation,
) -> CliResult<ChainSpec> {
    check_selection(context, invitation)?;
    let datadir = &context.selected;
    let known = default_network::known(context).find(|spec| spec.chain_id() == invitation.chain_id);
    // The settings of an earlier join. An unreadable file is ignored, because it is replaced below.
    let before =
        known.as_ref().and_then(|spec| remembered(&datadir.network(spec)).ok()).unwrap_or_default();
    let key = given_key(context)?;

    let is_repeated =
        before.peer == Some(vec![invitation.address()]) && before.network_key_file == key;
    let is_regtest = invitation.chain_id == ChainSpec::regtest().chain_id();
    let drops_key = key.is_none() && before.network_key_file.is_some();
    // Joining without the earlier key makes a private network public. Only a response from the
    // inviter justifies that, so another node on the LAN cannot stand in for it then.
    let may_use_lan = !context.settings.no_mdns.unwrap_or(is_regtest) && !drops_key;
    let (spec, is_paced) = match known {
        // A repeated join does not contact the inviter, so that a service that always passes
        // `--join` also starts while the inviter is down.
        Some(spec) if is_repeated => (spec, before.no_mine == Some(true)),
        known => fetch(context, invitation, key.as_deref(), known, may_use_lan)?,
    };

    if drops_key {
        context.out.warn("this node no longer uses its network key");
    }
    if spec != context.spec {
        default_network::replace(context, &spec)?;
        context.out.note(format_args!("note: {}", default_network::describe(context, &spec)));
    }
    let is_guest = is_paced && guest::can_have_guests(&spec);
    let joined = NodeSettings {
        peer: Some(vec![invitation.address()]),
        network_key_file: key,
        no_mine: is_guest.then_some(true),
        ..NodeSettings::default()
    };
    remember(&datadir.network(&spec), joined)?;
    Ok(spec)
}

/// Adds the settings that earlier starts have remembered to `settings`, which take priority.
///
/// If the remembered settings turn mDNS off without the user having chosen that, the returned
/// `Installation` has a note that says so, which the node reports while it has no peers.
pub(super) fn with_remembered(
    mut settings: NodeSettings,
    network: &NetworkDir,
) -> CliResult<(NodeSettings, Installation)> {
    let joined = remembered(network)?;
    let path = network.joined_file();
    let file = path.display();

    let inviters = joined.peer.unwrap_or_default();
    let hides_lan = joined.no_mdns == Some(true) || inviters.iter().any(|peer| is_container(peer));
    let condition = (hides_lan && settings.no_mdns.is_none()).then(|| {
        let cause = "mDNS is off, because this node has joined a container";
        let remedy = format!(
            "to find LAN nodes, delete the lines `peer` and `no-mdns` in {file}, and restart the \
             node"
        );
        Condition::new(Condition::REMEMBERED_SETTING, cause, remedy)
    });

    let peers = settings.peer.get_or_insert_default();
    for peer in inviters {
        if !peers.contains(&peer) {
            peers.push(peer);
        }
    }
    let has_containers =
        peers.iter().chain(settings.bootnode.iter().flatten()).any(|peer| is_container(peer));
    settings.no_mdns = settings.no_mdns.or(joined.no_mdns).or(has_containers.then_some(true));

    if settings.network_key_file.is_none()
        && let Some(key) = joined.network_key_file
    {
        check_network_key(&key).or_fail_to(format!(
            "use the key named in {file} (if it has moved, pass --network-key-file; to make the \
             network public, delete that line)"
        ))?;
        tracing::info!(%file, "the network is private until its key is removed from this file");
        settings.network_key_file = Some(key);
    }
    let installation = Installation { remembered: condition, ..Installation::default() };
    Ok((settings, installation))
}

/// Whether a peer is in a Compose network that this machine hosts. mDNS is then off by default, or
/// the node would relay the chain of its LAN to the containers.
fn is_container(peer: &str) -> bool {
    peer.split(['/', ':']).any(|part| part.parse().is_ok_and(is_in_docker_network))
}

/// Formats `quarry up` for joining another network in `datadir`.
pub(super) fn up_command(datadir: &DataDir, network_key_file: Option<&Path>) -> String {
    let mut command = datadir_command(datadir, "up");
    if let Some(key) = network_key_file.and_then(|key| path::absolute(key).ok()) {
        command += &format!(" --network-key-file {}", shell_word(&key));
    }
    command
}

/// Reads the settings that [`remember`] has written, if any.
fn remembered(network: &NetworkDir) -> CliResult<NodeSettings> {
    let file = network.joined_file();
    if !file.exists() {
        return Ok(NodeSettings::default());
    }
    let mut joined = NodeSettings::read(&file).or_fail()?;
    // A key in the data directory is stored as `../NAME`. That is resolved here by its text,
    // because the OS would resolve `..` wrongly if the network's directory is a link.
    if let Some(key) = &mut joined.network_key_file
        && let Ok(relative) = key.strip_prefix(network.path().join(".."))
    {
        *key = datadir_of(network).join(relative);
    }
    Ok(joined)
}

fn datadir_of(network: &NetworkDir) -> &Path {
    network.path().parent().unwrap_or(network.path())
}

/// Returns the absolute path of the network key file in the user's settings, if any.
fn given_key(context: &Context) -> CliResult<Option<PathBuf>> {
    context
        .settings
        .network_key_file
        .as_ref()
        .map(path::absolute)
        .transpose()
        .or_bad("--network-key-file")
}

/// Remembers the network key with which a node has started, so that a later `up` without the flag
/// keeps the network private.
///
/// A Kubernetes pod is exempt. It gets all its settings at every start, so a missing key is
/// deliberate there.
pub(super) fn remember_key(context: &Context) -> CliResult {
    let before = remembered(&context.network())?;
    let key = given_key(context)?.or(before.network_key_file.clone());
    if key.is_none() || is_pod() || context.is_ephemeral() {
        return Ok(());
    }
    let joined = NodeSettings { network_key_file: key, ..before };
    remember(&context.network(), joined)
}

/// Writes the peers, the network key, `no-mine` and `no-mdns` of `joined` to the network's
/// directory.
fn remember(network: &NetworkDir, joined: NodeSettings) -> CliResult {
    let peers = joined.peer.unwrap_or_default();
    let mut table = toml::Table::new();
    table.insert("peer".into(), peers.clone().into());
    if let Some(key) = joined.network_key_file {
        // A key in the data directory moves with it.
        let key = match key.strip_prefix(datadir_of(network)) {
            Ok(relative) => Path::new("..").join(relative),
            Err(_) => key,
        };
        table.insert("network-key-file".into(), key.display().to_string().into());
    }
    if joined.no_mine == Some(true) {
        table.insert("no-mine".into(), true.into());
    }
    // `no-mdns` is stored rather than detected again, because `is_container` recognises a peer only
    // while its Docker network exists.
    if joined.no_mdns == Some(true) || peers.iter().any(|peer| is_container(peer)) {
        table.insert("no-mdns".into(), true.into());
    }

    let text = format!("# Written by `quarry up`. Delete a line to forget it.\n{table}");
    network
        .create()
        .and_then(|()| write_atomic(&network.joined_file(), text.as_bytes(), Readers::Umask))
        .or_fail_to(format!("write to {}", network.path().display()))
}

/// Fails if later commands would not reach the joined network, or would lose a running node.
fn check_selection(context: &Context, invitation: &Invitation) -> CliResult {
    let name = &context.spec.name;
    if context.settings.chain.is_some() && context.spec.chain_id() != invitation.chain_id {
        return Err(CliError::Usage(format!(
            "the invitation is for another network than '{name}', which is selected by --chain, \
             QUARRY_CHAIN or quarry.toml; remove that setting"
        )));
    }
    context.require_stopped()
}

/// Returns the chain spec, and whether the network is paced.
///
/// If the inviter is too old to send a spec, the `known` spec is used. If the inviter has moved,
/// any member on the LAN may send the spec instead.
fn fetch(
    context: &Context,
    invitation: &Invitation,
    key: Option<&Path>,
    known: Option<ChainSpec>,
    may_use_lan: bool,
) -> CliResult<(ChainSpec, bool)> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .or_fail_to("start the async runtime")?;
    let address = invitation.address();
    let advice = match (runtime.block_on(fetch_spec(invitation, key)), known) {
        (Ok(info), _) => return Ok((info.spec, info.is_paced)),
        (Err(FetchError::Unsupported), Some(spec)) => return Ok((spec, false)),
        (Err(error @ FetchError::Unsupported), None) => format!(
            "{error}; save the output of `quarry chain show` on that node as FILE, and replace \
             --join with --chain FILE --peer {address}"
        ),
        (Err(error), _) => error.to_string(),
    };
    if may_use_lan
        && let Some(info) = runtime.block_on(fetch_spec_on_lan(&invitation.chain_id, key))
    {
        context.out.note(format_args!(
            "note: the node at {address} is unavailable; joining through a node on the LAN"
        ));
        return Ok((info.spec, info.is_paced));
    }
    Err(CliError::Failure(format!("cannot join through the node at {address}: {advice}")))
}
