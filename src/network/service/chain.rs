//! What chain, mempool and helper tasks tell.

use std::sync::Arc;

use super::{
    Service, Step,
    done::{Done, Relay},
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
                self.refresh_facts();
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
            | ChainEvent::Rejected { .. } => self.refresh_facts(),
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
    pub(super) fn on_done(&mut self, done: Done) -> Step {
        match done {
            Done::Facts(facts) => self.on_facts(facts),
            Done::HeadersJudged {
                peer,
                verdict,
                weighing,
                has,
                facts,
            } => {
                tracing::debug!(
                    ?peer,
                    ?verdict,
                    best = facts.best_header_height,
                    "headers validated"
                );
                self.sync_event(SyncEvent::HeadersJudged {
                    peer,
                    verdict,
                    weighing,
                    has,
                    facts,
                });
            }
            Done::BlocksJudged { verdicts, facts } => {
                tracing::debug!(
                    blocks = verdicts.len(),
                    tip = facts.tip_height,
                    "blocks validated"
                );
                self.sync_event(SyncEvent::BlocksJudged { verdicts, facts });
            }
            Done::Served {
                peer,
                protocol,
                ticket,
                bytes,
                channel,
                response,
            } => {
                // The request may have ended meanwhile.
                if self.answering.made(self.now(), ticket, bytes) {
                    self.send_answer(peer, protocol, channel, response);
                }
                self.serve_next();
            }
            Done::GossipHeader {
                source,
                id,
                judgement,
            } => {
                self.gossip.block_calls.end(Some(source), 1);
                self.on_gossip_judged(source, &id, judgement);
            }
            Done::GossipBody {
                source,
                hash,
                verdict,
                has,
                facts,
            } => {
                self.gossip.block_calls.end(source, 1);
                self.compact_done(&hash);
                self.on_gossip_body(source, verdict);
                self.on_gossip_taken(source, has, facts);
            }
            Done::GossipAnnounced { source, has, facts } => {
                self.gossip.block_calls.end(Some(source), 1);
                self.on_gossip_taken(Some(source), has, facts);
            }
            Done::CompactMatched { fill, matches } => {
                let action = self.compact.matched(self.now(), fill, matches);
                self.compact_action(action);
            }
            Done::CompactAssembled { fill, block } => {
                let action = self.compact.assembled(self.now(), fill, block);
                self.compact_action(action);
                self.serve_waiting(&fill.block);
            }
            Done::Announcement(publication) => self.publish(publication),
            Done::GossipTransactions {
                source,
                id,
                bytes,
                verdict,
            } => {
                self.gossip.transaction_calls.end(Some(source), bytes);
                if verdict.relay == Relay::Ignore && verdict.new.is_empty() {
                    self.count_ignored(source);
                }
                let now = self.now();
                let relay = self.gossip.within_quota(now, verdict.relay);
                let is_relayed = self.report(&id, source, relay);
                if let Some(fault) = verdict.fault {
                    self.punish(source, fault);
                }
                if verdict.relay == Relay::Accept
                    && let Some(peer) = self.peers.get_mut(&source)
                {
                    peer.payments_at = Some(now);
                }
                for transaction in verdict.left_to_announce(is_relayed) {
                    self.gossip.outbox.add(now, transaction);
                }
            }
            Done::Missed {
                source,
                fault,
                new,
                next,
            } => self.on_missed(source, fault, new, next),
            Done::OwnTransactions(own) => self.gossip.repeat_own(self.now(), &own),
            Done::Resolved { target, addresses } => self.on_resolved(target, addresses),
            Done::BookSaved(result) => {
                if let Err(error) = result {
                    tracing::warn!(%error, "cannot write the peers file");
                }
            }
            Done::ChainGone(reason) => return Err(NetworkError::Chain(reason)),
        }
        Ok(())
    }
}
