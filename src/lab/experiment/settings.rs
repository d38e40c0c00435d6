//! What the caller of an experiment provides.

use std::path::PathBuf;
use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use crate::lab::nodes::Attachment;
use crate::lab::report::record_level::RecordLevel;
use crate::lab::simulator::{GivenFind, Shortcuts};

/// Where an experiment reports its progress.
pub(crate) trait Progress {
    /// Run `number` of `runs` starts. `label` names its swept values.
    fn start(&mut self, number: usize, runs: usize, label: &str);
    /// `fraction` is the part of the run that is done.
    fn advance(&mut self, fraction: f64, blocks: usize, trials: usize);
    /// The run has ended with these results.
    fn finish(&mut self, lines: &[String]);
}

/// How and where an experiment runs.
pub(crate) struct Settings {
    pub(crate) out: PathBuf,
    /// Whether earlier results in `out` may be replaced.
    pub(crate) overwrite: bool,
    pub(crate) record: RecordLevel,
    /// The shortcuts that the simulator may take.
    pub(crate) shortcuts: Shortcuts,
    /// The number of arrivals from which the simulator measures delays.
    pub(crate) sampled_arrivals: u64,
    /// The finds that the simulator takes instead of random ones.
    pub(crate) finds: Option<Arc<[GivenFind]>>,
    /// The `--log-level` of the nodes.
    pub(crate) log_level: Option<String>,
    /// The running nodes to use, instead of new ones.
    pub(crate) attachment: Option<Attachment>,
    pub(crate) stop: CancellationToken,
}
