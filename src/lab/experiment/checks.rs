//! Rejects an experiment whose points, taken together, would not measure what its input asks for.
//!
//! A point is one combination of the values that `--set` gives to the scenario's settings.

use std::cell::LazyCell;

use itertools::Itertools;
use quarry_sim::error::LabError;
use quarry_sim::report::sweep::Point;
use quarry_sim::scenario::{Effect, Scenario};

/// Whether the scenario has the setting `key`, and meets the conditions under which it matters.
fn has_effect(scenario: &Scenario, key: &str) -> bool {
    scenario.inputs.effects.iter().any(|effect| effect.key == key && effect.absence().is_none())
}

/// Fails if a setting has no effect in any point, and the results would therefore be wrong. An
/// effect in one point is enough, because the other points then serve as controls.
///
/// A setting from the scenario's file is also accepted if only a `--set` flag has made it
/// ineffective. To detect that, `without_flags` loads the scenario as its file defines it.
pub(super) fn settings_take_effect(
    points: &[Point],
    without_flags: impl FnOnce() -> Option<Scenario>,
) -> Result<(), LabError> {
    let without_flags = LazyCell::new(without_flags);
    let scenarios = || points.iter().map(|point| &point.scenario);
    let is_ignored = |effect: &&Effect| {
        let applies = |scenario: &Scenario| has_effect(scenario, effect.key);
        !scenarios().any(applies) && (effect.is_flag || !without_flags.iter().any(applies))
    };
    let effects = scenarios().flat_map(|scenario| &scenario.inputs.effects);
    let ignored = effects
        .filter(|effect| effect.is_misleading())
        .unique_by(|effect| effect.key)
        .find(is_ignored);
    match ignored.and_then(Effect::absence) {
        Some(text) => Err(LabError::invalid(text)),
        None => Ok(()),
    }
}

/// Fails if the points have different default topologies. The default depends on the number of
/// nodes, so a sweep over that number would change two things at once.
pub(super) fn topology_stays(points: &[Point]) -> Result<(), LabError> {
    if points.iter().flat_map(|point| &point.scenario.default_topology).all_equal() {
        return Ok(());
    }
    Err(LabError::invalid(
        "the default topology would change along the sweep, from mesh to random:8 above 16 nodes, \
         unless `topology` is set",
    ))
}

/// Fails if two runs would get the same seed. Each repeat adds 1 to the seed of its point, so
/// different seeds must be at least `repeat` apart.
pub(super) fn seeds_differ(points: &[Point], repeat: usize) -> Result<(), LabError> {
    let seeds = points.iter().map(|point| point.scenario.config.seed);
    let mut pairs = seeds.sorted_unstable().tuple_windows();
    match pairs.find(|(low, high)| (1..repeat as u64).contains(&(high - low))) {
        Some((low, high)) => Err(LabError::invalid(format!(
            "each repeat adds 1 to the seed, so a repeat of seed {low} would be the same run as \
             seed {high}; use either --repeat or several seeds"
        ))),
        None => Ok(()),
    }
}
