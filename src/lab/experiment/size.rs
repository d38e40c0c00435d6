//! Estimates how much a simulated experiment writes, and chooses what to record.

use std::path::Path;

use quarry_core::util::format;
use quarry_sim::error::LabError;
use quarry_sim::model::topology::Topology;
use quarry_sim::report::record_level::RecordLevel;
use quarry_sim::scenario::Scenario;

/// The size budget for the default record level, which is the most detailed level that fits into
/// it.
pub(super) const DEFAULT_BYTES: f64 = 100e6;
/// The hard limit on the files of an experiment that uses the default record level. Each run gets a
/// part of it in proportion to its estimated size, and fails if it writes more.
const MAX_DEFAULT_BYTES: f64 = 1e9;
/// The lowest such limit for one run. By chance, a short run can be many times as long as expected.
const MIN_RUN_LIMIT: f64 = 10e6;
/// At the level `summary`, only this many runs of a sweep have a summary and a report of their own.
/// The sweep's report links to no more.
const MAX_RUN_REPORTS: usize = 1_000;

// Sizes in bytes, rounded up from the files of the built-in scenarios.
/// A run's directory and state in whole disk blocks, and its part of the sweep's files.
const RUN: f64 = 12e3;
const RUN_PER_MINER: f64 = 3e3;
/// `report.html` and `summary.json`.
const REPORT: f64 = 100e3;
const REPORT_PER_MINER: f64 = 2.5e3;
const BLOCK_ROW: f64 = 180.0;
/// A row of `arrivals.csv` and one of `tips.csv`.
const ARRIVAL_ROWS: f64 = 175.0;
const BLOCK_EVENT: f64 = 285.0;
/// The records `block_seen` and `tip`.
const ARRIVAL_EVENTS: f64 = 270.0;
const LINK_EVENTS: f64 = 180.0;
const NODE_EVENTS: f64 = 350.0;
/// `replay.html` without its records, which repeat those of `events.jsonl`.
const REPLAY: f64 = 500e3;

/// Whether the run with this index writes `summary.json` and `report.html`.
pub(super) fn has_report(level: RecordLevel, index: usize) -> bool {
    level > RecordLevel::Summary || index < MAX_RUN_REPORTS
}

/// The numbers on which the size and the duration of a run depend.
#[derive(Debug, Clone, Copy)]
pub(super) struct Extent {
    blocks: f64,
    nodes: f64,
    /// The number of miners. A group counts as one.
    miners: f64,
    links: f64,
}

impl Extent {
    pub(super) fn of(scenario: &Scenario) -> Self {
        let config = &scenario.config;
        let nodes = config.nodes.len() as f64;
        // The range of a group is inclusive, so this counts all of its nodes but one.
        let merged_miners: usize =
            config.groups.iter().map(|group| group.nodes.end() - group.nodes.start()).sum();
        let topology_links = match &config.topology {
            Topology::Mesh => nodes * (nodes - 1.0) / 2.0,
            Topology::Random(degree) => nodes * *degree as f64 / 2.0,
            Topology::Edges(edges) => edges.len() as f64,
            Topology::Ring | Topology::Line | Topology::Star => nodes,
        };
        let added_links = config.links.iter().filter(|(_, link)| link.up == Some(true)).count();
        Self {
            blocks: scenario.expected_blocks() as f64,
            nodes,
            miners: nodes - merged_miners as f64,
            links: topology_links + added_links as f64,
        }
    }

    /// The expected duration of a simulated run, in arbitrary units.
    pub(super) fn cost(self) -> f64 {
        // The added 1 keeps the cost positive for a run without blocks.
        (self.blocks + 1.0) * self.nodes
    }

    /// The size of the run with this index.
    pub(super) fn bytes(self, level: RecordLevel, index: usize) -> f64 {
        let arrivals = self.blocks * self.nodes;
        let mut bytes = RUN + self.miners * RUN_PER_MINER;
        if has_report(level, index) {
            bytes += REPORT + self.miners * REPORT_PER_MINER;
        }
        if level >= RecordLevel::Blocks {
            bytes += self.blocks * BLOCK_ROW;
        }
        if level >= RecordLevel::Arrivals {
            bytes += arrivals * ARRIVAL_ROWS;
        }
        if level >= RecordLevel::Events {
            let events = self.blocks * BLOCK_EVENT + arrivals * ARRIVAL_EVENTS;
            let setup = self.links * LINK_EVENTS + self.nodes * NODE_EVENTS;
            // Both `events.jsonl` and `replay.html` hold the records.
            bytes += 2.0 * (events + setup) + REPLAY;
        }
        bytes
    }
}

/// Chooses the record level of an experiment, whose size at each level `bytes` returns.
pub(super) fn default_level(bytes: impl Fn(RecordLevel) -> f64) -> RecordLevel {
    [RecordLevel::Events, RecordLevel::Arrivals, RecordLevel::Blocks]
        .into_iter()
        .find(|level| bytes(*level) <= DEFAULT_BYTES)
        .unwrap_or(RecordLevel::Summary)
}

/// The size at which a run fails, if its estimate is this fraction of the experiment's.
pub(super) fn run_limit(fraction: f64) -> u64 {
    (fraction * MAX_DEFAULT_BYTES).max(MIN_RUN_LIMIT) as u64
}

/// Fails if the file system of `out` has less than `bytes` free. `out` need not exist.
pub(super) fn check_space(out: &Path, bytes: f64, level: RecordLevel) -> Result<(), LabError> {
    let existing = out.ancestors().chain([Path::new(".")]).find(|path| path.exists());
    // A file system that does not report its free space must not prevent a run.
    let Some(free) = existing.and_then(|path| fs4::available_space(path).ok()) else {
        return Ok(());
    };
    if bytes <= free as f64 {
        return Ok(());
    }
    let remedy = match level {
        RecordLevel::Summary => "do fewer runs",
        _ => "record less, as with --record summary",
    };
    Err(LabError::invalid(format!(
        "the results would take about {}, and the disk of {} has {} free; choose another --out, \
         or {remedy}",
        format::bytes(bytes as u64),
        out.display(),
        format::bytes(free)
    )))
}
