//! Plays a scenario on a running lab: its steps, its strategy, its end and its assertions.
//!
//! One thread reads the event log and decides everything. A call that blocks runs on a second
//! thread meanwhile, so that a strategy never waits for a step.

use std::panic::resume_unwind;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use super::Scenario;
use super::attacker::Attacker;
use super::condition::{Check, Condition, Metric};
use super::lesson::{Activity, Lesson};
use super::observations::{MAX_BLOCKS, Observations};
use super::strategy::Trial;
use super::timeline::{Caption, Step};
use crate::lab::event::{Event, Level, NodeState, Record};
use crate::lab::links::Convergence;
use crate::lab::log::Reader;
use crate::lab::report::load::Load;
use crate::lab::{Action, Controller, LabError};
use crate::util::format;

/// The longest wait for an event, and so the precision of a step's time.
const TICK: Duration = Duration::from_millis(10);
/// Maximum records that are read between two checks of a condition.
const BATCH: usize = 1_000;
/// Interval at which one miner is asked whether it keeps its hash rate.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// How long the nodes may take to agree, and the log to show it, on a loaded machine.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(120);
/// A run without an audience fails if it waits this long while nothing is mined or received.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// What a reader must know about a run on attached nodes.
const ATTACHED: &str = "This run is on attached nodes and their existing chain. Times are corrected for \
    each node's clock offset, to within half an RPC round trip. Delays include the real network.";

/// Receives what happens in a run that has no audience.
pub(super) trait Recorder {
    /// `seen` already includes the record.
    fn record(&mut self, record: &Record, seen: &Observations) -> Result<(), LabError>;
    /// `fraction` is the part of the run that is done.
    fn progress(&mut self, fraction: f64, seen: &Observations);
}

pub(super) struct Player<'a> {
    scenario: &'a Scenario,
    controller: &'a Controller,
    reader: Reader,
    /// `None` if the scenario is played for an audience.
    recorder: Option<&'a mut dyn Recorder>,
    /// Set if there is an audience, and the scenario has captions.
    lesson: Option<Lesson<'a>>,
    /// What the player waits for between two captions.
    activity: Option<Activity<'a>>,
    attacker: Option<Attacker<'a>>,
    pub(super) seen: Observations,
    pub(super) load: Load,
    pub(super) checks: Vec<Check>,
    /// The number of steps that are done.
    done: usize,
    /// Seconds spent waiting for Next, which do not count as the scenario's time.
    paused: f64,
    last_change: Instant,
    last_probe: Instant,
    probes: usize,
}

fn count_captions(steps: &[Step]) -> usize {
    steps.iter().filter(|step| step.caption.is_some()).count()
}

impl<'a> Player<'a> {
    pub(super) fn new(
        scenario: &'a Scenario,
        controller: &'a Controller,
        recorder: Option<&'a mut dyn Recorder>,
    ) -> Self {
        let role = scenario.attacker.as_ref();
        let captions = count_captions(&scenario.steps);
        let has_lesson = recorder.is_none() && captions > 0;
        Self {
            scenario,
            controller,
            reader: controller.log().subscribe(),
            recorder,
            lesson: has_lesson.then(|| Lesson::new(controller.log(), captions)),
            activity: None,
            attacker: role.map(|role| Attacker::new(role, controller)),
            seen: Observations::new(role.map(|role| role.node)),
            load: Load::default(),
            checks: Vec::new(),
            done: 0,
            paused: 0.0,
            last_change: Instant::now(),
            last_probe: Instant::now(),
            probes: 0,
        }
    }

    /// Plays to the end. After an error, the fields describe the run up to that point.
    pub(super) fn play(&mut self) -> Result<(), LabError> {
        let scenario = self.scenario;
        while self.seen.started.is_none() {
            self.pump(TICK)?;
        }
        if self.controller.is_attached() {
            self.controller.log().note(Level::Info, ATTACHED);
            // Without a miner the run would wait for its blocks for ever.
            let shares = (1..).zip(&scenario.plan.nodes);
            for (number, node) in
                shares.filter(|(_, node)| scenario.plan.block_time.is_some() && node.share > 0.0)
            {
                if self.controller.rpc(number, "getminingstatus", json!([]))?["address"].is_null() {
                    let name = &node.name;
                    return Err(LabError::invalid(format!(
                        "node {number} ({name}) has no miner; start it with --hash-rate instead of --no-mine"
                    )));
                }
            }
        }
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
            lesson.stop(&LabError::invalid("the scenario has reached its [end]"));
        }
        if !skipped.is_empty() {
            let text = format!(
                "the run ended before its last {}",
                format::count(skipped.len(), "step")
            );
            self.controller.log().note(Level::Warning, text);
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
    pub(super) fn report_failure(&mut self, error: &LabError) {
        if !self
            .lesson
            .as_mut()
            .is_some_and(|lesson| lesson.stop(error))
        {
            let text = format!("the scenario cannot go on: {error}");
            self.controller.log().note(Level::Warning, text);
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
        match &step.caption {
            Some(caption) if self.lesson.is_some() => self.teach(caption)?,
            caption => {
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
            match self.apply(action) {
                Err(LabError::NodeDown(node) | LabError::NodeUnresponsive(node))
                    if self.lesson.is_some()
                        && !matches!(action, Action::Stop { .. } | Action::Kill { .. }) =>
                {
                    self.activity = Some(Activity::Node(node));
                    self.pump(TICK)?;
                    while self.seen.node(node).is_none_or(|node| !node.is_up) {
                        self.pump(TICK)?;
                    }
                }
                result => return result,
            }
        }
    }

    /// Applies an action, and reads the events that it has caused.
    fn apply(&mut self, action: &Action) -> Result<(), LabError> {
        let controller = self.controller;
        let outcome = self.meanwhile(|| controller.apply(action))?;
        if outcome.blocks.is_empty() && !matches!(action, Action::Heal {}) {
            return Ok(());
        }
        self.catch_up()
    }

    /// Logs the caption of a run without an audience.
    fn log_caption(&self, caption: &Caption) {
        if let Some(claim) = caption.claims.iter().find(|claim| !claim.holds(&self.seen)) {
            let (title, check) = (&caption.title, claim.check(&self.seen));
            let text = format!("the caption '{title}' is not true of this run: {check}");
            self.controller.log().note(Level::Warning, text);
        }
        let label = caption.focus.as_ref();
        self.controller.log().push(Event::Caption {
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
    fn teach(&mut self, caption: &'a Caption) -> Result<(), LabError> {
        let (controller, scenario) = (self.controller, self.scenario);
        let is_last = self.done + 1 == scenario.steps.len();
        let is_ending = is_last && self.ends_with_caption();
        let claims = if is_ending && caption.claims.is_empty() {
            &scenario.assertions
        } else {
            &caption.claims
        };
        let before = controller.log().now();
        if !is_last {
            controller.expect_next();
        }
        if let Some(lesson) = &mut self.lesson {
            lesson.advance(caption, claims);
        }
        while let Some(lesson) = &mut self.lesson {
            if !is_last && !controller.is_waiting_for_next() {
                lesson.leave();
                break;
            }
            // The audience can still bring the ending about by hand, unless the run has to go on.
            let holds = lesson.present(&self.seen, !is_last);
            if is_last && (holds || !is_ending && lesson.has_reported()) {
                break;
            }
            self.pump(TICK)?;
        }
        self.paused += controller.log().now() - before;
        Ok(())
    }

    /// Stops the miners and lets the last blocks arrive, so that it is known which are stale.
    fn finish(&mut self) -> Result<(), LabError> {
        // After a lesson the audience keeps a live network.
        if self.recorder.is_none() && !self.scenario.end.is_set() && self.attacker.is_none() {
            return Ok(());
        }
        if self.controller.log().model(|model| model.mining) {
            self.apply(&Action::Mining { on: false })?;
        }
        self.settle()?;
        if let Some(attacker) = &mut self.attacker {
            attacker.finish(&self.seen)?;
            self.settle()?;
        }
        Ok(())
    }

    fn settle(&mut self) -> Result<(), LabError> {
        let controller = self.controller;
        if self.meanwhile(|| controller.wait_for_convergence(SETTLE_TIMEOUT))?
            == Convergence::Pending
        {
            return Err(LabError::Timeout("the last blocks to arrive".to_owned()));
        }
        self.catch_up()
    }

    /// Reads events until they show each node at the height that it has now, or higher.
    fn catch_up(&mut self) -> Result<(), LabError> {
        let begin = Instant::now();
        let nodes: Vec<_> = self.seen.numbered().map(|(number, _)| number).collect();
        for number in nodes {
            let height = self.controller.rpc(number, "getblockcount", json!([]));
            let height = height.ok().and_then(|height| height.as_f64());
            let height = height.map(|height| height - f64::from(self.seen.base_height));
            let is_behind = |seen: &Observations| {
                seen.node(number).is_some_and(|node| node.is_up)
                    && Metric::Height.measure(seen, Some(number), None) < height
            };
            while is_behind(&self.seen) {
                if begin.elapsed() > SETTLE_TIMEOUT {
                    return Err(LabError::Timeout(format!("the events of node {number}")));
                }
                self.pump(TICK)?;
            }
        }
        Ok(())
    }

    /// The scenario's time in seconds.
    fn time(&self) -> f64 {
        self.controller.log().now() - self.seen.started.unwrap_or_default() - self.paused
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
        self.last_change = Instant::now();
        let pause = Activity::Pause((time - self.time()).ceil() as u64);
        loop {
            let is_due = self.time() >= time;
            let unmet = conditions
                .iter()
                .find(|condition| !is_due || !condition.holds(&self.seen));
            if is_due && unmet.is_none() && !for_end {
                return Ok(true);
            }
            if end.is_set() && self.fraction() >= 1.0 {
                return Ok(false);
            }
            self.activity = unmet.map(Activity::Until);
            if !is_due {
                (self.last_change, self.activity) = (Instant::now(), Some(pause));
            }
            let is_stalled = self.last_change.elapsed() > STALL_TIMEOUT
                && !self.controller.log().model(|model| {
                    model.mining
                        && model
                            .running()
                            .any(|(node, _)| model.shares.get(node - 1) > Some(&0.0))
                });
            if is_stalled && self.recorder.is_some() && end.time.is_none() {
                let what = unmet.map_or_else(
                    || "the end".to_owned(),
                    |condition| condition.check(&self.seen).to_string(),
                );
                return Err(LabError::Timeout(format!(
                    "{what}, while no node was mining"
                )));
            }
            self.pump(TICK)?;
        }
    }

    /// Runs `work` on another thread, and reads the events up to its end.
    fn meanwhile<T: Send>(
        &mut self,
        work: impl FnOnce() -> Result<T, LabError> + Send,
    ) -> Result<T, LabError> {
        thread::scope(|scope| {
            let worker = scope.spawn(work);
            while !worker.is_finished() {
                self.pump(TICK)?;
            }
            let result = worker.join().unwrap_or_else(|panic| resume_unwind(panic))?;
            while self.pump(Duration::ZERO)? == BATCH {}
            Ok(result)
        })
    }

    /// Reads the records that are there or arrive within `timeout`, and returns their number.
    fn pump(&mut self, mut timeout: Duration) -> Result<usize, LabError> {
        let mut count = 0;
        while count < BATCH {
            if self.controller.stop_token().is_cancelled() {
                return Err(LabError::Stopping);
            }
            let Some(record) = self.reader.recv_timeout(timeout) else {
                break;
            };
            self.handle(&record)?;
            (count, timeout) = (count + 1, Duration::ZERO);
        }
        if let (Some(lesson), Some(activity)) = (&mut self.lesson, self.activity) {
            lesson.explain(activity, &self.seen);
        }
        if self.last_probe.elapsed() >= PROBE_INTERVAL {
            self.last_probe = Instant::now();
            self.probe();
            let fraction = self.fraction().min(1.0);
            if let Some(recorder) = &mut self.recorder {
                recorder.progress(fraction, &self.seen);
            }
        }
        Ok(count)
    }

    fn handle(&mut self, record: &Record) -> Result<(), LabError> {
        self.seen.apply(record);
        if record.event == Event::Started && self.controller.is_attached() {
            let tip = self.seen.best_tip();
            self.seen.base_height = tip.map_or(0, |tip| self.seen.tree.height(tip));
        }
        if let Event::BlockSeen { .. } = record.event {
            self.last_change = Instant::now();
            if self.seen.started.is_some() {
                // Waiting for the strategy's own transfers is no sign of load.
                let ready = self
                    .attacker
                    .as_ref()
                    .map_or(record.t, |attacker| attacker.busy_until.max(record.t));
                self.load.add_lag(self.controller.log().now() - ready);
            }
        }
        if let Some(attacker) = &mut self.attacker
            && let Some(trial) = attacker.on_event(&record.event, &self.seen)?
            && !self
                .scenario
                .end
                .counts
                .contains(&(Metric::Trials, self.seen.trials as u32))
        {
            self.seen.trials += 1;
            self.seen.trials_won += usize::from(trial == Trial::Won);
        }
        if let Some(recorder) = &mut self.recorder {
            recorder.record(record, &self.seen)?;
        }
        match &record.event {
            // The results would describe another network than the scenario does.
            Event::Node {
                node,
                state: NodeState::Failed,
                reason,
                ..
            } if self.recorder.is_some() => {
                let reason = reason.as_deref().unwrap_or("no reason is known");
                Err(LabError::invalid(format!("node {node} failed: {reason}")))
            }
            Event::Node {
                node,
                state: NodeState::Stopped,
                ..
            } if self.recorder.is_some() && self.controller.is_attached() => {
                Err(LabError::NodeDown(*node))
            }
            Event::Block { .. } if self.seen.blocks.len() > MAX_BLOCKS => {
                Err(LabError::invalid(format!(
                    "the run has passed {MAX_BLOCKS} blocks, which is the limit; give it an earlier [end]"
                )))
            }
            _ => Ok(()),
        }
    }

    /// Asks the next miner whether it keeps its hash rate.
    fn probe(&mut self) {
        let miners: Vec<_> = self.controller.log().model(|model| {
            let shares = (1..)
                .zip(&model.shares)
                .filter(|(_, share)| model.mining && **share > 0.0);
            shares.map(|(node, _)| node).collect()
        });
        if miners.is_empty() {
            return;
        }
        self.probes += 1;
        let status = self.controller.rpc(
            miners[self.probes % miners.len()],
            "getminingstatus",
            json!([]),
        );
        if let Some(keeps_rate) = status
            .ok()
            .and_then(|status| status["keeps_rate"].as_bool())
        {
            self.load.add_probe(keeps_rate);
        }
    }
}
