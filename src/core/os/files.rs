//! Atomic, crash-safe file replacement, and creation of owner-only directories.
//!
//! New content is written to a temporary file, fsynced and renamed over the target; then the
//! directory is fsynced. A crash can leave the temporary file behind. The next write replaces it,
//! and `quarry doctor` reports it.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// Suffix of temporary files. It is unusual on purpose, because a write deletes any existing file
/// at its temporary path.
const TEMP_SUFFIX: &str = ".unfinished";

/// The canonical path of the directory that was passed to [`skip_syncs_in`].
static DISPOSABLE_DIR: OnceLock<PathBuf> = OnceLock::new();

/// Declares that nothing reads the directory `dir` after this process has ended, so that its files
/// need no fsync. Only the first call has an effect.
pub fn skip_syncs_in(dir: &Path) -> io::Result<()> {
    let dir = dir.canonicalize()?;
    DISPOSABLE_DIR.get_or_init(|| dir);
    Ok(())
}

/// Returns whether the existing file or directory `path` must survive a power loss. A link counts as
/// its target.
pub fn needs_sync(path: &Path) -> bool {
    let Some(disposable_dir) = DISPOSABLE_DIR.get() else {
        return true;
    };
    !path.canonicalize().is_ok_and(|path| path.starts_with(disposable_dir))
}

/// Makes the content of `file`, which is open at `path`, durable if it [needs that](needs_sync).
pub fn sync_data(file: &File, path: &Path) -> io::Result<()> {
    if needs_sync(path) {
        file.sync_data()?;
    }
    Ok(())
}

/// The read permissions of a new file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Readers {
    /// Owner only (mode 0600), from the moment of creation.
    Owner,
    /// The default permissions, as restricted by the umask.
    Umask,
}

/// Returns the path of the temporary file used to replace `path`.
#[must_use]
pub fn temp_path(path: &Path) -> PathBuf {
    let mut temp = path.as_os_str().to_owned();
    temp.push(TEMP_SUFFIX);
    PathBuf::from(temp)
}

/// Returns whether `path` has the suffix of a temporary file.
#[must_use]
pub fn is_temp_path(path: &Path) -> bool {
    path.as_os_str().as_encoded_bytes().ends_with(TEMP_SUFFIX.as_bytes())
}

/// Atomically replaces the file at `path` with `content`. A symlink is replaced, never followed.
///
/// # Errors
/// On an I/O error the old file is intact, unless only the final directory fsync failed, in which
/// case the new file is in place.
pub fn write_atomic(path: &Path, content: &[u8], readers: Readers) -> io::Result<()> {
    let mut file = AtomicFile::create(path, readers)?;
    file.write_all(content)?;
    file.finish()
}

/// Creates a directory and its missing parents, with mode 0700 on Unix. Existing directories keep
/// their permissions.
///
/// # Errors
/// Fails on I/O errors.
pub fn create_private_dir_all(path: &Path) -> io::Result<()> {
    check_links(path)?;
    private_dir_builder().recursive(true).create(path)
}

/// Returns whether `path` is a mount point, as after `docker run -v FILE:FILE`. Such a file cannot
/// be replaced.
#[cfg(target_os = "linux")]
pub fn is_mount_point(path: &Path) -> bool {
    use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
    statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty())
        .is_ok_and(|status| status.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

/// Returns false, because only Linux mounts single files.
#[cfg(not(target_os = "linux"))]
pub fn is_mount_point(_: &Path) -> bool {
    false
}

/// Fails if `path` or one of its ancestors is a broken symlink, such as a link to a disk that is not
/// mounted.
pub fn check_links(path: &Path) -> io::Result<()> {
    for ancestor in path.ancestors() {
        // An error such as "permission denied" does not mean that the target is missing.
        let is_missing = matches!(ancestor.try_exists(), Ok(false));
        if is_missing && let Ok(target) = ancestor.read_link() {
            let message =
                format!("{} is a broken link to {}", ancestor.display(), target.display());
            return Err(io::Error::other(message));
        }
    }
    Ok(())
}

/// Creates a directory, with mode 0700 on Unix. Of several concurrent callers, exactly one
/// succeeds.
///
/// # Errors
/// Fails if the path exists, and on other I/O errors.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    private_dir_builder().create(path)
}

fn private_dir_builder() -> fs::DirBuilder {
    let mut builder = fs::DirBuilder::new();
    builder.mode(0o700);
    builder
}

/// A temporary file that atomically replaces its target on [`finish`](Self::finish). If dropped
/// before that, it is deleted.
#[derive(Debug)]
pub struct AtomicFile {
    file: File,
    path: PathBuf,
    /// The path of the temporary file; `None` once it has been renamed.
    temp: Option<PathBuf>,
}

impl AtomicFile {
    /// Creates the temporary file for `path`, replacing any left by an interrupted write.
    ///
    /// # Errors
    /// Fails if another writer is replacing the same file, and on I/O errors.
    pub fn create(path: &Path, readers: Readers) -> io::Result<Self> {
        let temp = temp_path(path);
        if is_being_written(&temp) {
            let message = format!("{} is being written by another command", temp.display());
            return Err(io::Error::new(io::ErrorKind::ResourceBusy, message));
        }
        if let Err(error) = fs::remove_file(&temp)
            && error.kind() != io::ErrorKind::NotFound
        {
            let message = format!("cannot remove the temporary file {}: {error}", temp.display());
            return Err(io::Error::new(error.kind(), message));
        }

        let mut options = OpenOptions::new();
        // `create_new` neither follows a symlink nor opens a file that another process just
        // created.
        options.write(true).create_new(true);
        if readers == Readers::Owner {
            options.mode(0o600);
        }
        let file = options.open(&temp)?;
        // Best effort: on a file system without locks, concurrent writers can corrupt the file.
        let _ = file.try_lock();
        Ok(Self { file, path: path.to_owned(), temp: Some(temp) })
    }

    /// Fsyncs the file, renames it over the target and fsyncs the directory.
    ///
    /// # Errors
    /// See [`write_atomic`].
    pub fn finish(mut self) -> io::Result<()> {
        if let Some(temp) = &self.temp {
            if needs_sync(temp) {
                self.file.sync_all()?;
            }
            fs::rename(temp, &self.path)?;
        }
        self.temp = None;
        // The parent of a bare file name is the empty path.
        let parent = self.path.parent().filter(|parent| *parent != Path::new(""));
        sync_dir(parent.unwrap_or(Path::new(".")))
    }
}

/// Returns whether another writer holds the lock on a temporary file.
fn is_being_written(temp: &Path) -> bool {
    if !fs::symlink_metadata(temp).is_ok_and(|metadata| metadata.is_file()) {
        return false;
    }
    File::open(temp).is_ok_and(|file| matches!(file.try_lock(), Err(TryLockError::WouldBlock)))
}

impl Write for AtomicFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Drop for AtomicFile {
    fn drop(&mut self) {
        if let Some(temp) = &self.temp {
            // Ignore a failure: the caller reports the error that aborted the write.
            let _ = fs::remove_file(temp);
        }
    }
}

/// Makes a directory's entries durable. Fails as `Unsupported` if its file system cannot do that.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, Unsupported};

    if !needs_sync(dir) {
        return Ok(());
    }
    match File::open(dir)?.sync_all() {
        Err(error) if matches!(error.kind(), InvalidInput | Unsupported) => {
            let message = format!(
                "the file system of {} cannot sync a directory ({error}); choose one on a local disk",
                dir.display()
            );
            Err(io::Error::new(Unsupported, message))
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files_in(dir: &Path) -> usize {
        fs::read_dir(dir).expect("a temporary directory").count()
    }

    #[test]
    fn link_is_broken_only_if_its_target_is_known_to_be_missing() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let check = |name: &str, target: &str| {
            let link = dir.path().join(name);
            std::os::unix::fs::symlink(target, &link).expect("writable directory");
            check_links(&link.join("db"))
        };
        assert!(check("absent", "disk").is_err());
        // Root may enter any directory, so another error stands in for a lack of permission.
        assert!(check("unknown", &"x".repeat(300)).is_ok());
    }

    #[test]
    fn atomic_write_leaves_no_temp_file() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("file.json");
        assert!(is_temp_path(&temp_path(&path)) && !is_temp_path(&path));
        for text in ["one", "a longer two", ""] {
            fs::write(temp_path(&path), "half").expect("written");
            write_atomic(&path, text.as_bytes(), Readers::Umask).expect("written");
            assert_eq!(fs::read_to_string(&path).expect("read"), text);
            assert_eq!(files_in(dir.path()), 1);
        }
    }

    #[test]
    fn a_failed_or_abandoned_write_keeps_the_old_file() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("file");
        write_atomic(&path, b"old", Readers::Umask).expect("written");
        let mut abandoned =
            AtomicFile::create(&path, Readers::Umask).expect("the temporary file is created");
        abandoned.write_all(b"half").expect("written");
        assert_eq!(files_in(dir.path()), 2);
        drop(abandoned);
        assert_eq!(files_in(dir.path()), 1);
        // A directory at the temporary path makes the write fail, even for root.
        fs::create_dir(temp_path(&path)).expect("a temporary directory");
        let error = write_atomic(&path, b"new", Readers::Umask)
            .expect_err("a directory occupies the temporary path");
        assert!(error.to_string().contains("file.unfinished"), "{error}");
        assert_eq!(fs::read(&path).expect("read"), b"old");
    }

    /// A second writer of the same file must fail. If both proceeded, one could rename the other's
    /// half-written temporary file into place and report success.
    #[test]
    fn concurrent_writer_is_rejected() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("file");
        let mut first =
            AtomicFile::create(&path, Readers::Umask).expect("the temporary file is created");
        let error =
            AtomicFile::create(&path, Readers::Umask).expect_err("another writer holds the file");
        assert_eq!(error.kind(), io::ErrorKind::ResourceBusy);
        first.write_all(b"the wallet is intact").expect("written");
        first.finish().expect("no other writer");
        assert_eq!(fs::read(&path).expect("read"), b"the wallet is intact");
        AtomicFile::create(&path, Readers::Umask).expect("the lock was released");
    }

    #[cfg(unix)]
    #[test]
    fn new_directories_are_private_and_existing_ones_unchanged() {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().expect("a temporary directory");
        let open = fs::Permissions::from_mode(0o755);
        fs::set_permissions(dir.path(), open).expect("the test owns the directory");
        let inner = dir.path().join("one/two");
        create_private_dir_all(&inner).expect("the directory is created");
        create_private_dir_all(&inner).expect("an existing directory is accepted");
        let mode =
            |path: &Path| fs::metadata(path).expect("the file exists").permissions().mode() & 0o777;
        assert_eq!(mode(&inner), 0o700);
        assert_eq!(mode(&dir.path().join("one")), 0o700);
        assert_eq!(mode(dir.path()), 0o755);
    }

    #[cfg(unix)]
    #[test]
    fn private_write_uses_mode_0600_and_ignores_temp_symlink() {
        use std::os::unix::fs::{PermissionsExt, symlink};
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (path, victim) = (dir.path().join("file"), dir.path().join("victim"));
        fs::write(&victim, "mine").expect("written");
        symlink(&victim, temp_path(&path)).expect("a link");
        write_atomic(&path, b"secret", Readers::Owner).expect("written");
        let mode = fs::metadata(&path).expect("the file exists").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(fs::read(&victim).expect("read"), b"mine");
    }
}
