//! Chooses the measurements of a run, and the theory that applies to each.
//!
//! A theory is a formula's prediction for a measurement. A find is the discovery of a block, and γ
//! is the fraction of the honest hash rate that builds on the attacker's block in a tie.

use serde::{Deserialize, Serialize};

use super::assumptions::{
    Conditions, OF_GAMMA, OF_INTERVAL, OF_RACE, OF_REVENUE, OF_SHARE, OF_STALE_RATE,
};
use super::comparison::{self, Comparison};
use super::limits::GIVEN_TIES;
use super::measurement::{
    GAMMA, MEAN_INTERVAL, MODEL_AGREEMENT, Measurement, Prominence, REORG_RATE_PREFIX, REVENUE,
    SHARE_PREFIX, TRAFFIC_RATE, Unit, find, headline,
};
use super::miners::miners;
use super::sampling::Sampling;
use super::traffic::TrafficPeriods;
use super::{miner_results, theory};
use crate::model::action::Action;
use crate::model::config::BackendKind;
use crate::scenario::Scenario;
use crate::scenario::observations::Observations;
use crate::scenario::strategy::Kind;
use crate::statistics::{Level, Sample};

/// The agreement with the simulator that an idle machine reaches.
const GOOD_AGREEMENT: f64 = 0.95;

/// The measurements of one run, and the comparison of its main result with the theory.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Analysis {
    /// All measurements, with the main result first. A run that mines only on request has at most
    /// two: its traffic, and its agreement with the simulator.
    pub measurements: Vec<Measurement>,
    /// The formula for the main result, if a theory applies to it.
    pub(super) comparison: Option<Comparison>,
}

impl Analysis {
    /// Measures a run from its observations. The result is empty unless the nodes mined
    /// continuously.
    pub fn new(scenario: &Scenario, seen: &Observations) -> Self {
        let config = &scenario.config;
        let mines = config.mining
            || scenario.actions().any(|action| *action == Action::Mining { on: true });
        let Some(block_time) = config.block_time.filter(|_| mines) else {
            return Self::default();
        };
        let tally = &seen.tally();
        let run = Conditions { scenario, seen, tally, block_time: block_time.as_secs_f64() };
        let sampling = Sampling::new(scenario, seen, tally);

        let (mut measurements, comparison) = main_results(&run, &sampling);
        measurements.push(mean_interval(&run, &sampling));
        measurements.extend(shares_of_finds(&run));
        measurements.extend(measured_gamma(&run));
        measurements.extend(miner_results::measure(&run, &sampling));
        measurements.extend(reorg_rates(&run, &sampling));
        for measurement in &mut measurements {
            measurement.uncertainty.has_random_network = scenario.has_random_network;
            if scenario.given_finds.is_some() {
                measurement.rule_out_repeats();
            }
        }

        let main_result = &measurements[0];
        let comparison = comparison.filter(|_| main_result.theory.is_some());
        Self { measurements, comparison }
    }

    /// Adds the rate of the background payments, if there were any.
    pub fn with_traffic(mut self, traffic: &TrafficPeriods, backend: BackendKind) -> Self {
        let Some((sample, set_rate)) = traffic.achieved() else {
            return self;
        };
        let mut achieved = Measurement {
            counts: "payment".into(),
            theory: Some(set_rate),
            ..Measurement::new(TRAFFIC_RATE, "Traffic achieved", Unit::PerSecond, sample)
        };
        // The simulator sends at exactly the set rate, so the measurement has no uncertainty. The
        // duration is set to what the counted payments took, to avoid an error from rounding down.
        if backend == BackendKind::Simulator
            && let Sample::Rate { count, seconds } = &mut achieved.sample
        {
            *seconds = *count as f64 / set_rate;
            achieved.uncertainty.variance = 0.0;
        }
        self.measurements.push(achieved);
        self
    }

    /// Adds the fraction of a real run's blocks to which the simulator has given the same parent.
    pub fn with_agreement(mut self, agreement: Option<Sample>) -> Self {
        if let Some(sample) = agreement {
            let label = "Blocks with the same parent in the simulator";
            self.measurements.push(Measurement::fraction(MODEL_AGREEMENT, label, sample));
        }
        self
    }

    /// The main result of the run, if it has one.
    pub(crate) fn headline(&self) -> Option<&Measurement> {
        headline(&self.measurements)
    }

    /// Says how well the simulator has reproduced a real run and, if badly, what can explain that.
    pub(crate) fn cross_check(&self, is_overloaded: bool) -> Option<String> {
        let agreement = find(&self.measurements, MODEL_AGREEMENT)?;
        let is_poor = agreement.sample.value()? < GOOD_AGREEMENT;
        let cause = if !is_poor {
            ""
        } else if is_overloaded {
            " The machine was overloaded, which explains the low value: the nodes took longer \
             than the model assumes."
        } else {
            " The lab detected no overload, but other programs may have delayed the nodes. If \
             the value stays low on an idle machine, the run depends on something that the \
             model leaves out, or the delays in [model] do not fit this machine."
        };
        Some(format!(
            "From the same finds, the simulator gives {} of the blocks the same parent.{cause}",
            agreement.value()
        ))
    }

    /// Says whether the main result agrees with its theory and, if not, what was measured that
    /// accounts for the difference.
    pub(crate) fn explanation(&self) -> Option<String> {
        let result = self.headline()?;
        let comparison = self.comparison.as_ref()?;
        let theory = result.format(result.theory);
        let interval = result.interval();
        if let Some(reason) = result.too_few_samples() {
            return Some(format!(
                "There are too few samples to test the theory, {theory}. {reason}"
            ));
        }
        if result.agrees()? {
            return Some(format!(
                "The theory, {theory}, lies inside the 95 % interval, {interval}."
            ));
        }
        let mut sentences =
            vec![format!("The theory, {theory}, lies outside the 95 % interval, {interval}.")];
        if let Some(adjusted) = comparison.adjusted {
            let position = match result.contains(adjusted, Level::P95) {
                Some(true) => "lies inside the interval",
                _ => "is outside the interval too",
            };
            let inputs = &comparison.inputs;
            let adjusted = result.format(adjusted);
            sentences
                .push(format!("With {inputs}, the formula gives {adjusted}, which {position}."));
        }
        sentences.extend(comparison.remark.clone());
        Some(sentences.join(" "))
    }
}

fn mean_interval(run: &Conditions<'_>, sampling: &Sampling<'_>) -> Measurement {
    let sample = Sample::Mean(run.tally.intervals);
    let interval = Measurement::new(MEAN_INTERVAL, "Mean block interval", Unit::Seconds, sample);
    run.attach(sampling.timed_finds(interval), OF_INTERVAL, || Some(run.block_time))
}

/// Each miner's fraction of the blocks that were found.
fn shares_of_finds(run: &Conditions<'_>) -> impl Iterator<Item = Measurement> {
    let config = &run.scenario.config;
    miners(config, run.seen).map(move |miner| {
        let share = Measurement::fraction(
            format!("{SHARE_PREFIX}{}", miner.name),
            format!("Blocks found by {}", miner.name),
            Sample::proportion(miner.blocks_found(run.seen), run.seen.found),
        );
        run.attach(share, OF_SHARE, || miner.share(config))
    })
}

/// The fraction of the ties that the only attacker has won.
fn measured_gamma(run: &Conditions<'_>) -> Option<Measurement> {
    let [role] = &run.scenario.attackers[..] else {
        return None;
    };
    // The ties of the other strategies include blocks that they never published.
    if !matches!(role.kind, Kind::Selfish | Kind::LeadStubborn | Kind::EqualForkStubborn) {
        return None;
    }
    let label = "Ties won by the selfish block, γ";
    let gamma = Measurement {
        counts: "tie".into(),
        ..Measurement::fraction(GAMMA, label, run.tally.contests.gamma())
    };
    Some(run.attach(gamma, OF_GAMMA, || run.scenario.config.model.known_gamma()))
}

/// The rate of the reorg events that reach each depth.
fn reorg_rates(run: &Conditions<'_>, sampling: &Sampling<'_>) -> impl Iterator<Item = Measurement> {
    run.tally.reorg_rates().map(move |(depth, sample)| {
        let label = format!("Reorg events of depth {depth} or more");
        let key = format!("{REORG_RATE_PREFIX}{depth}");
        let rate = if depth < run.scenario.least_reorg_depth() {
            Measurement {
                too_short: Some(GIVEN_TIES.to_owned()),
                ..Measurement::fraction(key, label, Sample::proportion(0, 0))
            }
        } else {
            sampling.stale_rate(key, label, sample)
        };
        Measurement { prominence: Prominence::Reorgs, ..rate }
    })
}

/// The results of the attackers and then the stale rate, with the formula for the first of them.
fn main_results(
    run: &Conditions<'_>,
    sampling: &Sampling<'_>,
) -> (Vec<Measurement>, Option<Comparison>) {
    let Conditions { scenario, seen, tally, block_time } = *run;
    let config = &scenario.config;
    let shares: Vec<_> = config.nodes.iter().map(|node| node.share).collect();
    let stale_rate =
        sampling.stale_rate("stale_rate".into(), "Stale rate".into(), tally.stale_rate.clone());
    let revenue = |label| sampling.of_cycles(REVENUE, label, tally.revenue.clone());
    let success_rate = || Measurement {
        counts: "trial".into(),
        ..sampling.of_cycles("success_rate", "Successful attacks", seen.success_rate())
    };

    let role = match &scenario.attackers[..] {
        [] => {
            let formula = comparison::stale(seen, tally, &shares, run.link_delay(), block_time);
            let result = run.attach(stale_rate, OF_STALE_RATE, || Some(formula.theory()));
            return (vec![result], Some(formula));
        }
        [role] => role,
        several => {
            let races = several.iter().any(|role| role.kind.is_race()).then(success_rate);
            let others = [revenue("Revenue of all attackers"), stale_rate];
            return (races.into_iter().chain(others).collect(), None);
        }
    };

    let share = shares[role.node - 1];
    let gamma = config.model.known_gamma().unwrap_or(0.0);
    let with_theory = |label| {
        run.attach(revenue(label), OF_REVENUE, || theory::revenue(&role.kind, share, gamma))
    };
    let (result, formula) = match role.kind {
        Kind::Race { confirmations, give_up } => {
            let formula = comparison::race(seen, tally, role.node, share, confirmations, give_up);
            (run.attach(success_rate(), OF_RACE, || Some(formula.theory())), Some(formula))
        }
        Kind::Selfish => (
            with_theory("Selfish miner's revenue"),
            Some(comparison::selfish(seen, tally, role.node, share, gamma)),
        ),
        _ => (with_theory("Attacker's revenue"), None),
    };
    (vec![result, stale_rate], formula)
}
