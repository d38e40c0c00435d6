//! Deprecated names from the released API.

impl super::LogLimiter {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `new`")]
    pub const fn about(about: &'static str, lines: u32) -> Self {
        Self::new(about, lines)
    }
}
