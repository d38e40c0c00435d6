//! The `health` command, for container health checks.

use std::time::Duration;

use quarry_node::{Endpoints, Occupant};
use quarry_rpc::NodeFile;
use serde_json::json;

use crate::cli::backend::find_node;
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult};

/// Request timeout. It is below the 5 s timeout of the Dockerfile's `HEALTHCHECK`.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// Succeeds if the node's `/healthy` endpoint returns a success status.
pub(super) fn run(context: &Context) -> CliResult {
    let unhealthy = |reason: String| CliError::Failure(format!("not healthy: {reason}"));
    let node = find(context).map_or_else(|| find_node(context, "").map(|it| it.node().clone()), Ok);
    let explorer = node.map_err(|it| unhealthy(it.to_string()))?.explorer;
    let explorer = explorer.ok_or_else(|| unhealthy("the node has no explorer".to_owned()))?;
    let explorer = Endpoints::local(explorer);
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
fn find(context: &Context) -> Option<NodeFile> {
    let others = context.datadir.networks().filter(|_| context.settings.chain.is_none());
    let mut networks = [context.network()].into_iter().chain(others);
    let network = networks.find(|it| matches!(it.occupant(), Some(Occupant::Node(_))))?;
    NodeFile::read(network.path()).ok()?
}
