//! Tests of the chain and mining methods.

mod blocks;
mod generating;
mod mining;
mod proofs;
mod queries;
mod regtest;
mod reorg_on_demand;
mod reorgs;
mod template;
