//! What happens in a validated scenario: its steps, its end and its assertions.

use std::time::Duration;

use super::condition::{Condition, Metric};
use super::task::Task;
use crate::model::action::Action;
use crate::model::caption::{Panel, Question};

/// One entry of the timeline. Its parts take effect in the order of the fields.
#[derive(Debug, Clone)]
pub struct Step {
    /// Whether `at`, `after` and `until` also apply when an audience watches. If not, only a run
    /// without an audience waits for them.
    pub(super) delays_audience: bool,
    /// The earliest time, from the start.
    pub(super) at: Duration,
    /// The earliest time, from the end of the previous step.
    pub(super) after: Duration,
    /// The conditions that must all hold before the step goes on.
    pub(super) until: Vec<Condition>,
    pub(crate) action: Option<Action>,
    /// A condition that must hold after the action.
    pub(super) assert: Option<Condition>,
    pub(super) caption: Option<Caption>,
}

impl Step {
    /// Whether its action, or a button of its task, needs the bytes or the fee of a payment.
    pub(super) fn needs_transactions(&self) -> bool {
        let button_actions = self
            .caption
            .iter()
            .flat_map(|caption| &caption.task)
            .flat_map(|task| &task.terms.buttons)
            .map(|button| &button.action);
        button_actions.chain(&self.action).any(|action| match action {
            Action::Pay(payment) => payment.fee.is_some(),
            Action::Inspect { .. } | Action::Tamper { .. } => true,
            _ => false,
        })
    }
}

/// The text with which a step explains itself to an audience.
#[derive(Debug, Clone)]
pub(super) struct Caption {
    pub(super) title: String,
    pub(super) text: String,
    /// The label of the payment to show.
    pub(super) focus: Option<String>,
    /// What must be true while an audience sees it: its `holds`, and its step's `assert`.
    pub(super) claims: Vec<Condition>,
    /// The picture that the dashboard shows beside the text.
    pub(super) show: Option<Panel>,
    /// What the learner must do. A run without an audience skips a caption that has a task.
    pub(super) task: Option<Task>,
    pub(super) question: Option<Question>,
}

/// A run ends at the first of these limits or, without any, after its last step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct End {
    pub(super) time: Option<Duration>,
    /// The value that each metric must reach.
    pub(super) counts: Vec<(Metric, u32)>,
}

impl End {
    pub(super) const fn is_set(&self) -> bool {
        self.time.is_some() || !self.counts.is_empty()
    }
}

/// The steps of a scenario, the limits that end it, and the conditions that must hold at its end.
pub(super) struct Timeline {
    pub(super) steps: Vec<Step>,
    pub(super) end: End,
    pub(super) assertions: Vec<Condition>,
}

impl Timeline {
    /// Returns a warning for the first caption whose picture shows an inspected payment, although
    /// no step has inspected one yet. A task is exempt, because its learner can supply the payment.
    pub(super) fn empty_picture(&self) -> Option<String> {
        let before_inspection = self.steps.iter().take_while(|step| {
            !matches!(step.action, Some(Action::Inspect { .. } | Action::Tamper { .. }))
        });
        let caption = before_inspection.flat_map(|step| &step.caption).find(|caption| {
            caption.task.is_none() && caption.show.is_some_and(Panel::needs_inspection)
        })?;
        Some(format!(
            "the picture of {:?} will be empty; choose its payment in that step or an earlier one, \
             with action = \"inspect\" and payment = \"LABEL\"",
            caption.title
        ))
    }
}
