//! Results match the schemas in the OpenRPC document.

use std::cell::RefCell;
use std::collections::HashMap;

use serde_json::{Map, Value, json};

use super::Node;
use crate::{methods, openrpc};

/// Validates a value against the subset of JSON Schema that result types produce. Unlike JSON
/// Schema, it rejects a key that the schema does not list. The error names the mismatch.
fn check(schema: &Value, value: &Value, at: &str) -> Result<(), String> {
    if let Some(Value::Array(alternatives)) = schema.get("anyOf").or_else(|| schema.get("oneOf")) {
        let faults: Vec<String> =
            alternatives.iter().filter_map(|one| check(one, value, at).err()).collect();
        if faults.len() == alternatives.len() {
            return Err(format!("no alternative fits: {}", faults.join("; ")));
        }
    }
    let has_type = |name: &Value| match name.as_str() {
        None => true,
        Some("null") => value.is_null(),
        Some("boolean") => value.is_boolean(),
        Some("integer") => value.as_number().is_some_and(|number| number.as_i128().is_some()),
        Some("number") => value.is_number(),
        Some("string") => value.is_string(),
        Some("array") => value.is_array(),
        Some("object") => value.is_object(),
        Some(other) => panic!("unknown type {other}"),
    };
    let is_right_type = match &schema["type"] {
        Value::Array(names) => names.iter().any(has_type),
        name => has_type(name),
    };
    if !is_right_type {
        return Err(format!("{at}: {value} is not of type {}", schema["type"]));
    }
    if schema.get("const").is_some_and(|only| only != value)
        || schema["enum"].as_array().is_some_and(|values| !values.contains(value))
    {
        return Err(format!("{at}: {value} is not a listed value"));
    }
    match value {
        Value::Array(values) => {
            let mut elements = values.iter().enumerate();
            elements.try_for_each(|(index, value)| {
                // The schema of a tuple has a list of items.
                let item = schema["items"].get(index).unwrap_or(&schema["items"]);
                check(item, value, &format!("{at}[{index}]"))
            })
        }
        Value::Object(fields) => check_object(schema, fields, at),
        _ => Ok(()),
    }
}

fn check_object(schema: &Value, fields: &Map<String, Value>, at: &str) -> Result<(), String> {
    for name in schema["required"].as_array().into_iter().flatten() {
        let name = name.as_str().expect("names are strings");
        if !fields.contains_key(name) {
            return Err(format!("{at}.{name} is missing"));
        }
    }
    for (name, value) in fields {
        let at = format!("{at}.{name}");
        match schema["properties"].get(name).or_else(|| schema.get("additionalProperties")) {
            Some(schema) => check(schema, value, &at)?,
            None if schema.get("properties").is_none() => {}
            None => return Err(format!("{at} is not in the schema")),
        }
    }
    Ok(())
}

/// Asserts that a result matches its method's schema. [`Node`] does this for each of its calls.
pub(super) fn assert_as_described(method: &str, result: &Value) {
    thread_local! {
        static SCHEMAS: RefCell<HashMap<&'static str, Value>> = RefCell::default();
    }
    let method = methods::find(method).expect("the method has responded");
    SCHEMAS.with_borrow_mut(|schemas| {
        let schema = schemas.entry(method.name).or_insert_with(|| method.run.result_schema());
        if let Err(fault) = check(schema, result, method.name) {
            panic!("{fault}");
        }
    });
}

/// Each example in the document either returns a result that matches its schema, or fails for a
/// reason other than a malformed call.
#[test]
fn every_example_can_be_called() {
    let node = Node::new();
    node.chain.extend(3);
    let document = node.call("rpc.discover", json!([]));
    assert_eq!(document, openrpc());
    let mut answered = 0;
    for method in document["methods"].as_array().expect("array") {
        let name = method["name"].as_str().expect("a name");
        if name == "stop" {
            continue;
        }
        let params = method["examples"][0]["params"].as_array().expect("array");
        let mut named: Map<String, Value> = params
            .iter()
            .map(|param| {
                (param["name"].as_str().expect("a name").to_owned(), param["value"].clone())
            })
            .collect();
        let mut parameters = method["params"].as_array().expect("array").iter();
        if parameters.any(|param| param["name"] == "timeout") {
            named.insert("timeout".to_owned(), json!(1));
        }
        let response = node.request(name, Value::Object(named));
        match response.get("error") {
            None => answered += 1,
            // A wrong argument count returns the help text, which starts with the method name.
            Some(error) => {
                let message = error["message"].as_str().expect("a message");
                assert!(!message.starts_with(name), "{name}: {message}");
                assert_ne!(error["code"], json!(-32603), "{name}: {message}");
            }
        }
    }
    assert!(answered > 30, "{answered}");
}

#[test]
fn schema_checker_detects_mismatches() {
    let schema = json!({
        "type": "object",
        "properties": {
            "a": { "type": "integer" },
            "b": { "type": "array", "items": { "oneOf": [{ "const": "x" }, { "enum": ["y"] }] } },
            "c": { "type": "object", "additionalProperties": { "type": ["number", "null"] } },
        },
        "required": ["a", "c"],
    });
    let fits = |value: Value| check(&schema, &value, "result").is_ok();
    assert!(fits(json!({ "a": 1, "b": ["x", "y"], "c": { "k": 2.5, "l": null } })));
    for wrong in [
        json!({ "a": 1 }),
        json!({ "a": "1", "c": {} }),
        json!({ "a": 1.5, "c": {} }),
        json!({ "a": 1, "b": ["z"], "c": {} }),
        json!({ "a": 1, "b": null, "c": {} }),
        json!({ "a": 1, "c": { "k": "v" } }),
        json!({ "a": 1, "c": {}, "d": 1 }),
        json!([]),
    ] {
        assert!(!fits(wrong.clone()), "{wrong}");
    }
}

/// Collects the path of each key in `schema` that has no description, or whose schema is not inlined.
fn find_undescribed(schema: &Value, path: &str, found: &mut Vec<String>) {
    if schema.get("$ref").is_some() {
        found.push(path.to_owned());
    }
    for (key, property) in schema["properties"].as_object().into_iter().flatten() {
        let path = format!("{path}.{key}");
        if property.get("description").is_none() {
            found.push(path.clone());
        }
        find_undescribed(property, &path, found);
    }
    let alternatives = ["anyOf", "oneOf"].iter().filter_map(|keyword| schema[keyword].as_array());
    let contents =
        ["items", "additionalProperties"].iter().filter_map(|keyword| schema.get(keyword));
    for part in alternatives.flatten().chain(contents) {
        find_undescribed(part, path, found);
    }
}

#[test]
fn every_key_of_a_result_has_a_description() {
    let mut undescribed = Vec::new();
    for method in methods::by_category().into_iter().flat_map(|(_, methods)| methods) {
        find_undescribed(&method.run.result_schema(), method.name, &mut undescribed);
    }
    assert_eq!(undescribed, [""; 0]);
}

/// The help shows a default as the argument that has the same effect, so it must be a valid one.
#[test]
fn every_default_has_the_type_of_its_parameter() {
    let mut count = 0;
    for method in methods::by_category().into_iter().flat_map(|(_, methods)| methods) {
        let options = method.params.iter().flat_map(|param| param.all_options());
        for param in method.params.iter().chain(options) {
            if let Some(default) = param.default {
                assert!(param.accepts(&default.to_json()), "{} {}", method.name, param.name);
                count += 1;
            }
        }
    }
    assert!(count > 50, "{count}");
}
