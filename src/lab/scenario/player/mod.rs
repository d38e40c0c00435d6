//! Plays a scenario on a back end: its steps, its strategy, its end and its assertions.
//!
//! The player reads one record after another and decides everything itself. It has no clock and no
//! thread of its own, so the back end alone determines how time passes.

#[cfg(test)]
mod tests;

use super::attacker::Attacker;
use super::condition::{Check, Condition, Metric};
use super::definition::Scenario;
use super::lesson::{Activity, Lesson};
use super::next_button::NextButton;
use super::observations::{MAX_BLOCKS, Observations};
use super::strategy::Trial;
use super::timeline::{Caption, Step};
use crate::lab::error::LabError;
use crate::lab::model::action::Action;
use crate::lab::model::backend::{Backend, Operation, Update};
use crate::lab::model::event::{Event, Level, NodeState, Record};
use crate::util::format;

/// Maximum records that are read between two checks of a condition.
const BATCH: usize = 1_000;
/// Seconds between two checks of whether the audience has pressed Next or needs a message.
const LESSON_INTERVAL: f64 = 0.01;
/// Minimum seconds between two reports of progress.
const PROGRESS_INTERVAL: f64 = 0.5;
/// A run without an audience fails if it waits this many seconds while nothing is mined or received.
const STALL_TIMEOUT: f64 = 60.0;

/// Receives what happens in a run that has no audience.
pub(crate) trait Recorder {
    /// `seen` already includes the record.
    fn record(&mut self, record: &Record, seen: &Observations) -> Result<(), LabError>;
    /// `fraction` is the part of the run that is done.
    fn progress(&mut self, fraction: f64, seen: &Observations);
}

/// For whom a scenario is played.
pub(crate) enum Mode<'a> {
    /// Captions are only logged, and the run ends with all blocks delivered.
    Headless(&'a mut dyn Recorder),
    /// Each caption waits for the button, and a failure is shown in the log.
    Audience(&'a NextButton),
}

/// What a player has seen. After an error, it describes the run up to that point.
pub(crate) struct Played {
    pub(crate) result: Result<(), LabError>,
    pub(crate) seen: Observations,
    pub(crate) checks: Vec<Check>,
}

impl Played {
    /// Describes a run whose network did not start.
    pub(crate) fn not_started(scenario: &Scenario, error: LabError) -> Self {
        Self {
            result: Err(error),
            seen: Observations::new(scenario.attacker.as_ref().map(|role| role.node)),
            checks: Vec::new(),
        }
    }
}

/// Plays a scenario to its end.
pub(crate) fn play<'a>(
    scenario: &'a Scenario,
    backend: &'a mut dyn Backend,
    mode: Mode<'a>,
) -> Played {
    let mut player = Player::new(scenario, backend, mode);
    let result = player.play();
    if let Err(error) = &result
        && !player.is_headless()
        && !matches!(error, LabError::Stopping)
    {
        player.report_failure(error);
    }
    Played {
        result,
        seen: player.seen,
        checks: player.checks,
    }
}

struct Player<'a> {
    scenario: &'a Scenario,
    backend: &'a mut dyn Backend,
    mode: Mode<'a>,
    /// Set if there is an audience, and the scenario has captions.
    lesson: Option<Lesson<'a>>,
    /// What the player waits for between two captions.
    activity: Option<Activity<'a>>,
    attacker: Option<Attacker<'a>>,
    seen: Observations,
    checks: Vec<Check>,
    /// The number of steps that are done.
    done: usize,
    /// Seconds spent waiting for Next, which do not count as the scenario's time.
    paused: f64,
    /// The back end's time at the last sign of life.
    last_change: f64,
    last_progress: f64,
}

fn count_captions(steps: &[Step]) -> usize {
    steps.iter().filter(|step| step.caption.is_some()).count()
}

impl<'a> Player<'a> {
    fn new(scenario: &'a Scenario, backend: &'a mut dyn Backend, mode: Mode<'a>) -> Self {
        let role = scenario.attacker.as_ref();
        let captions = count_captions(&scenario.steps);
        let has_lesson = matches!(mode, Mode::Audience(_)) && captions > 0;
        let now = backend.now();
        Self {
            scenario,
            backend,
            mode,
            lesson: has_lesson.then(|| Lesson::new(captions, now)),
            activity: None,
            attacker: role.map(Attacker::new),
            seen: Observations::new(role.map(|role| role.node)),
            checks: Vec::new(),
            done: 0,
            paused: 0.0,
            last_change: now,
            last_progress: now,
        }
    }

    const fn is_headless(&self) -> bool {
        matches!(self.mode, Mode::Headless(_))
    }

    fn play(&mut self) -> Result<(), LabError> {
        let scenario = self.scenario;
        if !self.is_headless() && self.lesson.is_none() && !scenario.description.is_empty() {
            let text = format!("{}: {}", scenario.title, scenario.description);
            self.backend.note(Level::Info, text);
        }
        while self.seen.started.is_none() {
            self.read_records(f64::INFINITY)?;
        }
        self.backend.check()?;
        for step in &scenario.steps {
            let number = self.done + 1;
            match self.step(step) {
                Ok(true) => self.done = number,
                Ok(false) => break,
                Err(LabError::Stopping) => return Err(LabError::Stopping),
                // An audience counts the captions, not the steps of the file.
                Err(error) if self.lesson.is_some() => return Err(error),
                Err(error) => return Err(LabError::invalid(format!("step {number}: {error}"))),
            }
        }
        if scenario.end.is_set() {
            self.wait(0.0, &[], true)?;
        }
        let skipped = &scenario.steps[self.done..];
        if let Some(lesson) = self.lesson.as_mut().filter(|_| !skipped.is_empty()) {
            lesson.stop(
                self.backend,
                &LabError::invalid("the scenario has reached its [end]"),
            );
        }
        if !skipped.is_empty() {
            let text = format!(
                "the run ended before its last {}",
                format::count(skipped.len(), "step")
            );
            self.backend.note(Level::Warning, text);
        }
        self.checks.extend(
            skipped
                .iter()
                .flat_map(|step| &step.assert)
                .map(|assert| Check {
                    condition: assert.to_string(),
                    value: None,
                    passed: false,
                }),
        );
        self.finish()?;
        if !self.ends_with_caption() {
            let assertions = scenario.assertions.iter();
            (self.checks).extend(assertions.map(|assert| assert.check(&self.seen)));
        }
        Ok(())
    }

    /// Returns true if an audience sees a caption last, which then says how the scenario has ended.
    fn ends_with_caption(&self) -> bool {
        let last = self.scenario.steps.last();
        self.lesson.is_some()
            && !self.scenario.end.is_set()
            && self.attacker.is_none()
            && last.is_some_and(|step| step.caption.is_some())
    }

    /// Informs the audience of the error that has ended the scenario.
    fn report_failure(&mut self, error: &LabError) {
        if !self
            .lesson
            .as_mut()
            .is_some_and(|lesson| lesson.stop(self.backend, error))
        {
            let text = format!("the scenario cannot go on: {error}");
            self.backend.note(Level::Warning, text);
        }
    }

    /// Returns false if the run ended first.
    fn step(&mut self, step: &'a Step) -> Result<bool, LabError> {
        let time = step
            .at
            .as_secs_f64()
            .max(self.time() + step.after.as_secs_f64());
        if !self.wait(time, &step.until, false)? {
            return Ok(false);
        }
        if let Some(action) = &step.action {
            self.perform(action)?;
        }
        self.activity = None;
        match (&step.caption, &self.mode) {
            (Some(caption), &Mode::Audience(next)) => self.teach(caption, next)?,
            (caption, _) => {
                let checks = step.assert.iter().map(|assert| assert.check(&self.seen));
                self.checks.extend(checks);
                if let Some(caption) = caption {
                    self.log_caption(caption);
                }
            }
        }
        Ok(true)
    }

    /// Applies the action of a step. A lesson waits for a node that its audience has stopped.
    fn perform(&mut self, action: &'a Action) -> Result<(), LabError> {
        loop {
            self.activity = Some(Activity::Action(action));
            match self.run(Operation::Apply(action.clone())) {
                Err(LabError::NodeDown(node) | LabError::NodeUnresponsive(node))
                    if self.lesson.is_some()
                        && !matches!(action, Action::Stop { .. } | Action::Kill { .. }) =>
                {
                    self.activity = Some(Activity::Node(node));
                    self.read_records(f64::INFINITY)?;
                    while self.seen.node(node).is_none_or(|node| !node.is_up) {
                        self.read_records(f64::INFINITY)?;
                    }
                }
                result => return result,
            }
        }
    }

    /// Begins an operation, and reads records until it has taken effect.
    fn run(&mut self, operation: Operation) -> Result<(), LabError> {
        self.backend.begin(operation);
        while !self.read_records(f64::INFINITY)? {}
        Ok(())
    }

    /// Logs the caption of a run without an audience.
    fn log_caption(&mut self, caption: &Caption) {
        if let Some(claim) = caption.claims.iter().find(|claim| !claim.holds(&self.seen)) {
            let (title, check) = (&caption.title, claim.check(&self.seen));
            let text = format!("the caption '{title}' is not true of this run: {check}");
            self.backend.note(Level::Warning, text);
        }
        let label = caption.focus.as_ref();
        self.backend.emit(Event::Caption {
            title: caption.title.clone(),
            text: caption.text.clone(),
            step: count_captions(&self.scenario.steps[..=self.done]),
            steps: count_captions(&self.scenario.steps),
            waiting: false,
            focus: label.and_then(|label| self.seen.labels.get(label).copied()),
            status: None,
        });
    }

    /// Shows a caption to the audience, while its claims hold, and waits for Next.
    fn teach(&mut self, caption: &'a Caption, next: &NextButton) -> Result<(), LabError> {
        let scenario = self.scenario;
        let is_last = self.done + 1 == scenario.steps.len();
        let is_ending = is_last && self.ends_with_caption();
        let claims = if is_ending && caption.claims.is_empty() {
            &scenario.assertions
        } else {
            &caption.claims
        };
        let before = self.backend.now();
        if !is_last {
            next.enable();
        }
        if let Some(lesson) = &mut self.lesson {
            lesson.advance(self.backend, caption, claims);
        }
        while let Some(lesson) = &mut self.lesson {
            if !is_last && !next.is_enabled() {
                lesson.leave(self.backend);
                break;
            }
            // The audience can still bring the ending about by hand, unless the run has to go on.
            let holds = lesson.present(self.backend, &self.seen, !is_last);
            if is_last && (holds || !is_ending && lesson.has_reported()) {
                break;
            }
            self.read_records(f64::INFINITY)?;
        }
        self.paused += self.backend.now() - before;
        Ok(())
    }

    /// Stops the miners and lets the last blocks arrive, so that it is known which are stale.
    fn finish(&mut self) -> Result<(), LabError> {
        // After a lesson the audience keeps a live network.
        if !self.is_headless() && !self.scenario.end.is_set() && self.attacker.is_none() {
            return Ok(());
        }
        if self.seen.network.mining {
            self.run(Operation::Apply(Action::Mining { on: false }))?;
        }
        self.run(Operation::Settle)?;
        if let Some(attacker) = &mut self.attacker {
            attacker.finish(self.backend, &self.seen)?;
            self.run(Operation::Settle)?;
        }
        Ok(())
    }

    /// The scenario's time in seconds.
    fn time(&self) -> f64 {
        self.backend.now() - self.origin()
    }

    /// The time of the back end from which the scenario's time counts.
    fn origin(&self) -> f64 {
        self.seen.started.unwrap_or_default() + self.paused
    }

    /// The part of the run that is done. With an end condition, 1 means that it is met.
    fn fraction(&self) -> f64 {
        let end = &self.scenario.end;
        if !end.is_set() {
            return self.done as f64 / self.scenario.steps.len() as f64;
        }
        let counts = end.counts.iter().map(|(metric, target)| {
            metric.measure(&self.seen, None, None).unwrap_or(0.0) / f64::from(*target)
        });
        let time = end.time.map(|time| self.time() / time.as_secs_f64());
        counts.chain(time).fold(0.0, f64::max)
    }

    /// Waits for `time` and `conditions` or, with `for_end`, only for the end of the run. Returns
    /// false if the run has ended.
    fn wait(
        &mut self,
        time: f64,
        conditions: &'a [Condition],
        for_end: bool,
    ) -> Result<bool, LabError> {
        let end = &self.scenario.end;
        self.last_change = self.backend.now();
        let pause = Activity::Pause((time - self.time()).ceil() as u64);
        // Deadlines are compared on the back end's clock, so that rounding cannot postpone one.
        let due_at = self.origin() + time;
        let ends_at = end.time.map(|time| self.origin() + time.as_secs_f64());
        loop {
            let now = self.backend.now();
            let is_due = now >= due_at;
            let unmet = conditions
                .iter()
                .find(|condition| !is_due || !condition.holds(&self.seen));
            if is_due && unmet.is_none() && !for_end {
                return Ok(true);
            }
            if ends_at.is_some_and(|at| now >= at) || end.is_set() && self.fraction() >= 1.0 {
                return Ok(false);
            }
            self.activity = unmet.map(Activity::Until);
            let deadline = if !is_due {
                (self.last_change, self.activity) = (due_at, Some(pause));
                due_at
            } else if self.is_headless() && ends_at.is_none() && !self.is_mining() {
                let stalls_at = self.last_change + STALL_TIMEOUT;
                if now >= stalls_at {
                    return Err(self.stall_error(unmet));
                }
                stalls_at
            } else {
                f64::INFINITY
            };
            self.read_records(ends_at.map_or(deadline, |at| at.min(deadline)))?;
        }
    }

    /// Returns true if a running node has a share of the hash rate, and mining is on.
    fn is_mining(&self) -> bool {
        let network = &self.seen.network;
        let has_share = |(node, _): (usize, _)| network.shares.get(node - 1) > Some(&0.0);
        network.mining && network.running().any(has_share)
    }

    fn stall_error(&self, unmet: Option<&Condition>) -> LabError {
        let what = unmet.map_or_else(
            || "the end".to_owned(),
            |condition| condition.check(&self.seen).to_string(),
        );
        LabError::Timeout(format!("{what}, while no node was mining"))
    }

    /// Reads the records that are ready, after waiting for the first one until `deadline` at most.
    /// Returns true if the operation has finished.
    fn read_records(&mut self, mut deadline: f64) -> Result<bool, LabError> {
        if self.lesson.is_some() {
            deadline = deadline.min(self.backend.now() + LESSON_INTERVAL);
        }
        let mut is_finished = false;
        for _ in 0..BATCH {
            match self.backend.next(deadline)? {
                Update::Record(record) => self.handle(&record)?,
                update => {
                    is_finished = matches!(update, Update::Finished);
                    break;
                }
            }
            deadline = f64::NEG_INFINITY;
        }
        if let (Some(lesson), Some(activity)) = (&mut self.lesson, self.activity) {
            lesson.explain(self.backend, activity, &self.seen);
        }
        let now = self.backend.now();
        if now - self.last_progress >= PROGRESS_INTERVAL {
            self.last_progress = now;
            let fraction = self.fraction().min(1.0);
            if let Mode::Headless(recorder) = &mut self.mode {
                recorder.progress(fraction, &self.seen);
            }
        }
        Ok(is_finished)
    }

    fn handle(&mut self, record: &Record) -> Result<(), LabError> {
        self.seen.apply(record);
        if record.event == Event::Started && self.seen.network.attached {
            let tip = self.seen.best_tip();
            self.seen.base_height = tip.map_or(0, |tip| self.seen.tree.height(tip));
        }
        if let Event::BlockSeen { .. } = record.event {
            self.last_change = self.backend.now();
        }
        if let Some(attacker) = &mut self.attacker
            && let Some(trial) = attacker.on_event(self.backend, &record.event, &self.seen)?
            && !self
                .scenario
                .end
                .counts
                .contains(&(Metric::Trials, self.seen.trials as u32))
        {
            self.seen.trials += 1;
            self.seen.trials_won += usize::from(trial == Trial::Won);
        }
        if let Mode::Headless(recorder) = &mut self.mode {
            recorder.record(record, &self.seen)?;
        }
        match &record.event {
            // The results would describe another network than the scenario does.
            Event::Node {
                node,
                state: NodeState::Failed,
                reason,
                ..
            } if self.is_headless() => {
                let reason = reason.as_deref().unwrap_or("no reason is known");
                Err(LabError::invalid(format!("node {node} failed: {reason}")))
            }
            Event::Node {
                node,
                state: NodeState::Stopped,
                ..
            } if self.is_headless() && self.seen.network.attached => Err(LabError::NodeDown(*node)),
            Event::Block { .. } if self.seen.blocks.len() > MAX_BLOCKS => {
                Err(LabError::invalid(format!(
                    "the run has passed {MAX_BLOCKS} blocks, which is the limit; give it an \
                     earlier [end]"
                )))
            }
            _ => Ok(()),
        }
    }
}
