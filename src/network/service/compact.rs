//! Carrying out what `compact` decides, serving parts of blocks, and announcing our own.

use std::sync::Arc;

use libp2p::{
    PeerId,
    request_response::{InboundRequestId, ResponseChannel},
};

use super::{Outgoing, Service, task_result::TaskResult};
use crate::{
    chain::ChainReader,
    network::{
        NetworkError,
        compact::{Action, ReconstructionId, assemble, pick},
        gossip::Publication,
        req_resp::{DeferredRequest, Query},
        sync::PeerKey,
    },
    primitives::{Block, BlockHash, Encode},
    wire::{BlockTransactionsRequest, Request, Response, limits::MAX_GOSSIP_BLOCK},
};

impl Service {
    pub(super) fn compact_action(&mut self, action: Option<Action>) {
        match action {
            None => {}
            Some(Action::Match { fill, key, ids }) => {
                let mempool = self.mempool.clone();
                self.tasks.spawn(async move {
                    let matches = mempool.by_short_ids(key, ids).await;
                    TaskResult::CompactMatched { fill, matches }
                });
            }
            Some(Action::Request { fill, request }) => {
                let hash = fill.block;
                match self.peers.by_key(fill.peer) {
                    Some(peer) => {
                        tracing::debug!(%peer, block = %hash, missing = request.places().len(), "requesting missing transactions of a compact block");
                        let purpose = Outgoing::BlockTransactions(fill);
                        self.send_request(peer, Request::BlockTransactions(request), purpose);
                    }
                    None => self.compact_unanswered(fill),
                }
            }
            Some(Action::Assemble {
                fill,
                header,
                transactions,
            }) => {
                self.tasks
                    .spawn_blocking(move || TaskResult::CompactAssembled {
                        fill,
                        block: assemble(header, &transactions).map(Arc::new),
                    });
            }
            Some(Action::Submit {
                peer,
                block,
                announce,
            }) => {
                if announce {
                    self.publish_block(block.hash(), Arc::clone(&block));
                }
                self.submit_gossip_block(self.peers.by_key(peer), block);
            }
            Some(Action::FetchFull { peer, header }) => {
                let hash = header.hash();
                tracing::debug!(block = %hash, "compact block not reconstructed; downloading the full block");
                self.serve_waiting(&hash);
                if let Some(source) = self.peers.by_key(peer) {
                    self.submit_gossip_header(source, header);
                }
                // Exchange statuses to learn which peers have the block, possibly before the
                // announcer.
                self.clock.tell_twice();
            }
        }
    }

    /// Handles a failed request for missing transactions.
    pub(super) fn compact_unanswered(&mut self, fill: ReconstructionId) {
        let action = self.compact.on_request_failed(self.now(), fill);
        self.compact_action(action);
    }

    pub(super) fn compact_tick(&mut self, now: Duration) {
        for action in self.compact.tick(now) {
            self.compact_action(Some(action));
        }
    }

    /// A peer has disconnected.
    pub(super) fn compact_gone(&mut self, id: PeerId, peer: PeerKey) {
        self.answering.drop_deferred(id);
        for action in self.compact.remove_peer(self.now(), peer) {
            self.compact_action(Some(action));
        }
    }

    /// The chain has this block, or will not have it from here.
    pub(super) fn compact_done(&mut self, hash: &BlockHash) {
        self.compact.forget(hash);
        self.serve_waiting(hash);
    }

    /// Queues a request for a block's transactions, or defers it while the block is reconstructed.
    pub(super) fn serve_block_transactions(
        &mut self,
        peer: PeerId,
        id: InboundRequestId,
        request: BlockTransactionsRequest,
        channel: ResponseChannel<Response>,
    ) {
        if self.compact.is_reconstructing(&request.block()) {
            // Bounded by `MAX_SERVING_PER_PEER`.
            self.answering.defer(DeferredRequest {
                peer,
                id,
                request,
                channel,
            });
            return;
        }
        self.enqueue(peer, id, Query::BlockTransactions(request), channel);
    }

    /// Resumes the deferred requests for a block whose reconstruction has succeeded or failed.
    pub(super) fn serve_waiting(&mut self, hash: &BlockHash) {
        for waiting in self.answering.take_deferred(hash) {
            let DeferredRequest {
                peer,
                id,
                request,
                channel,
            } = waiting;
            self.serve_block_transactions(peer, id, request, channel);
        }
    }

    /// Announces a block. For a large block, a background task computes the short IDs.
    pub(super) fn publish_block(&mut self, hash: BlockHash, block: Arc<Block>) {
        if block.encoded_len() <= MAX_GOSSIP_BLOCK {
            self.publish(Publication::block(hash, &block, None));
            return;
        }
        // Without a nonce, only the header is announced.
        let nonce = getrandom::u64().ok().filter(|_| self.config.compact_blocks);
        self.tasks.spawn_blocking(move || {
            TaskResult::Announcement(Publication::block(hash, &block, nonce))
        });
    }
}

/// Builds a block transactions response from `in_memory` or from disk. It is empty if any requested
/// transaction is missing. Blocking.
pub(super) fn block_transactions(
    reader: &ChainReader,
    judged: Option<&Block>,
    request: &BlockTransactionsRequest,
) -> Result<Response, NetworkError> {
    let transactions = match judged {
        Some(block) => pick(block, request.places()),
        None => reader
            .block(&request.block())
            .map_err(|error| NetworkError::Chain(error.to_string()))?
            .map_or_else(Vec::new, |block| pick(&block, request.places())),
    };
    Ok(Response::BlockTransactions(transactions))
}
