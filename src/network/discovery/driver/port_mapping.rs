//! The result of `--upnp`: an external address, or the reason for having none.

use std::time::Duration;

use libp2p::{Multiaddr, upnp};
use quarry_core::util::log;

use crate::Condition;
use crate::context::Context;
use crate::discovery::OwnAddresses;
use crate::limits::UPNP_TIMEOUT;

/// Tracks whether the router forwards our port.
#[derive(Default)]
pub(crate) struct PortMapping {
    /// The failure that libp2p has reported, if any.
    failure: Option<&'static str>,
}

impl PortMapping {
    /// Records a new or expired mapping in `addresses`, or remembers why UPnP has failed.
    pub(crate) fn on_event(
        &mut self,
        ctx: &mut Context,
        addresses: &mut OwnAddresses,
        event: upnp::Event,
    ) {
        match event {
            upnp::Event::NewExternalAddr { external_addr, local_addr } => {
                log::info!(address = %external_addr, "the router forwards the port (UPnP)");
                addresses.mapped.insert(external_addr, local_addr);
                self.failure = None;
            }
            upnp::Event::ExpiredExternalAddr { local_addr, .. } => {
                self.remove(ctx, addresses, &local_addr)
            }
            upnp::Event::GatewayNotFound => {
                self.failure = Some("no router with UPnP has responded")
            }
            upnp::Event::NonRoutableGateway => {
                self.failure = Some("the router has no public address, so it is behind another NAT")
            }
        }
    }

    /// Forgets the mapping to `local`. libp2p has no event for a mapping whose listen address is
    /// gone.
    pub(crate) fn remove(
        &mut self,
        ctx: &mut Context,
        addresses: &mut OwnAddresses,
        local: &Multiaddr,
    ) {
        for (external, _) in addresses.mapped.extract_if(.., |_, mapped_to| mapped_to == local) {
            ctx.swarm.remove_external_address(&external);
            self.failure = Some("the router no longer forwards the port to this machine");
        }
    }

    /// Returns a warning for the user if UPnP has failed, or has mapped no port in time.
    pub(crate) fn condition(
        &self,
        ctx: &Context,
        addresses: &OwnAddresses,
        now: Duration,
    ) -> Option<Condition> {
        // libp2p has no event for a request that the router rejects.
        let is_late = ctx.config.upnp && now >= UPNP_TIMEOUT && addresses.mapped.is_empty();
        let cause = match self.failure {
            Some(failure) => failure,
            None if is_late => "the router does not forward the port",
            None => return None,
        };
        let remedy = "to be reached from the Internet, forward a port and pass \
            --external-address, or join a node that is reachable";
        let cause = format!("--upnp has failed: {cause}");
        Some(Condition::new("upnp_failed", cause, remedy))
    }
}
