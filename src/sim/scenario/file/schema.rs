//! Generates `docs/reference/scenario.schema.json`, with which editors complete scenario files.
//!
//! Run this test with `QUARRY_WRITE_REFERENCE=1` to write the file again.

use std::path::Path;
use std::{env, fs};

use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Value, json};

use super::step::{TAG, action_schemas};
use super::tables::{File, StepTable, keys_of};

/// Matches a `"$name"`.
const PARAMETER: &str = r"^\$.+$";
/// Matches a `"$name"`, or a whole number in quotation marks.
const PARAMETER_OR_DIGITS: &str = r"^(\$.+|\s*\+?[0-9]+((\.[0-9]+)?[eE]\+?[0-9]+)?\s*)$";

/// Returns the schema in draft 7, which editors support best.
fn schema() -> Schema {
    let mut generator = SchemaSettings::draft07()
        .with_transform(RecursiveTransform(remove_null))
        .with_transform(RecursiveTransform(allow_parameter))
        .with_transform(RecursiveTransform(unwrap_description))
        .into_generator();
    add_actions(&mut generator);
    generator.into_root_schema_for::<File>()
}

/// Gives a step one alternative for each action, which adds that action's keys to the step's own.
fn add_actions(generator: &mut SchemaGenerator) {
    let with_step_keys = |mut table: Value| {
        for key in keys_of::<StepTable>().iter().filter(|key| *key != TAG) {
            table["properties"][key] = json!(true);
        }
        table
    };
    let mut names = Vec::new();
    let mut alternatives = Vec::new();
    for (name, action) in action_schemas(generator) {
        names.push(json!({ "const": name, "description": action["description"] }));
        alternatives.push(with_step_keys(action));
    }
    alternatives.push(with_step_keys(json!({ "additionalProperties": false })));
    // If a parameter names the action, its keys are not known.
    alternatives.push(json!({
        "properties": { TAG: { "type": "string", "pattern": PARAMETER } },
        "required": [TAG],
    }));
    generator.subschema_for::<StepTable>();
    let step = &mut generator.definitions_mut()["StepTable"];
    step["properties"][TAG]["oneOf"] = names.into();
    step["anyOf"] = alternatives.into();
    let step = step.as_object_mut().unwrap();
    step.shift_remove("additionalProperties");
}

/// TOML has no null: an optional key is simply omitted.
fn remove_null(schema: &mut Schema) {
    for keyword in ["type", "anyOf"] {
        if let Some(Value::Array(choices)) = schema.get_mut(keyword) {
            choices.retain(|choice| choice != "null" && choice["type"] != "null");
        }
    }
    if schema.get("default") == Some(&Value::Null) {
        schema.remove("default");
    }
}

/// Lets `"$name"` stand for the values that do not accept every string anyway.
fn allow_parameter(schema: &mut Schema) {
    for (kind, pattern) in
        [("boolean", PARAMETER), ("number", PARAMETER), ("integer", PARAMETER_OR_DIGITS)]
    {
        let types = schema.get("type");
        if types == Some(&json!(kind)) || types == Some(&json!([kind])) {
            schema.insert("type".to_owned(), json!([kind, "string"]));
            schema.insert("pattern".to_owned(), json!(pattern));
            schema.remove("format");
        }
    }
    if let Some(Value::Array(choices)) = schema.get_mut("oneOf") {
        choices.push(json!({ "type": "string", "pattern": PARAMETER }));
    }
}

/// Removes the line breaks of a doc comment.
fn unwrap_description(schema: &mut Schema) {
    if let Some(Value::String(text)) = schema.get_mut("description") {
        *text = text.replace('\n', " ");
    }
}

#[test]
fn published_schema_is_up_to_date() {
    let path =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/scenario.schema.json");
    let generated = serde_json::to_string_pretty(&schema()).unwrap() + "\n";
    if env::var_os("QUARRY_WRITE_REFERENCE").is_some() {
        fs::write(&path, &generated).unwrap();
    }
    assert!(
        fs::read_to_string(&path).unwrap() == generated,
        "{} is out of date: regenerate it with `make docs`",
        path.display()
    );
}
