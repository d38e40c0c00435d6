//! A step that waits for the learner, and how far each learner has got with it.

use std::collections::BTreeMap;

use super::condition::{Condition, Metric};
use super::observations::Observations;
use crate::model::backend::Backend;
use crate::model::caption::{Control, Goal, TaskTerms};
use crate::model::event::Event;

/// Seconds between two checks of all learners.
const CHECK_INTERVAL: f64 = 0.1;
/// The seconds for which a goal must hold if a reorg can make it true for a moment: a node reports
/// its new tip before the payments that have returned to its mempool.
const SETTLING_TIME: f64 = 1.0;

#[derive(Debug, Clone)]
pub(super) struct Task {
    /// They must be met one after the other.
    pub(super) goals: Vec<Condition>,
    pub(super) terms: TaskTerms,
}

/// Describes a goal. A student's control follows from the condition, so a file need not name it.
pub(super) fn describe_goal(
    condition: &Condition,
    name: Option<String>,
    learner: Option<usize>,
) -> Goal {
    let [node, peer] = [&condition.node, &condition.peer].map(|node| Some(node.as_ref()?.0));
    let least = condition.min.filter(|min| *min > 0.0);
    let alone = if peer.is_some() { 0.0 } else { 1.0 };
    let control = match condition.metric {
        _ if learner.is_none() || node != learner => None,
        Metric::Reachable if condition.max == Some(alone) => Some(Control::Leave),
        Metric::Reachable if least > Some(alone) => Some(Control::Return),
        _ if least.is_none() => None,
        Metric::Blocks | Metric::BranchBlocks => Some(Control::Mine),
        Metric::Paid => Some(Control::Pay),
        Metric::PaidConfirmed => Some(Control::Confirm),
        Metric::Reversed => Some(Control::TakeBack),
        _ => None,
    };
    let pays = matches!(control, Some(Control::Pay | Control::Confirm | Control::TakeBack));
    Goal {
        name,
        control,
        to: peer.filter(|_| pays),
        amount: least.filter(|_| pays).map(|coins| format!("{coins:.8}")),
    }
}

#[derive(Debug, Default)]
struct Learner {
    met: usize,
    /// Since when the next goal has held.
    holds_since: Option<f64>,
}

/// The progress of all learners with one task.
pub(super) struct Progress<'a> {
    task: &'a Task,
    title: &'a str,
    step: usize,
    /// By their nodes. The only learner of a task without a `learner` has none.
    learners: BTreeMap<Option<usize>, Learner>,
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
        (self.learners.values()).all(|learner| learner.met == self.task.goals.len())
    }

    /// Checks the next goal of each learner, and logs those that are met.
    pub(super) fn check(&mut self, backend: &mut dyn Backend, seen: &Observations) {
        let (now, Task { goals, terms }) = (backend.now(), self.task);
        if now < self.next_check {
            return;
        }
        self.next_check = now + CHECK_INTERVAL;
        let network = &seen.network;
        for student in network.students.iter().filter(|_| terms.learner.is_some()) {
            // A node that is still starting would meet a goal such as "leave the network".
            if network.node(*student).is_some_and(|own| !own.peers.is_empty()) {
                self.learners.entry(Some(*student)).or_default();
            }
        }
        for (node, learner) in &mut self.learners {
            let Some(goal) = goals.get(learner.met) else {
                continue;
            };
            let holds = match terms.learner.zip(*node) {
                Some((written, node)) => goal.for_node(written, node).holds(seen),
                None => goal.holds(seen),
            };
            learner.holds_since = holds.then(|| learner.holds_since.unwrap_or(now));
            let wait = if goal.is_transient() { SETTLING_TIME } else { 0.0 };
            if (learner.holds_since.take_if(|since| now - *since >= wait)).is_some() {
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
