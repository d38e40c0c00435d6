//! Remembers the nodes of other networks that this node has met, and says how to join them.
//!
//! Such a node stays connected until both sides have each other's chain spec, and at most until its
//! status handshake times out. It is not dialed again for an hour. It may still connect, so that it
//! learns of this network again after a restart.

use std::collections::VecDeque;
use std::time::Duration;

use itertools::Itertools;
use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId, identify};
use quarry_core::consensus::ChainSpec;

use crate::context::Context;
use crate::discovery::{ip_of, is_quic, socket_text, with_listen_port};
use crate::limits::INCOMPATIBLE_PEER_TIMEOUT;
use crate::peers::{Dialer, Peer};
use crate::req_resp::info;
use crate::{Condition, Invitation};

/// Maximum nodes remembered, because anyone can add one. The oldest is evicted.
const MAX_NODES: usize = 32;
/// Maximum networks that get a warning, so that the other warnings stay visible.
const MAX_WARNINGS: usize = 4;
/// Time for our last response to arrive before the connection is closed.
const CLOSE_DELAY: Duration = Duration::from_secs(1);

/// A node of another network.
struct Node {
    id: PeerId,
    /// Its network's short chain ID, which is part of its protocol IDs.
    net: String,
    /// Its listen address.
    address: Multiaddr,
    spec: Option<ChainSpec>,
    /// Whether it supports the optional `info` protocol, which carries the chain spec.
    serves_info: bool,
    /// Whether we or the operator chose it, or it has a private address.
    is_trusted: bool,
    /// Whether mDNS has ever listed it. Such a node is forgotten when mDNS no longer lists it.
    is_on_lan: bool,
    /// When the node is forgotten, unless mDNS has listed it.
    expires_at: Duration,
}

/// The nodes of other networks that this node has recently met.
#[derive(Default)]
pub(crate) struct OtherNetworks {
    /// Ordered from oldest to newest.
    nodes: VecDeque<Node>,
}

impl OtherNetworks {
    /// Handles the identify message of a peer whose protocols belong to the network `net`.
    pub(crate) fn on_identify(
        &mut self,
        ctx: &mut Context,
        dialer: &mut Dialer,
        id: PeerId,
        net: &str,
        message: &identify::Info,
    ) {
        let now = ctx.now();
        let is_trusted = ctx.is_trusted(&id);
        let Some(peer) = ctx.peers.get_mut(&id) else {
            return;
        };
        if peer.is_on_other_network {
            return;
        }
        peer.is_on_other_network = true;
        let Some(address) = listen_address(peer, message) else {
            return;
        };

        dialer.suspend(now, &id, INCOMPATIBLE_PEER_TIMEOUT);
        let serves_info = message.protocols.contains(&info::PROTOCOL);
        if serves_info {
            ctx.swarm.behaviour_mut().info.send_request(&id, ());
        } else {
            ctx.disconnect(id);
        }

        let spec = self.known_spec(net);
        self.nodes.retain(|node| node.id != id && node.address != address);
        if self.nodes.len() == MAX_NODES {
            self.nodes.pop_front();
        }
        self.nodes.push_back(Node {
            id,
            net: net.to_owned(),
            address,
            spec,
            serves_info,
            is_trusted,
            is_on_lan: false,
            expires_at: now + INCOMPATIBLE_PEER_TIMEOUT,
        });
    }

    /// The chain spec of the network `net`, if it is built in or another node has sent it.
    fn known_spec(&self, net: &str) -> Option<ChainSpec> {
        let built_in = [ChainSpec::dev(), ChainSpec::regtest()];
        let received = self.nodes.iter().filter_map(|node| node.spec.clone());
        built_in.into_iter().chain(received).find(|spec| spec.chain_id().short() == net)
    }

    /// Stores the chain spec that a node has sent, if it matches the network in its protocol IDs.
    pub(crate) fn on_spec(&mut self, id: &PeerId, spec: ChainSpec) {
        if let Some(node) = self.nodes.iter_mut().find(|node| node.id == *id)
            && node.net == spec.chain_id().short()
        {
            node.spec = Some(spec);
        }
    }

    /// Ends the connections over which both chain specs were exchanged, and forgets the nodes that
    /// have left or have joined this network.
    pub(crate) fn maintain(&mut self, ctx: &mut Context, now: Duration) {
        self.nodes.retain_mut(|node| {
            if let Some(peer) = ctx.peers.get_mut(&node.id)
                && peer.has_our_spec
                && node.spec.is_some()
            {
                // Such a peer never completes the handshake, so this deadline disconnects it.
                peer.handshake_until = peer.handshake_until.min(now + CLOSE_DELAY);
            }

            let is_listed = ctx.swarm.behaviour().is_on_lan(&node.id);
            node.is_on_lan |= is_listed;
            let has_joined = ctx.peers.iter().any(|(_, peer)| {
                let addresses = [peer.listen_address.as_ref(), peer.address()];
                peer.status.is_some() && addresses.contains(&Some(&node.address))
            });
            let is_present = if node.is_on_lan { is_listed } else { now < node.expires_at };
            is_present && !has_joined
        });
    }

    /// One condition for each network. Untrusted nodes count only while this node `is_alone`.
    pub(crate) fn conditions(&self, ctx: &Context, is_alone: bool) -> Vec<Condition> {
        let up_command = ctx.config.installation.up_command.as_deref().unwrap_or("quarry up");
        let awaits_spec = |node: &Node| node.spec.is_none() && ctx.peers.contains(&node.id);
        self.nodes
            .iter()
            .filter(|node| !awaits_spec(node) && (is_alone || node.is_trusted || node.is_on_lan))
            // For each network, describe the node about which we can say the most.
            .sorted_by_key(|node| (!node.serves_info, node.spec.is_none(), node.id))
            .unique_by(|node| &node.net)
            .take(MAX_WARNINGS)
            .map(|node| node.describe(up_command))
            .collect()
    }
}

impl Node {
    /// The condition that names this node's network, and says how to join it with `up_command`.
    fn describe(&self, up_command: &str) -> Condition {
        let net = &self.net;
        let location = socket_text(&self.address).unwrap_or_default();
        let summary = format!("the node at {location} is on another network");

        if let Some(spec) = &self.spec
            && let Some(invitation) = Invitation::new(spec.chain_id(), &self.address)
        {
            let cause = format!("{summary}, '{}' (chain id {net})", spec.name);
            let remedy = format!(
                "either it joins this network, or you stop this node and run: {up_command} \
                 --join {invitation}"
            );
            return Condition::new("other_network", cause, remedy);
        }
        let cause = format!("{summary} (chain id {net}), and has not sent its chain spec");
        let remedy = format!(
            "to join that network, save the output of `quarry chain show` on that node as FILE, \
             stop this node and run: {up_command} --chain FILE"
        );
        Condition::new("other_network", cause, remedy)
    }
}

/// The TCP address at which `peer` listens, or else the remote address of its connection.
fn listen_address(peer: &Peer, message: &identify::Info) -> Option<Multiaddr> {
    let remote = peer.address()?;
    // Only an outbound TCP connection shows the listen port.
    if (peer.is_inbound() || is_quic(remote))
        && let Some(ip) = ip_of(remote)
    {
        let without_port = Multiaddr::from(ip).with(Protocol::Tcp(0));
        if let Some(address) = with_listen_port(&without_port, message.listen_addrs.iter()) {
            return Some(address);
        }
    }
    Some(remote.clone())
}
