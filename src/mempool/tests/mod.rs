//! Mempool tests: `Pool` on a simulated UTXO set, and the mempool thread on a real chain.

mod document;
mod estimates;
mod hints;
#[cfg(target_os = "linux")]
mod memory;
pub(super) mod model;
mod odd_scripts;
mod properties;
mod rbf;
mod reorg;
mod rules;
mod submission;
mod templates;
