//! The background payments that a run has really sent, beside the rates that were set.

use crate::model::event::{Event, Record};
use crate::statistics::{Level, Sample};

/// The fraction of the set rate below which the traffic is reported as too low.
const MIN_REACHED: f64 = 0.9;

/// A time during which one rate was set. Times are in seconds, and rates in payments per second.
#[derive(Debug, Clone, Copy)]
pub(super) struct Period {
    pub(super) start: f64,
    pub(super) end: f64,
    pub(super) rate: f64,
    /// The payments that a node accepted into its mempool.
    pub(super) sent: u64,
}

/// The periods of a run that had traffic.
#[derive(Debug, Clone, Default)]
pub struct TrafficPeriods {
    pub(super) periods: Vec<Period>,
    rate: f64,
    /// The start of the current period; `None` during the setup.
    since: Option<f64>,
    /// The payments that are in `periods`.
    counted: u64,
}

impl TrafficPeriods {
    /// Starts a new period if `record` starts the scenario or changes the rate. `sent` is the
    /// number of payments since the lab started.
    pub fn apply(&mut self, record: &Record, sent: u64) {
        match record.event {
            Event::Started => self.since = Some(record.t),
            Event::Traffic { rate } => {
                self.end_period(record.t, sent);
                self.rate = rate;
            }
            _ => {}
        }
    }

    /// The number of payments by `time` if the current rate is kept exactly, as in the simulator.
    pub fn due_at(&self, time: f64) -> u64 {
        self.counted + (self.rate * (time - self.since.unwrap_or(time))) as u64
    }

    /// Ends the current period at `end`, and starts the next. `sent` is the number of payments
    /// since the lab started. Periods without traffic are not kept.
    pub fn end_period(&mut self, end: f64, sent: u64) {
        let Some(start) = self.since else { return };
        self.since = Some(end);
        if self.rate > 0.0 && end > start {
            self.periods.push(Period { start, end, rate: self.rate, sent: sent - self.counted });
            self.counted = sent;
        }
    }

    /// The payments per second, and the mean of the rates that were set. `None` without traffic.
    pub(super) fn achieved(&self) -> Option<(Sample, f64)> {
        let length = |period: &Period| period.end - period.start;
        let seconds: f64 = self.periods.iter().map(length).sum();
        let set_rate =
            self.periods.iter().map(|period| length(period) / seconds * period.rate).sum();
        let count = self.counted;
        (seconds > 0.0).then_some((Sample::Rate { count, seconds }, set_rate))
    }

    /// Describes a shortfall that chance does not explain.
    pub(super) fn shortfall(&self) -> Option<String> {
        let (sample, set_rate) = self.achieved()?;
        let [_, high] = sample.interval(Level::P99)?;
        let reached = sample.value()?;
        (high < MIN_REACHED * set_rate).then(|| {
            format!(
                "the traffic reached {reached:.1} payments per second, although {set_rate:.1} \
                 were set"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_counts_only_the_time_in_which_traffic_was_set() {
        let run = |first, second| {
            let mut traffic = TrafficPeriods::default();
            for (t, event, sent) in [
                (1.0, Event::Traffic { rate: 100.0 }, 0),
                // Payments are in flight by the time the start is read.
                (2.0, Event::Started, 3),
                (12.0, Event::Traffic { rate: 0.0 }, first),
                (50.0, Event::Traffic { rate: 300.0 }, first),
            ] {
                traffic.apply(&Record { t, event }, sent);
            }
            traffic.end_period(60.0, first + second);
            traffic
        };
        let (sample, set) = run(980, 3_000).achieved().unwrap();
        assert_eq!((sample.value(), set), (Some(199.0), 200.0));
        assert_eq!(run(980, 3_000).shortfall(), None);
        assert_eq!(
            run(980, 1_180).shortfall().unwrap(),
            "the traffic reached 108.0 payments per second, although 200.0 were set"
        );
        assert!(TrafficPeriods::default().achieved().is_none());
    }
}
