//! Reads the CSV files that a scenario names, and records which they were.

use std::fs;
use std::path::{Path, PathBuf};

use quarry_core::util::input::{escape_controls, expand_home, read_text};
use siphasher::sip::SipHasher13;
use unicode_normalization::{UnicodeNormalization, is_nfc};

use super::cursor::Cursor;
use super::effects::Effect;
use super::numbers::Numbers;
use crate::scenario::source::Source;

/// The files from which a scenario was loaded, besides its own.
#[derive(Debug, Clone, Default)]
pub struct Inputs {
    /// The path of each file, and a checksum of its text.
    pub files: Vec<(PathBuf, u64)>,
    /// What a reader of the results should know about the scenario and its files.
    pub warnings: Vec<String>,
    /// The ambiguities in the scenario and its files, each with its remedy. An experiment does not
    /// guess, but a live lab plays the scenario, so that a stored lesson still opens.
    pub(crate) doubts: Vec<String>,
    /// The settings that depend on others.
    pub effects: Vec<Effect>,
    /// The keys of `[end]` whose values come from `--set`.
    pub(crate) limits_from_flags: Vec<String>,
    /// Whether a node is given its region, and needs `regions` for more than the latencies.
    pub(super) names_regions: bool,
    /// The meaning of numbers in the graph's files, and so in a file of finds.
    pub numbers: Numbers,
    /// Whether `topology_seed` keeps one of many random networks.
    pub(crate) keeps_random_network: bool,
    pub(crate) has_simblock_regions: bool,
}

impl Inputs {
    /// What a live lab says about the scenario before it plays it.
    pub fn notes(&self) -> Vec<String> {
        let absences = self.effects.iter().filter_map(Effect::absence);
        self.warnings.iter().chain(&self.doubts).cloned().chain(absences).collect()
    }
}

pub(super) struct InputReader<'a> {
    pub(super) source: &'a Source,
    pub(super) inputs: Inputs,
}

impl InputReader<'_> {
    /// Whether a value comes from `--set`. Such a value has a position past the end of the file.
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
        let expand = |name: &str| expand_home(Path::new(name), Path::new(""));
        let scenario = expand(&self.source.name);
        let base = if self.is_flag(cursor) { None } else { scenario.parent() };
        let path = base.unwrap_or(Path::new("")).join(expand(name));
        let shown = escape_controls(&path.display().to_string());

        // `read_text` allocates as many bytes as it may read.
        let text = fs::metadata(&path)
            .and_then(|file| read_text(&path, file.len().min(max_bytes)))
            .map_err(|error| format!("cannot read {shown}: {error}"))?;
        self.inputs.files.push((path, SipHasher13::new().hash(text.as_bytes())));

        // macOS can store an accent as a character of its own.
        let is_composed = text.is_ascii() || is_nfc(&text);
        let text = if is_composed { text } else { text.nfc().collect() };
        Ok((shown, text))
    }
}
