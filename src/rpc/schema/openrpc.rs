//! Generates an OpenRPC document from the method table, for client and documentation generators.

use std::iter;

use serde_json::{Map, Value, json};

use super::method::{AnyMethod, Param};
use crate::methods::by_category;

/// The OpenRPC specification version that the document follows.
const OPENRPC_VERSION: &str = "1.3.2";

/// The OpenRPC document, returned by `rpc.discover` and served at `/openrpc.json`.
#[must_use]
pub fn openrpc() -> Value {
    let mut methods = Vec::new();
    for (category, members) in by_category() {
        methods.extend(members.into_iter().map(|method| describe_method(category, method)));
    }
    json!({
        "openrpc": OPENRPC_VERSION,
        "info": {
            "title": "Quarry",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "Bitcoin Core-compatible JSON-RPC for a P2PKH-only chain",
        },
        "servers": [{ "name": "default", "url": "http://127.0.0.1:7668/" }],
        "methods": methods,
    })
}

fn describe_method(category: &str, method: &AnyMethod) -> Value {
    let params: Vec<Value> = method.params.iter().map(describe_param).collect();
    let example_params: Vec<Value> = method
        .params
        .iter()
        .zip(method.sample_params())
        .map(|(param, sample)| json!({ "name": param.name, "value": from_json(sample) }))
        .collect();
    json!({
        "name": method.name,
        "summary": method.description,
        "tags": [{ "name": category }],
        "paramStructure": "either",
        "params": params,
        "result": { "name": "result", "schema": method.run.result_schema() },
        "examples": [{ "name": method.name, "params": example_params }],
    })
}

fn describe_param(param: &Param) -> Value {
    let mut fields = json!({
        "name": param.name,
        "description": param.description,
        "required": param.required,
        "schema": schema_of(param),
    });
    if let Some(alias) = param.alias {
        fields["x-alias"] = json!(alias);
    }
    fields
}

fn schema_of(param: &Param) -> Map<String, Value> {
    let mut schema = Map::new();
    let mut types = param.kind.json_types().to_vec();
    if param.allows_boolean {
        types.push("boolean");
    }
    match types.as_slice() {
        [] => {}
        [single] => {
            schema.insert("type".into(), json!(single));
        }
        several => {
            schema.insert("type".into(), json!(several));
        }
    }
    if let Some(default) = param.default {
        schema.insert("default".into(), default.to_json());
    }

    let mut options = Map::new();
    for option in param.all_options() {
        let mut option_schema = schema_of(option);
        option_schema.insert("description".into(), json!(option.description));
        for name in iter::once(option.name).chain(option.alias) {
            options.insert(name.to_owned(), Value::Object(option_schema.clone()));
        }
    }
    if !options.is_empty() {
        schema.insert("properties".into(), Value::Object(options));
        schema.insert("additionalProperties".into(), json!(false));
    }
    schema
}

/// Parses an example from the method table. A test checks that all are valid JSON.
fn from_json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or(Value::Null)
}
