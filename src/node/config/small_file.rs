//! Bounded reading of small user-supplied files: chain specs and configuration.

use std::io;
use std::path::Path;

use quarry_core::util::input;

/// Maximum file size in bytes, about a hundred times what these files need.
const MAX_BYTES: u64 = 64 << 10;

/// Reads a small text file in UTF-8 or UTF-16, following symbolic links. A byte order mark is
/// removed, and every line ending becomes `\n`.
///
/// # Errors
/// Fails on an I/O error, or if the path is not a regular file, exceeds 64 KiB or is not text. The
/// error does not include the path.
pub fn read_small_file(path: &Path) -> io::Result<String> {
    input::read_text(path, MAX_BYTES)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn only_small_regular_files_are_read() {
        let dir = tempfile::tempdir().expect("create a directory");
        let file = dir.path().join("file");
        let longest = "a".repeat(64 << 10);
        fs::write(&file, &longest).expect("write the file");
        assert_eq!(read_small_file(&file).expect("within the size limit"), longest);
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
