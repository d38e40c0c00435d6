//! Writes what a live simulation reports to the log: all of it, or a sample and a census.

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
/// A lesson reports a wait or a false assertion after one simulated second. At a high speed that
/// would make the captions flicker, so such a report must last this long in real time.
const REPORT_DELAY: Duration = Duration::from_secs(1);

pub(super) struct Publisher<'a> {
    log: &'a Log,
    groups: &'a [NodeGroup],
    /// `None` if all nodes are shown.
    sample: Option<Sample>,
    pace: Pace,
    census: Option<Census>,
    next_census: Instant,
    /// A lesson's latest report, and when it will be logged unless a caption replaces it.
    report: Option<(Instant, Event)>,
    /// The records since the last call of [`Self::take_count`].
    count: usize,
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
            census: None,
            next_census: Instant::now(),
            report: None,
            count: 0,
        }
    }

    /// Returns the number of records that were logged since the last call.
    pub(super) fn take_count(&mut self) -> usize {
        take(&mut self.count)
    }

    /// The numbers of the nodes that the log describes.
    pub(super) fn shown(&self, simulator: &Simulator) -> Vec<usize> {
        match &self.sample {
            Some(sample) => Vec::from_iter(sample.nodes().iter().copied()),
            None => Vec::from_iter(1..=simulator.desired().names.len()),
        }
    }

    pub(super) fn push(&mut self, t: f64, event: Event) {
        self.count += 1;
        self.log.set_time(t);
        self.log.push_at(t, event);
    }

    pub(super) fn set_pace(&mut self, t: f64, pace: Pace) {
        self.pace = pace;
        self.push(t, Event::Speed(pace));
    }

    /// Logs a record of the simulator, if it is shown.
    pub(super) fn publish(&mut self, record: &Record, simulator: &Simulator) {
        if (self.sample.as_ref()).is_some_and(|sample| !sample.shows(&record.event)) {
            return;
        }
        let (t, mut event) = (record.t, record.event.clone());
        match &mut event {
            // A page tells one lab from the next by this time.
            Event::Lab { started_at, .. } => {
                *started_at = self.log.started_at();
                self.push(t, event);
                self.set_pace(t, self.pace);
                return self.take_census(simulator);
            }
            Event::Caption {
                status: Some(LessonStatus::Pending | LessonStatus::Differs), ..
            } if self.pace.speed > 1.0 => {
                let due = self.report.take().map(|(due, _)| due);
                let due = due.unwrap_or_else(|| Instant::now() + REPORT_DELAY);
                self.report = Some((due, event));
                return;
            }
            Event::Caption { .. } => self.report = None,
            _ => {}
        }
        self.push(t, event);
    }

    /// Logs what is due by the real time `now`.
    pub(super) fn tick(&mut self, now: Instant, simulator: &Simulator) {
        self.log.set_time(simulator.now());
        if let Some((_, event)) = self.report.take_if(|(due, _)| *due <= now) {
            self.push(simulator.now(), event);
        }
        if now >= self.next_census {
            self.take_census(simulator);
        }
    }

    /// Logs a census if only a sample is shown, and the counts have changed.
    pub(super) fn take_census(&mut self, simulator: &Simulator) {
        self.next_census = Instant::now() + CENSUS_INTERVAL;
        let census = (self.sample.as_ref()).map(|_| simulator.census(self.groups));
        if let Some(census) = census.filter(|census| self.census.as_ref() != Some(census)) {
            self.census = Some(census.clone());
            self.push(simulator.now(), Event::Census(Box::new(census)));
        }
    }

    /// Adds the nodes that an action names to the sample.
    pub(super) fn before(&mut self, action: &Action, simulator: &Simulator) {
        // The action itself reports an unknown node.
        let resolve = |node| simulator.desired().resolve(node).ok();
        for node in subjects(action).into_iter().filter_map(resolve) {
            self.reveal(node, simulator);
        }
    }

    /// Adds a new node to the sample, and one node of each side of a partition that has none in it.
    /// `nodes` is the number of nodes before the action.
    pub(super) fn after(&mut self, nodes: usize, simulator: &Simulator) {
        let (Some(sample), desired) = (&mut self.sample, simulator.desired()) else {
            return;
        };
        if desired.names.len() > nodes {
            // The simulator's own records of this node are about to follow.
            sample.add(desired.names.len());
        }
        for node in sample.missed_sides(&desired.groups) {
            self.reveal(node, simulator);
        }
    }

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
