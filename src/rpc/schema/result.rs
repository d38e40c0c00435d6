//! Parses the result descriptions of the method table into JSON Schema. The notation resembles
//! Bitcoin Core's help.
//!
//! | notation | meaning |
//! |---|---|
//! | `n` | a number |
//! | `"hex"` | a string; the word describes its contents |
//! | `true\|false`, `null` | a boolean, null |
//! | `*` | any value |
//! | `[x, ...]`, `[...]` | an array of `x`, an array of any values |
//! | `{"name": x, "other"?: y}` | an object with these members; `other` is optional |
//! | `{"<txid>": x, ...}` | a map with arbitrary keys and values of `x` |
//! | `{"name": x, ...}`, `{...}` | an object with further members, any object |
//! | `x\|y` | either `x` or `y` |
//!
//! Text in parentheses after a value describes it. Alternative results are separated by a newline
//! or by `, or `.

use serde_json::{Map, Value, json};

/// Separators between alternative results. If the text after a separator is not valid notation, it
/// is treated as prose.
const SEPARATORS: [&str; 2] = ["\n", ", or "];

/// The JSON Schema of a result description; `None` if it does not start with valid notation.
pub(crate) fn schema(text: &str) -> Option<Value> {
    let mut parser = Parser { rest: text };
    let mut alternatives = vec![parser.value()?];
    let mut rest = parser.rest;
    loop {
        // Skip any prose, and continue after the nearest separator.
        let found = SEPARATORS.iter().filter_map(|mark| Some((rest.find(mark)?, mark.len())));
        let Some(after) = found.min().and_then(|(at, length)| rest.get(at + length..)) else {
            return Some(one_of(alternatives));
        };
        let mut parser = Parser { rest: after };
        rest = match parser.value() {
            Some(value) => {
                alternatives.push(value);
                parser.rest
            }
            None => after,
        };
    }
}

/// The schema that accepts what any of `schemas` accepts.
fn one_of(mut schemas: Vec<Value>) -> Value {
    match schemas.len() {
        1 => schemas.swap_remove(0),
        _ => json!({ "anyOf": schemas }),
    }
}

/// A recursive descent parser for the notation. Its methods return `None` on a syntax error.
struct Parser<'a> {
    /// The text that has not been consumed yet.
    rest: &'a str,
}

impl<'a> Parser<'a> {
    /// Skips whitespace, then consumes `token` if it comes next.
    fn consume(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_start();
        match self.rest.strip_prefix(token) {
            Some(rest) => {
                self.rest = rest;
                true
            }
            None => false,
        }
    }

    /// Like `consume`, but only if `token` ends at a word boundary.
    fn consume_word(&mut self, token: &str) -> bool {
        let rest = self.rest.trim_start();
        let ends = rest
            .strip_prefix(token)
            .is_some_and(|after| !after.starts_with(|next: char| next.is_alphanumeric()));
        ends && self.consume(token)
    }

    fn expect(&mut self, token: &str) -> Option<()> {
        self.consume(token).then_some(())
    }

    /// Consumes through `end` and returns the text before it.
    fn until(&mut self, end: char) -> Option<&'a str> {
        let (text, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(text)
    }

    /// Parses one or more alternatives (`x|y`) and the description in parentheses, if there is one.
    fn value(&mut self) -> Option<Value> {
        let mut either = vec![self.single()?];
        while let Some(rest) = self.rest.strip_prefix('|') {
            self.rest = rest;
            either.push(self.single()?);
        }
        let mut schema = one_of(either);
        // The description must be on the same line, as a newline starts the next alternative.
        if let Some(rest) = self.rest.strip_prefix(" (") {
            self.rest = rest;
            let description = self.until(')')?;
            schema.as_object_mut()?.insert("description".into(), json!(description));
        }
        Some(schema)
    }

    /// Parses one value, without alternatives or a description.
    fn single(&mut self) -> Option<Value> {
        if ["true|false", "true", "false"].iter().any(|word| self.consume_word(word)) {
            return Some(json!({ "type": "boolean" }));
        }
        if self.consume_word("null") {
            return Some(json!({ "type": "null" }));
        }
        if self.consume_word("n") {
            return Some(json!({ "type": "number" }));
        }
        if self.consume("*") {
            return Some(json!({}));
        }
        if self.consume("\"") {
            let kind = self.until('"')?;
            return Some(json!({ "type": "string", "title": kind }));
        }
        if self.consume("[") {
            return self.list();
        }
        self.expect("{")?;
        self.object()
    }

    /// Parses the rest of an array, after its `[`.
    fn list(&mut self) -> Option<Value> {
        if self.consume("...") {
            self.expect("]")?;
            return Some(json!({ "type": "array" }));
        }
        let mut items = Vec::new();
        while !self.consume("]") {
            if !self.consume("...") {
                items.push(self.value()?);
            }
            self.consume(",");
        }
        Some(json!({ "type": "array", "items": one_of(items) }))
    }

    /// Parses the rest of an object, after its `{`.
    fn object(&mut self) -> Option<Value> {
        let mut members = Map::new();
        let mut required = Vec::new();
        let mut additional_properties = json!(false);
        while !self.consume("}") {
            if self.consume("...") {
                // After a `<key>` entry, `...` continues the map. Otherwise it allows any further
                // members.
                if additional_properties == json!(false) {
                    additional_properties = json!(true);
                }
            } else {
                self.expect("\"")?;
                let name = self.until('"')?;
                let is_optional = self.consume("?");
                self.expect(":")?;
                let value = self.value()?;
                if name.starts_with('<') {
                    additional_properties = value;
                } else {
                    members.insert(name.to_owned(), value);
                    if !is_optional {
                        required.push(name);
                    }
                }
            }
            self.consume(",");
        }
        Some(json!({
            "type": "object",
            "properties": members,
            "required": required,
            "additionalProperties": additional_properties,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notation_parses_to_json_schema() {
        assert_eq!(
            schema("n (numeric) the height"),
            Some(json!({ "type": "number", "description": "numeric" }))
        );
        let either = schema("null, or \"str\" (string) the reason, or [n, ...]\ntrue|false")
            .expect("valid notation");
        let types: Vec<&Value> =
            either["anyOf"].as_array().expect("array").iter().map(|one| &one["type"]).collect();
        assert_eq!(types, [&json!("null"), &json!("string"), &json!("array"), &json!("boolean")]);
        for with_words in ["n, or nothing", "n\nnone of it, or what comes", "n not null"] {
            assert_eq!(schema(with_words), Some(json!({ "type": "number" })));
        }
        let text = concat!(
            r#"{"a": n, "b"?: [{"<txid>": "hex", ...}], "#,
            r#""c": {...} (of it), "d": "x"|null, ...} (object)"#
        );
        let nested = schema(text).expect("valid notation");
        assert_eq!(nested["required"], json!(["a", "c", "d"]));
        assert_eq!(nested["additionalProperties"], json!(true));
        assert_eq!(
            nested["properties"]["b"]["items"]["additionalProperties"]["type"],
            json!("string")
        );
        assert_eq!(nested["properties"]["c"]["description"], json!("of it"));
        assert_eq!(nested["properties"]["d"]["anyOf"][1]["type"], json!("null"));
        for wrong in
            ["", "an object", "{\"a\" n}", "[n", "{\"a\": n", "\"open", "n (open", "{a: n}"]
        {
            assert_eq!(schema(wrong), None, "{wrong}");
        }
    }
}
