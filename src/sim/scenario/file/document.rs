//! Parses the text of a scenario into a TOML tree, and bounds the depth and the keys of that tree.

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::cursor::{Cursor, Parsed, Problem};

/// Maximum nesting of lists and tables. A valid scenario needs five levels, and thousands would
/// overflow the stack.
const MAX_DEPTH: usize = 16;
/// Maximum length of a key, which messages repeat.
const MAX_KEY_BYTES: usize = 200;

/// Parses a scenario into a tree in which every value knows its position in `text`.
pub(super) fn parse(text: &str) -> Parsed<Spanned<DeValue<'_>>> {
    let table = DeTable::parse(text).map_err(|error| syntax_problem(text, &error))?;
    let root = Spanned::new(0..0, DeValue::Table(table.into_inner()));
    check(Cursor::root(&root), 0)?;
    Ok(root)
}

/// Converts a TOML syntax error, and points out a suspicious Unicode character on its line.
fn syntax_problem(text: &str, error: &toml::de::Error) -> Problem {
    let offset = text.floor_char_boundary(error.span().map_or(0, |span| span.start));
    let line_start = text[..offset].rfind('\n').map_or(0, |end| end + 1);
    let mut line = text[line_start..].chars().take_while(|c| *c != '\n');

    // A no-break space or a curly quotation mark is easy to overlook, so name its code point.
    let hint = match line.find(|c| !c.is_ascii() && !c.is_alphanumeric()) {
        Some(c) => format!("; the line has the character U+{:04X}", u32::from(c)),
        None => String::new(),
    };
    Problem::new(offset, format!("{}{hint}", error.message()))
}

/// Rejects what is valid TOML, but is wrong under any key of a scenario.
fn check(cursor: Cursor<'_>, depth: usize) -> Parsed<()> {
    let key = cursor.key;
    if key.len() > MAX_KEY_BYTES {
        return Err(cursor.key_problem(format!("a key has at most {MAX_KEY_BYTES} bytes")));
    }
    if depth > MAX_DEPTH {
        return Err(cursor.problem(format!("`{key}` is nested too deeply")));
    }
    match cursor.value.get_ref() {
        DeValue::Integer(number) => cursor.integer(number).map(drop),
        DeValue::Datetime(_) => Err(cursor.problem(format!(
            "`{key}` cannot be a date or time; write a time as a duration, such as \"90s\""
        ))),
        _ => {
            let mut children = cursor.entries().into_iter().chain(cursor.items());
            children.try_for_each(|child| check(child, depth + 1))
        }
    }
}
