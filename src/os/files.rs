//! Atomic, crash-safe file replacement, and creation of owner-only directories.
//!
//! New content is written to a temporary file, fsynced and renamed over the target; then the
//! directory is fsynced. A crash can leave the temporary file behind. The next write replaces it,
//! and `quarry doctor` reports it.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// Suffix of temporary files. It is unusual on purpose: a user's file of that name would be
/// deleted.
const ENDING: &str = ".unfinished";

/// The read permissions of a new file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Readers {
    /// Owner only (mode 0600), from the moment of creation.
    Owner,
    /// The default permissions, as restricted by the umask.
    AsUsual,
}

/// Returns the path of the temporary file used to replace `path`.
#[must_use]
pub fn unfinished(path: &Path) -> PathBuf {
    let mut beside = path.as_os_str().to_owned();
    beside.push(ENDING);
    PathBuf::from(beside)
}

/// Returns whether `path` has the suffix of a temporary file.
#[must_use]
pub fn is_unfinished(path: &Path) -> bool {
    path.as_os_str()
        .as_encoded_bytes()
        .ends_with(ENDING.as_bytes())
}

/// Atomically replaces the file at `path` with `content`. A symlink is replaced, never followed.
///
/// # Errors
/// On an I/O error the old file is intact, unless only the final directory fsync failed, in which
/// case the new file is in place.
pub fn write_whole(path: &Path, content: &[u8], readers: Readers) -> io::Result<()> {
    let mut new = NewFile::create(path, readers)?;
    new.write_all(content)?;
    new.finish()
}

/// Creates a directory and its missing parents, with mode 0700 on Unix. Existing directories keep
/// their permissions.
///
/// # Errors
/// Fails on I/O errors.
pub fn make_folder(path: &Path) -> io::Result<()> {
    private_folder().recursive(true).create(path)
}

/// Creates a directory, with mode 0700 on Unix. Of several concurrent callers, exactly one
/// succeeds.
///
/// # Errors
/// Fails if the path exists, and on other I/O errors.
pub fn make_new_folder(path: &Path) -> io::Result<()> {
    private_folder().create(path)
}

#[cfg_attr(not(unix), allow(unused_mut, reason = "modes are Unix-only"))]
fn private_folder() -> fs::DirBuilder {
    let mut builder = fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder
}

/// A temporary file that atomically replaces its target on [`finish`](Self::finish). If dropped
/// before that, it is deleted.
#[derive(Debug)]
pub struct NewFile {
    file: File,
    path: PathBuf,
    /// The path of the temporary file; `None` once it has been renamed.
    beside: Option<PathBuf>,
}

impl NewFile {
    /// Creates the temporary file for `path`, replacing any left by an interrupted write.
    ///
    /// # Errors
    /// Fails if another writer is replacing the same file, and on I/O errors.
    pub fn create(path: &Path, readers: Readers) -> io::Result<Self> {
        let beside = unfinished(path);
        if is_being_written(&beside) {
            let what = format!("{} is being written by another command", beside.display());
            return Err(io::Error::new(io::ErrorKind::ResourceBusy, what));
        }
        match fs::remove_file(&beside) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                let what = format!(
                    "cannot remove the temporary file {}: {error}",
                    beside.display()
                );
                return Err(io::Error::new(error.kind(), what));
            }
            Ok(()) | Err(_) => {}
        }
        let mut options = OpenOptions::new();
        // `create_new` neither follows a symlink nor opens a file that another process just
        // created.
        options.write(true).create_new(true);
        #[cfg(unix)]
        if readers == Readers::Owner {
            std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        }
        #[cfg(not(unix))]
        let _ = readers;
        let file = options.open(&beside)?;
        // Best effort: on a file system without locks, concurrent writers can corrupt the file.
        let _ = file.try_lock();
        Ok(Self {
            file,
            path: path.to_owned(),
            beside: Some(beside),
        })
    }

    /// Fsyncs the file, renames it over the target and fsyncs the directory.
    ///
    /// # Errors
    /// See [`write_atomic`].
    pub fn finish(mut self) -> io::Result<()> {
        self.file.sync_all()?;
        if let Some(beside) = &self.beside {
            fs::rename(beside, &self.path)?;
        }
        self.beside = None;
        let folder = self.path.parent();
        let folder = folder.filter(|folder| *folder != Path::new(""));
        sync_folder(folder.unwrap_or(Path::new(".")))
    }
}

/// Returns whether another writer holds the lock on a temporary file.
fn is_being_written(beside: &Path) -> bool {
    let is_file = fs::symlink_metadata(beside).is_ok_and(|found| found.is_file());
    let found = is_file.then(|| File::open(beside).ok()).flatten();
    found.is_some_and(|file| matches!(file.try_lock(), Err(TryLockError::WouldBlock)))
}

impl Write for NewFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        if let Some(beside) = &self.beside {
            // Ignore a failure: the caller reports the error that aborted the write.
            let _ = fs::remove_file(beside);
        }
    }
}

#[cfg(unix)]
fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

// Other platforms cannot open a directory as a file.
#[cfg(not(unix))]
fn sync_folder(_: &Path) -> io::Result<()> {
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files_in(folder: &Path) -> usize {
        fs::read_dir(folder).expect("a folder").count()
    }

    #[test]
    fn a_file_is_replaced_whole_and_nothing_is_left_beside_it() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("file.json");
        assert!(is_unfinished(&unfinished(&path)) && !is_unfinished(&path));
        for text in ["one", "a longer two", ""] {
            fs::write(unfinished(&path), "half").expect("written");
            write_whole(&path, text.as_bytes(), Readers::AsUsual).expect("written");
            assert_eq!(fs::read_to_string(&path).expect("read"), text);
            assert_eq!(files_in(folder.path()), 1);
        }
    }

    #[test]
    fn a_failed_or_abandoned_write_keeps_the_old_file() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("file");
        write_whole(&path, b"old", Readers::AsUsual).expect("written");
        let mut abandoned = NewFile::create(&path, Readers::AsUsual).expect("begun");
        abandoned.write_all(b"half").expect("written");
        assert_eq!(files_in(folder.path()), 2);
        drop(abandoned);
        assert_eq!(files_in(folder.path()), 1);
        // A directory at the temporary path makes the write fail, even for root.
        fs::create_dir(unfinished(&path)).expect("a folder");
        let error = write_whole(&path, b"new", Readers::AsUsual).expect_err("it is in the way");
        assert!(error.to_string().contains("file.unfinished"), "{error}");
        assert_eq!(fs::read(&path).expect("read"), b"old");
    }

    /// Otherwise one writer could rename the other's half-written file into place and report
    /// success.
    #[test]
    fn a_file_is_written_by_one_at_a_time() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("file");
        let mut first = NewFile::create(&path, Readers::AsUsual).expect("begun");
        let error = NewFile::create(&path, Readers::AsUsual).expect_err("it is being written");
        assert_eq!(error.kind(), io::ErrorKind::ResourceBusy);
        first.write_all(b"whole").expect("written");
        first.finish().expect("nobody is in the way");
        assert_eq!(fs::read(&path).expect("read"), b"whole");
        NewFile::create(&path, Readers::AsUsual).expect("it is free again");
    }

    #[cfg(unix)]
    #[test]
    fn folders_that_are_made_are_their_owners_and_others_stay_as_they_are() {
        use std::os::unix::fs::PermissionsExt;
        let folder = tempfile::tempdir().expect("a folder");
        let open = fs::Permissions::from_mode(0o755);
        fs::set_permissions(folder.path(), open).expect("it is ours");
        let inner = folder.path().join("one/two");
        make_folder(&inner).expect("it can be made");
        make_folder(&inner).expect("it is there");
        let mode = |path: &Path| fs::metadata(path).expect("there").permissions().mode() & 0o777;
        assert_eq!(mode(&inner), 0o700);
        assert_eq!(mode(&folder.path().join("one")), 0o700);
        assert_eq!(mode(folder.path()), 0o755);
    }

    #[cfg(unix)]
    #[test]
    fn a_private_file_is_its_owners_and_a_link_beside_it_is_not_followed() {
        use std::os::unix::fs::{PermissionsExt, symlink};
        let folder = tempfile::tempdir().expect("a folder");
        let (path, victim) = (folder.path().join("file"), folder.path().join("victim"));
        fs::write(&victim, "mine").expect("written");
        symlink(&victim, unfinished(&path)).expect("a link");
        write_whole(&path, b"secret", Readers::Owner).expect("written");
        let mode = fs::metadata(&path).expect("there").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(fs::read(&victim).expect("read"), b"mine");
    }
}
