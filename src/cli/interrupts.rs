//! Defers Ctrl-C while a command pays, so that it either pays nothing or prints a receipt.

use std::ffi::c_int;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use quarry_core::os::signals::is_ignored;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::flag::{register, register_conditional_default, register_usize};
use signal_hook::low_level::emulate_default_handler;

use super::error::{CliResult, Context as _};

/// How long [`Interrupts::with_deadline`] defers a signal. With less, a working node would have no
/// time to respond. With much more, `docker stop` would kill the command before it has reported.
const GRACE_PERIOD: Duration = Duration::from_secs(3);
/// How often it checks for a signal.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The handlers of SIGINT, SIGTERM and SIGHUP. SIGQUIT always ends the command at once.
pub(crate) struct Interrupts {
    /// Whether a signal ends the process at once, instead of being deferred.
    is_allowed: Arc<AtomicBool>,
    /// Whether a signal has been deferred.
    is_pending: Arc<AtomicBool>,
    /// The number of the latest deferred signal, or 0 if there is none.
    signal: Arc<AtomicUsize>,
}

impl Interrupts {
    /// Installs the handlers. The signals end the process as usual until [`Self::defer`].
    pub(crate) fn install() -> CliResult<Self> {
        let interrupts = Self {
            is_allowed: Arc::new(AtomicBool::new(true)),
            is_pending: Arc::default(),
            signal: Arc::default(),
        };
        for signal in [SIGINT, SIGTERM, SIGHUP].into_iter().filter(|signal| !is_ignored(*signal)) {
            interrupts.handle(signal).or_fail_to("install signal handlers")?;
        }
        Ok(interrupts)
    }

    fn handle(&self, signal: c_int) -> io::Result<()> {
        let number = usize::try_from(signal).expect("signal numbers are positive");
        register_conditional_default(signal, Arc::clone(&self.is_allowed))?;
        register_usize(signal, Arc::clone(&self.signal), number)?;
        register(signal, Arc::clone(&self.is_pending))?;
        Ok(())
    }

    /// Defers the signals until [`Self::allow`].
    pub(crate) fn defer(&self) {
        self.is_allowed.store(false, SeqCst);
    }

    /// Stops deferring signals. If one has been deferred, it ends the process now.
    pub(crate) fn allow(&self) {
        self.is_allowed.store(true, SeqCst);
        if let Ok(signal @ 1..) = c_int::try_from(self.signal.load(SeqCst)) {
            // A shell interrupts its script only if the command ends by the signal.
            let _ = emulate_default_handler(signal);
        }
    }

    /// Runs `work`. If it still runs `GRACE_PERIOD` after a deferred signal, calls `report`, and lets
    /// the signal end the process.
    pub(crate) fn with_deadline<T>(
        &self,
        report: impl FnOnce() + Send,
        work: impl FnOnce() -> T,
    ) -> T {
        let (running, ended) = channel::<()>();
        let watch = move || {
            let outlasts = |time| ended.recv_timeout(time) == Err(RecvTimeoutError::Timeout);
            while !self.is_pending() && outlasts(POLL_INTERVAL) {}
            if outlasts(GRACE_PERIOD) {
                report();
                self.allow();
            }
        };
        thread::scope(|scope| {
            // The thread ends when this sender is dropped, after `work` has returned.
            let _running = running;
            scope.spawn(watch);
            work()
        })
    }

    /// Returns whether a signal has been deferred.
    pub(crate) fn is_pending(&self) -> bool {
        self.is_pending.load(SeqCst)
    }

    /// Returns the flag behind [`Self::is_pending`], with which a signal cancels mining.
    pub(crate) fn flag(&self) -> &AtomicBool {
        &self.is_pending
    }
}
