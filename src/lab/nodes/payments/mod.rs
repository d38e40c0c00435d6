//! Mining and payments on request, with the default wallets of the nodes.

pub(super) mod inspection;
mod rejection;
pub(super) mod wallet_rpc;
pub(super) mod wallets;
