//! Scenarios, the simulator that can play them, and their reports. It needs no node.
//!
//! A scenario sends actions to a back end, and reads one event log from it. [`model::backend`]
//! defines that boundary. `docs/dev/architecture.md` describes the modules.

#![warn(unreachable_pub)]

pub mod error;
pub mod live;
pub mod model;
#[cfg(unix)]
pub mod program;
pub mod report;
pub mod scenario;
pub mod simulator;
pub mod statistics;
