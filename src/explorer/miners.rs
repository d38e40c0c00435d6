//! Who has mined a block: the recipient of its first coinbase output.

use quarry_core::keys::Address;
use quarry_core::primitives::{Block, BlockHash, PubkeyHash};
use quarry_core::util::sync::lock;

use super::error::RequestError;
use super::site::Site;

/// This exceeds the number of blocks in the largest block tree.
const MAX_CACHED: usize = 6_000;

pub(super) struct Miner {
    pub(super) hash: PubkeyHash,
    pub(super) address: String,
    /// Whether it is this node's mining address.
    pub(super) is_own: bool,
}

/// Returns `None` if the block is not stored, or pays no address.
pub(super) fn miner_of(site: &Site, block: BlockHash) -> Result<Option<Miner>, RequestError> {
    let own = site.context.miner.as_ref().and_then(|it| it.status().payout);
    Ok(recipient(site, block)?.map(|hash| Miner {
        hash,
        address: Address::new(hash, site.reader().spec().address_version).to_string(),
        is_own: own == Some(hash),
    }))
}

fn recipient(site: &Site, block: BlockHash) -> Result<Option<PubkeyHash>, RequestError> {
    if let Some(known) = lock(&site.miners).get(&block) {
        return Ok(*known);
    }
    let Some(bytes) = site.reader().raw_block(&block)? else {
        return Ok(None);
    };
    let coinbase =
        Block::transaction_at(&bytes, 0).map_err(|error| RequestError::internal(&error))?;
    let found = coinbase.and_then(|tx| tx.outputs.first()?.script_pubkey.as_p2pkh());
    let mut cache = lock(&site.miners);
    if cache.len() >= MAX_CACHED {
        cache.clear();
    }
    cache.insert(block, found);
    Ok(found)
}
