//! One run of a scenario, on a lab of its own.

use std::path::Path;

use super::scratch::Scratch;
use super::settings::{Progress, Settings};
use crate::lab::directory::Lab;
use crate::lab::error::LabError;
use crate::lab::model::backend::LiveNetwork;
use crate::lab::model::event::Record;
use crate::lab::nodes::{Controller, Driver, NodeSource, ProcessOptions};
use crate::lab::report::analysis::Analysis;
use crate::lab::report::highlights::Highlights;
use crate::lab::report::run::{Results, Run, Totals};
use crate::lab::report::run_files::RunFiles;
use crate::lab::report::status::Status;
use crate::lab::report::summary::RunSummary;
use crate::lab::report::terminal::run_lines;
use crate::lab::report::traffic::TrafficPeriods;
use crate::lab::report::warnings::warnings;
use crate::lab::scenario::Scenario;
use crate::lab::scenario::observations::Observations;
use crate::lab::scenario::player::{Mode, Played, Recorder, play};
use crate::node::DataDir;

struct Recording<'a> {
    files: RunFiles,
    highlights: Highlights,
    traffic: TrafficPeriods,
    controller: &'a Controller,
    progress: &'a mut dyn Progress,
}

impl Recorder for Recording<'_> {
    fn record(&mut self, record: &Record, seen: &Observations) -> Result<(), LabError> {
        self.highlights.add(record, seen);
        self.traffic.apply(record, self.controller.payments_sent());
        self.files.record(record, seen)
    }

    fn progress(&mut self, fraction: f64, seen: &Observations) {
        self.progress
            .advance(fraction, seen.finds.len(), seen.trials);
    }
}

/// Runs a scenario on a lab of its own, and writes what was measured even if it ends early.
pub(super) fn run_once(
    scenario: &Scenario,
    varies_block_size: bool,
    directory: &Path,
    settings: &Settings,
    progress: &mut dyn Progress,
) -> Result<(Results, RunSummary), LabError> {
    let files = RunFiles::create(directory)?;
    // The controller cancels its token when it shuts down, which must not end a sweep.
    let (config, stop) = (scenario.config(), settings.stop.child_token());
    let scratch;
    let controller = if let Some(attachment) = &settings.attachment {
        Controller::attach(None, config, attachment.clone(), stop)?
    } else {
        scratch = Scratch::create()?;
        let lab = Lab::new(DataDir::new(scratch.0.clone()));
        let options = ProcessOptions {
            free_ports: true,
            fresh: false,
            log_level: settings.log_level.clone(),
        };
        Controller::open(&lab, config, NodeSource::Processes(options), stop)?
    };
    let mut recording = Recording {
        files,
        highlights: Highlights::default(),
        traffic: TrafficPeriods::default(),
        controller: &controller,
        progress,
    };
    let started = controller.bring_up();
    let mut driver = Driver::new(&controller);
    let played = match started {
        Ok(()) => play(scenario, &mut driver, Mode::Headless(&mut recording)),
        Err(error) => Played::not_started(scenario, error),
    };
    let (
        Played {
            result,
            seen,
            checks,
        },
        load,
    ) = (played, driver.finish());
    let (started_at, ended) = (controller.log().started_at(), controller.log().now());
    let (highlights, traffic) = (&recording.highlights, &mut recording.traffic);
    traffic.end_period(ended, controller.payments_sent());
    // Nodes that had to be killed have no bearing on the results, and their data is deleted.
    let _ = controller.shutdown(false);
    let (status, error) = match result {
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
        seed: scenario.config.seed,
        status,
        error,
        analysis: Analysis::new(scenario, &seen).with_traffic(traffic),
        checks,
        overload: load.overload(scenario.config.block_time),
        totals: Totals::new(&seen),
        warnings: warnings(scenario, &seen, highlights, traffic, varies_block_size),
    };
    let run = Run {
        scenario,
        seen: &seen,
        load: &load,
        highlights,
        traffic,
        started_at,
        ended,
        results,
    };
    recording.files.finish(&run)?;
    recording.progress.finish(&run_lines(&run));
    let summary = RunSummary::new(&run);
    Ok((run.results, summary))
}
