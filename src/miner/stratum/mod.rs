//! Stratum v1 server for external miners, from single small devices to mining farm proxies.
//!
//! [`serve`] spawns one task, which builds templates and owns the per-connection tasks. The
//! cancellation token stops them all, and the caller joins the task. Only `server`, `connection`,
//! `submitter` and `job_source` perform I/O. A [`session::Session`] is a pure state machine that turns
//! lines, work and time into a [`session::SessionOutput`].
//!
//! | Module | Purpose |
//! |---|---|
//! | `limits` | resource limits and timeouts |
//! | `protocol` | request parsing and response encoding |
//! | `difficulty` | share difficulty and targets |
//! | `vardiff` | per-connection difficulty adjustment |
//! | `payout` | mapping from worker name to payout address |
//! | `jobs` | a connection's jobs, and share validation |
//! | `session` | a connection's protocol state machine |
//! | `stats` | per-worker statistics |
//! | `job_source` | the template shared by all connections |
//! | `context` | the clock and extra nonce allocation shared by all connections |
//! | `connection` | socket I/O for one connection |
//! | `server` | startup and the accept loop |
//! | `connection_set` | the open connections, their per-host limits and their eviction |
//! | `submitter` | submission of solved blocks to the chain |
//! | `slot` | a connection's share activity, which decides eviction |
//! | `fuzzing` | fuzz harness for a session |
//!
//! Each job has its own [`Coinbase`](super::coinbase::Coinbase). The scriptSig holds the BIP34
//! height, four bytes of `extranonce1` (unique per connection) and four bytes of `extranonce2`
//! (chosen by the miner).

mod connection;
mod connection_set;
mod context;
mod difficulty;
mod fuzzing;
mod job_source;
mod jobs;
mod limits;
mod payout;
mod protocol;
mod server;
mod session;
mod slot;
mod stats;
mod submitter;
#[cfg(test)]
mod tests;
mod vardiff;

pub use fuzzing::{SessionHarness, SessionReply};
pub use payout::Payouts;
pub use protocol::check_line;
pub use server::{StratumConfig, StratumHandle, serve};
pub use stats::{StratumInfo, WorkerInfo};
