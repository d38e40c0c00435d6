//! Owns the block explorer: web pages, the Esplora API, metrics, health checks and an event stream,
//! served on a dedicated port.
//!
//! [`application`] returns the routes, which a node serves. Only broadcasts and the faucet modify
//! the node.
//!
//! | Module | Purpose |
//! |---|---|
//! | `server`, `body`, `error` | routes, limits and security headers |
//! | `site` | the state that the handlers share |
//! | `access` | the origins that may use the API, and the clients that may broadcast |
//! | `pages` | HTML pages |
//! | `esplora` | `/api`, the Esplora API |
//! | `connect`, `visitor`, `ports` | the network's addresses, as a visitor reaches them |
//! | `faucet`, `wallet_faucet` | the payments behind the form and the API, and their limits |
//! | `index` | the index of spends, script hashes and address totals, built on demand |
//! | `mempool_log` | arrival order, script hashes and removed transactions of the mempool |
//! | `miners` | the miner of each block |
//! | `regtest` | the tools and the well-known addresses of a development chain |
//! | `spent` | the outputs that a transaction spends |
//! | `health` | `/healthy` and `/ready` |
//! | `metrics`, `counters` | `/metrics` and its event counters |
//! | `events` | `/events`, the node's event stream |
//! | `format` | formatting of times, numbers, scripts and untrusted bytes |

#![warn(unreachable_pub)]

mod access;
mod body;
mod connect;
mod counters;
mod error;
mod esplora;
mod events;
mod faucet;
mod format;
mod health;
mod index;
mod mempool_log;
mod metrics;
mod miners;
mod pages;
mod ports;
mod regtest;
mod server;
mod site;
mod spent;
mod visitor;
mod wallet_faucet;

#[cfg(test)]
mod tests;

pub use access::{BroadcastPolicy, CorsOrigin};
pub use events::{StreamEvent, StreamRecord};
pub use ports::Ports;
pub use server::{application, limits};
pub use site::{Config, ExplorerContext};
pub use wallet_faucet::{Faucet, Unpaid};

#[cfg(test)]
#[ctor::ctor(unsafe)]
fn use_small_limits() {
    quarry_core::util::limits::enter_unit_tests();
}
