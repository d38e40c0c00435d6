//! JSON-RPC server with Bitcoin Core's methods, and a client for it.
//!
//! [`serve`] handles requests on a listener bound by the caller until its token is cancelled.
//! Handlers run on blocking threads: they parse arguments, call a service and format the result.
//! Clients authenticate with the cookie written by [`Cookie::create`], or as an [`RpcUser`].
//! [`Client::find`] locates a local node for the CLI.
//!
//! | module | contents |
//! |---|---|
//! | `server` | HTTP, authentication, resource limits, JSON-RPC framing and batches |
//! | `client` | the blocking client, `node.json`, command-line arguments |
//! | `schema` | method and parameter definitions, argument binding, OpenRPC, `docs/rpc.md` |
//! | `methods` | the method table and handlers, one module per help category |
//! | `json` | conversions between JSON and amounts, blocks, transactions and descriptors |
//! | `context` | the node services available to handlers |
//! | `error` | error codes, and the mapping from other modules' errors |

mod active;
mod amount;
mod answer_room;
mod arguments;
mod block_stats;
mod client;
mod context;
mod cookie;
mod describe;
mod error;
mod method;
mod methods;
mod node_file;
mod one_state;
mod openrpc;
mod param;
mod payments;
mod protocol;
mod raw_transaction;
mod reference;
mod repeated;
mod scan_objects;
mod script_text;
mod server;
mod shape;
mod text_params;
mod users;
mod wallet_service;

#[cfg(test)]
mod tests;

pub use active::ActiveCalls;
pub use client::{Client, ClientError};
pub use context::{LongPolls, RpcContext};
pub use cookie::{COOKIE_FILE, Cookie, CookieError};
pub use error::{RpcError, code};
pub use node_file::{NODE_FILE, NodeFile};
pub use openrpc::openrpc;
pub use reference::reference;
pub use server::{MAX_BODY, RpcConfig, serve};
pub use text_params::{named_params, positional_params};
pub use users::{NewUserError, RpcUser, UserError};
pub use wallet_service::{WalletService, check_startup_wallets, sync_wallets};
