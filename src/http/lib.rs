//! Owns the HTTP connections of the RPC server, the explorer and the dashboard, and their limits.
//!
//! - [`serve()`] runs a router with limits on connections, headers and idle time. Only this crate
//!   uses `hyper` directly.
//! - [`serve_browsers`] also compresses responses, and allows larger headers for cookies.
//! - [`asset()`] responds with an embedded file that browsers can revalidate.
//! - [`Server`] keeps connections open while its router is replaced.
//! - [`forward()`] passes connections on to another server.
//! - [`HostPolicy`] rejects DNS rebinding and cross-origin requests.
//! - [`check_parameters`] rejects a misspelled filter.
//! - [`MetricsPage`] writes the format of Prometheus.
//! - [`PermitPool`] limits the number of concurrent blocking handlers.
//! - [`reject_connection`] responds to a connection over the limit, on any TCP listener.

#![warn(unreachable_pub)]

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
#[doc(hidden)]
pub mod testing;

pub use asset::asset;
pub use client::get;
pub use forward::{Traffic, forward};
pub use host_policy::{HostPolicy, Visited};
pub use locality::{client_ip, is_local};
pub use metrics::MetricsPage;
pub use parameters::{LAST_EVENT_ID, check_parameters, last_event_id, query_parameters};
pub use permits::{Permit, PermitPool};
pub use serve::{Limits, reject_connection, serve, serve_browsers};
pub use server::Server;
