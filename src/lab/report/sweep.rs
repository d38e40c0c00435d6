//! The results of several runs: a sweep over `--set` values, repeats, or both.

use super::measurement::Measurement;
use super::run::Results;
use super::status::Status;
use crate::lab::scenario::Scenario;

/// One combination of the swept values.
#[derive(Debug, Clone)]
pub(crate) struct Point {
    /// The value of each swept key, as the user wrote it.
    pub(crate) values: Vec<String>,
    pub(crate) scenario: Scenario,
    /// The directory and results of each repeat.
    pub(crate) runs: Vec<(String, Results)>,
}

impl Point {
    /// The measurements of all repeats as one sample each.
    pub(super) fn pooled(&self) -> Vec<Measurement> {
        let mut pooled: Vec<Measurement> = Vec::new();
        for found in self
            .runs
            .iter()
            .flat_map(|(_, run)| &run.analysis.measurements)
        {
            match pooled.iter_mut().find(|known| known.key == found.key) {
                Some(known) => known.merge(found),
                None => pooled.push(found.clone()),
            }
        }
        pooled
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
pub(crate) struct Sweep {
    /// The keys that have several values.
    pub(crate) keys: Vec<String>,
    /// Never empty. The values of the first key change slowest.
    pub(crate) points: Vec<Point>,
    pub(crate) status: Status,
}

impl Sweep {
    /// Names a point, as in `q=0.3 n=2`.
    pub(crate) fn label(&self, point: &Point) -> String {
        let pairs = self.keys.iter().zip(&point.values);
        Vec::from_iter(pairs.map(|(key, value)| format!("{key}={value}"))).join(" ")
    }

    pub(super) fn runs(&self) -> impl Iterator<Item = (&Point, &str, &Results)> {
        (self.points.iter()).flat_map(|point| {
            point
                .runs
                .iter()
                .map(move |(directory, run)| (point, &**directory, run))
        })
    }

    /// The warnings of all points.
    pub(super) fn warnings(&self) -> Vec<String> {
        self.points.iter().flat_map(Point::warnings).collect()
    }
}
