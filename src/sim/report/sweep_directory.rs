//! The output directory of a simulated sweep, which can be resumed and can have several writers.
//!
//! A sweep can be split into shards, each of which is a process that executes some of the runs.
//! Shards share the lock on the directory, and a whole sweep holds it alone. Each run also locks
//! its own subdirectory.
//!
//! Existing results are reused only if their fingerprint (a summary of the inputs) is that of this
//! sweep, and if `Reuse` has no doubt about them. The `state` module describes the marker and state
//! files that show whether results are finished.

use std::fs::File;
use std::path::{Path, PathBuf};

use quarry_core::util::format;

use super::directory::{
    LockMode, OutputDirectory, foreign, is_non_directory, lock, run_directories, run_directory,
    run_number,
};
use super::files::STATE;
use super::recognition::results_in;
use super::reuse::Reuse;
use super::run::Results;
use super::state::{Fingerprint, Finished, Marker, SizeChange, State, Work};
use super::sweep::Sweep;
use super::sweep_files::write_sweep;
use crate::error::LabError;

/// What a directory holds.
enum Content {
    Nothing,
    /// Files of this sweep that have to be written again.
    Unfinished,
    Finished(Finished),
    Other(Conflict),
}

/// A result of another experiment.
struct Conflict {
    path: PathBuf,
    /// How it differs, as in `is from --repeat 3`, if that is known.
    difference: Option<String>,
}

/// Which runs a process does.
#[derive(Clone, Copy)]
pub enum Part<'a> {
    Whole {
        overwrite: bool,
    },
    /// The runs whose index this accepts.
    Shard(&'a dyn Fn(usize) -> bool),
}

impl Part<'_> {
    fn includes(self, index: usize) -> bool {
        match self {
            Self::Whole { .. } => true,
            Self::Shard(includes) => includes(index),
        }
    }

    const fn lock_mode(self) -> LockMode {
        match self {
            Self::Whole { .. } => LockMode::Exclusive,
            Self::Shard(_) => LockMode::Shared,
        }
    }
}

/// The results of each run, by its index, if it has finished.
pub type FinishedRuns = Vec<Option<Results>>;

/// The runs of this sweep that a directory holds.
struct Survey {
    finished: FinishedRuns,
    /// Why those runs may differ from new ones.
    doubt: Option<&'static str>,
}

/// The outcome of reading a sweep's directory.
enum Inspection {
    /// The directory holds no results but those of this sweep.
    Compatible(Survey),
    /// The first result that belongs to another experiment.
    Conflicting(Conflict),
}

/// A run that this process is writing.
pub struct Claim {
    pub path: PathBuf,
    number: usize,
    _lock: File,
}

/// The locked output directory of one sweep. For each run, call `claim`, write the run's files, and
/// call `finish`.
pub struct SweepDirectory {
    pub output: OutputDirectory,
    fingerprint: Fingerprint,
    /// The digest of `fingerprint`.
    digest: String,
    reuse: Reuse,
    runs: usize,
    /// Whether the results go to a staging subdirectory, because `--overwrite` is to replace
    /// earlier ones.
    is_staged: bool,
}

/// Returns the subdirectory in which new results wait while `out` holds earlier ones. Its name
/// depends only on the fingerprint, so an interrupted sweep finds it again.
pub fn staging(out: &Path, fingerprint: &Fingerprint) -> PathBuf {
    out.join(format!("unfinished-{}", fingerprint.digest()))
}

impl SweepDirectory {
    /// Creates and locks `out`, and returns the runs of `part` that have finished.
    pub fn open(
        out: &Path,
        runs: usize,
        fingerprint: Fingerprint,
        reuse: Reuse,
        part: Part<'_>,
    ) -> Result<(Self, FinishedRuns), LabError> {
        let staging = staging(out, &fingerprint);
        let mut directory = Self {
            output: OutputDirectory::open(out, runs, part.lock_mode())?,
            digest: fingerprint.digest(),
            fingerprint,
            reuse,
            runs,
            is_staged: false,
        };

        let overwrite = matches!(part, Part::Whole { overwrite: true });
        match directory.survey(part)? {
            Inspection::Compatible(survey) if !overwrite => {
                let remedy = match part {
                    Part::Whole { .. } => "--overwrite to do them again",
                    Part::Shard(_) => "choose another --out",
                };
                return Ok((directory, survey.into_runs(out, remedy)?));
            }
            // Even with `--overwrite`, an unfinished sweep is resumed in place. A complete one is
            // run again.
            Inspection::Compatible(Survey { finished, doubt: None })
                if !staging.is_dir() && !directory.has_report() =>
            {
                return Ok((directory, finished));
            }
            Inspection::Conflicting(conflict) if !overwrite => return Err(conflict.error(part)),
            _ => {}
        }

        // The earlier results stay until the new ones are complete. Fail now if they cannot be
        // replaced.
        directory.output.earlier_results()?;
        directory.output.stage_in(staging)?;
        directory.is_staged = true;
        let survey = match directory.survey(part)? {
            Inspection::Compatible(survey) => survey,
            Inspection::Conflicting(conflict) => return Err(conflict.error(part)),
        };
        let remedy = "delete that directory to do them again";
        let finished = survey.into_runs(directory.output.path(), remedy)?;
        Ok((directory, finished))
    }

    fn marker(&self, work: Work) -> Marker {
        Marker { work, experiment: self.digest.clone() }
    }

    fn run_path(&self, index: usize) -> PathBuf {
        self.output.path().join(run_directory(index + 1, self.runs))
    }

    /// Says what a directory holds. Fails if a file that `work` needs to write is not Quarry's.
    fn content(&self, directory: &Path, work: Work) -> Result<Content, LabError> {
        let marker = self.marker(work);
        let markers = Marker::all_in(directory);
        if let Some(other) = markers.iter().find(|other| **other != marker) {
            let difference = Some("is from another sweep, which has not finished".to_owned());
            return Ok(Content::Other(Conflict { path: other.path(directory), difference }));
        }
        let state = State::read(directory);
        let difference =
            state.as_ref().and_then(|state| self.fingerprint.difference(&state.experiment));
        if difference.is_some() {
            return Ok(Content::Other(Conflict { path: directory.join(STATE), difference }));
        }

        // Beside a state, a marker means that an unfinished attempt was copied over the files.
        let state = state.filter(|_| markers.is_empty());
        let changed =
            state.as_ref().map(|state| state.changed_files(directory)).unwrap_or_default();
        let is_intact = changed.values().all(|change| *change != SizeChange::Shrunk);
        let finished = match state.map(|state| state.finished) {
            Some(run @ Finished::Run { .. }) if is_intact => return Ok(Content::Finished(run)),
            finished => finished,
        };

        let results = results_in(directory);
        let needed: Vec<_> =
            [STATE].iter().chain(marker.files()).map(|name| directory.join(name)).collect();
        let is_foreign = |path: &&PathBuf| {
            path.symlink_metadata().is_ok()
                && !results.contains(path)
                && !changed.contains_key(*path)
        };
        if let Some(path) = needed.iter().find(is_foreign) {
            return Err(foreign(path));
        }

        // Results belong to this sweep only if a state, a marker or the name of the staging
        // directory ties them to its fingerprint.
        let is_ours = finished.is_some() || !markers.is_empty() || self.is_staged;
        let is_expected = |path: &PathBuf| needed.contains(path) || *path == marker.path(directory);
        if let Some(path) = results.iter().find(|path| !is_ours || !is_expected(path)) {
            return Ok(Content::Other(Conflict { path: path.clone(), difference: None }));
        }
        if results.is_empty() {
            return Ok(Content::Nothing);
        }
        Ok(match finished {
            Some(finished) if is_intact => Content::Finished(finished),
            _ => Content::Unfinished,
        })
    }

    /// Finds the finished runs of `part`, and any result of another experiment. It changes no file.
    /// Fails if something that Quarry did not write is in the way.
    fn survey(&self, part: Part<'_>) -> Result<Inspection, LabError> {
        let top = self.output.path();
        let mut first_conflict = match self.content(top, Work::Report)? {
            Content::Other(conflict) => Some(conflict),
            _ => None,
        };
        for index in (0..self.runs).filter(|index| part.includes(*index)) {
            let path = self.run_path(index);
            if is_non_directory(&path) {
                return Err(foreign(&path));
            }
        }

        let mut survey = Survey { finished: vec![None; self.runs], doubt: None };
        for name in run_directories(top)? {
            let path = top.join(&name);
            let conflict = match self.run_with_directory(&name) {
                Some(number) if part.includes(number - 1) => {
                    self.survey_run(path, number, &mut survey)?
                }
                // Another shard may be writing here, so only its state can be trusted.
                Some(_) => self
                    .difference_in(&path)
                    .map(|difference| Conflict { path, difference: Some(difference) }),
                None => results_in(&path)
                    .into_iter()
                    .next()
                    .map(|file| Conflict { path: file, difference: self.difference_in(&path) }),
            };
            first_conflict = first_conflict.or(conflict);
        }
        Ok(match first_conflict {
            Some(conflict) => Inspection::Conflicting(conflict),
            None => Inspection::Compatible(survey),
        })
    }

    /// The number of the run of this sweep whose directory has exactly this name.
    fn run_with_directory(&self, name: &str) -> Option<usize> {
        let number = run_number(name)?;
        let is_ours = (1..=self.runs).contains(&number) && run_directory(number, self.runs) == name;
        is_ours.then_some(number)
    }

    /// Adds a run to `survey` if it has finished. Returns a conflict if its directory holds other
    /// results.
    fn survey_run(
        &self,
        path: PathBuf,
        number: usize,
        survey: &mut Survey,
    ) -> Result<Option<Conflict>, LabError> {
        Ok(match self.content(&path, Work::Run)? {
            Content::Other(conflict) => Some(conflict),
            Content::Finished(Finished::Run { number: stated, results, build })
                if stated == number =>
            {
                survey.doubt = survey.doubt.or(self.reuse.doubt(build));
                survey.finished[number - 1] = Some(*results);
                None
            }
            Content::Finished(_) => {
                let difference = Some("is from a run with another number".to_owned());
                Some(Conflict { path, difference })
            }
            Content::Nothing | Content::Unfinished => None,
        })
    }

    /// Says how the sweep that wrote `directory` differs from this one, if it has a state and
    /// differs.
    fn difference_in(&self, directory: &Path) -> Option<String> {
        self.fingerprint.difference(&State::read(directory)?.experiment)
    }

    /// Whether the report of all runs has been written.
    pub fn has_report(&self) -> bool {
        let top = self.output.path();
        let content = self.content(top, Work::Report);
        matches!(content, Ok(Content::Finished(Finished::Report { runs })) if runs == self.runs)
    }

    /// A file of a finished run that is missing or truncated, so that the run counts as unfinished.
    pub fn incomplete_file(&self, index: usize) -> Option<PathBuf> {
        let path = self.run_path(index);
        let changed = State::read(&path)?.changed_files(&path);
        changed.into_iter().find(|(_, change)| *change == SizeChange::Shrunk).map(|(file, _)| file)
    }

    /// Locks a run's directory, and deletes the files of an earlier attempt.
    pub fn claim(&self, index: usize) -> Result<Claim, LabError> {
        let path = self.run_path(index);
        let lock = lock(&path, LockMode::Exclusive)?;
        // The directory may have changed since the sweep started.
        if let Content::Other(conflict) = self.content(&path, Work::Run)? {
            return Err(conflict.error(Part::Whole { overwrite: false }));
        }
        self.marker(Work::Run).begin(&path)?;
        Ok(Claim { path, number: index + 1, _lock: lock })
    }

    /// Marks a run as finished. Its files must be complete.
    pub fn finish(&self, claim: &Claim, results: &Results) -> Result<(), LabError> {
        let finished = Finished::Run {
            number: claim.number,
            results: Box::new(results.clone()),
            build: self.reuse.build,
        };
        let state = State::new(self.fingerprint.clone(), finished);
        self.marker(Work::Run).finish(&claim.path, state)
    }

    /// Writes the files that cover all runs, in place of those that covered fewer.
    pub fn write_report(&self, sweep: &Sweep) -> Result<(), LabError> {
        let top = self.output.path();
        let marker = self.marker(Work::Report);
        if let Content::Other(conflict) = self.content(top, Work::Report)? {
            return Err(conflict.error(Part::Whole { overwrite: false }));
        }
        marker.begin(top)?;
        write_sweep(top, sweep)?;
        let runs = sweep.runs().count();
        let state = State::new(self.fingerprint.clone(), Finished::Report { runs });
        marker.finish(top, state)
    }
}

impl Survey {
    /// Fails if the runs in `directory` are in doubt. `remedy` is the alternative to keeping them.
    fn into_runs(self, directory: &Path, remedy: &str) -> Result<FinishedRuns, LabError> {
        let Some(doubt) = self.doubt else {
            return Ok(self.finished);
        };
        Err(LabError::invalid(format!(
            "{} has {} of this sweep, but {doubt}; add --reuse to keep them, or {remedy}",
            directory.display(),
            format::count(self.finished.iter().flatten().count(), "finished run")
        )))
    }
}

impl Conflict {
    fn error(self, part: Part<'_>) -> LabError {
        let difference = self.difference.map(|text| format!(", and {text}"));
        let remedy = match part {
            Part::Whole { .. } => "add --overwrite to replace the earlier results",
            Part::Shard(_) => "delete the earlier results",
        };
        LabError::invalid(format!(
            "{} exists already{}; choose another --out, or {remedy}",
            self.path.display(),
            difference.unwrap_or_default()
        ))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const WHOLE: Part<'static> = Part::Whole { overwrite: false };

    fn open(out: &Path, part: Part<'_>) -> Result<SweepDirectory, String> {
        let fingerprint = Fingerprint {
            version: "1".to_owned(),
            scenario: "a".to_owned(),
            values: "b".to_owned(),
            repeat: 2,
            finds: None,
            record: "blocks".to_owned(),
        };
        let opened = SweepDirectory::open(out, 2, fingerprint, Reuse::default(), part);
        opened.map(|(directory, _)| directory).map_err(|error| error.to_string())
    }

    #[test]
    fn shards_share_the_directory_but_not_a_run() {
        let out = tempfile::tempdir().unwrap();
        let first = open(out.path(), Part::Shard(&|_| true)).unwrap();
        let _claim = first.claim(0).unwrap();
        let second = open(out.path(), Part::Shard(&|_| true)).unwrap();
        second.claim(1).unwrap();
        let error = second.claim(0).err().unwrap().to_string();
        assert!(error.contains("another experiment is writing") && error.contains("run-1"));
        let error = open(out.path(), WHOLE).err().unwrap();
        assert!(error.contains("another experiment is writing"), "{error}");
    }

    #[test]
    fn files_that_were_cut_short_are_deleted_only_beside_a_marker() {
        let out = tempfile::tempdir().unwrap();
        let run = open(out.path(), WHOLE).unwrap().claim(0).unwrap().path;
        fs::write(run.join("summary.json"), "{\n  \"scen").unwrap();
        fs::write(run.join("notes.txt"), "mine").unwrap();
        open(out.path(), WHOLE).unwrap().claim(0).unwrap();
        assert!(!run.join("summary.json").exists() && run.join("notes.txt").exists());

        fs::create_dir(out.path().join("run-2")).unwrap();
        fs::write(out.path().join("run-2/summary.json"), "{\n  \"scen").unwrap();
        let error = open(out.path(), Part::Whole { overwrite: true });
        assert!(error.err().unwrap().contains("is not recognised"));
    }
}
