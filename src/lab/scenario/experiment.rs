//! Runs a scenario without an audience, once for each combination of values and each repeat.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::Value;
use tokio_util::sync::CancellationToken;

use super::observations::Observations;
use super::player::{Player, Recorder};
use super::{Scenario, ScenarioError, Source};
use crate::consensus::ChainSpec;
use crate::lab::attach::Attachment;
use crate::lab::event::Record;
use crate::lab::report::analysis::Analysis;
use crate::lab::report::directory::{OutputDirectory, run_directory};
use crate::lab::report::files::{self, RunFiles};
use crate::lab::report::run::{self, Results, Run, Status, Story, Totals};
use crate::lab::report::sweep::{Point, Sweep};
use crate::lab::report::traffic::TrafficPeriods;
use crate::lab::{Controller, Lab, LabError, Options, lock};
use crate::node::DataDir;
use crate::os::files::create_private_dir;

/// Maximum number of runs in one experiment.
const MAX_RUNS: usize = 1_000;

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
    /// The `--log-level` of the nodes.
    pub(crate) log_level: Option<String>,
    /// The running nodes to use, instead of new ones.
    pub(crate) attachment: Option<Attachment>,
    pub(crate) stop: CancellationToken,
}

/// The end of an experiment whose results have been written.
pub(crate) struct Conclusion {
    pub(crate) status: Status,
    /// Why the last run could not go on.
    pub(crate) error: Option<String>,
    /// The content of `summary.json`.
    pub(crate) summary: Value,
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
            let scenario = Scenario::from_source(&source, &overrides)?;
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
        let report = settings.out.join(files::REPORT);
        let limit = |point: &Point| point.scenario.plan.chain.max_block_size;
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
                summary,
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
                scenario.plan.seed += (index % repeat) as u64;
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
        files::write_sweep(out, &sweep)?;
        Ok(Conclusion {
            status: sweep.status,
            error,
            summary: sweep.summary(),
            lines: sweep.lines(),
            report,
            has_results,
        })
    }
}

/// Whether a run reached its end, or has at least found a block.
fn is_worth_keeping(results: &Results) -> bool {
    results.status <= Status::Failed || results.totals.blocks > 0
}

/// The data directory of one run's lab, which is deleted when this is dropped.
struct Scratch(PathBuf);

impl Scratch {
    fn create() -> Result<Self, LabError> {
        let failed = || {
            LabError::io(format!(
                "create a directory in {}",
                std::env::temp_dir().display()
            ))
        };
        let name =
            getrandom::u64().map_err(|error| failed()(std::io::Error::other(error.to_string())))?;
        let path = std::env::temp_dir().join(format!("quarry-run-{name:016x}"));
        create_private_dir(&path).map_err(failed())?;
        Ok(Self(path))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            tracing::warn!(%error, path = %self.0.display(), "cannot delete the nodes' data");
        }
    }
}

struct Recording<'a> {
    files: RunFiles,
    story: Story,
    traffic: TrafficPeriods,
    /// The lab's count of background payments.
    sent: Arc<AtomicU64>,
    progress: &'a mut dyn Progress,
}

impl Recorder for Recording<'_> {
    fn record(&mut self, record: &Record, seen: &Observations) -> Result<(), LabError> {
        self.story.add(record, seen);
        self.traffic
            .apply(record, self.sent.load(Ordering::Relaxed));
        self.files.record(record, seen)
    }

    fn progress(&mut self, fraction: f64, seen: &Observations) {
        self.progress
            .advance(fraction, seen.finds.len(), seen.trials);
    }
}

/// Runs a scenario on a lab of its own, and writes what was measured even if it ends early.
fn run_once(
    scenario: &Scenario,
    varies_block_size: bool,
    directory: &Path,
    settings: &Settings,
    progress: &mut dyn Progress,
) -> Result<(Results, Value), LabError> {
    let files = RunFiles::create(directory)?;
    // The controller cancels its token when it shuts down, which must not end a sweep.
    let (plan, stop) = (scenario.plan(), settings.stop.child_token());
    let scratch;
    let controller = if let Some(attachment) = &settings.attachment {
        Controller::attach(None, plan, attachment.clone(), stop)?
    } else {
        scratch = Scratch::create()?;
        let lab = Lab::new(DataDir::new(scratch.0.clone()));
        let options = Options {
            free_ports: true,
            fresh: false,
            log_level: settings.log_level.clone(),
        };
        Controller::start(&lab, plan, &options, stop)?
    };
    let mut recording = Recording {
        files,
        story: Story::default(),
        traffic: TrafficPeriods::default(),
        sent: lock(&controller.traffic).sent(),
        progress,
    };
    let mut player = Player::new(scenario, &controller, Some(&mut recording));
    let played = controller.bring_up().and_then(|()| player.play());
    let Player {
        seen, load, checks, ..
    } = player;
    let (started_at, ended) = (controller.log().started_at(), controller.log().now());
    let (story, traffic) = (&recording.story, &mut recording.traffic);
    traffic.end_period(ended, recording.sent.load(Ordering::Relaxed));
    // Nodes that had to be killed have no bearing on the results, and their data is deleted.
    let _ = controller.shutdown();
    let (status, error) = match played {
        Ok(()) if checks.iter().all(|check| check.passed) => (Status::Passed, None),
        Ok(()) => (Status::Failed, None),
        Err(_) if settings.stop.is_cancelled() => (Status::Interrupted, None),
        // The log that this error points to is deleted with the lab.
        Err(LabError::NodeExited { number, reason, .. }) => (
            Status::Error,
            Some(format!("node {number} exited: {reason}")),
        ),
        Err(error) => (Status::Error, Some(error.to_string())),
    };
    let results = Results {
        seed: scenario.plan.seed,
        status,
        error,
        analysis: Analysis::new(scenario, &seen).with_traffic(traffic),
        checks,
        overload: load.overload(scenario.plan.block_time),
        totals: Totals::new(&seen),
        warnings: run::warnings(scenario, &seen, story, traffic, varies_block_size),
    };
    let run = Run {
        scenario,
        seen: &seen,
        load: &load,
        story,
        traffic,
        started_at,
        ended,
        results,
    };
    recording.files.finish(&run)?;
    recording.progress.finish(&run.lines());
    let summary = run.summary();
    Ok((run.results, summary))
}
