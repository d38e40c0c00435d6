//! The warnings that a run may not have measured what the user intended.

use std::collections::HashSet;

use super::highlights::Highlights;
use super::traffic::TrafficPeriods;
use crate::lab::scenario::Scenario;
use crate::lab::scenario::observations::Observations;

/// A block with less free space than this is full: the largest background payment would not fit.
const FULL_MARGIN: usize = 700;

/// Returns the distinct warnings of a run: those of the lab, then those about settings that did
/// not have their effect. `varies_block_size` says whether other runs have another limit.
pub(crate) fn warnings(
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
    if seen.has_unpublished_lead() {
        warnings.push(
            "the run ended before the selfish miner had published its lead; the results count \
             its private chain as the best chain"
                .to_owned(),
        );
    }
    let Some((largest, transactions)) = seen.largest else {
        return warnings;
    };
    let is_empty = transactions <= 1;
    let limit = scenario.config.chain.max_block_size as usize;
    let is_set = (scenario.parameters.keys()).any(|key| key.ends_with("max_block_size"));
    if (is_set || varies_block_size) && (is_empty || largest + FULL_MARGIN < limit) {
        warnings.push(format!(
            "no block was full, so max_block_size had no effect: the limit is {limit} bytes, \
             and the largest block has {largest}; raise `traffic` to fill the blocks"
        ));
    }
    if is_empty && scenario.config.link.bandwidth.is_some() {
        warnings.push(format!(
            "every block was empty, so the bandwidth delayed blocks of at most {largest} bytes; \
             raise `traffic` to fill the blocks"
        ));
    }
    warnings
}
