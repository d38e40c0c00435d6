//! Finding used addresses that this copy of the wallet has not revealed (given out).
//!
//! The *lookahead* is the next unrevealed addresses of each branch, which the wallet watches for
//! payments. *Discovery* scans a branch until it meets a run of unused addresses as long as the gap
//! limit. A *wide search* is a slow discovery with a far larger gap, which only a wallet restored
//! from its recovery phrase needs. This file schedules those searches, and the node runs them.

use std::collections::BTreeSet;

use quarry_core::primitives::{ChainId, PubkeyHash, unix_now};

use super::account::{Account, gap_limit};
use super::addresses::AddressRanges;
use super::hd::{Branch, GAP_LIMIT, INDEX_END, LOOKAHEAD};
use super::reveal::get_or_create_account;
use crate::descriptor::Descriptor;
use crate::error::WalletError;
use crate::persist::address_index::AddressLocation;
use crate::persist::import_record::ImportRecord;
use crate::persist::journal_state::NextSearch;
use crate::wallet::Wallet;

/// The height at which a chain's first wide search is due.
const FIRST_SEARCH_HEIGHT: u32 = 1;
/// The number of blocks between the first two wide searches.
const FIRST_SEARCH_INTERVAL: u32 = 1;
/// The factor by which the interval grows with each wide search.
const SEARCH_INTERVAL_GROWTH: u32 = 4;

/// The part of an imported range that is known to be used.
struct UsedImport {
    /// The descriptor's position in the wallet file.
    import: usize,
    /// The index after the last used address.
    end: u32,
}

impl Wallet {
    /// Returns the next `count` unrevealed addresses of each branch, which another copy of the
    /// wallet may already have revealed.
    ///
    /// `before` is the wallet's state at an earlier call with the same `count`. If it is given, the
    /// addresses that the earlier call covered are left out.
    ///
    /// Imported ranges are excluded, because all their addresses already belong to the wallet.
    pub fn unrevealed(
        &self,
        coin_type: u32,
        count: u32,
        before: Option<&AddressRanges>,
    ) -> Vec<PubkeyHash> {
        let Some(account) = self.file.account(coin_type) else {
            return Vec::new();
        };
        let mut hashes = Vec::new();
        for branch in Branch::ALL {
            let next = account.next(branch);
            let old_end = before.map_or(0, |ranges| ranges.next(branch).saturating_add(count));
            let indexes = next.max(old_end)..next.saturating_add(count);
            // Derivation fails only for an invalid BIP32 key, whose probability is below 2^-127.
            hashes.extend(account.hashes_in(branch, indexes).unwrap_or_default());
        }
        hashes
    }

    /// Reveals the addresses in `paid` that are in the [`LOOKAHEAD`] of a branch or in an imported
    /// range, and all addresses before them. Imported ranges are extended to stay [`GAP_LIMIT`]
    /// ahead. Returns whether the wallet gained addresses.
    ///
    /// # Errors
    /// Fails if the wallet file cannot be written.
    pub(crate) fn mark_used(
        &mut self,
        coin_type: u32,
        paid: &[PubkeyHash],
    ) -> Result<bool, WalletError> {
        let old_count = self.address_index.len();
        let mut used_imports = Vec::new();
        for hash in paid {
            if let Some(AddressLocation::Import { import, index }) = self.locate(coin_type, hash)
                && self.is_unrevealed_import(import, index)
            {
                used_imports.push(UsedImport { import, end: index.saturating_add(1) });
            }
        }
        let paid: BTreeSet<&PubkeyHash> = paid.iter().collect();
        let needs_discovery = paid.iter().any(|hash| !self.watches(coin_type, hash));

        self.reveal_imports(&used_imports)?;
        if needs_discovery {
            self.discover(coin_type, LOOKAHEAD, |hash| paid.contains(hash))?;
        }
        Ok(self.address_index.len() > old_count)
    }

    /// Runs gap-limit discovery, typically after [`restore`](Self::restore), and returns the number
    /// of addresses added. It finds none without an [account](Self::ensure_account).
    ///
    /// Each branch is revealed up to the last address for which `is_used` returns `true`. The scan
    /// stops after `gap` consecutive unused addresses. A long change branch has a larger limit,
    /// which covers all addresses that a lost journal can have held. To find an address beyond a
    /// gap, reveal addresses up to it.
    ///
    /// # Errors
    /// See [`new_address`](Self::new_address).
    pub fn discover(
        &mut self,
        coin_type: u32,
        gap: u32,
        mut is_used: impl FnMut(&PubkeyHash) -> bool,
    ) -> Result<usize, WalletError> {
        let Some(account) = self.file.account(coin_type) else {
            return Ok(0);
        };
        let mut used_ends = Vec::new();
        let mut added = 0;
        for branch in Branch::ALL {
            let end = scan_branch(account, branch, gap, &mut is_used)?;
            added += (end - account.next(branch)) as usize;
            used_ends.push((branch, end));
        }
        if added == 0 {
            return Ok(0);
        }

        self.modify(|file, unlocked| {
            let account = get_or_create_account(file, unlocked, coin_type)?;
            for (branch, end) in used_ends {
                for _ in account.next(branch)..end {
                    account.reveal_next(branch, unix_now())?;
                }
            }
            Ok(added)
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
        let mut used_imports = Vec::new();
        for (import, record) in self.file.imports_of(coin_type) {
            let end = self.scan_import(import, record, &mut is_used);
            if end > record.next {
                used_imports.push(UsedImport { import, end });
            }
        }
        self.reveal_imports(&used_imports)
    }

    /// Returns the index after an imported range's last used address, but at least its next
    /// unrevealed index.
    fn scan_import(
        &self,
        import: usize,
        record: &ImportRecord,
        is_used: &mut impl FnMut(&PubkeyHash) -> bool,
    ) -> u32 {
        // Beyond its cached keys, a hardened range can be searched only while unlocked.
        let private = match &self.unlocked {
            Some(unlocked) if !record.cache.is_empty() => unlocked.decrypt_import(record),
            Some(_) | None => None,
        };
        let descriptor = private.or_else(|| record.parsed());
        let Some(descriptor) = descriptor.filter(Descriptor::is_ranged) else {
            return record.next;
        };

        let mut used_end = record.next;
        let mut index = record.next;
        // Scan the whole stored range, and go on until `GAP_LIMIT` addresses in a row are unused.
        while index < INDEX_END && (index < record.end || index - used_end < GAP_LIMIT) {
            let cached = self.address_index.of_import(import, index);
            let Some(hash) = cached.or_else(|| descriptor.hashes(index, index + 1).pop()) else {
                break;
            };
            index += 1;
            if is_used(&hash) {
                used_end = index;
            }
        }
        used_end
    }

    /// Reveals the used parts of imported ranges. Writes nothing if there are none.
    fn reveal_imports(&mut self, used_imports: &[UsedImport]) -> Result<(), WalletError> {
        if used_imports.is_empty() {
            return Ok(());
        }
        self.modify(|file, unlocked| {
            for used in used_imports {
                if let Some(record) = file.imports.get_mut(used.import) {
                    record
                        .mark_used(used.end, |record| unlocked.as_deref()?.decrypt_import(record));
                }
            }
            Ok(())
        })
    }

    /// Schedules the next wide search of a chain whose tip is at `height`.
    ///
    /// A wallet that was restored from its phrase needs such searches, and the first call enables
    /// them on all chains. A node cannot know that it has the whole chain, so the searches repeat at
    /// growing intervals.
    ///
    /// # Errors
    /// An I/O error.
    pub fn schedule_wide_search(&mut self, chain: ChainId, height: u32) -> Result<(), WalletError> {
        let previous = self.journal.searches().get(&chain);
        let interval = previous.map_or(FIRST_SEARCH_INTERVAL, |search| search.interval);
        // A chain with only its genesis block has not been downloaded yet, so the intervals start
        // over.
        let next_interval = if height == 0 {
            FIRST_SEARCH_INTERVAL
        } else {
            interval.saturating_mul(SEARCH_INTERVAL_GROWTH)
        };
        let next =
            NextSearch { chain, height: height.saturating_add(interval), interval: next_interval };
        self.modify_journal(|journal, lock| journal.append_search(lock, next))
    }

    /// Returns whether a wide search is due on a chain whose tip is at `height`.
    pub(crate) fn needs_wide_search(&self, chain: &ChainId, height: u32) -> bool {
        let searches = self.journal.searches();
        let due_height = searches.get(chain).map_or(FIRST_SEARCH_HEIGHT, |search| search.height);
        // Only a wallet that was restored from its phrase has a scheduled search on any chain.
        !searches.is_empty() && height >= due_height
    }
}

/// Returns the index after a branch's last used address, but at least its next unrevealed index.
fn scan_branch(
    account: &Account,
    branch: Branch,
    gap: u32,
    is_used: &mut impl FnMut(&PubkeyHash) -> bool,
) -> Result<u32, WalletError> {
    let scan_end = |used_end: u32| (used_end + gap.max(gap_limit(branch, used_end))).min(INDEX_END);
    let mut used_end = account.next(branch);
    let mut index = used_end;
    while index < scan_end(used_end) {
        let hashes = account
            .hashes_in(branch, index..scan_end(used_end))
            .ok_or(WalletError::Derivation { coin_type: account.coin_type })?;
        for hash in hashes {
            index += 1;
            if is_used(&hash) {
                used_end = index;
            }
        }
    }
    Ok(used_end)
}
