//! State shared by the mining threads: the current template, the enabled flag and statistics.
//!
//! Between chunks of nonces a thread checks only the generation counter. New work, a pause and
//! shutdown all increment it, so every thread abandons its old work within one chunk.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::miner::template::Template;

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
}

/// Work and statistics shared by the miner's handle, controller and mining threads.
#[derive(Debug)]
pub(super) struct SharedWork {
    state: Mutex<State>,
    changed: Condvar,
    generation: AtomicU64,
    /// Hashes computed since startup.
    pub(super) hashes: AtomicU64,
    /// Mined blocks that became the tip.
    pub(super) blocks_found: AtomicU64,
    /// Mined blocks whose parent was no longer the tip.
    pub(super) stale_blocks: AtomicU64,
    /// Hashes per second, stored as `f64` bits.
    pub(super) rate: AtomicU64,
    /// Expected hashes per block at the latest template's target, stored as `f64` bits.
    pub(super) work: AtomicU64,
    /// Number of threads that are currently mining.
    pub(super) active_threads: AtomicUsize,
    is_enabled: AtomicBool,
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
            }),
            changed: Condvar::new(),
            generation: AtomicU64::new(0),
            hashes: AtomicU64::new(0),
            blocks_found: AtomicU64::new(0),
            stale_blocks: AtomicU64::new(0),
            rate: AtomicU64::new(0),
            work: AtomicU64::new(0),
            active_threads: AtomicUsize::new(0),
            is_enabled: AtomicBool::new(enabled),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Ignoring poison is safe: each update is a single assignment, so a panic cannot leave the
        // state inconsistent.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Invalidates the current work and wakes all threads. The caller passes the guard under which
    /// it changed the state.
    fn advance_generation(&self, state: MutexGuard<'_, State>) {
        self.generation.fetch_add(1, Ordering::Release);
        drop(state);
        self.changed.notify_all();
    }

    /// Publishes a template to all threads. Does nothing if mining is disabled or stopped.
    pub(super) fn publish(&self, template: Arc<Template>) {
        let mut state = self.state();
        if state.enabled && !matches!(state.assignment, Assignment::Stop) {
            let work = template.target().work().to_f64();
            self.work.store(work.to_bits(), Ordering::Relaxed);
            state.assignment = Assignment::Mine(template);
            self.advance_generation(state);
        }
    }

    /// Enables or disables mining. Disabling takes effect within one chunk; enabling takes effect
    /// with the next published template.
    pub(super) fn set_enabled(&self, enabled: bool) {
        let mut state = self.state();
        state.enabled = enabled;
        self.is_enabled.store(enabled, Ordering::Relaxed);
        if !enabled {
            self.withdraw(state);
        }
    }

    /// Withdraws the current template. The threads go idle within one chunk.
    pub(super) fn clear(&self) {
        self.withdraw(self.state());
    }

    fn withdraw(&self, mut state: MutexGuard<'_, State>) {
        if !matches!(state.assignment, Assignment::Stop) {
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
        self.is_enabled.load(Ordering::Relaxed)
    }

    /// Makes all threads exit within one chunk. They cannot be restarted.
    pub(super) fn stop(&self) {
        let mut state = self.state();
        state.assignment = Assignment::Stop;
        self.advance_generation(state);
    }

    pub(super) fn is_stopped(&self) -> bool {
        matches!(self.state().assignment, Assignment::Stop)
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

    /// Blocks until there is work newer than generation `seen`. Returns `None` on shutdown.
    pub(super) fn wait(&self, seen: Option<u64>) -> Option<Work> {
        let mut state = self.state();
        loop {
            // The generation is incremented under this lock, so the value read here matches the
            // assignment.
            let generation = self.generation.load(Ordering::Acquire);
            match &state.assignment {
                Assignment::Stop => return None,
                Assignment::Mine(template) if seen != Some(generation) => {
                    return Some(Work {
                        template: Arc::clone(template),
                        generation,
                    });
                }
                Assignment::Mine(_) | Assignment::Idle => {}
            }
            state = self
                .changed
                .wait(state)
                .unwrap_or_else(PoisonError::into_inner);
        }
    }
}
