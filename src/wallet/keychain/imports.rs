//! Importing, listing and extending the wallet's descriptors.
//!
//! A *ranged* descriptor ends in `/*` and yields one address per index. The wallet watches a range
//! of those indexes, and *reveals* (gives out) their addresses in order. A *hardened* range ends in
//! `/*h`, and can grow only while the wallet is unlocked.

use quarry_core::primitives::PubkeyHash;

use super::account::Account;
use super::addresses::{AddressRanges, OwnedAddress};
use super::hd::{self, Branch, GAP_LIMIT, INDEX_END};
use super::secrets::Unlocked;
use crate::descriptor::{Descriptor, KeyOrigin};
use crate::error::WalletError;
use crate::persist::address_index::AddressLocation;
use crate::persist::import_record::{ImportRecord, UNRANGED};
use crate::wallet::Wallet;

/// Maximum number of indexes that one import may add to a range. Each takes about 50 µs to derive
/// whenever the wallet is opened, so this many take one or two seconds.
pub const MAX_IMPORT_RANGE: u32 = 20_000;

/// A request to import a descriptor.
#[derive(Debug, Clone)]
pub struct Import {
    /// The descriptor. It must contain private keys unless the wallet is watch-only.
    pub descriptor: Descriptor,
    /// The half-open index range; ignored for an unranged descriptor.
    pub range: (u32, u32),
    /// The next index to reveal; defaults to the start of the range.
    pub next: Option<u32>,
    /// Whether new addresses are derived from this descriptor.
    pub active: bool,
    /// Whether the descriptor's addresses are change addresses.
    pub change: bool,
    /// The descriptor's birth time (earliest possible use), in Unix seconds.
    pub created: u64,
}

/// A wallet descriptor and its state, as reported by `listdescriptors`.
#[derive(Debug, Clone)]
pub struct ListedDescriptor {
    /// The descriptor.
    pub descriptor: Descriptor,
    /// The half-open index range.
    pub range: (u32, u32),
    /// The next index to reveal.
    pub next: u32,
    /// Whether new addresses are derived from this descriptor.
    pub active: bool,
    /// Whether the descriptor's addresses are change addresses.
    pub change: bool,
    /// The descriptor's birth time (earliest possible use), in Unix seconds.
    pub created: u64,
}

impl Wallet {
    /// Imports descriptors for a coin type, atomically. Reimporting a descriptor widens its range
    /// and updates its settings.
    ///
    /// # Errors
    /// [`WalletError::Locked`], [`WalletError::ImportWithoutKey`], [`WalletError::ImportWithKey`],
    /// [`WalletError::ImportRange`], or an I/O error.
    pub fn import(&mut self, coin_type: u32, imports: &[Import]) -> Result<(), WalletError> {
        self.modify(|file, unlocked| {
            for import in imports {
                let descriptor = &import.descriptor;
                let secret = if file.watch_only {
                    if descriptor.has_secret() {
                        return Err(WalletError::ImportWithKey);
                    }
                    None
                } else {
                    if !descriptor.has_secret() {
                        return Err(WalletError::ImportWithoutKey);
                    }
                    unlocked.as_ref().ok_or(WalletError::Locked)?.encrypt_import(descriptor)?
                };
                add_import(&mut file.imports, coin_type, import, secret)?;
            }
            Ok(())
        })
    }

    /// Returns whether the wallet has revealed addresses beyond the next index that `import`
    /// requests. An import never lowers that index, because addresses would be revealed twice.
    pub fn is_past_next(&self, coin_type: u32, import: &Import) -> bool {
        let Some(next) = import.next else {
            return false;
        };
        let descriptor = import.descriptor.to_file();
        self.file
            .imports_of(coin_type)
            .any(|(_, record)| record.descriptor == descriptor && record.next > next)
    }

    /// Lists a coin type's descriptors: the HD receiving and change descriptors, then the imported
    /// ones. If `private` is set, they include their private keys.
    ///
    /// # Errors
    /// If `private` is set: [`WalletError::Locked`], [`WalletError::WatchOnly`],
    /// [`WalletError::Corrupt`].
    pub fn descriptors(
        &self,
        coin_type: u32,
        private: bool,
    ) -> Result<Vec<ListedDescriptor>, WalletError> {
        let unlocked = if private { Some(self.secrets()?) } else { None };
        let unreadable = || WalletError::corrupt(&self.path, "a descriptor cannot be read");
        let mut listed = Vec::new();

        if let Some(account) = self.file.account(coin_type) {
            for branch in Branch::ALL {
                let descriptor = match unlocked {
                    None => self.branch_descriptor(account, branch),
                    Some(unlocked) => self.private_branch_descriptor(unlocked, coin_type, branch),
                };
                let next = account.next(branch);
                listed.push(ListedDescriptor {
                    descriptor: descriptor.ok_or_else(unreadable)?,
                    range: (0, next.saturating_add(GAP_LIMIT).min(INDEX_END)),
                    next,
                    active: self.file.next_import(coin_type, branch).is_none(),
                    change: branch == Branch::Change,
                    created: self.created(),
                });
            }
        }

        for (_, record) in self.file.imports_of(coin_type) {
            let descriptor = match unlocked {
                None => record.parsed(),
                Some(unlocked) => unlocked.decrypt_import(record),
            };
            listed.push(ListedDescriptor {
                descriptor: descriptor.ok_or_else(unreadable)?,
                range: (record.first, record.end),
                next: record.next,
                active: record.active,
                change: record.change,
                created: record.created,
            });
        }
        Ok(listed)
    }

    fn account_origin(&self, coin_type: u32) -> KeyOrigin {
        KeyOrigin { fingerprint: self.fingerprint(), path: hd::account_path(coin_type).to_vec() }
    }

    /// Returns the public descriptor of one branch of an HD account.
    pub(super) fn branch_descriptor(
        &self,
        account: &Account,
        branch: Branch,
    ) -> Option<Descriptor> {
        let xpub = account.public()?.extended().clone();
        let origin = self.account_origin(account.coin_type);
        Some(Descriptor::ranged_public(origin, xpub, vec![branch.number()]))
    }

    /// Returns the private descriptor of one branch of an HD account.
    fn private_branch_descriptor(
        &self,
        unlocked: &Unlocked,
        coin_type: u32,
        branch: Branch,
    ) -> Option<Descriptor> {
        let xprv = unlocked.cached_account(coin_type)?.extended().clone();
        let origin = self.account_origin(coin_type);
        Some(Descriptor::ranged_private(origin, xprv, vec![branch.number()]))
    }

    /// Reveals the next address of the active imported descriptor for a branch.
    pub(super) fn next_imported_address(
        &mut self,
        coin_type: u32,
        branch: Branch,
    ) -> Result<PubkeyHash, WalletError> {
        let exhausted_error =
            |index| WalletError::IndexOutOfRange { what: "address index", found: index };
        // Choose the index under the write lock: another process may have revealed addresses.
        let (import, index) = self.modify(|file, unlocked| {
            let (import, index) =
                file.next_import(coin_type, branch).ok_or(WalletError::NoActiveDescriptor)?;
            if index >= INDEX_END {
                return Err(exhausted_error(index));
            }
            let record = &mut file.imports[import];
            record.mark_used(index + 1, |record| unlocked.as_deref()?.decrypt_import(record));
            if index >= record.end {
                // The cached keys of a hardened range are used up.
                return Err(WalletError::Locked);
            }
            Ok((import, index))
        })?;
        self.address_index.of_import(import, index).ok_or_else(|| exhausted_error(index))
    }

    /// Returns the addresses appended to a coin type's imported ranges since `before`. Returns
    /// `None` if the imports changed in another way, such as a new descriptor or an earlier start.
    #[must_use]
    pub(crate) fn imported_since(
        &self,
        coin_type: u32,
        before: &AddressRanges,
    ) -> Option<Vec<PubkeyHash>> {
        let mut old_ranges = before.imports.iter();
        let mut appended = Vec::new();
        for (import, record) in self.file.imports_of(coin_type) {
            let (old_first, old_end) = *old_ranges.next()?;
            if record.first != old_first || record.end < old_end {
                return None;
            }
            let indexes = old_end..record.end;
            appended
                .extend(indexes.filter_map(|index| self.address_index.of_import(import, index)));
        }
        old_ranges.next().is_none().then_some(appended)
    }

    /// Returns the number of imported descriptors. An import is never removed.
    pub(crate) const fn import_count(&self) -> usize {
        self.file.imports.len()
    }

    /// Returns the addresses of the descriptors that were imported after the first `count`.
    pub(crate) fn imported_after(&self, count: usize) -> impl Iterator<Item = PubkeyHash> {
        self.file.imports.iter().enumerate().skip(count).flat_map(move |(import, record)| {
            (record.first..record.end)
                .filter_map(move |index| self.address_index.of_import(import, index))
        })
    }

    /// Returns whether `index` of a ranged import is unrevealed, so that a payment to it must
    /// advance the range.
    pub(super) fn is_unrevealed_import(&self, import: usize, index: u32) -> bool {
        self.file.imports.get(import).is_some_and(|record| {
            // Judge by the record, which avoids parsing the descriptor: an unranged descriptor has
            // one index and is never active.
            let is_ranged = record.end - record.first > 1 || record.active;
            is_ranged && index >= record.next
        })
    }

    /// Returns the revealed addresses of ranged imports and the addresses of unranged imports.
    pub(super) fn imported_addresses(&self, coin_type: u32) -> Vec<OwnedAddress> {
        let mut addresses = Vec::new();
        for (import, record) in self.file.imports_of(coin_type) {
            let is_unranged = !record.active && (record.first, record.end) == UNRANGED;
            let end = if is_unranged { record.end } else { record.next };
            for index in record.first..end {
                // Skip addresses that also belong to an HD account, which lists them itself.
                if let Some(hash) = self.address_index.of_import(import, index)
                    && let Some(AddressLocation::Import { .. }) = self.locate(coin_type, &hash)
                {
                    addresses.push(OwnedAddress::imported(hash, record, index));
                }
            }
        }
        addresses
    }
}

/// Adds a record for `import`, or updates the existing record of its descriptor. `secret` is the
/// encrypted private descriptor.
fn add_import(
    records: &mut Vec<ImportRecord>,
    coin_type: u32,
    import: &Import,
    secret: Option<String>,
) -> Result<(), WalletError> {
    let is_ranged = import.descriptor.is_ranged();
    let (first, end) = if is_ranged { import.range } else { UNRANGED };
    let requested_next = if is_ranged { import.next } else { None };
    let next = requested_next.unwrap_or(first);
    let is_range_valid = first < end && end <= INDEX_END && (first..=end).contains(&next);
    if !is_range_valid || (import.active && !is_ranged) {
        return Err(WalletError::ImportRange { max: MAX_IMPORT_RANGE });
    }

    // Only one descriptor can be active for a coin type and branch.
    if import.active {
        for record in records.iter_mut() {
            if record.coin_type == coin_type && record.change == import.change {
                record.active = false;
            }
        }
    }

    let descriptor = import.descriptor.to_file();
    let existing = records
        .iter_mut()
        .find(|record| record.coin_type == coin_type && record.descriptor == descriptor);
    // Keep the union of both ranges, so that a narrower reimport loses no coins.
    let old_range = existing.as_ref().map_or(first..first, |record| record.first..record.end);
    let new_range = old_range.start.min(first)..old_range.end.max(end);
    let added = (new_range.end - new_range.start) - (old_range.end - old_range.start);
    if added > MAX_IMPORT_RANGE {
        return Err(WalletError::ImportRange { max: MAX_IMPORT_RANGE });
    }

    let mut cache = existing.as_ref().map(|record| record.cache.clone()).unwrap_or_default();
    if import.descriptor.has_hardened_range() {
        cache = cache.covering(&import.descriptor, new_range.start, new_range.end);
        if cache.indexes() != new_range {
            return Err(WalletError::ImportWithoutKey);
        }
    }

    match existing {
        Some(record) => {
            record.cache = cache;
            record.first = new_range.start;
            record.end = new_range.end;
            // Extending a range does not by itself reveal addresses.
            record.next = record.next.max(requested_next.unwrap_or_default());
            record.active = import.active;
            record.change = import.change;
            record.created = record.created.min(import.created);
        }
        None => records.push(ImportRecord {
            coin_type,
            descriptor,
            secret,
            first,
            end,
            next,
            active: import.active,
            change: import.change,
            created: import.created,
            cache,
        }),
    }
    Ok(())
}
