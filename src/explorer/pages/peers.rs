//! `/peers`: the node's connections. Only viewers on loopback see their addresses.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Html;
use maud::{Markup, html};
use quarry_core::util::format::{bytes, count, duration, peer_id};
use quarry_network::PeerInfo;

use super::layout::{self, card};
use crate::site::Site;

/// `GET /peers`: lists the connected peers, or says why there are none.
pub(super) async fn peers(State(site): State<Arc<Site>>, request: Request) -> Html<String> {
    let is_local = quarry_http::is_local(&request);
    let (mut peers, cause) = match &site.context.network {
        Some(network) => (network.peers().await, network.diagnosis().alone),
        None => (Vec::new(), None),
    };
    peers.sort_by_key(|peer| peer.number);
    let list = html! {
        @if peers.is_empty() {
            p.muted {
                "No peer is connected"
                // The cause can contain a peer's address.
                @if let Some(cause) = cause.filter(|_| is_local) { ": " (cause) }
                "."
            }
        } @else {
            (table(&peers, is_local))
            @if !is_local {
                p.muted { "Addresses are shown only on the node's own machine." }
            }
        }
    };
    let body = html! { h1 { "Peers" } (card("peers", &count(peers.len(), "connection"), list)) };
    layout::page(&site, "Peers", &body)
}

fn table(peers: &[PeerInfo], shows_addresses: bool) -> Markup {
    html! {
        table {
            tr {
                th { "Peer" }
                @if shows_addresses { th { "Address" } }
                th.wide { "Direction" }
                th.wide { "Software" }
                th.number { "Height" }
                th.number { "Ping" }
                th.number.wide { "Connected for" }
                th.number.wide { "Received" }
                th.number.wide { "Sent" }
            }
            @for peer in peers {
                tr {
                    td.mono.short title=(peer.peer_id) { (peer_id(&peer.peer_id)) }
                    @if shows_addresses { td.mono { (peer.address) } }
                    td.wide { @if peer.inbound { "inbound" } @else { "outbound" } }
                    td.wide { (peer.agent) }
                    td.number { (peer.height) }
                    td.number { @if let Some(time) = peer.latency_ms { (time) " ms" } }
                    td.number.wide { (duration(peer.connected_seconds)) }
                    td.number.wide { (bytes(peer.bytes.received)) }
                    td.number.wide { (bytes(peer.bytes.sent)) }
                }
            }
        }
    }
}
