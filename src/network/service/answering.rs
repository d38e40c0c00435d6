//! Tracks inbound requests from their arrival until the peer has read the response.

use std::collections::HashMap;

use libp2p::{
    PeerId,
    request_response::{InboundRequestId, ResponseChannel},
};

use crate::{
    network::{
        answer_room::{AnswerRoom, Size, Step, Ticket},
        peers::Group,
        sync::PeerKey,
    },
    primitives::{Block, BlockHash, BlockHeader, Decode, Encode},
    wire::{
        BlockTransactionsRequest, Bookmark, HeadersRequest, Protocol, Response,
        limits::{BLOCKS_SOFT_LIMIT, MAX_HEADERS, MAX_WAITING_BYTES},
    },
};

/// Size of a serialized block header.
pub(super) const HEADER_BYTES: usize = <BlockHeader as Decode>::MIN_LEN;

/// A request that needs data from the chain or the mempool.
#[derive(Debug)]
pub(super) enum Wanted {
    Headers(HeadersRequest),
    Blocks(Vec<BlockHash>),
    /// Transactions of a block that is not under reconstruction.
    Parts(BlockTransactionsRequest),
    /// The mempool page that follows this cursor.
    Waiting(Option<Bookmark>),
}

impl Wanted {
    pub(super) fn protocol(&self) -> Protocol {
        match self {
            Self::Headers(_) => Protocol::Headers,
            Self::Blocks(_) => Protocol::Blocks,
            Self::Parts(_) => Protocol::BlockTransactions,
            Self::Waiting(_) => Protocol::Mempool,
        }
    }

    /// Size bounds of the response. `block` is the maximum block size, and `in_memory` is the block
    /// whose transactions are requested, if it is in memory.
    pub(super) fn size(&self, block: usize, judged: Option<&Block>) -> Size {
        match self {
            Self::Headers(_) => Size::whole(MAX_HEADERS * HEADER_BYTES),
            Self::Blocks(hashes) => Size {
                least: block,
                most: (hashes.len().max(1) * block).min(BLOCKS_SOFT_LIMIT + block),
            },
            // These responses are usually small and should not wait for a whole block's budget.
            Self::Parts(request) => {
                let bytes = judged.map(|judged| bytes_of_parts(judged, request));
                Size::whole(bytes.unwrap_or(block))
            }
            Self::Waiting(_) => Size::whole(MAX_WAITING_BYTES),
        }
    }
}

/// Total size of the requested transactions of `block`.
fn bytes_of_parts(block: &Block, request: &BlockTransactionsRequest) -> usize {
    let places = request.places().iter();
    let places = places.filter_map(|place| usize::try_from(*place).ok());
    let parts = places.filter_map(|place| block.transactions.get(place));
    parts.map(Encode::encoded_len).sum()
}

/// A request waiting for the response budget.
pub(super) struct Parked {
    pub(super) peer: PeerId,
    pub(super) wanted: Wanted,
    pub(super) channel: ResponseChannel<Response>,
}

/// A request for transactions of a block that we are still reconstructing. Compact blocks are
/// relayed before reconstruction, so a peer can query us while we query our own source.
pub(super) struct Waiting {
    pub(super) peer: PeerId,
    pub(super) id: InboundRequestId,
    pub(super) request: BlockTransactionsRequest,
    pub(super) channel: ResponseChannel<Response>,
}

#[derive(Debug, Clone, Copy)]
struct Open {
    peer: PeerId,
    /// Distinguishes this connection from a later one with the same peer ID.
    key: PeerKey,
    /// The budget reservation; `None` while the request is deferred.
    ticket: Option<Ticket>,
}

/// The inbound requests in progress, and the memory budget for their responses.
#[derive(Default)]
pub(super) struct Answering {
    open: HashMap<(Protocol, InboundRequestId), Open>,
    room: AnswerRoom,
    parked: HashMap<Ticket, Parked>,
    waiting: Vec<Waiting>,
}

impl Answering {
    /// Registers a request. [`Self::enqueue`] or [`Self::defer`] must follow.
    pub(super) fn begin(
        &mut self,
        protocol: Protocol,
        id: InboundRequestId,
        peer: PeerId,
        key: PeerKey,
    ) {
        let ticket = None;
        self.open.insert((protocol, id), Open { peer, key, ticket });
    }

    /// Holds a request until its block is reconstructed.
    pub(super) fn wait(&mut self, waiting: Waiting) {
        self.waiting.push(waiting);
    }

    /// Takes the deferred requests for a block.
    pub(super) fn take_waiting(&mut self, hash: &BlockHash) -> Vec<Waiting> {
        let is_of_it = |waiting: &mut Waiting| waiting.request.block() == *hash;
        self.waiting.extract_if(.., is_of_it).collect()
    }

    /// Drops a peer's deferred requests.
    pub(super) fn forget_waiting(&mut self, peer: PeerId) {
        self.waiting.retain(|waiting| waiting.peer != peer);
    }

    /// Queues a request for the response budget. Returns false if it ended while deferred.
    pub(super) fn park(
        &mut self,
        id: InboundRequestId,
        group: Group,
        size: Size,
        parked: Parked,
    ) -> bool {
        let Some(open) = self.open.get_mut(&(parked.wanted.protocol(), id)) else {
            return false;
        };
        let ticket = self.room.ask(open.key, group, size);
        open.ticket = Some(ticket);
        self.parked.insert(ticket, parked);
        true
    }

    /// See [`ResponseBudget::next`].
    pub(super) fn next(&mut self, now: u64, peers: usize) -> Option<Step> {
        self.room.next(now, peers)
    }

    /// Takes the request for a granted reservation, unless it was cancelled. If one is returned,
    /// [`Self::built`] must follow.
    pub(super) fn unpark(&mut self, now: u64, ticket: Ticket) -> Option<Parked> {
        let parked = self.parked.remove(&ticket);
        if parked.is_none() {
            self.room.end(ticket, false);
            self.room.made(now, ticket, 0);
        }
        parked
    }

    /// See [`ResponseBudget::built`].
    pub(super) fn made(&mut self, now: u64, ticket: Ticket, bytes: usize) -> bool {
        self.room.made(now, ticket, bytes)
    }

    /// Ends a request; `read` is whether the peer read the response. Returns the requesting peer if
    /// the request was being tracked.
    pub(super) fn end(
        &mut self,
        protocol: Protocol,
        id: InboundRequestId,
        read: bool,
    ) -> Option<(PeerId, PeerKey)> {
        let open = self.open.remove(&(protocol, id))?;
        match open.ticket {
            Some(ticket) => {
                self.parked.remove(&ticket);
                self.room.end(ticket, read);
            }
            None => self.waiting.retain(|waiting| waiting.id != id),
        }
        Some((open.peer, open.key))
    }

    /// Cancels all requests of a peer that has disconnected or is being disconnected.
    pub(super) fn forget(&mut self, peer: PeerId, key: PeerKey) {
        self.room.gone(key);
        self.parked.retain(|_, parked| parked.peer != peer);
        self.open.retain(|_, open| open.key != key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{chain::testing::TestChain, wire::limits::MAX_BLOCK_BYTES};

    #[test]
    fn response_sizes_fit_the_wire_limits() {
        let hash = BlockHash::default();
        let block = MAX_BLOCK_BYTES;
        for count in [1, 2, 16] {
            let size = Wanted::Blocks(vec![hash; count]).size(block, None);
            assert!(size.least == block && size.most >= block);
            assert!(size.most + 1_000 <= Protocol::Blocks.max_response());
        }
        let parts = BlockTransactionsRequest::new(hash, vec![0]).expect("one index is valid");
        let size = Wanted::Parts(parts).size(block, None);
        assert!(size.most <= Protocol::BlockTransactions.max_response());
    }

    /// A few transactions must not wait for a whole block's budget, which five non-reading peers
    /// can exhaust.
    #[test]
    fn transactions_of_a_block_in_memory_reserve_their_exact_size() {
        let chain = TestChain::new();
        let block = chain.extend(1).remove(0);
        let parts = |places| {
            let request = BlockTransactionsRequest::new(block.hash(), places);
            Wanted::Parts(request.expect("the indexes ascend"))
        };
        let coinbase = block.transactions[0].encoded_len();
        let size = |places| parts(places).size(MAX_BLOCK_BYTES, Some(&block));
        assert_eq!(size(vec![0]), Size::whole(coinbase));
        // Index 1 does not exist, so the response will be empty.
        assert_eq!(size(vec![0, 1]), Size::whole(coinbase));
    }
}
