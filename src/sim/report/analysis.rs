//! Chooses the measurements of a run, and the theory that applies to each.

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

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Analysis {
    /// The main result comes first. A run that mines only on request has none but its traffic
    /// and its agreement with the simulator.
    pub measurements: Vec<Measurement>,
    pub(super) comparison: Option<Comparison>,
}

impl Analysis {
    pub fn new(scenario: &Scenario, seen: &Observations) -> Self {
        let config = &scenario.config;
        let mut actions = scenario.actions();
        let mines = config.mining || actions.any(|action| *action == Action::Mining { on: true });
        let Some(block_time) = config.block_time.filter(|_| mines) else {
            return Self::default();
        };
        let (block_time, tally) = (block_time.as_secs_f64(), &seen.tally());
        let run = Conditions { scenario, seen, tally, block_time };
        let sampling = Sampling::new(scenario, seen, tally);
        let (mut measurements, comparison) = main_results(&run, &sampling);
        let interval = Measurement {
            unit: Unit::Seconds,
            ..Measurement::fraction(
                MEAN_INTERVAL,
                "Mean block interval",
                Sample::Mean(tally.intervals),
            )
        };
        let interval = sampling.timed(interval, None, None);
        measurements.push(run.attach(interval, OF_INTERVAL, || Some(block_time)));
        measurements.extend(miners(config, seen).map(|miner| {
            let share = Measurement::fraction(
                format!("{SHARE_PREFIX}{}", miner.name),
                format!("Blocks found by {}", miner.name),
                Sample::proportion(miner.found(seen), seen.found),
            );
            run.attach(share, OF_SHARE, || miner.share(config))
        }));
        // The ties of the other strategies include blocks that they never published.
        if let [role] = &scenario.attackers[..]
            && let Kind::Selfish | Kind::LeadStubborn | Kind::EqualForkStubborn = role.kind
        {
            let label = "Ties won by the selfish block, γ";
            let gamma = Measurement {
                counts: "tie".into(),
                ..Measurement::fraction(GAMMA, label, tally.contests.gamma())
            };
            measurements.push(run.attach(gamma, OF_GAMMA, || config.model.known_gamma()));
        }
        measurements.extend(miner_results::measure(&run, &sampling));
        measurements.extend(tally.reorg_rates().map(|(depth, sample)| {
            let label = format!("Reorg events of depth {depth} or more");
            let key = format!("{REORG_RATE_PREFIX}{depth}");
            let rate = if depth < scenario.least_reorg_depth() {
                Measurement {
                    too_short: Some(GIVEN_TIES.to_owned()),
                    ..Measurement::fraction(key, label, Sample::proportion(0, 0))
                }
            } else {
                sampling.stale_rate(key, label, sample)
            };
            Measurement { prominence: Prominence::Reorgs, ..rate }
        }));
        for measurement in &mut measurements {
            measurement.uncertainty.has_random_network = scenario.has_random_network;
            if scenario.given_finds.is_some() {
                measurement.rule_out_repeats();
            }
        }
        Self { comparison: comparison.filter(|_| measurements[0].theory.is_some()), measurements }
    }

    /// Adds the rate of the background payments, if there were any.
    pub fn with_traffic(mut self, traffic: &TrafficPeriods, backend: BackendKind) -> Self {
        let Some((sample, set)) = traffic.achieved() else {
            return self;
        };
        let mut achieved = Measurement {
            unit: Unit::PerSecond,
            counts: "payment".into(),
            theory: Some(set),
            ..Measurement::fraction(TRAFFIC_RATE, "Traffic achieved", sample)
        };
        // The simulator keeps the rate exactly, so the time of its whole payments is known.
        if let (BackendKind::Simulator, Sample::Rate { count, seconds }) =
            (backend, &mut achieved.sample)
        {
            (*seconds, achieved.uncertainty.variance) = (*count as f64 / set, 0.0);
        }
        self.measurements.push(achieved);
        self
    }

    /// Adds the fraction of a real run's blocks to which the simulator has given the same parent.
    pub fn with_agreement(mut self, agreement: Option<Sample>) -> Self {
        let label = "Blocks with the same parent in the simulator";
        (self.measurements)
            .extend(agreement.map(|sample| Measurement::fraction(MODEL_AGREEMENT, label, sample)));
        self
    }

    pub(crate) fn headline(&self) -> Option<&Measurement> {
        headline(&self.measurements)
    }

    /// Says how well the simulator has reproduced a real run and, if badly, what can explain that.
    pub(crate) fn cross_check(&self, is_overloaded: bool) -> Option<String> {
        let agreement = find(&self.measurements, MODEL_AGREEMENT)?;
        let cause = match (agreement.sample.value()? < GOOD_AGREEMENT, is_overloaded) {
            (false, _) => "",
            (true, true) => {
                " The machine was overloaded, which explains the low value: the nodes took longer \
                 than the model assumes."
            }
            (true, false) => {
                " The lab detected no overload, but other programs may have delayed the nodes. If \
                 the value stays low on an idle machine, the run depends on something that the \
                 model leaves out, or the delays in [model] do not fit this machine."
            }
        };
        Some(format!(
            "From the same finds, the simulator gives {} of the blocks the same parent.{cause}",
            agreement.value()
        ))
    }

    /// Says whether the main result agrees with its theory and, if not, what was measured that
    /// accounts for the difference.
    pub(crate) fn explanation(&self) -> Option<String> {
        let (result, comparison) = (self.headline()?, self.comparison.as_ref()?);
        let (theory, interval) = (result.format(result.theory), result.interval());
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
            let verdict = match result.contains(adjusted, Level::P95) {
                Some(true) => "lies inside the interval",
                _ => "is outside the interval too",
            };
            let (inputs, adjusted) = (&comparison.inputs, result.format(adjusted));
            sentences
                .push(format!("With {inputs}, the formula gives {adjusted}, which {verdict}."));
        }
        sentences.extend(comparison.remark.clone());
        Some(sentences.join(" "))
    }
}

/// The results of the attackers and then the stale rate, with the formula for the first of them.
fn main_results(
    run: &Conditions<'_>,
    sampling: &Sampling<'_>,
) -> (Vec<Measurement>, Option<Comparison>) {
    let (config, seen, tally) = (&run.scenario.config, run.seen, run.tally);
    let shares: Vec<_> = config.nodes.iter().map(|node| node.share).collect();
    let stale_rate =
        sampling.stale_rate("stale_rate".into(), "Stale rate".into(), tally.stale_rate.clone());
    let revenue = |label| sampling.of_cycles(REVENUE, label, tally.revenue.clone());
    let success_rate = || Measurement {
        counts: "trial".into(),
        ..sampling.of_cycles("success_rate", "Successful attacks", seen.success_rate())
    };
    let role = match &run.scenario.attackers[..] {
        [] => {
            let formula = comparison::stale(seen, tally, &shares, run.link_delay(), run.block_time);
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
    let (share, gamma) = (shares[role.node - 1], config.model.known_gamma().unwrap_or(0.0));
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
