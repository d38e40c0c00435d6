//! The output directory of a simulated sweep, which can continue and can have several writers.
//!
//! Shards share the lock on the directory, and a whole sweep holds it alone. Each run also locks its
//! own subdirectory. Results count only if their fingerprint is that of this sweep, and if [`Reuse`]
//! has no doubt about them.

use std::fs::File;
use std::path::{Path, PathBuf};

use quarry_core::util::format;

use super::directory::{
    OutputDirectory, foreign, lock, run_directories, run_directory, run_number,
};
use super::files::STATE;
use super::recognition::results_in;
use super::reuse::Reuse;
use super::run::Results;
use super::state::{Fingerprint, Finished, Marker, State, Work};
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

/// The results of each run, by its index, if it has finished.
pub type FinishedRuns = Vec<Option<Results>>;

/// The runs of this sweep that a directory holds.
struct Survey {
    finished: FinishedRuns,
    /// Why they may differ from new ones.
    doubt: Option<&'static str>,
}

/// A run that this process is writing.
pub struct Claim {
    pub path: PathBuf,
    number: usize,
    _lock: File,
}

pub struct SweepDirectory {
    pub output: OutputDirectory,
    fingerprint: Fingerprint,
    digest: String,
    reuse: Reuse,
    runs: usize,
    is_staged: bool,
}

/// Where a sweep's results wait while `out` holds earlier ones. The same sweep finds it again.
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
            output: OutputDirectory::open(out, runs, matches!(part, Part::Shard(_)))?,
            digest: fingerprint.digest(),
            fingerprint,
            reuse,
            runs,
            is_staged: false,
        };
        let overwrite = matches!(part, Part::Whole { overwrite: true });
        match directory.survey(part)? {
            Ok(survey) if !overwrite => {
                let remedy = match part {
                    Part::Whole { .. } => "--overwrite to do them again",
                    Part::Shard(_) => "choose another --out",
                };
                return Ok((directory, survey.into_runs(out, remedy)?));
            }
            // With `--overwrite`, a sweep still continues, but one that is complete starts again.
            Ok(Survey { finished, doubt: None })
                if !staging.is_dir() && !directory.has_report() =>
            {
                return Ok((directory, finished));
            }
            Err(conflict) if !overwrite => return Err(conflict.error(part)),
            _ => {}
        }
        directory.output.earlier_results()?;
        directory.output.stage_in(staging)?;
        directory.is_staged = true;
        let survey = directory.survey(part)?;
        let survey = survey.map_err(|conflict| conflict.error(part))?;
        let remedy = "delete that directory to do them again";
        let finished = survey.into_runs(directory.output.path(), remedy)?;
        Ok((directory, finished))
    }

    fn marker(&self, work: Work) -> Marker {
        let experiment = self.digest.clone();
        Marker { work, experiment }
    }

    fn run_path(&self, index: usize) -> PathBuf {
        self.output.path().join(run_directory(index + 1, self.runs))
    }

    /// Fails if a file that `work` needs to write is not Quarry's.
    fn content(&self, directory: &Path, work: Work) -> Result<Content, LabError> {
        let (marker, markers) = (self.marker(work), Marker::all_in(directory));
        let other = |path, difference| Ok(Content::Other(Conflict { path, difference }));
        if let Some(found) = markers.iter().find(|found| **found != marker) {
            let difference = "is from another sweep, which has not finished";
            return other(found.path(directory), Some(difference.to_owned()));
        }
        let state = State::read(directory);
        let earlier = state.as_ref().map(|state| &state.experiment);
        if let Some(difference) = earlier.and_then(|earlier| self.fingerprint.difference(earlier)) {
            return other(directory.join(STATE), Some(difference));
        }
        // Beside a state, a marker means that an unfinished attempt was copied over the files.
        let state = state.filter(|_| markers.is_empty());
        let changed =
            state.as_ref().map(|state| state.changed_files(directory)).unwrap_or_default();
        let is_whole = changed.values().all(|is_cut| !is_cut);
        let state = match state.map(|state| state.finished) {
            Some(finished @ Finished::Run { .. }) if is_whole => {
                return Ok(Content::Finished(finished));
            }
            state => state,
        };
        let results = results_in(directory);
        let names = [STATE].iter().chain(marker.files());
        let needed = Vec::from_iter(names.map(|name| directory.join(name)));
        let is_foreign = |path: &&PathBuf| {
            path.symlink_metadata().is_ok()
                && !results.contains(path)
                && !changed.contains_key(*path)
        };
        if let Some(path) = needed.iter().find(is_foreign) {
            return Err(foreign(path));
        }
        let is_ours = state.is_some() || !markers.is_empty() || self.is_staged;
        let is_expected = |path: &PathBuf| needed.contains(path) || *path == marker.path(directory);
        match results.iter().find(|path| !is_ours || !is_expected(path)) {
            Some(path) => other(path.clone(), None),
            None if results.is_empty() => Ok(Content::Nothing),
            None if !is_whole => Ok(Content::Unfinished),
            None => Ok(state.map_or(Content::Unfinished, Content::Finished)),
        }
    }

    /// Reads the directory without changing it.
    fn survey(&self, part: Part<'_>) -> Result<Result<Survey, Conflict>, LabError> {
        let top = self.output.path();
        let is_own = |index| match part {
            Part::Whole { .. } => true,
            Part::Shard(has) => has(index),
        };
        let (mut finished, mut doubt) = (vec![None; self.runs], None);
        let mut conflict = match self.content(top, Work::Report)? {
            Content::Other(conflict) => Some(conflict),
            _ => None,
        };
        for path in (0..self.runs).filter(|index| is_own(*index)).map(|index| self.run_path(index))
        {
            if path.symlink_metadata().is_ok_and(|found| !found.is_dir()) {
                return Err(foreign(&path));
            }
        }
        for name in run_directories(top)? {
            let path = top.join(&name);
            let is_named = |number: &usize| {
                (1..=self.runs).contains(number) && run_directory(*number, self.runs) == name
            };
            let number = run_number(&name).filter(is_named);
            let found = match number {
                Some(number) if is_own(number - 1) => match self.content(&path, Work::Run)? {
                    Content::Other(conflict) => Some(conflict),
                    Content::Finished(Finished::Run { number: stated, results, build })
                        if stated == number =>
                    {
                        doubt = doubt.or(self.reuse.doubt(build));
                        finished[number - 1] = Some(*results);
                        None
                    }
                    Content::Finished(_) => Some(Conflict {
                        path,
                        difference: Some("is from a run with another number".to_owned()),
                    }),
                    Content::Nothing | Content::Unfinished => None,
                },
                // Another shard may be writing here, so only its state can be trusted.
                Some(_) => self
                    .difference_in(&path)
                    .map(|difference| Conflict { path, difference: Some(difference) }),
                None => results_in(&path)
                    .into_iter()
                    .next()
                    .map(|file| Conflict { path: file, difference: self.difference_in(&path) }),
            };
            conflict = conflict.or(found);
        }
        Ok(conflict.map_or(Ok(Survey { finished, doubt }), Err))
    }

    fn difference_in(&self, directory: &Path) -> Option<String> {
        (self.fingerprint).difference(&State::read(directory)?.experiment)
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
        let mut changed = State::read(&path)?.changed_files(&path).into_iter();
        changed.find_map(|(path, is_cut)| is_cut.then_some(path))
    }

    /// Locks a run's directory, and deletes the files of an earlier attempt.
    pub fn claim(&self, index: usize) -> Result<Claim, LabError> {
        let path = self.run_path(index);
        let lock = lock(&path, false)?;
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
        let (top, marker) = (self.output.path(), self.marker(Work::Report));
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
