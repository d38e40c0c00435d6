//! What the explorer knows about a development chain: its tools and its well-known addresses.

use quarry_core::primitives::{PubkeyHash, Txid};
use quarry_miner::{AutoMining, MinerHandle, Regtest, faucet_payout};

use super::site::Site;

/// Returns the regtest tools, or `None` on another network.
pub(super) fn tools(site: &Site) -> Option<Regtest> {
    let context = &site.context;
    let miner = context.miner.as_ref()?;
    site.reader().spec().is_regtest().then(|| miner.regtest(&context.chain, &context.mempool))
}

/// Returns the settings for automatic blocks, which are mined on a timer or for each transaction.
/// Both are off on a node without a miner.
pub(super) fn auto_mining(site: &Site) -> AutoMining {
    site.context.miner.as_ref().map(MinerHandle::auto_mining).unwrap_or_default()
}

/// Names the owner of an address, if it is the faucet or a test account.
pub(super) fn label(site: &Site, owner: PubkeyHash) -> Option<String> {
    if owner == faucet_payout() && site.reader().spec().is_regtest() {
        return Some("faucet".to_owned());
    }
    let index = site.config.test_accounts.iter().position(|account| *account == owner)?;
    Some(format!("test account {index}"))
}

/// Returns whether a mempool transaction is held: a reorg returned it to the mempool, and the node
/// mines automatic blocks that leave it out.
pub(super) fn is_held(site: &Site, txid: &Txid) -> bool {
    let auto = auto_mining(site);
    let mines_automatically = auto.automine || auto.block_time.is_some();
    mines_automatically && tools(site).is_some_and(|tools| tools.is_held(txid))
}
