//! State shared by the mining threads: the current template, the pace and statistics.
//!
//! Between chunks of nonces a thread checks only the generation counter. New work, a pause and
//! shutdown all increment it, so every thread abandons its old work within one chunk.
//!
//! A chunk takes a fraction of a millisecond. The pace is an optional limit in hashes per second.
//! It comes from the user, or from the share of the network's rate to which a guest (a node invited
//! to a network of rate-limited miners) is held.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::config::HashRate;
use super::schedule::Schedule;
use crate::template::Template;

/// The kind of a mining thread. Only the threads of one kind mine at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pacing {
    /// The thread follows the schedule, and mines only while the miner has a pace.
    Paced,
    /// The thread hashes as fast as it may, and mines only while the miner has no pace.
    Unpaced,
}

/// The current instruction to all mining threads.
#[derive(Debug)]
enum Assignment {
    Idle,
    Mine(Arc<Template>),
    /// Exit the thread. This state is final.
    Stop,
}

#[derive(Debug)]
struct State {
    assignment: Assignment,
    enabled: bool,
    /// The rate that the user has set.
    requested: Option<HashRate>,
    /// The highest rate of a guest that keeps to its share.
    share: Option<HashRate>,
    /// Number of running calls that generate blocks on demand. They use up a guest's whole rate, so
    /// the mining threads pause while there are any.
    generators: usize,
    /// When each hash of the paced thread is due.
    schedule: Schedule,
}

impl State {
    /// Returns the limit on the hash rate, if any: the lower of the requested rate and a guest's
    /// share, or zero while blocks are generated on demand.
    fn pace(&self) -> Option<HashRate> {
        if self.generators > 0 {
            return Some(HashRate::ZERO);
        }
        match (self.requested, self.share) {
            (Some(requested), Some(share)) if requested > share => Some(share),
            (requested, share) => requested.or(share),
        }
    }

    /// Returns the hashes per second that the paced thread must compute.
    fn paced_rate(&self) -> f64 {
        match self.pace() {
            Some(pace) if self.enabled => pace.get(),
            _ => 0.0,
        }
    }

    const fn is_stopped(&self) -> bool {
        matches!(self.assignment, Assignment::Stop)
    }

    fn update_schedule(&mut self) {
        self.schedule.set_rate(self.paced_rate(), Instant::now());
    }
}

/// Work and statistics shared by the miner's handle, controller and mining threads.
#[derive(Debug)]
pub(super) struct SharedWork {
    state: Mutex<State>,
    /// Notified whenever `generation` is incremented.
    changed: Condvar,
    /// The unpaced threads wait here during paced mining, so that its templates do not wake them.
    pacing_ended: Condvar,
    /// Incremented, under the `state` lock, whenever the threads must abandon their work.
    generation: AtomicU64,
    /// Hashes computed without pacing since startup.
    pub(super) hashes: AtomicU64,
    /// Mined blocks that became the tip.
    pub(super) blocks_found: AtomicU64,
    /// Mined blocks whose parent was no longer the tip.
    pub(super) stale_blocks: AtomicU64,
    /// Moving average of the hashes per second, stored as `f64` bits.
    measured_rate: AtomicU64,
    /// Expected hashes per block at the latest template's target, stored as `f64` bits.
    hashes_per_block: AtomicU64,
    /// Number of threads that are currently mining.
    pub(super) active_threads: AtomicUsize,
    /// Number of nonce scans that are running, or whose block the controller has yet to submit.
    pub(super) in_flight: AtomicUsize,
}

/// A template and the generation in which it was published.
pub(super) struct Work {
    pub(super) template: Arc<Template>,
    pub(super) generation: u64,
}

impl SharedWork {
    pub(super) fn new(enabled: bool) -> Self {
        Self {
            state: Mutex::new(State {
                assignment: Assignment::Idle,
                enabled,
                requested: None,
                share: None,
                generators: 0,
                schedule: Schedule::new(Instant::now()),
            }),
            changed: Condvar::new(),
            pacing_ended: Condvar::new(),
            generation: AtomicU64::new(0),
            hashes: AtomicU64::new(0),
            blocks_found: AtomicU64::new(0),
            stale_blocks: AtomicU64::new(0),
            measured_rate: AtomicU64::new(0),
            hashes_per_block: AtomicU64::new(0),
            active_threads: AtomicUsize::new(0),
            in_flight: AtomicUsize::new(0),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Ignoring poison is safe: no update can panic halfway.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Invalidates the current work and wakes all threads. The caller passes the guard under which
    /// it changed the state.
    fn advance_generation(&self, mut state: MutexGuard<'_, State>) {
        state.schedule.rewind(Instant::now());
        self.generation.fetch_add(1, Ordering::Release);
        if state.pace().is_none() || state.is_stopped() {
            self.pacing_ended.notify_all();
        }
        drop(state);
        self.changed.notify_all();
    }

    /// Publishes a template to all threads. Does nothing if mining is disabled or stopped.
    pub(super) fn publish(&self, template: Arc<Template>) {
        let mut state = self.state();
        if state.enabled && !state.is_stopped() {
            let work = template.target().work().to_f64();
            self.hashes_per_block.store(work.to_bits(), Ordering::Relaxed);
            state.assignment = Assignment::Mine(template);
            self.advance_generation(state);
        }
    }

    /// Enables or disables mining. Disabling takes effect within one chunk; enabling takes effect
    /// with the next published template.
    pub(super) fn set_enabled(&self, enabled: bool) {
        let mut state = self.state();
        state.enabled = enabled;
        if !enabled {
            state.update_schedule();
            self.withdraw(state);
        } else if state.pace().is_some() {
            state.update_schedule();
            self.advance_generation(state);
        }
    }

    /// Applies a change that may affect the pace.
    fn change_pace(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state();
        let before = state.pace();
        change(&mut state);
        if state.pace() != before {
            state.update_schedule();
            self.advance_generation(state);
        }
    }

    /// Sets or removes the user's rate.
    pub(super) fn request_rate(&self, rate: Option<HashRate>) {
        self.change_pace(|state| state.requested = rate);
    }

    pub(super) fn requested_rate(&self) -> Option<HashRate> {
        self.state().requested
    }

    /// Keeps the pace at or below `share`, whatever the user requests.
    pub(super) fn set_share(&self, share: HashRate) {
        self.change_pace(|state| state.share = Some(share));
    }

    /// Pauses mining until the matching call of [`Self::remove_generator`].
    pub(super) fn add_generator(&self) {
        self.change_pace(|state| state.generators += 1);
    }

    pub(super) fn remove_generator(&self) {
        self.change_pace(|state| state.generators -= 1);
    }

    pub(super) fn generators(&self) -> usize {
        self.state().generators
    }

    pub(super) fn pace(&self) -> Option<HashRate> {
        self.state().pace()
    }

    /// Returns whether mining is enabled and not paused by a rate of 0.
    pub(super) fn wants_work(&self) -> bool {
        let state = self.state();
        state.enabled && state.pace().is_none_or(|pace| pace.get() > 0.0)
    }

    pub(super) fn keeps_rate(&self) -> bool {
        self.state().schedule.keeps_rate(Instant::now())
    }

    /// Returns the moving average of the hashes per second.
    pub(super) fn measured_rate(&self) -> f64 {
        f64::from_bits(self.measured_rate.load(Ordering::Relaxed))
    }

    pub(super) fn set_measured_rate(&self, rate: f64) {
        self.measured_rate.store(rate.to_bits(), Ordering::Relaxed);
    }

    /// Returns the expected number of hashes per block at the latest template's target.
    pub(super) fn hashes_per_block(&self) -> f64 {
        f64::from_bits(self.hashes_per_block.load(Ordering::Relaxed))
    }

    /// Returns the number of hashes since startup, without those made ahead of the schedule.
    pub(super) fn total_hashes(&self) -> u64 {
        let paced = self.state().schedule.completed(Instant::now());
        paced + self.hashes.load(Ordering::Relaxed)
    }

    /// Applies `change` to the schedule, unless the work of `generation` is superseded.
    pub(super) fn with_schedule<T>(
        &self,
        generation: u64,
        change: impl FnOnce(&mut Schedule) -> T,
    ) -> Option<T> {
        let mut state = self.state();
        self.is_current(generation).then(|| change(&mut state.schedule))
    }

    /// Sleeps until attempt `number` is due or the work of `generation` is superseded. Returns
    /// whether the attempt was due first.
    pub(super) fn sleep_until_due(&self, generation: u64, number: u64) -> bool {
        let mut state = self.state();
        while self.is_current(generation) {
            let remaining = state.schedule.time_until(number, Instant::now());
            if remaining.is_zero() {
                break;
            }
            (state, _) =
                self.changed.wait_timeout(state, remaining).unwrap_or_else(PoisonError::into_inner);
        }
        state.schedule.has_made(number)
    }

    /// Withdraws the current template. The threads go idle within one chunk.
    pub(super) fn clear(&self) {
        self.withdraw(self.state());
    }

    fn withdraw(&self, mut state: MutexGuard<'_, State>) {
        if !state.is_stopped() {
            state.assignment = Assignment::Idle;
            self.advance_generation(state);
        }
    }

    /// Returns the template being mined, if any.
    pub(super) fn template(&self) -> Option<Arc<Template>> {
        match &self.state().assignment {
            Assignment::Mine(template) => Some(Arc::clone(template)),
            Assignment::Idle | Assignment::Stop => None,
        }
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.state().enabled
    }

    /// Makes all threads exit within one chunk. They cannot be restarted.
    pub(super) fn stop(&self) {
        let mut state = self.state();
        state.assignment = Assignment::Stop;
        self.advance_generation(state);
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.state().is_stopped()
    }

    /// Returns whether work published in `generation` should still be mined.
    pub(super) fn is_current(&self, generation: u64) -> bool {
        self.generation.load(Ordering::Acquire) == generation
    }

    /// Sleeps for `duration`, waking early if the work of `generation` is superseded.
    pub(super) fn sleep(&self, generation: u64, duration: Duration) {
        // The generation changes only under the lock, so no wakeup can be lost between the check
        // and the wait.
        let waited = self
            .changed
            .wait_timeout_while(self.state(), duration, |_| self.is_current(generation));
        // The caller detects an early wakeup at its next generation check.
        drop(waited);
    }

    /// Blocks until there is work newer than `last_generation` for a thread of the given kind.
    /// Returns `None` on shutdown.
    pub(super) fn wait(&self, last_generation: Option<u64>, pacing: Pacing) -> Option<Work> {
        let mut state = self.state();
        loop {
            // The generation is incremented under this lock, so the value read here matches the
            // assignment.
            let generation = self.generation.load(Ordering::Acquire);
            let is_new = last_generation != Some(generation);
            let (may_mine, wakeup) = match pacing {
                Pacing::Paced => (state.paced_rate() > 0.0, &self.changed),
                Pacing::Unpaced if state.pace().is_none() => (true, &self.changed),
                Pacing::Unpaced => (false, &self.pacing_ended),
            };
            match &state.assignment {
                Assignment::Stop => return None,
                Assignment::Mine(template) if is_new && may_mine => {
                    return Some(Work { template: Arc::clone(template), generation });
                }
                Assignment::Mine(_) | Assignment::Idle => {}
            }
            state = wakeup.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }
}
