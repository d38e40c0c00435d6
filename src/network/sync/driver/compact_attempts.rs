//! Remembers which blocks were tried in compact form. If such a block is still missing, sync
//! downloads it in full.

use std::collections::VecDeque;

use quarry_core::primitives::BlockHash;

use crate::sync::RequestId;

/// Blocks remembered as tried in compact form.
const MAX_ATTEMPTS: usize = 64;

struct Attempt {
    block: BlockHash,
    /// Our request for the compact block, while it is in flight.
    request: Option<RequestId>,
}

/// The latest blocks that were requested or received in compact form, newest first.
#[derive(Default)]
pub(super) struct CompactAttempts {
    attempts: VecDeque<Attempt>,
}

impl CompactAttempts {
    /// Records a request for a compact block. Returns false, and records nothing, if the block has
    /// been tried before.
    pub(super) fn try_request(&mut self, block: BlockHash, request: RequestId) -> bool {
        self.insert_if_new(Attempt { block, request: Some(request) })
    }

    /// Records that a compact block has arrived, whether or not we requested it.
    pub(super) fn on_received(&mut self, block: BlockHash) {
        self.insert_if_new(Attempt { block, request: None });
    }

    /// Ends a request. Returns its block, if it was a request for a compact block.
    pub(super) fn end_request(&mut self, request: RequestId) -> Option<BlockHash> {
        let attempt = self.attempts.iter_mut().find(|attempt| attempt.request == Some(request))?;
        attempt.request = None;
        Some(attempt.block)
    }

    /// Whether a request for the block in compact form is in flight.
    pub(super) fn is_requested(&self, block: &BlockHash) -> bool {
        self.attempts.iter().any(|attempt| attempt.block == *block && attempt.request.is_some())
    }

    fn insert_if_new(&mut self, attempt: Attempt) -> bool {
        if self.attempts.iter().any(|earlier| earlier.block == attempt.block) {
            return false;
        }
        self.attempts.truncate(MAX_ATTEMPTS - 1);
        self.attempts.push_front(attempt);
        true
    }
}
