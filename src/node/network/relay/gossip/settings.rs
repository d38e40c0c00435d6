//! Gossipsub topics, configuration and peer scoring.

use std::collections::HashSet;
use std::time::Duration;

use libp2p::gossipsub::{
    Behaviour, ConfigBuilder, IdentTopic, IdentityTransform, MaxCountSubscriptionFilter, Message,
    MessageAuthenticity, MessageId, PeerScoreParams, PeerScoreThresholds, TopicScoreParams,
    ValidationMode, WhitelistSubscriptionFilter, score_parameter_decay_with_base,
};
use quarry_core::primitives::{ChainId, sha256};

use super::deliveries::record_delivery;
use crate::network::NetworkError;
use crate::wire::limits::{MAX_COMPACT_BLOCK, MAX_GOSSIP_BLOCK};

/// Gossipsub with a filter that allows only our topics and limits subscriptions per request.
pub(crate) type GossipBehaviour =
    Behaviour<IdentityTransform, MaxCountSubscriptionFilter<WhitelistSubscriptionFilter>>;

/// Length of a message ID, in bytes.
const ID_BYTES: usize = 20;
/// Maximum RPC frame size. A message within 8 KiB of the limit permanently breaks the stream,
/// because gossipsub checks its read buffer instead of the frame. We stay far below: at most 448
/// KiB for a block and about 128 KiB for a transaction batch.
const MAX_FRAME: usize = 1 << 20;
const MAX_BLOCKS_MESSAGE: usize = 512 << 10;
const MAX_TXS_MESSAGE: usize = 128 << 10;
/// Maximum message IDs in one control message.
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
const HISTORY: usize = 12;
const HEARTBEAT: Duration = Duration::from_millis(700);
/// The same two for [`Heartbeat::Slow`].
const SLOW_HISTORY: usize = 4;
const SLOW_HEARTBEAT: Duration = Duration::from_millis(2_400);
/// Interval at which scores decay. Each decay wakes two threads, and the scores last for minutes.
const DECAY_INTERVAL: Duration = Duration::from_secs(6);
/// Time for a peer to respond to an IWANT. The penalty grows with the square of the number of late
/// messages. With the default of 3 s, two dozen messages delayed by a brief wireless outage would
/// graylist an honest peer for minutes. This value exceeds the message cache lifetime.
const IWANT_TIMEOUT: Duration = Duration::from_secs(10);
const _: () = assert!(IWANT_TIMEOUT.as_millis() > HISTORY as u128 * HEARTBEAT.as_millis());
const _: () =
    assert!(IWANT_TIMEOUT.as_millis() > SLOW_HISTORY as u128 * SLOW_HEARTBEAT.as_millis());

/// Maximum size of a published batch: the target size plus the transaction that exceeds it. Larger
/// single transactions propagate only in blocks.
pub(crate) const MAX_TRANSACTION_MESSAGE: usize = 112 << 10;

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

/// Selects the interval at which gossipsub maintains its mesh.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Heartbeat {
    Normal,
    /// For a node that starts with a list of allowed peers, which are all outside the mesh.
    Slow,
}

/// Hashes the topic and the full content. With the block hash as ID, a mutated block with the same
/// header would suppress the real block as a duplicate.
fn message_id(message: &Message) -> MessageId {
    let topic = message.topic.as_str().as_bytes();
    let mut bytes = Vec::with_capacity(topic.len() + 1 + message.data.len());
    bytes.extend_from_slice(topic);
    bytes.push(0);
    bytes.extend_from_slice(&message.data);
    MessageId::new(&sha256(&bytes)[..ID_BYTES])
}

/// Builds the behaviour, subscribed to both topics.
pub(crate) fn build(
    topics: &Topics,
    heartbeat: Heartbeat,
) -> Result<GossipBehaviour, NetworkError> {
    let fail = |reason: String| NetworkError::Setup {
        part: "gossip",
        reason,
    };
    let (heartbeat, history) = match heartbeat {
        Heartbeat::Normal => (HEARTBEAT, HISTORY),
        Heartbeat::Slow => (SLOW_HEARTBEAT, SLOW_HISTORY),
    };
    let config = ConfigBuilder::default()
        .validation_mode(ValidationMode::Anonymous)
        // Forward a message only after we report its validation result.
        .validate_messages()
        .message_id_fn(message_id)
        .max_transmit_size(MAX_FRAME)
        .max_transmit_size_for_topic(MAX_BLOCKS_MESSAGE, topics.blocks.hash())
        .max_transmit_size_for_topic(MAX_TXS_MESSAGE, topics.transactions.hash())
        .max_control_messages_sent(MAX_CONTROL_IDS)
        .max_control_message_size(MAX_CONTROL_BYTES)
        .max_publish_messages(64)
        .heartbeat_interval(heartbeat)
        .heartbeat_initial_delay(Duration::from_millis(500))
        .mesh_n(2)
        .mesh_n_low(2)
        // A peer grafts only while its own mesh is too small, so a pruned one may have no other
        // source. The connection limits bound the mesh instead.
        .mesh_n_high(usize::MAX)
        .mesh_outbound_min(1)
        .history_length(history)
        // Advertise each message once to all peers outside the mesh, and not to a random few.
        .history_gossip(1)
        .gossip_factor(1.0)
        .iwant_followup_time(IWANT_TIMEOUT)
        .duplicate_cache_time(Duration::from_secs(120))
        .connection_handler_queue_len(256)
        .publish_queue_duration(QUEUE_TIME)
        .forward_queue_duration(QUEUE_TIME)
        .idontwant_on_publish(true)
        .build()
        .map_err(|error| fail(error.to_string()))?;
    let known = HashSet::from([topics.blocks.hash(), topics.transactions.hash()]);
    let filter = MaxCountSubscriptionFilter {
        filter: WhitelistSubscriptionFilter(known),
        max_subscribed_topics: 4,
        max_subscriptions_per_request: 16,
    };
    let mut behaviour =
        Behaviour::new_with_subscription_filter(MessageAuthenticity::Anonymous, config, filter)
            .map_err(|error| fail(error.into()))?;
    behaviour
        .with_peer_score_and_message_delivery_time_callback(
            score_params(topics),
            score_thresholds(),
            Some(record_delivery),
        )
        .map_err(fail)?;
    for topic in [&topics.blocks, &topics.transactions] {
        behaviour
            .subscribe(topic)
            .map_err(|error| fail(error.to_string()))?;
    }
    Ok(behaviour)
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

/// Scoring removes slow or malicious peers from the mesh.
fn score_params(topics: &Topics) -> PeerScoreParams {
    PeerScoreParams {
        topics: [
            (topics.blocks.hash(), topic_score(1.0, 30.0, -100.0)),
            (
                topics.transactions.hash(),
                topic_score(0.01, 1_000.0, -10.0),
            ),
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
        slow_peer_weight: -1.0,
        slow_peer_threshold: 20.0,
        slow_peer_decay: decay_within(Duration::from_secs(40)),
        ..PeerScoreParams::default()
    }
}

/// The factor per [`DECAY_INTERVAL`] that reduces a score to 1 % within `time`.
fn decay_within(time: Duration) -> f64 {
    score_parameter_decay_with_base(time, DECAY_INTERVAL, 0.01)
}

/// `first` and `first_cap` reward first deliveries (P2); `invalid` weights invalid messages (P4).
fn topic_score(first: f64, first_cap: f64, invalid: f64) -> TopicScoreParams {
    TopicScoreParams {
        topic_weight: 1.0,
        // P1: up to 10 points for two minutes in the mesh.
        time_in_mesh_weight: 1.0,
        time_in_mesh_quantum: Duration::from_secs(12),
        time_in_mesh_cap: 10.0,
        first_message_deliveries_weight: first,
        first_message_deliveries_decay: decay_within(Duration::from_secs(3_600)),
        first_message_deliveries_cap: first_cap,
        // P3 assumes steady traffic. At one block per minute it would score every peer -200.
        mesh_message_deliveries_weight: 0.0,
        mesh_failure_penalty_weight: 0.0,
        invalid_message_deliveries_weight: invalid,
        invalid_message_deliveries_decay: decay_within(Duration::from_secs(3_600)),
        ..TopicScoreParams::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topics() -> Topics {
        Topics::new(&ChainId::from_bytes([7; 32]))
    }

    #[test]
    fn settings_are_valid_for_both_heartbeats() {
        for heartbeat in [Heartbeat::Normal, Heartbeat::Slow] {
            build(&topics(), heartbeat).unwrap();
        }
    }

    /// P11: the message ID depends only on topic and content.
    ///
    /// Covers scenario P11.
    #[test]
    fn message_id_depends_on_topic_and_content() {
        let id = |topic: &IdentTopic, data: &[u8], sequence_number| {
            message_id(&Message {
                source: None,
                data: data.to_vec(),
                sequence_number,
                topic: topic.hash(),
            })
        };
        let topics = topics();
        assert_eq!(
            id(&topics.blocks, b"x", None),
            id(&topics.blocks, b"x", Some(9))
        );
        assert_ne!(
            id(&topics.blocks, b"x", None),
            id(&topics.blocks, b"y", None)
        );
        assert_ne!(
            id(&topics.blocks, b"x", None),
            id(&topics.transactions, b"x", None)
        );
        assert_eq!(id(&topics.blocks, b"x", None).0.len(), ID_BYTES);
    }
}
