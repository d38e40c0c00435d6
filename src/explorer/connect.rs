//! What a visitor needs to connect a node or a wallet: the data of `/connect` and `/api/connect`.
//! Every visitor can read it, so it must hold no secret.

use axum::extract::Request;
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::BlockHash;
use quarry_network::Invitation;
use serde::Serialize;

use super::ports::Advertised;
use super::regtest;
use super::site::Site;
use super::visitor::Visitor;

/// A Python program with placeholders in capital letters.
const SNIPPET: &str = include_str!("assets/bdk.py");

/// The response of `/api/connect`.
#[derive(Debug, Serialize)]
pub(super) struct Connection {
    /// The URL of the page. For a viewer of a dashboard, it is that of the entrance's page.
    pub(super) url: Option<String>,
    pub(super) network: String,
    /// The argument of `quarry up --join`.
    pub(super) invitation: Option<String>,
    pub(super) needs_network_key: bool,
    pub(super) faucet: Option<String>,
    pub(super) esplora: Option<String>,
    /// Whether this visitor may send transactions through `esplora`.
    pub(super) can_broadcast: bool,
    pub(super) genesis_hash: BlockHash,
    pub(super) address_format: AddressFormat,
    /// A BDK wallet in Python. BDK knows only Bitcoin's address versions.
    pub(super) snippet: Option<String>,
}

/// How a library must encode the network's addresses.
#[derive(Debug, Serialize)]
pub(super) struct AddressFormat {
    r#type: &'static str,
    /// The first byte of an address's Base58Check payload.
    pub(super) version: u8,
    /// The Bitcoin network with the same version, by its name in `rust-bitcoin`.
    pub(super) bitcoin_network: Option<&'static str>,
}

impl Connection {
    /// Collects the data for the sender of `request`, who reaches the explorer as `visitor`.
    pub(super) fn new(site: &Site, request: &Request, visitor: Option<&Visitor>) -> Self {
        let spec = site.reader().spec();
        let url_of = |path: &str| visitor.map(|visitor| format!("{}{path}", visitor.origin));
        let entrance = site.config.ports.published_explorer();
        let can_broadcast = visitor.is_some() && site.config.broadcast.check(request).is_ok();
        // The faucet of regtest is open to those who may broadcast, and has no form by default.
        let faucet = if regtest::tools(site).is_some() && !can_broadcast {
            None
        } else if site.context.faucet.is_some() {
            url_of("/faucet")
        } else {
            regtest::tools(site).and_then(|_| url_of("/api/faucet"))
        };
        let needs_network_key =
            site.context.network.as_ref().is_some_and(|network| network.has_network_key);
        let esplora = url_of("/api");
        let genesis_hash = spec.genesis_block().hash();
        let address_format = AddressFormat::of(spec);
        let snippet = esplora
            .as_deref()
            .zip(address_format.bitcoin_network)
            .map(|(esplora, network)| snippet(network, genesis_hash, esplora));
        Self {
            url: url_of("/connect").or(entrance.map(|address| format!("http://{address}/connect"))),
            network: spec.name.clone(),
            invitation: visitor.and_then(|visitor| invitation(site, visitor)),
            needs_network_key,
            faucet,
            esplora,
            can_broadcast,
            genesis_hash,
            address_format,
            snippet,
        }
    }
}

impl AddressFormat {
    const fn of(spec: &ChainSpec) -> Self {
        let bitcoin_network = match spec.address_version {
            0 => Some("bitcoin"),
            0x6f => Some("regtest"),
            _ => None,
        };
        Self { r#type: "p2pkh", version: spec.address_version, bitcoin_network }
    }
}

/// Whether the node accepts only listed peers, as a lab's node does.
pub(super) fn is_restricted(site: &Site) -> bool {
    site.context.network.as_ref().is_some_and(|network| network.controls().allowed.is_some())
}

fn invitation(site: &Site, visitor: &Visitor) -> Option<String> {
    if is_restricted(site) {
        return None;
    }
    let general = site.context.network.as_ref()?.invitation()?;
    let is_external = !site.network_status()?.external.is_empty();
    let advertised = Advertised { address: general.address(), is_external };
    let address = site.config.ports.p2p_address(visitor, advertised)?;
    // Parsing gives an IPv6 address the form that needs no quotes in a shell.
    let invitation: Invitation = format!("{}@{address}", general.chain_id).parse().ok()?;
    Some(invitation.to_string())
}

fn snippet(bitcoin_network: &str, genesis_hash: BlockHash, esplora: &str) -> String {
    let kind = if bitcoin_network == "bitcoin" { "MAIN" } else { "TEST" };
    SNIPPET
        .replace("NETWORK_NAME", &bitcoin_network.to_uppercase())
        .replace("KIND_NAME", kind)
        .replace("GENESIS_HASH", &genesis_hash.to_string())
        .replace("ESPLORA_URL", esplora)
}
