//! The messages in flight, in the order of their arrival.
//!
//! In a flood, most messages bring a block that another message brings earlier. Such a message is
//! only noted in a list, which is much cheaper than the heap. It is scheduled after all if the links
//! change, because the earlier message may then be lost.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::time::{Micros, NEVER};

/// The blocks for which each node's first message is remembered. One more in flight only costs time.
const SLOTS: usize = 2;
/// The list of late messages is not cleaned while it is shorter than this.
const MIN_LATE: usize = 256;
const ROUTE_BITS: u32 = 29;

#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::FromRepr)]
#[repr(u8)]
pub(super) enum Kind {
    /// A new block.
    Announcement,
    /// The sender's tip, after the links have changed.
    Status,
    /// The sender has the headers up to a block, and requests the blocks.
    Request,
    /// A block with the ancestors that the receiver lacks.
    Blocks,
    /// A block that a strategy hands over. It uses no link.
    Carried,
    Payment,
}

/// One message. Its bits are its time and then its content, so simultaneous messages have an order
/// that does not depend on when they were sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Message(u128);

impl Message {
    const NONE: Self = Self(u128::MAX);

    /// `item` is a block or a payment. `route` is the receiver's link to the sender, or the receiver
    /// of a carried block.
    pub(super) const fn new(time: Micros, item: usize, kind: Kind, route: usize) -> Self {
        let content = (item as u64) << 32 | (kind as u64) << ROUTE_BITS | route as u64;
        Self((time as u128) << 64 | content as u128)
    }

    pub(super) const fn time(self) -> Micros {
        (self.0 >> 64) as Micros
    }

    pub(super) const fn item(self) -> usize {
        (self.0 >> 32) as u32 as usize
    }

    pub(super) fn kind(self) -> Kind {
        Kind::from_repr((self.0 as u32 >> ROUTE_BITS) as u8).expect("the bits came from a kind")
    }

    pub(super) const fn route(self) -> usize {
        (self.0 as u32 & ((1 << ROUTE_BITS) - 1)) as usize
    }
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    heap: BinaryHeap<Reverse<Message>>,
    /// For each node, the first scheduled announcement of some recent blocks.
    first: Vec<[Message; SLOTS]>,
    /// The announcements that arrive after such a first one. Some of them have arrived already.
    late: Vec<Message>,
    /// The length at which those are removed.
    late_limit: usize,
}

impl Queue {
    pub(super) fn next_time(&self) -> Micros {
        self.heap.peek().map_or(NEVER, |first| first.0.time())
    }

    /// Takes the next message if it arrives at `now`.
    pub(super) fn pop(&mut self, now: Micros) -> Option<Message> {
        (self.next_time() == now)
            .then(|| self.heap.pop())
            .flatten()
            .map(|first| first.0)
    }

    pub(super) fn push(&mut self, message: Message) {
        self.heap.push(Reverse(message));
    }

    /// Schedules an announcement for a node that will accept the first one of that block. It takes the
    /// place of any other as the first.
    pub(super) fn push_first(&mut self, message: Message, receiver: usize) {
        self.first[receiver][message.item() % SLOTS] = message;
        self.push(message);
    }

    /// Handles an announcement of a block for which [`Self::push_first`] has been called. Returns false
    /// if that is not known, and does nothing.
    #[inline]
    pub(super) fn push_further(&mut self, message: Message, receiver: usize, now: Micros) -> bool {
        let first = self.first[receiver][message.item() % SLOTS];
        if first.item() != message.item() {
            return false;
        }
        if message < first {
            self.push_first(message, receiver);
        } else if first.time() >= now {
            self.push_late(message, now);
        }
        true
    }

    fn push_late(&mut self, message: Message, now: Micros) {
        if self.late.len() >= self.late_limit {
            self.late.retain(|late| late.time() >= now);
            self.late_limit = MIN_LATE.max(2 * self.late.len());
        }
        self.late.push(message);
    }

    /// The messages that have not arrived before `now`, in no particular order.
    pub(super) fn in_flight(&self, now: Micros) -> impl Iterator<Item = Message> {
        let late = self.late.iter().copied();
        let scheduled = self.heap.iter().map(|message| message.0);
        scheduled.chain(late.filter(move |message| message.time() >= now))
    }

    /// Schedules all messages in flight again, for a network of `nodes` nodes. `reroute` returns a
    /// message's new route, or `None` if it is lost.
    pub(super) fn rebuild(
        &mut self,
        now: Micros,
        nodes: usize,
        reroute: impl Fn(Message) -> Option<usize>,
    ) {
        let kept = self.in_flight(now).filter_map(|old| {
            let new = Message::new(old.time(), old.item(), old.kind(), reroute(old)?);
            Some(Reverse(new))
        });
        self.heap = kept.collect();
        self.late.clear();
        self.first = vec![[Message::NONE; SLOTS]; nodes];
    }
}
