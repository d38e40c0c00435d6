//! The warnings about how a run has turned out. What is known before the start is rejected instead
//! (`scenario::doubts`).

use itertools::Itertools;

use super::assumptions::unmet_by_optimal;
use super::highlights::Highlights;
use super::traffic::TrafficPeriods;
use crate::model::topology::Topology;
use crate::model::values::Bandwidth;
use crate::scenario::Scenario;
use crate::scenario::observations::{BlockSize, Observations};

/// A block with less free space than this is full: the largest background payment would not fit.
const FULL_MARGIN: usize = 700;
/// The longest median delay, as a fraction of the block time, at which a given γ (the attacker's
/// chance to win a tie) decides the ties alone. With more, many blocks are found before a tie has
/// reached their miners.
const MAX_DELAY_WITH_GAMMA: f64 = 0.05;
/// A difficulty below this multiple of the first is close to its lower limit of 1/256.
const NEAR_LOWEST_DIFFICULTY: f64 = 1.0 / 200.0;

/// Returns the distinct warnings of a run: those of the lab, and then those that follow from its
/// observations. `varies_block_size` says whether other runs have another limit.
pub fn warnings(
    scenario: &Scenario,
    seen: &Observations,
    highlights: &Highlights,
    traffic: &TrafficPeriods,
    varies_block_size: bool,
) -> Vec<String> {
    let mut warnings: Vec<String> = highlights
        .entries
        .iter()
        .filter(|entry| entry.is_warning)
        .map(|entry| &entry.text)
        .unique()
        .cloned()
        .collect();
    warnings.extend(traffic.shortfall());
    warnings.extend(scenario.inputs.warnings.iter().cloned());
    if seen.has_unpublished_lead() {
        warnings.push(
            "the run ended before an attacker had published its lead; the results count \
             its private chain as the best chain"
                .to_owned(),
        );
    }
    warnings.extend(delay_with_gamma(scenario, seen));
    warnings.extend(unmet_by_optimal(scenario, seen).map(|assumed| {
        format!("other strategies can earn more than `optimal`, because it assumes {assumed}")
    }));
    if seen.retargets() && seen.tip_difficulty() < NEAR_LOWEST_DIFFICULTY {
        warnings.push(
            "the difficulty ended near its lower limit of 1/256, so it may not have restored the \
             block time"
                .to_owned(),
        );
    }
    if let Some(largest) = seen.largest {
        warnings.extend(small_blocks(scenario, largest, varies_block_size));
    }
    warnings
}

/// Warns if the delays are too long for a given γ to decide the ties alone.
fn delay_with_gamma(scenario: &Scenario, seen: &Observations) -> Option<String> {
    let config = &scenario.config;
    let relative_delay = seen.arrival_delays.quantile(0.5)? / config.block_time?.as_secs_f64();
    (config.model.gamma.is_some() && relative_delay > MAX_DELAY_WITH_GAMMA).then(|| {
        format!(
            "the median delay is {:.0} % of the block time, so the revenue depends on the delays \
             as well as on gamma; raise block_time to isolate the effect of gamma",
            100.0 * relative_delay
        )
    })
}

/// Warns of the settings that had little effect, because even the largest block was small.
fn small_blocks(scenario: &Scenario, largest: BlockSize, varies_block_size: bool) -> Vec<String> {
    let BlockSize { bytes: largest, transactions } = largest;
    let limit = scenario.config.chain.max_block_size as usize;
    // An empty block has only its coinbase transaction.
    let is_empty = transactions <= 1 && scenario.config.model.block_size.is_none();
    let is_full = !is_empty && largest + FULL_MARGIN >= limit;
    let is_limit_set = scenario.parameters.keys().any(|key| key.ends_with("max_block_size"));

    let mut warnings = Vec::new();
    if (is_limit_set || varies_block_size) && !is_full {
        warnings.push(format!(
            "no block was full, so max_block_size had no effect: the limit is {limit} bytes, \
             and the largest block has {largest}; raise `traffic` to fill the blocks"
        ));
    }
    if is_empty && has_limited_link(scenario) {
        warnings.push(format!(
            "every block was empty, so the bandwidth delayed blocks of at most {largest} bytes; \
             raise `traffic` to fill the blocks"
        ));
    }
    warnings
}

/// Whether any link starts with a limited bandwidth.
pub(super) fn has_limited_link(scenario: &Scenario) -> bool {
    let config = &scenario.config;
    let overrides = || config.links.iter().filter_map(|(_, link)| link.bandwidth);
    // The default bandwidth is unused if every listed link overrides it.
    let is_default_unused =
        matches!(&config.topology, Topology::Edges(edges) if edges.len() == overrides().count());
    let is_limited_by_default = config.link.bandwidth.is_some() && !is_default_unused;
    is_limited_by_default || overrides().any(|Bandwidth(bits)| bits.is_some())
}
