//! The list of named wallets to load at startup, stored in the data directory.

use std::path::{Path, PathBuf};
use std::{fs, io};

use quarry_core::os::files::{Readers, write_atomic};

use super::WalletService;
use super::error::Error;

/// A JSON array of wallet names.
const FILE: &str = "startup-wallets.json";

fn list_path(data_dir: &Path) -> PathBuf {
    data_dir.join(FILE)
}

impl WalletService {
    /// Checks that the startup list is readable, so that a caller can fail before it changes
    /// anything else.
    ///
    /// # Errors
    /// The list is unreadable or corrupt.
    pub fn check_startup_list(&self) -> Result<(), Error> {
        names(&self.inner.data_dir).map(drop).map_err(Error::StartupListUnreadable)
    }
}

/// Reads the list. A missing file is an empty list.
///
/// # Errors
/// The file is unreadable or corrupt. The error includes its path.
pub(crate) fn names(data_dir: &Path) -> io::Result<Vec<String>> {
    let path = list_path(data_dir);
    let with_path =
        |kind, problem: String| io::Error::new(kind, format!("{} {problem}", path.display()));
    match fs::read(&path) {
        Ok(bytes) => serde_json::from_slice(&bytes).map_err(|error| {
            let problem = format!(
                "is corrupt ({error}). It only lists the wallets to load at startup and can be \
                 deleted"
            );
            with_path(io::ErrorKind::InvalidData, problem)
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(with_path(error.kind(), format!("cannot be read: {error}"))),
    }
}

/// Checks that a data directory's list of startup wallets is readable.
///
/// # Errors
/// The path of the list and the reason it cannot be read.
pub fn check_startup_wallets(data_dir: &Path) -> Result<(), (PathBuf, io::Error)> {
    names(data_dir).map(drop).map_err(|error| (list_path(data_dir), error))
}

/// Adds or removes a name, replacing the file atomically.
///
/// # Errors
/// The file cannot be read or written.
pub(crate) fn set(data_dir: &Path, name: &str, should_load: bool) -> io::Result<()> {
    let mut names = names(data_dir)?;
    let is_listed = names.iter().any(|listed| listed == name);
    if is_listed == should_load {
        return Ok(());
    }
    if should_load {
        names.push(name.to_owned());
    } else {
        names.retain(|listed| listed != name);
    }
    let mut content = serde_json::to_vec(&names)?;
    content.push(b'\n');
    write_atomic(&list_path(data_dir), &content, Readers::Umask)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn startup_list_is_updated_and_corruption_is_reported() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let known = || names(dir.path()).expect("array");
        assert!(known().is_empty());
        for (name, wanted) in [("a", true), ("b", true), ("a", true), ("c", false)] {
            set(dir.path(), name, wanted).expect("writable directory");
        }
        assert_eq!(known(), ["a", "b"]);
        set(dir.path(), "a", false).expect("writable directory");
        assert_eq!(known(), ["b"]);
        fs::write(list_path(dir.path()), "{").expect("writable directory");
        let error = names(dir.path()).expect_err("corrupt list").to_string();
        assert!(error.contains(FILE), "{error}");
        assert!(set(dir.path(), "a", true).is_err(), "a corrupt list is not overwritten");
    }
}
