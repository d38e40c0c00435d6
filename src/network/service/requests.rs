//! Our requests and their answers, and what becomes of those of peers, which `serving` answers.

use libp2p::{
    PeerId,
    request_response::{self, Message, OutboundFailure},
};

use super::{Outgoing, Service};
use crate::{
    network::{
        peers::Misbehavior,
        req_resp::Received,
        sync::{Event, RequestFailure},
    },
    wire::{Protocol, Request, Response, Status},
};

type RequestEvent = request_response::Event<Received, Response>;

impl Service {
    /// Sends a request to a connected peer.
    pub(super) fn send_request(&mut self, peer: PeerId, request: Request, purpose: Outgoing) {
        let protocol = request.protocol();
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.sent += 1;
        }
        let behaviour = self.swarm.behaviour_mut().requests(protocol);
        let id = behaviour.send_request(&peer, Ok(request));
        self.outgoing.insert((protocol, id), purpose);
    }

    /// Sends our status to a peer, which responds with its own.
    pub(super) fn send_status(&mut self, peer: PeerId) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.polling = true;
        }
        let status = self.own_status();
        self.send_request(peer, Request::Status(status), Outgoing::Status);
    }

    pub(super) fn own_status(&self) -> Status {
        let tip = self.chain.reader().tip();
        Status {
            chain_id: self.network.chain_id,
            genesis: self.network.genesis,
            best_hash: tip.hash,
            best_height: tip.height,
            total_work: tip.chainwork,
            agent: self.config.agent.clone(),
        }
    }

    pub(super) fn on_request_event(&mut self, protocol: Protocol, event: RequestEvent) {
        match event {
            RequestEvent::Message { peer, message, .. } => match message {
                Message::Request {
                    request_id,
                    request: Ok(request),
                    channel,
                } => self.on_request(peer, request_id, request, channel),
                Message::Request {
                    request: Err(reason),
                    ..
                } => {
                    tracing::debug!(%peer, reason, "malformed request");
                    self.punish(peer, Misbehavior::BadRequest);
                }
                Message::Response {
                    request_id,
                    response,
                } => {
                    if let Some(purpose) = self.outgoing.remove(&(protocol, request_id)) {
                        self.on_answer(peer, purpose, response);
                    }
                }
            },
            RequestEvent::OutboundFailure {
                peer,
                request_id,
                error,
                ..
            } => {
                if let Some(purpose) = self.outgoing.remove(&(protocol, request_id)) {
                    self.on_request_failed(peer, purpose, &error);
                }
            }
            RequestEvent::InboundFailure { request_id, .. } => {
                self.end_serving(protocol, request_id, false);
            }
            RequestEvent::ResponseSent { request_id, .. } => {
                self.end_serving(protocol, request_id, true);
            }
        }
    }

    fn on_answer(&mut self, peer: PeerId, purpose: Outgoing, response: Response) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.received += 1;
        }
        match (purpose, response) {
            (Outgoing::Status, Response::Status(status)) => {
                if let Some(peer) = self.peers.get_mut(&peer) {
                    peer.polling = false;
                }
                self.on_status(peer, status);
            }
            (Outgoing::Status, _) => {
                if let Some(peer) = self.peers.get_mut(&peer) {
                    peer.polling = false;
                }
            }
            (Outgoing::Sync(request), Response::Headers(headers)) => {
                self.sync_event(Event::HeadersAnswered { request, headers });
            }
            (Outgoing::Sync(request), Response::Blocks(blocks)) => {
                self.sync_event(Event::BlocksAnswered { request, blocks });
            }
            (Outgoing::Sync(request), Response::RateLimited) => {
                self.sync_failed(request, RequestFailure::RateLimited);
            }
            // Unreachable in practice: each codec decodes only its own protocol's responses.
            (
                Outgoing::Sync(request),
                Response::Status(_)
                | Response::RawBlocks(_)
                | Response::BlockTransactions(_)
                | Response::Mempool(_)
                | Response::Addresses(_),
            ) => self.sync_failed(request, RequestFailure::Malformed),
            (Outgoing::BlockTransactions(fill), Response::BlockTransactions(transactions)) => {
                let action = self.compact.on_response(self.now(), fill, transactions);
                self.compact_action(action);
            }
            (Outgoing::BlockTransactions(fill), _) => self.compact_unanswered(fill),
            (Outgoing::Mempool, Response::Mempool(told)) => self.on_mempool_told(peer, told),
            // Rate-limited: retry later.
            (Outgoing::Mempool, _) => self.lost_payments(peer),
            (Outgoing::Addresses, Response::Addresses(list)) => self.on_addresses(peer, &list),
            // Rate-limited: the next request follows at the usual interval.
            (Outgoing::Addresses, _) => {}
        }
    }

    fn on_request_failed(&mut self, peer: PeerId, purpose: Outgoing, error: &OutboundFailure) {
        tracing::debug!(%peer, ?purpose, %error, "request failed");
        match purpose {
            Outgoing::Status => {
                let Some(state) = self.peers.get_mut(&peer) else {
                    return;
                };
                state.polling = false;
                if matches!(error, OutboundFailure::UnsupportedProtocols) {
                    self.drop_stranger(peer, "the peer does not support this network's protocol");
                } else if matches!(error, OutboundFailure::Io(e) if is_malformed_io(e)) {
                    self.punish(peer, Misbehavior::BadRequest);
                }
            }
            Outgoing::Sync(request) => {
                let failure = match error {
                    OutboundFailure::Timeout => RequestFailure::Timeout,
                    OutboundFailure::Io(error) if is_malformed_io(error) => {
                        RequestFailure::Malformed
                    }
                    OutboundFailure::DialFailure
                    | OutboundFailure::ConnectionClosed
                    | OutboundFailure::UnsupportedProtocols
                    | OutboundFailure::Io(_) => RequestFailure::Broken,
                };
                self.sync_failed(request, failure);
            }
            // The peer may still have another connection.
            Outgoing::Mempool
                if matches!(
                    error,
                    OutboundFailure::Timeout | OutboundFailure::ConnectionClosed
                ) =>
            {
                let now = self.now();
                if let Some(state) = self.peers.get(&peer) {
                    self.missed.on_timeout(now, state.key);
                }
            }
            Outgoing::Mempool | Outgoing::Addresses => {
                if matches!(error, OutboundFailure::Io(e) if is_malformed_io(e)) {
                    self.punish(peer, Misbehavior::BadRequest);
                }
            }
            Outgoing::BlockTransactions(fill) => {
                self.compact_unanswered(fill);
                if matches!(error, OutboundFailure::Io(e) if is_malformed_io(e)) {
                    self.punish(peer, Misbehavior::BadRequest);
                }
            }
        }
    }
}

/// Whether the error is our codec rejecting a message, as opposed to a connection failure.
fn is_malformed_io(error: &std::io::Error) -> bool {
    error.kind() == std::io::ErrorKind::InvalidData
}
