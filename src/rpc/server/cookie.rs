//! Cookie authentication: a random password generated at startup and stored in an owner-only file.
//!
//! Any process that can read the file can use the RPC, which is how the CLI authenticates. The
//! scheme and user name are Bitcoin Core's (`rpc/request.cpp`).

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::{fs, io};

use quarry_core::os::files::{Readers, write_atomic};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

/// Name of the cookie file in the network's data directory.
pub(crate) const COOKIE_FILE: &str = ".cookie";
/// The user name that precedes the secret.
const USER: &str = "__cookie__";
/// Maximum number of bytes read from a cookie file.
const MAX_LEN: u64 = 1024;
/// Entropy of the secret, in bytes.
const SECRET_LEN: usize = 32;

/// Why the cookie file could not be created.
#[derive(Debug, thiserror::Error)]
pub enum CookieError {
    /// The path is a symbolic link, which could redirect the secret to another location.
    #[error("cookie file {} is a symbolic link; remove it", .0.display())]
    Symlink(PathBuf),
    /// The path is a directory, pipe or device.
    #[error("cookie file {} is not a regular file; remove it", .0.display())]
    NotAFile(PathBuf),
    /// The file cannot be written.
    #[error("cannot write the cookie file {}: {source}", .path.display())]
    Io {
        /// Path of the cookie file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The operating system's random number generator failed.
    #[error("cannot generate the RPC cookie: system random number generator failed: {0}")]
    Random(String),
}

/// The cookie credentials of a running server.
///
/// # Security
/// The secret is zeroized on drop and omitted from `Debug` output.
pub struct Cookie {
    path: PathBuf,
    /// `user:secret`, as stored in the file.
    text: Zeroizing<String>,
}

impl std::fmt::Debug for Cookie {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cookie").field("path", &self.path).finish_non_exhaustive()
    }
}

impl Cookie {
    /// Generates a secret and writes it to `.cookie` in `dir` with mode 0600, replacing any
    /// existing cookie.
    ///
    /// # Errors
    /// [`CookieError`]. Nothing is written if the path exists and is not a regular file.
    pub fn create(dir: &Path) -> Result<Self, CookieError> {
        Self::check_path(dir)?;
        let path = dir.join(COOKIE_FILE);
        let mut secret = Zeroizing::new([0; SECRET_LEN]);
        getrandom::fill(&mut secret[..]).map_err(|error| CookieError::Random(error.to_string()))?;
        let text = Zeroizing::new(format!("{USER}:{}", hex::encode(&secret[..])));
        match write_atomic(&path, text.as_bytes(), Readers::Owner) {
            Ok(()) => Ok(Self { path, text }),
            Err(source) => Err(CookieError::Io { path, source }),
        }
    }

    /// Fails if the cookie's path in `dir` exists and is not a regular file.
    pub fn check_path(dir: &Path) -> Result<(), CookieError> {
        let path = dir.join(COOKIE_FILE);
        match fs::symlink_metadata(&path) {
            Ok(metadata) if metadata.is_symlink() => Err(CookieError::Symlink(path)),
            Ok(metadata) if !metadata.is_file() => Err(CookieError::NotAFile(path)),
            // The write reports any other error.
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Reads a running node's cookie as `user:secret`.
    ///
    /// # Errors
    /// The file cannot be read.
    pub(crate) fn read(dir: &Path) -> io::Result<Zeroizing<String>> {
        let mut text = Zeroizing::new(String::new());
        File::open(dir.join(COOKIE_FILE))?.take(MAX_LEN).read_to_string(&mut text)?;
        let end = text.trim_end().len();
        text.truncate(end);
        Ok(text)
    }

    /// Compares `user:secret` credentials with the cookie in constant time.
    pub(crate) fn accepts(&self, given: &[u8]) -> bool {
        // Comparing fixed-length hashes also hides the secret's length.
        let given = Sha256::digest(given);
        let expected = Sha256::digest(self.text.as_bytes());
        given.as_slice().ct_eq(expected.as_slice()).into()
    }

    /// Removes the cookie file, unless another node has replaced it since.
    pub fn remove(&self) {
        let dir = self.path.parent().unwrap_or(Path::new("."));
        if Self::read(dir).is_ok_and(|text| text == self.text) {
            // A leftover cookie grants no access, so failure is harmless.
            let _ = fs::remove_file(&self.path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_cookie_is_accepted() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let cookie = Cookie::create(dir.path()).expect("empty directory");
        let text = Cookie::read(dir.path()).expect("just written");
        assert_eq!(text.len(), "__cookie__:".len() + 64);
        assert!(cookie.accepts(text.as_bytes()));
        for wrong in
            ["", "__cookie__:", &text[..text.len() - 1], &format!("{}0", &*text), &text[1..]]
        {
            assert!(!cookie.accepts(wrong.as_bytes()), "{wrong}");
        }
        assert!(!format!("{cookie:?}").contains(&text[11..]), "no secret in debug output");
    }

    #[test]
    fn a_new_cookie_replaces_the_old_and_removes_only_itself() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let old = Cookie::create(dir.path()).expect("empty directory");
        let new = Cookie::create(dir.path()).expect("a file may be replaced");
        let text = Cookie::read(dir.path()).expect("just written");
        assert!(!old.accepts(text.as_bytes()));
        old.remove();
        let left = Cookie::read(dir.path()).expect("new cookie remains");
        assert!(new.accepts(left.as_bytes()));
        new.remove();
        assert!(Cookie::read(dir.path()).is_err());
    }

    /// Covers scenario R11.
    #[cfg(unix)]
    #[test]
    fn cookie_file_is_private_and_symlinks_are_rejected() {
        use std::os::unix::fs::{PermissionsExt, symlink};
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join(COOKIE_FILE);
        let cookie = Cookie::create(dir.path()).expect("empty directory");
        let mode = fs::metadata(&path).expect("just written").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        cookie.remove();

        let victim = dir.path().join("victim");
        fs::write(&victim, "untouched").expect("writable directory");
        symlink(&victim, &path).expect("symlink created");
        assert!(matches!(Cookie::create(dir.path()), Err(CookieError::Symlink(_))));
        assert_eq!(fs::read_to_string(&victim).expect("file exists"), "untouched");
        fs::remove_file(&path).expect("symlink removed");
        fs::create_dir(&path).expect("directory created");
        assert!(matches!(Cookie::create(dir.path()), Err(CookieError::NotAFile(_))));
    }
    /// A regular file in place of the directory makes the write fail even for root.
    ///
    /// Covers scenario R11.
    #[test]
    fn error_names_the_unwritable_directory() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let place = dir.path().join("taken");
        fs::write(&place, "").expect("writable directory");
        let error = Cookie::create(&place).map(drop).expect_err("path is not a directory");
        let text = error.to_string();
        assert!(matches!(error, CookieError::Io { .. }) && text.contains("taken"), "{text}");
    }
}
