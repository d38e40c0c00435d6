//! Keeps blocks and transactions in the order in which they have arrived.
//!
//! The two kinds are validated separately. If a block overtook earlier transactions, they would be
//! missing from the mempool, here and at the next node. A transaction that overtook an earlier
//! block could be invalid without it.

use std::collections::VecDeque;
use std::time::Duration;

use libp2p::PeerId;
use libp2p::gossipsub::MessageId;

/// Longest wait for the other kind. A flood of transactions can delay a block by this much at each
/// hop. With a shorter wait, blocks would overtake the full batches of a busy chain.
const MAX_WAIT: Duration = Duration::from_millis(100);
/// Maximum waiting messages, each of up to 512 KiB. One more ends the wait of the oldest.
const MAX_WAITING: usize = 32;

/// What a gossip message carries, according to its topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Block,
    Transactions,
}

/// A gossip message whose validation has not begun.
#[derive(Debug)]
pub(crate) struct Incoming {
    pub(crate) kind: Kind,
    pub(crate) source: PeerId,
    pub(crate) id: MessageId,
    pub(crate) data: Vec<u8>,
}

/// The waiting messages with their deadlines, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Inbox {
    queue: VecDeque<(Duration, Incoming)>,
}

impl Inbox {
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub(crate) fn push(&mut self, now: Duration, message: Incoming) {
        self.queue.push_back((now + MAX_WAIT, message));
    }

    /// Removes the oldest message, unless its kind `must_wait`. The wait ends at the message's
    /// deadline, or when the inbox is full.
    pub(crate) fn pop(
        &mut self,
        now: Duration,
        must_wait: impl FnOnce(Kind) -> bool,
    ) -> Option<Incoming> {
        let (deadline, oldest) = self.queue.front()?;
        let can_wait = self.queue.len() <= MAX_WAITING && now < *deadline;
        if can_wait && must_wait(oldest.kind) {
            return None;
        }
        self.queue.pop_front().map(|(_, message)| message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::ms;

    fn message(kind: Kind) -> Incoming {
        Incoming { kind, source: PeerId::random(), id: MessageId::new(&[]), data: Vec::new() }
    }

    #[test]
    fn later_messages_stay_behind_a_waiting_one_until_its_deadline() {
        let mut inbox = Inbox::default();
        inbox.push(ms(0), message(Kind::Block));
        inbox.push(ms(1), message(Kind::Transactions));
        let mut pop = |now| inbox.pop(now, |kind| kind == Kind::Block).map(|it| it.kind);
        assert_eq!(pop(MAX_WAIT - ms(1)), None);
        assert_eq!(pop(MAX_WAIT), Some(Kind::Block));
        assert_eq!(pop(MAX_WAIT), Some(Kind::Transactions));
    }

    #[test]
    fn full_inbox_ends_the_oldest_wait() {
        let mut inbox = Inbox::default();
        for count in 1..=2 * MAX_WAITING {
            inbox.push(ms(0), message(Kind::Transactions));
            assert_eq!(inbox.pop(ms(0), |_| true).is_some(), count > MAX_WAITING);
        }
    }
}
