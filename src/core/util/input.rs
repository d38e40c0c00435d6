//! Normalisation of what users type, paste and save, for flags, variables, files, search boxes, and
//! the RPC parameters that name or unlock something. Also quotes such input safely in messages.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use zeroize::Zeroizing;

use super::units::parse_duration;

/// The byte order mark, with which Windows editors start a file.
pub const BOM: char = '\u{feff}';

/// Pairs of opening and closing quotation marks.
const QUOTES: [(char, char); 7] =
    [('"', '"'), ('\'', '\''), ('`', '`'), ('“', '”'), ('‘', '’'), ('„', '“'), ('«', '»')];

/// Maximum length of an [`excerpt`]: enough for a hash or an address with a typing error.
const MAX_EXCERPT_CHARS: usize = 80;
/// Maximum length of a TOML parser's message, which may quote a value of any length.
const MAX_MESSAGE_CHARS: usize = 400;
/// Maximum length of the source line that a TOML error quotes.
const MAX_LINE_CHARS: usize = 60;

/// Returns true for the characters that reorder the text around them.
pub const fn is_direction_mark(c: char) -> bool {
    matches!(c, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns true for the zero-width characters that come along when text is copied from a page.
pub const fn is_invisible(c: char) -> bool {
    matches!(c, BOM | '\u{ad}' | '\u{200b}'..='\u{200d}' | '\u{2060}') || is_direction_mark(c)
}

fn is_blank(c: char) -> bool {
    c.is_whitespace() || is_invisible(c)
}

/// Removes the white space and the invisible characters around a name.
pub fn trim(text: &str) -> &str {
    text.trim_matches(is_blank)
}

/// Removes the byte order mark and the line ending around a passphrase. Other white space is part of
/// the passphrase.
pub fn secret(text: &str) -> &str {
    text.trim_start_matches(BOM).trim_end_matches(['\r', '\n'])
}

/// Like [`trim`], and also removes a pair of quotation marks.
pub fn clean(text: &str) -> &str {
    // Fast path for the many fields of a large file: text that starts and ends with a letter or
    // digit has nothing to remove.
    let ends = [text.as_bytes().first(), text.as_bytes().last()];
    if ends.into_iter().flatten().all(u8::is_ascii_alphanumeric) {
        return text;
    }
    let text = trim(text);
    let unquoted =
        QUOTES.iter().find_map(|(open, close)| text.strip_prefix(*open)?.strip_suffix(*close));
    unquoted.map_or(text, trim)
}

/// Extracts the address from pasted text, which may be quoted, broken by white space or a BIP21
/// `bitcoin:` URI. The result still has to be parsed.
pub fn address(text: &str) -> String {
    const SCHEME: &str = "bitcoin:";
    let text = clean(text).replace(is_blank, "");
    let rest = match text.split_at_checked(SCHEME.len()) {
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case(SCHEME) => rest,
        _ => return text,
    };
    let (address, query) = rest.split_once('?').unwrap_or((rest, ""));
    // BIP21: a URI with a required parameter that the reader does not implement is invalid.
    // BIP321: keys ignore case.
    let query = query.to_ascii_lowercase();
    // Return such a URI whole, so that the caller fails to parse it as an address.
    if query.split('&').any(|pair| pair.starts_with("req-")) {
        return text;
    }
    address.trim_matches('/').to_owned()
}

/// Parses a duration such as `200ms`, where a number without a unit is in seconds.
pub fn seconds(text: &str) -> Result<Duration, String> {
    let text = clean(text);
    let is_bare_number = text.parse::<f64>().is_ok();
    if is_bare_number { parse_duration(&format!("{text}s")) } else { parse_duration(text) }
}

/// Expands a leading `~`, which shells leave alone in `--flag=~/x`, in quotes and in files.
///
/// The path is returned unchanged if it exists under a directory in `base` that is really named
/// `~`, so that data stored there stays in use.
pub fn expand_home(path: &Path, base: &Path) -> PathBuf {
    if let Ok(rest) = path.strip_prefix("~")
        && let Some(home) = std::env::home_dir()
        && !base.join(path).exists()
    {
        return home.join(rest);
    }
    path.to_owned()
}

/// Reads a user's text file of at most `max_bytes`: see [`decode_text`]. Every line ending becomes
/// `\n`. Devices and pipes are rejected, because they could be endless or block forever.
///
/// # Errors
/// The file is unreadable, too large or not text. The error does not include the path.
pub fn read_text(path: &Path, max_bytes: u64) -> io::Result<String> {
    // The WebAssembly build runs in a browser, which has no files. Returning early lets the
    // compiler leave the large tables of encoding_rs out of that build.
    if cfg!(target_family = "wasm") {
        return Err(io::Error::other("a browser cannot open files"));
    }
    // Check before opening, because opening a pipe blocks until it has a writer.
    if !fs::metadata(path)?.is_file() {
        return Err(invalid_input("not a regular file".to_owned()));
    }
    let text = read_stream(File::open(path)?, max_bytes)?;
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

/// Reads and decodes at most `max_bytes` of text, and leaves no copy of valid text in freed memory.
/// Line endings are kept.
///
/// # Errors
/// The input is unreadable, too large or not text.
pub fn read_stream(input: impl Read, max_bytes: u64) -> io::Result<Zeroizing<String>> {
    // One byte more than the limit detects oversized input.
    let capacity = usize::try_from(max_bytes + 1).map_err(io::Error::other)?;
    let mut bytes = Zeroizing::new(Vec::with_capacity(capacity));
    let bytes_read = input.take(max_bytes + 1).read_to_end(&mut bytes)?;
    if bytes_read == capacity {
        let kib = max_bytes / 1024;
        return Err(invalid_input(format!("the file is larger than {kib} KiB")));
    }
    decode_text(&bytes)
}

/// Decodes UTF-8, or UTF-16 with a byte order mark as PowerShell's `>` writes it. The mark is
/// removed. Valid text is allocated only once, so it leaves no copy in freed memory.
///
/// # Errors
/// The bytes are in another encoding.
pub fn decode_text(bytes: &[u8]) -> io::Result<Zeroizing<String>> {
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    let text = Zeroizing::new(text.into_owned());
    if is_malformed {
        let valid_prefix = text.chars().take_while(|c| *c != char::REPLACEMENT_CHARACTER);
        let line = valid_prefix.filter(|c| *c == '\n').count() + 1;
        let name = encoding.name();
        return Err(invalid_input(format!("line {line} is not {name}: save the file as UTF-8")));
    }
    Ok(text)
}

fn invalid_input(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, reason)
}

/// Describes an error in the TOML document `text` in one short line, with its position.
pub fn toml_error(text: &str, error: &toml::de::Error) -> String {
    let message = error.message().trim().replace('\n', "; ");
    let message = shorten(&message, MAX_MESSAGE_CHARS);
    // An error of the whole document, such as a missing field, has an empty span at the start.
    match error.span().filter(|span| span.end > 0) {
        Some(span) => format!("{}: {message}", position(text, span.start)),
        None => message,
    }
}

/// Names the line of `text` that contains the byte at `offset`, and quotes its beginning.
pub fn position(text: &str, offset: usize) -> String {
    let line_index = text.bytes().take(offset).filter(|byte| *byte == b'\n').count();
    let line = text.lines().nth(line_index).unwrap_or_default().trim();
    let mut escaped = String::new();
    // One character beyond the limit is enough for `shorten` to add its ellipsis.
    for c in line.chars().take(MAX_LINE_CHARS + 1) {
        // Unescaped, a no-break or zero-width space would look like no mistake at all.
        if is_blank(c) && !c.is_ascii() {
            escaped.extend(c.escape_unicode());
        } else {
            escaped.push(c);
        }
    }
    format!("line {} (`{}`)", line_index + 1, shorten(&escaped, MAX_LINE_CHARS))
}

/// Returns the first `max_chars` characters of `text`.
pub fn truncate(text: &str, max_chars: usize) -> &str {
    match text.char_indices().nth(max_chars) {
        Some((end, _)) => &text[..end],
        None => text,
    }
}

/// Returns the beginning of a rejected input of any length, for quoting in an error.
pub fn excerpt(text: &str) -> String {
    truncate(text, MAX_EXCERPT_CHARS).to_owned()
}

/// Like [`truncate`], but marks a cut with an ellipsis.
fn shorten(text: &str, max_chars: usize) -> String {
    let start = truncate(text, max_chars);
    if start.len() < text.len() { format!("{start}…") } else { text.to_owned() }
}

/// Puts a name in quotation marks, on one line. Unlike `{:?}`, this keeps combining marks readable.
pub fn quoted(text: &str) -> String {
    let mut quoted = String::from('"');
    for c in text.chars() {
        if c.is_control()
            || is_direction_mark(c)
            || matches!(c, '"' | '\\' | BOM | '\u{2028}' | '\u{2029}')
        {
            quoted.extend(c.escape_default());
        } else {
            quoted.push(c);
        }
    }
    quoted + "\""
}

/// Makes text safe to print on a terminal: control characters other than newline and tab, and
/// characters that reorder text, become escapes such as `\u{1b}`. Escaping twice changes nothing.
pub fn escape_controls(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for c in text.chars() {
        if (c.is_control() && !matches!(c, '\n' | '\t')) || is_direction_mark(c) {
            safe.extend(c.escape_default());
        } else {
            safe.push(c);
        }
    }
    safe
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_text_keeps_its_script_and_escapes_its_controls() {
        assert_eq!(quoted("क्रम น้ำ"), "\"क्रम น้ำ\"");
        assert_eq!(quoted("a\"\r\n\u{202e}"), r#""a\"\r\n\u{202e}""#);
    }

    #[test]
    fn text_is_truncated_between_characters() {
        assert_eq!([0, 2, 9].map(|max| truncate("äöü", max)), ["", "äö", "äöü"]);
        assert_eq!(excerpt(&"é".repeat(81)), "é".repeat(80));
    }

    const ADDRESS: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

    #[test]
    fn pasted_addresses_equal_the_clean_form() {
        for form in [
            " @ ",
            "@\r",
            "\u{a0}@\u{200b}",
            "\u{feff}\"@\"\r\n",
            "“ @ ”",
            "bitcoin:@",
            "bitcoin:@?REQUEST=1&label=REQ-x",
            "'BITCOIN://@?amount=1&label=a b'",
        ] {
            assert_eq!(address(&form.replace('@', ADDRESS)), ADDRESS, "{form:?}");
        }
        assert_eq!(address(&ADDRESS.replace('8', " 8")), ADDRESS);
        for query in ["req-expires=1", "REQ-x=1", "amount=1&Req-x=1"] {
            let required = format!("bitcoin:{ADDRESS}?{query}");
            assert_eq!(address(&required), required);
        }
        assert_eq!((clean("\""), clean("'a\"")), ("\"", "'a\""));
    }

    #[test]
    fn text_files_are_read_in_the_encodings_of_windows() {
        let dir = tempfile::tempdir().expect("create a directory");
        let read = |bytes: &[u8]| {
            let file = dir.path().join("file");
            fs::write(&file, bytes).expect("write the file");
            read_text(&file, 1024).map_err(|error| error.to_string())
        };
        let marked = "\u{feff}é\r\nb\r";
        let utf16 = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect();
        let forms: [Vec<u8>; 3] = [marked.into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)];
        for bytes in forms {
            assert_eq!(read(&bytes).as_deref(), Ok("é\nb\n"));
        }
        assert!(read(b"a\n\xe9").is_err_and(|error| error.contains("line 2 is not UTF-8")));
        assert!(read(b"\xff\xfea").is_err_and(|error| error.contains("UTF-16")));
        let lone_surrogate = read(b"\xff\xfe\n\0\0\xd8a\0");
        assert!(lone_surrogate.is_err_and(|error| error.contains("line 2 is not UTF-16")));
        assert_eq!(read("\u{fffd}".as_bytes()).as_deref(), Ok("\u{fffd}"));
        assert!(read(&[b'a'; 1025]).is_err_and(|error| error.contains("1 KiB")));
    }

    #[test]
    fn tilde_is_expanded_unless_the_literal_path_exists() {
        let base = tempfile::tempdir().expect("create a directory");
        let expand = |path: &str| expand_home(Path::new(path), base.path());
        let home = std::env::home_dir().expect("a home directory");
        assert_eq!(expand("~/x"), home.join("x"));
        assert_eq!(expand("~x"), Path::new("~x"));
        fs::create_dir_all(base.path().join("~/x")).expect("create a directory");
        assert_eq!(expand("~/x"), Path::new("~/x"));
    }

    #[test]
    fn toml_errors_are_one_short_line() {
        let text = format!("a = 1\nb = {}", "[".repeat(30_000));
        let error = toml_error(&text, &text.parse::<toml::Table>().unwrap_err());
        assert!(error.starts_with("line 2 (`b = [[["), "{error}");
        assert!(error.len() < 300 && !error.contains('\n'), "{error}");
        assert_eq!(position("a =\u{a0}1", 3), "line 1 (`a =\\u{a0}1`)");
    }

    #[test]
    fn control_characters_are_escaped_once() {
        let safe = escape_controls("a\u{1b}[2J\r\u{9b}\u{202e}é\n");
        assert_eq!(safe, "a\\u{1b}[2J\\r\\u{9b}\\u{202e}é\n");
        assert_eq!(escape_controls(&safe), safe);
    }
}
