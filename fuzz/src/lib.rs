//! The fuzz harnesses, one module per target. The binaries in `fuzz_targets` only pass libFuzzer's
//! input to them.
//!
//! Each harness is a function of bytes that panics if an invariant is violated. No state that
//! affects the result carries over between calls, so a failure reproduces from its input alone.
//!
//! | target | invariants |
//! |---|---|
//! | `consensus_types` | round trip; bounded memory; same decoding and hashes as rust-bitcoin |
//! | `wire_messages` | P2P messages round-trip and respect the size limits |
//! | `text_forms` | addresses, amounts, hashes, keys, scriptSigs and CLI parameters parse correctly |
//! | `spec_file` | an accepted chain spec is within all ranges and round-trips |
//! | `stratum_line` | a Stratum line is parsed or rejected in bounded memory |
//! | `stratum_session` | no share counts twice, no block is lost, every response is well-formed |
//! | `wallet_file` | a wallet file is rejected or opens deterministically, at bounded cost |
//! | `mempool_file` | the intact prefix of `mempool.dat` loads and round-trips |
//! | `block_file` | records round-trip for any read buffer size |
//! | `header_chain` | the block index matches an independent implementation of the header rules |
//! | `block_acceptance` | a block's validation result matches an independent implementation |
//! | `chain_operations` | submissions, invalidations and restarts match a reference model |
//! | `signatures` | the fast paths of signature verification and their arithmetic agree with k256 |

#![forbid(unsafe_code)]

pub mod block_acceptance;
pub mod block_file;
pub mod chain_operations;
pub mod consensus_types;
pub mod header_chain;
mod memory;
pub mod mempool_file;
mod model;
mod node;
mod rules;
pub mod signatures;
pub mod spec_file;
pub mod stratum_line;
pub mod stratum_session;
pub mod text_forms;
pub mod wallet_file;
pub mod wire_messages;

/// A fuzz target and its seed generator.
pub struct Target {
    /// Name of the target's binary and of its seed directory.
    pub name: &'static str,
    /// Runs one input.
    pub run: fn(&[u8]),
    /// Generates `(file name, bytes)` seeds. They change only if Quarry's formats change.
    pub seeds: fn() -> Vec<(String, Vec<u8>)>,
}

macro_rules! targets {
    ($($name:ident),* $(,)?) => {
        /// All targets.
        pub const TARGETS: &[Target] = &[$(Target {
            name: stringify!($name),
            run: $name::run,
            seeds: $name::seeds,
        }),*];
    };
}
targets!(
    consensus_types,
    wire_messages,
    text_forms,
    spec_file,
    stratum_line,
    stratum_session,
    wallet_file,
    mempool_file,
    block_file,
    header_chain,
    block_acceptance,
    chain_operations,
    signatures,
);
