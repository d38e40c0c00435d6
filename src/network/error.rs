//! Errors of the network layer.

use std::io;
use std::path::PathBuf;

use thiserror::Error;

/// An error that prevents the network from starting, or stops it.
#[derive(Debug, Error)]
pub enum NetworkError {
    /// Another process is listening on the port.
    #[error("cannot listen on {address}: the port is in use; choose another one")]
    PortBusy {
        /// IP and port.
        address: String,
    },
    /// Listening failed for another reason.
    #[error("cannot listen on {address}: {reason}")]
    Listen {
        /// IP and port, or a multiaddress.
        address: String,
        /// The underlying error.
        reason: String,
    },
    /// The identity file exists but is corrupt.
    #[error("the identity file {path} is corrupt ({reason}); delete it to generate a new identity")]
    BadIdentity {
        /// Path of the identity file.
        path: PathBuf,
        /// Why the file cannot be parsed.
        reason: String,
    },
    /// A file could not be read or written.
    #[error("{path}: {source}")]
    File {
        /// Path of the file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The private network's pre-shared key cannot be loaded.
    #[error(transparent)]
    NetworkKey(#[from] super::NetworkKeyError),
    /// QUIC was enabled in a private network, but libp2p supports pre-shared keys only over TCP.
    #[error("--quic cannot be combined with --network-key-file: private networks support only TCP")]
    QuicInClosedNetwork,
    /// The address of a manual peer or bootnode is invalid.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// A configured external address is invalid.
    #[error(
        "invalid --external-address {input}: {reason}; use a reachable host and port, such as \
         203.0.113.5:7667, or the equivalent multiaddr"
    )]
    External {
        /// The address as configured.
        input: String,
        /// Why the address is invalid.
        reason: String,
    },
    /// The transport or a protocol failed to initialize, due to a bug or exhausted system
    /// resources.
    #[error("cannot set up {part}: {reason}")]
    Setup {
        /// The component that failed.
        part: &'static str,
        /// The underlying error.
        reason: String,
    },
    /// The chain has stopped or failed.
    #[error("the chain service has stopped: {0}")]
    Chain(String),
    /// A task of the network panicked.
    #[error("a network task failed: {0}")]
    Task(String),
}

/// A peer address or ban target that cannot be parsed.
#[derive(Debug, Error, Clone, PartialEq, Eq)]
#[error("invalid peer address '{input}': {reason}")]
pub struct AddressError {
    /// The input, truncated if very long.
    pub input: String,
    /// Why the input is invalid, and what is expected instead.
    pub reason: String,
}
