//! A deterministic simulation of hosts that run sync, presync and peer scoring. Times are
//! milliseconds.

mod chain;
mod driver;
mod host;
mod links;
mod plan;
mod responses;
mod scripted;
mod traffic;
mod world;

pub use plan::{Behaviour, END, LAST_BLOCKS, SECOND};
pub use world::{Report, World};
