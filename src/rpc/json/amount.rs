//! Converts amounts to and from JSON as exact decimals, never through floating point.

use quarry_core::primitives::{Amount, AmountError};
use quarry_core::util::input::excerpt;
use serde_json::{Number, Value};

/// Largest accepted exponent in scientific notation. Valid amounts span 1e-8 to 21e6, so this
/// leaves ample margin for padding zeros.
const MAX_EXPONENT: u32 = 40;
/// Longest accepted mantissa in scientific notation, in bytes.
const MAX_MANTISSA_LEN: usize = 64;

/// Converts satoshis to an amount, capped at `MAX_MONEY`.
pub(crate) fn capped_amount(units: u64) -> Amount {
    Amount::from_units(units).unwrap_or(Amount::MAX)
}

/// Formats an amount as a JSON number of coins with eight decimals.
pub(crate) fn amount(amount: Amount) -> Value {
    let text = amount.to_decimal_string8();
    let number: Number = text.parse().expect("a decimal string is a valid JSON number");
    Value::Number(number)
}

/// Formats a signed satoshi count as a JSON number of coins with eight decimals.
pub(crate) fn signed_amount(units: i128) -> Value {
    let magnitude = capped_amount(u64::try_from(units.unsigned_abs()).unwrap_or(u64::MAX));
    let sign = if units < 0 { "-" } else { "" };
    let number: Number = format!("{sign}{}", magnitude.to_decimal_string8())
        .parse()
        .expect("a signed decimal string is a valid JSON number");
    Value::Number(number)
}

/// Parses an amount in coins, as a plain decimal or in the scientific notation (`1e-8`) that some
/// clients emit.
///
/// # Errors
/// The text is not a number, or the number is not a valid [`Amount`].
pub(crate) fn parse_amount(text: &str) -> Result<Amount, AmountError> {
    let Some((mantissa, exponent)) = text.split_once(['e', 'E']) else {
        return text.parse();
    };
    let not_a_number = || AmountError::NotANumber(excerpt(text));
    let exponent: i32 = exponent.parse().map_err(|_| not_a_number())?;
    if exponent.unsigned_abs() > MAX_EXPONENT || mantissa.len() > MAX_MANTISSA_LEN {
        return Err(not_a_number());
    }
    shift_decimal_point(mantissa, exponent).ok_or_else(not_a_number)?.parse()
}

/// Shifts the decimal point by `digits_right` positions (left if negative). Returns `None` if
/// `mantissa` is not a decimal number.
fn shift_decimal_point(mantissa: &str, digits_right: i32) -> Option<String> {
    let (sign, digits) = match mantissa.strip_prefix('-') {
        Some(digits) => ("-", digits),
        None => ("", mantissa),
    };
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let is_digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    if whole.is_empty() || !is_digits(whole) || !is_digits(fraction) {
        return None;
    }
    let count = usize::try_from(digits_right.unsigned_abs()).ok()?;
    let zeros = "0".repeat(count);
    let shifted = if digits_right >= 0 {
        let padded = format!("{fraction}{zeros}");
        let (left, right) = padded.split_at(count);
        format!("{sign}{whole}{left}.{right}")
    } else {
        let padded = format!("{zeros}{whole}");
        let (left, right) = padded.split_at(padded.len() - count);
        format!("{sign}{left}.{right}{fraction}")
    };
    Some(shifted)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use quarry_core::primitives::MAX_MONEY;

    use super::*;

    #[test]
    fn scientific_notation_is_exact() {
        for (text, units) in [
            ("1e-8", 1),
            ("1E0", 100_000_000),
            ("1.5e+1", 1_500_000_000),
            ("0.5e1", 500_000_000),
            ("21e6", MAX_MONEY),
            ("100000000e-8", 100_000_000),
            ("0e40", 0),
            ("12", 1_200_000_000),
            ("0.00000001", 1),
        ] {
            assert_eq!(parse_amount(text).map(Amount::units), Ok(units), "{text}");
        }
        for text in [
            "1e-9",
            "1e",
            "e1",
            "1e99999999999",
            "1e-2147483648",
            "-1e0",
            "1e1e1",
            "0x1",
            "NaN",
            "1e400",
            ".e1",
            "2.1e7x",
            "22e6",
        ] {
            assert!(parse_amount(text).is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn every_amount_round_trips_through_json(units in 0..=MAX_MONEY) {
            let before = Amount::from_units(units).expect("in range");
            let text = serde_json::to_string(&amount(before)).expect("a number is JSON");
            let read: Value = serde_json::from_str(&text).expect("just written");
            prop_assert_eq!(parse_amount(&read.to_string()), Ok(before));
            prop_assert_eq!(text.split_once('.').map(|(_, decimals)| decimals.len()), Some(8));
        }
    }
}
