//! Mining strategies as pure state machines.
//!
//! The attacker's miner is an ordinary node without links, so its blocks stay private. A strategy
//! only decides which blocks are carried between that node and the public network. Blocks are
//! found while earlier decisions are still being carried out, so the strategies go by the block
//! tree and not by the order of their inputs.

mod machine;
mod moves;
mod race;
mod selfish;
#[cfg(test)]
mod tests;

pub(crate) use machine::{Kind, Strategy};
pub(crate) use moves::Move;
pub(crate) use race::Trial;
