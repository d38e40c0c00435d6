//! Size limits of P2P messages. Receivers enforce them, so they are part of the protocol: lowering
//! one breaks compatibility with nodes that still send more.

/// Maximum hashes in a block locator. The step size doubles, so 64 suffice for any height.
pub const MAX_LOCATOR: usize = 64;
/// Maximum headers per response (160 kB). A full response means that more may follow.
pub const MAX_HEADERS: usize = 2_000;
/// Maximum deflated size of a block range. A response of this size fits the initial window of a
/// Yamux stream, so it takes one round trip.
pub const MAX_RANGE_BYTES: usize = 255 << 10;
/// Maximum size of a block range once it is inflated.
pub const MAX_RANGE_INFLATED_BYTES: usize = 2 << 20;
/// Maximum blocks in a block range. Each takes about 1 kB of memory, however short it is.
pub const MAX_RANGE_BLOCKS: usize = 16_000;
/// Maximum hashes in a blocks request. [`BLOCKS_SOFT_LIMIT`] bounds the response. With a much lower
/// limit, round-trip time would dominate the sync of a chain of small blocks.
pub const MAX_BLOCKS: usize = 256;
/// A server stops adding blocks to a response beyond this many bytes of blocks and signature hints,
/// but always sends the first.
pub(crate) const BLOCKS_SOFT_LIMIT: usize = 4 << 20;
/// Maximum block size on any network, regardless of its chain spec.
pub(crate) const MAX_BLOCK_BYTES: usize = 4_000_000;
/// Maximum size of a block gossiped in full.
pub const MAX_GOSSIP_BLOCK: usize = 64 << 10;
/// Maximum size of a compact block: about 70,000 short IDs, more than a block can need. If a large
/// coinbase exceeds it, only the header is announced.
pub const MAX_COMPACT_BLOCK: usize = 448 << 10;
/// Maximum transactions in a block transactions request or response.
pub const MAX_BLOCK_TRANSACTIONS: usize = 1 << 16;
/// Maximum transactions in one page of a mempool sync.
pub const MAX_MEMPOOL_PAGE_TRANSACTIONS: usize = 1 << 14;
/// Maximum transaction bytes in one mempool page, leaving space for protobuf framing within the
/// response limit.
pub(crate) const MAX_MEMPOOL_PAGE_BYTES: usize = 960 << 10;
/// Maximum transactions in one gossip batch.
pub const MAX_BATCH_TRANSACTIONS: usize = 256;
/// Target size of a gossip batch, in transaction bytes. A larger transaction is sent on its own.
pub(crate) const BATCH_TARGET_BYTES: usize = 64 << 10;
/// Maximum peer addresses per response.
pub const MAX_ADDRESSES: usize = 64;
/// Maximum length of a peer ID in bytes. Real ones have 34 to 38.
pub(crate) const MAX_PEER_ID_BYTES: usize = 64;
/// Maximum length of a binary multiaddr in bytes. Real ones have 8 to 30.
pub(crate) const MAX_ADDRESS_BYTES: usize = 128;
/// Maximum length of a user agent in bytes.
pub const MAX_AGENT: usize = 64;

/// Maximum txids in a mempool request or response: a page of the smallest ordinary transactions.
pub(crate) const MAX_MEMPOOL_IDS: usize = 5_120;
/// Maximum bucket digests in a mempool filter.
pub(crate) const MAX_MEMPOOL_BUCKETS: usize = 8_192;
/// Maximum size of a block transactions request in bytes.
pub(super) const MAX_BLOCK_TRANSACTIONS_REQUEST: usize = 64 << 10;
/// Maximum size of a blocks response in bytes, in either version.
pub(super) const MAX_BLOCKS_RESPONSE: usize = 8 << 20;
/// Length of a serialized block header in bytes.
pub(super) const HEADER_BYTES: usize = 80;
