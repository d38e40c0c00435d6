//! Starts a network from the flags of `network`, in the foreground or in the background.

use std::fs::File;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

use super::view::View;
use super::{control, explain};
use crate::cli::args::NetworkArgs;
use crate::cli::args::network::LabArgs;
use crate::cli::context::Context;
use crate::cli::detach::{self, Caller, WaitingCaller};
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::foreground::{run_until_stopped, start_output};
use crate::cli::term::keyboard;
use crate::cli::term::screen::Screen;
use crate::consensus::ChainSpec;
use crate::lab::attach::Attachment;
use crate::lab::dashboard::{Access, Dashboard};
use crate::lab::event::Level;
use crate::lab::layout::LinkShape;
use crate::lab::plan::{self, ChainParameters, NodePlan, Plan};
use crate::lab::remote::Remote;
use crate::lab::scenario::Scenario;
use crate::lab::status::Status;
use crate::lab::topology::Topology;
use crate::lab::{Action, Controller, LabError, Options};
use crate::os::files::{Readers, write_atomic};
use crate::os::signals::spawn_in_own_group;
use crate::util::format;
use crate::util::input::clean;
use crate::util::units::format_duration;

const DEFAULT_NODES: usize = 3;
/// Default payments per second.
const DEFAULT_TRAFFIC: f64 = 1.0;
/// There is no default traffic on a chain with a longer coinbase maturity, because funding it would
/// mine that many blocks unasked.
const MAX_MATURITY_FOR_DEFAULT_TRAFFIC: u32 = 10;
/// Minimum time between two updates of the table.
const REFRESH: Duration = Duration::from_millis(50);
/// Keys that may wait to be handled. Further ones are dropped.
const MAX_WAITING_KEYS: usize = 16;

/// Where the nodes of a network come from.
pub(super) enum Nodes {
    /// The lab starts them. With `fresh`, it first deletes those of earlier labs.
    Started { fresh: bool },
    /// They run already. The dashboard may have a fixed token.
    Attached(Attachment, Option<String>),
}

pub(super) fn run(context: &Context, args: &NetworkArgs, caller: Option<Caller>) -> CliResult {
    let flags = &args.lab;
    if flags.scenario.is_some() && context.settings.chain.is_some() {
        return Err(CliError::usage(
            "--scenario creates a chain of its own and cannot be combined with --chain",
        ));
    }
    let scenario = scenario(flags)?;
    let plan = match &scenario {
        Some(scenario) => scenario.plan(),
        None => plan(context, flags)?,
    };
    plan.validate().map_err(CliError::usage)?;
    launch(
        context,
        flags,
        plan,
        scenario,
        Nodes::Started { fresh: args.fresh },
        caller,
    )
}

/// Runs a lab until it is stopped.
pub(super) fn launch(
    context: &Context,
    args: &LabArgs,
    plan: Plan,
    scenario: Option<Scenario>,
    nodes: Nodes,
    caller: Option<Caller>,
) -> CliResult {
    run_until_stopped(|stop| run_lab(context, args, plan, scenario, nodes, caller, stop))
}

pub(super) fn scenario(args: &LabArgs) -> CliResult<Option<Scenario>> {
    let Some(name) = &args.scenario else {
        return Ok(None);
    };
    let seed = args
        .seed
        .map(|seed| ("network.seed".to_owned(), seed.to_string()));
    Scenario::load(name, seed.as_slice())
        .map(Some)
        .map_err(CliError::usage)
}

/// Returns the plan that the flags describe.
fn plan(context: &Context, args: &LabArgs) -> CliResult<Plan> {
    let chain = match args.block_time {
        Some(_) if context.settings.chain.is_some() => {
            return Err(CliError::usage(
                "--block-time creates a chain of its own and cannot be combined with --chain",
            ));
        }
        Some(block_time) => {
            let name = format!("lab-{}", format_duration(block_time).replace('.', "-"));
            plan::lab_chain(&name, block_time, ChainParameters::default()).or_bad("--block-time")?
        }
        None => context.spec.clone(),
    };
    plan_on(chain, args, DEFAULT_NODES)
}

/// Returns the plan that the flags describe on `chain`.
pub(super) fn plan_on(chain: ChainSpec, args: &LabArgs, default_nodes: usize) -> CliResult<Plan> {
    let listed = Some(args.hash_shares.len()).filter(|count| *count > 0);
    let count = args.nodes.or(listed).unwrap_or(default_nodes);
    let shares = match listed {
        Some(_) => plan::fractions(&args.hash_shares, count).or_bad("--hash-shares")?,
        None => vec![1.0 / count as f64; count],
    };
    // Regtest has no difficulty to pace, and its subsidy soon halves to zero.
    let mining = !args.no_mine && chain != ChainSpec::regtest();
    let has_traffic = mining
        && chain.coinbase_maturity <= MAX_MATURITY_FOR_DEFAULT_TRAFFIC
        && chain.subsidy >= ChainSpec::dev().subsidy;
    let default_traffic = if has_traffic { DEFAULT_TRAFFIC } else { 0.0 };
    let node = |(number, share)| NodePlan {
        name: plan::default_name(number),
        share,
    };
    Ok(Plan {
        nodes: (1..).zip(shares).map(node).collect(),
        topology: args
            .topology
            .clone()
            .unwrap_or(Topology::default_for(count)),
        link: LinkShape {
            latency: args.latency.map_or(Duration::ZERO, |delay| delay.0),
            ..LinkShape::default()
        },
        links: Vec::new(),
        chain,
        block_time: args.block_time,
        mining,
        traffic: args.traffic.map_or(default_traffic, |rate| rate.0),
        seed: args.seed.unwrap_or(1),
        allow_disconnected: false,
    })
}

/// Whom a lab reports to and takes keys from, also across the restarts of a lesson.
struct User<'a> {
    screen: Option<&'a Screen>,
    keys: mpsc::Receiver<char>,
    /// The caller of `--detach`, until the network is ready.
    caller: Option<WaitingCaller>,
}

async fn run_lab(
    context: &Context,
    args: &LabArgs,
    plan: Plan,
    scenario: Option<Scenario>,
    nodes: Nodes,
    caller: Option<Caller>,
    stop: CancellationToken,
) -> CliResult {
    let explain = |error| explain(context, error);
    let screen = start_output(context, caller.is_some())?;
    if let Some(name) = context.named_wallet() {
        let why = "each node uses its own default wallet";
        context
            .out
            .note(format_args!("note: the wallet '{name}' is not used: {why}"));
    }
    let listener = Dashboard::bind(args.dashboard_listen.unwrap_or_default())
        .await
        .map_err(explain)?;
    // The port stays bound while a lesson restarts, so that pages and commands wait for it.
    let listener = listener
        .into_std()
        .or_fail_to("keep the dashboard's port")?;
    let lab = context.lab();
    let (controller, token) = match nodes {
        Nodes::Started { fresh } => {
            let options = Options {
                free_ports: args.dashboard_listen.is_some_and(|at| at.port == Some(0)),
                fresh,
                log_level: context.settings.log_level.clone(),
            };
            (
                Controller::start(&lab, plan, &options, stop.child_token()),
                None,
            )
        }
        Nodes::Attached(attachment, token) => (
            Controller::attach(Some(&lab), plan, attachment, stop.child_token()),
            token,
        ),
    };
    let mut controller = controller.map_err(explain)?;
    // The lab is locked by now, so no other one is writing to the log.
    let caller = caller.map(|caller| caller.leave(&create_log(context)?));
    let (pressed, keys) = mpsc::channel(MAX_WAITING_KEYS);
    let _keys = screen.as_ref().and_then(|screen| {
        keyboard::watch(screen, stop.clone(), move |key| {
            let _ = pressed.try_send(key);
        })
    });
    let screen = screen.as_deref();
    let mut user = User {
        screen,
        keys,
        caller: caller.transpose()?,
    };
    let serve = |controller: &Arc<Controller>, token| {
        let hosts = args.allow_host.iter().map(|name| clean(name).to_owned());
        let access = Access {
            token,
            hosts: hosts.collect(),
        };
        let listener = listener.try_clone().and_then(TcpListener::from_std);
        let listener = listener.or_fail_to("keep the dashboard's port")?;
        Dashboard::serve(&lab, controller, listener, access).map_err(explain)
    };
    let mut dashboard = serve(&controller, token)?;
    let remote = dashboard.remote.clone();
    if args.open && !args.detach {
        open_browser(&remote, |text| context.out.note(text));
    }
    loop {
        let result = supervise(
            context,
            args,
            &controller,
            scenario.clone(),
            &remote,
            &mut user,
        )
        .await;
        if let Some(screen) = screen {
            screen.set_status("Stopping…".to_owned());
        }
        // The lab stays locked until `controller` is dropped, after the dashboard has closed.
        let (nodes, stop) = (Arc::clone(&controller), stop.child_token());
        let ended = spawn_blocking(move || {
            let stopped = nodes.shutdown();
            // The nodes of a lesson that restarts are deleted, however they have ended.
            match nodes.successor(stop)? {
                None => stopped.map(|()| None),
                successor => Ok(successor),
            }
        });
        match (result, ended.await.or_fail_to("wait for the nodes")?) {
            (Ok(()), Ok(Some(successor))) => {
                controller = successor;
                dashboard = serve(&controller, Some(remote.token.clone()))?;
            }
            (result, ended) => {
                drop(listener);
                dashboard.close().await;
                if let Some(screen) = screen {
                    screen.clear_status();
                }
                return result.and(ended.map(drop).or_fail());
            }
        }
    }
}

/// Brings the lab up and displays it, until it is stopped or all of its nodes have exited.
async fn supervise(
    context: &Context,
    args: &LabArgs,
    controller: &Arc<Controller>,
    scenario: Option<Scenario>,
    remote: &Remote,
    user: &mut User<'_>,
) -> CliResult {
    let stop = controller.stop_token();
    let starting = Arc::clone(controller);
    let mut work = spawn_blocking(move || {
        starting.bring_up()?;
        if let Some(scenario) = scenario {
            scenario.play(&starting);
        }
        Ok::<_, LabError>(())
    });
    let mut is_working = true;
    let mut view = View::new(context, user.screen, controller, remote);
    let mut reader = controller.log().subscribe();
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => return Ok(()),
            result = &mut work, if is_working => {
                is_working = false;
                result.or_fail_to("start the network")?.or_fail()?;
            }
            Some(key) = user.keys.recv() => press(controller, key),
            records = reader.batch(Duration::from_secs(1)) => {
                view.show(&records)?;
                if let Some(caller) = user.caller.take_if(|_| status(controller, remote).ready) {
                    announce(context, args, controller, remote, caller)?;
                }
                if let Some(result) = controller.has_ended().filter(|_| records.is_empty() && !is_working) {
                    return result.or_fail();
                }
                tokio::time::sleep(REFRESH).await;
            }
        }
    }
}

/// Applies the action of a key on its own thread, so that `q` still works while it runs.
fn press(controller: &Arc<Controller>, key: char) {
    let action = match key {
        'c' => Action::Cut {
            groups: Vec::new(),
            fund: None,
        },
        'h' => Action::Heal {},
        'n' => Action::Next {},
        'r' => Action::Restart {},
        _ => return,
    };
    let controller = Arc::clone(controller);
    // Success prints nothing: the view shows the action's events.
    thread::spawn(move || {
        if let Err(error) = controller.apply(&action) {
            controller.log().note(Level::Info, error.to_string());
        }
    });
}

/// Creates the empty log of a detached lab.
fn create_log(context: &Context) -> CliResult<File> {
    let path = context.lab().log_file();
    // Only the user may read the log, because it can hold the token.
    write_atomic(&path, b"", Readers::Owner)
        .and_then(|()| File::options().append(true).open(&path))
        .or_fail_to(format_args!("write {}", path.display()))
}

fn status(controller: &Controller, remote: &Remote) -> Status {
    Status::of(controller, remote.url.clone())
}

/// Reports to the caller of `--detach` that the network is ready.
fn announce(
    context: &Context,
    args: &LabArgs,
    controller: &Controller,
    remote: &Remote,
    caller: WaitingCaller,
) -> CliResult {
    let note = |text: &str| {
        if !context.out.is_json() {
            caller.note(text);
        }
    };
    if args.open {
        open_browser(remote, note);
    }
    let status = status(controller, remote);
    let added = (status.nodes.len()).saturating_sub(controller.plan().nodes.len());
    if added > 0 && !status.attached {
        let added = format::count(added, "node");
        note(&format!(
            "note: the network includes {added} that `network add` created earlier; --fresh starts without"
        ));
    }
    caller.release(&control::format_status(context, remote, &status))
}

fn open_browser(remote: &Remote, note: impl Fn(&str)) {
    let program = if cfg!(target_os = "macos") {
        "open"
    } else {
        "xdg-open"
    };
    let mut command = Command::new(program);
    command
        .arg(remote.control_url())
        .env_remove(detach::MARK)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    match spawn_in_own_group(&mut command) {
        // The program may run as long as the browser does.
        Ok(mut child) => drop(thread::spawn(move || child.wait())),
        Err(error) => note(&format!(
            "note: cannot open a browser with {program}: {error}"
        )),
    }
}
