//! Rejects a column that Quarry does not know, if it can be meant as a setting that the file lacks.
//! Ignoring such a column would change the result. Every other unknown column is ignored.

use csv::StringRecord;
use itertools::Itertools;
use quarry_core::util::input::clean;

use crate::model::regions::is_built_in;
use crate::model::spreadsheet::{is_missing, shown};
use crate::model::table::{Column, Kind, Table, is_value};

/// A column with one of these words in its heading only identifies or describes its row.
const DESCRIPTIVE: [&str; 7] = ["ignore", "id", "index", "key", "label", "name", "unnamed"];

/// Something that a user can want to set in a file.
struct Setting {
    /// The name of its column, if it can have one.
    name: &'static str,
    /// The kind of unit that suggests it.
    kind: Kind,
    /// The words of a heading that suggest it.
    words: &'static [&'static str],
}

/// What the columns of a kind of file can be meant as.
pub(super) struct Vocabulary {
    /// A number that nothing else explains can be meant as the first of these.
    settings: &'static [Setting],
    /// The words of a heading which say that its numbers are no setting.
    other_data: &'static [&'static str],
}

pub(super) const OF_LINKS: Vocabulary = Vocabulary {
    settings: &[
        Setting {
            name: "latency",
            kind: Kind::Delay,
            words: &["latency", "delay", "rtt", "ping", "lag"],
        },
        Setting { name: "jitter", kind: Kind::Delay, words: &["jitter"] },
        Setting {
            name: "bandwidth",
            kind: Kind::Bandwidth,
            words: &["bandwidth", "bw", "speed", "throughput", "capacity"],
        },
        Setting {
            name: "up",
            kind: Kind::Text,
            words: &["up", "down", "active", "enabled", "disabled"],
        },
    ],
    // NetworkX's generators write `weight` and `customer`.
    other_data: &["weight", "customer", "distance", "length", "km", "year", "timestamp"],
};

pub(super) const OF_NODES: Vocabulary = Vocabulary {
    settings: &[
        Setting {
            name: "share",
            kind: Kind::Share,
            words: &["share", "miner", "mines", "mining", "hashrate"],
        },
        Setting { name: "upload", kind: Kind::Bandwidth, words: &["upload", "bandwidth"] },
        Setting { name: "download", kind: Kind::Bandwidth, words: &["download", "bandwidth"] },
        Setting { name: "region", kind: Kind::Text, words: &[] },
        Setting { name: "latency", kind: Kind::Text, words: &["latency", "delay"] },
        Setting { name: "strategy", kind: Kind::Text, words: &["strategy"] },
    ],
    other_data: &[
        "x",
        "y",
        "z",
        "lat",
        "latitude",
        "lon",
        "lng",
        "longitude",
        "port",
        "asn",
        "degree",
        "peers",
        "year",
        "timestamp",
    ],
};

/// Which cells of an unknown column can be meant as a setting.
#[derive(PartialEq, Eq)]
enum Suspect {
    /// The heading suggests a setting that the file lacks.
    AnyCell,
    /// Those with the unit of such a setting, or with a region.
    Units,
    /// Those, and also plain numbers, true and false.
    UnitsAndValues,
}

/// The unknown columns of a table that can be meant as a setting.
pub(super) struct UnknownColumns<'a> {
    headings: &'a [String],
    known: &'a [Column],
    /// The settings for which the table has no column.
    lacking: Vec<&'static Setting>,
    suspects: Vec<(usize, Suspect)>,
}

impl<'a> UnknownColumns<'a> {
    /// Examines the headings of the columns that are neither `required` nor `known`.
    pub(super) fn new(
        table: &'a Table<'_>,
        required: &[usize],
        known: &'a [Column],
        vocabulary: &Vocabulary,
    ) -> Self {
        let is_lacking = |setting: &&Setting| {
            !known.iter().any(|column| column.name == setting.name && column.exists())
        };
        let lacking = vocabulary.settings.iter().filter(is_lacking).collect();
        let mut columns = Self { headings: &table.headings, known, lacking, suspects: Vec::new() };

        // R and pandas write the names of the rows first, without a heading.
        let headings = table.headings.iter().enumerate().skip_while(|(_, text)| text.is_empty());
        for (index, heading) in headings {
            let is_known = known.iter().any(|column| column.index == Some(index));
            if !is_known && !required.contains(&index) {
                let heading = format!("{heading} {}", table.unit_below(index));
                let suspect = columns.suspect(heading.trim_end(), vocabulary);
                columns.suspects.extend(suspect.map(|suspect| (index, suspect)));
            }
        }
        columns
    }

    /// Classifies a column by its heading. Returns `None` if none of its cells can be a setting.
    fn suspect(&self, heading: &str, vocabulary: &Vocabulary) -> Option<Suspect> {
        let lowercase = heading.to_lowercase();
        let has_word = |words: &[&str]| {
            lowercase.split(|c: char| !c.is_alphanumeric()).any(|word| words.contains(&word))
        };
        if has_word(&DESCRIPTIVE) {
            return None;
        }
        // `rtt_ms` beside `latency_ms` is a further measurement.
        if vocabulary.settings.iter().any(|setting| has_word(setting.words)) {
            let is_lacking = self.lacking.iter().any(|setting| has_word(setting.words));
            return is_lacking.then_some(Suspect::AnyCell);
        }
        let has_unit =
            |kind: Kind| kind.split_heading(heading).is_some_and(|(_, size)| kind.is_typical(size));
        if self.lacking.iter().any(|setting| has_unit(setting.kind)) {
            return Some(Suspect::AnyCell);
        }
        let is_explained =
            has_word(vocabulary.other_data) || !self.lacks(vocabulary.settings[0].name);
        Some(if is_explained { Suspect::Units } else { Suspect::UnitsAndValues })
    }

    fn lacks(&self, name: &str) -> bool {
        self.lacking.iter().any(|setting| setting.name == name)
    }

    /// Rejects a cell whose heading, unit or region suggests a setting that the file lacks.
    pub(super) fn check_settings(&self, row: &StringRecord) -> Result<(), String> {
        self.check(row, |suspect, cell| {
            *suspect == Suspect::AnyCell
                || self.lacking.iter().any(|setting| setting.kind.is_like(cell))
                || (self.lacks("region") && is_built_in(cell))
        })
    }

    /// Rejects a number, true or false that nothing explains.
    pub(super) fn check_values(&self, row: &StringRecord) -> Result<(), String> {
        self.check(row, |suspect, cell| *suspect == Suspect::UnitsAndValues && is_value(cell))
    }

    fn check(
        &self,
        row: &StringRecord,
        is_setting: impl Fn(&Suspect, &str) -> bool,
    ) -> Result<(), String> {
        for (index, suspect) in &self.suspects {
            let cell = clean(row.get(*index).unwrap_or_default());
            if is_missing(cell) || !is_setting(suspect, cell) {
                continue;
            }
            let column = match self.headings[*index].as_str() {
                "" => format!("column {}, which has no heading,", index + 1),
                heading => format!("the unknown column {}", shown(heading)),
            };
            return Err(format!(
                "{} in {column} can be meant as a setting, but would have no effect; Quarry reads \
                 the columns {}, and skips a heading with the word `ignore`",
                shown(cell),
                self.known.iter().map(|column| column.name).join(", ")
            ));
        }
        Ok(())
    }
}
