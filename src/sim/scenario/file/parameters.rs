//! Applies `--set` to the TOML tree, and replaces each `"$name"` with its parameter.
//!
//! A parameter is a named value in the scenario's `[parameters]` table. `--set KEY=VALUE` can
//! change a parameter, or a key of `[network]`, `[chain]`, `[model]` or `[end]`.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use quarry_core::util::format;
use serde_json::{Map, Value, json};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::cursor::{Cursor, Parsed, Problem};
use super::deserializer::deserialize;
use super::tables::{ChainTable, EndTable, ModelTable, NetworkTable, keys_of};
use super::values::parse_whole;

const PARAMETERS: &str = "parameters";
/// Maximum total length of the strings that replace parameters, which bounds a scenario's memory.
const MAX_SUBSTITUTED_BYTES: usize = 1 << 20;

/// The sections whose keys `--set` can change even if they are not parameters.
static SETTABLE: LazyLock<[(&str, Vec<String>); 4]> = LazyLock::new(|| {
    [
        ("network", keys_of::<NetworkTable>()),
        ("chain", keys_of::<ChainTable>()),
        ("model", keys_of::<ModelTable>()),
        ("end", keys_of::<EndTable>()),
    ]
});

type Tree<'a> = Spanned<DeValue<'a>>;

/// One `--set KEY=TEXT`.
pub(super) struct Override<'a> {
    key: &'a str,
    text: &'a str,
    /// The position of its value in the tree, which is past the end of the file.
    offset: usize,
    /// The text in TOML's syntax if it is a number or a boolean. A string needs no quotation marks.
    literal: Option<String>,
}

impl<'a> Override<'a> {
    pub(super) fn new(key: &'a str, text: &'a str, offset: usize) -> Self {
        Self { key, text, offset, literal: literal(text) }
    }

    /// Returns the `KEY=TEXT` of the flag to which a position belongs.
    pub(super) fn at(overrides: &[Self], offset: usize) -> Option<String> {
        let flag = overrides.iter().find(|flag| flag.offset == offset)?;
        Some(format!("{}={}", flag.key, flag.text))
    }

    /// The flag's value as a TOML node: a number or a boolean if it is one, and otherwise a string.
    fn value(&self) -> Tree<'_> {
        let value = match self.literal.as_deref().map(DeValue::parse) {
            Some(Ok(literal)) => literal.into_inner(),
            _ => DeValue::String(self.text.into()),
        };
        Spanned::new(self.offset..self.offset, value)
    }

    /// The section and the key that this flag changes.
    fn target(&self, parameters: &[String]) -> Parsed<(&'static str, &'a str)> {
        if parameters.iter().any(|name| name == self.key) {
            return Ok((PARAMETERS, self.key));
        }
        for (section, keys) in SETTABLE.iter() {
            let key = self.key.strip_prefix(&format!("{section}.")).unwrap_or(self.key);
            if keys.iter().any(|known| known == key) {
                return Ok((section, key));
            }
        }

        let parameters = match parameters {
            [] => String::new(),
            names => format!("a parameter ({}) or ", names.join(", ")),
        };
        let [others @ .., last] = SETTABLE.each_ref().map(|(name, _)| format!("[{name}]"));
        let sections = format!("{} or {last}", others.join(", "));
        let message = format!("unknown key; expected {parameters}a key of {sections}");
        Err(Problem::new(self.offset, message))
    }
}

/// Writes a number or a boolean in TOML's syntax. Returns `None` for any other text.
fn literal(text: &str) -> Option<String> {
    if let Some(whole) = text.parse::<i64>().ok().or_else(|| whole_with_exponent(text)) {
        return Some(whole.to_string());
    }
    if let Ok(float) = text.parse::<f64>()
        && float.is_finite()
    {
        return Some(format!("{float:?}"));
    }
    text.parse::<bool>().ok().map(|flag| flag.to_string())
}

/// Applies the overrides to `tree`, and replaces each `"$name"`. Returns the final values of all
/// parameters and overridden keys, which the results report.
pub(super) fn resolve<'a>(
    tree: &mut Tree<'a>,
    overrides: &'a [Override<'a>],
) -> Parsed<Map<String, Value>> {
    let mut reported = declared_parameters(tree)?;
    let names: Vec<_> = reported.keys().cloned().collect();

    let mut targets: Vec<(&str, &str)> = Vec::new();
    for flag in overrides {
        let (section, key) = flag.target(&names)?;
        let value = flag.value();
        reported.insert(flag.key.to_owned(), single_value(Cursor::root(&value))?);
        if let Some(earlier) = targets.iter().position(|target| *target == (section, key)) {
            let Override { key, text, .. } = &overrides[earlier];
            let message = format!("--set {key}={text} sets the same key");
            return Err(Problem::new(flag.offset, message));
        }
        targets.push((section, key));
        if let Some(table) = Cursor::root(tree).get(section) {
            table.check_table()?;
        }
        let table = entry(tree, section);
        *entry(table, key) = value;
    }

    let used = substitute(tree)?;
    for (flag, (section, key)) in overrides.iter().zip(targets) {
        if section == PARAMETERS && !used.contains(key) {
            let message = "another --set replaces the value that this parameter gives";
            return Err(Problem::new(flag.offset, message));
        }
    }
    Ok(reported)
}

/// Returns the values of `[parameters]`, each of which the file must use.
fn declared_parameters(tree: &Tree<'_>) -> Parsed<Map<String, Value>> {
    let mut declared = Vec::new();
    if let Some(section) = Cursor::root(tree).get(PARAMETERS) {
        section.check_table()?;
        declared = section.entries();
    }
    let mut values = Map::new();
    for parameter in &declared {
        values.insert(parameter.key.to_owned(), single_value(*parameter)?);
    }

    // A parameter that nothing uses would make a sweep silently measure the same thing again.
    let used = substitute(&mut tree.clone())?;
    if let Some(unused) = declared.iter().find(|parameter| !used.contains(parameter.key)) {
        let key = unused.key;
        return Err(unused.key_problem(format!(
            "parameter `{key}` is not used; write \"${key}\" where its value belongs"
        )));
    }
    Ok(values)
}

/// Reads a count such as `1e7`, which is reported as a whole number. `1.0` is reported as it is.
fn whole_with_exponent(text: &str) -> Option<i64> {
    parse_whole(text).filter(|_| text.contains(['e', 'E']))
}

/// Converts a parameter's value to JSON for the results. It rejects lists and tables.
fn single_value(cursor: Cursor<'_>) -> Parsed<Value> {
    match cursor.value.get_ref() {
        DeValue::Array(_) | DeValue::Table(_) => Err(cursor.expected("a single value")),
        DeValue::Float(number) => match whole_with_exponent(number.as_str()) {
            Some(whole) => Ok(json!(whole)),
            None => Ok(json!(deserialize::<f64>(cursor)?)),
        },
        _ => Ok(json!(deserialize::<toml::Value>(cursor)?)),
    }
}

/// Returns a table's entry, which is added as an empty table if it is missing.
fn entry<'t, 'a>(table: &'t mut Tree<'a>, key: &'a str) -> &'t mut Tree<'a> {
    let span = table.span();
    let DeValue::Table(entries) = table.get_mut() else {
        unreachable!("the caller has checked that this is a table");
    };
    let empty = Spanned::new(span.clone(), DeValue::Table(DeTable::new()));
    entries.entry(Spanned::new(span, Cow::Borrowed(key))).or_insert(empty)
}

/// Replaces every string of the form `"$name"` with that parameter's value and position. Returns
/// the names that were used.
fn substitute(tree: &mut Tree<'_>) -> Parsed<BTreeSet<String>> {
    let section = tree.get_ref().get(PARAMETERS);
    let table = section.and_then(|section| section.get_ref().as_table());
    let parameters: BTreeMap<_, _> = table
        .into_iter()
        .flatten()
        .map(|(name, value)| (name.get_ref().to_string(), value.clone()))
        .collect();
    let mut references = Vec::new();
    find_references(tree, &mut references);
    references.sort_by_key(|(_, value)| value.span().start);

    let mut used = BTreeSet::new();
    let mut bytes = 0;
    for (name, value) in references {
        let problem = |message: String| Problem::new(value.span().start, message);
        let Some(parameter) = parameters.get(&name) else {
            return Err(problem(format!("there is no `{name}` in [parameters]")));
        };
        bytes += parameter.get_ref().as_str().map_or(0, str::len);
        if bytes > MAX_SUBSTITUTED_BYTES {
            let limit = format::count(MAX_SUBSTITUTED_BYTES, "byte");
            return Err(problem(format!(
                "`{name}` is too long to be used so often: the parameters may add {limit} to a file"
            )));
        }
        *value = parameter.clone();
        used.insert(name);
    }
    Ok(used)
}

/// Collects each `"$name"` with its name.
fn find_references<'t, 'a>(
    value: &'t mut Tree<'a>,
    references: &mut Vec<(String, &'t mut Tree<'a>)>,
) {
    let name = value.get_ref().as_str().and_then(|text| text.strip_prefix('$'));
    if let Some(name) = name.filter(|name| is_identifier(name)) {
        references.push((name.to_owned(), value));
        return;
    }
    let children: Vec<_> = match value.get_mut() {
        DeValue::Array(items) => items.iter_mut().collect(),
        DeValue::Table(entries) => entries.iter_mut().map(|(_, value)| value).collect(),
        _ => Vec::new(),
    };
    for child in children {
        find_references(child, references);
    }
}

fn is_identifier(name: &str) -> bool {
    name.starts_with(|first: char| first.is_alphabetic() || first == '_')
        && name.chars().all(|c| c.is_alphanumeric() || "_-".contains(c))
}
