//! Identifies this build of Quarry.

/// The release's version, such as `0.2.0`.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The abbreviated git commit of the sources, or `None` if the build could not determine it.
pub(crate) const COMMIT: Option<&str> = option_env!("QUARRY_COMMIT");

/// Returns the version as people read it: `0.2.0 (1a2b3c4)`, or `0.2.0` without a known commit.
pub(crate) fn describe() -> String {
    COMMIT.map_or_else(
        || VERSION.to_owned(),
        |commit| format!("{VERSION} ({commit})"),
    )
}
