//! The block explorer: web pages, the Esplora API, metrics, health checks and an event stream,
//! served on a dedicated port.
//!
//! `application` returns the routes, which a node serves. Users of the library call [`serve`]. Only
//! the API's broadcast and faucet endpoints modify the node.
//!
//! | Module | Purpose |
//! |---|---|
//! | `server`, `error` | routes, limits, security headers and the state shared by handlers |
//! | `pages` | HTML pages |
//! | `esplora` | `/api`, the Esplora API |
//! | `index` | the index of spends, script hashes and address totals, built on demand |
//! | `mempool_log` | what the mempool's events add to its own indexes |
//! | `regtest` | the tools and the well-known addresses of a development chain |
//! | `spent`, `script` | the outputs that a transaction spends; script disassembly |
//! | `health` | `/healthy` and `/ready` |
//! | `metrics`, `counters` | `/metrics` and the event counters behind it |
//! | `events` | `/events`, the node's event stream |
//! | `format` | formatting of times, numbers and untrusted bytes |
//! | `compat` | [`serve`] and its configuration |

mod compat;
mod counters;
mod error;
mod esplora;
mod events;
mod format;
mod health;
mod index;
mod mempool_log;
mod metrics;
mod pages;
mod regtest;
mod script;
mod server;
mod spent;

#[cfg(test)]
mod tests;

pub use compat::{ExplorerConfig, serve};
pub(crate) use esplora::{BroadcastPolicy, CorsOrigin};
pub(crate) use events::{StreamEvent, StreamRecord};
pub use server::ExplorerContext;
pub(crate) use server::{Config, application, limits};
