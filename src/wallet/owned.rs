//! One address of the wallet, as its users see it.

use crate::primitives::PubkeyHash;

use super::account::AddressRecord;
use super::hd::{self, Branch};
use super::records::ImportRecord;

/// A wallet address and its derivation details.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnedAddress {
    /// The public key hash. Encoding it as an address needs the chain spec's version byte.
    pub hash: PubkeyHash,
    /// The BIP44 coin type.
    pub coin_type: u32,
    /// The receiving or change branch.
    pub branch: Branch,
    /// The address index in its branch or imported descriptor.
    pub index: u32,
    /// When the address was revealed, or its imported descriptor's birth time, in Unix seconds.
    pub created: u64,
    /// Whether the address comes from an imported descriptor rather than the recovery phrase.
    pub is_imported: bool,
}

impl OwnedAddress {
    pub(super) fn new(coin_type: u32, record: &AddressRecord) -> Self {
        let AddressRecord {
            hash,
            index,
            created,
            ..
        } = *record;
        Self {
            hash,
            coin_type,
            branch: record.branch(),
            index,
            created,
            is_imported: false,
        }
    }

    pub(super) const fn imported(hash: PubkeyHash, record: &ImportRecord, index: u32) -> Self {
        Self {
            hash,
            coin_type: record.coin_type,
            branch: record.branch(),
            index,
            created: record.created,
            is_imported: true,
        }
    }

    /// Returns the BIP32 path, such as `m/44'/1'/0'/0/7`, or `None` for an imported address.
    #[must_use]
    pub fn path(&self) -> Option<String> {
        let from_phrase = !self.is_imported;
        from_phrase.then(|| hd::path(self.coin_type, self.branch, self.index))
    }

    /// Returns whether this is a change address.
    #[must_use]
    pub fn is_change(&self) -> bool {
        self.branch == Branch::Change
    }
}
