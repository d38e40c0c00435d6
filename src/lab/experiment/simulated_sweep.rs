//! Executes a sweep in the simulator. A sweep runs a scenario for each combination of parameter
//! values (a "point"), perhaps several times with different seeds.
//!
//! The runs are independent. They can be executed in any order, be divided among several processes
//! ("shards"), and be resumed after an interruption.
//!
//! A run that ends with an error does not stop the other runs: the error is determined by the run's
//! seed, like any other result. Stopping would make the files depend on the order of the runs.

use quarry_core::util::format;
use quarry_sim::error::LabError;
use quarry_sim::report::directory::run_directory;
use quarry_sim::report::files::REPORT;
use quarry_sim::report::reuse::Reuse;
use quarry_sim::report::run::Results;
use quarry_sim::report::status::Status;
use quarry_sim::report::summary::{Summary, SweepSummary};
use quarry_sim::report::sweep::Sweep;
use quarry_sim::report::sweep_directory::{FinishedRuns, Part, SweepDirectory};
use quarry_sim::report::terminal::sweep_lines;

use super::conclusion::{Conclusion, is_worth_keeping};
use super::parallel::run_all;
use super::plan::Plan;
use super::settings::{ExperimentProgress, Progress, Settings};

/// Tells the user how many runs earlier attempts have finished, and how many of the `missing` runs
/// are repeated because their files are damaged.
fn note_earlier_attempts(
    directory: &SweepDirectory,
    finished_count: usize,
    missing: &[usize],
    progress: &mut dyn ExperimentProgress,
) {
    if finished_count > 0 {
        let all = format::count(finished_count + missing.len(), "run");
        progress.note(&format!("{finished_count} of {all} had finished already"));
    }
    let mut incomplete_files = missing.iter().filter_map(|index| directory.incomplete_file(*index));
    if let Some(first) = incomplete_files.next() {
        let other_count = incomplete_files.count();
        progress.note(&format!(
            "repeating {} with a missing or truncated file, such as {}; a changed file is kept as \
             NAME.changed-N",
            format::count(other_count + 1, "run"),
            first.display()
        ));
    }
}

/// Executes the unfinished runs of this process in parallel, and stores their results in
/// `finished`. Returns the failure that stopped them, if any. An interruption is not a failure.
fn run_missing(
    plan: &Plan,
    directory: &SweepDirectory,
    finished: &mut FinishedRuns,
    settings: &Settings,
    progress: &mut dyn ExperimentProgress,
) -> Option<LabError> {
    let (missing, already_finished): (Vec<_>, Vec<_>) = (0..plan.runs())
        .filter(|index| plan.includes(*index))
        .partition(|index| finished[*index].is_none());
    note_earlier_attempts(directory, already_finished.len(), &missing, progress);

    let has_programs = !plan.request.programs.is_empty();
    // A failed run cancels this child token, which stops the other runs but not the caller.
    let settings = Settings { stop: settings.stop.child_token(), ..settings.clone() };
    let run = |position: usize, progress: &mut dyn Progress| {
        let index = missing[position];
        // Lock the run's subdirectory, so that no other process writes to it.
        let claim = directory.claim(index)?;
        let scenario = plan.scenario_of_run(index)?;
        let (results, _) = plan.simulate(index, &scenario, &claim.path, &settings, progress)?;
        if results.status == Status::Interrupted {
            return Err(LabError::Stopping);
        }
        // A miner's strategy can be an external program (`--strategy`), whose failure is not
        // determined by the seed. Such a run stays unfinished, so that the next attempt repeats it.
        if has_programs && let Some(error) = &results.error {
            return Err(LabError::invalid(error.clone()));
        }
        directory.finish(&claim, &results)?;
        Ok(results)
    };

    let weights: Vec<_> = missing.iter().map(|index| plan.extent(*index).cost()).collect();
    let (results, failure) = run_all(&weights, plan.request.jobs, &settings.stop, progress, run);
    for (position, results) in results {
        finished[missing[position]] = Some(results);
    }
    failure.filter(|error| !matches!(error, LabError::Stopping))
}

/// Returns a phrase that names the runs with this status, and the results of the first of them.
fn runs_with(sweep: &Sweep, status: Status) -> Option<(String, &Results)> {
    let mut runs =
        sweep.points.iter().flat_map(|point| &point.runs).filter(|(_, run)| run.status == status);
    let (name, first) = runs.next()?;
    let names = match runs.count() {
        0 => name.clone(),
        others => format!("{name} and {}", format::count(others, "other run")),
    };
    Some((names, first))
}

/// Names the runs that have failed an assertion, if there are any.
fn describe_failed_assertions(sweep: &Sweep) -> Option<String> {
    let (names, first) = runs_with(sweep, Status::Failed)?;
    let check = first.checks.iter().find(|check| !check.passed)?;
    Some(format!("assertion FAILED in {names}; the first is: {check}"))
}

/// Names the runs that have ended with an error, if there are any.
fn describe_errors(sweep: &Sweep) -> Option<String> {
    let (names, first) = runs_with(sweep, Status::Error)?;
    Some(format!("{names} ended with an error; the first is: {}", first.error.as_ref()?))
}

/// Adds the results of the finished runs to their points, and updates the sweep's status.
fn add_results(sweep: &mut Sweep, plan: &Plan, finished: FinishedRuns) {
    for (index, results) in finished.into_iter().enumerate() {
        if let Some(results) = results {
            sweep.status = sweep.status.max(results.status);
            let point = &mut sweep.points[index / plan.request.repeat];
            point.runs.push((run_directory(index + 1, plan.runs()), results));
        }
    }
}

/// How many of the runs that are assigned to this process have finished.
#[derive(Clone, Copy)]
struct Completion {
    finished: usize,
    assigned: usize,
}

impl Completion {
    const fn is_complete(self) -> bool {
        self.finished >= self.assigned
    }

    /// Returns a phrase such as "3 of 10 runs finished".
    fn describe(self) -> String {
        format!("{} of {} finished", self.finished, format::count(self.assigned, "run"))
    }
}

/// Returns the status and the error message of a sweep that has stopped before its last run.
/// Without a `failure`, the user has interrupted it.
fn early_end(plan: &Plan, completion: Completion, failure: Option<LabError>) -> (Status, String) {
    let counts = completion.describe();
    if let Some(failure) = failure {
        return (Status::Error, format!("{failure} ({counts})"));
    }
    let flag = if plan.request.programs.is_empty() { "" } else { " with --reuse" };
    let message =
        format!("interrupted with {counts}; run the same command again{flag} to continue");
    (Status::Interrupted, message)
}

/// Executes the runs that earlier attempts have not finished, and writes the sweep's report. A
/// shard executes only its own runs, and writes no report.
pub(super) fn run(
    plan: &Plan,
    mut sweep: Sweep,
    settings: &Settings,
    progress: &mut dyn ExperimentProgress,
) -> Result<Conclusion, LabError> {
    let runs = plan.runs();
    let out = &settings.out;
    let includes = |index| plan.includes(index);
    let part = match plan.request.shard {
        Some(_) => Part::Shard(&includes),
        None => Part::Whole { overwrite: settings.overwrite },
    };
    let has_programs = !plan.request.programs.is_empty();
    let reuse = Reuse::new(has_programs, plan.request.reuses_runs);
    let (directory, mut finished) =
        SweepDirectory::open(out, runs, plan.fingerprint(), reuse, part)?;
    let was_complete = finished.iter().all(Option::is_some) && directory.has_report();
    let failure = run_missing(plan, &directory, &mut finished, settings, progress);

    let has_results = finished.iter().flatten().any(is_worth_keeping);
    let completion = Completion {
        finished: finished.iter().flatten().count(),
        assigned: (0..runs).filter(|index| includes(*index)).count(),
    };
    add_results(&mut sweep, plan, finished);

    let error = if completion.is_complete() {
        describe_errors(&sweep)
    } else {
        let (status, message) = early_end(plan, completion, failure);
        sweep.status = sweep.status.max(status);
        Some(message)
    };

    // With `--overwrite`, the new results are staged in a subdirectory. They replace the earlier
    // ones only if they are complete. Partial results stay there for the next attempt.
    let is_staged = directory.output.path() != out;
    if is_staged && (!completion.is_complete() || !has_results) {
        if !has_results {
            directory.output.discard();
        }
        return Err(LabError::invalid(format!(
            "{}; the earlier results in {} are unchanged",
            error.unwrap_or_default(),
            out.display()
        )));
    }

    let (mut lines, report) = if let Some(shard) = plan.request.shard {
        let next = "when all shards have finished, run the command without --shard for the report";
        (vec![format!("shard {shard}: {}; {next}", completion.describe())], None)
    } else {
        if !was_complete {
            directory.write_report(&sweep)?;
        }
        directory.output.commit()?;
        let summary = Summary::Sweep(Box::new(SweepSummary::new(&sweep)));
        (sweep_lines(&sweep), Some((summary, out.join(REPORT))))
    };
    lines.extend(describe_failed_assertions(&sweep));
    Ok(Conclusion { status: sweep.status, error, report, lines, runs: completion.finished })
}
