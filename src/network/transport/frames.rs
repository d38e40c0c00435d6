//! Finds the Yamux frame headers in the bytes of one direction of a connection.
//!
//! Only the workarounds in `unread` and `go_away` need this.

/// Size of a frame header: version, type, flags (2), stream ID (4), length or error code (4).
const HEADER_LEN: usize = 12;
/// Type of a data frame, whose length field is the size of its body.
pub(super) const DATA: u8 = 0;
const WINDOW_UPDATE: u8 = 1;
/// Type of a GoAway frame, whose length field is an error code; 0 means normal termination.
pub(super) const GO_AWAY: u8 = 3;
/// The flag that opens a stream.
pub(super) const SYN: u8 = 1;
/// The flag that resets a stream.
const RST: u8 = 8;

/// A parsed Yamux frame header.
#[derive(Debug, Clone, Copy)]
pub(super) struct Header {
    kind: u8,
    flags: u8,
    pub(super) stream: u32,
    /// The size of the body in a data frame. Other frames use it for a value, such as an error
    /// code.
    length: u32,
}

impl Header {
    const fn parse(bytes: [u8; HEADER_LEN]) -> Self {
        // All defined flags are in the low byte.
        let [_version, kind, _, flags, id0, id1, id2, id3, length @ ..] = bytes;
        Self {
            kind,
            flags,
            stream: u32::from_be_bytes([id0, id1, id2, id3]),
            length: u32::from_be_bytes(length),
        }
    }

    pub(super) const fn body_len(self) -> usize {
        if self.kind == DATA { self.length as usize } else { 0 }
    }

    /// Whether Yamux resets the stream, and ignores the rest of this frame.
    pub(super) const fn is_reset(self) -> bool {
        self.flags & RST != 0
    }

    /// Whether the frame opens a stream.
    pub(super) const fn is_syn(self) -> bool {
        matches!(self.kind, DATA | WINDOW_UPDATE) && self.flags & SYN != 0
    }

    pub(super) const fn is_go_away_with_error(self) -> bool {
        self.kind == GO_AWAY && self.length != 0
    }
}

/// Incremental parser of Yamux frame boundaries.
#[derive(Debug, Default)]
pub(super) struct FrameParser {
    header: [u8; HEADER_LEN],
    /// Header bytes parsed so far.
    header_filled: usize,
    /// Body bytes remaining in the current frame.
    body_remaining: usize,
}

impl FrameParser {
    pub(super) const fn is_between_frames(&self) -> bool {
        self.header_filled == 0 && self.body_remaining == 0
    }

    /// Parses the next `bytes` of the connection, and calls `on_header` for each complete header.
    pub(super) fn feed(&mut self, mut bytes: &[u8], mut on_header: impl FnMut(Header)) {
        while let Some((first, rest)) = bytes.split_first() {
            if self.body_remaining > 0 {
                let skipped = self.body_remaining.min(bytes.len());
                self.body_remaining -= skipped;
                bytes = &bytes[skipped..];
                continue;
            }
            self.header[self.header_filled] = *first;
            self.header_filled += 1;
            bytes = rest;
            if self.header_filled == HEADER_LEN {
                self.header_filled = 0;
                let header = Header::parse(self.header);
                self.body_remaining = header.body_len();
                on_header(header);
            }
        }
    }
}
