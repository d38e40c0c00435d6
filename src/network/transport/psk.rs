//! The pre-shared key of a private network (libp2p `pnet`). A node without the key cannot start the
//! Noise handshake.
//!
//! The file has libp2p's `swarm.key` format, with three lines: `/key/swarm/psk/1.0.0/`, `/base16/`
//! and 64 hexadecimal digits.

use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use libp2p::pnet::{PnetConfig, PreSharedKey};
use quarry_core::os::pod::is_read_only_mount;
use quarry_core::util::format::shell_word;
use quarry_core::util::input::read_stream;
use zeroize::Zeroizing;

/// The two header lines of a key file.
const HEADER: &str = "/key/swarm/psk/1.0.0/\n/base16/\n";
/// Maximum size of a key file.
const MAX_FILE_BYTES: u64 = 1_024;
/// The bits of a file mode that are not the file's type.
const PERMISSION_BITS: u32 = 0o7777;
/// The permission bits of the group and of other users.
const GROUP_AND_OTHER_BITS: u32 = 0o077;

/// An error reading or creating a network key. Messages never contain key material.
#[derive(Debug, thiserror::Error)]
pub enum NetworkKeyError {
    /// The file to create already exists and was not overwritten.
    #[error(
        "{} already exists and was not overwritten; choose another file with --out",
        .0.display()
    )]
    Exists(PathBuf),
    /// The path is not a regular file or a symbolic link to one.
    #[error("the network key {} is not a regular file", .0.display())]
    NotAFile(PathBuf),
    /// The file is accessible to other users.
    #[error(
        "the network key {} is accessible to other users (mode {mode:04o}); unless its file \
         system has fixed modes, as exFAT does, restrict it with: chmod 600 {}",
        .path.display(),
        shell_word(.path)
    )]
    WrongMode {
        /// Path of the key file.
        path: PathBuf,
        /// The file's permission bits.
        mode: u32,
    },
    /// The file does not have the `swarm.key` format.
    #[error(
        "invalid network key file {}: expected {what}; copy it again from a node of the network",
        .path.display()
    )]
    Malformed {
        /// Path of the key file.
        path: PathBuf,
        /// The content that was expected.
        what: &'static str,
    },
    /// File I/O or the system's random number generator failed.
    #[error("cannot {action} the network key {}: {source}", .path.display())]
    Io {
        /// The operation that failed: `read` or `write`.
        action: &'static str,
        /// Path of the key file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

/// The pre-shared key of a private network.
///
/// # Security
/// Zeroized on drop and omitted from `Debug` output. libp2p keeps its own copy for the lifetime of
/// the node.
#[derive(Clone)]
pub(crate) struct NetworkKey(Zeroizing<[u8; 32]>);

impl fmt::Debug for NetworkKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(network key)")
    }
}

impl NetworkKey {
    /// Reads a key file.
    ///
    /// # Errors
    /// [`NetworkKeyError`]. A file that other users can access is rejected, unless it is a pod's
    /// Secret. Symbolic links are followed, and the mode of their target counts.
    pub(crate) fn load(path: &Path) -> Result<Self, NetworkKeyError> {
        let io_error = |source| NetworkKeyError::Io { action: "read", path: path.into(), source };
        let malformed = |what| NetworkKeyError::Malformed { path: path.into(), what };
        // Check before opening, because opening a FIFO blocks until it has a writer.
        if !fs::metadata(path).map_err(io_error)?.is_file() {
            return Err(NetworkKeyError::NotAFile(path.into()));
        }
        let file = File::open(path).map_err(io_error)?;
        let mode = file.metadata().map_err(io_error)?.permissions().mode() & PERMISSION_BITS;
        if mode & GROUP_AND_OTHER_BITS != 0 && !is_read_only_mount(&file) {
            return Err(NetworkKeyError::WrongMode { path: path.into(), mode });
        }

        let text = read_stream(file, MAX_FILE_BYTES).map_err(io_error)?;
        let mut lines = text.lines();
        for expected in HEADER.lines() {
            if lines.next().map(str::trim_end) != Some(expected) {
                return Err(malformed("the lines /key/swarm/psk/1.0.0/ and /base16/"));
            }
        }
        let digits = lines.next().unwrap_or_default().trim_end();
        let mut key = Zeroizing::new([0; 32]);
        let is_decoded = hex::decode_to_slice(digits, &mut key[..]).is_ok();
        if !is_decoded || lines.any(|line| !line.trim().is_empty()) {
            return Err(malformed("64 hexadecimal digits in the third and last line"));
        }
        Ok(Self(key))
    }

    /// The `pnet` handshake, which precedes all other connection upgrades.
    pub(crate) fn handshake(&self) -> PnetConfig {
        PnetConfig::new(PreSharedKey::new(*self.0))
    }
}

/// Checks that the file contains a network key and that no other user can access it.
///
/// # Errors
/// [`NetworkKeyError`] if a node could not use the file.
pub fn check_network_key(path: &Path) -> Result<(), NetworkKeyError> {
    NetworkKey::load(path).map(drop)
}

/// Generates a key and writes it to `path` with mode 0600.
///
/// # Errors
/// [`NetworkKeyError`]. An existing file is never overwritten.
pub fn create_network_key(path: &Path) -> Result<(), NetworkKeyError> {
    let io_error = |source| NetworkKeyError::Io { action: "write", path: path.into(), source };
    let mut key = Zeroizing::new([0; 32]);
    getrandom::fill(&mut key[..]).map_err(|error| io_error(io::Error::other(error.to_string())))?;
    let mut digits = Zeroizing::new([0; 64]);
    hex::encode_to_slice(&key[..], &mut digits[..]).expect("64 digits are 32 bytes");

    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path).map_err(
        |source| match source.kind() {
            io::ErrorKind::AlreadyExists => NetworkKeyError::Exists(path.into()),
            _ => io_error(source),
        },
    )?;
    let mut write = || {
        file.write_all(HEADER.as_bytes())?;
        file.write_all(&digits[..])?;
        file.write_all(b"\n")?;
        file.sync_all()
    };
    write().map_err(io_error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_created_once_in_libp2p_format() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("network.key");
        create_network_key(&path).unwrap();
        let text = fs::read_to_string(&path).unwrap();
        let key = NetworkKey::load(&path).unwrap();
        let theirs: PreSharedKey = text.parse().unwrap();
        assert!(theirs == PreSharedKey::new(*key.0));
        let error = create_network_key(&path).unwrap_err();
        assert!(matches!(error, NetworkKeyError::Exists(_)));
        assert_eq!(fs::read_to_string(&path).unwrap(), text);
        let other = dir.path().join("other.key");
        create_network_key(&other).unwrap();
        assert_ne!(fs::read_to_string(&other).unwrap(), text);
        assert!(!format!("{key:?}").contains(text.lines().nth(2).unwrap()));
    }

    #[test]
    fn malformed_key_is_rejected_without_leaking_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("network.key");
        create_network_key(&path).unwrap();
        let good = fs::read_to_string(&path).unwrap();
        let digits = good.lines().nth(2).unwrap();
        for bad in [
            String::new(),
            digits.to_owned(),
            good.replace("/base16/", "/base64/"),
            good.replace("psk", "key"),
            format!("{HEADER}{}\n", &digits[1..]),
            format!("{HEADER}{digits}0\n"),
            format!("{good}more\n"),
            format!("{HEADER}g{}\n", &digits[1..]),
        ] {
            fs::write(&path, &bad).unwrap();
            let error = NetworkKey::load(&path).unwrap_err();
            assert!(matches!(error, NetworkKeyError::Malformed { .. }), "{error}");
            assert!(!format!("{error} {error:?}").contains(&digits[1..]));
        }
    }

    #[cfg(unix)]
    #[test]
    fn loose_permissions_are_rejected_also_behind_a_symlink() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("network.key");
        create_network_key(&path).unwrap();
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o7777, 0o600);
        let link = dir.path().join("link");
        std::os::unix::fs::symlink(&path, &link).unwrap();
        assert_eq!(*NetworkKey::load(&link).unwrap().0, *NetworkKey::load(&path).unwrap().0);
        let error = NetworkKey::load(dir.path()).unwrap_err();
        assert!(matches!(error, NetworkKeyError::NotAFile(_)));
        for mode in [0o644, 0o640, 0o440, 0o602] {
            fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
            for path in [&path, &link] {
                let error = NetworkKey::load(path).unwrap_err();
                assert!(matches!(error, NetworkKeyError::WrongMode { .. }), "{error}");
            }
        }
    }
}
