//! Bounded reading of small user-supplied files: chain specs, configuration and passphrases.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

/// Maximum file size in bytes, about a hundred times what these files need.
const MAX_BYTES: u64 = 64 << 10;

/// Reads a small text file, following symbolic links. Devices and pipes are rejected because they
/// could be endless or block forever.
///
/// # Errors
/// Fails on an I/O error, or if the path is not a regular file, exceeds 64 KiB or is not UTF-8. The
/// error does not include the path.
pub fn read_small_file(path: &Path) -> io::Result<String> {
    let refuse = |reason: &str| Err(io::Error::new(io::ErrorKind::InvalidInput, reason));
    // Check before opening, because opening a pipe blocks until it has a writer.
    let found = fs::metadata(path)?;
    if !found.is_file() {
        return refuse("not a regular file");
    }
    // Allocate the final size up front: reallocation would leave copies of a passphrase in memory.
    let length = found.len().min(MAX_BYTES) + 1;
    let mut text = String::with_capacity(usize::try_from(length).unwrap_or_default());
    // Read one byte more than the limit to detect an oversized file.
    match File::open(path)?
        .take(MAX_BYTES + 1)
        .read_to_string(&mut text)
    {
        Ok(length) if u64::try_from(length).is_ok_and(|length| length <= MAX_BYTES) => Ok(text),
        Ok(_) => refuse("the file is larger than 64 KiB"),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_small_regular_files_are_read() {
        let dir = tempfile::tempdir().expect("create a directory");
        let file = dir.path().join("file");
        let longest = "a".repeat(64 << 10);
        fs::write(&file, &longest).expect("write the file");
        assert_eq!(
            read_small_file(&file).expect("within the size limit"),
            longest
        );
        fs::write(&file, longest + "a").expect("write the file");
        let error = read_small_file(&file).unwrap_err().to_string();
        assert!(error.contains("64 KiB"), "{error}");
        let error = read_small_file(dir.path()).unwrap_err().to_string();
        assert!(error.contains("regular file"), "{error}");
    }

    #[cfg(unix)]
    #[test]
    fn endless_devices_are_not_read() {
        let error = read_small_file(Path::new("/dev/zero")).unwrap_err();
        assert!(error.to_string().contains("regular file"), "{error}");
    }
}
