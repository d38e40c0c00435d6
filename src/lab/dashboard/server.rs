//! Binds, starts and stops the dashboard's HTTP server.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::{fs, io, process};

use quarry_core::os::pod::listen_ip;
use quarry_core::util::log;
use quarry_http::Limits;
use quarry_node::ListenAt;
use quarry_pages::Languages;
use quarry_sim::error::LabError;
use quarry_sim::model::backend::LiveNetwork;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use super::routes::router;
use super::site::{Access, Site};
use crate::class::{Class, random_token};
use crate::directory::{Endpoint, Lab, reachable};

/// The default port. If it is in use, the OS chooses one.
const DEFAULT_PORT: u16 = 7660;
/// Maximum open connections.
const MAX_CONNECTIONS: usize = 512;
/// Additional connections for each seat of a class: a page's requests in flight, and its join.
const CONNECTIONS_PER_STUDENT: usize = 8;

/// The running server. It stops with the lab.
pub(crate) struct Dashboard {
    pub(crate) endpoint: Endpoint,
    lab: Lab,
    task: JoinHandle<()>,
}

impl Dashboard {
    /// Binds the dashboard's port. This comes first, so that a busy port changes nothing.
    pub(crate) async fn bind(at: ListenAt) -> Result<TcpListener, LabError> {
        let ip = listen_ip(at.ip.unwrap_or(Ipv4Addr::LOCALHOST.into()));
        let address = SocketAddr::new(ip, at.port.unwrap_or(DEFAULT_PORT));
        let listener = match TcpListener::bind(address).await {
            Err(error) if at.port.is_none() && error.kind() == io::ErrorKind::AddrInUse => {
                TcpListener::bind((ip, 0)).await
            }
            result => result,
        };
        listener.map_err(LabError::io(format!(
            "listen on {address} for the dashboard (--dashboard-listen)"
        )))
    }

    /// Starts the server, and writes `lab.json` for the CLI.
    pub(crate) fn serve(
        lab: &Lab,
        network: Arc<dyn LiveNetwork>,
        listener: TcpListener,
        access: Access,
        class: Option<Arc<Class>>,
        languages: Arc<Languages>,
    ) -> Result<Self, LabError> {
        let address =
            listener.local_addr().map_err(LabError::io("read the dashboard's address"))?;
        let url = format!("http://{}/", reachable(address));
        let endpoint = Endpoint {
            pid: process::id(),
            chain: network.status(&url).chain,
            url,
            listen: Some(address),
            is_token_given: access.token.is_some(),
            token: match &access.token {
                Some(token) => token.clone(),
                None => random_token()?,
            },
        };
        endpoint.publish(&lab.endpoint_file())?;

        let stop = network.stop_token().clone();
        let seats = class.as_ref().map_or(0, |class| class.settings.size);
        let limits = Limits { connections: MAX_CONNECTIONS + CONNECTIONS_PER_STUDENT * seats };
        if let Some(class) = &class {
            class.set_endpoint(endpoint.clone());
        }
        let site = Site::new(lab.clone(), network, endpoint.clone(), access, class, languages);
        let router = router(Arc::new(site));
        let task = quarry_http::serve_browsers("dashboard", listener, router, limits, stop);
        Ok(Self { endpoint, lab: lab.clone(), task })
    }

    /// Waits for the last responses once the lab is stopping, and removes `lab.json`.
    pub(crate) async fn close(self) {
        if let Err(error) = self.task.await {
            log::error!(%error, "the dashboard server failed");
        }
        // A file that stays is recognised as stale.
        let _ = fs::remove_file(self.lab.endpoint_file());
    }
}
