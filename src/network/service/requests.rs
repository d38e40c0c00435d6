//! Handles the events of the request-response protocols: admits peers' requests, and passes the
//! responses to our own requests to the drivers that sent them.

use std::io::ErrorKind;

use libp2p::PeerId;
use libp2p::request_response::{self, InboundRequestId, Message, OutboundFailure, ResponseChannel};
use quarry_core::util::log;

use super::{NO_STATUS, Service};
use crate::context::{Effect, Outgoing};
use crate::discovery::driver as discovery;
use crate::peers::Misbehavior;
use crate::peers::driver::{inbound_slots, status_exchange};
use crate::relay::driver::compact::is_other_peer_ahead;
use crate::req_resp::driver::{check_limits, grants_compact_block};
use crate::req_resp::{Delivery, Envelope, Query, Received, Version};
use crate::sync::RequestFailure;
use crate::wire::{Protocol, Request, Response, Status};

type RequestEvent = request_response::Event<Received, Response>;

impl Service {
    /// Handles an event of the behaviour that sends our requests in this `version` of `protocol`.
    pub(super) fn on_request_event(
        &mut self,
        protocol: Protocol,
        version: Version,
        event: RequestEvent,
    ) {
        let ctx = &mut self.ctx;
        let compact = &self.compact.machine;
        match event {
            RequestEvent::Message { peer, message, .. } => match message {
                Message::Request { request_id, request: Ok(request), channel } => {
                    self.on_request(peer, request_id, request, channel)
                }
                Message::Request { request: Err(reason), .. } => {
                    log::debug!(%peer, reason, "malformed request");
                    ctx.penalize(peer, Misbehavior::BadRequest);
                }
                Message::Response { request_id, response } => {
                    if let Some(purpose) = ctx.finish_request(protocol, version, request_id) {
                        self.on_response(peer, purpose, version, response);
                    }
                }
            },
            RequestEvent::OutboundFailure { peer, request_id, error, .. } => {
                if let Some(purpose) = ctx.finish_request(protocol, version, request_id) {
                    self.on_request_failed(peer, purpose, &error);
                }
            }
            RequestEvent::InboundFailure { request_id, .. } => {
                self.server.finish(ctx, compact, protocol, request_id, Delivery::Failed)
            }
            RequestEvent::ResponseSent { request_id, .. } => {
                self.server.finish(ctx, compact, protocol, request_id, Delivery::Read)
            }
        }
    }

    /// Responds at once to a request for the status or for addresses, and passes any other request
    /// to the server.
    fn on_request(
        &mut self,
        peer_id: PeerId,
        request_id: InboundRequestId,
        envelope: Envelope,
        channel: ResponseChannel<Response>,
    ) {
        let ctx = &mut self.ctx;
        let Envelope { request, version, .. } = envelope;
        let protocol = request.protocol();
        let Some(peer) = ctx.peers.get_mut(&peer_id) else {
            return;
        };
        peer.messages_received += 1;
        peer.exchanges_addresses |= protocol == Protocol::Addresses;
        if !check_limits(ctx, peer_id, &request) {
            ctx.send_response(peer_id, protocol, channel, Response::RateLimited);
            return;
        }

        let query = match request {
            Request::Status(status) => {
                self.on_status_request(peer_id, status, channel);
                return;
            }
            Request::Addresses(max_addresses) => {
                let addresses = self.discovery.addresses_for(ctx, peer_id, max_addresses);
                ctx.send_response(peer_id, protocol, channel, Response::Addresses(addresses));
                return;
            }
            Request::Headers(request) => Query::Headers(request),
            Request::Blocks { hashes, compact } => {
                if compact && version == Version::V2 && grants_compact_block(ctx, &peer_id) {
                    // The decoder rejects a request without hashes.
                    Query::CompactBlock(hashes[0])
                } else {
                    Query::Blocks(hashes, version)
                }
            }
            Request::BlockTransactions(request) => Query::BlockTransactions(request),
            Request::Mempool(request) => Query::Mempool(request),
        };
        self.server.serve(ctx, &self.compact.machine, peer_id, request_id, query, channel);
    }

    /// Responds with our status and processes the peer's, unless we have no slot for the peer.
    fn on_status_request(
        &mut self,
        peer: PeerId,
        status: Status,
        channel: ResponseChannel<Response>,
    ) {
        let ctx = &mut self.ctx;
        if inbound_slots::rejects(ctx, peer, &status) {
            ctx.send_response(peer, Protocol::Status, channel, Response::Full);
            return;
        }
        let our_status = ctx.status_for(&peer);
        ctx.send_response(peer, Protocol::Status, channel, Response::Status(our_status));
        self.mempool_sync.on_status(ctx, &peer, &status);
        status_exchange::on_request(ctx, &self.sync, &self.blocks, peer, status);
    }

    /// Passes a response to the driver that sent the request, which `purpose` identifies.
    fn on_response(
        &mut self,
        peer: PeerId,
        purpose: Outgoing,
        version: Version,
        response: Response,
    ) {
        let ctx = &mut self.ctx;
        if let Some(peer) = ctx.peers.get_mut(&peer) {
            peer.messages_received += 1;
        }
        match (purpose, response) {
            (Outgoing::Status, Response::Status(status)) => {
                self.mempool_sync.on_status(ctx, &peer, &status);
                status_exchange::on_response(ctx, &self.sync, &self.blocks, peer, status)
            }
            (Outgoing::Status, Response::Full) => status_exchange::on_full(ctx, peer),
            (Outgoing::Status, _) => status_exchange::on_failed(ctx, &peer),
            (Outgoing::Sync(request), response) => {
                self.sync.on_response(ctx, peer, request, version, response)
            }
            (Outgoing::BlockTransactions(id), Response::BlockTransactions(transactions)) => {
                self.drive_compact(|machine, now| machine.on_response(now, id, transactions))
            }
            // A rate-limited response means that the peer is still waiting for the transactions
            // itself.
            (Outgoing::BlockTransactions(id), _) => {
                let may_wait = ctx.is_trusted(&peer) && !is_other_peer_ahead(ctx, &peer);
                self.drive_compact(|machine, now| machine.on_not_ready(now, id, may_wait))
            }
            (Outgoing::Mempool(key) | Outgoing::MempoolTransactions(key, _), response) => {
                self.mempool_sync.on_response(ctx, peer, key, purpose, response)
            }
            (Outgoing::Addresses, Response::Addresses(addresses)) => {
                self.discovery.on_addresses(ctx, &mut self.dialing.dialer, peer, &addresses)
            }
            (Outgoing::Addresses, _) => discovery::on_rate_limited(ctx, &peer),
        }
    }

    /// Reports a failed request to the driver that sent it. A malformed response is penalized.
    fn on_request_failed(&mut self, peer: PeerId, purpose: Outgoing, error: &OutboundFailure) {
        log::debug!(%peer, ?purpose, %error, "request failed");
        let ctx = &mut self.ctx;
        let failure = classify(error);
        match purpose {
            Outgoing::Status => {
                status_exchange::on_failed(ctx, &peer);
                // A peer that has never sent a status may be on another network and want only our
                // chain spec. It is not dropped here; its handshake will time out.
                let Some(has_status) = ctx.peers.get(&peer).map(|peer| peer.status.is_some())
                else {
                    return;
                };
                if has_status && matches!(error, OutboundFailure::UnsupportedProtocols) {
                    ctx.emit(Effect::Incompatible(peer, NO_STATUS));
                }
            }
            Outgoing::Sync(request) => {
                // Sync assigns its own penalties.
                self.sync.on_request_failed(ctx, request, failure);
                return;
            }
            Outgoing::Mempool(key) | Outgoing::MempoolTransactions(key, _) => {
                // After `ConnectionClosed`, the peer may still have another connection.
                let is_closed = matches!(error, OutboundFailure::ConnectionClosed);
                if failure == RequestFailure::Timeout || is_closed {
                    self.mempool_sync.schedule.on_transient_failure(ctx.now(), key);
                } else {
                    self.mempool_sync.schedule.on_failure(key);
                }
            }
            Outgoing::Addresses => {}
            Outgoing::BlockTransactions(id) => {
                self.drive_compact(|machine, now| machine.on_request_failed(now, id))
            }
        }
        if failure == RequestFailure::Malformed {
            self.ctx.penalize(peer, Misbehavior::BadRequest);
        }
    }
}

fn classify(error: &OutboundFailure) -> RequestFailure {
    match error {
        OutboundFailure::Timeout => RequestFailure::Timeout,
        OutboundFailure::Io(error) if error.kind() == ErrorKind::TimedOut => {
            RequestFailure::Timeout
        }
        // Our codec reports a malformed response with this error kind.
        OutboundFailure::Io(error) if error.kind() == ErrorKind::InvalidData => {
            RequestFailure::Malformed
        }
        _ => RequestFailure::Broken,
    }
}
