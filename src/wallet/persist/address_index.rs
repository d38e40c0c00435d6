//! In-memory index from public key hashes to their records in the wallet file.

use std::collections::HashMap;

use quarry_core::primitives::PubkeyHash;

use super::format::WalletFile;
use super::import_record::ImportRecord;

/// The location of an address's record in the wallet file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AddressLocation {
    /// An HD address: the position of its account, and its position in that account's address list.
    Phrase { account: usize, address: usize },
    /// An imported address: the position of its descriptor, and its derivation index.
    Import { import: usize, index: u32 },
}

/// The hashes that an imported descriptor yields at consecutive indexes, starting at `first`.
#[derive(Debug)]
struct DerivedHashes {
    descriptor: String,
    first: u32,
    hashes: Vec<PubkeyHash>,
}

impl DerivedHashes {
    /// Returns the hashes of an import's whole range. Takes over a matching entry of `reusable`, if
    /// there is one, and derives only the hashes that it lacks.
    fn of(record: &ImportRecord, reusable: &mut Vec<Self>) -> Self {
        let position = reusable
            .iter()
            .position(|old| old.descriptor == record.descriptor && old.first == record.first);
        let mut derived = match position {
            Some(position) => reusable.swap_remove(position),
            None => Self {
                descriptor: record.descriptor.clone(),
                first: record.first,
                hashes: Vec::new(),
            },
        };

        let count = u32::try_from(derived.hashes.len()).unwrap_or(u32::MAX);
        let first_missing = record.first.saturating_add(count);
        if first_missing < record.end
            && let Some(descriptor) = record.parsed()
        {
            derived.hashes.extend(descriptor.hashes(first_missing, record.end));
        }
        derived
    }
}

/// The locations of all addresses in a wallet file.
#[derive(Debug, Default)]
pub(crate) struct AddressIndex {
    /// The location of each address, or the newest one if it has several.
    by_hash: HashMap<PubkeyHash, AddressLocation>,
    /// Further locations of addresses that have several, oldest first. For example, a key can be
    /// imported once per coin type.
    others: HashMap<PubkeyHash, Vec<AddressLocation>>,
    /// The derived hashes of each import, cached because each takes about 50 µs to derive.
    derived: Vec<DerivedHashes>,
}

impl AddressIndex {
    /// Indexes `file`, reusing the hashes already derived for an earlier revision.
    pub(crate) fn of(file: &WalletFile, previous: Self) -> Self {
        let mut reusable = previous.derived;
        // Reuse the old map's allocation, which is megabytes in a large wallet.
        let mut locations = Self { by_hash: previous.by_hash, ..Self::default() };
        locations.by_hash.clear();

        for (import, record) in file.imports.iter().enumerate() {
            let derived = DerivedHashes::of(record, &mut reusable);
            for (index, hash) in (record.first..record.end).zip(&derived.hashes) {
                locations.insert(*hash, AddressLocation::Import { import, index });
            }
            locations.derived.push(derived);
        }
        // Insert HD addresses last, so that they take precedence over imports of the same address.
        for (position, account) in file.accounts.iter().enumerate() {
            for (address, record) in account.addresses.iter().enumerate() {
                let location = AddressLocation::Phrase { account: position, address };
                locations.insert(record.hash, location);
            }
        }
        locations
    }

    /// Returns the location of an address. If it has several, returns the one inserted last.
    pub(crate) fn get(&self, hash: &PubkeyHash) -> Option<AddressLocation> {
        self.by_hash.get(hash).copied()
    }

    /// Returns all locations of an address, starting with the result of [`get`](Self::get).
    pub(crate) fn all(&self, hash: &PubkeyHash) -> impl Iterator<Item = AddressLocation> {
        let others = self.others.get(hash).into_iter().flatten().rev();
        self.get(hash).into_iter().chain(others.copied())
    }

    /// Adds a location, which takes precedence over the address's existing ones.
    pub(crate) fn insert(&mut self, hash: PubkeyHash, location: AddressLocation) {
        if let Some(older) = self.by_hash.insert(hash, location) {
            self.others.entry(hash).or_default().push(older);
        }
    }

    /// Returns the number of locations, which can exceed the number of distinct addresses.
    pub(crate) fn len(&self) -> usize {
        self.by_hash.len() + self.others.values().map(Vec::len).sum::<usize>()
    }

    /// Iterates over all locations in no particular order. An address can occur more than once.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&PubkeyHash, &AddressLocation)> {
        let others = self
            .others
            .iter()
            .flat_map(|(hash, locations)| locations.iter().map(move |location| (hash, location)));
        self.by_hash.iter().chain(others)
    }

    /// Returns the cached hash at a derivation index of an import.
    pub(crate) fn of_import(&self, import: usize, index: u32) -> Option<PubkeyHash> {
        let derived = self.derived.get(import)?;
        let offset = index.checked_sub(derived.first)?;
        derived.hashes.get(usize::try_from(offset).ok()?).copied()
    }
}
