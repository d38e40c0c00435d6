//! The content of `summary.json`, for a run and for a sweep.
//!
//! The doc comments of the fields are the text of `docs/reference/lab.md`. The fields are written
//! in the order of their declaration.

use std::borrow::Cow;
use std::collections::BTreeMap;

use indexmap::IndexMap;
use quarry_core::primitives::BlockHash;
use quarry_core::util::build;
use schemars::JsonSchema;
use serde::{Serialize, Serializer};
use serde_json::{Map, Value};

use super::analysis::Analysis;
use super::measurement::Measurement;
use super::miners::miners;
use super::run::{Results, Run, Totals};
use super::status::Status;
use super::sweep::{Point, Sweep};
use crate::model::config::BackendKind;
use crate::model::load::LoadSummary;
use crate::scenario::condition::Check;
use crate::statistics::Level;

/// The summary at the top of an experiment's directory.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub enum Summary {
    Run(Box<RunSummary>),
    Sweep(Box<SweepSummary>),
}

/// A JSON object whose keys keep their order.
#[derive(Debug)]
struct Keyed<T>(IndexMap<String, T>);

impl<T: Serialize> Serialize for Keyed<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(&self.0)
    }
}

/// The summary of one run.
#[derive(Debug, Serialize, JsonSchema)]
pub struct RunSummary {
    /// The name of the built-in scenario, or the path of the scenario file as you gave it. The
    /// simulator gives only the file's name.
    scenario: String,
    /// The scenario's title.
    title: String,
    /// The version of Quarry, such as `0.2.0`.
    version: &'static str,
    /// The abbreviated git commit from which Quarry was built. It is null if the build did not know
    /// its commit.
    commit: Option<&'static str>,
    /// Whether real nodes or the simulator produced the results.
    backend: BackendKind,
    /// The seed of the background payments and, without `topology_seed`, of a random topology. In the
    /// simulator, it fixes the whole run.
    seed: u64,
    /// The values of the scenario's parameters, and of any other key that `--set` changed.
    parameters: Map<String, Value>,
    /// The number of finds that `--finds` gave. It is null if the blocks were found at random.
    given_finds: Option<u32>,
    /// The intended block interval, in seconds. It is null if the scenario has none.
    block_time: Option<f64>,
    /// How the run ended.
    status: Status,
    /// The error message if `status` is `error`, and otherwise null.
    error: Option<String>,
    /// When the lab started, as Unix time in seconds. All other times count from this moment. It
    /// is 0 in the simulator.
    started_at: f64,
    /// When the setup ended and the scenario started, in seconds. It is null if the run ended
    /// during the setup.
    mining_started: Option<f64>,
    /// The time from `mining_started` to the end of the run, in seconds.
    duration: f64,
    /// The nodes, in the order of their numbers.
    nodes: Vec<NodeSummary>,
    /// The numbers of blocks and reorgs, and the delays.
    results: Totals,
    /// Each [measurement](statistics.md#measurements) by its name, such as `stale_rate`. The
    /// main result comes first.
    #[schemars(with = "BTreeMap<String, MeasurementSummary>")]
    measurements: Keyed<MeasurementSummary>,
    /// The comparison of the main result with its theory. It is null if no theory applies.
    comparison: Option<ComparisonSummary>,
    /// The result of each assertion.
    assertions: Vec<Check>,
    /// Whether the machine was too busy for the run's timing to be trusted.
    overloaded: bool,
    /// The statistics from which `overloaded` follows.
    load: LoadSummary,
    /// The run's [warnings](results.md#warnings), except the one about overload.
    warnings: Vec<String>,
    /// The [limits of the model](results.md#limits) that apply to the run.
    limits: Vec<Cow<'static, str>>,
}

impl RunSummary {
    pub fn new(run: &Run<'_>) -> Self {
        let scenario = run.scenario;
        let results = &run.results;
        Self {
            scenario: scenario.source.name.clone(),
            title: scenario.title.clone(),
            version: build::VERSION,
            commit: build::commit(),
            backend: scenario.config.backend,
            seed: results.seed,
            parameters: scenario.parameters.clone(),
            given_finds: scenario.given_finds,
            block_time: scenario.config.block_time.map(|time| time.as_secs_f64()),
            status: results.status,
            error: results.error.clone(),
            started_at: run.started_at,
            mining_started: run.seen.started,
            duration: run.duration(),
            nodes: NodeSummary::all(run),
            results: results.totals.clone(),
            measurements: MeasurementSummary::all(&results.analysis.measurements),
            comparison: ComparisonSummary::new(&results.analysis),
            assertions: results.checks.clone(),
            overloaded: results.overload.is_some(),
            load: run.load.summary(),
            limits: results.limits.clone(),
            warnings: results.warnings.clone(),
        }
    }
}

/// One node at the end of a run, or one group of equal nodes. A group has the number and the tip of
/// its first node, and the total of its nodes' shares and blocks.
#[derive(Debug, Serialize, JsonSchema)]
struct NodeSummary {
    /// The node's number, by which `events.jsonl` refers to it.
    node: usize,
    /// The node's name, by which the CSV files refer to it.
    name: String,
    /// The number of nodes, which is 1 unless this is a group.
    count: usize,
    /// The node's fraction of the hash rate at the start, from 0 to 1. It is null for a node that
    /// was added later.
    hash_share: Option<f64>,
    /// The number of blocks that the node found during the run.
    blocks_found: usize,
    /// The number of those blocks that are in the best chain.
    main_chain_blocks: usize,
    /// The hash of the node's tip. It is null if the node never reported a tip.
    tip: Option<BlockHash>,
    /// The height of that tip.
    height: Option<u32>,
    /// How the node mines: `honest`, or the name of its strategy, such as `selfish`.
    strategy: &'static str,
    /// The node's region. It is null without regions, and for a group in several regions.
    region: Option<String>,
    /// The command that `--strategy` gave the node. It is null unless the strategy is `external`.
    command: Option<String>,
}

impl NodeSummary {
    fn all(run: &Run<'_>) -> Vec<Self> {
        let Run { scenario, seen, .. } = *run;
        let tally = seen.tally();
        let nodes = miners(&scenario.config, seen).map(|miner| {
            let number = *miner.nodes.start();
            let role = scenario.attackers.iter().find(|role| role.node == number);
            Self {
                node: number,
                name: miner.name.to_owned(),
                count: miner.nodes.clone().count(),
                hash_share: miner.share(&scenario.config),
                blocks_found: miner.blocks_found(seen),
                main_chain_blocks: miner.main_chain_blocks(&tally),
                tip: seen.tip(number).map(|tip| seen.hash(tip)),
                height: seen.tip(number).map(|tip| seen.tree.height(tip)),
                strategy: role.map_or("honest", |role| role.kind.name()),
                command: role.and_then(|role| role.kind.command()).map(str::to_owned),
                region: miner.region(&scenario.config).map(str::to_owned),
            }
        });
        nodes.collect()
    }
}

/// One measurement. Its value, intervals and theory have the same unit: seconds for
/// `mean_interval`, payments per second for `traffic_rate`, blocks per hour for the names that begin
/// with `revenue_per_hour`, and a fraction from 0 to 1 for the other measurements.
#[derive(Debug, Serialize, JsonSchema)]
struct MeasurementSummary {
    /// The measured value. It is null if there are no samples.
    value: Option<f64>,
    /// The number of blocks, trials, ties or payments behind the value.
    samples: u64,
    /// The lower and the upper bound of the 95 % confidence interval. It is null if there are too
    /// few samples to compute an interval.
    interval_95: Option<[f64; 2]>,
    /// The same for the 99 % confidence interval.
    interval_99: Option<[f64; 2]>,
    /// The value that follows from the scenario's parameters. It is null if no theory applies.
    theory: Option<f64>,
    /// Whether `theory` lies in `interval_99`. It is null if either is null.
    theory_in_interval_99: Option<bool>,
    /// The value divided by the theory, minus 1. It is null if either is null, or the theory is 0.
    relative_error: Option<f64>,
    /// Whether `theory` lies in `interval_95`. It is null if either is null.
    theory_in_interval_95: Option<bool>,
    /// Whether there are [too few samples](statistics.md#too-few-samples) to test the theory.
    /// Check this key before you rely on `theory_in_interval_95` or `theory_in_interval_99`.
    too_few_samples: bool,
    /// The [assumptions](statistics.md#assumptions) of `theory` that the run does not meet. It is
    /// null if there are none, and a long run then agrees with the theory.
    theory_caveat: Option<String>,
}

impl MeasurementSummary {
    fn all(measurements: &[Measurement]) -> Keyed<Self> {
        let entry = |measurement: &Measurement| (measurement.key.clone(), Self::new(measurement));
        Keyed(measurements.iter().map(entry).collect())
    }

    fn new(measurement: &Measurement) -> Self {
        let value = measurement.sample.value();
        let divisor = measurement.theory.filter(|theory| *theory > 0.0);
        let is_inside = |level| measurement.contains(measurement.theory?, level);
        Self {
            value,
            samples: measurement.sample.size(),
            interval_95: measurement.bounds(Level::P95),
            interval_99: measurement.bounds(Level::P99),
            theory: measurement.theory,
            theory_in_interval_99: is_inside(Level::P99),
            relative_error: value.zip(divisor).map(|(value, theory)| value / theory - 1.0),
            theory_in_interval_95: is_inside(Level::P95),
            too_few_samples: measurement.too_few_samples().is_some(),
            theory_caveat: measurement.caveat.clone(),
        }
    }
}

/// The [theory](statistics.md#theory) of the main result, evaluated with the measured inputs.
#[derive(Debug, Serialize, JsonSchema)]
struct ComparisonSummary {
    /// The name of the main result: `stale_rate`, `success_rate` or `revenue`.
    measurement: String,
    /// The inputs and assumptions of the formula, by name. The stale rate has `delay` and
    /// `interval`. The success rate has `q`, `give_up_loss` and `success_without_delays`. The
    /// revenue has `alpha`, `gamma`, `natural_stale_rate`, `late_blocks` and
    /// `revenue_without_delays`.
    #[schemars(with = "BTreeMap<String, FactorSummary>")]
    factors: Keyed<FactorSummary>,
    /// The formula's value for the measured inputs, as a fraction from 0 to 1. It is null if an
    /// input could not be measured.
    adjusted_theory: Option<f64>,
    /// Whether `adjusted_theory` lies in the measurement's `interval_99`. It is null if either is
    /// null.
    adjusted_theory_in_interval_99: Option<bool>,
    /// The sentences in which the report compares the measurement with its theory.
    explanation: Option<String>,
    /// Whether `adjusted_theory` lies in the measurement's `interval_95`. It is null if either is
    /// null.
    adjusted_theory_in_interval_95: Option<bool>,
}

impl ComparisonSummary {
    fn new(analysis: &Analysis) -> Option<Self> {
        let result = analysis.headline()?;
        let comparison = analysis.comparison.as_ref()?;
        let factors = comparison.factors.iter().map(|factor| {
            let summary = FactorSummary { measured: factor.measured, assumed: factor.assumed };
            (factor.key.clone(), summary)
        });
        let is_inside = |level| result.contains(comparison.adjusted?, level);
        Some(Self {
            measurement: result.key.clone(),
            factors: Keyed(factors.collect()),
            adjusted_theory: comparison.adjusted,
            adjusted_theory_in_interval_99: is_inside(Level::P99),
            explanation: analysis.explanation(),
            adjusted_theory_in_interval_95: is_inside(Level::P95),
        })
    }
}

/// One input or assumption of a formula. `delay` and `interval` are in seconds, and all others are
/// fractions from 0 to 1.
#[derive(Debug, Serialize, JsonSchema)]
struct FactorSummary {
    /// The value in this run. It is null if the run has no data for it.
    measured: Option<f64>,
    /// The value that the theory assumes. It is null if the theory assumes none.
    assumed: Option<f64>,
}

/// The summary of a sweep, or of repeated runs.
#[derive(Debug, Serialize, JsonSchema)]
pub struct SweepSummary {
    /// The name of the built-in scenario, or the path of the scenario file as you gave it. The
    /// simulator gives only the file's name.
    scenario: String,
    /// The scenario's title.
    title: String,
    /// The version of Quarry, such as `0.2.0`.
    version: &'static str,
    /// The abbreviated git commit from which Quarry was built. It is null if the build did not know
    /// its commit.
    commit: Option<&'static str>,
    /// Whether real nodes or the simulator produced the results.
    backend: BackendKind,
    /// The number of finds that `--finds` gave. It is null if the blocks were found at random.
    given_finds: Option<u32>,
    /// The worst status of any run. An interruption or an error between two runs also counts.
    status: Status,
    /// Whether the machine was overloaded during any run.
    overloaded: bool,
    /// The keys for which `--set` gave several values.
    swept: Vec<String>,
    /// One entry for each combination of values. The values of the first key change slowest.
    points: Vec<PointSummary>,
    /// The warnings of all runs. Each of them starts with the directory of its run. A further
    /// warning names each combination that the sweep did not reach, and each key that had no effect.
    warnings: Vec<String>,
    /// The [limits of the model](results.md#limits) that apply to any of the runs.
    limits: Vec<Cow<'static, str>>,
}

impl SweepSummary {
    pub fn new(sweep: &Sweep) -> Self {
        let first = &sweep.points[0].scenario;
        Self {
            scenario: first.source.name.clone(),
            title: first.title.clone(),
            version: build::VERSION,
            commit: build::commit(),
            backend: first.config.backend,
            given_finds: first.given_finds,
            status: sweep.status,
            overloaded: sweep.runs().any(|run| run.results.overload.is_some()),
            swept: sweep.keys.clone(),
            points: sweep.points.iter().map(PointSummary::new).collect(),
            warnings: sweep.warnings(),
            limits: sweep.limits(),
        }
    }
}

/// One combination of the swept values.
#[derive(Debug, Serialize, JsonSchema)]
struct PointSummary {
    /// The values of the scenario's parameters, and of any other key that `--set` changed.
    parameters: Map<String, Value>,
    /// Each measurement by its name, from the pooled samples of all repeats.
    #[schemars(with = "BTreeMap<String, MeasurementSummary>")]
    measurements: Keyed<MeasurementSummary>,
    /// One entry for each repeat that ran.
    runs: Vec<RepeatSummary>,
}

impl PointSummary {
    fn new(point: &Point) -> Self {
        let runs =
            point.runs.iter().map(|(directory, results)| RepeatSummary::new(directory, results));
        Self {
            parameters: point.scenario.parameters.clone(),
            measurements: MeasurementSummary::all(&point.pooled()),
            runs: runs.collect(),
        }
    }
}

/// One run of a sweep. Its own `summary.json` has the remaining keys.
#[derive(Debug, Serialize, JsonSchema)]
struct RepeatSummary {
    /// The name of the subdirectory with the run's files, such as `run-1`.
    directory: String,
    /// The run's seed. The first repeat has the scenario's seed, and each further repeat adds 1.
    seed: u64,
    /// How the run ended.
    status: Status,
    /// The error message if `status` is `error`, and otherwise null.
    error: Option<String>,
    /// Whether the machine was too busy for the run's timing to be trusted.
    overloaded: bool,
    /// The comparison of the main result with its theory. It is null if no theory applies.
    comparison: Option<ComparisonSummary>,
    /// The numbers of blocks and reorgs, and the delays.
    results: Totals,
    /// The run's warnings.
    warnings: Vec<String>,
}

impl RepeatSummary {
    fn new(directory: &str, results: &Results) -> Self {
        Self {
            directory: directory.to_owned(),
            seed: results.seed,
            status: results.status,
            error: results.error.clone(),
            overloaded: results.overload.is_some(),
            comparison: ComparisonSummary::new(&results.analysis),
            results: results.totals.clone(),
            warnings: results.warnings.clone(),
        }
    }
}
