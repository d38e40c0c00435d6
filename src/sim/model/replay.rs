//! What identifies a saved run, so that Quarry replaces no other file with one.

/// The element in the head of a saved run.
pub const GENERATOR: &str = r#"<meta name="generator" content="Quarry saved run">"#;

/// The number of lines at the start of a saved run among which [`GENERATOR`] is.
const HEAD_LINES: usize = 10;

/// Whether `text` is a saved run, or the start of one.
pub fn is_replay(text: &str) -> bool {
    text.lines().take(HEAD_LINES).any(|line| line == GENERATOR)
}
