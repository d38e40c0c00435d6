//! Mempool tests: `Pool` on a simulated UTXO set, and the mempool thread on a real chain.

mod document;
mod estimates;
mod intake;
mod laws;
#[cfg(target_os = "linux")]
mod memory;
pub(super) mod model;
mod odd_scripts;
mod reorg;
mod replacement;
mod rules;
mod templates;
