//! `up --join`: fetches an invitation's chain spec, and remembers the network and the peer.
//!
//! The network becomes the default through `network.toml`. The peer and the network key go to a
//! configuration file in the network's directory. Nothing is written until every check has passed.

use std::fs;
use std::io;
use std::path::{self, Path, PathBuf};

use quarry_core::consensus::ChainSpec;
use quarry_core::os::files::{Readers, create_private_dir_all, write_atomic};
use quarry_node::network::{FetchError, Invitation, check_network_key, fetch_spec};
use quarry_node::node::{DataDir, NetworkDir, NodeSettings, shell_word};
use quarry_node::rpc::Client;

use crate::cli::context::{Context, quarry_command};
use crate::cli::error::{CliError, CliResult, Context as _};

const JOINED_FILE: &str = "joined.toml";
/// The copy of a chain spec that is no longer the default.
const SPEC_FILE: &str = "network.toml";

/// Returns the chain spec of the network that the node is to run.
pub(in crate::cli::commands) fn join(
    context: &Context,
    invitation: &Invitation,
) -> CliResult<ChainSpec> {
    check_selection(context, invitation)?;
    let datadir = &context.selected;
    let stored = datadir
        .network_paths()
        .filter_map(|path| spec_in(datadir, &path));
    let mut known = [context.spec.clone(), ChainSpec::dev(), ChainSpec::regtest()]
        .into_iter()
        .chain(stored);
    let known = known.find(|spec| spec.chain_id() == invitation.chain_id);
    // A file that cannot be read is about to be replaced.
    let before = known
        .as_ref()
        .and_then(|spec| remembered(&datadir.network(spec)).ok())
        .unwrap_or_default();
    let key = context
        .settings
        .network_key_file
        .as_deref()
        .map(path::absolute);
    let key = key.transpose().or_bad("--network-key-file")?;
    let is_repeated =
        before.peer == Some(vec![invitation.address()]) && before.network_key_file == key;
    let spec = match known {
        // A service that always passes the flag must also start while that node is down.
        Some(spec) if is_repeated => spec,
        known => fetch(invitation, key.as_deref(), known)?,
    };
    if spec != context.spec {
        check_name(context, invitation, &spec)?;
        let what = format!("write {}", datadir.spec_file().display());
        let previous = make_default(context, &spec).or_fail_to(what)?;
        context.out.note(format_args!(
            "note: '{}' is now the default network of {}",
            spec.name,
            datadir.path().display()
        ));
        if let Some(chain) = previous {
            context.out.note(format_args!(
                "note: the chain and the coins of '{}' are kept; to use them, add --chain {}",
                context.spec.name,
                shell_word(&chain)
            ));
        }
    }
    let network = datadir.network(&spec);
    remember(&network, invitation, key.as_deref())
        .or_fail_to(format!("write to {}", network.path().display()))?;
    Ok(spec)
}

/// Adds the remembered peer and network key to `settings`.
pub(super) fn with_remembered(
    mut settings: NodeSettings,
    network: &NetworkDir,
) -> CliResult<NodeSettings> {
    let joined = remembered(network)?;
    let peers = settings.peer.get_or_insert_default();
    for peer in joined.peer.unwrap_or_default() {
        if !peers.contains(&peer) {
            peers.push(peer);
        }
    }
    if let (None, Some(key)) = (&settings.network_key_file, joined.network_key_file) {
        let file = network.path().join(JOINED_FILE);
        check_network_key(&key).or_fail_to(format!("use the key named in {}", file.display()))?;
        settings.network_key_file = Some(key);
    }
    Ok(settings)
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

fn remember(network: &NetworkDir, invitation: &Invitation, key: Option<&Path>) -> io::Result<()> {
    let mut table = toml::Table::new();
    table.insert("peer".into(), invitation.address().into());
    if let Some(key) = key {
        table.insert("network-key-file".into(), key.display().to_string().into());
    }
    let text = format!("# Written by `quarry up --join`. Delete a line to forget it.\n{table}");
    network.create()?;
    write_atomic(
        &network.path().join(JOINED_FILE),
        text.as_bytes(),
        Readers::AsUsual,
    )
}

/// Fails if later commands would not reach the joined network, or would lose a running node.
fn check_selection(context: &Context, invitation: &Invitation) -> CliResult {
    let name = &context.spec.name;
    if context.settings.chain.is_some() && context.spec.chain_id() != invitation.chain_id {
        return Err(CliError::Usage(format!(
            "the invitation is for another network than '{name}', which is selected by --chain, QUARRY_CHAIN or quarry.toml; remove that setting"
        )));
    }
    if Client::find(context.network().path()).is_ok() {
        return Err(CliError::Failure(format!(
            "a node of network '{name}' is running in {}: stop it with `{}`, or choose another --datadir",
            context.selected.path().display(),
            context.command("stop")
        )));
    }
    Ok(())
}

/// A `known` spec serves if the node is too old to send one.
fn fetch(
    invitation: &Invitation,
    key: Option<&Path>,
    known: Option<ChainSpec>,
) -> CliResult<ChainSpec> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.or_fail_to("start the async runtime")?;
    let address = invitation.address();
    let advice = match (runtime.block_on(fetch_spec(invitation, key)), known) {
        (Ok(spec), _) | (Err(FetchError::Unsupported), Some(spec)) => return Ok(spec),
        (Err(error @ FetchError::Unsupported), None) => format!(
            "{error}; upgrade it, or save the output of `quarry chain show` on that node as FILE, and replace --join with --chain FILE --peer {address}"
        ),
        (Err(error), _) => error.to_string(),
    };
    Err(CliError::Failure(format!(
        "cannot join through the node at {address}: {advice}"
    )))
}

/// The chain spec to which a network's directory belongs, if it can be read.
fn spec_in(datadir: &DataDir, network: &Path) -> Option<ChainSpec> {
    let sources = ["db", SPEC_FILE].map(|name| network.join(name));
    sources
        .iter()
        .find_map(|source| datadir.chain(Some(source.to_str()?)).ok())
}

/// The peer has chosen the name, and with it a directory. Fails if that belongs to something else.
fn check_name(context: &Context, invitation: &Invitation, spec: &ChainSpec) -> CliResult {
    let (datadir, name) = (&context.selected, &spec.name);
    let built_in = [ChainSpec::dev(), ChainSpec::regtest()];
    let built_in = built_in.iter().find(|other| other.name == *name);
    if built_in.is_some_and(|other| other != spec) {
        return Err(CliError::Failure(format!(
            "the network of the invitation is named '{name}', but differs from that built-in network; to use it anyway, copy its chain spec, and pass it with --chain FILE and another --datadir"
        )));
    }
    let path = datadir.network(spec).path().to_owned();
    let selected = Some(context.spec.clone()).filter(|other| other.name == *name);
    let obstacle = match selected.or_else(|| spec_in(datadir, &path)) {
        Some(other) if other != *spec => format!(
            "{} already has another network named '{name}' (chain id {})",
            datadir.path().display(),
            other.chain_id().short()
        ),
        None if built_in.is_none() && path.exists() && !path.join(JOINED_FILE).exists() => {
            format!(
                "the network is named '{name}', but {} exists and holds no readable chain",
                path.display()
            )
        }
        Some(_) | None => return Ok(()),
    };
    let mut beside = datadir.path().components().as_path().as_os_str().to_owned();
    beside.push(format!("-{}", &spec.chain_id().short()[..8]));
    let up = up_command(
        &DataDir::new(beside),
        context.settings.network_key_file.as_deref(),
    );
    Err(CliError::Failure(format!(
        "{obstacle}; nothing was changed. Join in another data directory, which gets its own wallet, and pass the same --datadir to later commands:\n  {up} --join {invitation}"
    )))
}

/// Replaces `network.toml`, and keeps a copy of the old one. Returns the `--chain` value of the
/// previous default network, if anything of it is stored.
fn make_default(context: &Context, spec: &ChainSpec) -> io::Result<Option<PathBuf>> {
    let (datadir, old) = (&context.selected, context.selected.network(&context.spec));
    let previous = if [ChainSpec::dev(), ChainSpec::regtest()].contains(&context.spec) {
        old.has_chain().then(|| PathBuf::from(&context.spec.name))
    } else {
        let copy = old.path().join(SPEC_FILE);
        old.create()?;
        write_atomic(&copy, &fs::read(datadir.spec_file())?, Readers::AsUsual)?;
        Some(copy)
    };
    create_private_dir_all(datadir.path())?;
    datadir.write_spec(spec)?;
    Ok(previous)
}
