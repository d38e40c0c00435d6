//! A TOML document whose values remember where they were written, and typed access to them.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::syntax;
use crate::util::{format, units};

/// Maximum nesting of lists and tables. A valid scenario needs five levels, and thousands would
/// overflow the stack.
const MAX_DEPTH: usize = 16;
/// Maximum length of a key, of which each element of a list has a copy.
const MAX_KEY_BYTES: usize = 200;
/// Maximum total length of the strings that replace parameters, which bounds a scenario's memory.
const MAX_SUBSTITUTED_BYTES: usize = 1 << 20;

/// Where a value was written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Origin {
    /// A byte offset in the file.
    File(usize),
    /// The `KEY=VALUE` of a `--set` flag.
    Override(String),
}

impl Origin {
    pub(super) fn problem(&self, message: impl Display) -> Problem {
        Problem {
            origin: self.clone(),
            message: message.to_string(),
        }
    }
}

/// The reason why a scenario is rejected.
#[derive(Debug)]
pub(super) struct Problem {
    pub(super) origin: Origin,
    pub(super) message: String,
}

pub(super) type Parsed<T> = Result<T, Problem>;

#[derive(Debug, Clone)]
pub(super) enum Data {
    Text(String),
    Integer(i64),
    Float(f64),
    Flag(bool),
    List(Vec<Value>),
    Table(Vec<Value>),
}

/// A value with its key. The elements of a list have the list's key.
#[derive(Debug, Clone)]
pub(super) struct Value {
    pub(super) key: String,
    pub(super) key_origin: Origin,
    pub(super) origin: Origin,
    pub(super) data: Data,
}

impl Value {
    /// Parses a whole file.
    pub(super) fn parse(source: &str) -> Parsed<Self> {
        let table = DeTable::parse(source).map_err(|error| {
            let offset = source.floor_char_boundary(error.span().map_or(0, |span| span.start));
            Origin::File(offset).problem(syntax::explain(source, offset, error.message()))
        })?;
        let root = Spanned::new(0..0, DeValue::Table(table.into_inner()));
        Self::convert("", 0, &root, 0)
    }

    fn convert(
        key: &str,
        key_offset: usize,
        value: &Spanned<DeValue<'_>>,
        depth: usize,
    ) -> Parsed<Self> {
        let origin = Origin::File(value.span().start);
        if key.len() > MAX_KEY_BYTES {
            let message = format!("a key has at most {MAX_KEY_BYTES} bytes");
            return Err(Origin::File(key_offset).problem(message));
        }
        if depth > MAX_DEPTH {
            return Err(origin.problem(format!("`{key}` is nested too deeply")));
        }
        let too_large = || origin.problem(format!("`{key}` is too large"));
        let data = match value.get_ref() {
            DeValue::String(text) => Data::Text(text.to_string()),
            DeValue::Integer(number) => {
                let number = i64::from_str_radix(number.as_str(), number.radix());
                Data::Integer(number.map_err(|_| too_large())?)
            }
            DeValue::Float(number) => {
                Data::Float(number.as_str().parse().map_err(|_| too_large())?)
            }
            DeValue::Boolean(flag) => Data::Flag(*flag),
            DeValue::Datetime(_) => {
                let remedy = "write a time as a duration, such as \"90s\"";
                return Err(origin.problem(format!("`{key}` cannot be a date or time; {remedy}")));
            }
            DeValue::Array(items) => {
                let items = items
                    .iter()
                    .map(|item| Self::convert(key, key_offset, item, depth + 1));
                Data::List(items.collect::<Parsed<_>>()?)
            }
            DeValue::Table(table) => {
                let mut entries: Vec<_> = table.iter().collect();
                entries.sort_by_key(|(key, _)| key.span().start);
                let convert = |(key, value): (&Spanned<toml::de::DeString<'_>>, _)| {
                    Self::convert(key.get_ref(), key.span().start, value, depth + 1)
                };
                Data::Table(entries.into_iter().map(convert).collect::<Parsed<_>>()?)
            }
        };
        Ok(Self {
            key: key.to_owned(),
            key_origin: Origin::File(key_offset),
            origin,
            data,
        })
    }

    /// The value of `--set FLAG_KEY=TEXT`, which needs no quotation marks around a string.
    pub(super) fn from_override(flag_key: &str, key: &str, text: &str) -> Self {
        let origin = Origin::Override(format!("{flag_key}={text}"));
        let float = text.parse().ok().filter(|number: &f64| number.is_finite());
        let data = (text.parse().ok().map(Data::Integer))
            .or(float.map(Data::Float))
            .or(text.parse().ok().map(Data::Flag))
            .unwrap_or_else(|| Data::Text(text.to_owned()));
        Self {
            key: key.to_owned(),
            key_origin: origin.clone(),
            origin,
            data,
        }
    }

    /// Returns a table's entry, which is added as an empty table if it is missing.
    pub(super) fn entry(&mut self, key: &str) -> Parsed<&mut Self> {
        let not_a_table = self.expected("a table");
        let Data::Table(entries) = &mut self.data else {
            return Err(not_a_table);
        };
        let index = entries.iter().position(|entry| entry.key == key);
        let index = index.unwrap_or_else(|| {
            entries.push(Self {
                key: key.to_owned(),
                key_origin: self.origin.clone(),
                origin: self.origin.clone(),
                data: Data::Table(Vec::new()),
            });
            entries.len() - 1
        });
        Ok(&mut entries[index])
    }

    /// Replaces every string of the form `"$name"` with that parameter, and removes the names that
    /// it meets from `unused`. Each parameter must be a single value.
    pub(super) fn substitute(&mut self, parameters: &[Self], unused: &mut Vec<Self>) -> Parsed<()> {
        self.substitute_counting(parameters, unused, &mut 0)
    }

    fn substitute_counting(
        &mut self,
        parameters: &[Self],
        unused: &mut Vec<Self>,
        bytes: &mut usize,
    ) -> Parsed<()> {
        match &mut self.data {
            Data::List(items) | Data::Table(items) => items
                .iter_mut()
                .try_for_each(|item| item.substitute_counting(parameters, unused, bytes)),
            Data::Text(text) => {
                let Some(name) = text.strip_prefix('$').filter(|name| is_identifier(name)) else {
                    return Ok(());
                };
                let Some(parameter) = parameters.iter().find(|found| found.key == name) else {
                    let message = format!("there is no `{name}` in [parameters]");
                    return Err(self.origin.problem(message));
                };
                if let Data::Text(text) = &parameter.data {
                    *bytes += text.len();
                }
                if *bytes > MAX_SUBSTITUTED_BYTES {
                    let limit = format::count(MAX_SUBSTITUTED_BYTES, "byte");
                    let message = format!(
                        "`{name}` is too long to be used so often: the parameters may add {limit} to a file"
                    );
                    return Err(self.origin.problem(message));
                }
                unused.retain(|other| other.key != parameter.key);
                self.data = parameter.data.clone();
                self.origin = parameter.origin.clone();
                Ok(())
            }
            Data::Integer(_) | Data::Float(_) | Data::Flag(_) => Ok(()),
        }
    }

    /// A problem with this value, which the message does not need to name.
    pub(super) fn invalid(&self, reason: impl Display) -> Problem {
        self.origin.problem(format!("`{}`: {reason}", self.key))
    }

    pub(super) fn expected(&self, what: impl Display) -> Problem {
        let found = match &self.data {
            Data::Text(text) => format!("{:?}", text.chars().take(40).collect::<String>()),
            Data::Integer(number) => number.to_string(),
            Data::Float(number) => format!("{number:?}"),
            Data::Flag(flag) => flag.to_string(),
            Data::List(_) => "a list".to_owned(),
            Data::Table(_) => "a table".to_owned(),
        };
        let key = &self.key;
        self.origin
            .problem(format!("`{key}` must be {what}, not {found}"))
    }

    pub(super) fn text(&self) -> Parsed<&str> {
        match &self.data {
            Data::Text(text) => Ok(text),
            _ => Err(self.expected("a string in quotation marks")),
        }
    }

    /// A name from a fixed set, in lower case.
    pub(super) fn keyword(&self) -> Parsed<String> {
        Ok(self.text()?.trim().to_lowercase())
    }

    /// A number of bytes, with or without a unit.
    pub(super) fn size(&self) -> Parsed<u32> {
        let with_unit = self.text().ok().and_then(units::parse_size);
        let bytes = with_unit.and_then(|bytes| bytes.try_into().ok());
        (bytes.or_else(|| self.integer(0..=u32::MAX).ok()))
            .ok_or_else(|| self.expected("a number of bytes, such as 1000000 or \"1MB\""))
    }

    /// A string or a number, read as the same value is on the command line.
    pub(super) fn parsed<T: FromStr<Err: Display>>(&self) -> Parsed<T> {
        let text = match &self.data {
            Data::Text(text) => text.clone(),
            Data::Integer(number) => number.to_string(),
            Data::Float(number) => number.to_string(),
            _ => return Err(self.expected("a string or a number")),
        };
        text.parse().map_err(|error| self.invalid(error))
    }

    pub(super) fn flag(&self) -> Parsed<bool> {
        match self.data {
            Data::Flag(flag) => Ok(flag),
            _ => Err(self.expected("true or false")),
        }
    }

    pub(super) fn integer<T>(&self, range: RangeInclusive<T>) -> Parsed<T>
    where
        T: TryFrom<i64> + PartialOrd + Display,
    {
        let number = match &self.data {
            Data::Integer(number) => Some(*number),
            Data::Text(text) => text.trim().parse().ok(),
            _ => None,
        };
        let number = number.and_then(|number: i64| T::try_from(number).ok());
        number
            .filter(|number| range.contains(number))
            .ok_or_else(|| {
                let (least, most) = (range.start(), range.end());
                self.expected(format!("a whole number from {least} to {most}"))
            })
    }

    /// A number from 0 to 1, or a percentage with its sign.
    pub(super) fn fraction(&self) -> Parsed<f64> {
        let fraction = match &self.data {
            Data::Text(text) => match text.trim().strip_suffix('%') {
                Some(percent) => percent
                    .trim()
                    .parse()
                    .ok()
                    .map(|percent: f64| percent / 100.0),
                None => text.trim().parse().ok(),
            },
            Data::Integer(number) => Some(*number as f64),
            Data::Float(number) => Some(*number),
            _ => None,
        };
        let fraction = fraction.filter(|fraction| (0.0..=1.0).contains(fraction));
        fraction.ok_or_else(|| self.expected("a fraction from 0 to 1, such as 0.3 or \"30%\""))
    }

    pub(super) fn duration(&self) -> Parsed<Duration> {
        match &self.data {
            Data::Text(text) => units::parse_duration(text).map_err(|error| self.invalid(error)),
            Data::Integer(0) => Ok(Duration::ZERO),
            _ => Err(self.expected("a duration with its unit, such as \"200ms\" or \"5s\"")),
        }
    }

    pub(super) fn list(&self) -> Parsed<&[Self]> {
        match &self.data {
            Data::List(items) => Ok(items),
            _ => Err(self.expected("a list")),
        }
    }

    pub(super) fn entries(&self) -> Parsed<&[Self]> {
        match &self.data {
            Data::Table(entries) => Ok(entries),
            _ => Err(self.expected("a table")),
        }
    }

    /// A table that has no keys besides `keys`.
    pub(super) fn table(&self, keys: &[&str]) -> Parsed<Table<'_>> {
        let entries = self.entries()?;
        match entries.iter().find(|entry| !keys.contains(&&*entry.key)) {
            None => Ok(Table {
                origin: &self.origin,
                entries,
            }),
            Some(unknown) => Err(unknown.key_origin.problem(format!(
                "unknown key `{}`; expected one of: {}",
                unknown.key,
                keys.join(", ")
            ))),
        }
    }
}

fn is_identifier(name: &str) -> bool {
    name.starts_with(|first: char| first.is_alphabetic() || first == '_')
        && name
            .chars()
            .all(|c| c.is_alphanumeric() || "_-".contains(c))
}

/// A table whose keys have been checked.
#[derive(Debug, Clone, Copy)]
pub(super) struct Table<'a> {
    pub(super) origin: &'a Origin,
    entries: &'a [Value],
}

impl<'a> Table<'a> {
    pub(super) fn get(&self, key: &str) -> Option<&'a Value> {
        self.entries.iter().find(|entry| entry.key == key)
    }

    pub(super) fn required(&self, key: &str) -> Parsed<&'a Value> {
        let missing = || self.origin.problem(format!("`{key}` is missing"));
        self.get(key).ok_or_else(missing)
    }

    /// Reads an optional value.
    pub(super) fn read<T>(
        &self,
        key: &str,
        read: impl FnOnce(&'a Value) -> Parsed<T>,
    ) -> Parsed<Option<T>> {
        self.get(key).map(read).transpose()
    }

    /// A nested table, which counts as empty if it is missing.
    pub(super) fn section(&self, key: &str, keys: &[&str]) -> Parsed<Self> {
        let empty = Self {
            origin: self.origin,
            entries: &[],
        };
        Ok(self.read(key, |value| value.table(keys))?.unwrap_or(empty))
    }

    /// The tables written as `[[key]]`.
    pub(super) fn sections(&self, key: &str) -> Parsed<&'a [Value]> {
        let Some(value) = self.get(key) else {
            return Ok(&[]);
        };
        let what = format!("a list of tables, each under [[{key}]]");
        value.list().map_err(|_| value.expected(what))
    }
}
