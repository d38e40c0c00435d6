//! Formats the JSON Schema of a result as the indented text of `help` and `docs/rpc.md`.

use std::fmt::Write;

use itertools::Itertools;
use serde_json::Value;

/// Describes a result with one line for each key, such as `  height (numeric) The block's height.`
pub(crate) fn outline(schema: &Value) -> String {
    let mut text = String::new();
    write_value(&mut text, 0, &Label::default(), schema);
    text
}

/// What a line says about a value, apart from its schema.
#[derive(Default)]
struct Label<'a> {
    /// `None` for the whole result, and for one of several alternatives.
    key: Option<&'a str>,
    is_optional: bool,
}

/// Writes the line of a value, and below it the lines of its parts.
fn write_value(text: &mut String, depth: usize, label: &Label<'_>, schema: &Value) {
    let key = label.key.map_or_else(String::new, |key| format!("{key} "));
    let optional = if label.is_optional { ", optional" } else { "" };
    let line = format!("{key}({}{optional}) {}", type_name(schema), description(schema));
    // Writing to a string cannot fail.
    let _ = writeln!(text, "{}{}", "  ".repeat(depth), line.trim_end());
    write_parts(text, depth + 1, schema);
}

fn write_parts(text: &mut String, depth: usize, schema: &Value) {
    if let Some(inner) = element(schema).or_else(|| only_alternative(schema)) {
        return write_parts(text, depth, inner);
    }
    for alternative in alternatives(schema) {
        write_value(text, depth, &Label::default(), alternative);
    }
    let required = schema["required"].as_array().map_or(&[][..], Vec::as_slice);
    for (key, property) in schema["properties"].as_object().into_iter().flatten() {
        let is_optional = !required.iter().any(|name| name == key);
        write_value(text, depth, &Label { key: Some(key), is_optional }, property);
    }
    if let values @ Value::Object(_) = &schema["additionalProperties"] {
        write_value(text, depth, &Label { key: Some("<key>"), is_optional: false }, values);
    }
}

/// The schemas of an enum's variants.
fn alternatives(schema: &Value) -> &[Value] {
    let list = schema.get("anyOf").or_else(|| schema.get("oneOf"));
    list.and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// An optional key that holds an enum has that enum as its only alternative.
fn only_alternative(schema: &Value) -> Option<&Value> {
    alternatives(schema).iter().exactly_one().ok()
}

/// The schema of an array's elements.
fn element(schema: &Value) -> Option<&Value> {
    schema.get("items").filter(|items| items.is_object())
}

/// The doc comment of a value. A plain list has none, and is described by its elements.
fn description(schema: &Value) -> &str {
    let of_element = || element(schema).map(description);
    schema["description"].as_str().or_else(of_element).unwrap_or_default()
}

/// The type of a value, in the words that the help uses for parameters. If only certain values are
/// possible, it lists them instead.
fn type_name(schema: &Value) -> String {
    if let Some(inner) = only_alternative(schema) {
        return type_name(inner);
    }
    if !alternatives(schema).is_empty() {
        return "one of".to_owned();
    }
    if let Some(value) = schema.get("const") {
        return value.to_string();
    }
    if let Some(values) = schema["enum"].as_array() {
        return values.iter().join(" or ");
    }
    let name_of = |json_type: &Value| match (json_type.as_str(), element(schema)) {
        (Some("array"), Some(element)) if !alternatives(element).is_empty() => {
            "array, each one of".to_owned()
        }
        (Some("array"), Some(element)) => format!("array of {}", type_name(element)),
        (Some("integer" | "number"), _) => "numeric".to_owned(),
        (Some(name), _) => name.to_owned(),
        (None, _) => "any".to_owned(),
    };
    match &schema["type"] {
        Value::Array(json_types) => json_types.iter().map(name_of).join(" or "),
        json_type => name_of(json_type),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use schemars::JsonSchema;

    use super::*;
    use crate::schema::output::schema_of;

    #[derive(JsonSchema)]
    #[serde(untagged)]
    #[expect(dead_code, reason = "only the schema is used")]
    enum Example {
        /// With verbosity 0.
        Hex(String),
        Entries(Vec<Entry>),
    }

    /// An entry.
    #[derive(JsonSchema)]
    #[expect(dead_code, reason = "only the schema is used")]
    struct Entry {
        /// The height.
        height: Option<u32>,
        /// The state.
        #[serde(skip_serializing_if = "Option::is_none")]
        state: Option<State>,
        /// The fee of each txid.
        fees: BTreeMap<String, f64>,
    }

    #[derive(JsonSchema)]
    #[serde(rename_all = "lowercase")]
    #[expect(dead_code, reason = "only the schema is used")]
    enum State {
        /// In the active chain.
        Active,
        /// In a fork.
        Stale,
    }

    #[test]
    fn outline_has_a_line_for_each_key_and_alternative() {
        let expected = [
            "(one of)",
            "  (string) With verbosity 0.",
            "  (array of object) An entry.",
            "    height (numeric or null) The height.",
            "    state (one of, optional) The state.",
            "      (\"active\") In the active chain.",
            "      (\"stale\") In a fork.",
            "    fees (object) The fee of each txid.",
            "      <key> (numeric)",
        ];
        assert_eq!(outline(&schema_of::<Example>()).lines().collect::<Vec<_>>(), expected);
        assert_eq!(outline(&schema_of::<()>()), "(null)\n");
    }
}
