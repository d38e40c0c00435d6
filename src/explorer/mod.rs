//! The block explorer: read-only web pages, metrics, health checks and an event stream, served on a
//! dedicated port.
//!
//! [`serve`] runs on a listener bound by the caller until its cancellation token is triggered. No
//! route modifies the node. Only live updates need JavaScript.
//!
//! | Module | Purpose |
//! |---|---|
//! | `server` | routes, limits, security headers and the state shared by handlers |
//! | `pages` | HTML pages and the fork tree |
//! | `health` | `/healthy` and `/ready` |
//! | `metrics`, `counters` | `/metrics` and the event counters behind it |
//! | `events` | `/events`, the node's event stream |
//! | `format` | formatting of times, numbers and untrusted bytes |

mod counters;
mod events;
mod format;
mod health;
mod metrics;
mod pages;
mod server;

#[cfg(test)]
mod tests;

pub use server::{ExplorerConfig, ExplorerContext, serve};
