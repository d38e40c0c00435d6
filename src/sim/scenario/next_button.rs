//! The signal by which an audience continues a lesson.

use std::sync::atomic::{AtomicBool, Ordering};

/// The Next button of a lesson. The thread that plays the scenario enables it when it shows a
/// caption, and continues once any thread has pressed it.
#[derive(Debug, Default)]
pub struct NextButton {
    is_enabled: AtomicBool,
    has_been_enabled: AtomicBool,
}

impl NextButton {
    /// Enables the button for one press.
    pub(super) fn enable(&self) {
        self.is_enabled.store(true, Ordering::SeqCst);
        self.has_been_enabled.store(true, Ordering::SeqCst);
    }

    pub fn is_enabled(&self) -> bool {
        self.is_enabled.load(Ordering::SeqCst)
    }

    /// Returns true once the lesson has reached its first caption.
    pub fn has_been_enabled(&self) -> bool {
        self.has_been_enabled.load(Ordering::SeqCst)
    }

    /// Presses the button, which disables it. Returns false if it was not enabled.
    pub fn press(&self) -> bool {
        self.is_enabled.swap(false, Ordering::SeqCst)
    }
}
