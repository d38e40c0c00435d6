//! Field types and deserializers that several results share.

use std::collections::BTreeMap;

use quarry_core::primitives::Amount;
use schemars::JsonSchema;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Number;

use crate::json::amount::{amount, parse_amount, signed_amount};

/// An amount in coins, with eight decimals.
#[derive(Debug, Clone, Copy, PartialEq, Eq, JsonSchema)]
pub struct DecimalAmount(#[schemars(with = "Number")] pub Amount);

impl Serialize for DecimalAmount {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        amount(self.0).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for DecimalAmount {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let number = Number::deserialize(deserializer)?;
        parse_amount(number.as_str()).map(Self).map_err(D::Error::custom)
    }
}

/// An amount in coins, with eight decimals. It may be negative.
#[derive(Debug, Clone, Copy, JsonSchema)]
#[schemars(transparent)]
pub struct SignedAmount {
    #[schemars(with = "Number")]
    satoshis: i128,
}

impl SignedAmount {
    pub(crate) const fn from_satoshis(satoshis: i128) -> Self {
        Self { satoshis }
    }
}

impl Serialize for SignedAmount {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        signed_amount(self.satoshis).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for SignedAmount {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let number = Number::deserialize(deserializer)?;
        let (sign, digits) = match number.as_str().strip_prefix('-') {
            Some(digits) => (-1, digits),
            None => (1, number.as_str()),
        };
        let magnitude = parse_amount(digits).map_err(D::Error::custom)?;
        Ok(Self::from_satoshis(sign * i128::from(magnitude.units())))
    }
}

/// An object whose keys are data, such as txids.
// It keeps the order of the keys. The caller ensures that they are distinct.
#[derive(Debug, Clone, JsonSchema)]
#[schemars(bound = "V: JsonSchema")]
pub struct OrderedMap<K, V>(#[schemars(with = "BTreeMap<String, V>")] pub Vec<(K, V)>);

impl<K: Serialize, V: Serialize> Serialize for OrderedMap<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(key, value)| (key, value)))
    }
}

impl<K, V> FromIterator<(K, V)> for OrderedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(members: I) -> Self {
        Self(members.into_iter().collect())
    }
}

/// Reads a key that may be null but must be present. By default, serde reads a missing key as
/// `None`.
pub(super) fn nullable<'de, D, T>(deserializer: D) -> Result<Option<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    Option::deserialize(deserializer)
}

/// Reads an `f64` in a struct that is flattened into another. Serde buffers the fields of such a
/// struct, and with `arbitrary_precision` only a `Number` can read a fraction from that buffer.
pub(super) fn buffered_float<'de, D: Deserializer<'de>>(deserializer: D) -> Result<f64, D::Error> {
    let number = Number::deserialize(deserializer)?;
    number.as_f64().ok_or_else(|| D::Error::custom(format!("the number {number} is out of range")))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use quarry_core::primitives::MAX_MONEY;
    use serde_json::json;

    use super::*;

    proptest! {
        #[test]
        fn amounts_round_trip_without_rounding(
            units in prop_oneof![0..1_000_u64, 0..=MAX_MONEY, MAX_MONEY - 1_000..=MAX_MONEY],
        ) {
            let written = DecimalAmount(Amount::from_units(units).unwrap());
            let text = json!(written).to_string();
            prop_assert_eq!(&text, &written.0.to_decimal_string8());
            prop_assert_eq!(serde_json::from_str::<DecimalAmount>(&text).unwrap(), written);
            prop_assert_eq!(DecimalAmount::deserialize(&json!(written)).unwrap(), written);
        }
    }

    #[test]
    fn invalid_amounts_are_rejected() {
        for text in ["-1", "0.000000001", "21000001", "null", r#""1""#] {
            assert!(serde_json::from_str::<DecimalAmount>(text).is_err(), "{text}");
        }
    }
}
