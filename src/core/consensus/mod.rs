//! Consensus rules, as pure functions.
//!
//! Nothing here reads the disk, the clock or the network: every input of a rule is an argument.
//! `…_context_free` checks need only the data itself, `…_contextual` checks need the ancestor
//! headers, and [`check_transaction_inputs`] and [`connect_block`] need the UTXO set. [`RuleError`]
//! has one variant per rule.
//!
//! | Module | Purpose |
//! |---|---|
//! | `spec`, `spec_file`, `network_name`, `genesis` | chain specs and genesis blocks |
//! | `header`, `header_chain` | proof of work, timestamp and version rules |
//! | `retarget` | difficulty adjustment |
//! | `parent_context` | the ancestor data that header rules need |
//! | `transaction` | transaction, input and script rules |
//! | `script_batch` | the script rules for many inputs at once |
//! | `locks` | absolute and relative lock times |
//! | `block` | block rules and block connection |
//! | `coinbase`, `relay` | policy that the node and the simulator share |
//! | `error`, `rule_switch` | rule violations; disabling a rule for mutation tests |

mod block;
mod coinbase;
mod error;
mod genesis;
mod header;
mod header_chain;
mod locks;
mod network_name;
mod parent_context;
mod relay;
mod retarget;
#[cfg(not(feature = "rule-switches"))]
mod rule_switch;
#[cfg(feature = "rule-switches")]
pub mod rule_switch;
mod script_batch;
mod spec;
mod spec_file;
mod transaction;

#[cfg(test)]
mod tests;

pub use block::{
    CheckedBlock, ConnectContext, check_block_context_free, check_block_contextual,
    check_hashed_block_context_free, connect_block, height_push,
};
pub use coinbase::coinbase;
pub use error::{BlockValidationResult, RuleError};
pub use header::{check_header_context_free, check_header_contextual};
pub use header_chain::HeaderChain;
pub use locks::{has_relative_lock, is_final};
pub use network_name::check_network_name;
pub use parent_context::{MEDIAN_TIME_SPAN, ParentContext, median_time};
pub use relay::min_relay_height;
pub use retarget::{required_bits, times_with_equal_bits};
pub use script_batch::{
    InputRange, full_batch_size, shared_batch_size, verify_input_ranges, verify_range_groups,
};
pub use spec::{BLOCK_VERSION, ChainSpec, GenesisPayout, Retarget};
pub use spec_file::SpecError;
pub use transaction::{
    COINBASE_SCRIPT_LEN, ScriptChecks, SharedScriptChecks, SpendContext,
    check_transaction_context_free, check_transaction_inputs,
};
