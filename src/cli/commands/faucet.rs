//! The `faucet` command. It calls the RPC method on regtest, and an explorer's faucet elsewhere.

use std::time::Duration;

use quarry_core::primitives::Txid;
use quarry_core::util::input::{self, escape_controls, truncate};
use quarry_rpc::requests;
use quarry_rpc::results::Faucet;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::cli::args::FaucetArgs;
use crate::cli::backend::{find_node, rpc_failure, running_node};
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::term::output::coins;
use crate::cli::term::progress;

/// Timeout of the HTTP request. A faucet may queue the request and wait for its peers before it
/// pays, and this is longer than those waits.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum length of a faucet's message in an error.
const MAX_MESSAGE: usize = 400;

/// A faucet's payment, in the form in which an explorer reports it.
#[derive(Deserialize)]
struct Paid {
    txid: Txid,
    /// The height of the confirming block, if the faucet has mined one.
    height: Option<u32>,
}

/// Requests a payment, and prints its transaction.
pub(super) fn run(context: &Context, args: &FaucetArgs) -> CliResult {
    let address = input::address(&args.address);
    let (Paid { txid, height }, response) =
        progress::during("Waiting for the faucet", || request(context, args, &address))?;

    let amount = args.amount;
    let confirmed =
        height.map(|height| format!(", confirmed at height {height}")).unwrap_or_default();
    context.out.show(
        || response.clone(),
        || format!("Paid {amount} to {address}{confirmed}\nTransaction: {txid}"),
    )
}

/// Sends the request to the faucet at `--url`, or else to that of the running node. Returns the
/// payment, and the response as the faucet has sent it.
fn request(context: &Context, args: &FaucetArgs, address: &str) -> CliResult<(Paid, Value)> {
    let order = json!({ "address": address, "amount": coins(args.amount) });
    if let Some(url) = &args.url {
        return read_payment(post(url, &order)?);
    }
    if context.spec.is_regtest() {
        let client = running_node(context)?;
        let request = requests::faucet(context.address("ADDRESS", address)?, args.amount);
        let response = client.get(&request.as_json()).map_err(rpc_failure)?;
        let Faucet { txid, height, .. } = client.parse(&request, &response).or_fail()?;
        return Ok((Paid { txid, height: Some(height) }, response));
    }
    let advice = "; name a faucet with --url, or add --chain regtest";
    let Some(explorer) = find_node(context, advice)?.node().explorer else {
        return Err(CliError::failure("the node has no explorer"));
    };
    let response = post(&explorer.to_string(), &order).map_err(|error| {
        error.map_message(|text| format!("{text}\nfor another node's faucet, add --url"))
    })?;
    read_payment(response)
}

/// Reads the response of an explorer's faucet.
fn read_payment(response: Value) -> CliResult<(Paid, Value)> {
    let paid = Paid::deserialize(&response).or_fail_to("read the response")?;
    Ok((paid, response))
}

/// Returns the URL of `POST /api/faucet`. `url` may be that of an explorer, of its API, or of its
/// faucet, with or without the scheme.
fn endpoint(url: &str) -> String {
    let url = input::clean(url).trim_end_matches('/');
    let root = url.trim_end_matches("/faucet").trim_end_matches("/api");
    let scheme = if root.contains("://") { "" } else { "http://" };
    format!("{scheme}{root}/api/faucet")
}

/// Posts `order` to the faucet of the explorer at `url`, and returns its JSON response.
fn post(url: &str, order: &Value) -> CliResult<Value> {
    let url = endpoint(url);
    let request = ureq::post(&url)
        .config()
        .timeout_global(Some(TIMEOUT))
        // The environment's proxy is ignored: the faucet would see the proxy's address instead of
        // the client's, and a proxy can rarely reach a faucet on the LAN.
        .proxy(None)
        .http_status_as_error(false)
        .build();
    let mut response = request.send(order.to_string()).or_fail_to(format!("reach {url}"))?;
    let body =
        response.body_mut().read_to_string().or_fail_to(format!("read the response of {url}"))?;
    if !response.status().is_success() {
        let message = escape_controls(truncate(body.trim(), MAX_MESSAGE));
        let status = response.status().as_u16();
        return Err(CliError::Failure(format!("{url} ({status}): {message}")));
    }
    serde_json::from_str(&body).or_fail_to(format!("read the response of {url}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_url_of_an_explorer_leads_to_its_faucet() {
        for url in ["a:7", "http://a:7/", " a:7/api", "http://a:7/faucet", "a:7/api/faucet/"] {
            assert_eq!(endpoint(url), "http://a:7/api/faucet");
        }
    }
}
