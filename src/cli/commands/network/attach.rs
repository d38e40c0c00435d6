//! `network attach`: runs the lab, which controls a network and serves its dashboard, on nodes that
//! are already running. The lab reaches them over RPC.
//!
//! To pace the miners means to set their hash rates so that blocks come at the desired interval.

use std::time::Duration;

use quarry_core::consensus::Retarget;
use quarry_lab::nodes::{Attachment, NodeSource, Target};
use quarry_lab::session::Source;
use quarry_sim::model::config::{BackendKind, LabConfig};
use quarry_sim::model::limits::{check_block_time, check_config};

use super::{start, terminal};
use crate::cli::args::network::{AttachArgs, LabArgs};
use crate::cli::args::network_run::Credentials;
use crate::cli::context::Context;
use crate::cli::detach::Caller;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::published;
use crate::cli::term::passphrase::rpc_password;

/// How long `--detach` looks for the nodes. In the foreground there is no limit.
const DETACH_TIMEOUT: Duration = Duration::from_secs(60);
/// How long `network run --attach` looks for the nodes. They are expected to be running, so their
/// absence is reported soon.
const SCENARIO_TIMEOUT: Duration = Duration::from_secs(10);

/// Attaches to the nodes, and runs the lab until it is stopped.
pub(super) fn run(context: &Context, args: &AttachArgs, caller: Option<Caller>) -> CliResult {
    if args.targets.is_empty() {
        return Err(CliError::usage(
            "no nodes are given; name them as HOST[:PORT], or in QUARRY_ATTACH",
        ));
    }
    let flags = &args.lab;
    let mut scenario = start::scenario(flags, BackendKind::Nodes)?;
    let config = match &mut scenario {
        Some(scenario) => {
            scenario.attach(&context.spec).map_err(CliError::usage)?;
            scenario.config.clone()
        }
        None => config(context, flags, args.targets.len())?,
    };
    check_config(&config).map_err(CliError::usage)?;
    let access = start::access(flags)?;
    let attachment = Attachment {
        timeout: flags.detach.then_some(DETACH_TIMEOUT),
        is_scenario: scenario.is_some(),
        // Regtest has no difficulty to pace, so its miners stay as they are unless a flag says so.
        paces_miners: scenario.is_some() || config.mining || config.block_time.is_some(),
        has_default_topology: flags.topology.is_none(),
        connect_url: published::connect_page(),
        ..for_scenario(&args.targets, &args.credentials)?
    };
    let source = Source::Nodes(NodeSource::Attached(attachment));
    let session = start::session_config(flags, access, config, source, scenario);
    terminal::run(context, flags, session, caller)
}

/// Reads the RPC password, and returns the attachment with which `network run --attach` runs a
/// scenario. `network attach` overrides some of its fields.
pub(super) fn for_scenario(targets: &[Target], credentials: &Credentials) -> CliResult<Attachment> {
    let Some(user) = &credentials.user else {
        return Err(CliError::usage(
            "attached nodes need --user or QUARRY_RPC_USER; create credentials with `quarry \
             rpc-auth USER`",
        ));
    };
    Ok(Attachment {
        targets: targets.to_vec(),
        user: user.clone(),
        password: rpc_password(credentials.password_file.as_deref(), user)?,
        timeout: Some(SCENARIO_TIMEOUT),
        is_scenario: true,
        paces_miners: true,
        has_default_topology: false,
        connect_url: None,
    })
}

/// Returns the configuration that the flags describe. `targets` is the number of hosts given, and
/// the default for the number of nodes that the lab waits for.
fn config(context: &Context, flags: &LabArgs, targets: usize) -> CliResult<LabConfig> {
    let chain = context.spec.clone();
    let spacing = Duration::from_secs(chain.target_spacing.into());
    if let Some(block_time) = flags.block_time {
        check_block_time(block_time, BackendKind::Nodes).or_bad("--block-time")?;
        if block_time != spacing && chain.retarget != Retarget::Fixed {
            return Err(CliError::usage(format!(
                "--block-time needs a chain with a fixed difficulty, and '{}' retargets",
                chain.name
            )));
        }
    }
    let is_paced = !chain.is_regtest() || flags.block_time.is_some();
    Ok(LabConfig {
        // With a block time, `resume` can start the miners that --no-mine has paused.
        block_time: flags.block_time.or(flags.no_mine.then_some(spacing)),
        mining: is_paced && !flags.no_mine,
        traffic: flags.traffic.map_or(0.0, |rate| rate.0),
        ..start::config_on(chain, flags, targets, BackendKind::Nodes)?
    })
}
