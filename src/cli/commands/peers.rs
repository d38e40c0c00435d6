//! The `peers` command: lists, adds, disconnects and bans the peers of the running node, through
//! Bitcoin Core's RPC methods.

use std::time::Duration;

use itertools::Itertools;
use quarry_core::primitives::unix_now;
use quarry_core::util::format;
use quarry_rpc::Client;
use quarry_rpc::requests::{self, AddNodeCommand, Request};
use quarry_rpc::results::{ConnectionType, PeerEntry};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::cli::args::PeersCommand;
use crate::cli::backend::running_node;
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};

const SECONDS_PER_HOUR: u64 = 3_600;

/// Runs a `peers` subcommand or, without one, lists the connected peers.
pub(super) fn run(context: &Context, command: Option<&PeersCommand>) -> CliResult {
    let client = running_node(context)?;
    let Some(command) = command else {
        return list(context, &client);
    };
    let addnode = |address: &str, action| call(&client, &requests::addnode(address, action));
    let message = match command {
        PeersCommand::Add { address } => {
            addnode(address, AddNodeCommand::Add)?;
            format!("added {address} as a manual peer")
        }
        PeersCommand::Remove { address } => {
            addnode(address, AddNodeCommand::Remove)?;
            format!("removed manual peer {address}")
        }
        PeersCommand::Try { address } => {
            addnode(address, AddNodeCommand::OneTry)?;
            format!("dialling {address}")
        }
        PeersCommand::Disconnect { peer } => {
            let peer = id_of(context, &client, peer)?;
            call(&client, &requests::disconnectnode(&peer))?;
            format!("disconnected from {peer}")
        }
        PeersCommand::Ban { target, hours } => {
            let target = id_of(context, &client, target)?;
            let duration = Duration::from_secs(hours.get().saturating_mul(SECONDS_PER_HOUR));
            call(&client, &requests::setban_add(&target, duration))?;
            format!("{target} is banned for {hours} h")
        }
        PeersCommand::Unban { target } => {
            if target.parse::<u64>().is_ok() {
                return Err(CliError::Failure(format!(
                    "cannot unban by peer number; use the peer ID shown by `{}`",
                    context.command("peers list-banned")
                )));
            }
            call(&client, &requests::setban_remove(target))?;
            format!("{target} is no longer banned")
        }
        PeersCommand::ClearBanned => {
            call(&client, &requests::clearbanned())?;
            "all bans removed".to_owned()
        }
        PeersCommand::ListAdded => return list_added(context, &client),
        PeersCommand::ListBanned => return list_banned(context, &client),
    };
    context.out.show(|| json!({ "done": message }), || message.clone())
}

/// Calls an RPC method. Strips the "Error: " prefix that some of Bitcoin Core's messages have,
/// because the CLI adds its own.
fn call<T: DeserializeOwned>(client: &Client, request: &Request<T>) -> CliResult<T> {
    client.get(request).or_fail().map_err(|error| {
        error.map_message(|text| match text.strip_prefix("Error: ") {
            Some(bare) => bare.to_owned(),
            None => text,
        })
    })
}

/// Resolves a peer number or a shortened ID to the ID of that connected peer. Any other text is
/// returned unchanged.
fn id_of(context: &Context, client: &Client, peer: &str) -> CliResult<String> {
    let peers = call(client, &requests::getpeerinfo())?;
    // The table shows a peer ID as an ellipsis and its last characters. The user may type those
    // with "…", with dots, or bare.
    let short_id = format!("…{}", peer.trim_start_matches(['…', '.']));
    let matching = peers.iter().filter(|entry| format::peer_id(&entry.peerid) == short_id);
    if let Ok(only) = matching.exactly_one() {
        return Ok(only.peerid.clone());
    }
    let Ok(number) = peer.parse::<u64>() else {
        return Ok(peer.to_owned());
    };
    peers.into_iter().find(|entry| entry.id == number).map(|entry| entry.peerid).ok_or_else(|| {
        CliError::Failure(format!(
            "no connected peer has the number {number}; list the peers with `{}`",
            context.command("peers")
        ))
    })
}

fn list(context: &Context, client: &Client) -> CliResult {
    let request = requests::getpeerinfo();
    if context.out.is_json() {
        return context.out.json(&call(client, &request.as_json())?);
    }
    let peers = call(client, &request)?;
    if peers.is_empty() {
        return context.out.line("no peers");
    }
    context.out.line(format_args!(
        "{:>3}  {:<7}  {:<36} {:<6} {:<7} {:>14} {:>8} {:>8} {:>5} {:>9} {:>9}  SOFTWARE",
        "NO", "ID", "ADDRESS", "DIR", "VIA", "AGE", "PING", "HEIGHT", "SCORE", "RECEIVED", "SENT"
    ))?;
    let now = unix_now();
    for peer in peers {
        context.out.line(row(&peer, now))?;
    }
    Ok(())
}

fn row(peer: &PeerEntry, now: u64) -> String {
    let direction = match peer.connection_type {
        ConnectionType::Inbound => "in",
        ConnectionType::Manual => "manual",
        ConnectionType::OutboundFullRelay => "out",
    };
    let ping = peer
        .pingtime
        .map_or_else(|| "-".to_owned(), |seconds| format!("{:.0} ms", seconds * 1000.0));
    format!(
        "{:>3}  {}  {:<36} {direction:<6} {:<7} {:>14} {ping:>8} {:>8} {:>5.0} {:>9} {:>9}  {}",
        peer.id,
        format::peer_id(&peer.peerid),
        peer.multiaddress,
        peer.transport,
        format::duration(now.saturating_sub(peer.conntime)),
        peer.synced_headers,
        peer.score,
        format::bytes(peer.bytesrecv),
        format::bytes(peer.bytessent),
        peer.subver
    )
}

fn list_added(context: &Context, client: &Client) -> CliResult {
    let request = requests::getaddednodeinfo();
    if context.out.is_json() {
        return context.out.json(&call(client, &request.as_json())?);
    }
    let added = call(client, &request)?;
    if added.is_empty() {
        return context.out.line("no manual peers");
    }
    for peer in added {
        let address = peer.addednode;
        let state = if peer.connected { "connected" } else { "not connected" };
        context.out.line(format_args!("{address:<44} {state}"))?;
    }
    Ok(())
}

fn list_banned(context: &Context, client: &Client) -> CliResult {
    let request = requests::listbanned();
    if context.out.is_json() {
        return context.out.json(&call(client, &request.as_json())?);
    }
    let bans = call(client, &request)?;
    if bans.is_empty() {
        return context.out.line("no bans");
    }
    for ban in bans {
        let target = ban.address;
        let left = format::duration(ban.time_remaining);
        context.out.line(format_args!("{target:<54} for {left}"))?;
    }
    Ok(())
}
