//! The libp2p transport stack: TCP, an optional pre-shared key, Noise, link shaping and Yamux, with
//! optional QUIC alongside. All connections pass through bandwidth accounting.

mod bandwidth;
mod failure;
mod frames;
mod go_away;
mod handshakes;
mod muxer;
mod psk;
mod shaping;
mod unread;

use std::io;

use futures::future::Either;
use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::Boxed;
use libp2p::core::transport::timeout::{TransportTimeout, TransportTimeoutError};
use libp2p::core::upgrade;
use libp2p::identity::Keypair;
use libp2p::pnet::PnetError;
use libp2p::{PeerId, Transport as _, noise, quic, tcp};

use super::NetworkError;
use super::limits::{
    CONNECT_TIMEOUT, QUIC_CONNECTION_BYTES, QUIC_STREAM_BYTES, QUIC_TIMEOUT, YAMUX_STREAMS,
};
use failure::TcpError;
use muxer::Yamux;

pub(super) use bandwidth::Bandwidth;
pub use bandwidth::ByteCounts;
pub(super) use failure::{is_handshake_aborted, short_reason, why_unreachable};
pub(super) use handshakes::Handshakes;
pub(super) use psk::NetworkKey;
pub(crate) use psk::NetworkKeyError;
pub use psk::{check_network_key, create_network_key};
pub(super) use shaping::Shaper;

/// Fails if QUIC is enabled in a private network.
pub(super) const fn check_quic(
    with_quic: bool,
    network_key: Option<&NetworkKey>,
) -> Result<(), NetworkError> {
    if with_quic && network_key.is_some() {
        return Err(NetworkError::QuicInClosedNetwork);
    }
    Ok(())
}

/// Builds the transport. Must be called inside a tokio runtime.
///
/// # Errors
/// Fails if Noise cannot use the identity key, or if QUIC is enabled in a private network.
pub(crate) fn build(
    key: &Keypair,
    network_key: Option<&NetworkKey>,
    with_quic: bool,
    bandwidth: Bandwidth,
    shaper: Shaper,
) -> Result<Boxed<(PeerId, StreamMuxerBox)>, NetworkError> {
    check_quic(with_quic, network_key)?;
    let noise = noise::Config::new(key).map_err(|error| NetworkError::Setup {
        part: "the Noise transport",
        reason: error.to_string(),
    })?;
    let pnet = network_key.map(NetworkKey::handshake);
    let mut yamux_config = yamux::Config::default();
    yamux_config.set_max_num_streams(YAMUX_STREAMS);

    let sockets = tcp::tokio::Transport::new(tcp::Config::default().nodelay(true));
    let tcp_transport = TransportTimeout::new(sockets, CONNECT_TIMEOUT)
        .map_err(socket_error)
        .and_then(move |socket, _| async move {
            match pnet {
                Some(pnet) => pnet.handshake(socket).await.map(Either::Left),
                None => Ok::<_, PnetError>(Either::Right(socket)),
            }
        })
        .upgrade(upgrade::Version::V1Lazy)
        .authenticate(noise)
        .multiplex_ext(move |peer, _| Yamux::new(yamux_config, shaper.link(*peer)))
        .map(|(peer, connection), _| (peer, StreamMuxerBox::new(connection)))
        .map_err(|error| {
            // The error is a nest of `Either`s, one for each handshake: Yamux, Noise and the
            // pre-shared key. In each, `Left` holds the error of the layer below, so three lefts
            // lead to the socket.
            let below_yamux = error.as_ref().left();
            let below_noise = below_yamux.and_then(|error| error.as_ref().left());
            let is_socket_error = below_noise.is_some_and(|error| error.is_left());
            if is_socket_error { TcpError::socket(&error) } else { TcpError::handshake(&error) }
        });

    let transport = if with_quic {
        quic::tokio::Transport::new(quic_config(key))
            .map(|(peer, connection), _| (peer, StreamMuxerBox::new(connection)))
            .or_transport(tcp_transport)
            .map(|either, _| either.into_inner())
            .boxed()
    } else {
        tcp_transport.boxed()
    };

    // Count at this one layer, so that TCP and QUIC are measured alike.
    let counted = transport.map(move |(peer, connection), _| {
        let counted = bandwidth.count(peer, connection);
        (peer, StreamMuxerBox::new(counted))
    });
    Ok(counted.boxed())
}

fn socket_error(error: TransportTimeoutError<io::Error>) -> io::Error {
    match error {
        TransportTimeoutError::Timeout => {
            io::Error::other(format!("timed out after {CONNECT_TIMEOUT:?}"))
        }
        TransportTimeoutError::TimerError(error) | TransportTimeoutError::Other(error) => error,
    }
}

fn quic_config(key: &Keypair) -> quic::Config {
    let mut config = quic::Config::new(key);
    config.handshake_timeout = QUIC_TIMEOUT;
    config.max_concurrent_stream_limit = YAMUX_STREAMS.try_into().unwrap_or(u32::MAX);
    config.max_stream_data = QUIC_STREAM_BYTES;
    config.max_connection_data = QUIC_CONNECTION_BYTES;
    config
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::create_network_key;

    #[tokio::test]
    async fn quic_is_rejected_in_a_private_network() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("network.key");
        create_network_key(&path).unwrap();
        let network_key = NetworkKey::load(&path).unwrap();
        let identity = Keypair::generate_ed25519();
        let build =
            |key, quic| build(&identity, key, quic, Bandwidth::default(), Shaper::new(quic));
        let refused = build(Some(&network_key), true);
        assert!(matches!(refused, Err(NetworkError::QuicInClosedNetwork)));
        assert!(build(Some(&network_key), false).is_ok() && build(None, true).is_ok());
    }
}
