//! Detects duplicate keys in JSON objects before they are parsed into values. `serde_json` keeps
//! only the last duplicate, which would silently drop one of two outputs to the same address.

use std::collections::HashSet;
use std::fmt;

use quarry_core::util::input::excerpt;
use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};

use crate::error::RpcError;

/// Rejects JSON in which any object has a duplicate key. Malformed JSON passes, so that the real
/// parser reports the syntax error.
///
/// # Errors
/// -8, naming the key.
pub(crate) fn reject_duplicate_keys(json: &[u8]) -> Result<(), RpcError> {
    match serde_json::from_slice(json) {
        Ok(DuplicateKey(Some(name))) => {
            let message = format!("Invalid parameter, duplicated name: {}", excerpt(&name));
            Err(RpcError::invalid_parameter(message))
        }
        Ok(DuplicateKey(None)) | Err(_) => Ok(()),
    }
}

/// The first duplicate key at any depth.
struct DuplicateKey(Option<String>);

impl<'de> Deserialize<'de> for DuplicateKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(KeyVisitor)
    }
}

/// Walks a JSON value without building it, and compares the keys of each object.
struct KeyVisitor;

impl<'de> Visitor<'de> for KeyVisitor {
    type Value = DuplicateKey;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<DuplicateKey, E> {
        Ok(DuplicateKey(None))
    }

    fn visit_bool<E>(self, _: bool) -> Result<DuplicateKey, E> {
        Ok(DuplicateKey(None))
    }

    fn visit_u64<E>(self, _: u64) -> Result<DuplicateKey, E> {
        Ok(DuplicateKey(None))
    }

    fn visit_i64<E>(self, _: i64) -> Result<DuplicateKey, E> {
        Ok(DuplicateKey(None))
    }

    fn visit_str<E>(self, _: &str) -> Result<DuplicateKey, E> {
        Ok(DuplicateKey(None))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<DuplicateKey, A::Error> {
        let mut first_duplicate = None;
        while let Some(DuplicateKey(name)) = list.next_element()? {
            first_duplicate = first_duplicate.or(name);
        }
        Ok(DuplicateKey(first_duplicate))
    }

    /// With `arbitrary_precision`, fractions and numbers beyond 64 bits also arrive here, as
    /// single-entry maps.
    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<DuplicateKey, A::Error> {
        let mut seen = HashSet::new();
        let mut first_duplicate = None;
        while let Some(name) = object.next_key::<String>()? {
            let DuplicateKey(nested) = object.next_value()?;
            first_duplicate = first_duplicate.or(nested);
            if let Some(repeated) = seen.replace(name) {
                first_duplicate = first_duplicate.or(Some(repeated));
            }
        }
        Ok(DuplicateKey(first_duplicate))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_keys_are_detected_at_any_depth() {
        let name = |text: &str| {
            let message = reject_duplicate_keys(text.as_bytes()).err()?.message;
            Some(message.rsplit(' ').next()?.to_owned())
        };
        assert_eq!(name(r#"{"a":1,"a":2}"#).as_deref(), Some("a"));
        assert_eq!(name(r#"{"a":[0,{"b":1.5,"c":{},"b":null}]}"#).as_deref(), Some("b"));
        assert_eq!(name(r#"{"\u0061":1,"a":2}"#).as_deref(), Some("a"));
        for fine in [r#"[{"a":1},{"a":"a"}]"#, r#"{"a":{"a":true}}"#, "5", "{\"a\""] {
            assert_eq!(name(fine), None);
        }
    }
}
