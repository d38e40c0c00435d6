//! The kinds of value that only scenario files have. `model::values` has those that flags and HTTP
//! requests share with them.

use std::borrow::Cow;
use std::ops::RangeInclusive;
use std::time::Duration;

use quarry_core::util::units;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::{Error, Unexpected};
use serde::{Deserialize, Deserializer};
use toml::Value;

use super::cursor::{Cursor, Parsed};
use crate::model::config::BackendKind;
use crate::model::limits::TRY_SIMULATOR;
use crate::model::values::NumberOrString;
use crate::scenario::strategy::rules::MAX_BOUND;

/// Returns the serde error for a value that is not `what`.
fn expected<E: Error>(what: &str) -> E {
    E::invalid_value(Unexpected::Other("value"), &what)
}

/// Reads a whole number, which may be written as `1e7`.
pub(super) fn parse_whole(text: &str) -> Option<i64> {
    let text = text.trim();
    text.parse().ok().or_else(|| integral(text.parse().ok()?))
}

/// Converts a float that is a whole number. It rejects 2^53 and above, where the float may have
/// been rounded.
fn integral(number: f64) -> Option<i64> {
    let is_exact = number.abs() < (1_u64 << f64::MANTISSA_DIGITS) as f64;
    (is_exact && number.fract() == 0.0).then_some(number as i64)
}

/// A whole number, a fraction or a duration, as the metric requires.
#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Quantity(#[schemars(with = "NumberOrString")] Value);

impl Quantity {
    /// A whole number, with or without quotation marks.
    pub(super) fn whole<T: TryFrom<i64>, E: Error>(&self, min: i64, max: i64) -> Result<T, E> {
        let number = match &self.0 {
            Value::String(text) => parse_whole(text),
            Value::Float(number) => integral(*number),
            value => value.as_integer(),
        };
        number
            .filter(|number| (min..=max).contains(number))
            .and_then(|number| T::try_from(number).ok())
            .ok_or_else(|| expected(&format!("a whole number from {min} to {max}")))
    }

    pub(super) fn fraction<E: Error>(&self) -> Result<f64, E> {
        let fraction = match &self.0 {
            Value::String(text) => units::Dimension::Number.parse(text),
            Value::Integer(number) => Some(*number as f64),
            value => value.as_float(),
        };
        fraction
            .filter(|fraction| (0.0..=1.0).contains(fraction))
            .ok_or_else(|| expected("a fraction from 0 to 1, such as 0.3 or \"30%\""))
    }

    /// A number that is not negative.
    pub(super) fn number<E: Error>(&self) -> Result<f64, E> {
        let number = match &self.0 {
            Value::String(text) => text.trim().parse().ok(),
            Value::Integer(number) => Some(*number as f64),
            value => value.as_float(),
        };
        number
            .filter(|number| (0.0..f64::INFINITY).contains(number))
            .ok_or_else(|| expected("a number that is not negative, such as 1.5"))
    }

    pub(super) fn duration<E: Error>(&self) -> Result<Duration, E> {
        match &self.0 {
            Value::String(text) => units::parse_duration(text).map_err(E::custom),
            Value::Integer(0) => Ok(Duration::ZERO),
            _ => Err(expected("a duration with its unit, such as \"200ms\" or \"5s\"")),
        }
    }
}

/// A duration with its unit, such as `"200ms"` or `"5s"`. Only 0 needs no unit.
#[derive(Debug, Clone, Copy, Default, JsonSchema)]
#[schemars(extend("minimum" = 0, "maximum" = 0))]
pub(super) struct Time(#[schemars(with = "NumberOrString")] pub(super) Duration);

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Quantity::deserialize(deserializer)?.duration().map(Self)
    }
}

/// A number from 0 to 1, such as `0.3`, or a percentage, such as `"30%"`.
#[derive(Debug, Clone, Copy, JsonSchema)]
#[schemars(extend("minimum" = 0, "maximum" = 1))]
pub(super) struct Fraction(#[schemars(with = "NumberOrString")] pub(super) f64);

impl<'de> Deserialize<'de> for Fraction {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Quantity::deserialize(deserializer)?.fraction().map(Self)
    }
}

/// A number that is not negative.
#[derive(Debug, Clone, Copy, JsonSchema)]
#[schemars(extend("minimum" = 0))]
pub(super) struct Weight(#[schemars(with = "NumberOrString")] pub(super) f64);

impl<'de> Deserialize<'de> for Weight {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Quantity::deserialize(deserializer)?.number().map(Self)
    }
}

/// A whole number such as `2`, a comparison such as `"<0"` or `">=2"`, or a range such as `"1..3"`,
/// which includes both ends.
#[derive(Debug, Clone, JsonSchema)]
pub(super) struct Bounds(#[schemars(with = "NumberOrString")] pub(super) RangeInclusive<i64>);

impl Bounds {
    fn parse(text: &str) -> Option<RangeInclusive<i64>> {
        let text = text.replace('≤', "<=").replace('≥', ">=").replace(['−', '–'], "-");
        let number =
            |text| parse_whole(text).filter(|number| (-MAX_BOUND..=MAX_BOUND).contains(number));
        if let Some((least, most)) = text.split_once("..") {
            return Some(number(least)?..=number(most.trim_start_matches('='))?);
        }

        let digits = text.trim_start_matches(['<', '>', '=', ' ']);
        let operator = text[..text.len() - digits.len()].trim();
        let bound = number(digits)?;
        Some(match operator {
            "" | "=" | "==" => bound..=bound,
            "<" => i64::MIN..=bound - 1,
            "<=" => i64::MIN..=bound,
            ">" => bound + 1..=i64::MAX,
            ">=" => bound..=i64::MAX,
            _ => return None,
        })
    }
}

impl<'de> Deserialize<'de> for Bounds {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Quantity(value) = Quantity::deserialize(deserializer)?;
        let bounds = match value {
            Value::String(text) => Self::parse(&text),
            value => Self::parse(&value.to_string()),
        };
        bounds.map(Self).ok_or_else(|| {
            expected(&format!(
                "a whole number from -{MAX_BOUND} to {MAX_BOUND}, or a condition such as \"<0\", \
                 \">=2\" or \"1..3\""
            ))
        })
    }
}

/// A number of bytes, such as `1000000` or `"1MB"`.
#[derive(Debug, Clone, Copy, JsonSchema)]
pub(super) struct Size(#[schemars(with = "NumberOrString")] pub(super) u32);

impl<'de> Deserialize<'de> for Size {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let quantity = Quantity::deserialize(deserializer)?;
        let Quantity(value) = &quantity;
        if let Some(bytes) = value.as_str().and_then(units::parse_size)
            && let Ok(bytes) = u32::try_from(bytes)
        {
            return Ok(Self(bytes));
        }
        quantity
            .whole::<_, D::Error>(0, u32::MAX.into())
            .map(Self)
            .map_err(|_| expected("a number of bytes, such as 1000000 or \"1MB\""))
    }
}

/// A whole number from `MIN` to `MAX`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Whole<T, const MIN: i64, const MAX: i64>(pub(super) T);

impl<'de, T: TryFrom<i64>, const MIN: i64, const MAX: i64> Deserialize<'de> for Whole<T, MIN, MAX> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Quantity::deserialize(deserializer)?.whole(MIN, MAX).map(Self)
    }
}

impl<T, const MIN: i64, const MAX: i64> JsonSchema for Whole<T, MIN, MAX> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        format!("Whole_{MIN}_{MAX}").into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "integer", "minimum": MIN, "maximum": MAX })
    }
}

/// A whole number from `MIN` to a maximum that depends on the back end: `REAL` for real nodes, and
/// `SIMULATED` for the simulator. Serde does not know the back end, so `read` checks the range.
#[derive(Debug, Deserialize)]
#[serde(transparent)]
pub(super) struct Limited<const MIN: i64, const REAL: i64, const SIMULATED: i64>(Quantity);

impl<const MIN: i64, const REAL: i64, const SIMULATED: i64> Limited<MIN, REAL, SIMULATED> {
    /// The text, if it is the name of a file with an extension instead of a number.
    pub(super) fn as_path(&self) -> Option<&str> {
        let Self(Quantity(value)) = self;
        let text = value.as_str()?;
        let (_, extension) = text.rsplit_once('.')?;
        extension.starts_with(char::is_alphabetic).then_some(text)
    }

    /// Returns the number if it is in range for `backend`. The error suggests the simulator if that
    /// would accept it.
    pub(super) fn read<T: TryFrom<i64>>(
        &self,
        cursor: Cursor<'_>,
        backend: BackendKind,
    ) -> Parsed<T> {
        let up_to = |max| self.0.whole::<T, serde::de::value::Error>(MIN, max);
        let max = match backend {
            BackendKind::Nodes => REAL,
            BackendKind::Simulator => SIMULATED,
        };
        up_to(max).map_err(|_| {
            let mut problem = cursor.expected(format!("a whole number from {MIN} to {max}"));
            if up_to(SIMULATED).is_ok() {
                problem.message.push_str(TRY_SIMULATOR);
            }
            problem
        })
    }
}

impl<const MIN: i64, const REAL: i64, const SIMULATED: i64> JsonSchema
    for Limited<MIN, REAL, SIMULATED>
{
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        Whole::<(), MIN, SIMULATED>::schema_name()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        Whole::<(), MIN, SIMULATED>::json_schema(generator)
    }
}

// The deserializer knows the names of these variants, and selects one by the shape of the value.
#[derive(Debug, Deserialize, JsonSchema)]
#[schemars(untagged, inline)]
pub(super) enum OneOrList<One, Element = One> {
    One(One),
    List(Vec<Element>),
}
