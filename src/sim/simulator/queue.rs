//! The messages in flight, in the order of their arrival. A message's "item" is the number of its
//! block or payment, and its "route" identifies the receiver's link to the sender.
//!
//! In a flood, most messages bring a block that another message brings earlier. Such a message is
//! only noted in a list, which is much cheaper than the heap. It is scheduled after all if the links
//! change, because the earlier message may then be lost.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::time::{Micros, NEVER};

/// The number of blocks for which each node's first announcement is remembered. If more blocks are in
/// flight, the run only takes longer.
const SLOTS: usize = 2;
/// The list of late messages is not cleaned while it is shorter than this.
const MIN_LATE: usize = 256;
/// The first messages of this many nodes stay in the processor's cache anyway.
const CACHED_NODES: usize = 1_000;
/// The bits of a [`Message`] that hold its route.
const ROUTE_BITS: u32 = 28;
const ROUTE_MASK: u32 = (1 << ROUTE_BITS) - 1;
/// An odd multiplier, which permutes the numbers modulo 2^32.
const MULTIPLIER: u32 = 0x9e37_79b1;
/// The inverse of [`MULTIPLIER`] modulo 2^32.
const INVERSE_MULTIPLIER: u32 = 0x0e8b_2f51;
/// 2^64 divided by the golden ratio, the usual factor of multiplicative hashing.
const GOLDEN_RATIO: u128 = 0x9e37_79b9_7f4a_7c15;

/// What a message says.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::FromRepr)]
#[repr(u8)]
pub(super) enum Kind {
    /// A new block or, unless blocks are flooded, only its hash.
    Announcement,
    /// The sender's tip, after the links have changed.
    Status,
    /// The sender has the headers up to a block, and requests the blocks.
    Request,
    /// A block with the ancestors that the receiver lacks.
    Blocks,
    /// A block that a strategy hands over. It uses no link.
    Carried,
    /// A transaction for the receiver's mempool.
    Payment,
    /// The sender requests one announced block.
    GetBlock,
    /// The response to [`Self::GetBlock`], as a compact block for which the receiver lacks transactions.
    Incomplete,
    /// The sender requests the transactions that it lacks of a compact block.
    GetMissing,
    /// The response that completes a requested block.
    Block,
}

/// A reversible permutation of the routes, which differs for each time and item. It gives
/// simultaneous messages a pseudorandom order.
#[derive(Clone, Copy)]
struct Shuffle {
    offset: u32,
    xor_key: u32,
}

impl Shuffle {
    #[inline]
    const fn new(time: Micros, item: usize) -> Self {
        // A multiplicative hash. The item is shifted away from the low bits, in which times differ,
        // and both keys are taken from the well-mixed middle bits of the product.
        let hash = (time ^ ((item as u64) << 40)) as u128 * GOLDEN_RATIO;
        Self { offset: (hash >> 36) as u32, xor_key: ((hash >> 8) ^ (hash >> 64)) as u32 }
    }

    /// Mixes the upper half of a route's bits into the lower half. This is its own inverse.
    const fn fold(bits: u32) -> u32 {
        let bits = bits & ROUTE_MASK;
        bits ^ (bits >> (ROUTE_BITS / 2))
    }

    #[inline]
    const fn apply(self, route: u32) -> u32 {
        let bits = Self::fold(route.wrapping_add(self.offset).wrapping_mul(MULTIPLIER));
        (bits ^ self.xor_key).wrapping_mul(MULTIPLIER) & ROUTE_MASK
    }

    #[inline]
    const fn undo(self, bits: u32) -> u32 {
        let bits = Self::fold(bits.wrapping_mul(INVERSE_MULTIPLIER) ^ self.xor_key);
        bits.wrapping_mul(INVERSE_MULTIPLIER).wrapping_sub(self.offset) & ROUTE_MASK
    }
}

/// One message. From the highest bit, it holds its time (64 bits), item (32), kind (4) and route (28).
/// Simultaneous messages therefore have an order that does not depend on when they were sent. The route
/// is shuffled, or the nodes with low numbers would always be served first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Message(u128);

impl Message {
    /// The placeholder for "no message". Its item matches no block.
    const NONE: Self = Self(u128::MAX);

    /// `item` is a block or a payment. `route` is the receiver's link to the sender, or the receiver
    /// of a carried block.
    #[inline]
    pub(super) const fn new(time: Micros, item: usize, kind: Kind, route: usize) -> Self {
        let route = Shuffle::new(time, item).apply(route as u32);
        let content = ((item as u64) << 32) | ((kind as u64) << ROUTE_BITS) | route as u64;
        Self(((time as u128) << 64) | content as u128)
    }

    /// All bits but those of the time.
    #[inline(always)]
    const fn content(self) -> u64 {
        self.0 as u64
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

    #[inline]
    pub(super) const fn route(self) -> usize {
        Shuffle::new(self.time(), self.item()).undo(self.0 as u32) as usize
    }
}

/// Messages in the order of their bits. On equal links, thousands arrive at the same time. Such
/// messages are collected and sorted once, which is several times faster than the heap.
#[derive(Debug, Default)]
struct Schedule {
    heap: BinaryHeap<Reverse<Message>>,
    /// Messages of one time, in any order.
    collected: Vec<Message>,
    /// Messages that arrive now, the first one last.
    sorted: Vec<Message>,
}

impl Schedule {
    #[inline]
    fn next_time(&self) -> Micros {
        let heap_time = self.heap.peek().map_or(NEVER, |Reverse(first)| first.time());
        match self.collected.first() {
            Some(collected) => heap_time.min(collected.time()),
            None => heap_time,
        }
    }

    fn push(&mut self, message: Message) {
        match self.collected.first() {
            Some(collected) if collected.time() != message.time() => {
                self.heap.push(Reverse(message))
            }
            _ => self.collected.push(message),
        }
    }

    fn pop(&mut self, now: Micros) -> Option<Message> {
        if self.collected.first().is_some_and(|collected| collected.time() == now) {
            if self.sorted.is_empty() {
                std::mem::swap(&mut self.sorted, &mut self.collected);
                self.sorted.sort_unstable_by_key(|message| Reverse(message.content()));
            } else {
                // These were sent just now, over links without any delay.
                self.heap.extend(self.collected.drain(..).map(Reverse));
            }
        }
        let heap_is_next = self.heap.peek().is_some_and(|Reverse(first)| {
            first.time() == now && self.sorted.last().is_none_or(|sorted| first < sorted)
        });
        if heap_is_next { self.heap.pop().map(|Reverse(first)| first) } else { self.sorted.pop() }
    }
}

/// The scheduled messages, and the redundant announcements that are kept out of the schedule.
#[derive(Debug, Default)]
pub(super) struct Queue {
    schedule: Schedule,
    /// Each node's earliest scheduled announcement of a recent block, indexed by `block % SLOTS`
    /// and then by node.
    first: [Vec<Message>; SLOTS],
    /// The announcements that arrive after their receiver's first one. Some of them have arrived already.
    late: Vec<Message>,
    /// The length of `late` at which the messages that have arrived are removed from it.
    late_limit: usize,
}

impl Queue {
    #[inline]
    pub(super) fn next_time(&self) -> Micros {
        self.schedule.next_time()
    }

    /// Takes the next message if it arrives at `now`. The caller must take all that do, before it
    /// uses the queue for anything but new messages.
    pub(super) fn pop(&mut self, now: Micros) -> Option<Message> {
        self.schedule.pop(now)
    }

    /// A message that will probably be the next.
    pub(super) fn peek(&self) -> Option<Message> {
        let Schedule { sorted, heap, .. } = &self.schedule;
        sorted.last().copied().or_else(|| heap.peek().map(|Reverse(first)| *first))
    }

    pub(super) fn push(&mut self, message: Message) {
        self.schedule.push(message);
    }

    /// Loads what [`Self::try_push_duplicate`] will need for these receivers into the processor's cache. In
    /// a loop without branches, the cache misses overlap.
    pub(super) fn prefetch(&self, block: usize, receivers: impl Iterator<Item = usize>) {
        let first = &self.first[block % SLOTS];
        if first.len() > CACHED_NODES {
            std::hint::black_box(receivers.fold(0, |bits, node| bits ^ first[node].time()));
        }
    }

    /// Schedules an announcement for a node that will accept the first one of that block. It takes the
    /// place of any other as the first.
    pub(super) fn push_first(&mut self, message: Message, receiver: usize) {
        self.first[message.item() % SLOTS][receiver] = message;
        self.push(message);
    }

    /// Handles an announcement for a receiver that has a first announcement of the same block, from
    /// [`Self::push_first`]. If none is remembered, does nothing and returns false. `may_still_lack` says
    /// whether the receiver can lack the block even after the first announcement has arrived.
    #[inline]
    pub(super) fn try_push_duplicate(
        &mut self,
        message: Message,
        receiver: usize,
        now: Micros,
        may_still_lack: bool,
    ) -> bool {
        let first = self.first[message.item() % SLOTS][receiver];
        if first.item() != message.item() {
            return false;
        }
        if message < first {
            self.push_first(message, receiver);
        } else if first.time() >= now || may_still_lack {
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
        let heap = self.schedule.heap.iter().map(|Reverse(message)| *message);
        let collected = self.schedule.collected.iter().copied();
        let late = self.late.iter().copied().filter(move |message| message.time() >= now);
        heap.chain(collected).chain(late)
    }

    /// Schedules all messages in flight again, for a network of `nodes` nodes. `reroute` returns a
    /// message's new route, or `None` if it is lost.
    pub(super) fn rebuild(
        &mut self,
        now: Micros,
        nodes: usize,
        reroute: impl Fn(Message) -> Option<usize>,
    ) {
        let rerouted = self.in_flight(now).filter_map(|old| {
            let new = Message::new(old.time(), old.item(), old.kind(), reroute(old)?);
            Some(Reverse(new))
        });
        self.schedule = Schedule { heap: rerouted.collect(), ..Schedule::default() };
        self.late.clear();
        self.first = std::array::from_fn(|_| vec![Message::NONE; nodes]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::random::Random;

    #[test]
    fn each_route_is_equally_often_the_first_of_simultaneous_messages() {
        let mut firsts = [0; 7];
        for block in 0..70_000 {
            let message = |route| Message::new(block as u64 * 1_000_000, block, Kind::Block, route);
            firsts[(0..7).map(message).min().unwrap().route()] += 1;
            assert_eq!(message(block * 3_001).route(), block * 3_001);
        }
        let is_fair = |count| (9_600..10_400).contains(&count);
        assert!(firsts.into_iter().all(is_fair), "{firsts:?}");
    }

    #[test]
    fn schedule_returns_messages_in_the_order_of_a_plain_heap() {
        let (mut schedule, mut heap) = (Schedule::default(), BinaryHeap::new());
        let (mut random, mut now) = (Random::new(1, "schedule"), 0);
        for _ in 0..20_000 {
            for _ in 0..random.below(3).max(usize::from(heap.is_empty())) {
                let time = now + [0, 5, 5, 5, 7][random.below(5)];
                let message = Message::new(time, random.below(4), Kind::Status, random.below(99));
                schedule.push(message);
                heap.push(Reverse(message));
            }
            let popped = schedule.pop(now).or_else(|| {
                now = schedule.next_time();
                schedule.pop(now)
            });
            assert_eq!(popped, heap.pop().map(|first| first.0));
        }
    }
}
