//! The file lock by which a scenario in another process takes over the nodes of an attached lab.
//!
//! The scenario holds `scenario.lock` exclusively, and the lab holds it shared while it sends
//! controls. The OS releases the lock, so the lab also gets its nodes back from a scenario that
//! is killed.

use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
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
/// The number of hex digits in the random ID that each scenario writes to the lock file.
const ID_DIGITS: usize = 16;

fn path(lab: &Lab) -> PathBuf {
    lab.path().join("scenario.lock")
}

/// Returns true if Quarry can have written this file content: nothing, or the ID of a scenario.
fn is_written_by_quarry(content: &[u8]) -> bool {
    let digits = content.trim_ascii_end();
    digits.is_empty() || (digits.len() == ID_DIGITS && digits.iter().all(u8::is_ascii_hexdigit))
}

/// Replaces the file's content by a new ID, which lets the lab detect a scenario that began and ended
/// between two of its checks.
fn write_new_id(file: &mut File) -> io::Result<()> {
    let id = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
    file.set_len(0)?;
    writeln!(file, "{id:0ID_DIGITS$x}")
}

/// Keeps the attached lab of a data directory, if there is one, from controlling its nodes.
pub struct ScenarioLock {
    _lock: File,
}

impl ScenarioLock {
    /// Takes the lock. Fails if another scenario holds it, or if the file is not Quarry's.
    pub fn acquire(lab: &Lab) -> Result<Self, LabError> {
        let path = path(lab);
        let failed = || LabError::file("lock", &path);
        lab.claim()?;
        if path.is_symlink() || fs::read(&path).is_ok_and(|content| !is_written_by_quarry(&content))
        {
            return Err(LabError::ForeignFile(path));
        }

        let mut file = File::options().create(true).append(true).open(&path).map_err(failed())?;
        let begin = Instant::now();
        loop {
            match file.try_lock() {
                Ok(()) => break,
                Err(TryLockError::WouldBlock) if begin.elapsed() < TIMEOUT => sleep(POLL_INTERVAL),
                Err(TryLockError::WouldBlock) => return Err(LabError::ScenarioRunning),
                Err(TryLockError::Error(error)) => return Err(failed()(error)),
            }
        }
        write_new_id(&mut file).map_err(failed())?;
        Ok(Self { _lock: file })
    }
}

/// The locks of a lab that is attached to running nodes: it holds the lock of its directory
/// throughout, and takes the scenario lock only while it changes the nodes' settings.
pub(crate) struct AttachedLabLocks {
    path: PathBuf,
    /// The content of the file after the last scenario that the lab knows of.
    last_id: Mutex<Vec<u8>>,
    _lab_lock: File,
}

impl AttachedLabLocks {
    /// Locks the lab's directory, and creates `scenario.lock` if it is missing.
    pub(crate) fn new(lab: &Lab) -> Result<Self, LabError> {
        let lab_lock = lab.lock()?;
        let path = path(lab);
        File::options()
            .create(true)
            .append(true)
            .open(&path)
            .map_err(LabError::file("write", &path))?;
        Ok(Self { path, last_id: Mutex::default(), _lab_lock: lab_lock })
    }

    /// Keeps scenarios out until the result is dropped. Fails if a scenario controls the nodes.
    pub(crate) fn exclude_scenarios(&self) -> Result<File, LabError> {
        let failed = || LabError::file("lock", &self.path);
        let file = File::open(&self.path).map_err(failed())?;
        match file.try_lock_shared() {
            Ok(()) => Ok(file),
            Err(TryLockError::WouldBlock) => Err(LabError::ScenarioRunning),
            Err(TryLockError::Error(error)) => Err(failed()(error)),
        }
    }

    /// Returns true if a scenario has controlled the nodes since the last call.
    pub(crate) fn has_scenario_run(&self) -> bool {
        // An unreadable file counts as empty. At worst, the lab sends all settings again.
        let id = fs::read(&self.path).unwrap_or_default();
        let mut last_id = lock(&self.last_id);
        let has_changed = *last_id != id;
        *last_id = id;
        has_changed
    }
}
