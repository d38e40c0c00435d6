//! Block templates, CPU mining, on-demand block generation and the Stratum server.
//!
//! [`spawn`] starts the CPU miner and [`serve_stratum`] starts the server for external miners.
//! [`generate_blocking`] and [`generate_block_blocking`] mine on the caller's thread.
//!
//! | Module | Purpose |
//! |---|---|
//! | `template`, `coinbase` | a block without proof of work, with a cheaply variable extra nonce |
//! | `template_updater` | template construction after a tip change |
//! | `generate` | blocks on demand |
//! | `genesis` | the genesis block of a new network |
//! | `regtest` | automatic blocks, the faucet and reorgs on demand |
//! | `cpu` | the mining threads and their controller |
//! | `stratum` | the Stratum v1 server |

mod coinbase;
mod cpu;
mod generate;
mod genesis;
mod regtest;
mod stratum;
mod template;
mod template_updater;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

pub use cpu::{
    CpuShare, GuestDoesNotMine, GuestMining, KernelSpeed, LatencyStats, MinerConfig, MinerHandle,
    MinerTask, Niceness, ThreadCount, TimeBase, measure_kernels, measure_latency, spawn,
};
pub(crate) use cpu::{HashRate, MinerConfigError, MinerStatus, Throttle, guest_share};
pub(crate) use generate::{Dating, generate_block_throttled, generate_throttled};
pub use generate::{GenerateError, GenerateOptions, generate_block_blocking, generate_blocking};
pub use genesis::mine_genesis;
pub use quarry_core::sha256d::Kernel;
pub use regtest::AutoMining;
pub(crate) use regtest::{Regtest, RegtestError, ReorgChanges, faucet_payout};
pub(crate) use stratum::WorkerInfo;
pub use stratum::{
    Payouts, SessionHarness, SessionReply, StratumConfig, StratumHandle, StratumInfo, check_line,
    serve as serve_stratum,
};
pub use template::Template;
pub(crate) use template::{CoinbaseReserve, build_template_with_reserve_blocking};
pub(crate) use template_updater::external_fee_interval;
#[cfg(test)]
pub(crate) use {
    cpu::MinerError,
    template::{TemplateError, build_template_blocking},
};
