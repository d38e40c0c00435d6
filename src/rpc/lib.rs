//! Owns the JSON-RPC interface: a server with Bitcoin Core's methods, and a client for it.
//!
//! [`router`] handles the requests of a listener that the node owns.
//! Handlers run on blocking threads: they parse arguments, call a service and format the result.
//! Clients authenticate with the cookie written by [`Cookie::create`], or as an [`RpcUser`].
//! [`Client::find`] locates a local node for the CLI.
//!
//! | module | contents |
//! |---|---|
//! | `server` | HTTP, authentication, resource limits, JSON-RPC framing and batches |
//! | `client` | the blocking client, `node.json`, command-line arguments |
//! | `in_process` | the same methods without a server, for commands that run without a node |
//! | `schema` | method and parameter definitions, argument binding, OpenRPC, `docs/rpc.md` |
//! | `methods` | the method table and handlers, one module per help category |
//! | `results` | the type of each result, whose doc comments are its help text |
//! | `requests` | the typed calls that the CLI and the lab make |
//! | `json` | conversions between JSON and amounts, blocks, transactions and descriptors |
//! | `context` | the node services and settings available to handlers |
//! | `settings` | the fixed settings that `getnodeinfo` reports |
//! | `error` | error codes, and the mapping from other crates' errors |

#![warn(unreachable_pub)]

mod client;
mod context;
mod error;
mod in_process;
mod json;
mod methods;
pub mod requests;
mod restart;
pub mod results;
mod schema;
mod server;
mod settings;

#[cfg(test)]
mod tests;

pub use client::cli_params::{named_params, positional_params};
pub use client::node_file::NodeFile;
pub use client::{Client, ClientError};
pub use context::{RpcContext, sync_wallets};
pub use error::{RpcError, code};
pub use schema::openrpc::openrpc;
pub use schema::reference::reference;
pub use server::active_calls::ActiveCalls;
pub use server::cookie::{Cookie, CookieError};
pub use server::long_polls::LongPolls;
pub use server::users::RpcUser;
pub use server::{RpcConfig, limits, router};
pub use settings::FixedSettings;

pub use in_process::InProcess;
pub use methods::is_method;
pub use restart::{ClockChange, Restart};
#[cfg(test)]
pub(crate) use server::MAX_BODY;

#[cfg(test)]
#[ctor::ctor(unsafe)]
fn use_small_limits() {
    quarry_core::util::limits::enter_unit_tests();
}
