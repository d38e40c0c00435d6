//! The `entrance` command: the Docker Compose service that owns the published ports, and forwards
//! them to one replica (a container that runs a node). The ports thus stay the same when containers
//! are replaced or scaled.

use std::fs::{File, TryLockError};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs};
use std::path::Path;

use quarry_http::{Traffic, forward};
use tokio::net::TcpListener;

use crate::cli::error::{CliResult, Context as _};
use crate::cli::foreground::run_with_workers;
use crate::cli::published;
use crate::cli::term::output::Output;

/// The ports of P2P, RPC and the explorer, each with the kind of traffic that it carries.
const PORTS: [(u16, Traffic); 3] =
    [(7667, Traffic::Bytes), (7668, Traffic::Http), (7669, Traffic::Http)];

/// The page that says how to connect, as this container reaches it.
const CONNECT_PAGE: &str = "http://127.0.0.1:7669/connect";

/// Forwards the ports to the replica that `host_file` names, until a signal arrives.
pub(super) fn run(host_file: &Path) -> CliResult {
    run_with_workers(1, |stop| async move {
        for (port, traffic) in PORTS {
            let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))
                .await
                .or_fail_to(format!("listen on port {port}"))?;
            let file = host_file.to_owned();
            tokio::spawn(forward(listener, traffic, move || locate(&file, port)));
        }
        let page = published::connect_page().unwrap_or_else(|| published::url(CONNECT_PAGE));
        Output::new(false).note(format_args!("Connect: {page}"));
        stop.cancelled().await;
        Ok(())
    })
}

/// Resolves the host name in `host_file`. A replica locks that file while it runs. The name in an
/// unlocked file is stale, and could lead to any host.
fn locate(host_file: &Path, port: u16) -> io::Result<SocketAddr> {
    let down = || io::Error::other("the node is not running");
    let file = File::open(host_file).map_err(|_| down())?;
    let Err(TryLockError::WouldBlock) = file.try_lock_shared() else {
        return Err(down());
    };
    let host = io::read_to_string(file)?;
    (host.trim(), port).to_socket_addrs()?.find(SocketAddr::is_ipv4).ok_or_else(down)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_running_replica_is_located() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node-1.host");
        assert!(locate(&path, 7).is_err());
        std::fs::write(&path, "127.0.0.9\n").unwrap();
        assert!(locate(&path, 7).is_err());
        let held = File::open(&path).unwrap();
        held.lock().unwrap();
        assert_eq!(locate(&path, 7).unwrap().to_string(), "127.0.0.9:7");
    }
}
