//! What chain, mempool and helper tasks tell.

use std::sync::Arc;

use super::{
    Service, Step,
    task_result::{Relay, TaskResult},
};
use crate::{
    chain::{ChainEvent, Event, Lagged, MempoolEvent},
    network::{NetworkError, sync::Event as SyncEvent},
};

impl Service {
    pub(super) fn on_node_event(&mut self, event: Result<(u64, Arc<Event>), Lagged>) {
        match event {
            Ok((_, event)) => match &*event {
                Event::Chain(event) => self.on_chain_event(event),
                Event::Mempool(event) => self.on_mempool_event(event),
                // These are our own.
                Event::Peer(_) => {}
            },
            // Events are hints here: the next reading of chain and mempool has everything.
            Err(Lagged { missed }) => {
                tracing::debug!(missed, "event subscription lagged");
                self.refresh_snapshot();
                self.tell_status();
                self.clock.repeat_soon(self.now());
            }
        }
    }

    fn on_chain_event(&mut self, event: &ChainEvent) {
        match event {
            ChainEvent::Connected { hash, block, .. } => {
                self.compact_done(hash);
                self.announce(*hash, block);
            }
            ChainEvent::TipChanged { .. }
            | ChainEvent::HeadersAdvanced { .. }
            | ChainEvent::Rejected { .. } => self.refresh_snapshot(),
            // Followed by a change of the tip.
            ChainEvent::Disconnected { .. } | ChainEvent::Reorg { .. } => {}
        }
    }

    fn on_mempool_event(&mut self, event: &MempoolEvent) {
        match event {
            // Others of peers were relayed with the verdict on their batch.
            MempoolEvent::Added {
                tx, relay: true, ..
            } => {
                let now = self.now();
                self.gossip.outbox.add(now, Arc::clone(tx));
            }
            MempoolEvent::Added { .. } | MempoolEvent::Removed { .. } => {}
        }
    }

    /// A helper task has ended.
    pub(super) fn on_done(&mut self, done: TaskResult) -> Step {
        match done {
            TaskResult::Snapshot(snapshot) => self.on_snapshot(snapshot),
            TaskResult::HeadersValidated {
                peer,
                result,
                presync,
                has,
                snapshot,
            } => {
                tracing::debug!(
                    ?peer,
                    verdict = ?result,
                    best = snapshot.best_header_height,
                    "headers validated"
                );
                self.sync_event(SyncEvent::HeadersJudged {
                    peer,
                    verdict: result,
                    weighing: presync,
                    has,
                    facts: snapshot,
                });
            }
            TaskResult::BlocksValidated { results, snapshot } => {
                tracing::debug!(
                    blocks = results.len(),
                    tip = snapshot.tip_height,
                    "blocks validated"
                );
                self.sync_event(SyncEvent::BlocksJudged {
                    verdicts: results,
                    facts: snapshot,
                });
            }
            TaskResult::ResponseBuilt {
                peer,
                protocol,
                ticket,
                bytes,
                channel,
                response,
            } => {
                // The request may have ended meanwhile.
                if self.answering.built(self.now(), ticket, bytes) {
                    self.send_response(peer, protocol, channel, response);
                }
                self.serve_next();
            }
            TaskResult::AnnouncementChecked {
                source,
                id,
                outcome,
            } => {
                self.gossip.block_quota.end(Some(source), 1);
                self.on_gossip_judged(source, &id, outcome);
            }
            TaskResult::GossipBlockValidated {
                source,
                hash,
                result,
                has,
                snapshot,
            } => {
                self.gossip.block_quota.end(source, 1);
                self.compact_done(&hash);
                self.on_gossip_body(source, result);
                self.on_gossip_taken(source, has, snapshot);
            }
            TaskResult::GossipHeaderSubmitted {
                source,
                has,
                snapshot,
            } => {
                self.gossip.block_quota.end(Some(source), 1);
                self.on_gossip_taken(Some(source), has, snapshot);
            }
            TaskResult::CompactMatched { fill, matches } => {
                let action = self.compact.matched(self.now(), fill, matches);
                self.compact_action(action);
            }
            TaskResult::CompactAssembled { fill, block } => {
                let action = self.compact.assembled(self.now(), fill, block);
                self.compact_action(action);
                self.serve_waiting(&fill.block);
            }
            TaskResult::Announcement(publication) => self.publish(publication),
            TaskResult::BatchValidated {
                source,
                id,
                bytes,
                result,
            } => {
                self.gossip.transaction_quota.end(Some(source), bytes);
                if result.relay == Relay::Ignore && result.new.is_empty() {
                    self.count_ignored(source);
                }
                let now = self.now();
                let relay = self.gossip.within_quota(now, result.relay);
                let is_relayed = self.report(&id, source, relay);
                if let Some(misbehavior) = result.misbehavior {
                    self.punish(source, misbehavior);
                }
                if result.relay == Relay::Accept
                    && let Some(peer) = self.peers.get_mut(&source)
                {
                    peer.transactions_at = Some(now);
                }
                for transaction in result.left_to_announce(is_relayed) {
                    self.gossip.outbox.add(now, transaction);
                }
            }
            TaskResult::MempoolPageValidated {
                source,
                misbehavior,
                new,
                next,
            } => self.on_missed(source, misbehavior, new, next),
            TaskResult::OwnTransactions(own) => self.gossip.rebroadcast_own(self.now(), &own),
            TaskResult::Resolved { target, addresses } => self.on_resolved(target, addresses),
            TaskResult::PeersFileSaved(result) => {
                if let Err(error) = result {
                    tracing::warn!(%error, "cannot write the peers file");
                }
            }
            TaskResult::ChainStopped(reason) => return Err(NetworkError::Chain(reason)),
        }
        Ok(())
    }
}
