//! The temporary data directory of one run.

use std::path::PathBuf;
use std::{env, fs, io};

use quarry_core::os::files::create_private_dir;
use quarry_core::util::log;
use quarry_sim::error::LabError;

/// The data directory of one run's lab, which is deleted when this is dropped.
pub(super) struct Scratch {
    pub(super) path: PathBuf,
}

impl Scratch {
    pub(super) fn create() -> Result<Self, LabError> {
        let parent = env::temp_dir();
        let failed = || LabError::file("create a directory in", &parent);
        let id = getrandom::u64()
            .map_err(|error| io::Error::other(error.to_string()))
            .map_err(failed())?;
        let path = parent.join(format!("quarry-run-{id:016x}"));
        create_private_dir(&path).map_err(failed())?;
        Ok(Self { path })
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.path) {
            log::warn!(%error, path = %self.path.display(), "cannot delete the nodes' data");
        }
    }
}
