//! The `faucet` command. It calls the RPC method on regtest, and an explorer's faucet elsewhere.

use std::net::Ipv6Addr;
use std::time::Duration;

use quarry_core::primitives::Txid;
use quarry_core::util::input::{self, escape_controls, truncate};
use quarry_rpc::requests;
use quarry_rpc::results::Faucet;
use serde::Deserialize;
use serde_json::{Value, json};
use ureq::http::Response;
use ureq::{Agent, Body};

use crate::cli::args::FaucetArgs;
use crate::cli::backend::{find_node, rpc_failure, running_node};
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::guest;
use crate::cli::term::output::coins;
use crate::cli::term::progress;

/// Timeout of the HTTP request. A faucet may queue the request and wait for its peers before it
/// pays, and this is longer than those waits.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout of a request that only looks for a faucet. A firewall may drop it without a response.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// The explorer's port minus the P2P port. It is the same by default, with `--port-offset`, and at
/// the entrances of Compose and Helm.
const EXPLORER_PORT_DISTANCE: u16 = 2;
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

/// Sends the request to the faucet at `--url`, or else to that of the running node, or of the node
/// that has invited it. Returns the payment, and the response as the faucet has sent it.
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
    let explorer = match guest::inviter(context)? {
        Some(inviter) if !has_local_faucet(context) => inviter_explorer(context, &inviter)?,
        _ => local_explorer(context)?,
    };
    let response = post(&explorer, &order).map_err(|error| {
        error.map_message(|text| format!("{text}\nfor another node's faucet, add --url"))
    })?;
    read_payment(response)
}

/// Returns the URL of the running node's explorer, without a final slash.
fn local_explorer(context: &Context) -> CliResult<String> {
    let advice = "; name a faucet with --url, or add --chain regtest";
    match find_node(context, advice)?.node().explorer {
        Some(address) => Ok(format!("http://{address}")),
        None => Err(CliError::failure("the node has no explorer")),
    }
}

fn has_local_faucet(context: &Context) -> bool {
    local_explorer(context).and_then(|explorer| get(&format!("{explorer}/faucet"))).is_ok()
}

/// Returns the URL of the explorer of the node at the P2P address `inviter`. An invitation does not
/// have that URL, so the explorer at the usual port must show that it is on this network.
fn inviter_explorer(context: &Context, inviter: &str) -> CliResult<String> {
    let not_found = |cause: String| {
        CliError::Failure(format!(
            "cannot find the network's faucet: {cause}\n\
             add --url with the URL of an explorer that has a faucet; its page /connect shows it"
        ))
    };
    let explorer = explorer_beside(inviter)
        .ok_or_else(|| not_found(format!("the address {inviter} implies no explorer's port")))?;
    let genesis_hash = get(&format!("{explorer}/api/block-height/0"))
        .map_err(|error| not_found(error.to_string()))?;
    if genesis_hash.trim() != context.spec.genesis_block().header.hash().to_string() {
        return Err(not_found(format!("{explorer} is no explorer of this network")));
    }
    Ok(explorer)
}

/// Returns the usual URL of the explorer of a node whose P2P address is `peer`, which is
/// `HOST:PORT` or a multiaddr.
fn explorer_beside(peer: &str) -> Option<String> {
    let parts: Vec<&str> = peer.split('/').collect();
    let (host, port) = match parts[..] {
        ["", _, host, _, port, ..] => (host, port),
        _ => peer.rsplit_once(':')?,
    };
    let port = port.parse::<u16>().ok()?.checked_add(EXPLORER_PORT_DISTANCE)?;
    Some(match host.parse::<Ipv6Addr>() {
        Ok(ip) => format!("http://[{ip}]:{port}"),
        Err(_) => format!("http://{host}:{port}"),
    })
}

/// Reads the response of an explorer's faucet.
fn read_payment(response: Value) -> CliResult<(Paid, Value)> {
    let paid = Paid::deserialize(&response).or_fail_to("read the response")?;
    Ok((paid, response))
}

/// Returns the URL of `POST /api/faucet`. `url` may be that of an explorer, of its API, or of its
/// faucet, with or without the scheme.
fn endpoint(url: &str) -> CliResult<String> {
    let url = input::clean(url);
    let (scheme, location) = url.split_once("://").unwrap_or(("http", url));
    let root = location.trim_end_matches('/').trim_end_matches("/faucet").trim_end_matches("/api");
    let root = root.trim_end_matches("/connect");
    if !scheme.eq_ignore_ascii_case("http") {
        let message = format!(
            "invalid --url: this command supports only http, not {scheme}; use the explorer's http \
             URL, or open {scheme}://{root}/faucet in a browser"
        );
        return Err(CliError::usage(escape_controls(&message)));
    }
    Ok(format!("http://{root}/api/faucet"))
}

/// Posts `order` to the faucet of the explorer at `url`, and returns its JSON response.
fn post(url: &str, order: &Value) -> CliResult<Value> {
    let url = endpoint(url)?;
    let response = agent(TIMEOUT).post(&url).send(order.to_string());
    let body = read_body(&url, response)?;
    serde_json::from_str(&body).or_fail_to(format!("read the response of {url}"))
}

fn get(url: &str) -> CliResult<String> {
    read_body(url, agent(PROBE_TIMEOUT).get(url).call())
}

fn agent(timeout: Duration) -> Agent {
    let config = Agent::config_builder()
        .timeout_global(Some(timeout))
        // The environment's proxy is ignored: the faucet would see the proxy's address instead of
        // the client's, and a proxy can rarely reach a faucet on the LAN.
        .proxy(None)
        // An inviter must not direct this machine's requests to other hosts.
        .max_redirects(0)
        .http_status_as_error(false)
        .build();
    config.into()
}

/// Returns the body of a successful response from `url`.
fn read_body(url: &str, response: Result<Response<Body>, ureq::Error>) -> CliResult<String> {
    let mut response = response.or_fail_to(format!("reach {url}"))?;
    let body =
        response.body_mut().read_to_string().or_fail_to(format!("read the response of {url}"))?;
    if !response.status().is_success() {
        let message = escape_controls(truncate(body.trim(), MAX_MESSAGE));
        let status = response.status().as_u16();
        return Err(CliError::Failure(format!("{url} ({status}): {message}")));
    }
    Ok(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_url_of_an_explorer_leads_to_its_faucet() {
        for host in ["a:7", "faucet", "api"] {
            for path in ["", "/", "/api", "/faucet", "/api/faucet/", "/connect"] {
                for scheme in ["", " ", "http://", "HTTP://"] {
                    let url = endpoint(&format!("{scheme}{host}{path}")).unwrap();
                    assert_eq!(url, format!("http://{host}/api/faucet"));
                }
            }
        }
    }

    #[test]
    fn https_is_rejected_with_the_url_of_the_form() {
        let error = endpoint("https://a/api").unwrap_err().to_string();
        assert!(error.contains("only http") && error.contains(" https://a/faucet "), "{error}");
    }

    #[test]
    fn explorer_is_two_ports_above_the_inviter() {
        for (peer, explorer) in [
            ("10.0.0.7:7657", Some("http://10.0.0.7:7659")),
            ("entrance:7667", Some("http://entrance:7669")),
            ("/ip6/fd00::7/tcp/30657", Some("http://[fd00::7]:30659")),
            ("/ip4/10.0.0.7/udp/7667/quic-v1", Some("http://10.0.0.7:7669")),
            ("10.0.0.7:65535", None),
        ] {
            assert_eq!(explorer_beside(peer).as_deref(), explorer);
        }
    }
}
