//! A position in the TOML tree, and the problems that are reported there.

use std::fmt::Display;

use itertools::Itertools;
use quarry_core::util::input::excerpt;
use toml::Spanned;
use toml::de::{DeInteger, DeValue};

use crate::model::names::NodeNames;

/// The reason why a scenario is rejected.
#[derive(Debug)]
pub(super) struct Problem {
    /// A byte offset in the file. An offset past its end stands for a `--set` flag.
    pub(super) offset: usize,
    pub(super) message: String,
}

impl Problem {
    pub(super) fn new(offset: usize, message: impl Display) -> Self {
        Self { offset, message: message.to_string() }
    }
}

/// The result of reading or validating a part of a scenario.
pub(super) type Parsed<T> = Result<T, Problem>;

/// What contains a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Parent {
    /// The value is the whole file.
    None,
    /// The value is at the top level of the file.
    File,
    Table,
    List,
}

/// A value of the tree with its key. The elements of a list have the list's key.
///
/// The types that serde reads hold no positions. Validation therefore takes a cursor along with
/// each typed value, and asks it for the position of the key that is wrong.
#[derive(Debug, Clone, Copy)]
pub(super) struct Cursor<'a> {
    pub(super) key: &'a str,
    /// The byte offset of the key in the file.
    key_offset: usize,
    pub(super) value: &'a Spanned<DeValue<'a>>,
    pub(super) parent: Parent,
    /// The only keys of this table that are visible.
    visible: Option<&'a [String]>,
    /// The names of the nodes, if every reference to a node is to be read as its number.
    pub(super) node_names: Option<&'a NodeNames>,
}

impl<'a> Cursor<'a> {
    pub(super) const fn root(value: &'a Spanned<DeValue<'a>>) -> Self {
        Self {
            key: "",
            key_offset: 0,
            value,
            parent: Parent::None,
            visible: None,
            node_names: None,
        }
    }

    /// Returns a cursor at this table that hides all entries except those of `keys`.
    pub(super) const fn with_only(mut self, keys: &'a [String]) -> Self {
        self.visible = Some(keys);
        self
    }

    pub(super) const fn with_node_names(mut self, names: &'a NodeNames) -> Self {
        self.node_names = Some(names);
        self
    }

    /// The entries of a table, in the order of the file. Other values have none.
    pub(super) fn entries(self) -> Vec<Self> {
        let Some(table) = self.value.get_ref().as_table() else {
            return Vec::new();
        };
        let parent = if self.parent == Parent::None { Parent::File } else { Parent::Table };
        let mut entries: Vec<_> = table
            .iter()
            .map(|(key, value)| Self {
                key: key.get_ref(),
                key_offset: key.span().start,
                value,
                parent,
                visible: None,
                ..self
            })
            .filter(|entry| self.visible.is_none_or(|keys| entry.is_one_of(keys)))
            .collect();
        entries.sort_by_key(|entry| entry.key_offset);
        entries
    }

    /// The elements of a list. Other values have none.
    pub(super) fn items(self) -> Vec<Self> {
        let list = self.value.get_ref().as_array().into_iter().flatten();
        list.map(|value| Self { value, parent: Parent::List, ..self }).collect()
    }

    pub(super) fn get(self, key: &str) -> Option<Self> {
        self.entries().into_iter().find(|entry| entry.key == key)
    }

    /// Where to report a problem with a key: at its value, or at this table if it lacks the key.
    pub(super) fn at(self, key: &str) -> Self {
        self.get(key).unwrap_or(self)
    }

    fn is_one_of(self, keys: &[impl AsRef<str>]) -> bool {
        keys.iter().any(|key| key.as_ref() == self.key)
    }

    pub(super) fn check_table(self) -> Parsed<()> {
        if !self.value.get_ref().is_table() {
            return Err(self.expected("a table"));
        }
        Ok(())
    }

    /// Rejects anything but a table that has no keys besides `keys`.
    pub(super) fn check_keys(self, keys: &[impl AsRef<str>]) -> Parsed<()> {
        self.check_table()?;
        let entries = self.entries();
        let Some(unknown) = entries.iter().find(|entry| !entry.is_one_of(keys)) else {
            return Ok(());
        };
        let keys = keys.iter().map(AsRef::<str>::as_ref).join(", ");
        let key = unknown.key;
        Err(unknown.key_problem(format!("unknown key `{key}`; expected one of: {keys}")))
    }

    /// Returns the index of this string in `names`. Case and surrounding space do not matter.
    pub(super) fn keyword(self, names: &[&str]) -> Parsed<usize> {
        let text = self.value.get_ref().as_str().unwrap_or_default();
        let text = text.trim().to_lowercase();
        names.iter().position(|name| *name == text).ok_or_else(|| match names {
            [a, b, c] => self.expected(format!("{a:?}, {b:?} or {c:?}")),
            _ => self.expected(format!("one of {}", names.join(", "))),
        })
    }

    /// A problem at the position of this value.
    pub(super) fn problem(self, message: impl Display) -> Problem {
        Problem::new(self.value.span().start, message)
    }

    /// A problem at the position of this value's key.
    pub(super) fn key_problem(self, message: impl Display) -> Problem {
        Problem::new(self.key_offset, message)
    }

    /// The problem that this table lacks `key`.
    pub(super) fn missing(self, key: &str) -> Problem {
        self.problem(format!("`{key}` is missing"))
    }

    /// A problem with this value. The message is the key, followed by `reason`.
    pub(super) fn invalid(self, reason: impl Display) -> Problem {
        self.problem(format!("`{}`: {reason}", self.key))
    }

    /// The problem that this value is not `what`. The message also shows the actual value.
    pub(super) fn expected(self, what: impl Display) -> Problem {
        let actual = match self.value.get_ref() {
            DeValue::String(text) => format!("{:?}", excerpt(text)),
            DeValue::Integer(number) => number.to_string(),
            DeValue::Float(number) => number.to_string(),
            DeValue::Boolean(flag) => flag.to_string(),
            DeValue::Datetime(time) => time.to_string(),
            DeValue::Array(_) => "a list".to_owned(),
            DeValue::Table(_) => "a table".to_owned(),
        };
        self.problem(format!("`{}` must be {what}, not {actual}", self.key))
    }

    /// Converts the integer at this cursor, which TOML keeps as text.
    pub(super) fn integer(self, number: &DeInteger<'_>) -> Parsed<i64> {
        i64::from_str_radix(number.as_str(), number.radix())
            .map_err(|_| self.problem(format!("`{}` is too large", self.key)))
    }
}
