//! Mining and payments on request, with the default wallets of the nodes.

mod funding;
pub(super) mod history;
pub(super) mod inspection;
mod rejection;
pub(super) mod transaction;
pub(super) mod wallet_rpc;
pub(super) mod wallets;
