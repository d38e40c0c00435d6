//! Rejects an experiment whose points, taken together, would not measure what its input asks for.

use std::cell::LazyCell;

use itertools::Itertools;
use quarry_sim::error::LabError;
use quarry_sim::report::sweep::Point;
use quarry_sim::scenario::{Effect, Scenario};

use super::finds_file::FindsFile;

fn has_effect(scenario: &Scenario, key: &str) -> bool {
    let mut effects = scenario.inputs.effects.iter();
    effects.any(|effect| effect.key == key && effect.absence().is_none())
}

/// Fails if a setting has no effect in any point. The other points of a sweep are its controls.
///
/// A value of the file may lose its effect through `--set`, because a flag overrides the file.
/// `without_flags` loads the scenario that shows this.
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
    let ignored = effects.unique_by(|effect| effect.key).find(is_ignored);
    match ignored.and_then(Effect::absence) {
        Some(text) => Err(LabError::invalid(format!(
            "{text}; change that, or remove the setting"
        ))),
        None => Ok(()),
    }
}

/// Fails if given finds would replace what `--set` asks for. A value that fits the finds
/// may stay, because a replay repeats the flags of its original.
pub(super) fn finds_replace_nothing(
    finds: &FindsFile,
    mut points: impl Iterator<Item = Result<Scenario, LabError>>,
    without_flags: Option<Scenario>,
) -> Result<(), LabError> {
    let Some(first) = points.next().transpose()? else {
        return Ok(());
    };
    // A step can change the hash rates.
    let unset = without_flags.filter(|_| first.steps.is_empty());
    let mut hides_time =
        unset.iter().any(|it| first.finds_hide_block_time(it)) && !finds.fits_block_time(&first);
    let mut hides_shares =
        unset.iter().any(|it| first.finds_hide_shares(it)) && !finds.fits_shares(&first)?;
    let mut hides_end = !finds.fits_limits(&first);
    for point in points {
        let point = point?;
        hides_end |= first.limits_from_flags() != point.limits_from_flags();
        hides_time |= first.finds_hide_block_time(&point);
        hides_shares |= first.finds_hide_shares(&point);
    }
    let hidden = match (hides_end, hides_time, hides_shares) {
        (true, ..) => "[end]",
        (_, true, _) => "the block time",
        (.., true) => "the shares",
        _ => return Ok(()),
    };
    Err(LabError::invalid(format!(
        "--finds replaces {hidden}, for which --set asks for something else; remove that --set, or --finds"
    )))
}

/// Fails if the number of nodes would change the topology too.
pub(super) fn topology_stays(points: &[Point]) -> Result<(), LabError> {
    let mut defaults = points.iter().flat_map(|at| &at.scenario.default_topology);
    if defaults.all_equal() {
        return Ok(());
    }
    Err(LabError::invalid(
        "the default topology would change along the sweep, from mesh to random:8 above 16 nodes; \
         choose one, as with --set topology=mesh",
    ))
}

/// Fails if the repeats of one swept seed would use other swept seeds.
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
