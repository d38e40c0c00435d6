//! Distinguishes a TCP connection that could not be opened from one whose handshake failed.
//!
//! libp2p wraps transport errors in types that hide their kind and skip levels of the chain of
//! sources. Only the root cause can be relied on, so the distinction is stored there.

use std::error::Error;

use libp2p::core::transport::TransportError;
use libp2p::swarm::DialError;
use quarry_core::util::input::truncate;
use thiserror::Error;

use crate::discovery::is_quic;
use crate::limits::DIAL_TIMEOUT;

/// Maximum length of a [`short_reason`].
const MAX_REASON_LEN: usize = 200;

/// The root cause of a failed TCP connection.
#[derive(Debug, Error)]
pub(crate) enum TcpFailure {
    /// The operating system's error, such as a refused connection.
    #[error("{0}")]
    Socket(String),
    /// The pre-shared key, Noise or Yamux handshake failed.
    #[error("{0}")]
    Handshake(String),
}

impl TcpFailure {
    /// The failure behind an error of the whole transport. `None` for QUIC, and for a timeout.
    pub(crate) fn behind<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a Self> {
        root_cause(error).downcast_ref()
    }
}

/// The error type of the TCP transport.
#[derive(Debug, Error)]
#[error("{0}")]
pub(super) struct TcpError(#[source] TcpFailure);

impl TcpError {
    pub(super) fn socket(error: &(dyn Error + 'static)) -> Self {
        Self(TcpFailure::Socket(short_reason(error)))
    }

    pub(super) fn handshake(error: &(dyn Error + 'static)) -> Self {
        Self(TcpFailure::Handshake(short_reason(error)))
    }
}

/// The message of an error's root cause, without an error number.
pub(crate) fn short_reason(error: &(dyn Error + 'static)) -> String {
    let text = root_cause(error).to_string();
    let text = text.split(" (os error").next().unwrap_or_default();
    truncate(text, MAX_REASON_LEN).to_owned()
}

fn root_cause<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    let chain = std::iter::successors(Some(error), |error| (*error).source());
    chain.last().unwrap_or(error)
}

/// Whether the peer has aborted the transport handshake, as it does if too many are in progress.
pub(crate) fn is_handshake_aborted(error: &DialError) -> bool {
    let DialError::Transport(attempts) = error else {
        return false;
    };
    attempts
        .iter()
        .any(|(_, error)| matches!(TcpFailure::behind(error), Some(TcpFailure::Handshake(_))))
}

/// Explains a dial error that suggests a wrong address or network key. `None` for other errors.
pub(crate) fn why_unreachable(error: &DialError) -> Option<String> {
    let handshake_failure = |reason: &str| {
        format!(
            "the handshake failed: {reason}; the node may be down behind a proxy or a published \
             port; otherwise check that both nodes have the same --network-key-file, or none, and \
             that this node's address is not banned"
        )
    };
    match error {
        DialError::Transport(attempts) => {
            let (address, error) = attempts.first()?;
            Some(match (TcpFailure::behind(error), error) {
                (Some(TcpFailure::Socket(reason)), _) => reason.clone(),
                (Some(TcpFailure::Handshake(reason)), _) => handshake_failure(reason),
                (None, TransportError::Other(_)) if !is_quic(address) => {
                    handshake_failure(&format!("timed out after {DIAL_TIMEOUT:?}"))
                }
                (None, _) => short_reason(error),
            })
        }
        DialError::WrongPeerId { obtained, .. } => {
            Some(format!("the node there has peer ID {obtained}"))
        }
        DialError::LocalPeerId { .. }
        | DialError::NoAddresses
        | DialError::DialPeerConditionFalse(_)
        | DialError::Aborted
        | DialError::Denied { .. } => None,
    }
}
