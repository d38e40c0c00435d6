//! The dashboard's HTTP server, with the page, the event log, the control API and the explorers; and
//! the CLI's client for it.
//!
//! Anyone who can reach the port can watch, unless the lab has a class. An action needs the token, or
//! a student's for that student's node. Every request must pass the `Host` and `Origin` checks, so
//! that no other site can use the viewer's browser.

mod addresses;
mod audience;
mod class;
mod client;
mod events;
mod explorers;
mod metrics;
mod open;
mod privacy;
pub(crate) mod replay;
mod response;
mod routes;
mod server;
mod site;
mod ticket;

pub use client::Client;
pub(crate) use server::Dashboard;
pub use site::Access;
pub use ticket::Ticket;
