//! Random background payments between the nodes.

pub(super) mod keys;
pub(super) mod pacing;
mod wallets;
