//! Network methods: P2P status, peer information and traffic.

pub(crate) mod controls;
pub(crate) mod node_info;
pub(crate) mod peers;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use itertools::Itertools;
use quarry_core::primitives::Amount;
use quarry_core::util::input::excerpt;
use quarry_network::{NetworkHandle, PeerInfo};

use crate::RpcContext;
use crate::error::{RpcError, code};
use crate::json::amount::capped_amount;
use crate::results::{
    ConnectionCount, ConnectionType, DecimalAmount, GetNetTotals, GetNetworkInfo, LocalAddress,
    NetworkActive, NodeAddressEntry, PeerEntry, Reachability, UploadTarget,
};
use crate::schema::method::{
    AnyMethod, Call, DefaultValue, Kind, Method, RpcResult, optional, required,
};

/// The Bitcoin Core version whose RPC interface is implemented. Clients select features by it.
const CORE_VERSION: u32 = 310_000;
/// Bitcoin Core's `PROTOCOL_VERSION`, reported because the data formats are the same.
const FORMAT_VERSION: u32 = 70_016;
/// The service flags of every node, in hex: it serves all blocks (`NODE_NETWORK`).
const SERVICES: &str = "0000000000000001";
/// Bitcoin Core's name for the flag in [`SERVICES`].
const SERVICE_NAME: &str = "NETWORK";
/// [`SERVICES`] as a number.
const NODE_NETWORK: u64 = 1;
/// The length of Bitcoin Core's upload target cycle, in seconds.
const UPLOAD_TIMEFRAME: u64 = 24 * 60 * 60;

pub(crate) static METHODS: &[&AnyMethod] = &[
    &GETCONNECTIONCOUNT,
    &GETNETWORKINFO,
    &GETNETTOTALS,
    &GETNODEADDRESSES,
    &GETPEERINFO,
    &PING,
    &SETNETWORKACTIVE,
    &controls::GETALLOWEDPEERS,
    &controls::SETALLOWEDPEERS,
    &controls::LEASEALLOWEDPEERS,
    &controls::GETLINKS,
    &node_info::GETNODEINFO,
    &controls::SETLINKS,
];

pub(crate) const GETCONNECTIONCOUNT: Method<ConnectionCount> = Method {
    name: "getconnectioncount",
    params: &[],
    description: "Returns the number of connected peers.",
    run: getconnectioncount,
};

pub(crate) const GETNETWORKINFO: Method<GetNetworkInfo> = Method {
    name: "getnetworkinfo",
    params: &[],
    description: "Returns the state of P2P networking.",
    run: getnetworkinfo,
};

pub(crate) const GETNETTOTALS: Method<GetNetTotals> = Method {
    name: "getnettotals",
    params: &[],
    description: "Returns the bytes sent and received since startup. Counts stream payloads of \
        authenticated connections, excluding Noise, Yamux, TCP and IP overhead.",
    run: getnettotals,
};

pub(crate) const GETNODEADDRESSES: Method<Vec<NodeAddressEntry>> = Method {
    name: "getnodeaddresses",
    params: &[
        optional("count", Kind::Integer, "The maximum number of addresses to return, or 0 for all")
            .with_default(DefaultValue::Integer(1)),
        optional("network", Kind::Text, "Return only ipv4 or only ipv6 addresses (default: both)"),
    ],
    description: "Returns a random sample of the address book, spread over network groups.",
    run: getnodeaddresses,
};

pub(crate) const GETPEERINFO: Method<Vec<PeerEntry>> = Method {
    name: "getpeerinfo",
    params: &[],
    description: "Returns data about each connected peer. Bytes are counted as in \
        `getnettotals`.",
    run: getpeerinfo,
};

pub(crate) const PING: Method<()> = Method {
    name: "ping",
    params: &[],
    description: "Has no effect: peers are already pinged every few seconds. See getpeerinfo \
        for the results.",
    run: ping,
};

pub(crate) const SETNETWORKACTIVE: Method<NetworkActive> = Method {
    name: "setnetworkactive",
    params: &[required(
        "state",
        Kind::Boolean,
        "true to enable networking, false to close all connections and reject new ones",
    )],
    description: "Enables or disables all P2P activity. Partitions that mine separately fork, \
        and reorg when they reconnect.",
    run: setnetworkactive,
};

/// Returns the P2P network, or error -31 if it is disabled.
pub(crate) fn network<'a>(call: &Call<'a>) -> Result<&'a NetworkHandle, RpcError> {
    call.context.network.as_ref().ok_or_else(|| {
        let message = "Error: Peer-to-peer functionality missing or disabled";
        RpcError::new(code::CLIENT_P2P_DISABLED, message)
    })
}

/// The `warnings` of a result: the conditions that are not part of normal operation.
pub(crate) fn warnings(context: &RpcContext) -> Vec<String> {
    context.network.as_ref().map_or_else(Vec::new, NetworkHandle::warnings)
}

fn setnetworkactive(call: &Call<'_>) -> RpcResult<NetworkActive> {
    let active = call.args.required_boolean("state")?;
    call.runtime.block_on(network(call)?.set_active(active));
    Ok(NetworkActive(active))
}

fn getconnectioncount(call: &Call<'_>) -> RpcResult<ConnectionCount> {
    let peers = network(call)?.status().borrow().peers;
    Ok(ConnectionCount(peers))
}

/// Reports the state of networking. If networking is disabled, the result describes an inactive
/// network without peers.
fn getnetworkinfo(call: &Call<'_>) -> RpcResult<GetNetworkInfo> {
    let network = call.context.network.as_ref();
    let status = network.map(|network| network.status().borrow().clone());
    let peers = status.as_ref().map_or(0, |status| status.peers);
    let inbound = status.as_ref().map_or(0, |status| status.inbound);
    let active = status.as_ref().is_some_and(|status| status.active);
    let multiaddresses: Vec<String> = match status {
        Some(status) => status.external.into_iter().chain(status.listening).unique().collect(),
        None => Vec::new(),
    };

    let mempool = call.context.mempool.info_blocking()?;

    let reachability = |name: &str| Reachability {
        name: name.to_owned(),
        limited: false,
        reachable: network.is_some(),
        proxy: String::new(),
        proxy_randomize_credentials: false,
    };
    let why_alone = network.and_then(|network| network.diagnosis().alone);
    let invitation = network.and_then(NetworkHandle::invitation);
    Ok(GetNetworkInfo {
        version: CORE_VERSION,
        subversion: subversion(),
        protocolversion: FORMAT_VERSION,
        localservices: SERVICES.to_owned(),
        localservicesnames: vec![SERVICE_NAME.to_owned()],
        localrelay: true,
        timeoffset: 0,
        networkactive: active,
        connections: peers,
        connections_in: inbound,
        connections_out: peers.saturating_sub(inbound),
        networks: vec![reachability("ipv4"), reachability("ipv6")],
        relayfee: DecimalAmount(capped_amount(mempool.min_relay_fee)),
        incrementalfee: DecimalAmount(capped_amount(mempool.incremental_fee)),
        localaddresses: local_addresses(&multiaddresses),
        multiaddresses,
        warnings: warnings(call.context),
        why_no_peers: why_alone.filter(|_| peers == 0),
        invitation: invitation.map(|invitation| invitation.to_string()),
    })
}

/// The distinct IP addresses and ports among `multiaddresses`. TCP and QUIC may listen on the same
/// port.
fn local_addresses(multiaddresses: &[String]) -> Vec<LocalAddress> {
    multiaddresses
        .iter()
        .filter_map(|multiaddress| socket(multiaddress))
        .unique()
        .map(|(address, port)| LocalAddress { address, port, score: 1 })
        .collect()
}

/// The BIP14 user agent. It must start with `/Satoshi:`, or btcd's RPC client (used by LND) assumes
/// a version too old for `maxfeerate` and `testmempoolaccept`.
fn subversion() -> String {
    let major = CORE_VERSION / 10_000;
    let minor = CORE_VERSION / 100 % 100;
    let build = CORE_VERSION % 100;
    let quarry_version = env!("CARGO_PKG_VERSION");
    format!("/Satoshi:{major}.{minor}.{build}/Quarry:{quarry_version}/")
}

/// The IP address and port of a multiaddress such as `/ip4/10.0.0.7/tcp/7667`.
pub(crate) fn socket(multiaddress: &str) -> Option<(IpAddr, u16)> {
    // Skip the empty part before the first slash, and the protocol name (`ip4` or `ip6`).
    let mut parts = multiaddress.split('/').skip(2);
    let address = parts.next()?.parse().ok()?;
    if !matches!(parts.next()?, "tcp" | "udp") {
        return None;
    }
    let port = parts.next()?.parse().ok()?;
    Some((address, port))
}

/// Formats a multiaddress as `IP:PORT` like Bitcoin Core, or returns it unchanged if it has none.
pub(crate) fn socket_text(multiaddress: &str) -> String {
    match socket(multiaddress) {
        Some(socket) => SocketAddr::from(socket).to_string(),
        None => multiaddress.to_owned(),
    }
}

fn ping(call: &Call<'_>) -> RpcResult<()> {
    // There is nothing to send, but the call still fails if networking is disabled.
    network(call)?;
    Ok(())
}

fn getnodeaddresses(call: &Call<'_>) -> RpcResult<Vec<NodeAddressEntry>> {
    let count: i64 = call.args.integer_or_default("count")?;
    let count = usize::try_from(count)
        .map_err(|_| RpcError::invalid_parameter("Address count out of range"))?;
    let wanted = call.args.text("network");
    if let Some(other) = wanted.filter(|name| !matches!(*name, "ipv4" | "ipv6")) {
        let other = excerpt(other);
        let message = format!("Network not recognized: {other}");
        return Err(RpcError::invalid_parameter(message));
    }

    let known_peers = call.runtime.block_on(network(call)?.known_peers());
    let entries = known_peers
        .iter()
        .filter(|peer| wanted.is_none_or(|wanted| wanted == network_name(&peer.address)))
        .filter_map(|peer| {
            let (address, port) = socket(&peer.address)?;
            Some(NodeAddressEntry {
                time: peer.last_seen,
                services: NODE_NETWORK,
                address,
                port,
                network: network_name(&peer.address),
                peerid: peer.peer_id.clone(),
                multiaddress: format!("{}/p2p/{}", peer.address, peer.peer_id),
            })
        });
    let limit = if count == 0 { usize::MAX } else { count };
    Ok(entries.take(limit).collect())
}

fn getpeerinfo(call: &Call<'_>) -> RpcResult<Vec<PeerEntry>> {
    let mut peers = call.runtime.block_on(network(call)?.peers());
    // The oldest connection comes first.
    peers.sort_by(|a, b| {
        b.connected_seconds.cmp(&a.connected_seconds).then_with(|| a.peer_id.cmp(&b.peer_id))
    });
    let now = call.context.now();
    Ok(peers.into_iter().map(|peer| peer_entry(peer, now)).collect())
}

fn getnettotals(call: &Call<'_>) -> RpcResult<GetNetTotals> {
    let bytes = network(call)?.traffic();
    let seconds = call.context.now();
    Ok(GetNetTotals {
        totalbytesrecv: bytes.received,
        totalbytessent: bytes.sent,
        timemillis: seconds.saturating_mul(1_000),
        // There is no upload limit.
        uploadtarget: UploadTarget {
            timeframe: UPLOAD_TIMEFRAME,
            target: 0,
            target_reached: false,
            serve_historical_blocks: true,
            bytes_left_in_cycle: 0,
            time_left_in_cycle: 0,
        },
    })
}

/// Converts a peer to its entry in `getpeerinfo`. `now` is the Unix time.
fn peer_entry(peer: PeerInfo, now: u64) -> PeerEntry {
    let seconds = |milliseconds| Duration::from_millis(milliseconds).as_secs_f64();
    let connection_type = if peer.inbound {
        ConnectionType::Inbound
    } else if peer.reserved {
        ConnectionType::Manual
    } else {
        ConnectionType::OutboundFullRelay
    };
    PeerEntry {
        id: peer.number,
        addr: socket_text(&peer.address),
        network: network_name(&peer.address).to_owned(),
        transport: peer.transport.clone(),
        services: SERVICES.to_owned(),
        servicesnames: vec![SERVICE_NAME.to_owned()],
        relaytxes: true,
        lastsend: peer.bytes.last_sent,
        lastrecv: peer.bytes.last_received,
        bytessent: peer.bytes.sent,
        bytesrecv: peer.bytes.received,
        conntime: now.saturating_sub(peer.connected_seconds),
        timeoffset: 0,
        version: 0,
        subver: peer.agent,
        inbound: peer.inbound,
        startingheight: peer.starting_height,
        synced_headers: peer.height,
        synced_blocks: peer.height,
        connection_type,
        peerid: peer.peer_id,
        best_hash: peer.best_hash,
        chainwork: peer.work,
        score: peer.score,
        gossip_score: peer.gossip_score,
        messages_received: peer.messages_received,
        messages_sent: peer.messages_sent,
        presynced_headers: peer.presync_height.map_or(-1, i64::from),
        addr_relay_enabled: peer.exchanges_addresses,
        addr_processed: peer.addresses_received,
        // Addresses arrive only in response to our requests, so none are rate-limited.
        addr_rate_limited: 0,
        pingtime: peer.latency_ms.map(seconds),
        minping: peer.least_latency_ms.map(seconds),
        multiaddress: peer.address,
        // Typed clients (`bitcoincore-rpc`, `corepc-types`) require the remaining fields. Most are
        // placeholders, because the network layer does not track them per peer.
        addrbind: String::new(),
        last_transaction: 0,
        last_block: 0,
        bip152_hb_to: false,
        bip152_hb_from: false,
        inflight: Vec::new(),
        permissions: Vec::new(),
        minfeefilter: DecimalAmount(Amount::ZERO),
        bytessent_per_msg: BTreeMap::new(),
        bytesrecv_per_msg: BTreeMap::new(),
        transport_protocol_type: peer.transport,
        session_id: String::new(),
    }
}

/// Bitcoin Core's network name for a multiaddress.
pub(crate) fn network_name(multiaddress: &str) -> &'static str {
    if multiaddress.starts_with("/ip6/") { "ipv6" } else { "ipv4" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_addresses_are_deduplicated_across_transports() {
        let reached = [
            "/ip4/203.0.113.5/tcp/7667",
            "/ip4/10.0.0.7/tcp/7667",
            "/ip4/10.0.0.7/udp/7667/quic-v1",
            "/ip4/203.0.113.5/tcp/7667",
            "/ip6/::1/tcp/7667",
        ];
        let sockets = reached.iter().filter_map(|address| socket(address));
        let rendered = sockets.unique().map(|(address, port)| format!("{address} {port}"));
        assert_eq!(rendered.collect::<Vec<_>>(), ["203.0.113.5 7667", "10.0.0.7 7667", "::1 7667"]);
    }

    #[test]
    fn subversion_passes_the_btcd_version_check() {
        let version = subversion();
        let bare = version.trim_end_matches('/').strip_prefix("/Satoshi:");
        // The same string comparison as in btcd's RPC client.
        assert!(bare.is_some_and(|bare| bare > "25.0.0"), "{version}");
        assert!(version.contains("/Quarry:"));
    }

    #[test]
    fn multiaddress_is_formatted_as_ip_and_port() {
        for (multiaddress, rendered) in [
            ("/ip4/10.0.0.7/tcp/7667", "10.0.0.7:7667"),
            ("/ip6/::1/udp/7667/quic-v1", "[::1]:7667"),
            ("/memory/7", "/memory/7"),
        ] {
            assert_eq!(socket_text(multiaddress), rendered);
        }
    }
}
