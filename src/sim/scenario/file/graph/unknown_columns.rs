//! Rejects a column that Quarry does not know, if it can be meant as a setting that the file lacks.
//! Ignoring such a column would change the result. Every other unknown column is ignored, with a
//! warning if it has numbers that its heading does not explain.

use csv::StringRecord;
use itertools::Itertools;
use quarry_core::util::input::clean;

use crate::model::regions::is_built_in;
use crate::model::spreadsheet::{is_missing, shown};
use crate::model::table::{Column, Kind, Table, is_value, words};

/// A column with one of these words in its heading only identifies or describes its row.
const DESCRIPTIVE: [&str; 7] = ["ignore", "id", "index", "key", "label", "name", "unnamed"];

/// The most columns that are searched for a warning. Each search can read the whole file.
const MAX_LISTED: usize = 16;

/// Something that a user can want to set in a file.
struct Setting {
    /// The name of its column, if it can have one.
    name: &'static str,
    /// The kind of unit that suggests it.
    kind: Kind,
    /// The words of a heading that suggest it.
    words: &'static [&'static str],
}

impl Setting {
    /// Whether a word of a heading is one of `words`, its plural, or the name with a typing error.
    fn is_suggested_by(&self, word: &str) -> bool {
        // A short name is too close to other words, as `share` is to `shape`.
        let is_like_name = self.name.len() > 5
            && word.get(..3) == self.name.get(..3)
            && word.chars().last() == self.name.chars().last()
            && word.len().abs_diff(self.name.len()) <= 1;
        let singular = word.strip_suffix('s').unwrap_or(word);
        is_like_name || self.words.iter().any(|other| *other == word || *other == singular)
    }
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
            words: &["latency", "latencies", "delay", "rtt", "ping", "lag"],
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
            words: &["up", "down", "active", "connected", "enabled", "disabled"],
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
        Setting { name: "upload", kind: Kind::Bandwidth, words: &["upload", "up", "bandwidth"] },
        Setting {
            name: "download",
            kind: Kind::Bandwidth,
            words: &["download", "down", "bandwidth"],
        },
        Setting { name: "region", kind: Kind::Text, words: &[] },
        Setting { name: "latency", kind: Kind::Text, words: &["latency", "delay"] },
        Setting { name: "strategy", kind: Kind::Text, words: &["strategy", "selfish", "attacker"] },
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

/// What the heading of an unknown column says about its cells.
#[derive(Clone, Copy)]
enum Meaning {
    /// They are about this setting.
    Setting(&'static Setting),
    /// Their numbers are no setting.
    OtherData,
    Unexplained,
}

/// The unknown columns of a table that can be meant as a setting.
pub(super) struct UnknownColumns<'a> {
    table: &'a Table<'a>,
    known: &'a [Column],
    /// The settings for which the table has no column.
    lacking: Vec<&'static Setting>,
    /// The name of the setting that an unexplained number can be.
    main_setting: &'static str,
    meanings: Vec<(usize, Meaning)>,
}

impl<'a> UnknownColumns<'a> {
    /// Examines the headings of the columns that are neither `required` nor `known`.
    pub(super) fn new(
        table: &'a Table<'a>,
        required: &[usize],
        known: &'a [Column],
        vocabulary: &Vocabulary,
    ) -> Self {
        let is_lacking = |setting: &&Setting| {
            !known.iter().any(|column| column.name == setting.name && column.exists())
        };
        let lacking = vocabulary.settings.iter().filter(is_lacking).collect();
        let main_setting = vocabulary.settings[0].name;
        let mut columns = Self { table, known, lacking, main_setting, meanings: Vec::new() };

        // R and pandas write the names of the rows first, without a heading.
        let headings = table.headings.iter().enumerate().skip_while(|(_, text)| text.is_empty());
        for (index, heading) in headings {
            let is_known = known.iter().any(|column| column.index == Some(index));
            if !is_known && !required.contains(&index) {
                let heading = format!("{heading} {}", table.unit_below(index));
                let meaning = columns.meaning(heading.trim_end(), vocabulary);
                columns.meanings.extend(meaning.map(|meaning| (index, meaning)));
            }
        }
        columns
    }

    /// Classifies a column by its heading. Returns `None` if it only describes the rows.
    fn meaning(&self, heading: &str, vocabulary: &Vocabulary) -> Option<Meaning> {
        let words = words(heading);
        let has_word = |wanted: &[&str]| words.iter().any(|word| wanted.contains(&word.as_str()));
        if has_word(&DESCRIPTIVE) {
            return None;
        }
        let is_named = |setting: &&Setting| words.iter().any(|word| setting.is_suggested_by(word));
        let has_unit = |setting: &&Setting| {
            let kind = setting.kind;
            kind.split_heading(heading).is_some_and(|(_, size)| kind.is_typical(size))
        };
        let by_name = self.lacking.iter().copied().chain(vocabulary.settings).find(is_named);
        Some(match by_name.or_else(|| self.lacking.iter().copied().find(has_unit)) {
            Some(setting) => Meaning::Setting(setting),
            None if has_word(vocabulary.other_data) => Meaning::OtherData,
            None => Meaning::Unexplained,
        })
    }

    fn lacks(&self, name: &str) -> bool {
        self.lacking.iter().any(|setting| setting.name == name)
    }

    /// Rejects a cell whose heading, unit or region suggests a setting that the row lacks. `rtt_ms`
    /// beside a latency is a further measurement.
    pub(super) fn check_settings(&self, row: &StringRecord) -> Result<(), String> {
        let is_set = |name: &str| {
            self.known.iter().any(|column| column.name == name && column.text(row).is_some())
        };
        self.check(row, |meaning, cell| match meaning {
            Meaning::Setting(setting) => !is_set(setting.name),
            Meaning::OtherData | Meaning::Unexplained => {
                self.lacking.iter().any(|setting| setting.kind.is_like(cell))
                    || (self.lacks("region") && is_built_in(cell))
            }
        })
    }

    /// Rejects an unexplained number, true or false, if the table lacks its main setting.
    pub(super) fn check_values(&self, row: &StringRecord) -> Result<(), String> {
        self.check(row, |meaning, cell| {
            matches!(meaning, Meaning::Unexplained)
                && self.lacks(self.main_setting)
                && is_value(cell)
        })
    }

    /// Names the unexplained columns that have a number, true or false.
    pub(super) fn warning(&self) -> Option<String> {
        let has_values = |index: usize| {
            let mut rows = self.table.body(|_| false).flatten();
            rows.any(|(_, row)| is_value(clean(row.get(index).unwrap_or_default())))
        };
        let ignored = self
            .meanings
            .iter()
            .take(MAX_LISTED)
            .filter(|(index, meaning)| {
                matches!(meaning, Meaning::Unexplained) && has_values(*index)
            })
            .map(|(index, _)| self.describe(*index))
            .join(" or in ");
        (!ignored.is_empty()).then(|| format!("Quarry has not read the values in {ignored}"))
    }

    fn check(
        &self,
        row: &StringRecord,
        is_setting: impl Fn(Meaning, &str) -> bool,
    ) -> Result<(), String> {
        for &(index, meaning) in &self.meanings {
            let cell = clean(row.get(index).unwrap_or_default());
            if is_missing(cell) || !is_setting(meaning, cell) {
                continue;
            }
            return Err(format!(
                "{} in {} can be meant as a setting, but would have no effect; Quarry reads the \
                 columns {}, whose headings can add only an unambiguous unit, and skips a heading \
                 with the word `ignore`",
                shown(cell),
                self.describe(index),
                self.known.iter().map(|column| column.name).join(", ")
            ));
        }
        Ok(())
    }

    fn describe(&self, index: usize) -> String {
        match self.table.headings[index].as_str() {
            "" => format!("the unnamed column {}", index + 1),
            heading => format!("the unknown column {}", shown(heading)),
        }
    }
}
