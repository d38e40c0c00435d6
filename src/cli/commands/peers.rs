//! The `peers` command.

use serde_json::{Value, json};

use crate::cli::args::PeersCommand;
use crate::cli::backend::{self, running_node};
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult};
use crate::primitives::unix_now;
use crate::rpc::Client;
use crate::util::format;

/// Runs a `peers` subcommand or, without one, lists the connected peers.
pub(super) fn run(context: &Context, command: Option<&PeersCommand>) -> CliResult {
    let client = running_node(context)?;
    let Some(command) = command else {
        return list(context, &client);
    };
    let node = |address: &str, what: &str| call(&client, "addnode", json!([address, what]));
    let done = match command {
        PeersCommand::Add { address } => {
            node(address, "add")?;
            format!("added {address} as a manual peer")
        }
        PeersCommand::Remove { address } => {
            node(address, "remove")?;
            format!("removed manual peer {address}")
        }
        PeersCommand::Try { address } => {
            node(address, "onetry")?;
            format!("dialling {address}")
        }
        PeersCommand::Disconnect { peer } => {
            let peer = id_of(context, &client, peer)?;
            call(&client, "disconnectnode", json!([peer]))?;
            format!("disconnected from {peer}")
        }
        PeersCommand::Ban { target, hours } => {
            let target = id_of(context, &client, target)?;
            let seconds = hours.get().saturating_mul(3_600);
            call(&client, "setban", json!([target, "add", seconds]))?;
            format!("{target} is banned for {hours} h")
        }
        PeersCommand::Unban { target } => {
            if target.parse::<u64>().is_ok() {
                return Err(CliError::Failure(format!(
                    "cannot unban by peer number; use the peer ID shown by `{}`",
                    context.command("peers list-banned")
                )));
            }
            call(&client, "setban", json!([target, "remove"]))?;
            format!("{target} is no longer banned")
        }
        PeersCommand::ClearBanned => {
            call(&client, "clearbanned", json!([]))?;
            "all bans removed".to_owned()
        }
        PeersCommand::ListAdded => return list_added(context, &client),
        PeersCommand::ListBanned => return list_banned(context, &client),
    };
    context
        .out
        .show(|| json!({ "done": done }), || done.clone())
}

/// Calls an RPC method. Strips the "Error: " prefix that some of Bitcoin Core's messages have,
/// because the CLI adds its own.
fn call(client: &Client, method: &str, params: Value) -> CliResult<Value> {
    backend::call(client, method, params).map_err(|error| {
        error.map_message(|text| match text.strip_prefix("Error: ") {
            Some(bare) => bare.to_owned(),
            None => text,
        })
    })
}

/// Resolves a peer number to the ID of that connected peer. Any other text is returned unchanged.
fn id_of(context: &Context, client: &Client, peer: &str) -> CliResult<String> {
    let Ok(number) = peer.parse::<u64>() else {
        return Ok(peer.to_owned());
    };
    let peers = call(client, "getpeerinfo", json!([]))?;
    let mut peers = peers.as_array().into_iter().flatten();
    let found = peers.find(|peer| peer["id"].as_u64() == Some(number));
    let id = found.and_then(|peer| peer["peerid"].as_str());
    id.map(str::to_owned).ok_or_else(|| {
        CliError::Failure(format!(
            "no connected peer has the number {number}; list the peers with `{}`",
            context.command("peers")
        ))
    })
}

fn list(context: &Context, client: &Client) -> CliResult {
    let peers = call(client, "getpeerinfo", json!([]))?;
    if context.out.is_json() {
        return context.out.json(&peers);
    }
    let peers = peers.as_array().map_or(&[][..], Vec::as_slice);
    if peers.is_empty() {
        return context.out.line("no peers");
    }
    context.out.line(format_args!(
        "{:>3}  {:<36} {:<6} {:<7} {:>14} {:>8} {:>8} {:>5} {:>9} {:>9}  SOFTWARE",
        "NO", "ADDRESS", "DIR", "VIA", "AGE", "PING", "HEIGHT", "SCORE", "RECEIVED", "SENT"
    ))?;
    let now = unix_now();
    for peer in peers {
        context.out.line(row(peer, now))?;
    }
    Ok(())
}

fn row(peer: &Value, now: u64) -> String {
    let word = |field: &str| peer[field].as_str().unwrap_or("-").to_owned();
    let number = |field: &str| peer[field].as_u64();
    let shown = |number: Option<u64>| number.map_or_else(|| "-".to_owned(), |n| n.to_string());
    let direction = match peer["connection_type"].as_str() {
        Some("inbound") => "in",
        Some("manual") => "manual",
        _ => "out",
    };
    let age = number("conntime").map(|since| format::duration(now.saturating_sub(since)));
    let ping = peer["pingtime"].as_f64().map_or_else(
        || "-".to_owned(),
        |seconds| format!("{:.0} ms", seconds * 1000.0),
    );
    let score = peer["score"]
        .as_f64()
        .map_or_else(|| "-".to_owned(), |score| format!("{score:.0}"));
    let traffic = |field: &str| number(field).map_or_else(|| "-".to_owned(), format::bytes);
    format!(
        "{:>3}  {:<36} {direction:<6} {:<7} {:>14} {ping:>8} {:>8} {score:>5} {:>9} {:>9}  {}",
        shown(number("id")),
        word("multiaddress"),
        word("transport"),
        age.unwrap_or_else(|| "-".to_owned()),
        shown(number("synced_headers")),
        traffic("bytesrecv"),
        traffic("bytessent"),
        word("subver")
    )
}

fn list_added(context: &Context, client: &Client) -> CliResult {
    let added = call(client, "getaddednodeinfo", json!([]))?;
    if context.out.is_json() {
        return context.out.json(&added);
    }
    let added = added.as_array().map_or(&[][..], Vec::as_slice);
    if added.is_empty() {
        return context.out.line("no manual peers");
    }
    for peer in added {
        let address = peer["addednode"].as_str().unwrap_or("-");
        let state = match peer["connected"].as_bool() {
            Some(true) => "connected",
            _ => "not connected",
        };
        context.out.line(format_args!("{address:<44} {state}"))?;
    }
    Ok(())
}

fn list_banned(context: &Context, client: &Client) -> CliResult {
    let bans = call(client, "listbanned", json!([]))?;
    if context.out.is_json() {
        return context.out.json(&bans);
    }
    let bans = bans.as_array().map_or(&[][..], Vec::as_slice);
    if bans.is_empty() {
        return context.out.line("no bans");
    }
    for ban in bans {
        let target = ban["address"].as_str().unwrap_or("-");
        let left = format::duration(ban["time_remaining"].as_u64().unwrap_or(0));
        context.out.line(format_args!("{target:<54} for {left}"))?;
    }
    Ok(())
}
