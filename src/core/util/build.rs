//! Identifies this build of Quarry.

use std::sync::OnceLock;

/// The release's version, such as `0.2.0`.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The commit, and the text of [`describe`].
static KNOWN: OnceLock<(&str, String)> = OnceLock::new();

/// Records the commit of the sources. Only the top crate is compiled with it, so that a new commit
/// does not recompile the others.
pub fn set_commit(commit: &'static str) {
    KNOWN.get_or_init(|| (commit, format!("{VERSION} ({commit})")));
}

/// The abbreviated git commit of the sources, or `None` if the build could not determine it.
pub fn commit() -> Option<&'static str> {
    KNOWN.get().map(|(commit, _)| *commit)
}

/// Returns the version as people read it: `0.2.0 (1a2b3c4)`, or `0.2.0` without a known commit.
pub fn describe() -> &'static str {
    KNOWN.get().map_or(VERSION, |(_, text)| text)
}
