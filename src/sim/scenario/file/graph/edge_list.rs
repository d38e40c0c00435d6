//! Converts an edge list without a known CSV header to a table: the formats of SNAP, KONECT, Matrix Market,
//! R, igraph and NetworkX.

use std::collections::HashSet;

use itertools::Itertools;
use quarry_core::util::format;
use quarry_core::util::input::clean;

use crate::model::limits::{MAX_SIMULATED_LINKS, MAX_SIMULATED_NODES};
use crate::model::spreadsheet::{MAX_ROW_BYTES, is_error, is_missing, shown};
use crate::model::table::{LineError, Table, columns_named};

/// The headings of a link's two nodes. Beside `from` and `to`, a `source` is that of the data.
pub(super) const ENDS: [[&[&str]; 2]; 3] = [
    [&["source"], &["target"]],
    [&["from"], &["to"]],
    [&["src", "source"], &["dst", "dest", "destination"]],
];
/// Maximum number of columns, including NetworkX's attributes.
const MAX_COLUMNS: usize = 64;
/// The headings of columns that cannot have nodes start with one of these.
const QUANTITIES: [&str; 4] = ["latency", "jitter", "bandwidth", "weight"];
const LAYOUT: &str = "expected one link per line, such as `alice bob`, or a CSV header with the \
    columns source and target";

/// Splits a line outside quotation marks and brackets. A space stands for any run of white space.
fn cells(line: &str, delimiter: char) -> Vec<&str> {
    let (mut depth, mut is_quoted) = (0_usize, false);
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
    parts
        .take_while(|cell| *cell != "#")
        .take(MAX_COLUMNS + 1)
        .map(clean)
        .collect()
}

fn is_number(cell: &str) -> bool {
    cell.parse::<f64>().is_ok()
}

fn delimiter_of(line: &str) -> char {
    // Lists of numbers mix tabs and spaces, and a weight can have a decimal comma.
    let has_numbers = line.split_whitespace().take(2).all(is_number);
    let splits = |delimiter: &char| !has_numbers && cells(line, *delimiter).len() > 1;
    "\t;,|".chars().find(splits).unwrap_or(' ')
}

/// The lines that are neither blank nor comments, with their numbers.
fn data_lines(text: &str) -> impl Iterator<Item = (u64, &str)> + Clone {
    let is_data = |line: &str| {
        let content = line.trim_matches(|c: char| c.is_whitespace() || ",;|".contains(c));
        let first = content.split([',', ';', '\t']).next().unwrap_or_default();
        let is_comment =
            content.starts_with(['#', '%']) && !(is_error(first) && first.contains(['/', '!']));
        !content.is_empty() && !is_comment && !content.starts_with("sep=")
    };
    let has_size_line = text.trim_start_matches('%').starts_with("MatrixMarket");
    let lines = (1..)
        .zip(text.lines())
        .filter(move |(_, line)| is_data(line));
    // These are enough for the error about too many rows.
    lines
        .skip(has_size_line.into())
        .take(MAX_SIMULATED_LINKS + 2)
}

/// The different labels in a column.
fn labels<'a>(rows: &[Vec<&'a str>], column: usize) -> HashSet<&'a str> {
    let cells = rows.iter().filter_map(|row| row.get(column).copied());
    cells.filter(|cell| !is_missing(cell)).collect()
}

fn is_id(heading: &str) -> bool {
    heading.eq_ignore_ascii_case("id")
}

/// The fraction of two columns' labels that are in both. It tends to be high for the ends of links.
fn overlap<'a>(a: &HashSet<&'a str>, b: &HashSet<&'a str>) -> f64 {
    let shared = a.intersection(b).count();
    shared as f64 / (a.len() + b.len() - shared).max(1) as f64
}

/// Finds the columns of the nodes, and says whether their headings leave no doubt.
fn find_ends<'a>(
    headings: &[String],
    rows: &(impl Iterator<Item = Vec<&'a str>> + Clone),
) -> Option<([usize; 2], bool)> {
    for ends in ENDS {
        if let [Ok(source), Ok(target)] =
            ends.map(|names| columns_named(headings, names).into_iter().exactly_one())
        {
            return Some(([source, target], true));
        }
    }
    let filled: Vec<_> = headings
        .iter()
        .positions(|heading| !heading.is_empty())
        .collect();
    let first = *filled.first_chunk()?;
    let is_pair = |[a, b]: &[usize; 2]| {
        headings[*a].contains('1') && headings[*a].replace('1', "2") == headings[*b]
    };
    // Such as `node1_pub` and `node2_pub`.
    let pairs: Vec<_> = filled
        .iter()
        .copied()
        .array_combinations()
        .filter(is_pair)
        .collect();
    let shares_labels = |ends: &[usize; 2]| {
        let [sources, targets] = ends.map(|end| {
            rows.clone()
                .filter_map(|row| row.get(end).copied())
                .collect::<HashSet<_>>()
        });
        !sources.is_disjoint(&targets)
    };
    match pairs[..] {
        // Such as `peer,neighbor,fee1,fee2`.
        [[a, _]]
            if a > first[1]
                && !headings[a].to_lowercase().contains("node")
                && !is_id(&headings[first[0]])
                && shares_labels(&first) =>
        {
            None
        }
        [only] => Some((only, true)),
        _ if filled.len() == 2 => Some((first, false)),
        _ => Some((pairs.into_iter().chain([first]).find(shares_labels)?, false)),
    }
}

pub(super) struct EdgeList {
    /// The rows as CSV, each on the line that it has in the file.
    text: String,
    lines: u64,
    headings: Vec<String>,
    ends: [usize; 2],
}

impl EdgeList {
    pub(super) fn parse(text: &str, warnings: &mut Vec<String>) -> Result<Self, LineError> {
        if let Some(index) = text
            .lines()
            .position(|line| line.len() as u64 > MAX_ROW_BYTES)
        {
            let limit = format::bytes(MAX_ROW_BYTES);
            return Err((
                index as u64 + 1,
                format!("the row has more than {limit}; {LAYOUT}"),
            ));
        }
        let lines = data_lines(text);
        let (first_line, first) = lines
            .clone()
            .next()
            .ok_or((1, format!("there are no rows; {LAYOUT}")))?;
        let delimiter = delimiter_of(first);
        let rows = lines
            .clone()
            .map(|(line, text)| (line, cells(text, delimiter)));
        let (first, later) = (
            cells(first, delimiter),
            rows.clone().skip(1).map(|(_, row)| row),
        );
        let Some((start, _)) = first.iter().positions(|cell| !cell.is_empty()).next_tuple() else {
            return Err((first_line, LAYOUT.to_owned()));
        };
        // As a link, a row whose labels occur nowhere else would be disconnected from the others.
        let is_label = |cell: &&str| is_number(cell) || later.clone().any(|row| row.contains(cell));
        let is_header =
            start > 0 || later.clone().next().is_some() && !first[..2].iter().any(is_label);
        let mut list = Self {
            text: String::new(),
            lines: 1,
            headings: Vec::new(),
            ends: [0, 1],
        };
        let mut is_certain = false;
        if is_header {
            // R writes no heading above the names of the rows.
            let is_named = |(_, text): (u64, &str)| {
                text.starts_with('"') && cells(text, delimiter).len() > first.len()
            };
            let shift = usize::from(lines.clone().nth(1).is_some_and(is_named));
            list.headings.resize(shift, String::new());
            list.headings.extend(first.iter().map(ToString::to_string));
            (list.ends, is_certain) = find_ends(&list.headings, &later).ok_or_else(|| {
                let remedy = "name one of them source, and one target";
                (
                    first_line,
                    format!("the header does not say which columns have the nodes; {remedy}"),
                )
            })?;
            if !is_certain {
                let [a, b] = list.ends.map(|end| shown(&list.headings[end]));
                warnings.push(format!(
                    "has no columns source and target, so {a} and {b} on line {first_line} were \
                     read as their headings"
                ));
            }
        }
        if !is_certain && let Some(reading) = list.other_reading(text, delimiter) {
            let remedy = "give the file a header that names the nodes' columns source and target";
            return Err((first_line, format!("{reading}; {remedy}")));
        }
        // pandas numbers the rows and the columns that have no names.
        if !is_header && delimiter == ',' && later.clone().nth(1).is_some() {
            if first.len() > 2
                && (0_usize..).zip(rows.clone()).all(|(index, (_, row))| {
                    row.first().is_some_and(|cell| cell.parse() == Ok(index))
                })
            {
                warnings.push(
                    "has the row numbers in its first column, which was read as nodes; add a \
                     header"
                        .to_owned(),
                );
            } else if first[..2] == ["0", "1"] && !later.clone().any(|row| row.contains(&"0")) {
                warnings.push(
                    "starts with 0,1, which was read as a link; a header must be source,target"
                        .to_owned(),
                );
            }
        }
        let mut width = is_header.then_some(list.headings.len());
        for (line, mut row) in rows.skip(is_header.into()) {
            let attributes = row.pop_if(|cell| !is_header && cell.starts_with('{'));
            if attributes.is_some() && row.len() != 2 {
                return Err((
                    line,
                    "expected two nodes before the attributes; if a label has a space, use tabs"
                        .to_owned(),
                ));
            }
            // This also rejects adjacency lists, GML and Pajek files, which would give wrong links.
            let expected = *width.get_or_insert(row.len());
            if row.len() != expected {
                return Err((
                    line,
                    format!(
                        "the row has {}, and line {first_line} has {expected}; {LAYOUT}",
                        format::count(row.len(), "cell")
                    ),
                ));
            }
            list.push(line, row, attributes.unwrap_or_default())?;
        }
        Ok(list)
    }

    /// Describes a delimiter, a header or columns that fit the content as well as the guessed ones.
    fn other_reading(&self, text: &str, delimiter: char) -> Option<String> {
        let split = |delimiter: char| {
            let lines = data_lines(text).take(MAX_SIMULATED_NODES);
            lines.map(|(_, line)| cells(line, delimiter)).collect_vec()
        };
        let all = split(delimiter);
        let (header, rows) = all.split_at(usize::from(!self.headings.is_empty()));
        if self.ends == [0, 1] {
            let fit = |rows: &[Vec<&str>]| overlap(&labels(rows, 0), &labels(rows, 1));
            let (_, first) = data_lines(text).next()?;
            for other in "\t;,| ".chars() {
                if other != delimiter
                    && cells(first, other).len() > 1
                    && fit(&split(other)) > fit(&all)
                {
                    return Some(format!("the delimiter can be {delimiter:?} or {other:?}"));
                }
            }
            for heading in header.iter().flatten().take(2) {
                let mut nodes = rows.iter().flat_map(|row| row.iter().take(2));
                if nodes.any(|node| node.eq_ignore_ascii_case(heading)) {
                    return Some(format!("{} can be a heading or a node", shown(heading)));
                }
            }
        }
        let width = self.headings.len().max(all[0].len());
        let columns = (0..width).map(|column| labels(rows, column)).collect_vec();
        let fit = |[a, b]: [usize; 2]| overlap(&columns[a], &columns[b]);
        let can_have_nodes = |column: usize| {
            self.headings.get(column).is_none_or(|heading| {
                let heading = heading.to_lowercase();
                !heading.is_empty() && !QUANTITIES.into_iter().any(|name| heading.starts_with(name))
            })
        };
        // In a list of children and parents, only the root is no child. The formats with white space
        // and no header all start with the nodes.
        let [ids, second] = self.ends;
        let is_tree = columns[second].difference(&columns[ids]).count() == 1
            && !(width > 3 && self.headings.get(ids).is_some_and(|it| is_id(it)));
        let numbers = columns[ids].iter().filter(|cell| is_number(cell));
        if numbers.count() < rows.len() || is_tree || header.is_empty() && delimiter == ' ' {
            return None;
        }
        let least = fit(self.ends).max(f64::MIN_POSITIVE);
        let others = (0..width)
            .filter(|column| {
                *column != ids && columns[*column].len() > 1 && can_have_nodes(*column)
            })
            .collect_vec();
        let [a, b] = others
            .into_iter()
            .array_combinations()
            .find(|&[a, b]: &[usize; 2]| {
                fit([a, b]) >= least && rows.iter().all(|row| row.get(a) != row.get(b))
            })?;
        Some(format!(
            "column {} can have row numbers, and columns {} and {} the nodes",
            ids + 1,
            a + 1,
            b + 1
        ))
    }

    /// Adds a row. Each of its `attributes`, such as `{'latency_ms': 12}`, is a further column.
    fn push<'a>(
        &mut self,
        line: u64,
        mut row: Vec<&'a str>,
        attributes: &'a str,
    ) -> Result<(), LineError> {
        let unnamed = self.headings.len() + 1..=row.len();
        self.headings
            .extend(unnamed.map(|number| format!("column {number}")));
        let pairs = cells(attributes.trim_matches(['{', '}']), ',');
        for (key, value) in pairs.into_iter().filter_map(|pair| pair.split_once(':')) {
            let [key, value] = [key, value].map(|text| text.trim_matches([' ', '\'', '"']));
            let known = self.headings.iter().position(|heading| heading == key);
            let index = known.unwrap_or(self.headings.len());
            self.headings
                .extend(known.is_none().then(|| key.to_owned()));
            row.resize(row.len().max(index + 1), "");
            // NumPy writes a number as `np.float64(12.5)`.
            row[index] = value
                .strip_prefix("np.")
                .and_then(|call| call.split(['(', ')']).nth(1))
                .unwrap_or(value);
        }
        if self.headings.len() > MAX_COLUMNS {
            return Err((
                line,
                format!("there are more than {MAX_COLUMNS} columns; {LAYOUT}"),
            ));
        }
        self.text.extend((self.lines..line).map(|_| '\n'));
        self.lines = line;
        for cell in row {
            self.text.extend(["\"", &cell.replace('"', "\"\""), "\","]);
        }
        Ok(())
    }

    /// The table, and the columns of the two nodes.
    pub(super) fn table(&self) -> (Table<'_>, [usize; 2]) {
        (
            Table::with_headings(&self.text, self.headings.clone()),
            self.ends,
        )
    }
}
