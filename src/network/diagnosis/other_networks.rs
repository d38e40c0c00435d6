//! Remembers the nodes of other networks that this node has met, and says how to join them.
//!
//! Such a node stays connected until both sides have each other's chain spec, and at most until its
//! status handshake times out. It is not dialed again for an hour. It may still connect, so that it
//! learns of this network again after a restart.

use std::collections::VecDeque;
use std::time::Duration;

use itertools::Itertools;
use libp2p::{Multiaddr, PeerId, identify};
use quarry_core::consensus::ChainSpec;

use crate::context::Context;
use crate::discovery::{ip_of, is_quic, socket_text, with_listen_port};
use crate::limits::INCOMPATIBLE_PEER_TIMEOUT;
use crate::peers::Dialer;
use crate::req_resp::info;
use crate::{Condition, Invitation};

/// Nodes that are remembered. Anyone can add one, which replaces the oldest.
const MAX_NODES: usize = 32;
/// Networks that get a warning, so that the other warnings stay visible.
const MAX_WARNINGS: usize = 4;
/// Time for our last response to arrive before the connection is closed.
const CLOSE_DELAY: Duration = Duration::from_secs(1);

struct Node {
    id: PeerId,
    /// The `<net>` of its protocol IDs.
    net: String,
    /// Its listen address.
    address: Multiaddr,
    spec: Option<ChainSpec>,
    /// Whether it can send its chain spec, which a peer need not.
    serves_info: bool,
    is_trusted: bool,
    /// Whether mDNS has listed it. If so, it has left once mDNS no longer does.
    is_on_lan: bool,
    until: Duration,
}

#[derive(Default)]
pub(crate) struct OtherNetworks(VecDeque<Node>);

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
        let (now, is_trusted) = (ctx.now(), ctx.is_trusted(&id));
        let Some(peer) = ctx.peers.get_mut(&id) else {
            return;
        };
        let is_first = !std::mem::replace(&mut peer.is_on_other_network, true);
        let Some(mut address) = peer.address().cloned().filter(|_| is_first) else {
            return;
        };
        if let Some(ip) = ip_of(&address).filter(|_| peer.inbound() || is_quic(&address)) {
            let by_tcp = Multiaddr::from(ip).with(libp2p::multiaddr::Protocol::Tcp(0));
            address = with_listen_port(&by_tcp, message.listen_addrs.iter()).unwrap_or(address);
        }
        dialer.suspend(now, &id, INCOMPATIBLE_PEER_TIMEOUT);
        let serves_info = message.protocols.contains(&info::PROTOCOL);
        if serves_info {
            ctx.swarm.behaviour_mut().info.send_request(&id, ());
        } else {
            ctx.disconnect(id);
        }
        let known = self.0.iter().filter_map(|node| node.spec.clone());
        let mut known = [ChainSpec::dev(), ChainSpec::regtest()].into_iter().chain(known);
        let spec = known.find(|spec| spec.chain_id().short() == net);
        self.0.retain(|node| node.id != id && node.address != address);
        if self.0.len() == MAX_NODES {
            self.0.pop_front();
        }
        self.0.push_back(Node {
            id,
            net: net.to_owned(),
            address,
            spec,
            serves_info,
            is_trusted,
            is_on_lan: false,
            until: now + INCOMPATIBLE_PEER_TIMEOUT,
        });
    }

    pub(crate) fn on_spec(&mut self, id: &PeerId, spec: ChainSpec) {
        if let Some(node) = self.0.iter_mut().find(|node| node.id == *id)
            && node.net == spec.chain_id().short()
        {
            node.spec = Some(spec);
        }
    }

    /// Ends the connections that have served their purpose, and forgets the nodes that have left
    /// or have joined this network.
    pub(crate) fn maintain(&mut self, ctx: &mut Context, now: Duration) {
        self.0.retain_mut(|node| {
            if let Some(peer) = ctx.peers.get_mut(&node.id)
                && peer.has_our_spec
                && node.spec.is_some()
            {
                peer.handshake_until = peer.handshake_until.min(now + CLOSE_DELAY);
            }
            let is_listed = ctx.swarm.behaviour().is_on_lan(&node.id);
            node.is_on_lan |= is_listed;
            let has_joined = ctx.peers.iter().any(|(_, peer)| {
                let addresses = [peer.listens.as_ref(), peer.address()];
                peer.status.is_some() && addresses.contains(&Some(&node.address))
            });
            !has_joined && (is_listed || !node.is_on_lan && now < node.until)
        });
    }

    /// One condition for each network. Untrusted nodes count only while this node `is_alone`.
    pub(crate) fn conditions(&self, ctx: &Context, is_alone: bool) -> Vec<Condition> {
        let up = ctx.config.installation.up_command.as_deref();
        let is_awaited = |node: &Node| node.spec.is_none() && ctx.peers.contains(&node.id);
        self.0
            .iter()
            .filter(|node| !is_awaited(node) && (is_alone || node.is_trusted || node.is_on_lan))
            .sorted_by_key(|node| (!node.serves_info, node.spec.is_none(), node.id))
            .unique_by(|node| &node.net)
            .take(MAX_WARNINGS)
            .map(|node| node.describe(up.unwrap_or("quarry up")))
            .collect()
    }
}

impl Node {
    fn describe(&self, up: &str) -> Condition {
        let (net, at) = (&self.net, socket_text(&self.address).unwrap_or_default());
        let (details, remedy) = if let Some(spec) = &self.spec
            && let Some(invitation) = Invitation::new(spec.chain_id(), &self.address)
        {
            (
                format!(", '{}' (chain id {net})", spec.name),
                format!(
                    "either it joins this network, or you stop this node and run: {up} --join {invitation}"
                ),
            )
        } else {
            (
                format!(" (chain id {net}), and has not sent its chain spec"),
                format!(
                    "to join that network, save the output of `quarry chain show` on that node as FILE, stop this node and run: {up} --chain FILE"
                ),
            )
        };
        let cause = format!("the node at {at} is on another network{details}");
        Condition::new("other_network", cause, remedy)
    }
}
