//! A measured value with its uncertainty, and whether it can test a theory.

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
/// Maximum decimals of a value whose interval is narrow.
const MAX_DECIMALS: usize = 6;
/// The relative error of floating-point sums, which matters for a value that is exact.
const ROUNDING: f64 = 1e-10;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Unit {
    Fraction,
    Seconds,
    PerSecond,
    PerHour,
}

impl Unit {
    /// The factor from the unit of `summary.json` to the one that is shown, and its symbol.
    pub(super) const fn shown(self) -> (f64, &'static str) {
        match self {
            Self::Fraction => (100.0, "%"),
            Self::Seconds => (1000.0, "ms"),
            Self::PerSecond => (1.0, "per second"),
            Self::PerHour => (1.0, "per hour"),
        }
    }

    /// The same for values of about this size.
    pub(super) fn shown_near(self, value: f64) -> (f64, &'static str) {
        match self {
            Self::Seconds if value >= LONG_TIME => (1.0, "s"),
            _ => self.shown(),
        }
    }

    pub(super) fn format(self, value: impl Into<Option<f64>>) -> String {
        let value = value.into();
        format(value, self.shown_near(value.unwrap_or(0.0)), 1)
    }
}

fn format(value: Option<f64>, (factor, symbol): (f64, &str), decimals: usize) -> String {
    value.map_or_else(
        || "–".to_owned(),
        |value| format!("{} {symbol}", significant(value * factor, decimals, 2)),
    )
}

/// A measured value with its uncertainty. Pages and the terminal show only the 95 % level.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Measurement {
    /// Its key in `summary.json`.
    pub key: String,
    pub(super) label: String,
    pub(super) unit: Unit,
    pub sample: Sample,
    /// What the sample counts, in the singular.
    pub(super) counts: Cow<'static, str>,
    /// The value that follows from the scenario's parameters alone.
    pub theory: Option<f64>,
    /// The assumptions of that theory which the run does not meet, as in "assumes no delays".
    pub caveat: Option<String>,
    #[serde(default)]
    pub(super) uncertainty: Uncertainty,
    /// Why the run was too short for the interval to keep its level. Repeats do not make up for it.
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
pub(super) fn find<'a>(all: &'a [Measurement], key: &str) -> Option<&'a Measurement> {
    all.iter().find(|found| found.key == key)
}

/// Returns the main result. The cross-check describes the model, and is no result of the scenario.
pub(super) fn headline(all: &[Measurement]) -> Option<&Measurement> {
    all.iter().find(|found| found.key != MODEL_AGREEMENT)
}

/// Returns the main result, and then the other results that the terminal shows.
pub(super) fn featured(all: &[Measurement]) -> impl Iterator<Item = &Measurement> {
    let others = all.iter().filter(|found| found.prominence == Prominence::Featured);
    headline(all).into_iter().chain(others)
}

/// Returns the rates of reorg events with their depths, up to the first that no event has reached.
pub(super) fn reorg_rates(all: &[Measurement]) -> impl Iterator<Item = (u32, &Measurement)> {
    let rates = all.iter().filter_map(|found| {
        Some((found.key.strip_prefix(REORG_RATE_PREFIX)?.parse().ok()?, found))
    });
    rates
        .filter(|(_, found)| found.sample.size() > 0)
        .take_while_inclusive(|(_, found)| found.sample.value() > Some(0.0))
}

/// Returns each measurement of some repeats as one.
pub fn pool<'a>(all: impl Iterator<Item = &'a Measurement>) -> Vec<Measurement> {
    let mut by_key: IndexMap<&str, Vec<&Measurement>> = IndexMap::new();
    for found in all {
        by_key.entry(&found.key).or_default().push(found);
    }
    let pooled = by_key.values().map(|runs| {
        let mut pooled = Measurement {
            too_short: runs.iter().find_map(|run| run.too_short.clone()),
            caveat: runs.iter().flat_map(|run| &run.caveat).max_by_key(|text| text.len()).cloned(),
            uncertainty: Uncertainty::pooled(
                runs.iter().map(|run| (&run.uncertainty, &run.sample)),
            ),
            ..runs[0].clone()
        };
        runs[1..].iter().for_each(|run| pooled.sample.merge(&run.sample));
        pooled
    });
    pooled.collect()
}

impl Measurement {
    pub(super) fn fraction(
        key: impl Into<String>,
        label: impl Into<String>,
        sample: Sample,
    ) -> Self {
        Self {
            key: key.into(),
            label: label.into(),
            unit: Unit::Fraction,
            sample,
            counts: "block".into(),
            theory: None,
            caveat: None,
            uncertainty: Uncertainty::default(),
            too_short: None,
            prominence: Prominence::Listed,
        }
    }

    /// The confidence interval for the long-run value.
    pub fn bounds(&self, level: Level) -> Option<[f64; 2]> {
        self.uncertainty.interval(&self.sample, level)
    }

    /// Whether the interval contains `value`, or `None` if the sample is too small to have one.
    pub fn contains(&self, value: f64, level: Level) -> Option<bool> {
        let ([low, high], rounding) = (self.bounds(level)?, ROUNDING * value);
        Some((low - rounding..=high + rounding).contains(&value))
    }

    fn is_imprecise(&self) -> bool {
        let interval = self.bounds(Level::P95);
        // Deep reorgs are so rare that even a fraction of a percentage point is a wide interval.
        let exceeds_value = interval.map(|[low, high]| high - low) > self.sample.value();
        self.sample.is_imprecise(interval)
            || exceeds_value && self.key.starts_with(REORG_RATE_PREFIX)
    }

    /// Says that only more finds can narrow a wide interval, because the finds were given.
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
        (self.too_short.as_deref())
            .or_else(|| self.uncertainty.doubt(&self.sample))
            .or_else(|| self.is_imprecise().then_some(WIDE))
            .or_else(|| self.sample.lacks_cycles().then_some(FEW_CYCLES))
    }

    /// Whether the theory lies in the interval, if there is a theory and enough data to test it.
    pub(super) fn agrees(&self) -> Option<bool> {
        let theory = self.theory.filter(|_| self.too_few_samples().is_none())?;
        self.contains(theory, Level::P95)
    }

    /// The unit in which it is shown, and enough decimals to tell the ends of its interval apart.
    fn style(&self) -> ((f64, &'static str), usize) {
        let shown = self.unit.shown_near(self.sample.value().unwrap_or(0.0));
        let ends = self.bounds(Level::P95);
        let mut width = ends.map_or(0.0, |[low, high]| (high - low) * shown.0);
        let mut decimals = 1;
        while width > ROUNDING && width < 0.5 && decimals < MAX_DECIMALS {
            (width, decimals) = (10.0 * width, decimals + 1);
        }
        (shown, decimals)
    }

    /// Formats a value that is compared with this measurement.
    pub(super) fn format(&self, value: impl Into<Option<f64>>) -> String {
        let (shown, decimals) = self.style();
        format(value.into(), shown, decimals)
    }

    pub(super) fn value(&self) -> String {
        self.format(self.sample.value())
    }

    pub(super) fn interval(&self) -> String {
        let ((factor, _), decimals) = self.style();
        self.bounds(Level::P95).map_or_else(
            || "–".to_owned(),
            |[low, high]| {
                format!("{} to {}", significant(low * factor, decimals, 2), self.format(high))
            },
        )
    }

    pub(super) fn size(&self) -> String {
        quarry_core::util::format::count(self.sample.size(), &self.counts)
    }
}

/// The alternate form leaves the caveat to a footnote.
impl Display for Measurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (value, interval, size) = (self.value(), self.interval(), self.size());
        write!(f, "{}: {value} (95 % interval {interval}, {size}", self.label)?;
        if self.too_few_samples().is_some() {
            write!(f, ", {TOO_FEW}")?;
        }
        match (
            self.theory.map(|theory| self.format(theory)),
            self.caveat.as_ref().filter(|_| !f.alternate()),
        ) {
            (Some(theory), Some(caveat)) => write!(f, "), theory {theory}, which {caveat}"),
            (Some(theory), None) => write!(f, "), theory {theory}"),
            (None, _) => write!(f, ")"),
        }
    }
}
