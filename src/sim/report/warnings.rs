//! The warnings that a run may not have measured what the user intended.

use std::collections::HashSet;

use super::assumptions::unmet_by_optimal;
use super::highlights::Highlights;
use super::traffic::TrafficPeriods;
use crate::model::config::{Model, Relay};
use crate::model::topology::Topology;
use crate::model::values::LinkShape;
use crate::scenario::Scenario;
use crate::scenario::condition::Metric;
use crate::scenario::observations::Observations;

/// A block with less free space than this is full: the largest background payment would not fit.
const FULL_MARGIN: usize = 700;
/// With a longer median delay, as a fraction of the block time, many blocks are found before a tie
/// has reached their miners.
const MAX_DELAY_WITH_GAMMA: f64 = 0.05;
/// That of the simulator's clock, in seconds.
const RESOLUTION: f64 = 1e-6;
const NEAR_LOWEST_DIFFICULTY: f64 = 1.0 / 200.0;

/// Returns the distinct warnings of a run: those of the lab, then those about settings that did
/// not have their effect. `varies_block_size` says whether other runs have another limit.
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
    if model.gamma.is_some() && !scenario.has_given_ties() {
        warnings.push(
            "gamma had no effect, because no node has a strategy that forces ties".to_owned(),
        );
    }
    if scenario.has_given_ties() && scenario.tests(Metric::Reorgs) {
        warnings.push(
            "a condition counts reorgs, but a given gamma causes other reorgs than a network with \
             that γ has"
                .to_owned(),
        );
    }
    let unlinked = scenario.attackers.len() - model.linked_attackers.len();
    let has_links = seen.numbered().count() > unlinked + 1;
    if seen.found > 0 && !has_links && scenario.config.link != LinkShape::default() {
        warnings.push(
            "latency, jitter and bandwidth had no effect, because links exist only between honest \
             nodes; an attacker has the reaction_delay of [model], unless it has `linked = true`"
                .to_owned(),
        );
    }
    let delays = seen
        .arrival_delays
        .quantile(0.5)
        .zip(scenario.config.block_time);
    let part = delays.map_or(0.0, |(delay, interval)| delay / interval.as_secs_f64());
    if model.gamma.is_some() && part > MAX_DELAY_WITH_GAMMA {
        warnings.push(format!(
            "the median delay is {:.0} % of the block time, so the revenue depends on the delays \
             as well as on gamma; raise block_time to isolate the effect of gamma",
            100.0 * part
        ));
    }
    if unlinked > 0 && (scenario.config.placement.is_some() || !model.bandwidths.is_empty()) {
        warnings.push(
            "regions and bandwidths do not apply to an attacker, which exchanges blocks with all \
             its `peers` at once, unless it has `linked = true`"
                .to_owned(),
        );
    }
    warnings.extend(unmet_by_optimal(scenario, seen).map(|assumed| {
        format!("other strategies can earn more than `optimal`, because it assumes {assumed}")
    }));
    let forces_ties = scenario.attackers.iter().any(|role| !role.kind.is_race());
    if forces_ties
        && model.known_gamma().is_none()
        && model.reaction.is_zero()
        && delays.is_some_and(|(delay, _)| delay <= RESOLUTION)
    {
        warnings.push(
            "without any delay, the order of simultaneous messages decides the ties, which says \
             nothing about a real network; set gamma or a latency"
                .to_owned(),
        );
    }
    if seen.retargets() && seen.tip_difficulty() < NEAR_LOWEST_DIFFICULTY {
        warnings.push(
            "the difficulty ended near its lower limit of 1/256, so it may not have restored the \
             block time"
                .to_owned(),
        );
    }
    warnings.extend(of_model(scenario).map(str::to_owned));
    let Some((largest, transactions)) = seen.largest else {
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

/// The warnings about settings of the model that need another setting.
fn of_model(scenario: &Scenario) -> impl Iterator<Item = &'static str> {
    let (config, model, default) = (&scenario.config, &scenario.config.model, Model::default());
    let is_unlimited =
        !has_limited_link(scenario) && scenario.is_steady() && model.bandwidths.is_empty();
    let changed = config
        .links
        .iter()
        .map(|(_, link)| link.applied_to(config.link));
    let mut shapes = changed.chain(config.links.is_empty().then_some(config.link));
    let warnings = [
        (
            model.miss_rate > 0.0 && model.relay != Relay::Compact,
            "miss_rate had no effect, because relay is not \"compact\"",
        ),
        (
            model.miss_size != default.miss_size && model.miss_rate == 0.0,
            "miss_size had no effect, because miss_rate is 0",
        ),
        (
            model.reaction > default.reaction && scenario.attackers.is_empty(),
            "reaction_delay had no effect, because no node has a strategy",
        ),
        (
            model.block_size.is_some() && is_unlimited,
            "block_size delayed no block, because no link or node has a bandwidth",
        ),
        (
            config.placement.is_none() && shapes.any(|shape| shape.jitter > shape.latency),
            "jitter exceeds latency and so raises the mean delay, because no delay is negative",
        ),
    ];
    warnings
        .into_iter()
        .filter_map(|(applies, text)| applies.then_some(text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::config::BackendKind;
    use crate::scenario::Source;

    #[test]
    fn setting_is_named_until_what_it_needs_is_set() {
        let warnings = |text: &str| -> Vec<_> {
            let source = Source {
                name: "test".to_owned(),
                text: format!("end.blocks = 1\n{text}").into(),
            };
            of_model(&Scenario::for_repeat(&source, &[], &[], BackendKind::Simulator, 0).unwrap())
                .collect()
        };
        for (setting, needed) in [
            ("model.miss_rate = 0.5", "model.relay = 'compact'"),
            (
                "model.miss_size = 0.5",
                "model.relay = 'compact'\nmodel.miss_rate = 0.5",
            ),
            (
                "model.reaction_delay = '1s'",
                "node = [{}, {}, { strategy = 'selfish' }]",
            ),
            ("model.block_size = '1MB'", "model.upload = '8mbit'"),
            ("network.jitter = '1s'", "network.latency = '1s'"),
        ] {
            let (key, found) = (setting.split(['.', ' ']).nth(1).unwrap(), warnings(setting));
            assert!(found.len() == 1 && found[0].starts_with(key), "{found:?}");
            assert_eq!(warnings(&format!("{setting}\n{needed}")), [""; 0]);
        }
    }
}
