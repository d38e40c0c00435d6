//! Limits and rate quotas of the network layer, each with its reason.
//!
//! Message sizes are in `wire::limits`. The serving side enforces the quotas, and as a client we
//! use at most 80% of them. See `docs/reference/p2p.md`.
//!
//! A slot is the capacity for one connected peer. A manual peer was added by the operator, and an
//! allowed peer is on the operator's list of the only peers that may connect. A peer is untrusted
//! if it is neither of these, and has dialed us from a public address.

use std::time::Duration;

use quarry_core::util::TokenBucket;

use crate::wire::Protocol;
use crate::wire::limits::MAX_BLOCKS;

/// Target number of automatic outbound connections. Manual and recently lost peers are extra.
pub(super) const OUTBOUND_TARGET: usize = 8;
/// With at most this many known peers, we connect to all of them.
pub(super) const CONNECT_TO_ALL: usize = 10;
/// Maximum outbound connections. Twice the target, so that lost peers can be redialed while the
/// regular slots are full; otherwise a network partition might never heal.
pub(super) const MAX_OUTBOUND: u32 = 16;
/// Inbound slots; manual and allowed peers need none. A slot costs up to 5 MiB if its peer is
/// hostile (`docs/reference/p2p.md`).
pub(super) const MAX_INBOUND: usize = 112;
/// Maximum peers without a slot that stay connected to learn that we are full. Beyond this, the
/// oldest is disconnected.
pub(super) const MAX_REJECTED: usize = 8;
/// Time for a peer without a slot to request our status. A peer that ignores the `full` response
/// notices the rejection only when we disconnect, so this is well below [`HANDSHAKE_TIMEOUT`].
pub(super) const REJECTION_TIME: Duration = Duration::from_secs(2);
/// Inbound connections allowed beyond the slots: one for each rejected peer, and as many again for
/// connections that are closing.
pub(super) const INBOUND_OVERFLOW: usize = 2 * MAX_REJECTED;
/// Maximum connections per peer. Both sides may dial at once, and a restarted peer may reconnect
/// before we notice that its old connection is dead.
pub(super) const MAX_PER_PEER: u32 = 2;
/// Maximum inbound connections with an unfinished transport handshake. Beyond this, the oldest
/// handshake is aborted.
pub(super) const MAX_PENDING_INBOUND: u32 = 32;
/// Maximum concurrent dials.
pub(super) const MAX_PENDING_OUTBOUND: u32 = 16;
/// Maximum unfinished inbound handshakes from one public IPv4 address or IPv6 /64.
pub(super) const MAX_PENDING_PER_IP: usize = 4;
/// Maximum unfinished inbound handshakes from one public IPv4 /24 or IPv6 /48.
pub(super) const MAX_PENDING_PER_SUBNET: usize = 8;
/// Each established connection allows its address and its subnet one more handshake, up to this
/// number. A classroom behind one router can then reconnect quickly, but cannot displace the
/// handshakes of other peers.
pub(super) const MAX_EARNED_PENDING: usize = 12;

/// Timeout for a dial, including transport handshakes. It is short because a dial started during an
/// outage delays the next attempt.
pub(super) const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The part of [`DIAL_TIMEOUT`] in which the TCP connection must open, so that a later timeout is
/// known to be in the handshake. A network key on only one side usually makes the handshake
/// hang.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_millis(4_500);
/// A peer that has not sent its status this long after connecting is disconnected.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for idle connections. It is long because ping detects dead connections.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
/// Ping interval and timeout. Two failures close the connection, after 20 to 40 s, unless other
/// data is arriving.
pub(super) const PING: Duration = Duration::from_secs(10);
/// Time allowed for a graceful close before the connection is dropped. libp2p alone would wait
/// forever for a non-reading peer, keeping its buffers and its slot.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long we avoid a peer that is on another chain or is not a Quarry node.
pub(super) const INCOMPATIBLE_PEER_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Maximum Yamux streams per connection: twice what all protocols need.
pub(super) const YAMUX_STREAMS: usize = 64;
/// Maximum received bytes that no stream has read yet. Beyond this, we stop reading from the TCP
/// connection. It exceeds a new stream's window of 256 KiB, so that Yamux still sees a violation of
/// that window.
pub(super) const MAX_UNREAD_BYTES: usize = 320 << 10;
/// QUIC handshake timeout, after which we fall back to TCP, because some networks block UDP.
pub(super) const QUIC_TIMEOUT: Duration = Duration::from_secs(2);
/// QUIC receive window per stream. The default of 10 MB would let a few peers exhaust memory. This
/// value still allows 2 MB/s at a round-trip time of 500 ms.
pub(super) const QUIC_STREAM_BYTES: u32 = 1 << 20;
/// QUIC receive window per connection, which equals the most that a TCP connection buffers.
pub(super) const QUIC_CONNECTION_BYTES: u32 = QUIC_STREAM_BYTES + MAX_UNREAD_BYTES as u32;
/// Capacity of the event queue from the swarm to a connection. The other direction has no queue,
/// because each of its events can be a gossip frame of 1 MiB.
pub(super) const EVENT_BUFFER: usize = 64;

/// mDNS query interval. With the default of 5 min, some nodes would take that long to meet.
pub(super) const MDNS_QUERY: Duration = Duration::from_secs(5);
/// mDNS is disabled above this many discovered peers, because senders control both the number and
/// the lifetime of records.
pub(super) const MAX_MDNS_PEERS: usize = 10_000;
/// Lifetime of an mDNS record that is not refreshed.
pub(super) const MDNS_TTL: Duration = Duration::from_secs(120);

/// Time for a router to forward the port. libp2p searches for the router for 10 s.
pub(super) const UPNP_TIMEOUT: Duration = Duration::from_secs(11);

/// Maximum requests per peer that are being served or whose responses are unread. Further requests
/// are rejected; otherwise a peer could queue one per stream.
pub(super) const MAX_SERVING_PER_PEER: usize = 4;
/// Maximum responses built concurrently. Building one can take several times its size in memory.
pub(super) const MAX_CONCURRENT_BUILDS: usize = 8;
/// Total memory for large responses that are being built or are unread (see `req_resp::budget`).
/// This bounds the memory that non-reading peers can pin. Half of it holds a 1 MB block for each of
/// 20 unproven peers.
pub(super) const MAX_SERVING_BYTES: usize = 40 << 20;
/// Size up to which a response is small, and also each peer's separate allowance for small
/// responses. It fits two full headers responses, so that headers never wait for blocks.
pub(super) const SMALL_RESPONSE_BYTES: usize = 320 << 10;
/// A peer that leaves a response unread this long may be disconnected to free memory. This is the
/// time for two full responses at 8.3 Mbit/s.
pub(super) const UNREAD_TIMEOUT: Duration = Duration::from_secs(10);
/// A block of up to this many bytes is always sent in full, because requesting its missing
/// transactions would cost as much as sending them.
pub(super) const TINY_BLOCK: usize = 1 << 10;
/// Maximum gossiped blocks under validation, shared through `gossip::ValidationQuota`. Further
/// messages are ignored, and we request headers from their sender instead.
pub(super) const MAX_BLOCK_VALIDATIONS: usize = 128;
/// Maximum bytes of gossiped transaction batches under validation; they accumulate while the
/// mempool processes a large block. Further batches are ignored and recovered by mempool sync.
pub(super) const MAX_TRANSACTION_BYTES: usize = 8 << 20;
/// Minimum bytes charged per batch, because each batch occupies a task.
pub(super) const MIN_BATCH_COST: usize = 4 << 10;
/// Capacity of the command channel from handles to the network task.
pub(super) const COMMAND_BUFFER: usize = 32;
/// Block download window: eight full requests. Sync also limits the window in
/// bytes, since large blocks would use too much memory.
pub(super) const MISSING_WINDOW: usize = 8 * MAX_BLOCKS;

/// A rate limit for log lines that peers can cause. Without it, an attacker cycling through peer
/// IDs could fill the disk.
#[derive(Clone, Copy)]
pub(super) struct LogQuota {
    /// Names the lines in the warning about their suppression.
    pub(super) subject: &'static str,
    pub(super) lines_per_hour: u32,
}

pub(super) const MISBEHAVIOR_LOG: LogQuota =
    LogQuota { subject: "misbehaving peers", lines_per_hour: 60 };
pub(super) const INCOMPATIBLE_LOG: LogQuota =
    LogQuota { subject: "incompatible peers", lines_per_hour: 10 };
pub(super) const MANUAL_PEER_LOG: LogQuota =
    LogQuota { subject: "incompatible manual peers", lines_per_hour: 6 };
pub(super) const ADDRESS_LOG: LogQuota =
    LogQuota { subject: "external addresses", lines_per_hour: 10 };
pub(super) const CONDITION_LOG: LogQuota =
    LogQuota { subject: "one condition", lines_per_hour: 60 };

/// Per-peer quota for status requests, by which peers report tips without gossip. The `info`
/// protocol has a separate quota of the same size.
pub(super) fn status_quota() -> TokenBucket {
    TokenBucket::new(30, Duration::from_secs(15))
}

/// Per-peer quota for serving headers and blocks, in bytes. A quota by block count would make a
/// month of empty blocks take minutes, although they are no larger than a few full blocks.
pub(super) fn chain_quota() -> TokenBucket {
    TokenBucket::new(64 << 20, Duration::from_secs(10))
}

/// Bytes charged to [`chain_quota`] per request, so that a request with an empty response is not
/// free.
pub(super) const REQUEST_COST: u64 = 1 << 10;
/// Bytes charged per requested block, for the lookup, whether or not the block exists.
const BLOCK_COST: u64 = 256;

/// The bytes charged to `chain_quota` for a request for `blocks` blocks, excluding the response
/// size. An unmetered request, as from a peer on the LAN, pays nothing for each block.
pub(super) const fn blocks_request_cost(blocks: usize, is_unmetered: bool) -> u64 {
    if is_unmetered { REQUEST_COST } else { REQUEST_COST + BLOCK_COST * blocks as u64 }
}

/// Per-peer quota for requests for missing transactions of compact blocks.
pub(super) fn block_transactions_quota() -> TokenBucket {
    TokenBucket::new(16, Duration::from_secs(10))
}

/// Per-peer quota for mempool pages, which are up to 1 MB each. Requests for their IDs have a
/// separate quota of the same size.
pub(super) fn mempool_quota() -> TokenBucket {
    TokenBucket::new(10, Duration::from_secs(10))
}

/// How often we compare mempools with one peer. Each comparison scans both mempools.
pub(super) fn comparisons_quota() -> TokenBucket {
    TokenBucket::new(4, Duration::from_secs(20))
}

/// Per-peer quota for address requests: one per [`ADDRESSES_PERIOD`]. It prevents request floods.
/// Repeating a request reveals no more of the address book, because the sample stays the same.
pub(super) fn addresses_quota() -> TokenBucket {
    TokenBucket::new(1, ADDRESSES_PERIOD)
}

/// Per-peer quota for gossip messages that we ignore as redundant or unverifiable.
///
/// Gossipsub caches each message ID for two minutes, so this bounds a trusted peer's memory use to
/// about 20 MB. Normal traffic has at most about ten ignored messages per second, from re-batched
/// and rebroadcast transactions. Honest peers send hundreds while an attacker submits each
/// transaction to many nodes in different batches, but never relay more than 80% of this quota.
pub(super) fn ignored_quota() -> TokenBucket {
    TokenBucket::new(4_000, Duration::from_secs(10))
}

/// Per-connection quota, in bytes, for the state that an untrusted peer's gossip creates. It holds
/// two small messages per second, so that a flood from other peers does not stop its
/// transactions.
pub(super) fn gossip_state_quota() -> TokenBucket {
    TokenBucket::new(16 << 10, Duration::from_secs(15))
}

/// Node-wide quota for what exceeds [`gossip_state_quota`]: 500 small messages or 4 MB per second.
pub(super) fn shared_gossip_state_quota() -> TokenBucket {
    TokenBucket::new(4 << 20, Duration::from_secs(15))
}

/// Bytes of transaction batches that may wait to be sent to all untrusted peers together. With 112
/// such peers, each can fall 0.6 MB behind before it needs mempool sync.
pub(super) const MAX_QUEUED_BATCH_BYTES: usize = 64 << 20;

/// Node-wide quota, in bytes, for storing gossiped blocks whose chain has no more work than our
/// tip. Honest forks stay far below it. When the chain stalls, competing blocks become cheap to
/// mine, and every node would store each of them forever.
pub(super) fn side_blocks_quota() -> TokenBucket {
    TokenBucket::new(64 << 20, Duration::from_secs(3_600))
}

/// Minimum bytes charged to [`side_blocks_quota`] per block, because each header also takes memory
/// until it is archived.
pub(super) const MIN_SIDE_BLOCK_COST: usize = 8 << 10;

/// Node-wide quota, in bytes, for serving old blocks to untrusted peers. A lower quota would stall
/// the initial block download when a few new nodes sync from this one on the same day.
pub(super) fn old_blocks_quota() -> TokenBucket {
    TokenBucket::new(16 << 30, Duration::from_secs(86_400))
}

/// Period of [`addresses_quota`].
pub(super) const ADDRESSES_PERIOD: Duration = Duration::from_secs(15);

/// The minimum rate of a transfer. Each byte extends the transfer's deadline by the time that it
/// takes to send at this rate.
pub(super) struct MinRate {
    pub(super) kbit_per_second: u32,
}

impl MinRate {
    /// The time by which `bytes` extend a deadline.
    pub(super) fn earned_by(&self, bytes: usize) -> Duration {
        // At 1 kbit/s, a byte takes 8 ms.
        let time_per_byte = Duration::from_millis(8) / self.kbit_per_second;
        time_per_byte.saturating_mul(u32::try_from(bytes).unwrap_or(u32::MAX))
    }
}

/// Time without a response after which a request counts as stalled, and other peers are tried too.
/// A longer one lets a peer that withholds a block delay it for longer.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum time for which a request waits for our own reconstruction of a compact block. It is
/// below [`STALL_TIMEOUT`], so that the response cannot arrive on top of a download from another
/// peer.
pub(super) const MAX_DEFERRAL: Duration = Duration::from_millis(1_500);

/// Time for a message of `protocol` to start arriving. Each received byte extends the deadline
/// (see `req_resp::deadline`).
pub(super) fn request_timeout(protocol: Protocol) -> Duration {
    Duration::from_secs(match protocol {
        Protocol::Status | Protocol::Addresses => 10,
        Protocol::Headers => 15,
        Protocol::Blocks | Protocol::BlockTransactions | Protocol::Mempool => 30,
    })
}

/// Time after which a request of `protocol` ends, whatever its progress. Twenty minutes are
/// enough for 1 MB over the slowest shaped link.
pub(super) fn max_request_time(protocol: Protocol) -> Duration {
    match protocol {
        Protocol::Status | Protocol::Addresses => request_timeout(protocol),
        Protocol::Headers | Protocol::Blocks | Protocol::BlockTransactions | Protocol::Mempool => {
            Duration::from_secs(1_200)
        }
    }
}

/// Maximum concurrent streams of `protocol` per connection. Both directions share the limit, and
/// libp2p silently drops inbound streams over it, so it exceeds what either side uses.
pub(super) const fn max_streams(protocol: Protocol) -> usize {
    match protocol {
        Protocol::Status | Protocol::Headers | Protocol::BlockTransactions | Protocol::Mempool => 4,
        Protocol::Blocks => 8,
        // One in each direction.
        Protocol::Addresses => 2,
    }
}
