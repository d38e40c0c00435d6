//! Distinguishes a congested link from a dead or silent one, by the bytes that it carries.
//!
//! Yamux interleaves streams in frames of 16 KiB. On a slow link, a ping or a small response waits
//! for several frames of a large message, which can exceed its timeout.

use std::time::Duration;

use crate::transport::ByteCounts;

/// How long after its last byte a peer counts as alive. This exceeds the 20 s between the pings of
/// a peer whose pings time out, and is below the 30 s after which our second ping has failed.
const ALIVE_TIME: Duration = Duration::from_secs(25);
/// Bytes between two samples that show a large message in transit: half a frame.
const BUSY_BYTES: u64 = 8 << 10;
/// How long a link counts as busy after a large message: the longest timeout of a request.
const BUSY_TIME: Duration = Duration::from_secs(30);

/// When the link to one peer last carried data.
#[derive(Debug, Default)]
pub(crate) struct LinkActivity {
    /// The peer's byte counters at the previous sample.
    counts: ByteCounts,
    alive_until: Duration,
    busy_until: Duration,
}

impl LinkActivity {
    /// Records the peer's byte counters. Call this a few times per second.
    pub(crate) fn sample(&mut self, now: Duration, counts: ByteCounts) {
        let old = std::mem::replace(&mut self.counts, counts);
        let received = counts.received.saturating_sub(old.received);
        let sent = counts.sent.saturating_sub(old.sent);
        if received > 0 {
            self.alive_until = now + ALIVE_TIME;
        }
        if received.max(sent) >= BUSY_BYTES {
            self.busy_until = now + BUSY_TIME;
        }
    }

    /// Whether anything has arrived from the peer recently.
    pub(crate) fn is_alive(&self, now: Duration) -> bool {
        now < self.alive_until
    }

    /// Whether a large message may have held up a request that has just timed out.
    pub(crate) fn is_busy(&self, now: Duration) -> bool {
        now < self.busy_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::ms;

    fn counts(received: u64, sent: u64) -> ByteCounts {
        ByteCounts { received, sent, ..ByteCounts::default() }
    }

    #[test]
    fn only_received_bytes_show_that_a_peer_is_alive() {
        let mut link = LinkActivity::default();
        link.sample(ms(0), counts(32, 0));
        link.sample(ms(20_000), counts(32, 1 << 20));
        assert!(link.is_alive(ms(24_000)));
        assert!(!link.is_alive(ms(30_000)));
    }

    #[test]
    fn only_large_messages_make_a_link_busy() {
        let mut link = LinkActivity::default();
        link.sample(ms(0), counts(500, 500));
        assert!(!link.is_busy(ms(0)));
        link.sample(ms(500), counts(500 + (16 << 10), 500));
        link.sample(ms(1_000), counts(600 + (16 << 10), 600));
        assert!(link.is_busy(ms(30_000)));
        assert!(!link.is_busy(ms(30_500)));
    }
}
