//! Plays a scenario on a back end: its steps, its strategy, its end and its assertions.
//!
//! The player reads one record after another and decides everything itself. It has no clock and no
//! thread of its own, so the back end alone determines how time passes.

#[cfg(test)]
mod tests;

use quarry_core::util::format;

use super::attacker::{Attacker, Sighting};
use super::condition::{Check, Condition, Metric};
use super::cycles::Mined;
use super::definition::Scenario;
use super::lesson::{Activity, Lesson};
use super::next_button::NextButton;
use super::observations::{MAX_BLOCKS, Observations};
use super::strategy::{Kind, Trial};
use super::task::Progress;
use super::timeline::{Caption, Step};
use crate::error::LabError;
use crate::model::action::Action;
use crate::model::backend::{Backend, Operation, Update};
use crate::model::chain_event::ChainEvent;
use crate::model::config::MAX_LISTED_NODES;
use crate::model::event::{Event, Level, NodeState, Record};
use crate::model::polling::{complete, yield_now};

/// Seconds between two checks of whether the audience has pressed Next or needs a message.
const LESSON_INTERVAL: f64 = 0.01;
/// Minimum seconds between two reports of progress.
const PROGRESS_INTERVAL: f64 = 0.5;
/// A run without an audience fails if it waits this many seconds while nothing is mined or received.
const STALL_TIMEOUT: f64 = 60.0;

/// Receives what happens in a run that has no audience.
pub trait Recorder {
    /// `seen` already includes the record.
    fn record(&mut self, _record: &Record, _seen: &Observations) -> Result<(), LabError> {
        Ok(())
    }

    /// The trial with this number, from 1, has ended.
    fn trial(&mut self, _number: usize, _time: f64, _is_won: bool) -> Result<(), LabError> {
        Ok(())
    }

    /// These whole cycles are final, and `seen` is about to drop their blocks.
    /// [`Observations::unsettled`] has the rest at the end.
    fn settled(&mut self, _blocks: &[Mined], _seen: &Observations) -> Result<(), LabError> {
        Ok(())
    }

    /// Whether to call [`Self::progress`] now.
    fn wants_progress(&mut self) -> bool {
        true
    }

    /// `fraction` is the part of the run that is done.
    fn progress(&mut self, _fraction: f64, _seen: &Observations) {}
}

/// For whom a scenario is played.
pub enum Mode<'a> {
    /// Captions are only logged, and the run ends with all blocks delivered.
    Headless(&'a mut dyn Recorder),
    /// Each caption waits for the button, and a failure is shown in the log.
    Audience(&'a NextButton),
}

/// What a player has seen. After an error, it describes the run up to that point.
pub struct Played {
    pub result: Result<(), LabError>,
    pub seen: Observations,
    pub checks: Vec<Check>,
}

impl Played {
    /// Describes a run whose network did not start.
    pub fn not_started(scenario: &Scenario, error: LabError) -> Self {
        Self { result: Err(error), seen: Observations::new(scenario.roster()), checks: Vec::new() }
    }
}

/// Plays a scenario to its end, on a back end that may block.
pub fn play<'a>(scenario: &'a Scenario, backend: &'a mut dyn Backend, mode: Mode<'a>) -> Played {
    complete(play_yielding(scenario, backend, mode))
}

/// The same on any back end. It yields whenever [`Backend::would_block`].
pub(crate) async fn play_yielding<'a>(
    scenario: &'a Scenario,
    backend: &'a mut dyn Backend,
    mode: Mode<'a>,
) -> Played {
    let mut player = Player::new(scenario, backend, mode);
    let result = player.play().await;
    for attacker in player.attackers.iter().filter(|_| result.is_err()) {
        if let Some(block) = attacker.last_block(&player.seen) {
            player.seen.count_as_published(block);
        }
    }
    if let Err(error) = &result
        && !player.is_headless()
        && !matches!(error, LabError::Stopping)
    {
        player.report_failure(error).await;
    }
    Played { result, seen: player.seen, checks: player.checks }
}

struct Player<'a> {
    scenario: &'a Scenario,
    backend: &'a mut dyn Backend,
    mode: Mode<'a>,
    /// Set if there is an audience, and the scenario has captions.
    lesson: Option<Lesson<'a>>,
    /// What the player waits for between two captions.
    activity: Option<Activity<'a>>,
    attackers: Vec<Attacker<'a>>,
    seen: Observations,
    checks: Vec<Check>,
    /// The number of steps that are done.
    done: usize,
    /// Seconds spent waiting for Next, which do not count as the scenario's time.
    paused: f64,
    /// The back end's time at the last sign of life.
    last_change: f64,
    last_progress: f64,
    /// Whether a running node has a share of the hash rate and mining is on, if that is known.
    is_mining: Option<bool>,
}

fn count_captions(steps: &[Step], with_tasks: bool) -> usize {
    let captions = steps.iter().filter_map(|step| step.caption.as_ref());
    (captions.filter(|caption| with_tasks || caption.task.is_none())).count()
}

impl<'a> Player<'a> {
    fn new(scenario: &'a Scenario, backend: &'a mut dyn Backend, mode: Mode<'a>) -> Self {
        let captions = count_captions(&scenario.steps, true);
        let has_lesson = matches!(mode, Mode::Audience(_)) && captions > 0;
        let now = backend.now();
        let mut seen = Observations::new(scenario.roster());
        if let [role] = &scenario.attackers[..]
            && let Kind::Race { confirmations, give_up } = role.kind
        {
            seen.follow_race(confirmations, give_up);
        }
        Self {
            scenario,
            backend,
            mode,
            lesson: has_lesson.then(|| Lesson::new(captions, now)),
            activity: None,
            attackers: scenario.attackers.iter().map(Attacker::new).collect(),
            seen,
            checks: Vec::new(),
            done: 0,
            paused: 0.0,
            last_change: now,
            last_progress: now,
            is_mining: None,
        }
    }

    const fn is_headless(&self) -> bool {
        matches!(self.mode, Mode::Headless(_))
    }

    async fn play(&mut self) -> Result<(), LabError> {
        let scenario = self.scenario;
        if !self.is_headless() && self.lesson.is_none() && !scenario.description.is_empty() {
            let text = format!("{}: {}", scenario.title, scenario.description);
            self.backend.note(Level::Info, text);
        }
        while self.seen.started.is_none() {
            self.read_records(f64::INFINITY).await?;
        }
        self.backend.check()?;
        if !self.attackers.is_empty() {
            let nodes = scenario.attacker_nodes();
            self.backend.emit(Event::Attackers { nodes });
        }
        let shows_all_nodes = scenario.config.nodes.len() <= MAX_LISTED_NODES;
        let shows_balances = self.lesson.is_some() || scenario.shows_balances();
        if shows_balances && shows_all_nodes || scenario.tests(Metric::Balance) {
            self.backend.follow_balances();
            self.read_records(f64::NEG_INFINITY).await?;
        }
        for step in &scenario.steps {
            let number = self.done + 1;
            match self.step(step).await {
                Ok(true) => self.done = number,
                Ok(false) => break,
                Err(LabError::Stopping) => return Err(LabError::Stopping),
                // An audience counts the captions, not the steps of the file.
                Err(error) if self.lesson.is_some() => return Err(error),
                Err(error) => return Err(LabError::invalid(format!("step {number}: {error}"))),
            }
        }
        if scenario.end.is_set() {
            self.wait(0.0, &[], true).await?;
        }
        let skipped = &scenario.steps[self.done..];
        if let Some(lesson) = self.lesson.as_mut().filter(|_| !skipped.is_empty()) {
            lesson.stop(self.backend, &LabError::invalid("the scenario has reached its [end]"));
        }
        if !skipped.is_empty() {
            let text =
                format!("the run ended before its last {}", format::count(skipped.len(), "step"));
            self.backend.note(Level::Warning, text);
        }
        self.checks.extend(skipped.iter().flat_map(|step| &step.assert).map(|assert| Check {
            condition: assert.to_string(),
            value: None,
            passed: false,
        }));
        self.finish().await?;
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
            && self.attackers.is_empty()
            && last.is_some_and(|step| step.caption.is_some())
    }

    /// Informs the audience of the error that has ended the scenario.
    async fn report_failure(&mut self, error: &LabError) {
        // Without its strategy, an attacker's node would mine a fork of its own for ever.
        let had_attackers = !std::mem::take(&mut self.attackers).is_empty();
        let pause = Operation::Apply(Action::Mining { on: false });
        let is_paused = had_attackers && self.run(pause).await.is_ok();
        if !self.lesson.as_mut().is_some_and(|lesson| lesson.stop(self.backend, error)) {
            let text = match is_paused {
                true => format!("the scenario cannot go on, and mining is paused: {error}"),
                false => format!("the scenario cannot go on: {error}"),
            };
            self.backend.note(Level::Warning, text);
        }
    }

    /// Returns false if the run ended first.
    async fn step(&mut self, step: &'a Step) -> Result<bool, LabError> {
        let time = step.at.as_secs_f64().max(self.time() + step.after.as_secs_f64());
        let waits = step.delays_audience || self.is_headless();
        if waits && !self.wait(time, &step.until, false).await? {
            return Ok(false);
        }
        if let Some(action) = &step.action {
            self.perform(action).await?;
        }
        self.activity = None;
        match (&step.caption, &self.mode) {
            (Some(caption), &Mode::Audience(next)) => self.teach(caption, next).await?,
            (caption, _) => {
                let checks = step.assert.iter().map(|assert| assert.check(&self.seen));
                self.checks.extend(checks);
                if let Some(caption) = caption.as_ref().filter(|own| own.task.is_none()) {
                    self.log_caption(caption);
                }
            }
        }
        Ok(true)
    }

    /// Applies the action of a step. A lesson waits for a node that its audience has stopped.
    async fn perform(&mut self, action: &'a Action) -> Result<(), LabError> {
        loop {
            self.activity = Some(Activity::Action(action));
            match self.run(Operation::Apply(action.clone())).await {
                Err(LabError::NodeDown(node) | LabError::NodeUnresponsive(node))
                    if self.lesson.is_some()
                        && !matches!(action, Action::Stop { .. } | Action::Kill { .. }) =>
                {
                    self.activity = Some(Activity::Node(node));
                    self.read_records(f64::INFINITY).await?;
                    while !self.seen.tips.is_up(node) {
                        self.read_records(f64::INFINITY).await?;
                    }
                }
                result => return result,
            }
        }
    }

    /// Begins an operation, and reads records until it has taken effect.
    async fn run(&mut self, operation: Operation) -> Result<(), LabError> {
        self.backend.begin(operation);
        while !self.read_records(f64::INFINITY).await? {}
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
            step: count_captions(&self.scenario.steps[..=self.done], false),
            steps: count_captions(&self.scenario.steps, false),
            waiting: false,
            focus: label.and_then(|label| self.seen.labels.get(label).copied()),
            status: None,
            show: caption.show,
            task: None,
            question: None,
            resolution: None,
        });
    }

    /// Shows a caption to the audience, while its claims hold, and waits for Next. A task also ends
    /// when all learners have done it, unless it is the last step, to which more of them can come.
    async fn teach(&mut self, caption: &'a Caption, next: &NextButton) -> Result<(), LabError> {
        let scenario = self.scenario;
        let is_last = self.done + 1 == scenario.steps.len();
        let is_ending = is_last && self.ends_with_caption();
        let claims = if is_ending && caption.claims.is_empty() && caption.task.is_none() {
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
        let step = count_captions(&scenario.steps[..=self.done], true);
        let task = caption.task.as_ref();
        let mut progress = task.map(|task| Progress::new(task, &caption.title, step));
        while let Some(lesson) = &mut self.lesson {
            if !is_last && !next.is_enabled() {
                lesson.leave(self.backend);
                break;
            }
            // The audience can still bring the ending about by hand, unless the run has to go on.
            let holds = lesson.present(self.backend, &self.seen, !is_last);
            if let Some(progress) = &mut progress {
                progress.check(self.backend, &self.seen);
                if progress.is_done() && is_last && scenario.end.is_set() {
                    break;
                } else if progress.is_done() {
                    next.press();
                }
            } else if is_last && (holds || !is_ending && lesson.has_reported()) {
                break;
            }
            self.read_records(f64::INFINITY).await?;
        }
        self.paused += self.backend.now() - before;
        Ok(())
    }

    /// Stops the miners and lets the last blocks arrive, so that it is known which are stale.
    async fn finish(&mut self) -> Result<(), LabError> {
        // After a lesson the audience keeps a live network.
        if !self.is_headless() && !self.scenario.end.is_set() && self.attackers.is_empty() {
            return Ok(());
        }
        if self.seen.network.mining {
            if self.counted_fraction() < 1.0 {
                self.seen.timed_end = Some(self.backend.now());
            }
            self.run(Operation::Apply(Action::Mining { on: false })).await?;
        }
        self.run(Operation::Settle).await?;
        if !self.attackers.is_empty() {
            for attacker in &mut self.attackers {
                attacker.finish(self.backend, &self.seen)?;
            }
            self.run(Operation::Settle).await?;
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
        let time = end.time.map_or(0.0, |time| self.time() / time.as_secs_f64());
        self.counted_fraction().max(time)
    }

    /// The same by the limits of `[end]` other than its time.
    fn counted_fraction(&self) -> f64 {
        let counts = self.scenario.end.counts.iter().map(|(metric, target)| {
            metric.measure(&self.seen, None, None).unwrap_or(0.0) / f64::from(*target)
        });
        counts.fold(0.0, f64::max)
    }

    /// Waits for `time` and `conditions` or, with `for_end`, only for the end of the run. Returns
    /// false if the run has ended.
    async fn wait(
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
        let follows_arrivals = conditions.iter().any(Condition::follows_arrivals);
        (self.backend).follow_arrivals(follows_arrivals || self.lesson.is_some());
        let follows_revision =
            !conditions.is_empty() && conditions.iter().all(Condition::follows_revision);
        let (mut unmet, mut checked) = (conditions.first(), None);
        loop {
            let now = self.backend.now();
            let is_due = now >= due_at;
            let revision = (is_due && follows_revision).then(|| self.seen.revision());
            if is_due && (revision.is_none() || revision != checked) {
                let mut conditions = conditions.iter();
                unmet = conditions.find(|condition| !condition.holds(&self.seen));
                checked = revision;
            }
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
                let stalls_at = self.last_change.max(self.backend.busy_until()) + STALL_TIMEOUT;
                if now >= stalls_at {
                    return Err(self.stall_error(unmet));
                }
                stalls_at
            } else {
                f64::INFINITY
            };
            self.read_records(ends_at.map_or(deadline, |at| at.min(deadline))).await?;
        }
    }

    /// Returns true if a running node has a share of the hash rate, and mining is on.
    fn is_mining(&mut self) -> bool {
        let network = &self.seen.network;
        let has_share = |(node, _): (usize, _)| network.shares.get(node - 1) > Some(&0.0);
        *(self.is_mining).get_or_insert_with(|| network.mining && network.running().any(has_share))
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
    async fn read_records(&mut self, deadline: f64) -> Result<bool, LabError> {
        let is_finished = self.read_updates(deadline)?;
        if !self.is_headless() && self.backend.would_block() {
            yield_now().await;
        }
        Ok(is_finished)
    }

    fn read_updates(&mut self, mut deadline: f64) -> Result<bool, LabError> {
        if self.lesson.is_some() {
            deadline = deadline.min(self.backend.now() + LESSON_INTERVAL);
        }
        let is_finished = loop {
            match self.backend.next(deadline)? {
                Update::Record(record) => self.handle(&record)?,
                Update::Chain(event) => self.handle_chain(event)?,
                Update::Detail(record) => self.record(&record)?,
                Update::Finished => break true,
                Update::Idle => break false,
            }
            deadline = f64::NEG_INFINITY;
        };
        if let (Some(lesson), Some(activity)) = (&mut self.lesson, self.activity) {
            lesson.explain(self.backend, activity, &self.seen);
        }
        let now = self.backend.now();
        if now - self.last_progress >= PROGRESS_INTERVAL {
            self.last_progress = now;
            if let Mode::Headless(recorder) = &mut self.mode
                && recorder.wants_progress()
            {
                self.report_progress();
            }
        }
        Ok(is_finished)
    }

    fn report_progress(&mut self) {
        let fraction = self.fraction().min(1.0);
        if let Mode::Headless(recorder) = &mut self.mode {
            recorder.progress(fraction, &self.seen);
        }
    }

    fn record(&mut self, record: &Record) -> Result<(), LabError> {
        match &mut self.mode {
            Mode::Headless(recorder) => recorder.record(record, &self.seen),
            Mode::Audience(_) => Ok(()),
        }
    }

    /// Lets the attackers react, and counts the trials that this ends.
    #[inline]
    fn show_attackers(&mut self, sighting: Sighting, time: f64) -> Result<(), LabError> {
        for index in 0..self.attackers.len() {
            if let Some(trial) = self.attackers[index].react(self.backend, sighting, &self.seen)? {
                self.count_trial(trial, time)?;
            }
        }
        Ok(())
    }

    fn count_trial(&mut self, trial: Trial, time: f64) -> Result<(), LabError> {
        if self.scenario.ends_at_trial(self.seen.trials) {
            return Ok(());
        }
        let is_won = trial == Trial::Won;
        self.seen.trials += 1;
        self.seen.trials_won += usize::from(is_won);
        match &mut self.mode {
            Mode::Headless(recorder) => recorder.trial(self.seen.trials, time, is_won),
            Mode::Audience(_) => Ok(()),
        }
    }

    fn handle_chain(&mut self, event: ChainEvent) -> Result<(), LabError> {
        let time = self.backend.now();
        self.seen.apply_chain(event, time);
        match event {
            ChainEvent::Found { miner, .. } => {
                let block = self.seen.blocks.end() - 1;
                self.show_attackers(Sighting::Found { block, miner }, time)
            }
            ChainEvent::Tip { block, node, .. } => {
                self.show_attackers(Sighting::Tip { block, node }, time)
            }
            ChainEvent::Learned { block, node } => {
                self.show_attackers(Sighting::Learned { block, node }, time)
            }
            ChainEvent::Final { block } => {
                let blocks = self.seen.final_cycles(block);
                if let Mode::Headless(recorder) = &mut self.mode {
                    recorder.settled(&blocks, &self.seen)?;
                }
                self.seen.settle(&blocks);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn handle(&mut self, record: &Record) -> Result<(), LabError> {
        self.seen.apply(record);
        self.is_mining = None;
        match record.event {
            Event::Started => {
                if self.seen.network.attached || self.seen.retargets() {
                    let height = self.seen.tips.best_height(&self.seen.tree);
                    self.seen.base_height = height.unwrap_or(0);
                }
                for attacker in &mut self.attackers {
                    attacker.start(&self.scenario.config, self.backend, &self.seen)?;
                }
            }
            Event::Partition { .. } => {
                for index in 0..self.attackers.len() {
                    let attacker = &mut self.attackers[index];
                    if let Some(trial) = attacker.follow_partition(self.backend, &self.seen)? {
                        self.count_trial(trial, record.t)?;
                    }
                }
            }
            Event::BlockSeen { hash, node, mined } => {
                self.last_change = self.backend.now();
                if let Some(block) = self.seen.id(&hash).filter(|_| mined) {
                    let miner = node;
                    self.show_attackers(Sighting::Found { block, miner }, record.t)?;
                }
            }
            Event::Tip { hash, node, .. } => {
                if let Some(block) = self.seen.id(&hash) {
                    self.show_attackers(Sighting::Tip { block, node }, record.t)?;
                }
            }
            _ => {}
        }
        self.record(record)?;
        match &record.event {
            // The results would describe another network than the scenario does.
            Event::Node { node, state: NodeState::Failed, reason, .. } if self.is_headless() => {
                let reason = reason.as_deref().unwrap_or("no reason is known");
                Err(LabError::invalid(format!("node {node} failed: {reason}")))
            }
            Event::Node { node, state: NodeState::Stopped, .. }
                if self.is_headless() && self.seen.network.attached =>
            {
                Err(LabError::NodeDown(*node))
            }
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
