//! The composition root: configures, starts, supervises and stops all components of a node.
//!
//! | module | purpose |
//! |---|---|
//! | `config` | settings, resolved configuration and port selection |
//! | `datadir` | data directory layout, database locking, offline access and reindex |
//! | `doctor` | read-only diagnosis of a data directory |
//! | `start`, `running`, `tasks` | startup order, task supervision and graceful shutdown |
//! | `mining` | pauses mining during sync |
//! | `clock_watch` | warns about a wrong system clock |
//! | `event_logger`, `telemetry` | logging of node events; log setup |
//! | `signals` | SIGINT, SIGTERM and SIGHUP |
//! | `fd_limit` | file descriptor limit and its division among servers |
//! | `database_error` | recognises database failures in an error chain |
//! | `block_file` | Bitcoin Core's block file format |

mod block_file;
mod clock_watch;
mod compat;
mod config;
mod datadir;
mod doctor;
mod lock_holder;
mod mending;
mod mining;
mod notices;
mod offline;
mod open_files;
mod opening;
mod ports;
mod running;
mod settings;
mod signals;
mod small_file;
mod start;
mod tasks;
mod telemetry;

pub use block_file::{BlockFileError, BlockFileReader, write_record};
#[allow(deprecated)]
pub use compat::*;
pub use config::{Endpoints, NodeConfig, StratumSettings};
pub use datadir::{ChainChoiceError, DataDir, NetworkDir};
pub(crate) use doctor::DATADIR_FACT;
pub use doctor::{Diagnosis, Finding, Level, diagnose, shell_word};
pub use mending::{RebuildError, Rebuilt, reindex};
pub use notices::Notice;
pub use offline::{MineError, OfflineChain, PendingBlock, RevalidateError, Submitted};
pub use open_files::TooFewFiles;
pub use opening::OpenError;
pub use ports::{Bound, ListenAt, ListenAtError, PortError, Service};
pub use running::{NodeError, NodeStatus, NodeView, RunningNode};
pub use settings::{Settings, SettingsError};
pub use signals::stop_on_signals;
pub use small_file::read_small_file;
pub use start::{Node, StartError};
pub use telemetry::{LogFormat, TelemetryError, init as init_telemetry};
