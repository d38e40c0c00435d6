//! How far the time of a live simulation may have advanced at each moment of real time.

use web_time::Instant;

use crate::model::event::Pace;

/// The real seconds by which a simulation may fall behind and still catch up. With a higher limit,
/// it would run too fast for a long time after a busy moment. With a lower one, a single block on a
/// large network would count as an overload.
const MAX_LAG: f64 = 2.0;

/// Maps real time to simulated time at a fixed pace. Simulated times are in seconds.
pub(super) struct Clock {
    pace: Pace,
    /// The real time from which simulated time is measured.
    anchor: Instant,
    /// The simulated time that was due at `anchor`.
    due_at_anchor: f64,
    has_lagged: bool,
}

impl Clock {
    /// Starts a clock that shows the simulated time `reached` at the real time `now`.
    pub(super) const fn new(pace: Pace, now: Instant, reached: f64) -> Self {
        Self { pace, anchor: now, due_at_anchor: reached, has_lagged: false }
    }

    pub(super) const fn pace(&self) -> Pace {
        self.pace
    }

    /// Whether the simulation has ever been too slow for this pace.
    pub(super) const fn has_lagged(&self) -> bool {
        self.has_lagged
    }

    /// Returns the simulated time that is due at `now`. If the simulation, which has `reached` some
    /// time, is more than `MAX_LAG` behind, the clock is set back so that the excess is never made
    /// up.
    pub(super) fn due(&mut self, now: Instant, reached: f64) -> f64 {
        let Pace { speed, paused } = self.pace;
        if paused {
            return self.due_at_anchor;
        }
        let due = self.due_at_anchor + speed * now.duration_since(self.anchor).as_secs_f64();
        let limit = reached + speed * MAX_LAG;
        if due > limit {
            self.anchor = now;
            self.due_at_anchor = limit;
            self.has_lagged = true;
        }
        due.min(limit)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn time_passes_at_the_speed_and_a_long_lag_is_not_made_up() {
        let start = Instant::now();
        let after = |seconds| start + Duration::from_secs(seconds);
        let (speed, paused) = (60.0, false);
        let mut clock = Clock::new(Pace { speed, paused }, start, 5.0);
        assert_eq!((clock.due(after(1), 5.0), clock.has_lagged()), (65.0, false));
        assert_eq!((clock.due(after(9), 65.0), clock.has_lagged()), (185.0, true));
        assert_eq!(clock.due(after(10), 185.0), 245.0);
        let paused = true;
        let mut clock = Clock::new(Pace { speed, paused }, start, 5.0);
        assert_eq!((clock.due(after(9), 5.0), clock.has_lagged()), (5.0, false));
    }
}
