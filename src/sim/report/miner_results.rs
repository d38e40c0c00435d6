//! The measurements of each miner: its stale rate, and its revenue as a fraction and per hour.

use super::assumptions::{Conditions, OF_REVENUE};
use super::measurement::{
    Measurement, Prominence, REVENUE_PER_HOUR_PREFIX, REVENUE_PREFIX, STALE_RATE_PREFIX, Unit,
};
use super::miners::miners;
use super::sampling::Sampling;
use super::theory;
use crate::model::chain::{BITCOIN_PERIOD, Retargeting};
use crate::scenario::Scenario;
use crate::scenario::earnings::Phase;
use crate::scenario::strategy::Kind;

/// With more miners than this, the terminal shows none of them.
const MAX_FEATURED: usize = 10;

/// The blocks per hour that the only attacker earns before and after Bitcoin's first retarget, if it is
/// selfish. The retarget makes up for the stale blocks.
fn selfish_per_hour(scenario: &Scenario) -> Option<[f64; 2]> {
    let ([role], config) = (&scenario.attackers[..], &scenario.config) else {
        return None;
    };
    let share = config.nodes[role.node - 1].share;
    let revenue = theory::selfish_revenue(share, config.model.known_gamma().unwrap_or(0.0));
    let intended = revenue * 3_600.0 / config.block_time?.as_secs_f64();
    // Bitcoin times one interval too few, and divides by that random time. Each costs one block.
    let after = intended * f64::from(BITCOIN_PERIOD - 2) / f64::from(BITCOIN_PERIOD);
    (matches!(role.kind, Kind::Selfish) && share < 0.5)
        .then(|| [intended * theory::selfish_main_fraction(share), after])
}

pub(super) fn measure(run: &Conditions<'_>, sampling: &Sampling<'_>) -> Vec<Measurement> {
    let (scenario, seen, tally) = (run.scenario, run.seen, run.tally);
    let (config, mut all) = (&scenario.config, Vec::new());
    let is_few = miners(config, seen).count() <= MAX_FEATURED;
    let prominence = |is_featured: bool, otherwise| match is_featured && is_few {
        true => Prominence::Featured,
        false => otherwise,
    };
    let mut shares = config.nodes.iter().map(|node| node.share);
    let is_unequal = shares.any(|share| (share - config.nodes[0].share).abs() > 1e-9);
    let is_compared = scenario.attackers.is_empty() && is_unequal;
    for miner in miners(config, seen) {
        let (name, node) = (miner.name, *miner.nodes.start());
        let (is_attacker, revenue) = (!seen.is_public(node), tally.revenue_of(node));
        all.push(Measurement {
            prominence: prominence(is_compared, Prominence::Miner),
            ..sampling.stale_rate(
                format!("{STALE_RATE_PREFIX}{name}"),
                format!("Stale rate of {name}"),
                tally.stale_rate_of(node),
            )
        });
        all.push(Measurement {
            prominence: prominence(is_attacker && scenario.attackers.len() > 1, Prominence::Miner),
            ..sampling.of_cycles(
                format!("{REVENUE_PREFIX}{name}"),
                format!("Revenue of {name}"),
                revenue.clone(),
            )
        });
        let per_hour = |key: String, when: &str, phase, prominence| {
            let label = format!("Main-chain blocks of {name}{when}");
            let rate = sampling.of_cycles(key, label, tally.revenue_per_hour(node, phase));
            Measurement {
                unit: Unit::PerHour,
                prominence,
                ..sampling.timed(rate, Some(&revenue), phase)
            }
        };
        let key = format!("{REVENUE_PER_HOUR_PREFIX}{name}");
        all.push(per_hour(key, "", None, Prominence::Miner));
        if config.retargeting != Retargeting::Bitcoin {
            continue;
        }
        let theory = selfish_per_hour(scenario).filter(|_| is_attacker);
        let shown = prominence(is_attacker || is_compared, Prominence::Listed);
        for (word, phase) in [("before", Phase::BeforeRetarget), ("after", Phase::AfterRetarget)] {
            let key = format!("revenue_per_hour_{word}_retarget.{name}");
            let rate = per_hour(key, &format!(" {word} the first retarget"), Some(phase), shown);
            all.push(run.attach(rate, OF_REVENUE, || Some(theory?[phase as usize])));
        }
    }
    all
}
