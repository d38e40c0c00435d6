//! Gossipsub topics, configuration and peer scoring.
//!
//! P1 to P6 are the names of the score components in the gossipsub v1.1 specification.

use std::collections::HashSet;
use std::fmt::Display;
use std::time::Duration;

use libp2p::gossipsub::{
    Behaviour, Config, ConfigBuilder, IdentTopic, IdentityTransform, MaxCountSubscriptionFilter,
    MessageAuthenticity, MessageId, PeerScoreParams, PeerScoreThresholds, TopicHash,
    TopicScoreParams, ValidationMode, WhitelistSubscriptionFilter, score_parameter_decay_with_base,
};
use quarry_core::primitives::{ChainId, sha256};

use crate::NetworkError;
use crate::wire::limits::{MAX_COMPACT_BLOCK, MAX_GOSSIP_BLOCK};

/// Gossipsub with a filter that allows only our topics and limits subscriptions per request.
pub(crate) type GossipBehaviour =
    Behaviour<IdentityTransform, MaxCountSubscriptionFilter<WhitelistSubscriptionFilter>>;

/// Length of a message ID, in bytes.
pub(super) const ID_BYTES: usize = 20;
/// The size up to which we accept every RPC. Other implementations fill it when they respond to an
/// IWANT. We send far less: at most 448 KiB for a block and about 128 KiB for a transaction batch.
const MAX_FRAME: usize = 1 << 20;
/// Gossipsub applies its size limit to the read buffer instead of the frame. That buffer also holds
/// the length prefix, and up to 8 KiB of the next frame.
const MAX_READ_BUFFER: usize = MAX_FRAME + (9 << 10);
/// Maximum size of a received message on the blocks topic.
const MAX_BLOCKS_MESSAGE: usize = 512 << 10;
/// Maximum size of a received message on the transactions topic.
const MAX_TXS_MESSAGE: usize = 128 << 10;
/// Maximum size of a published batch: the target size plus the transaction that exceeds it. Larger
/// single transactions propagate only in blocks.
pub(super) const MAX_TRANSACTION_MESSAGE: usize = 112 << 10;
/// Maximum message IDs in one control message that we send. We accept as many messages in one RPC,
/// because other implementations bundle their response to an IWANT.
const MAX_CONTROL_IDS: usize = 600;
/// Maximum size of received control data, in bytes.
const MAX_CONTROL_BYTES: usize = 64 << 10;
/// Margin between what we send and the limits above, which peers enforce too.
const HEADROOM: usize = 16 << 10;
const _: () = assert!(MAX_CONTROL_IDS * (ID_BYTES + 2) + 64 < MAX_CONTROL_BYTES);
const _: () = assert!(MAX_CONTROL_BYTES <= MAX_FRAME - HEADROOM);
const _: () = assert!(MAX_GOSSIP_BLOCK + HEADROOM < MAX_BLOCKS_MESSAGE);
const _: () = assert!(MAX_COMPACT_BLOCK + HEADROOM < MAX_BLOCKS_MESSAGE);
const _: () = assert!(MAX_TRANSACTION_MESSAGE + HEADROOM <= MAX_TXS_MESSAGE);

/// How long a message stays queued for a stalled connection. Older messages are dropped, and not
/// resent, when the connection resumes. Memory is bounded by the queue length, not by this value.
/// Ping closes a connection that stalls for longer. This also bounds the delay of block
/// announcements on a link too slow for all transactions.
pub(crate) const QUEUE_TIME: Duration = Duration::from_secs(20);

/// Heartbeats for which a message stays in the cache that serves IWANT. Validation must finish
/// within this time, or the message is not forwarded.
const HISTORY: usize = 4;
/// Interval of gossipsub's heartbeat. Only a peer that has left our mesh waits for one, and a
/// shorter interval would wake idle nodes more often.
const HEARTBEAT: Duration = Duration::from_millis(2_400);
/// The target size of the mesh. It exceeds any number of peers, so that the node grafts each of
/// them. Any link can be the only path to a part of the network, and blocks and transactions must
/// take the same paths to stay in order.
const MESH_SIZE: usize = 1 << 20;
/// Interval at which scores decay. Each decay wakes two threads, and the scores last for minutes.
const DECAY_INTERVAL: Duration = Duration::from_secs(6);
/// The fraction of a score at which it counts as decayed.
const DECAY_TO_ZERO: f64 = 0.01;
/// Time for a peer to respond to an IWANT. The penalty grows with the square of the number of late
/// messages. With the default of 3 s, two dozen messages delayed by a brief wireless outage would
/// graylist an honest peer for minutes. This value exceeds the message cache lifetime.
const IWANT_TIMEOUT: Duration = Duration::from_secs(10);
const _: () = assert!(IWANT_TIMEOUT.as_millis() > HISTORY as u128 * HEARTBEAT.as_millis());

/// The score parameters in which the two topics differ.
struct TopicWeights {
    /// The reward for being the first to deliver a message (P2).
    first_delivery: f64,
    /// The most first deliveries that count.
    first_delivery_cap: f64,
    /// The weight of invalid messages (P4).
    invalid_message: f64,
}

const BLOCK_WEIGHTS: TopicWeights =
    TopicWeights { first_delivery: 1.0, first_delivery_cap: 30.0, invalid_message: -100.0 };
const TRANSACTION_WEIGHTS: TopicWeights =
    TopicWeights { first_delivery: 0.01, first_delivery_cap: 1_000.0, invalid_message: -10.0 };

/// The gossip topics of one chain.
#[derive(Debug, Clone)]
pub(crate) struct Topics {
    /// Block announcements.
    pub(crate) blocks: IdentTopic,
    /// Batches of transactions.
    pub(crate) transactions: IdentTopic,
}

impl Topics {
    /// `/quarry/<net>/blocks/1` and `/quarry/<net>/txs/1`. Chains are separated by topic, because a
    /// custom protocol ID would disable gossipsub's IDONTWANT messages.
    pub(crate) fn new(chain: &ChainId) -> Self {
        let net = chain.short();
        Self {
            blocks: IdentTopic::new(format!("/quarry/{net}/blocks/1")),
            transactions: IdentTopic::new(format!("/quarry/{net}/txs/1")),
        }
    }
}

/// Hashes the topic and the full content. With the block hash as ID, a mutated block with the same
/// header would suppress the real block as a duplicate.
pub(super) fn message_id(topic: &TopicHash, data: &[u8]) -> MessageId {
    let bytes = [topic.as_str().as_bytes(), &[0], data].concat();
    MessageId::new(&sha256(&bytes)[..ID_BYTES])
}

/// Builds the behaviour, subscribed to both topics.
pub(crate) fn build(topics: &Topics) -> Result<GossipBehaviour, NetworkError> {
    let our_topics = HashSet::from([topics.blocks.hash(), topics.transactions.hash()]);
    let filter = MaxCountSubscriptionFilter {
        filter: WhitelistSubscriptionFilter(our_topics),
        max_subscribed_topics: 4,
        max_subscriptions_per_request: 16,
    };
    let config = config(topics)?;
    let mut behaviour =
        Behaviour::new_with_subscription_filter(MessageAuthenticity::Anonymous, config, filter)
            .map_err(setup_error)?;
    behaviour.with_peer_score(score_params(topics), score_thresholds()).map_err(setup_error)?;
    for topic in [&topics.blocks, &topics.transactions] {
        behaviour.subscribe(topic).map_err(setup_error)?;
    }
    Ok(behaviour)
}

fn setup_error(error: impl Display) -> NetworkError {
    NetworkError::Setup { part: "gossip", reason: error.to_string() }
}

/// The gossipsub configuration: unsigned messages, which are forwarded only after our validation,
/// on a mesh that includes every peer.
fn config(topics: &Topics) -> Result<Config, NetworkError> {
    ConfigBuilder::default()
        .validation_mode(ValidationMode::Anonymous)
        // Forward a message only after we report its validation result.
        .validate_messages()
        .message_id_fn(|message| message_id(&message.topic, &message.data))
        .max_transmit_size(MAX_READ_BUFFER)
        .max_transmit_size_for_topic(MAX_BLOCKS_MESSAGE, topics.blocks.hash())
        .max_transmit_size_for_topic(MAX_TXS_MESSAGE, topics.transactions.hash())
        .max_control_messages_sent(MAX_CONTROL_IDS)
        .max_control_message_size(MAX_CONTROL_BYTES)
        .max_publish_messages(MAX_CONTROL_IDS)
        .heartbeat_interval(HEARTBEAT)
        .heartbeat_initial_delay(Duration::from_millis(500))
        .mesh_n(MESH_SIZE)
        .mesh_n_low(MESH_SIZE)
        .mesh_n_high(MESH_SIZE)
        .history_length(HISTORY)
        // A message that is in validation at one heartbeat is advertised at the next.
        .history_gossip(2)
        // IWANT requests add at most one copy of a message to a peer's queue (see `send_window`).
        .gossip_retransimission(1)
        // Advertise to all peers outside the mesh, and not to a random few.
        .gossip_factor(1.0)
        .iwant_followup_time(IWANT_TIMEOUT)
        .duplicate_cache_time(Duration::from_secs(120))
        .connection_handler_queue_len(256)
        .publish_queue_duration(QUEUE_TIME)
        .forward_queue_duration(QUEUE_TIME)
        .idontwant_on_publish(true)
        .build()
        .map_err(setup_error)
}

fn score_thresholds() -> PeerScoreThresholds {
    PeerScoreThresholds {
        gossip_threshold: -500.0,
        publish_threshold: -1_000.0,
        graylist_threshold: -2_500.0,
        accept_px_threshold: 10.0,
        opportunistic_graft_threshold: 5.0,
    }
}

/// The peer scoring parameters, by which gossipsub removes malicious peers from the mesh.
fn score_params(topics: &Topics) -> PeerScoreParams {
    PeerScoreParams {
        topics: [
            (topics.blocks.hash(), topic_score(&BLOCK_WEIGHTS)),
            (topics.transactions.hash(), topic_score(&TRANSACTION_WEIGHTS)),
        ]
        .into(),
        topic_score_cap: 0.0,
        // The IP colocation penalty (P6) is disabled. Its whitelist cannot express private ranges,
        // and a class behind one router shares a public IP.
        ip_colocation_factor_weight: 0.0,
        behaviour_penalty_weight: -10.0,
        behaviour_penalty_threshold: 6.0,
        behaviour_penalty_decay: decay_within(Duration::from_secs(600)),
        decay_interval: DECAY_INTERVAL,
        // With the default of one hour, an attacker cycling through peer IDs would exhaust memory.
        // Our own misbehavior scores outlive the connection instead.
        retain_score: Duration::from_secs(60),
        // Slow peers are not penalized. The mesh already holds all peers, so a slow one would not
        // be replaced, and would only get its blocks later.
        slow_peer_weight: 0.0,
        ..PeerScoreParams::default()
    }
}

/// The factor per [`DECAY_INTERVAL`] that reduces a score to [`DECAY_TO_ZERO`] within `time`.
fn decay_within(time: Duration) -> f64 {
    score_parameter_decay_with_base(time, DECAY_INTERVAL, DECAY_TO_ZERO)
}

fn topic_score(weights: &TopicWeights) -> TopicScoreParams {
    TopicScoreParams {
        topic_weight: 1.0,
        // P1: up to 10 points for two minutes in the mesh.
        time_in_mesh_weight: 1.0,
        time_in_mesh_quantum: Duration::from_secs(12),
        time_in_mesh_cap: 10.0,
        first_message_deliveries_weight: weights.first_delivery,
        first_message_deliveries_decay: decay_within(Duration::from_secs(3_600)),
        first_message_deliveries_cap: weights.first_delivery_cap,
        // P3 assumes steady traffic. At one block per minute it would score every peer -200.
        mesh_message_deliveries_weight: 0.0,
        mesh_failure_penalty_weight: 0.0,
        invalid_message_deliveries_weight: weights.invalid_message,
        invalid_message_deliveries_decay: decay_within(Duration::from_secs(3_600)),
        ..TopicScoreParams::default()
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;
    use futures::io::Cursor;
    use libp2p::core::{InboundUpgrade, UpgradeInfo};
    use libp2p::swarm::{ConnectionHandler, ConnectionId, NetworkBehaviour};
    use libp2p::{Multiaddr, PeerId};
    use prost::Message as _;

    use super::*;

    #[derive(prost::Message)]
    struct Rpc {
        #[prost(message, repeated, tag = "2")]
        publish: Vec<Message>,
    }

    #[derive(Clone, prost::Message)]
    struct Message {
        #[prost(bytes, tag = "2")]
        data: Vec<u8>,
    }

    fn bundle(messages: usize, bytes_each: usize) -> Rpc {
        Rpc { publish: vec![Message { data: vec![0; bytes_each] }; messages] }
    }

    /// The number of `rpcs` that gossipsub reads from one stream before an error.
    async fn count_accepted(rpcs: &[&Rpc]) -> usize {
        let mut gossip = build(&Topics::new(&ChainId::ZERO)).unwrap();
        let (id, address) = (ConnectionId::new_unchecked(0), Multiaddr::empty());
        let handler =
            gossip.handle_established_inbound_connection(id, PeerId::random(), &address, &address);
        let upgrade = handler.unwrap().listen_protocol().upgrade().clone().left().unwrap();
        let version = upgrade.protocol_info().remove(0);
        let bytes: Vec<_> =
            rpcs.iter().flat_map(|rpc| rpc.encode_length_delimited_to_vec()).collect();
        let (events, _) = upgrade.upgrade_inbound(Cursor::new(bytes), version).await.unwrap();
        events.take_while(|event| std::future::ready(event.is_ok())).count().await
    }

    #[tokio::test]
    async fn whole_response_to_an_iwant_is_accepted_in_one_rpc() {
        let requested = config(&Topics::new(&ChainId::ZERO)).unwrap().max_control_messages_sent();
        assert_eq!(count_accepted(&[&bundle(requested, 200)]).await, 1);
        assert_eq!(count_accepted(&[&bundle(requested + 1, 200)]).await, 0);
    }

    /// Covers libp2p pitfall 1.
    #[tokio::test]
    async fn rpc_of_the_maximum_size_is_accepted_with_more_behind_it() {
        let full = bundle(16, MAX_FRAME / 16 - 8);
        assert_eq!(full.encoded_len(), MAX_FRAME);
        assert_eq!(count_accepted(&[&full, &full, &full]).await, 3);
        assert_eq!(count_accepted(&[&bundle(17, MAX_FRAME / 16)]).await, 0);
    }

    /// P11: the message ID depends on both the topic and the content.
    ///
    /// Covers scenario P11.
    #[test]
    fn message_id_depends_on_topic_and_content() {
        let topics = Topics::new(&ChainId::from_bytes([7; 32]));
        let (blocks, transactions) = (topics.blocks.hash(), topics.transactions.hash());
        let id = message_id(&blocks, b"x");
        assert_ne!(id, message_id(&blocks, b"y"));
        assert_ne!(id, message_id(&transactions, b"x"));
        assert_eq!(id.0.len(), ID_BYTES);
    }
}
