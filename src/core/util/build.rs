//! Identifies this build of Quarry.

use std::sync::OnceLock;

/// The release's version, such as `0.2.0`.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// A build whose commit is known.
struct Build {
    commit: &'static str,
    /// The result of [`describe`].
    description: String,
}

static BUILD: OnceLock<Build> = OnceLock::new();

/// Records the commit of the sources. Only the top crate is compiled with it, so that a new commit
/// does not recompile the others.
pub fn set_commit(commit: &'static str) {
    BUILD.get_or_init(|| Build { commit, description: format!("{VERSION} ({commit})") });
}

/// The abbreviated git commit of the sources, or `None` if the build could not determine it.
pub fn commit() -> Option<&'static str> {
    BUILD.get().map(|build| build.commit)
}

/// Returns the version as people read it: `0.2.0 (1a2b3c4)`, or `0.2.0` without a known commit.
pub fn describe() -> &'static str {
    BUILD.get().map_or(VERSION, |build| &build.description)
}
