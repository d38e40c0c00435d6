//! Recognizes a saved run, which is an HTML page that replays a lab. Quarry checks this before it
//! overwrites a file, so that it never replaces an unrelated one.

/// The HTML element that marks a saved run. It has a line of its own in the page's head.
pub const GENERATOR: &str = r#"<meta name="generator" content="Quarry saved run">"#;

/// The number of lines at the start of a file that are searched for `GENERATOR`.
const HEAD_LINES: usize = 10;

/// Whether `text` is a saved run, or the start of one.
pub fn is_replay(text: &str) -> bool {
    text.lines().take(HEAD_LINES).any(|line| line == GENERATOR)
}
