//! The transactions of `pay`, `inspect` and `tamper`, which real and simulated nodes share.

mod funding;
mod history;
mod inspector;
mod transaction;

pub use funding::Funding;
pub use history::{History, SentPayment, with_fee};
pub use inspector::{InspectedNode, Inspector};
pub(crate) use inspector::{SIDE_BRANCH, solve};
pub use transaction::{Utxo, size, total, unsigned};
