//! Mining, payments and reorgs on request, with the default wallets of the nodes.

pub(super) mod inspection;
pub(super) mod mining;
pub(super) mod paying;
mod rejection;
pub(super) mod reorg;
mod selection;
pub(super) mod wallet_rpc;
