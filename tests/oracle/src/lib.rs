//! Differential testing of Quarry's consensus against Bitcoin Core's `bitcoinkernel` library and a
//! naive reference model.
//!
//! All three implementations receive the same bytes in the same order, and all their observable
//! results are compared.
//!
//! | module | contents |
//! |---|---|
//! | [`factory`] | builders for keys, signatures, transactions and blocks |
//! | [`sighash`] | an independent legacy sighash for every sighash type |
//! | [`view`] | the spendable coins of one branch |
//! | [`generator`] | seeded random chains with transactions, forks, invalid blocks and restarts |
//! | [`mutations`] | one mutation for each way to violate a consensus rule |
//! | [`engine`], [`kernel`], [`model`] | the three implementations |
//! | [`harness`] | comparison after each step, and of the full state |
//! | [`coverage`] | coverage statistics |
//! | [`record`] | step files for replaying a divergence |

pub mod coverage;
pub mod engine;
pub mod factory;
pub mod generator;
pub mod harness;
pub mod kernel;
pub mod model;
pub mod mutations;
pub mod record;
pub mod rng;
pub mod sighash;
pub mod view;

/// Creates a temporary directory, on tmpfs if available, so that database I/O is cheap.
///
/// # Panics
/// If no temporary directory can be created.
pub fn scratch() -> tempfile::TempDir {
    let memory = std::path::Path::new("/dev/shm");
    let builder = tempfile::Builder::new().prefix("quarry-oracle-").to_owned();
    let in_memory = builder.tempdir_in(
        std::env::var_os("ORACLE_SCRATCH")
            .map_or_else(|| memory.to_path_buf(), std::path::PathBuf::from),
    );
    in_memory.or_else(|_| builder.tempdir()).expect("a temporary directory can be created")
}
