//! What the caller of an experiment provides.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;

use quarry_sim::model::config::BackendKind;
use quarry_sim::report::record_level::RecordLevel;
use quarry_sim::scenario::GivenProgram;
use quarry_sim::simulator::{GivenFind, Shortcuts};
use tokio_util::sync::CancellationToken;

use crate::nodes::Attachment;

/// Maximum number of runs in one simulated experiment. The results of all runs are in memory when
/// the report is written.
pub const MAX_SIMULATED_RUNS: usize = 100_000;

/// Where a run reports its progress.
pub trait Progress {
    /// Run `number` of `runs` starts. `label` names its swept values.
    fn start(&mut self, number: usize, runs: usize, label: &str);
    /// Reports the `fraction` of the work that is done, with the numbers of blocks found and of
    /// attack trials completed in the current run.
    fn advance(&mut self, fraction: f64, blocks: usize, trials: usize);
    /// The run has ended with these results.
    fn finish(&mut self, lines: &[String]);
}

/// Where an experiment reports its progress. Each `fraction` covers all runs that were left to do.
pub trait ExperimentProgress: Progress {
    /// Of the `runs` runs of a simulated sweep, `finished` have ended. Such a sweep does not report
    /// its runs one by one.
    fn advance_sweep(&mut self, fraction: f64, finished: usize, runs: usize);
    /// Shows a line that is not part of the results.
    fn note(&mut self, text: &str);
}

/// One of `count` parts of a sweep, for separate processes. The runs are dealt out round-robin, so
/// that each shard gets runs of all sizes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shard {
    /// From 1 to `count`.
    pub(crate) number: usize,
    pub count: usize,
}

impl Shard {
    /// Whether the run with this index, counted from 0, belongs to the shard.
    pub(super) const fn has(self, index: usize) -> bool {
        index % self.count == self.number - 1
    }
}

impl FromStr for Shard {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (number, count) = text.split_once('/').unwrap_or_default();
        match (number.trim().parse(), count.trim().parse()) {
            (Ok(number), Ok(count)) if (1..=count).contains(&number) => Ok(Self { number, count }),
            (Ok(0), Ok(_)) => {
                Err("shards count from 1; add 1 to an index that counts from 0".into())
            }
            _ => Err("expected I/N with I from 1 to N, such as 3/20".into()),
        }
    }
}

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.count)
    }
}

/// The runs that the user wants.
pub struct Request {
    /// The name of a built-in scenario, or a path.
    pub scenario: String,
    /// The keys of `--set`, each with its values.
    pub values: Vec<(String, Vec<String>)>,
    /// The external programs that `--strategy` assigns to nodes as their mining strategies.
    pub programs: Vec<GivenProgram>,
    /// Whether a sweep keeps finished runs even if Quarry cannot verify that they are still valid.
    pub reuses_runs: bool,
    /// The number of runs for each combination of values.
    pub repeat: usize,
    pub backend: BackendKind,
    /// How much each run records. Without a level, the experiment chooses one.
    pub record: Option<RecordLevel>,
    /// Whether each run also writes its nodes and links.
    pub writes_graph: bool,
    /// A CSV file with the time and the miner of each block, to use instead of random ones.
    pub finds: Option<PathBuf>,
    /// The number of simulated runs that may be in progress at once.
    pub jobs: usize,
    /// The part of the sweep that this process executes, or `None` for all of it.
    pub shard: Option<Shard>,
}

/// How and where an experiment runs.
#[derive(Clone)]
pub struct Settings {
    /// The directory for the results.
    pub out: PathBuf,
    /// Whether earlier results in `out` may be replaced.
    pub overwrite: bool,
    pub record: RecordLevel,
    pub writes_graph: bool,
    /// The shortcuts that the simulator may take.
    pub shortcuts: Shortcuts,
    /// The number of arrivals from which the simulator measures delays.
    pub sampled_arrivals: u64,
    /// The time and the miner of each block, if the simulator is not to draw them at random.
    pub finds: Option<Arc<[GivenFind]>>,
    /// The `--log-level` of the nodes.
    pub log_level: Option<String>,
    /// The running nodes to use, instead of new ones.
    pub attachment: Option<Attachment>,
    /// Cancelled to interrupt the experiment.
    pub stop: CancellationToken,
}
