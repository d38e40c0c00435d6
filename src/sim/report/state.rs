//! The files from which a simulated sweep learns what has been done.
//!
//! A writer first creates a marker, whose name shows that the directory's result files are Quarry's
//! even if they are cut short. When those files are complete, it writes the state into the marker,
//! and renames the marker to `quarry-state.json`.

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
/// Maximum size of a state: room for the measurements of a million miners.
const MAX_BYTES: u64 = 512 << 20;
/// The length of a digest, in bytes. It guards against mistakes, not against forgery.
const DIGEST_BYTES: usize = 8;

/// A short hash in hexadecimal.
pub fn digest(bytes: impl AsRef<[u8]>) -> String {
    hex::encode(&Sha256::digest(bytes)[..DIGEST_BYTES])
}

/// The inputs of a simulated sweep that Quarry can compare. Long parts are digests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint {
    pub version: String,
    pub scenario: String,
    pub values: String,
    pub repeat: usize,
    pub finds: Option<String>,
    pub record: String,
}

impl Fingerprint {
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

    /// Returns the state of a directory, if it has one that this version can read.
    pub(super) fn read(directory: &Path) -> Option<Self> {
        let path = directory.join(STATE);
        if !path.symlink_metadata().ok()?.is_file() {
            return None;
        }
        let mut bytes = Vec::new();
        let file = File::open(path).ok()?;
        file.take(MAX_BYTES).read_to_end(&mut bytes).ok()?;
        // A `Value` keeps the digits of a number. Parsing straight into an f64 can lose the last bit.
        let value: Value = serde_json::from_slice(&bytes).ok()?;
        let state: Self = serde_json::from_value(value).ok()?;
        (state.quarry_state == FORMAT).then_some(state)
    }

    /// The files whose size has changed since they were written.
    pub(super) fn changed_files(&self, directory: &Path) -> BTreeMap<PathBuf, SizeChange> {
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

fn size(directory: &Path, name: &str) -> Option<u64> {
    Some(directory.join(name).metadata().ok()?.len())
}

/// Renames the files that have changed since they were written, because a user may have edited them.
fn keep_changed_files(directory: &Path) -> Result<(), LabError> {
    let Some(state) = State::read(directory) else {
        return Ok(());
    };
    let exists = |path: &PathBuf| path.symlink_metadata().is_ok();
    for path in state.changed_files(directory).into_keys().filter(exists) {
        let free = (1..=u32::MAX)
            .map(|number| path.with_added_extension(format!("changed-{number}")))
            .find(|name| !exists(name))
            .expect("no directory has so many files");
        fs::rename(&path, free).map_err(LabError::file("rename", &path))?;
    }
    Ok(())
}

/// What a marker's writer is working on.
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
    pub(super) fn all_in(directory: &Path) -> Vec<Self> {
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        let files = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()));
        files.filter_map(|entry| Self::parse(entry.file_name().to_str()?)).collect()
    }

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

    /// Creates the marker, and deletes the files of an earlier attempt. The caller has checked that
    /// they are Quarry's.
    pub(super) fn begin(&self, directory: &Path) -> Result<(), LabError> {
        let path = self.path(directory);
        let was_killed = path.symlink_metadata().is_ok_and(|metadata| metadata.is_file());
        if !was_killed {
            keep_changed_files(directory)?;
            File::create_new(&path).map_err(LabError::file("create", &path))?;
        }
        let named = [STATE].iter().chain(self.files()).map(|name| directory.join(name));
        for path in named.chain(plot_files::all_in(directory, was_killed)) {
            match fs::remove_file(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => removed.map_err(LabError::file("delete", &path))?,
            }
        }
        Ok(())
    }

    /// Atomically replaces the marker with the state. Nothing is synced: an fsync for each file
    /// would take longer than a short run.
    pub(super) fn finish(&self, directory: &Path, mut state: State) -> Result<(), LabError> {
        let entry = |name: &&str| Some(((*name).to_owned(), size(directory, name)?));
        state.sizes = self.files().iter().filter_map(entry).collect();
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
