//! What a sample cannot show about its own error: the effects of a run's start and end, of
//! retargeting, and of the differences between repeats (`docs/reference/statistics.md`).

use serde::{Deserialize, Serialize};

use crate::statistics::{Level, Sample, ratio_margins};

/// From this many repeats on, their scatter alone gives the interval. Student's interval is then at
/// most 15 % wider than with a known variance.
const MANY_RUNS: usize = 10;
/// Fewer random networks than this are too often alike by chance.
const MIN_NETWORKS: usize = 5;

/// The corrections that turn a sample's own confidence interval into one for the long-run value.
/// The default corrects nothing.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Uncertainty {
    /// The variance of the value, as a multiple of the variance that the sample shows.
    pub(super) variance: f64,
    /// The bias that the end of the run can cause, in standard errors.
    pub(super) end_bias: f64,
    /// The bias that its start can cause, as a fraction of the value.
    pub(super) start_bias: f64,
    /// Whether each repeat has a network of its own.
    pub(super) has_random_network: bool,
    /// The [`Sample::totals`] of each repeat. It is empty for a single run.
    #[serde(skip)]
    pub(super) runs: Vec<[f64; 2]>,
}

impl Default for Uncertainty {
    fn default() -> Self {
        Self {
            variance: 1.0,
            end_bias: 0.0,
            start_bias: 0.0,
            has_random_network: false,
            runs: Vec::new(),
        }
    }
}

impl Uncertainty {
    /// The uncertainty of the merged samples of several repeats. Repeats shrink the standard error,
    /// but not the biases.
    pub(super) fn pooled<'a>(runs: impl Iterator<Item = (&'a Self, &'a Sample)> + Clone) -> Self {
        let sum = |term: fn(&Self) -> f64| runs.clone().map(|(run, _)| term(run)).sum::<f64>();
        let count = runs.clone().count() as f64;
        Self {
            variance: sum(|run| run.variance) / count,
            end_bias: sum(|run| run.end_bias.powi(2)).sqrt(),
            start_bias: sum(|run| run.start_bias) / count,
            has_random_network: runs.clone().any(|(run, _)| run.has_random_network),
            runs: runs.map(|(_, sample)| sample.totals()).collect(),
        }
    }

    /// The distances from the value to the ends of its interval, by chance alone.
    fn margins(&self, sample: &Sample, level: Level) -> Option<[f64; 2]> {
        let value = sample.value()?;
        // `within` comes from the variation within the runs. With enough repeats, the scatter
        // between the runs gives a second estimate, which replaces it or can widen it.
        let within = sample.interval(level)?.map(|end| (end - value).abs() * self.variance.sqrt());
        let min_runs = if self.has_random_network { 2 } else { MANY_RUNS };
        if self.runs.len() < min_runs {
            return Some(within);
        }

        let [below, above] = ratio_margins(self.runs.iter().map(|run| (*run, 1)), level);
        let scatter_suffices = self.runs.len() >= MANY_RUNS && !sample.is_sparse() && below > 0.0;
        if scatter_suffices {
            return Some([below, above]);
        }
        let [below_within, above_within] = within;
        Some([below_within.max(below), above_within.max(above)])
    }

    /// The biases from the start and from the end, in the unit of the value.
    fn biases(&self, sample: &Sample) -> Option<[f64; 2]> {
        let error = sample.standard_error()? * self.variance.sqrt();
        Some([self.start_bias * sample.value()?, self.end_bias * error])
    }

    /// The interval for the long-run value, from the root mean square of chance and bias.
    pub(super) fn interval(&self, sample: &Sample, level: Level) -> Option<[f64; 2]> {
        let value = sample.value()?;
        let [start_bias, end_bias] = self.biases(sample)?;
        let bias = level.z().powi(2) * (start_bias * start_bias + end_bias * end_bias);
        let [below, above] =
            self.margins(sample, level)?.map(|margin| (margin * margin + bias).sqrt());
        let most = match sample {
            Sample::Proportion { .. } => 1.0,
            _ => f64::INFINITY,
        };
        Some([(value - below).max(0.0), (value + above).min(most)])
    }

    /// Returns why the interval may contain the true value less often than its confidence level
    /// says, or `None` if it is reliable.
    pub(super) fn doubt(&self, sample: &Sample) -> Option<&'static str> {
        let [below, above] = self.margins(sample, Level::P95)?;
        let [start_bias, end_bias] = self.biases(sample)?;
        let error = (below + above) / (2.0 * Level::P95.z());
        if end_bias > error {
            Some(
                "Each run ends in the middle of a fork or a trial, which can bias the result by more \
                 than chance does. Use fewer and longer runs, or end a race by its trials.",
            )
        } else if start_bias > error {
            Some(
                "The time until the difficulty had adjusted biases the result by more than chance \
                 does. Make each run longer.",
            )
        } else if self.has_random_network && (2..MIN_NETWORKS).contains(&self.runs.len()) {
            Some("Each repeat has a random network of its own. Use at least --repeat 5.")
        } else {
            None
        }
    }
}
