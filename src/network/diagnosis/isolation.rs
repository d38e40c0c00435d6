//! Explains why a node has no peers.

use std::time::Duration;

use libp2p::{Multiaddr, PeerId};

use crate::context::Context;
use crate::discovery::{ip_of, is_dialable};
use crate::peers::Dialer;
use crate::{Condition, Diagnosis};

/// Time for libp2p to report the listen addresses of all interfaces.
const LISTEN_DELAY: Duration = Duration::from_secs(2);

/// What is known about why a node has no peers.
struct Isolation {
    /// The setting or the failed connection that explains it, if any.
    known_cause: Option<String>,
    remedy: String,
    /// Whether the lack of peers is reported without being a warning.
    is_ordinary: bool,
}

impl Isolation {
    fn of(ctx: &Context, dialer: &Dialer) -> Self {
        let behaviour = ctx.swarm.behaviour();
        if behaviour.gate.is_closed() {
            let cause = "networking is disabled by setnetworkactive";
            return Self::by_setting(ctx, cause, "setnetworkactive true");
        }
        if behaviour.gate.allows_nobody() {
            let cause = "the list of allowed peers is empty";
            return Self::by_setting(ctx, cause, "setallowedpeers null");
        }

        let lan_failure = match &ctx.lan_failure {
            Some((peer, failure)) if behaviour.is_on_lan(peer) => Some(failure.clone()),
            _ => None,
        };
        // The node is alone, so no peer has accepted it.
        let has_accepted = |_: &PeerId| false;
        Self {
            known_cause: ctx.last_failure.clone().or(lan_failure),
            remedy: "a chain with more work can replace any blocks that this node mines alone"
                .into(),
            // Only a failure to reach a configured peer is a warning. If that peer has rejected us,
            // another condition already warns about it.
            is_ordinary: ctx.last_failure.is_none() || dialer.rejection(has_accepted).is_some(),
        }
    }

    /// Isolation by a setting that `rpc_call` undoes. It is no warning, because the user chose it.
    fn by_setting(ctx: &Context, cause: &str, rpc_call: &str) -> Self {
        let flags = &ctx.config.installation.flags;
        Self {
            known_cause: Some(cause.into()),
            remedy: format!("to accept peers, run: quarry{flags} rpc {rpc_call}"),
            is_ordinary: true,
        }
    }
}

/// Records in `diagnosis` why the node has no peers.
///
/// The condition `alone` is added only if a cause is known, or if the node expects peers and its
/// wait for them has ended. Any other node may simply be the only one of its network.
pub(super) fn explain_isolation(
    ctx: &Context,
    dialer: &Dialer,
    has_had_peers: bool,
    diagnosis: &mut Diagnosis,
) {
    let Isolation { known_cause, remedy, is_ordinary } = Isolation::of(ctx, dialer);
    let general_cause = why_no_peer_yet(ctx, dialer);
    let first_condition = diagnosis.conditions.first().map(Condition::to_string);
    diagnosis.alone =
        Some(known_cause.clone().or(first_condition).unwrap_or_else(|| general_cause.into()));

    let has_waited = ctx.startup.is_none();
    let misses_peers = has_waited && (has_had_peers || ctx.is_restricted());
    if known_cause.is_some() || misses_peers {
        let cause = known_cause.as_deref().unwrap_or(general_cause);
        let cause = format!("no peers are connected: {cause}");
        let alone = Condition { is_ordinary, ..Condition::new(Condition::ALONE, cause, remedy) };
        diagnosis.conditions.insert(0, alone);
    }
    if has_waited && let Some(remembered) = &ctx.config.installation.remembered {
        diagnosis.conditions.push(remembered.clone().ordinary());
    }
}

/// Why a node has no peers although no connection has failed.
fn why_no_peer_yet(ctx: &Context, dialer: &Dialer) -> &'static str {
    let is_on_lan = |address: &Multiaddr| {
        is_dialable(address) && ip_of(address).is_some_and(|ip| !ip.is_loopback())
    };
    if ctx.is_restricted() {
        "no allowed peer has connected yet"
    } else if dialer.has_only_itself() {
        "the only configured peer is this node itself"
    } else if dialer.has_targets() {
        "no known peer is responding"
    } else if !ctx.swarm.behaviour().mdns.is_enabled() {
        "mDNS is off, and no --peer or --bootnode is given"
    } else if ctx.now() < LISTEN_DELAY || ctx.swarm.listeners().any(is_on_lan) {
        "mDNS has found no other node, and no --peer or --bootnode is given"
    } else {
        "the node listens only on loopback or link-local IPv6 addresses, where mDNS does not \
         work, and no --peer or --bootnode is given; after a move to a LAN without IPv4, restart \
         the node"
    }
}
