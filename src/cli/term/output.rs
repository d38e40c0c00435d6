//! Printing of command results, as text or JSON. Any of it may quote input, so all control
//! characters are escaped here.

use std::borrow::Cow;
use std::io::{self, Write};

use quarry_core::primitives::Amount;
use quarry_core::util::input::{escape_controls, is_direction_mark};
use quarry_lab::ERROR_PREFIX;
use serde::Serialize;
use serde_json::Value;

use super::stream::{STDERR, STDOUT, Stream};
use crate::cli::error::{CliError, CliResult};

/// Prints the results, notes and errors of a command, as text or as JSON.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Output {
    json: bool,
}

impl Output {
    /// Text output, whatever the user's flags.
    pub(crate) const TEXT: Self = Self { json: false };
    const JSON: Self = Self { json: true };

    /// Selects JSON output if `json` is true, otherwise text.
    pub(crate) const fn new(json: bool) -> Self {
        Self { json }
    }

    /// Returns true if `--json` was given.
    pub(crate) const fn is_json(self) -> bool {
        self.json
    }

    /// Prints a result: `json()` in JSON mode, otherwise `text()` followed by a newline.
    pub(crate) fn show(
        self,
        json: impl FnOnce() -> Value,
        text: impl FnOnce() -> String,
    ) -> CliResult {
        self.line(self.format(json, text))
    }

    /// Returns what [`Self::show`] prints, without the newline.
    pub(crate) fn format(
        self,
        json: impl FnOnce() -> Value,
        text: impl FnOnce() -> String,
    ) -> String {
        if self.json { format!("{:#}", json()) } else { text() }
    }

    /// Like [`Self::show`], but prints the JSON on a single line, for streams of results.
    pub(crate) fn show_line(
        self,
        json: impl FnOnce() -> Value,
        text: impl FnOnce() -> String,
    ) -> CliResult {
        if self.json { self.line(json()) } else { self.line(text()) }
    }

    /// Prints a line to standard output and flushes it.
    pub(crate) fn line(self, text: impl std::fmt::Display) -> CliResult {
        Ok(self.print(&STDOUT, &text.to_string())?)
    }

    fn print(self, stream: &'static Stream, text: &str) -> io::Result<()> {
        let safe = if self.json { escape_json(text).into_owned() } else { escape_controls(text) };
        // With a single write, a reader such as `head` cannot close the pipe in between.
        stream.write((safe + "\n").as_bytes())
    }

    /// Prints a value as indented JSON.
    pub(crate) fn json(self, value: &impl Serialize) -> CliResult {
        let text = serde_json::to_string_pretty(value).map_err(CliError::failure)?;
        Self::JSON.line(text)
    }

    /// Prints a supplementary note to standard error, except in JSON mode.
    pub(crate) fn note(self, text: impl std::fmt::Display) {
        if !self.json {
            // A failure to print the note must not fail the command.
            let _ = self.print(&STDERR, &text.to_string());
        }
    }

    /// Prints a warning to standard error. Unlike a note, it is also printed with `--json`, because
    /// it may concern the result.
    pub(crate) fn warn(self, text: &str) {
        self.report(serde_json::json!({ "warning": text }), &format!("warning: {text}"));
    }

    /// Prints one line to standard error: `json` in JSON mode, otherwise `text`.
    pub(crate) fn report(self, json: Value, text: &str) {
        let line = if self.json { &json.to_string() } else { text };
        let _ = self.print(&STDERR, line);
    }

    /// Prints the error of a command to standard error.
    pub(crate) fn error(self, error: &CliError) {
        let text = error.to_string();
        if text.is_empty() {
            return;
        }
        let line = match error {
            _ if self.json => serde_json::json!({ "error": text }).to_string(),
            CliError::Node(_) => text,
            _ => format!("{ERROR_PREFIX}{text}"),
        };
        // A failure to write to standard error cannot be reported anywhere.
        let _ = self.print(&STDERR, &line);
    }
}

/// Escapes the control characters that `serde_json` leaves in strings. The JSON keeps its value.
pub(crate) fn escape_json(json: &str) -> Cow<'_, str> {
    if json.is_ascii() && !json.contains('\x7f') {
        return json.into();
    }
    let mut safe = String::with_capacity(json.len());
    for c in json.chars() {
        if (c > ' ' && c.is_control()) || is_direction_mark(c) {
            safe += &format!("\\u{:04x}", u32::from(c));
        } else {
            safe.push(c);
        }
    }
    safe.into()
}

/// Passes log events to a function. `tracing-subscriber` writes each event in one call.
pub(crate) struct LogWriter<F>(pub(crate) F);

impl<F: Fn(&str)> Write for &LogWriter<F> {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        // An event in the text format is escaped already.
        self.0(&escape_json(&String::from_utf8_lossy(event)));
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Converts an amount to a JSON number of coins, without floating-point rounding.
pub(crate) fn coins(amount: Amount) -> Value {
    let text = amount.to_string();
    serde_json::from_str(&text).unwrap_or(Value::String(text))
}

/// Writes a JSON array one element at a time, without holding it in memory.
pub(crate) struct JsonArray<W: Write> {
    out: W,
    empty: bool,
}

impl<W: Write> JsonArray<W> {
    /// Writes the opening bracket.
    pub(crate) fn begin(mut out: W) -> io::Result<Self> {
        out.write_all(b"[")?;
        Ok(Self { out, empty: true })
    }

    /// Writes the next element.
    pub(crate) fn push(&mut self, value: &impl Serialize) -> io::Result<()> {
        self.out.write_all(if self.empty { b"\n" } else { b",\n" })?;
        self.empty = false;
        let json = serde_json::to_string_pretty(value)?;
        self.out.write_all(escape_json(&json).as_bytes())
    }

    /// Writes the closing bracket and flushes.
    pub(crate) fn end(mut self) -> io::Result<()> {
        self.out.write_all(b"\n]\n")?;
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn amounts_are_exact_numbers() {
        let amount = |text: &str| coins(text.parse().expect("an amount")).to_string();
        assert_eq!(amount("50"), "50");
        assert_eq!(amount("0.00000001"), "0.00000001");
        assert_eq!(amount("20999999.99999999"), "20999999.99999999");
    }

    #[test]
    fn an_array_is_valid_at_any_length() {
        for count in 0..3 {
            let mut text = Vec::new();
            let mut array = JsonArray::begin(&mut text).unwrap();
            for _ in 0..count {
                array.push(&json!({"a": 1})).unwrap();
            }
            array.end().unwrap();
            let value: Vec<Value> = serde_json::from_slice(&text).unwrap();
            assert_eq!(value.len(), count);
        }
    }
}
