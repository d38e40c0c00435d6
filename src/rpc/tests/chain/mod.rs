//! Tests of the chain and mining methods.

mod blocks;
mod generating;
mod mining;
mod proofs;
mod queries;
mod regtest;
mod reorgs;
mod template;
