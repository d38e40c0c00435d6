//! Logs the results of a scenario for its audience.

use crate::model::event::Level;
use crate::model::log::Log;
use crate::report::analysis::Analysis;
use crate::scenario::Scenario;
use crate::scenario::player::Played;

/// Logs the failed assertions and the main result of a scenario as notes. If the scenario ended
/// with an error, nothing is logged here, because the player has already logged that error.
pub fn log_results(log: &Log, scenario: &Scenario, played: &Played) {
    if played.result.is_err() {
        return;
    }
    for check in played.checks.iter().filter(|check| !check.passed) {
        log.note(Level::Warning, format!("assertion failed: {check}"));
    }
    let analysis = Analysis::new(scenario, &played.seen);
    if let Some(result) = analysis.headline().filter(|result| result.theory.is_some()) {
        log.note(Level::Info, result.to_string());
    }
    if scenario.has_end() {
        log.note(Level::Info, "the scenario has ended, and mining is paused");
    }
}
