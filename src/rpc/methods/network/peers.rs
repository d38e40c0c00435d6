//! Manual peers, disconnection and bans.

use quarry_core::util::input::{excerpt, trim};
use quarry_network::{BanTarget, NetworkHandle, canonical_peer_address};

use super::{network, socket_text};
use crate::error::{RpcError, code};
use crate::results::{AddedNodeConnection, AddedNodeEntry, BanEntry};
use crate::schema::method::{
    AnyMethod, Call, DefaultValue, Kind, Method, RpcResult, optional, required,
};

/// Default duration of a manual ban in seconds, as in Bitcoin Core.
const DEFAULT_BAN_SECONDS: u64 = 86_400;

pub(crate) static METHODS: &[&AnyMethod] =
    &[&ADDNODE, &CLEARBANNED, &DISCONNECTNODE, &GETADDEDNODEINFO, &LISTBANNED, &SETBAN];

pub(crate) const ADDNODE: Method<()> = Method {
    name: "addnode",
    params: &[
        required(
            "node",
            Kind::Text,
            "host, host:port, or a multiaddress such as /ip4/10.0.0.7/tcp/7667 or \
             /ip4/10.0.0.7/udp/7667/quic-v1",
        )
        .with_example(r#""10.0.0.7:7667""#),
        required(
            "command",
            Kind::Text,
            "'add' to add a manual peer, 'remove' to remove it, 'onetry' to connect once",
        )
        .with_example(r#""add""#),
        optional("v2transport", Kind::Boolean, "Ignored: all connections are encrypted"),
    ],
    description: "Adds or removes a manual peer, which is always kept connected, or tries \
        one connection. Added peers last until shutdown; use `--peer` to keep one across \
        restarts.",
    run: addnode,
};

pub(crate) const CLEARBANNED: Method<()> = Method {
    name: "clearbanned",
    params: &[],
    description: "Clears all bans, including those for misbehavior.",
    run: clearbanned,
};

pub(crate) const DISCONNECTNODE: Method<()> = Method {
    name: "disconnectnode",
    params: &[
        optional(
            "address",
            Kind::Text,
            "The peer's address from getpeerinfo, its IP and port, or its `peerid`",
        ),
        optional("nodeid", Kind::Integer, "The peer's `id` from getpeerinfo"),
    ],
    description: "Disconnects the peer given by either address or nodeid. The peer may \
        reconnect, and a manual peer is redialed; use `setban` to keep it away.",
    run: disconnectnode,
};

pub(crate) const GETADDEDNODEINFO: Method<Vec<AddedNodeEntry>> = Method {
    name: "getaddednodeinfo",
    params: &[optional(
        "node",
        Kind::Text,
        "Return only this peer, as passed to addnode (default: all)",
    )],
    description: "Returns the manual peers and their connection status.",
    run: getaddednodeinfo,
};

pub(crate) const LISTBANNED: Method<Vec<BanEntry>> =
    Method { name: "listbanned", params: &[], description: "Lists all bans.", run: listbanned };

pub(crate) const SETBAN: Method<()> = Method {
    name: "setban",
    params: &[
        required(
            "subnet",
            Kind::Text,
            "An IP address, a subnet such as 10.0.0.0/8 or 10.0.0.0/255.0.0.0, or (Quarry) \
             a peer ID",
        )
        .with_example(r#""10.0.0.7""#),
        required("command", Kind::Text, "'add' to ban, 'remove' to lift the ban")
            .with_example(r#""add""#),
        optional("bantime", Kind::Integer, "The ban duration in seconds; 0 means 24 hours")
            .with_default(DefaultValue::Integer(0)),
        optional(
            "absolute",
            Kind::Boolean,
            "Interpret bantime as the Unix time at which the ban expires",
        )
        .with_default(DefaultValue::Boolean(false)),
    ],
    description: "Adds or removes a ban. Bans persist across restarts. A manual peer must \
        be removed with `addnode` before it can be banned.",
    run: setban,
};

fn addnode(call: &Call<'_>) -> RpcResult<()> {
    let node = trim(call.args.required_text("node")?);
    let network = network(call)?;
    match trim(call.args.required_text("command")?) {
        "add" => {
            let is_new = call
                .runtime
                .block_on(network.add_peer(node))
                .map_err(|error| RpcError::invalid_parameter(error.to_string()))?;
            if !is_new {
                let message = "Error: Node already added";
                return Err(RpcError::new(code::CLIENT_NODE_ALREADY_ADDED, message));
            }
        }
        "remove" => {
            if !call.runtime.block_on(network.remove_peer(node)) {
                let message = "Error: Node could not be removed. It has not been added previously.";
                return Err(RpcError::new(code::CLIENT_NODE_NOT_ADDED, message));
            }
        }
        "onetry" => {
            call.runtime
                .block_on(network.try_peer(node))
                .map_err(|error| RpcError::invalid_parameter(error.to_string()))?;
        }
        other => return Err(unknown_command(other, "'add', 'remove' or 'onetry'")),
    }
    Ok(())
}

fn unknown_command(command: &str, expected: &str) -> RpcError {
    let command = excerpt(command);
    RpcError::invalid_parameter(format!("Invalid command '{command}': expected {expected}"))
}

fn disconnectnode(call: &Call<'_>) -> RpcResult<()> {
    let network = network(call)?;
    let number: Option<u64> = call.args.integer("nodeid")?;
    // Bitcoin Core accepts an empty address together with a node ID.
    let address = call.args.text("address").map(trim).filter(|text| !text.is_empty());
    let was_connected = match (address, number) {
        (Some(address), None) => call.runtime.block_on(network.disconnect(address)),
        (None, Some(number)) => call.runtime.block_on(network.disconnect_number(number)),
        (Some(_), Some(_)) | (None, None) => {
            let message = "Only one of address and nodeid should be provided.";
            return Err(RpcError::new(code::INVALID_PARAMS, message));
        }
    };
    if !was_connected {
        let message = "Node not found in connected nodes";
        return Err(RpcError::new(code::CLIENT_NODE_NOT_CONNECTED, message));
    }
    Ok(())
}

fn getaddednodeinfo(call: &Call<'_>) -> RpcResult<Vec<AddedNodeEntry>> {
    let mut added = call.runtime.block_on(network(call)?.added_peers());
    if let Some(node) = call.args.text("node").map(trim) {
        // An address that does not parse becomes `None`, and so matches no peer.
        let node = canonical_peer_address(node);
        added.retain(|peer| Some(&peer.address) == node.as_ref());
        if added.is_empty() {
            let message = "Error: Node has not been added.";
            return Err(RpcError::new(code::CLIENT_NODE_NOT_ADDED, message));
        }
    }
    let connection = |(address, inbound): &(String, bool)| AddedNodeConnection {
        address: socket_text(address),
        connected: if *inbound { "inbound" } else { "outbound" }.to_owned(),
    };
    let entries: Vec<AddedNodeEntry> = added
        .into_iter()
        .map(|peer| AddedNodeEntry {
            addednode: peer.address,
            connected: !peer.connections.is_empty(),
            addresses: peer.connections.iter().map(connection).collect(),
        })
        .collect();
    Ok(entries)
}

fn listbanned(call: &Call<'_>) -> RpcResult<Vec<BanEntry>> {
    let bans = call.runtime.block_on(network(call)?.bans());
    let now = call.context.now();
    let entries: Vec<BanEntry> = bans
        .into_iter()
        .map(|ban| BanEntry {
            address: ban.target,
            ban_created: ban.created,
            banned_until: ban.until,
            ban_duration: ban.until.saturating_sub(ban.created),
            time_remaining: ban.until.saturating_sub(now),
        })
        .collect();
    Ok(entries)
}

fn setban(call: &Call<'_>) -> RpcResult<()> {
    let network = network(call)?;
    let text = trim(call.args.required_text("subnet")?);
    let target: BanTarget = text.parse().map_err(|_| invalid_ban_target(text))?;
    match trim(call.args.required_text("command")?) {
        "add" => add_ban(call, network, target)?,
        "remove" => {
            if !call.runtime.block_on(network.unban(target)) {
                let message = "Error: Unban failed. Requested address/subnet was not previously \
                    manually banned.";
                return Err(RpcError::new(code::CLIENT_INVALID_IP_OR_SUBNET, message));
            }
        }
        other => return Err(unknown_command(other, "'add' or 'remove'")),
    }
    Ok(())
}

/// Bans `target` for the time that the call's arguments give. Fails if it is already banned, or if
/// it is a manual or an allowed peer.
fn add_ban(call: &Call<'_>, network: &NetworkHandle, target: BanTarget) -> Result<(), RpcError> {
    let until = ban_expiry(call)?;
    let target_text = target.to_string();
    let bans = call.runtime.block_on(network.bans());
    if bans.iter().any(|ban| ban.target == target_text) {
        let message = "Error: IP/Subnet already banned";
        return Err(RpcError::new(code::CLIENT_NODE_ALREADY_ADDED, message));
    }
    if !call.runtime.block_on(network.ban(target, until)) {
        let message = "Cannot ban a manual peer or an allowed peer: remove it first \
            (addnode, `quarry peers remove` or setallowedpeers), then ban it by peer ID";
        return Err(RpcError::invalid_parameter(message));
    }
    Ok(())
}

/// The Unix time at which a new ban ends, from the arguments `bantime` and `absolute`.
fn ban_expiry(call: &Call<'_>) -> Result<u64, RpcError> {
    let now = call.context.now();
    let ban_time: u64 = call.args.integer_or_default("bantime")?;
    if call.args.boolean_or_default("absolute")? {
        if ban_time < now {
            return Err(RpcError::invalid_parameter("Error: Absolute timestamp is in the past"));
        }
        return Ok(ban_time);
    }
    let duration = if ban_time == 0 { DEFAULT_BAN_SECONDS } else { ban_time };
    Ok(now.saturating_add(duration))
}

fn invalid_ban_target(text: &str) -> RpcError {
    let text = excerpt(text);
    let message = format!(
        "Error: Invalid IP/Subnet: '{text}'; expected an IP such as 10.0.0.7, a subnet such \
         as 10.0.0.0/8, or a peer ID"
    );
    RpcError::new(code::CLIENT_INVALID_IP_OR_SUBNET, message)
}

fn clearbanned(call: &Call<'_>) -> RpcResult<()> {
    call.runtime.block_on(network(call)?.clear_bans());
    Ok(())
}
