//! Who has mined a block: the recipient of its first coinbase output.

use quarry_core::keys::Address;
use quarry_core::primitives::{Block, BlockHash, PubkeyHash};
use quarry_core::util::sync::lock;

use super::error::RequestError;
use super::site::Site;

/// Maximum number of blocks whose miner is cached. It exceeds the size of the largest block tree.
const MAX_CACHED: usize = 6_000;

/// The recipient of a block's reward.
pub(super) struct Miner {
    pub(super) hash: PubkeyHash,
    pub(super) address: String,
    /// Whether `address` is this node's mining address.
    pub(super) is_own: bool,
}

/// Returns the miner of a block, or `None` if the block is not stored or pays no address.
pub(super) fn miner_of(site: &Site, block: BlockHash) -> Result<Option<Miner>, RequestError> {
    let mining_address = site.context.miner.as_ref().and_then(|miner| miner.status().payout);
    let Some(hash) = recipient(site, block)? else {
        return Ok(None);
    };
    let address = Address::new(hash, site.reader().spec().address_version).to_string();
    Ok(Some(Miner { hash, address, is_own: mining_address == Some(hash) }))
}

/// Returns the key hash that the block's first coinbase output pays, from the cache if possible.
fn recipient(site: &Site, block: BlockHash) -> Result<Option<PubkeyHash>, RequestError> {
    if let Some(cached) = lock(&site.miner_cache).get(&block) {
        return Ok(*cached);
    }
    let Some(bytes) = site.reader().raw_block(&block)? else {
        return Ok(None);
    };
    let coinbase =
        Block::transaction_at(&bytes, 0).map_err(|error| RequestError::internal(&error))?;
    let recipient = coinbase.and_then(|tx| tx.outputs.first()?.script_pubkey.as_p2pkh());
    let mut cache = lock(&site.miner_cache);
    if cache.len() >= MAX_CACHED {
        cache.clear();
    }
    cache.insert(block, recipient);
    Ok(recipient)
}
