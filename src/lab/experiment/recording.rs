//! Passes what happens in one run to its files, its statistics and the progress display.
//!
//! The player, which executes the scenario, calls the `Recorder` methods. It also offers progress
//! updates, far more often than they can be shown, so `wants_progress` throttles them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quarry_sim::error::LabError;
use quarry_sim::model::event::Record;
use quarry_sim::model::log::Log;
use quarry_sim::report::highlights::Highlights;
use quarry_sim::report::run_files::RunFiles;
use quarry_sim::report::traffic::TrafficPeriods;
use quarry_sim::scenario::cycles::Mined;
use quarry_sim::scenario::observations::Observations;
use quarry_sim::scenario::player::Recorder;

use super::cross_check::CrossCheck;
use super::settings::Progress;
use crate::nodes::Controller;

/// Minimum time between two progress updates. A simulation offers millions of them per second.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// If two readings of the clock are closer than this, the next offers are declined without reading
/// the clock, to save its cost.
const FAST_OFFERS: Duration = Duration::from_millis(1);
/// The number of offers that are ignored in that case.
const SKIPPED_OFFERS: u32 = 63;

/// Everything that is collected while one run is in progress.
pub(super) struct Recording<'a> {
    pub(super) files: RunFiles,
    /// The records for the replay, if the run writes one. A long run keeps only its last ones.
    pub(super) replay: Option<Log>,
    pub(super) highlights: Highlights,
    pub(super) traffic: TrafficPeriods,
    /// For a run on real nodes, their controller, and the history from which the simulator repeats
    /// the run afterwards. It is `None` in the simulator.
    pub(super) nodes: Option<(Arc<Controller>, CrossCheck)>,
    pub(super) progress: &'a mut dyn Progress,
    /// Why the files could not be written. Such a failure is not a result of the scenario.
    pub(super) write_error: Option<LabError>,
    /// When progress was last shown.
    last_progress: Instant,
    /// When `wants_progress` last read the clock.
    last_reading: Instant,
    /// The offers to ignore before the next reading of the clock.
    to_skip: u32,
}

impl<'a> Recording<'a> {
    pub(super) fn new(files: RunFiles, progress: &'a mut dyn Progress) -> Self {
        Self {
            replay: files.has_replay().then(Log::in_simulated_time),
            files,
            highlights: Highlights::default(),
            traffic: TrafficPeriods::default(),
            nodes: None,
            progress,
            write_error: None,
            last_progress: Instant::now(),
            last_reading: Instant::now(),
            to_skip: 0,
        }
    }

    /// The number of background payments so far. For a simulation, it is calculated for `time`.
    fn payments_sent(&self, time: f64) -> u64 {
        match &self.nodes {
            Some((controller, _)) => controller.payments_sent(),
            None => self.traffic.due_at(time),
        }
    }

    /// Keeps the error of a write, and returns a copy that ends the run.
    fn keep_write_error(&mut self, error: LabError) -> LabError {
        let copy = LabError::invalid(error.to_string());
        self.write_error = Some(error);
        copy
    }

    /// Closes the last period of traffic. Call it when the run has ended, at `time` seconds.
    pub(super) fn end(&mut self, time: f64) {
        self.traffic.end_period(time, self.payments_sent(time));
    }
}

impl Recorder for Recording<'_> {
    fn record(&mut self, record: &Record, seen: &Observations) -> Result<(), LabError> {
        self.highlights.add(record, seen);
        self.traffic.apply(record, self.payments_sent(record.t));
        if let Some((_, cross_check)) = &mut self.nodes {
            cross_check.add(record);
        }
        if let Some(log) = &self.replay {
            log.push_at(record.t, record.event.clone());
        }
        self.files.record(record, seen).map_err(|error| self.keep_write_error(error))
    }

    fn trial(&mut self, number: usize, time: f64, is_won: bool) -> Result<(), LabError> {
        self.files.trial(number, time, is_won).map_err(|error| self.keep_write_error(error))
    }

    fn settled(&mut self, blocks: &[Mined], seen: &Observations) -> Result<(), LabError> {
        self.files.blocks(blocks, seen).map_err(|error| self.keep_write_error(error))
    }

    fn wants_progress(&mut self) -> bool {
        if self.to_skip > 0 {
            self.to_skip -= 1;
            return false;
        }
        let now = Instant::now();
        if now - self.last_reading < FAST_OFFERS {
            self.to_skip = SKIPPED_OFFERS;
        }
        self.last_reading = now;
        now - self.last_progress >= PROGRESS_INTERVAL
    }

    fn progress(&mut self, fraction: f64, seen: &Observations) {
        self.last_progress = Instant::now();
        self.progress.advance(fraction, seen.found, seen.trials);
    }
}
