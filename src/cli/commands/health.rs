//! The `health` command, for container health checks.

use std::time::Duration;

use quarry_node::Endpoints;
use quarry_rpc::NodeFile;
use serde_json::json;

use crate::cli::backend::find_node;
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult};
use crate::cli::occupant::runs_node;

/// Request timeout. It is below the 5 s timeout of the Dockerfile's `HEALTHCHECK`.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// Succeeds if the node's `/healthy` endpoint returns a success status.
pub(super) fn run(context: &Context) -> CliResult {
    let unhealthy = |reason: String| CliError::Failure(format!("not healthy: {reason}"));
    let node = match read_node_file(context) {
        Some(node) => node,
        None => {
            find_node(context, "").map_err(|error| unhealthy(error.to_string()))?.node().clone()
        }
    };
    let Some(explorer) = node.explorer.map(Endpoints::local) else {
        return Err(unhealthy("the node has no explorer".to_owned()));
    };

    let agent: ureq::Agent = ureq::Agent::config_builder()
        .proxy(None)
        .timeout_global(Some(REQUEST_TIMEOUT))
        .build()
        .into();
    match agent.get(format!("http://{explorer}/healthy")).call() {
        Ok(_) => context.out.show(|| json!({ "healthy": true }), || "healthy".to_owned()),
        Err(error) => Err(unhealthy(format!("{explorer}/healthy: {error}"))),
    }
}

/// Returns the `node.json` of the selected network or, if none was selected, of any network in the
/// data directory. An image's health check does not see the container's arguments, such as `--chain
/// regtest up`.
fn read_node_file(context: &Context) -> Option<NodeFile> {
    let others = context.datadir.networks().filter(|_| context.settings.chain.is_none());
    let network = [context.network()].into_iter().chain(others).find(runs_node)?;
    NodeFile::read(network.path()).ok()?
}
