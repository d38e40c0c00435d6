//! Importing, listing and extending the wallet's descriptors.

use quarry_core::primitives::PubkeyHash;

use super::account::Account;
use super::addresses::{AddressRanges, OwnedAddress};
use super::hd::{self, Branch, GAP_LIMIT, INDEX_END};
use crate::descriptor::{Descriptor, KeyCache, KeyOrigin};
use crate::error::WalletError;
use crate::persist::address_index::AddressLocation;
use crate::persist::format::ImportRecord;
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
                let secret = match (file.watch_only, descriptor.has_secret()) {
                    (true, true) => return Err(WalletError::ImportWithKey),
                    (false, false) => return Err(WalletError::ImportWithoutKey),
                    (true, false) => None,
                    (false, true) => {
                        let unlocked = unlocked.as_ref().ok_or(WalletError::Locked)?;
                        unlocked.encrypt_import(descriptor)?
                    }
                };
                add(&mut file.imports, coin_type, import, secret)?;
            }
            Ok(())
        })
    }

    /// Returns whether the wallet has revealed addresses beyond the next index that `import`
    /// requests. An import never lowers that index, because addresses would be revealed twice.
    pub fn is_past_next(&self, coin_type: u32, import: &Import) -> bool {
        import.next.is_some_and(|next| {
            let descriptor = import.descriptor.to_file();
            self.file.imports.iter().any(|it| {
                it.coin_type == coin_type && it.descriptor == descriptor && it.next > next
            })
        })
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
        let unlocked = if private {
            self.check_private_keys()?;
            Some(self.unlocked.as_ref().ok_or(WalletError::Locked)?)
        } else {
            None
        };
        let unreadable = || WalletError::corrupt(&self.path, "a descriptor cannot be read");
        let mut listed = Vec::new();
        let account = self.file.account(coin_type);
        for branch in Branch::ALL.into_iter().filter(|_| account.is_some()) {
            let account = account.ok_or_else(unreadable)?;
            let descriptor = match unlocked {
                None => self.branch_descriptor(account, branch),
                Some(unlocked) => unlocked.known_account(coin_type).map(|key| {
                    let (public, secret) = (key.extended().public_key(), key.extended().clone());
                    let steps = vec![branch.number()];
                    Descriptor::ranged(self.origin(coin_type), public, Some(secret), steps)
                }),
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
        let imports = self.file.imports.iter();
        for record in imports.filter(|record| record.coin_type == coin_type) {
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

    fn origin(&self, coin_type: u32) -> KeyOrigin {
        KeyOrigin { fingerprint: self.fingerprint(), path: hd::account_path(coin_type).to_vec() }
    }

    /// Returns the public descriptor of one branch of an HD account.
    pub(crate) fn branch_descriptor(
        &self,
        account: &Account,
        branch: Branch,
    ) -> Option<Descriptor> {
        let public = account.public()?.extended().clone();
        let steps = vec![branch.number()];
        let origin = self.origin(account.coin_type);
        Some(Descriptor::ranged(origin, public, None, steps))
    }

    /// Reveals the next address of the active imported descriptor for a branch.
    pub(crate) fn next_imported_address(
        &mut self,
        coin_type: u32,
        branch: Branch,
    ) -> Result<PubkeyHash, WalletError> {
        let used_up = |found| WalletError::IndexOutOfRange { what: "address index", found };
        // Choose the index under the write lock: another process may have revealed addresses.
        let (import, index) = self.modify(|file, unlocked| {
            let next = file.next_import(coin_type, branch);
            let (import, index) = next.ok_or(WalletError::NoActiveDescriptor)?;
            if index >= INDEX_END {
                return Err(used_up(index));
            }
            let record = &mut file.imports[import];
            record.mark_used(index + 1, |it| unlocked.as_deref()?.decrypt_import(it));
            if index >= record.end {
                // The cached keys of a hardened range are used up.
                return Err(WalletError::Locked);
            }
            Ok((import, index))
        })?;
        let hash = self.address_index.of_import(import, index);
        hash.ok_or_else(|| used_up(index))
    }

    /// Returns the addresses appended to a coin type's imported ranges since `before`. Returns
    /// `None` if the imports changed in another way, such as a new descriptor or an earlier start.
    #[must_use]
    pub(crate) fn imported_since(
        &self,
        coin_type: u32,
        before: &AddressRanges,
    ) -> Option<Vec<PubkeyHash>> {
        let imports = self.file.imports.iter().enumerate();
        let imports = imports.filter(|(_, record)| record.coin_type == coin_type);
        let mut known = before.imports.iter();
        let mut since = Vec::new();
        for (import, record) in imports {
            let (first, end) = *known.next()?;
            if record.first != first || record.end < end {
                return None;
            }
            let new = end..record.end;
            since.extend(new.filter_map(|index| self.address_index.of_import(import, index)));
        }
        known.next().is_none().then_some(since)
    }

    /// Returns the number of imported descriptors. None is ever removed.
    pub(crate) const fn import_count(&self) -> usize {
        self.file.imports.len()
    }

    /// Returns the addresses of the descriptors that were imported after the first `count`.
    pub(crate) fn imported_after(&self, count: usize) -> impl Iterator<Item = PubkeyHash> {
        let imports = self.file.imports.iter().enumerate().skip(count);
        imports.flat_map(move |(import, record)| {
            (record.first..record.end)
                .filter_map(move |index| self.address_index.of_import(import, index))
        })
    }

    /// Runs gap-limit discovery on a coin type's imported ranges: reveals each up to its last used
    /// address, stopping after [`GAP_LIMIT`] consecutive unused ones. One call replaces repeated
    /// rounds of rescanning and [`mark_used`](Self::mark_used).
    ///
    /// # Errors
    /// Fails if the wallet file cannot be written.
    pub(crate) fn discover_imported(
        &mut self,
        coin_type: u32,
        mut is_used: impl FnMut(&PubkeyHash) -> bool,
    ) -> Result<(), WalletError> {
        let mut found = Vec::new();
        for (import, record) in self.file.imports.iter().enumerate() {
            // Beyond its cached keys, a hardened range can be searched only while unlocked.
            let unlocked = self.unlocked.as_ref().filter(|_| !record.cache.is_empty());
            let private = unlocked.and_then(|unlocked| unlocked.decrypt_import(record));
            let descriptor = private.or_else(|| record.parsed());
            let descriptor = descriptor.filter(Descriptor::is_ranged);
            let Some(descriptor) = descriptor.filter(|_| record.coin_type == coin_type) else {
                continue;
            };
            let (mut index, mut next) = (record.next, record.next);
            while index < INDEX_END && (index < record.end || index - next < GAP_LIMIT) {
                let known = self.address_index.of_import(import, index);
                let derive = || descriptor.hashes(index, index + 1).pop();
                let Some(hash) = known.or_else(derive) else {
                    break;
                };
                index += 1;
                if is_used(&hash) {
                    next = index;
                }
            }
            if next > record.next {
                found.push((import, next));
            }
        }
        if found.is_empty() {
            return Ok(());
        }
        self.modify(|file, unlocked| {
            for (import, next) in found {
                if let Some(record) = file.imports.get_mut(import) {
                    record.mark_used(next, |it| unlocked.as_deref()?.decrypt_import(it));
                }
            }
            Ok(())
        })
    }

    /// Returns whether `index` of a ranged import is unrevealed, so that a payment to it must
    /// advance the range.
    pub(crate) fn is_unrevealed_import(&self, import: usize, index: u32) -> bool {
        self.file.imports.get(import).is_some_and(|record| {
            let is_ranged = record.end - record.first > 1 || record.active;
            is_ranged && index >= record.next
        })
    }

    /// Returns the revealed addresses of ranged imports and the addresses of unranged imports.
    pub(crate) fn imported_addresses(&self, coin_type: u32) -> Vec<OwnedAddress> {
        let mut listed = Vec::new();
        for (import, record) in self.file.imports.iter().enumerate() {
            if record.coin_type != coin_type {
                continue;
            }
            let is_single = !record.active && (record.first, record.end) == (0, 1);
            let end = if is_single { record.end } else { record.next };
            let hashes = (record.first..end)
                .filter_map(|index| Some((index, self.address_index.of_import(import, index)?)));
            // Skip addresses that also belong to an HD account, which lists them itself.
            let own = hashes.filter(|(_, hash)| {
                matches!(self.locate(coin_type, hash), Some(AddressLocation::Import { .. }))
            });
            listed.extend(own.map(|(index, hash)| OwnedAddress::imported(hash, record, index)));
        }
        listed
    }
}

fn add(
    records: &mut Vec<ImportRecord>,
    coin_type: u32,
    import: &Import,
    secret: Option<String>,
) -> Result<(), WalletError> {
    let wrong_range = || WalletError::ImportRange { max: MAX_IMPORT_RANGE };
    let is_ranged = import.descriptor.is_ranged();
    let (first, end) = if is_ranged { import.range } else { (0, 1) };
    let next = import.next.filter(|_| is_ranged).unwrap_or(first);
    let right = first < end && end <= INDEX_END && (first..=end).contains(&next);
    if !right || (import.active && !is_ranged) {
        return Err(wrong_range());
    }
    if import.active {
        let others = records
            .iter_mut()
            .filter(|record| record.coin_type == coin_type && record.change == import.change);
        for other in others {
            other.active = false;
        }
    }
    let descriptor = import.descriptor.to_file();
    let known = records
        .iter_mut()
        .find(|record| record.coin_type == coin_type && record.descriptor == descriptor);
    // Keep the union of both ranges, so that a narrower reimport loses no coins.
    let (from, to) = known.as_ref().map_or((first, first), |it| (it.first, it.end));
    let whole = (from.min(first), to.max(end));
    if (whole.1 - whole.0) - (to - from) > MAX_IMPORT_RANGE {
        return Err(wrong_range());
    }
    let mut cache = known.as_ref().map_or_else(KeyCache::default, |it| it.cache.clone());
    if import.descriptor.has_hardened_range() {
        cache = cache.covering(&import.descriptor, whole.0, whole.1);
        if cache.indexes() != (whole.0..whole.1) {
            return Err(WalletError::ImportWithoutKey);
        }
    }
    match known {
        Some(record) => {
            record.cache = cache;
            (record.first, record.end) = whole;
            // Extending a range does not by itself reveal addresses.
            let asked_for = import.next.filter(|_| is_ranged);
            record.next = record.next.max(asked_for.unwrap_or_default());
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
