//! Amounts in satoshis (1 coin = 10^8 satoshis).

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize};

use crate::util::input::excerpt;

/// Satoshis per coin.
pub const COIN: u64 = 100_000_000;

/// The maximum valid amount: 21 million coins (Bitcoin Core, `consensus/amount.h`).
pub const MAX_MONEY: u64 = 21_000_000 * COIN;

/// Decimal places in an amount of coins.
const DECIMALS: usize = 8;

/// An amount in satoshis, between 0 and [`MAX_MONEY`].
///
/// # Invariants
/// The value never exceeds [`MAX_MONEY`]. Arithmetic returns `None` if the result is out of range.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(transparent)]
pub struct Amount(u64);

/// The reason a number or string is not a valid amount.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AmountError {
    /// The number exceeds [`MAX_MONEY`].
    #[error("{units} satoshis exceeds the maximum supply of {MAX_MONEY}")]
    TooLarge {
        /// The number of satoshis.
        units: u64,
    },
    /// The string's value exceeds [`MAX_MONEY`].
    #[error("'{0}' exceeds the maximum supply of 21000000 coins")]
    TextTooLarge(String),
    /// The string starts with a minus sign.
    #[error("'{0}' is negative: expected an amount of coins such as 0.5")]
    Negative(String),
    /// The string has more than eight decimal places.
    #[error("'{0}' has more than 8 decimals: the smallest amount is 0.00000001")]
    TooManyDecimals(String),
    /// The string is not a decimal number.
    #[error("'{0}' is not an amount: expected coins as a decimal number such as 12 or 0.5")]
    NotANumber(String),
}

impl Amount {
    /// Zero satoshis.
    pub const ZERO: Self = Self(0);
    /// The maximum valid amount, [`MAX_MONEY`].
    pub const MAX: Self = Self(MAX_MONEY);

    /// Creates an amount of `units` satoshis.
    ///
    /// # Errors
    /// Returns [`AmountError::TooLarge`] above [`MAX_MONEY`].
    pub const fn from_units(units: u64) -> Result<Self, AmountError> {
        if units > MAX_MONEY {
            return Err(AmountError::TooLarge { units });
        }
        Ok(Self(units))
    }

    /// Returns the amount in satoshis.
    pub const fn units(self) -> u64 {
        self.0
    }

    /// Returns the sum, or `None` if it exceeds [`MAX_MONEY`].
    pub fn checked_add(self, other: Self) -> Option<Self> {
        Self::from_units(self.0.checked_add(other.0)?).ok()
    }

    /// Returns the difference, or `None` if it is negative.
    pub fn checked_sub(self, other: Self) -> Option<Self> {
        self.0.checked_sub(other.0).map(Self)
    }

    /// Returns the sum of `amounts`, or `None` if it exceeds [`MAX_MONEY`].
    pub fn checked_sum(amounts: impl IntoIterator<Item = Self>) -> Option<Self> {
        amounts.into_iter().try_fold(Self::ZERO, |sum, amount| sum.checked_add(amount))
    }

    /// Formats the amount in coins with eight decimal places (`50.00000000`), as in JSON results.
    pub fn to_decimal_string8(self) -> String {
        format!("{}.{:08}", self.0 / COIN, self.0 % COIN)
    }
}

impl fmt::Display for Amount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.to_decimal_string8();
        f.pad(text.trim_end_matches('0').trim_end_matches('.'))
    }
}

impl FromStr for Amount {
    type Err = AmountError;

    fn from_str(text: &str) -> Result<Self, AmountError> {
        if text.starts_with('-') {
            return Err(AmountError::Negative(excerpt(text)));
        }
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        let is_empty = whole.is_empty() && fraction.is_empty();
        let has_only_digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
        if is_empty || !has_only_digits(whole) || !has_only_digits(fraction) {
            return Err(AmountError::NotANumber(excerpt(text)));
        }
        let fraction = fraction.trim_end_matches('0');
        if fraction.len() > DECIMALS {
            return Err(AmountError::TooManyDecimals(excerpt(text)));
        }

        let satoshi_digits = format!("{whole}{fraction:0<DECIMALS$}");
        let too_large = || AmountError::TextTooLarge(excerpt(text));
        let units = satoshi_digits.parse().map_err(|_| too_large())?;
        Self::from_units(units).map_err(|_| too_large())
    }
}

impl<'de> Deserialize<'de> for Amount {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::from_units(u64::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

/// An output value as deserialized: any 64-bit number, not yet range-checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct UncheckedAmount(pub u64);

impl UncheckedAmount {
    /// Converts the value to a range-checked [`Amount`].
    ///
    /// # Errors
    /// Returns [`AmountError::TooLarge`] above [`MAX_MONEY`].
    pub const fn check(self) -> Result<Amount, AmountError> {
        Amount::from_units(self.0)
    }
}

impl From<Amount> for UncheckedAmount {
    fn from(amount: Amount) -> Self {
        Self(amount.units())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn invalid_strings_return_specific_errors() {
        for (text, error) in [
            ("-1", AmountError::Negative("-1".into())),
            ("0.123456789", AmountError::TooManyDecimals("0.123456789".into())),
            ("21000001", AmountError::TextTooLarge("21000001".into())),
            (
                "99999999999999999999999",
                AmountError::TextTooLarge("99999999999999999999999".into()),
            ),
            ("", AmountError::NotANumber(String::new())),
            (".", AmountError::NotANumber(".".into())),
            ("1e3", AmountError::NotANumber("1e3".into())),
            ("+1", AmountError::NotANumber("+1".into())),
            ("1.2.3", AmountError::NotANumber("1.2.3".into())),
        ] {
            assert_eq!(text.parse::<Amount>(), Err(error), "{text}");
        }
    }

    #[test]
    fn display_trims_trailing_zeros() {
        assert_eq!(Amount(50 * COIN).to_string(), "50");
        assert_eq!(Amount(COIN / 2).to_string(), "0.5");
        assert_eq!(Amount::ZERO.to_string(), "0");
        assert_eq!(".5".parse::<Amount>().unwrap(), Amount(COIN / 2));
    }

    proptest! {
        #[test]
        fn formatting_and_parsing_round_trip(units in 0..=MAX_MONEY) {
            let amount = Amount(units);
            prop_assert_eq!(amount.to_string().parse::<Amount>().unwrap(), amount);
            prop_assert_eq!(amount.to_decimal_string8().parse::<Amount>().unwrap(), amount);
        }
    }
}
