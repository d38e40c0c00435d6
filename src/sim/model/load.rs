//! Signs that the machine was too busy for a run's timing to be trusted.

use std::time::Duration;

use schemars::JsonSchema;
use serde::Serialize;

use crate::statistics::Histogram;

/// The tolerated fraction of slow probes. A probe checks whether a miner achieves the hash rate
/// that it was given, and is slow if the miner does not.
const MAX_SLOW_PROBES: f64 = 0.05;
/// The tolerated 95th percentile of the events' lag, as a fraction of the block time. Nodes that
/// wait this long for a CPU raise the stale rate by about the same fraction.
const MAX_LAG: f64 = 0.1;

/// Measurements of how well the machine has kept up with a run of real nodes.
#[derive(Debug, Clone, Default)]
pub struct Load {
    /// The seconds from a node's receipt of a block until the lab had read that event.
    lags: Histogram,
    probes: u32,
    slow_probes: u32,
}

impl Load {
    pub fn add_lag(&mut self, seconds: f64) {
        self.lags.add(seconds);
    }

    pub fn add_probe(&mut self, keeps_rate: bool) {
        self.probes += 1;
        self.slow_probes += u32::from(!keeps_rate);
    }

    /// The evidence that the machine was overloaded, if there is any. Timing does not matter to a
    /// run without a `block_time`.
    pub fn overload(&self, block_time: Option<Duration>) -> Option<String> {
        let block_time = block_time?.as_secs_f64();
        let slow = self.slow_probes;
        let probes = self.probes;
        if f64::from(slow) > MAX_SLOW_PROBES * f64::from(probes) {
            return Some(format!("a miner was behind its hash rate in {slow} of {probes} checks"));
        }
        let lag = self.lags.quantile(0.95).filter(|lag| *lag > MAX_LAG * block_time)?;
        Some(format!(
            "one event in twenty took over {:.0} ms to reach the lab, which is {:.0} % of the \
             block time",
            lag * 1e3,
            lag / block_time * 100.0
        ))
    }

    pub(crate) fn summary(&self) -> LoadSummary {
        LoadSummary {
            event_lag_median: self.lags.quantile(0.5),
            event_lag_p95: self.lags.quantile(0.95),
            hash_rate_checks: self.probes,
            hash_rate_checks_failed: self.slow_probes,
        }
    }
}

/// How busy the machine was during a run.
#[derive(Debug, Clone, Serialize, JsonSchema)]
pub(crate) struct LoadSummary {
    /// The median time from a node's receipt of a block until the lab had read that event, in
    /// seconds. It is null if there was no such event.
    event_lag_median: Option<f64>,
    /// The 95th percentile of the same times, in seconds.
    event_lag_p95: Option<f64>,
    /// How often the lab checked whether a miner kept its hash rate.
    hash_rate_checks: u32,
    /// The number of those checks in which the miner was behind.
    hash_rate_checks_failed: u32,
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK_TIME: Option<Duration> = Some(Duration::from_millis(100));

    #[test]
    fn late_events_and_slow_miners_mean_overload() {
        let mut idle = Load::default();
        for index in 0..100 {
            idle.add_lag(if index < 3 { 1.0 } else { 0.002 });
            idle.add_probe(index > 2);
        }
        assert_eq!(idle.overload(BLOCK_TIME), None);
        let (mut late, mut slow) = (idle.clone(), idle);
        for _ in 0..10 {
            late.add_lag(0.05);
            slow.add_probe(false);
        }
        assert!(late.overload(BLOCK_TIME).unwrap().contains("50 ms"));
        assert_eq!(late.overload(None), None);
        assert!(slow.overload(BLOCK_TIME).unwrap().contains("13 of 110"));
    }
}
