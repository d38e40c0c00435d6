//! Checks every measurement of one case for symmetry, coverage and theory. It knows no measurement by name.

use std::collections::BTreeMap;

use quarry_sim::report::measurement::{Measurement, pool};
use quarry_sim::statistics::{Level, Sample};

use super::case::Case;

const RUNS: usize = 60;
/// The numbers of repeats that are pooled. Each number gets up to four pools of different runs.
const REPEATS: [usize; 6] = [2, 5, 10, 15, 30, RUNS];
/// The long-run value comes from this many further runs, each this many times as long.
const LONG_RUNS: u64 = 60;
const LONGER: u64 = 3;
/// The standard errors from which a difference is no accident, even among thousands of comparisons.
pub(super) const MAX_ERRORS: f64 = 5.0;
/// The fraction by which a theory without a caveat may be wrong.
pub(super) const THEORY_TOLERANCE: f64 = 0.01;

#[derive(Debug, Clone, Copy)]
pub(super) struct Estimate {
    pub(super) value: f64,
    pub(super) error: f64,
}

/// The ratio of the sums of independent pairs. It shares no code with the intervals under test.
fn ratio(pairs: &[[f64; 2]]) -> Estimate {
    let [above, below] = [0, 1].map(|side| pairs.iter().map(|pair| pair[side]).sum::<f64>());
    let (value, count) = (above / below, pairs.len() as f64);
    let squares: f64 = pairs.iter().map(|[x, y]| (x - value * y).powi(2)).sum();
    let error = (squares * count / (count - 1.0)).sqrt() / below;
    Estimate { value, error }
}

/// What became of one interval.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Marked,
    Held,
    Missed,
    /// It holds a value that does not depend on chance.
    Exact,
}

/// What one case shows about one measurement.
pub(super) struct Finding {
    pub(super) key: String,
    /// Of single runs, and of pooled runs.
    pub(super) outcomes: [Vec<Outcome>; 2],
    /// For a measurement of `a`: by how many standard errors it exceeds that of `b`.
    pub(super) asymmetry: Option<f64>,
    /// The relative error of a theory that an unmarked result shows without a caveat.
    pub(super) theory_error: Option<Estimate>,
}

/// The long-run value of each measurement. Each long run is counted without a short run of the same seed,
/// which cancels the effects of both its start and its end.
fn long_run_values(case: &Case) -> BTreeMap<String, Estimate> {
    let ends =
        [0, LONGER * case.blocks].map(|more| format!("end.blocks = {}", case.warm_up + more));
    let mut totals: BTreeMap<String, [Vec<[f64; 2]>; 2]> = BTreeMap::new();
    for repeat in RUNS as u64..RUNS as u64 + LONG_RUNS {
        let [short, long] = ends.each_ref().map(|end| case.run(end, repeat));
        for (short, long) in short.iter().zip(long) {
            let ([x0, y0], [x, y]) = (short.sample.totals(), long.sample.totals());
            let [whole, later] = totals.entry(long.key).or_default();
            whole.push([x, y]);
            later.push([x - x0, y - y0]);
        }
    }
    let values = totals.into_iter().map(|(key, [whole, later])| {
        let is_about_start = later.iter().filter(|[_, y]| *y == 0.0).count() > later.len() / 2;
        (key, ratio(if is_about_start { &whole } else { &later }))
    });
    values.collect()
}

fn outcome(found: &Measurement, truth: Estimate) -> Outcome {
    if found.too_few_samples().is_some() {
        return Outcome::Marked;
    } else if truth.error <= 1e-12 * truth.value
        && found.contains(truth.value, Level::P95) == Some(true)
    {
        return Outcome::Exact;
    }
    let value = found.sample.value().unwrap();
    let end = found.bounds(Level::P95).unwrap()[usize::from(truth.value > value)];
    // The long-run value has an error of its own, which is independent of this one.
    match (truth.value - value).abs() <= (end - value).hypot(Level::P95.z() * truth.error) {
        true => Outcome::Held,
        false => Outcome::Missed,
    }
}

/// By how many standard errors the measurement at `index` exceeds that of the twin, over all runs.
pub(super) fn asymmetry(runs: &[Vec<Measurement>], index: usize) -> Option<f64> {
    let twin = format!("{}.b", runs[0][index].key.strip_suffix(".a")?);
    let twin = runs[0].iter().position(|found| found.key == twin).unwrap();
    let difference = |run: &Vec<Measurement>| {
        Some([run[index].sample.value()? - run[twin].sample.value()?, 1.0])
    };
    let differences: Vec<_> = runs.iter().filter_map(difference).collect();
    let mean = ratio(&differences);
    (differences.len() > runs.len() / 2 && mean.error > 0.0).then(|| mean.value / mean.error)
}

pub(super) fn check(case: &Case) -> Vec<Finding> {
    let runs: Vec<_> = (0..RUNS as u64).map(|repeat| case.run(&case.end, repeat)).collect();
    let pools = REPEATS
        .iter()
        .flat_map(|size| runs.chunks(*size).step_by((RUNS / size / 4).max(1)).take(4));
    let pools: Vec<_> = pools.map(|runs| pool(runs.iter().flatten())).collect();
    let singles = if case.varies_network() { &[] } else { &runs[..] };
    let truths = long_run_values(case);
    let findings = runs[0].iter().enumerate().map(|(index, first)| {
        // As a difference of two runs, the estimate can be a value that is impossible.
        let most = match first.sample {
            Sample::Proportion { .. } => 1.0,
            _ => f64::INFINITY,
        };
        let mut truth = truths[&first.key];
        truth.value = truth.value.clamp(0.0, most);
        let mut shown = runs.iter().chain(&pools).map(|run| &run[index]);
        let plain = shown.find(|found| found.caveat.is_none() && found.too_few_samples().is_none());
        Finding {
            key: first.key.clone(),
            outcomes: [singles, &pools]
                .map(|all| all.iter().map(|run| outcome(&run[index], truth)).collect()),
            asymmetry: asymmetry(&runs, index).filter(|_| case.is_symmetric()),
            theory_error: plain.and_then(|found| found.theory).map(|theory| {
                // A theory of 0 has no relative error.
                let scale = theory.max(1e-3);
                Estimate { value: (truth.value - theory) / scale, error: truth.error / scale }
            }),
        }
    });
    findings.collect()
}
