//! The results of several runs: a sweep over `--set` values, repeats, or both.

use std::borrow::Cow;

use indexmap::IndexMap;
use itertools::Itertools;

use super::limits::SHARED_SEEDS;
use super::measurement::{Measurement, pool};
use super::run::Results;
use super::status::Status;
use crate::scenario::Scenario;

/// Maximum number of swept values that a warning names.
const MAX_LISTED_VALUES: usize = 8;

/// One combination of the swept values.
#[derive(Debug, Clone)]
pub struct Point {
    /// The value of each swept key, as the user wrote it.
    pub values: Vec<String>,
    pub scenario: Scenario,
    /// The directory and results of each repeat.
    pub runs: Vec<(String, Results)>,
}

impl Point {
    /// The measurements of all repeats as one sample each.
    pub(super) fn pooled(&self) -> Vec<Measurement> {
        pool(self.runs.iter().flat_map(|(_, run)| &run.analysis.measurements))
    }

    /// The warnings of all repeats, each after the directory of its run.
    pub(super) fn warnings(&self) -> Vec<String> {
        let of_runs = self.runs.iter().flat_map(|(directory, run)| {
            (run.warnings.iter()).map(move |text| format!("{directory}: {text}"))
        });
        let missing = self.runs.is_empty().then(|| {
            let parameters = self.scenario.parameter_list().join(" ");
            format!("the sweep ended before it reached {parameters}")
        });
        of_runs.chain(missing).collect()
    }
}

#[derive(Debug, Clone)]
pub struct Sweep {
    /// The keys that have several values.
    pub keys: Vec<String>,
    /// Never empty. The values of the first key change slowest.
    pub points: Vec<Point>,
    pub status: Status,
}

impl Sweep {
    /// Names a point, as in `q=0.3 n=2`.
    pub fn label(&self, point: &Point) -> String {
        let pairs = self.keys.iter().zip(&point.values);
        Vec::from_iter(pairs.map(|(key, value)| format!("{key}={value}"))).join(" ")
    }

    pub(super) fn runs(&self) -> impl Iterator<Item = (&Point, &str, &Results)> {
        (self.points.iter()).flat_map(|point| {
            point.runs.iter().map(move |(directory, run)| (point, &**directory, run))
        })
    }

    /// Warns of each swept key that has several values with the same simulated blocks, in all their runs.
    pub(super) fn own_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for (index, key) in self.keys.iter().enumerate() {
            let mut checksums: IndexMap<&str, Vec<u64>> = IndexMap::new();
            for (point, _, run) in self.runs() {
                checksums.entry(&point.values[index]).or_default().extend(run.checksum);
            }
            let mut values: IndexMap<&[u64], Vec<&str>> = IndexMap::new();
            for (value, runs) in checksums.iter().filter(|(_, runs)| !runs.is_empty()) {
                values.entry(runs).or_default().push(value);
            }
            warnings.extend(values.values().find(|same| same.len() > 1).map(|same| {
                let more = if same.len() > MAX_LISTED_VALUES { ",…" } else { "" };
                format!(
                    "{key}={}{more} had no effect on the chain: with each of these values, every \
                     block has the same time, miner and parent",
                    same[..same.len().min(MAX_LISTED_VALUES)].join(",")
                )
            }));
        }
        warnings
    }

    /// Each warning once, with the first run that has it.
    pub(super) fn distinct_warnings(&self) -> Vec<String> {
        let mut runs: IndexMap<&String, Vec<&str>> = IndexMap::new();
        for (_, directory, run) in self.runs() {
            for text in &run.warnings {
                runs.entry(text).or_default().push(directory);
            }
        }
        let mut warnings = self.own_warnings();
        warnings.extend(runs.iter().map(|(text, runs)| match runs.len() - 1 {
            0 => format!("{}: {text}", runs[0]),
            more => format!("{} and {more} more: {text}", runs[0]),
        }));
        warnings.extend(
            self.points.iter().filter(|point| point.runs.is_empty()).flat_map(Point::warnings),
        );
        warnings
    }

    /// Each limit that applies to any run, once.
    pub(super) fn limits(&self) -> Vec<Cow<'static, str>> {
        let simulated = self.runs().filter(|(_, _, run)| run.checksum.is_some());
        let shares_seeds = !simulated.map(|(_, _, run)| run.seed).all_unique();
        let of_runs = self.runs().flat_map(|(_, _, run)| &run.limits).unique();
        of_runs.cloned().chain(shares_seeds.then_some(SHARED_SEEDS.into())).collect()
    }

    /// The warnings of the sweep itself, and then those of all points.
    pub(super) fn warnings(&self) -> Vec<String> {
        let mut warnings = self.own_warnings();
        warnings.extend(self.points.iter().flat_map(Point::warnings));
        warnings
    }
}
