//! Block relay by request, in which a node announces a hash and its peers request the block. This
//! module tracks the open requests, and computes the size of each response, which is a whole block
//! or a BIP152 compact block.

use std::collections::BTreeMap;

use super::queue::Kind;
use super::traffic::TRAFFIC_SIZE;
use crate::model::chain::EMPTY_BLOCK_SIZE;
use crate::model::config::{Model, Relay};
use crate::model::random::{keyed, to_fraction};
use crate::model::window::BlockId;

/// The bytes of a short transaction ID in BIP152.
const SHORT_ID_SIZE: u32 = 6;
/// Combined with a block's number, the random stream that decides whether a receiver lacks some of
/// its transactions. The value only has to differ from the simulator's other streams.
const MISSES: u64 = 1 << 62;

#[derive(Debug, Clone, Copy)]
struct Request {
    block: u32,
    peer: u32,
}

/// The blocks that each node has requested, with the peers from which it has requested them.
#[derive(Debug, Default)]
pub(super) struct Requests {
    /// One request for each node. Most nodes have no more, and this list fits into the processor's cache.
    first: Vec<Option<Request>>,
    /// The peer of each further request, by node and block.
    overflow: BTreeMap<(usize, BlockId), u32>,
}

impl Requests {
    fn first(&self, node: usize) -> Option<BlockId> {
        let request = self.first.get(node)?.as_ref()?;
        Some(request.block as BlockId)
    }

    pub(super) fn has(&self, node: usize, block: BlockId) -> bool {
        self.first(node) == Some(block) || self.overflow.contains_key(&(node, block))
    }

    pub(super) fn has_any(&self, node: usize) -> bool {
        self.first(node).is_some() || self.overflow.range((node, 0)..(node + 1, 0)).next().is_some()
    }

    pub(super) fn add(&mut self, node: usize, block: BlockId, peer: u32) {
        if node >= self.first.len() {
            self.first.resize(node + 1, None);
        }
        if self.first[node].is_none() {
            self.first[node] = Some(Request { block: block as u32, peer });
        } else {
            self.overflow.insert((node, block), peer);
        }
    }

    pub(super) fn remove(&mut self, node: usize, block: BlockId) {
        if self.first(node) == Some(block) {
            self.first[node] = None;
        } else {
            self.overflow.remove(&(node, block));
        }
    }

    /// Keeps the requests for whose node and peer `is_linked` is true.
    pub(super) fn retain(&mut self, is_linked: impl Fn(usize, usize) -> bool) {
        for (node, slot) in self.first.iter_mut().enumerate() {
            slot.take_if(|request| !is_linked(node, request.peer as usize));
        }
        self.overflow.retain(|(node, _), peer| is_linked(*node, *peer as usize));
    }
}

/// Decides what a node sends in response to a request.
#[derive(Debug, Clone, Copy)]
pub(super) struct Responder {
    /// Whether blocks are sent as compact blocks.
    is_compact: bool,
    /// The probability that the receiver of a compact block lacks some of its transactions.
    miss_rate: f64,
    /// The fraction of the block's bytes that such a receiver requests.
    miss_size: f64,
    seed: u64,
}

impl Responder {
    /// Returns `None` if blocks are flooded.
    pub(super) fn new(model: &Model, seed: u64) -> Option<Self> {
        (model.relay != Relay::Flood).then_some(Self {
            is_compact: model.relay == Relay::Compact,
            miss_rate: model.miss_rate,
            miss_size: model.miss_size,
            seed,
        })
    }

    /// The kind and the bytes of the response to a request from `receiver`, for a block of `size`.
    pub(super) fn respond(
        self,
        request: Kind,
        block: BlockId,
        size: u32,
        receiver: usize,
    ) -> (Kind, u64) {
        if !self.is_compact {
            return (Kind::Block, size.into());
        }
        if request == Kind::GetMissing {
            return (Kind::Block, self.missing_bytes(size));
        }
        let draw = to_fraction(keyed(self.seed, MISSES | block as u64, receiver as u64));
        let misses = size > EMPTY_BLOCK_SIZE && draw < self.miss_rate;
        let kind = if misses { Kind::Incomplete } else { Kind::Block };
        (kind, compact_bytes(size))
    }

    fn missing_bytes(self, size: u32) -> u64 {
        (f64::from(size) * self.miss_size) as u64
    }

    /// The most bytes that one node gets for a block of `size`, and the most round trips for them.
    pub(super) fn worst_case(self, size: u32) -> (u64, u64) {
        if !self.is_compact {
            (size.into(), 1)
        } else if self.miss_rate > 0.0 {
            (compact_bytes(size) + self.missing_bytes(size), 2)
        } else {
            (compact_bytes(size), 1)
        }
    }
}

/// A compact block has the header, the coinbase and a short ID for each other transaction.
fn compact_bytes(size: u32) -> u64 {
    let transactions = size.saturating_sub(EMPTY_BLOCK_SIZE) / TRAFFIC_SIZE;
    (EMPTY_BLOCK_SIZE + transactions * SHORT_ID_SIZE).into()
}
