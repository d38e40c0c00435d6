//! Reads the CSV files that a scenario names, and records which they were.

use std::fs;
use std::path::{Path, PathBuf};

use quarry_core::util::input::{escape_controls, expand_home, read_text};
use siphasher::sip::SipHasher13;

use super::cursor::Cursor;
use super::numbers::Numbers;
use crate::scenario::source::Source;

/// The files from which a scenario was loaded, besides its own.
#[derive(Debug, Clone, Default)]
pub struct Inputs {
    /// The path of each file, and a checksum of its text.
    pub files: Vec<(PathBuf, u64)>,
    /// What the scenario and its files have that may not do what the user intends.
    pub warnings: Vec<String>,
    /// The meaning of numbers in the graph's files, and so in a file of finds.
    pub numbers: Numbers,
    /// Whether `topology_seed` keeps one of many random networks.
    pub(crate) keeps_random_network: bool,
    pub(crate) has_built_in_regions: bool,
}

pub(super) struct InputReader<'a> {
    pub(super) source: &'a Source,
    pub(super) inputs: Inputs,
}

impl InputReader<'_> {
    /// Whether a value comes from `--set`.
    pub(super) fn is_flag(&self, cursor: Cursor<'_>) -> bool {
        cursor.value.span().start > self.source.text.len()
    }

    /// Returns the path for messages, and the text. A path in the scenario is relative to its file, and
    /// one from `--set` to the working directory.
    pub(super) fn read(
        &mut self,
        name: &str,
        cursor: Cursor<'_>,
        max_bytes: u64,
    ) -> Result<(String, String), String> {
        let [scenario, path] =
            [&self.source.name, name].map(|name| expand_home(Path::new(name), Path::new("")));
        let base = scenario.parent().filter(|_| !self.is_flag(cursor));
        let path = base.unwrap_or(Path::new("")).join(path);
        let shown = escape_controls(&path.display().to_string());
        // The reader allocates as many bytes as it may read.
        let text = fs::metadata(&path).and_then(|file| read_text(&path, file.len().min(max_bytes)));
        let text = text.map_err(|error| format!("cannot read {shown}: {error}"))?;
        self.inputs
            .files
            .push((path, SipHasher13::new().hash(text.as_bytes())));
        Ok((shown, text))
    }
}
