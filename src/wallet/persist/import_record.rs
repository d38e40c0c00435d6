//! An imported descriptor and its range, as stored in the wallet file.
//!
//! A *hardened range* is a descriptor that ends in `/*h`. Its public keys can be derived only from
//! the private key, so the record caches them for the time in which the wallet is locked.

use serde::{Deserialize, Serialize};

use crate::descriptor::{Descriptor, KeyCache};
use crate::keychain::hd::{Branch, GAP_LIMIT, INDEX_END};

/// The half-open index range of an unranged descriptor, which has one address.
pub(crate) const UNRANGED: (u32, u32) = (0, 1);

/// An imported descriptor, as stored in the wallet file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ImportRecord {
    /// The BIP44 coin type that the descriptor was imported for.
    pub(crate) coin_type: u32,
    /// The public descriptor, in the network-independent encoding.
    pub(crate) descriptor: String,
    /// The private descriptor, encrypted under a key derived from the seed, in hex.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) secret: Option<String>,
    /// The first derivation index that the wallet watches. An unranged descriptor has the range
    /// `UNRANGED`.
    pub(crate) first: u32,
    /// The index after the last one that the wallet watches.
    pub(crate) end: u32,
    /// The next index to reveal.
    pub(crate) next: u32,
    /// Whether new addresses are derived from this descriptor.
    pub(crate) active: bool,
    /// Whether the descriptor's addresses are change addresses.
    pub(crate) change: bool,
    /// The descriptor's birth time (earliest possible use), in Unix seconds.
    pub(crate) created: u64,
    /// The public keys at `first..end` of a hardened range; empty for other descriptors.
    #[serde(default, skip_serializing_if = "KeyCache::is_empty")]
    pub(crate) cache: KeyCache,
}

impl ImportRecord {
    pub(crate) const fn branch(&self) -> Branch {
        if self.change { Branch::Change } else { Branch::External }
    }

    /// Marks the indexes below `next` as revealed, and extends the range [`GAP_LIMIT`] beyond them.
    /// A hardened range is extended only if `decrypt` returns the private descriptor.
    pub(crate) fn mark_used(
        &mut self,
        next: u32,
        decrypt: impl FnOnce(&Self) -> Option<Descriptor>,
    ) {
        let next = self.next.max(next);
        let end = self.end.max(next.saturating_add(GAP_LIMIT).min(INDEX_END));
        // Only a hardened range has cached keys. Any other range can grow without the private key.
        if self.cache.is_empty() {
            self.end = end;
        } else if end > self.end
            && let Some(private) = decrypt(self)
        {
            self.cache = self.cache.covering(&private, self.first, end);
            self.end = self.cache.indexes().end;
        }
        self.next = next.min(self.end);
    }

    /// Parses the descriptor, which was validated when the file was loaded.
    pub(crate) fn parsed(&self) -> Option<Descriptor> {
        Some(Descriptor::from_file(&self.descriptor)?.with_cache(&self.cache))
    }

    /// Validates the stored fields. The error describes what is wrong.
    pub(super) fn check(&self) -> Result<(), String> {
        let Some(descriptor) = self.parsed() else {
            return Err("an imported descriptor cannot be read".to_owned());
        };

        let is_range_valid = if descriptor.is_ranged() {
            self.first < self.end && self.end <= INDEX_END
        } else {
            (self.first, self.end) == UNRANGED && !self.active
        };
        let is_next_in_range = (self.first..=self.end).contains(&self.next);
        if !is_range_valid || !is_next_in_range || self.coin_type >= INDEX_END {
            return Err("an imported descriptor has an invalid range".to_owned());
        }

        let is_cache_valid = if descriptor.has_hardened_range() {
            self.cache.indexes() == (self.first..self.end)
        } else {
            self.cache.is_empty()
        };
        if !is_cache_valid {
            return Err("an imported descriptor's cached keys do not match its range".to_owned());
        }

        if self.secret.as_ref().is_some_and(|encrypted| hex::decode(encrypted).is_err()) {
            return Err("an encrypted private key is not valid hex".to_owned());
        }
        Ok(())
    }
}
