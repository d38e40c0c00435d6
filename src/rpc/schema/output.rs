//! How the value that a handler returns becomes JSON text, and its type a JSON Schema.

use std::marker::PhantomData;

use data_encoding::HEXLOWER;
use itertools::Itertools;
use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde_json::Value;

use crate::error::RpcError;

/// Spare capacity for the JSON-RPC members that are later added around a result, in place.
const ENVELOPE_BYTES: usize = 128;

/// What a handler returns: a result, or the [`JsonText`] of one.
pub(crate) trait Output {
    /// The type that describes the result, and into which a client reads it.
    type Type: JsonSchema;

    fn into_json(self) -> Result<String, RpcError>;
}

impl<T: Serialize + JsonSchema> Output for T {
    type Type = T;

    fn into_json(self) -> Result<String, RpcError> {
        serde_json::to_string(&self).map_err(RpcError::internal)
    }
}

/// A result of type `T` that its handler has already serialized. It is for results of many
/// megabytes, where building a whole `T` first would cost too much time or memory.
///
/// The compiler cannot check that a view or a text has the form of a `T`. The tests do: they
/// validate every reply against its method's schema.
pub(crate) struct JsonText<T> {
    text: String,
    result: PhantomData<T>,
}

impl<T: JsonSchema> Output for JsonText<T> {
    type Type = T;

    fn into_json(self) -> Result<String, RpcError> {
        Ok(self.text)
    }
}

impl<T> JsonText<T> {
    /// Serializes a result.
    pub(crate) fn of(result: &T) -> Result<Self, RpcError>
    where
        T: Serialize,
    {
        Self::of_view(result, 0)
    }

    /// Serializes a value that has the JSON form of a `T`, but borrows its parts or builds them one
    /// at a time. The buffer is never reallocated if the text fits in `expected_bytes`.
    pub(crate) fn of_view(view: &impl Serialize, expected_bytes: usize) -> Result<Self, RpcError> {
        let mut json = Vec::with_capacity(expected_bytes + ENVELOPE_BYTES);
        serde_json::to_writer(&mut json, view).map_err(RpcError::internal)?;
        String::from_utf8(json).map(Self::from_text).map_err(RpcError::internal)
    }

    /// Writes `bytes` as a hexadecimal string. Serde would search each digit for one to escape.
    pub(crate) fn hex(bytes: &[u8]) -> Self {
        let mut text = String::with_capacity(2 * bytes.len() + ENVELOPE_BYTES);
        text.push('"');
        HEXLOWER.encode_append(bytes, &mut text);
        text.push('"');
        Self::from_text(text)
    }

    /// Takes text that is already the JSON form of a `T`.
    pub(crate) const fn from_text(text: String) -> Self {
        Self { text, result: PhantomData }
    }
}

/// The JSON Schema of what a `T` serializes to, with all its parts inlined.
pub(crate) fn schema_of<T: JsonSchema>() -> Value {
    let mut schema = generator().into_root_schema_for::<T>();
    // The title is the name of the Rust type, which is not part of the interface.
    schema.remove("title");
    schema.to_value()
}

fn generator() -> SchemaGenerator {
    // OpenRPC uses draft 7.
    let mut settings = SchemaSettings::draft07().for_serialize();
    settings.inline_subschemas = true;
    settings.meta_schema = None;
    settings
        .with_transform(RecursiveTransform(forbid_null_in_optional_keys))
        .with_transform(RecursiveTransform(join_description_lines))
        .into_generator()
}

/// An optional key is left out when its field is `None`, so it is never null. `schemars` allows
/// null for every `Option`.
fn forbid_null_in_optional_keys(schema: &mut Schema) {
    let required = schema.get("required").and_then(Value::as_array).cloned().unwrap_or_default();
    let Some(Value::Object(properties)) = schema.get_mut("properties") else {
        return;
    };
    for (key, property) in properties {
        if !required.iter().any(|name| name == key) {
            forbid_null(property);
        }
    }
}

fn forbid_null(schema: &mut Value) {
    if let Some(Value::Array(alternatives)) = schema.get_mut("anyOf") {
        alternatives.retain(|alternative| alternative["type"] != "null");
    }
    if let Some(Value::Array(values)) = schema.get_mut("enum") {
        values.retain(|value| !value.is_null());
    }
    if let Some(Value::Array(types)) = schema.get_mut("type") {
        types.retain(|name| name != "null");
        if let [only] = types.as_slice() {
            schema["type"] = only.clone();
        }
    }
}

/// Removes the line breaks of a doc comment.
fn join_description_lines(schema: &mut Schema) {
    if let Some(Value::String(description)) = schema.get_mut("description") {
        *description = description.split_whitespace().join(" ");
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// A result with
    /// two keys.
    #[derive(Serialize, JsonSchema)]
    struct Example {
        nullable: Option<bool>,
        #[serde(skip_serializing_if = "Option::is_none")]
        optional: Option<bool>,
    }

    #[test]
    fn key_is_either_optional_or_nullable() {
        let expected = json!({
            "description": "A result with two keys.",
            "type": "object",
            "properties": {
                "nullable": { "type": ["boolean", "null"] },
                "optional": { "type": "boolean" },
            },
            "required": ["nullable"],
        });
        assert_eq!(schema_of::<Example>(), expected);
    }

    #[test]
    fn json_text_is_what_serde_writes() {
        let example = Example { nullable: None, optional: Some(true) };
        assert_eq!(JsonText::of(&example).unwrap().into_json(), example.into_json());
        assert_eq!(JsonText::<String>::hex(&[0, 0xab]).into_json(), "00ab".into_json());
    }
}
