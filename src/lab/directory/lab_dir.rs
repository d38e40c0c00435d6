//! A lab's directory, its lock, and the check that the files in it are Quarry's.
//!
//! A mistyped `--datadir` can name another program's directory, so a file is replaced only if its
//! content, or that of a file beside it, shows that Quarry wrote it.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry_core::os::files::create_private_dir_all;
use quarry_node::{DataDir, read_small_file};
use quarry_sim::error::LabError;

use super::class_name::ClassName;
use super::endpoint::Endpoint;
use super::error_log::fatal_error;

/// How long to wait for the lab's lock, which a lab that has just shut down may still hold.
const LOCK_TIMEOUT: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The subdirectory that holds the named classes.
const CLASSES: &str = "classes";

/// A lab on disk: the `network` subdirectory of a data directory. It may or may not be running.
///
/// ```text
/// lock            held while the lab runs
/// lab.json        the running lab's URL and token
/// lab.log         standard error of a detached lab
/// scenario.lock   held while a scenario controls the nodes of an attached lab
/// node-N/         a node's data directory, with its node.log
/// scenario/       the nodes of a scenario, deleted when the next one starts
/// class.json      the roster of the default class
/// class/          its students' nodes
/// classes/NAME/   the class.json, class/ and node-N/ of a named class
/// ```
#[derive(Debug, Clone)]
pub struct Lab {
    datadir: DataDir,
    class: ClassName,
}

impl Lab {
    /// Refers to the lab inside `datadir`.
    pub fn new(datadir: DataDir) -> Self {
        Self { datadir, class: ClassName::default() }
    }

    /// Refers to the same lab with the nodes and the roster of another class.
    pub fn with_class(&self, class: ClassName) -> Self {
        Self { class, ..self.clone() }
    }

    pub(crate) const fn class_name(&self) -> &ClassName {
        &self.class
    }

    /// Returns the classes that have a roster, in the order of their names.
    pub fn stored_classes(&self) -> BTreeSet<ClassName> {
        // The directory exists only once there is a named class.
        let entries = self.path().join(CLASSES).read_dir().into_iter().flatten().flatten();
        entries
            .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
            .chain([ClassName::default()])
            .filter(|name| self.with_class(name.clone()).roster_file().exists())
            .collect()
    }

    /// Returns the lab's directory.
    pub fn path(&self) -> PathBuf {
        self.datadir.path().join("network")
    }

    /// Returns the directory that contains the lab's own nodes and its class.
    pub(crate) fn home(&self) -> PathBuf {
        if self.class == ClassName::default() {
            self.path()
        } else {
            self.path().join(CLASSES).join(self.class.to_string())
        }
    }

    /// Returns the data directory of a student's node in the class network.
    pub(crate) fn student_dir(&self, id: usize) -> PathBuf {
        self.students_dir().join(format!("student-{id}"))
    }

    pub(crate) fn students_dir(&self) -> PathBuf {
        self.home().join("class")
    }

    pub(crate) fn roster_file(&self) -> PathBuf {
        self.home().join("class.json")
    }

    /// Returns the data directory of a node outside a scenario. Node numbers start at 1.
    pub fn node_dir(&self, number: impl Display) -> DataDir {
        DataDir::new(self.path().join(format!("node-{number}")))
    }

    /// Returns the data directory that contains the lab.
    pub(crate) fn datadir(&self) -> &Path {
        self.datadir.path()
    }

    /// Returns the path of the file that holds the running lab's [`Endpoint`].
    pub(crate) fn endpoint_file(&self) -> PathBuf {
        self.path().join("lab.json")
    }

    /// Returns the path of a detached lab's log.
    pub fn log_file(&self) -> PathBuf {
        self.path().join("lab.log")
    }

    /// Returns the path of the file that a running lab keeps locked.
    pub fn lock_file(&self) -> PathBuf {
        self.path().join("lock")
    }

    /// Creates the lab's directory and opens its lock file, unless the files that the lab would
    /// replace there are another program's.
    pub(crate) fn claim(&self) -> Result<File, LabError> {
        self.check_files_are_ours()?;
        let dir = self.path();
        create_private_dir_all(&dir).map_err(LabError::file("create directory", &dir))?;
        let lock = self.lock_file();
        File::options()
            .create(true)
            .append(true)
            .open(&lock)
            .map_err(LabError::file("write", &lock))
    }

    /// Fails if the lock file, the endpoint or the log exists, and nothing shows that Quarry wrote it.
    fn check_files_are_ours(&self) -> Result<(), LabError> {
        let lock = self.lock_file();
        let endpoint = self.endpoint_file();
        let log = self.log_file();

        // Every lab leaves an empty lock file.
        let is_our_lock =
            lock.symlink_metadata().is_ok_and(|metadata| metadata.is_file() && metadata.len() == 0);
        let is_valid_endpoint = read_small_file(&endpoint)
            .is_ok_and(|text| serde_json::from_str::<Endpoint>(&text).is_ok());
        let is_our_endpoint = is_our_lock || is_valid_endpoint;
        let is_our_log = is_our_endpoint || fatal_error(&log).is_some();

        for (path, is_ours) in [(lock, is_our_lock), (endpoint, is_our_endpoint), (log, is_our_log)]
        {
            if path.symlink_metadata().is_ok() && !is_ours {
                return Err(LabError::ForeignFile(path));
            }
        }
        Ok(())
    }

    /// Locks the lab against a second process. The OS releases the lock when this process exits.
    pub fn lock(&self) -> Result<File, LabError> {
        let file = self.claim()?;
        let begin = Instant::now();
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(file),
                Err(TryLockError::WouldBlock) if begin.elapsed() < LOCK_TIMEOUT => {
                    sleep(POLL_INTERVAL);
                }
                Err(TryLockError::WouldBlock) => {
                    return Err(LabError::AlreadyRunning(self.datadir().to_owned()));
                }
                Err(TryLockError::Error(source)) => {
                    return Err(LabError::file("lock", &self.lock_file())(source));
                }
            }
        }
    }

    /// Returns true while a lab process holds the lock, which it does until its nodes have exited.
    pub fn is_locked(&self) -> io::Result<bool> {
        match File::open(self.lock_file())?.try_lock_shared() {
            Ok(()) => Ok(false),
            Err(TryLockError::WouldBlock) => Ok(true),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }
}
