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
    let own = (0..plan.runs()).filter(|index| plan.includes(*index));
    let (missing, done): (Vec<_>, Vec<_>) = own.partition(|index| finished[*index].is_none());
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
        if let Some(error) = results.error.as_ref().filter(|_| has_programs) {
            return Err(LabError::invalid(error.clone()));
        }
        directory.finish(&claim, &results)?;
        Ok(results)
    };
    let extents = missing.iter().map(|index| plan.extent(*index));
    let weights = Vec::from_iter(extents.map(|extent| (extent.blocks + 1.0) * extent.nodes));
    let (results, failure) = run_all(&weights, plan.request.jobs, &settings.stop, progress, run);
    for (position, results) in results {
        finished[missing[position]] = Some(results);
    }
    failure.filter(|error| !matches!(error, LabError::Stopping))
}

/// Names the first run that failed an assertion, and the first that ended with an error.
fn problems(sweep: &Sweep) -> (Option<String>, Option<String>) {
    let with = |status| {
        let runs = sweep.points.iter().flat_map(|point| &point.runs);
        let mut runs = runs.filter(move |(_, run)| run.status == status);
        let (name, run) = runs.next()?;
        let names = match runs.count() {
            0 => name.clone(),
            others => format!("{name} and {}", format::count(others, "other run")),
        };
        Some((names, run))
    };
    let failed = with(Status::Failed).and_then(|(names, run)| {
        let check = run.checks.iter().find(|check| !check.passed)?;
        Some(format!("assertion FAILED in {names}; the first is: {check}"))
    });
    let error = with(Status::Error).and_then(|(names, run)| {
        Some(format!("{names} ended with an error; the first is: {}", run.error.as_ref()?))
    });
    (failed, error)
}

/// Does the runs of the plan's shard, or does all missing runs and writes the report.
pub(super) fn run(
    plan: &Plan,
    mut sweep: Sweep,
    settings: &Settings,
    progress: &mut dyn ExperimentProgress,
) -> Result<Conclusion, LabError> {
    let (runs, shard, out) = (plan.runs(), plan.request.shard, &settings.out);
    let includes = |index| plan.includes(index);
    let overwrite = settings.overwrite;
    let part = shard.map_or(Part::Whole { overwrite }, |_| Part::Shard(&includes));
    let has_programs = !plan.request.programs.is_empty();
    let reuse = Reuse::new(has_programs, plan.request.reuses_runs);
    let (directory, mut finished) =
        SweepDirectory::open(out, runs, plan.fingerprint(), reuse, part)?;
    let was_complete = finished.iter().all(Option::is_some) && directory.has_report();
    let failure = run_missing(plan, &directory, &mut finished, settings, progress);

    let has_results = finished.iter().flatten().any(is_worth_keeping);
    let (own, count) =
        ((0..runs).filter(|index| includes(*index)).count(), finished.iter().flatten().count());
    for (index, results) in finished.into_iter().enumerate() {
        let point = &mut sweep.points[index / plan.request.repeat];
        if let Some(results) = results {
            sweep.status = sweep.status.max(results.status);
            point.runs.push((run_directory(index + 1, runs), results));
        }
    }
    let (failed, mut error) = problems(&sweep);
    let done = format!("{count} of {} finished", format::count(own, "run"));
    if count < own {
        let status = failure.as_ref().map_or(Status::Interrupted, |_| Status::Error);
        sweep.status = sweep.status.max(status);
        let flag = if has_programs { " with --reuse" } else { "" };
        error = Some(failure.map_or_else(
            || format!("interrupted with {done}; run the same command again{flag} to continue"),
            |failure| format!("{failure} ({done})"),
        ));
    }
    let is_staged = directory.output.path() != out;
    if is_staged && (count < own || !has_results) {
        if !has_results {
            directory.output.discard();
        }
        return Err(LabError::invalid(format!(
            "{}; the earlier results in {} are unchanged",
            error.unwrap_or_default(),
            out.display()
        )));
    }

    let (mut lines, report) = if let Some(shard) = shard {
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
    lines.extend(failed);
    Ok(Conclusion { status: sweep.status, error, report, lines, runs: count })
}
