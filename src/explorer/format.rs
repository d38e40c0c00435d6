//! Formatting of times, numbers and untrusted bytes for display.

use quarry_core::primitives::unix_now;
use time::{Duration, OffsetDateTime};

const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;

/// Formats a Unix time in seconds as `2026-01-31 12:00:00 UTC`.
pub(super) fn utc(time: u32) -> String {
    let time = OffsetDateTime::UNIX_EPOCH + Duration::seconds(time.into());
    let (year, month, day) = time.to_calendar_date();
    let month = u8::from(month);
    let (hour, minute, second) = time.to_hms();
    format!("{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02} UTC")
}

/// Formats the time elapsed since `time` as `12 s`, `3 min`, `5 h` or `8 d`. Future times give
/// `now`.
pub(super) fn age(time: u32) -> String {
    match unix_now().saturating_sub(time.into()) {
        0 => "now".to_owned(),
        seconds if seconds < 2 * MINUTE => format!("{seconds} s"),
        seconds if seconds < 2 * HOUR => format!("{} min", seconds / MINUTE),
        seconds if seconds < 2 * DAY => format!("{} h", seconds / HOUR),
        seconds => format!("{} d", seconds / DAY),
    }
}

/// Formats a difficulty as `12.345678`, or as `4.657e-10` if it is too small for six decimals, as
/// on `regtest`.
pub(super) fn difficulty(difficulty: f64) -> String {
    if difficulty < 1e-4 { format!("{difficulty:.3e}") } else { format!("{difficulty:.6}") }
}

/// Renders miner-chosen bytes as printable ASCII, with a dot for every other byte. This removes
/// bidirectional overrides and invisible characters (U+202E, NUL). HTML is escaped separately, when
/// the page is rendered.
pub(super) fn readable(bytes: &[u8]) -> String {
    bytes
        .iter()
        .map(|&byte| if matches!(byte, b' '..=b'~') { char::from(byte) } else { '.' })
        .collect()
}

/// Disassembles any bytes in Esplora's notation, which names every push.
pub(super) fn asm(script: &[u8]) -> String {
    bitcoin::Script::from_bytes(script).to_asm_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utc_formats_boundary_dates() {
        assert_eq!(utc(0), "1970-01-01 00:00:00 UTC");
        assert_eq!(utc(951_782_399), "2000-02-28 23:59:59 UTC");
        assert_eq!(utc(951_782_400), "2000-02-29 00:00:00 UTC");
        assert_eq!(utc(1_231_006_505), "2009-01-03 18:15:05 UTC");
        assert_eq!(utc(u32::MAX), "2106-02-07 06:28:15 UTC");
    }

    #[test]
    fn small_difficulty_uses_scientific_notation() {
        assert_eq!(difficulty(12.345_678_9), "12.345679");
        assert_eq!(difficulty(4.656_542_373_906_925e-10), "4.657e-10");
    }

    #[test]
    fn hostile_bytes_become_dots() {
        assert_eq!(readable("a\u{202e}\0\n<b>".as_bytes()), "a.....<b>");
        assert_eq!(readable(&[0xff, 0x7f, b'~']), "..~");
    }
}
