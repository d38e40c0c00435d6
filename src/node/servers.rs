//! The node's sockets and HTTP servers. To restore a snapshot, the node restarts its other
//! components, while these stay open. An application is the set of routes that a server currently
//! serves.

use std::convert::Infallible;
use std::{env, io};

use quarry_explorer::Ports;
use quarry_http::Server;
use quarry_rpc::Restart;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::config::ports::{self, Bound, Service};
use super::config::{Config, Endpoints, StratumSettings};
use super::p2p_ports::P2pPorts;
use super::start_error::{StartError, system_error};

/// The sockets of all services, before any server uses them.
pub(super) struct Sockets {
    rpc: Bound,
    explorer: Bound,
    stratum: Option<Bound>,
    p2p: P2pPorts,
}

impl Sockets {
    pub(super) fn bind(config: &Config) -> Result<Self, StartError> {
        // A default port must not take a port that is explicitly configured for a service bound
        // later.
        let is_configured = |address| config.is_configured(address);
        let bind = |service, listen| {
            ports::bind_unless(service, listen, config.port_offset, is_configured)
        };
        let bind_stratum = |stratum: StratumSettings| bind(Service::Stratum, stratum.listen);
        Ok(Self {
            rpc: bind(Service::Rpc, config.rpc_listen)?,
            explorer: bind(Service::Explorer, config.explorer_listen)?,
            stratum: config.stratum.map(bind_stratum).transpose()?,
            p2p: P2pPorts::reserve(config)?,
        })
    }

    fn endpoints(&self) -> Endpoints {
        let busy_defaults = [
            (Service::P2p, self.p2p.busy_default),
            (Service::Rpc, self.rpc.busy_default),
            (Service::Explorer, self.explorer.busy_default),
            (Service::Stratum, self.stratum.as_ref().and_then(|bound| bound.busy_default)),
        ];
        Endpoints {
            p2p: self.p2p.primary_address(),
            rpc: self.rpc.address,
            explorer: self.explorer.address,
            stratum: self.stratum.as_ref().map(|bound| bound.address),
            busy_defaults: busy_defaults
                .into_iter()
                .filter_map(|(service, port)| port.map(|port| (service, port)))
                .collect(),
        }
    }
}

/// The HTTP servers, and the sockets of the other services. Dropping this closes all sockets and
/// connections.
pub(super) struct Servers {
    pub(super) rpc: Server,
    pub(super) explorer: Server,
    /// Each start of the Stratum server accepts on a clone of this socket.
    pub(super) stratum: Option<Bound>,
    pub(super) p2p: P2pPorts,
    pub(super) endpoints: Endpoints,
}

impl Servers {
    /// Binds all ports. HTTP requests wait until their application is installed.
    pub(super) fn bind(config: &Config, connections: usize) -> Result<Self, StartError> {
        let sockets = Sockets::bind(config)?;
        let endpoints = sockets.endpoints();
        let Sockets { rpc, explorer, stratum, p2p } = sockets;
        let rpc = TcpListener::from_std(rpc.listener).map_err(system_error("the RPC"))?;
        let explorer =
            TcpListener::from_std(explorer.listener).map_err(system_error("the explorer"))?;
        let connections = Some(connections);
        Ok(Self {
            rpc: Server::start(|app, stop| {
                quarry_http::serve("rpc", rpc, app, quarry_rpc::limits(connections), stop)
            }),
            explorer: Server::start(|app, stop| {
                quarry_http::serve_browsers(
                    "explorer",
                    explorer,
                    app,
                    quarry_explorer::limits(connections),
                    stop,
                )
            }),
            stratum,
            p2p,
            endpoints,
        })
    }

    /// Returns a listener for the Stratum server, if that is enabled.
    pub(super) fn stratum_listener(&self) -> io::Result<Option<TcpListener>> {
        let listen = |bound: &Bound| TcpListener::from_std(bound.listener.try_clone()?);
        self.stratum.as_ref().map(listen).transpose()
    }

    /// Returns the ports for the explorer's page `/connect`. A container cannot see its published
    /// ports, so Compose and Helm name the entrance's in a variable.
    pub(super) fn ports(&self) -> Ports {
        let published_p2p = env::var("QUARRY_PUBLISHED_P2P").ok();
        Ports {
            p2p: self.p2p.addresses.clone(),
            rpc: self.endpoints.rpc.port(),
            explorer: self.endpoints.explorer.port(),
            is_container: env::var_os("QUARRY_CONTAINER").is_some(),
            published_p2p: published_p2p.and_then(|address| address.trim().parse().ok()),
        }
    }

    /// Returns a new handle with which an RPC call can request a restart of the node.
    pub(super) fn restart(&self) -> Restart {
        Restart::new(vec![self.rpc.clone(), self.explorer.clone()])
    }

    /// Returns a task that ends with `cancel`, or earlier if one of the HTTP servers does.
    pub(super) fn supervise(
        &self,
        cancel: CancellationToken,
    ) -> impl Future<Output = Result<(), Infallible>> + use<> {
        let rpc = self.rpc.clone();
        let explorer = self.explorer.clone();
        async move {
            tokio::select! {
                () = cancel.cancelled() => {}
                () = rpc.stopped() => {}
                () = explorer.stopped() => {}
            }
            Ok(())
        }
    }

    /// Completes when the requests that began before a restart was requested have their responses.
    pub(super) async fn drained(&self) {
        tokio::join!(self.rpc.drained(), self.explorer.drained());
    }

    /// Refuses new clients, and waits for the responses in flight.
    pub(super) async fn close(&mut self) {
        self.stratum = None;
        self.rpc.stop();
        self.explorer.stop();
        tokio::join!(self.rpc.stopped(), self.explorer.stopped());
        self.remove_applications();
    }

    /// Drops the routes of both servers, so that further requests wait. The routes hold handles of
    /// the chain, which would keep the database open.
    fn remove_applications(&self) {
        self.rpc.hold_requests();
        self.explorer.hold_requests();
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        self.rpc.stop();
        self.explorer.stop();
        self.remove_applications();
    }
}
