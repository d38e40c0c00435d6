//! Drives compact block reconstruction: performs its mempool lookups, requests and assembly.

use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;
use quarry_core::util::log;
use quarry_mempool::MempoolStopped;

use super::blocks::BlockRelay;
use crate::context::{Context, Outgoing};
use crate::relay::compact::{Action, CompactBlocks, assemble};
use crate::task_result::TaskResult;
use crate::wire::Request;

/// Owns the reconstruction state machine and performs its actions.
#[derive(Default)]
pub(crate) struct CompactDriver {
    pub(crate) machine: CompactBlocks,
}

impl CompactDriver {
    /// Applies `input` to the state machine at the current time, and performs the resulting
    /// actions.
    pub(crate) fn drive<A: IntoIterator<Item = Action>>(
        &mut self,
        ctx: &mut Context,
        blocks: &mut BlockRelay,
        input: impl FnOnce(&mut CompactBlocks, Duration) -> A,
    ) {
        for action in input(&mut self.machine, ctx.now()) {
            self.perform(ctx, blocks, action);
        }
    }

    fn perform(&mut self, ctx: &mut Context, blocks: &mut BlockRelay, action: Action) {
        match action {
            Action::Match { id, key, short_ids } => {
                let mempool = ctx.mempool.clone();
                ctx.tasks.spawn(async move {
                    match mempool.match_short_ids(key, short_ids).await {
                        Ok(matches) => TaskResult::CompactMatched { id, matches },
                        Err(MempoolStopped) => TaskResult::MempoolStopped,
                    }
                });
            }
            Action::Request { id, request } => {
                let Some(peer) = ctx.peers.by_key(id.peer) else {
                    self.drive(ctx, blocks, |machine, now| machine.on_request_failed(now, id));
                    return;
                };
                log::debug!(
                    %peer,
                    block = %id.block,
                    missing = request.indexes().len(),
                    "requesting missing transactions of a compact block"
                );
                let purpose = Outgoing::BlockTransactions(id);
                ctx.send_request(peer, Request::BlockTransactions(request), purpose);
            }
            Action::Assemble { id, header, transactions } => {
                let spec = Arc::clone(ctx.chain.reader().spec());
                ctx.tasks.spawn_blocking(move || TaskResult::CompactAssembled {
                    id,
                    block: assemble(&spec, header, &transactions).map(Box::new),
                });
            }
            Action::Submit { peer, mut block, announce } => {
                // The assembly has cached the result of the checks.
                if announce && let Ok(checked) = block.check(ctx.chain.reader().spec()) {
                    blocks.publish_block(ctx, &checked);
                }
                let source = ctx.peers.by_key(peer);
                blocks.submit_block(ctx, source, *block);
            }
            Action::FetchFull { peer, header } => {
                let hash = header.hash();
                log::debug!(block = %hash, "compact block not reconstructed; downloading the full block");
                blocks.submit_header(ctx, ctx.peers.by_key(peer), header);
            }
        }
    }
}

/// Whether a peer other than `announcer` reports more work than our tip has, and so probably has
/// the block that we are reconstructing.
pub(crate) fn is_other_peer_ahead(ctx: &Context, announcer: &PeerId) -> bool {
    let tip_work = ctx.chain.reader().tip().chainwork;
    ctx.peers
        .iter()
        .filter(|(id, _)| *id != announcer)
        .filter_map(|(_, peer)| peer.status.as_ref())
        .any(|status| status.total_work > tip_work)
}
