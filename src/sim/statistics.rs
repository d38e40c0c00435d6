//! Estimates with confidence intervals: proportions, means, rates and quantiles.
//!
//! Many outcomes in a run are correlated: the blocks of one fork become stale together. A run is
//! therefore split into cycles, each of which ends when all miners agree on the tip, and the cycles
//! serve as the independent samples. In a proportion, a hit is an outcome that counts towards the
//! numerator, such as a stale block among all blocks.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// To test a theory, the 95 % interval of a proportion must be no wider than the proportion itself,
/// which takes about 16 hits. That limit is clamped to these two bounds.
const MIN_WIDTH_LIMIT: f64 = 0.01;
const MAX_WIDTH_LIMIT: f64 = 0.2;
/// The widest 95 % interval of a mean or a rate that still tests a theory, as a fraction of the
/// estimate. This takes about 100 block intervals.
const MAX_RELATIVE_WIDTH: f64 = 0.4;
/// Fewer values or cycles than this can happen to be close together, and so look precise.
const MIN_VALUES: u64 = 30;

/// Buckets per factor of e in a [`Histogram`], for a resolution of 0.5 %.
const BUCKETS_PER_E: f64 = 200.0;

/// The smallest duration that a [`Histogram`] distinguishes, in seconds.
const SMALLEST_DURATION: f64 = 1e-6;
const SECONDS_PER_HOUR: f64 = 3_600.0;

/// A confidence level.
#[derive(Debug, Clone, Copy)]
pub enum Level {
    P95,
    P99,
}

impl Level {
    /// The two-sided quantile of the normal distribution.
    pub const fn z(self) -> f64 {
        match self {
            Self::P95 => 1.959_964,
            Self::P99 => 2.575_829,
        }
    }

    /// The two-sided quantile of Student's t distribution.
    fn t(self, degrees: u64) -> f64 {
        // The tabulated values for 1 to 5 degrees of freedom.
        let exact = match self {
            Self::P95 => [12.706, 4.303, 3.182, 2.776, 2.571],
            Self::P99 => [63.657, 9.925, 5.841, 4.604, 4.032],
        };
        if let Some(value) = exact.get(degrees.saturating_sub(1) as usize) {
            return *value;
        }
        // The Cornish-Fisher expansion is within 0.3 % from six degrees of freedom.
        let z = self.z();
        let n = degrees as f64;
        z + (z.powi(3) + z) / (4.0 * n)
            + (5.0 * z.powi(5) + 16.0 * z.powi(3) + 3.0 * z) / (96.0 * n.powi(2))
            + (3.0 * z.powi(7) + 19.0 * z.powi(5) + 17.0 * z.powi(3) - 15.0 * z)
                / (384.0 * n.powi(3))
    }
}

/// The running sums from which a mean and its variance follow.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Moments {
    count: u64,
    sum: f64,
    squares: f64,
}

impl Moments {
    pub fn add(&mut self, value: f64) {
        self.count += 1;
        self.sum += value;
        self.squares += value * value;
    }

    /// Adds the observed part of a duration that had not ended when the run did. It adds to the
    /// sums but not to the count, as usual for a censored observation.
    pub(crate) fn add_unfinished(&mut self, seconds: f64) {
        self.sum += seconds;
        self.squares += seconds * seconds;
    }

    pub(crate) fn mean(&self) -> Option<f64> {
        (self.count > 0).then(|| self.sum / self.count as f64)
    }

    /// Half the width of the mean's interval, which needs two values.
    fn margin(&self, level: Level) -> Option<f64> {
        if self.count < 2 {
            return None;
        }
        let n = self.count as f64;
        let variance = (self.squares - self.sum * self.sum / n).max(0.0) / (n - 1.0);
        Some(level.t(self.count - 1) * (variance / n).sqrt())
    }

    fn merge(&mut self, other: &Self) {
        self.count += other.count;
        self.sum += other.sum;
        self.squares += other.squares;
    }
}

/// The running sums of the yields of independent cycles. A yield is a count, such as the blocks
/// that a miner earned in the cycle. Cycles that yield nothing can be left out.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Flow {
    count: u64,
    squares: f64,
    /// The sum of each yield times the seconds of its cycle.
    products: f64,
}

impl Flow {
    /// Adds a cycle that lasted `seconds` and yielded `count`.
    pub fn add(&mut self, count: usize, seconds: f64) {
        self.count += count as u64;
        self.squares += count as f64 * count as f64;
        self.products += count as f64 * seconds;
    }

    /// Half the width of Student's interval for the yield per second, by the ratio estimator. It is
    /// at least that of a single yield, so that a flow of 0 does not look certain.
    fn margin(&self, durations: &Moments, level: Level) -> Option<f64> {
        if durations.count < 2 {
            return None;
        }
        let n = durations.count as f64;
        let rate = self.count as f64 / durations.sum;
        let squares = self.squares - 2.0 * rate * self.products + rate * rate * durations.squares;
        let error = (squares.max(1.0) * n / (n - 1.0)).sqrt() / durations.sum;
        Some(level.t(durations.count - 1) * error)
    }

    fn merge(&mut self, other: &Self) {
        self.count += other.count;
        self.squares += other.squares;
        self.products += other.products;
    }
}

/// How often a cycle had each number of hits and of outcomes.
type CycleCounts = BTreeMap<(usize, usize), u64>;

/// JSON has no pairs as keys, so the counts are stored as a list.
fn write_pairs<S: Serializer>(cycles: &CycleCounts, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(cycles)
}

fn read_pairs<'de, D: Deserializer<'de>>(deserializer: D) -> Result<CycleCounts, D::Error> {
    Vec::deserialize(deserializer).map(CycleCounts::from_iter)
}

/// The distances from a ratio to the ends of its interval: Student's interval of the ratio
/// estimator. `parts` has the numerator and the denominator of each independent part, and how often
/// it occurred. A sample tends to lack the rare large parts, so the side of the longer tail is
/// extended by the Cornish-Fisher term for skewness.
pub(crate) fn ratio_margins(
    parts: impl Iterator<Item = ([f64; 2], u64)> + Clone,
    level: Level,
) -> [f64; 2] {
    let sum = |term: &dyn Fn([f64; 2]) -> f64| -> f64 {
        parts.clone().map(|(part, times)| term(part) * times as f64).sum()
    };
    let n = sum(&|_| 1.0);
    if n < 2.0 {
        return [f64::INFINITY; 2];
    }
    let total = sum(&|[_, denominator]| denominator);
    let ratio = sum(&|[numerator, _]| numerator) / total;

    let residual = |[numerator, denominator]: [f64; 2]| numerator - ratio * denominator;
    let [squares, cubes] = [2, 3].map(|power| sum(&|part| residual(part).powi(power)));
    if squares <= 0.0 {
        return [0.0; 2];
    }

    let t = level.t(n as u64 - 1);
    let error = (squares * n / (n - 1.0)).sqrt() / total;
    let skew = cubes / (squares * squares.sqrt()) * (2.0 * level.z().powi(2) + 1.0) / 6.0;
    [(t - skew.min(0.0)) * error, (t + skew.max(0.0)) * error]
}

/// Wilson's score interval for a proportion `p` of `n` independent outcomes.
fn wilson_interval(p: f64, n: f64, level: Level) -> [f64; 2] {
    let z = level.z();
    let scale = 1.0 + z * z / n;
    let centre = (p + z * z / (2.0 * n)) / scale;
    let spread = z * (p * (1.0 - p) / n + z * z / (4.0 * n * n)).sqrt() / scale;
    [centre - spread, centre + spread]
}

/// The distances from a proportion to the ends of the interval that its cycles give. Both are 0
/// without cycles.
fn cycle_margins(cycles: &CycleCounts, level: Level) -> [f64; 2] {
    if cycles.is_empty() {
        return [0.0; 2];
    }
    let parts =
        cycles.iter().map(|(&(hits, outcomes), &times)| ([hits as f64, outcomes as f64], times));
    ratio_margins(parts, level)
}

/// The data behind one measured value. Samples of repeated runs can be merged.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Sample {
    /// `cycles` is empty if the outcomes are independent.
    Proportion {
        hits: u64,
        total: u64,
        #[serde(serialize_with = "write_pairs", deserialize_with = "read_pairs")]
        cycles: CycleCounts,
    },
    /// The mean of independent values, none of which is negative.
    Mean(Moments),
    /// Events per second, of a Poisson process.
    Rate { count: u64, seconds: f64 },
    /// A yield per hour that comes in independent cycles, whose durations are in seconds.
    PerHour { flow: Flow, durations: Moments },
}

impl Default for Sample {
    /// Returns a proportion without any outcomes.
    fn default() -> Self {
        Self::proportion(0, 0)
    }
}

impl Sample {
    /// A proportion of independent outcomes.
    pub const fn proportion(hits: usize, total: usize) -> Self {
        Self::Proportion { hits: hits as u64, total: total as u64, cycles: BTreeMap::new() }
    }

    /// Adds `times` independent cycles to a proportion, each with `more_hits` hits among its
    /// `outcomes`. Use it where outcomes come in streaks, for which a binomial interval is too
    /// narrow.
    pub(crate) fn add_cycles(&mut self, more_hits: usize, outcomes: usize, times: u64) {
        if let Self::Proportion { hits, total, cycles } = self
            && outcomes > 0
            && times > 0
        {
            *hits += more_hits as u64 * times;
            *total += outcomes as u64 * times;
            *cycles.entry((more_hits, outcomes)).or_default() += times;
        }
    }

    /// The number of outcomes, values or events in the sample.
    pub(crate) const fn size(&self) -> u64 {
        match self {
            Self::Proportion { total, .. } => *total,
            Self::Mean(moments) => moments.count,
            Self::Rate { count, .. } => *count,
            Self::PerHour { flow, .. } => flow.count,
        }
    }

    /// The numerator and the denominator of the estimate.
    pub fn totals(&self) -> [f64; 2] {
        match self {
            Self::Proportion { hits, total, .. } => [*hits as f64, *total as f64],
            Self::Mean(moments) => [moments.sum, moments.count as f64],
            Self::Rate { count, seconds } => [*count as f64, *seconds],
            Self::PerHour { flow, durations } => {
                [flow.count as f64, durations.sum / SECONDS_PER_HOUR]
            }
        }
    }

    /// The estimate, or `None` for an empty sample.
    pub fn value(&self) -> Option<f64> {
        let [numerator, denominator] = self.totals();
        (denominator > 0.0).then(|| numerator / denominator)
    }

    /// Whether the sample counts so few events that their observed variation says little.
    pub(crate) fn is_sparse(&self) -> bool {
        match self {
            Self::Proportion { hits, total, .. } => (total - hits).min(*hits) < MIN_VALUES,
            _ => self.size() < MIN_VALUES,
        }
    }

    /// The standard error that the 95 % interval implies.
    pub(crate) fn standard_error(&self) -> Option<f64> {
        let [low, high] = self.interval(Level::P95)?;
        Some((high - low) / (2.0 * Level::P95.z()))
    }

    /// Measures how much of a run its longest cycles take up, which bounds the bias from ending the
    /// run in the middle of one. It is `sqrt(Σ (length − 1)²) / total`: near 1 if one cycle fills
    /// the run, and 0 if every cycle has a single outcome.
    pub(crate) fn cycle_weight(&self) -> f64 {
        let Self::Proportion { total: total @ 1.., cycles, .. } = self else {
            return 0.0;
        };
        let squares =
            cycles.iter().map(|((_, length), times)| ((length - 1) as f64).powi(2) * *times as f64);
        squares.sum::<f64>().sqrt() / *total as f64
    }

    /// The confidence interval, or `None` if the sample is too small to have one.
    ///
    /// A proportion has the interval of its cycles. Without cycles, or with few hits, that is
    /// widened to Wilson's score interval. A mean has Student's interval, and a rate has the score
    /// interval.
    pub fn interval(&self, level: Level) -> Option<[f64; 2]> {
        let value = self.value()?;
        match self {
            Self::Proportion { total, cycles, .. } => {
                let [below, above] = cycle_margins(cycles, level);
                let mut low = value - below;
                let mut high = value + above;
                if below == 0.0 || self.is_sparse() {
                    let [wilson_low, wilson_high] = wilson_interval(value, *total as f64, level);
                    low = low.min(wilson_low);
                    high = high.max(wilson_high);
                }
                Some([low.max(0.0), high.min(1.0)])
            }
            Self::Mean(moments) => {
                let margin = moments.margin(level)?;
                Some([(value - margin).max(0.0), value + margin])
            }
            Self::PerHour { flow, durations } => {
                let margin = flow.margin(durations, level)? * SECONDS_PER_HOUR;
                Some([(value - margin).max(0.0), value + margin])
            }
            Self::Rate { count, seconds } => {
                let z = level.z();
                let root = (*count as f64 + z * z / 4.0).sqrt();
                Some([-z, z].map(|z| (root + z / 2.0).powi(2) / seconds))
            }
        }
    }

    /// Whether the interval contains `value`, or `None` if the sample is too small to have one.
    pub fn contains(&self, value: f64, level: Level) -> Option<bool> {
        let [low, high] = self.interval(level)?;
        Some((low..=high).contains(&value))
    }

    /// Whether the 95 % interval is missing, or so wide that very different theories would fit.
    pub(crate) fn is_imprecise(&self, interval: Option<[f64; 2]>) -> bool {
        let Some((value, [low, high])) = self.value().zip(interval) else {
            return true;
        };
        let limit = match self {
            Self::Proportion { .. } => value.clamp(MIN_WIDTH_LIMIT, MAX_WIDTH_LIMIT),
            Self::Mean(moments) if moments.count < MIN_VALUES => return true,
            Self::PerHour { durations, .. } if durations.count < MIN_VALUES => return true,
            Self::Mean(_) | Self::Rate { .. } | Self::PerHour { .. } => MAX_RELATIVE_WIDTH * value,
        };
        high - low > limit
    }

    /// Whether a proportion has few cycles, or most of its outcomes in one. The variation between
    /// the cycles then says little about its uncertainty.
    pub(crate) fn lacks_cycles(&self) -> bool {
        let Self::Proportion { total, cycles, .. } = self else {
            return false;
        };
        let Some(longest) = cycles.keys().map(|(_, outcomes)| *outcomes as u64).max() else {
            return false;
        };
        cycles.values().sum::<u64>() < MIN_VALUES || 2 * longest > *total
    }

    /// Adds the sample of another run of the same measurement.
    pub(crate) fn merge(&mut self, other: &Self) {
        match (self, other) {
            (
                Self::Proportion { hits, total, cycles },
                Self::Proportion { hits: more_hits, total: more_total, cycles: more_cycles },
            ) => {
                *hits += more_hits;
                *total += more_total;
                for (cycle, times) in more_cycles {
                    *cycles.entry(*cycle).or_default() += times;
                }
            }
            (Self::Mean(moments), Self::Mean(more)) => moments.merge(more),
            (
                Self::Rate { count, seconds },
                Self::Rate { count: more_count, seconds: more_seconds },
            ) => {
                *count += more_count;
                *seconds += more_seconds;
            }
            (
                Self::PerHour { flow, durations },
                Self::PerHour { flow: more, durations: more_durations },
            ) => {
                flow.merge(more);
                durations.merge(more_durations);
            }
            _ => debug_assert!(false, "samples of different measurements"),
        }
    }
}

/// A distribution of durations in seconds. Its buckets are logarithmic, so its memory is bounded.
#[derive(Debug, Clone, Default)]
pub(crate) struct Histogram {
    buckets: Vec<u64>,
    count: u64,
}

impl Histogram {
    pub(crate) fn add(&mut self, seconds: f64) {
        self.add_times(seconds, 1);
    }

    pub(crate) fn add_times(&mut self, seconds: f64, times: u64) {
        let logarithm = libm::log(seconds.max(SMALLEST_DURATION) / SMALLEST_DURATION);
        // Round to the nearest bucket. The cast saturates, which bounds the number of buckets.
        let bucket = usize::from((logarithm * BUCKETS_PER_E + 0.5) as u16);
        if bucket >= self.buckets.len() {
            self.buckets.resize(bucket + 1, 0);
        }
        self.buckets[bucket] += times;
        self.count += times;
    }

    #[cfg(test)]
    pub(crate) const fn count(&self) -> u64 {
        self.count
    }

    /// The mean, to the resolution of the buckets.
    pub(crate) fn mean(&self) -> Option<f64> {
        if self.count == 0 {
            return None;
        }
        let mut mean = 0.0;
        let mut previous_fraction = 0.0;
        for (value, fraction) in self.cumulative() {
            mean += value * (fraction - previous_fraction);
            previous_fraction = fraction;
        }
        Some(mean)
    }

    /// The value below which `fraction` of the values lie, or `None` if there are none.
    pub(crate) fn quantile(&self, fraction: f64) -> Option<f64> {
        let (value, _) = self.cumulative().find(|(_, below)| *below >= fraction)?;
        Some(value)
    }

    /// Each distinct value, with the fraction of all values that do not exceed it.
    pub(crate) fn cumulative(&self) -> impl Iterator<Item = (f64, f64)> {
        let filled = (0_u32..).zip(&self.buckets).filter(|(_, count)| **count > 0);
        filled.scan(0, |running_total, (bucket, count)| {
            *running_total += count;
            let value = SMALLEST_DURATION * libm::exp(f64::from(bucket) / BUCKETS_PER_E);
            Some((value, *running_total as f64 / self.count as f64))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn in_cycles(each: impl IntoIterator<Item = (usize, usize)>) -> Sample {
        let mut sample = Sample::proportion(0, 0);
        for (hits, outcomes) in each {
            sample.add_cycles(hits, outcomes, 1);
        }
        sample
    }

    fn mean<const N: usize>(values: [f64; N]) -> Sample {
        let mut moments = Moments::default();
        values.into_iter().for_each(|value| moments.add(value));
        Sample::Mean(moments)
    }

    #[track_caller]
    fn assert_interval(sample: &Sample, level: Level, expected: [f64; 2]) {
        let found = sample.interval(level).unwrap();
        let is_near = (0..2).all(|side| (found[side] - expected[side]).abs() < 1e-3);
        assert!(is_near, "{found:?}, expected {expected:?}");
    }

    #[test]
    fn proportion_has_wilsons_interval() {
        assert_interval(&Sample::proportion(50, 100), Level::P95, [0.4038, 0.5962]);
        assert_interval(&Sample::proportion(50, 100), Level::P99, [0.3753, 0.6247]);
        assert_interval(&Sample::proportion(0, 10), Level::P95, [0.0, 0.2775]);
    }

    #[test]
    fn mean_has_students_interval() {
        let sample = mean([1.0, 2.0, 3.0, 4.0, 5.0]);
        assert_interval(&sample, Level::P95, [1.037, 4.963]);
        for (degrees, level, expected) in
            [(6, Level::P99, 3.707), (19, Level::P95, 2.093), (19, Level::P99, 2.861)]
        {
            assert!((level.t(degrees) / expected - 1.0).abs() < 0.003);
        }
    }

    #[test]
    fn small_samples_have_no_interval() {
        assert_eq!(Sample::proportion(0, 0).value(), None);
        assert_eq!(in_cycles([]).interval(Level::P95), None);
        assert_eq!(mean([2.0]).value(), Some(2.0));
        assert_eq!(mean([2.0]).contains(2.0, Level::P95), None);
    }

    #[test]
    fn streaks_widen_the_interval() {
        let cycles = |each: &[(usize, usize)], times| in_cycles(each.repeat(times));
        assert_interval(&cycles(&[(50, 50), (0, 50)], 10), Level::P95, [0.26, 0.74]);
        assert_interval(&cycles(&[(1, 2)], 500), Level::P95, [0.469, 0.531]);
        assert_interval(&cycles(&[(500, 1000)], 1), Level::P95, [0.0, 1.0]);
        let mut merged = cycles(&[(50, 50)], 10);
        merged.merge(&cycles(&[(0, 50)], 10));
        assert_interval(&merged, Level::P95, [0.26, 0.74]);
    }

    #[test]
    fn rate_has_the_poisson_score_interval() {
        let (count, seconds) = (100, 10.0);
        assert_interval(&Sample::Rate { count, seconds }, Level::P95, [8.223, 12.161]);
    }

    #[test]
    fn wide_interval_is_imprecise() {
        for (hits, total, expected) in [
            (0, 0, true),
            (2, 15, true),
            (49, 81, true),
            (5, 700, true),
            (0, 700, false),
            (33, 700, false),
            (115, 300, false),
        ] {
            let sample = Sample::proportion(hits, total);
            assert_eq!(
                sample.is_imprecise(sample.interval(Level::P95)),
                expected,
                "{hits} of {total}"
            );
        }
    }

    #[test]
    fn few_cycles_or_one_dominant_cycle_are_too_few() {
        let short = |count| vec![(0, 1); count];
        assert!(in_cycles([(500, 1000); 29]).lacks_cycles());
        assert!(!in_cycles([(500, 1000); 30]).lacks_cycles());
        assert!(in_cycles([short(999), vec![(500, 1000)]].concat()).lacks_cycles());
        assert!(!in_cycles([short(1000), vec![(500, 1000)]].concat()).lacks_cycles());
        assert!(!Sample::proportion(5, 10).lacks_cycles());
    }

    #[test]
    fn merged_samples_equal_one_larger_sample() {
        let mut sample = Sample::proportion(20, 30);
        sample.merge(&Sample::proportion(30, 70));
        assert_interval(&sample, Level::P95, [0.4038, 0.5962]);
        let mut sample = mean([1.0, 2.0]);
        sample.merge(&mean([3.0, 4.0, 5.0]));
        assert_interval(&sample, Level::P95, [1.037, 4.963]);
    }

    #[test]
    fn histogram_finds_quantiles_within_its_resolution() {
        let mut histogram = Histogram::default();
        assert_eq!(histogram.quantile(0.5), None);
        (1..=1000).for_each(|millis| histogram.add(f64::from(millis) / 1000.0));
        for fraction in [0.1, 0.5, 0.95, 1.0] {
            assert!((histogram.quantile(fraction).unwrap() / fraction - 1.0).abs() < 0.006);
        }
    }
}
