//! `/connect`: how to join the network with a node, get coins, and connect a wallet or a program.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Html;
use maud::{Markup, html};
use quarry_core::os::pod::is_pod;
use quarry_core::util::format::shell_word;

use super::layout::{self, card, code_block, copyable};
use crate::connect::{AddressFormat, Connection, is_restricted};
use crate::site::Site;
use crate::visitor::Visitor;

/// The tunnel's port on the visitor's machine, where another node may have the default RPC port.
const TUNNEL_PORT: u16 = 9000;

/// `GET /connect`: renders the addresses as this visitor reaches them.
pub(super) async fn connect(State(site): State<Arc<Site>>, request: Request) -> Html<String> {
    let visitor = Visitor::of(&site.hosts, &request);
    let connection = Connection::new(&site, &request, visitor.as_ref());
    let body = html! {
        h1 #connect { "Connect to " (connection.network) }
        @if let Some(visitor) = &visitor {
            (card("join", "Join with a node", join(&site, &connection)))
            @if let Some(url) = &connection.faucet {
                (card("faucet", "Get coins", faucet(&site, visitor, url)))
            }
            (card("wallet", "Connect a wallet", wallet(&connection)))
            (card("rpc", "Use the node’s RPC", rpc(&site, visitor)))
        } @else {
            (card("relayed", "Addresses", relayed(&connection)))
            (card("wallet", "Wallet settings", wallet(&connection)))
        }
        p.muted { "As JSON: " a href="/api/connect" { "/api/connect" } }
    };
    layout::page(&site, "Connect", &body)
}

fn join(site: &Site, connection: &Connection) -> Markup {
    let key_flag = if connection.needs_network_key { " --network-key-file KEY" } else { "" };
    html! {
        @if let Some(invitation) = &connection.invitation {
            dl.facts { dt { "Invitation" } dd.mono { (copyable(invitation)) } }
            (code_block(&format!("quarry up{key_flag} --join {invitation}")))
            @if connection.needs_network_key {
                p { "This network is private. Its operator has the key file " code { "KEY" } "." }
            }
        } @else if is_restricted(site) {
            p.muted { "This node has no invitation, because it accepts only listed peers." }
        } @else {
            p.muted {
                "This node knows no address at which you can reach its P2P port. Its operator can \
                 name one with " code { "--external-address" } "."
            }
        }
    }
}

fn faucet(site: &Site, visitor: &Visitor, url: &str) -> Markup {
    let has_form = site.context.faucet.is_some();
    let link = html! { @if has_form { a href="/faucet" { (url) } } @else { (url) } };
    // Unlike `quarry faucet`, curl also speaks HTTPS.
    let endpoint = shell_word(format!("{}/api/faucet", visitor.origin).as_ref());
    let command = format!(r#"curl -d '{{"address": "ADDRESS"}}' {endpoint}"#);
    html! {
        dl.facts { dt { "Faucet" } dd.mono { (copyable(link)) } }
        (code_block(&command))
    }
}

fn wallet(connection: &Connection) -> Markup {
    html! {
        dl.facts {
            @if let Some(url) = &connection.esplora {
                dt { "Esplora API" } dd.mono { (copyable(url)) }
            }
            dt { "Genesis hash" } dd.mono { (copyable(connection.genesis_hash.to_string())) }
            dt { "Addresses" } dd { (address_format(&connection.address_format)) }
        }
        @if connection.esplora.is_some() && !connection.can_broadcast {
            p.notice {
                "A wallet on your machine can sync, but not pay. To allow that, the operator starts \
                 the node with " code { "--esplora-broadcast all" } "."
            }
        }
        @if let Some(snippet) = &connection.snippet {
            p {
                "This program creates a BDK wallet, which lasts until Python exits. Run it with "
                code { "python3 -i wallet.py" } ", get coins for its address, and then call "
                code { "sync()" } " and " code { "pay(ADDRESS, SATOSHIS)" } "."
            }
            (code_block(snippet))
        }
    }
}

fn address_format(format: &AddressFormat) -> Markup {
    html! {
        "P2PKH only, with " code { "pkh(…)" } " descriptors and version byte " (format.version) "."
        @if let Some(network) = format.bitcoin_network {
            " In a Bitcoin library, select the network " code { (copyable(network)) }
        }
    }
}

fn rpc(site: &Site, visitor: &Visitor) -> Markup {
    let ports = &site.config.ports;
    let tunnel = if is_pod() {
        format!("kubectl port-forward service/RELEASE-entrance {TUNNEL_PORT}:{}", ports.rpc)
    } else {
        let port = ports.host_rpc_port().map_or("RPC_PORT".to_owned(), |port| port.to_string());
        let host = if ports.is_node_host(visitor) { visitor.bare_host() } else { "NODE_HOST" };
        format!("ssh -N -L {TUNNEL_PORT}:127.0.0.1:{port} {host}")
    };
    let commands = format!(
        "export QUARRY_CONNECT=127.0.0.1:{TUNNEL_PORT}\n\
         export QUARRY_RPC_USER=USER QUARRY_RPC_PASSWORD_FILE=FILE\n\
         quarry status"
    );
    html! {
        p {
            "RPC controls the node and its wallets, and is not encrypted, so it stays on loopback. \
             From another machine, open a tunnel:"
        }
        (code_block(&tunnel))
        p {
            "Get a user name and a password from the node’s operator. Then select the node with "
            code { "--connect" } ", or for all commands of a shell:"
        }
        (code_block(&commands))
    }
}

/// Directs a viewer of a dashboard to the complete page.
fn relayed(connection: &Connection) -> Markup {
    html! {
        p {
            "This copy of the explorer is read-only, so nodes and wallets cannot connect through it. "
            @if let Some(url) = &connection.url {
                "The network’s entrance has the invitation and the other addresses: "
                a href=(url) { (url) }
            } @else {
                "The node’s own explorer has its addresses, on the page Connect."
            }
        }
    }
}
