//! Parses a file of links and a file of nodes, whose labels are not yet nodes of a scenario.

use std::collections::HashMap;

use csv::StringRecord;
use quarry_core::util::input::clean;
use unicode_normalization::UnicodeNormalization;

use super::columns::{self, Kind};
use super::edge_list;
use crate::model::limits::{MAX_SIMULATED_LINKS, MAX_SIMULATED_NODES};
use crate::model::names::{check_name, is_numeric};
use crate::model::spreadsheet::{is_missing, shown, whole};
use crate::model::table::{LineError, Table};
use crate::model::values::{Bandwidth, LinkSettings};

/// The headers of `--write-graph`. Its files mark no value as missing, so each word in them is a name.
const WRITTEN: [&str; 2] = [
    "source,target,latency_ms,jitter_ms,bandwidth_mbit\n",
    "name,group,share,region,upload_mbit,download_mbit\n",
];

/// What a file calls a node.
#[derive(Debug)]
pub(super) struct Label {
    /// A valid name. That of the number 17 is `n17`, because a name cannot be a number.
    pub(super) name: String,
    pub(super) number: Option<usize>,
    /// Whether it can mark a missing value, as `NA` does.
    pub(super) may_be_missing: bool,
    /// The first line that has it.
    pub(super) line: u64,
}

/// Removes the `'` with which a file keeps a text from being read as a formula, a comment or a blank.
fn unguarded(cell: &str) -> &str {
    cell.strip_prefix('\'')
        .filter(|rest| rest.starts_with(['=', '+', '-', '@', '#']) || is_missing(rest))
        .unwrap_or(cell)
}

impl Label {
    fn parse(cell: &str, line: u64, text: &str) -> Result<Self, String> {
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
            (None, word) if is_numeric(word) && !is_missing(word) => format!("n{word}"),
            (None, word) => word.replace(", ", " ").replace(',', " "),
        };
        check_name(&name).map_err(|error| error.to_string())?;
        Ok(Self { name, number, may_be_missing: may_be_missing(cell, text), line })
    }

    /// The label for a message.
    pub(super) fn shown(&self) -> String {
        self.number.map_or_else(|| shown(&self.name), |number| number.to_string())
    }
}

fn cell(row: &StringRecord, index: usize) -> &str {
    clean(row.get(index).unwrap_or_default())
}

/// Whether a name in the file with this text can also mark a missing value.
fn may_be_missing(cell: &str, text: &str) -> bool {
    (is_missing(cell) || cell == "#N/A") && !WRITTEN.iter().any(|header| text.starts_with(header))
}

/// Whether two labels differ only in letter case, or in the format of a number. `007` can be a text.
fn is_same_label(a: &str, b: &str) -> bool {
    let is_number = |number| whole(b) == Some(number) && a.starts_with('0') == b.starts_with('0');
    unguarded(a).eq_ignore_ascii_case(unguarded(b)) || whole(a).is_some_and(is_number)
}

/// Parses each row of a table, which must have from one to `most`.
fn each_row<T>(
    table: &Table<'_>,
    most: usize,
    mut parse: impl FnMut(u64, &StringRecord) -> Result<T, String>,
) -> Result<Vec<T>, LineError> {
    let mut all = Vec::new();
    // `#1` could be a label, so it gets an error.
    let is_data =
        |row: &StringRecord| cell(row, 0).chars().nth(1).is_some_and(char::is_alphanumeric);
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
    /// The first line that has a weight other than 1.
    pub(super) weighted: Option<u64>,
}

pub(super) fn parse_links(text: &str) -> Result<LinkList, LineError> {
    let (table, ends) = edge_list::table(text)?;
    let wanted = [
        ("latency", Kind::Delay),
        ("jitter", Kind::Delay),
        ("bandwidth", Kind::Bandwidth),
        ("weight", Kind::Text),
    ];
    let known = columns::find(&table, wanted)?;
    let check_unknown = columns::check_unknown(&table, &ends, &known);
    let [latency, jitter, bandwidth, weight] = &known;
    let (mut labels, mut indexes) = (Vec::new(), HashMap::<Box<str>, u32>::new());
    let mut spellings = HashMap::new();
    let mut index_of = |cell: &str, line| {
        if let Some(index) = indexes.get(cell) {
            return Ok(*index);
        }
        let index = labels.len() as u32;
        let label = Label::parse(cell, line, text)?;
        let look = match label.name.trim_end_matches('.') {
            name if name.is_ascii() => name.to_ascii_lowercase(),
            name => name.nfkc().flat_map(char::to_lowercase).collect(),
        };
        let other = spellings.insert(look, cell.to_owned());
        if let Some(other) = other.filter(|other| !is_same_label(other, cell)) {
            let [a, b] = [&other, cell].map(shown);
            return Err(format!("{a} and {b} can be one node or two; write them alike"));
        }
        labels.push(label);
        indexes.insert(cell.into(), index);
        Ok(index)
    };
    let mut weighted = None;
    let rows = each_row(&table, MAX_SIMULATED_LINKS, |line, row| {
        check_unknown(row)?;
        if let Some(cell) = weight.text(row).filter(|cell| columns::has_unit(cell)) {
            return Err(format!(
                "the weight {} would have no effect; name the column latency or bandwidth",
                shown(cell)
            ));
        }
        if weighted.is_none() && weight.text(row).is_some_and(|cell| whole(cell) != Some(1)) {
            weighted = Some(line);
        }
        let [a, b] = ends.map(|column| cell(row, column));
        // A loop carries nothing. This comes first, so that a node with only a loop does not exist.
        if !a.is_empty() && is_same_label(a, b) {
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
    let is_link = |(_, row): &(u64, StringRecord)| {
        let [a, b] = ends.map(|column| cell(row, column));
        let is_pair = whole(a).is_some() == whole(b).is_some() && !a.is_empty() && !b.is_empty();
        is_pair && (indexes.contains_key(a) || indexes.contains_key(b))
    };
    let (line, problem) = if let Some((line, _)) = table.title().find(is_link) {
        (line, "the row can be a link or a title above the header")
    } else if rows.is_empty() {
        (table.line + 1, "every row links a node to itself")
    } else if latency.exists() && rows.iter().all(|row| row.settings.latency.is_none()) {
        (table.line, "the column latency has no value")
    } else {
        return Ok(LinkList { labels, rows, weighted });
    };
    Err((line, problem.to_owned()))
}

pub(in crate::scenario::file) struct NodeRow {
    pub(super) label: Label,
    pub(super) group: Option<String>,
    pub(super) share: Option<f64>,
    pub(crate) region: Option<String>,
    /// The upload and the download.
    pub(crate) bandwidth: [Option<Bandwidth>; 2],
}

pub(super) fn parse_nodes(text: &str) -> Result<Vec<NodeRow>, LineError> {
    let (table, required @ [name]) = Table::find(text, [&["id", "node", "name"]])?;
    let wanted = [
        ("group", Kind::Text),
        ("share", Kind::Share),
        ("region", Kind::Text),
        ("upload", Kind::Bandwidth),
        ("download", Kind::Bandwidth),
    ];
    let known = columns::find(&table, wanted)?;
    let check_unknown = columns::check_unknown(&table, &required, &known);
    let [group, share, region, upload, download] = &known;
    let group_name = |cell: &str| match whole(cell) {
        Some(number) => Ok(format!("group{number}")),
        None if may_be_missing(cell, text) => Err(format!(
            "the group {cell} can be a name or a missing value; write '{cell} for a name, or \
             leave the cell blank"
        )),
        None => Ok(unguarded(cell).to_owned()),
    };
    each_row(&table, MAX_SIMULATED_NODES, |line, row| {
        check_unknown(row)?;
        let label = cell(row, name);
        if label.eq_ignore_ascii_case("total") && !text.starts_with(WRITTEN[1]) {
            return Err("the row can be a node or a sum; remove or rename it".to_owned());
        }
        Ok(NodeRow {
            label: Label::parse(label, line, text)?,
            group: group.text(row).map(group_name).transpose()?,
            share: share.fraction(row)?,
            region: region.text(row).map(|cell| unguarded(cell).to_owned()),
            bandwidth: [upload.quantity(row)?, download.quantity(row)?],
        })
    })
}
