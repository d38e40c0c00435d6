//! The compatibility promises of docs/compatibility.md, checked against the records of each release
//! in tests/releases.

mod interface;
mod stored_data;

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the files in tests/releases whose names start with `prefix`.
fn release_files(prefix: &str) -> Vec<PathBuf> {
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases");
    let files: Vec<_> = fs::read_dir(releases)
        .unwrap()
        .map(Result::unwrap)
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix))
        .map(|entry| entry.path())
        .collect();
    assert!(!files.is_empty(), "tests/releases has no {prefix}* file");
    files
}
