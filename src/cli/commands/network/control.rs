//! The subcommands of `network` that act on a running network.
//!
//! The process that runs the network is called the lab. Most subcommands become an `Action`, which
//! is sent to the lab's dashboard server.

use std::env;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry_lab::dashboard::Client;
use quarry_sim::error::LabError;
use quarry_sim::model::action::{Action, LinkChange, Payment, Reorg};
use quarry_sim::model::agreement::Wait;
use quarry_sim::model::config::BackendKind;
use quarry_sim::model::limits::check_action;
use quarry_sim::model::names::resolve;
use quarry_sim::model::replay::is_replay;
use quarry_sim::model::values::NodeRef;
use serde_json::json;

use super::explain;
use super::save::write_output_file;
use super::table::format_status;
use crate::cli::args::NetworkCommand;
use crate::cli::args::network::SpeedChange;
use crate::cli::args::network_run::Credentials;
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::term::progress;

/// How long `down` and `restart` wait for the lab to exit. The lab kills its nodes sooner.
const DOWN_TIMEOUT: Duration = Duration::from_secs(90);
/// How long `wait` looks for a lab, whose container may have only just started.
const LAB_START_TIME: Duration = Duration::from_secs(10);
/// Interval between checks for a lab that is starting.
const START_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Interval between checks for a lab's exit.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Finds the running lab, which must be on the chain that the user has named, if any.
pub(super) fn connect(context: &Context) -> Result<Client, LabError> {
    let chain = context.settings.chain.as_ref();
    Client::find(&context.lab(), chain.map(|_| context.spec.name.as_str()))
}

/// Sends the subcommand's action to the lab, waits for its effect, and prints the outcome. `exec`,
/// `status` and `save` have no action, and are handled separately.
pub(super) fn run(context: &Context, command: &NetworkCommand) -> CliResult {
    let explain = |error| explain(context, error);
    let mut client = connect(context);
    if let NetworkCommand::Exec { credentials, node, words } = command {
        return exec(context, client, credentials, node, words);
    }
    let Some(action) = action(command) else {
        return show(context, &client.map_err(explain)?, command);
    };

    // `wait` may be run right after starting the lab, so it also waits for the lab to appear.
    if let Action::Wait(wait) = &action {
        let deadline = Instant::now() + wait.timeout().min(LAB_START_TIME);
        while matches!(client, Err(LabError::NotRunning(_))) && Instant::now() < deadline {
            sleep(START_POLL_INTERVAL);
            client = connect(context);
        }
    }
    // The action is checked against the limits of real nodes, unless a simulation is running, whose
    // limits are wider. An invalid value is thus a usage error even if no lab runs.
    if let Err(error) = check_action(&action, BackendKind::Nodes)
        && !client.as_ref().is_ok_and(is_simulation)
    {
        return Err(CliError::usage(error));
    }
    let client = match action {
        // The advice to start a network would be of no use here.
        Action::Down {} => client?,
        _ => client.map_err(explain)?,
    };

    let activity = match action {
        Action::Reorg(_) => "Replacing blocks, which continues after Ctrl-C",
        _ => "Waiting for the network",
    };
    let outcome = progress::during(activity, || {
        let outcome = client.apply(&action).map_err(explain)?;
        match action {
            Action::Down {} => wait_for_exit(context)?,
            Action::Restart {} | Action::Lesson { .. } => wait_until_ready(context, &client)?,
            _ => {}
        }
        Ok::<_, CliError>(outcome)
    })?;
    context.out.show(
        || json!(outcome),
        || match (&action, outcome.txid) {
            (Action::Pay(_), Some(txid)) => txid.to_string(),
            _ => outcome.done.clone(),
        },
    )
}

fn is_simulation(client: &Client) -> bool {
    client.status().is_ok_and(|status| status.simulation.is_some())
}

/// Runs a subcommand that changes nothing in the network.
fn show(context: &Context, client: &Client, command: &NetworkCommand) -> CliResult {
    let explain = |error| explain(context, error);
    if let NetworkCommand::Save { file } = command {
        return write_output_file(context, file, &client.replay().map_err(explain)?, is_replay);
    }
    let status = client.status().map_err(explain)?;
    context.out.line(format_status(context, &client.endpoint, &status))
}

/// Returns the action that a subcommand sends, if it sends one.
fn action(command: &NetworkCommand) -> Option<Action> {
    Some(match command {
        NetworkCommand::Cut { groups, fund } => Action::Cut {
            fund: *fund,
            groups: groups.iter().map(|group| group.0.clone()).collect(),
        },
        NetworkCommand::Heal => Action::Heal { students: None },
        NetworkCommand::Wait { timeout, nodes } => {
            Action::Wait(Wait { timeout: *timeout, nodes: *nodes })
        }
        NetworkCommand::Link(link) => Action::Link(LinkChange {
            a: link.a.clone(),
            b: link.b.clone(),
            latency: link.latency,
            jitter: link.jitter,
            bandwidth: link.bandwidth,
            up: (link.up || link.down).then_some(link.up),
        }),
        NetworkCommand::Shares { shares } => Action::Shares { shares: shares.clone() },
        NetworkCommand::HashRate { factor, node } => {
            Action::HashRate { factor: *factor, node: node.clone() }
        }
        NetworkCommand::Pause => Action::Mining { on: false },
        NetworkCommand::Resume => Action::Mining { on: true },
        NetworkCommand::Speed { change } => match *change {
            SpeedChange::Factor(speed) => Action::Speed { speed: Some(speed), paused: None },
            SpeedChange::Pause => Action::Speed { speed: None, paused: Some(true) },
            SpeedChange::Resume => Action::Speed { speed: None, paused: Some(false) },
        },
        NetworkCommand::Traffic { rate } => Action::Traffic { rate: *rate },
        NetworkCommand::Mine { node, count } => Action::Mine { node: node.clone(), count: *count },
        NetworkCommand::Reorg { depth, double_spend, node } => Action::Reorg(Reorg {
            depth: *depth,
            double_spend: double_spend.clone(),
            node: node.clone(),
        }),
        NetworkCommand::Pay(pay) => Action::Pay(Payment {
            from: pay.from.clone(),
            to: pay.to.clone(),
            amount: pay.amount,
            fee: pay.fee,
            label: pay.label.clone(),
            via: pay.via.clone(),
            double_spend: pay.double_spend.clone(),
        }),
        NetworkCommand::Add => Action::Add {},
        NetworkCommand::Stop { node } => Action::Stop { node: node.clone() },
        NetworkCommand::Kill { node } => Action::Kill { node: node.clone() },
        NetworkCommand::Start { node } => Action::Start { node: node.clone() },
        NetworkCommand::Next => Action::Next {},
        NetworkCommand::Restart => Action::Restart {},
        NetworkCommand::Lesson { name } => Action::Lesson { name: name.clone() },
        NetworkCommand::Down => Action::Down {},
        _ => return None,
    })
}

/// Waits for the lab that replaces a restarted one. The old one accepts no more requests.
fn wait_until_ready(context: &Context, client: &Client) -> CliResult {
    let mut last_response = Instant::now();
    // The lab exits if its nodes miss their timeouts, which ends this loop.
    loop {
        match client.status() {
            Ok(status) if status.ready => return Ok(()),
            Ok(_) => last_response = Instant::now(),
            Err(error) if last_response.elapsed() > DOWN_TIMEOUT => {
                return Err(error).or_fail_to("wait for the network to restart");
            }
            Err(_) => {}
        }
        if !context.lab().is_locked().or_fail_to("wait for the network to restart")? {
            return Err(CliError::failure(LabError::Stopping));
        }
        sleep(START_POLL_INTERVAL);
    }
}

fn wait_for_exit(context: &Context) -> CliResult {
    let begin = Instant::now();
    while context.lab().is_locked().or_fail_to("wait for the network to stop")? {
        if begin.elapsed() > DOWN_TIMEOUT {
            return Err(CliError::failure(LabError::Timeout("the network to stop".to_owned())));
        }
        sleep(EXIT_POLL_INTERVAL);
    }
    Ok(())
}

/// Replaces this process with a `quarry` command on a node's data directory, or with an RPC call to
/// an attached node. If the network is not running, the node must be given by its number.
fn exec(
    context: &Context,
    client: Result<Client, LabError>,
    credentials: &Credentials,
    node: &NodeRef,
    words: &[OsString],
) -> CliResult {
    let mut words = words.to_vec();
    let stored = node.0.parse::<usize>().ok().map(|number| context.lab().node_dir(number));
    let datadir = match (client, stored) {
        (Err(LabError::NotRunning(_)), Some(stored)) if stored.path().exists() => {
            Ok(stored.path().to_owned())
        }
        (Err(error), _) => Err(error),
        (Ok(client), _) => locate(context, &client, credentials, node, &mut words),
    };

    let mut command = Command::new(env::current_exe().or_fail_to("find the quarry executable")?);
    // The node's directory has its own chain spec and settings.
    command.env("QUARRY_DATADIR", datadir.map_err(|error| explain(context, error))?);
    command.env_remove("QUARRY_CHAIN").env_remove("QUARRY_CONFIG");
    if let Some(wallet) = context.named_wallet() {
        command.env("QUARRY_WALLET", wallet);
    }
    if context.out.is_json() && !words.iter().any(|word| word == "--json") {
        command.arg("--json");
    }
    Err(command.args(words).exec()).or_fail_to("run quarry")
}

/// Returns the data directory in which `words` run for a node of the running network. An attached
/// node has none, so the flags that call its RPC server are inserted into `words` instead.
fn locate(
    context: &Context,
    client: &Client,
    credentials: &Credentials,
    node: &NodeRef,
    words: &mut Vec<OsString>,
) -> Result<PathBuf, LabError> {
    let status = client.status()?;
    if status.simulation.is_some() {
        return Err(LabError::invalid(
            "a simulated node has no process or data directory; start the network without \
             --simulate to use 'exec'",
        ));
    }
    let mut nodes = status.nodes;
    let number = resolve(node, nodes.iter().map(|node| node.name.as_str()))?;
    // Nodes are numbered from 1.
    let node = nodes.swap_remove(number - 1);
    if let Some(datadir) = node.datadir {
        return Ok(datadir);
    }

    // clap requires at least one word.
    let subcommand = &words[0];
    if subcommand != "rpc" {
        return Err(LabError::Unavailable("exec"));
    }
    let Some(rpc) = node.rpc else {
        return Err(LabError::invalid(format!("node {number} is down")));
    };
    words.splice(1..1, remote_flags(rpc, credentials));
    Ok(context.selected.path().to_owned())
}

/// Returns the flags with which `quarry rpc` calls an attached node.
fn remote_flags(rpc: SocketAddr, credentials: &Credentials) -> Vec<OsString> {
    let mut flags = Vec::new();
    if let Some(user) = &credentials.user {
        flags.push(format!("--user={user}").into());
    }
    if let Some(file) = &credentials.password_file {
        flags.push(format!("--password-file={}", file.display()).into());
    }
    flags.push(format!("--connect={rpc}").into());
    flags
}
