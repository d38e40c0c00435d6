//! Reads CSV text in the forms in which spreadsheets save it, and writes cells that they read as text.

use std::borrow::Cow;
use std::io::Read;

use csv::{ByteRecord, Reader, ReaderBuilder, StringRecord};
use quarry_core::util::input::{clean, excerpt};

/// The number of rows that are searched for the header. Other rows, such as a title, may precede
/// it.
pub(crate) const MAX_HEADER_ROW: usize = 20;
/// Maximum size of a row. In memory, a row of short cells takes about twenty times as much.
pub(crate) const MAX_ROW_BYTES: u64 = 8_000_000;
/// The most characters of a whole number with a thousands separator, as in `100,000`. With a higher
/// limit, an IP address could be mistaken for a number.
const MAX_GROUPED: usize = 7;

/// The delimiters to try, beginning with one that a first line such as `sep=;` states.
pub(crate) fn delimiters(text: &str) -> impl Iterator<Item = u8> {
    let first = clean(text.split('\n').next().unwrap_or_default());
    let stated = match first.to_ascii_lowercase().as_bytes() {
        [b's', b'e', b'p', b'=', delimiter] => Some(*delimiter),
        _ => None,
    };
    stated.into_iter().chain(*b",;\t|")
}

/// Quotes a CSV cell if it needs that, and keeps a spreadsheet from reading it as a formula.
pub fn cell(text: &str) -> Cow<'_, str> {
    let is_formula = text.starts_with(['=', '+', '-', '@', '\t', '\r']);
    // Spreadsheets in many locales split at semicolons, where a formula could start as well.
    if !is_formula && !text.contains([',', ';', '"', '\n', '\r', '\t']) {
        return Cow::Borrowed(text);
    }
    let guard = if is_formula { "'" } else { "" };
    Cow::Owned(format!("\"{guard}{}\"", text.replace('"', "\"\"")))
}

/// The start of a cell, for an error message.
pub fn shown(cell: &str) -> String {
    format!("{:?}", excerpt(cell))
}

/// Whether a cell says that there is no value, as people, R, pandas, Julia and databases write that.
pub(crate) fn is_missing(cell: &str) -> bool {
    const MARKS: [&str; 13] =
        ["", "-", "–", "—", "NA", "N/A", "<NA>", "NaN", "NaT", "None", "NULL", "\\N", "missing"];
    MARKS.iter().any(|mark| mark.eq_ignore_ascii_case(cell))
}

/// Whether a cell is a spreadsheet's error in any language, such as `#N/A`, `#WERT!` or `#####`.
pub(crate) fn is_error(cell: &str) -> bool {
    let Some(name) = clean(cell).strip_prefix('#') else {
        return false;
    };
    let is_code = name.chars().all(|c| c.is_uppercase() || "/!?¡¿._0".contains(c))
        && name.contains(char::is_uppercase);
    let is_overflow = name.len() > 1 && name.chars().all(|c| c == '#');
    is_code || is_overflow
}

/// Whether a line is the fence around a table that was copied from a Markdown page.
pub(crate) fn is_fence(line: &str) -> bool {
    let line = line.trim();
    let language = line.strip_prefix("```").or(line.strip_prefix("~~~"));
    language.is_some_and(|language| language.chars().all(|c| c.is_ascii_alphabetic()))
}

/// Whether a row is a comment. A row of data can start with `#` too, if a formula in it has failed.
pub(crate) fn is_comment(row: &StringRecord) -> bool {
    let first = &row[0];
    if !clean(first).starts_with('#') {
        return is_fence(row.as_slice());
    }
    let has_other_cells = row.iter().skip(1).any(|cell| !clean(cell).is_empty());
    // A single word in capitals, such as `#TODO`, is a comment unless it has an error's punctuation.
    let may_be_data = has_other_cells || first.contains(['/', '!', '?']);
    let has_failed_formula = may_be_data && row.iter().any(is_error);
    !has_failed_formula
}

fn reader<R: Read>(text: R, delimiter: u8) -> Reader<R> {
    ReaderBuilder::new().delimiter(delimiter).has_headers(false).flexible(true).from_reader(text)
}

/// Returns the line number of the first row with more than about `MAX_ROW_BYTES`, if there is one.
/// Call this before `rows`, which would load such a row into memory.
pub(crate) fn oversized_row(text: &str, delimiter: u8) -> Option<u64> {
    // Without quotation marks, each row is one line.
    if !text.contains('"') {
        let index = text.split('\n').position(|row| row.len() as u64 > MAX_ROW_BYTES)?;
        return Some(index as u64 + 1);
    }
    // A quoted cell can span lines. Give the parser a budget of bytes that is renewed after each
    // row, and see whether a row exhausts it.
    let mut reader = reader(text.as_bytes().take(MAX_ROW_BYTES), delimiter);
    let mut row = ByteRecord::new();
    while reader.read_byte_record(&mut row).ok()? && reader.get_ref().limit() > 0 {
        reader.get_mut().set_limit(MAX_ROW_BYTES);
    }
    (reader.get_ref().limit() == 0).then_some(row.position()?.line())
}

/// The rows that are not blank, each with its line number, counted from 1.
pub(crate) fn rows(text: &str, delimiter: u8) -> impl Iterator<Item = (u64, StringRecord)> {
    // Records of any length are allowed and the text is UTF-8, so reading cannot fail.
    reader(text.as_bytes(), delimiter)
        .into_records()
        .flatten()
        .filter(|row| row.iter().any(|cell| !clean(cell).is_empty()))
        .filter_map(|row| {
            // The parser reports where the empty lines before the row begin, so skip over those.
            let position = row.position()?;
            let rest = text.bytes().skip(position.byte() as usize);
            let empty_lines = rest.take_while(|byte| *byte == b'\n').count() as u64;
            Some((position.line() + empty_lines, row))
        })
}

/// Parses a finite number whose decimal mark is `mark`. It may have thousands separators.
pub(crate) fn number(text: &str, mark: char) -> Option<f64> {
    // A shortcut for the plain cells of a large file.
    if mark == '.'
        && let Ok(number) = text.parse::<f64>()
    {
        return number.is_finite().then_some(number);
    }
    let (whole, fraction) = text.split_once(mark).unwrap_or((text, ""));
    let mut groups = whole.split(|c: char| c.is_whitespace() || ".,'’".contains(c));
    let mut digits = groups.next()?.to_owned();
    let can_lead = (1..=3).contains(&digits.len()) && !digits.starts_with('0');
    for group in groups {
        if !can_lead || group.len() != 3 {
            return None;
        }
        digits += group;
    }
    if !fraction.is_empty() {
        digits = format!("{digits}.{fraction}");
    }
    digits.parse().ok().filter(|number: &f64| number.is_finite())
}

/// Reads a whole number, to which a spreadsheet may have added decimals or a thousands separator.
pub fn whole(cell: &str) -> Option<usize> {
    // R writes 100000 as `1e+05`.
    if cell.contains('+')
        && let Ok(value @ 0.0..1e9) = cell.parse::<f64>()
    {
        return (value.fract() == 0.0).then_some(value as usize);
    }
    let endings = [".0", ",0", ".00", ",00"];
    let digits = endings.into_iter().find_map(|zeros| cell.strip_suffix(zeros)).unwrap_or(cell);
    if let Ok(value) = digits.parse() {
        return Some(value);
    }
    if digits.chars().count() > MAX_GROUPED || digits.contains(['e', 'E', '-']) {
        return None;
    }
    let no_decimal_mark = '\0';
    number(digits, no_decimal_mark).map(|value| value as usize)
}

/// Detects whether the `cells` use `.` or `,` as their decimal mark.
///
/// A number such as `1,234` can be read in two ways, so the first cell with only one reading
/// decides. If there is none, the mark is `,` for the delimiter `;`, and `.` otherwise. In that
/// case an ambiguous cell that has the other mark is an error, which is returned as the cell's
/// line and a message.
pub(crate) fn decimal_mark(
    cells: impl Iterator<Item = (u64, String)>,
    delimiter: u8,
) -> Result<char, (u64, String)> {
    let usual = if delimiter == b';' { ',' } else { '.' };
    let mut ambiguous = None;
    for (line, cell) in cells.filter(|(_, cell)| cell.contains(['.', ','])) {
        match (number(&cell, '.'), number(&cell, ',')) {
            (Some(_), None) => return Ok('.'),
            (None, Some(_)) => return Ok(','),
            (point, comma) if point != comma && !cell.contains(usual) => {
                ambiguous.get_or_insert_with(|| (line, shown(&cell)));
            }
            _ => {}
        }
    }
    let Some((line, cell)) = ambiguous else {
        return Ok(usual);
    };
    let remedy = "save the numbers without separators, and not with three decimals";
    Err((line, format!("{cell} can have decimals or a thousands separator; {remedy}")))
}
