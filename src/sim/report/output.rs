//! Writes result files. It never replaces a file, and its errors name the file.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::files::SUMMARY;
use crate::error::LabError;

/// A file with the number of bytes that were written to it.
struct Counted {
    file: File,
    bytes_written: u64,
}

impl Write for Counted {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        self.bytes_written += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// A buffered file whose errors name it.
pub(super) struct Output {
    path: PathBuf,
    file: BufWriter<Counted>,
}

impl Output {
    /// Creates the file `name` in `directory`. Fails if anything has this name, even a symlink.
    pub(super) fn create(directory: &Path, name: &str) -> Result<Self, LabError> {
        let path = directory.join(name);
        let file = File::create_new(&path).map_err(LabError::file("create", &path))?;
        let file = BufWriter::new(Counted { file, bytes_written: 0 });
        Ok(Self { path, file })
    }

    /// Creates a CSV file with its header. The header is flushed at once, so that the file is
    /// recognised as Quarry's even if the run is killed.
    pub(super) fn csv(
        directory: &Path,
        name: &str,
        header: impl Display,
    ) -> Result<Self, LabError> {
        let mut output = Self::create(directory, name)?;
        output.line(header)?;
        output.flush()?;
        Ok(output)
    }

    pub(super) fn line(&mut self, line: impl Display) -> Result<(), LabError> {
        writeln!(self.file, "{line}").map_err(|error| LabError::file("write", &self.path)(error))
    }

    /// The size of the file, without what is still buffered.
    pub(super) fn size(&self) -> u64 {
        self.file.get_ref().bytes_written
    }

    pub(super) fn flush(&mut self) -> Result<(), LabError> {
        self.file.flush().map_err(LabError::file("write", &self.path))
    }
}

/// Creates a file with `content` and a final newline.
pub(super) fn write(directory: &Path, name: &str, content: impl Display) -> Result<(), LabError> {
    let mut output = Output::create(directory, name)?;
    output.line(content)?;
    output.flush()
}

pub(super) fn write_summary(directory: &Path, summary: &impl Serialize) -> Result<(), LabError> {
    let text = serde_json::to_string_pretty(summary).expect("a summary has only text keys");
    write(directory, SUMMARY, text)
}
