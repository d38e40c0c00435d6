//! The messages that pass between the codec and the service.

use super::meter::ReceivedBytes;
use crate::wire::{Extension, HintedBlocks, Protocol, Request, Response};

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
    pub(crate) extension: Option<Extension>,
    pub(crate) version: Version,
    /// For our own requests, the codec counts the bytes of the response here.
    pub(crate) response_bytes: ReceivedBytes,
}

impl Envelope {
    pub(crate) fn new(request: Request, version: Version) -> Self {
        Self {
            request,
            extension: None,
            version,
            response_bytes: ReceivedBytes::default(),
        }
    }

    pub(crate) fn with(self, extension: Option<Extension>) -> Self {
        Self { extension, ..self }
    }
}

/// A decoded request, or the reason that it is malformed. libp2p emits no event for a request that
/// the codec fails, so errors travel as values to let the service penalize the sender.
pub(crate) type Received = Result<Envelope, String>;

/// A response to or from a peer.
#[derive(Debug)]
pub(crate) enum Reply {
    Message(Response),
    /// A response with an optional field.
    Extended(Response, Extension),
    /// A version 2 blocks response, as a server sends it.
    HintedBlocks(HintedBlocks),
    /// A blocks response as a requester receives it. It is not decoded yet, because that would
    /// occupy the executor for too long.
    EncodedBlocks(Version, Vec<u8>),
}

impl Reply {
    /// Returns buffers whose concatenation is the encoding.
    pub(super) fn into_pieces(self, protocol: Protocol) -> Vec<Vec<u8>> {
        match self {
            Self::Message(response) => response.into_pieces(protocol),
            Self::Extended(response, extension) => {
                vec![response.encode(protocol), extension.encode()]
            }
            Self::HintedBlocks(response) => response.into_pieces(),
            Self::EncodedBlocks(_, bytes) => vec![bytes],
        }
    }
}

impl From<Response> for Reply {
    fn from(response: Response) -> Self {
        Self::Message(response)
    }
}
