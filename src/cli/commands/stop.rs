//! The `stop` and `down` commands, which shut the running node down.
//!
//! An ephemeral node (`up --ephemeral`) runs on temporary data, which it deletes when it stops.

use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry_core::os::process::is_running;
use quarry_rpc::{NodeFile, requests};
use serde_json::json;

use crate::cli::backend::find_node;
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::occupant::note_hint;
use crate::cli::term::progress;

/// How long to wait for the node to exit. The node enforces its own, shorter shutdown timeout.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Interval between checks for the node's exit.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Stops the node and waits for it. If an ephemeral node has died, deletes its data and fails.
pub(super) fn run(context: &Context) -> CliResult {
    let stopped = stop_node(context);
    if context.selected.ephemeral_death(&context.spec).is_some() {
        return Err(CliError::Failure(format!(
            "no node is running for network '{}': {}",
            context.spec.name,
            context.clear_ephemeral()?
        )));
    }
    let pid = stopped?;
    context.out.show(|| json!({ "stopped": pid }), || "Stopped.".to_owned())
}

/// Like [`run`], but succeeds if no node is running, as `docker compose down` does.
pub(super) fn down(context: &Context) -> CliResult {
    let start = Instant::now();
    // The node may be starting, or another command may be stopping it.
    while context.is_ephemeral() || context.network().occupant().is_some() {
        let stopped = run(context);
        if stopped.is_ok() || context.is_ephemeral() || start.elapsed() >= TIMEOUT {
            return stopped;
        }
        sleep(POLL_INTERVAL);
    }
    note_hint(context);
    let text = format!("No node of network '{}' is running.", context.spec.name);
    context.out.show(|| json!({ "stopped": null }), || text)
}

/// Stops the node, and returns its process ID.
fn stop_node(context: &Context) -> CliResult<u32> {
    let client = find_node(context, "")?;
    let pid = client.node().pid;
    let holder = context.network().lock_holder_pid();
    client.get(&requests::stop()).or_fail()?;
    wait_for_exit(context, pid, holder)?;
    Ok(pid)
}

/// Waits until the stopping node `pid` has removed `node.json` and released the database, so that a
/// following command such as `up` can open it. `holder` is the process that held the database lock
/// before the `stop` call.
pub(super) fn wait_for_exit(context: &Context, pid: u32, holder: Option<u32>) -> CliResult {
    let network = context.network();
    let has_node_file =
        || matches!(NodeFile::read(network.path()), Ok(Some(node)) if node.pid == pid);
    let holds_database = || holder.is_some() && network.lock_holder_pid() == holder;
    // Deleting its data is the last thing that an ephemeral node does.
    let has_data = || {
        context.is_ephemeral()
            && (context.selected.runs_ephemeral(&context.spec) || holder.is_some_and(is_running))
    };
    let start = Instant::now();
    progress::during("Stopping the node", || {
        while has_node_file() || holds_database() || has_data() {
            if start.elapsed() >= TIMEOUT {
                return Err(CliError::Failure(format!(
                    "the node (process {pid}) is stopping, but has not exited after {} s",
                    TIMEOUT.as_secs()
                )));
            }
            sleep(POLL_INTERVAL);
        }
        Ok(())
    })
}
