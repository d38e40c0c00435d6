//! The `network` command: runs several nodes on this machine with [`crate::lab`], and partitions or
//! reconnects them.

mod view;

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

use super::up;
use crate::cli::args::{NetworkArgs, NetworkCommand};
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::term::keyboard;
use crate::cli::term::screen::Screen;
use crate::lab::{self, LabError, Options, Supervisor};
use crate::util::format;
use view::View;

/// Interval between checks for node processes that have exited.
const PERIOD: Duration = Duration::from_millis(500);

/// Runs a `network` subcommand or, without one, runs the network until it is stopped.
pub(super) fn run(context: Context, args: &NetworkArgs) -> CliResult {
    let work = match &args.command {
        None => return up::run_until_stopped(|stop| start_and_run(Arc::new(context), args, stop)),
        Some(NetworkCommand::Node(_)) => return up::run_as_child(context),
        Some(NetworkCommand::Cut) => cut,
        Some(NetworkCommand::Heal) => heal,
    };
    context.start_logs()?;
    let done = work(&context)?;
    context
        .out
        .show(|| json!({ "done": done }), || done.clone())
}

async fn start_and_run(
    context: Arc<Context>,
    args: &NetworkArgs,
    stop: CancellationToken,
) -> CliResult {
    let screen = up::screen(&context)?;
    if let Some(name) = context.named_wallet() {
        let why = "each node uses its own default wallet";
        let note = format_args!("note: the wallet '{name}' is not used: {why}");
        context.out.note(note);
    }
    let options = Options {
        spec: &context.spec,
        nodes: args.nodes,
        no_mine: args.no_mine,
        log_level: context.settings.log_level.as_deref(),
    };
    let mut supervisor = Supervisor::start(&context.lab(), &options).or_fail()?;
    let result = supervise(&context, &mut supervisor, screen.as_deref(), &stop).await;
    stop.cancel();
    if let Some(screen) = &screen {
        screen.set_status("Stopping…".to_owned());
    }
    let stopped = spawn_blocking(move || supervisor.stop()).await;
    if let Some(screen) = &screen {
        screen.clear_status();
    }
    result.and(stopped.or_fail_to("wait for the nodes")?.or_fail())
}

/// Connects the nodes once all are up, and displays their status until `stop` is cancelled or all
/// nodes have exited.
async fn supervise(
    context: &Arc<Context>,
    supervisor: &mut Supervisor,
    screen: Option<&Screen>,
    stop: &CancellationToken,
) -> CliResult {
    let (sender, mut reports) = mpsc::channel(1);
    for (index, pid) in supervisor.pids().into_iter().enumerate() {
        let datadir = context.lab().node_dir(index + 1).network(&context.spec);
        let (sender, stop) = (sender.clone(), stop.clone());
        spawn_blocking(move || lab::watch(index, datadir.path(), pid, &sender, &stop));
    }
    drop(sender);
    let (press, mut pressed) = mpsc::channel(1);
    let _keys = screen.and_then(|_| {
        keyboard::watch(stop.clone(), move |key| {
            // Drop the key press if an earlier one is still queued.
            let _ = press.try_send(key);
        })
    });
    let mut view = View::new(context, screen, supervisor.node_count());
    let mut is_connected = false;
    let mut ticks = interval(PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            Some((index, status)) = reports.recv() => {
                view.update(index, status)?;
                if !is_connected && view.all_started() {
                    is_connected = true;
                    view.print_banner();
                    change_links(context, connect, stop).await?;
                }
            }
            Some(key) = pressed.recv() => {
                let change = match key {
                    'c' => cut,
                    'h' => connect,
                    _ => continue,
                };
                // Success prints nothing: the view detects the change by polling the nodes.
                if let Err(error) = change_links(context, change, stop).await {
                    view.print_message(&error.to_string());
                }
            }
            _ = ticks.tick() => {
                for index in supervisor.exited().or_fail()? {
                    if !is_connected {
                        return Err(CliError::failure(context.lab().exit_error(index + 1)));
                    }
                    view.mark_stopped(index)?;
                }
                if view.all_stopped() {
                    return match supervisor.failed().or_fail()? {
                        Some(number) => Err(CliError::failure(context.lab().exit_error(number))),
                        None => Ok(()),
                    };
                }
            }
        }
    }
}

/// Runs `change` on a blocking thread, and stops waiting for it if `stop` is cancelled.
async fn change_links(
    context: &Arc<Context>,
    change: fn(&Context) -> CliResult<String>,
    stop: &CancellationToken,
) -> CliResult<String> {
    let context = Arc::clone(context);
    tokio::select! {
        changed = spawn_blocking(move || change(&context)) => changed.or_fail_to("reach the nodes")?,
        () = stop.cancelled() => Ok(String::new()),
    }
}

/// Partitions the running network into two halves, and returns the message to print.
fn cut(context: &Context) -> CliResult<String> {
    let lab = context.lab();
    let chain = context.settings.chain.as_deref();
    let halves = lab.attach(chain).and_then(|network| network.cut());
    let [first, second] = halves.map_err(|error| explain(context, error))?;
    Ok(format!(
        "cut: nodes {} | {}",
        format::ranges(&first),
        format::ranges(&second)
    ))
}

/// Ends a partition and connects the nodes, without waiting for the result.
fn connect(context: &Context) -> CliResult<String> {
    let lab = context.lab();
    let chain = context.settings.chain.as_deref();
    let connected = lab.attach(chain).and_then(|network| network.connect());
    connected.map_err(|error| explain(context, error))?;
    Ok("connected".to_owned())
}

/// Like [`connect`], but waits until the nodes converge, so that the user's next command sees the
/// reorg.
fn heal(context: &Context) -> CliResult<String> {
    let lab = context.lab();
    let network = lab.attach(context.settings.chain.as_deref());
    let network = network.map_err(|error| explain(context, error))?;
    let was_cut = network.connect().or_fail()?;
    let outcome = if was_cut { "healed" } else { "not cut" };
    let state = if network.wait_for_convergence().or_fail()? {
        "all nodes are connected and have the same tip"
    } else {
        "the nodes are still connecting or syncing"
    };
    Ok(format!("{outcome}: {state}"))
}

/// Converts a lab error, and appends the details that need the CLI's command line or formatting.
fn explain(context: &Context, error: LabError) -> CliError {
    let detail = match &error {
        LabError::NotRunning(_) => format!("; start one with `{}`", context.command("network")),
        LabError::SingleNode { stopped } => match &stopped[..] {
            [] => String::new(),
            [other] => format!(": node {other} is stopped"),
            others => format!(": nodes {} are stopped", format::ranges(others)),
        },
        _ => String::new(),
    };
    CliError::failure(error).map_message(|message| format!("{message}{detail}"))
}
