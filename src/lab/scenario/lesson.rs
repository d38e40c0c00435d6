//! What the audience of a scenario sees. A caption appears only while its assertions hold;
//! otherwise the lesson says what differs, what it waits for, or why it has stopped.

use std::time::{Duration, Instant};

use super::condition::{Condition, Metric};
use super::observations::Observations;
use super::timeline::Caption;
use crate::lab::event::{Event, LessonStatus};
use crate::lab::log::Log;
use crate::lab::{Action, LabError};

/// How long a wait or a false assertion lasts before the audience is informed, and the minimum time
/// between two such messages. A block on its way makes many assertions false for a moment.
const GRACE: Duration = Duration::from_secs(1);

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
pub(super) struct Lesson<'a> {
    log: &'a Log,
    /// The number of the current caption, from 1.
    step: usize,
    steps: usize,
    shown: Option<Shown<'a>>,
    /// The latest caption event.
    logged: Option<Event>,
    /// When the audience last saw what the scenario says, or received a message instead.
    since: Instant,
}

impl<'a> Lesson<'a> {
    pub(super) fn new(log: &'a Log, steps: usize) -> Self {
        Self {
            log,
            step: 0,
            steps,
            shown: None,
            logged: None,
            since: Instant::now(),
        }
    }

    /// Moves on to the next caption, which [`Self::present`] logs.
    pub(super) fn advance(&mut self, caption: &'a Caption, claims: &'a [Condition]) {
        self.step += 1;
        self.shown = Some(Shown { caption, claims });
        self.since = Instant::now();
    }

    /// Logs the current caption if its claims hold, and otherwise, after a moment, the one that
    /// does not. Returns true if they hold.
    pub(super) fn present(&mut self, seen: &Observations, waiting: bool) -> bool {
        let Some(Shown { caption, claims }) = self.shown else {
            return true;
        };
        let Some(broken) = claims.iter().find(|claim| !claim.holds(seen)) else {
            let label = caption.focus.as_ref();
            self.publish(Event::Caption {
                title: caption.title.clone(),
                text: caption.text.clone(),
                step: self.step,
                steps: self.steps,
                waiting,
                focus: label.and_then(|label| seen.labels.get(label).copied()),
                status: None,
            });
            self.since = Instant::now();
            return true;
        };
        if self.since.elapsed() >= GRACE {
            let text = format!(
                "This step assumes that {}. {} You can change the network by hand, or restart the lesson.",
                wanted(broken),
                actual(broken, seen)
            );
            self.report(
                LessonStatus::Differs,
                "This went differently",
                text,
                waiting,
            );
        }
        false
    }

    /// Returns true if the audience has seen the current step, or a message in its place.
    pub(super) fn has_reported(&self) -> bool {
        matches!(self.logged, Some(Event::Caption { step, .. }) if step == self.step)
    }

    /// Logs that the audience has pressed Next.
    pub(super) fn leave(&mut self) {
        if let Some(mut event) = self.logged.clone() {
            if let Event::Caption { waiting, .. } = &mut event {
                *waiting = false;
            }
            self.publish(event);
        }
        self.since = Instant::now();
    }

    /// Says what the player is waiting for, if it has waited for a while.
    pub(super) fn explain(&mut self, activity: Activity<'_>, seen: &Observations) {
        if self.since.elapsed() < GRACE || self.step == self.steps {
            return;
        }
        let text = match activity {
            Activity::Pause(seconds) => format!("The lesson lets {seconds} s pass."),
            Activity::Until(condition) => format!(
                "The lesson waits until {}. {} If the network cannot get there, restart the lesson.",
                wanted(condition),
                actual(condition, seen)
            ),
            Activity::Node(node) => {
                format!(
                    "The lesson waits until {} is running again.",
                    seen.name(node)
                )
            }
            Activity::Action(action) => format!("The lesson is {}.", doing(action)),
        };
        self.report(
            LessonStatus::Pending,
            "Waiting for the next step",
            text,
            false,
        );
    }

    /// Says why the lesson has ended early. Returns false if it was complete, and so says nothing.
    pub(super) fn stop(&mut self, error: &LabError) -> bool {
        if self.step == self.steps {
            return false;
        }
        let text =
            format!("The next step is impossible: {error}. Restart the lesson to try again.");
        self.report(
            LessonStatus::Stopped,
            "The lesson cannot go on",
            text,
            false,
        );
        true
    }

    fn report(&mut self, status: LessonStatus, title: &str, text: String, waiting: bool) {
        self.publish(Event::Caption {
            title: title.to_owned(),
            text,
            step: self.step,
            steps: self.steps,
            waiting,
            focus: None,
            status: Some(status),
        });
    }

    fn publish(&mut self, event: Event) {
        if self.logged.as_ref() != Some(&event) {
            self.log.push(event.clone());
            (self.logged, self.since) = (Some(event), Instant::now());
        }
    }
}

const fn doing(action: &Action) -> &'static str {
    match action {
        Action::Cut { .. } => "splitting the network",
        Action::Heal {} => "healing the network, and waits for the nodes to exchange their blocks",
        Action::Link(_) => "changing a link",
        Action::Mine { .. } | Action::Fund { .. } => "mining, and waits for the blocks to arrive",
        Action::Pay(_) | Action::Traffic { .. } => "making payments",
        Action::Add {} | Action::Start { .. } => "starting a node, and waits for it to sync",
        Action::Stop { .. } | Action::Kill { .. } => "stopping a node",
        _ => "changing the nodes' settings",
    }
}

/// Names what a condition measures, as the subject of a sentence.
fn subject(condition: &Condition) -> String {
    let node = condition.node.as_ref().map(|(_, name)| name.as_str());
    let with = |word: &str| node.map_or_else(String::new, |node| format!(" {word} {node}"));
    let payment = condition.payment.as_deref().unwrap_or_default();
    match condition.metric {
        Metric::Height => format!("the height{}", with("of")),
        Metric::Blocks => format!("the number of blocks found{}", with("by")),
        Metric::StaleBlocks => "the number of stale blocks".to_owned(),
        Metric::StaleRate => "the stale rate".to_owned(),
        Metric::MeanInterval => "the mean block interval in seconds".to_owned(),
        Metric::MedianDelay => "the median delay in seconds".to_owned(),
        Metric::Share => format!("the share of the blocks found{}", with("by")),
        Metric::Revenue => format!("the share of the best chain mined{}", with("by")),
        Metric::Reorgs => format!("the number of reorgs{}", with("at")),
        Metric::DeepestReorg => format!("the depth of the deepest reorg{}", with("at")),
        Metric::Tips => "the number of different tips".to_owned(),
        Metric::ForkDepth => "the length of the losing branch".to_owned(),
        Metric::Confirmations => format!(
            "the number of confirmations of the payment '{payment}'{}",
            with("at")
        ),
        Metric::Seen => format!("the number of nodes that have seen the payment '{payment}'"),
        Metric::Trials => "the number of trials".to_owned(),
        Metric::SuccessRate => "the attacker's success rate".to_owned(),
        Metric::Peers => format!("the number of peers{}", with("of")),
        Metric::Reachable => format!("the number of nodes in the network{}", with("of")),
    }
}

/// States a condition that can only be met or not met, for the value 1 or else 0.
fn statement(condition: &Condition, is_one: bool) -> Option<String> {
    let (_, node) = condition.node.as_ref()?;
    match (condition.metric, &condition.peer, &condition.payment) {
        (Metric::Reachable, Some((_, peer)), _) => {
            let verb = if is_one { "can" } else { "cannot" };
            Some(format!("{node} {verb} reach {peer}"))
        }
        (Metric::Seen, _, Some(payment)) => {
            let verb = if is_one { "has" } else { "has not" };
            Some(format!("{node} {verb} seen the payment '{payment}'"))
        }
        _ => None,
    }
}

/// States a condition as a clause.
fn wanted(condition: &Condition) -> String {
    let bound = match (condition.min, condition.max) {
        (Some(min), Some(max)) if min == max => min.to_string(),
        (Some(min), Some(max)) => format!("from {min} to {max}"),
        (Some(min), None) => format!("at least {min}"),
        (None, max) => format!("at most {}", max.unwrap_or(f64::INFINITY)),
    };
    statement(condition, condition.min > Some(0.0))
        .unwrap_or_else(|| format!("{} is {bound}", subject(condition)))
}

/// States what a condition measures now, as a sentence.
fn actual(condition: &Condition, seen: &Observations) -> String {
    let down = (condition.node.iter().chain(&condition.peer))
        .find(|(number, _)| seen.node(*number).is_none_or(|node| !node.is_up));
    if let Some((_, name)) = down {
        return format!("But {name} is not running.");
    }
    let Some(value) = condition.measure(seen) else {
        return "There is nothing to measure yet.".to_owned();
    };
    match statement(condition, value > 0.0) {
        Some(statement) => format!("In fact, {statement}."),
        None => format!("It is {}.", (value * 1e3).round() / 1e3),
    }
}
