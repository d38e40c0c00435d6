//! Where a graph's file comes from, which its errors name.

use std::fmt::Display;

use crate::model::table::LineError;
use crate::scenario::file::cursor::{Cursor, Parsed, Problem};
use crate::scenario::file::inputs::InputReader;

/// Maximum size of a file: about 130 bytes per link of the largest network.
const MAX_BYTES: u64 = 256 << 20;

pub(super) struct Origin<'a> {
    /// The key that names the file.
    pub(super) cursor: Cursor<'a>,
    pub(super) path: String,
}

impl<'a> Origin<'a> {
    pub(super) fn read<T>(
        reader: &mut InputReader<'_>,
        name: &str,
        cursor: Cursor<'a>,
        parse: impl FnOnce(&str) -> Result<T, LineError>,
    ) -> Parsed<(Self, T)> {
        let (path, text) =
            reader.read(name, cursor, MAX_BYTES).map_err(|error| cursor.invalid(error))?;
        let origin = Self { cursor, path };
        let content = parse(&text).map_err(|(line, message)| origin.error(line.max(1), message))?;
        Ok((origin, content))
    }

    pub(super) fn error(&self, line: u64, message: impl Display) -> Problem {
        self.cursor.invalid(format!("{}, line {line}: {message}", self.path))
    }
}
