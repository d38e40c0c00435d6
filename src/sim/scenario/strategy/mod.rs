//! Mining strategies as pure state machines.
//!
//! The attacker's miner is an ordinary node without links, so its blocks stay private. A strategy
//! only decides which blocks are carried between that node and the public network. Blocks are
//! found while earlier decisions are still being carried out, so the strategies go by the block
//! tree and not by the order of their inputs.
//!
//! | module | purpose |
//! |---|---|
//! | `moves` | the two chains, the situation that they amount to, and the four choices |
//! | `kind`, `machine` | a strategy with its parameters; a running strategy |
//! | `race`, `selfish`, `rules`, `optimal`, `external` | how each kind chooses |

mod external;
mod kind;
mod machine;
mod moves;
pub(crate) mod optimal;
mod race;
pub(super) mod rules;
mod selfish;
#[cfg(test)]
mod tests;

pub use external::Program;
pub(crate) use external::{Clock, NodeInfo};
pub(crate) use kind::Kind;
pub(crate) use machine::Strategy;
pub(crate) use moves::{Cause, Choice, Move};
pub(crate) use race::Trial;
#[cfg(unix)]
pub(crate) use {external::Session, moves::Situation};
