//! Verification hints that arrive with a block, and the peer that is responsible for them.
//!
//! A hint is untrusted data that speeds up the verification of one input's signature. Hints are not
//! part of the block or of consensus.
//!
//! A block has one hint per non-coinbase input, in block order. Hints are never trusted: a wrong
//! one marks its [`HintSource`] and has no effect on the validity of the block.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quarry_core::keys::Hint;
use quarry_core::primitives::{Block, Transaction};

/// The origin of hints, one per peer. Clones share their state.
#[derive(Debug, Clone, Default)]
pub struct HintSource {
    has_failed: Arc<AtomicBool>,
}

impl HintSource {
    /// Whether the source has sent a wrong hint. Its hints are ignored from then on.
    pub fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }

    pub(super) fn mark_failed(&self) {
        self.has_failed.store(true, Ordering::Relaxed);
    }

    /// Whether `other` is a clone of this source.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.has_failed, &other.has_failed)
    }
}

/// The unverified hints of one block, exactly one per non-coinbase input.
#[derive(Debug, Clone)]
pub(crate) struct OfferedHints {
    hints: Arc<[Hint]>,
    source: HintSource,
}

impl OfferedHints {
    /// Parses concatenated hints. Returns `None` if there are none or the source has failed. A
    /// length that does not match the block marks the source as failed.
    pub(super) fn parse(block: &Block, bytes: &[u8], source: &HintSource) -> Option<Self> {
        if bytes.is_empty() || source.has_failed() {
            return None;
        }
        let (hints, rest) = bytes.as_chunks::<{ Hint::LEN }>();
        if !rest.is_empty() || hints.len() != hint_count(&block.transactions) {
            source.mark_failed();
            return None;
        }
        Some(Self {
            hints: hints.iter().copied().map(Hint::from_bytes).collect(),
            source: source.clone(),
        })
    }

    pub(super) fn hints(&self) -> &[Hint] {
        &self.hints
    }

    pub(super) const fn source(&self) -> &HintSource {
        &self.source
    }
}

/// The number of non-coinbase inputs in `transactions`.
pub(super) fn hint_count(transactions: &[Transaction]) -> usize {
    transactions.iter().filter(|tx| !tx.is_coinbase()).map(|tx| tx.inputs.len()).sum()
}
