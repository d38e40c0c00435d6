//! The file lock by which a scenario in another process takes over the nodes of an attached lab.
//!
//! The scenario holds `scenario.lock` exclusively, and the lab holds it shared while it sends
//! controls. The OS releases the lock, so the lab also gets its nodes back from a scenario that
//! is killed.

use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::mem;
use std::path::PathBuf;
use std::sync::Mutex;
use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;

use crate::directory::Lab;

/// How long a scenario waits for the lab to finish sending controls.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

fn path(lab: &Lab) -> PathBuf {
    lab.path().join("scenario.lock")
}

/// Keeps the attached lab of a data directory, if there is one, from controlling its nodes.
pub struct ScenarioLock {
    _lock: File,
}

impl ScenarioLock {
    pub fn acquire(lab: &Lab) -> Result<Self, LabError> {
        let path = path(lab);
        let failed = || LabError::file("lock", &path);
        lab.claim()?;
        let is_mark = |bytes: Vec<u8>| {
            let digits = bytes.trim_ascii_end();
            [0, 16].contains(&digits.len()) && digits.iter().all(u8::is_ascii_hexdigit)
        };
        if path.is_symlink() || !fs::read(&path).map_or(true, is_mark) {
            return Err(LabError::Foreign(path));
        }
        let file = File::options().create(true).append(true).open(&path);
        let mut file = file.map_err(failed())?;
        let begin = Instant::now();
        loop {
            match file.try_lock() {
                Ok(()) => break,
                Err(TryLockError::WouldBlock) if begin.elapsed() < TIMEOUT => sleep(POLL_INTERVAL),
                Err(TryLockError::WouldBlock) => return Err(LabError::ScenarioRunning),
                Err(TryLockError::Error(error)) => return Err(failed()(error)),
            }
        }
        // A new value lets the lab detect a scenario that began and ended between two of its checks.
        let mark = getrandom::u64().map_err(|error| io::Error::other(error.to_string()));
        let written = mark.and_then(|mark| {
            file.set_len(0)?;
            writeln!(file, "{mark:016x}")
        });
        written.map_err(failed())?;
        Ok(Self { _lock: file })
    }
}

/// An attached lab's own lock, and its side of the scenario lock.
pub(crate) struct AttachedLabLocks {
    path: PathBuf,
    /// The content of the file after the last scenario that the lab knows of.
    mark: Mutex<Vec<u8>>,
    _lab_lock: File,
}

impl AttachedLabLocks {
    pub(crate) fn new(lab: &Lab) -> Result<Self, LabError> {
        let (lab_lock, path) = (lab.lock()?, path(lab));
        let created = File::options().create(true).append(true).open(&path);
        created.map_err(LabError::file("write", &path))?;
        Ok(Self { path, mark: Mutex::default(), _lab_lock: lab_lock })
    }

    /// Keeps scenarios out until the result is dropped. Fails if one has the nodes.
    pub(crate) fn exclude_scenarios(&self) -> Result<File, LabError> {
        let failed = || LabError::file("lock", &self.path);
        let file = File::open(&self.path).map_err(failed())?;
        match file.try_lock_shared() {
            Ok(()) => Ok(file),
            Err(TryLockError::WouldBlock) => Err(LabError::ScenarioRunning),
            Err(TryLockError::Error(error)) => Err(failed()(error)),
        }
    }

    /// Returns true if a scenario has had the nodes since the last call.
    pub(crate) fn has_scenario_run(&self) -> bool {
        let mark = fs::read(&self.path).unwrap_or_default();
        mem::replace(&mut *lock(&self.mark), mark.clone()) != mark
    }
}
