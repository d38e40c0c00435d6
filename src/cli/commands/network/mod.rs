//! `network`: several nodes on this machine, each a process of its own; a table of them on a terminal, a line for each change
//! elsewhere.
//!
//! | where | what |
//! |---|---|
//! | `children` | the processes: started together, ended together |
//! | `watch` | what each node says about itself |
//! | `links` | who is connected to whom: cut and healed |
//! | `parts` | whether they are one network |
//! | `view` | the table and the lines |

mod children;
mod links;
mod parts;
mod view;
mod watch;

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
use crate::cli::error::{CliResult, Context as _};
use crate::cli::term::keyboard;
use crate::cli::term::screen::Screen;
use children::Children;
use view::View;

/// How often it is looked whether a node has ended.
const PERIOD: Duration = Duration::from_millis(500);

/// Runs a network until it is told to stop, or does with the running one what the command says.
pub(super) fn run(context: Context, args: &NetworkArgs) -> CliResult {
    let work = match &args.command {
        None => return up::run_until_stopped(|stop| start_and_run(Arc::new(context), args, stop)),
        Some(NetworkCommand::Node(_)) => return up::run_as_child(context),
        Some(NetworkCommand::Cut) => links::cut,
        Some(NetworkCommand::Heal) => links::heal,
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
        let why = "each node has a wallet of its own, without a name";
        let note = format_args!("note: the wallet '{name}' is not used: {why}");
        context.out.note(note);
    }
    let mut children = Children::start(&context, args)?;
    let result = follow(&context, &mut children, screen.as_deref(), &stop).await;
    stop.cancel();
    if let Some(screen) = &screen {
        screen.set_status("Stopping…".to_owned());
    }
    let stopped = spawn_blocking(move || children.stop()).await;
    if let Some(screen) = &screen {
        screen.clear_status();
    }
    result.and(stopped.or_fail_to("wait for the nodes")?)
}

/// Connects the nodes once all are up, and shows them until `stop` or until none is left.
async fn follow(
    context: &Arc<Context>,
    children: &mut Children,
    screen: Option<&Screen>,
    stop: &CancellationToken,
) -> CliResult {
    let (tell, mut told) = mpsc::channel(1);
    for (index, pid) in children.pids().into_iter().enumerate() {
        let datadir = context.member(index + 1).network(&context.spec);
        let (tell, stop) = (tell.clone(), stop.clone());
        spawn_blocking(move || watch::watch(index, datadir.path(), pid, &tell, &stop));
    }
    drop(tell);
    let (press, mut pressed) = mpsc::channel(1);
    let _keys = screen.and_then(|_| {
        keyboard::watch(stop.clone(), move |key| {
            // One that comes while others are at work is left out.
            let _ = press.try_send(key);
        })
    });
    let mut view = View::new(context, screen, children.len());
    let mut is_connected = false;
    let mut ticks = interval(PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            Some((index, seen)) = told.recv() => {
                view.see(index, seen)?;
                if !is_connected && view.is_complete() {
                    is_connected = true;
                    view.greet();
                    change_links(context, links::join, stop).await?;
                }
            }
            Some(key) = pressed.recv() => {
                let change = match key {
                    'c' => links::cut,
                    'h' => links::join,
                    _ => continue,
                };
                // What it does is seen at the nodes, as if another terminal had done it.
                if let Err(error) = change_links(context, change, stop).await {
                    view.tell(&error.to_string());
                }
            }
            _ = ticks.tick() => {
                for index in children.ended()? {
                    if !is_connected {
                        return Err(children::why_it_ended(context, index + 1));
                    }
                    view.lose(index)?;
                }
                if view.is_empty() {
                    return match children.failed()? {
                        Some(number) => Err(children::why_it_ended(context, number)),
                        None => Ok(()),
                    };
                }
            }
        }
    }
}

/// Works on the links where it may block, and leaves it when the network is to stop.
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
