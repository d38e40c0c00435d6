//! Adapts printed URLs to a container whose HTTP port is published under another number.
//!
//! `QUARRY_PUBLISHED_PORT` holds the host's port, or 0 if Docker has chosen it. A container cannot
//! find out such a port, so the text then gives the command that does. JSON output is not adapted,
//! because it serves programs in the container.
//!
//! In a network of containers, the host reaches the nodes through the entrance, and
//! `QUARRY_PUBLISHED_EXPLORER` holds the address of the explorer there.

use std::env;
use std::net::{IpAddr, SocketAddr};

use quarry_core::os::interfaces::own_addresses;
use quarry_core::os::pod::is_replica;

/// The value of the variable if Docker has chosen the host's port.
pub(super) const UNKNOWN_PORT: u16 = 0;

/// Returns the host's port, if the variable is set.
pub(super) fn port() -> Option<u16> {
    env::var("QUARRY_PUBLISHED_PORT").ok()?.trim().parse().ok()
}

/// Returns what the user needs to open `local`, a URL of this container's server, on the host.
pub(super) fn url(local: &str) -> String {
    // Docker sets this to the container's ID.
    let container = env::var("HOSTNAME").unwrap_or_else(|_| "CONTAINER".to_owned());
    port().and_then(|port| adapt(local, port, &container)).unwrap_or_else(|| local.to_owned())
}

/// Returns the URL of the entrance's page "Connect", if its published address is known.
pub(super) fn connect_page() -> Option<String> {
    let address: SocketAddr = env::var("QUARRY_PUBLISHED_EXPLORER").ok()?.trim().parse().ok()?;
    Some(format!("http://{address}/connect"))
}

/// Whether this container is one of a network, which the host reaches through its entrance.
pub(super) fn is_behind_entrance() -> bool {
    is_replica() || connect_page().is_some() || port() == Some(UNKNOWN_PORT)
}

/// Returns a remark to append to `invitation` if it works only inside a network of containers.
/// Otherwise returns an empty string.
pub(super) fn invitation_limit(invitation: &str) -> &'static str {
    if is_behind_entrance() && own_addresses().into_iter().any(|ip| leads_to(invitation, ip)) {
        " (only for other containers)"
    } else {
        ""
    }
}

fn leads_to(invitation: &str, ip: IpAddr) -> bool {
    invitation.contains(&format!("@{ip}:")) || invitation.contains(&format!("/{ip}/"))
}

/// Says how to publish an explorer that listens at `address`, if the image's container hides it.
pub(super) fn explorer_note(address: SocketAddr) -> Option<String> {
    let is_hidden = env::var_os("QUARRY_CONTAINER").is_some() && address.ip().is_loopback();
    let port = address.port();
    is_hidden.then(|| {
        format!(
            "the explorer listens on the container's loopback; to open it from the host, use \
             `docker run -p 127.0.0.1:{port}:{port} … up --explorer-listen 0.0.0.0:{port}`"
        )
    })
}

/// Rewrites the URL `local` for the host's port `published`. If that port is unknown, returns the
/// command that shows it. Returns `None` unless `local` has the form `http://HOST:PORT/PATH`.
fn adapt(local: &str, published: u16, container: &str) -> Option<String> {
    let (authority, path) = local.strip_prefix("http://")?.split_once('/')?;
    let (_, port) = authority.rsplit_once(':')?;
    Some(match (published, path) {
        (UNKNOWN_PORT, "") => format!("for the address, run: docker port {container} {port}"),
        (UNKNOWN_PORT, _) => {
            format!("for the address, run: echo \"$(docker port {container} {port})/{path}\"")
        }
        _ => format!("http://127.0.0.1:{published}/{path}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_has_the_port_of_the_host_or_becomes_a_command() {
        let on = |port| adapt("http://127.0.0.1:7660/#token=t", port, "1a2b").unwrap();
        assert_eq!(on(9000), "http://127.0.0.1:9000/#token=t");
        assert!(on(0).ends_with(r#"run: echo "$(docker port 1a2b 7660)/#token=t""#));
    }

    #[test]
    fn invitation_leads_only_to_its_whole_address() {
        let leads = |invitation, ip: &str| leads_to(invitation, ip.parse().unwrap());
        assert!(leads("ab@10.0.0.2:7667", "10.0.0.2"));
        assert!(leads("ab@/ip6/fd00::2/tcp/7667", "fd00::2"));
        assert!(!leads("ab@10.0.0.20:7657", "10.0.0.2"));
    }
}
