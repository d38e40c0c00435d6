//! Durations, sizes and bandwidths as users type them, such as `200ms` and `1mbit`.

use std::time::Duration;

use super::input::excerpt;

/// Sizes in bytes and bandwidths in bits per second must be below this value.
const QUANTITY_LIMIT: f64 = 1e15;

/// Duration units, each with its length in seconds.
const TIME_UNITS: [(&str, f64); 9] = [
    ("us", 1e-6),
    ("µs", 1e-6),
    ("ms", 1e-3),
    ("s", 1.0),
    ("sec", 1.0),
    ("m", 60.0),
    ("min", 60.0),
    ("h", 3600.0),
    ("d", 86_400.0),
];

/// Bandwidth units in bits per second. They are decimal, as in tc(8).
const BANDWIDTH_UNITS: [(&str, f64); 4] =
    [("gbit", 1e9), ("mbit", 1e6), ("kbit", 1e3), ("bit", 1.0)];

/// Size units in bytes.
const SIZE_UNITS: [(&str, f64); 7] = [
    ("b", 1.0),
    ("kb", 1e3),
    ("mb", 1e6),
    ("gb", 1e9),
    ("kib", 1_024.0),
    ("mib", 1_048_576.0),
    ("gib", 1_073_741_824.0),
];

/// Parses a number and a unit, with optional space between them. Only zero needs no unit.
fn parse_quantity(text: &str, units: &[(&str, f64)]) -> Option<f64> {
    let text = text.trim().to_lowercase();
    let unit = text.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    let number: f64 = text[..text.len() - unit.len()].parse().ok()?;
    match units.iter().find(|(name, _)| *name == unit.trim_start()) {
        Some((_, factor)) => Some(number * factor),
        None => (unit.is_empty() && number == 0.0).then_some(0.0),
    }
}

/// Parses a duration such as `200ms`, `1.5s` or `10m`.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let seconds = parse_quantity(text, &TIME_UNITS);
    let duration = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    duration.ok_or_else(|| {
        format!(
            "invalid duration '{}': expected a number and a unit, such as 200ms, 2s, 5m, 3h \
             or 1d",
            excerpt(text)
        )
    })
}

/// Parses a size such as `1MB` or `500 KiB`, and returns bytes.
pub fn parse_size(text: &str) -> Option<u64> {
    let bytes = parse_quantity(text, &SIZE_UNITS)?;
    (bytes < QUANTITY_LIMIT).then_some(bytes.round() as u64)
}

/// Parses a bandwidth such as `1mbit`, `56kbit/s`, `10 Mbps` or `1MB/s`, and returns bits per
/// second. In the last two forms, `b` is a bit and `B` a byte.
pub fn parse_bandwidth(text: &str) -> Result<u64, String> {
    let trimmed = text.trim();
    let per_second = trimmed.strip_suffix("/s").or(trimmed.strip_suffix("ps"));
    let bits = match per_second {
        // The size units serve for bits too: `parse_quantity` ignores case, so `10Mb` is 10^7.
        Some(bits) if bits.ends_with('b') => parse_quantity(bits, &SIZE_UNITS),
        Some(bytes) if bytes.ends_with('B') => {
            parse_quantity(bytes, &SIZE_UNITS).map(|size| 8.0 * size)
        }
        _ => parse_quantity(trimmed.trim_end_matches("/s"), &BANDWIDTH_UNITS),
    };
    match bits {
        Some(bits) if (1.0..QUANTITY_LIMIT).contains(&bits) => Ok(bits.round() as u64),
        _ => Err(format!(
            "invalid bandwidth '{}': expected a positive number and a unit, such as 56kbit, \
             10Mbps or 1MB/s",
            excerpt(text)
        )),
    }
}

/// What a quantity measures.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dimension {
    /// A number without a unit, such as a count or a share.
    Number,
    /// A duration.
    Seconds,
    /// A size.
    Bytes,
    /// A bandwidth.
    BitsPerSecond,
}

impl Dimension {
    /// Parses a quantity of this dimension. A number can be a percentage, and bytes need no unit.
    pub fn parse(self, text: &str) -> Option<f64> {
        let number = |text: &str| text.trim().parse::<f64>().ok();
        let value = match self {
            Self::Number => match text.trim().strip_suffix('%') {
                Some(percent) => number(percent)? / 100.0,
                None => number(text)?,
            },
            Self::Seconds => parse_duration(text).ok()?.as_secs_f64(),
            Self::Bytes => match number(text) {
                Some(bytes) => bytes,
                None => parse_size(text)? as f64,
            },
            Self::BitsPerSecond => parse_bandwidth(text).ok()? as f64,
        };
        (0.0..f64::INFINITY).contains(&value).then_some(value)
    }

    /// Returns the first dimension in which all `texts` are valid, and their values.
    pub fn parse_all(texts: &[impl AsRef<str>]) -> Option<(Self, Vec<f64>)> {
        let dimensions = [Self::Number, Self::Seconds, Self::Bytes, Self::BitsPerSecond];
        dimensions.into_iter().find_map(|dimension| {
            let values: Option<Vec<f64>> =
                texts.iter().map(|text| dimension.parse(text.as_ref())).collect();
            Some((dimension, values?))
        })
    }

    /// Returns the name and the size of a unit that suits values up to `max_value`.
    pub fn unit(self, max_value: f64) -> (&'static str, f64) {
        match self {
            Self::Number => ("", 1.0),
            Self::Seconds if max_value < 10.0 => ("ms", 1e-3),
            Self::Seconds => ("s", 1.0),
            Self::Bytes if max_value < 1e6 => ("kB", 1e3),
            Self::Bytes => ("MB", 1e6),
            Self::BitsPerSecond if max_value < 1e6 => ("kbit/s", 1e3),
            Self::BitsPerSecond => ("Mbit/s", 1e6),
        }
    }
}

/// Formats a duration so that [`parse_duration`] reads it back, to the microsecond.
pub fn format_duration(duration: Duration) -> String {
    let micros = duration.as_micros() as f64;
    if micros < 1e6 { format!("{}ms", micros / 1e3) } else { format!("{}s", micros / 1e6) }
}

/// Formats bits per second so that [`parse_bandwidth`] reads it back.
pub fn format_bandwidth(bits: u64) -> String {
    let bits = bits as f64;
    let unit = BANDWIDTH_UNITS.iter().find(|(_, factor)| bits >= *factor);
    let (name, factor) = unit.unwrap_or(&("bit", 1.0));
    format!("{}{name}", bits / factor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_need_a_unit_and_round_trip() {
        for (text, micros) in [
            ("200ms", 200_000),
            (" 1.5 S", 1_500_000),
            ("2m", 120_000_000),
            ("1.5d", 129_600_000_000),
            ("250us", 250),
            ("0", 0),
        ] {
            let duration = Duration::from_micros(micros);
            assert_eq!(parse_duration(text), Ok(duration), "{text}");
            assert_eq!(parse_duration(&format_duration(duration)), Ok(duration));
        }
        for text in
            ["", "200", "-1s", "ms", "1.2.3s", "1e400s", "2 weeks", &format!("{}h", "9".repeat(30))]
        {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn bandwidths_are_decimal_bits_and_round_trip() {
        for (text, bits) in [
            ("1mbit", 1_000_000),
            ("56 kbit/s", 56_000),
            ("1.5Gbit", 1_500_000_000),
            ("300bit", 300),
            ("10 Mbps", 10_000_000),
            ("56kb/s", 56_000),
            ("1MB/s", 8_000_000),
            ("2 KiB/s", 16_384),
        ] {
            assert_eq!(parse_bandwidth(text), Ok(bits), "{text}");
            assert_eq!(parse_bandwidth(&format_bandwidth(bits)), Ok(bits));
        }
        for text in ["0", "0mbit", "100", "1MB", "1MBPS", "ps", "fast"] {
            assert!(parse_bandwidth(text).is_err(), "{text}");
        }
    }
}
