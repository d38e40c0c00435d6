//! Plays a scenario on a back end: its steps, its strategy, its end and its assertions.
//!
//! The player reads one record after another and decides everything itself. It has no clock and no
//! thread of its own, so the back end alone determines how time passes.
//!
//! The back end is either real nodes or the simulator, and a record is one entry of its event log.
//! A scenario is played either headless, for its results, or for an audience. With an audience, a
//! scenario that has captions is a lesson, which waits at each caption for the Next button.

mod recorder;
#[cfg(test)]
mod tests;

use quarry_core::util::format;

use super::attacker::{Attacker, Sighting};
use super::condition::{Check, Condition, Metric, PendingConditions};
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

pub use recorder::Recorder;

/// Seconds between two checks of whether the audience has pressed Next or needs a message.
const LESSON_INTERVAL: f64 = 0.01;
/// Minimum seconds between two reports of progress.
const PROGRESS_INTERVAL: f64 = 0.5;
/// A run without an audience fails if it waits this many seconds while nothing is mined or received.
const STALL_TIMEOUT: f64 = 60.0;
/// A deadline that never comes.
const NO_DEADLINE: f64 = f64::INFINITY;
/// A deadline that has always passed, so that only the updates that are ready are read.
const NO_WAIT: f64 = f64::NEG_INFINITY;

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
    /// The results of the assertions.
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

/// Plays a scenario to its end, on any back end. It yields whenever [`Backend::would_block`].
pub(crate) async fn play_yielding<'a>(
    scenario: &'a Scenario,
    backend: &'a mut dyn Backend,
    mode: Mode<'a>,
) -> Played {
    let mut player = Player::new(scenario, backend, mode);
    let result = player.play().await;
    if let Err(error) = &result {
        player.count_withheld_blocks();
        if !player.is_headless() && !matches!(error, LabError::Stopping) {
            player.report_failure(error).await;
        }
    }
    Played { result, seen: player.seen, checks: player.checks }
}

/// What the player waits for. The end of the run cuts every wait short.
#[derive(Clone, Copy)]
enum WaitFor<'a> {
    /// A step is ready once the scenario's time has reached `time` and all `conditions` hold.
    Step {
        time: f64,
        conditions: &'a [Condition],
    },
    End,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RunState {
    Running,
    /// The run has reached a limit of `[end]`.
    Ended,
}

/// The state of one run of a scenario.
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
    steps_done: usize,
    /// Seconds spent waiting for Next, which do not count as the scenario's time.
    paused: f64,
    /// The back end's time from which `STALL_TIMEOUT` counts: that of the latest block, or of the
    /// start of the current wait.
    last_change: f64,
    /// The back end's time at which progress was last due to be reported.
    last_progress: f64,
    /// The cached result of [`Self::is_mining`], which each record clears.
    is_mining: Option<bool>,
}

/// The number of captions that an audience sees.
fn count_captions(steps: &[Step]) -> usize {
    steps.iter().filter(|step| step.caption.is_some()).count()
}

/// The number of captions that a run without an audience logs. It skips the tasks.
fn count_logged_captions(steps: &[Step]) -> usize {
    steps.iter().flat_map(|step| &step.caption).filter(|caption| caption.task.is_none()).count()
}

impl<'a> Player<'a> {
    fn new(scenario: &'a Scenario, backend: &'a mut dyn Backend, mode: Mode<'a>) -> Self {
        let captions = count_captions(&scenario.steps);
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
            steps_done: 0,
            paused: 0.0,
            last_change: now,
            last_progress: now,
            is_mining: None,
        }
    }

    const fn is_headless(&self) -> bool {
        matches!(self.mode, Mode::Headless(_))
    }

    /// Runs the scenario from start to end, and then checks its assertions.
    async fn play(&mut self) -> Result<(), LabError> {
        self.start().await?;
        self.play_steps().await?;
        if self.scenario.end.is_set() {
            self.wait(WaitFor::End).await?;
        }
        self.report_skipped_steps();
        self.finish().await?;
        if !self.ends_with_caption() {
            let checks = self.scenario.assertions.iter().map(|assert| assert.check(&self.seen));
            self.checks.extend(checks);
        }
        Ok(())
    }

    /// Waits until the network has started, and prepares the back end for the first step.
    async fn start(&mut self) -> Result<(), LabError> {
        let scenario = self.scenario;
        if !self.is_headless() && self.lesson.is_none() && !scenario.description.is_empty() {
            let text = format!("{}: {}", scenario.title, scenario.description);
            self.backend.note(Level::Info, text);
        }
        while self.seen.started.is_none() {
            self.read_records(NO_DEADLINE).await?;
        }
        self.backend.check()?;
        if !self.attackers.is_empty() {
            let nodes = scenario.attacker_nodes();
            self.backend.emit(Event::Attackers { nodes });
        }

        let shows_all_nodes = scenario.config.nodes.len() <= MAX_LISTED_NODES;
        let shows_balances =
            shows_all_nodes && (self.lesson.is_some() || scenario.shows_balances());
        if shows_balances || scenario.uses_metric(Metric::Balance) {
            self.backend.follow_balances();
            self.read_records(NO_WAIT).await?;
        }
        Ok(())
    }

    /// Plays the steps in order, until all are done or the run ends.
    async fn play_steps(&mut self) -> Result<(), LabError> {
        let scenario = self.scenario;
        for (number, step) in (1..).zip(&scenario.steps) {
            match self.play_step(step).await {
                Ok(RunState::Running) => self.steps_done = number,
                Ok(RunState::Ended) => break,
                Err(LabError::Stopping) => return Err(LabError::Stopping),
                // An audience counts the captions, not the steps of the file.
                Err(error) if self.lesson.is_some() => return Err(error),
                Err(error) => return Err(LabError::invalid(format!("step {number}: {error}"))),
            }
        }
        Ok(())
    }

    /// Warns of the steps that the run did not reach, and fails their assertions.
    fn report_skipped_steps(&mut self) {
        let skipped = &self.scenario.steps[self.steps_done..];
        if skipped.is_empty() {
            return;
        }
        if let Some(lesson) = &mut self.lesson {
            lesson.stop(self.backend, &LabError::invalid("the scenario has reached its [end]"));
        }
        let text =
            format!("the run ended before its last {}", format::count(skipped.len(), "step"));
        self.backend.note(Level::Warning, text);
        for assert in skipped.iter().flat_map(|step| &step.assert) {
            self.checks.push(Check { condition: assert.to_string(), value: None, passed: false });
        }
    }

    /// After an error, counts the blocks that the attackers would have published at a regular end.
    fn count_withheld_blocks(&mut self) {
        for attacker in &self.attackers {
            if let Some(block) = attacker.last_block(&self.seen) {
                self.seen.count_as_published(block);
            }
        }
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

        if let Some(lesson) = &mut self.lesson
            && lesson.stop(self.backend, error)
        {
            return;
        }
        let text = if is_paused {
            format!("the scenario cannot go on, and mining is paused: {error}")
        } else {
            format!("the scenario cannot go on: {error}")
        };
        self.backend.note(Level::Warning, text);
    }

    /// Plays one step, unless the run ends while the step waits.
    async fn play_step(&mut self, step: &'a Step) -> Result<RunState, LabError> {
        if step.delays_audience || self.is_headless() {
            let time = step.at.as_secs_f64().max(self.time() + step.after.as_secs_f64());
            let state = self.wait(WaitFor::Step { time, conditions: &step.until }).await?;
            if state == RunState::Ended {
                return Ok(RunState::Ended);
            }
        }
        if let Some(action) = &step.action {
            self.perform(action).await?;
        }
        self.activity = None;

        if let Some(caption) = &step.caption
            && let Mode::Audience(next) = self.mode
        {
            // The caption's claims include the step's assertion.
            self.teach(caption, next).await?;
            return Ok(RunState::Running);
        }
        if let Some(assert) = &step.assert {
            self.checks.push(assert.check(&self.seen));
        }
        if let Some(caption) = &step.caption
            && caption.task.is_none()
        {
            self.log_caption(caption);
        }
        Ok(RunState::Running)
    }

    /// Applies the action of a step. A lesson waits for a node that its audience has stopped.
    async fn perform(&mut self, action: &'a Action) -> Result<(), LabError> {
        let stops_node = matches!(action, Action::Stop { .. } | Action::Kill { .. });
        loop {
            self.activity = Some(Activity::Action(action));
            match self.run(Operation::Apply(action.clone())).await {
                Err(LabError::NodeDown(node) | LabError::NodeUnresponsive(node))
                    if self.lesson.is_some() && !stops_node =>
                {
                    self.activity = Some(Activity::Node(node));
                    self.read_records(NO_DEADLINE).await?;
                    while !self.seen.tips.is_up(node) {
                        self.read_records(NO_DEADLINE).await?;
                    }
                }
                result => return result,
            }
        }
    }

    /// Begins an operation, and reads records until it has taken effect.
    async fn run(&mut self, operation: Operation) -> Result<(), LabError> {
        self.backend.begin(operation);
        loop {
            let is_finished = self.read_records(NO_DEADLINE).await?;
            if is_finished {
                return Ok(());
            }
        }
    }

    /// Logs the caption of a run without an audience.
    fn log_caption(&mut self, caption: &Caption) {
        if let Some(claim) = caption.claims.iter().find(|claim| !claim.holds(&self.seen)) {
            let title = &caption.title;
            let check = claim.check(&self.seen);
            let text = format!("the caption '{title}' is not true of this run: {check}");
            self.backend.note(Level::Warning, text);
        }
        self.backend.emit(Event::Caption {
            title: caption.title.clone(),
            text: caption.text.clone(),
            step: count_logged_captions(&self.scenario.steps[..=self.steps_done]),
            steps: count_logged_captions(&self.scenario.steps),
            waiting: false,
            focus: caption.focus.as_ref().and_then(|label| self.seen.payments.txid(label)),
            status: None,
            show: caption.show,
            task: None,
            question: None,
            resolution: None,
        });
    }

    /// Shows a caption to the audience while its claims (the conditions that its text relies on)
    /// hold, and waits for Next. A task also ends when all learners have done it. A task in the
    /// last step stays open for students who join later, unless the scenario has an `[end]`.
    async fn teach(&mut self, caption: &'a Caption, next: &NextButton) -> Result<(), LabError> {
        let scenario = self.scenario;
        let is_last = self.steps_done + 1 == scenario.steps.len();
        let is_ending = is_last && self.ends_with_caption();
        // If the closing caption has no claims of its own, it is shown only while the scenario's
        // assertions hold.
        let claims = if is_ending && caption.claims.is_empty() && caption.task.is_none() {
            &scenario.assertions
        } else {
            &caption.claims
        };

        let shown_at = self.backend.now();
        let waits_for_next = !is_last;
        if waits_for_next {
            next.enable();
        }
        if let Some(lesson) = &mut self.lesson {
            lesson.advance(self.backend, caption, claims);
        }
        let step = count_captions(&scenario.steps[..=self.steps_done]);
        let mut progress =
            caption.task.as_ref().map(|task| Progress::new(task, &caption.title, step));

        while let Some(lesson) = &mut self.lesson {
            if waits_for_next && !next.is_enabled() {
                lesson.leave(self.backend);
                break;
            }
            let claims_hold = lesson.present(self.backend, &self.seen, waits_for_next);
            if let Some(progress) = &mut progress {
                progress.check(self.backend, &self.seen);
                if progress.is_done() {
                    if is_last && scenario.end.is_set() {
                        break;
                    }
                    next.press();
                }
            } else if is_last {
                // The last caption has no Next button. A closing caption waits for its claims,
                // which the audience can still make true by hand. If the run has more to do, it
                // goes on as soon as the audience has seen the caption or a message in its place.
                let must_go_on = !is_ending && lesson.has_reported();
                if claims_hold || must_go_on {
                    break;
                }
            }
            self.read_records(NO_DEADLINE).await?;
        }
        self.paused += self.backend.now() - shown_at;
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
            return self.steps_done as f64 / self.scenario.steps.len() as f64;
        }
        let time = end.time.map_or(0.0, |time| self.time() / time.as_secs_f64());
        self.counted_fraction().max(time)
    }

    /// The part of the run that is done, by the limits of `[end]` other than its time.
    fn counted_fraction(&self) -> f64 {
        let fractions = self.scenario.end.counts.iter().map(|(metric, target)| {
            metric.measure_network(&self.seen).unwrap_or(0.0) / f64::from(*target)
        });
        fractions.fold(0.0, f64::max)
    }

    /// Reads records until a step is ready or the run has ended.
    async fn wait(&mut self, target: WaitFor<'a>) -> Result<RunState, LabError> {
        let (time, conditions) = match target {
            WaitFor::Step { time, conditions } => (time, conditions),
            WaitFor::End => (0.0, [].as_slice()),
        };
        let waits_for_step = matches!(target, WaitFor::Step { .. });
        let end = &self.scenario.end;
        self.last_change = self.backend.now();
        let pause = Activity::Pause((time - self.time()).ceil() as u64);
        // Deadlines are compared on the back end's clock, so that rounding cannot postpone one.
        let due_at = self.origin() + time;
        let ends_at = end.time.map(|time| self.origin() + time.as_secs_f64());
        let follows_arrivals = conditions.iter().any(Condition::follows_arrivals);
        self.backend.follow_arrivals(follows_arrivals || self.lesson.is_some());

        let mut pending = PendingConditions::new(conditions);
        loop {
            let now = self.backend.now();
            let is_due = now >= due_at;
            if is_due && waits_for_step {
                pending.update(&self.seen);
                if pending.unmet.is_none() {
                    return Ok(RunState::Running);
                }
            }
            let is_time_up = ends_at.is_some_and(|ends_at| now >= ends_at);
            if is_time_up || (end.is_set() && self.fraction() >= 1.0) {
                return Ok(RunState::Ended);
            }

            let deadline = if is_due {
                self.activity = pending.unmet.map(Activity::Until);
                let can_stall = self.is_headless() && ends_at.is_none() && !self.is_mining();
                if can_stall { self.stall_deadline(now, pending.unmet)? } else { NO_DEADLINE }
            } else {
                self.activity = Some(pause);
                self.last_change = due_at;
                due_at
            };
            self.read_records(ends_at.map_or(deadline, |ends_at| ends_at.min(deadline))).await?;
        }
    }

    /// Returns true if a running node has a share of the hash rate, and mining is on.
    fn is_mining(&mut self) -> bool {
        let network = &self.seen.network;
        let has_share =
            |node: usize| network.shares.get(node - 1).is_some_and(|share| *share > 0.0);
        *self.is_mining.get_or_insert_with(|| {
            network.mining && network.running().any(|(node, _)| has_share(node))
        })
    }

    /// Returns the time at which a run in which no node mines has stalled, or fails if that time has
    /// come. `unmet` is the condition for which the run waits.
    fn stall_deadline(&self, now: f64, unmet: Option<&Condition>) -> Result<f64, LabError> {
        let stalls_at = self.last_change.max(self.backend.busy_until()) + STALL_TIMEOUT;
        if now < stalls_at {
            return Ok(stalls_at);
        }
        let awaited = match unmet {
            Some(condition) => condition.check(&self.seen).to_string(),
            None => "the end".to_owned(),
        };
        Err(LabError::Timeout(format!("{awaited}, while no node was mining")))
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

    /// The synchronous part of `read_records`. It also tells the audience what the lesson is
    /// waiting for, and reports progress.
    fn read_updates(&mut self, mut deadline: f64) -> Result<bool, LabError> {
        if self.lesson.is_some() {
            deadline = deadline.min(self.backend.now() + LESSON_INTERVAL);
        }
        let is_finished = loop {
            match self.backend.next(deadline)? {
                Update::Record(record) => self.handle_record(&record)?,
                Update::Chain(event) => self.handle_chain(event)?,
                Update::Detail(record) => self.record(&record)?,
                Update::Finished => break true,
                Update::Idle => break false,
            }
            deadline = NO_WAIT;
        };

        if let Some(lesson) = &mut self.lesson
            && let Some(activity) = self.activity
        {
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

    /// Passes a record to the recorder of a headless run.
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

    /// Counts a finished double-spend attempt, unless the run already has all that `[end]` asks
    /// for.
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

    /// Applies an event of the simulator, and lets the attackers react to it.
    fn handle_chain(&mut self, event: ChainEvent) -> Result<(), LabError> {
        let time = self.backend.now();
        self.seen.apply_chain(event, time);
        match event {
            ChainEvent::Found { miner, .. } => {
                // `apply_chain` has just appended the found block.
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

    /// Applies a record, lets the attackers react to it, and passes it to the recorder.
    fn handle_record(&mut self, record: &Record) -> Result<(), LabError> {
        self.seen.apply(record);
        self.is_mining = None;
        match record.event {
            Event::Started => self.on_started()?,
            Event::Partition { .. } => self.on_partition(record.t)?,
            Event::BlockSeen { hash, node, mined } => {
                self.last_change = self.backend.now();
                if mined && let Some(block) = self.seen.id(&hash) {
                    self.show_attackers(Sighting::Found { block, miner: node }, record.t)?;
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
        self.check_event(&record.event)
    }

    /// Sets the height from which conditions count, and starts the attackers' strategies.
    fn on_started(&mut self) -> Result<(), LabError> {
        if self.seen.network.attached || self.seen.retargets() {
            self.seen.base_height = self.seen.tips.best_height(&self.seen.tree).unwrap_or(0);
        }
        for attacker in &mut self.attackers {
            attacker.start(&self.scenario.config, self.backend, &self.seen)?;
        }
        Ok(())
    }

    fn on_partition(&mut self, time: f64) -> Result<(), LabError> {
        for index in 0..self.attackers.len() {
            if let Some(trial) = self.attackers[index].follow_partition(self.backend, &self.seen)? {
                self.count_trial(trial, time)?;
            }
        }
        Ok(())
    }

    /// Fails if the run cannot go on after this event.
    fn check_event(&self, event: &Event) -> Result<(), LabError> {
        match event {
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
