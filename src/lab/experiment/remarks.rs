//! Remarks on flags that are valid, but may not do what the user expects.

use quarry_sim::report::sweep::Point;
use quarry_sim::scenario::Scenario;

/// Says that `--set time` will have no effect, because another limit of `[end]` comes first.
pub(super) fn earlier_end(scenario: &Scenario) -> Option<String> {
    let is_set = |key: &str| scenario.parameters.contains_key(key);
    let earlier = scenario.limit_before_time();
    let (key, limit) = earlier.filter(|_| is_set("time") || is_set("end.time"))?;
    Some(format!(
        "a run ends at the first limit of [end], and {key} = {limit} will probably come before \
         the time; raise it with --set end.{key}=N"
    ))
}

/// Says that the repeats of one swept seed use other swept seeds.
pub(super) fn reused_seeds(points: &[Point], repeat: usize) -> Option<String> {
    let mut seeds = Vec::from_iter(points.iter().map(|point| point.scenario.config.seed));
    seeds.sort_unstable();
    let mut pairs = seeds.windows(2);
    let pair = pairs.find(|pair| (1..repeat as u64).contains(&(pair[1] - pair[0])))?;
    Some(format!(
        "each repeat adds 1 to the seed, so a repeat of seed {} is the same run as seed {}; use \
         either --repeat or several seeds",
        pair[0], pair[1]
    ))
}
