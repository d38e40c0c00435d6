//! Database records that are not consensus types, and their on-disk formats.
//!
//! An *archived* header is an old one that the block index reads on demand. A stored summary
//! replaces what the index would otherwise derive from the header's ancestors.

use quarry_core::primitives::{
    Amount, BlockHash, BlockHeader, BlockUndo, Coin, CoinStats, CompactTarget, Decode, PubkeyHash,
    Work,
};
use serde::{Deserialize, Serialize};

use super::codec;
use super::error::StorageError;
use super::keys::{column, meta};

/// The validation status of a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum BodyState {
    /// Only the header is known.
    HeaderOnly,
    /// The body is stored and passed all checks that do not need the UTXO set.
    Stored,
    /// The block has been connected at least once, so it is fully valid.
    Connected,
    /// The block violates a consensus rule or was invalidated manually.
    Invalid,
}

/// A block index record: a header and the data derived from its ancestors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeaderRecord {
    /// The header.
    pub header: BlockHeader,
    /// The block height.
    pub height: u32,
    /// Cumulative work up to and including this block.
    pub chainwork: Work,
    /// The target without the emergency difficulty adjustment (see `consensus::required_bits`).
    pub base: CompactTarget,
    /// The maximum timestamp of this block and all its ancestors, in Unix seconds.
    pub latest_time: u32,
    /// The validation status.
    pub state: BodyState,
    /// Sequence number that breaks ties between chains of equal work (Bitcoin Core's
    /// `nSequenceId`). `None` until the bodies of this block and all its ancestors are stored.
    pub received: Option<u64>,
    /// Number of transactions. `None` while the body is missing.
    pub tx_count: Option<u32>,
}

/// The on-disk format of a [`HeaderRecord`].
#[derive(Serialize, Deserialize)]
pub(super) struct StoredHeader {
    pub header: Vec<u8>,
    pub height: u32,
    pub chainwork: [u8; 32],
    pub base: u32,
    pub latest_time: u32,
    pub state: BodyState,
    pub received: Option<u64>,
    pub tx_count: Option<u32>,
}

/// What the block index derives from the ancestors of a block. It is stored for archived blocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BlockSummary {
    /// The median time past.
    pub median_time: u32,
    /// The number of transactions up to and including this block.
    pub transactions: u64,
}

/// The state of a side branch, from its fork point up to one of its headers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BranchState {
    /// The number of blocks that the header's chain shares with the active chain.
    pub shared_len: u32,
    /// Whether the header or one of its ancestors is invalid.
    pub is_invalid: bool,
    /// Whether all bodies are stored.
    pub is_linked: bool,
    /// Whether all blocks have been connected at some time.
    pub was_connected: bool,
}

/// What the block index derives for a header of a side branch. It is stored for archived headers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SideSummary {
    pub block: BlockSummary,
    pub branch: BranchState,
    /// Whether the header has no child.
    pub is_tip: bool,
}

/// The extent of the archived headers of side branches.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ArchivedSides {
    /// Exactly the side-branch headers below this height are archived.
    pub below: u32,
    /// The number of those headers.
    pub count: usize,
}

/// An entry of the list of headers by height. It has the data needed to compute a [`BlockSummary`].
pub(crate) struct ListedHeader {
    pub hash: BlockHash,
    pub height: u32,
    pub time: u32,
    pub tx_count: Option<u32>,
}

/// An archived entry of the list of side branches.
pub(crate) struct ListedSide {
    pub hash: BlockHash,
    pub height: u32,
    pub summary: SideSummary,
}

/// A transaction index entry: the location of a confirmed transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransactionRecord {
    /// Hash of the containing block.
    pub block: BlockHash,
    /// Index of the transaction in the block.
    pub index: u32,
}

impl TransactionRecord {
    pub(super) fn parse(value: &[u8]) -> Option<Self> {
        let (block, index) = value.split_first_chunk()?;
        Some(Self {
            block: BlockHash::from_bytes(*block),
            index: u32::from_be_bytes(index.try_into().ok()?),
        })
    }
}

impl From<&HeaderRecord> for StoredHeader {
    fn from(record: &HeaderRecord) -> Self {
        Self {
            header: record.header.to_array().to_vec(),
            height: record.height,
            chainwork: record.chainwork.to_be_bytes(),
            base: record.base.0,
            latest_time: record.latest_time,
            state: record.state,
            received: record.received,
            tx_count: record.tx_count,
        }
    }
}

/// Decodes a header record and checks that the header's hash equals the key.
pub(super) fn decode_header(key: &[u8], value: &[u8]) -> Result<HeaderRecord, StorageError> {
    let stored: StoredHeader = codec::decode(column::HEADERS, key, value)?;
    let header = BlockHeader::from_bytes(&stored.header)
        .map_err(|error| StorageError::undecodable(column::HEADERS, key, &error))?;
    if header.hash().as_bytes() != key {
        let reason = "the header's hash does not match the key".to_owned();
        return Err(StorageError::corrupt(column::HEADERS, key, reason));
    }
    Ok(HeaderRecord {
        header,
        height: stored.height,
        chainwork: Work::from_be_bytes(stored.chainwork),
        base: CompactTarget(stored.base),
        latest_time: stored.latest_time,
        state: stored.state,
        received: stored.received,
        tx_count: stored.tx_count,
    })
}

/// Appends the same bytes as `codec::encode_into`, but faster: that function would write the key
/// hash one byte at a time.
pub(super) fn encode_coin(coin: &Coin, out: &mut Vec<u8>) {
    codec::encode_into(&coin.value, out);
    out.extend_from_slice(coin.pubkey_hash.as_bytes());
    codec::encode_into(&(coin.height, coin.is_coinbase), out);
}

/// Decodes a value of the `coins` column family. Like [`encode_coin`], it is faster than `serde`.
pub(super) fn decode_coin(key: &[u8], bytes: &[u8]) -> Result<Coin, StorageError> {
    let (units, pubkey_hash, height, is_coinbase) =
        codec::decode_fields(column::COINS, key, bytes)?;
    let value = Amount::from_units(units)
        .map_err(|error| StorageError::corrupt(column::COINS, key, error.to_string()))?;
    Ok(Coin { value, pubkey_hash: PubkeyHash::from_bytes(pubkey_hash), height, is_coinbase })
}

/// Returns the same bytes as `codec::encode`, using [`encode_coin`].
pub(super) fn encode_undo(undo: &BlockUndo) -> Vec<u8> {
    let mut bytes = codec::encode(&undo.spent.len());
    for coin in &undo.spent {
        encode_coin(coin, &mut bytes);
    }
    bytes
}

/// Serializes the UTXO set statistics.
pub(super) fn encode_stats(stats: &CoinStats) -> Vec<u8> {
    codec::encode(&(
        stats.tip.to_bytes(),
        stats.height,
        stats.coins,
        stats.total,
        stats.accumulator,
    ))
}

pub(super) fn decode_stats(bytes: &[u8]) -> Result<CoinStats, StorageError> {
    let (tip, height, coins, total, accumulator) =
        codec::decode::<([u8; 32], _, _, _, _)>(column::META, meta::COIN_STATS, bytes)?;
    Ok(CoinStats { tip: BlockHash::from_bytes(tip), height, coins, total, accumulator })
}
