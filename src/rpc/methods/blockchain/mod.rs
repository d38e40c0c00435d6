//! The "Blockchain" methods.

pub(crate) mod activity;
pub(crate) mod block_stats;
pub(crate) mod blocks;
pub(crate) mod chain;
pub(crate) mod scan;
pub(crate) mod utxo;
pub(crate) mod utxo_digest;
pub(crate) mod verify;
