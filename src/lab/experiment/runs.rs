//! Runs a scenario once for each combination of values and each repeat.

use std::path::Path;

use quarry_core::consensus::ChainSpec;
use quarry_sim::error::LabError;
use quarry_sim::report::directory::{OutputDirectory, run_directory, would_replace};
use quarry_sim::report::files::{REPORT, STATE};
use quarry_sim::report::record_level::RecordLevel;
use quarry_sim::report::status::Status;
use quarry_sim::report::summary::{Summary, SweepSummary};
use quarry_sim::report::sweep::Sweep;
use quarry_sim::report::sweep_directory::staging;
use quarry_sim::report::sweep_files::write_sweep;
use quarry_sim::report::terminal::sweep_lines;
use quarry_sim::scenario::Scenario;

use super::conclusion::{Conclusion, is_worth_keeping};
use super::plan::Plan;
use super::settings::{ExperimentProgress, Progress, Request, Settings};
use super::single_run::run_once;
use super::{simulated_sweep, size};

/// The seconds that real nodes are assumed to need for their start and their shutdown.
const START_SECONDS: f64 = 2.0;

/// Converts the progress of one real run to that of its experiment.
struct PartOfSweep<'a> {
    whole: &'a mut dyn Progress,
    /// The fraction of the experiment that the earlier runs took.
    before: f64,
    /// The fraction of the experiment that this run takes.
    part: f64,
}

impl Progress for PartOfSweep<'_> {
    fn start(&mut self, number: usize, runs: usize, label: &str) {
        self.whole.start(number, runs, label);
    }

    fn advance(&mut self, fraction: f64, blocks: usize, trials: usize) {
        self.whole.advance(self.before + fraction * self.part, blocks, trials);
    }

    fn finish(&mut self, lines: &[String]) {
        self.whole.finish(lines);
    }
}

/// The outcome of a single run, or of a sweep on real nodes.
struct Ended {
    conclusion: Conclusion,
    /// Whether any run is worth keeping.
    has_results: bool,
}

/// Estimates how long a run on real nodes takes. Only the progress display uses it.
fn expected_seconds(scenario: &Scenario) -> f64 {
    let block_time = scenario.config.block_time.unwrap_or_default();
    START_SECONDS + scenario.expected_blocks() as f64 * block_time.as_secs_f64()
}

/// Validated runs that have not started.
pub struct Experiment {
    plan: Plan,
    sweep: Sweep,
}

impl Experiment {
    /// Validates every run.
    pub fn load(request: Request) -> Result<Self, LabError> {
        let (plan, sweep) = Plan::load(request)?;
        if plan.request.shard.is_some() && plan.runs() == 1 {
            return Err(LabError::invalid(
                "--shard divides a sweep, and this is a single run; add --repeat, or give --set \
                 several values",
            ));
        }
        Ok(Self { plan, sweep })
    }

    /// How much each run records, as the user or the experiment has chosen.
    pub const fn record(&self) -> RecordLevel {
        self.plan.record
    }

    /// Fails if the results in `out` would replace an input, or if a simulation would fill the
    /// disk.
    pub fn check_output(&self, out: &Path, overwrite: bool) -> Result<(), LabError> {
        let plan = &self.plan;
        if let Some(file) = plan.inputs.keys().find(|file| would_replace(out, file)) {
            return Err(LabError::invalid(format!(
                "the new results would replace {}, which the scenario reads; choose another \
                 --out, or rename the file",
                file.display()
            )));
        }
        if !plan.is_simulated() {
            return Ok(());
        }
        if let Some(finds) = plan.request.finds.iter().find(|file| would_replace(out, file)) {
            return Err(LabError::invalid(format!(
                "the new results would replace {}, from which --finds reads; choose another \
                 --out, or copy the file elsewhere",
                finds.display()
            )));
        }
        // Only the unfinished runs need space. With `--overwrite`, the finished ones are in the
        // staging subdirectory, where new results wait until they replace the earlier ones.
        let staging = staging(out, &plan.fingerprint());
        let runs_dir = if overwrite { &staging } else { out };
        let is_missing = |index: &usize| {
            let run = runs_dir.join(run_directory(index + 1, plan.runs()));
            plan.includes(*index) && !run.join(STATE).exists()
        };
        let bytes = plan.bytes(plan.record, (0..plan.runs()).filter(is_missing));
        size::check_space(out, bytes, plan.record)
    }

    /// Moves every run to the chain of attached nodes, or explains why one cannot run on them.
    pub fn attach(&mut self, chain: &ChainSpec) -> Result<(), LabError> {
        self.sweep.points.iter_mut().try_for_each(|point| point.scenario.attach(chain))
    }

    /// Runs the experiment and writes its results. Earlier results are kept if it ends early
    /// without any of its own.
    pub fn run(
        self,
        settings: &Settings,
        progress: &mut dyn ExperimentProgress,
    ) -> Result<Conclusion, LabError> {
        let runs = self.plan.runs();
        if let Some(note) = self.plan.record_note() {
            progress.note(&note);
        }
        if self.plan.is_simulated() && runs > 1 {
            return simulated_sweep::run(&self.plan, self.sweep, settings, progress);
        }

        let directory = OutputDirectory::prepare(&settings.out, runs, settings.overwrite)?;
        let ended = if runs == 1 {
            self.run_single(directory.path(), settings, progress)
        } else {
            self.run_real_sweep(directory.path(), settings, progress)
        };
        let has_results = ended.as_ref().is_ok_and(|ended| ended.has_results);
        let conclusion = ended.map(|ended| ended.conclusion);

        // Without new results, keep the earlier ones. `discard` deletes the new files and returns
        // true only if there are earlier results.
        if !has_results && directory.discard() {
            let error = match conclusion {
                Ok(conclusion) => conclusion.error,
                Err(error) => Some(error.to_string()),
            };
            return Err(LabError::invalid(format!(
                "{}; the earlier results in {} are unchanged",
                error.as_deref().unwrap_or("interrupted"),
                settings.out.display()
            )));
        }
        // A user may press Ctrl-C on noticing a wrong `--out`, so an interrupted experiment never
        // replaces earlier results.
        if settings.stop.is_cancelled() && directory.path() != settings.out {
            return Err(LabError::invalid(format!(
                "interrupted; the earlier results in {} are unchanged, and the new ones are in {}",
                settings.out.display(),
                directory.path().display()
            )));
        }
        directory.commit()?;
        conclusion
    }

    /// Does the only run of the experiment.
    fn run_single(
        self,
        out: &Path,
        settings: &Settings,
        progress: &mut dyn Progress,
    ) -> Result<Ended, LabError> {
        let Self { plan, sweep } = self;
        let scenario = &sweep.points[0].scenario;
        progress.start(1, 1, "");
        let (results, summary) = if plan.is_simulated() {
            plan.simulate(0, scenario, out, settings, progress)?
        } else {
            run_once(scenario, plan.varies_block_size, out, settings, progress)?
        };

        let has_results = is_worth_keeping(&results);
        let conclusion = Conclusion {
            status: results.status,
            error: results.error,
            report: Some((Summary::Run(Box::new(summary)), settings.out.join(REPORT))),
            lines: Vec::new(),
            runs: 1,
        };
        Ok(Ended { conclusion, has_results })
    }

    /// Does the runs on real nodes, one after another. A failed assertion does not keep the later
    /// runs from starting, but any other failure does.
    fn run_real_sweep(
        self,
        out: &Path,
        settings: &Settings,
        progress: &mut dyn Progress,
    ) -> Result<Ended, LabError> {
        let Self { plan, mut sweep } = self;
        let runs = plan.runs();
        let repeat = plan.request.repeat;
        let seconds = sweep.points.iter().map(|point| expected_seconds(&point.scenario));
        let total_seconds = seconds.sum::<f64>() * repeat as f64;
        let mut progress = PartOfSweep { whole: progress, before: 0.0, part: 0.0 };

        let mut has_results = false;
        let mut error = None;
        for index in 0..runs {
            if settings.stop.is_cancelled() {
                sweep.status = sweep.status.max(Status::Interrupted);
                break;
            }
            progress.start(index + 1, runs, &sweep.label(&sweep.points[index / repeat]));
            let point = &mut sweep.points[index / repeat];
            progress.before += progress.part;
            progress.part = expected_seconds(&point.scenario) / total_seconds;

            let directory = run_directory(index + 1, runs);
            let outcome = plan.scenario_of_run(index).and_then(|mut scenario| {
                // Attached nodes have a chain of their own.
                scenario.config.chain = point.scenario.config.chain.clone();
                let out = out.join(&directory);
                run_once(&scenario, plan.varies_block_size, &out, settings, &mut progress)
            });
            match outcome {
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
            if sweep.status > Status::Failed {
                break;
            }
        }

        write_sweep(out, &sweep)?;
        let summary = Summary::Sweep(Box::new(SweepSummary::new(&sweep)));
        let conclusion = Conclusion {
            status: sweep.status,
            error,
            report: Some((summary, settings.out.join(REPORT))),
            lines: sweep_lines(&sweep),
            runs: sweep.points.iter().map(|point| point.runs.len()).sum(),
        };
        Ok(Ended { conclusion, has_results })
    }
}
