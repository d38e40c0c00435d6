//! The results of one run.

use std::borrow::Cow;
use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::analysis::Analysis;
use super::highlights::Highlights;
use super::status::Status;
use super::traffic::TrafficPeriods;
use crate::model::load::Load;
use crate::scenario::Scenario;
use crate::scenario::condition::Check;
use crate::scenario::observations::Observations;

const PERCENTILES: [u8; 7] = [10, 25, 50, 75, 90, 95, 99];

/// The statistics of a run that have no confidence interval. The reorgs and the delays leave out the
/// nodes that have a strategy.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct Totals {
    /// The number of blocks that were found during the run.
    pub blocks: usize,
    /// The number of those blocks that are not in the best chain at the end.
    pub(super) stale_blocks: usize,
    /// The height of the best chain at the end. It is null if no node reported a tip.
    pub(super) height: Option<u32>,
    /// The number of reorgs, summed over the nodes. It is null if
    /// [`gamma`](strategies.md#ties-and-gamma) decides the ties.
    pub(super) reorgs: Option<usize>,
    /// The most blocks that one reorg disconnected.
    pub(super) deepest_reorg: u32,
    /// The median time from finding a block until its arrival at another node, in seconds. It is
    /// null if no block reached another node.
    pub(super) median_delay: Option<f64>,
    /// The 95th percentile of the same delays, in seconds.
    pub(super) p95_delay: Option<f64>,
    /// The size of the largest block that was found, in bytes. It is null if none was found.
    pub(super) largest_block: Option<usize>,
    /// The difficulty of the best tip at the end, as a multiple of that at the start.
    #[serde(default)]
    pub(super) difficulty: f64,
    /// The number of reorgs, by the number of blocks that they disconnected. It is empty if `reorgs`
    /// is null.
    #[serde(default)]
    #[schemars(with = "BTreeMap<String, usize>")]
    pub(super) reorg_depths: BTreeMap<u32, usize>,
    /// The mean of the delays, in seconds. It is null if no block reached another node.
    pub(super) mean_delay: Option<f64>,
    /// The 10th, 25th, 50th, 75th, 90th, 95th and 99th percentile of the delays, in seconds, by their
    /// numbers. It is empty if no block reached another node.
    #[serde(default)]
    #[schemars(with = "BTreeMap<String, f64>")]
    pub(super) delay_percentiles: BTreeMap<u8, f64>,
    /// The number of [reorg events](statistics.md#reorg-events), by their depth. Each counts once,
    /// however many nodes took part. The depths that a given `gamma` distorts are left out.
    #[serde(default)]
    #[schemars(with = "BTreeMap<String, usize>")]
    pub(super) reorg_events: BTreeMap<u32, usize>,
}

impl Totals {
    pub fn new(scenario: &Scenario, seen: &Observations) -> Self {
        let counts_reorgs = !scenario.has_given_ties();
        let percentile = |rank: u8| {
            let delay = seen.arrival_delays.quantile(f64::from(rank) / 100.0)?;
            Some((rank, delay))
        };
        Self {
            blocks: seen.found,
            stale_blocks: seen.stale_blocks(),
            height: seen.best_tip().map(|tip| seen.tree.height(tip)),
            reorgs: counts_reorgs.then_some(seen.reorgs.count),
            deepest_reorg: seen.reorgs.deepest,
            median_delay: seen.arrival_delays.quantile(0.5),
            p95_delay: seen.arrival_delays.quantile(0.95),
            largest_block: seen.largest.map(|size| size.bytes),
            difficulty: seen.tip_difficulty(),
            reorg_depths: if counts_reorgs { seen.reorg_depths.clone() } else { BTreeMap::new() },
            mean_delay: seen.arrival_delays.mean(),
            delay_percentiles: PERCENTILES.into_iter().filter_map(percentile).collect(),
            reorg_events: seen
                .tally()
                .reorg_events
                .by_depth
                .split_off(&scenario.least_reorg_depth()),
        }
    }
}

/// Everything that is known at the end of a run.
pub struct Run<'a> {
    pub scenario: &'a Scenario,
    /// What was observed of the blocks and the nodes.
    pub seen: &'a Observations,
    pub load: &'a Load,
    pub highlights: &'a Highlights,
    pub traffic: &'a TrafficPeriods,
    /// Unix time of the lab's start, from which all times count.
    pub started_at: f64,
    /// The end of the run, in seconds since the lab's start.
    pub ended: f64,
    pub results: Results,
}

/// The part of a run's results that a sweep keeps. A simulated sweep stores it, so that it can
/// continue later.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Results {
    pub seed: u64,
    pub status: Status,
    pub error: Option<String>,
    pub analysis: Analysis,
    /// The result of each assertion.
    pub checks: Vec<Check>,
    /// The evidence that the machine was overloaded.
    pub overload: Option<String>,
    pub totals: Totals,
    pub warnings: Vec<String>,
    /// The limits of the model that apply to the run.
    #[serde(default)]
    pub limits: Vec<Cow<'static, str>>,
    /// A checksum of the blocks of a simulated run. It is `None` for real nodes.
    pub checksum: Option<u64>,
}

impl Run<'_> {
    /// Seconds from the start of mining to the end.
    pub(super) fn duration(&self) -> f64 {
        self.ended - self.seen.started.unwrap_or(self.ended)
    }
}
