//! Human-readable formatting of durations, sizes, rates and counts.

use std::fmt::Display;
use std::path::Path;

// Units of time, in seconds.
const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;

/// Formats seconds as `5 s`, `3 min 20 s`, `2 h 5 min` or `3 d 4 h`.
pub fn duration(seconds: u64) -> String {
    let minutes = seconds / MINUTE;
    let hours = seconds / HOUR;
    let days = seconds / DAY;
    match seconds {
        0..MINUTE => format!("{seconds} s"),
        MINUTE..HOUR => format!("{minutes} min {} s", seconds % 60),
        HOUR..DAY => format!("{hours} h {} min", minutes % 60),
        _ => format!("{days} d {} h", hours % 24),
    }
}

/// Formats the age of a block timestamp. A timestamp up to a minute ahead counts as age 0, to allow
/// for clock skew between miners; a later one is shown as in the future.
pub fn age(time: u32, now: u64) -> String {
    let time = u64::from(time);
    match time.saturating_sub(now) {
        0..=MINUTE => format!("{} old", duration(now.saturating_sub(time))),
        ahead => format!("{} in the future", duration(ahead)),
    }
}

/// Formats hashes per second as `950 H/s` or `1.23 MH/s`.
pub fn hash_rate(rate: f64) -> String {
    with_prefix(rate.max(0.0), "H/s", 2)
}

/// Formats a size as `950 B`, `1.2 kB` or `34.5 MB`.
pub fn bytes(count: u64) -> String {
    // Any precision lost in the conversion is far below the one decimal that is shown.
    with_prefix(count as f64, "B", 1)
}

/// Formats a value with an SI prefix and `decimals`, or as a whole number if it needs no prefix.
fn with_prefix(mut value: f64, unit: &str, decimals: usize) -> String {
    let prefixes = ["", "k", "M", "G", "T"];
    let mut index = 0;
    while value >= 1000.0 && index + 1 < prefixes.len() {
        value /= 1000.0;
        index += 1;
    }
    let decimals = if index == 0 { 0 } else { decimals };
    format!("{value:.decimals$} {}{unit}", prefixes[index])
}

/// Formats a count with a singular or plural noun, as in `1 block` or `2 blocks`.
pub fn count(number: impl Display, singular: &str) -> String {
    let number = number.to_string();
    let suffix = if number == "1" { "" } else { "s" };
    format!("{number} {singular}{suffix}")
}

/// Formats sorted numbers as ranges, as in `1-3, 5`.
pub fn ranges(numbers: &[u64]) -> String {
    let ranges: Vec<String> = numbers
        .chunk_by(|previous, next| previous + 1 == *next)
        .map(|run| match run {
            [first, .., last] => format!("{first}-{last}"),
            single => single[0].to_string(),
        })
        .collect();
    ranges.join(", ")
}

/// Returns the last 12 hex digits of a block hash. The leading digits are mostly zeros.
pub fn tail(hash: &str) -> &str {
    &hash[hash.len().saturating_sub(12)..]
}

/// Shortens a peer ID to its last 6 characters, because all IDs have the same prefix.
pub fn peer_id(id: &str) -> String {
    let suffix = id.get(id.len().saturating_sub(6)..).unwrap_or(id);
    format!("…{suffix}")
}

/// Formats a number with `decimals` decimals, or with more if it needs them for `digits` significant
/// digits. A very small number gets an exponent.
pub fn significant(value: f64, decimals: usize, digits: usize) -> String {
    /// Numbers with this many leading zeros, which are below 1e-6, get an exponent.
    const MIN_ZEROS_FOR_EXPONENT: usize = 7;
    let scientific = format!("{value:.*e}", digits - 1);
    // A negative exponent is the number of leading zeros, including the one before the point.
    let leading_zeros: Option<usize> =
        scientific.split_once("e-").and_then(|(_, exponent)| exponent.parse().ok());
    match leading_zeros {
        Some(MIN_ZEROS_FOR_EXPONENT..) => scientific,
        Some(zeros) => format!("{value:.*}", decimals.max(digits + zeros - 1)),
        None => format!("{value:.decimals$}"),
    }
}

/// Quotes a path, if necessary, so that a POSIX shell reads it as one word.
pub fn shell_word(path: &Path) -> String {
    let text = path.display().to_string();
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "/._-+:@,=".contains(c);
    if !text.is_empty() && text.chars().all(is_safe) {
        text
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_formatted_with_units() {
        assert_eq!(duration(59), "59 s");
        assert_eq!(duration(200), "3 min 20 s");
        assert_eq!(duration(7_500), "2 h 5 min");
        assert_eq!(duration(86_400 * 3 + 4 * 3600), "3 d 4 h");
        let counts = [0_u64, 1, 2].map(|number| count(number, "block"));
        assert_eq!(counts, ["0 blocks", "1 block", "2 blocks"]);
        assert_eq!(ranges(&[1, 2, 3, 5]), "1-3, 5");
        assert_eq!(ranges(&[4]), "4");
        assert_eq!(bytes(950), "950 B");
        assert_eq!(bytes(34_512_000), "34.5 MB");
        assert_eq!(hash_rate(950.0), "950 H/s");
        assert_eq!(hash_rate(1_234_567.0), "1.23 MH/s");
        assert_eq!(hash_rate(f64::NAN), "0 H/s");
    }

    /// If the local clock is a day behind, the tip must not be shown as "0 s old".
    #[test]
    fn far_future_timestamp_is_shown_as_in_the_future() {
        assert_eq!(age(1_000, 1_005), "5 s old");
        assert_eq!(age(1_000, 940), "0 s old");
        assert_eq!(age(90_000, 3_600), "1 d 0 h in the future");
    }
}
