//! The runs of an experiment: one for each combination of values and each repeat.
//!
//! A combination picks one value for each key of `--set`. Each repeat of a combination has another
//! seed. With `--finds`, a file gives the time and the miner of each block.

use std::path::{Path, PathBuf};

use indexmap::IndexMap;
use itertools::Itertools;
use quarry_core::util::{build, format};
use quarry_sim::error::LabError;
use quarry_sim::model::config::BackendKind;
use quarry_sim::model::topology::Topology;
use quarry_sim::report::files::is_sweep_column;
use quarry_sim::report::record_level::RecordLevel;
use quarry_sim::report::run::Results;
use quarry_sim::report::run_files::RunFiles;
use quarry_sim::report::state::{Fingerprint, digest};
use quarry_sim::report::status::Status;
use quarry_sim::report::summary::RunSummary;
use quarry_sim::report::sweep::{Point, Sweep};
use quarry_sim::scenario::{Scenario, ScenarioError, Source};
use serde_json::json;

use super::finds_file::FindsFile;
use super::settings::{MAX_SIMULATED_RUNS, Progress, Request, Settings};
use super::single_run::run_into;
use super::size::{self, Extent};
use super::{checks, ranges, replay_flags};

/// Maximum number of runs in one experiment on real nodes.
const MAX_REAL_RUNS: usize = 1_000;
/// The index of a combination's first run, which has the scenario's own seed.
const FIRST_REPEAT: u64 = 0;

/// Validated runs. They are indexed from 0, and the repeats of a combination follow each other.
pub(super) struct Plan {
    pub(super) request: Request,
    /// The name and the text of the scenario.
    source: Source,
    finds: Option<FindsFile>,
    /// The expected numbers of blocks, nodes and links in a run of each combination.
    extents: Vec<Extent>,
    /// The checksum of each CSV file that a combination reads.
    pub(super) inputs: IndexMap<PathBuf, u64>,
    /// Whether the combinations differ in their maximum block size.
    pub(super) varies_block_size: bool,
    /// How much each run writes: the user's choice, or a default that depends on the size.
    pub(super) record: RecordLevel,
    /// The estimated size of all files, in bytes.
    total_bytes: f64,
}

impl Plan {
    /// Loads the scenario for every combination of values, so that a bad value is found before the
    /// first run. Also returns the sweep, which has no results yet.
    pub(super) fn load(request: Request) -> Result<(Self, Sweep), LabError> {
        let source = Source::find(&request.scenario).map_err(LabError::invalid)?;
        let combinations = count_combinations(&request)?;
        if request.finds.is_some() && request.repeat > 1 {
            return Err(LabError::invalid(
                "--repeat adds no samples to --finds, because every repeat would have the same \
                 finds; to vary a random topology or the jitter, use --set seed=1..10",
            ));
        }

        let mut plan = Self {
            source,
            finds: request.finds.as_deref().map(FindsFile::read).transpose()?,
            extents: Vec::new(),
            inputs: IndexMap::new(),
            varies_block_size: false,
            record: request.record.unwrap_or(RecordLevel::Events),
            total_bytes: 0.0,
            request,
        };
        let mut points = Vec::new();
        for combination in 0..combinations {
            points.push(plan.point(combination)?);
        }
        plan.varies_block_size =
            !points.iter().map(|point| point.scenario.config.chain.max_block_size).all_equal();
        plan.check(&points)?;

        if plan.is_simulated() && plan.request.record.is_none() {
            plan.record = size::default_level(|level| plan.bytes(level, 0..plan.runs()));
        }
        plan.total_bytes = plan.bytes(plan.record, 0..plan.runs());

        let swept = plan.request.values.iter().filter(|(_, values)| values.len() > 1);
        let sweep = Sweep {
            keys: swept.map(|(key, _)| key.clone()).collect(),
            points,
            status: Status::Passed,
        };
        if let Some(key) = sweep.keys.iter().find(|key| is_sweep_column(key)) {
            return Err(LabError::invalid(format!(
                "the results have a column `{key}` of their own; rename that parameter"
            )));
        }
        Ok((plan, sweep))
    }

    /// Fails if the points together would not measure what the request asks for.
    fn check(&self, points: &[Point]) -> Result<(), LabError> {
        let Request { programs, backend, .. } = &self.request;
        // The file need not be valid without its flags. The checks then do without this baseline.
        let without_flags = || Scenario::from_source(&self.source, &[], programs, *backend).ok();
        checks::settings_take_effect(points, without_flags)?;
        checks::topology_stays(points)?;
        if self.is_simulated() {
            checks::seeds_differ(points, self.request.repeat)?;
        }
        if let Some(finds) = &self.finds {
            let scenarios =
                (0..points.len()).map(|combination| self.without_finds(combination, FIRST_REPEAT));
            replay_flags::check(finds, scenarios, without_flags())?;
        }
        Ok(())
    }

    /// Fails if the links that a scenario names do not fit the random network of some repeat.
    fn check_repeats(&self, combination: usize, first: &Scenario) -> Result<(), LabError> {
        let config = &first.config;
        let names_links = !config.links.is_empty() || !first.steps.is_empty();
        if !(first.has_random_network && names_links) {
            return Ok(());
        }
        for repeat in 1..self.request.repeat as u64 {
            self.scenario(combination, repeat).map_err(|error| {
                LabError::invalid(format!(
                    "the scenario does not fit the random network of seed {}, which --repeat \
                     reaches: {error}\nonly `topology_seed` keeps one network for all repeats",
                    first.config.seed + repeat
                ))
            })?;
        }
        Ok(())
    }

    /// Loads and validates a combination, and returns it as a point of the sweep. This also adds to
    /// `extents` and `inputs`, so it must be called once for each combination, in order.
    fn point(&mut self, combination: usize) -> Result<Point, LabError> {
        let mut scenario = self.scenario(combination, FIRST_REPEAT)?;
        self.extents.push(Extent::of(&scenario));
        self.inputs.extend(scenario.inputs.files.iter().cloned());
        self.check_repeats(combination, &scenario)?;

        let blocks = scenario.expected_blocks();
        let limit = scenario.max_simulated_blocks();
        if self.is_simulated() && blocks > limit {
            return Err(LabError::invalid(format!(
                "a run would find about {blocks} blocks, and the limit is {limit}; give it an \
                 earlier [end], and add --repeat for more samples"
            )));
        }
        if self.is_simulated() && combination > 0 {
            // A run loads its scenario again. A report needs the network of the first point only,
            // and those of all points may not fit into memory.
            discard_network(&mut scenario);
        }

        let swept_values = self
            .overrides(combination)
            .into_iter()
            .zip(&self.request.values)
            .filter(|(_, (_, values))| values.len() > 1)
            .map(|((_, value), _)| value)
            .collect();
        Ok(Point { values: swept_values, scenario, runs: Vec::new() })
    }

    /// Each key of `--set` with its value in a combination. The first key changes slowest.
    fn overrides(&self, mut combination: usize) -> Vec<(String, String)> {
        let mut overrides = Vec::new();
        for (key, values) in self.request.values.iter().rev() {
            overrides.push((key.clone(), values[combination % values.len()].clone()));
            combination /= values.len();
        }
        overrides.reverse();
        overrides
    }

    /// The scenario of a run, with the network of the run's seed.
    pub(super) fn scenario_of_run(&self, index: usize) -> Result<Scenario, LabError> {
        let combination = index / self.request.repeat;
        let repeat = (index % self.request.repeat) as u64;
        self.scenario(combination, repeat)
    }

    /// Loads the scenario of one repeat of a combination, and applies `--finds` to it.
    fn scenario(&self, combination: usize, repeat: u64) -> Result<Scenario, LabError> {
        let mut scenario = self.without_finds(combination, repeat)?;
        if let Some(finds) = &self.finds {
            scenario.end_after_finds(finds.count())?;
            finds.check(&scenario)?;
        }
        match scenario.validity_warning() {
            Some(warning) => Err(LabError::invalid(warning)),
            None => Ok(scenario),
        }
    }

    /// Loads the scenario of a run, without applying `--finds` to it.
    fn without_finds(&self, combination: usize, repeat: u64) -> Result<Scenario, LabError> {
        let overrides = self.overrides(combination);
        let scenario = Scenario::for_repeat(
            &self.source,
            &overrides,
            &self.request.programs,
            self.request.backend,
            repeat,
        );
        let mut scenario = scenario.map_err(|error| {
            match overrides.iter().find_map(|(_, value)| ranges::mistake(value)) {
                Some(hint) => LabError::invalid(format!("{error}\n{hint}")),
                None => LabError::invalid(error.to_string()),
            }
        })?;

        for (path, checksum) in &scenario.inputs.files {
            if self.inputs.get(path).is_some_and(|first| first != checksum) {
                return Err(LabError::invalid(format!(
                    "{} has changed during the experiment",
                    path.display()
                )));
            }
        }
        if self.is_simulated() {
            if scenario.title == scenario.source.name {
                scenario.title = self.file_name();
            }
            scenario.source.name = self.file_name();
        }
        Ok(scenario)
    }

    /// The scenario's name in simulated results, which do not depend on where its file is.
    fn file_name(&self) -> String {
        let name = Path::new(&self.source.name).file_name();
        name.unwrap_or_default().to_string_lossy().into_owned()
    }

    pub(super) fn is_simulated(&self) -> bool {
        self.request.backend == BackendKind::Simulator
    }

    /// The number of runs, in all shards together.
    pub(super) const fn runs(&self) -> usize {
        self.extents.len() * self.request.repeat
    }

    /// Whether this process is responsible for a run.
    pub(super) fn includes(&self, index: usize) -> bool {
        self.request.shard.is_none_or(|shard| shard.has(index))
    }

    pub(super) fn extent(&self, index: usize) -> Extent {
        self.extents[index / self.request.repeat]
    }

    /// The estimated size in bytes of the files of the runs with these indexes.
    pub(super) fn bytes(&self, level: RecordLevel, runs: impl Iterator<Item = usize>) -> f64 {
        runs.map(|index| self.extent(index).bytes(level, index)).sum()
    }

    /// Says which record level was chosen, unless it is the user's choice or the most detailed one.
    pub(super) fn record_note(&self) -> Option<String> {
        if self.request.record.is_some() || self.record >= RecordLevel::Events {
            return None;
        }
        Some(format!(
            "using --record {}, because more detail would take more than {}; the measurements are \
             the same",
            self.record,
            format::bytes(size::DEFAULT_BYTES as u64).replace(".0", "")
        ))
    }

    /// Identifies the inputs of the runs, so that a sweep continues only from runs with the same
    /// ones.
    pub(super) fn fingerprint(&self) -> Fingerprint {
        let checksums: Vec<_> = self.inputs.values().collect();
        let commands: Vec<_> =
            self.request.programs.iter().map(|(node, program)| (node, program.command())).collect();
        let scenario = json!([self.file_name(), &*self.source.text, checksums, commands]);
        let graph_flag = if self.request.writes_graph { " --write-graph" } else { "" };
        Fingerprint {
            version: build::describe().to_owned(),
            scenario: digest(scenario.to_string()),
            values: digest(json!(self.request.values).to_string()),
            repeat: self.request.repeat,
            finds: self.finds.as_ref().map(FindsFile::digest),
            record: format!("{}{graph_flag}", self.record),
        }
    }

    /// Does one run in the simulator, with the scenario that [`Self::scenario_of_run`] would
    /// return.
    pub(super) fn simulate(
        &self,
        index: usize,
        scenario: &Scenario,
        directory: &Path,
        settings: &Settings,
        progress: &mut dyn Progress,
    ) -> Result<(Results, RunSummary), LabError> {
        let finds = self.finds.as_ref().map(|finds| finds.for_scenario(scenario)).transpose()?;
        let settings = Settings { finds, ..settings.clone() };
        let fraction = self.extent(index).bytes(self.record, index) / self.total_bytes;
        let files = RunFiles::create(directory, self.record)?
            .with_limit(self.request.record.is_none().then(|| size::run_limit(fraction)))
            .with_report(size::has_report(self.record, index));
        run_into(scenario, self.varies_block_size, files, &settings, progress)
    }
}

/// Frees the parts of a scenario whose size grows with its network.
fn discard_network(scenario: &mut Scenario) {
    scenario.config.nodes = Vec::new();
    scenario.config.links = Vec::new();
    scenario.config.topology = Topology::Edges(Vec::new());
    scenario.config.placement = None;
    scenario.config.model.bandwidths = Vec::new();
    scenario.steps = Vec::new();
    scenario.attackers = Vec::new();
}

/// Returns the number of combinations. Fails if they and their repeats are too many runs.
fn count_combinations(request: &Request) -> Result<usize, LabError> {
    let counts = request.values.iter().map(|(_, values)| values.len());
    let combinations = counts.fold(1, usize::saturating_mul);
    let (limit, remedy) = match request.backend {
        BackendKind::Nodes => {
            (MAX_REAL_RUNS, format!(", or add --simulate, which allows {MAX_SIMULATED_RUNS}"))
        }
        BackendKind::Simulator => (MAX_SIMULATED_RUNS, String::new()),
    };
    if combinations.saturating_mul(request.repeat) > limit {
        let error = ScenarioError::TooManyRuns(limit);
        return Err(LabError::invalid(format!("{error}{remedy}")));
    }
    Ok(combinations)
}
