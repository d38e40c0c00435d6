//! Blocks recently received or published by gossip.

use std::time::Duration;

use hashlink::LinkedHashSet;
use quarry_core::primitives::BlockHash;

use crate::network::limits::TINY_BLOCK;
use crate::wire::BlockGossip;

/// Cache size: far more than the blocks found during gossipsub's two-minute duplicate cache.
const MAX_RECENT: usize = 512;
/// Time allowed for an announcement to be encoded and handed to the connections.
const MIN_SENDING_TIME: Duration = Duration::from_millis(50);
/// Sending time of one byte at 200 kbit/s.
const BYTE_TIME: Duration = Duration::from_micros(40);
/// Longest time allowed for sending an announcement. A mesh peer that gossip has missed learns of the
/// block this much later.
const MAX_SENDING_TIME: Duration = Duration::from_secs(3);

/// The form of a block announcement. Each form is relayed once per block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Form {
    /// The full block.
    Whole,
    /// A compact block. Short IDs depend on a nonce, so one block can have many such messages.
    Compact,
    /// The header only.
    Header,
}

/// The encoded announcement of a block.
#[derive(Debug)]
pub(crate) struct Announcement {
    pub(crate) hash: BlockHash,
    pub(crate) form: Form,
    pub(crate) data: Vec<u8>,
}

impl Announcement {
    pub(crate) fn new(hash: BlockHash, message: &BlockGossip) -> Self {
        let (form, data) = (Form::of(message), message.encode());
        Self { hash, form, data }
    }
}

impl Form {
    /// The form of an announcement.
    pub(crate) fn of(message: &BlockGossip) -> Self {
        match message {
            BlockGossip::Whole(_) => Self::Whole,
            BlockGossip::Compact(_) => Self::Compact,
            BlockGossip::Header(_) => Self::Header,
        }
    }
}

/// A bounded FIFO cache of block announcements.
#[derive(Debug, Default)]
pub(crate) struct RecentBlocks {
    announced: LinkedHashSet<(BlockHash, Form)>,
    sent_at: Duration,
    /// When the blocks that we have published in full would have left a slow link, one after another.
    backlog_ends: Duration,
}

impl RecentBlocks {
    /// Records an announcement. Returns true if this form of the block is new.
    pub(crate) fn note(&mut self, hash: BlockHash, form: Form) -> bool {
        let is_new = self.announced.replace((hash, form)).is_none();
        if self.announced.len() > MAX_RECENT {
            self.announced.pop_front();
        }
        is_new
    }

    /// Records that we start to send an announcement of `bytes`.
    pub(crate) fn note_sending(&mut self, now: Duration, bytes: usize) {
        let sent_at = now + (MIN_SENDING_TIME + sending_time(bytes)).min(MAX_SENDING_TIME);
        self.sent_at = self.sent_at.max(sent_at);
    }

    /// Returns whether a block of `bytes` may be published in full, and if so counts it.
    ///
    /// A peer cannot see the blocks that are queued for it. If they take longer than our status
    /// waits, it downloads them too.
    pub(crate) fn try_publish_in_full(&mut self, now: Duration, bytes: usize) -> bool {
        if bytes <= TINY_BLOCK {
            return true;
        }
        let ends = self.backlog_ends.max(now) + sending_time(bytes);
        let fits = ends <= now + MAX_SENDING_TIME;
        if fits {
            self.backlog_ends = ends;
        }
        fits
    }

    /// When the announcements have probably been sent. A status that overtook one would make the
    /// peer download a block that is already on its way.
    pub(crate) const fn sent_at(&self) -> Duration {
        self.sent_at
    }

    /// Whether the block was announced in any form.
    pub(crate) fn contains(&self, hash: &BlockHash) -> bool {
        [Form::Whole, Form::Compact, Form::Header]
            .into_iter()
            .any(|form| self.announced.contains(&(*hash, form)))
    }
}

fn sending_time(bytes: usize) -> Duration {
    BYTE_TIME.saturating_mul(u32::try_from(bytes).unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::testing::ms;
    use crate::wire::limits::MAX_GOSSIP_BLOCK;

    #[test]
    fn blocks_are_published_in_full_only_as_fast_as_a_slow_link_sends_them() {
        let mut recent = RecentBlocks::default();
        assert!(recent.try_publish_in_full(ms(0), 50_000));
        assert!(!recent.try_publish_in_full(ms(999), 50_000));
        assert!(recent.try_publish_in_full(ms(1_000), 50_000));
        assert!(!recent.try_publish_in_full(ms(1_000), TINY_BLOCK + 1));
        assert!(recent.try_publish_in_full(ms(1_000), TINY_BLOCK));
        assert!(recent.try_publish_in_full(ms(4_000), MAX_GOSSIP_BLOCK));
    }

    #[test]
    fn each_announcement_form_is_new_once() {
        let mut recent = RecentBlocks::default();
        let hash = BlockHash::from_bytes([1; 32]);
        assert!(!recent.contains(&hash));
        assert!(recent.note(hash, Form::Header));
        assert!(recent.contains(&hash));
        assert!(recent.note(hash, Form::Whole));
        assert!(!recent.note(hash, Form::Whole));
        assert!(!recent.note(hash, Form::Header));
        for i in 0..2_000_u32 {
            let mut bytes = [2; 32];
            bytes[..4].copy_from_slice(&i.to_le_bytes());
            recent.note(BlockHash::from_bytes(bytes), Form::Whole);
        }
        assert_eq!(recent.announced.len(), MAX_RECENT);
    }
}
