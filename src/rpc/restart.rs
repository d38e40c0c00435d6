//! Lets `restoresnapshot` ask the node to restart its components.

use quarry_http::Server;
use tokio::sync::watch;

/// What the restarted node does with its clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClockChange {
    /// Leave the clock as it is.
    Keep,
    /// Set this mock time; 0 is the system clock.
    Set(u64),
}

/// A request to restart the node's components while its HTTP servers keep running. Clones share the
/// request.
#[derive(Debug, Clone, Default)]
pub struct Restart {
    /// The HTTP servers that hold new requests back during the restart.
    servers: Vec<Server>,
    /// `None` until a restart is requested.
    request: watch::Sender<Option<ClockChange>>,
}

impl Restart {
    /// Creates a restart during which `servers` hold their requests.
    pub fn new(servers: Vec<Server>) -> Self {
        Self { servers, request: watch::Sender::default() }
    }

    /// Whether a request would be acted on. It would not for the default value, which is used where
    /// no node supervises the RPC methods.
    pub(super) const fn is_possible(&self) -> bool {
        !self.servers.is_empty()
    }

    /// Requests the restart. No HTTP request that arrives after this call sees the old state.
    pub(super) fn request(&self, clock: ClockChange) {
        self.servers.iter().for_each(Server::hold_requests);
        self.request.send_replace(Some(clock));
    }

    /// Completes once a restart has been requested.
    pub async fn requested(&self) {
        // `self` holds the sender, so the channel cannot close.
        let _ = self.request.subscribe().wait_for(Option::is_some).await;
    }

    /// Returns the clock change of the last restart request, or `Keep` if there has been none.
    pub fn clock(&self) -> ClockChange {
        self.request.borrow().unwrap_or(ClockChange::Keep)
    }
}
