//! The extended keys (BIP32) in descriptors.

use zeroize::Zeroizing;

use super::{Descriptor, Key, Versions};
use crate::consensus::ChainSpec;

impl Descriptor {
    /// Returns the descriptor's extended public key in the network's encoding, or `None` for a
    /// single key or an address.
    #[must_use]
    pub fn extended_key(&self, spec: &ChainSpec) -> Option<String> {
        match &self.key {
            Key::Extended(extended) => Some(extended.public.to_string(Versions::of(spec).public)),
            Key::Single(_) | Key::Hash(_) => None,
        }
    }

    /// Returns the descriptor's extended private key, if it has one.
    ///
    /// # Security
    /// The result can spend the coins of every key derived from it.
    #[must_use]
    pub fn extended_private_key(&self, spec: &ChainSpec) -> Option<Zeroizing<String>> {
        match &self.key {
            Key::Extended(extended) => {
                let secret = extended.secret.as_ref()?;
                Some(secret.to_string(Versions::of(spec).private))
            }
            Key::Single(_) | Key::Hash(_) => None,
        }
    }
}
