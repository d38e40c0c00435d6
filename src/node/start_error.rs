//! [`StartError`]: the reasons why a node does not start.

use std::io;

use quarry_network::NetworkError;

use super::config::ports::PortError;
use super::datadir::open::OpenError;
use super::fd_limit::TooFewFiles;

/// The node could not start. Its stored data is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The file descriptor limit is too low.
    #[error(transparent)]
    Files(#[from] TooFewFiles),
    /// The chain database cannot be opened.
    #[error("{0}")]
    Open(#[from] OpenError),
    /// A listen port cannot be bound.
    #[error(transparent)]
    Port(#[from] PortError),
    /// The P2P network failed to start.
    #[error("{0}")]
    Network(#[from] NetworkError),
    /// The RPC cookie cannot be created.
    #[error(transparent)]
    Cookie(#[from] quarry_rpc::CookieError),
    /// The OS failed to provide a thread, socket or file.
    #[error("cannot start {what}: {source}")]
    System {
        /// The component that was being started.
        what: &'static str,
        /// The OS error.
        source: io::Error,
    },
    /// Shutdown was requested during startup. This is not a failure.
    #[error("shutdown was requested while the node was starting")]
    Stopped,
}

/// Returns a function that wraps an OS error from starting the component `what`.
pub(super) fn system_error(what: &'static str) -> impl Fn(io::Error) -> StartError {
    move |source| StartError::System { what, source }
}
