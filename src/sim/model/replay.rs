//! What identifies a saved run, so that Quarry replaces no other file with one.

/// The element in the head of a saved run.
pub const GENERATOR: &str = r#"<meta name="generator" content="Quarry saved run">"#;

/// Whether `text` is a saved run, or the start of one.
pub fn is_replay(text: &str) -> bool {
    text.lines().take(10).any(|line| line == GENERATOR)
}
