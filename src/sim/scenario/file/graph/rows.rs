//! Parses the rows of a CSV file of links or of nodes. A label is what such a file calls a node: a
//! name or a number. Other modules match the labels with the nodes of the scenario.

use std::collections::HashMap;

use csv::StringRecord;
use quarry_core::util::input::clean;
use unicode_normalization::UnicodeNormalization;

use super::edge_list::{self, LINK_COLUMNS};
use super::unknown_columns::{OF_LINKS, OF_NODES, UnknownColumns};
use crate::model::limits::{MAX_SIMULATED_LINKS, MAX_SIMULATED_NODES};
use crate::model::names::{check_name, is_numeric};
use crate::model::spreadsheet::{is_missing, shown, whole};
use crate::model::table::{Column, Kind, LineError, Table, columns_named};
use crate::model::values::{Bandwidth, Delay, LinkSettings};

/// The headers of `--write-graph`. Its files mark no value as missing, so each word in them is a name.
const WRITTEN_LINKS_HEADER: &str = "source,target,latency_ms,jitter_ms,bandwidth_mbit\n";
const WRITTEN_NODES_HEADER: &str = "name,group,share,region,upload_mbit,download_mbit\n";

/// What a file calls a node.
#[derive(Debug)]
pub(super) struct Label {
    /// A valid name. The number 17 gets the name `n17`, because a name cannot be a number.
    pub(super) name: String,
    /// The number, if the label is a whole number.
    pub(super) number: Option<usize>,
    /// Whether it can mark a missing value, as `NA` does.
    pub(super) may_be_missing: bool,
    /// The first line that has it.
    pub(super) line: u64,
}

/// Removes the leading `'` with which a file protects a name that would otherwise be read as a
/// spreadsheet formula, a comment or a missing value.
fn unguarded(cell: &str) -> &str {
    cell.strip_prefix('\'')
        .filter(|rest| rest.starts_with(['=', '+', '-', '@', '#']) || is_missing(rest))
        .unwrap_or(cell)
}

impl Label {
    /// Parses the label in `cell`. `text` is the whole file.
    fn parse(cell: &str, line: u64, text: &str) -> Result<Self, String> {
        if cell.is_empty() {
            return Err("expected a node, not a blank cell".to_owned());
        }
        if cell.starts_with('#') {
            let hint = "start a comment with \"# \", and such a name with '#";
            return Err(format!("expected a node, not {}; {hint}", shown(cell)));
        }
        if cell.ends_with("```") {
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
    let is_written =
        text.starts_with(WRITTEN_LINKS_HEADER) || text.starts_with(WRITTEN_NODES_HEADER);
    !is_written && (is_missing(cell) || cell == "#N/A")
}

/// Whether two labels differ only in letter case, or in the format of a number. `007` and `7` count
/// as different, because leading zeros suggest that the label is text.
fn is_same_label(a: &str, b: &str) -> bool {
    let is_same_number =
        |number| whole(b) == Some(number) && a.starts_with('0') == b.starts_with('0');
    unguarded(a).eq_ignore_ascii_case(unguarded(b)) || whole(a).is_some_and(is_same_number)
}

/// Parses each row of a table, which must have from one to `max_rows` rows.
fn each_row<T>(
    table: &Table<'_>,
    max_rows: usize,
    mut parse: impl FnMut(u64, &StringRecord) -> Result<T, String>,
) -> Result<Vec<T>, LineError> {
    let mut parsed = Vec::new();
    // `#1` could be a label, so it gets an error instead of passing for a comment.
    let is_data =
        |row: &StringRecord| cell(row, 0).chars().nth(1).is_some_and(char::is_alphanumeric);
    for row in table.body(is_data) {
        let (line, row) = row?;
        if parsed.len() == max_rows {
            return Err((line, format!("the file can have at most {max_rows} rows")));
        }
        parsed.push(parse(line, &row).map_err(|message| (line, message))?);
    }
    if parsed.is_empty() {
        return Err((table.line, "there are no rows below the header".to_owned()));
    }
    Ok(parsed)
}

pub(super) struct LinkRow {
    pub(super) line: u64,
    /// Indexes of [`LinkList::labels`].
    pub(super) ends: [u32; 2],
    pub(super) settings: LinkSettings,
}

/// The contents of a file of links.
pub(super) struct LinkList {
    /// The distinct labels, in the order of the file. Each spelling of a node has its own entry.
    pub(super) labels: Vec<Label>,
    pub(super) rows: Vec<LinkRow>,
    /// Whether a link has a weight other than 1.
    pub(super) has_weights: bool,
    /// Why the file seems to have latencies, although none of its rows has one.
    pub(super) unread_latency: Option<LineError>,
    /// The warning about its unknown columns.
    pub(super) warning: Option<String>,
}

/// Gives each different label of a file an index.
struct LabelIndex<'a> {
    /// The whole file.
    text: &'a str,
    labels: Vec<Label>,
    by_cell: HashMap<Box<str>, u32>,
    /// The latest cell with each [`normalized`] name.
    spellings: HashMap<String, String>,
}

impl<'a> LabelIndex<'a> {
    fn new(text: &'a str) -> Self {
        Self { text, labels: Vec::new(), by_cell: HashMap::new(), spellings: HashMap::new() }
    }

    /// Returns the index of a cell's label. Rejects a new label that looks like an earlier one.
    fn index_of(&mut self, cell: &str, line: u64) -> Result<u32, String> {
        if let Some(index) = self.by_cell.get(cell) {
            return Ok(*index);
        }
        let label = Label::parse(cell, line, self.text)?;
        if let Some(other) = self.spellings.insert(normalized(&label.name), cell.to_owned())
            && !is_same_label(&other, cell)
        {
            let [a, b] = [&other, cell].map(shown);
            return Err(format!("{a} and {b} can be one node or two; write them alike"));
        }
        let index = self.labels.len() as u32;
        self.labels.push(label);
        self.by_cell.insert(cell.into(), index);
        Ok(index)
    }

    /// Whether two cells look like a link of this file: both are numbers or both are names, and at
    /// least one is a known label.
    fn can_be_link(&self, a: &str, b: &str) -> bool {
        let is_pair = whole(a).is_some() == whole(b).is_some() && !a.is_empty() && !b.is_empty();
        is_pair && (self.by_cell.contains_key(a) || self.by_cell.contains_key(b))
    }
}

/// Returns the same text for names that look alike.
fn normalized(name: &str) -> String {
    let name = name.trim_end_matches('.');
    if name.is_ascii() {
        name.to_ascii_lowercase()
    } else {
        name.nfkc().flat_map(char::to_lowercase).collect()
    }
}

/// Parses a file of links. It skips the rows that link a node to itself.
pub(super) fn parse_links(text: &str) -> Result<LinkList, LineError> {
    let (table, ends) = edge_list::table(text)?;
    let known = Column::find(&table, LINK_COLUMNS)?;
    let unknown = UnknownColumns::new(&table, &ends, &known, &OF_LINKS);
    let [latency, jitter, bandwidth] = &known;
    let weights = columns_named(&table.headings, &["weight"]);

    let mut index = LabelIndex::new(text);
    let mut has_weights = false;
    let mut unread_latency = None;
    let rows = each_row(&table, MAX_SIMULATED_LINKS, |line, row| {
        unknown.check_settings(row)?;
        if unread_latency.is_none() {
            unread_latency = unknown.check_values(row).err().map(|message| (line, message));
        }
        let is_weight = |cell| !is_missing(cell) && whole(cell) != Some(1);
        has_weights |= weights.iter().any(|column| is_weight(cell(row, *column)));
        let [a, b] = ends.map(|column| cell(row, column));
        // Skip a link from a node to itself. This happens before the labels are indexed, so that
        // such a row does not create a node.
        if !a.is_empty() && is_same_label(a, b) {
            return Ok(None);
        }
        Ok(Some(LinkRow {
            line,
            ends: [index.index_of(a, line)?, index.index_of(b, line)?],
            settings: LinkSettings {
                latency: latency.duration(row)?.map(Delay),
                jitter: jitter.duration(row)?.map(Delay),
                bandwidth: bandwidth.bandwidth(row)?,
                up: None,
            },
        }))
    })?;
    let rows: Vec<_> = rows.into_iter().flatten().collect();

    for (line, row) in table.title() {
        let [a, b] = ends.map(|column| cell(&row, column));
        if index.can_be_link(a, b) {
            return Err((line, "the row can be a link or a title above the header".to_owned()));
        }
    }
    if rows.is_empty() {
        return Err((table.line + 1, "every row links a node to itself".to_owned()));
    }
    if latency.exists() && rows.iter().all(|row| row.settings.latency.is_none()) {
        unread_latency = Some((table.line, "the column latency has no value".to_owned()));
    }
    Ok(LinkList {
        labels: index.labels,
        rows,
        has_weights,
        unread_latency,
        warning: unknown.warning(),
    })
}

/// One row of a file of nodes.
pub(in crate::scenario::file) struct NodeRow {
    pub(super) label: Label,
    pub(super) group: Option<String>,
    /// The node's fraction of the hash rate.
    pub(super) share: Option<f64>,
    pub(crate) region: Option<String>,
    /// The upload and the download.
    pub(crate) bandwidth: [Option<Bandwidth>; 2],
}

/// Parses a file of nodes. Also returns the warning about its unknown columns.
pub(super) fn parse_nodes(text: &str) -> Result<(Vec<NodeRow>, Option<String>), LineError> {
    let (table, required @ [name]) = Table::find(text, [&["id", "node", "name"]])?;
    let wanted = [
        ("group", Kind::Text),
        ("share", Kind::Share),
        ("region", Kind::Text),
        ("upload", Kind::Bandwidth),
        ("download", Kind::Bandwidth),
    ];
    let known = Column::find(&table, wanted)?;
    let unknown = UnknownColumns::new(&table, &required, &known, &OF_NODES);
    let [group, share, region, upload, download] = &known;
    let group_name = |cell: &str| match whole(cell) {
        Some(number) => Ok(Some(format!("group{number}"))),
        None if !may_be_missing(cell, text) => Ok(Some(unguarded(cell).to_owned())),
        // `NA` can mean North America, and `#N/A` is a failed formula.
        None if cell.eq_ignore_ascii_case("NA") || cell == "#N/A" => Err(format!(
            "the group {cell} can be a name or a missing value; write '{cell} for a name, or \
             leave the cell blank"
        )),
        None => Ok(None),
    };

    let rows = each_row(&table, MAX_SIMULATED_NODES, |line, row| {
        unknown.check_settings(row)?;
        unknown.check_values(row)?;
        let label = cell(row, name);
        if label.eq_ignore_ascii_case("total") && !text.starts_with(WRITTEN_NODES_HEADER) {
            return Err("the row can be a node or a sum; remove or rename it".to_owned());
        }
        Ok(NodeRow {
            label: Label::parse(label, line, text)?,
            group: group.text(row).map(group_name).transpose()?.flatten(),
            share: share.fraction(row)?,
            region: region.text(row).map(|cell| unguarded(cell).to_owned()),
            bandwidth: [upload.bandwidth(row)?, download.bandwidth(row)?],
        })
    })?;
    Ok((rows, unknown.warning()))
}
