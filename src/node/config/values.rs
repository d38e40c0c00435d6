//! Parsers for the values of settings. The configuration file is read with the parsers of the
//! flags, so that both accept the same forms.

use std::fmt::Display;
use std::net::IpAddr;
use std::str::FromStr;
use std::time::Duration;

use quarry_core::util::input::{self, seconds};
use quarry_core::util::units::format_duration;
use quarry_miner::{AutoMining, MinerConfigError, ThreadCount};
use quarry_network::{Invitation, check_external_address, check_peer_address};
use quarry_wallet::MAX_TEST_ACCOUNTS;
use serde::de::Error;
use serde::{Deserialize, Deserializer};
use toml::Value;

/// Parses a flag's value, ignoring the spaces and quotation marks around it.
pub(super) fn cleaned<T: FromStr<Err: Display>>(text: &str) -> Result<T, String> {
    input::clean(text).parse::<T>().map_err(|error| error.to_string())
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

/// Deserializes a TOML string or number with the `FromStr` parser that the flag uses.
pub(super) fn parsed<'de, D: Deserializer<'de>, T: FromStr<Err: Display>>(
    deserializer: D,
) -> Result<T, D::Error> {
    let text = as_typed::<D::Error>(Value::deserialize(deserializer)?)?;
    cleaned(&text).map_err(Error::custom)
}

/// Like `parsed`, for a field of type `Option`.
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
        for entry in split_entries(&text, DELIMITER) {
            list.push(cleaned(entry).map_err(D::Error::custom)?);
        }
    }
    Ok(Some(list))
}

/// Splits a list into its cleaned entries, and skips the empty ones.
fn split_entries(text: &str, delimiter: char) -> impl Iterator<Item = &str> {
    text.split(delimiter).map(input::clean).filter(|entry| !entry.is_empty())
}

/// Parses a value of `--threads`.
pub(super) fn thread_count(text: &str) -> Result<ThreadCount, String> {
    text.parse().map_err(|error: MinerConfigError| format!("{error}; --no-mine turns mining off"))
}

// The list parsers below accept empty entries, as `$ONE,$OTHER` can produce. `NodeSettings::or`
// removes them.

/// Checks a value of `--peer` or `--bootnode`.
pub(super) fn peer_address(text: &str) -> Result<String, String> {
    let text = input::clean(text);
    if text.parse::<Invitation>().is_ok() {
        return Err("this is an invitation: pass it to --join".to_owned());
    }
    if !text.is_empty() {
        check_peer_address(text).map_err(|error| error.to_string())?;
    }
    Ok(text.to_owned())
}

/// Checks a value of `--external-address`.
pub(super) fn external_address(text: &str) -> Result<String, String> {
    let text = input::clean(text);
    if !text.is_empty() {
        check_external_address(text).map_err(|error| error.to_string())?;
    }
    Ok(text.to_owned())
}

/// Checks a value of `--allow-host`.
pub(super) fn host_name(text: &str) -> Result<String, String> {
    let text = input::clean(text);
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    if text.chars().all(allowed) || text.parse::<IpAddr>().is_ok() {
        Ok(text.to_owned())
    } else {
        Err("expected a plain host name, such as node.example".to_owned())
    }
}

/// A TOML value that is either one string or an array of strings.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a string, or an array of strings such as [\"host:port\"]")]
enum Texts {
    One(String),
    Many(Vec<String>),
}

/// Reads one string or an array of strings, and splits each at commas.
pub(super) fn texts<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Vec<String>>, D::Error> {
    let texts = match Texts::deserialize(deserializer)? {
        Texts::One(text) => vec![text],
        Texts::Many(texts) => texts,
    };
    let entries = texts.iter().flat_map(|text| split_entries(text, ','));
    Ok(Some(entries.map(str::to_owned).collect()))
}

/// A value of `--fund`.
#[derive(Debug, Clone, Copy)]
pub struct AccountCount(pub u32);

impl FromStr for AccountCount {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse() {
            Ok(count) if count <= MAX_TEST_ACCOUNTS => Ok(Self(count)),
            Ok(_) | Err(_) => {
                Err(format!("expected a number of accounts from 0 to {MAX_TEST_ACCOUNTS}"))
            }
        }
    }
}

/// A value of `--block-time`; `None` is off.
#[derive(Debug, Clone, Copy)]
pub struct BlockTime(pub Option<Duration>);

impl FromStr for BlockTime {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match seconds(text)? {
            Duration::ZERO => Ok(Self(None)),
            time if AutoMining::BLOCK_TIMES.contains(&time) => Ok(Self(Some(time))),
            _ => {
                let (shortest, longest) = AutoMining::BLOCK_TIMES.into_inner();
                Err(format!(
                    "expected 0, or {} to {}",
                    format_duration(shortest),
                    format_duration(longest)
                ))
            }
        }
    }
}
