//! `/open/TICKET`: gives the token to the browser that `--open` has started.
//!
//! Every user of a machine can read a browser's arguments, so they must not hold the token. A private
//! file would not reach a browser in a sandbox, or one on the Windows side of WSL. The arguments
//! therefore hold a ticket, which works once, and only for the lab's user on the lab's machine.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::extract::{ConnectInfo, Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;
use subtle::ConstantTimeEq;
use tokio::task::spawn_blocking;

use super::server::random_token;
use super::site::Site;
use crate::directory::Endpoint;

/// How long a browser has to start. If it never does, the ticket ends after this time.
const LIFETIME: Duration = Duration::from_secs(300);

/// The ticket of a lab, if it has issued one. Clones share it.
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

    /// Uses the ticket up if it is `given`, and `is_allowed` agrees.
    fn redeem(&self, given: &str, now: Instant, is_allowed: impl FnOnce() -> bool) -> bool {
        let is_valid = |(ticket, end): &mut (String, Instant)| {
            bool::from(ticket.as_bytes().ct_eq(given.as_bytes())) && now < *end && is_allowed()
        };
        lock(&self.0).take_if(is_valid).is_some()
    }
}

pub(super) async fn open(
    State(site): State<Arc<Site>>,
    ConnectInfo(client): ConnectInfo<SocketAddr>,
    Path(given): Path<String>,
) -> Response {
    let (ticket, listen) = (site.ticket.clone(), site.endpoint.listen);
    let is_allowed = move || listen.is_some_and(|server| is_own_connection(client, server));
    let redeemed = spawn_blocking(move || ticket.redeem(&given, Instant::now(), is_allowed));
    if redeemed.await.unwrap_or(false) {
        return Redirect::to(&format!("../#token={}", site.endpoint.token)).into_response();
    }
    let text = "This link works only once, for the user who started the lab. Open the URL that \
                `quarry network status` prints.\n";
    (StatusCode::FORBIDDEN, text).into_response()
}

/// Returns false for a connection from another machine and, on Linux, for one of another user.
fn is_own_connection(client: SocketAddr, server: SocketAddr) -> bool {
    let ip = client.ip().to_canonical();
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(fs::read_to_string);
    let sockets: String = tables.into_iter().flatten().collect();
    let user = fs::metadata("/proc/self").map_or(0, |process| process.uid());
    // Root can read the token anyway, and relays the connections of a browser outside WSL.
    (ip.is_loopback() || ip == server.ip())
        && owners(&sockets, client.port(), server.port()).all(|owner| [user, 0].contains(&owner))
}

/// Returns the user IDs of the sockets that connect two ports, from a table of proc_net(5).
fn owners(sockets: &str, from: u16, to: u16) -> impl Iterator<Item = u32> {
    let port = |address: &str| u16::from_str_radix(address.rsplit_once(':')?.1, 16).ok();
    sockets.lines().filter_map(move |line| {
        let fields: Vec<_> = line.split_whitespace().collect();
        let [_, local, remote, _, _, _, _, owner, ..] = fields[..] else {
            return None;
        };
        ((port(local)?, port(remote)?) == (from, to)).then_some(owner.parse().ok()?)
    })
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
