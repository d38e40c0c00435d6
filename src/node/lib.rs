//! Owns a node's settings and data directory, and starts, supervises and stops the crates below it.
//!
//! | module | purpose |
//! |---|---|
//! | `config` | settings, resolved configuration and port selection |
//! | `datadir` | data directory layout, database locking, offline access and reindex |
//! | `doctor` | read-only diagnosis of a data directory |
//! | `start`, `running`, `tasks` | startup order, task supervision and graceful shutdown |
//! | `start_checks`, `start_error` | the checks that a start shares with `doctor`; the reasons why a node does not start |
//! | `handover` | state kept across the restart that restores a snapshot |
//! | `servers`, `p2p_ports` | the sockets and HTTP connections, which outlive that restart |
//! | `mock_time` | the clock of a regtest chain that is dated in the future |
//! | `mining` | pauses mining during sync |
//! | `faucet` | connects the explorer's faucet to a wallet |
//! | `funding` | coins for the test accounts on regtest |
//! | `event_logger`, `telemetry` | logging of node events; log setup |
//! | `activity` | peers, blocks, payments and reorgs, as they concern the operator |
//! | `signals` | SIGINT, SIGTERM and SIGHUP |
//! | `fd_limit` | file descriptor limit and its division among servers |
//! | `memory_limit` | the warning of a low address space limit |
//! | `database_error` | recognises database failures in an error chain |
//! | `block_file` | Bitcoin Core's block file format |

#![warn(unreachable_pub)]

mod activity;
mod block_file;
mod config;
mod database_error;
mod datadir;
mod doctor;
mod event_logger;
mod faucet;
mod fd_limit;
mod funding;
mod handover;
mod memory_limit;
mod mining;
mod mock_time;
mod p2p_ports;
mod running;
mod servers;
mod signals;
mod start;
mod start_checks;
mod start_error;
mod tasks;
mod telemetry;

pub use activity::{Activity, ActivityWatch, Reorg};
pub use block_file::{BlockFileError, BlockFileReader, XorKey, write_record, xor_key_beside};
pub use config::mining_request::MiningRequest;
pub use config::ports::{ListenAt, Service};
pub use config::settings::NodeSettings;
pub use config::small_file::read_small_file;
pub use config::{Config, Endpoints, StratumSettings};
pub use database_error::is_database_failure;
pub use datadir::ephemeral::Ephemeral;
pub use datadir::lock::Occupant;
pub use datadir::offline::{OfflineChain, PendingBlock, RevalidateError, Submitted};
pub use datadir::offline_wallets::OfflineWallets;
pub use datadir::open::OpenError;
pub use datadir::reindex::{RebuildError, Rebuilt, reindex};
pub use datadir::{ChainChoiceError, DataDir, NetworkDir, chain_choice};
pub use doctor::{DATADIR_FACT, DoctorReport, Level, PlannedStart, examine, other_owner};
pub use handover::Handover;
pub use quarry_chain::storage::raise_fd_limit;
pub use quarry_core::util::format::shell_word;
pub use quarry_wallet::service::fate::PaymentEvent;
pub use quarry_wallet::service::idempotency::check_payment_id;
pub use running::{NodeStatus, NodeView, RunningNode};
pub use signals::stop_on_signals;
pub use start::start;
pub use start_checks::check_start;
pub use start_error::StartError;
pub use telemetry::{LogFormat, check_log_level, init as init_telemetry};

#[cfg(test)]
#[ctor::ctor(unsafe)]
fn use_small_limits() {
    quarry_core::util::limits::enter_unit_tests();
}
