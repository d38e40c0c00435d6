//! Runs a simulator in step with the real clock, and handles the requests of its audience: the
//! people who watch and control it through the dashboard or the terminal.
//!
//! Real time is divided into ticks. Each tick sets how far simulated time may advance, and how many
//! records may be logged, before the next one.

use std::sync::mpsc::{Receiver, Sender};
use std::time::Duration;

use quarry_core::primitives::BlockHash;
use tokio_util::sync::CancellationToken;
use web_time::Instant;

use super::clock::Clock;
use super::publisher::Publisher;
use crate::error::LabError;
use crate::model::action::{Action, Outcome, Speed};
use crate::model::agreement::{AGREED, Wait};
use crate::model::backend::{Backend, Operation, Update};
use crate::model::details::{Details, Query};
use crate::model::event::{Event, Level, Pace};
use crate::simulator::Simulator;

/// The real time between two steps of the simulated clock. A request waits at most about this long.
const TICK: Duration = Duration::from_millis(20);
/// The records per tick that a page can follow: 10,000 per second. Time slows down beyond them.
const RECORDS_PER_TICK: usize = 200;
/// The records that may be logged at once after a quiet second.
const MAX_BURST: usize = 50 * RECORDS_PER_TICK;
/// The real time for which an action waits until the nodes have caught up.
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);

/// Where the response to a request goes. The requester may have left, so sending can fail.
pub(super) type Reply<T> = Sender<Result<T, LabError>>;

/// A request from the audience, with the channel for its response.
pub(super) enum Request {
    Apply(Action, Reply<Outcome>),
    Details(Query, Reply<Details>),
}

/// An action that has been applied. Its response waits until the log shows its effect.
struct Applied {
    outcome: Outcome,
    reply: Reply<Outcome>,
    /// Set if the response also waits for the nodes to sync.
    sync_deadline: Option<Instant>,
}

/// A `wait` action in progress.
struct PendingWait {
    wait: Wait,
    started: Instant,
    reply: Reply<Outcome>,
}

/// How the time until the next tick passes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Waiting {
    /// The pacer blocks its thread.
    Block,
    /// The pacer returns, and [`Backend::would_block`] makes its caller yield.
    Yield,
}

/// A back end that wraps a simulator, and holds it to the chosen speed.
pub(super) struct Pacer<'a> {
    waiting: Waiting,
    /// With `Waiting::Yield`, whether a tick is half done and the caller must yield before the
    /// rest.
    would_block: bool,
    simulator: Simulator,
    publisher: Publisher<'a>,
    requests: Receiver<Request>,
    stop: &'a CancellationToken,
    clock: Clock,
    /// The simulated time that may be reached before the next tick.
    due: f64,
    next_tick: Instant,
    /// The records that may still be logged before the next tick.
    budget: usize,
    /// The actions whose responses have not been sent yet.
    applied: Vec<Applied>,
    waits: Vec<PendingWait>,
}

impl<'a> Pacer<'a> {
    /// Creates a pacer at simulated time 0.
    pub(super) fn new(
        simulator: Simulator,
        publisher: Publisher<'a>,
        pace: Pace,
        requests: Receiver<Request>,
        stop: &'a CancellationToken,
        waiting: Waiting,
    ) -> Self {
        let now = Instant::now();
        Self {
            waiting,
            would_block: false,
            simulator,
            publisher,
            requests,
            stop,
            clock: Clock::new(pace, now, 0.0),
            due: 0.0,
            next_tick: now,
            budget: MAX_BURST,
            applied: Vec::new(),
            waits: Vec::new(),
        }
    }

    /// Lets the simulator run until its next update, at most until `limit`, and logs that update.
    fn advance(&mut self, limit: f64) -> Result<Update, LabError> {
        let update = self.simulator.next(limit)?;
        if let Update::Record(record) | Update::Detail(record) = &update {
            self.publisher.publish(record, &self.simulator);
            if record.event == Event::Started {
                self.restart_clock(self.clock.pace());
            }
        }
        Ok(update)
    }

    fn restart_clock(&mut self, pace: Pace) {
        self.clock = Clock::new(pace, Instant::now(), self.simulator.now());
    }

    /// Responds to earlier actions, waits for the next tick or a request, and sets how far the
    /// simulator may run then. The simulator must have no update ready.
    fn tick(&mut self) -> Result<(), LabError> {
        if self.stop.is_cancelled() {
            return Err(LabError::Stopping);
        }
        let now = Instant::now();
        self.publisher.tick(now, &self.simulator);
        self.respond_to_waits(now);
        self.respond_to_applied(now);

        // Both an empty and a closed channel mean that there is no request to handle.
        let request = match self.waiting {
            Waiting::Block => {
                let timeout = self.next_tick.saturating_duration_since(now);
                self.requests.recv_timeout(timeout).ok()
            }
            Waiting::Yield => {
                // One call makes the caller yield, and the next call finishes the tick.
                self.would_block = !self.would_block;
                if self.would_block {
                    return Ok(());
                }
                self.requests.try_recv().ok()
            }
        };
        if let Some(request) = request {
            self.handle_request(request);
        }
        self.renew_limits();
        Ok(())
    }

    /// Sets how far the simulator may run, and how many records it may log, before the next tick.
    fn renew_limits(&mut self) {
        let now = Instant::now();
        if now >= self.next_tick {
            self.next_tick = now + TICK;
            self.budget = MAX_BURST.min(self.budget + RECORDS_PER_TICK);
        }

        let had_lagged = self.clock.has_lagged();
        self.due = self.clock.due(now, self.simulator.now());
        if self.clock.has_lagged() && !had_lagged {
            let speed = self.clock.pace().speed;
            let text = format!(
                "the simulation cannot keep speed {speed}, and runs as fast as it can be computed \
                 and shown"
            );
            self.note(Level::Info, text);
        }
    }

    fn handle_request(&mut self, request: Request) {
        match request {
            Request::Apply(action, reply) => self.handle_action(&action, reply),
            Request::Details(query, reply) => {
                let shown = self.publisher.shown(&self.simulator);
                let _ = reply.send(self.simulator.details(&query, shown.into_iter()));
            }
        }
    }

    /// Applies an action from the audience. Unless it fails, a later tick responds.
    fn handle_action(&mut self, action: &Action, reply: Reply<Outcome>) {
        let result = match *action {
            Action::Speed { speed, paused } => Ok(self.set_pace(speed, paused)),
            Action::Wait(wait) => {
                self.waits.push(PendingWait { wait, started: Instant::now(), reply });
                return;
            }
            _ => self.observe(action, |simulator| simulator.apply(action)),
        };
        let outcome = match result {
            Ok(outcome) => outcome,
            Err(error) => {
                let _ = reply.send(Err(error));
                return;
            }
        };

        let mut sync_deadline = None;
        if matches!(action, Action::Heal { .. } | Action::Add {} | Action::Start { .. }) {
            self.simulator.begin_catch_up();
            sync_deadline = Some(Instant::now() + SYNC_TIMEOUT);
        }
        self.applied.push(Applied { outcome, reply, sync_deadline });
    }

    /// Calls `apply`, and makes sure that the nodes that `action` concerns are shown.
    fn observe<T>(&mut self, action: &Action, apply: impl FnOnce(&mut Simulator) -> T) -> T {
        let old_node_count = self.simulator.desired().names.len();
        self.publisher.before_action(action, &self.simulator);
        let result = apply(&mut self.simulator);
        self.publisher.after_action(old_node_count, &self.simulator);
        result
    }

    fn set_pace(&mut self, speed: Option<Speed>, paused: Option<bool>) -> Outcome {
        let old = self.clock.pace();
        let pace = Pace {
            speed: speed.map_or(old.speed, |Speed(speed)| speed),
            paused: paused.unwrap_or(old.paused),
        };
        if pace != old {
            self.restart_clock(pace);
            self.publisher.set_pace(self.simulator.now(), pace);
        }
        Outcome::done(pace.to_string())
    }

    /// Responds to each `wait` action whose nodes agree, or that has timed out.
    fn respond_to_waits(&mut self, now: Instant) {
        self.waits.retain(|PendingWait { wait, started, reply }| {
            let result = match self.simulator.obstacle(*wait) {
                None => Ok(Outcome::done(AGREED)),
                Some(_) if now.duration_since(*started) < wait.timeout() => return true,
                Some(obstacle) => Err(wait.timed_out(&obstacle)),
            };
            let _ = reply.send(result);
            false
        });
    }

    /// Responds to each applied action that no longer waits for the nodes to sync.
    fn respond_to_applied(&mut self, now: Instant) {
        let has_caught_up = self.simulator.has_caught_up();
        let is_paused = self.clock.pace().paused;
        let is_done = |applied: &mut Applied| {
            has_caught_up
                || is_paused
                || applied.sync_deadline.is_none_or(|deadline| deadline <= now)
        };
        for mut applied in self.applied.extract_if(.., is_done) {
            if applied.sync_deadline.is_some() && !has_caught_up {
                applied.outcome.done += if is_paused {
                    "; the nodes will catch up when time runs again"
                } else {
                    "; the nodes are still catching up"
                };
            }
            self.publisher.take_census(&self.simulator);
            let _ = applied.reply.send(Ok(applied.outcome));
        }
    }
}

impl Backend for Pacer<'_> {
    fn now(&self) -> f64 {
        self.simulator.now()
    }

    fn next(&mut self, deadline: f64) -> Result<Update, LabError> {
        // First take an update that is already queued. This limit keeps simulated time from
        // advancing.
        let ready = self.advance(f64::NEG_INFINITY)?;
        if !matches!(ready, Update::Idle) || deadline <= self.now() {
            return Ok(ready);
        }

        self.budget = self.budget.saturating_sub(self.publisher.take_record_count());
        if self.now() >= self.due || self.budget == 0 || Instant::now() >= self.next_tick {
            self.tick()?;
        }
        let may_advance = self.budget > 0 && !self.would_block;
        // A limit of 0 is never in the future, so it holds simulated time still.
        let limit = if may_advance { self.due } else { 0.0 };
        self.advance(deadline.min(limit))
    }

    fn would_block(&self) -> bool {
        self.would_block
    }

    fn begin(&mut self, operation: Operation) {
        match operation.clone() {
            Operation::Apply(action) => {
                self.observe(&action, |simulator| simulator.begin(operation))
            }
            Operation::Settle => self.simulator.begin(operation),
        }
    }

    fn carry(&mut self, block: BlockHash, from: usize, to: usize) -> Result<(), LabError> {
        self.simulator.carry(block, from, to)
    }

    fn tie(&mut self, block: BlockHash, rival: BlockHash) {
        self.simulator.tie(block, rival);
    }

    fn is_stopping(&self) -> bool {
        self.simulator.is_stopping()
    }

    fn emit(&mut self, event: Event) {
        self.simulator.emit(event);
    }

    fn follow_arrivals(&mut self, is_wanted: bool) {
        self.simulator.follow_arrivals(is_wanted);
    }

    fn follow_balances(&mut self) {
        self.simulator.follow_balances();
    }

    fn busy_until(&self) -> f64 {
        self.simulator.busy_until()
    }
}
