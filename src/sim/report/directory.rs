//! The output directory of `network run`: which files an experiment may replace, and when.
//!
//! A file counts as an earlier result only if its content shows that Quarry wrote it. While there
//! are earlier results, the new ones are written to a staging subdirectory, and moved up at the
//! end.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use quarry_core::util::log;

use super::files::{RUN_FILES, STATE, SWEEP_FILES};
use super::plot_files;
use super::recognition::results_in;
use crate::error::LabError;

const RUN_PREFIX: &str = "run-";

/// Whether other processes can lock a directory at the same time.
#[derive(Debug, Clone, Copy)]
pub(super) enum LockMode {
    Exclusive,
    Shared,
}

/// The subdirectory of one of several runs. The numbers start at 1 and sort as text.
pub fn run_directory(number: usize, runs: usize) -> String {
    format!("{RUN_PREFIX}{number:0width$}", width = runs.to_string().len())
}

/// The subdirectories of `out` that are named as those of runs, without symlinks.
pub(super) fn run_directories(out: &Path) -> Result<Vec<String>, LabError> {
    let mut names = Vec::new();
    for entry in fs::read_dir(out).map_err(LabError::file("list", out))? {
        let entry = entry.map_err(LabError::file("list", out))?;
        // A name that is not UTF-8 becomes empty, and so is not that of a run.
        let name = entry.file_name().into_string().unwrap_or_default();
        // `file_type` does not follow a symlink.
        if run_number(&name).is_some() && entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            names.push(name);
        }
    }
    names.sort();
    Ok(names)
}

/// Parses the number in a directory name such as `run-07`.
pub(super) fn run_number(directory: &str) -> Option<usize> {
    directory.strip_prefix(RUN_PREFIX)?.parse().ok()
}

/// Whether an experiment that writes to `out` could delete or replace `file`.
pub fn would_replace(out: &Path, file: &Path) -> bool {
    let (Ok(out), Ok(file)) = (out.canonicalize(), file.canonicalize()) else {
        return false;
    };
    let is_run = |directory: &Path| {
        let name = directory.file_name().and_then(|name| name.to_str());
        directory.parent() == Some(&out) && name.and_then(run_number).is_some()
    };
    let Some(parent) = file.parent() else {
        return false;
    };
    (parent == out || is_run(parent)) && results_in(parent).contains(&file)
}

/// Whether something other than a directory, such as a symlink, has this path.
pub(super) fn is_non_directory(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|metadata| !metadata.is_dir())
}

/// Returns the results in a directory, with their plots. Plots without any other result are left
/// out, because a user has kept them.
fn results_with_plots(directory: &Path) -> Vec<PathBuf> {
    let mut results = results_in(directory);
    if !results.is_empty() {
        let was_killed = false;
        results.extend(plot_files::all_in(directory, was_killed));
    }
    results
}

/// Creates a directory and locks it.
pub(super) fn lock(directory: &Path, mode: LockMode) -> Result<File, LabError> {
    fs::create_dir_all(directory).map_err(LabError::file("create", directory))?;
    let lock = File::open(directory).map_err(LabError::file("open", directory))?;
    let locked = match mode {
        LockMode::Exclusive => lock.try_lock(),
        LockMode::Shared => lock.try_lock_shared(),
    };
    // Any other error means that the file system has no locks, which must not prevent a run.
    if matches!(locked, Err(TryLockError::WouldBlock)) {
        return Err(LabError::invalid(format!(
            "another experiment is writing to {}; wait for it, or choose another --out",
            directory.display()
        )));
    }
    Ok(lock)
}

/// Returns the error for something in the way that Quarry did not write.
pub(super) fn foreign(path: &Path) -> LabError {
    let what = if path.is_symlink() {
        "is a symbolic link"
    } else {
        "is not recognised as a file that Quarry wrote"
    };
    LabError::invalid(format!(
        "{} {what}, so Quarry will not replace it; move it away or choose another --out",
        path.display()
    ))
}

/// The directory that an experiment's results go to.
#[derive(Debug)]
pub struct OutputDirectory {
    out: PathBuf,
    runs: usize,
    /// Where the new results wait while `out` holds earlier ones.
    staging: Option<PathBuf>,
    /// The lock on `out`. Without it, a second experiment would mistake the unfinished files for
    /// earlier results.
    _lock: File,
}

impl OutputDirectory {
    /// Creates and locks `out` for an experiment of `runs` runs. The shards of a sweep share it.
    pub(super) fn open(out: &Path, runs: usize, mode: LockMode) -> Result<Self, LabError> {
        Ok(Self { _lock: lock(out, mode)?, out: out.to_owned(), runs, staging: None })
    }

    /// Sends the new results to a subdirectory, which may exist.
    pub(super) fn stage_in(&mut self, staging: PathBuf) -> Result<(), LabError> {
        if !staging.symlink_metadata().is_ok_and(|metadata| metadata.is_dir()) {
            fs::create_dir(&staging).map_err(LabError::file("create", &staging))?;
        }
        self.staging = Some(staging);
        Ok(())
    }

    /// Creates and locks `out` for an experiment of `runs` runs. If it holds earlier results, this
    /// fails unless `overwrite` is set, and then creates a staging subdirectory for the new ones.
    pub fn prepare(out: &Path, runs: usize, overwrite: bool) -> Result<Self, LabError> {
        let mut directory = Self::open(out, runs, LockMode::Exclusive)?;
        let Some(earlier) = directory.earlier_results()?.into_iter().next() else {
            return Ok(directory);
        };
        if !overwrite {
            return Err(LabError::invalid(format!(
                "{} exists already; choose another --out, or add --overwrite to replace the \
                 earlier results",
                earlier.display()
            )));
        }
        let suffix = getrandom::u32()
            .map_err(|error| io::Error::other(error.to_string()))
            .map_err(LabError::file("create a directory in", out))?;
        let staging = out.join(format!("unfinished-{suffix:08x}"));
        fs::create_dir(&staging).map_err(LabError::file("create", &staging))?;
        directory.staging = Some(staging);
        Ok(directory)
    }

    /// Where the experiment writes its files.
    pub fn path(&self) -> &Path {
        self.staging.as_ref().unwrap_or(&self.out)
    }

    /// Replaces any earlier results with the new ones.
    pub fn commit(self) -> Result<(), LabError> {
        let Some(staging) = &self.staging else {
            return Ok(());
        };
        self.replace_from(staging).map_err(|error| {
            let staging = staging.display();
            LabError::invalid(format!("{error}. The new results are in {staging}"))
        })
    }

    /// Deletes the new files if there are earlier results to keep. Returns whether it did.
    pub fn discard(&self) -> bool {
        let Some(staging) = &self.staging else {
            return false;
        };
        if let Err(error) = fs::remove_dir_all(staging) {
            let path = staging.display();
            log::warn!(%error, %path, "cannot delete the unfinished results");
        }
        true
    }

    /// Deletes the earlier results, moves the new ones up from `staging`, and removes that
    /// directory.
    fn replace_from(&self, staging: &Path) -> Result<(), LabError> {
        // The directory may have changed during the experiment.
        for file in self.earlier_results()? {
            fs::remove_file(&file).map_err(LabError::file("delete", &file))?;
            if let Some(run) = file.parent().filter(|parent| *parent != self.out) {
                // This fails, as it should, while other files are there.
                let _ = fs::remove_dir(run);
            }
        }
        for file in self.new_files() {
            let from = staging.join(&file);
            let to = self.out.join(&file);
            if from.exists() {
                let parent = to.parent().unwrap_or(&self.out);
                fs::create_dir_all(parent).map_err(LabError::file("create", parent))?;
                fs::rename(&from, &to).map_err(LabError::file("create", &to))?;
            }
        }
        plot_files::move_all(staging, &self.out)?;
        for directory in self.new_directories() {
            plot_files::move_all(&staging.join(&directory), &self.out.join(&directory))?;
            // A sweep that ended early has not created them all.
            let _ = fs::remove_dir(staging.join(directory));
        }
        fs::remove_dir(staging).map_err(LabError::file("delete", staging))
    }

    /// The subdirectories of the runs, relative to the experiment's directory. A single run has
    /// none.
    fn new_directories(&self) -> impl Iterator<Item = PathBuf> {
        let count = if self.runs > 1 { self.runs } else { 0 };
        (1..=count).map(|number| run_directory(number, self.runs).into())
    }

    /// The files that the experiment writes, relative to its directory.
    fn new_files(&self) -> impl Iterator<Item = PathBuf> {
        let top: &[&str] = if self.runs == 1 { &RUN_FILES } else { &SWEEP_FILES };
        // A run's state is moved first, so that a run never counts as finished without its files.
        let in_runs = self.new_directories().flat_map(|run| {
            let names = [STATE].into_iter().chain(RUN_FILES);
            names.map(move |name| run.join(name))
        });
        in_runs.chain([STATE].iter().chain(top).map(PathBuf::from))
    }

    /// Returns the files that earlier experiments wrote. Fails if anything else is in the way of
    /// this experiment's files.
    pub(super) fn earlier_results(&self) -> Result<Vec<PathBuf>, LabError> {
        let out = &self.out;
        let mut earlier = results_with_plots(out);
        for run in run_directories(out)? {
            earlier.extend(results_with_plots(&out.join(run)));
        }
        earlier.sort();

        for directory in self.new_directories().map(|run| out.join(run)) {
            if is_non_directory(&directory) {
                return Err(foreign(&directory));
            }
        }
        for file in self.new_files().map(|file| out.join(file)) {
            if file.symlink_metadata().is_ok() && earlier.binary_search(&file).is_err() {
                return Err(foreign(&file));
            }
        }
        Ok(earlier)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD_BLOCKS: &str = "hash,parent,height,miner,found_at,stale,transactions\n";
    const OLD_EVENTS: &str = concat!(
        r#"{"t":0.0,"type":"lab","chain":"scenario","block_time":0.4,"seed":1,"topology":"mesh","#,
        r#""started_at":1.5,"version":"0.1.0","attached":false}"#,
        "\n{\"t\":"
    );
    const OLD_REPORT: &str = concat!(
        r#"<!DOCTYPE html><html lang="en"><head><meta charset="utf-8">"#,
        r#"<meta name="viewport" content="width=device-width, initial-scale=1">"#,
        r#"<meta http-equiv="Content-Security-Policy" "#,
        r#"content="default-src 'none'; style-src 'unsafe-inline'">"#,
        "<title>A · Quarry</title><style>"
    );
    const OLD_RESULTS: &str =
        "run,q,run_seed,status,overloaded,measurement,value,low_95,high_95,samples,theory\n";
    const OLD_RUN_SUMMARY: &str = r#"{"scenario": "a", "title": "A", "version": "0.1.0", "seed": 1,
        "parameters": {}, "block_time": 0.4, "status": "passed", "error": null, "started_at": 1.5,
        "mining_started": 0.5, "duration": 2.0, "nodes": [], "results": {}, "measurements": {},
        "comparison": null, "assertions": [], "overloaded": false, "load": {}, "warnings": []}"#;
    const OLD_SWEEP_SUMMARY: &str = r#"{"scenario": "a", "title": "A", "version": "0.1.0",
        "status": "passed", "overloaded": false, "swept": ["q"], "points": []}"#;
    const FOREIGN: &str = "{\"accuracy\": 0.9}\n";

    struct Out(tempfile::TempDir);

    impl Out {
        fn with(files: &[(&str, &str)]) -> Self {
            let out = Self(tempfile::tempdir().unwrap());
            for (name, text) in files {
                fs::create_dir_all(out.path(name).parent().unwrap()).unwrap();
                fs::write(out.path(name), text).unwrap();
            }
            out
        }

        fn path(&self, name: &str) -> PathBuf {
            self.0.path().join(name)
        }

        fn read(&self, name: &str) -> String {
            fs::read_to_string(self.path(name)).unwrap()
        }

        fn prepare(&self, runs: usize, overwrite: bool) -> Result<OutputDirectory, String> {
            OutputDirectory::prepare(self.0.path(), runs, overwrite)
                .map_err(|error| error.to_string())
        }

        fn names(&self) -> String {
            let entries = fs::read_dir(self.0.path()).unwrap();
            let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
            let mut names = Vec::from_iter(names);
            names.sort();
            names.join(" ")
        }
    }

    #[test]
    fn summary_of_a_huge_sweep_is_recognised_by_its_start() {
        let mut summary: serde_json::Value = serde_json::from_str(OLD_SWEEP_SUMMARY).unwrap();
        summary["points"] = vec!["point".repeat(200); 3_000].into();
        let text = format!("{summary:#}");
        let error = Out::with(&[("summary.json", &text)]).prepare(2, false);
        assert!(error.unwrap_err().contains("exists already"));
        let other = text.replace("swept", "other");
        let error = Out::with(&[("summary.json", &other)]).prepare(2, true);
        assert!(error.unwrap_err().contains("is not recognised"));
    }

    #[test]
    fn second_experiment_is_rejected_while_the_first_runs() {
        let out = Out::with(&[]);
        let first = out.prepare(1, false).unwrap();
        fs::write(out.path("blocks.csv"), OLD_BLOCKS).unwrap();
        let error = out.prepare(1, true).unwrap_err();
        assert!(error.starts_with("another experiment is writing"), "{error}");
        first.commit().unwrap();
        assert_eq!(out.read("blocks.csv"), OLD_BLOCKS);
        out.prepare(1, true).unwrap();
    }

    /// The files have the columns and keys of release 538b58e, whose summaries lack `commit`.
    #[test]
    fn results_of_released_versions_are_replaced_only_on_request_and_at_the_end() {
        let out = Out::with(&[
            ("notes.txt", "mine"),
            ("results.csv", OLD_RESULTS),
            ("summary.json", OLD_SWEEP_SUMMARY),
            ("report.html", OLD_REPORT),
            ("run-01/arrivals.csv", "hash,node,seen_at\n"),
            ("run-01/blocks.csv", OLD_BLOCKS),
            ("run-01/events.jsonl", OLD_EVENTS),
            ("run-01/report.html", OLD_REPORT),
            ("run-01/summary.json", OLD_RUN_SUMMARY),
            // A run that was killed before it had flushed its arrivals.
            ("run-02/arrivals.csv", ""),
            ("run-02/events.jsonl", OLD_EVENTS),
        ]);
        let before = out.names();
        assert!(out.prepare(1, false).unwrap_err().contains("--overwrite"));
        assert!(out.prepare(1, true).unwrap().discard());
        assert_eq!(out.names(), before);

        let directory = out.prepare(1, true).unwrap();
        fs::write(directory.path().join("summary.json"), "new").unwrap();
        assert_eq!(out.read("run-01/blocks.csv"), OLD_BLOCKS);
        directory.commit().unwrap();
        assert_eq!(out.names(), "notes.txt summary.json");
        assert_eq!(out.read("summary.json"), "new");
    }

    #[test]
    fn foreign_file_in_the_way_is_refused_with_and_without_the_flag() {
        let in_run = RUN_FILES.map(|name| (1, name));
        let in_sweep = SWEEP_FILES.map(|name| (2, name));
        let others = [(2, "run-2"), (2, "run-1/summary.json")];
        for (runs, name) in in_run.into_iter().chain(in_sweep).chain(others) {
            for (text, overwrite) in [(FOREIGN, false), (FOREIGN, true), ("", true)] {
                let out = Out::with(&[(name, text)]);
                let error = out.prepare(runs, overwrite).unwrap_err();
                assert!(error.contains(&format!("{name} is not recognised")), "{error}");
                assert!(!error.contains("earlier results") && !error.contains("--overwrite"));
                assert_eq!(out.read(name), text);
            }
        }
    }

    #[test]
    fn foreign_files_beside_earlier_results_are_kept() {
        let out = Out::with(&[
            ("results.csv", FOREIGN),
            ("run-1/summary.json", FOREIGN),
            ("run-1/blocks.csv", OLD_BLOCKS),
        ]);
        fs::create_dir(out.path("run-2")).unwrap();
        out.prepare(1, true).unwrap().commit().unwrap();
        assert_eq!(out.names(), "results.csv run-1 run-2");
        assert_eq!(out.read("run-1/summary.json"), FOREIGN);
        assert!(!out.path("run-1/blocks.csv").exists());
    }

    #[test]
    fn file_that_appears_during_the_run_is_kept_with_both_results() {
        let out = Out::with(&[("blocks.csv", OLD_BLOCKS)]);
        let directory = out.prepare(1, true).unwrap();
        let new = directory.path().join("summary.json");
        fs::write(&new, "new").unwrap();
        fs::write(out.path("summary.json"), FOREIGN).unwrap();
        let error = directory.commit().unwrap_err().to_string();
        assert!(error.contains("The new results are in"), "{error}");
        assert_eq!(out.read("summary.json"), FOREIGN);
        assert!(new.exists() && out.path("blocks.csv").exists());
    }

    #[cfg(unix)]
    #[test]
    fn symlinks_are_neither_followed_nor_replaced() {
        let elsewhere = Out::with(&[("blocks.csv", OLD_BLOCKS)]);
        for (runs, name, target) in
            [(1, "blocks.csv", "blocks.csv"), (1, "summary.json", "missing"), (2, "run-1", "")]
        {
            let out = Out::with(&[("run-3/blocks.csv", OLD_BLOCKS)]);
            std::os::unix::fs::symlink(elsewhere.path(target), out.path(name)).unwrap();
            assert!(out.prepare(runs, true).unwrap_err().contains("symbolic link"));
            if runs > 1 {
                out.prepare(1, true).unwrap().commit().unwrap();
            }
            assert!(out.path(name).is_symlink());
            assert_eq!(elsewhere.names(), "blocks.csv");
        }
    }
}
