//! Spends a wallet's coins. A caller builds an unsigned transaction with `prepare`, and passes it
//! to `send`, or to `sign` if it is not to be broadcast.
//!
//! | module | contents |
//! |---|---|
//! | `coins` | looking up the coins that a transaction spends |
//! | `funding` | selecting coins and a change address, and building the transaction |
//! | `signing` | signing it with the wallet's keys |
//! | `sending` | recording it, and submitting it to the mempool |

mod coins;
mod funding;
mod sending;
mod signing;

pub use coins::{coins_at, coins_to_sweep, preselected_coins, previous_coins, wallet_coin};
pub(super) use coins::{is_spendable, preselected};
pub use funding::{change_address, max_change_addresses, prepare};
pub(crate) use sending::is_in_mempool;
pub use sending::{TxMetadata, send};
pub use signing::{check_unlocked, sign};

pub use super::spend_request::SpendRequest;
