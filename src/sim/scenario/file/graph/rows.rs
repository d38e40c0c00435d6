//! Parses a file of links and a file of nodes, whose labels are not yet nodes of a scenario.

use std::collections::HashMap;

use csv::StringRecord;
use quarry_core::util::format;
use quarry_core::util::input::clean;

use super::columns::{self, Kind};
use super::edge_list::{ENDS, EdgeList};
use crate::model::limits::{MAX_SIMULATED_LINKS, MAX_SIMULATED_NODES};
use crate::model::names::{check_name, is_numeric};
use crate::model::spreadsheet::{is_missing, number, shown};
use crate::model::table::{LineError, Table};
use crate::model::values::{Bandwidth, LinkSettings};

/// The most characters of a number with a thousands separator. An IP address could pass for a longer one.
const MAX_GROUPED: usize = 7;

/// What a file calls a node.
#[derive(Debug)]
pub(super) struct Label {
    /// A valid name. That of the number 17 is `n17`, because a name cannot be a number.
    pub(super) name: String,
    pub(super) number: Option<usize>,
    /// The first line that has it.
    pub(super) line: u64,
}

/// Removes the `'` with which a file keeps a text from being read as a formula or a comment.
fn unguarded(cell: &str) -> &str {
    cell.strip_prefix('\'')
        .filter(|rest| rest.starts_with(['=', '+', '-', '@', '#']))
        .unwrap_or(cell)
}

/// Reads a whole number, to which a spreadsheet may have added decimals or a thousands separator.
fn whole(cell: &str) -> Option<usize> {
    // R writes 100000 as `1e+05`.
    if cell.contains('+')
        && let Ok(value @ 0.0..1e9) = cell.parse::<f64>()
    {
        return (value.fract() == 0.0).then_some(value as usize);
    }
    let mut endings = [".0", ",0", ".00", ",00"].into_iter();
    let digits = endings
        .find_map(|zeros| cell.strip_suffix(zeros))
        .unwrap_or(cell);
    let is_short = digits.chars().count() <= MAX_GROUPED && !digits.contains(['e', 'E', '-']);
    digits
        .parse()
        .ok()
        .or_else(|| Some(number(digits, '\0').filter(|_| is_short)? as usize))
}

impl Label {
    fn parse(cell: &str, line: u64) -> Result<Self, String> {
        if cell.is_empty() || cell.starts_with('#') {
            let hint = if cell.is_empty() {
                ""
            } else {
                "; start a comment with \"# \", and such a name with '#"
            };
            return Err(format!("expected a node, not {}{hint}", shown(cell)));
        }
        // `clean` can take the outer backticks of a fence for quotation marks.
        if cell.ends_with("```") || cell.chars().all(|c| c == '`') || cell == "~~~" {
            return Err("expected a node, not a Markdown fence; remove the fence".to_owned());
        }
        let number = whole(cell);
        // NetworkX labels the nodes of a grid with tuples, such as `(0, 1)`.
        let name = match (number, unguarded(cell)) {
            (Some(number), _) => format!("n{number}"),
            (None, text) if is_numeric(text) && !is_missing(text) => format!("n{text}"),
            (None, text) => text.replace(", ", " ").replace(',', " "),
        };
        check_name(&name).map_err(|error| error.to_string())?;
        Ok(Self { name, number, line })
    }

    /// The label for a message.
    pub(super) fn shown(&self) -> String {
        self.number
            .map_or_else(|| shown(&self.name), |number| number.to_string())
    }
}

fn cell(row: &StringRecord, index: usize) -> &str {
    clean(row.get(index).unwrap_or_default())
}

/// Warns of the first name, each of which comes with its line, that may stand for a missing value.
fn missing_name<'a>(kind: &str, mut names: impl Iterator<Item = (&'a str, u64)>) -> Option<String> {
    let (name, line) = names.find(|(name, _)| is_missing(name) || *name == "#N/A")?;
    Some(format!(
        "has {} on line {line}, which was read as the name of a {kind}; if it marks a missing \
         value, remove it",
        shown(name)
    ))
}

/// Parses each row of a table, which must have from one to `most`.
fn each_row<T>(
    table: &Table<'_>,
    most: usize,
    mut parse: impl FnMut(u64, &StringRecord) -> Result<T, String>,
) -> Result<Vec<T>, LineError> {
    let mut all = Vec::new();
    // `#1` could be a label, so it gets an error.
    let is_data = |row: &StringRecord| {
        cell(row, 0)
            .chars()
            .nth(1)
            .is_some_and(char::is_alphanumeric)
    };
    for row in table.body(is_data) {
        let (line, row) = row?;
        if all.len() == most {
            return Err((line, format!("the file can have at most {most} rows")));
        }
        all.push(parse(line, &row).map_err(|message| (line, message))?);
    }
    if all.is_empty() {
        return Err((table.line, "there are no rows below the header".to_owned()));
    }
    Ok(all)
}

pub(super) struct LinkRow {
    pub(super) line: u64,
    /// Indexes of [`LinkList::labels`].
    pub(super) ends: [u32; 2],
    pub(super) settings: LinkSettings,
}

pub(super) struct LinkList {
    /// In the order of the file. A node that is spelled in several ways has several.
    pub(super) labels: Vec<Label>,
    pub(super) rows: Vec<LinkRow>,
}

pub(super) fn parse_links(text: &str, warnings: &mut Vec<String>) -> Result<LinkList, LineError> {
    let list;
    let (table, ends) = if let Some(found) = ENDS
        .into_iter()
        .find_map(|names| Table::find(text, names).ok())
    {
        found
    } else {
        list = EdgeList::parse(text, warnings)?;
        list.table()
    };
    let wanted = [
        ("latency", Kind::Delay),
        ("jitter", Kind::Delay),
        ("bandwidth", Kind::Bandwidth),
    ];
    let [latency, jitter, bandwidth] = columns::find(&table, &ends, wanted, warnings)?;
    let (mut labels, mut indexes) = (Vec::new(), HashMap::<Box<str>, u32>::new());
    let mut index_of = |cell: &str, line| {
        if let Some(index) = indexes.get(cell) {
            return Ok(*index);
        }
        let index = labels.len() as u32;
        labels.push(Label::parse(cell, line)?);
        indexes.insert(cell.into(), index);
        Ok::<_, String>(index)
    };
    let mut loops = Vec::new();
    let rows = each_row(&table, MAX_SIMULATED_LINKS, |line, row| {
        let [a, b] = ends.map(|column| cell(row, column));
        // Before the labels count, so that a node with only a loop does not exist.
        if !a.is_empty()
            && (a.eq_ignore_ascii_case(b) || whole(a).is_some_and(|a| whole(b) == Some(a)))
        {
            loops.push(line);
            return Ok(None);
        }
        let [source, target] = [a, b].map(|label| index_of(label, line));
        Ok(Some(LinkRow {
            line,
            ends: [source?, target?],
            settings: LinkSettings {
                latency: latency.quantity(row)?,
                jitter: jitter.quantity(row)?,
                bandwidth: bandwidth.quantity(row)?,
                up: None,
            },
        }))
    })?;
    let rows: Vec<_> = rows.into_iter().flatten().collect();
    let padded = indexes
        .keys()
        .filter(|cell| cell.starts_with('0'))
        .filter_map(|cell| {
            let plain = cell.parse::<usize>().ok()?.to_string();
            (plain != **cell && indexes.contains_key(&*plain)).then_some((cell, plain))
        });
    warnings.extend(padded.min().map(|(cell, plain)| {
        format!(
            "has {} and {plain}, which were read as one node",
            shown(cell)
        )
    }));
    if latency.exists() && rows.iter().all(|row| row.settings.latency.is_none()) {
        warnings.push("has a column latency without any value".to_owned());
    }
    if let Some(line) = loops.first() {
        if rows.is_empty() {
            return Err((*line, "every row links a node to itself".to_owned()));
        }
        warnings.push(format!(
            "links a node to itself in {}, first on line {line}; such loops were dropped",
            format::count(loops.len(), "row")
        ));
    }
    warnings.extend(missing_name(
        "node",
        labels.iter().map(|label| (&*label.name, label.line)),
    ));
    Ok(LinkList { labels, rows })
}

pub(in crate::scenario::file) struct NodeRow {
    pub(super) label: Label,
    pub(super) group: Option<String>,
    pub(super) share: Option<f64>,
    pub(crate) region: Option<String>,
    /// The upload and the download.
    pub(crate) bandwidth: [Option<Bandwidth>; 2],
}

pub(super) fn parse_nodes(
    text: &str,
    warnings: &mut Vec<String>,
) -> Result<Vec<NodeRow>, LineError> {
    let (table, [name]) = Table::find(text, [&["id", "node", "name"]])?;
    let wanted = [
        ("group", Kind::Text),
        ("share", Kind::Share),
        ("region", Kind::Text),
        ("upload", Kind::Bandwidth),
        ("download", Kind::Bandwidth),
    ];
    let [group, share, region, upload, download] =
        columns::find(&table, &[name], wanted, warnings)?;
    let group_name = |cell: &str| {
        whole(cell).map_or_else(
            || unguarded(cell).to_owned(),
            |number| format!("group{number}"),
        )
    };
    let rows = each_row(&table, MAX_SIMULATED_NODES, |line, row| {
        Ok(NodeRow {
            label: Label::parse(cell(row, name), line)?,
            group: group.text(row).map(group_name),
            share: share.fraction(row)?,
            region: region.text(row).map(|cell| unguarded(cell).to_owned()),
            bandwidth: [upload.quantity(row)?, download.quantity(row)?],
        })
    })?;
    warnings.extend(missing_name(
        "group",
        rows.iter()
            .filter_map(|row| Some((row.group.as_deref()?, row.label.line))),
    ));
    Ok(rows)
}
