//! Tests of the chain and mining methods.

mod blocks;
mod generating;
mod proofs;
mod queries;
mod reorgs;
mod template;
