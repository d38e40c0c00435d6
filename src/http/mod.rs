//! HTTP connection handling shared by the RPC server and the explorer.
//!
//! - [`serve()`] runs a router with limits on connections, headers and idle time. Only this module
//!   uses `hyper` directly.
//! - [`HostPolicy`] rejects DNS rebinding and cross-origin requests.
//! - [`PermitPool`] limits the number of concurrent blocking handlers.
//! - [`reject_connection`] responds to a connection over the limit, on any TCP listener.

mod compat;
mod host_policy;
mod idle;
mod permits;
mod serve;
#[cfg(test)]
pub(crate) mod testing;
mod write_timeout;

#[allow(deprecated)]
pub use compat::*;
pub use host_policy::{HostPolicy, HostRejection};
pub use permits::{Permit, PermitPool};
pub use serve::{HEADER_BYTES, Limits, reject_connection, serve};
