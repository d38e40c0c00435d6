//! The `health` command, for container health checks.

use std::time::Duration;

use quarry_node::node::Endpoints;
use quarry_node::rpc::NodeFile;
use serde_json::json;

use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};

/// Request timeout. It is below the 5 s timeout of the Dockerfile's `HEALTHCHECK`.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// Succeeds if the node's `/healthy` endpoint returns a success status.
pub(super) fn run(context: &Context) -> CliResult {
    let unhealthy = |reason: String| CliError::Failure(format!("not healthy: {reason}"));
    let explorer = find(context)?
        .and_then(|node| node.explorer)
        .ok_or_else(|| {
            let datadir = context.network();
            unhealthy(format!(
                "no node is running in {}",
                datadir.path().display()
            ))
        })?;
    let explorer = Endpoints::local(explorer);
    let agent: ureq::Agent = ureq::Agent::config_builder()
        .proxy(None)
        .timeout_global(Some(REQUEST_TIMEOUT))
        .build()
        .into();
    match agent.get(format!("http://{explorer}/healthy")).call() {
        Ok(_) => context
            .out
            .show(|| json!({ "healthy": true }), || "healthy".to_owned()),
        Err(error) => Err(unhealthy(format!("{explorer}/healthy: {error}"))),
    }
}

/// Returns the `node.json` of the selected network or, if none was selected, of any network in the
/// data directory. An image's health check does not see the container's arguments, such as `--chain
/// regtest up`.
fn find(context: &Context) -> CliResult<Option<NodeFile>> {
    let datadir = context.network();
    let node = NodeFile::read(datadir.path());
    let node = node.or_fail_to(format!("read {}", datadir.node_file().display()))?;
    if node.is_some() || context.settings.chain.is_some() {
        return Ok(node);
    }
    let mut networks = context.datadir.network_paths();
    Ok(networks.find_map(|network| NodeFile::read(&network).ok().flatten()))
}
