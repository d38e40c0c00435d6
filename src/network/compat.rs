//! Deprecated aliases for renamed and moved public items.

#[doc(hidden)]
#[deprecated(note = "renamed to `Misbehavior`")]
pub use super::Misbehavior as Fault;

#[doc(hidden)]
#[deprecated(note = "renamed to `BanAction`")]
pub use super::BanAction as Verdict;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::util::LogLimiter`")]
pub use crate::util::LogLimiter as LogBudget;

impl crate::util::LogLimiter {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `new`")]
    pub const fn about(about: &'static str, lines: u32) -> Self {
        Self::new(about, lines)
    }
}
