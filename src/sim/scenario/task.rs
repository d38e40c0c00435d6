//! Tasks: steps of a lesson that wait until the learner has met some goals, such as mining a block.
//!
//! A task can name one node as its `learner`. In a class, each student has a node of their own,
//! which takes the place of that node in the goals, and makes progress separately.

use std::collections::BTreeMap;

use super::condition::{Condition, Metric};
use super::observations::Observations;
use crate::model::backend::Backend;
use crate::model::caption::{Control, Goal, TaskTerms};
use crate::model::event::Event;
use crate::model::observed::ObservedState;

/// Seconds between two checks of all learners.
const CHECK_INTERVAL: f64 = 0.1;
/// The seconds for which a goal must hold if a reorg can make it true for a moment: a node reports
/// its new tip before the payments that have returned to its mempool.
const SETTLING_TIME: f64 = 1.0;

/// A validated task.
#[derive(Debug, Clone)]
pub(super) struct Task {
    /// The goals must be met one after the other.
    pub(super) goals: Vec<Condition>,
    /// What the dashboard needs to present the task.
    pub(super) terms: TaskTerms,
}

/// Describes a goal for the dashboard. If the condition is about the `learner` node, this includes
/// the control (such as Mine or Pay) with which a student can meet it.
pub(super) fn describe_goal(
    condition: &Condition,
    name: Option<String>,
    learner: Option<usize>,
) -> Goal {
    let node = condition.node.as_ref().map(|node| node.number);
    let is_about_learner = learner.is_some() && node == learner;
    let control = if is_about_learner { control_for(condition) } else { None };
    if !matches!(control, Some(Control::Pay | Control::Confirm | Control::TakeBack)) {
        return Goal { name, control, to: None, amount: None };
    }
    Goal {
        name,
        control,
        to: condition.peer.as_ref().map(|peer| peer.number),
        amount: condition.min.map(|coins| format!("{coins:.8}")),
    }
}

/// The control with which a student can meet a condition on the student's node.
fn control_for(condition: &Condition) -> Option<Control> {
    let min = condition.min.unwrap_or(0.0);
    // A node that has left the network reaches only itself, and no peer.
    let reachable_alone = if condition.peer.is_some() { 0.0 } else { 1.0 };
    match condition.metric {
        Metric::Reachable if condition.max == Some(reachable_alone) => Some(Control::Leave),
        Metric::Reachable if min > reachable_alone => Some(Control::Return),
        _ if min <= 0.0 => None,
        Metric::Blocks | Metric::BranchBlocks => Some(Control::Mine),
        Metric::Paid => Some(Control::Pay),
        Metric::PaidConfirmed => Some(Control::Confirm),
        Metric::Reversed => Some(Control::TakeBack),
        _ => None,
    }
}

/// The progress of one learner.
#[derive(Debug, Default)]
struct Learner {
    /// The number of goals that the learner has met.
    met: usize,
    /// The time since which the next goal has held without interruption.
    holds_since: Option<f64>,
}

/// The progress of all learners with one task.
pub(super) struct Progress<'a> {
    task: &'a Task,
    title: &'a str,
    /// The number of the task's caption, from 1.
    step: usize,
    /// Keyed by the learner's node. A task without a `learner` has one entry, with the key `None`.
    learners: BTreeMap<Option<usize>, Learner>,
    /// The back end's time, in seconds, before which `check` does nothing.
    next_check: f64,
}

impl<'a> Progress<'a> {
    pub(super) fn new(task: &'a Task, title: &'a str, step: usize) -> Self {
        Self {
            task,
            title,
            step,
            learners: [(task.terms.learner, Learner::default())].into(),
            next_check: 0.0,
        }
    }

    /// Whether every learner has met all goals.
    pub(super) fn is_done(&self) -> bool {
        self.learners.values().all(|learner| learner.met == self.task.goals.len())
    }

    /// Makes each connected student a learner.
    fn add_students(&mut self, network: &ObservedState) {
        for student in &network.students {
            // A node that is still starting would meet a goal such as "leave the network".
            if network.node(*student).is_some_and(|node| !node.peers.is_empty()) {
                self.learners.entry(Some(*student)).or_default();
            }
        }
    }

    /// Checks the next goal of each learner, and logs the goals that are met.
    pub(super) fn check(&mut self, backend: &mut dyn Backend, seen: &Observations) {
        let now = backend.now();
        if now < self.next_check {
            return;
        }
        self.next_check = now + CHECK_INTERVAL;

        let Task { goals, terms } = self.task;
        if terms.learner.is_some() {
            self.add_students(&seen.network);
        }
        for (node, learner) in &mut self.learners {
            let Some(goal) = goals.get(learner.met) else {
                continue;
            };
            let holds = match terms.learner.zip(*node) {
                Some((placeholder, node)) => goal.replacing_node(placeholder, node).holds(seen),
                None => goal.holds(seen),
            };
            if !holds {
                learner.holds_since = None;
                continue;
            }
            let since = *learner.holds_since.get_or_insert(now);
            let settling_time = if goal.is_transient() { SETTLING_TIME } else { 0.0 };
            if now - since >= settling_time {
                learner.holds_since = None;
                learner.met += 1;
                backend.emit(Event::Task {
                    step: self.step,
                    title: self.title.to_owned(),
                    node: *node,
                    met: learner.met,
                    goals: goals.len(),
                });
            }
        }
    }
}
