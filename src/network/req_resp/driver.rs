//! Serves peers' requests for headers, blocks and transactions, within their quotas and the
//! response memory budget.
//!
//! A request first passes `check_limits`. `RequestServer::serve` then queues it until the budget
//! has memory for its response, which a background task builds. `RequestServer::finish` releases
//! that memory. An *allowed* peer is on the operator's allow list, and is exempt from quotas.

use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;
use libp2p::request_response::{InboundRequestId, ResponseChannel};
use quarry_chain::ChainReader;
use quarry_core::primitives::Block;
use quarry_core::util::log;
use quarry_mempool::{MempoolHandle, MempoolStopped};

use super::uploads::{Upload, UploadBudget};
use crate::NetworkError;
use crate::context::{Context, response_bytes};
use crate::discovery::NetGroup;
use crate::limits::{MAX_DEFERRAL, MAX_SERVING_PER_PEER, REQUEST_COST, blocks_request_cost};
use crate::peers::{Misbehavior, Peer};
use crate::relay::compact::{CompactBlocks, pick};
use crate::relay::driver::mempool_responses;
use crate::req_resp::{
    BudgetAction, DeferredRequest, Delivery, InboundRequests, Query, QueuedRequest, Ticket,
};
use crate::sync::PeerKey;
use crate::sync::driver::{block_responses, range_responses};
use crate::task_result::TaskResult;
use crate::wire::limits::MAX_BLOCK_BYTES;
use crate::wire::{BlockTransactionsRequest, MempoolRequest, Protocol, Request, Response};

/// Consecutive rate-limited requests that count as misbehavior. Honest nodes stay within 80% of the
/// quotas.
const MAX_RATE_LIMITED: u32 = 50;

/// Owns the inbound requests that need the chain or the mempool, and builds their responses in
/// background tasks.
#[derive(Default)]
pub(crate) struct RequestServer {
    pub(crate) requests: InboundRequests,
    pub(crate) uploads: UploadBudget,
}

impl RequestServer {
    /// Starts serving an admitted request.
    pub(crate) fn serve(
        &mut self,
        ctx: &mut Context,
        compact: &CompactBlocks,
        peer_id: PeerId,
        request_id: InboundRequestId,
        query: Query,
        channel: ResponseChannel<Response>,
    ) {
        if let Some(peer) = ctx.peers.get_mut(&peer_id) {
            peer.serving += 1;
            self.requests.begin(query.protocol(), request_id, peer_id, peer.key);
        }
        match query {
            // `MAX_SERVING_PER_PEER` bounds the deferred requests. For allowed peers, the stream
            // limit does.
            Query::BlockTransactions(request) if compact.is_reconstructing(&request.block()) => {
                self.requests.defer(DeferredRequest {
                    peer: peer_id,
                    id: request_id,
                    request,
                    channel,
                    until: ctx.now() + MAX_DEFERRAL,
                });
            }
            query => self.enqueue(
                ctx,
                compact,
                request_id,
                QueuedRequest { peer: peer_id, query, channel },
            ),
        }
    }

    /// Resumes the deferred requests whose block's reconstruction has succeeded or failed. Responds
    /// to those that have waited too long as rate-limited, so that the peer can choose between
    /// requesting again and another source.
    pub(crate) fn serve_deferred(&mut self, ctx: &mut Context, compact: &CompactBlocks) {
        let now = ctx.now();
        let is_ready =
            |request: &BlockTransactionsRequest| !compact.is_reconstructing(&request.block());
        let is_due =
            |deferred: &DeferredRequest| is_ready(&deferred.request) || deferred.until <= now;
        for DeferredRequest { peer, id, request, channel, .. } in
            self.requests.take_deferred(is_due)
        {
            if is_ready(&request) {
                let query = Query::BlockTransactions(request);
                self.enqueue(ctx, compact, id, QueuedRequest { peer, query, channel });
            } else {
                ctx.send_response(
                    peer,
                    Protocol::BlockTransactions,
                    channel,
                    Response::RateLimited,
                );
            }
        }
    }

    /// Queues a request for the response budget, and starts all responses that fit.
    fn enqueue(
        &mut self,
        ctx: &mut Context,
        compact: &CompactBlocks,
        request_id: InboundRequestId,
        request: QueuedRequest,
    ) {
        let in_memory = in_memory_block(ctx, compact, &request.query);
        let peer = ctx.peers.get(&request.peer);
        let is_proven = peer.is_some_and(|peer| self.requests.budget.is_proven(peer.key));
        let size = request.query.size(max_block_size(ctx), in_memory.as_deref(), is_proven);
        let address = peer.and_then(Peer::address);
        let group = address.and_then(NetGroup::of_address).unwrap_or(NetGroup::Local);
        if self.requests.enqueue(request_id, group, size, request) {
            self.serve_next(ctx, compact);
        }
    }

    /// Starts building all responses that fit the budget.
    pub(crate) fn serve_next(&mut self, ctx: &mut Context, compact: &CompactBlocks) {
        let now = ctx.now();
        let peer_count = ctx.peers.iter().count();
        while let Some(action) = self.requests.budget.next(now, peer_count) {
            match action {
                BudgetAction::Build { ticket, bytes } => {
                    if let Some(queued) = self.requests.dequeue(now, ticket) {
                        self.spawn_build(ctx, compact, ticket, queued, bytes);
                    }
                }
                BudgetAction::Disconnect { peer } => self.disconnect_stalled(ctx, peer),
            }
        }
    }

    /// Builds a response of at most `budget` bytes in a background task.
    fn spawn_build(
        &mut self,
        ctx: &mut Context,
        compact: &CompactBlocks,
        ticket: Ticket,
        queued: QueuedRequest,
        budget: usize,
    ) {
        let QueuedRequest { peer, query, channel } = queued;
        let protocol = query.protocol();
        let in_memory = in_memory_block(ctx, compact, &query);
        let reader = ctx.chain.reader().clone();
        let mempool = ctx.mempool.clone();
        let is_trusted = ctx.is_trusted(&peer);
        let available_uploads = self.uploads.available(ctx.now());
        ctx.tasks.spawn_blocking(move || {
            let upload = if is_trusted { None } else { Some(Upload::of(&query, &reader)) };
            let is_over_quota = upload.is_some_and(|upload| !available_uploads.contains(&upload));
            let response = if is_over_quota {
                Ok(Response::RateLimited)
            } else {
                build_response(&reader, &mempool, in_memory.as_deref(), query, budget)
            };
            match response {
                Ok(response) => TaskResult::ResponseBuilt {
                    peer,
                    protocol,
                    ticket,
                    upload,
                    bytes: response_bytes(&response),
                    channel,
                    response,
                },
                Err(BuildError::Chain(error)) => TaskResult::ChainStopped(error.to_string()),
                Err(BuildError::Mempool(MempoolStopped)) => TaskResult::MempoolStopped,
            }
        });
    }

    /// Disconnects a peer whose unread responses block other peers' requests. This is not
    /// penalized, because its link may just be slow.
    fn disconnect_stalled(&mut self, ctx: &mut Context, key: PeerKey) {
        let Some(id) = ctx.peers.by_key(key) else {
            return;
        };
        self.remove_peer(ctx, id, key);

        if ctx.may_log_misbehavior() {
            log::info!(peer = %id, "disconnecting peer: responses unread for 10 s are blocking other peers' requests");
        }
        ctx.disconnect(id);
    }

    /// Ends an inbound request, and starts the responses that fit in its place.
    pub(crate) fn finish(
        &mut self,
        ctx: &mut Context,
        compact: &CompactBlocks,
        protocol: Protocol,
        request_id: InboundRequestId,
        delivery: Delivery,
    ) {
        let Some((id, key)) = self.requests.end(protocol, request_id, delivery) else {
            return;
        };
        if let Some(peer) = ctx.peers.get_mut(&id)
            && peer.key == key
        {
            peer.serving = peer.serving.saturating_sub(1);
        }
        self.serve_next(ctx, compact);
    }

    /// Cancels all requests of a peer that has disconnected or is being disconnected.
    pub(crate) fn remove_peer(&mut self, ctx: &mut Context, id: PeerId, key: PeerKey) {
        self.requests.forget(id, key);
        if let Some(peer) = ctx.peers.get_mut(&id)
            && peer.key == key
        {
            peer.serving = 0;
        }
    }
}

/// Applies a peer's concurrency limit and quotas to a request. Returns false if the request must be
/// rejected as rate-limited.
pub(crate) fn check_limits(ctx: &mut Context, id: PeerId, request: &Request) -> bool {
    // The stream limits and the response budget still bound an allowed peer's requests.
    if ctx.is_allowed(&id) {
        return true;
    }
    let now = ctx.now();
    let Some(peer) = ctx.peers.get_mut(&id) else {
        return false;
    };
    let is_busy = match request {
        // These are served immediately and need no slot.
        Request::Status(_) | Request::Addresses(_) => false,
        Request::Headers(_)
        | Request::Blocks { .. }
        | Request::BlockTransactions(_)
        | Request::Mempool(_) => peer.serving >= MAX_SERVING_PER_PEER,
    };
    if !is_busy && admit(peer, now, request) {
        peer.rate_limited = 0;
        return true;
    }
    peer.rate_limited += 1;
    if peer.rate_limited >= MAX_RATE_LIMITED {
        peer.rate_limited = 0;
        ctx.penalize(id, Misbehavior::Flood);
    }
    false
}

/// Charges a request for a compact block to the peer's quota, and returns whether it is granted. We
/// must read the whole block for a small response, so a charge by size would be too low. It is
/// charged like a request for block transactions instead.
pub(crate) fn grants_compact_block(ctx: &mut Context, id: &PeerId) -> bool {
    let now = ctx.now();
    let Some(peer) = ctx.peers.get_mut(id) else {
        return false;
    };
    peer.quotas.block_transactions.try_acquire(now, 1)
}

/// Charges a request's fixed cost to the peer's quota. Returns false if the quota is exhausted.
fn admit(peer: &mut Peer, now: Duration, request: &Request) -> bool {
    match request {
        Request::Status(_) => peer.quotas.status.try_acquire(now, 1),
        // Only status requests are allowed before the handshake.
        _ if peer.status.is_none() => false,
        Request::Headers(_) => peer.quotas.chain.try_acquire(now, REQUEST_COST),
        Request::Blocks { hashes, .. } => {
            let cost = blocks_request_cost(hashes.len(), peer.is_local);
            peer.quotas.chain.try_acquire(now, cost)
        }
        Request::BlockTransactions(_) => peer.quotas.block_transactions.try_acquire(now, 1),
        Request::Mempool(MempoolRequest::Ids(..)) => peer.quotas.mempool_ids.try_acquire(now, 1),
        Request::Mempool(_) => peer.quotas.mempool.try_acquire(now, 1),
        Request::Addresses(_) => peer.quotas.addresses.try_acquire(now, 1),
    }
}

/// The block whose transactions a query requests, if we may have announced it before storing it:
/// one that we have reconstructed, or that was submitted locally.
fn in_memory_block(ctx: &Context, compact: &CompactBlocks, query: &Query) -> Option<Arc<Block>> {
    let Query::BlockTransactions(request) = query else {
        return None;
    };
    let hash = request.block();
    if let Some(reconstructed) = compact.validating(&hash) {
        return Some(Arc::clone(reconstructed));
    }
    let submitted = ctx.chain.new_block().borrow().clone()?;
    (submitted.hash() == hash).then(|| Arc::clone(submitted.block()))
}

/// The maximum block size of this chain, in bytes.
fn max_block_size(ctx: &Context) -> usize {
    let max = ctx.chain.reader().spec().max_block_size;
    usize::try_from(max).map_or(MAX_BLOCK_BYTES, |max| max.min(MAX_BLOCK_BYTES))
}

/// Why a response could not be built.
#[derive(Debug, thiserror::Error)]
enum BuildError {
    #[error(transparent)]
    Chain(#[from] NetworkError),
    #[error(transparent)]
    Mempool(#[from] MempoolStopped),
}

/// Builds the response to `query`, of at most `budget` bytes. Blocking.
fn build_response(
    reader: &ChainReader,
    mempool: &MempoolHandle,
    in_memory: Option<&Block>,
    query: Query,
    budget: usize,
) -> Result<Response, BuildError> {
    let response = match query {
        Query::Headers(request) => range_responses::build(reader, &request),
        Query::Blocks(hashes, version) => block_responses::build(reader, &hashes, version, budget)?,
        Query::CompactBlock(hash) => block_responses::build_compact(reader, hash, budget)?,
        Query::BlockTransactions(request) => block_transactions(reader, in_memory, &request)?,
        Query::Mempool(request) => mempool_responses::build(mempool, request, budget)?,
    };
    Ok(response)
}

/// Builds a block transactions response from `in_memory` or from disk. It is empty if any requested
/// transaction is missing. Blocking.
fn block_transactions(
    reader: &ChainReader,
    in_memory: Option<&Block>,
    request: &BlockTransactionsRequest,
) -> Result<Response, NetworkError> {
    if let Some(block) = in_memory {
        return Ok(Response::BlockTransactions(pick(block, request.indexes())));
    }
    let stored =
        reader.block(&request.block()).map_err(|error| NetworkError::Chain(error.to_string()))?;
    let transactions = match stored {
        Some(block) => pick(&block, request.indexes()),
        None => Vec::new(),
    };
    Ok(Response::BlockTransactions(transactions))
}

#[cfg(test)]
mod tests {
    use libp2p::swarm::ConnectionId;
    use quarry_core::primitives::{BlockHash, ChainId, Work};

    use super::*;
    use crate::discovery::socket_address;
    use crate::peers::{Connection, PeerTable};
    use crate::wire::Status;
    use crate::wire::limits::MAX_BLOCKS;

    /// With only the flat 1 KiB request cost, a peer could trigger 16 million lookups of unknown
    /// blocks in 10 s.
    #[test]
    fn lookups_of_unknown_blocks_are_charged() {
        let mut peers = PeerTable::default();
        let id = PeerId::random();
        let connection = Connection {
            id: ConnectionId::new_unchecked(1),
            address: socket_address(([203, 0, 113, 5], 7667).into()),
            inbound: true,
            since: Duration::ZERO,
            is_reconnect: false,
        };
        peers.connect(id, connection, false);
        let peer = peers.get_mut(&id).expect("the peer is connected");
        let request =
            Request::Blocks { hashes: vec![BlockHash::default(); MAX_BLOCKS], compact: false };
        assert!(!admit(peer, Duration::ZERO, &request), "no requests before the handshake");
        peer.status = Some(Status {
            chain_id: ChainId::from_bytes([0; 32]),
            genesis: BlockHash::default(),
            best_hash: BlockHash::default(),
            best_height: 0,
            total_work: Work::ZERO,
            agent: String::new(),
            mempool_digest: None,
            is_optional: false,
        });
        let admitted = (0..10_000).take_while(|_| admit(peer, Duration::ZERO, &request));
        assert_eq!(admitted.count(), 1_008, "64 MiB at 65 KiB each");
        peer.is_local = true;
        let admitted = (0..100_000).take_while(|_| admit(peer, Duration::from_secs(10), &request));
        assert_eq!(admitted.count(), 65_536, "64 MiB at 1 KiB each");
    }
}
