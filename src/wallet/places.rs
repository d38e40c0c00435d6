//! Where the wallet's addresses stand in its file, by hash.

use std::collections::HashMap;

use crate::primitives::PubkeyHash;

use super::file::WalletFile;

/// Where one address stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    /// Position of its account, position in the account.
    Phrase { account: usize, address: usize },
    /// Position of the imported descriptor, index in it.
    Import { import: usize, index: u32 },
}

/// All addresses of a file.
#[derive(Debug, Default)]
pub(super) struct Places {
    by_hash: HashMap<PubkeyHash, Place>,
    /// The other places of the few that have several, the earliest first: a key may be imported for each coin type.
    others: HashMap<PubkeyHash, Vec<Place>>,
    /// The hashes of each import with the index of the first. Deriving one takes some 50 µs, so they are kept.
    derived: Vec<Derived>,
}

#[derive(Debug)]
struct Derived {
    descriptor: String,
    first: u32,
    hashes: Vec<PubkeyHash>,
}

impl Places {
    /// Of a file, with what is known of an earlier state of it.
    pub(super) fn of(file: &WalletFile, before: Self) -> Self {
        let mut known = before.derived;
        // In the old table: a large wallet's has megabytes.
        let mut places = Self {
            by_hash: before.by_hash,
            ..Self::default()
        };
        places.by_hash.clear();
        for (import, record) in file.imports.iter().enumerate() {
            let at = known
                .iter()
                .position(|old| old.descriptor == record.descriptor && old.first == record.first);
            let mut all = match at {
                Some(at) => known.swap_remove(at),
                None => Derived {
                    descriptor: record.descriptor.clone(),
                    first: record.first,
                    hashes: Vec::new(),
                },
            };
            let count = u32::try_from(all.hashes.len()).unwrap_or(u32::MAX);
            let missing = record.first.saturating_add(count);
            if let Some(descriptor) = record.parsed().filter(|_| missing < record.end) {
                all.hashes.extend(descriptor.hashes(missing, record.end));
            }
            let end = usize::try_from(record.end - record.first).unwrap_or(usize::MAX);
            for (index, hash) in (record.first..).zip(all.hashes.iter().take(end)) {
                places.insert(*hash, Place::Import { import, index });
            }
            places.derived.push(all);
        }
        // Last, so that an address of the phrase that was imported, too, is the phrase's.
        for (account, known) in file.accounts.iter().enumerate() {
            for (address, record) in known.addresses.iter().enumerate() {
                places.insert(record.hash, Place::Phrase { account, address });
            }
        }
        places
    }

    pub(super) fn get(&self, hash: &PubkeyHash) -> Option<Place> {
        self.by_hash.get(hash).copied()
    }

    /// All places of an address, first that of [`get`](Self::get).
    pub(super) fn all(&self, hash: &PubkeyHash) -> impl Iterator<Item = Place> {
        let others = self.others.get(hash).into_iter().flatten().rev();
        self.get(hash).into_iter().chain(others.copied())
    }

    /// Adds a place of an address, which goes before those that it has.
    pub(super) fn insert(&mut self, hash: PubkeyHash, place: Place) {
        if let Some(before) = self.by_hash.insert(hash, place) {
            self.others.entry(hash).or_default().push(before);
        }
    }

    /// How many places there are.
    pub(super) fn len(&self) -> usize {
        self.by_hash.len() + self.others.values().map(Vec::len).sum::<usize>()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&PubkeyHash, &Place)> {
        let others = self.others.iter();
        let others =
            others.flat_map(|(hash, places)| places.iter().map(move |place| (hash, place)));
        self.by_hash.iter().chain(others)
    }

    /// The hash at an index of an import.
    pub(super) fn of_import(&self, import: usize, index: u32) -> Option<PubkeyHash> {
        let derived = self.derived.get(import)?;
        let at = index.checked_sub(derived.first)?;
        derived.hashes.get(usize::try_from(at).ok()?).copied()
    }
}
