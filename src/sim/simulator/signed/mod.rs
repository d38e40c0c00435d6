//! Real keys, transactions and blocks, for a scenario with `fee`, `inspect` or `tamper`. The rest of the
//! simulator still decides who finds a block when, and when it arrives.

mod ledger;
mod node;
#[cfg(test)]
mod tests;
mod wallets;

pub(super) use ledger::Ledger;
pub(super) use node::SimulatedNode;
