//! The cursor with which a client follows a wallet's payments. Clients store its text, so later
//! releases must read it.

use std::fmt;

use itertools::Itertools;
use quarry_core::primitives::BlockHash;

/// What a client knows of a wallet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cursor {
    /// The hash and height of the tip as of which the client knows the confirmed payments.
    pub(super) block: (BlockHash, u32),
    /// The number of confirmations up to which the client has been notified of each new one.
    pub(super) confirmations: u32,
    /// The number of imported descriptors.
    pub(super) imports: usize,
    /// The end of the wallet's history file when the cursor was made.
    pub(super) history: HistoryEnd,
    /// The last change of an unconfirmed payment, or the last reorg, that the client knows.
    pub(super) position: LogPosition,
    /// The height at which the next page begins, if the last list was cut short.
    pub(super) next_height: Option<u32>,
}

/// Identifies the part of a wallet's history that a cursor includes, on one network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct HistoryEnd {
    /// The length of that part in bytes.
    pub(super) length: u64,
    /// A hash of the end of that part and of the chain ID. It exposes a cursor that belongs to
    /// another wallet or network.
    pub(super) digest: u64,
}

/// A position in a [`ChangeLog`](super::ChangeLog).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogPosition {
    /// The log's random ID.
    pub(super) log: u64,
    /// The number of the last change.
    pub(super) change: u64,
}

/// From where a client wants the changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Since {
    /// From the wallet's first payment.
    Start,
    /// From the present, without any earlier change.
    Now,
    /// From where an earlier response has ended.
    Cursor(Cursor),
}

impl Since {
    /// Reads an empty text, `now` or a cursor.
    pub fn parse(text: &str) -> Option<Self> {
        let mut fields = match text.trim() {
            "" => return Some(Self::Start),
            "now" => return Some(Self::Now),
            text => text.split('-'),
        };
        let [height, hash, confirmations, imports, length, digest, log, change] =
            fields.next_array()?;
        let next_height = fields.at_most_one().ok()?;
        Some(Self::Cursor(Cursor {
            block: (hash.parse().ok()?, height.parse().ok()?),
            confirmations: confirmations.parse().ok()?,
            imports: imports.parse().ok()?,
            history: HistoryEnd {
                length: length.parse().ok()?,
                digest: u64::from_str_radix(digest, 16).ok()?,
            },
            position: LogPosition {
                log: u64::from_str_radix(log, 16).ok()?,
                change: change.parse().ok()?,
            },
            next_height: next_height.map(str::parse).transpose().ok()?,
        }))
    }
}

impl Cursor {
    /// Returns the height of `block`.
    pub(super) const fn height(&self) -> u32 {
        let (_, height) = self.block;
        height
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { block: (hash, height), confirmations, imports, .. } = self;
        let HistoryEnd { length, digest } = self.history;
        let LogPosition { log, change } = self.position;
        write!(
            f,
            "{height}-{hash}-{confirmations}-{imports}-{length}-{digest:x}-{log:x}-{change}"
        )?;
        match self.next_height {
            Some(next_height) => write!(f, "-{next_height}"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_cursor_keeps_its_meaning() {
        let text = format!("12-{}-3-2-4096-ab-cd-7", "11".repeat(32));
        let cursor = Cursor {
            block: (BlockHash::from_bytes([0x11; 32]), 12),
            confirmations: 3,
            imports: 2,
            history: HistoryEnd { length: 4096, digest: 0xab },
            position: LogPosition { log: 0xcd, change: 7 },
            next_height: None,
        };
        assert_eq!(cursor.to_string(), text);
        assert_eq!(Since::parse(&format!("{text}\r\n")), Some(Since::Cursor(cursor)));
        let in_list = Cursor { next_height: Some(5), ..cursor };
        assert_eq!(in_list.to_string(), format!("{text}-5"));
        assert_eq!(Since::parse(&in_list.to_string()), Some(Since::Cursor(in_list)));
        let [empty, long] = ["-", "-5-1"].map(|end| format!("{text}{end}"));
        for invalid in ["12", &text[..text.len() - 1], &empty, &long, "é"] {
            assert_eq!(Since::parse(invalid), None, "{invalid}");
        }
    }
}
