//! Identifies this build of Quarry.

use std::sync::LazyLock;

/// Whether this is a build for any of the test suites. It moves data from memory to disk far sooner
/// than a release, so that the short chains of all tests take that path.
pub(crate) const IS_FOR_TESTS: bool = cfg!(any(test, feature = "rule-switches"));

/// The release's version, such as `0.2.0`.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The abbreviated git commit of the sources, or `None` if the build could not determine it.
pub(crate) const COMMIT: Option<&str> = match option_env!("QUARRY_COMMIT") {
    // A build script cannot unset a variable that it has inherited.
    Some(commit) if !commit.is_empty() => Some(commit),
    _ => None,
};

/// Returns the version as people read it: `0.2.0 (1a2b3c4)`, or `0.2.0` without a known commit.
pub(crate) fn describe() -> &'static str {
    static TEXT: LazyLock<String> = LazyLock::new(|| match COMMIT {
        Some(commit) => format!("{VERSION} ({commit})"),
        None => VERSION.to_owned(),
    });
    &TEXT
}
