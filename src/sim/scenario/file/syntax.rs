//! Explains a TOML syntax error, where possible by showing the corrected line.

use quarry_core::util::input;
use toml::de::DeTable;

/// Longer lines are not repeated in a message.
const MAX_LINE_BYTES: usize = 200;
/// The keys whose values are lists, so that a comma in them is no decimal comma.
const LIST_KEYS: [&str; 2] = ["shares", "peers"];
/// The tables that a file can have several of.
const REPEATED_TABLES: [&str; 4] = ["node", "link", "step", "assert"];

pub(super) const UNCLOSED_QUOTE: &str =
    r#"this text does not end on its line; put a text of several lines between """ and """"#;

/// Returns the start of a text with a line break, for which the parser blames the later line of `offset`.
pub(super) fn unclosed_quote(source: &str, offset: usize) -> Option<usize> {
    let before = source[..offset].rsplit_once('\n')?.0.trim_end();
    let (head, text) = before.rsplit_once('"')?;
    let is_open = head.trim_end().ends_with('=') && !text.contains('\n');
    (is_open && DeTable::parse(before).is_err()).then_some(head.len())
}

/// Returns the message for the parser's error at `offset`.
pub(super) fn explain(source: &str, offset: usize, parser_message: &str) -> String {
    let start = source[..offset].rfind('\n').map_or(0, |at| at + 1);
    let line = source[start..].lines().next().unwrap_or_default();
    if let Some(pasted) = line.chars().find(|c| is_pasted(*c)) {
        let code = u32::from(pasted);
        return format!(
            "{parser_message}; the line has the character U+{code:04X}, \
             so retype its spaces and quotation marks"
        );
    }
    let header = line
        .trim()
        .strip_prefix('[')
        .and_then(|rest| rest.split_once(']'));
    if let Some((name, _)) = header.filter(|(name, _)| REPEATED_TABLES.contains(name)) {
        return format!("{parser_message}; start each {name} with double brackets: [[{name}]]");
    }
    match corrected(line, offset - start) {
        Some(line) => format!("TOML cannot read this value; write: {}", line.trim()),
        None => parser_message.to_owned(),
    }
}

/// Whether a character looks like TOML syntax, or like nothing, but comes from a formatted text.
fn is_pasted(c: char) -> bool {
    !c.is_ascii() && (c.is_whitespace() || input::is_invisible(c) || "“”„‘’".contains(c))
}

/// Returns the line with the value at `column` rewritten, if that makes it valid.
fn corrected(line: &str, column: usize) -> Option<String> {
    let is_valid = |line: &str| DeTable::parse(line).is_ok();
    if line.len() > MAX_LINE_BYTES || is_valid(line) {
        return None;
    }
    let (key, value) = line.split_once('=')?;
    let whole = key.len() + 1..key.len() + 1 + value.find('#').unwrap_or(value.len());
    // Inside a list or an inline table, only the element is wrong.
    let column = column.min(line.len());
    let first = line[..column].rfind(['=', ',', '[']).map_or(0, |at| at + 1);
    let last = line[column..].find([',', ']', '}', '#']);
    let element = first..last.map_or(line.len(), |at| column + at);
    [whole, element].into_iter().find_map(|span| {
        let typed = line[span.clone()].trim();
        let at = span.start + line[span].find(typed)?;
        let value = rewritten(key.trim(), typed)?;
        Some(format!(
            "{}{value}{}",
            &line[..at],
            &line[at + typed.len()..]
        ))
        .filter(|line| is_valid(line))
    })
}

/// Returns the TOML for what the user probably meant by `typed`.
fn rewritten(key: &str, typed: &str) -> Option<String> {
    if typed.is_empty() || typed.contains(['"', '\'', '[', ']', '{', '}', '=']) {
        return None;
    }
    if LIST_KEYS.contains(&key) && typed.contains(',') {
        return Some(format!("[{typed}]"));
    }
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let has_thousands = !typed.starts_with(['0', ','])
        && typed.split(',').all(is_digits)
        && typed.split(',').skip(1).all(|group| group.len() == 3);
    let number = typed.replace(',', if has_thousands { "" } else { "." });
    let lower = typed.to_lowercase();
    Some(match number.parse::<f64>() {
        Ok(number) if number.is_finite() => number.to_string(),
        _ if ["true", "yes", "on"].contains(&&*lower) => "true".to_owned(),
        _ if ["false", "no", "off"].contains(&&*lower) => "false".to_owned(),
        _ if typed.starts_with(|c: char| c.is_ascii_digit()) => format!("\"{number}\""),
        _ => format!("\"{typed}\""),
    })
}
