//! Requests that list and control the node's peers and links.

use std::time::Duration;

use serde::Serialize;
use serde_json::json;

use super::Request;
use crate::methods::network::controls::{LEASEALLOWEDPEERS, SETALLOWEDPEERS, SETLINKS};
use crate::methods::network::node_info::GETNODEINFO;
use crate::methods::network::peers::{
    ADDNODE, CLEARBANNED, DISCONNECTNODE, GETADDEDNODEINFO, LISTBANNED, SETBAN,
};
use crate::methods::network::{GETCONNECTIONCOUNT, GETNETWORKINFO, GETPEERINFO, SETNETWORKACTIVE};
use crate::results::{
    AddedNodeEntry, BanEntry, ConnectionCount, GetNetworkInfo, GetNodeInfo, LeaseAllowedPeers,
    LinkEntry, NetworkActive, PeerEntry,
};

/// What [`addnode`] does with an address.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum AddNodeCommand {
    /// Add it to the manual peers.
    Add,
    /// Remove it from the manual peers.
    Remove,
    /// Dial it once.
    OneTry,
}

/// Adds, removes or dials a peer.
pub fn addnode(address: &str, command: AddNodeCommand) -> Request<()> {
    Request::new(&ADDNODE, json!([address, command]))
}

/// Removes all bans.
pub fn clearbanned() -> Request<()> {
    Request::new(&CLEARBANNED, json!([]))
}

/// Disconnects the peer with this address or peer ID.
pub fn disconnectnode(peer: &str) -> Request<()> {
    Request::new(&DISCONNECTNODE, json!([peer]))
}

/// The manual peers.
pub fn getaddednodeinfo() -> Request<Vec<AddedNodeEntry>> {
    Request::new(&GETADDEDNODEINFO, json!([]))
}

/// The number of connected peers.
pub fn getconnectioncount() -> Request<ConnectionCount> {
    Request::new(&GETCONNECTIONCOUNT, json!([]))
}

/// The node's version, and the state of its network.
pub fn getnetworkinfo() -> Request<GetNetworkInfo> {
    Request::new(&GETNETWORKINFO, json!([]))
}

/// The node's identity, addresses and clock, and the controls with which it was started.
pub fn getnodeinfo() -> Request<GetNodeInfo> {
    Request::new(&GETNODEINFO, json!([]))
}

/// The connected peers.
pub fn getpeerinfo() -> Request<Vec<PeerEntry>> {
    Request::new(&GETPEERINFO, json!([]))
}

/// Keeps the list of allowed peers in force for `lease`, which is rounded down to seconds.
pub fn leaseallowedpeers(lease: Duration) -> Request<LeaseAllowedPeers> {
    Request::new(&LEASEALLOWEDPEERS, json!([lease.as_secs()]))
}

/// The bans.
pub fn listbanned() -> Request<Vec<BanEntry>> {
    Request::new(&LISTBANNED, json!([]))
}

/// Restricts the node to these peer IDs and multiaddrs. `None` lifts the restriction.
pub fn setallowedpeers(peers: Option<&[String]>) -> Request<()> {
    Request::new(&SETALLOWEDPEERS, json!([peers]))
}

/// Bans a peer ID, an IP address or a subnet for `duration`, which is rounded down to seconds.
pub fn setban_add(target: &str, duration: Duration) -> Request<()> {
    Request::new(&SETBAN, json!([target, "add", duration.as_secs()]))
}

/// Removes a ban.
pub fn setban_remove(target: &str) -> Request<()> {
    Request::new(&SETBAN, json!([target, "remove"]))
}

/// Replaces all link shapes. Without a `seed` for the jitter, the node draws one.
pub fn setlinks(links: &[LinkEntry], seed: Option<u64>) -> Request<()> {
    let mut params = vec![json!(links)];
    params.extend(seed.map(|seed| json!(seed)));
    Request::new(&SETLINKS, params.into())
}

/// Enables or disables all P2P activity.
pub fn setnetworkactive(is_active: bool) -> Request<NetworkActive> {
    Request::new(&SETNETWORKACTIVE, json!([is_active]))
}
