//! What a wallet stores besides its keys: address labels, transaction records and locked coins.

mod history;
mod labels;
mod locked_coins;
mod payments;

pub use labels::check_label;

use crate::error::WalletError;

/// Fails if `text`, which the error calls `what`, is longer than `max` bytes.
fn check_length(what: &'static str, text: &str, max: usize) -> Result<(), WalletError> {
    if text.len() > max {
        return Err(WalletError::TextTooLong { what, found: text.len(), max });
    }
    Ok(())
}
