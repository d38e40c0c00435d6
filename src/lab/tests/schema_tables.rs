//! Renders the JSON Schemas that `schemars` derives as Markdown tables.

use std::collections::{BTreeSet, VecDeque};

use serde_json::Value;

/// Renders schemas for one page. A named type gets its section after the first schema that uses it.
#[derive(Default)]
pub(super) struct Tables {
    known: BTreeSet<String>,
    /// The named types that a table has linked to, and whose sections are still missing.
    pending: VecDeque<String>,
}

/// Returns the doc comment of `schema` as one line. Panics if there is none.
fn description(schema: &Value, name: &str) -> String {
    let text = schema["description"].as_str();
    let text = text.unwrap_or_else(|| panic!("`{name}` needs a doc comment"));
    Vec::from_iter(text.split_whitespace()).join(" ")
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn properties(schema: &Value) -> impl Iterator<Item = (&String, &Value)> {
    schema["properties"].as_object().into_iter().flatten()
}

fn table(header: &[&str], rows: impl Iterator<Item = Vec<String>>) -> Option<String> {
    let rows = String::from_iter(rows.map(|cells| {
        let cells = Vec::from_iter(cells.iter().map(|cell| cell.replace('|', "\\|")));
        format!("\n| {} |", cells.join(" | "))
    }));
    let (titles, rule) = (header.join(" | "), "|---".repeat(header.len()));
    (!rows.is_empty()).then(|| format!("| {titles} |\n{rule}|{rows}"))
}

impl Tables {
    /// Renders the keys of `root`, its variants, and the named types that they use. The heading
    /// of a variant is its tag, followed by `noun`.
    pub(super) fn render(&mut self, root: &Value, noun: &str) -> String {
        let mut parts = Vec::from_iter(self.keys(root));
        for variant in items(&root["oneOf"]) {
            let tag = properties(variant).find_map(|(_, key)| key["const"].as_str());
            let tag = tag.expect("a variant has a tag");
            parts.extend([format!("### `{tag}` {noun}"), description(variant, tag)]);
            // A variant that wraps a struct may refer to that struct for its keys.
            let wrapped = variant["$ref"].as_str();
            let keys = wrapped.and_then(|path| root.pointer(&path[1..]));
            parts.extend(self.keys(keys.unwrap_or(variant)));
        }
        while let Some(name) = self.pending.pop_front() {
            let schema = &root["$defs"][&name];
            let values = items(&schema["oneOf"]).map(|value| {
                let name = value["const"].as_str();
                let name = name.unwrap_or_else(|| panic!("{value} needs a doc comment"));
                vec![format!("`{name}`"), description(value, name)]
            });
            parts.extend([format!("### `{name}`"), description(schema, &name)]);
            parts.extend(table(&["Value", "Meaning"], values).or_else(|| self.keys(schema)));
        }
        parts.join("\n\n")
    }

    /// Renders the keys of an object, except the tag of a variant.
    fn keys(&mut self, object: &Value) -> Option<String> {
        let keys = properties(object).filter(|(_, key)| key.get("const").is_none());
        let rows = keys.map(|(name, key)| {
            let is_required = items(&object["required"]).any(|required| required == name);
            let mut types = self.types(key);
            types.retain(|name| is_required || name != "null");
            let remark = match &key["default"] {
                _ if is_required => String::new(),
                Value::Number(default) => format!(", default {default}"),
                _ => ", optional".to_owned(),
            };
            let types = types.join(" or ") + &remark;
            vec![format!("`{name}`"), types, description(key, name)]
        });
        table(&["Key", "Type", "Meaning"], rows)
    }

    /// Names each type that a value can have.
    fn types(&mut self, schema: &Value) -> Vec<String> {
        if let Some(path) = schema["$ref"].as_str() {
            let name = path.trim_start_matches("#/$defs/");
            if name == "Panel" {
                return vec!["[`Panel`](scenarios.md#panels)".to_owned()];
            }
            if self.known.insert(name.to_owned()) {
                self.pending.push_back(name.to_owned());
            }
            return vec![format!("[`{name}`](#{})", name.to_lowercase())];
        }
        if let Some(options) = schema["anyOf"].as_array() {
            return options.iter().flat_map(|each| self.types(each)).collect();
        }
        let names = items(&schema["type"]).chain([&schema["type"]]);
        let types = names.filter_map(Value::as_str).map(|name| {
            let element = match name {
                "array" => &schema["items"],
                "object" => &schema["additionalProperties"],
                _ => &Value::Null,
            };
            if element.is_object() {
                format!("{name} of {}", self.types(element).join(" or "))
            } else {
                name.to_owned()
            }
        });
        let types = Vec::from_iter(types);
        assert!(!types.is_empty(), "cannot name the type of {schema}");
        types
    }
}
