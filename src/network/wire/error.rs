//! Errors from decoding P2P messages.

use quarry_core::primitives::DecodeError;
use thiserror::Error;

/// A message violates the schema or a limit. This is always misbehavior by the sender.
#[derive(Debug, Error)]
pub enum WireError {
    /// The bytes are not valid protobuf for the schema.
    #[error("malformed protobuf: {0}")]
    Protobuf(#[from] prost::DecodeError),
    /// A compressed field cannot be inflated to its stated size.
    #[error("malformed deflate stream: {0}")]
    Deflate(std::io::Error),
    /// A gossip message is not in its canonical encoding.
    #[error("non-canonical message encoding")]
    NotCanonical,
    /// A fixed-length field has the wrong length.
    #[error("{field} has {found} bytes instead of {expected}")]
    Length {
        /// Name of the field.
        field: &'static str,
        /// The required length in bytes.
        expected: usize,
        /// The actual length in bytes.
        found: usize,
    },
    /// A field or list exceeds its protocol limit.
    #[error("{field}: {found} is over the limit of {limit}")]
    TooLarge {
        /// Name of the field.
        field: &'static str,
        /// The limit, in entries or bytes.
        limit: usize,
        /// The actual size, in the same unit.
        found: usize,
    },
    /// A required list is empty, or a required field is absent.
    #[error("{0} is missing")]
    Missing(&'static str),
    /// An embedded block, header or transaction is malformed.
    #[error("{what}: {source}")]
    Consensus {
        /// The kind of item being decoded.
        what: &'static str,
        /// The deserialization error.
        source: DecodeError,
    },
}
