//! Recognizes the layout of a file of links, and presents it as a CSV table.
//!
//! The file can be CSV with a header, or a plain edge list with one link per line, as graph
//! collections (SNAP, KONECT, CAIDA) and tools (NetworkX, pandas, R) write it. Where the layout is
//! ambiguous, the file is rejected, because a guess could give wrong links.

use std::iter;

use itertools::Itertools;
use quarry_core::util::format;
use quarry_core::util::input::clean;

use crate::model::limits::MAX_SIMULATED_LINKS;
use crate::model::spreadsheet::{MAX_HEADER_ROW, MAX_ROW_BYTES, is_error, is_fence, whole};
use crate::model::table::{Kind, LineError, Table, columns_named, words};

/// The optional columns of a file of links.
pub(super) const LINK_COLUMNS: [(&str, Kind); 3] =
    [("latency", Kind::Delay), ("jitter", Kind::Delay), ("bandwidth", Kind::Bandwidth)];
/// The headings of a link's two nodes, in order of preference. In a file with `from` and `to`, a
/// column `source` says where the data comes from.
const ENDS: [[&[&str]; 2]; 5] = [
    [&["source"], &["target"]],
    [&["from"], &["to"]],
    [&["src", "source"], &["dst", "dest", "destination"]],
    [&["fromnodeid", "fromid", "sourceid", "peer"], &["tonodeid", "toid", "targetid", "neighbor"]],
    [
        &["node1", "node1pub", "node1id", "peer1", "id1"],
        &["node2", "node2pub", "node2id", "peer2", "id2"],
    ],
];
/// Usual headings of the two nodes that are usual names of nodes as well.
const SHORT_ENDS: [[&str; 2]; 2] = [["u", "v"], ["a", "b"]];
/// Maximum number of columns, including NetworkX's attributes.
const MAX_COLUMNS: usize = 64;
const LAYOUT: &str = "expected one link per line, such as `alice bob`";

/// A table, and the columns of a link's two nodes.
type LinkTable<'a> = (Table<'a>, [usize; 2]);

/// Returns the table in `text`. It looks for a CSV header first, then for the headers of other
/// tools, and finally reads the file as an edge list without a header.
pub(super) fn table(text: &str) -> Result<LinkTable<'_>, LineError> {
    let has_header = |names: &[&[&str]; 2]| {
        Table::header(text, *names).is_ok_and(|(table, ends)| !is_link(text, &table, ends))
    };
    // SNAP has its header in a comment, whose delimiter need not be that of the rows.
    if let Some(names) = ENDS.into_iter().find(has_header)
        && !starts_with_spaced_numbers(text)
    {
        return Table::find(text, names);
    }

    if let Some((line, _)) = lines(text).find(|(_, row)| row.len() as u64 > MAX_ROW_BYTES) {
        let limit = format::bytes(MAX_ROW_BYTES);
        return Err((line, format!("the row has more than {limit}")));
    }
    if let Some((table, ends)) = spaced_header(text).or_else(|| header_of_row_names(text)) {
        return Ok((with_rows(table, text)?, ends));
    }
    match other_header(text) {
        Some((table, ends)) if table.delimiter == b' ' => Ok((with_rows(table, text)?, ends)),
        Some((table, [a, b])) => {
            let [a, b] = [a, b].map(|end| table.headings[end].as_str());
            Table::find(text, [&[a], &[b]])
        }
        None => Ok((with_rows(without_header(text)?, text)?, [0, 1])),
    }
}

/// Whether the first row of data consists of two numbers that white space separates.
fn starts_with_spaced_numbers(text: &str) -> bool {
    let Some((_, row)) = data_lines(text).next() else {
        return false;
    };
    matches!(cells(row, b' ')[..], [a, b] if is_number(a) && is_number(b))
}

/// Whether a supposed header such as `node1,node2` is really a link between nodes of those names.
/// That is assumed if the first name has a `1`, and another row uses one of the names.
fn is_link(text: &str, table: &Table<'_>, ends: [usize; 2]) -> bool {
    let [source, target] = ends.map(|end| table.headings[end].as_str());
    let mut other_words = lines(text)
        .filter(|(line, row)| *line != table.line && !is_comment(row))
        .flat_map(|(_, row)| row.split([',', ';', '\t', '|', ' ', '"']));
    source.contains('1') && other_words.any(|word| word == source || word == target)
}

/// Splits a line outside quotation marks and brackets. A space stands for any run of white space.
fn cells(line: &str, delimiter: u8) -> Vec<&str> {
    let delimiter = char::from(delimiter);
    let is_spaced = delimiter == ' ';
    let mut depth = 0_usize;
    let mut is_quoted = false;
    let ends_cell = |c: char| {
        match c {
            '"' => is_quoted = !is_quoted,
            '(' | '[' | '{' if !is_quoted => depth += 1,
            ')' | ']' | '}' if !is_quoted => depth = depth.saturating_sub(1),
            _ => {}
        }
        let is_delimiter = if is_spaced { c.is_whitespace() } else { c == delimiter };
        is_delimiter && depth == 0 && !is_quoted
    };
    let mut cells: Vec<_> = line
        .split(ends_cell)
        .filter(|cell| !is_spaced || !cell.is_empty())
        .take_while(|cell| *cell != "#")
        .take(MAX_COLUMNS + 1)
        .map(clean)
        .collect();
    while cells.last().is_some_and(|cell| cell.is_empty()) {
        cells.pop();
    }
    cells
}

fn is_number(cell: &str) -> bool {
    cell.parse::<f64>().is_ok()
}

/// The lines that are not blank, with their numbers.
fn lines(text: &str) -> impl Iterator<Item = (u64, &str)> {
    let is_filled = |c: char| !c.is_whitespace() && !",;|".contains(c);
    iter::zip(1.., text.lines()).filter(move |(_, row)| row.contains(is_filled))
}

/// A row that starts with a spreadsheet's error, such as `#N/A`, is no comment.
fn is_comment(row: &str) -> bool {
    let first = row.split([',', ';', '\t']).next().unwrap_or_default();
    let has_error = || is_error(first) && first.contains(['/', '!']);
    (row.trim_start().starts_with(['#', '%']) && !has_error()) || is_fence(row)
}

/// The lines with their numbers, without blank lines, comments and the size of a Matrix Market file.
fn data_lines(text: &str) -> impl Iterator<Item = (u64, &str)> {
    let has_size = text.trim_start_matches('%').starts_with("MatrixMarket");
    let rows = lines(text).filter(|(_, row)| !is_comment(row) && !row.starts_with("sep="));
    // These are enough for the error about too many rows.
    let max_rows = MAX_HEADER_ROW + MAX_SIMULATED_LINKS + 1;
    rows.skip(usize::from(has_size)).take(max_rows)
}

/// Finds a header whose headings are separated by spaces.
fn spaced_header(text: &str) -> Option<LinkTable<'_>> {
    lines(text).take(MAX_HEADER_ROW).find_map(|(line, row)| as_spaced_header(text, line, row))
}

/// Reads one line of `text` as a header with spaces between its headings, if it is one.
fn as_spaced_header<'a>(text: &'a str, line: u64, row: &str) -> Option<LinkTable<'a>> {
    let words = cells(row.trim_start_matches(['#', '%']), b' ');
    let mut headings: Vec<_> = words.into_iter().map(str::to_owned).collect();
    let (_, below) = data_lines(text).find(|(other, _)| *other > line)?;
    let width = cells(below, b' ').len();
    // R writes no heading above the names of the rows.
    if below.starts_with('"') && !below.ends_with('}') && width == headings.len() + 1 {
        headings.insert(0, String::new());
    }

    // Unlike a title, a header has the headings of the two nodes side by side.
    let ends = ENDS.into_iter().find_map(|[source_names, target_names]| {
        let source = *columns_named(&headings, source_names).first()?;
        let target = *columns_named(&headings, target_names).first()?;
        (source.abs_diff(target) == 1).then_some([source, target])
    })?;
    if is_comment(row) && width != headings.len() {
        return None;
    }
    let table = Table::empty(b' ', line, headings);
    if is_link(text, &table, ends) {
        return None;
    }
    Some((table, ends))
}

/// Finds the header that R and pandas write above the names of the rows and two unnamed columns.
fn header_of_row_names(text: &str) -> Option<LinkTable<'_>> {
    let ((line, row), (_, below)) = data_lines(text).next_tuple()?;
    let delimiter = delimiter_of(below);
    let first: Vec<_> =
        cells(row, delimiter).into_iter().map(|cell| cell.trim_matches('"')).collect();
    let is_unnamed =
        matches!(first[..], ["", "0", "1"] | ["", "V1", "V2"] | ["V1", "V2"] | ["", "X1", "X2"]);
    let has_row_name = matches!(cells(below, delimiter)[..], [name, _, _] if !name.is_empty());
    if !is_unnamed || !has_row_name {
        return None;
    }
    let headings = ["", "source", "target"].map(str::to_owned).into();
    Some((Table::empty(delimiter, line, headings), [1, 2]))
}

/// Finds a header whose headings of the nodes are not in [`ENDS`], such as `u,v` or
/// `a,b,latency_ms`. As a link, that row would be disconnected from the others.
fn other_header(text: &str) -> Option<LinkTable<'_>> {
    let (_, sample) = data_lines(text).take(MAX_HEADER_ROW + 1).last()?;
    let delimiter = if sample.contains('\t') { b'\t' } else { delimiter_of(sample) };
    let rows = || data_lines(text).map(|(line, row)| (line, cells(row, delimiter)));
    // A title has one cell, or gaps between its cells.
    let is_full = |row: &[&str]| row.len() > 1 && !row[1..].contains(&"");
    let (line, row) = rows().take(MAX_HEADER_ROW).find(|(_, row)| is_full(row))?;
    if row.iter().any(|cell| is_number(cell) || cell.starts_with('{')) {
        return None;
    }

    let headings: Vec<_> = row.into_iter().map(str::to_owned).collect();
    let column = |name| columns_named(&headings, &[name]).first().copied();
    let short_ends = SHORT_ENDS.into_iter().find_map(|[a, b]| Some([column(a)?, column(b)?]));
    let unknown = headings.iter().positions(|heading| !heading.is_empty() && !is_known(heading));
    let ends: [usize; 2] = short_ends.or(unknown.collect_array())?;

    let labels = || {
        let below = rows().filter(|(other, _)| *other > line);
        below.flat_map(|(_, row)| ends.map(|end| row.get(end).copied())).flatten()
    };
    labels().find(|label| !label.is_empty())?;
    // Two other words above names can be a link whose name has a typing error.
    let is_like_header = column("u") == Some(ends[0])
        || headings.iter().any(|heading| is_known(heading))
        || labels().all(|label| whole(label).is_some());
    let is_heading =
        |label: &str| ends.iter().any(|end| headings[*end].eq_ignore_ascii_case(label));
    if !is_like_header || labels().any(is_heading) {
        return None;
    }
    Some((Table::empty(delimiter, line, headings), ends))
}

/// Whether a heading says that its column has something other than nodes.
fn is_known(heading: &str) -> bool {
    let first_word = words(heading).into_iter().next().unwrap_or_default();
    let mut names = LINK_COLUMNS.into_iter().map(|(name, _)| name).chain(["weight", "ignore"]);
    names.any(|name| name == first_word)
}

/// Guesses the delimiter from one row. A space stands for any run of white space.
fn delimiter_of(row: &str) -> u8 {
    // Lists of numbers mix tabs and spaces, and a weight can have a decimal comma.
    let has_numbers = row.split_whitespace().take(2).all(is_number);
    let splits = |delimiter: &u8| !has_numbers && cells(row, *delimiter).len() > 1;
    (*b"\t;,|").into_iter().find(splits).unwrap_or(b' ')
}

/// The headings of a row's cells, with `third` after those of the nodes.
fn headings(row: &str, delimiter: u8, third: &str) -> Vec<String> {
    let width = cells(row, delimiter).iter().filter(|cell| !cell.starts_with('{')).count();
    ["source", "target", third]
        .into_iter()
        .chain(iter::repeat("ignore"))
        .take(width.max(2))
        .map(str::to_owned)
        .collect()
}

/// Whether a cell may really be several cells that spaces separate. For example, `a b 0,5` has a
/// decimal comma, and splitting at that comma gives the cell `a b 0`.
fn is_splittable(cell: &str) -> bool {
    cell.rsplit_once(' ').is_some_and(|(_, end)| is_number(end))
}

/// Whether the file has a format that defines its third column. That column is a weight in KONECT and
/// Matrix Market, and a relationship of -1 or 0 in CAIDA's files.
fn has_known_third_column(text: &str, delimiter: u8) -> bool {
    let is_caida = |row: &str| matches!(cells(row, delimiter)[..], [_, _, "-1" | "0", ..]);
    text.starts_with('%') || (delimiter == b'|' && data_lines(text).all(|(_, row)| is_caida(row)))
}

/// Whether three columns can be other than two nodes and a weight: the names of the rows and two
/// nodes, or an adjacency matrix.
fn has_other_layout(text: &str, delimiter: u8) -> bool {
    let rows = || data_lines(text).map(|(_, row)| cells(row, delimiter));
    let has_row_names = rows().all(|row| row.iter().skip(1).all(|cell| whole(cell).is_some()))
        && rows().filter_map(|row| row.first().copied()).all_unique();
    has_row_names || rows().flatten().all(|cell| matches!(cell, "0" | "1"))
}

/// Says why the first row of a file without a header may not be a link.
fn ambiguity(text: &str, first: &[&str], delimiter: u8) -> Option<&'static str> {
    let [a, b, rest @ ..] = first else {
        return Some("the row is not a link between two nodes");
    };
    let has_attributes = rest.last().is_some_and(|last| last.starts_with('{'));
    if has_attributes {
        return None;
    }
    if delimiter != b' ' && (is_splittable(a) || is_splittable(b)) {
        return Some("a space in the row can separate two cells");
    }
    let has_numbers = is_number(a) && is_number(b);
    let has_third_number = matches!(rest, [third] if is_number(third));
    let is_understood = rest.is_empty()
        || (has_numbers && has_known_third_column(text, delimiter))
        || (has_third_number && !has_other_layout(text, delimiter));
    if !is_understood {
        return Some("the row has more than two cells, and no known header says what they are");
    }
    let other_rows = || data_lines(text).skip(1).map(|(_, row)| cells(row, delimiter));
    // If another row has this link too, both readings give the same graph.
    let is_same_link = |row: Vec<&str>| matches!(row[..], ["0", "1", ..] | ["1", "0", ..]);
    let is_like_pandas = delimiter != b' ' && matches!(first, ["0", "1"] | ["0", "1", "2"]);
    if is_like_pandas && !other_rows().any(is_same_link) {
        return Some("the row can be a link, or the header of pandas");
    }
    let is_only_row = data_lines(text).nth(1).is_none();
    if has_numbers || is_only_row {
        return None;
    }

    // As a link, a row whose labels occur nowhere else would be disconnected from the others.
    let other_cells = || other_rows().flat_map(|row| row.into_iter().take(2));
    let is_label = |cell: &str| [a, b].iter().any(|label| label.eq_ignore_ascii_case(cell));
    if other_cells().any(is_label) && !other_cells().all(is_number) {
        return None;
    }
    Some("the row can be a link, a title or a header")
}

/// Returns the columns of a file without a header.
fn without_header(text: &str) -> Result<Table<'_>, LineError> {
    let (line, row) = data_lines(text).next().ok_or((1, format!("there are no rows; {LAYOUT}")))?;
    let delimiter = delimiter_of(row);
    if let Some(ambiguity) = ambiguity(text, &cells(row, delimiter), delimiter) {
        let rule = "a header says which columns are the nodes with the headings source and target";
        return Err((line, format!("{ambiguity}; {rule}")));
    }
    let third = if text.starts_with('%') {
        "weight"
    } else if has_known_third_column(text, delimiter) {
        "ignore"
    } else {
        ""
    };
    Ok(Table::empty(delimiter, 0, headings(row, delimiter, third)))
}

/// Rewrites the data lines of `text` as CSV, and stores them in `table`. Each row stays on its
/// line, so that errors name the right one. Each of NetworkX's attributes, such as `{'latency_ms':
/// 12}`, becomes a further column.
fn with_rows<'a>(mut table: Table<'a>, text: &str) -> Result<Table<'a>, LineError> {
    let width = table.headings.len();
    let mut csv = String::new();
    let mut last_line = 1;
    for (line, row) in data_lines(text) {
        let mut row = cells(row, table.delimiter);
        let attributes = row.pop_if(|cell| cell.starts_with('{')).unwrap_or_default();
        if !attributes.is_empty() && row.len() > 2 {
            return Err((line, "a label has a space; use tabs between cells".to_owned()));
        }
        if line > table.line && row.len() != width {
            // This also rejects adjacency lists, GML and Pajek files, which would give wrong links.
            let count = format::count(row.len(), "cell");
            return Err((line, format!("the row has {count}, not {width}; {LAYOUT}")));
        }
        add_attributes(attributes, &mut row, &mut table.headings);
        if table.headings.len() > MAX_COLUMNS {
            return Err((line, format!("there are more than {MAX_COLUMNS} columns")));
        }

        csv.extend((last_line..line).map(|_| '\n'));
        last_line = line;
        for cell in row {
            csv.extend(["\"", &cell.replace('"', "\"\""), "\""]);
            csv.push(table.delimiter.into());
        }
    }
    table.text = csv.into();
    Ok(table)
}

/// Puts each of NetworkX's attributes into its column of `row`, and adds the columns that are new.
fn add_attributes<'a>(attributes: &'a str, row: &mut Vec<&'a str>, headings: &mut Vec<String>) {
    let pairs = cells(attributes.trim_matches(['{', '}']), b',');
    for (key, value) in pairs.into_iter().filter_map(|pair| pair.split_once(':')) {
        let [key, value] = [key, value].map(|text| text.trim_matches([' ', '\'', '"']));
        let index = match headings.iter().position(|heading| heading == key) {
            Some(index) => index,
            None => {
                headings.push(key.to_owned());
                headings.len() - 1
            }
        };
        if index >= row.len() {
            row.resize(index + 1, "");
        }
        // NumPy writes a number as `np.float64(12.5)`.
        row[index] = match value.split(['(', ')']).nth(1) {
            Some(argument) if value.starts_with("np.") => argument,
            _ => value,
        };
    }
}
