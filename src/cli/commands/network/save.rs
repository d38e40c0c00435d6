//! Writes the output files of `network save` (an HTML replay of the dashboard) and of
//! `network class export` (a CSV file), without overwriting an unrelated file.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use quarry_core::os::files::{Readers, write_atomic};
use serde_json::json;

use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};

/// How much of an existing file is read to decide whether the same command has written it.
const START_BYTES: u64 = 4_096;

/// Writes a file. An existing file is replaced only if it is empty, or if `is_earlier_output`
/// recognises its start.
pub(super) fn write_output_file(
    context: &Context,
    path: &Path,
    text: &str,
    is_earlier_output: impl Fn(&str) -> bool,
) -> CliResult {
    let action = format!("write {}", path.display());
    if !may_write(path, is_earlier_output).or_fail_to(&action)? {
        return Err(CliError::failure(format!(
            "{} exists, and this command did not write it; choose another name",
            path.display()
        )));
    }
    write_atomic(path, text.as_bytes(), Readers::Umask).or_fail_to(&action)?;
    context.out.show(
        || json!({ "file": path.display().to_string() }),
        || format!("wrote {}", path.display()),
    )
}

fn may_write(path: &Path, is_earlier_output: impl Fn(&str) -> bool) -> io::Result<bool> {
    let metadata = match path.symlink_metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(true),
        result => result?,
    };
    if !metadata.is_file() {
        return Ok(false);
    }
    let mut start = Vec::new();
    File::open(path)?.take(START_BYTES).read_to_end(&mut start)?;
    Ok(start.is_empty() || is_earlier_output(&String::from_utf8_lossy(&start)))
}
