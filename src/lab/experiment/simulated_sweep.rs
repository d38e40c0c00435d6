//! A sweep in the simulator: its runs are independent, so they can be done in any order, by several
//! processes, and over several attempts.
//!
//! A run's error follows from its seed like any other result, and does not keep the other runs from
//! starting. Otherwise the files would depend on the order of the runs.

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

/// Does the runs that have not finished, and adds their results. Returns what stopped them, unless
/// the user did.
fn run_missing(
    plan: &Plan,
    directory: &SweepDirectory,
    finished: &mut FinishedRuns,
    settings: &Settings,
    progress: &mut dyn ExperimentProgress,
) -> Option<LabError> {
    let (missing, done): (Vec<_>, Vec<_>) = (0..plan.runs())
        .filter(|index| plan.includes(*index))
        .partition(|index| finished[*index].is_none());
    let has_programs = !plan.request.programs.is_empty();
    if !done.is_empty() {
        let all = format::count(done.len() + missing.len(), "run");
        progress.note(&format!("{} of {all} had finished already", done.len()));
    }
    let mut changed = missing.iter().filter_map(|index| directory.incomplete_file(*index));
    if let Some(path) = changed.next() {
        progress.note(&format!(
            "repeating {} with a missing or truncated file, such as {}; a changed file is kept as \
             NAME.changed-N",
            format::count(changed.count() + 1, "run"),
            path.display()
        ));
    }

    let settings = Settings { stop: settings.stop.child_token(), ..settings.clone() };
    let run = |position: usize, progress: &mut dyn Progress| {
        let index = missing[position];
        let claim = directory.claim(index)?;
        let scenario = plan.scenario_of_run(index)?;
        let (results, _) = plan.simulate(index, &scenario, &claim.path, &settings, progress)?;
        if results.status == Status::Interrupted {
            return Err(LabError::Stopping);
        }
        // A program's failure does not follow from the seed, so the run is done again next time.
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

/// Does the runs of the plan's shard, or does all missing runs and writes the report.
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
    let assigned_count = (0..runs).filter(|index| includes(*index)).count();
    let finished_count = finished.iter().flatten().count();
    let is_complete = finished_count >= assigned_count;
    add_results(&mut sweep, plan, finished);

    let done = format!("{finished_count} of {} finished", format::count(assigned_count, "run"));
    let error = if is_complete {
        describe_errors(&sweep)
    } else if let Some(failure) = failure {
        sweep.status = sweep.status.max(Status::Error);
        Some(format!("{failure} ({done})"))
    } else {
        sweep.status = sweep.status.max(Status::Interrupted);
        let flag = if has_programs { " with --reuse" } else { "" };
        Some(format!("interrupted with {done}; run the same command again{flag} to continue"))
    };

    let is_staged = directory.output.path() != out;
    if is_staged && (!is_complete || !has_results) {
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
        (vec![format!("shard {shard}: {done}; {next}")], None)
    } else {
        if !was_complete {
            directory.write_report(&sweep)?;
        }
        directory.output.commit()?;
        let summary = Summary::Sweep(Box::new(SweepSummary::new(&sweep)));
        (sweep_lines(&sweep), Some((summary, out.join(REPORT))))
    };
    lines.extend(describe_failed_assertions(&sweep));
    Ok(Conclusion { status: sweep.status, error, report, lines, runs: finished_count })
}
