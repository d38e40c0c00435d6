//! The back end that models a network block by block, in virtual time (`docs/reference/model.md`).
//!
//! A run follows from its configuration and its seed alone. Three shortcuts make it fast, and none of
//! them changes a result:
//!
//! - A message is not sent to a node that has the block (`announcement_filter`).
//! - A message that cannot arrive first is not scheduled (`queue`).
//! - A block that nothing can compete with reaches all nodes in one step (`world`).
//!
//! Inside this module, nodes are indexed from 0. `output` converts an index to the node's number,
//! which counts from 1. A "find" is the event that a miner finds a block. The "player" is the code
//! that drives the simulator, and plays a scenario on it.
//!
//! | module | purpose |
//! |---|---|
//! | `time`, `options`, `output` | virtual time; what a caller chooses; the updates for the player |
//! | `blocks`, `node`, `node_chain` | the block tree that all nodes share; one node's state; its fork choice |
//! | `links`, `queue` | the open links with their delays; the messages in flight |
//! | `finds`, `traffic`, `payments` | who finds a block when; its size; the payments in it |
//! | `difficulty`, `ties` | the work of the next block; the side that a miner takes in a tie |
//! | `fetch` | the requests of `announce` and `compact` relay, and their sizes |
//! | `network` | what nodes do with messages: relay, validation and sync |
//! | `announcement_filter`, `catch_up` | the announcements that need no scheduling; the nodes that have yet to sync |
//! | `signed` | real transactions and blocks, for scenarios that show them |
//! | `world`, `actions` | the network with its miners; the lab's actions on it |
//! | `engine` | the order of events, and the back end for the player |
//! | `inspect` | what a live lab looks up |

mod actions;
mod announcement_filter;
mod blocks;
mod catch_up;
mod difficulty;
mod engine;
mod fetch;
mod finds;
mod inspect;
mod links;
mod network;
mod node;
pub mod node_chain;
mod options;
mod output;
mod payments;
mod queue;
mod signed;
#[cfg(test)]
mod tests;
mod ties;
mod time;
mod traffic;
mod world;

pub use engine::Simulator;
pub use finds::GivenFind;
pub use options::{Options, Shortcuts};

pub use crate::model::config::SAMPLED_ARRIVALS;
