//! Finds the unit in a heading such as `Latency (ms)`, and in a cell such as `12.5 ms`.

use quarry_core::util::input::clean;
use quarry_core::util::units::Dimension;

/// Each unit that flags and scenarios know, with the further spellings that tables have.
const SPELLINGS: [(&str, &[&str]); 7] = [
    ("us", &["μs", "usec", "microsecond", "microseconds"]),
    ("ms", &["msec", "millis", "millisecond", "milliseconds"]),
    ("s", &["secs", "second", "seconds"]),
    ("min", &["minute", "minutes"]),
    ("h", &["hour", "hours"]),
    ("d", &["day", "days"]),
    ("%", &["pct", "percent"]),
];
/// The most bytes of a unit with its brackets, as in ` (in milliseconds)`.
const MAX_UNIT_BYTES: usize = 24;
/// The words for true and false that spreadsheets and programs write, and a node's role.
const TRUTH_VALUES: [&str; 11] =
    ["true", "false", "yes", "no", "wahr", "falsch", "vrai", "faux", "verdadero", "falso", "miner"];

/// What the cells of a column contain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A latency or a jitter.
    Delay,
    /// The time since a start.
    Time,
    Bandwidth,
    Share,
    Text,
}

/// Whether a character can stand between a name and its unit, or around the unit.
fn is_separator(c: char) -> bool {
    c.is_whitespace() || "_-.,:()[]（）".contains(c)
}

/// Whether a word of a heading such as `latencyMs` starts at `index`.
fn is_camel_boundary(text: &str, index: usize) -> bool {
    text[..index].ends_with(char::is_lowercase) && text[index..].starts_with(char::is_uppercase)
}

/// Returns the words of a heading in their case, each with the character before it. The boundary in
/// `latencyMs` counts as `_`.
fn delimited_words(text: &str) -> Vec<(char, &str)> {
    let mut words = Vec::new();
    let (mut before, mut start) = (' ', 0);
    for (index, c) in text.char_indices().chain([(text.len(), ' ')]) {
        if c.is_alphanumeric() && !is_camel_boundary(text, index) {
            continue;
        }
        if index > start {
            words.push((before, &text[start..index]));
        }
        (before, start) =
            if c.is_alphanumeric() { ('_', index) } else { (c, index + c.len_utf8()) };
    }
    words
}

/// The words of a heading, in lower case.
pub(crate) fn words(heading: &str) -> Vec<String> {
    delimited_words(heading).into_iter().map(|(_, word)| word.to_lowercase()).collect()
}

/// Whether a short word such as `s` or `us` is a unit of time if it follows `word`.
pub(crate) fn is_unit_mark(word: &str) -> bool {
    ["in", "latency", "delay", "time", "unit"].iter().any(|mark| mark.eq_ignore_ascii_case(word))
}

/// The seconds of a unit of time that a title names, as `Latency in µs (median)` does. The titles
/// `Latency of 50 ms`, `Second run` and `Latency in US cities` name none.
pub(crate) fn time_unit_in(title: &str) -> Option<f64> {
    let words = delimited_words(title);
    let previous_words = std::iter::once("").chain(words.iter().map(|(_, word)| *word));
    words.iter().zip(previous_words).find_map(|(&(before, word), previous)| {
        let size = Kind::Time.unit_size(word)?;
        let lowercase = word.to_lowercase();
        let is_quantity = before == ' ' && previous.parse::<u64>().is_ok();
        let is_distinct = lowercase.ends_with("seconds")
            || ["ms", "µs", "μs", "ns"].contains(&lowercase.as_str());
        // As in `(us-east)` and `(min of 10 runs)`.
        let starts_remark =
            ["-", " of "].iter().any(|next| title.contains(&format!("({word}{next}")));
        let is_marked = "([（_".contains(before) || is_unit_mark(previous) || title == "us";
        let is_country = word == "US" && !title.contains("LATENCY");
        let is_other_word = is_country || starts_remark;
        (!is_quantity && (is_distinct || (is_marked && !is_other_word))).then_some(size)
    })
}

impl Kind {
    /// The unit of the examples in messages.
    pub(super) const fn usual_unit(self) -> &'static str {
        match self {
            Self::Delay => "ms",
            Self::Time => "s",
            Self::Bandwidth => "mbit",
            Self::Share => "%",
            Self::Text => "",
        }
    }

    /// The size of `unit` in seconds, in bits per second or as a fraction, if it is of this kind.
    pub(crate) fn unit_size(self, unit: &str) -> Option<f64> {
        let dimension = match self {
            Self::Delay | Self::Time => Dimension::Seconds,
            Self::Bandwidth => Dimension::BitsPerSecond,
            Self::Share => Dimension::Number,
            Self::Text => return None,
        };
        let unit = unit.trim_matches(is_separator);
        if unit.is_empty() || unit.contains(|c: char| c.is_ascii_digit()) {
            return None;
        }
        let lowercase = unit.to_lowercase();
        if dimension == Dimension::Seconds && ["ns", "nanoseconds"].contains(&&*lowercase) {
            return Some(1e-9);
        }
        let standard = match SPELLINGS.iter().find(|(_, others)| others.contains(&&*lowercase)) {
            Some((standard, _)) => *standard,
            None if lowercase.contains("bit") => lowercase.as_str(),
            // Letter case distinguishes `Mb/s` from `MB/s`.
            None => unit,
        };
        dimension.parse(&format!("1{standard}"))
    }

    /// If a heading ends in a unit of this kind, returns the text before the unit, and its size.
    pub(crate) fn split_heading(self, heading: &str) -> Option<(&str, f64)> {
        let earliest = heading.len().saturating_sub(MAX_UNIT_BYTES);
        let mut starts = heading.char_indices().filter(|&(index, c)| {
            let is_boundary = c == '%' || is_separator(c) || is_camel_boundary(heading, index);
            index >= earliest && (index == 0 || is_boundary)
        });
        starts.find_map(|(index, _)| {
            let (name, rest) = heading.split_at(index);
            let unit = rest.trim_start_matches(|c| c == '/' || is_separator(c));
            let unit = match unit.split_once(is_separator) {
                Some((word, unit)) if word.eq_ignore_ascii_case("in") => unit,
                _ => unit,
            };
            // `latency_min` usually means the minimum, and `latency_m` has lost an `s`.
            let bare = unit.trim_matches(is_separator).to_ascii_lowercase();
            if self == Self::Delay && (bare == "min" || bare == "m") {
                return None;
            }
            Some((name, self.unit_size(unit)?))
        })
    }

    /// Whether a unit of this size suggests the kind, without a heading that says so. A long unit
    /// of time does not, because `length_m` has no minutes.
    pub(crate) fn is_typical(self, unit_size: f64) -> bool {
        self != Self::Delay || unit_size <= 1.0
    }

    /// Whether a cell looks like a quantity of this kind.
    pub(crate) fn is_like(self, cell: &str) -> bool {
        let (digits, unit) = split_cell(cell);
        // A hexadecimal ID such as `02ab1d` ends like a quantity.
        let has_number = !digits.is_empty() && !digits.contains(char::is_alphabetic);
        let has_unit = has_number && self.unit_size(unit).is_some_and(|size| self.is_typical(size));
        has_unit || (self == Self::Delay && clock_seconds(cell).is_some_and(|time| time < 60.0))
    }
}

/// Splits a cell into its number and its unit.
pub(super) fn split_cell(cell: &str) -> (&str, &str) {
    let digits = cell.trim_end_matches(|c: char| !c.is_ascii_digit());
    (digits, clean(cell[digits.len()..].trim_start_matches('.')))
}

/// The seconds of a duration as spreadsheets and pandas write it: `0:00:12.5`, or
/// `0 days 00:00:12.500000`.
pub(super) fn clock_seconds(cell: &str) -> Option<f64> {
    let (days, clock) = cell.split_once(" days ").unwrap_or(("0", cell));
    let (hours, rest) = clock.split_once(':')?;
    let (minutes, seconds) = rest.split_once(':')?;
    let seconds = seconds.replace(',', ".");
    let part = |(text, unit): (&str, f64)| {
        let is_unsigned = text.starts_with(|c: char| c.is_ascii_digit());
        Some(text.parse::<f64>().ok().filter(|_| is_unsigned)? * unit)
    };
    [(days, 86_400.0), (hours, 3_600.0), (minutes, 60.0), (seconds.as_str(), 1.0)]
        .into_iter()
        .map(part)
        .sum()
}

/// Whether a cell is a number, with or without a unit, rather than a remark. True and false count
/// as 1 and 0 do.
pub(crate) fn is_value(cell: &str) -> bool {
    let (digits, unit) = split_cell(cell);
    let is_number = digits.replace(',', "").parse::<f64>().is_ok() && !unit.contains(' ');
    is_number || is_truth_value(cell)
}

pub(crate) fn is_truth_value(cell: &str) -> bool {
    TRUTH_VALUES.iter().any(|word| word.eq_ignore_ascii_case(cell))
}
