//! Adapts printed URLs to a container whose HTTP port is published under another number.
//!
//! `QUARRY_PUBLISHED_PORT` holds the host's port, or 0 if Docker has chosen it. A container cannot
//! find out such a port, so the text then gives the command that does. JSON output is not adapted,
//! because it serves programs in the container.

use std::env;
use std::net::SocketAddr;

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
}
