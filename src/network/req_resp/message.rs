//! The requests that pass between the codec and the service.

use super::meter::ReceivedBytes;
use crate::wire::Request;

/// The version of a request-response protocol. Only `blocks` has a second one, which adds signature
/// hints to the response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Version {
    V1,
    V2,
}

impl Version {
    /// The end of a protocol ID of this version.
    pub(crate) const fn suffix(self) -> &'static str {
        match self {
            Self::V1 => "/1",
            Self::V2 => "/2",
        }
    }
}

/// A request to or from a peer.
#[derive(Debug)]
pub(crate) struct Envelope {
    pub(crate) request: Request,
    pub(crate) version: Version,
    /// For our own requests, the codec counts the bytes of the response here.
    pub(crate) response_bytes: ReceivedBytes,
}

impl Envelope {
    pub(crate) fn new(request: Request, version: Version) -> Self {
        Self { request, version, response_bytes: ReceivedBytes::default() }
    }
}

/// A decoded request, or the reason that it is malformed. libp2p emits no event for a request that
/// the codec fails, so errors travel as values to let the service penalize the sender.
pub(crate) type Received = Result<Envelope, String>;
