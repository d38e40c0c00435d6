//! HTTP connection handling shared by the RPC server, the explorer and the dashboard.
//!
//! - [`serve()`] runs a router with limits on connections, headers and idle time. Only this module
//!   uses `hyper` directly.
//! - `serve_browsers` adds compression and room for cookies, and `asset` adds revalidation.
//! - `Server` keeps the connections of either while its router is replaced.
//! - [`forward()`] passes connections on to another server.
//! - [`HostPolicy`] rejects DNS rebinding and cross-origin requests.
//! - [`MetricsPage`] writes the format of Prometheus.
//! - [`PermitPool`] limits the number of concurrent blocking handlers.
//! - [`reject_connection`] responds to a connection over the limit, on any TCP listener.

mod asset;
mod client;
mod compress;
mod forward;
mod host_policy;
mod idle;
mod linger;
mod locality;
mod metrics;
mod parameters;
mod permits;
mod serve;
mod server;
#[cfg(test)]
pub(crate) mod testing;

pub use asset::asset;
pub use client::get;
pub use forward::{Traffic, forward};
pub use host_policy::HostPolicy;
pub(crate) use locality::client_ip;
pub use locality::is_local;
pub use metrics::MetricsPage;
pub use parameters::unknown_parameter;
pub(crate) use permits::Permit;
pub use permits::PermitPool;
pub(crate) use serve::reject_connection;
pub use serve::serve_browsers;
pub use serve::{Limits, serve};
pub(crate) use server::Server;
