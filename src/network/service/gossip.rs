//! Gossiped blocks and transactions: received, judged once, relayed, published.

use std::sync::Arc;

use libp2p::{
    PeerId,
    gossipsub::{self, MessageId, PublishError, TopicHash},
};

use super::{
    Service,
    chain_snapshot::exceeds_tip_work,
    task_result::{AnnouncementResult, Relay},
    tx_validation, validation,
};
use crate::{
    network::{
        gossip::{Delivery, Form, Outbox, Publication, RecentBlocks, Topics, ValidationQuota},
        limits::{
            MAX_BLOCK_VALIDATIONS, MAX_TRANSACTION_BYTES, MIN_BATCH_COST, ignored_quota,
            side_blocks_quota,
        },
        sync::{BlockValidationResult, ChainSnapshot, Event, PeerStatus},
    },
    primitives::{Block, BlockHash, BlockHeader, ChainId, Encode, Transaction},
    util::TokenBucket,
    wire::BlockGossip,
};

/// Maximum own transactions per rebroadcast. The remainder follows in later rounds.
const MAX_REBROADCAST: usize = 1_000;

/// What came by gossip and is being judged, and what is to be published.
pub(super) struct Gossip {
    pub(super) topics: Topics,
    /// Calls for gossiped blocks under way, and for transactions: apart, so that a flood of these never costs a block.
    pub(super) block_quota: ValidationQuota,
    pub(super) transaction_quota: ValidationQuota,
    /// Batches of transactions that are relayed: no more than a neighbour takes who has all of them already.
    relayed: TokenBucket,
    /// Bytes of blocks that are no better than the tip.
    side_blocks: TokenBucket,
    /// Blocks that came or went by gossip.
    pub(super) recent_blocks: RecentBlocks,
    pub(super) outbox: Outbox,
    /// Where among our own transactions those begin that are announced again next.
    next_rebroadcast: usize,
    /// Links whose gossip did not arrive, since the start.
    pub(super) silent_links: u64,
}

impl Gossip {
    pub(super) fn new(chain: &ChainId) -> Self {
        Self {
            topics: Topics::new(chain),
            block_quota: ValidationQuota::new(MAX_BLOCK_VALIDATIONS, 1),
            transaction_quota: ValidationQuota::new(MAX_TRANSACTION_BYTES, MIN_BATCH_COST),
            relayed: ignored_quota().with_margin(),
            side_blocks: side_blocks_quota(),
            recent_blocks: RecentBlocks::default(),
            outbox: Outbox::default(),
            next_rebroadcast: 0,
            silent_links: 0,
        }
    }

    /// Applies the relay rate limit to a validated batch. Over the limit, the batch is not
    /// forwarded, and its new transactions go out in our own, larger batches.
    pub(super) fn within_quota(&mut self, now: Duration, relay: Relay) -> Relay {
        match relay {
            Relay::Accept if !self.relayed.try_acquire(now, 1) => Relay::Ignore,
            Relay::Accept | Relay::Ignore | Relay::Reject => relay,
        }
    }

    /// Rebroadcasts our own unconfirmed transactions. `own` must list parents before children.
    pub(super) fn rebroadcast_own(&mut self, now: Duration, own: &[Arc<Transaction>]) {
        let begin = if own.len() > MAX_REBROADCAST {
            self.next_rebroadcast % own.len()
        } else {
            0
        };
        let count = own.len().min(MAX_REBROADCAST);
        self.next_rebroadcast = begin + count;
        let chosen = own.iter().cycle().skip(begin).take(count);
        self.outbox.rebroadcast(now, chosen);
    }

    /// Returns a publication's topic and bytes, and records a block as recently gossiped.
    fn address(&mut self, publication: &Publication) -> (TopicHash, Vec<u8>) {
        match publication {
            Publication::Block { hash, form, data } => {
                self.recent_blocks.note(*hash, *form);
                (self.topics.blocks.hash(), data.clone())
            }
            Publication::Transactions { data, .. } => {
                (self.topics.transactions.hash(), data.clone())
            }
        }
    }
}

impl Service {
    pub(super) fn on_gossip(&mut self, event: gossipsub::Event) {
        match event {
            gossipsub::Event::Message {
                propagation_source,
                message_id,
                message,
            } => self.on_message(propagation_source, message_id, message),
            gossipsub::Event::Subscribed { peer_id, topic } => {
                tracing::debug!(peer = %peer_id, %topic, "subscribed");
                if let Some(block) = self.gossip.outbox.take_held_block() {
                    self.publish(block);
                }
                if self.gossip.outbox.has_held() {
                    let now = self.now();
                    self.gossip.outbox.rebroadcast(now, std::iter::empty());
                }
            }
            gossipsub::Event::Unsubscribed { .. } => {}
            gossipsub::Event::GossipsubNotSupported { peer_id } => {
                tracing::debug!(peer = %peer_id, "peer does not support gossipsub");
            }
            gossipsub::Event::SlowPeer { peer_id, .. } => {
                tracing::debug!(peer = %peer_id, "peer is too slow for gossip");
                // The peer may have missed a block announcement.
                self.poll_soon(peer_id);
            }
        }
    }

    /// Starts validating a message. Each message gets exactly one result: here if we are
    /// overloaded, which is not penalized, and otherwise when its task finishes.
    fn on_message(&mut self, source: PeerId, id: MessageId, message: gossipsub::Message) {
        if let Some(peer) = self.peers.get_mut(&source) {
            peer.received += 1;
        }
        if message.topic == self.gossip.topics.blocks.hash() {
            if !self.gossip.block_quota.has_capacity(source, 1) {
                self.count_ignored(source);
                self.report(&id, source, Relay::Ignore);
                self.ask_for_chain(source);
                return;
            }
            self.gossip.block_quota.begin(Some(source), 1);
            let (chain, snapshot) = (self.chain.clone(), self.syncing.snapshot());
            let call = validation::check_announcement(chain, snapshot, source, id, message.data);
            self.tasks.spawn(call);
        } else if message.topic == self.gossip.topics.transactions.hash() {
            let bytes = message.data.len();
            if !self.gossip.transaction_quota.has_capacity(source, bytes) {
                self.lost_payments(source);
                self.count_ignored(source);
                self.report(&id, source, Relay::Ignore);
                return;
            }
            self.gossip.transaction_quota.begin(Some(source), bytes);
            let mempool = self.mempool.clone();
            let call = tx_validation::validate_batch(mempool, source, id, message.data);
            self.tasks.spawn(call);
        } else {
            self.report(&id, source, Relay::Reject);
        }
    }

    /// Reports a validation result to gossipsub. Returns whether the message is forwarded;
    /// gossipsub forgets a message whose validation takes more than eight seconds.
    ///
    /// # Security
    /// [`Relay::Reject`] penalizes every peer that sent the message, so use it only for messages
    /// that no honest peer forwards.
    pub(super) fn report(&mut self, id: &MessageId, source: PeerId, relay: Relay) -> bool {
        let gossip = &mut self.swarm.behaviour_mut().gossip;
        gossip.report_message_validation_result(id, &source, relay.into()) && relay == Relay::Accept
    }

    /// Counts an ignored message, and disconnects a peer that exceeds its quota, because gossipsub
    /// caches each message ID for two minutes.
    ///
    /// This is not misbehavior. By sending duplicate or conflicting transactions to many nodes at
    /// once, an attacker could otherwise make honest nodes ban each other.
    ///
    /// # Security
    /// Gossipsub's blacklist cannot be used instead. It sends IDONTWANT to other peers for a
    /// message that it then drops, so a blacklisted peer could censor any message that it delivers
    /// first.
    pub(super) fn count_ignored(&mut self, source: PeerId) {
        let now = self.now();
        if let Some(peer) = self.peers.get_mut(&source)
            && !peer.quotas.ignored.try_acquire(now, 1)
        {
            tracing::debug!(peer = %source, "too many ignored gossip messages; disconnecting");
            // Reset the quota, so that this does not repeat while the connection closes.
            peer.quotas.ignored = ignored_quota();
            self.disconnect(source);
        }
    }

    /// Handles the relay checks on a block announcement: relays it first, then processes it.
    pub(super) fn on_gossip_judged(
        &mut self,
        source: PeerId,
        id: &MessageId,
        outcome: AnnouncementResult,
    ) {
        let brought = match &outcome {
            AnnouncementResult::NewBlock(message) => {
                Some((message.header().hash(), Form::of(message)))
            }
            AnnouncementResult::Known(hash, form) => Some((*hash, *form)),
            AnnouncementResult::UnknownParent
            | AnnouncementResult::Stale
            | AnnouncementResult::Future
            | AnnouncementResult::Bad(_)
            | AnnouncementResult::OurFault => None,
        };
        // Each form of announcement is relayed once per block.
        let is_first = brought.is_none_or(|(hash, form)| {
            self.clear_ungossiped_tip(hash);
            self.gossip.recent_blocks.note(hash, form)
        });
        let relay = if is_first {
            outcome.relay()
        } else {
            Relay::Ignore
        };
        if relay == Relay::Ignore {
            self.count_ignored(source);
        }
        self.report(id, source, relay);
        if let AnnouncementResult::NewBlock(_) = &outcome {
            let now = self.now();
            match self.peers.get_mut(&source) {
                Some(peer) => peer.block_at = Some(now),
                // The sender has disconnected, and other peers' copies are dropped as duplicates.
                None => self.clock.tell_twice(),
            }
        }
        match outcome {
            AnnouncementResult::NewBlock(BlockGossip::Whole(block)) => {
                self.submit_gossip_block(Some(source), Arc::new(block));
            }
            AnnouncementResult::NewBlock(BlockGossip::Compact(compact)) => {
                if let Some(peer) = self.peers.get(&source) {
                    let now = self.now();
                    let action = self.compact.announced(now, peer.key, compact, is_first);
                    self.compact_action(action);
                }
            }
            // Sync downloads the block once its header is stored.
            AnnouncementResult::NewBlock(BlockGossip::Header(header)) => {
                self.submit_gossip_header(source, header);
            }
            AnnouncementResult::UnknownParent => self.ask_for_chain(source),
            AnnouncementResult::Bad(misbehavior) => self.punish(source, misbehavior),
            AnnouncementResult::Known(..)
            | AnnouncementResult::Stale
            | AnnouncementResult::Future
            | AnnouncementResult::OurFault => {}
        }
    }

    /// Records that gossip delivered `block`, so that peers that reported it by status are not
    /// suspected of broken gossip.
    fn clear_ungossiped_tip(&mut self, block: BlockHash) {
        for (_, peer) in self.peers.iter_mut() {
            peer.ungossiped_tip
                .take_if(|(_, ungossiped_tip)| *ungossiped_tip == block);
        }
    }

    /// Requests headers from a peer whose block we could not process, since gossip will not resend
    /// it.
    fn ask_for_chain(&mut self, source: PeerId) {
        if let Some(peer) = self.peers.get(&source) {
            let peer = peer.key;
            self.sync_event(Event::UnknownParent { peer });
        }
    }

    /// Submits a gossiped block to the chain. Once the quota for side-chain blocks is used up,
    /// submits only the header; sync downloads the block if its branch later gains more work.
    pub(super) fn submit_gossip_block(&mut self, source: Option<PeerId>, block: Arc<Block>) {
        let now = self.now();
        let bytes = u64::try_from(block.encoded_len()).unwrap_or(u64::MAX);
        if !exceeds_tip_work(self.chain.reader(), &block.header)
            && !self.gossip.side_blocks.try_acquire(now, bytes)
        {
            self.compact_done(&block.hash());
            if let Some(source) = source {
                self.submit_gossip_header(source, block.header);
            }
            return;
        }
        self.gossip.block_quota.begin(source, 1);
        let (chain, snapshot) = (self.chain.clone(), self.syncing.snapshot());
        let call = validation::submit_gossip_block(chain, snapshot, source, block);
        self.tasks.spawn(call);
    }

    /// Submits the header of an announced block, so that sync downloads the block.
    pub(super) fn submit_gossip_header(&mut self, source: PeerId, header: BlockHeader) {
        self.gossip.block_quota.begin(Some(source), 1);
        let (chain, snapshot) = (self.chain.clone(), self.syncing.snapshot());
        let call = validation::submit_gossip_header(chain, snapshot, source, header);
        self.tasks.spawn(call);
    }

    /// Handles the validation result of a gossiped block. An invalid block is not penalized: the
    /// sender relayed it after the same header checks as we did, and the header cost real work.
    pub(super) fn on_gossip_body(&mut self, source: Option<PeerId>, result: BlockValidationResult) {
        let Some(source) = source else { return };
        match result {
            BlockValidationResult::Accepted
            | BlockValidationResult::Future
            | BlockValidationResult::OurFault => {}
            // The node's event logger reports the rejection. The merkle root was checked, so
            // `Mutated` here means a 64-byte coinbase, which honest peers relay.
            BlockValidationResult::Invalid | BlockValidationResult::Mutated => {
                tracing::debug!(peer = %source, "gossiped block is invalid");
            }
            BlockValidationResult::UnknownParent => self.ask_for_chain(source),
        }
    }

    /// Notifies sync that a gossiped block or header was processed. The sender has its ancestors,
    /// whatever its latest status says, so they can be requested from it.
    pub(super) fn on_gossip_taken(
        &mut self,
        source: Option<PeerId>,
        has: Option<PeerStatus>,
        snapshot: ChainSnapshot,
    ) {
        let peer = source.and_then(|source| self.peers.get(&source));
        if let (Some(status), Some(peer)) = (has, peer) {
            let peer = peer.key;
            self.sync_event(Event::PeerHas { peer, status });
        }
        self.sync_event(Event::Facts(snapshot));
    }

    /// Publishes a message, or holds it for a retry if that fails.
    pub(super) fn publish(&mut self, publication: Publication) {
        let (topic, data) = self.gossip.address(&publication);
        match self.swarm.behaviour_mut().gossip.publish(topic, data) {
            Ok(_) => {}
            // Normal for a node without peers.
            Err(PublishError::NoPeersSubscribedToTopic) => self.gossip.outbox.hold(publication),
            // Gossipsub has marked these bytes as seen and will never send them.
            Err(PublishError::Duplicate | PublishError::AllQueuesFull(_)) => match &publication {
                Publication::Block { .. } => self.tell_status(),
                Publication::Transactions { .. } => {
                    self.gossip.outbox.hold(publication);
                    self.clock.repeat_soon(self.now());
                }
            },
            Err(error) => tracing::error!(%error, "cannot publish gossip message"),
        }
    }

    /// Gossip does not tell everybody our tip: statuses will.
    pub(super) fn tell_status(&mut self) {
        self.clock.tell();
    }

    /// Records which mesh peers delivered block gossip, including duplicates, for the liveness
    /// check.
    pub(super) fn on_deliveries(&mut self, deliveries: &[Delivery]) {
        if deliveries.is_empty() {
            return;
        }
        let now = self.now();
        let blocks = self.gossip.topics.blocks.hash();
        for delivery in deliveries.iter().filter(|d| d.topic == blocks) {
            if let Some(peer) = self.peers.get_mut(&delivery.peer) {
                peer.delivered_at = now;
                peer.missed = 0;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;
    use crate::network::testing::ms;

    /// An attacker that sends each transaction to many nodes in different batches must not make
    /// honest nodes exceed each other's quota for ignored messages.
    #[test]
    fn p11_relay_rate_stays_within_the_peers_ignore_quota() {
        let mut gossip = Gossip::new(&ChainId::from_bytes([7; 32]));
        let mut neighbour = ignored_quota();
        let mut relayed = 0;
        for now in (0..60_000).flat_map(|now| [now; 2]) {
            if gossip.within_quota(ms(now), Relay::Accept) == Relay::Accept {
                relayed += 1;
                assert!(
                    neighbour.try_acquire(ms(now), 1),
                    "the peer disconnects after {relayed} batches"
                );
            }
        }
        assert!(relayed > 20_000, "{relayed}");
        assert_eq!(gossip.within_quota(ms(0), Relay::Reject), Relay::Reject);
    }

    /// Transactions beyond the first 1,000 must be rebroadcast too.
    #[test]
    fn rebroadcast_rotates_through_all_own_transactions() {
        let own: Vec<_> = (0..2_500)
            .map(|lock_time| {
                Arc::new(Transaction {
                    version: 1,
                    inputs: Vec::new(),
                    outputs: Vec::new(),
                    lock_time,
                })
            })
            .collect();
        let mut gossip = Gossip::new(&ChainId::from_bytes([7; 32]));
        let mut repeat = |own: &[Arc<Transaction>]| -> Vec<u32> {
            gossip.rebroadcast_own(ms(0), own);
            let ready = gossip.outbox.take_ready(ms(u64::MAX)).into_iter();
            let told = ready.flat_map(|publication| match publication {
                Publication::Transactions { transactions, .. } => transactions,
                Publication::Block { .. } => panic!("no block was added"),
            });
            told.map(|transaction| transaction.lock_time).collect()
        };
        let times = [(); 3].map(|()| repeat(&own));
        assert!(times.iter().all(|told| told.len() == MAX_REBROADCAST));
        let all: HashSet<u32> = times.into_iter().flatten().collect();
        assert_eq!(all.len(), own.len());
        assert_eq!(repeat(&own[..3]), [0, 1, 2], "the order is preserved");
        assert!(repeat(&[]).is_empty());
    }
}
