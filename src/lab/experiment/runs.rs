//! Runs a scenario once for each combination of values and each repeat.

use std::path::{Path, PathBuf};

use super::settings::{Progress, Settings};
use super::single_run::run_once;
use crate::consensus::ChainSpec;
use crate::lab::error::LabError;
use crate::lab::model::config::BackendKind;
use crate::lab::report::directory::{OutputDirectory, run_directory};
use crate::lab::report::files::REPORT;
use crate::lab::report::run::Results;
use crate::lab::report::status::Status;
use crate::lab::report::summary::{Summary, SweepSummary};
use crate::lab::report::sweep::{Point, Sweep};
use crate::lab::report::sweep_files::write_sweep;
use crate::lab::report::terminal::sweep_lines;
use crate::lab::scenario::{Scenario, ScenarioError, Source};

/// Maximum number of runs in one experiment.
const MAX_RUNS: usize = 1_000;

/// The end of an experiment whose results have been written.
pub(crate) struct Conclusion {
    pub(crate) status: Status,
    /// Why the last run could not go on.
    pub(crate) error: Option<String>,
    /// The content of `summary.json`.
    pub(crate) summary: Summary,
    /// For several runs, the main result of each combination of values.
    pub(crate) lines: Vec<String>,
    pub(crate) report: PathBuf,
    has_results: bool,
}

/// Validated runs that have not started.
pub(crate) struct Experiment {
    sweep: Sweep,
    repeat: usize,
}

impl Experiment {
    /// Loads the scenario for every combination of `values`, so that a bad value is found before
    /// the first run.
    pub(crate) fn load(
        name_or_path: &str,
        values: &[(String, Vec<String>)],
        repeat: usize,
        backend: BackendKind,
    ) -> Result<Self, ScenarioError> {
        let source = Source::find(name_or_path)?;
        let runs = values.iter().fold(repeat, |runs, (_, values)| {
            runs.saturating_mul(values.len())
        });
        if runs > MAX_RUNS {
            return Err(ScenarioError::TooManyRuns(MAX_RUNS));
        }
        let mut combinations = vec![Vec::new()];
        for (key, values) in values {
            let extend = |before: &Vec<(String, String)>| {
                Vec::from_iter(
                    values
                        .iter()
                        .map(|value| [&before[..], &[(key.clone(), value.clone())]].concat()),
                )
            };
            combinations = combinations.iter().flat_map(extend).collect();
        }
        let swept = values.iter().filter(|(_, values)| values.len() > 1);
        let keys: Vec<_> = swept.map(|(key, _)| key.clone()).collect();
        let points = combinations.into_iter().map(|overrides| {
            let scenario = Scenario::from_source(&source, &overrides, backend)?;
            let swept = overrides.into_iter().filter(|(key, _)| keys.contains(key));
            Ok(Point {
                values: swept.map(|(_, value)| value).collect(),
                scenario,
                runs: Vec::new(),
            })
        });
        let points = points.collect::<Result<_, ScenarioError>>()?;
        Ok(Self {
            sweep: Sweep {
                keys,
                points,
                status: Status::Passed,
            },
            repeat,
        })
    }

    /// Moves every run to the chain of attached nodes, or explains why one cannot run on them.
    pub(crate) fn attach(&mut self, chain: &ChainSpec) -> Result<(), LabError> {
        let mut points = self.sweep.points.iter_mut();
        points.try_for_each(|point| point.scenario.attach(chain))
    }

    /// Runs the experiment and writes its results. Earlier results are kept if it ends early
    /// without any of its own.
    pub(crate) fn run(
        self,
        settings: &Settings,
        progress: &mut dyn Progress,
    ) -> Result<Conclusion, LabError> {
        let runs = self.sweep.points.len() * self.repeat;
        let directory = OutputDirectory::prepare(&settings.out, runs, settings.overwrite)?;
        let ended = self.run_in(directory.path(), settings, progress);
        let has_results = ended.as_ref().is_ok_and(|ended| ended.has_results);
        if !has_results && directory.discard() {
            let error = ended.map_or_else(|error| Some(error.to_string()), |ended| ended.error);
            return Err(LabError::invalid(format!(
                "{}; the earlier results in {} are unchanged",
                error.as_deref().unwrap_or("interrupted"),
                settings.out.display()
            )));
        }
        // Ctrl-C is also how a user reacts to a wrong --out.
        if settings.stop.is_cancelled() && directory.path() != settings.out {
            return Err(LabError::invalid(format!(
                "interrupted; the earlier results in {} are unchanged, and the new ones are in {}",
                settings.out.display(),
                directory.path().display()
            )));
        }
        directory.commit()?;
        ended
    }

    /// A failed assertion does not keep the later runs from starting; anything else does.
    fn run_in(
        self,
        out: &Path,
        settings: &Settings,
        progress: &mut dyn Progress,
    ) -> Result<Conclusion, LabError> {
        let Self { mut sweep, repeat } = self;
        let runs = sweep.points.len() * repeat;
        let report = settings.out.join(REPORT);
        let limit = |point: &Point| point.scenario.config.chain.max_block_size;
        let varies_block_size =
            (sweep.points.iter()).any(|point| limit(point) != limit(&sweep.points[0]));
        if runs == 1 {
            progress.start(1, 1, "");
            let scenario = &sweep.points[0].scenario;
            let (results, summary) =
                run_once(scenario, varies_block_size, out, settings, progress)?;
            return Ok(Conclusion {
                has_results: is_worth_keeping(&results),
                status: results.status,
                error: results.error,
                summary: Summary::Run(Box::new(summary)),
                lines: Vec::new(),
                report,
            });
        }
        let mut has_results = false;
        let mut error = None;
        for index in 0..runs {
            if settings.stop.is_cancelled() {
                sweep.status = sweep.status.max(Status::Interrupted);
            } else {
                progress.start(index + 1, runs, &sweep.label(&sweep.points[index / repeat]));
                let point = &mut sweep.points[index / repeat];
                let mut scenario = point.scenario.clone();
                scenario.config.seed += (index % repeat) as u64;
                let directory = run_directory(index + 1, runs);
                match run_once(
                    &scenario,
                    varies_block_size,
                    &out.join(&directory),
                    settings,
                    progress,
                ) {
                    Ok((results, _)) => {
                        sweep.status = sweep.status.max(results.status);
                        has_results |= is_worth_keeping(&results);
                        error.clone_from(&results.error);
                        point.runs.push((directory, results));
                    }
                    // The finished runs still get their report.
                    Err(failure) => {
                        sweep.status = Status::Error;
                        error = Some(failure.to_string());
                    }
                }
            }
            if sweep.status > Status::Failed {
                break;
            }
        }
        write_sweep(out, &sweep)?;
        Ok(Conclusion {
            status: sweep.status,
            error,
            summary: Summary::Sweep(Box::new(SweepSummary::new(&sweep))),
            lines: sweep_lines(&sweep),
            report,
            has_results,
        })
    }
}

/// Whether a run reached its end, or has at least found a block.
fn is_worth_keeping(results: &Results) -> bool {
    results.status <= Status::Failed || results.totals.blocks > 0
}
