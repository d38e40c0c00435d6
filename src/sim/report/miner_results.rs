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
/// Shares that differ by no more than this are equal.
const SHARE_TOLERANCE: f64 = 1e-9;

/// The blocks per hour that the only attacker earns before or after Bitcoin's first retarget, if it
/// is selfish. The retarget makes up for the stale blocks.
fn selfish_per_hour(scenario: &Scenario, phase: Phase) -> Option<f64> {
    let config = &scenario.config;
    let [role] = &scenario.attackers[..] else {
        return None;
    };
    let share = config.nodes[role.node - 1].share;
    let has_formula = matches!(role.kind, Kind::Selfish) && share < 0.5;
    if !has_formula {
        return None;
    }

    let revenue = theory::selfish_revenue(share, config.model.known_gamma().unwrap_or(0.0));
    let intended = revenue * 3_600.0 / config.block_time?.as_secs_f64();
    Some(match phase {
        Phase::BeforeRetarget => intended * theory::selfish_main_fraction(share),
        // Two effects each lower the rate by one block per period. Bitcoin measures one interval
        // too few in a period, and the mean of the reciprocal of that random time exceeds the
        // reciprocal of its mean.
        Phase::AfterRetarget => {
            intended * f64::from(BITCOIN_PERIOD - 2) / f64::from(BITCOIN_PERIOD)
        }
    })
}

/// Returns the measurements of every miner. With Bitcoin's retargeting, they include the revenue
/// per hour before and after the first retarget.
pub(super) fn measure(run: &Conditions<'_>, sampling: &Sampling<'_>) -> Vec<Measurement> {
    let Conditions { scenario, seen, tally, .. } = *run;
    let config = &scenario.config;
    let has_few_miners = miners(config, seen).count() <= MAX_FEATURED;
    let featured_if = |is_of_interest: bool, otherwise| {
        if is_of_interest && has_few_miners { Prominence::Featured } else { otherwise }
    };
    let has_unequal_shares = config
        .nodes
        .iter()
        .any(|node| (node.share - config.nodes[0].share).abs() > SHARE_TOLERANCE);
    let compares_honest_miners = scenario.attackers.is_empty() && has_unequal_shares;

    let mut measurements = Vec::new();
    for miner in miners(config, seen) {
        let name = miner.name;
        let node = *miner.nodes.start();
        let is_attacker = !seen.is_public(node);
        let revenue = tally.revenue_of(node);
        measurements.push(Measurement {
            prominence: featured_if(compares_honest_miners, Prominence::Miner),
            ..sampling.stale_rate(
                format!("{STALE_RATE_PREFIX}{name}"),
                format!("Stale rate of {name}"),
                tally.stale_rate_of(node),
            )
        });
        measurements.push(Measurement {
            prominence: featured_if(is_attacker && scenario.attackers.len() > 1, Prominence::Miner),
            ..sampling.of_cycles(
                format!("{REVENUE_PREFIX}{name}"),
                format!("Revenue of {name}"),
                revenue.clone(),
            )
        });

        let per_hour = |key: String, label: String, phase: Option<Phase>| {
            let rate = sampling.of_cycles(key, label, tally.revenue_per_hour(node, phase));
            Measurement { unit: Unit::PerHour, ..sampling.timed(rate, Some(&revenue), phase) }
        };
        let key = format!("{REVENUE_PER_HOUR_PREFIX}{name}");
        let whole_run = per_hour(key, format!("Main-chain blocks of {name}"), None);
        measurements.push(Measurement { prominence: Prominence::Miner, ..whole_run });
        if config.retargeting != Retargeting::Bitcoin {
            continue;
        }

        let prominence = featured_if(is_attacker || compares_honest_miners, Prominence::Listed);
        for (when, phase) in [("before", Phase::BeforeRetarget), ("after", Phase::AfterRetarget)] {
            let key = format!("revenue_per_hour_{when}_retarget.{name}");
            let label = format!("Main-chain blocks of {name} {when} the first retarget");
            let rate = Measurement { prominence, ..per_hour(key, label, Some(phase)) };
            let theory = || if is_attacker { selfish_per_hour(scenario, phase) } else { None };
            measurements.push(run.attach(rate, OF_REVENUE, theory));
        }
    }
    measurements
}
