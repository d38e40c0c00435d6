//! Stale tip detection. If no block arrives for a long time, our peers may be withholding blocks,
//! so we open extra outbound connections.

use std::time::Duration;

use quarry_core::primitives::BlockHash;

/// Target spacings without a block after which the tip is stale. With steady mining this happens
/// once in 10^13 blocks.
const STALE_SPACINGS: u32 = 30;
/// Minimum time before the tip is stale.
const MIN_STALE_TIME: Duration = Duration::from_secs(300);
/// Maximum extra outbound connections for a stale tip.
const MAX_EXTRA: usize = 4;

/// Tracks how long the tip has been unchanged.
#[derive(Debug, Default)]
pub(crate) struct StaleTip {
    tip: BlockHash,
    /// When `tip` became the tip.
    since: Duration,
}

impl StaleTip {
    /// Records the current `tip`, and returns the number of extra outbound connections wanted. One
    /// more is wanted each time that the tip stays unchanged for long enough to be stale. `spacing`
    /// is the target block spacing in seconds.
    pub(crate) fn extra_outbound(&mut self, now: Duration, tip: BlockHash, spacing: u32) -> usize {
        if tip != self.tip {
            self.tip = tip;
            self.since = now;
        }
        let period = (Duration::from_secs(spacing.into()) * STALE_SPACINGS).max(MIN_STALE_TIME);
        let periods = now.saturating_sub(self.since).as_millis() / period.as_millis();
        usize::try_from(periods).map_or(MAX_EXTRA, |periods| periods.min(MAX_EXTRA))
    }
}

#[cfg(test)]
mod tests {
    use quarry_core::util::millis;

    use super::*;
    use crate::testing::ms;

    /// Covers scenario P15.
    #[test]
    fn stale_tip_adds_outbound_peers_until_it_changes() {
        let mut stale = StaleTip::default();
        let tip = |byte| BlockHash::from_bytes([byte; 32]);
        assert_eq!(stale.extra_outbound(ms(0), tip(1), 60), 0);
        assert_eq!(stale.extra_outbound(ms(1_799_999), tip(1), 60), 0);
        assert_eq!(stale.extra_outbound(ms(1_800_000), tip(1), 60), 1);
        assert_eq!(stale.extra_outbound(ms(3_600_000), tip(1), 60), 2);
        assert_eq!(stale.extra_outbound(ms(u64::MAX), tip(1), 60), MAX_EXTRA);
        assert_eq!(stale.extra_outbound(ms(u64::MAX), tip(2), 60), 0);
        let mut quick = StaleTip::default();
        assert_eq!(quick.extra_outbound(ms(0), tip(1), 1), 0);
        assert_eq!(quick.extra_outbound(ms(millis(MIN_STALE_TIME) - 1), tip(1), 1), 0);
        assert_eq!(quick.extra_outbound(MIN_STALE_TIME, tip(1), 1), 1);
    }
}
