//! Looking up the wallet's addresses, and where each derives from.
//!
//! An address derives either from the recovery phrase (an HD address) or from an imported
//! descriptor. It is *revealed* once the wallet has given it out or seen it paid. An imported range
//! belongs to the wallet as a whole, including its unrevealed addresses.

use std::collections::BTreeSet;

use quarry_core::primitives::PubkeyHash;

use super::account::AddressRecord;
use super::hd::{self, Branch};
use crate::persist::address_index::AddressLocation;
use crate::persist::import_record::ImportRecord;
use crate::wallet::Wallet;

/// The derivation state of one coin type: next indexes and imported ranges.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AddressRanges {
    /// The next index of the receiving branch.
    pub external: u32,
    /// The next index of the change branch.
    pub change: u32,
    /// The half-open index range of each imported descriptor.
    pub imports: Vec<(u32, u32)>,
}

impl AddressRanges {
    /// Returns the next index of a branch.
    pub(crate) const fn next(&self, branch: Branch) -> u32 {
        match branch {
            Branch::External => self.external,
            Branch::Change => self.change,
        }
    }
}

/// Identifies the descriptor that an address derives from. Valid only until the wallet changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Source {
    /// A branch of an account derived from the recovery phrase.
    Phrase {
        /// The account's position in the wallet file.
        account: usize,
        /// The receiving or change branch.
        branch: Branch,
    },
    /// The imported descriptor at this position in the wallet file.
    Import(usize),
}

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
    pub(crate) is_imported: bool,
}

impl OwnedAddress {
    fn new(coin_type: u32, record: &AddressRecord) -> Self {
        let AddressRecord { hash, index, created, .. } = *record;
        Self { hash, coin_type, branch: record.branch(), index, created, is_imported: false }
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
        if self.is_imported {
            return None;
        }
        Some(hd::path(self.coin_type, self.branch, self.index))
    }

    /// Returns whether this is a change address.
    #[must_use]
    pub fn is_change(&self) -> bool {
        self.branch == Branch::Change
    }
}

impl Wallet {
    /// Returns the coin types for which the wallet has an account or an imported descriptor.
    #[must_use]
    pub fn coin_types(&self) -> BTreeSet<u32> {
        let accounts = self.file.accounts.iter().map(|account| account.coin_type);
        let imports = self.file.imports.iter().map(|import| import.coin_type);
        accounts.chain(imports).collect()
    }

    /// Returns a coin type's revealed addresses, including change: HD addresses, oldest first, then
    /// those of imported descriptors.
    #[must_use]
    pub fn addresses(&self, coin_type: u32) -> Vec<OwnedAddress> {
        self.file
            .account(coin_type)
            .into_iter()
            .flat_map(|account| &account.addresses)
            .map(|record| OwnedAddress::new(coin_type, record))
            .chain(self.imported_addresses(coin_type))
            .collect()
    }

    /// Returns every public key hash that the wallet watches for a coin type, revealed or not. The
    /// result is unordered and may contain duplicates.
    pub(crate) fn watched(&self, coin_type: u32) -> impl Iterator<Item = PubkeyHash> {
        self.address_index
            .iter()
            .filter(move |(_, location)| self.coin_type_of(**location) == Some(coin_type))
            .map(|(hash, _)| *hash)
    }

    /// Finds an address's record in the wallet file, for one coin type.
    pub(super) fn locate(&self, coin_type: u32, hash: &PubkeyHash) -> Option<AddressLocation> {
        self.address_index
            .all(hash)
            .find(|location| self.coin_type_of(*location) == Some(coin_type))
    }

    fn coin_type_of(&self, location: AddressLocation) -> Option<u32> {
        match location {
            AddressLocation::Phrase { account, .. } => {
                Some(self.file.accounts.get(account)?.coin_type)
            }
            AddressLocation::Import { import, .. } => {
                Some(self.file.imports.get(import)?.coin_type)
            }
        }
    }

    /// Returns whether the address belongs to the wallet under any coin type.
    #[must_use]
    pub fn owns(&self, hash: &PubkeyHash) -> bool {
        self.address_index.get(hash).is_some()
    }

    /// Returns the details of one of the wallet's addresses under a coin type.
    #[must_use]
    pub fn address(&self, coin_type: u32, hash: &PubkeyHash) -> Option<OwnedAddress> {
        match self.locate(coin_type, hash)? {
            AddressLocation::Phrase { account, address } => {
                let account = self.file.accounts.get(account)?;
                let record = account.addresses.get(address)?;
                Some(OwnedAddress::new(account.coin_type, record))
            }
            AddressLocation::Import { import, index } => {
                let record = self.file.imports.get(import)?;
                Some(OwnedAddress::imported(*hash, record, index))
            }
        }
    }

    /// Returns whether the address belongs to the wallet under this coin type.
    #[must_use]
    pub fn watches(&self, coin_type: u32, hash: &PubkeyHash) -> bool {
        self.locate(coin_type, hash).is_some()
    }

    /// Returns whether the address is in an imported range of this coin type but not yet revealed.
    #[must_use]
    pub(crate) fn is_unrevealed(&self, coin_type: u32, hash: &PubkeyHash) -> bool {
        match self.locate(coin_type, hash) {
            Some(AddressLocation::Import { import, index }) => {
                self.is_unrevealed_import(import, index)
            }
            Some(AddressLocation::Phrase { .. }) | None => false,
        }
    }

    /// Returns the next index of each branch and the range of each import, for a coin type.
    #[must_use]
    pub(crate) fn address_ranges(&self, coin_type: u32) -> AddressRanges {
        let account = self.file.account(coin_type);
        let next = |branch| account.map_or(0, |account| account.next(branch));
        let imports = self.file.imports_of(coin_type).map(|(_, record)| (record.first, record.end));
        AddressRanges {
            external: next(Branch::External),
            change: next(Branch::Change),
            imports: imports.collect(),
        }
    }

    /// Returns the revealed HD change addresses, newest first. The result is empty if an imported
    /// descriptor supplies change addresses.
    pub(crate) fn newest_change(&self, coin_type: u32) -> impl Iterator<Item = PubkeyHash> {
        let is_imported = self.file.next_import(coin_type, Branch::Change).is_some();
        let account = if is_imported { None } else { self.file.account(coin_type) };
        account
            .into_iter()
            .flat_map(|account| account.addresses.iter().rev())
            .filter(|record| record.branch() == Branch::Change)
            .map(|record| record.hash)
    }

    /// Identifies the descriptor that a wallet address derives from, and returns the address's index.
    /// Unlike [`descriptor_of`](Self::descriptor_of), this parses no descriptor, which is faster for
    /// bulk lookups.
    #[must_use]
    pub fn source_of(&self, hash: &PubkeyHash) -> Option<(Source, u32)> {
        match self.address_index.get(hash)? {
            AddressLocation::Phrase { account, address } => {
                let record = self.file.accounts.get(account)?.addresses.get(address)?;
                Some((Source::Phrase { account, branch: record.branch() }, record.index))
            }
            AddressLocation::Import { import, index } => Some((Source::Import(import), index)),
        }
    }
}
