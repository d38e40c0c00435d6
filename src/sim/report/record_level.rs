//! How much of a run is written to files.

/// The files that a run writes. Each level includes those before it. No measurement depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, strum::Display, clap::ValueEnum)]
#[strum(serialize_all = "snake_case")]
pub enum RecordLevel {
    /// The summary and the report.
    Summary,
    /// A row for each block, each trial and each period of traffic.
    Blocks,
    /// A row for each arrival, each change of a tip and each reorg.
    Arrivals,
    /// Every record of the event log.
    Events,
}
