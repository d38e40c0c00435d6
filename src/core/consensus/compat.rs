//! Released items that the product does not use, and deprecated aliases for renamed ones.

use super::{BlockValidationResult, ChainSpec, HeaderChain, ParentContext, RuleError};
use crate::primitives::PubkeyHash;

#[doc(hidden)]
#[deprecated(note = "renamed to `BlockValidationResult`")]
pub use super::BlockValidationResult as Verdict;

#[doc(hidden)]
#[deprecated(note = "renamed to `check_header_context_free`")]
pub use super::check_header_context_free as check_header_in_isolation;

#[doc(hidden)]
#[deprecated(note = "renamed to `check_header_contextual`")]
pub use super::check_header_contextual as check_header_in_parent_context;

#[doc(hidden)]
#[deprecated(note = "renamed to `check_block_context_free`")]
pub use super::check_block_context_free as check_block_in_isolation;

#[doc(hidden)]
#[deprecated(note = "renamed to `check_hashed_block_context_free`")]
pub use super::check_hashed_block_context_free as check_hashed_block_in_isolation;

#[doc(hidden)]
#[deprecated(note = "renamed to `check_block_contextual`")]
pub use super::check_block_contextual as check_block_in_parent_context;

#[doc(hidden)]
#[deprecated(note = "renamed to `check_transaction_context_free`")]
pub use super::check_transaction_context_free as check_transaction_in_isolation;

#[doc(hidden)]
#[deprecated(note = "renamed to `check_transaction_inputs`")]
pub use super::check_transaction_inputs as check_transaction_in_utxo_context;

impl RuleError {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `validation_result`")]
    pub const fn verdict(&self) -> BlockValidationResult {
        self.validation_result()
    }
}

impl HeaderChain {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `from_genesis`")]
    pub fn of_genesis(spec: &ChainSpec) -> Self {
        Self::from_genesis(spec)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `tip_context`")]
    pub const fn end(&self) -> &ParentContext {
        self.tip_context()
    }
}

impl ChainSpec {
    /// Creates a network with the parameters of [`ChainSpec::dev`] and mines a genesis block that
    /// pays `payout`.
    ///
    /// `time` is in Unix seconds. Takes about two million hashes.
    pub fn new_network(name: &str, payout: PubkeyHash, time: u32) -> Self {
        Self::draft(name, payout, time).with_mined_genesis()
    }
}
