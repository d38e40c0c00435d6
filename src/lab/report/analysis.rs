//! A run's measurements beside their theory, and the measured causes of a difference.

use std::collections::HashMap;

use serde_json::{Value, json};

use super::measurement::{Measurement, Unit};
use super::theory;
use super::traffic::TrafficPeriods;
use crate::lab::model::action::Action;
use crate::lab::model::topology::Topology;
use crate::lab::scenario::Scenario;
use crate::lab::scenario::observations::{Find, Observations};
use crate::lab::scenario::strategy::Kind;
use crate::lab::statistics::{Level, Sample};

/// Number of points on a curve of the theory.
const CURVE_POINTS: u32 = 50;

/// The keys of the measurements that the pages look for.
pub(super) const GAMMA: &str = "gamma";
pub(super) const MEAN_INTERVAL: &str = "mean_interval";
pub(super) const REVENUE: &str = "revenue";
pub(super) const SHARE_PREFIX: &str = "share.";
pub(super) const TRAFFIC_RATE: &str = "traffic_rate";

/// A measured quantity that the theory takes as given.
#[derive(Debug, Clone)]
pub(super) struct Factor {
    pub(super) key: &'static str,
    pub(super) label: String,
    pub(super) unit: Unit,
    pub(super) measured: Option<f64>,
    pub(super) assumed: Option<f64>,
}

impl Factor {
    fn fraction(
        key: &'static str,
        label: impl Into<String>,
        measured: Option<f64>,
        assumed: Option<f64>,
    ) -> Self {
        Self {
            key,
            label: label.into(),
            unit: Unit::Fraction,
            measured,
            assumed,
        }
    }
}

/// The theory of the main result, and how this run departed from its assumptions.
#[derive(Debug, Clone)]
pub(super) struct Comparison {
    /// Where the formula comes from, and what it assumes.
    pub(super) source: &'static str,
    pub(super) factors: Vec<Factor>,
    /// The formula's value for the measured factors.
    pub(super) adjusted: Option<f64>,
    /// The measured factors that went into `adjusted`, in words.
    inputs: String,
    /// A measured cause that the formula has no place for.
    remark: Option<String>,
    /// The horizontal axis of the theory's plot, and this run's position on it.
    pub(super) axis: (&'static str, Unit, f64),
    /// Named curves. The first is the theory, and the others are for orientation.
    curves: Vec<(&'static str, Curve)>,
}

type Curve = Vec<(f64, f64)>;

impl Comparison {
    /// The named curves to plot, the theory first. `gamma` is the measured γ of a selfish miner.
    pub(super) fn curves(&self, gamma: Option<f64>) -> Vec<(String, Curve)> {
        let measured = gamma.filter(|gamma| *gamma > 0.0).map(|gamma| {
            let alphas = self.curves[0].1.iter().map(|(alpha, _)| *alpha);
            let points = alphas.map(|alpha| (alpha, theory::selfish_revenue(alpha, gamma)));
            let name = format!(
                "Theory at the measured γ = {}",
                Unit::Fraction.format(gamma)
            );
            (name, points.collect())
        });
        let assumed =
            (self.curves.iter()).map(|(name, points)| ((*name).to_owned(), points.clone()));
        measured.into_iter().chain(assumed).collect()
    }
}

fn curve(end: f64, formula: impl Fn(f64) -> f64) -> Curve {
    let xs = (0..=CURVE_POINTS).map(|index| end * f64::from(index) / f64::from(CURVE_POINTS));
    xs.map(|x| (x, formula(x))).collect()
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Analysis {
    /// The main result comes first. A run that mines only on request has none but its traffic.
    pub(super) measurements: Vec<Measurement>,
    pub(super) comparison: Option<Comparison>,
}

impl Analysis {
    pub(crate) fn new(scenario: &Scenario, seen: &Observations) -> Self {
        let config = &scenario.config;
        let actions = || scenario.steps.iter().flat_map(|step| &step.action);
        let mines = config.mining || actions().any(|action| *action == Action::Mining { on: true });
        let Some(block_time) = config.block_time.filter(|_| mines) else {
            return Self::default();
        };
        let block_time = block_time.as_secs_f64();
        // A theory applies only while the timeline leaves its parameters alone.
        let has_fixed_rates = actions().all(|action| {
            matches!(
                action,
                Action::Traffic { .. } | Action::Cut { .. } | Action::Heal {} | Action::Link(_)
            )
        });
        let is_steady = actions().all(|action| matches!(action, Action::Traffic { .. }));
        let shares: Vec<_> = config.nodes.iter().map(|node| node.share).collect();
        let stale_rate = Measurement::fraction("stale_rate", "Stale rate", seen.stale_rate());
        let (mut measurements, theory) = match &scenario.attacker {
            Some(role) => {
                let share = shares[role.node - 1];
                let (result, theory) = match role.kind {
                    Kind::Race {
                        confirmations,
                        give_up,
                    } => race(seen, role.node, share, confirmations, give_up),
                    Kind::Selfish => selfish(seen, role.node, share),
                };
                (vec![result, stale_rate], Some(theory))
            }
            None => {
                let is_mesh = config.topology == Topology::Mesh
                    && config.links.is_empty()
                    && shares.len() > 1;
                // The formula has one fixed delay. Jitter changes it, because data stays in order and
                // the fastest path wins; with a bandwidth, it depends on the block.
                let has_fixed_delay =
                    config.link.jitter.is_zero() && config.link.bandwidth.is_none();
                let latency = config.link.latency.as_secs_f64();
                (
                    vec![stale_rate],
                    (is_mesh && has_fixed_delay).then(|| stale(seen, &shares, latency, block_time)),
                )
            }
        };
        let (value, comparison) = theory.filter(|_| is_steady).unzip();
        measurements[0].theory = value;
        measurements.push(Measurement {
            unit: Unit::Seconds,
            theory: has_fixed_rates.then_some(block_time),
            ..Measurement::fraction(MEAN_INTERVAL, "Mean block interval", seen.mean_interval())
        });
        measurements.extend(seen.numbered().map(|(number, node)| Measurement {
            theory: shares.get(number - 1).copied().filter(|_| has_fixed_rates),
            ..Measurement::fraction(
                format!("{SHARE_PREFIX}{}", node.name),
                format!("Blocks found by {}", node.name),
                seen.share(number),
            )
        }));
        let selfish = scenario
            .attacker
            .iter()
            .filter(|role| role.kind == Kind::Selfish);
        measurements.extend(selfish.map(|role| Measurement {
            counts: "tie",
            ..Measurement::fraction(
                GAMMA,
                "Ties won by the selfish block, γ",
                Contests::count(seen, role.node).gamma(),
            )
        }));
        Self {
            measurements,
            comparison,
        }
    }

    /// Adds the rate of the background payments, if there were any.
    pub(crate) fn with_traffic(mut self, traffic: &TrafficPeriods) -> Self {
        let achieved = traffic.achieved().map(|(sample, set)| Measurement {
            unit: Unit::PerSecond,
            counts: "payment",
            theory: Some(set),
            ..Measurement::fraction(TRAFFIC_RATE, "Traffic achieved", sample)
        });
        self.measurements.extend(achieved);
        self
    }

    pub(crate) fn headline(&self) -> Option<&Measurement> {
        self.measurements.first()
    }

    /// Says whether the main result agrees with its theory and, if not, what was measured that
    /// accounts for the difference.
    pub(crate) fn explanation(&self) -> Option<String> {
        let (result, comparison) = (self.headline()?, self.comparison.as_ref()?);
        let (theory, interval) = (result.unit.format(result.theory), result.interval());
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
        let mut sentences = vec![format!(
            "The theory, {theory}, lies outside the 95 % interval, {interval}."
        )];
        if let Some(adjusted) = comparison.adjusted {
            let verdict = match result.sample.contains(adjusted, Level::P95) {
                Some(true) => "lies inside the interval",
                _ => "is outside the interval too",
            };
            let (inputs, adjusted) = (&comparison.inputs, result.unit.format(adjusted));
            sentences.push(format!(
                "With {inputs}, the formula gives {adjusted}, which {verdict}."
            ));
        }
        sentences.extend(comparison.remark.clone());
        Some(sentences.join(" "))
    }

    pub(super) fn comparison_json(&self) -> Option<Value> {
        let (result, comparison) = (self.headline()?, self.comparison.as_ref()?);
        let factors = comparison.factors.iter().map(|factor| {
            (
                factor.key.to_owned(),
                json!({ "measured": factor.measured, "assumed": factor.assumed }),
            )
        });
        let adjusted = comparison.adjusted;
        Some(json!({
            "measurement": result.key,
            "factors": serde_json::Map::from_iter(factors),
            "adjusted_theory": adjusted,
            "adjusted_theory_in_interval_99": adjusted.and_then(|value| result.sample.contains(value, Level::P99)),
            "explanation": self.explanation(),
            "adjusted_theory_in_interval_95": adjusted.and_then(|value| result.sample.contains(value, Level::P95)),
        }))
    }
}

fn stale(seen: &Observations, shares: &[f64], latency: f64, block_time: f64) -> (f64, Comparison) {
    let (delay, interval) = (seen.switch_delays.mean(), seen.mean_interval().value());
    let seconds = |key, label: &str, measured, assumed| Factor {
        unit: Unit::Seconds,
        ..Factor::fraction(key, label, measured, Some(assumed))
    };
    let formula = |delay| theory::stale_rate(shares, delay, block_time);
    let comparison = Comparison {
        source: "The stale rate is about x/(1+x), with x = (1 − Σ share²) · delay/interval. The formula takes the link's latency as the delay, and holds in a mesh while x is small.",
        factors: vec![
            seconds(
                "delay",
                "Mean delay until another node mines on a new block",
                delay,
                latency,
            ),
            seconds("interval", "Mean block interval", interval, block_time),
        ],
        adjusted: delay
            .zip(interval)
            .map(|(delay, interval)| theory::stale_rate(shares, delay, interval)),
        inputs: format!(
            "the measured delay of {}, which includes validation, and the measured interval of {}",
            Unit::Seconds.format(delay),
            Unit::Seconds.format(interval)
        ),
        remark: delay
            .zip(interval)
            .filter(|(delay, interval)| *delay > interval / 3.0)
            .map(|(delay, interval)| {
                let part = Unit::Fraction.format(delay / interval);
                format!("The delay is {part} of the interval, too much for this approximation.")
            }),
        axis: ("Link latency", Unit::Seconds, latency),
        curves: vec![(
            "Theory",
            curve((2.0 * latency).max(block_time / 4.0), formula),
        )],
    };
    (formula(latency), comparison)
}

fn race(
    seen: &Observations,
    node: usize,
    q: f64,
    confirmations: u32,
    give_up: u32,
) -> (Measurement, (f64, Comparison)) {
    let result = Measurement {
        counts: "trial",
        ..Measurement::fraction("success_rate", "Successful attacks", seen.success_rate())
    };
    let measured = seen.share(node).value();
    let formula = |q| theory::race_success(q, confirmations, None);
    let limited = |q| theory::race_success(q, confirmations, Some(give_up));
    let loss = format!("Success lost by giving up {give_up} blocks behind (calculated)");
    let comparison = Comparison {
        source: "Rosenfeld, “Analysis of hashrate-based double-spending” (2014). The attacker starts with one pre-mined block, must get ahead of the public chain, and never gives up.",
        factors: vec![
            Factor::fraction(
                "q",
                "The attacker's share of the blocks found, q",
                measured,
                Some(q),
            ),
            Factor::fraction(
                "give_up_loss",
                loss,
                Some(formula(q) - limited(q)),
                Some(0.0),
            ),
        ],
        adjusted: measured.map(limited),
        inputs: format!(
            "the measured share of {} and a give-up depth of {give_up} blocks",
            Unit::Fraction.format(measured)
        ),
        remark: None,
        axis: ("The attacker's share, q", Unit::Fraction, q),
        curves: vec![("Theory", curve(q.max(0.5), formula))],
    };
    (result, (formula(q), comparison))
}

/// A selfish miner's revenue in a run of `finds` blocks.
pub(crate) fn selfish_revenue(sample: Sample, alpha: f64, finds: usize) -> Measurement {
    let too_short = match theory::selfish_min_blocks(alpha) {
        Some(least) if finds >= least => None,
        Some(least) => Some(format!(
            "At this share, each run needs {least} blocks. A shorter run tends to miss the long leads, so its interval is too narrow."
        )),
        None => Some(
            "With half of the hash rate or more, a lead need never end, so no run is long enough."
                .to_owned(),
        ),
    };
    Measurement {
        too_short,
        ..Measurement::fraction(REVENUE, "Selfish miner's revenue", sample)
    }
}

fn selfish(seen: &Observations, node: usize, alpha: f64) -> (Measurement, (f64, Comparison)) {
    let result = selfish_revenue(seen.revenue(node), alpha, seen.finds.len());
    let contests = Contests::count(seen, node);
    let measured = seen.share(node).value();
    let gamma = contests.gamma().value();
    let finders = seen.finds.iter().map(|find| find.miner == node);
    let replayed = theory::selfish_replay(finders, gamma.unwrap_or(0.0));
    let own = seen.node(node).map_or(0, |node| node.found);
    let natural = Sample::proportion(contests.late_honest, seen.finds.len() - own).value();
    let late = Sample::proportion(contests.late_own, own).value();
    let percent = |value| Unit::Fraction.format(value);
    let ties = format!(
        "Ties in which honest miners built on the selfish block, γ ({} of {})",
        contests.ties_won, contests.ties
    );
    let end = alpha.max(0.5);
    let comparison = Comparison {
        source: "Eyal and Sirer, “Majority is not enough” (2014), with γ = 0. Revenue is the selfish miner's fraction of the main chain. The model has no delays.",
        factors: vec![
            Factor::fraction(
                "alpha",
                "The selfish miner's share of the blocks found, α",
                measured,
                Some(alpha),
            ),
            Factor::fraction(GAMMA, ties, gamma, Some(0.0)),
            Factor::fraction(
                "natural_stale_rate",
                "Honest blocks found after an honest rival (natural stale rate)",
                natural,
                Some(0.0),
            ),
            Factor::fraction(
                "late_blocks",
                "Selfish blocks found after an honest rival",
                late,
                Some(0.0),
            ),
            Factor::fraction(
                "revenue_without_delays",
                "Revenue of the same sequence of finds without delays (calculated)",
                replayed,
                None,
            ),
        ],
        adjusted: measured.map(|alpha| theory::selfish_revenue(alpha, gamma.unwrap_or(0.0))),
        inputs: format!(
            "the measured α of {} and γ of {}",
            percent(measured),
            percent(gamma.or(Some(0.0)))
        ),
        remark: Some(format!(
            "Because of delays, {} of the honest and {} of the selfish blocks were found after an honest rival. Without delays, the same sequence of finds would have earned {}.",
            percent(natural),
            percent(late),
            percent(replayed)
        )),
        axis: ("The selfish miner's share, α", Unit::Fraction, alpha),
        curves: vec![
            (
                "Theory, γ = 0",
                curve(end, |alpha| theory::selfish_revenue(alpha, 0.0)),
            ),
            ("Honest mining", curve(end, |alpha| alpha)),
        ],
    };
    (result, (theory::selfish_revenue(alpha, 0.0), comparison))
}

/// How the blocks of a selfish miner met those of the honest miners.
#[derive(Debug, Default)]
struct Contests {
    /// Heights at which both had a block, and an honest miner found the next.
    ties: usize,
    /// The ties in which that block built on the selfish miner's.
    ties_won: usize,
    /// Blocks found at a height that already had an honest block.
    late_honest: usize,
    late_own: usize,
}

impl Contests {
    const fn gamma(&self) -> Sample {
        Sample::proportion(self.ties_won, self.ties)
    }

    fn count(seen: &Observations, attacker: usize) -> Self {
        let mut contests = Self::default();
        // Whether each height has had an honest block and a selfish block so far.
        let mut heights: HashMap<u32, [bool; 2]> = HashMap::new();
        for Find { block, miner, .. } in &seen.finds {
            let (height, is_own) = (seen.tree.height(*block), *miner == attacker);
            let below = heights.get(&height.saturating_sub(1)).copied();
            let here = heights.entry(height).or_default();
            if here[0] {
                *if is_own {
                    &mut contests.late_own
                } else {
                    &mut contests.late_honest
                } += 1;
            }
            if !is_own && *here == [false; 2] && below == Some([true; 2]) {
                let parent = seen
                    .tree
                    .parent(*block)
                    .and_then(|parent| seen.blocks[parent].find);
                contests.ties += 1;
                contests.ties_won += usize::from(parent.is_some_and(|find| find.miner == attacker));
            }
            here[usize::from(is_own)] = true;
        }
        contests
    }
}
