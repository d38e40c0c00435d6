//! The values that users give to the lab. Each is parsed the same way in a flag, a JSON request and a
//! scenario file. `limits` has the ranges that depend on the back end.

use std::borrow::Cow;
use std::fmt::{self, Display};
use std::str::FromStr;
use std::time::Duration;

use quarry_core::primitives::Amount;
use quarry_core::util::input::truncate;
use quarry_core::util::units::{
    format_bandwidth, format_duration, parse_bandwidth, parse_duration,
};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::Value;

/// Maximum length of a node's name, in characters. It allows a public key with an onion address.
pub(crate) const MAX_NAME_LENGTH: usize = 256;

/// The JSON Schema of a value that is read from its text.
pub(crate) struct NumberOrString;

impl JsonSchema for NumberOrString {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "NumberOrString".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": ["number", "string"] })
    }
}

/// The name of the serde newtype around a value that is read from its text. By this name, the reader
/// of scenario files knows that it must convert a number to text. JSON ignores it.
pub(crate) const TEXT_NEWTYPE: &str = "text";
/// Like [`TEXT_NEWTYPE`], for a [`NodeRef`], which the reader of scenario files also resolves.
pub(crate) const NODE_NEWTYPE: &str = "node";

/// Deserializes a value from its text. A number is read like its text.
pub(super) fn from_text<'de, T: FromStr<Err = String>, D: Deserializer<'de>>(
    newtype: &'static str,
    deserializer: D,
) -> Result<T, D::Error> {
    struct Content;

    impl<'de> de::Visitor<'de> for Content {
        type Value = Value;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a number or a string")
        }

        fn visit_newtype_struct<D: Deserializer<'de>>(self, content: D) -> Result<Value, D::Error> {
            Value::deserialize(content)
        }
    }

    let parsed = match deserializer.deserialize_newtype_struct(newtype, Content)? {
        Value::String(text) => text.parse(),
        Value::Number(number) => number.to_string().parse(),
        _ => Err("expected a number or a string".to_owned()),
    };
    parsed.map_err(de::Error::custom)
}

/// Implements serde's traits through `FromStr` and `Display`.
macro_rules! serde_as_text {
    ($newtype:ident: $($name:ident),*) => {$(
        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                from_text($newtype, deserializer)
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }
    )*};
}

serde_as_text!(NODE_NEWTYPE: NodeRef);
serde_as_text!(TEXT_NEWTYPE: Delay, Bandwidth, Coins, Percent, TrafficRate, Factor);

/// A node's number, counted from 1, or its name.
#[derive(Debug, Clone, PartialEq, Eq, JsonSchema)]
pub struct NodeRef(#[schemars(with = "NumberOrString")] pub String);

impl From<usize> for NodeRef {
    fn from(number: usize) -> Self {
        Self(number.to_string())
    }
}

impl FromStr for NodeRef {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim() {
            "" => Err("expected a node's number or name".to_owned()),
            text => Ok(Self(truncate(text, MAX_NAME_LENGTH).to_owned())),
        }
    }
}

impl Display for NodeRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A delay with its unit, such as `"200ms"`. Real nodes allow at most two seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, JsonSchema)]
pub struct Delay(#[schemars(with = "NumberOrString")] pub Duration);

impl FromStr for Delay {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        parse_duration(text).map(Self)
    }
}

impl Display for Delay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format_duration(self.0))
    }
}

/// A bandwidth such as `"1mbit"`, `"10 Mbps"` or `"1MB/s"`, or `"unlimited"`. Real nodes need at
/// least 10 kbit/s.
// The field is in bits per second, and `None` is unlimited.
#[derive(Debug, Clone, Copy, PartialEq, Eq, JsonSchema)]
pub struct Bandwidth(#[schemars(with = "NumberOrString")] pub Option<u64>);

impl FromStr for Bandwidth {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.trim().eq_ignore_ascii_case("unlimited") {
            return Ok(Self(None));
        }
        parse_bandwidth(text).map(Some).map(Self)
    }
}

impl Display for Bandwidth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.map_or_else(|| "unlimited".to_owned(), format_bandwidth))
    }
}

/// How a link treats data, in each direction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LinkShape {
    pub latency: Duration,
    pub jitter: Duration,
    /// Bits per second; `None` is unlimited.
    pub bandwidth: Option<u64>,
}

impl LinkShape {
    /// Returns the shape as the link applies it. No delay is negative, so a jitter above the latency
    /// would raise the mean delay.
    pub(crate) fn with_capped_jitter(self) -> Self {
        Self { jitter: self.jitter.min(self.latency), ..self }
    }
}

/// A node's own bandwidth in bits per second, which all its links share. `None` is unlimited.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct NodeBandwidth {
    pub upload: Option<u64>,
    pub download: Option<u64>,
}

/// A positive amount of coins, such as `1.5`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, JsonSchema)]
pub struct Coins(#[schemars(with = "NumberOrString")] pub Amount);

impl FromStr for Coins {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim().parse() {
            Ok(Amount::ZERO) => Err("the amount must be positive".to_owned()),
            Ok(amount) => Ok(Self(amount)),
            Err(error) => Err(error.to_string()),
        }
    }
}

impl Display for Coins {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A node's share of the hash rate, from 0 to 100, such as `30` or `"30%"`.
#[derive(Debug, Clone, Copy, PartialEq, JsonSchema)]
pub struct Percent(#[schemars(with = "NumberOrString")] pub f64);

impl FromStr for Percent {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim().trim_end_matches('%').trim_end().parse() {
            Ok(share) if (0.0..=100.0).contains(&share) => Ok(Self(share)),
            _ => Err("expected a percentage from 0 to 100".to_owned()),
        }
    }
}

impl Display for Percent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// New values for a link. A setting that is omitted keeps its value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LinkSettings {
    pub(crate) latency: Option<Delay>,
    pub(crate) jitter: Option<Delay>,
    pub(crate) bandwidth: Option<Bandwidth>,
    pub up: Option<bool>,
}

impl LinkSettings {
    /// Returns `shape` with the values that these settings give.
    pub(crate) fn applied_to(self, shape: LinkShape) -> LinkShape {
        LinkShape {
            latency: self.latency.map_or(shape.latency, |delay| delay.0),
            jitter: self.jitter.map_or(shape.jitter, |delay| delay.0),
            bandwidth: self.bandwidth.map_or(shape.bandwidth, |bits| bits.0),
        }
    }
}

/// A number by which something is multiplied, such as `2` or `0.5`.
#[derive(Debug, Clone, Copy, PartialEq, JsonSchema)]
pub struct Factor(#[schemars(with = "NumberOrString")] pub f64);

impl FromStr for Factor {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim().trim_end_matches(['x', '×']).parse() {
            Ok(factor) if (0.0..f64::INFINITY).contains(&factor) => Ok(Self(factor)),
            _ => Err("expected a factor, such as 2 or 0.5".to_owned()),
        }
    }
}

impl Display for Factor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The number of background payments per second in the whole network. Real nodes allow at most 1,000.
#[derive(Debug, Clone, Copy, PartialEq, JsonSchema)]
pub struct TrafficRate(#[schemars(with = "NumberOrString")] pub f64);

impl FromStr for TrafficRate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim().parse() {
            Ok(rate) if (0.0..f64::INFINITY).contains(&rate) => Ok(Self(rate)),
            _ => Err("expected transactions per second, such as 0, 0.5 or 20".to_owned()),
        }
    }
}

impl Display for TrafficRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
