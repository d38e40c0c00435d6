//! Compares the flags of an experiment with the finds that `--finds` gives it.

use itertools::Itertools;
use quarry_sim::error::LabError;
use quarry_sim::scenario::Scenario;
use quarry_sim::simulator::GivenFind;

use super::finds_file::FindsFile;

/// Fails if given finds would replace what `--set` asks for. A value that fits the finds
/// may stay, because a replay repeats the flags of its original.
pub(super) fn check(
    finds: &FindsFile,
    mut points: impl Iterator<Item = Result<Scenario, LabError>>,
    without_flags: Option<Scenario>,
) -> Result<(), LabError> {
    let Some(first) = points.next().transpose()? else {
        return Ok(());
    };
    let finds = finds.for_scenario(&first)?;
    // A step can change the hash rates.
    let unset = without_flags.filter(|_| first.steps.is_empty());
    let mut hides_time =
        unset.iter().any(|it| first.finds_hide_block_time(it)) && !fits_block_time(&finds, &first);
    let mut hides_shares =
        unset.iter().any(|it| first.finds_hide_shares(it)) && !fits_shares(&finds, &first);
    let mut hides_end = !fits_limits(&finds, &first);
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

/// Whether a limit of `--set` could have ended a run after so many finds. The number of blocks for a
/// height or for trials is only a rough estimate.
fn fits_limits(finds: &[GivenFind], scenario: &Scenario) -> bool {
    let fits = |(key, blocks): &(String, f64)| {
        let factor = match &**key {
            "blocks" => 1.0,
            "time" => 2.0,
            _ => 5.0,
        };
        is_plausible(finds.len(), *blocks)
            || (blocks / factor..=blocks * factor).contains(&(finds.len() as f64))
    };
    let limits = scenario.limits_from_flags();
    limits.is_empty() || limits.iter().any(fits)
}

fn fits_block_time(finds: &[GivenFind], scenario: &Scenario) -> bool {
    let span = finds[finds.len() - 1].time - finds[0].time;
    let expected = scenario.config.block_time.map(|time| span.div_duration_f64(time));
    expected.is_none_or(|expected| is_plausible(finds.len(), expected))
}

fn fits_shares(finds: &[GivenFind], scenario: &Scenario) -> bool {
    let (found, nodes) = (finds.iter().counts_by(|find| find.miner), &scenario.config.nodes);
    let per_share = finds.len() as f64 / nodes.iter().map(|node| node.share).sum::<f64>();
    (1..).zip(nodes).all(|(number, node)| {
        is_plausible(found.get(&number).copied().unwrap_or(0), node.share * per_share)
    })
}

/// Whether a Poisson count is within five standard deviations, with room for the long tail of a small mean.
fn is_plausible(count: usize, mean: f64) -> bool {
    (count as f64 - mean).abs() <= 5.0 * (mean.sqrt() + 1.0)
}
