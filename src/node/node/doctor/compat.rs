//! The released form of a diagnosis, whose field names cannot change.

use std::path::Path;

use super::{Level, examine};
use crate::node::datadir::DataDir;

/// One problem or note.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The severity.
    pub level: Level,
    /// A description of the finding.
    pub what: String,
    /// Its consequence for the user.
    pub why: String,
    /// A shell command that fixes it, or `None` if no single command does.
    pub mend: Option<String>,
}

/// The result of [`diagnose`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Diagnosis {
    /// General information about the data directory, as name and value.
    pub facts: Vec<(&'static str, String)>,
    /// The problems and notes.
    pub findings: Vec<Finding>,
    /// True if a chain was found and inspected.
    pub has_chain: bool,
    /// True if a running node or another process has the database open.
    pub is_used: bool,
}

impl Diagnosis {
    /// Returns true if no finding is a problem.
    pub fn is_healthy(&self) -> bool {
        let mut findings = self.findings.iter();
        findings.all(|finding| finding.level == Level::Note)
    }
}

/// Checks a data directory without modifying it.
///
/// `choice` is the `--chain` value, `wallet` the `--wallet` value and `settings` the configuration
/// file. `quarry` expands a subcommand to a full command line for this data directory. `progress`
/// receives the name of each column family as it is scanned.
pub fn diagnose(
    dir: &DataDir,
    choice: Option<&str>,
    wallet: Option<&str>,
    settings: &Path,
    quarry: &dyn Fn(&str) -> String,
    progress: &mut dyn FnMut(&str),
) -> Diagnosis {
    let report = examine(dir, choice, wallet, settings, quarry, progress);
    let findings = report.findings.into_iter().map(|finding| Finding {
        level: finding.level,
        what: finding.what,
        why: finding.why,
        mend: finding.fix,
    });
    Diagnosis {
        facts: report.facts,
        findings: findings.collect(),
        has_chain: report.has_chain,
        is_used: report.is_used,
    }
}
