//! The progress bar of a sync, above the status line.

use std::collections::VecDeque;
use std::time::Duration;

use quarry_core::util::format;
use quarry_network::SyncProgress;

/// The time over which the speed of a sync is measured.
const SPEED_TIME: Duration = Duration::from_secs(60);
const MAX_BAR_WIDTH: usize = 30;

/// Draws the progress of a block download, and estimates the time left from its recent speed.
#[derive(Default)]
pub(super) struct SyncLine {
    /// The recent heights of a sync, each with the time at which it was reached.
    heights: VecDeque<(Duration, u32)>,
}

impl SyncLine {
    /// Formats the bar and its text for `width` columns. `now` is the time since any fixed instant.
    pub(super) fn render(&mut self, progress: SyncProgress, now: Duration, width: usize) -> String {
        let text = match self.seconds_left(progress, now) {
            Some(left) => format!("{progress}, {} left", format::duration(left)),
            None => progress.to_string(),
        };
        // One column is the space between the bar and the text.
        let cells = width.saturating_sub(text.len() + 1).min(MAX_BAR_WIDTH);
        let full = (progress.fraction() * cells as f64) as usize;
        format!("{}{} {text}", "█".repeat(full), "░".repeat(cells - full))
    }

    /// Records the current height, and estimates the time left. Returns `None` until two different
    /// heights have been seen within `SPEED_TIME`.
    fn seconds_left(&mut self, progress: SyncProgress, now: Duration) -> Option<u64> {
        // The height falls when the download of another branch begins.
        self.heights
            .retain(|(time, height)| now <= *time + SPEED_TIME && *height <= progress.height);
        if self.heights.back().is_none_or(|(_, height)| *height < progress.height) {
            self.heights.push_back((now, progress.height));
        }

        let (first_time, first_height) = *self.heights.front()?;
        let (_, last_height) = *self.heights.back()?;
        let time_per_block = (now - first_time).checked_div(last_height - first_height)?;
        let blocks_left = progress.target.saturating_sub(last_height);
        Some(time_per_block.saturating_mul(blocks_left).as_secs().max(1))
    }
}

#[cfg(test)]
mod tests {
    use quarry_network::SyncStage;

    use super::*;

    #[test]
    fn sync_has_a_bar_that_fits_and_the_time_left() {
        let mut bar = SyncLine::default();
        let mut line = |second, height| {
            let progress = SyncProgress {
                state: SyncStage::Downloading,
                height,
                target: 1_000,
                connecting: false,
                undelivered: false,
            };
            bar.render(progress, Duration::from_secs(second), 50)
        };
        assert!(line(0, 400).ends_with("░ syncing blocks, 400 of 1000 (40 %)"));
        assert_eq!(line(4, 500), "██░░ syncing blocks, 500 of 1000 (50 %), 20 s left");
    }
}
