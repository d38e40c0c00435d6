//! Cache of address strings and descriptors for `listunspent`. Deriving a public key takes about 50
//! µs and a listing may have 100,000, so each is derived once, outside the wallet lock.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use quarry_core::consensus::ChainSpec;
use quarry_core::keys::Address;
use quarry_core::primitives::{PubkeyHash, Script};

use crate::Descriptor;

/// Cache capacity, at about 500 bytes per entry. The cache is cleared when it is full.
const MAX_ENTRIES: usize = 100_000;

/// The display data of an address.
#[derive(Debug)]
pub struct AddressDisplay {
    /// The address in Base58.
    pub address: String,
    /// The scriptPubKey in hex.
    pub script: String,
    /// The address's own descriptor; `None` if it is not solvable.
    pub descriptor: Option<String>,
    /// The wallet descriptor that the address derives from.
    pub parent: Option<Arc<str>>,
}

impl AddressDisplay {
    /// Formats an address. `source` is its parent descriptor and its derivation index, if known.
    pub fn new(hash: &PubkeyHash, source: Option<(&Descriptor, u32)>, spec: &ChainSpec) -> Self {
        let solvable = source.filter(|(descriptor, _)| descriptor.is_solvable());
        Self {
            address: Address::new(*hash, spec.address_version).to_string(),
            script: hex::encode(Script::p2pkh(hash).as_bytes()),
            descriptor: solvable.map(|(descriptor, index)| descriptor.text_at(index, spec)),
            parent: source.map(|(descriptor, _)| descriptor.to_text(spec).into()),
        }
    }
}

/// The cached addresses of one wallet.
#[derive(Debug, Default)]
pub(crate) struct AddressCache {
    entries: HashMap<PubkeyHash, Arc<AddressDisplay>>,
    /// Interned parent descriptors.
    parents: HashSet<Arc<str>>,
    /// [`Wallet::key_changes`](crate::Wallet::key_changes) when the entries were computed.
    key_changes: u64,
}

impl AddressCache {
    /// Clears the cache if the wallet's descriptors have changed.
    fn clear_if_outdated(&mut self, key_changes: u64) {
        if self.key_changes != key_changes {
            *self = Self { key_changes, ..Self::default() };
        }
    }

    /// Looks up each address, preserving order.
    pub(crate) fn find<'a>(
        &mut self,
        key_changes: u64,
        hashes: impl Iterator<Item = &'a PubkeyHash>,
    ) -> Vec<Option<Arc<AddressDisplay>>> {
        self.clear_if_outdated(key_changes);
        hashes.map(|hash| self.entries.get(hash).cloned()).collect()
    }

    /// Caches the entries and returns them in order.
    pub(crate) fn put(
        &mut self,
        key_changes: u64,
        addresses: Vec<(PubkeyHash, AddressDisplay)>,
    ) -> Vec<Arc<AddressDisplay>> {
        self.clear_if_outdated(key_changes);
        let mut displays = Vec::with_capacity(addresses.len());
        for (hash, mut display) in addresses {
            if let Some(parent) = &mut display.parent {
                match self.parents.get(parent) {
                    Some(interned) => *parent = Arc::clone(interned),
                    None => {
                        self.parents.insert(Arc::clone(parent));
                    }
                }
            }
            let display = Arc::new(display);
            displays.push(Arc::clone(&display));
            // Do not cache a missing descriptor: an address paid before it was revealed gets one
            // later.
            if display.parent.is_none() {
                continue;
            }
            if self.entries.len() >= MAX_ENTRIES {
                self.entries.clear();
            }
            self.entries.insert(hash, display);
        }
        displays
    }
}
