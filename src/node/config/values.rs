//! Reads values of the configuration file with the parsers of their flags, so that both accept the
//! same forms.

use std::fmt::Display;
use std::str::FromStr;

use serde::de::Error;
use serde::{Deserialize, Deserializer};
use toml::Value;

use crate::util::input;

/// Parses a flag's value, ignoring the spaces and quotation marks around it.
pub(super) fn cleaned<T: FromStr<Err: Display>>(text: &str) -> Result<T, String> {
    let parsed = input::clean(text).parse::<T>();
    parsed.map_err(|error| error.to_string())
}

/// Returns a string or a number as it would be typed after a flag.
fn as_typed<E: Error>(value: Value) -> Result<String, E> {
    match value {
        Value::String(text) => Ok(text),
        Value::Integer(number) => Ok(number.to_string()),
        Value::Float(number) => Ok(number.to_string()),
        other => Err(E::custom(format!(
            "expected a string or a number, found a TOML {}",
            other.type_str()
        ))),
    }
}

/// Reads one value.
pub(super) fn parsed<'de, D: Deserializer<'de>, T: FromStr<Err: Display>>(
    deserializer: D,
) -> Result<T, D::Error> {
    let text = as_typed::<D::Error>(Value::deserialize(deserializer)?)?;
    cleaned(&text).map_err(Error::custom)
}

/// Reads one value into an optional field.
pub(super) fn some<'de, D: Deserializer<'de>, T: FromStr<Err: Display>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    parsed(deserializer).map(Some)
}

/// Reads the value of a flag that may be repeated: an array, or one value. Strings are split at
/// `DELIMITER`, as the flag's value is.
pub(super) fn list<'de, const DELIMITER: char, D: Deserializer<'de>, T: FromStr<Err: Display>>(
    deserializer: D,
) -> Result<Option<Vec<T>>, D::Error> {
    let values = match Value::deserialize(deserializer)? {
        Value::Array(values) => values,
        value => vec![value],
    };
    let mut list = Vec::new();
    for value in values {
        let text = as_typed::<D::Error>(value)?;
        let entries = text.split(DELIMITER).map(input::clean);
        for entry in entries.filter(|entry| !entry.is_empty()) {
            list.push(cleaned(entry).map_err(D::Error::custom)?);
        }
    }
    Ok(Some(list))
}
