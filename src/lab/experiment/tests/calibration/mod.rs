//! `make calibrate`: tests the statistics on random scenarios (`docs/reference/statistics.md`).

mod case;
mod checks;
mod examples;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Mutex;
use std::thread;

use case::Case;
use checks::{Estimate, Finding, MAX_ERRORS, Outcome, THEORY_TOLERANCE};

/// The coverage of this many unmarked intervals must be within three percentage points of 95 %.
const INTERVALS: usize = 1_000;

fn count<'a>(outcomes: impl IntoIterator<Item = &'a Outcome>) -> [usize; 4] {
    let mut counts = [0; 4];
    outcomes.into_iter().for_each(|outcome| counts[*outcome as usize] += 1);
    counts
}

fn contradicts_theory(error: Estimate) -> bool {
    error.value.abs() > THEORY_TOLERANCE + MAX_ERRORS * error.error
}

/// What is so wrong that one case proves it. The totals could hide it.
fn problem(finding: &Finding) -> Option<String> {
    let [marked, held, missed, _] = count(finding.outcomes.iter().flatten());
    if let Some(errors) = finding.asymmetry.filter(|errors| errors.abs() > MAX_ERRORS) {
        Some(format!("symmetry: it differs from that of b by {errors:.1} standard errors"))
    } else if let Some(error) = finding.theory_error.filter(|error| contradicts_theory(*error)) {
        Some(format!("theory: the long run differs by {:.1} %", 100.0 * error.value))
    } else {
        (missed >= 15 && missed > (held + marked) / 2)
            .then(|| format!("coverage: {missed} of {} intervals miss", held + missed))
    }
}

/// Prints the totals of one measurement, and returns what is wrong with them.
fn report(name: &str, findings: &[Finding], is_long: bool) -> Vec<String> {
    let (mut row, mut problems) = (format!("| `{name}` |"), Vec::new());
    for (index, runs) in ["single", "pooled"].into_iter().enumerate() {
        let [marked, held, missed, exact] =
            count(findings.iter().flat_map(|found| &found.outcomes[index]));
        let unmarked = held + missed;
        let marked = 100.0 * marked as f64 / (marked + unmarked + exact) as f64;
        if unmarked == 0 && exact > 0 {
            row += &format!(" Exact in {exact} | {marked:.0} % |");
            continue;
        }
        let coverage = 100.0 * held as f64 / unmarked as f64;
        row += &format!(" {coverage:.1} % of {unmarked} | {marked:.0} % |");
        let tolerance = 3.0 * (INTERVALS as f64 / unmarked as f64).sqrt().max(1.0);
        if (coverage - 95.0).abs() > tolerance || is_long && unmarked < INTERVALS {
            problems.push(format!(
                "{name}: coverage: {coverage:.1} % of {unmarked} intervals of {runs} runs"
            ));
        }
    }
    let differences: Vec<_> = findings.iter().filter_map(|found| found.asymmetry).collect();
    let asymmetry = differences.iter().sum::<f64>() / (differences.len() as f64).sqrt();
    if asymmetry.abs() > MAX_ERRORS {
        problems
            .push(format!("{name}: symmetry: a and b differ by {asymmetry:.1} standard errors"));
    }
    let theories: Vec<_> = findings.iter().filter_map(|found| found.theory_error).collect();
    let weight = |theory: &Estimate| theory.error.max(1e-3).powi(-2);
    let total: f64 = theories.iter().map(weight).sum();
    let value = theories.iter().map(|theory| weight(theory) * theory.value).sum::<f64>() / total;
    if contradicts_theory(Estimate { value, error: total.powf(-0.5) }) {
        problems.push(format!("{name}: theory: long runs differ by {:.1} %", 100.0 * value));
    }
    let cell = |text, count| {
        if count == 0 { "–".to_owned() } else { format!("{text} in {count}") }
    };
    println!(
        "{row} {} | {} |",
        cell(format!("{asymmetry:+.1}"), differences.len()),
        cell(format!("{:+.2} %", 100.0 * value), theories.len())
    );
    problems
}

fn calibrate(numbers: Range<u64>, is_long: bool) {
    let (numbers, checked) = (Mutex::new(numbers), Mutex::new(BTreeMap::new()));
    let work = || {
        for number in std::iter::from_fn(|| numbers.lock().unwrap().next()) {
            let case = Case::draw(number);
            let findings = checks::check(&case);
            checked.lock().unwrap().insert(number, (case, findings));
        }
    };
    let cores = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| (0..cores).for_each(|_| drop(scope.spawn(work))));
    let (mut by_name, mut problems) = (BTreeMap::<String, Vec<Finding>>::new(), Vec::new());
    for (number, (case, findings)) in checked.into_inner().unwrap() {
        let before = problems.len();
        for finding in findings {
            let key = &finding.key;
            problems.extend(problem(&finding).map(|text| format!("case {number}, {key}: {text}")));
            let name =
                key.split_once('.').map_or(key.clone(), |(name, part)| match part.parse::<u32>() {
                    Ok(_) => format!("{name}.DEPTH"),
                    Err(_) => format!("{name}.NAME"),
                });
            by_name.entry(name).or_default().push(finding);
        }
        if problems.len() > before {
            problems.push(format!("{}{}\n", case.text, case.end));
        }
    }
    println!(
        "\n| Measurement | Coverage, single runs | Marked | Coverage, pooled runs | Marked \
         | Asymmetry, in standard errors | Long run against theory |\n|---|---|---|---|---|---|---|"
    );
    for (name, findings) in &by_name {
        problems.extend(report(name, findings, is_long));
    }
    assert!(problems.is_empty(), "\n{}", problems.join("\n"));
}

#[test]
fn statistics_hold_in_random_scenarios() {
    calibrate(1..7, false);
}

#[test]
#[ignore = "`make calibrate` runs it"]
fn statistics_are_calibrated() {
    let [first, cases]: [u64; 2] = ["FIRST", "CASES"].map(|name| {
        let text = std::env::var(format!("QUARRY_CALIBRATE_{name}")).unwrap_or_default();
        text.parse().unwrap_or_else(|_| panic!("invalid {name} '{text}': expected a number"))
    });
    calibrate(first..first + cases, true);
}

/// With retargeting, the mean interval has no theory, so the random cases do not check its value.
#[test]
#[ignore = "`make calibrate` runs it"]
fn mean_interval_is_calibrated() {
    for block_time in [1, 10, 600] {
        let half_lives = [3, 12, 288, 500, 17_280]
            .map(|blocks| format!("'quarry', half_life = '{}s'", blocks * block_time));
        for rule in half_lives.iter().map(String::as_str).chain(["'bitcoin'", "'none'"]) {
            let text = format!(
                "network = {{ nodes = 1, block_time = '{block_time}s' }}\nchain = {{ retarget = {rule} }}\n"
            );
            let scenario = case::load(&text, "end.blocks = 400000", 0);
            let mean =
                case::measure(&scenario).into_iter().find(|found| found.key == "mean_interval");
            let error = mean.unwrap().sample.value().unwrap() / f64::from(block_time) - 1.0;
            println!("mean interval against {block_time} s with {rule}: {:+.2} %", 100.0 * error);
            assert_eq!(
                error.abs() <= THEORY_TOLERANCE,
                scenario.inputs.warnings.is_empty(),
                "{text}"
            );
        }
    }
}
