//! The `up` command: runs a node, with a banner, a feed of events and a status line on a
//! terminal, or plain log output otherwise.
//!
//! An ephemeral node (`--ephemeral`) runs on temporary data, which is deleted when it stops. A lab
//! is the local network of `quarry network`, which runs each node as a child process.

mod accounts;
mod banner;
mod feed;
mod join;
mod plan;
mod status_line;
mod sync_line;

use std::cell::Cell;
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use quarry_node::{
    Config, Endpoints, Ephemeral, Handover, MiningRequest, NodeSettings, NodeView, RunningNode,
    StartError,
};
use serde_json::json;
use tokio::task::{block_in_place, spawn_blocking};
use tokio_util::sync::CancellationToken;

use self::accounts::Accounts;
use self::banner::Summary;
pub(super) use self::join::join;
pub(super) use self::plan::{Plan, check_flags};
use crate::cli::args::UpArgs;
use crate::cli::context::Context;
use crate::cli::deletion;
use crate::cli::detach::{Caller, WaitingCaller};
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::foreground::{run_until_stopped, run_with_workers, start_output};
use crate::cli::guest;
use crate::cli::occupant::{other_network_hint, require_stopped};
use crate::cli::term::keyboard;
use crate::cli::term::screen::Screen;

/// How long the banner waits for libp2p to report the node's listen addresses.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(2);

/// Where a node reports its start.
#[derive(Default)]
struct Report {
    /// The terminal, for a banner and a status line.
    screen: Option<Arc<Screen>>,
    /// The caller of `up --detach`, until it has the summary.
    caller: Option<WaitingCaller>,
    /// Whether the startup summary has been printed.
    is_announced: bool,
    /// Whether a lab runs the node.
    is_supervised: bool,
}

/// Runs a node until it is stopped or fails.
pub(super) fn run(mut context: Context, args: &UpArgs, caller: Option<Caller>) -> CliResult {
    check_flags(&context, args.ephemeral)?;
    if let Some(flag) = overridden_mining_flag(&context.settings, &args.settings) {
        // A guest has joined a network whose miners limit their hash rate. It is not advised to use
        // `--no-mine=false`, which would make it mine at full speed.
        let remedy = if guest::is_guest(&context)? {
            "remove that setting"
        } else {
            "replace it with --no-mine=false"
        };
        context.out.warn(&format!(
            "{flag} does not start the miner, because no-mine is set in the settings file, a \
             variable or a flag; to mine, {remedy}"
        ));
    }
    if !args.ephemeral {
        leave_ephemeral(&mut context)?;
    }

    // This is declared outside the runtime, so that the data is deleted only after the runtime has
    // shut down.
    let mut ephemeral = None;
    let mut report = Report::default();
    let result = run_until_stopped(|stop| async {
        if args.ephemeral {
            ephemeral = Some(create_ephemeral(&context)?);
            accounts::create_wallet(&context)?;
        }
        start_and_run(Arc::new(context), caller, &mut report, stop).await
    });
    match ephemeral {
        Some(ephemeral) => end_ephemeral(ephemeral, result, report.is_announced),
        None => result,
    }
}

fn create_ephemeral(context: &Context) -> CliResult<Ephemeral> {
    // Commands could reach only one of the two nodes.
    require_stopped(&context.selected.network(&context.spec), &context.command("stop"))?;
    let what = format!("use the directory {}", context.datadir.path().display());
    Ephemeral::create(&context.selected, &context.spec).or_fail_to(what)
}

/// Deletes the data of an ephemeral node that has ended with `result`.
///
/// If the node has failed after announcing its start, the data is kept and marked as failed. Later
/// commands then report the failure, instead of silently using the stored chain.
fn end_ephemeral(ephemeral: Ephemeral, result: CliResult, is_announced: bool) -> CliResult {
    let result = match result {
        Err(error) if is_announced => {
            ephemeral.mark_failed(&error.to_string());
            return Err(error);
        }
        Ok(()) | Err(CliError::PipeClosed) => result,
        Err(error) => Err(match ephemeral.keep_log() {
            Some(log) => {
                error.map_message(|text| format!("{text}\nsee the log, {}", log.display()))
            }
            None => error,
        }),
    };
    result.and(ephemeral.delete().or_fail_to("delete the ephemeral data"))
}

/// Selects the stored data, and deletes what a dead ephemeral node has left.
fn leave_ephemeral(context: &mut Context) -> CliResult {
    if context.is_ephemeral() {
        context.require_stopped()?;
        let cleared = context.clear_ephemeral()?;
        context.out.note(format_args!("note: {cleared}"));
    }
    context.use_stored_data()
}

/// Like [`run`], but also stops the node when standard input closes. The supervisor holds the other
/// end of that pipe, so the node cannot outlive it, even if the supervisor is killed.
pub(super) fn run_as_child(mut context: Context) -> CliResult {
    let is_ephemeral = false;
    check_flags(&context, is_ephemeral)?;
    leave_ephemeral(&mut context)?;
    // The lab decides how fast its nodes mine, even one that has once joined as a guest.
    context.settings.mining_request = MiningRequest::Unlimited;
    // The nodes of a lab share the cores, so a second worker would only add wakeups and memory.
    run_with_workers(1, |stop| async move {
        stop_with_input(stop.clone()).or_fail_to("watch standard input")?;
        let mut report = Report { is_supervised: true, ..Report::default() };
        start_and_run(Arc::new(context), None, &mut report, stop).await
    })
}

/// Cancels `stop` when standard input closes.
fn stop_with_input(stop: CancellationToken) -> io::Result<()> {
    let read = move || {
        // A read error counts as end of input.
        let _ = io::copy(&mut io::stdin().lock(), &mut io::sink());
        stop.cancel();
    };
    // The blocking read cannot be interrupted, so the thread is detached and ends with the process.
    thread::Builder::new().name("input".into()).spawn(read).map(drop)
}

/// Sets up the output, builds the configuration, and runs the node until it stops for good.
async fn start_and_run(
    context: Arc<Context>,
    caller: Option<Caller>,
    report: &mut Report,
    stop: CancellationToken,
) -> CliResult {
    // If another network's node is running here and --chain was omitted, the user probably forgot
    // the flag. Do not create a second chain by accident.
    if !context.network().has_chain()
        && let Some(hint) = other_network_hint(&context)
    {
        return Err(CliError::Failure(format!(
            "{hint}; to create a new chain alongside it, add --chain {}",
            context.spec.name
        )));
    }

    report.screen = start_output(&context, caller.as_ref())?;
    let config = {
        let context = Arc::clone(&context);
        // This blocks: it may prompt for a passphrase and derive keys.
        let configured = spawn_blocking(move || config(&context));
        tokio::select! {
            configured = configured => configured.or_fail_to("prepare the node")??,
            () = stop.cancelled() => return Ok(()),
        }
    };
    if let Some(caller) = caller {
        report.caller = Some(caller.leave(&open_log(&context)?)?);
    }
    let screen = report.screen.as_ref();
    let _keys = screen.and_then(|screen| keyboard::watch(screen, stop.clone(), |_| {}));

    // The node starts again after each restore of a snapshot.
    let mut handover = None;
    loop {
        let node = match quarry_node::start(&config, handover, stop.child_token()).await {
            Ok(node) => node,
            Err(StartError::Stopped) => return Ok(()),
            Err(error) => return Err(error).or_fail(),
        };
        handover = run_node(&context, &config, node, report).await?;
        if handover.is_none() || stop.is_cancelled() {
            return Ok(());
        }
    }
}

/// Opens the log of a detached node for appending.
fn open_log(context: &Context) -> CliResult<File> {
    let network = context.network();
    let path = network.log_file();
    network
        .create()
        .and_then(|()| File::options().create(true).append(true).open(&path))
        .or_fail_to(format!("open the log {}", path.display()))
}

fn config(context: &Context) -> CliResult<Config> {
    Plan::new(context)?.into_config(context)
}

/// Returns a flag that requests mining, but is overridden by `no-mine`. `given` has only the flags
/// and variables, and `merged` also the settings file.
fn overridden_mining_flag(merged: &NodeSettings, given: &NodeSettings) -> Option<&'static str> {
    // Deployments pass a hash rate to every node, together with `--no-mine` for those that must not
    // mine. `--threads` and `--hash-rate` therefore count only if `no-mine` comes from the file.
    let is_off_in_file = given.no_mine.is_none();
    let has_stratum = merged.stratum_listen.is_some();
    if merged.no_mine != Some(true) {
        None
    } else if given.mining_address.is_some() && !has_stratum {
        Some("--mining-address")
    } else if given.threads.is_some() && is_off_in_file {
        Some("--threads")
    } else if given.hash_rate.is_some() && is_off_in_file {
        Some("--hash-rate")
    } else {
        None
    }
}

/// Runs the node until it stops, and on its first start prints the summary. If it has stopped to
/// restore a snapshot, returns the `Handover` with which it must be started again.
async fn run_node(
    context: &Context,
    config: &Config,
    node: RunningNode,
    report: &mut Report,
) -> CliResult<Option<Handover>> {
    let view = node.view();
    let stop = node.stop_token();
    if !report.is_supervised {
        deletion::exit_when_deleted(context.network().database().join("LOCK"), stop.clone());
    }
    let endpoints = node.endpoints().clone();
    let screen = report.screen.clone();
    let payout = config.mine_to.or(config.stratum.and_then(|stratum| stratum.payout));
    let is_polled = screen.is_some();
    let watch = view.watch_activity(payout, is_polled);

    let show = async {
        if !report.is_announced {
            // If the start cannot be reported, the node is stopped, because nobody would know that
            // it runs.
            finish_first_start(context, config, &view, &endpoints, report, &stop)
                .await
                .inspect_err(|_| stop.cancel())?;
        }
        if let Some(screen) = &screen {
            let lost_rewards = Cell::new(0);
            tokio::join!(
                status_line::run(screen, &view, &lost_rewards, &stop),
                feed::print(screen, watch, &lost_rewards, &stop)
            );
        } else {
            feed::log_losses(watch, &stop).await;
        }
        CliResult::Ok(())
    };
    let (shown, ended) = tokio::join!(show, node.supervise());

    if let Some(screen) = &screen {
        screen.clear_status();
    }
    let handover = ended.or_fail()?;
    if let Some(screen) = &screen {
        screen.line(if handover.is_some() { "Restoring a snapshot." } else { "Stopped." });
    }
    shown.map(|()| handover)
}

/// Remembers the network key, waits for the node's addresses, and prints the startup summary.
async fn finish_first_start(
    context: &Context,
    config: &Config,
    view: &NodeView,
    endpoints: &Endpoints,
    report: &mut Report,
    stop: &CancellationToken,
) -> CliResult {
    join::remember_key(context)?;
    if config.upnp {
        if let Some(screen) = &report.screen {
            screen.line("Waiting for the router to forward the port…");
        }
        view.network().wait_for_external_address().await;
    }
    let addresses = view.peer_addresses(ADDRESS_TIMEOUT).await;

    let mut summary = Summary::new(context, config, endpoints, addresses);
    summary.invite(view.network().invitation().as_ref());
    summary.has_upnp_failed = config.upnp && view.network().status().borrow().external.is_empty();
    summary.mocktime = view.mock_time();
    summary.funded = block_in_place(|| Accounts::read(context, view))?;
    announce(context, &summary, report, stop)
}

/// Prints the startup summary.
fn announce(
    context: &Context,
    summary: &Summary,
    report: &mut Report,
    stop: &CancellationToken,
) -> CliResult {
    let out = context.out;
    if let Some(screen) = &report.screen {
        screen.line(&summary.banner());
    } else {
        summary.log();
        // The node is already stopping, so the caller of `--detach` gets no summary, which it would
        // take for a successful start.
        if report.caller.is_some() && stop.is_cancelled() {
            return Ok(());
        }
        if let Some(caller) = report.caller.take() {
            caller.release(&out.format(|| json!(summary), || summary.detached(context)))?;
        } else if out.is_json() {
            out.json(summary)?;
        } else if let Some(funded) = &summary.funded {
            out.line(funded.lines().join("\n"))?;
        }
    }
    report.is_announced = true;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mining_flag_that_loses_to_no_mine_is_reported() {
        let overridden = |given: &str, file: &str| {
            let [given, file] = [given, file].map(|it| toml::from_str::<NodeSettings>(it).unwrap());
            overridden_mining_flag(&given.clone().or(file), &given)
        };
        let (address, off) = ("mining-address = 'a'\n", "no-mine = true");
        assert_eq!(overridden(address, off), Some("--mining-address"));
        assert_eq!(overridden("threads = 1", off), Some("--threads"));
        assert_eq!(overridden(address, ""), None);
        assert_eq!(overridden(off, address), None);
        for more in ["no-mine = false", "stratum-listen = '3333'"] {
            assert_eq!(overridden(&[address, more].concat(), off), None);
        }
    }
}
