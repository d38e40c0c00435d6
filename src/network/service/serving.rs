//! Answering peers: at once where that costs nothing, else from the chain, within their quotas and as there is room.

use std::sync::Arc;

use libp2p::{
    PeerId,
    request_response::{InboundRequestId, ResponseChannel},
};

use super::{Service, compact, mempool_sync, task_result::TaskResult, validation};
use crate::{
    network::{
        discovery::NetGroup,
        limits::{MAX_SERVING_PER_PEER, REQUEST_COST, blocks_request_cost},
        peers::{Misbehavior, Peer},
        req_resp::{BudgetAction, HEADER_BYTES, Query, QueuedRequest, Ticket},
        sync::PeerKey,
    },
    primitives::{Block, Encode},
    wire::{Protocol, Request, Response, limits::MAX_BLOCK_BYTES},
};

/// Consecutive rate-limited requests that count as misbehavior. Honest nodes stay within 80% of the
/// quotas.
const MAX_RATE_LIMITED: u32 = 50;

impl Service {
    /// A peer asks.
    pub(super) fn on_request(
        &mut self,
        id: PeerId,
        request_id: InboundRequestId,
        request: Request,
        channel: ResponseChannel<Response>,
    ) {
        let now = self.now();
        let protocol = request.protocol();
        let Some(peer) = self.peers.get_mut(&id) else {
            return;
        };
        peer.received += 1;
        let is_busy = match &request {
            // These are answered at once.
            Request::Status(_) | Request::Addresses(_) => false,
            Request::Headers(_)
            | Request::Blocks(_)
            | Request::BlockTransactions(_)
            | Request::Mempool(_) => peer.serving >= MAX_SERVING_PER_PEER,
        };
        if is_busy || !admit(peer, now, &request) {
            peer.rate_limited += 1;
            if peer.rate_limited >= MAX_RATE_LIMITED {
                peer.rate_limited = 0;
                self.punish(id, Misbehavior::Flood);
            }
            self.send_response(id, protocol, channel, Response::RateLimited);
            return;
        }
        peer.rate_limited = 0;
        match request {
            Request::Status(status) => {
                let answer = Response::Status(self.own_status());
                self.send_response(id, protocol, channel, answer);
                self.on_status(id, status);
            }
            Request::Addresses(most) => {
                let answer = Response::Addresses(self.addresses_for(id, most));
                self.send_response(id, protocol, channel, answer);
            }
            Request::Headers(request) => {
                self.begin_serving(id, protocol, request_id);
                self.enqueue(id, request_id, Query::Headers(request), channel);
            }
            Request::Blocks(hashes) => {
                self.begin_serving(id, protocol, request_id);
                self.enqueue(id, request_id, Query::Blocks(hashes), channel);
            }
            Request::BlockTransactions(request) => {
                self.begin_serving(id, protocol, request_id);
                self.serve_block_transactions(id, request_id, request, channel);
            }
            Request::Mempool(after) => {
                self.begin_serving(id, protocol, request_id);
                self.enqueue(id, request_id, Query::Mempool(after), channel);
            }
        }
    }

    fn begin_serving(&mut self, id: PeerId, protocol: Protocol, request: InboundRequestId) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.serving += 1;
            self.answering.begin(protocol, request, id, peer.key);
        }
    }

    /// Queues a request for the response budget, and starts all responses that fit.
    pub(super) fn enqueue(
        &mut self,
        id: PeerId,
        request: InboundRequestId,
        query: Query,
        channel: ResponseChannel<Response>,
    ) {
        let judged = self.judged(&query).map(Arc::as_ref);
        let size = query.size(self.largest_block(), judged);
        let address = self.peers.get(&id).and_then(Peer::address);
        let group = address
            .and_then(NetGroup::of_address)
            .unwrap_or(NetGroup::Local);
        let queued = QueuedRequest {
            peer: id,
            query,
            channel,
        };
        if self.answering.enqueue(request, group, size, queued) {
            self.serve_next();
        }
    }

    /// The reconstructed block that a query refers to, while the chain is validating it.
    fn judged(&self, query: &Query) -> Option<&Arc<Block>> {
        match query {
            Query::BlockTransactions(request) => self.compact.validating(&request.block()),
            Query::Headers(_) | Query::Blocks(_) | Query::Mempool(_) => None,
        }
    }

    /// The maximum block size of this chain, in bytes.
    fn largest_block(&self) -> usize {
        let most = self.chain.reader().spec().max_block_size;
        usize::try_from(most).map_or(MAX_BLOCK_BYTES, |most| most.min(MAX_BLOCK_BYTES))
    }

    /// Starts building all responses that fit the budget.
    pub(super) fn serve_next(&mut self) {
        let now = self.now();
        let connected = self.peers.iter().count();
        while let Some(step) = self.answering.next(now, connected) {
            match step {
                BudgetAction::Build { ticket, bytes } => {
                    if let Some(queued) = self.answering.dequeue(now, ticket) {
                        self.build_response(ticket, queued, bytes);
                    }
                }
                BudgetAction::Disconnect { peer } => self.cut(peer),
            }
        }
    }

    fn build_response(&mut self, ticket: Ticket, queued: QueuedRequest, room: usize) {
        let QueuedRequest {
            peer,
            query,
            channel,
        } = queued;
        let protocol = query.protocol();
        let judged = self.judged(&query).cloned();
        let reader = self.chain.reader().clone();
        let mempool = self.mempool.clone();
        self.tasks.spawn_blocking(move || {
            let response = match &query {
                Query::Headers(request) => Ok(validation::serve_headers(&reader, request)),
                Query::Blocks(hashes) => validation::serve_blocks(&reader, hashes, room),
                Query::BlockTransactions(request) => {
                    compact::block_transactions(&reader, judged.as_deref(), request)
                }
                Query::Mempool(after) => Ok(mempool_sync::serve(&mempool, *after, room)),
            };
            match response {
                Ok(response) => TaskResult::ResponseBuilt {
                    peer,
                    protocol,
                    ticket,
                    bytes: response_bytes(&response),
                    channel,
                    response,
                },
                Err(error) => TaskResult::ChainStopped(error.to_string()),
            }
        });
    }

    /// Disconnects a peer whose unread responses block other peers' requests. This is not
    /// penalized, because its link may just be slow.
    fn cut(&mut self, key: PeerKey) {
        let Some(id) = self.peers.by_key(key) else {
            return;
        };
        self.forget_serving(id, key);
        let now = self.now();
        if self.log_limiter.allows(now) {
            tracing::info!(peer = %id, "disconnecting peer: responses unread for 10 s are blocking other peers' requests");
        }
        self.disconnect(id);
    }

    /// Sends a response and charges its size to the peer's quota.
    pub(super) fn send_response(
        &mut self,
        peer: PeerId,
        protocol: Protocol,
        channel: ResponseChannel<Response>,
        response: Response,
    ) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.sent += 1;
            match &response {
                Response::Headers(_) | Response::RawBlocks(_) => {
                    peer.quotas.chain.charge(response_bytes(&response) as u64);
                }
                Response::Status(_)
                | Response::Blocks(_)
                | Response::BlockTransactions(_)
                | Response::Mempool(_)
                | Response::Addresses(_)
                | Response::RateLimited => {}
            }
        }
        let behaviour = self.swarm.behaviour_mut().requests(protocol);
        if behaviour.send_response(channel, response).is_err() {
            tracing::debug!(%peer, "request ended before its response was sent");
        }
    }

    /// Ends an inbound request; `read` is whether the peer read the response.
    pub(super) fn end_serving(
        &mut self,
        protocol: Protocol,
        request: InboundRequestId,
        read: bool,
    ) {
        let Some((id, key)) = self.answering.end(protocol, request, read) else {
            return;
        };
        if let Some(peer) = self.peers.get_mut(&id)
            && peer.key == key
        {
            peer.serving = peer.serving.saturating_sub(1);
        }
        self.serve_next();
    }

    /// Cancels all requests of a peer that has disconnected or is being disconnected.
    pub(super) fn forget_serving(&mut self, id: PeerId, key: PeerKey) {
        self.answering.forget(id, key);
        if let Some(peer) = self.peers.get_mut(&id)
            && peer.key == key
        {
            peer.serving = 0;
        }
    }
}

/// Charges a request's fixed cost to the peer's quota. Returns false if the quota is exhausted.
fn admit(peer: &mut Peer, now: Duration, request: &Request) -> bool {
    match request {
        Request::Status(_) => peer.quotas.status.try_acquire(now, 1),
        // Only status requests are allowed before the handshake.
        _ if peer.status.is_none() => false,
        Request::Headers(_) => peer.quotas.chain.try_acquire(now, REQUEST_COST),
        Request::Blocks(hashes) => {
            let cost = blocks_request_cost(hashes.len());
            peer.quotas.chain.try_acquire(now, cost)
        }
        Request::BlockTransactions(_) => peer.quotas.block_transactions.try_acquire(now, 1),
        Request::Mempool(_) => peer.quotas.mempool.try_acquire(now, 1),
        Request::Addresses(_) => peer.quotas.addresses.try_acquire(now, 1),
    }
}

/// Payload size of a response built by a background task, excluding protobuf overhead.
fn response_bytes(response: &Response) -> usize {
    match response {
        Response::Headers(headers) => headers.len() * HEADER_BYTES,
        Response::RawBlocks(blocks) => blocks.iter().map(Vec::len).sum(),
        Response::BlockTransactions(list) => list.iter().map(Encode::encoded_len).sum(),
        Response::Mempool(told) => {
            let transactions = told.transactions.iter();
            transactions.map(|one| one.encoded_len()).sum()
        }
        Response::Status(_)
        | Response::Blocks(_)
        | Response::Addresses(_)
        | Response::RateLimited => 0,
    }
}

#[cfg(test)]
mod tests {
    use libp2p::swarm::ConnectionId;

    use super::*;
    use crate::{
        chain::testing::TestChain,
        network::{
            discovery::socket_address,
            peers::{Connection, PeerTable},
        },
        primitives::{BlockHash, ChainId, Work},
        wire::{Status, limits::MAX_BLOCKS},
    };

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
        let request = Request::Blocks(vec![BlockHash::default(); MAX_BLOCKS]);
        assert!(
            !admit(peer, Duration::ZERO, &request),
            "no requests before the handshake"
        );
        peer.status = Some(Status {
            chain_id: ChainId::from_bytes([0; 32]),
            genesis: BlockHash::default(),
            best_hash: BlockHash::default(),
            best_height: 0,
            total_work: Work::ZERO,
            agent: String::new(),
        });
        let admitted = (0..10_000).take_while(|_| admit(peer, Duration::ZERO, &request));
        assert_eq!(admitted.count(), 1_008, "64 MiB at 65 KiB each");
    }

    /// P13.
    #[test]
    fn p13_blocks_response_respects_its_budget_but_has_at_least_one_block() {
        let chain = TestChain::new();
        let blocks = chain.extend(5);
        let hashes: Vec<_> = blocks.iter().map(|block| block.hash()).collect();
        let sizes: Vec<_> = blocks.iter().map(Encode::encoded_len).collect();
        let served = |room| {
            let answer = validation::serve_blocks(chain.reader(), &hashes, room)
                .expect("the blocks are stored");
            match &answer {
                Response::RawBlocks(list) => (list.len(), response_bytes(&answer)),
                other => panic!("unexpected {other:?}"),
            }
        };
        assert_eq!(served(0), (1, sizes[0]));
        assert_eq!(served(sizes[0] + sizes[1]), (2, sizes[0] + sizes[1]));
        assert_eq!(served(usize::MAX), (5, sizes.iter().sum::<usize>()));
        // The peer would penalize us for sending an invalid block.
        let handle = chain.handle();
        handle.invalidate_block_blocking(hashes[3]).expect("known");
        assert_eq!(served(usize::MAX).0, 3);
    }
}
