//! What the audience of a scenario sees. A caption appears only while its assertions hold;
//! otherwise the lesson says what differs, what it waits for, or why it has stopped.

use super::condition::{Condition, Metric};
use super::observations::Observations;
use super::timeline::Caption;
use super::wording::{actual, doing, wanted};
use crate::error::LabError;
use crate::model::action::Action;
use crate::model::backend::Backend;
use crate::model::caption::{LessonStatus, Resolution};
use crate::model::event::Event;

/// The seconds that a wait or a false assertion lasts before the audience is informed, and between
/// two such messages. A block on its way makes many assertions false for a moment.
const GRACE: f64 = 1.0;

/// What the player is doing between two captions.
#[derive(Clone, Copy)]
pub(super) enum Activity<'a> {
    /// It lets this many seconds pass.
    Pause(u64),
    Until(&'a Condition),
    Action(&'a Action),
    /// An action needs the node with this number, which is not running.
    Node(usize),
}

/// A step's caption, with the assertions on which it depends.
#[derive(Clone, Copy)]
struct Shown<'a> {
    caption: &'a Caption,
    claims: &'a [Condition],
}

/// The captions of a scenario that is played for an audience.
#[derive(Default)]
pub(super) struct Lesson<'a> {
    /// The number of the current caption, from 1.
    step: usize,
    steps: usize,
    shown: Option<Shown<'a>>,
    /// That of the previous caption's question.
    resolution: Option<Box<Resolution>>,
    /// The latest caption event.
    logged: Option<Event>,
    /// When the audience last saw what the scenario says, or received a message instead.
    since: f64,
}

impl<'a> Lesson<'a> {
    pub(super) fn new(steps: usize, now: f64) -> Self {
        Self { steps, since: now, ..Self::default() }
    }

    /// Moves on to the next caption, which [`Self::present`] logs.
    pub(super) fn advance(
        &mut self,
        backend: &dyn Backend,
        caption: &'a Caption,
        claims: &'a [Condition],
    ) {
        let asked = self.shown.and_then(|shown| shown.caption.question.clone());
        self.resolution = asked.map(|question| {
            Box::new(Resolution {
                step: self.step,
                text: question.text,
                choices: question.choices,
                answer: question.answer,
            })
        });
        self.step += 1;
        self.shown = Some(Shown { caption, claims });
        self.since = backend.now();
    }

    /// Logs the current caption if its claims hold, and otherwise, after a moment, the one that
    /// does not. Returns true if they hold.
    pub(super) fn present(
        &mut self,
        backend: &mut dyn Backend,
        seen: &Observations,
        waiting: bool,
    ) -> bool {
        let Some(Shown { caption, claims }) = self.shown else {
            return true;
        };
        let Some(broken) = claims.iter().find(|claim| !claim.holds(seen)) else {
            let label = caption.focus.as_ref();
            self.publish(
                backend,
                Event::Caption {
                    title: caption.title.clone(),
                    text: caption.text.clone(),
                    step: self.step,
                    steps: self.steps,
                    waiting,
                    focus: label.and_then(|label| seen.labels.get(label).copied()),
                    status: None,
                    show: caption.show,
                    task: (caption.task.as_ref()).map(|task| Box::new(task.terms.clone())),
                    question: caption.question.clone().map(Box::new),
                    resolution: self.resolution.clone(),
                },
            );
            self.since = backend.now();
            return true;
        };
        if backend.now() - self.since >= GRACE {
            let text = format!(
                "This step assumes that {}. {} You can change the network by hand, or restart \
                 the lesson.",
                wanted(broken),
                actual(broken, seen)
            );
            self.report(backend, LessonStatus::Differs, "This went differently", text, waiting);
        }
        false
    }

    /// Returns true if the audience has seen the current step, or a message in its place.
    pub(super) fn has_reported(&self) -> bool {
        matches!(self.logged, Some(Event::Caption { step, .. }) if step == self.step)
    }

    /// Logs that the audience has pressed Next.
    pub(super) fn leave(&mut self, backend: &mut dyn Backend) {
        if let Some(mut event) = self.logged.clone() {
            if let Event::Caption { waiting, .. } = &mut event {
                *waiting = false;
            }
            self.publish(backend, event);
        }
        self.since = backend.now();
    }

    /// Says what the player is waiting for, if it has waited for a while.
    pub(super) fn explain(
        &mut self,
        backend: &mut dyn Backend,
        activity: Activity<'_>,
        seen: &Observations,
    ) {
        if backend.now() - self.since < GRACE || self.step == self.steps {
            return;
        }
        let text = match activity {
            Activity::Pause(seconds) => format!("The lesson lets {seconds} s pass."),
            Activity::Until(condition) => {
                let needs_blocks =
                    matches!(condition.metric, Metric::Height | Metric::Blocks | Metric::Revenue);
                let advice = if needs_blocks && seen.network.mining {
                    "The miners are at work, so this can take a while."
                } else {
                    "This usually takes seconds. If it takes minutes, restart the lesson."
                };
                let (wanted, actual) = (wanted(condition), actual(condition, seen));
                format!("The lesson waits until {wanted}. {actual} {advice}")
            }
            Activity::Node(node) => {
                format!("The lesson waits until {} is running again.", seen.name(node))
            }
            Activity::Action(action) => format!("The lesson is {}.", doing(action)),
        };
        self.report(backend, LessonStatus::Pending, "Waiting for the next step", text, false);
    }

    /// Says why the lesson has ended early. Returns false if it was complete, and so says nothing.
    pub(super) fn stop(&mut self, backend: &mut dyn Backend, error: &LabError) -> bool {
        if self.step == self.steps {
            return false;
        }
        let text =
            format!("The next step is impossible: {error}. Restart the lesson to try again.");
        self.report(backend, LessonStatus::Stopped, "The lesson cannot go on", text, false);
        true
    }

    fn report(
        &mut self,
        backend: &mut dyn Backend,
        status: LessonStatus,
        title: &str,
        text: String,
        waiting: bool,
    ) {
        self.publish(
            backend,
            Event::Caption {
                title: title.to_owned(),
                text,
                step: self.step,
                steps: self.steps,
                waiting,
                focus: None,
                status: Some(status),
                show: None,
                task: None,
                question: None,
                resolution: None,
            },
        );
    }

    fn publish(&mut self, backend: &mut dyn Backend, event: Event) {
        if self.logged.as_ref() != Some(&event) {
            backend.emit(event.clone());
            (self.logged, self.since) = (Some(event), backend.now());
        }
    }
}
