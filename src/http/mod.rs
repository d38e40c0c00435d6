//! HTTP connection handling shared by the RPC server and the explorer.
//!
//! - [`serve()`] runs a router with limits on connections, headers and idle time. Only this module
//!   uses `hyper` directly.
//! - [`HostPolicy`] rejects DNS rebinding and cross-origin requests.
//! - [`PermitPool`] limits the number of concurrent blocking handlers.
//! - [`reject_connection`] responds to a connection over the limit, on any TCP listener.

mod guard;
mod places;
mod serve;
mod stream;
#[cfg(test)]
pub(crate) mod testing;
mod waiting;

pub use guard::{HostPolicy, HostRejection};
pub use places::{Permit, PermitPool};
pub use serve::{HEADER_BYTES, Limits, reject_connection, serve};
