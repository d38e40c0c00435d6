//! The part of `NetworkBehaviour` that is the same for all behaviours that open no streams.

/// Expands to the handler type and the connection methods, inside an `impl NetworkBehaviour`.
macro_rules! without_streams {
    () => {
        type ConnectionHandler = libp2p::swarm::dummy::ConnectionHandler;

        fn handle_established_inbound_connection(
            &mut self,
            _: libp2p::swarm::ConnectionId,
            _: libp2p::PeerId,
            _: &libp2p::Multiaddr,
            _: &libp2p::Multiaddr,
        ) -> Result<Self::ConnectionHandler, libp2p::swarm::ConnectionDenied> {
            Ok(libp2p::swarm::dummy::ConnectionHandler)
        }

        fn handle_established_outbound_connection(
            &mut self,
            _: libp2p::swarm::ConnectionId,
            _: libp2p::PeerId,
            _: &libp2p::Multiaddr,
            _: libp2p::core::Endpoint,
            _: libp2p::core::transport::PortUse,
        ) -> Result<Self::ConnectionHandler, libp2p::swarm::ConnectionDenied> {
            Ok(libp2p::swarm::dummy::ConnectionHandler)
        }

        fn on_connection_handler_event(
            &mut self,
            _: libp2p::PeerId,
            _: libp2p::swarm::ConnectionId,
            event: std::convert::Infallible,
        ) {
            match event {}
        }
    };
}

pub(super) use without_streams;
