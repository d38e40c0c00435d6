//! The lines above the status line: the progress of a sync, or what is unusual about the network.

use std::collections::VecDeque;
use std::time::Duration;

use quarry_core::consensus::{ChainSpec, Retarget};
use quarry_core::primitives::unix_now;
use quarry_core::util::format;
use quarry_node::network::SyncProgress;
use quarry_node::node::{NodeStatus, NodeView};

/// The time over which the speed of a sync is measured.
const SPEED_TIME: Duration = Duration::from_secs(60);
const MAX_BAR_WIDTH: usize = 30;
/// The blocks whose median interval shows that miners have left. One long night does not.
const RECENT_BLOCKS: usize = 7;
/// The target spacings above which that median, or the age of the tip, is slow. With a steady hash
/// rate, either happens about once in 5,000 blocks.
const SLOW_MEDIAN: u64 = 3;
const SLOW_TIP: u64 = 9;

#[derive(Default)]
pub(super) struct Outlook {
    /// The recent heights of a sync, each with the time at which it was reached.
    heights: VecDeque<(Duration, u32)>,
}

impl Outlook {
    /// Returns whole lines, or nothing.
    pub(super) fn lines(
        &mut self,
        view: &NodeView,
        status: &NodeStatus,
        spec: &ChainSpec,
        uptime: Duration,
        width: usize,
    ) -> String {
        let progress = view.sync_progress();
        if progress.is_behind() {
            return self.sync_line(progress, uptime, width) + "\n";
        }
        self.heights.clear();
        let (mut text, has_peers) = (String::new(), status.network.peers > 0);
        if status.miner.running && !has_peers {
            text += "Mining without peers: a chain with more work would replace these blocks.\n";
        } else if status.miner.payout.is_some() && !status.miner.enabled {
            return "Mining starts once the node has looked for its peers.\n".to_owned();
        }
        let (age, spacing) = (
            unix_now().saturating_sub(status.tip.header.time.into()),
            spec.target_spacing.into(),
        );
        if spec.retarget != Retarget::Fixed
            && status.tip.height > 0
            && (has_peers || status.miner.running)
            && let Some(time) = slow_interval(view.block_intervals(RECENT_BLOCKS), age, spacing)
        {
            let (time, spacing) = (format::duration(time), format::duration(spacing));
            text += &format!(
                "Blocks are slow ({time} instead of {spacing}): miners have left or are too few.\n"
            );
        }
        text
    }

    fn sync_line(&mut self, progress: SyncProgress, now: Duration, width: usize) -> String {
        if !progress.is_syncing() {
            return progress.to_string();
        }
        let text = match self.seconds_left(progress, now) {
            Some(left) => format!("{progress}, {} left", format::duration(left)),
            None => progress.to_string(),
        };
        let cells = width.saturating_sub(text.len() + 1).min(MAX_BAR_WIDTH);
        let full = (progress.fraction() * cells as f64) as usize;
        format!("{}{} {text}", "█".repeat(full), "░".repeat(cells - full))
    }

    fn seconds_left(&mut self, progress: SyncProgress, now: Duration) -> Option<u64> {
        // The height falls when the download of another branch begins.
        self.heights
            .retain(|(at, height)| now <= *at + SPEED_TIME && *height <= progress.height);
        if self
            .heights
            .back()
            .is_none_or(|(_, height)| *height < progress.height)
        {
            self.heights.push_back((now, progress.height));
        }
        let ((begin, first), (_, last)) = (*self.heights.front()?, *self.heights.back()?);
        let each = (now - begin).checked_div(last - first)?;
        Some(
            each.saturating_mul(progress.target.saturating_sub(last))
                .as_secs()
                .max(1),
        )
    }
}

/// Returns the seconds that blocks take, if chance hardly explains them.
fn slow_interval(mut intervals: Vec<u32>, tip_age: u64, spacing: u64) -> Option<u64> {
    intervals.sort_unstable();
    let median = intervals
        .iter()
        .nth_back(RECENT_BLOCKS / 2)
        .map(|median| u64::from(*median));
    let late_tip = Some(tip_age).filter(|age| *age > SLOW_TIP * spacing);
    median
        .filter(|median| *median > SLOW_MEDIAN * spacing)
        .max(late_tip)
}

#[cfg(test)]
mod tests {
    use quarry_node::network::SyncStage;

    use super::*;

    #[test]
    fn sync_has_a_bar_that_fits_and_the_time_left() {
        let mut outlook = Outlook::default();
        let mut line = |second, height| {
            let progress = SyncProgress {
                state: SyncStage::Downloading,
                height,
                target: 1_000,
                connecting: false,
                undelivered: false,
            };
            outlook.sync_line(progress, Duration::from_secs(second), 50)
        };
        assert!(line(0, 400).ends_with("░ syncing blocks, 400 of 1000 (40 %)"));
        assert_eq!(
            line(4, 500),
            "██░░ syncing blocks, 500 of 1000 (50 %), 20 s left"
        );
    }

    #[test]
    fn blocks_are_slow_after_several_long_intervals_or_with_an_old_tip() {
        assert_eq!(
            slow_interval(vec![9, 2, 30_000, 45, 8, 1, 12], 60, 10),
            None
        );
        assert_eq!(
            slow_interval(vec![9, 2, 8, 130, 70, 45, 90], 5, 10),
            Some(45)
        );
        assert_eq!(slow_interval(vec![9], 95, 10), Some(95));
    }
}
