//! One run of a scenario, on real nodes or in the simulator.

use std::path::Path;
use std::sync::Arc;

use quarry_node::DataDir;
use quarry_sim::error::LabError;
use quarry_sim::model::backend::{Backend, LiveNetwork};
use quarry_sim::model::config::BackendKind;
use quarry_sim::model::load::Load;
use quarry_sim::report::analysis::Analysis;
use quarry_sim::report::limits::limits;
use quarry_sim::report::record_level::RecordLevel;
use quarry_sim::report::run::{Results, Run, Totals};
use quarry_sim::report::run_files::RunFiles;
use quarry_sim::report::status::Status;
use quarry_sim::report::summary::RunSummary;
use quarry_sim::report::terminal::run_lines;
use quarry_sim::report::warnings::warnings;
use quarry_sim::scenario::Scenario;
use quarry_sim::scenario::player::{Mode, Played, play};
use quarry_sim::simulator::{Options, Simulator};

use super::cross_check::CrossCheck;
use super::recording::Recording;
use super::scratch::Scratch;
use super::settings::{Progress, Settings};
use crate::dashboard::replay;
use crate::directory::Lab;
use crate::nodes::{Controller, Driver, NodeSource, ProcessOptions, Termination};

/// A scenario that has been played, with its timing and the load on the machine.
struct Ended {
    played: Played,
    load: Load,
    /// The start, as Unix time.
    started_at: f64,
    /// The end, in seconds since the start.
    ended: f64,
}

/// Plays the scenario on real nodes: either attached ones, or new processes in a temporary
/// directory.
fn play_on_nodes(
    scenario: &Scenario,
    settings: &Settings,
    recording: &mut Recording<'_>,
) -> Result<Ended, LabError> {
    // The controller cancels its token when it shuts down, which must not end a sweep.
    let stop = settings.stop.child_token();
    let config = scenario.config.clone();
    // Declared here, so that the directory outlasts the nodes.
    let scratch;
    let controller = if let Some(attachment) = &settings.attachment {
        // The caller holds the scenario lock, so there is no lab to lock.
        Controller::attach(None, config, attachment.clone(), stop)?
    } else {
        scratch = Scratch::create()?;
        let lab = Lab::new(DataDir::new(scratch.path.clone()));
        let options =
            ProcessOptions { free_ports: true, reset: None, log_level: settings.log_level.clone() };
        Controller::open(&lab, config, NodeSource::Processes(options), stop)?
    };
    recording.nodes = Some((Arc::clone(&controller), CrossCheck::default()));

    let reserve = None;
    let started = controller.bring_up(reserve);
    let mut driver = Driver::new(&controller);
    let played = match started {
        Ok(()) => play(scenario, &mut driver, Mode::Headless(recording)),
        Err(error) => Played::not_started(scenario, error),
    };
    let load = driver.finish();

    let started_at = controller.log().started_at();
    let ended = controller.log().now();
    recording.end(ended);
    // Nodes that had to be killed have no bearing on the results, and their data is deleted.
    let _ = controller.shutdown(Termination::Graceful);
    Ok(Ended { played, load, started_at, ended })
}

/// Plays the scenario in the simulator. Fails if a result file could not be written.
fn play_in_simulator(
    scenario: &Scenario,
    settings: &Settings,
    recording: &mut Recording<'_>,
) -> Result<Ended, LabError> {
    let options = Options {
        expected_blocks: scenario.expected_blocks(),
        sampled_arrivals: settings.sampled_arrivals,
        max_blocks: scenario.max_simulated_blocks(),
        attackers: scenario.attacker_nodes(),
        writes_records: settings.record >= RecordLevel::Arrivals,
        shortcuts: settings.shortcuts,
        finds: settings.finds.clone(),
        stop: settings.stop.clone(),
    };
    let mut simulator = Simulator::new(&scenario.config, options)?;
    let played = play(scenario, &mut simulator, Mode::Headless(recording));
    if let Some(error) = recording.write_error.take() {
        return Err(error);
    }
    recording.end(simulator.now());
    Ok(Ended { played, load: Load::default(), started_at: 0.0, ended: simulator.now() })
}

/// Runs a scenario on a network of its own, and writes what was measured even if it ends early.
/// `varies_block_size` says whether other runs of the experiment have another block size limit.
pub(super) fn run_once(
    scenario: &Scenario,
    varies_block_size: bool,
    directory: &Path,
    settings: &Settings,
    progress: &mut dyn Progress,
) -> Result<(Results, RunSummary), LabError> {
    let files = RunFiles::create(directory, settings.record)?;
    run_into(scenario, varies_block_size, files, settings, progress)
}

/// Does what [`run_once`] does, with files that the caller has created. A simulated run whose files
/// cannot be written has no results, because they would not follow from its seed.
pub(super) fn run_into(
    scenario: &Scenario,
    varies_block_size: bool,
    files: RunFiles,
    settings: &Settings,
    progress: &mut dyn Progress,
) -> Result<(Results, RunSummary), LabError> {
    if settings.writes_graph {
        files.write_graph(&scenario.config)?;
    }
    let mut recording = Recording::new(files, progress);
    let backend = scenario.config.backend;
    let Ended { played, load, started_at, ended } = match backend {
        BackendKind::Nodes => play_on_nodes(scenario, settings, &mut recording)?,
        BackendKind::Simulator => play_in_simulator(scenario, settings, &mut recording)?,
    };
    let Played { result, seen, checks } = played;

    let highlights = &recording.highlights;
    let traffic = &recording.traffic;
    let mut warnings = warnings(scenario, &seen, highlights, traffic, varies_block_size);
    let mut agreement = None;
    if let Some((_, cross_check)) = recording.nodes.take() {
        match cross_check.agreement(scenario, &seen) {
            Ok(sample) => agreement = sample,
            Err(error) => warnings.push(format!("the simulator cannot repeat this run: {error}")),
        }
    }
    let (status, error) = match result {
        Ok(()) if checks.iter().all(|check| check.passed) => (Status::Passed, None),
        Ok(()) => (Status::Failed, None),
        Err(_) if settings.stop.is_cancelled() => (Status::Interrupted, None),
        // This error's own message names the node's log file, which is deleted with the temporary
        // directory. So the message is rebuilt without that path.
        Err(LabError::NodeExited { number, reason, .. }) => {
            (Status::Error, Some(format!("node {number} exited: {reason}")))
        }
        Err(error) => (Status::Error, Some(error.to_string())),
    };
    let results = Results {
        seed: scenario.config.seed,
        status,
        error,
        analysis: Analysis::new(scenario, &seen)
            .with_traffic(traffic, backend)
            .with_agreement(agreement),
        checks,
        overload: load.overload(scenario.config.block_time),
        totals: Totals::new(scenario, &seen),
        checksum: (backend == BackendKind::Simulator).then(|| seen.tally().checksum),
        warnings,
        limits: limits(scenario, &seen),
    };

    let run =
        Run { scenario, seen: &seen, load: &load, highlights, traffic, started_at, ended, results };
    if let Some(log) = &recording.replay {
        log.set_time(ended);
        let lab_directory = None;
        recording.files.write_replay(replay::render(log, lab_directory))?;
    }
    recording.files.finish(&run)?;
    recording.progress.finish(&run_lines(&run));
    let summary = RunSummary::new(&run);
    Ok((run.results, summary))
}
