//! Address labels. All networks share them.

use quarry_core::primitives::PubkeyHash;

use super::check_length;
use crate::error::WalletError;
use crate::wallet::Wallet;

/// Maximum length of a label in bytes, which keeps labels from filling the wallet file.
const MAX_LABEL_BYTES: usize = 1_000;

impl Wallet {
    /// Returns the label of an address, which need not belong to the wallet.
    #[must_use]
    pub fn label(&self, hash: &PubkeyHash) -> Option<&str> {
        self.file.labels.get(hash).map(String::as_str)
    }

    /// Returns all labels with their addresses.
    pub(crate) fn labels(&self) -> impl Iterator<Item = (&PubkeyHash, &str)> {
        self.file.labels.iter().map(|(hash, label)| (hash, label.as_str()))
    }

    /// Sets the label of each address in `hashes`.
    ///
    /// # Errors
    /// [`WalletError::TextTooLong`], or an I/O error.
    pub fn set_label(&mut self, hashes: &[PubkeyHash], label: &str) -> Result<(), WalletError> {
        check_label(label)?;
        self.modify(|file, _| {
            for hash in hashes {
                file.labels.insert(*hash, label.to_owned());
            }
            Ok(())
        })
    }
}

/// Validates a label, so that a caller can fail early, before making other changes.
///
/// # Errors
/// [`WalletError::TextTooLong`].
pub fn check_label(label: &str) -> Result<(), WalletError> {
    check_length("label", label, MAX_LABEL_BYTES)
}
