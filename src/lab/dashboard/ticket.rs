//! One-time tickets, by which the browser that `--open` starts gets the lab's control token.
//!
//! Every user of a machine can read a browser's arguments, so they must not hold the token. A
//! private file would not reach a browser in a sandbox, or one on the Windows side of WSL. The
//! arguments therefore hold a ticket, which works once, and only for the lab's user on the lab's
//! machine.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use quarry_core::os::sockets::is_of_another_user;
use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;
use subtle::ConstantTimeEq;

use crate::class::random_token;
use crate::directory::Endpoint;

/// How long a browser has to start. If it never does, the ticket ends after this time.
const LIFETIME: Duration = Duration::from_secs(300);

/// The ticket of a lab with its expiry, if the lab has issued one. Clones share it.
#[derive(Clone, Default)]
pub struct Ticket(Arc<Mutex<Option<(String, Instant)>>>);

impl Ticket {
    /// Returns a URL that leads a browser to the dashboard with its controls.
    pub fn issue(&self, endpoint: &Endpoint) -> Result<String, LabError> {
        let ticket = random_token()?;
        let url = format!("{}open/{ticket}", endpoint.url);
        *lock(&self.0) = Some((ticket, Instant::now() + LIFETIME));
        Ok(url)
    }

    /// Consumes the ticket and returns true, if it equals `given`, has not expired, and `is_allowed`
    /// agrees.
    pub(super) fn redeem(
        &self,
        given: &str,
        now: Instant,
        is_allowed: impl FnOnce() -> bool,
    ) -> bool {
        let is_valid = |(ticket, expiry): &mut (String, Instant)| {
            bool::from(ticket.as_bytes().ct_eq(given.as_bytes())) && now < *expiry && is_allowed()
        };
        lock(&self.0).take_if(is_valid).is_some()
    }
}

/// Returns false for a connection from another machine and, on Linux, for one of another user.
pub(super) fn is_own_connection(client: SocketAddr, server: SocketAddr) -> bool {
    let ip = client.ip().to_canonical();
    (ip.is_loopback() || ip == server.ip()) && !is_of_another_user(client.port(), server.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticket_works_once_and_in_time_and_outlasts_rejected_attempts() {
        let (ticket, now) = (Ticket::default(), Instant::now());
        assert!(!ticket.redeem("", now, || true));
        *lock(&ticket.0) = Some(("right".to_owned(), now + LIFETIME));
        assert!(!ticket.redeem("wrong", now, || true));
        assert!(!ticket.redeem("right", now, || false));
        assert!(!ticket.redeem("right", now + LIFETIME, || true));
        assert!(ticket.redeem("right", now, || true));
        assert!(!ticket.redeem("right", now, || true));
    }

    #[test]
    fn only_this_machine_may_use_a_ticket() {
        for (client, server, is_own) in [
            ("127.0.0.1:1", "0.0.0.0:2", true),
            ("[::ffff:127.0.0.1]:1", "[::]:2", true),
            ("192.0.2.7:1", "192.0.2.7:2", true),
            ("192.0.2.8:1", "192.0.2.7:2", false),
            ("192.0.2.8:1", "0.0.0.0:2", false),
        ] {
            let found = is_own_connection(client.parse().unwrap(), server.parse().unwrap());
            assert_eq!(found, is_own, "{client} {server}");
        }
    }
}
