//! Spending: coin selection, transaction building and signing.

pub(crate) mod ancestors;
pub mod coin_selection;
pub mod tx_builder;
