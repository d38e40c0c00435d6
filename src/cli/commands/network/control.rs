//! The subcommands of `network` that act on a running network.

use std::env;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry_lab::dashboard::Client;
use quarry_lab::directory::Endpoint;
use quarry_sim::error::LabError;
use quarry_sim::model::action::{Action, LinkChange, Payment};
use quarry_sim::model::agreement::Wait;
use quarry_sim::model::config::BackendKind;
use quarry_sim::model::limits::check_action;
use quarry_sim::model::names::resolve;
use quarry_sim::model::replay::is_replay;
use quarry_sim::model::status::Status;
use quarry_sim::model::values::NodeRef;
use serde_json::json;

use super::save::write_own_file;
use super::{explain, table};
use crate::cli::args::NetworkCommand;
use crate::cli::args::network::SpeedChange;
use crate::cli::args::network_run::Credentials;
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::published;
use crate::cli::term::progress;

/// How long `down` and `restart` wait for the lab to exit. The lab kills its nodes sooner.
const DOWN_TIMEOUT: Duration = Duration::from_secs(90);
/// How long `wait` looks for a lab, whose container may have only just started.
const LAB_START_TIME: Duration = Duration::from_secs(10);

/// Finds the running lab, which must be on the chain that the user has named, if any.
pub(super) fn connect(context: &Context) -> Result<Client, LabError> {
    let chain = context.settings.chain.as_ref();
    Client::find(&context.lab(), chain.map(|_| context.spec.name.as_str()))
}

pub(super) fn run(context: &Context, command: &NetworkCommand) -> CliResult {
    let explain = |error| explain(context, error);
    let mut client = connect(context);
    if let NetworkCommand::Exec { credentials, node, words } = command {
        return exec(context, client, credentials, node, words);
    }
    let action = action(command);
    if let Some(Action::Wait(wait)) = &action {
        let end = Instant::now() + wait.timeout().min(LAB_START_TIME);
        while matches!(client, Err(LabError::NotRunning(_))) && Instant::now() < end {
            sleep(Duration::from_millis(50));
            client = connect(context);
        }
    }
    // A value that only a simulation takes is a usage error everywhere else.
    if let Some(Err(error)) = action.as_ref().map(|action| check_action(action, BackendKind::Nodes))
    {
        let status = client.as_ref().ok().and_then(|client| client.status().ok());
        if status.is_none_or(|status| status.simulation.is_none()) {
            return Err(CliError::usage(error));
        }
    }
    let client = match action {
        Some(Action::Down {}) => client?,
        _ => client.map_err(explain)?,
    };
    let Some(action) = action else {
        return show(context, &client, command);
    };
    let outcome = progress::during("Waiting for the network", || {
        let outcome = client.apply(&action).map_err(explain)?;
        if action == (Action::Down {}) {
            wait_for_exit(context)?;
        } else if matches!(action, Action::Restart {} | Action::Lesson { .. }) {
            wait_until_ready(context, &client)?;
        }
        Ok::<_, CliError>(outcome)
    })?;
    context.out.show(
        || json!(outcome),
        || outcome.txid.map_or_else(|| outcome.done.clone(), |txid| txid.to_string()),
    )
}

/// Runs a subcommand that changes nothing in the network.
fn show(context: &Context, client: &Client, command: &NetworkCommand) -> CliResult {
    let explain = |error| explain(context, error);
    if let NetworkCommand::Save { file } = command {
        return write_own_file(context, file, &client.replay().map_err(explain)?, is_replay);
    }
    let status = client.status().map_err(explain)?;
    (context.out).line(format_status(context, &client.endpoint, &status))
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
        NetworkCommand::Speed { change } => {
            let (speed, paused) = match *change {
                SpeedChange::Factor(speed) => (Some(speed), None),
                SpeedChange::Pause => (None, Some(true)),
                SpeedChange::Resume => (None, Some(false)),
            };
            Action::Speed { speed, paused }
        }
        NetworkCommand::Traffic { rate } => Action::Traffic { rate: *rate },
        NetworkCommand::Mine { node, count } => Action::Mine { node: node.clone(), count: *count },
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

/// Formats the table of the nodes and the dashboard's URL.
pub(super) fn format_status(context: &Context, endpoint: &Endpoint, status: &Status) -> String {
    let json = || {
        let mut json = json!(status);
        json["control_url"] = endpoint.control_url().into();
        json["share_url"] = endpoint.share_url().into();
        json
    };
    let text = || {
        let (nodes, summary) = (table::nodes(&status.nodes), table::summary(status));
        let share = table::share_lines(endpoint, status).map(|line| format!("\n{line}"));
        let (url, share) = (published::url(&endpoint.control_url()), String::from_iter(share));
        let groups = table::census(status).map(|table| format!("{table}\n"));
        let groups = groups.unwrap_or_default();
        let conditions = table::conditions(status);
        format!("{groups}{nodes}\n{summary}{conditions}\nDashboard: {url}{share}")
    };
    context.out.format(json, text)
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
        let is_locked = context.lab().is_locked();
        if !is_locked.or_fail_to("wait for the network to restart")? {
            return Err(CliError::failure(LabError::Stopping));
        }
        sleep(Duration::from_millis(50));
    }
}

fn wait_for_exit(context: &Context) -> CliResult {
    let begin = Instant::now();
    while context.lab().is_locked().or_fail_to("wait for the network to stop")? {
        if begin.elapsed() > DOWN_TIMEOUT {
            return Err(CliError::failure(LabError::Timeout("the network to stop".to_owned())));
        }
        sleep(Duration::from_millis(20));
    }
    Ok(())
}

/// Replaces this process with a `quarry` command on a node's data directory, or with an RPC call to an
/// attached node. If the network is not running, the node must be given by its number.
fn exec(
    context: &Context,
    client: Result<Client, LabError>,
    credentials: &Credentials,
    node: &NodeRef,
    words: &[OsString],
) -> CliResult {
    let mut words = words.to_vec();
    let stored = node.0.parse::<usize>().ok().map(|number| context.lab().node_dir(number));
    let datadir = match (client, stored.filter(|datadir| datadir.path().exists())) {
        (Err(LabError::NotRunning(_)), Some(datadir)) => Ok(datadir.path().to_owned()),
        (client, _) => client.and_then(|client| {
            let status = client.status()?;
            if status.simulation.is_some() {
                return Err(LabError::invalid(
                    "a simulated node has no process or data directory; start the network without \
                     --simulate to use 'exec'",
                ));
            }
            let mut nodes = status.nodes;
            let number = resolve(node, nodes.iter().map(|node| node.name.as_str()))?;
            let node = nodes.swap_remove(number - 1);
            match (node.datadir, node.rpc) {
                (Some(datadir), _) => Ok(datadir),
                _ if words[0] != "rpc" => Err(LabError::Unavailable("exec")),
                (None, None) => Err(LabError::invalid(format!("node {number} is down"))),
                (None, Some(rpc)) => {
                    words.splice(1..1, remote_flags(rpc, credentials));
                    Ok(context.selected.path().to_owned())
                }
            }
        }),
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

/// Returns the flags with which `quarry rpc` calls an attached node.
fn remote_flags(rpc: SocketAddr, credentials: &Credentials) -> Vec<OsString> {
    let user = credentials.user.iter().map(|it| format!("--user={it}"));
    let file =
        credentials.password_file.iter().map(|it| format!("--password-file={}", it.display()));
    user.chain(file).chain([format!("--connect={rpc}")]).map(OsString::from).collect()
}
