//! Writes the files that a running lab gives the user: a saved run, and the export of a class.

use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::Path;

use quarry_core::os::files::{Readers, write_atomic};
use serde_json::json;

use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};

/// The bytes by which an earlier file is recognised.
const START_BYTES: u64 = 4_096;

/// Writes a file, unless that would replace one whose start `is_own` does not recognise.
pub(super) fn write_own_file(
    context: &Context,
    path: &Path,
    text: &str,
    is_own: impl Fn(&str) -> bool,
) -> CliResult {
    let action = format!("write {}", path.display());
    match path.symlink_metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        found => {
            let mut start = Vec::new();
            let is_file = found.or_fail_to(&action)?.is_file();
            if is_file {
                let read =
                    File::open(path).and_then(|own| own.take(START_BYTES).read_to_end(&mut start));
                read.or_fail_to(&action)?;
            }
            if !is_file || !start.is_empty() && !is_own(&String::from_utf8_lossy(&start)) {
                return Err(CliError::failure(format!(
                    "{} exists, and this command did not write it; choose another name",
                    path.display()
                )));
            }
        }
    }
    write_atomic(path, text.as_bytes(), Readers::AsUsual).or_fail_to(&action)?;
    (context.out).show(
        || json!({ "file": path.display().to_string() }),
        || format!("wrote {}", path.display()),
    )
}
