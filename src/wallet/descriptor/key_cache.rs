//! The stored public keys of a hardened range: a descriptor whose path ends in `/*h`.
//!
//! A hardened child cannot be derived from an extended public key, but a locked wallet must still
//! recognize its addresses (Bitcoin Core, `DescriptorCache`).

use std::ops::Range;
use std::sync::Arc;

use quarry_core::keys::PublicKey;
use serde::{Deserialize, Serialize};

use super::{Descriptor, Key};

/// The public keys at consecutive indexes of a range. Clones share the keys.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "StoredKeys", into = "StoredKeys")]
pub(crate) struct KeyCache {
    /// The derivation index of the first key.
    first: u32,
    keys: Arc<Vec<PublicKey>>,
}

/// The form of a [`KeyCache`] in the wallet file.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredKeys {
    first: u32,
    /// Compressed public keys in hex.
    keys: Vec<String>,
}

impl KeyCache {
    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// The indexes whose keys are cached.
    pub(crate) fn indexes(&self) -> Range<u32> {
        let count = u32::try_from(self.keys.len()).unwrap_or(u32::MAX);
        self.first..self.first.saturating_add(count)
    }

    pub(super) fn get(&self, index: u32) -> Option<PublicKey> {
        let offset = usize::try_from(index.checked_sub(self.first)?).ok()?;
        self.keys.get(offset).copied()
    }

    /// Returns a cache of the indexes `first..end`, deriving from the private descriptor `private`
    /// the keys that this cache lacks.
    pub(crate) fn covering(&self, private: &Descriptor, first: u32, end: u32) -> Self {
        let keys = match private.clone().with_cache(self).key {
            Key::Extended(extended) => extended.children(first, end),
            Key::Hash(_) | Key::Single(_) => Vec::new(),
        };
        Self { first, keys: Arc::new(keys) }
    }
}

impl From<KeyCache> for StoredKeys {
    fn from(cache: KeyCache) -> Self {
        let keys = cache.keys.iter().map(|key| hex::encode(key.to_bytes())).collect();
        Self { first: cache.first, keys }
    }
}

impl TryFrom<StoredKeys> for KeyCache {
    type Error = &'static str;

    fn try_from(stored: StoredKeys) -> Result<Self, Self::Error> {
        let parse = |text: &String| PublicKey::from_bytes(&hex::decode(text).ok()?).ok();
        let keys: Option<Vec<PublicKey>> = stored.keys.iter().map(parse).collect();
        let keys = keys.ok_or("a cached public key is invalid")?;
        Ok(Self { first: stored.first, keys: Arc::new(keys) })
    }
}
