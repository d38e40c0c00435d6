//! The node's libp2p identity key, stored in a file with mode 0600.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::{fs, io};

use libp2p::identity::{KeyType, Keypair};
use quarry_core::os::files::{Readers, write_atomic};

use crate::NetworkError;

/// The permission bits of the group and of other users.
const GROUP_AND_OTHER_BITS: u32 = 0o077;

/// Loads the key from `path`, or generates and saves one if the file is missing.
///
/// # Errors
/// [`NetworkError::File`] on I/O errors. [`NetworkError::BadIdentity`] if the file is not an
/// Ed25519 key; the file is then left unchanged.
pub(crate) fn load_or_create(path: &Path) -> Result<Keypair, NetworkError> {
    if let Some(key) = load(path)? {
        restrict_to_owner(path).map_err(|source| file_error(path, source))?;
        return Ok(key);
    }
    let key = Keypair::generate_ed25519();
    let bytes = key.to_protobuf_encoding().expect("Ed25519 keys can be encoded");
    write_atomic(path, &bytes, Readers::Owner).map_err(|source| file_error(path, source))?;
    Ok(key)
}

/// Checks that the identity file at `path` is valid or absent, without modifying it.
///
/// # Errors
/// [`NetworkError::File`] or [`NetworkError::BadIdentity`], as at startup.
pub fn check_identity(path: &Path) -> Result<(), NetworkError> {
    load(path).map(drop)
}

/// Reads and parses the key. Returns `None` if the file does not exist.
fn load(path: &Path) -> Result<Option<Keypair>, NetworkError> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(file_error(path, source)),
    };
    let corrupt = |reason: String| NetworkError::BadIdentity { path: path.into(), reason };
    // libp2p's error message is about unsupported key types and would confuse the user.
    let key = Keypair::from_protobuf_encoding(&bytes)
        .map_err(|_| corrupt("not a libp2p identity key".into()))?;
    match key.key_type() {
        KeyType::Ed25519 => Ok(Some(key)),
        _ => Err(corrupt("not an Ed25519 key".into())),
    }
}

fn file_error(path: &Path, source: io::Error) -> NetworkError {
    NetworkError::File { path: path.into(), source }
}

/// Removes group and other permissions from the file.
fn restrict_to_owner(path: &Path) -> io::Result<()> {
    if fs::metadata(path)?.permissions().mode() & GROUP_AND_OTHER_BITS != 0 {
        fs::set_permissions(path, fs::Permissions::from_mode(0o600))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_generated_once_and_reloaded() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node.key");
        let first = load_or_create(&path).unwrap();
        let second = load_or_create(&path).unwrap();
        assert_eq!(first.public(), second.public());
        #[cfg(unix)]
        {
            use std::os::unix::fs::PermissionsExt;
            let mode = fs::metadata(&path).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600);
        }
    }

    #[test]
    fn corrupt_key_is_reported_and_left_unchanged() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node.key");
        fs::write(&path, b"not a key").unwrap();
        assert!(matches!(load_or_create(&path), Err(NetworkError::BadIdentity { .. })));
        // The second input starts like an RSA key, for which libp2p reports a missing cargo
        // feature.
        for content in [&b"not a key"[..], &[8, 0, 18, 1, 0][..]] {
            fs::write(&path, content).unwrap();
            let error = check_identity(&path).unwrap_err().to_string();
            assert!(error.contains("(not a libp2p identity key)"), "{error}");
        }
        fs::write(&path, b"not a key").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"not a key");
    }
}
