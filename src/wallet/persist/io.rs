//! Wallet file I/O: permission checks, atomic replacement and the inter-process write lock.
//!
//! # Invariants
//! - Readers see either the old or the new file, never a partial one (see [`files`]). A temporary
//!   file left by a crash is ignored and later replaced.
//! - Writers hold an exclusive lock on `<file>.lock` from reading until renaming. The lock file is
//!   empty, and is deleted only if it was created to write a backup.
//! - A wallet file too large to be read back is never written.
//! - The wallet file, the lock file and the journal are created with mode 0600. The same lock
//!   protects the journal.

use std::ffi::OsString;
use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use fs4::{FileExt, TryLockError};
use quarry_core::os::files::{self, AtomicFile, Readers};
use quarry_core::os::pod;
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use crate::error::WalletError;

/// Maximum size of a wallet file in MiB: about 300,000 addresses. This bounds memory use on load.
const MAX_FILE_MIB: u64 = 64;
const MAX_FILE_BYTES: u64 = MAX_FILE_MIB << 20;
/// Suffix appended to the wallet file's path to name its lock file.
const LOCK_SUFFIX: &str = ".lock";
/// Buffer size for writing and hashing files.
const BUFFER_BYTES: usize = 32 << 10;
/// Timeout for acquiring the write lock. A write takes under a second even on a busy disk, so only
/// a stopped process holds the lock this long.
const LOCK_WAIT: Duration = Duration::from_secs(30);
/// Delay between attempts to acquire the write lock.
const LOCK_PAUSE: Duration = Duration::from_millis(1);
/// Number of attempts to open a file that writers keep replacing.
const READ_TRIES: u32 = 16;
/// The bits of a file's mode that hold its permissions, as opposed to its type.
const PERMISSION_BITS: u32 = 0o7777;
/// Permission bits of the group. They must be clear, unless the group is the `fsGroup` of a
/// Kubernetes pod, to which Kubernetes itself grants access.
const GROUP_BITS: u32 = 0o070;
/// Permission bits of all other users, which must always be clear.
const OTHER_BITS: u32 = 0o007;

/// The SHA-256 hash of a file's content.
pub(crate) type FileHash = [u8; 32];

/// File metadata that cheaply detects whether a file was replaced or modified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileStamp {
    device: u64,
    inode: u64,
    len: u64,
    mode: u32,
    ctime: i64,
    ctime_nsec: i64,
}

impl FileStamp {
    /// Returns the stamp of `path` without following symlinks, or `None` if it cannot be read.
    ///
    /// Two files of equal length that reuse an inode within one timestamp tick have equal stamps,
    /// so writers must compare the content instead.
    pub(crate) fn of(path: &Path) -> Option<Self> {
        let metadata = fs::symlink_metadata(path).ok()?;
        Some(Self {
            device: metadata.dev(),
            inode: metadata.ino(),
            len: metadata.len(),
            mode: metadata.mode(),
            ctime: metadata.ctime(),
            ctime_nsec: metadata.ctime_nsec(),
        })
    }
}

/// Reads a whole wallet file, with the checks of `open_checked`. Fails if it is too large.
pub(crate) fn read(path: &Path) -> Result<Zeroizing<Vec<u8>>, WalletError> {
    let (file, metadata) = open_checked(path, OpenOptions::new().read(true))?;
    read_bounded(&file, metadata.len(), path)
}

/// Hashes the content that [`read`] would return, without loading it into memory.
pub(crate) fn hash(path: &Path) -> Result<FileHash, WalletError> {
    let (file, _) = open_checked(path, OpenOptions::new().read(true))?;
    let mut file = file.take(MAX_FILE_BYTES + 1);
    let mut hasher = Sha256::new();
    let mut buffer = Zeroizing::new([0; BUFFER_BYTES]);
    loop {
        match file.read(&mut *buffer) {
            Ok(0) => return Ok(hasher.finalize().into()),
            Ok(count) => hasher.update(&buffer[..count]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(source) => return Err(io_error("read", path, source)),
        }
    }
}

/// Opens an existing regular file.
///
/// # Security
/// Rejects symlinks, special files and files accessible to other users. Comparing device and inode
/// numbers detects a file swapped between the check and the open.
pub(crate) fn open_checked(
    path: &Path,
    options: &OpenOptions,
) -> Result<(File, Metadata), WalletError> {
    for _ in 0..READ_TRIES {
        let metadata =
            fs::symlink_metadata(path).map_err(|source| io_or_missing("find", path, source))?;
        check_regular(&metadata, path)?;
        let file = options.open(path).map_err(|source| io_or_missing("open", path, source))?;
        let opened = file.metadata().map_err(|source| io_error("examine", path, source))?;
        if !same_file(&metadata, &opened) {
            continue;
        }
        check_private(&opened, path)?;
        return Ok((file, opened));
    }
    // Every attempt opened a file other than the one it had checked, as it would through a link.
    Err(WalletError::Symlink { path: path.to_owned() })
}

/// Fails if other users can access the file.
fn check_private(metadata: &Metadata, path: &Path) -> Result<(), WalletError> {
    let mode = metadata.mode() & PERMISSION_BITS;
    let others_have_access = mode & OTHER_BITS != 0;
    let group_has_access = mode & GROUP_BITS != 0;
    if others_have_access || (group_has_access && !pod::has_fs_group(metadata, parent_dir(path))) {
        return Err(WalletError::WrongMode { path: path.to_owned(), mode });
    }
    Ok(())
}

/// Reads `file`, whose expected length is `len`. Fails if it exceeds `MAX_FILE_BYTES`.
fn read_bounded(file: &File, len: u64, path: &Path) -> Result<Zeroizing<Vec<u8>>, WalletError> {
    let too_large = || WalletError::corrupt(path, format!("it is larger than {MAX_FILE_MIB} MiB"));
    let expected_len = usize::try_from(len.min(MAX_FILE_BYTES)).map_err(|_| too_large())?;
    // The spare byte lets the read find the end of the file without a reallocation, which would
    // leave an unwiped copy of the secrets.
    let mut bytes = Zeroizing::new(Vec::with_capacity(expected_len.saturating_add(1)));
    // Read one byte past the limit, to detect a file that exceeds it.
    file.take(MAX_FILE_BYTES + 1)
        .read_to_end(&mut bytes)
        .map_err(|source| io_error("read", path, source))?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(too_large());
    }
    Ok(bytes)
}

/// An exclusive lock on a wallet file, released on drop or when the process exits.
#[must_use = "the lock is released when dropped"]
pub(crate) struct WriteLock {
    _file: File,
    path: PathBuf,
}

impl WriteLock {
    /// Blocks until it has locked the wallet at `path`, whose directory must exist.
    pub(crate) fn acquire(path: &Path) -> Result<Self, WalletError> {
        let lock_path = with_suffix(path, LOCK_SUFFIX);
        let file = open_lock_file(&lock_path)?;
        let start = Instant::now();
        loop {
            match FileExt::try_lock(&file) {
                Ok(()) => {
                    return Ok(Self { _file: file, path: path.to_owned() });
                }
                Err(TryLockError::Error(source)) => {
                    return Err(io_error("lock", &lock_path, source));
                }
                Err(TryLockError::WouldBlock) if start.elapsed() > LOCK_WAIT => {
                    return Err(WalletError::Busy {
                        path: lock_path,
                        seconds: LOCK_WAIT.as_secs(),
                    });
                }
                Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_PAUSE),
            }
        }
    }

    /// Calls `write` with the lock of `path`, and then deletes the lock file if this call created
    /// it, so that a backup leaves no lock file behind.
    ///
    /// Deleting it is safe even while a second backup waits for the same lock: that backup then
    /// finds that `path` exists, and fails.
    pub(crate) fn for_backup(
        path: &Path,
        write: impl FnOnce(&Self) -> Result<(), WalletError>,
    ) -> Result<(), WalletError> {
        let lock_path = with_suffix(path, LOCK_SUFFIX);
        let is_lock_file_new = !lock_path.exists();
        let lock = Self::acquire(path)?;
        let result = write(&lock);
        if is_lock_file_new {
            // A lock file that cannot be deleted is empty, and does no harm.
            let _ = fs::remove_file(lock_path);
        }
        result
    }

    /// The path of the wallet file.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Fails if anything exists at the wallet's path, including a dangling symlink.
    pub(crate) fn check_vacant(&self) -> Result<(), WalletError> {
        match fs::symlink_metadata(&self.path) {
            Ok(_) => Err(WalletError::AlreadyExists { path: self.path.clone() }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(source) => Err(io_error("find", &self.path, source)),
        }
    }

    /// Atomically and durably replaces the wallet file with the output of `write`. On error the old
    /// file is intact, unless only the final directory fsync failed.
    ///
    /// # Errors
    /// [`WalletError::TooLarge`] if the result could not be read back, or an I/O error.
    pub(crate) fn replace_with(
        &self,
        write: impl FnOnce(&mut HashingWriter) -> io::Result<()>,
    ) -> Result<FileHash, WalletError> {
        let failed = |source| io_error("write", &self.path, source);
        let mut writer = HashingWriter {
            file: AtomicFile::create(&self.path, Readers::Owner).map_err(failed)?,
            buffer: Zeroizing::new(Vec::with_capacity(BUFFER_BYTES)),
            hasher: Sha256::new(),
            len: 0,
        };
        write(&mut writer).map_err(failed)?;
        writer.flush().map_err(failed)?;
        if writer.len > MAX_FILE_BYTES {
            return Err(WalletError::TooLarge { path: self.path.clone(), max_mib: MAX_FILE_MIB });
        }
        writer.file.finish().map_err(failed)?;
        Ok(writer.hasher.finalize().into())
    }

    /// Atomically replaces the file named by the wallet's path plus `suffix`. There is no size
    /// limit.
    pub(crate) fn replace_sibling(&self, suffix: &str, bytes: &[u8]) -> Result<(), WalletError> {
        let path = with_suffix(&self.path, suffix);
        files::write_atomic(&path, bytes, Readers::Owner)
            .map_err(|source| io_error("write", &path, source))
    }
}

/// Writes and hashes a new wallet file. Unlike `BufWriter`, it zeroizes its buffer.
pub(crate) struct HashingWriter {
    file: AtomicFile,
    buffer: Zeroizing<Vec<u8>>,
    /// The hash and length cover only the bytes flushed so far.
    hasher: Sha256,
    len: u64,
}

impl Write for HashingWriter {
    fn write(&mut self, chunk: &[u8]) -> io::Result<usize> {
        if self.buffer.len() == BUFFER_BYTES {
            self.flush()?;
        }
        let count = chunk.len().min(BUFFER_BYTES - self.buffer.len());
        self.buffer.extend_from_slice(&chunk[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.write_all(&self.buffer)?;
        self.hasher.update(&*self.buffer);
        self.len += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }
}

/// Creates the parent directory of a new wallet file, accessible only to its owner.
pub(crate) fn create_parent_dir(path: &Path) -> Result<(), WalletError> {
    let dir = parent_dir(path);
    files::create_private_dir_all(dir)
        .map_err(|source| io_error("create the directory", dir, source))
}

/// Creates the lock file, or opens the existing one if it is a regular file.
fn open_lock_file(path: &Path) -> Result<File, WalletError> {
    let created = OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(path);
    match created {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        other => return other.map_err(|source| io_error("create", path, source)),
    }
    let metadata = fs::symlink_metadata(path).map_err(|source| io_error("find", path, source))?;
    check_regular(&metadata, path)?;
    OpenOptions::new()
        .read(true)
        .write(true)
        .open(path)
        .map_err(|source| io_error("open", path, source))
}

/// Fails unless the metadata is that of a regular file.
fn check_regular(metadata: &Metadata, path: &Path) -> Result<(), WalletError> {
    if metadata.file_type().is_symlink() {
        return Err(WalletError::Symlink { path: path.to_owned() });
    }
    if !metadata.is_file() {
        return Err(WalletError::NotAFile { path: path.to_owned() });
    }
    Ok(())
}

fn parent_dir(path: &Path) -> &Path {
    match path.parent() {
        Some(dir) if !dir.as_os_str().is_empty() => dir,
        _ => Path::new("."),
    }
}

pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = OsString::from(path);
    name.push(suffix);
    PathBuf::from(name)
}

pub(crate) fn io_error(action: &'static str, path: &Path, source: io::Error) -> WalletError {
    WalletError::Io { action, path: path.to_owned(), source }
}

/// Like `io_error`, but reports a missing file as `WalletError::NotFound`.
fn io_or_missing(action: &'static str, path: &Path, source: io::Error) -> WalletError {
    if source.kind() == io::ErrorKind::NotFound {
        return WalletError::NotFound { path: path.to_owned() };
    }
    io_error(action, path, source)
}

/// Returns whether both refer to the same device and inode.
pub(crate) fn same_file(left: &Metadata, right: &Metadata) -> bool {
    left.dev() == right.dev() && left.ino() == right.ino()
}

#[cfg(all(test, unix))]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use quarry_core::os::files::temp_path;

    use super::*;

    impl WriteLock {
        fn replace(&self, bytes: &[u8]) -> Result<FileHash, WalletError> {
            self.replace_with(|writer| writer.write_all(bytes))
        }
    }

    fn mode_of(path: &Path) -> u32 {
        fs::metadata(path).expect("metadata").permissions().mode() & 0o7777
    }

    #[test]
    fn replace_uses_mode_0600_and_leaves_no_temp_file() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("wallet.json");
        let lock = WriteLock::acquire(&path).expect("lock");
        lock.check_vacant().expect("vacant");
        for text in ["one", "a longer two", ""] {
            lock.replace(text.as_bytes()).expect("replace");
            assert_eq!(read(&path).expect("read").as_slice(), text.as_bytes());
            assert_eq!(mode_of(&path), 0o600);
        }
        assert!(matches!(lock.check_vacant(), Err(WalletError::AlreadyExists { .. })));
        assert!(!temp_path(&path).exists());
        assert_eq!(mode_of(&with_suffix(&path, ".lock")), 0o600);
    }

    #[test]
    fn chunk_size_does_not_affect_content_or_hash() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("wallet.json");
        let lock = WriteLock::acquire(&path).expect("lock");
        let bytes: Vec<u8> = (0..251).cycle().take(3 * BUFFER_BYTES).collect();
        for size in [1, 1_000, BUFFER_BYTES, BUFFER_BYTES + 1] {
            let mut pieces = bytes.chunks(size);
            let written =
                lock.replace_with(|writer| pieces.try_for_each(|it| writer.write_all(it)));
            assert_eq!(*read(&path).expect("read"), bytes);
            let expected = quarry_core::primitives::sha256(&bytes);
            assert_eq!([written.ok(), hash(&path).ok()], [Some(expected); 2]);
        }
    }

    /// A crash before the rename leaves a temporary file. A symlink at that path must not be
    /// followed.
    #[test]
    fn a_leftover_or_planted_temporary_file_does_no_harm() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("wallet.json");
        let victim = dir.path().join("victim");
        fs::write(&victim, "mine").expect("write");
        let lock = WriteLock::acquire(&path).expect("lock");
        lock.replace(b"old").expect("replace");

        fs::write(temp_path(&path), "half").expect("write");
        assert_eq!(read(&path).expect("read").as_slice(), b"old");
        lock.replace(b"new").expect("replace");
        symlink(&victim, temp_path(&path)).expect("link");
        lock.replace(b"newer").expect("replace");

        assert_eq!(read(&path).expect("read").as_slice(), b"newer");
        assert_eq!(fs::read(&victim).expect("read"), b"mine");
    }

    #[test]
    fn oversized_file_is_not_written() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("wallet.json");
        let lock = WriteLock::acquire(&path).expect("lock");
        let most = usize::try_from(MAX_FILE_BYTES).expect("64 bits");
        let bytes = vec![b' '; most + 1];
        lock.replace(&bytes[1..]).expect("exactly the size limit");
        assert_eq!(read(&path).expect("read").len(), most);
        let failed = lock.replace(&bytes);
        assert!(matches!(failed, Err(WalletError::TooLarge { .. })));
        assert_eq!(read(&path).expect("the old one").len(), most);
    }

    #[test]
    fn a_failed_write_keeps_the_old_file() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("wallet.json");
        let lock = WriteLock::acquire(&path).expect("lock");
        lock.replace(b"old").expect("replace");
        // A directory at the temporary path makes the write fail, even for root.
        fs::create_dir(temp_path(&path)).expect("a temporary directory");
        assert!(matches!(lock.replace(b"new"), Err(WalletError::Io { .. })));
        assert_eq!(read(&path).expect("read").as_slice(), b"old");
    }

    #[test]
    fn rejects_symlinks_directories_and_loose_permissions() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("wallet.json");
        assert!(matches!(read(&path), Err(WalletError::NotFound { .. })));

        WriteLock::acquire(&path).expect("lock").replace(b"x").expect("replace");
        for mode in [0o644, 0o640, 0o604, 0o660, 0o601] {
            fs::set_permissions(&path, PermissionsExt::from_mode(mode)).expect("chmod");
            let error = read(&path).expect_err("must be rejected");
            assert!(matches!(error, WalletError::WrongMode { mode: found, .. } if found == mode));
            assert!(error.to_string().contains("chmod 600 "), "{error}");
        }
        fs::set_permissions(&path, PermissionsExt::from_mode(0o400)).expect("chmod");
        assert!(read(&path).is_ok(), "stricter than needed is fine");

        let link = dir.path().join("link.json");
        symlink(&path, &link).expect("link");
        assert!(matches!(read(&link), Err(WalletError::Symlink { .. })));
        assert!(matches!(read(dir.path()), Err(WalletError::NotAFile { .. })));
    }

    #[test]
    fn dangling_symlink_counts_as_existing() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("wallet.json");
        symlink(dir.path().join("elsewhere"), &path).expect("link");
        let lock = WriteLock::acquire(&path).expect("lock");
        assert!(matches!(lock.check_vacant(), Err(WalletError::AlreadyExists { .. })));
    }

    #[test]
    fn the_lock_excludes_and_is_released_on_drop() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("wallet.json");
        let held = WriteLock::acquire(&path).expect("lock");
        let other = open_lock_file(&with_suffix(&path, ".lock")).expect("open");
        assert!(matches!(FileExt::try_lock(&other), Err(TryLockError::WouldBlock)));
        drop(held);
        assert!(FileExt::try_lock(&other).is_ok());
    }
}
