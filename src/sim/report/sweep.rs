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
    /// The measurements, each with the merged samples of all repeats.
    pub(super) fn pooled(&self) -> Vec<Measurement> {
        pool(self.runs.iter().flat_map(|(_, run)| &run.analysis.measurements))
    }

    /// The warnings of all repeats, each after the directory of its run.
    pub(super) fn warnings(&self) -> Vec<String> {
        if self.runs.is_empty() {
            let parameters = self.scenario.parameter_list().join(" ");
            return vec![format!("the sweep ended before it reached {parameters}")];
        }
        let mut warnings = Vec::new();
        for (directory, results) in &self.runs {
            warnings.extend(results.warnings.iter().map(|text| format!("{directory}: {text}")));
        }
        warnings
    }
}

/// One run of a sweep.
pub(super) struct SweepRun<'a> {
    pub(super) point: &'a Point,
    pub(super) directory: &'a str,
    pub(super) results: &'a Results,
}

/// The results of all runs of an experiment, grouped by their combination of values.
#[derive(Debug, Clone)]
pub struct Sweep {
    /// The keys that have several values.
    pub keys: Vec<String>,
    /// Never empty. The values of the first key change slowest.
    pub points: Vec<Point>,
    /// The worst status so far, of any run or of the sweep itself.
    pub status: Status,
}

impl Sweep {
    /// Names a point, as in `q=0.3 n=2`.
    pub fn label(&self, point: &Point) -> String {
        self.keys.iter().zip(&point.values).map(|(key, value)| format!("{key}={value}")).join(" ")
    }

    /// All runs that have results, in the order of their points.
    pub(super) fn runs(&self) -> impl Iterator<Item = SweepRun<'_>> {
        self.points.iter().flat_map(|point| {
            point.runs.iter().map(move |(directory, results)| SweepRun {
                point,
                directory,
                results,
            })
        })
    }

    /// Looks for several values of one key whose runs all produced identical simulated blocks, as
    /// their checksums show. Returns the first such group of values.
    fn values_without_effect(&self, key_index: usize) -> Option<Vec<&str>> {
        let mut checksums_by_value: IndexMap<&str, Vec<u64>> = IndexMap::new();
        for run in self.runs() {
            let value = run.point.values[key_index].as_str();
            checksums_by_value.entry(value).or_default().extend(run.results.checksum);
        }
        let mut values_by_checksums: IndexMap<Vec<u64>, Vec<&str>> = IndexMap::new();
        for (value, checksums) in checksums_by_value {
            if !checksums.is_empty() {
                values_by_checksums.entry(checksums).or_default().push(value);
            }
        }
        values_by_checksums.into_values().find(|values| values.len() > 1)
    }

    /// Warns of each swept key that had no effect.
    pub(super) fn key_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for (index, key) in self.keys.iter().enumerate() {
            let Some(values) = self.values_without_effect(index) else {
                continue;
            };
            let listed = values.iter().take(MAX_LISTED_VALUES).join(",");
            let more = if values.len() > MAX_LISTED_VALUES { ",…" } else { "" };
            warnings.push(format!(
                "{key}={listed}{more} had no effect on the chain: with each of these values, every \
                 block has the same time, miner and parent"
            ));
        }
        warnings
    }

    /// Each warning once, with the first run that has it.
    pub(super) fn distinct_warnings(&self) -> Vec<String> {
        let mut directories_by_warning: IndexMap<&String, Vec<&str>> = IndexMap::new();
        for run in self.runs() {
            for text in &run.results.warnings {
                directories_by_warning.entry(text).or_default().push(run.directory);
            }
        }

        let mut warnings = self.key_warnings();
        for (text, directories) in directories_by_warning {
            let first = directories[0];
            warnings.push(match directories.len() - 1 {
                0 => format!("{first}: {text}"),
                more => format!("{first} and {more} more: {text}"),
            });
        }
        warnings.extend(
            self.points.iter().filter(|point| point.runs.is_empty()).flat_map(Point::warnings),
        );
        warnings
    }

    /// Each limit that applies to any run, once.
    pub(super) fn limits(&self) -> Vec<Cow<'static, str>> {
        let mut limits: Vec<_> =
            self.runs().flat_map(|run| &run.results.limits).unique().cloned().collect();
        let simulated = self.runs().filter(|run| run.results.checksum.is_some());
        if !simulated.map(|run| run.results.seed).all_unique() {
            limits.push(SHARED_SEEDS.into());
        }
        limits
    }

    /// The warnings of the sweep itself, and then those of all points.
    pub(super) fn warnings(&self) -> Vec<String> {
        let mut warnings = self.key_warnings();
        warnings.extend(self.points.iter().flat_map(Point::warnings));
        warnings
    }
}
