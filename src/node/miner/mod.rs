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

pub(crate) use cpu::HashRate;
pub use cpu::{
    CpuShare, KernelSpeed, Latency, LatencyStats, MAX_THREADS, MinerConfig, MinerConfigError,
    MinerError, MinerHandle, MinerStatus, MinerTask, Niceness, ThreadCount, TimeBase,
    measure_kernels, measure_latency, spawn,
};
pub use generate::{
    Dating, GenerateError, GenerateOptions, generate_block_blocking, generate_blocking,
};
pub use genesis::mine_genesis;
pub use quarry_core::sha256d::{Kernel, KernelError, NonceRange, NonceScanner};
pub use regtest::AutoMining;
pub(crate) use regtest::{Regtest, RegtestError, ReorgChanges, faucet_payout};
pub use stratum::{
    Payouts, SessionHarness, SessionReply, StratumConfig, StratumHandle, StratumInfo, WorkerInfo,
    check_line, serve as serve_stratum,
};
pub use template::{
    CoinbaseReserve, Template, TemplateError, build_template, build_template_blocking,
    build_template_with_reserve_blocking,
};
pub(crate) use template_updater::external_fee_interval;
