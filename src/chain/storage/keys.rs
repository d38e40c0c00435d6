//! Key encodings. Integers are big-endian, so that byte order equals numeric order.

use quarry_core::primitives::{BlockHash, OutPoint, PubkeyHash, Txid};

/// Length of a block hash or a txid.
pub(super) const HASH_LEN: usize = 32;
pub(super) const PUBKEY_HASH_LEN: usize = 20;
/// Length of a height, an output index or a transaction's index in its block.
const U32_LEN: usize = size_of::<u32>();

const BLOCK_LEN: usize = U32_LEN + HASH_LEN;
const HINTS_LEN: usize = BLOCK_LEN + 1;
const LIST_START_LEN: usize = 1 + U32_LEN;
const LISTED_LEN: usize = 1 + BLOCK_LEN;
const OUTPOINT_LEN: usize = HASH_LEN + U32_LEN;
const ADDRESS_COIN_LEN: usize = PUBKEY_HASH_LEN + OUTPOINT_LEN;
pub(super) const ADDRESS_HISTORY_LEN: usize = PUBKEY_HASH_LEN + 2 * U32_LEN;

/// The column families.
pub(super) mod column {
    use rocksdb::{ColumnFamily, DB};

    pub(crate) const META: &str = "meta";
    pub(crate) const HEADERS: &str = "headers";
    pub(crate) const BODIES: &str = "bodies";
    pub(crate) const UNDO: &str = "undo";
    pub(crate) const HEIGHTS: &str = "heights";
    pub(crate) const COINS: &str = "coins";
    pub(crate) const ADDRESS_COINS: &str = "address_coins";
    pub(crate) const ADDRESS_HISTORY: &str = "address_history";
    pub(crate) const TRANSACTIONS: &str = "transactions";

    /// All column families. They are created before any data is written.
    pub(crate) const ALL: [&str; 9] =
        [META, HEADERS, BODIES, UNDO, HEIGHTS, COINS, ADDRESS_COINS, ADDRESS_HISTORY, TRANSACTIONS];

    pub(crate) fn handle<'db>(db: &'db DB, name: &'static str) -> &'db ColumnFamily {
        db.cf_handle(name).expect("every column family is opened with the database")
    }
}

/// Keys of the `meta` column family. Besides single records, it holds three lists that are ordered
/// by height.
pub(super) mod meta {
    pub(crate) const SCHEMA: &[u8] = b"schema";
    pub(crate) const CHAIN_ID: &[u8] = b"chain-id";
    pub(crate) const SPEC: &[u8] = b"spec";
    pub(crate) const COIN_STATS: &[u8] = b"coin-stats";
    pub(crate) const ARCHIVED: &[u8] = b"archived";
    pub(crate) const ARCHIVED_SIDES: &[u8] = b"archived-sides";

    // The first byte of the keys of each list. None of the keys above starts with such a byte.
    /// The list of all headers.
    pub(crate) const BY_HEIGHT: u8 = b'H';
    /// The list of side-branch headers at archived heights, where the active chain's headers are
    /// not loaded at startup.
    pub(crate) const SIDE: u8 = b'B';
    /// The list of the summaries of archived blocks, one per height.
    pub(crate) const SUMMARIES: u8 = b'A';
}

/// The tag of a list in `meta`, followed by a height. This is the whole key in the list of
/// summaries, and a lower bound for the keys at `height` in the other lists.
pub(super) fn list_start(list: u8, height: u32) -> [u8; LIST_START_LEN] {
    let mut key = [list; LIST_START_LEN];
    key[1..].copy_from_slice(&height.to_be_bytes());
    key
}

/// The key of a header in a list of `meta`.
pub(super) fn listed(list: u8, height: u32, hash: &BlockHash) -> [u8; LISTED_LEN] {
    let mut key = [list; LISTED_LEN];
    key[1..].copy_from_slice(&block(height, hash));
    key
}

/// Extracts the height and the block hash from a key made by [`listed`].
pub(super) fn parse_listed(key: &[u8]) -> Option<(u32, BlockHash)> {
    let block_key = key.get(1..)?;
    let height = u32::from_be_bytes(*block_key.first_chunk()?);
    Some((height, parse_block(block_key)?))
}

/// The key of a block's body and undo data. Blocks arrive roughly in height order, so the height
/// prefix lets compaction move SST files without rewriting them. With a hash prefix, every new file
/// would overlap all others and bodies would be rewritten repeatedly.
pub(super) fn block(height: u32, hash: &BlockHash) -> [u8; BLOCK_LEN] {
    let mut key = [0; BLOCK_LEN];
    key[..U32_LEN].copy_from_slice(&height.to_be_bytes());
    key[U32_LEN..].copy_from_slice(hash.as_bytes());
    key
}

/// The key of a block's signature hints, which follow its body in the `bodies` column family.
/// Version 0.1.0 ignores keys of this length, so hints need no new schema version.
pub(super) fn hints(height: u32, hash: &BlockHash) -> [u8; HINTS_LEN] {
    let mut key = [b'h'; HINTS_LEN];
    key[..BLOCK_LEN].copy_from_slice(&block(height, hash));
    key
}

/// Whether a key of the `bodies` column family is that of a block's hints.
pub(super) const fn is_hints(key: &[u8]) -> bool {
    key.len() == HINTS_LEN
}

/// Extracts the block hash from a body or undo key. `None` for any other key.
pub(super) fn parse_block(key: &[u8]) -> Option<BlockHash> {
    let hash = key.get(U32_LEN..)?.try_into().ok()?;
    Some(BlockHash::from_bytes(hash))
}

/// The key of a coin in the UTXO set: txid and output index.
pub(super) fn outpoint(outpoint: &OutPoint) -> [u8; OUTPOINT_LEN] {
    let mut key = [0; OUTPOINT_LEN];
    key[..HASH_LEN].copy_from_slice(outpoint.txid.as_bytes());
    key[HASH_LEN..].copy_from_slice(&outpoint.vout.to_be_bytes());
    key
}

pub(super) fn parse_outpoint(key: &[u8]) -> Option<OutPoint> {
    let (txid, vout) = key.split_at_checked(HASH_LEN)?;
    Some(OutPoint {
        txid: Txid::from_bytes(txid.try_into().ok()?),
        vout: u32::from_be_bytes(vout.try_into().ok()?),
    })
}

/// The key of a coin in the address UTXO index: key hash and outpoint.
pub(super) fn address_coin(hash: &PubkeyHash, coin: &OutPoint) -> [u8; ADDRESS_COIN_LEN] {
    let mut key = [0; ADDRESS_COIN_LEN];
    key[..PUBKEY_HASH_LEN].copy_from_slice(hash.as_bytes());
    key[PUBKEY_HASH_LEN..].copy_from_slice(&outpoint(coin));
    key
}

/// The key of a transaction in an address's history: key hash, height and index in the block.
pub(super) fn address_history(
    hash: &PubkeyHash,
    height: u32,
    index: u32,
) -> [u8; ADDRESS_HISTORY_LEN] {
    let mut key = [0; ADDRESS_HISTORY_LEN];
    key[..PUBKEY_HASH_LEN].copy_from_slice(hash.as_bytes());
    key[PUBKEY_HASH_LEN..][..U32_LEN].copy_from_slice(&height.to_be_bytes());
    key[PUBKEY_HASH_LEN + U32_LEN..].copy_from_slice(&index.to_be_bytes());
    key
}

/// Extracts the key hash from a key of the address history or of the address UTXO index.
pub(super) fn parse_address(key: &[u8]) -> Option<PubkeyHash> {
    key.first_chunk().copied().map(PubkeyHash::from_bytes)
}

/// Extracts the outpoint from a key of the address UTXO index.
pub(super) fn parse_address_coin(key: &[u8]) -> Option<OutPoint> {
    parse_outpoint(key.get(PUBKEY_HASH_LEN..)?)
}

/// Extracts the height and the transaction index from an address history key.
pub(super) fn parse_address_history(key: &[u8]) -> Option<(u32, u32)> {
    let (height, index) = key.get(PUBKEY_HASH_LEN..ADDRESS_HISTORY_LEN)?.split_at(U32_LEN);
    Some((u32::from_be_bytes(height.try_into().ok()?), u32::from_be_bytes(index.try_into().ok()?)))
}
