//! Command-line syntax of `network run`, which runs a scenario (a file that describes a network and
//! an experiment on it) without a dashboard. A sweep runs it once for each combination of several
//! parameter values.

use std::path::PathBuf;

use clap::builder::RangedU64ValueParser;
use quarry_core::util::input::clean;
use quarry_lab::experiment::{MAX_SIMULATED_RUNS, Shard, ranges};
use quarry_lab::nodes::Target;
use quarry_sim::report::record_level::RecordLevel;

use super::strategy::StrategyArgs;

/// Maximum of `--jobs`. Each job is a thread with several open files.
const MAX_JOBS: u64 = 1_024;

/// Arguments of `network run`.
#[derive(Debug, clap::Args)]
pub(crate) struct RunArgs {
    /// A scenario file, or the name of a built-in scenario (see `network scenarios`)
    #[arg(value_name = "SCENARIO")]
    pub(crate) scenario: String,
    /// Directory for report.html, summary.json and the CSV files
    #[arg(long, value_name = "DIR")]
    pub(crate) out: PathBuf,
    /// Set a parameter of the scenario; several values, or a range such as 0.1..0.4:0.05, sweep it. Repeatable
    #[arg(long, value_name = "KEY=V1,V2…", value_parser = parse_setting)]
    pub(crate) set: Vec<(String, Vec<String>)>,
    #[command(flatten)]
    pub(crate) strategies: StrategyArgs,
    /// Run each combination of values this many times, and pool the results
    #[arg(long, value_name = "N", default_value = "1",
        value_parser = RangedU64ValueParser::<usize>::new().range(1..=MAX_SIMULATED_RUNS as u64))]
    pub(crate) repeat: usize,
    /// Run in the simulator, in virtual time, instead of on real nodes
    #[arg(long, conflicts_with = "attach")]
    pub(crate) simulate: bool,
    /// The most detailed files to write [default: events; with --simulate, what fits into 100 MB]
    #[arg(long, value_name = "DETAIL")]
    pub(crate) record: Option<RecordLevel>,
    /// Also write the network of each run, as graph-links.csv and graph-nodes.csv
    #[arg(long)]
    pub(crate) write_graph: bool,
    /// Take the time and miner of each block from a CSV file with the columns found_at and miner
    #[arg(long, value_name = "FILE", requires = "simulate")]
    pub(crate) finds: Option<PathBuf>,
    /// Simulate this many runs of a sweep at once [default: the number of cores]
    #[arg(long, value_name = "N", requires = "simulate",
        value_parser = RangedU64ValueParser::<usize>::new().range(1..=MAX_JOBS))]
    pub(crate) jobs: Option<usize>,
    /// Simulate only part I of N of a sweep, counted from 1; run without it afterwards for the report
    #[arg(long, value_name = "I/N", requires = "simulate", conflicts_with = "overwrite")]
    pub(crate) shard: Option<Shard>,
    /// Simulate the arrival of every block at every node; the results are the same
    #[arg(long, requires = "simulate")]
    pub(crate) propagate_all: bool,
    /// Report progress and notes as JSON lines on standard error, and stop if its reader exits
    #[arg(long)]
    pub(crate) json_progress: bool,
    /// Replace earlier results in the output directory
    #[arg(long)]
    pub(crate) overwrite: bool,
    /// Keep a sweep's finished runs although the program of --strategy or the build of Quarry may have changed
    #[arg(long, requires = "simulate")]
    pub(crate) reuse: bool,
    /// Use the running nodes at these addresses, as `network attach` does, instead of new ones
    #[arg(long, env = "QUARRY_ATTACH", value_name = "HOST[:PORT]", value_delimiter = ',')]
    pub(crate) attach: Vec<Target>,
    #[command(flatten)]
    pub(crate) credentials: Credentials,
}

/// Parses the `KEY=V1,V2…` of `--set` into the key and its values, with ranges expanded.
fn parse_setting(text: &str) -> Result<(String, Vec<String>), String> {
    // Without `=`, both parts are empty, which is rejected below.
    let (key, list) = clean(text).split_once('=').unwrap_or_default();
    let mut values = Vec::new();
    for value in list.split(',') {
        ranges::expand(clean(value), &mut values)?;
    }
    if key.trim().is_empty() || values.iter().any(String::is_empty) {
        return Err("expected KEY=VALUE or KEY=V1,V2…, such as latency=20ms,50ms".to_owned());
    }
    Ok((key.trim().to_owned(), values))
}

/// The RPC credentials of attached nodes.
#[derive(Debug, clap::Args)]
pub(crate) struct Credentials {
    /// RPC user of the attached nodes; the password comes from --password-file,
    /// QUARRY_RPC_PASSWORD or a prompt
    #[arg(long, env = "QUARRY_RPC_USER", value_name = "USER")]
    pub(crate) user: Option<String>,
    /// Read the RPC password from the first line of this file
    #[arg(long, env = "QUARRY_RPC_PASSWORD_FILE", value_name = "FILE")]
    pub(crate) password_file: Option<PathBuf>,
}
