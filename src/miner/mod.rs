//! Block templates, CPU mining, on-demand block generation and the Stratum server.
//!
//! [`spawn`] starts the CPU miner and [`serve_stratum`] starts the server for external miners.
//! [`generate_blocking`] and [`generate_block_blocking`] mine on the caller's thread.
//!
//! | Module | Purpose |
//! |---|---|
//! | `template`, `coinbase` | a block without proof of work, with a cheaply variable extra nonce |
//! | `pending_template` | template construction after a tip change |
//! | `generate` | blocks on demand |
//! | `sha256d` | nonce scanning, with kernels for several instruction sets |
//! | `cpu` | the mining threads and their controller |
//! | `stratum` | the Stratum v1 server |

mod shared_work;
mod pending_template;
mod coinbase;
mod config;
mod generate;
mod handle;
mod latency;
mod measure;
mod pace;
mod rate;
mod search;
mod stratum;
mod task;
mod template;
#[cfg(test)]
mod tests;
mod workers;

pub use config::{CpuShare, MAX_THREADS, MinerConfig, MinerConfigError, Niceness, ThreadCount};
pub use generate::{
    GenerateError, GenerateOptions, generate_block_blocking, generate_blocking, generate_with_options_blocking,
};
pub use handle::{MinerHandle, MinerStatus};
pub use latency::{Latency, LatencyStats, measure_latency};
pub use measure::{KernelSpeed, TimeBase, measure_kernels};
pub use search::{Kernel, KernelError, NonceScanner, NonceRange};
pub use stratum::{
    Payouts, SessionHarness, SessionReply, StratumConfig, StratumHandle, StratumInfo, WorkerInfo,
    check_line, serve as serve_stratum,
};
pub use task::{MinerError, MinerTask, spawn};
pub use template::{
    CoinbaseReserve, Template, TemplateError, build_template_with_reserve_blocking, build_template,
    build_template_blocking,
};
