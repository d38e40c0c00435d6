//! Produces blocks: templates, CPU mining, blocks on demand and the Stratum server.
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

#![warn(unreachable_pub)]

mod coinbase;
mod cpu;
mod generate;
mod genesis;
mod regtest;
mod stratum;
mod template;
mod template_updater;
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;

pub use cpu::{
    CpuShare, GuestDoesNotMine, GuestMining, HashRate, KernelSpeed, LatencyStats, MinerConfig,
    MinerConfigError, MinerError, MinerHandle, MinerStatus, MinerTask, Niceness, ThreadCount,
    Throttle, TimeBase, guest_share, measure_kernels, measure_latency, spawn,
};
pub use generate::{
    Dating, GenerateError, GenerateOptions, generate_block_blocking, generate_block_throttled,
    generate_blocking, generate_throttled,
};
pub use genesis::mine_genesis;
pub use quarry_core::sha256d::Kernel;
pub use regtest::{
    AutoMining, BlockId, DoubleSpend, Regtest, RegtestError, Reorg, ReorgChanges, ReorgOptions,
    faucet_payout,
};
pub use stratum::{
    Payouts, SessionHarness, SessionReply, StratumConfig, StratumHandle, StratumInfo, WorkerInfo,
    check_line, serve as serve_stratum,
};
pub(crate) use template::build_template_blocking;
pub use template::{
    CoinbaseReserve, Template, TemplateError, build_template_with_reserve_blocking,
};
pub use template_updater::external_fee_interval;

#[cfg(test)]
#[ctor::ctor(unsafe)]
fn use_small_limits() {
    quarry_core::util::limits::enter_unit_tests();
}
