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

pub(super) use plan::END;
pub(crate) use plan::{Behaviour, LAST_BLOCKS, SECOND};
pub(super) use world::Report;
pub(crate) use world::World;
