//! Tracks inbound requests from their arrival until the peer has read the response.

use std::collections::HashMap;
use std::time::Duration;

use libp2p::PeerId;
use libp2p::request_response::{InboundRequestId, ResponseChannel};
use quarry_core::primitives::{Block, BlockHash, BlockHeader, Decode, Encode, Txid};

use super::budget::{Delivery, ResponseBudget, SizeRange, Ticket};
use super::message::Version;
use crate::discovery::NetGroup;
use crate::sync::PeerKey;
use crate::wire::limits::{
    BLOCKS_SOFT_LIMIT, MAX_HEADERS, MAX_MEMPOOL_IDS, MAX_MEMPOOL_PAGE_BYTES, MAX_RANGE_BYTES,
};
use crate::wire::{BlockTransactionsRequest, HeadersRequest, MempoolRequest, Protocol, Response};

/// Size of a serialized block header.
pub(crate) const HEADER_BYTES: usize = <BlockHeader as Decode>::MIN_LEN;

/// Block bytes per byte reserved for signature hints. An ordinary input has 147 bytes or more, and
/// its hint 32.
const BLOCK_BYTES_PER_HINT_BYTE: usize = 4;

/// A request that needs data from the chain or the mempool.
#[derive(Debug)]
pub(crate) enum Query {
    Headers(HeadersRequest),
    Blocks(Vec<BlockHash>, Version),
    /// One block, as a compact block unless it is tiny.
    CompactBlock(BlockHash),
    /// Transactions of a block that is not under reconstruction.
    BlockTransactions(BlockTransactionsRequest),
    Mempool(MempoolRequest),
}

impl Query {
    pub(crate) fn protocol(&self) -> Protocol {
        match self {
            Self::Headers(_) => Protocol::Headers,
            Self::Blocks(..) | Self::CompactBlock(_) => Protocol::Blocks,
            Self::BlockTransactions(_) => Protocol::BlockTransactions,
            Self::Mempool(_) => Protocol::Mempool,
        }
    }

    /// Size bounds of the response. `in_memory` is the block whose transactions are requested, if
    /// it is in memory. `is_proven` is whether the peer has shown that it reads large responses.
    /// Only then does the minimum include the blocks' signature hints, so that a peer that never
    /// reads holds no more memory by requesting them.
    pub(crate) fn size(
        &self,
        max_block_size: usize,
        in_memory: Option<&Block>,
        is_proven: bool,
    ) -> SizeRange {
        match self {
            Self::Headers(request) if request.with_blocks => SizeRange::exact(MAX_RANGE_BYTES),
            Self::Headers(_) => SizeRange::exact(MAX_HEADERS * HEADER_BYTES),
            Self::Blocks(hashes, version) => {
                let size_with_hints = match version {
                    Version::V1 => max_block_size,
                    Version::V2 => max_block_size + max_block_size / BLOCK_BYTES_PER_HINT_BYTE,
                };
                let requested_bytes = hashes.len().max(1) * size_with_hints;
                SizeRange {
                    min: if is_proven { size_with_hints } else { max_block_size },
                    max: requested_bytes.min(BLOCKS_SOFT_LIMIT + max_block_size),
                }
            }
            // These responses are usually small and should not wait for a whole block's budget.
            Self::BlockTransactions(request) => match in_memory {
                Some(block) => SizeRange::exact(transactions_size(block, request)),
                None => SizeRange::exact(max_block_size),
            },
            Self::CompactBlock(_) => SizeRange::exact(max_block_size),
            Self::Mempool(MempoolRequest::Ids(..)) => {
                SizeRange::exact(MAX_MEMPOOL_IDS * size_of::<Txid>())
            }
            Self::Mempool(_) => SizeRange::exact(MAX_MEMPOOL_PAGE_BYTES),
        }
    }
}

/// Total size of the requested transactions of `block`.
fn transactions_size(block: &Block, request: &BlockTransactionsRequest) -> usize {
    request
        .indexes()
        .iter()
        .filter_map(|index| usize::try_from(*index).ok())
        .filter_map(|index| block.transactions.get(index))
        .map(Encode::encoded_len)
        .sum()
}

/// A request waiting for the response budget.
pub(crate) struct QueuedRequest {
    pub(crate) peer: PeerId,
    pub(crate) query: Query,
    pub(crate) channel: ResponseChannel<Response>,
}

/// A request for transactions of a block that we are still reconstructing. Compact blocks are
/// relayed before reconstruction, so a peer can query us while we query our own source.
pub(crate) struct DeferredRequest {
    pub(crate) peer: PeerId,
    pub(crate) id: InboundRequestId,
    pub(crate) request: BlockTransactionsRequest,
    pub(crate) channel: ResponseChannel<Response>,
    /// When the request gets a rate-limited response.
    pub(crate) until: Duration,
}

/// A request that has been admitted and has not ended yet.
#[derive(Debug, Clone, Copy)]
struct OpenRequest {
    peer: PeerId,
    /// Distinguishes this connection from a later one with the same peer ID.
    key: PeerKey,
    /// The budget reservation; `None` while the request is deferred.
    ticket: Option<Ticket>,
}

/// The inbound requests in progress, and the memory budget for their responses.
#[derive(Default)]
pub(crate) struct InboundRequests {
    open: HashMap<(Protocol, InboundRequestId), OpenRequest>,
    pub(crate) budget: ResponseBudget,
    queued: HashMap<Ticket, QueuedRequest>,
    deferred: Vec<DeferredRequest>,
}

impl InboundRequests {
    pub(crate) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Registers a request. [`Self::enqueue`] or [`Self::defer`] must follow.
    pub(crate) fn begin(
        &mut self,
        protocol: Protocol,
        id: InboundRequestId,
        peer: PeerId,
        key: PeerKey,
    ) {
        self.open.insert((protocol, id), OpenRequest { peer, key, ticket: None });
    }

    /// Holds a request until its block is reconstructed.
    pub(crate) fn defer(&mut self, deferred: DeferredRequest) {
        self.deferred.push(deferred);
    }

    /// Takes the deferred requests that match `predicate`.
    pub(crate) fn take_deferred(
        &mut self,
        predicate: impl Fn(&DeferredRequest) -> bool,
    ) -> Vec<DeferredRequest> {
        self.deferred.extract_if(.., |deferred| predicate(deferred)).collect()
    }

    /// Drops a peer's deferred requests.
    pub(crate) fn drop_deferred(&mut self, peer: PeerId) {
        self.deferred.retain(|deferred| deferred.peer != peer);
    }

    /// Queues a request for the response budget. Returns false if it ended while deferred.
    pub(crate) fn enqueue(
        &mut self,
        id: InboundRequestId,
        group: NetGroup,
        size: SizeRange,
        queued: QueuedRequest,
    ) -> bool {
        let Some(open) = self.open.get_mut(&(queued.query.protocol(), id)) else {
            return false;
        };
        let ticket = self.budget.request(open.key, group, size);
        open.ticket = Some(ticket);
        self.queued.insert(ticket, queued);
        true
    }

    /// Takes the request for a granted reservation, unless it was cancelled. If one is returned,
    /// [`ResponseBudget::built`] must follow.
    pub(crate) fn dequeue(&mut self, now: Duration, ticket: Ticket) -> Option<QueuedRequest> {
        let queued = self.queued.remove(&ticket);
        if queued.is_none() {
            // The budget releases a granted reservation only once it is reported as built.
            self.budget.finish(ticket, Delivery::Failed);
            self.budget.built(now, ticket, 0);
        }
        queued
    }

    /// Ends a request. Returns the requesting peer if the request was being tracked.
    pub(crate) fn end(
        &mut self,
        protocol: Protocol,
        id: InboundRequestId,
        delivery: Delivery,
    ) -> Option<(PeerId, PeerKey)> {
        let open = self.open.remove(&(protocol, id))?;
        match open.ticket {
            Some(ticket) => {
                self.queued.remove(&ticket);
                self.budget.finish(ticket, delivery);
            }
            None => self.deferred.retain(|deferred| deferred.id != id),
        }
        Some((open.peer, open.key))
    }

    /// Cancels all requests of a peer that has disconnected or is being disconnected.
    pub(crate) fn forget(&mut self, peer: PeerId, key: PeerKey) {
        self.budget.remove_peer(key);
        self.queued.retain(|_, queued| queued.peer != peer);
        self.open.retain(|_, open| open.key != key);
    }
}

#[cfg(test)]
mod tests {
    use quarry_chain::testing::TestChain;

    use super::*;
    use crate::limits::MAX_SERVING_BYTES;
    use crate::wire::limits::{MAX_BLOCK_BYTES, MAX_BLOCKS};

    #[test]
    fn response_sizes_fit_the_wire_limits() {
        let hash = BlockHash::default();
        let block = MAX_BLOCK_BYTES;
        for count in [1, 2, 16, MAX_BLOCKS] {
            for version in [Version::V1, Version::V2] {
                for is_proven in [false, true] {
                    let query = Query::Blocks(vec![hash; count], version);
                    let size = query.size(block, None, is_proven);
                    let has_room_for_hints = is_proven && version == Version::V2;
                    let hints = if has_room_for_hints { block / 4 } else { 0 };
                    assert_eq!(size.min, block + hints);
                    assert!(size.min <= size.max && size.min <= MAX_SERVING_BYTES / 4);
                    // A block and its hints each have a tag and a length of up to four bytes.
                    assert!(size.max + 10 * count + 2 <= Protocol::Blocks.max_response());
                }
            }
        }
        let transactions =
            BlockTransactionsRequest::new(hash, vec![0]).expect("one index is valid");
        let size = Query::BlockTransactions(transactions).size(block, None, false);
        assert!(size.max <= Protocol::BlockTransactions.max_response());
    }

    /// A few transactions must not wait for a whole block's budget, which five non-reading peers
    /// can exhaust.
    #[test]
    fn transactions_of_a_block_in_memory_reserve_their_exact_size() {
        let chain = TestChain::new();
        let block = chain.extend(1).remove(0);
        let transactions = |indexes| {
            let request = BlockTransactionsRequest::new(block.hash(), indexes);
            Query::BlockTransactions(request.expect("the indexes ascend"))
        };
        let coinbase = block.transactions[0].encoded_len();
        let size = |indexes| transactions(indexes).size(MAX_BLOCK_BYTES, Some(&block), false);
        assert_eq!(size(vec![0]), SizeRange::exact(coinbase));
        // Index 1 does not exist, so the response will be empty.
        assert_eq!(size(vec![0, 1]), SizeRange::exact(coinbase));
    }
}
