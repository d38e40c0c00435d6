//! How an experiment has ended.

use std::path::PathBuf;

use quarry_sim::report::run::Results;
use quarry_sim::report::status::Status;
use quarry_sim::report::summary::Summary;

/// The end of an experiment whose results have been written.
pub struct Conclusion {
    pub status: Status,
    /// Why the experiment, or one of its runs, could not go on.
    pub error: Option<String>,
    /// The content of `summary.json` and the path of the report. It is `None` for a shard, which
    /// executes only a part of a sweep's runs.
    pub report: Option<(Summary, PathBuf)>,
    /// For several runs, the main result of each combination of values.
    pub lines: Vec<String>,
    /// The number of runs that have results.
    pub runs: usize,
}

/// Whether a run reached its end (with status `Passed` or `Failed`), or has at least found a block.
pub(super) fn is_worth_keeping(results: &Results) -> bool {
    results.status <= Status::Failed || results.totals.blocks > 0
}
