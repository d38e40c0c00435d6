//! Gossipsub's connection handler, extended to report a connection that has stopped carrying gossip.
//!
//! After an RPC that it cannot decode, gossipsub stops reading the stream. The peer gets no error,
//! and its writes succeed until they block. After five streams in one direction, gossipsub disables
//! itself on the connection. In both cases, pings and statuses keep working. We therefore read the
//! inbound stream here, with gossipsub's codec, and leave only the outbound stream to gossipsub.
//!
//! Remove this when gossipsub reports these failures (not in 0.50.1).

use std::io;
use std::task::{Context, Poll, ready};

use futures::future::{self, Either};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use libp2p::swarm::handler::ConnectionEvent;
use libp2p::swarm::{
    ConnectionHandler, ConnectionHandlerEvent, SubstreamProtocol, THandler, THandlerInEvent,
    THandlerOutEvent,
};

use super::GossipBehaviour;

type Inner = THandler<GossipBehaviour>;
pub(super) type HandlerEvent = THandlerOutEvent<GossipBehaviour>;

/// Why a connection no longer carries gossip.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StreamFailure {
    #[error("the peer sent an invalid or oversized gossipsub RPC: {0}")]
    InvalidRpc(io::Error),
    #[error("the peer does not accept a gossipsub stream")]
    NoOutboundStream,
}

/// Handles the gossip of one connection.
pub(crate) struct Handler {
    inner: Inner,
    /// The events of the peer's latest stream.
    inbound: Option<BoxStream<'static, io::Result<HandlerEvent>>>,
}

impl Handler {
    pub(super) const fn new(inner: Inner) -> Self {
        Self { inner, inbound: None }
    }

    /// Reads the peer's stream. A peer without one may not support gossip, which is no failure.
    fn poll_inbound(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<HandlerEvent, StreamFailure>> {
        let Some(inbound) = &mut self.inbound else {
            return Poll::Pending;
        };
        if matches!(self.inner, Inner::Disabled(_)) {
            self.inbound = None;
            return Poll::Ready(Err(StreamFailure::NoOutboundStream));
        }
        let result = match ready!(inbound.poll_next_unpin(context)) {
            Some(Ok(event)) => return Poll::Ready(Ok(event)),
            Some(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
                Poll::Ready(Err(StreamFailure::InvalidRpc(error)))
            }
            // The peer has ended the stream itself, and can open another.
            Some(Err(_)) | None => Poll::Pending,
        };
        self.inbound = None;
        result
    }
}

impl ConnectionHandler for Handler {
    type FromBehaviour = THandlerInEvent<GossipBehaviour>;
    type ToBehaviour = Result<HandlerEvent, StreamFailure>;
    type InboundProtocol = <Inner as ConnectionHandler>::InboundProtocol;
    type OutboundProtocol = <Inner as ConnectionHandler>::OutboundProtocol;
    type InboundOpenInfo = ();
    type OutboundOpenInfo = ();

    fn listen_protocol(&self) -> SubstreamProtocol<Self::InboundProtocol> {
        self.inner.listen_protocol()
    }

    fn connection_keep_alive(&self) -> bool {
        self.inner.connection_keep_alive()
    }

    fn poll(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<ConnectionHandlerEvent<Self::OutboundProtocol, (), Self::ToBehaviour>> {
        if let Poll::Ready(event) = self.inner.poll(context) {
            return Poll::Ready(event.map_custom(Ok));
        }
        self.poll_inbound(context).map(ConnectionHandlerEvent::NotifyBehaviour)
    }

    fn on_behaviour_event(&mut self, event: Self::FromBehaviour) {
        self.inner.on_behaviour_event(event);
    }

    fn on_connection_event(
        &mut self,
        event: ConnectionEvent<Self::InboundProtocol, Self::OutboundProtocol>,
    ) {
        match event {
            ConnectionEvent::FullyNegotiatedInbound(negotiated) => {
                let Either::Left((rpcs, kind)) = negotiated.protocol;
                // Gossipsub grafts a peer that subscribes only if it knows the peer's version.
                let version = stream::once(future::ok(HandlerEvent::PeerKind(kind)));
                self.inbound = Some(version.chain(rpcs.map_err(io::Error::from)).boxed());
            }
            other => self.inner.on_connection_event(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use libp2p::swarm::handler::DialUpgradeError;
    use libp2p::swarm::{ConnectionId, NetworkBehaviour, StreamUpgradeError};
    use libp2p::{Multiaddr, PeerId};
    use quarry_core::primitives::ChainId;

    use super::super::{Topics, build};
    use super::*;

    fn handler() -> Handler {
        let mut gossip = build(&Topics::new(&ChainId::ZERO)).unwrap();
        let (id, address) = (ConnectionId::new_unchecked(0), Multiaddr::empty());
        let inner =
            gossip.handle_established_inbound_connection(id, PeerId::random(), &address, &address);
        Handler::new(inner.unwrap())
    }

    fn failure(handler: &mut Handler) -> Option<StreamFailure> {
        match handler.poll_inbound(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => result.err(),
            Poll::Pending => None,
        }
    }

    #[tokio::test]
    async fn failed_outbound_streams_are_reported_once_if_the_peer_gossips() {
        for has_inbound in [false, true] {
            let mut handler = handler();
            handler.inbound = has_inbound.then(|| stream::pending().boxed());
            for _ in 0..5 {
                assert!(failure(&mut handler).is_none());
                let error = DialUpgradeError { info: (), error: StreamUpgradeError::Timeout };
                handler.on_connection_event(ConnectionEvent::DialUpgradeError(error));
            }
            let is_reported =
                matches!(failure(&mut handler), Some(StreamFailure::NoOutboundStream));
            assert_eq!(is_reported, has_inbound);
            assert!(failure(&mut handler).is_none());
        }
    }

    #[tokio::test]
    async fn stream_that_the_peer_ends_is_no_failure() {
        for error in [None, Some(io::ErrorKind::UnexpectedEof)] {
            let mut handler = handler();
            handler.inbound = Some(stream::iter(error.map(|kind| Err(kind.into()))).boxed());
            assert!(failure(&mut handler).is_none());
            assert!(handler.inbound.is_none());
        }
    }
}
