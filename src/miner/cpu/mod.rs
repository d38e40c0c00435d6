//! The built-in CPU miner: a controller thread that builds templates, and OS threads that hash.
//!
//! | Module | Purpose |
//! |---|---|
//! | `config` | validated settings |
//! | `controller` | the thread that publishes templates and submits solved blocks |
//! | `handle` | control and status from other threads |
//! | `workers` | the mining threads |
//! | `shared_work` | the current template and statistics, shared by all threads |
//! | `duty_cycle` | a thread's chunk size, sleep schedule and nonce position |
//! | `schedule` | when each hash of a paced miner is due |
//! | `guest`, `guest_share`, `throttle` | the limit on a guest of a paced network, its rate, and its blocks on demand |
//! | `hash_rate` | moving average of the hash rate |
//! | `benchmark`, `latency` | measurement of kernel hash rates and thread reaction times |

mod benchmark;
mod config;
mod controller;
mod duty_cycle;
mod guest;
mod guest_share;
mod handle;
mod hash_rate;
mod latency;
mod schedule;
mod shared_work;
#[cfg(test)]
mod tests;
mod throttle;
mod workers;

pub use benchmark::{KernelSpeed, TimeBase, measure_kernels};
pub use config::{CpuShare, HashRate, MinerConfig, MinerConfigError, Niceness, ThreadCount};
pub use controller::{MinerError, MinerTask, spawn};
pub(super) use duty_cycle::{ChunkSize, NonceCursor};
pub use guest::{GuestDoesNotMine, GuestMining};
pub use guest_share::guest_share;
pub use handle::{MinerHandle, MinerStatus};
pub use latency::{LatencyStats, measure_latency};
pub use throttle::Throttle;
