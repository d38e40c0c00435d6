//! Bounds what all untrusted peers together can request. The per-peer quotas cannot do that,
//! because each new connection starts with full ones.

use std::time::Duration;

use quarry_chain::ChainReader;
use quarry_core::util::TokenBucket;

use crate::limits::{chain_quota, old_blocks_quota};
use crate::req_resp::Query;

/// A block deeper than this counts as old.
const RECENT_BLOCKS: u32 = 288;

/// The quota to which a response is charged. Old blocks have their own, so that peers can still
/// follow the tip when it is used up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Upload {
    Recent,
    OldBlocks,
}

impl Upload {
    /// Classifies the response to a query. Blocking.
    pub(crate) fn of(query: &Query, reader: &ChainReader) -> Self {
        let first_recent = reader.tip().height.saturating_sub(RECENT_BLOCKS);
        let is_old =
            |hash: &_| reader.header_info(hash).is_some_and(|info| info.height < first_recent);
        match query {
            Query::Headers(request) if request.with_blocks => Self::OldBlocks,
            Query::Blocks(hashes, _) if hashes.iter().any(is_old) => Self::OldBlocks,
            Query::CompactBlock(hash) if is_old(hash) => Self::OldBlocks,
            Query::BlockTransactions(request) if is_old(&request.block()) => Self::OldBlocks,
            _ => Self::Recent,
        }
    }
}

/// The node-wide quota for each kind of [`Upload`], in bytes.
pub(crate) struct UploadBudget {
    recent: TokenBucket,
    old_blocks: TokenBucket,
}

impl Default for UploadBudget {
    fn default() -> Self {
        Self { recent: chain_quota(), old_blocks: old_blocks_quota() }
    }
}

impl UploadBudget {
    const fn quota(&mut self, upload: Upload) -> &mut TokenBucket {
        match upload {
            Upload::Recent => &mut self.recent,
            Upload::OldBlocks => &mut self.old_blocks,
        }
    }

    /// Returns the kinds whose quota is not used up.
    pub(crate) fn available(&mut self, now: Duration) -> Vec<Upload> {
        [Upload::Recent, Upload::OldBlocks]
            .into_iter()
            .filter(|upload| self.quota(*upload).available(now) > 0)
            .collect()
    }

    pub(crate) fn charge(&mut self, upload: Upload, bytes: usize) {
        self.quota(upload).charge(bytes as u64);
    }
}

#[cfg(test)]
mod tests {
    use quarry_chain::testing::TestChain;

    use super::*;
    use crate::req_resp::Version;

    #[test]
    fn old_blocks_have_a_daily_budget_that_leaves_recent_ones_available() {
        let chain = TestChain::new();
        let blocks = chain.extend(290);
        let of = |indexes: &[usize]| {
            let hashes = indexes.iter().map(|at| blocks[*at].hash()).collect();
            Upload::of(&Query::Blocks(hashes, Version::V2), chain.reader())
        };
        assert_eq!([of(&[289, 1]), of(&[289, 0])], [Upload::Recent, Upload::OldBlocks]);

        let mut budget = UploadBudget::default();
        budget.charge(Upload::OldBlocks, 17 << 30);
        assert_eq!(budget.available(Duration::from_secs(5_000)), [Upload::Recent]);
        assert_eq!(budget.available(Duration::from_secs(6_000)).len(), 2);
    }
}
