//! Spending: coin selection, transaction building and signing.

pub(crate) mod ancestors;
pub(crate) mod coin_selection;
pub(crate) mod tx_builder;
