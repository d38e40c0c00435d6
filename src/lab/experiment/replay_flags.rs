//! Rejects `--set` flags that `--finds` would silently override.
//!
//! `--finds` gives the time and the miner of every block (the "finds"). That replaces, or "hides",
//! the scenario's block time, its hash rate shares and its `[end]` limits.

use itertools::Itertools;
use quarry_sim::error::LabError;
use quarry_sim::scenario::Scenario;
use quarry_sim::simulator::GivenFind;

use super::finds_file::FindsFile;

/// The number of standard deviations within which a count is plausible.
const MAX_DEVIATIONS: f64 = 5.0;

/// Fails if the finds hide a setting that `--set` changes. A single value that is statistically
/// consistent with the finds is accepted, so that a user can replay a run with its original flags.
///
/// `points` has the scenario of each combination of values. `without_flags` is the scenario as its
/// file defines it, if that is valid.
pub(super) fn check(
    finds: &FindsFile,
    mut points: impl Iterator<Item = Result<Scenario, LabError>>,
    without_flags: Option<Scenario>,
) -> Result<(), LabError> {
    let Some(first) = points.next().transpose()? else {
        return Ok(());
    };
    let finds = finds.for_scenario(&first)?;
    // A step of the scenario can change the hash rates, so the finds need not fit the initial
    // values. The comparison is skipped then.
    let baseline = if first.steps.is_empty() { without_flags } else { None };
    let sets_block_time =
        baseline.as_ref().is_some_and(|baseline| first.finds_hide_block_time(baseline));
    let sets_shares = baseline.as_ref().is_some_and(|baseline| first.finds_hide_shares(baseline));

    let mut hides_time = sets_block_time && !fits_block_time(&finds, &first);
    let mut hides_shares = sets_shares && !fits_shares(&finds, &first);
    let mut hides_end = !fits_limits(&finds, &first);
    for point in points {
        let point = point?;
        hides_end |= first.limits_from_flags() != point.limits_from_flags();
        hides_time |= first.finds_hide_block_time(&point);
        hides_shares |= first.finds_hide_shares(&point);
    }

    let hidden = if hides_end {
        "[end]"
    } else if hides_time {
        "the block time"
    } else if hides_shares {
        "the shares"
    } else {
        return Ok(());
    };
    Err(LabError::invalid(format!(
        "--finds replaces {hidden}, for which --set asks for something else; remove that --set, \
         or --finds"
    )))
}

/// Whether a limit of `--set` could have ended a run after so many finds. The number of blocks for
/// a height or for trials is only a rough estimate.
fn fits_limits(finds: &[GivenFind], scenario: &Scenario) -> bool {
    let fits = |(key, blocks): &(String, f64)| {
        let tolerance = match key.as_str() {
            "blocks" => 1.0,
            "time" => 2.0,
            _ => 5.0,
        };
        is_plausible(finds.len(), *blocks)
            || (blocks / tolerance..=blocks * tolerance).contains(&(finds.len() as f64))
    };
    let limits = scenario.limits_from_flags();
    limits.is_empty() || limits.iter().any(fits)
}

/// Whether the number of finds is plausible for their time span and the scenario's block time.
fn fits_block_time(finds: &[GivenFind], scenario: &Scenario) -> bool {
    let span = finds[finds.len() - 1].time - finds[0].time;
    let expected = scenario.config.block_time.map(|time| span.div_duration_f64(time));
    expected.is_none_or(|expected| is_plausible(finds.len(), expected))
}

/// Whether each node's number of finds is plausible for its share of the hash rate.
fn fits_shares(finds: &[GivenFind], scenario: &Scenario) -> bool {
    let finds_by_miner = finds.iter().counts_by(|find| find.miner);
    let nodes = &scenario.config.nodes;
    let per_share = finds.len() as f64 / nodes.iter().map(|node| node.share).sum::<f64>();
    (1..).zip(nodes).all(|(number, node)| {
        is_plausible(finds_by_miner.get(&number).copied().unwrap_or(0), node.share * per_share)
    })
}

/// Whether a Poisson count is close to its mean. The added 1 allows for the long tail of a small
/// mean.
fn is_plausible(count: usize, mean: f64) -> bool {
    (count as f64 - mean).abs() <= MAX_DEVIATIONS * (mean.sqrt() + 1.0)
}
