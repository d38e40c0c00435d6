//! The files from which a simulated sweep learns which of its runs have finished, so that it can
//! resume. A sweep runs one scenario with several parameter values or seeds.
//!
//! Before a process writes results to a directory, it creates a marker: an empty file named
//! `quarry-unfinished-WORK-DIGEST`. The marker shows that the result files there are Quarry's, even
//! if a crash truncates them. When the results are complete, the process writes a `State` into the
//! marker, and renames it to `quarry-state.json`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::files::{RUN_FILES, STATE, SWEEP_FILES};
use super::plot_files;
use super::run::Results;
use crate::error::LabError;

/// The version of the state's format.
const FORMAT: u32 = 1;
/// Maximum size of a state file, which is enough for the measurements of a million miners.
const MAX_BYTES: u64 = 512 << 20;
/// The length of a digest, in bytes. It guards against mistakes, not against forgery.
const DIGEST_BYTES: usize = 8;

/// A short hash in hexadecimal.
pub fn digest(bytes: impl AsRef<[u8]>) -> String {
    hex::encode(&Sha256::digest(bytes)[..DIGEST_BYTES])
}

/// Identifies a sweep by its inputs. A sweep reuses only results with the same fingerprint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint {
    /// The version of Quarry.
    pub version: String,
    /// A digest of the scenario's name and text, its CSV files, and the `--strategy` commands.
    pub scenario: String,
    /// A digest of the keys and values of `--set`.
    pub values: String,
    /// The number of runs for each combination of values.
    pub repeat: usize,
    /// A digest of the block times and miners that `--finds` gave, if it was used.
    pub finds: Option<String>,
    /// The level of `--record`, followed by ` --write-graph` if that flag was given.
    pub record: String,
}

impl Fingerprint {
    /// A short hash of the whole fingerprint, for use in file names.
    pub(super) fn digest(&self) -> String {
        digest(serde_json::to_vec(self).expect("a fingerprint has only text keys"))
    }

    /// Says how the results of `earlier` differ, as in `is from --repeat 3`.
    pub(super) fn difference(&self, earlier: &Self) -> Option<String> {
        let cause = if earlier.version != self.version {
            format!("Quarry {}", earlier.version.escape_debug())
        } else if earlier.scenario != self.scenario {
            "another scenario, or another text of it or of its CSV files".to_owned()
        } else if earlier.values != self.values {
            "other values of --set".to_owned()
        } else if earlier.repeat != self.repeat {
            format!("--repeat {}", earlier.repeat)
        } else if earlier.finds != self.finds {
            "other finds".to_owned()
        } else if earlier.record != self.record {
            format!("--record {}", earlier.record.escape_debug())
        } else {
            return None;
        };
        Some(format!("is from {cause}"))
    }
}

/// What has been written to a directory.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Finished {
    /// The run with this number.
    Run {
        number: usize,
        results: Box<Results>,
        /// The checksum of the executable that did the run.
        build: Option<u64>,
    },
    /// The report of a sweep, which covers this many runs.
    Report { runs: usize },
}

/// How the size of a file has changed since Quarry wrote it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SizeChange {
    /// The file has lost bytes, or is missing.
    Shrunk,
    Grown,
}

/// The content of `quarry-state.json`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct State {
    /// The version of the format. The file is recognised by this first key.
    quarry_state: u32,
    /// The sweep that wrote the directory.
    pub(super) experiment: Fingerprint,
    pub(super) finished: Finished,
    /// The size of each file that was written, by its name.
    #[serde(default)]
    sizes: BTreeMap<String, u64>,
}

impl State {
    pub(super) const fn new(experiment: Fingerprint, finished: Finished) -> Self {
        Self { quarry_state: FORMAT, experiment, finished, sizes: BTreeMap::new() }
    }

    /// Reads the state of a directory. Returns `None` if the file is missing, unreadable, a symlink
    /// or of another format. All of those mean that the directory has no results to reuse.
    pub(super) fn read(directory: &Path) -> Option<Self> {
        let path = directory.join(STATE);
        if !path.symlink_metadata().ok()?.is_file() {
            return None;
        }
        let mut bytes = Vec::new();
        let file = File::open(path).ok()?;
        file.take(MAX_BYTES).read_to_end(&mut bytes).ok()?;
        // Parse in two steps, so that reused results equal fresh ones bit for bit. A `Value` keeps
        // the digits of a number, whereas parsing straight into an `f64` can lose the last bit.
        let value: Value = serde_json::from_slice(&bytes).ok()?;
        let state: Self = serde_json::from_value(value).ok()?;
        (state.quarry_state == FORMAT).then_some(state)
    }

    /// The files whose size has changed since they were written.
    pub(super) fn changed_files(&self, directory: &Path) -> BTreeMap<PathBuf, SizeChange> {
        // The names come from a file on disk, so ignore any that Quarry would not have written.
        let is_known = |name: &str| RUN_FILES.contains(&name) || SWEEP_FILES.contains(&name);
        let mut changed = BTreeMap::new();
        for (name, &written) in self.sizes.iter().filter(|(name, _)| is_known(name)) {
            let change = match size(directory, name) {
                Some(size) if size == written => continue,
                Some(size) if size > written => SizeChange::Grown,
                _ => SizeChange::Shrunk,
            };
            changed.insert(directory.join(name), change);
        }
        changed
    }
}

/// The size of a file in bytes, or `None` if it is missing or inaccessible.
fn size(directory: &Path, name: &str) -> Option<u64> {
    Some(directory.join(name).metadata().ok()?.len())
}

/// Renames each result file whose size has changed to `NAME.changed-N`, so that it is not deleted.
/// A user may have edited it.
fn keep_changed_files(directory: &Path) -> Result<(), LabError> {
    let Some(state) = State::read(directory) else {
        return Ok(());
    };
    let exists = |path: &PathBuf| path.symlink_metadata().is_ok();
    for path in state.changed_files(directory).into_keys().filter(exists) {
        let unused_path = (1..=u32::MAX)
            .map(|number| path.with_added_extension(format!("changed-{number}")))
            .find(|name| !exists(name))
            .expect("no directory has so many files");
        fs::rename(&path, unused_path).map_err(LabError::file("rename", &path))?;
    }
    Ok(())
}

/// What is being written to a directory: the files of one run, or the report of the whole sweep.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::Display)]
#[strum(serialize_all = "snake_case")]
pub(super) enum Work {
    Run,
    Report,
}

/// A file that shows that a directory's results are unfinished.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Marker {
    pub(super) work: Work,
    /// The digest of the experiment's fingerprint.
    pub(super) experiment: String,
}

impl Marker {
    /// Returns the markers in `directory`. A directory that is missing or unreadable has none.
    pub(super) fn all_in(directory: &Path) -> Vec<Self> {
        let Ok(entries) = fs::read_dir(directory) else {
            return Vec::new();
        };
        let readable_entries = entries.filter_map(Result::ok);
        let files =
            readable_entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()));
        files.filter_map(|entry| Self::parse(entry.file_name().to_str()?)).collect()
    }

    /// Parses a marker's file name, as `path` builds it.
    fn parse(name: &str) -> Option<Self> {
        let (work, digest) = name.strip_prefix("quarry-unfinished-")?.split_once('-')?;
        let work = [Work::Run, Work::Report].into_iter().find(|known| known.to_string() == work)?;
        let is_digest = hex::decode(digest).ok()?.len() == DIGEST_BYTES;
        is_digest.then(|| Self { work, experiment: digest.to_owned() })
    }

    pub(super) fn path(&self, directory: &Path) -> PathBuf {
        let Self { work, experiment } = self;
        directory.join(format!("quarry-unfinished-{work}-{experiment}"))
    }

    /// The names of the files that the writer may have begun.
    pub(super) const fn files(&self) -> &'static [&'static str] {
        match self.work {
            Work::Run => &RUN_FILES,
            Work::Report => &SWEEP_FILES,
        }
    }

    /// Creates the marker, and deletes the files of an earlier attempt. Call it before writing any
    /// result, and only after checking that the existing files are Quarry's.
    pub(super) fn begin(&self, directory: &Path) -> Result<(), LabError> {
        let path = self.path(directory);
        // If the marker exists already, an earlier attempt ended before it had finished.
        let was_killed = path.symlink_metadata().is_ok_and(|metadata| metadata.is_file());
        if !was_killed {
            keep_changed_files(directory)?;
            File::create_new(&path).map_err(LabError::file("create", &path))?;
        }
        let result_files = [STATE].iter().chain(self.files()).map(|name| directory.join(name));
        for path in result_files.chain(plot_files::all_in(directory, was_killed)) {
            match fs::remove_file(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => removed.map_err(LabError::file("delete", &path))?,
            }
        }
        Ok(())
    }

    /// Records the sizes of the result files in `state`, and atomically replaces the marker with
    /// it. Call it after `begin`, when the files are complete.
    ///
    /// Nothing is synced, because an fsync for each file would take longer than a short run. The
    /// sizes reveal a file that a crash has truncated.
    pub(super) fn finish(&self, directory: &Path, mut state: State) -> Result<(), LabError> {
        let name_and_size = |name: &&str| Some(((*name).to_owned(), size(directory, name)?));
        state.sizes = self.files().iter().filter_map(name_and_size).collect();
        let marker = self.path(directory);
        let path = directory.join(STATE);
        let text = serde_json::to_string(&state).expect("a state has only text keys") + "\n";
        fs::write(&marker, text).map_err(LabError::file("write", &marker))?;
        fs::rename(&marker, &path).map_err(LabError::file("create", &path))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn numbers_come_back_with_every_bit() {
        let directory = tempfile::tempdir().unwrap();
        let mut state = json!({
            "quarry_state": FORMAT,
            "experiment": {
                "version": "", "scenario": "", "values": "", "repeat": 1, "record": "",
            },
            "finished": { "run": { "number": 1, "results": {
                "seed": u64::MAX, "status": "passed", "analysis": { "measurements": [] },
                "checks": [], "warnings": [],
                "totals": { "blocks": 0, "stale_blocks": 0, "reorgs": 0, "deepest_reorg": 0 },
            } } },
        });
        let read = |state: &Value| {
            fs::write(directory.path().join(STATE), state.to_string()).unwrap();
            State::read(directory.path()).map(|state| state.finished)
        };
        for number in (1..300).map(|index| f64::from(index).sqrt() / 7.0).chain([5e-324, 1e300]) {
            state["finished"]["run"]["results"]["totals"]["median_delay"] = json!(number);
            let Some(Finished::Run { results, .. }) = read(&state) else {
                panic!("cannot read {state}");
            };
            assert_eq!((results.totals.median_delay, results.seed), (Some(number), u64::MAX));
        }
        state["quarry_state"] = json!(FORMAT + 1);
        assert!(read(&state).is_none());
    }
}
