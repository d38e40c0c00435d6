//! Generates an OpenRPC document from the method table, for client and documentation generators.

use serde_json::{Map, Value, json};

use crate::methods::by_category;

use super::method::{Method, Param};
use super::result;

/// The OpenRPC specification version that the document follows.
const OPENRPC_VERSION: &str = "1.3.2";

/// The OpenRPC document, returned by `rpc.discover` and served at `/openrpc.json`.
#[must_use]
pub fn openrpc() -> Value {
    let methods = by_category().into_iter().flat_map(|(category, methods)| {
        let described = move |method| describe(category, method);
        methods.into_iter().map(described)
    });
    json!({
        "openrpc": OPENRPC_VERSION,
        "info": {
            "title": "Quarry",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "Bitcoin Core-compatible JSON-RPC for a P2PKH-only chain",
        },
        "servers": [{ "name": "default", "url": "http://127.0.0.1:7668/" }],
        "methods": methods.collect::<Vec<_>>(),
    })
}

fn describe(category: &str, method: &Method) -> Value {
    let params: Vec<Value> = method.params.iter().map(param).collect();
    let samples = method.sample_params();
    let example = method
        .params
        .iter()
        .zip(samples)
        .map(|(param, sample)| json!({ "name": param.name, "value": from_json(sample) }));
    json!({
        "name": method.name,
        "summary": method.description,
        "tags": [{ "name": category }],
        "paramStructure": "either",
        "params": params,
        "result": {
            "name": "result",
            "description": method.result,
            // An unparsable description yields an empty schema, which a test detects.
            "schema": result::schema(method.result).unwrap_or_else(|| json!({})),
        },
        "examples": [{ "name": method.name, "params": example.collect::<Vec<_>>() }],
    })
}

fn param(param: &Param) -> Value {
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
    types.extend(param.allows_boolean.then_some("boolean"));
    match types.as_slice() {
        [] => {}
        [one] => {
            schema.insert("type".into(), json!(one));
        }
        several => {
            schema.insert("type".into(), json!(several));
        }
    }
    if let Some(default) = param.default {
        schema.insert("default".into(), from_json(default));
    }
    let described = |option: &'static Param| {
        let mut schema = schema_of(option);
        schema.insert("description".into(), json!(option.description));
        let names = [Some(option.name), option.alias].into_iter().flatten();
        names.map(move |name| (name.to_owned(), Value::Object(schema.clone())))
    };
    let options: Map<String, Value> = param.all_options().flat_map(described).collect();
    if !options.is_empty() {
        schema.insert("properties".into(), Value::Object(options));
        schema.insert("additionalProperties".into(), json!(false));
    }
    schema
}

/// Parses a default or example from the method table. A test checks that all are valid JSON.
fn from_json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or(Value::Null)
}
