//! What the audience of a scenario sees. A lesson is a scenario with captions, which explain its
//! steps and wait for the Next button.
//!
//! A caption has claims: conditions that must be true for its text to be correct. It appears only
//! while they hold. Otherwise the lesson says what differs, what it waits for, or why it has
//! stopped.

use super::condition::{Condition, Metric};
use super::observations::Observations;
use super::timeline::Caption;
use super::wording::{actual, doing, wanted};
use crate::error::LabError;
use crate::model::action::Action;
use crate::model::backend::Backend;
use crate::model::caption::{LessonStatus, Resolution};
use crate::model::event::Event;

/// The seconds for which a wait or a false claim must last before the audience is told, and the
/// least time between two such messages. A block in flight makes many claims false for a moment.
const GRACE_PERIOD: f64 = 1.0;

/// What the scenario is doing between two captions.
#[derive(Clone, Copy)]
pub(super) enum Activity<'a> {
    /// The player lets this many seconds pass.
    Pause(u64),
    /// The next step waits for this condition.
    Until(&'a Condition),
    /// This action is in progress.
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

/// A message that the audience sees in place of a caption.
struct Report {
    status: LessonStatus,
    title: &'static str,
    text: String,
    /// Whether the lesson waits for Next.
    waiting: bool,
}

/// The captions of a scenario that is played for an audience.
#[derive(Default)]
pub(super) struct Lesson<'a> {
    /// The number of the current caption, from 1.
    step: usize,
    /// The number of captions in the lesson.
    steps: usize,
    shown: Option<Shown<'a>>,
    /// The previous caption's question with its answer, which the current caption reveals.
    resolution: Option<Box<Resolution>>,
    /// The latest caption event.
    logged: Option<Event>,
    /// The back end's time, in seconds, at which the audience's view was last up to date.
    /// `GRACE_PERIOD` counts from here.
    last_update: f64,
}

impl<'a> Lesson<'a> {
    pub(super) fn new(steps: usize, now: f64) -> Self {
        Self { steps, last_update: now, ..Self::default() }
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
        self.last_update = backend.now();
    }

    /// Logs the current caption if its claims hold. Otherwise, after a moment, it reports the first
    /// false claim. `waiting` says whether the lesson waits for Next. Returns true if the claims hold.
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
            let event = Event::Caption {
                title: caption.title.clone(),
                text: caption.text.clone(),
                step: self.step,
                steps: self.steps,
                waiting,
                focus: caption.focus.as_ref().and_then(|label| seen.payments.txid(label)),
                status: None,
                show: caption.show,
                task: caption.task.as_ref().map(|task| Box::new(task.terms.clone())),
                question: caption.question.clone().map(Box::new),
                resolution: self.resolution.clone(),
            };
            self.publish(backend, event);
            self.last_update = backend.now();
            return true;
        };
        if backend.now() - self.last_update >= GRACE_PERIOD {
            let text = format!(
                "This step assumes that {}. {} You can change the network by hand, or restart \
                 the lesson.",
                wanted(broken),
                actual(broken, seen)
            );
            let title = "This went differently";
            self.report(backend, Report { status: LessonStatus::Differs, title, text, waiting });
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
        self.last_update = backend.now();
    }

    /// Says what the player is waiting for, if it has waited for a while.
    pub(super) fn explain(
        &mut self,
        backend: &mut dyn Backend,
        activity: Activity<'_>,
        seen: &Observations,
    ) {
        if backend.now() - self.last_update < GRACE_PERIOD || self.step == self.steps {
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
                let wanted = wanted(condition);
                let actual = actual(condition, seen);
                format!("The lesson waits until {wanted}. {actual} {advice}")
            }
            Activity::Node(node) => {
                format!("The lesson waits until {} is running again.", seen.name(node))
            }
            Activity::Action(action) => format!("The lesson is {}.", doing(action)),
        };
        let title = "Waiting for the next step";
        self.report(backend, Report { status: LessonStatus::Pending, title, text, waiting: false });
    }

    /// Says why the lesson has ended early. Returns false if it was complete, and so says nothing.
    pub(super) fn stop(&mut self, backend: &mut dyn Backend, error: &LabError) -> bool {
        if self.step == self.steps {
            return false;
        }
        let text =
            format!("The next step is impossible: {error}. Restart the lesson to try again.");
        let title = "The lesson cannot go on";
        self.report(backend, Report { status: LessonStatus::Stopped, title, text, waiting: false });
        true
    }

    /// Shows a message in place of the current caption.
    fn report(&mut self, backend: &mut dyn Backend, report: Report) {
        let event = Event::Caption {
            title: report.title.to_owned(),
            text: report.text,
            step: self.step,
            steps: self.steps,
            waiting: report.waiting,
            focus: None,
            status: Some(report.status),
            show: None,
            task: None,
            question: None,
            resolution: None,
        };
        self.publish(backend, event);
    }

    /// Logs a caption event, unless it repeats the latest one.
    fn publish(&mut self, backend: &mut dyn Backend, event: Event) {
        if self.logged.as_ref() != Some(&event) {
            backend.emit(event.clone());
            self.logged = Some(event);
            self.last_update = backend.now();
        }
    }
}
