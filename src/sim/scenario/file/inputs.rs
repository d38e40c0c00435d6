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

/// What loading a scenario has found out besides the scenario itself: the other files that it has
/// read, and the warnings for the user.
#[derive(Debug, Clone, Default)]
pub struct Inputs {
    /// The path of each file, and a checksum of its text.
    pub files: Vec<(PathBuf, u64)>,
    /// What a reader of the results should know about the scenario and its files.
    pub warnings: Vec<String>,
    /// The ambiguities in the scenario and its files, each with its remedy. An experiment rejects a
    /// scenario that has any. A live lab only shows them, so that an existing lesson still opens.
    pub(crate) doubts: Vec<String>,
    /// The settings that depend on others.
    pub effects: Vec<Effect>,
    /// The keys of `[end]` whose values come from `--set`.
    pub(crate) limits_from_flags: Vec<String>,
    /// Whether some node is assigned to a region by name. `regions` then has an effect even if no
    /// link takes its latency from it.
    pub(super) names_regions: bool,
    /// Which node a number means in the CSV files of links and nodes. A file that lists the miners
    /// of blocks uses the same meaning.
    pub numbers: Numbers,
    /// Whether the network is random, but `topology_seed` makes it the same in every repeat.
    pub(crate) keeps_random_network: bool,
    /// Whether link latencies come from one of the built-in `simblock` tables of regions.
    pub(crate) has_simblock_regions: bool,
    /// Whether a link starts with a jitter above its latency, which is capped.
    pub(crate) has_capped_jitter: bool,
}

impl Inputs {
    /// What a live lab says about the scenario before it plays it.
    pub fn notes(&self) -> Vec<String> {
        let absences = self.effects.iter().filter_map(Effect::absence);
        self.warnings.iter().chain(&self.doubts).cloned().chain(absences).collect()
    }
}

/// Reads the files that the scenario `source` names, and collects its `Inputs`.
pub(super) struct InputReader<'a> {
    pub(super) source: &'a Source,
    pub(super) inputs: Inputs,
}

impl InputReader<'_> {
    /// Whether a value comes from `--set`. Such a value has a position past the end of the file.
    pub(super) fn is_flag(&self, cursor: Cursor<'_>) -> bool {
        cursor.value.span().start > self.source.text.len()
    }

    /// Reads the file `name`, and records it in `inputs`. Returns its path as messages show it, and
    /// its text. A path in the scenario is relative to the scenario's file, and a path from `--set`
    /// is relative to the working directory.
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

        // macOS can store an accent as a character of its own. Normalizing makes equal names match.
        let is_composed = text.is_ascii() || is_nfc(&text);
        let text = if is_composed { text } else { text.nfc().collect() };
        Ok((shown, text))
    }
}
