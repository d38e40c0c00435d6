//! The ranges that `--set` takes: `1..6`, `0.1..0.45:0.05` and `10ms..50ms:10ms`.
//!
//! Numbers are scaled integers and not floats, so that a step of 0.1 gives exact decimal values.

use itertools::Itertools;
use quarry_core::util::units::Dimension;

use super::settings::MAX_SIMULATED_RUNS;

/// The largest power of ten in a number. With it, no arithmetic here overflows.
const MAX_EXPONENT: u32 = 18;
/// The decimals that a number keeps when it is converted to another unit.
const CONVERTED_DECIMALS: u32 = 6;

/// A decimal number with a unit, whose value is `digits / 10^decimals`.
#[derive(Clone, Copy)]
struct Quantity<'a> {
    digits: u128,
    decimals: u32,
    unit: &'a str,
}

impl<'a> Quantity<'a> {
    /// Parses a number with an optional exponent and unit, such as `2.5e3ms`.
    fn parse(text: &'a str) -> Option<Self> {
        let text = text.trim();
        let number = text.trim_end_matches(|c: char| c.is_alphabetic() || "%/".contains(c));
        let unit = &text[number.len()..];
        let number = number.trim_end();
        let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));

        let digits: u64 = format!("{whole}{fraction}").parse().ok()?;
        let decimals = fraction.len() as i64 - i64::from(exponent.parse::<i32>().ok()?);
        let power = u32::try_from(decimals.abs()).ok()?;
        if power > MAX_EXPONENT {
            return None;
        }
        let (digits, decimals) = match decimals {
            0.. => (digits, power),
            _ => (digits.checked_mul(10_u64.pow(power))?, 0),
        };
        Some(Self { digits: digits.into(), decimals, unit })
    }

    fn is_plain_integer(self) -> bool {
        self.decimals == 0 && self.unit.is_empty()
    }

    /// Returns the digits of the same value with more decimals.
    fn digits_with(self, decimals: u32) -> u128 {
        self.digits * 10_u128.pow(decimals - self.decimals)
    }

    /// Returns the shortest exact text.
    fn text(self) -> String {
        let scale = 10_u128.pow(self.decimals);
        let width = self.decimals as usize;
        let number = format!("{}.{:0width$}", self.digits / scale, self.digits % scale);
        number.trim_end_matches('0').trim_end_matches('.').to_owned() + self.unit
    }
}

/// A range of `count` values that starts at `first`. `step` is scaled like `first.digits`.
struct Range<'a> {
    first: Quantity<'a>,
    step: u128,
    count: u128,
}

/// Parses `FIRST..LAST` or `FIRST..LAST:STEP`. Returns `None` if the text does not look like a
/// range, which needs a number on either side of `..`. Returns `Some(Err(reason))` if it looks like
/// a range but is invalid.
fn parse(text: &str) -> Option<Result<Range<'_>, &'static str>> {
    let (first, rest) = text.split_once("..")?;
    let (last, step) = match rest.split_once(':') {
        Some((last, step)) => (last, Some(step)),
        None => (rest, None),
    };
    Some(range(Quantity::parse(first)?, Quantity::parse(last)?, step))
}

/// Returns the range between two numbers, or the reason why there is none.
fn range<'a>(
    mut first: Quantity<'a>,
    last: Quantity<'a>,
    step: Option<&'a str>,
) -> Result<Range<'a>, &'static str> {
    let step = match step {
        Some(step) => step,
        None if first.is_plain_integer() && last.is_plain_integer() => "1",
        None => return Err("it needs a step, as in 0.1..0.5:0.1 or 10ms..50ms:10ms"),
    };
    let step = Quantity::parse(step)
        .filter(|step| step.digits > 0)
        .ok_or("its step must be a number above 0")?;
    // Zero needs no unit.
    if first.digits == 0 && first.unit.is_empty() {
        first.unit = step.unit;
    }
    let [first, last, step] = in_one_unit([first, last, step])
        .ok_or("its start, end and step must have units of the same kind")?;

    let decimals = first.decimals.max(last.decimals).max(step.decimals);
    let first = Quantity { digits: first.digits_with(decimals), decimals, unit: first.unit };
    let step = step.digits_with(decimals);
    let length =
        last.digits_with(decimals).checked_sub(first.digits).ok_or("its end is below its start")?;
    let steps = length.checked_div(step).ok_or("its step is too small")?;
    Ok(Range { first, step, count: steps + 1 })
}

/// Converts quantities with different units to a common one. Returns `None` if they measure
/// different things.
fn in_one_unit(mut quantities: [Quantity<'_>; 3]) -> Option<[Quantity<'_>; 3]> {
    if quantities.iter().map(|quantity| quantity.unit).all_equal() {
        return Some(quantities);
    }
    let (dimension, values) = Dimension::parse_all(&quantities.map(Quantity::text))?;
    let (unit, unit_size) = dimension.unit(0.0);
    let scale = f64::from(10_u32.pow(CONVERTED_DECIMALS));
    for (quantity, value) in quantities.iter_mut().zip(values) {
        let digits = (value / unit_size * scale).round() as u128;
        *quantity = Quantity { digits, decimals: CONVERTED_DECIMALS, unit };
    }
    Some(quantities)
}

/// Adds the values of a range to `values`. Any other text is one value.
pub fn expand(text: &str, values: &mut Vec<String>) -> Result<(), String> {
    let Some(Ok(Range { first, step, count })) = parse(text) else {
        values.push(text.to_owned());
        return Ok(());
    };
    if values.len() as u128 + count > MAX_SIMULATED_RUNS as u128 {
        return Err(format!(
            "a key can have at most {MAX_SIMULATED_RUNS} values; give {text} a larger step"
        ));
    }
    let value = |index| Quantity { digits: first.digits + index * step, ..first };
    values.extend((0..count).map(|index| value(index).text()));
    Ok(())
}

/// Explains why a text that looks like a range is not one.
pub(super) fn mistake(text: &str) -> Option<String> {
    let reason = parse(text)?.err()?;
    Some(format!("{text} is not a range, because {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(text: &str) -> String {
        let mut values = Vec::new();
        expand(text, &mut values).unwrap();
        values.join(" ")
    }

    #[test]
    fn range_includes_its_end_and_has_exact_decimals() {
        for (text, expected) in [
            ("0.1..0.45:0.05", "0.1 0.15 0.2 0.25 0.3 0.35 0.4 0.45"),
            ("1..6", "1 2 3 4 5 6"),
            ("0..1:0.5", "0 0.5 1"),
            ("10..35:10", "10 20 30"),
            ("7..7", "7"),
            ("1e5..3e5:1e5", "100000 200000 300000"),
            ("1e-3..2e-3:5e-4", "0.001 0.0015 0.002"),
            ("10ms..30ms:10ms", "10ms 20ms 30ms"),
            ("0 .. 20 ms : 10 ms", "0ms 10ms 20ms"),
            ("500ms..1.5s:500ms", "500ms 1000ms 1500ms"),
            ("500kB..1.5MB:500kB", "500kB 1000kB 1500kB"),
            ("500kbit..1Mbps:0.5mbit", "500kbit/s 1000kbit/s"),
            ("1MB/s..2MB/s:1MB/s", "1MB/s 2MB/s"),
            ("10%..30%:10%", "10% 20% 30%"),
            ("0.1..30%:10%", "0.1 0.2 0.3"),
            ("1mbit..2mbit:0.5mbit", "1mbit 1.5mbit 2mbit"),
        ] {
            assert_eq!(values(text), expected);
        }
    }

    #[test]
    fn other_text_with_two_dots_stays_one_value() {
        for text in ["a..b", "wait...", "../x", "1..", "..", "random:4", "1e99..2e99"] {
            assert_eq!((values(text).as_str(), mistake(text)), (text, None));
        }
        for (text, reason) in [
            ("0.1..0.5", "needs a step"),
            ("1ms..5ms", "needs a step"),
            ("5..1", "below its start"),
            ("1..5:0", "above 0"),
            ("1..5:-1", "above 0"),
            ("10ms..50ms:10", "same kind"),
            ("1kB..1mbit:1kbit", "same kind"),
        ] {
            assert_eq!(values(text), text);
            assert!(mistake(text).unwrap().contains(reason), "{text}");
        }
    }

    #[test]
    fn range_with_too_many_values_is_rejected_without_building_them() {
        for text in ["0..100000", "0..1e18:1e-18"] {
            assert!(expand(text, &mut Vec::new()).unwrap_err().contains("100000"));
        }
    }
}
