//! A measured value with its uncertainty, and whether it can test a theory.
//!
//! A theory is a formula's prediction for the value. An interval is a confidence interval.

use std::borrow::Cow;
use std::fmt::{self, Display};

use indexmap::IndexMap;
use itertools::Itertools;
use quarry_core::util::format::significant;
use serde::{Deserialize, Serialize};

use super::uncertainty::Uncertainty;
use crate::statistics::{Level, Sample};

/// What a report says in place of a comparison with the theory.
pub(super) const TOO_FEW: &str = "too few samples";

/// The keys of the measurements that the pages look for.
pub(super) const GAMMA: &str = "gamma";
pub(super) const MEAN_INTERVAL: &str = "mean_interval";
pub(super) const MODEL_AGREEMENT: &str = "model_agreement";
pub(super) const REORG_RATE_PREFIX: &str = "reorg_rate.";
pub(super) const REVENUE: &str = "revenue";
pub(super) const REVENUE_PREFIX: &str = "revenue.";
pub(super) const REVENUE_PER_HOUR_PREFIX: &str = "revenue_per_hour.";
pub(super) const STALE_RATE_PREFIX: &str = "stale_rate.";
pub(super) const SHARE_PREFIX: &str = "share.";
pub(super) const TRAFFIC_RATE: &str = "traffic_rate";

/// Times from this many seconds on are shown in seconds, and not in milliseconds.
const LONG_TIME: f64 = 10.0;
/// What stands for a value that does not exist.
const NO_VALUE: &str = "–";
/// The fewest significant digits and the fewest decimals with which a value is shown.
const MIN_DIGITS: usize = 2;
const MIN_DECIMALS: usize = 1;
/// Maximum decimals of a value whose interval is narrow.
const MAX_DECIMALS: usize = 6;
/// The relative error of floating-point sums, which matters for a value that is exact.
const ROUNDING: f64 = 1e-10;

/// The unit in which a value is stored, and written to `summary.json`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Unit {
    Fraction,
    Seconds,
    PerSecond,
    PerHour,
}

/// The unit in which a report shows a value.
#[derive(Debug, Clone, Copy)]
pub(super) struct DisplayUnit {
    /// Converts from the unit of `summary.json`.
    pub(super) factor: f64,
    pub(super) symbol: &'static str,
}

impl DisplayUnit {
    fn number(self, value: f64, decimals: usize) -> String {
        significant(value * self.factor, decimals, MIN_DIGITS)
    }

    fn format(self, value: Option<f64>, decimals: usize) -> String {
        match value {
            Some(value) => format!("{} {}", self.number(value, decimals), self.symbol),
            None => NO_VALUE.to_owned(),
        }
    }
}

impl Unit {
    pub(super) const fn shown(self) -> DisplayUnit {
        match self {
            Self::Fraction => DisplayUnit { factor: 100.0, symbol: "%" },
            Self::Seconds => DisplayUnit { factor: 1000.0, symbol: "ms" },
            Self::PerSecond => DisplayUnit { factor: 1.0, symbol: "per second" },
            Self::PerHour => DisplayUnit { factor: 1.0, symbol: "per hour" },
        }
    }

    /// The unit in which values of about this size are shown.
    pub(super) fn shown_near(self, value: f64) -> DisplayUnit {
        match self {
            Self::Seconds if value >= LONG_TIME => DisplayUnit { factor: 1.0, symbol: "s" },
            _ => self.shown(),
        }
    }

    pub(super) fn format(self, value: impl Into<Option<f64>>) -> String {
        let value = value.into();
        self.shown_near(value.unwrap_or(0.0)).format(value, MIN_DECIMALS)
    }
}

/// A measured value with its uncertainty. Pages and the terminal show only the 95 % level.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Measurement {
    /// Its key in `summary.json`.
    pub key: String,
    pub(super) label: String,
    pub(super) unit: Unit,
    pub sample: Sample,
    /// The noun for what the sample counts, in the singular, such as "block".
    pub(super) counts: Cow<'static, str>,
    /// The value that follows from the scenario's parameters alone.
    pub theory: Option<f64>,
    /// The assumptions of that theory which the run does not meet, as in "assumes no delays".
    pub caveat: Option<String>,
    #[serde(default)]
    pub(super) uncertainty: Uncertainty,
    /// If set, why the run was too short for its interval to be reliable. Repeats do not make up
    /// for that.
    pub(super) too_short: Option<String>,
    #[serde(default)]
    pub(super) prominence: Prominence,
}

/// Where a measurement is shown, besides the files, which have all of them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Prominence {
    /// In the table of the miners.
    Miner,
    /// In the table of the reorg events.
    Reorgs,
    /// In the table of the measurements.
    #[default]
    Listed,
    /// Also in the terminal, and in the plots of a sweep.
    Featured,
}

/// Returns the measurement with this key.
pub(super) fn find<'a>(measurements: &'a [Measurement], key: &str) -> Option<&'a Measurement> {
    measurements.iter().find(|measurement| measurement.key == key)
}

/// Returns the main result, which is the first measurement. The agreement with the simulator is
/// skipped, because it describes the model and not the scenario.
pub(super) fn headline(measurements: &[Measurement]) -> Option<&Measurement> {
    measurements.iter().find(|measurement| measurement.key != MODEL_AGREEMENT)
}

/// Returns the main result, and then the other results that the terminal shows.
pub(super) fn featured(measurements: &[Measurement]) -> impl Iterator<Item = &Measurement> {
    let others =
        measurements.iter().filter(|measurement| measurement.prominence == Prominence::Featured);
    headline(measurements).into_iter().chain(others)
}

/// Returns the rates of reorg events with their depths, up to the first that no event has reached.
pub(super) fn reorg_rates(
    measurements: &[Measurement],
) -> impl Iterator<Item = (u32, &Measurement)> {
    measurements
        .iter()
        .filter_map(|measurement| {
            let depth = measurement.key.strip_prefix(REORG_RATE_PREFIX)?.parse().ok()?;
            Some((depth, measurement))
        })
        .filter(|(_, measurement)| measurement.sample.size() > 0)
        .take_while_inclusive(|(_, measurement)| measurement.sample.value() > Some(0.0))
}

/// Merges the measurements of several repeats that have the same key.
pub fn pool<'a>(measurements: impl Iterator<Item = &'a Measurement>) -> Vec<Measurement> {
    let mut by_key: IndexMap<&str, Vec<&Measurement>> = IndexMap::new();
    for measurement in measurements {
        by_key.entry(&measurement.key).or_default().push(measurement);
    }
    by_key.values().map(|repeats| merge(repeats)).collect()
}

/// Merges the repeats of one measurement. There must be at least one.
fn merge(repeats: &[&Measurement]) -> Measurement {
    let (&first, others) = repeats.split_first().expect("each key has a measurement");
    let longest_caveat =
        repeats.iter().flat_map(|repeat| &repeat.caveat).max_by_key(|text| text.len());
    let mut merged = Measurement {
        too_short: repeats.iter().find_map(|repeat| repeat.too_short.clone()),
        caveat: longest_caveat.cloned(),
        uncertainty: Uncertainty::pooled(
            repeats.iter().map(|repeat| (&repeat.uncertainty, &repeat.sample)),
        ),
        ..first.clone()
    };
    for repeat in others {
        merged.sample.merge(&repeat.sample);
    }
    merged
}

impl Measurement {
    /// Creates a measurement that counts blocks, and has no theory.
    pub(super) fn new(
        key: impl Into<String>,
        label: impl Into<String>,
        unit: Unit,
        sample: Sample,
    ) -> Self {
        Self {
            key: key.into(),
            label: label.into(),
            unit,
            sample,
            counts: "block".into(),
            theory: None,
            caveat: None,
            uncertainty: Uncertainty::default(),
            too_short: None,
            prominence: Prominence::Listed,
        }
    }

    pub(super) fn fraction(
        key: impl Into<String>,
        label: impl Into<String>,
        sample: Sample,
    ) -> Self {
        Self::new(key, label, Unit::Fraction, sample)
    }

    /// The confidence interval for the long-run value.
    pub fn bounds(&self, level: Level) -> Option<[f64; 2]> {
        self.uncertainty.interval(&self.sample, level)
    }

    /// Whether the interval contains `value`, or `None` if the sample is too small to have one.
    pub fn contains(&self, value: f64, level: Level) -> Option<bool> {
        let [low, high] = self.bounds(level)?;
        let rounding = ROUNDING * value;
        Some((low - rounding..=high + rounding).contains(&value))
    }

    /// Whether the 95 % interval is missing, or too wide to test a theory.
    fn is_imprecise(&self) -> bool {
        let interval = self.bounds(Level::P95);
        // Deep reorgs are so rare that even a fraction of a percentage point is a wide interval.
        let exceeds_value = interval.map(|[low, high]| high - low) > self.sample.value();
        let is_reorg_rate = self.key.starts_with(REORG_RATE_PREFIX);
        self.sample.is_imprecise(interval) || (is_reorg_rate && exceeds_value)
    }

    /// Marks an imprecise measurement as too short, for a run whose blocks came from `--finds`. The
    /// usual advice to add `--repeat` would not help, because each repeat would have the same
    /// blocks.
    pub(super) fn rule_out_repeats(&mut self) {
        const WIDE: &str = "Very different values would fit this result. Give more finds.";
        if self.too_short.is_none() && self.is_imprecise() {
            self.too_short = Some(WIDE.to_owned());
        }
    }

    /// Why the sample cannot test a theory, if it cannot.
    pub fn too_few_samples(&self) -> Option<&str> {
        const WIDE: &str =
            "Very different values would fit this result. Run for longer, or add --repeat.";
        const FEW_CYCLES: &str =
            "The miners agreed on a tip too rarely for the interval to be reliable.";
        self.too_short
            .as_deref()
            .or_else(|| self.uncertainty.doubt(&self.sample))
            .or_else(|| self.is_imprecise().then_some(WIDE))
            .or_else(|| self.sample.lacks_cycles().then_some(FEW_CYCLES))
    }

    /// The caveat as a footnote.
    pub(super) fn caveat_sentence(&self) -> Option<String> {
        self.caveat.as_ref().map(|caveat| format!("This theory {caveat}."))
    }

    /// Whether the theory lies in the interval, if there is a theory and enough data to test it.
    pub(super) fn agrees(&self) -> Option<bool> {
        let theory = self.theory.filter(|_| self.too_few_samples().is_none())?;
        self.contains(theory, Level::P95)
    }

    /// The unit in which the value is shown, and enough decimals to tell the ends of its interval
    /// apart.
    fn style(&self) -> (DisplayUnit, usize) {
        let unit = self.unit.shown_near(self.sample.value().unwrap_or(0.0));
        let mut width =
            self.bounds(Level::P95).map_or(0.0, |[low, high]| (high - low) * unit.factor);
        let mut decimals = MIN_DECIMALS;
        // Add decimals until the interval is at least five units of the last digit wide.
        while width > ROUNDING && width < 0.5 && decimals < MAX_DECIMALS {
            width *= 10.0;
            decimals += 1;
        }
        (unit, decimals)
    }

    /// Formats a value that is compared with this measurement.
    pub(super) fn format(&self, value: impl Into<Option<f64>>) -> String {
        let (unit, decimals) = self.style();
        unit.format(value.into(), decimals)
    }

    /// The measured value as text, with its unit.
    pub(super) fn value(&self) -> String {
        self.format(self.sample.value())
    }

    /// The 95 % interval as text, such as "1.2 to 3.4 %".
    pub(super) fn interval(&self) -> String {
        let Some([low, high]) = self.bounds(Level::P95) else {
            return NO_VALUE.to_owned();
        };
        let (unit, decimals) = self.style();
        format!("{} to {}", unit.number(low, decimals), unit.format(Some(high), decimals))
    }

    /// The sample size as text, such as "500 blocks".
    pub(super) fn size(&self) -> String {
        quarry_core::util::format::count(self.sample.size(), &self.counts)
    }
}

/// The alternate form leaves the caveat to a footnote.
impl Display for Measurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.value();
        let interval = self.interval();
        let size = self.size();
        write!(f, "{}: {value} (95 % interval {interval}, {size}", self.label)?;
        if self.too_few_samples().is_some() {
            write!(f, ", {TOO_FEW}")?;
        }
        write!(f, ")")?;

        if let Some(theory) = self.theory {
            write!(f, ", theory {}", self.format(theory))?;
            if let Some(caveat) = &self.caveat
                && !f.alternate()
            {
                write!(f, ", which {caveat}")?;
            }
        }
        Ok(())
    }
}
