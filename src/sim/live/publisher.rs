//! Writes the events of a live simulation to the log that the dashboard reads.
//!
//! For a small network, it writes all events. For a large one, it writes those of a sample of the
//! nodes, and a periodic census: a set of counts over all nodes.

use std::mem::take;
use std::time::Duration;

use web_time::Instant;

use super::sample::{Sample, subjects};
use crate::model::action::Action;
use crate::model::backend::Backend;
use crate::model::caption::LessonStatus;
use crate::model::config::NodeGroup;
use crate::model::event::{Census, Event, Pace, Record};
use crate::model::log::Log;
use crate::simulator::Simulator;

/// Minimum real time between two censuses, each of which visits every node.
const CENSUS_INTERVAL: Duration = Duration::from_millis(250);
/// How long a lesson's status report is held back, in real time. A lesson reports that it is still
/// waiting, or that an assertion is false, after one simulated second. At a high speed, such
/// short-lived reports would make the captions flicker.
const REPORT_DELAY: Duration = Duration::from_secs(1);

/// Filters the simulator's records, and appends them to the log.
pub(super) struct Publisher<'a> {
    log: &'a Log,
    groups: &'a [NodeGroup],
    /// `None` if all nodes are shown.
    sample: Option<Sample>,
    pace: Pace,
    last_census: Option<Census>,
    next_census: Instant,
    /// A lesson's latest report, and when it will be logged unless a caption replaces it.
    delayed_report: Option<(Instant, Event)>,
    /// The number of records since the last call of [`Self::take_record_count`].
    record_count: usize,
}

impl<'a> Publisher<'a> {
    pub(super) fn new(
        log: &'a Log,
        groups: &'a [NodeGroup],
        sample: Option<Sample>,
        pace: Pace,
    ) -> Self {
        Self {
            log,
            groups,
            sample,
            pace,
            last_census: None,
            next_census: Instant::now(),
            delayed_report: None,
            record_count: 0,
        }
    }

    /// Returns the number of records that were logged since the last call.
    pub(super) fn take_record_count(&mut self) -> usize {
        take(&mut self.record_count)
    }

    /// The numbers of the nodes that the log describes.
    pub(super) fn shown(&self, simulator: &Simulator) -> Vec<usize> {
        match &self.sample {
            Some(sample) => sample.nodes().iter().copied().collect(),
            None => (1..=simulator.desired().names.len()).collect(),
        }
    }

    fn push(&mut self, time: f64, event: Event) {
        self.record_count += 1;
        self.log.set_time(time);
        self.log.push_at(time, event);
    }

    /// Records and logs a change of the speed or of the pause, at the simulated `time`.
    pub(super) fn set_pace(&mut self, time: f64, pace: Pace) {
        self.pace = pace;
        self.push(time, Event::Speed(pace));
    }

    /// Logs a record of the simulator, if it is shown.
    pub(super) fn publish(&mut self, record: &Record, simulator: &Simulator) {
        if self.sample.as_ref().is_some_and(|sample| !sample.shows(&record.event)) {
            return;
        }
        let time = record.t;
        let mut event = record.event.clone();
        match &mut event {
            // A page detects a restarted lab by its start time, so this must be the log's real one.
            Event::Lab { started_at, .. } => {
                *started_at = self.log.started_at();
                self.push(time, event);
                self.set_pace(time, self.pace);
                self.take_census(simulator);
                return;
            }
            Event::Caption {
                status: Some(LessonStatus::Pending | LessonStatus::Differs), ..
            } if self.pace.speed > 1.0 => {
                let due = match self.delayed_report.take() {
                    Some((due, _)) => due,
                    None => Instant::now() + REPORT_DELAY,
                };
                self.delayed_report = Some((due, event));
                return;
            }
            Event::Caption { .. } => self.delayed_report = None,
            _ => {}
        }
        self.push(time, event);
    }

    /// Logs what is due by the real time `now`.
    pub(super) fn tick(&mut self, now: Instant, simulator: &Simulator) {
        self.log.set_time(simulator.now());
        if let Some((_, event)) = self.delayed_report.take_if(|(due, _)| *due <= now) {
            self.push(simulator.now(), event);
        }
        if now >= self.next_census {
            self.take_census(simulator);
        }
    }

    /// Logs a census if only a sample is shown, and the counts have changed.
    pub(super) fn take_census(&mut self, simulator: &Simulator) {
        self.next_census = Instant::now() + CENSUS_INTERVAL;
        if self.sample.is_none() {
            return;
        }
        let census = simulator.census(self.groups);
        if self.last_census.as_ref() != Some(&census) {
            self.last_census = Some(census.clone());
            self.push(simulator.now(), Event::Census(Box::new(census)));
        }
    }

    /// Adds the nodes that an action names to the sample.
    pub(super) fn before_action(&mut self, action: &Action, simulator: &Simulator) {
        // The action itself reports an unknown node.
        let resolve = |node| simulator.desired().resolve(node).ok();
        for node in subjects(action).into_iter().filter_map(resolve) {
            self.reveal(node, simulator);
        }
    }

    /// Adds a new node to the sample, and one node of each side of a partition that has none in it.
    pub(super) fn after_action(&mut self, old_node_count: usize, simulator: &Simulator) {
        let Some(sample) = &mut self.sample else {
            return;
        };
        let desired = simulator.desired();
        if desired.names.len() > old_node_count {
            // The simulator's own records of this node are about to follow.
            sample.add(desired.names.len());
        }
        for node in sample.missed_sides(&desired.groups) {
            self.reveal(node, simulator);
        }
    }

    /// Adds a node to the sample if there is space for it, and then logs the node's state.
    fn reveal(&mut self, node: usize, simulator: &Simulator) {
        if let Some(sample) = &mut self.sample
            && sample.add(node)
        {
            for event in simulator.describe(node, sample.nodes()) {
                self.push(simulator.now(), event);
            }
        }
    }
}
