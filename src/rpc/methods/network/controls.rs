//! Controls for experiments: allowed peers and link shaping.
//!
//! The *allowed peers* are the only ones that may connect, which lets a test partition a network.
//! *Link shaping* adds latency and jitter to what the node sends to a peer, and limits the
//! bandwidth.

use std::time::Duration;

use quarry_core::util::input::excerpt;
use quarry_network::{AllowedPeer, ControlError, LinkRule, Shape};
use serde_json::{Number, Value};

use super::network;
use crate::error::RpcError;
use crate::results::{GetAllowedPeers, LeaseAllowedPeers, LinkEntry};
use crate::schema::method::{Call, Kind, Method, RpcResult, optional, required};

const NANOS_PER_MILLI: u32 = 1_000_000;
/// The members of a link object.
const LINK_KEYS: [&str; 4] = ["peer", "latency", "jitter", "bandwidth"];

pub(crate) const GETALLOWEDPEERS: Method<Option<GetAllowedPeers>> = Method {
    name: "getallowedpeers",
    params: &[],
    description: "Quarry: returns the list set by `setallowedpeers` or `--allow-peer`.",
    run: getallowedpeers,
};

pub(crate) const SETALLOWEDPEERS: Method<()> = Method {
    name: "setallowedpeers",
    params: &[optional(
        "peers",
        Kind::List,
        "Peer IDs, which may connect, and multiaddresses ending in /p2p/ID, which are also \
         dialed. [] isolates the node, and null lifts the restriction",
    )],
    description: "Quarry: replaces the list of the only peers that may connect, and disconnects \
        all others. Allowed peers are exempt from limits and bans, and each gets every block \
        and transaction directly. The list lasts until shutdown; use `--allow-peer` to start \
        with one.",
    run: setallowedpeers,
};

pub(crate) const LEASEALLOWEDPEERS: Method<LeaseAllowedPeers> = Method {
    name: "leaseallowedpeers",
    params: &[
        required("seconds", Kind::Integer, "How long the current list lasts").with_example("20")
    ],
    description: "Quarry: makes the node return to the allowed peers with which it was started, \
        unless this method or `setallowedpeers` is called again in time. A controller that dies \
        then leaves no partition behind.",
    run: leaseallowedpeers,
};

pub(crate) const GETLINKS: Method<Vec<LinkEntry>> = Method {
    name: "getlinks",
    params: &[],
    description: "Quarry: returns the link shapes set by `setlinks` or `--link`.",
    run: getlinks,
};

pub(crate) const SETLINKS: Method<()> = Method {
    name: "setlinks",
    params: &[
        required(
            "links",
            Kind::List,
            "Objects with `peer` (a peer ID, or * for all other peers) and optionally `latency` \
             and `jitter` in milliseconds and `bandwidth` in bits per second",
        )
        .with_example(r#"[{"peer":"*","latency":200}]"#),
        optional(
            "seed",
            Kind::Integer,
            "Seeds the jitter; delays still differ between runs (default: random)",
        ),
    ],
    description: "Quarry: replaces all link shapes, also on open connections. A shape delays \
        what this node sends, so set it on both ends for a symmetric link. Latency plus jitter \
        can be up to 2,000 ms. Not available with `--quic`.",
    run: setlinks,
};

fn invalid(error: ControlError) -> RpcError {
    RpcError::invalid_parameter(error.to_string())
}

fn getallowedpeers(call: &Call<'_>) -> RpcResult<Option<GetAllowedPeers>> {
    let controls = network(call)?.controls();
    Ok(allowed_list(controls.allowed.as_deref()).map(GetAllowedPeers))
}

/// Formats the allowed peers as `setallowedpeers` accepts them. `None` means that all peers may
/// connect.
pub(super) fn allowed_list(allowed: Option<&[AllowedPeer]>) -> Option<Vec<String>> {
    allowed.map(|list| list.iter().map(ToString::to_string).collect())
}

fn setallowedpeers(call: &Call<'_>) -> RpcResult<()> {
    let network = network(call)?;
    // A forgotten argument must not open the node to everyone.
    if !call.args.contains("peers") {
        let message = "Missing peers: pass an array, or null to allow all peers";
        return Err(RpcError::invalid_parameter(message));
    }
    let peers = match call.args.list("peers") {
        Some(list) => Some(list.iter().map(allowed_peer).collect::<Result<_, _>>()?),
        None => None,
    };
    call.runtime.block_on(network.set_allowed_peers(peers)).map_err(invalid)?;
    Ok(())
}

fn leaseallowedpeers(call: &Call<'_>) -> RpcResult<LeaseAllowedPeers> {
    let seconds: u32 = call.args.required_integer("seconds")?;
    let lease = network(call)?.lease_allowed_peers(Duration::from_secs(seconds.into()));
    Ok(LeaseAllowedPeers(call.runtime.block_on(lease)))
}

fn allowed_peer(entry: &Value) -> Result<AllowedPeer, RpcError> {
    let text =
        entry.as_str().ok_or_else(|| RpcError::wrong_type("Each allowed peer must be a string"))?;
    text.parse().map_err(invalid)
}

fn getlinks(call: &Call<'_>) -> RpcResult<Vec<LinkEntry>> {
    let controls = network(call)?.controls();
    Ok(controls.links.iter().map(describe).collect())
}

/// Formats a link rule as `setlinks` accepts it.
pub(super) fn describe(rule: &LinkRule) -> LinkEntry {
    let shape = rule.shape();
    LinkEntry {
        peer: rule.peer_text(),
        latency: milliseconds(shape.latency),
        jitter: milliseconds(shape.jitter),
        bandwidth: shape.bandwidth,
    }
}

/// Formats a delay in milliseconds, without a fraction if it is a whole number.
fn milliseconds(delay: Duration) -> Number {
    let number = if delay.subsec_nanos().is_multiple_of(NANOS_PER_MILLI) {
        Number::from_u128(delay.as_millis())
    } else {
        Number::from_f64(delay.as_nanos() as f64 / f64::from(NANOS_PER_MILLI))
    };
    number.expect("a link's delay is a small, finite number")
}

fn setlinks(call: &Call<'_>) -> RpcResult<()> {
    let network = network(call)?;
    let list = call.args.list("links").unwrap_or_default();
    let rules = list.iter().map(link_rule).collect::<Result<_, _>>()?;
    network.set_links(rules, call.args.integer("seed")?).map_err(invalid)?;
    Ok(())
}

/// Parses one element of the `links` argument of `setlinks`.
fn link_rule(entry: &Value) -> Result<LinkRule, RpcError> {
    let (Some(fields), Some(peer)) = (entry.as_object(), entry["peer"].as_str()) else {
        return Err(RpcError::wrong_type(
            "Each link must be an object whose peer is a peer ID or \"*\"",
        ));
    };
    if let Some(key) = fields.keys().find(|key| !LINK_KEYS.contains(&key.as_str())) {
        return Err(RpcError::wrong_type(format!("Unexpected key {}", excerpt(key))));
    }

    // A huge number saturates in a cast to `u64`. `LinkRule::new` then rejects such a delay.
    let delay = |name: &str| -> Result<Duration, RpcError> {
        let millis = non_negative(entry, name)?.unwrap_or(0.0);
        Ok(Duration::from_nanos((millis * f64::from(NANOS_PER_MILLI)).round() as u64))
    };
    let shape = Shape {
        latency: delay("latency")?,
        jitter: delay("jitter")?,
        bandwidth: non_negative(entry, "bandwidth")?.map(|bits| bits.round() as u64),
    };
    LinkRule::new(peer, shape).map_err(invalid)
}

/// Reads an optional member of a link object, which must be a number that is not negative.
fn non_negative(link: &Value, name: &str) -> Result<Option<f64>, RpcError> {
    match link[name].as_f64() {
        Some(number) if number >= 0.0 => Ok(Some(number)),
        Some(_) => Err(RpcError::invalid_parameter(format!("{name} must not be negative"))),
        None if link[name].is_null() => Ok(None),
        None => Err(RpcError::wrong_type(format!("{name} must be a number"))),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn link_reads_back_as_it_was_set() {
        let link = json!({"peer": "*", "latency": 200, "jitter": 0.25, "bandwidth": 1_000_000});
        assert_eq!(json!(describe(&link_rule(&link).unwrap())), link);
        let bare = link_rule(&json!({"peer": "*", "bandwidth": null})).unwrap();
        assert_eq!(json!(describe(&bare)), json!({"peer": "*", "latency": 0, "jitter": 0}));
    }

    #[test]
    fn invalid_link_names_the_cause() {
        for (link, cause) in [
            (json!("*"), "must be an object"),
            (json!({"latency": 1}), "peer"),
            (json!({"peer": "node1"}), "invalid link peer 'node1'"),
            (json!({"peer": "*", "loss": 1}), "Unexpected key loss"),
            (json!({"peer": "*", "latency": "1s"}), "latency must be a number"),
            (json!({"peer": "*", "jitter": -1}), "jitter must not be negative"),
            (json!({"peer": "*", "latency": 1e300}), "at most 2s"),
            (json!({"peer": "*", "bandwidth": 0}), "at least 10000 bit/s"),
        ] {
            let message = link_rule(&link).unwrap_err().message;
            assert!(message.contains(cause), "{link}: {message}");
        }
    }
}
