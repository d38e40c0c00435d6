//! Reads a CSV file of nodes or links, and gives the errors in that file their path and line.

use std::fmt::Display;

use crate::model::table::LineError;
use crate::scenario::file::cursor::{Cursor, Parsed, Problem};
use crate::scenario::file::inputs::InputReader;

/// Maximum size of a file: about 130 bytes per link of the largest network.
const MAX_BYTES: u64 = 256 << 20;

/// Where a file comes from.
pub(super) struct Origin<'a> {
    /// The key that names the file.
    pub(super) cursor: Cursor<'a>,
    /// The path as messages show it.
    pub(super) path: String,
}

impl<'a> Origin<'a> {
    /// Reads the file at the path `name`, which is the value at `cursor`, and parses its text.
    pub(super) fn read<T>(
        reader: &mut InputReader<'_>,
        name: &str,
        cursor: Cursor<'a>,
        parse: impl FnOnce(&str) -> Result<T, LineError>,
    ) -> Parsed<(Self, T)> {
        let (path, text) =
            reader.read(name, cursor, MAX_BYTES).map_err(|error| cursor.invalid(error))?;
        let origin = Self { cursor, path };
        // A table without a header reports line 0 for its header, which is shown as line 1.
        let content = parse(&text).map_err(|(line, message)| origin.error(line.max(1), message))?;
        Ok((origin, content))
    }

    /// Returns an error about a line of the file.
    pub(super) fn error(&self, line: u64, message: impl Display) -> Problem {
        self.cursor.invalid(format!("{}, line {line}: {message}", self.path))
    }
}
