//! The warnings about how a run has turned out. What is known before the start is rejected instead
//! (`scenario::doubts`).

use std::collections::HashSet;

use super::assumptions::unmet_by_optimal;
use super::highlights::Highlights;
use super::traffic::TrafficPeriods;
use crate::model::topology::Topology;
use crate::scenario::Scenario;
use crate::scenario::observations::{BlockSize, Observations};

/// A block with less free space than this is full: the largest background payment would not fit.
const FULL_MARGIN: usize = 700;
/// With a longer median delay, as a fraction of the block time, many blocks are found before a tie
/// has reached their miners.
const MAX_DELAY_WITH_GAMMA: f64 = 0.05;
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
    let mut known = HashSet::new();
    let noted = (highlights.0.iter()).filter(|entry| entry.is_warning && known.insert(&entry.text));
    let mut warnings: Vec<_> = noted.map(|entry| entry.text.clone()).collect();
    warnings.extend(traffic.shortfall());
    warnings.extend(scenario.inputs.warnings.iter().cloned());
    if seen.has_unpublished_lead() {
        warnings.push(
            "the run ended before an attacker had published its lead; the results count \
             its private chain as the best chain"
                .to_owned(),
        );
    }
    let model = &scenario.config.model;
    let delays = seen.arrival_delays.quantile(0.5).zip(scenario.config.block_time);
    let part = delays.map_or(0.0, |(delay, interval)| delay / interval.as_secs_f64());
    if model.gamma.is_some() && part > MAX_DELAY_WITH_GAMMA {
        warnings.push(format!(
            "the median delay is {:.0} % of the block time, so the revenue depends on the delays \
             as well as on gamma; raise block_time to isolate the effect of gamma",
            100.0 * part
        ));
    }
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
    let Some(BlockSize { bytes: largest, transactions }) = seen.largest else {
        return warnings;
    };
    let is_empty = transactions <= 1 && model.block_size.is_none();
    let limit = scenario.config.chain.max_block_size as usize;
    let is_set = (scenario.parameters.keys()).any(|key| key.ends_with("max_block_size"));
    if (is_set || varies_block_size) && (is_empty || largest + FULL_MARGIN < limit) {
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

pub(super) fn has_limited_link(Scenario { config, .. }: &Scenario) -> bool {
    let mut of_links = config.links.iter().flat_map(|(_, link)| link.bandwidth);
    let is_replaced = matches!(&config.topology, Topology::Edges(edges) if edges.len() == of_links.clone().count());
    config.link.bandwidth.is_some() && !is_replaced || of_links.any(|bits| bits.0.is_some())
}
