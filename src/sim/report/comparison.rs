//! The theory of a run's main result, evaluated with the assumed and with the measured inputs.
//!
//! A find is the discovery of a block. An attacker's share of the hash rate is q or α, as in the
//! cited papers, and γ is the fraction of the honest hash rate that builds on its block in a tie.

use serde::{Deserialize, Serialize};

use super::measurement::{GAMMA, Unit};
use super::theory;
use crate::scenario::observations::Observations;
use crate::scenario::tally::Tally;
use crate::statistics::Sample;

/// Number of points on a curve of the theory.
const CURVE_POINTS: u32 = 50;
/// The curve of a measured γ would cover that of the assumed one if they were closer than this.
const MIN_PLOTTED_GAMMA: f64 = 0.001;

/// A measured quantity that the theory takes as given.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Factor {
    pub(super) key: String,
    pub(super) label: String,
    pub(super) unit: Unit,
    pub(super) measured: Option<f64>,
    pub(super) assumed: Option<f64>,
}

impl Factor {
    fn fraction(
        key: &str,
        label: impl Into<String>,
        measured: Option<f64>,
        assumed: Option<f64>,
    ) -> Self {
        Self { key: key.to_owned(), label: label.into(), unit: Unit::Fraction, measured, assumed }
    }

    fn seconds(key: &str, label: &str, measured: Option<f64>, assumed: f64) -> Self {
        Self { unit: Unit::Seconds, ..Self::fraction(key, label, measured, Some(assumed)) }
    }

    /// A result that is calculated from the run, and for which the theory assumes no value.
    fn calculated(key: &str, label: &str, value: Option<f64>) -> Self {
        Self::fraction(key, label, value, None)
    }

    /// An effect that the theory assumes not to exist.
    fn neglected(key: &str, label: impl Into<String>, measured: Option<f64>) -> Self {
        Self::fraction(key, label, measured, Some(0.0))
    }
}

/// The theory of the main result, and how this run departed from its assumptions.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Comparison {
    pub(super) formula: Formula,
    pub(super) factors: Vec<Factor>,
    /// The formula's value for the measured factors.
    pub(super) adjusted: Option<f64>,
    /// The measured factors that went into `adjusted`, in words.
    pub(super) inputs: String,
    /// A measured cause that the formula has no place for.
    pub(super) remark: Option<String>,
    /// The formula's input in this run (a delay or a share), and so its position on the plot's
    /// horizontal axis.
    pub(super) position: f64,
    /// The γ that the theory of a selfish miner assumes.
    #[serde(default)]
    pub(super) gamma: f64,
}

/// A published formula, with the inputs that are fixed along its curve.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Formula {
    /// The stale rate as a function of the delay. `others` is the probability that two blocks have
    /// different miners, and `block_time` is in seconds.
    Stale { others: f64, block_time: f64 },
    /// The success rate of a double-spend attack, as a function of the attacker's share.
    Race { confirmations: u32 },
    /// A selfish miner's revenue, as a function of its share.
    Selfish,
}

impl Formula {
    /// Where the formula comes from, and what it assumes.
    pub(super) const fn source(self) -> &'static str {
        match self {
            Self::Stale { .. } => {
                "The stale rate is about x/(1+x), with x = (1 − Σ share²) · delay/interval. The \
                 delay is the link's latency with the time for a hop and for validation."
            }
            Self::Race { .. } => {
                "Rosenfeld, “Analysis of hashrate-based double-spending” (2014). The attacker starts \
                 with one pre-mined block, must get ahead of the public chain, and never gives up."
            }
            Self::Selfish => {
                "Eyal and Sirer, “Majority is not enough” (2014). Revenue is the selfish miner's \
                 fraction of the main chain. The model has no delays."
            }
        }
    }

    /// The name and the unit of the input along which the formula is plotted.
    pub(super) const fn axis(self) -> (&'static str, Unit) {
        match self {
            Self::Stale { .. } => ("Latency with hop and validation", Unit::Seconds),
            Self::Race { .. } => ("The attacker's share, q", Unit::Fraction),
            Self::Selfish => ("The selfish miner's share, α", Unit::Fraction),
        }
    }

    /// Evaluates the formula. Only that of a selfish miner uses `gamma`.
    pub(super) fn at(self, input: f64, gamma: f64) -> f64 {
        match self {
            Self::Stale { others, block_time } => theory::stale_rate(others, input, block_time),
            Self::Race { confirmations } => theory::race_success(input, confirmations, None),
            Self::Selfish => theory::selfish_revenue(input, gamma),
        }
    }
}

type Curve = Vec<(f64, f64)>;

impl Comparison {
    /// The value that follows from the scenario's parameters.
    pub(super) fn theory(&self) -> f64 {
        self.formula.at(self.position, self.gamma)
    }

    /// The named curves to plot. The first is the theory, and the others are for orientation.
    /// `gamma` is the measured γ of a selfish miner.
    pub(super) fn curves(&self, gamma: Option<f64>) -> Vec<(String, Curve)> {
        let end = match self.formula {
            // At a tiny latency, the usual range would leave the measurements in a corner.
            Formula::Stale { block_time, .. } if self.position > 0.0 => {
                (2.0 * self.position).max((block_time / 4.0).min(20.0 * self.position))
            }
            Formula::Stale { block_time, .. } => block_time / 4.0,
            _ => self.position.max(0.5),
        };
        let assumed = curve(end, |input| self.formula.at(input, self.gamma));
        if self.formula != Formula::Selfish {
            return vec![("Theory".to_owned(), assumed)];
        }
        let mut curves = Vec::new();
        if let Some(gamma) = gamma
            && (gamma - self.gamma).abs() >= MIN_PLOTTED_GAMMA
        {
            let name = format!("Theory at the measured γ = {}", Unit::Fraction.format(gamma));
            curves.push((name, curve(end, |alpha| theory::selfish_revenue(alpha, gamma))));
        }
        curves.push((format!("Theory, γ = {}", self.gamma), assumed));
        curves.push(("Honest mining".to_owned(), curve(end, |alpha| alpha)));
        curves
    }
}

/// Samples `formula` at evenly spaced inputs from 0 to `end`.
fn curve(end: f64, formula: impl Fn(f64) -> f64) -> Curve {
    let xs = (0..=CURVE_POINTS).map(|index| end * f64::from(index) / f64::from(CURVE_POINTS));
    xs.map(|x| (x, formula(x))).collect()
}

/// Compares the run with the theoretical stale rate of a mesh.
pub(super) fn stale(
    seen: &Observations,
    tally: &Tally,
    shares: &[f64],
    assumed_delay: f64,
    block_time: f64,
) -> Comparison {
    let delay = seen.switch_delays.mean();
    let interval = tally.intervals.mean();
    let measured = delay.zip(interval);
    let others = theory::other_miners(shares);
    Comparison {
        formula: Formula::Stale { others, block_time },
        factors: vec![
            Factor::seconds(
                "delay",
                "Mean delay until another node mines on a new block",
                delay,
                assumed_delay,
            ),
            Factor::seconds("interval", "Mean block interval", interval, block_time),
        ],
        adjusted: measured.map(|(delay, interval)| theory::stale_rate(others, delay, interval)),
        inputs: format!(
            "the measured delay of {} and the measured interval of {}",
            Unit::Seconds.format(delay),
            Unit::Seconds.format(interval)
        ),
        remark: measured.map(|(delay, interval)| {
            let part = Unit::Fraction.format(delay / interval);
            if delay > interval / 3.0 {
                format!("The delay is {part} of the interval, too much for this approximation.")
            } else {
                format!(
                    "The delay is {part} of the interval, and the formula is an approximation \
                     that can be wrong by about that fraction of its result."
                )
            }
        }),
        position: assumed_delay,
        gamma: 0.0,
    }
}

/// Compares the run with the theoretical success rate of a double-spending attacker at `node`. It
/// has the share `q`, and abandons a race when it is `give_up` blocks behind.
pub(super) fn race(
    seen: &Observations,
    tally: &Tally,
    node: usize,
    q: f64,
    confirmations: u32,
    give_up: u32,
) -> Comparison {
    let measured = seen.share(node).value();
    let formula = |q| theory::race_success(q, confirmations, None);
    let limited = |q| theory::race_success(q, confirmations, Some(give_up));
    let ideal = tally.ideal_race.as_ref().and_then(|race| race.success_rate());
    let loss = format!("Success lost by giving up {give_up} blocks behind (calculated)");
    Comparison {
        formula: Formula::Race { confirmations },
        factors: vec![
            Factor::fraction("q", "The attacker's share of the blocks found, q", measured, Some(q)),
            Factor::neglected("give_up_loss", loss, Some(formula(q) - limited(q))),
            Factor::calculated(
                "success_without_delays",
                "Success of the same sequence of finds without delays (calculated)",
                ideal,
            ),
        ],
        adjusted: measured.map(limited),
        inputs: format!(
            "the measured share of {} and a give-up depth of {give_up} blocks",
            Unit::Fraction.format(measured)
        ),
        remark: ideal.map(|ideal| {
            format!(
                "The formula has no delays. Without them, the same sequence of finds would have \
                 won {} of its trials.",
                Unit::Fraction.format(ideal)
            )
        }),
        position: q,
        gamma: 0.0,
    }
}

/// Compares the run with the theoretical revenue of a selfish miner.
pub(super) fn selfish(
    seen: &Observations,
    tally: &Tally,
    node: usize,
    alpha: f64,
    assumed_gamma: f64,
) -> Comparison {
    let contests = &tally.contests;
    let measured = seen.share(node).value();
    let gamma = contests.gamma().value();
    let replayed = tally.ideal_selfish.revenue(gamma.unwrap_or(0.0));
    let selfish_blocks = seen.node(node).map_or(0, |node| node.found);
    let natural = Sample::proportion(contests.late_honest, seen.found - selfish_blocks).value();
    let late = Sample::proportion(contests.late_selfish, selfish_blocks).value();
    let percent = |value| Unit::Fraction.format(value);
    let ties = format!(
        "Ties in which honest miners built on the selfish block, γ ({} of {})",
        contests.ties_won, contests.ties
    );
    Comparison {
        formula: Formula::Selfish,
        factors: vec![
            Factor::fraction(
                "alpha",
                "The selfish miner's share of the blocks found, α",
                measured,
                Some(alpha),
            ),
            Factor::fraction(GAMMA, ties, gamma, Some(assumed_gamma)),
            Factor::neglected(
                "natural_stale_rate",
                "Honest blocks found after an honest rival (natural stale rate)",
                natural,
            ),
            Factor::neglected("late_blocks", "Selfish blocks found after an honest rival", late),
            Factor::calculated(
                "revenue_without_delays",
                "Revenue of the same sequence of finds without delays (calculated)",
                replayed,
            ),
        ],
        adjusted: measured.map(|alpha| theory::selfish_revenue(alpha, gamma.unwrap_or(0.0))),
        inputs: format!(
            "the measured α of {} and γ of {}",
            percent(measured),
            percent(gamma.or(Some(0.0)))
        ),
        remark: Some(format!(
            "Because of delays, {} of the honest and {} of the selfish blocks were found after \
             an honest rival. Without delays, the same sequence of finds would have earned {}.",
            percent(natural),
            percent(late),
            percent(replayed)
        )),
        position: alpha,
        gamma: assumed_gamma,
    }
}
