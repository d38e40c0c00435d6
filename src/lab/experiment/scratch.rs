//! The temporary data directory of one run.

use std::fs;
use std::path::PathBuf;

use quarry_core::os::files::create_private_dir;
use quarry_core::util::log;
use quarry_sim::error::LabError;

/// The data directory of one run's lab, which is deleted when this is dropped.
pub(super) struct Scratch(pub(super) PathBuf);

impl Scratch {
    pub(super) fn create() -> Result<Self, LabError> {
        let failed = || LabError::file("create a directory in", &std::env::temp_dir());
        let name =
            getrandom::u64().map_err(|error| failed()(std::io::Error::other(error.to_string())))?;
        let path = std::env::temp_dir().join(format!("quarry-run-{name:016x}"));
        create_private_dir(&path).map_err(failed())?;
        Ok(Self(path))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            log::warn!(%error, path = %self.0.display(), "cannot delete the nodes' data");
        }
    }
}
