//! Finds the table in a file of links: below a header, or as a plain edge list, such as those of SNAP and
//! NetworkX.

use std::iter;

use itertools::{Itertools, iproduct};
use quarry_core::util::format;
use quarry_core::util::input::clean;

use crate::model::limits::MAX_SIMULATED_LINKS;
use crate::model::spreadsheet::{MAX_HEADER_ROW, MAX_ROW_BYTES, is_error, shown_header};
use crate::model::table::{LineError, Table, columns_named};

/// The headings of a link's two nodes. Beside `from` and `to`, a `source` is that of the data.
const ENDS: [[&[&str]; 2]; 5] = [
    [&["source"], &["target"]],
    [&["from"], &["to"]],
    [&["src", "source"], &["dst", "dest", "destination"]],
    [&["fromnodeid", "peer"], &["tonodeid", "neighbor"]],
    [
        &["node1", "node1pub", "node1id", "peer1", "id1"],
        &["node2", "node2pub", "node2id", "peer2", "id2"],
    ],
];
/// Maximum number of columns, including NetworkX's attributes.
const MAX_COLUMNS: usize = 64;
const LAYOUT: &str = "expected one link per line, such as `alice bob`";

/// Returns the table, and the columns of the two nodes.
pub(super) fn table(text: &str) -> Result<(Table<'_>, [usize; 2]), LineError> {
    let has_header = |names: &[&[&str]; 2]| {
        Table::header(text, *names).is_ok_and(|(table, ends)| !is_link(text, &table, ends))
    };
    // SNAP has its header in a comment, whose delimiter need not be that of the rows.
    let is_pair = |(_, row)| matches!(cells(row, b' ')[..], [a, b] if is_number(a) && is_number(b));
    if let Some(names) = ENDS.into_iter().find(has_header)
        && !data_lines(text).next().is_some_and(is_pair)
    {
        return Table::find(text, names);
    }
    if let Some((line, _)) = lines(text).find(|(_, row)| row.len() as u64 > MAX_ROW_BYTES) {
        let limit = format::bytes(MAX_ROW_BYTES);
        return Err((line, format!("the row has more than {limit}")));
    }
    let (table, ends) = match spaced_header(text).or_else(|| header_of_row_names(text)) {
        Some(found) => found,
        None => (without_header(text)?, [0, 1]),
    };
    Ok((with_rows(table, text)?, ends))
}

/// Whether a header such as `node1,node2` is a link between nodes of those names.
fn is_link(text: &str, table: &Table<'_>, ends: [usize; 2]) -> bool {
    let names = ends.map(|end| &*table.headings[end]);
    let others = lines(text).filter(|(line, row)| *line != table.line && !is_comment(row));
    let mut words = others.flat_map(|(_, row)| row.split([',', ';', '\t', '|', ' ', '"']));
    names[0].contains('1') && words.any(|word| names.contains(&word))
}

/// Splits a line outside quotation marks and brackets. A space stands for any run of white space.
fn cells(line: &str, delimiter: u8) -> Vec<&str> {
    let (mut depth, mut is_quoted, delimiter) = (0_usize, false, char::from(delimiter));
    let parts = line.split(|c: char| {
        match c {
            '"' => is_quoted = !is_quoted,
            '(' | '[' | '{' if !is_quoted => depth += 1,
            ')' | ']' | '}' if !is_quoted => depth = depth.saturating_sub(1),
            _ => {}
        }
        (c == delimiter || delimiter == ' ' && c.is_whitespace()) && depth == 0 && !is_quoted
    });
    let parts = parts.filter(|cell| delimiter != ' ' || !cell.is_empty());
    let parts = parts.take_while(|cell| *cell != "#").take(MAX_COLUMNS + 1);
    let mut cells: Vec<_> = parts.map(clean).collect();
    while cells.pop_if(|cell| cell.is_empty()).is_some() {}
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

fn is_comment(row: &str) -> bool {
    let first = row.split([',', ';', '\t']).next().unwrap_or_default();
    row.trim_start().starts_with(['#', '%']) && !(is_error(first) && first.contains(['/', '!']))
}

/// The same without the comments, and without the size of a Matrix Market file.
fn data_lines(text: &str) -> impl Iterator<Item = (u64, &str)> {
    let has_size = text.trim_start_matches('%').starts_with("MatrixMarket");
    let rows = lines(text).filter(|(_, row)| !is_comment(row) && !row.starts_with("sep="));
    // These are enough for the error about too many rows.
    let most = MAX_HEADER_ROW + MAX_SIMULATED_LINKS + 1;
    rows.skip(has_size.into()).take(most)
}

/// Finds a header whose headings are separated by spaces. Unlike a title, it has the nodes' side by side.
fn spaced_header(text: &str) -> Option<(Table<'_>, [usize; 2])> {
    lines(text).take(MAX_HEADER_ROW).find_map(|(line, row)| {
        let headings = cells(row.trim_start_matches(['#', '%']), b' ');
        let mut headings: Vec<_> = headings.into_iter().map(str::to_owned).collect();
        let (_, below) = data_lines(text).find(|(other, _)| *other > line)?;
        let width = cells(below, b' ').len();
        // R writes no heading above the names of the rows.
        if below.starts_with('"') && !below.ends_with('}') && width == headings.len() + 1 {
            headings.insert(0, String::new());
        }
        let ends = ENDS.into_iter().find_map(|names| {
            let [a, b] = names.map(|names| columns_named(&headings, names).first().copied());
            Some([a?, b?]).filter(|[a, b]| a.abs_diff(*b) == 1)
        })?;
        let fits = !is_comment(row) || width == headings.len();
        let table = Table::empty(b' ', line, headings);
        (fits && !is_link(text, &table, ends)).then_some((table, ends))
    })
}

/// Finds the header that R and pandas write above the names of the rows and two unnamed columns.
fn header_of_row_names(text: &str) -> Option<(Table<'_>, [usize; 2])> {
    let ((line, row), (_, below)) = data_lines(text).next_tuple()?;
    let delimiter = delimiter_of(below);
    let first = cells(row, delimiter).into_iter().map(|cell| cell.trim_matches('"'));
    let is_unnamed = matches!(
        first.collect_vec()[..],
        ["", "0", "1"] | ["", "V1", "V2"] | ["V1", "V2"] | ["", "X1", "X2"]
    );
    let headings = ["", "source", "target"].map(str::to_owned).into();
    (is_unnamed && matches!(cells(below, delimiter)[..], [name, _, _] if !name.is_empty()))
        .then(|| (Table::empty(delimiter, line, headings), [1, 2]))
}

fn delimiter_of(row: &str) -> u8 {
    // Lists of numbers mix tabs and spaces, and a weight can have a decimal comma.
    let has_numbers = row.split_whitespace().take(2).all(is_number);
    let splits = |delimiter: &u8| !has_numbers && cells(row, *delimiter).len() > 1;
    (*b"\t;,|").into_iter().find(splits).unwrap_or(b' ')
}

/// The headings of a row's cells, with `third` after those of the nodes.
fn headings(row: &str, delimiter: u8, third: &str) -> Vec<String> {
    let cells = cells(row, delimiter);
    let width = cells.iter().filter(|cell| !cell.starts_with('{')).count();
    let all = ["source", "target", third].into_iter().map(str::to_owned);
    let all = all.chain(iter::repeat("ignore".to_owned()));
    all.take(width.max(2)).collect()
}

/// Whether a cell such as `a b 0` in `a b 0,5` can be several.
fn is_splittable(cell: &str) -> bool {
    cell.rsplit_once(' ').is_some_and(|(_, end)| is_number(end))
}

/// Says why the first row of a file without a header may not be a link.
fn doubt(text: &str, first: &[&str], delimiter: u8) -> Option<&'static str> {
    let cells = |(_, row)| cells(row, delimiter);
    let others = || data_lines(text).skip(1).map(cells);
    let is_label = |cell: &str| first.iter().any(|label| label.eq_ignore_ascii_case(cell));
    // The third column is a weight in KONECT and Matrix Market, and CAIDA's relationship is -1 or 0.
    let is_caida = |row: Vec<_>| delimiter == b'|' && matches!(row[..], [_, _, "-1" | "0", ..]);
    let is_defined = || text.starts_with('%') || others().all(is_caida) && is_caida(first.to_vec());
    Some(match first {
        [_, _, .., last] if last.starts_with('{') => return None,
        [] | [_] => "the row is not a link between two nodes",
        [a, b, ..] if delimiter != b' ' && (is_splittable(a) || is_splittable(b)) => {
            "a space in the row can separate two cells"
        }
        [a, b, _, ..] if !(is_number(a) && is_number(b) && is_defined()) => {
            "the row has more than two cells, and no known header says what they are"
        }
        ["0", "1"] if delimiter != b' ' => "the row can be a link, or the header of pandas",
        [a, b, ..] if is_number(a) && is_number(b) || others().next().is_none() => return None,
        // As a link, a row whose labels occur nowhere else would be disconnected from the others.
        _ if others().flatten().any(is_label) && !others().flatten().all(is_number) => return None,
        _ => "the row can be a link, a title or a header",
    })
}

/// Returns the columns of a file without a header, or else the headers that would settle its meaning.
fn without_header(text: &str) -> Result<Table<'_>, LineError> {
    let mut rows = data_lines(text).take(MAX_HEADER_ROW);
    let (line, row) = rows.next().ok_or((1, format!("there are no rows; {LAYOUT}")))?;
    let delimiter = delimiter_of(row);
    let first = cells(row, delimiter);
    let Some(doubt) = doubt(text, &first, delimiter) else {
        let third = if text.starts_with('%') { "weight" } else { "ignore" };
        return Ok(Table::empty(delimiter, 0, headings(row, delimiter, third)));
    };
    if first.len() > 2 && first[0].trim_matches('"').is_empty() {
        let header =
            shown_header(&headings(row, delimiter, "latency_ms")[..first.len() - 1], delimiter);
        return Err((
            line,
            format!(
                "{doubt}; name the first column, or, if it has the names of the rows, the others {header}"
            ),
        ));
    }
    let sample = rows.last().map_or(row, |(_, row)| row);
    let space = first.into_iter().any(is_splittable).then_some(b' ');
    let delimiters = iter::once(delimiter_of(sample)).chain(space);
    let headers = iproduct!(delimiters, ["latency_ms", "ignore"])
        .map(|(delimiter, third)| shown_header(&headings(sample, delimiter, third), delimiter));
    let headers = headers.dedup().join(" or ");
    Err((line, format!("{doubt}; give the links a header such as {headers}")))
}

/// Gives a table its rows as CSV, each on the line that it has in the file. Each of NetworkX's attributes,
/// such as `{'latency_ms': 12}`, is a further column.
fn with_rows<'a>(mut table: Table<'a>, text: &str) -> Result<Table<'a>, LineError> {
    let (width, mut last_line, mut csv) = (table.headings.len(), 1, String::new());
    for (line, row) in data_lines(text) {
        let mut row = cells(row, table.delimiter);
        let attributes = row.pop_if(|cell| cell.starts_with('{')).unwrap_or_default();
        if !attributes.is_empty() && row.len() > 2 {
            return Err((line, "a label has a space; use tabs between cells".to_owned()));
        } else if line > table.line && row.len() != width {
            // This also rejects adjacency lists, GML and Pajek files, which would give wrong links.
            let count = format::count(row.len(), "cell");
            return Err((line, format!("the row has {count}, not {width}; {LAYOUT}")));
        }
        let pairs = cells(attributes.trim_matches(['{', '}']), b',');
        for (key, value) in pairs.into_iter().filter_map(|pair| pair.split_once(':')) {
            let [key, value] = [key, value].map(|text| text.trim_matches([' ', '\'', '"']));
            let headings = &mut table.headings;
            let known = headings.iter().position(|heading| heading == key);
            let index = known.unwrap_or(headings.len());
            headings.extend(known.is_none().then(|| key.to_owned()));
            row.resize(row.len().max(index + 1), "");
            // NumPy writes a number as `np.float64(12.5)`.
            let call = value.split(['(', ')']).nth(1);
            row[index] = call.filter(|_| value.starts_with("np.")).unwrap_or(value);
        }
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
