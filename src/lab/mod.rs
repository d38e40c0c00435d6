//! A network of many nodes: processes that the lab starts, running nodes that it attaches to, or a
//! simulation.
//!
//! The CLI, the dashboard and scenarios send the same actions to a back end, and read one event log
//! from it. [`model::backend`] defines that boundary. This module returns data and errors; `cli`
//! prints them.
//!
//! A row imports only from rows above it, which `tests/architecture.rs` enforces.
//!
//! | module | purpose |
//! |---|---|
//! | `error`, `statistics` | the error type; estimates with confidence intervals |
//! | `model` | actions, events, the desired and the observed state, and the back-end traits |
//! | `directory` | the lab's files and its lock |
//! | `nodes` | the back end of real nodes, which it controls over RPC and follows through `/events` |
//! | `simulator` | the back end that models a network in virtual time |
//! | `scenario` | scenario files, mining strategies and the player, on any back end |
//! | `program` | a strategy that is a program of the user's |
//! | `report` | theory, measurements and result files, from what a player observed |
//! | `class` | students who each control a real node from a browser |
//! | `dashboard` | the HTTP server with the page, on any back end, and the CLI's client for it |
//! | `experiment` | headless runs of a scenario: one, or a sweep |
//! | `session` | a live lab with its dashboard, from its start to its shutdown |

pub(crate) mod class;
pub(crate) mod dashboard;
pub(crate) mod directory;
pub(crate) mod error;
pub(crate) mod experiment;
pub(crate) mod model;
pub(crate) mod nodes;
pub(crate) mod program;
pub(crate) mod report;
pub(crate) mod scenario;
pub(crate) mod session;
pub(crate) mod simulator;
mod statistics;
#[cfg(test)]
mod tests;

pub(crate) use directory::{ERROR_PREFIX, Lab};
pub(crate) use model::config::NODES;
