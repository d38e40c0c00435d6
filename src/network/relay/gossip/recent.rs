//! Blocks recently received or published by gossip.

use hashlink::LinkedHashSet;
use quarry_core::primitives::BlockHash;

use crate::wire::BlockGossip;

/// Cache size: far more than the blocks found during gossipsub's two-minute duplicate cache.
const MAX_RECENT: usize = 512;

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
}

impl RecentBlocks {
    /// Records an announcement. Returns true if this form of the block is new.
    pub(crate) fn insert(&mut self, hash: BlockHash, form: Form) -> bool {
        let is_new = self.announced.replace((hash, form)).is_none();
        if self.announced.len() > MAX_RECENT {
            self.announced.pop_front();
        }
        is_new
    }

    /// Whether the block was announced in any form.
    pub(crate) fn contains(&self, hash: &BlockHash) -> bool {
        [Form::Whole, Form::Compact, Form::Header]
            .into_iter()
            .any(|form| self.announced.contains(&(*hash, form)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_announcement_form_is_new_once() {
        let mut recent = RecentBlocks::default();
        let hash = BlockHash::from_bytes([1; 32]);
        assert!(!recent.contains(&hash));
        assert!(recent.insert(hash, Form::Header));
        assert!(recent.contains(&hash));
        assert!(recent.insert(hash, Form::Whole));
        assert!(!recent.insert(hash, Form::Whole));
        assert!(!recent.insert(hash, Form::Header));
        for i in 0..2_000_u32 {
            let mut bytes = [2; 32];
            bytes[..4].copy_from_slice(&i.to_le_bytes());
            recent.insert(BlockHash::from_bytes(bytes), Form::Whole);
        }
        assert_eq!(recent.announced.len(), MAX_RECENT);
    }
}
