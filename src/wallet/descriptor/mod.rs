//! Output descriptors (BIP380, BIP381) for P2PKH, the only script type on this chain: `pkh(KEY)`,
//! and `addr(ADDRESS)` where only the hash is known.
//!
//! `KEY` is a compressed public key, a WIF private key, or a BIP32 extended key with a path that
//! may end in `/*` or `/*h`. An extended private key is derived to its last hardened step when
//! parsed, so that the remaining steps need only the public key. The hardened steps move to the key
//! origin. Only a hardened range needs the private key for each index; see [`KeyCache`].

mod checksum;
mod key_cache;
mod parse;

use std::fmt;
use std::sync::OnceLock;

use bip32::{ChildNumber, Prefix, XPrv, XPub};
pub(crate) use key_cache::KeyCache;
pub use parse::DescriptorError;
use quarry_core::consensus::ChainSpec;
use quarry_core::keys::{Address, PublicKey, SecretKey};
use quarry_core::primitives::PubkeyHash;
use zeroize::Zeroizing;

use super::keychain::hd::fingerprint;

/// A key origin (BIP380): the master key's fingerprint and the derivation path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyOrigin {
    /// The first four bytes of the hash of the master public key.
    pub fingerprint: [u8; 4],
    /// The child numbers. Hardened ones have the top bit set.
    pub path: Vec<u32>,
}

impl KeyOrigin {
    /// Formats the path, for example as `44h/1h/0h`.
    #[must_use]
    pub fn path_text(&self) -> String {
        path_text(&self.path)
    }
}

/// A parsed P2PKH output descriptor, with or without its private key.
#[derive(Clone)]
pub struct Descriptor {
    key: Key,
}

#[derive(Clone)]
enum Key {
    /// From `addr(…)` or `raw(…)`: the public key is unknown.
    Hash(PubkeyHash),
    Single(Box<Single>),
    Extended(Box<Extended>),
}

impl Key {
    fn single(origin: Option<KeyOrigin>, public: PublicKey, secret: Option<SecretKey>) -> Self {
        Self::Single(Box::new(Single { origin, public, secret }))
    }
}

#[derive(Clone)]
struct Single {
    origin: Option<KeyOrigin>,
    public: PublicKey,
    secret: Option<SecretKey>,
}

#[derive(Clone)]
struct Extended {
    origin: Option<KeyOrigin>,
    /// The key from which `path` is derived.
    public: XPub,
    secret: Option<XPrv>,
    /// Unhardened derivation steps.
    path: Vec<u32>,
    wildcard: Wildcard,
    /// Cache for [`Extended::parent`], which costs about 50 µs per step.
    parent: OnceLock<Option<XPub>>,
}

/// The last step of an extended key's path.
#[derive(Clone)]
enum Wildcard {
    None,
    /// `/*`
    Unhardened,
    /// `/*h`, with the public keys that are known without the private key.
    Hardened(KeyCache),
}

/// The public key that a descriptor yields at one index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DerivedKey {
    /// The public key.
    pub public: PublicKey,
    /// The key origin. If the descriptor gives none, the descriptor's own key counts as the master
    /// key.
    pub origin: KeyOrigin,
}

/// A network's version prefixes for encoded keys.
#[derive(Clone, Copy)]
struct Versions {
    public: Prefix,
    private: Prefix,
    wif: u8,
}

impl Versions {
    /// The prefixes used in wallet files, regardless of network.
    const NEUTRAL: Self = Self { public: Prefix::XPUB, private: Prefix::XPRV, wif: MAIN_WIF };

    fn of(spec: &ChainSpec) -> Self {
        match spec.wif_version {
            MAIN_WIF => Self::NEUTRAL,
            wif => Self { public: Prefix::TPUB, private: Prefix::TPRV, wif },
        }
    }
}

/// Networks with this WIF version byte use `xpub` and `xprv`; all others use `tpub` and `tprv`.
const MAIN_WIF: u8 = 0x80;

impl fmt::Debug for Descriptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.public_body(Versions::NEUTRAL, ADDRESS_IN_FILES))
    }
}

/// The address version byte used in wallet files, regardless of network.
const ADDRESS_IN_FILES: u8 = 0;

impl Descriptor {
    /// Creates a `pkh` descriptor for a private key.
    pub fn of_secret(secret: SecretKey) -> Self {
        let key = Key::single(None, secret.public_key(), Some(secret));
        Self { key }
    }

    /// Creates a `pkh` descriptor for a public key.
    pub fn of_public(public: PublicKey) -> Self {
        let key = Key::single(None, public, None);
        Self { key }
    }

    /// Creates an `addr` descriptor for a public key hash.
    pub const fn of_hash(hash: PubkeyHash) -> Self {
        Self { key: Key::Hash(hash) }
    }

    /// Creates a ranged `pkh` descriptor for the children of `public` at `path`.
    pub(super) fn ranged(
        origin: KeyOrigin,
        public: XPub,
        secret: Option<XPrv>,
        path: Vec<u32>,
    ) -> Self {
        Self {
            key: Key::Extended(Box::new(Extended {
                origin: Some(origin),
                public,
                secret,
                path,
                wildcard: Wildcard::Unhardened,
                parent: OnceLock::new(),
            })),
        }
    }

    /// Returns whether the descriptor's path ends in `/*` or `/*h`.
    #[must_use]
    pub fn is_ranged(&self) -> bool {
        matches!(&self.key, Key::Extended(extended) if extended.is_ranged())
    }

    /// Returns whether the descriptor's path ends in `/*h`.
    pub(crate) fn has_hardened_range(&self) -> bool {
        matches!(&self.key, Key::Extended(extended) if matches!(extended.wildcard, Wildcard::Hardened(_)))
    }

    /// Makes the keys of a hardened range available without the private key.
    pub(super) fn with_cache(mut self, cache: &KeyCache) -> Self {
        if let Key::Extended(extended) = &mut self.key
            && let Wildcard::Hardened(known) = &mut extended.wildcard
        {
            known.clone_from(cache);
        }
        self
    }

    /// Returns whether the descriptor contains a private key.
    #[must_use]
    pub fn has_secret(&self) -> bool {
        match &self.key {
            Key::Hash(_) => false,
            Key::Single(single) => single.secret.is_some(),
            Key::Extended(extended) => extended.secret.is_some(),
        }
    }

    /// Returns whether the public key is known, which an external signer needs.
    #[must_use]
    pub const fn is_solvable(&self) -> bool {
        !matches!(self.key, Key::Hash(_))
    }

    /// Returns the public key hashes at indexes `first..end`, or the single hash of an unranged
    /// descriptor. The list ends early at an index from 2^31 on, at an invalid BIP32 child
    /// (probability below 2^-127), or at a hardened child that is not known.
    #[must_use]
    pub fn hashes(&self, first: u32, end: u32) -> Vec<PubkeyHash> {
        match &self.key {
            Key::Hash(hash) => vec![*hash],
            Key::Single(single) => vec![single.public.pubkey_hash()],
            Key::Extended(extended) if extended.is_ranged() => {
                let keys = extended.children(first, end).into_iter();
                keys.map(|key| key.pubkey_hash()).collect()
            }
            Key::Extended(extended) => {
                let key = extended.parent().and_then(public_key);
                key.map(|key| key.pubkey_hash()).into_iter().collect()
            }
        }
    }

    /// Returns the public key at `index`, if it is known.
    #[must_use]
    pub fn public_key(&self, index: u32) -> Option<DerivedKey> {
        match &self.key {
            Key::Hash(_) => None,
            Key::Single(single) => Some(DerivedKey {
                public: single.public,
                origin: single.origin.clone().unwrap_or_else(|| KeyOrigin {
                    fingerprint: fingerprint(&single.public.pubkey_hash()),
                    path: Vec::new(),
                }),
            }),
            Key::Extended(extended) => {
                let public = if extended.is_ranged() {
                    extended.children(index, index.checked_add(1)?).pop()?
                } else {
                    public_key(extended.parent()?)?
                };
                let mut origin = extended.origin.clone().unwrap_or_else(|| KeyOrigin {
                    fingerprint: extended.public.fingerprint(),
                    path: Vec::new(),
                });
                origin.path.extend(&extended.path);
                origin.path.extend(extended.last_step(index));
                Some(DerivedKey { public, origin })
            }
        }
    }

    /// Returns the private key at `index`, if the descriptor contains one.
    #[must_use]
    pub fn secret_key(&self, index: u32) -> Option<SecretKey> {
        match &self.key {
            Key::Hash(_) => None,
            Key::Single(single) => single.secret.clone(),
            Key::Extended(extended) => {
                let mut key = extended.secret_parent()?;
                if let Some(step) = extended.last_step(index) {
                    key = key.derive_child(ChildNumber(step)).ok()?;
                }
                SecretKey::from_bytes(&Zeroizing::new(key.to_bytes())).ok()
            }
        }
    }

    /// Formats the public descriptor for a network, with its checksum.
    #[must_use]
    pub fn to_text(&self, spec: &ChainSpec) -> String {
        with_checksum(self.public_body(Versions::of(spec), spec.address_version))
    }

    /// Formats the single-key public descriptor at `index`, with its checksum.
    #[must_use]
    pub fn text_at(&self, index: u32, spec: &ChainSpec) -> String {
        match self.public_key(index) {
            None => self.to_text(spec),
            Some(key) => {
                let key = Key::single(Some(key.origin), key.public, None);
                Self { key }.to_text(spec)
            }
        }
    }

    /// Formats the descriptor with its private key and checksum, or returns `None` if it has no
    /// private key.
    ///
    /// # Security
    /// The result can spend the descriptor's coins.
    #[must_use]
    pub fn to_private_text(&self, spec: &ChainSpec) -> Option<Zeroizing<String>> {
        self.private_body(Versions::of(spec)).map(|mut body| {
            let sum = checksum::of(&body).unwrap_or_default();
            // `private_body` reserved capacity for the checksum, so this does not reallocate.
            body.push('#');
            body.push_str(&sum);
            body
        })
    }

    /// Formats the public descriptor for the wallet file, independently of the network.
    pub(super) fn to_file(&self) -> String {
        self.public_body(Versions::NEUTRAL, ADDRESS_IN_FILES)
    }

    /// Formats the private descriptor for the wallet file. The caller must encrypt it.
    pub(super) fn secret_to_file(&self) -> Option<Zeroizing<String>> {
        self.private_body(Versions::NEUTRAL)
    }

    /// Parses the output of [`to_file`](Self::to_file) or [`secret_to_file`](Self::secret_to_file).
    pub(super) fn from_file(text: &str) -> Option<Self> {
        parse::body(text, Versions::NEUTRAL, ADDRESS_IN_FILES).ok()
    }

    fn public_body(&self, versions: Versions, address_version: u8) -> String {
        match &self.key {
            Key::Hash(hash) => format!("addr({})", Address::new(*hash, address_version)),
            Key::Single(single) => {
                let key = hex::encode(single.public.to_bytes());
                format!("pkh({}{key})", origin_text(single.origin.as_ref()))
            }
            Key::Extended(extended) => {
                let key = extended.public.to_string(versions.public);
                format!(
                    "pkh({}{key}{})",
                    origin_text(extended.origin.as_ref()),
                    extended.steps_text()
                )
            }
        }
    }

    fn private_body(&self, versions: Versions) -> Option<Zeroizing<String>> {
        let (origin, key, steps) = match &self.key {
            Key::Hash(_) => return None,
            Key::Single(single) => {
                let key = single.secret.as_ref()?.to_wif(versions.wif);
                (single.origin.as_ref(), key, String::new())
            }
            Key::Extended(extended) => {
                let key = extended.secret.as_ref()?.to_string(versions.private);
                (extended.origin.as_ref(), key, extended.steps_text())
            }
        };
        let origin = origin_text(origin);
        // Allocate once: a reallocation would leave an unwiped copy of the key.
        let length = origin.len() + key.len() + steps.len() + 16;
        let mut text = Zeroizing::new(String::with_capacity(length));
        for part in ["pkh(", &origin, &key, &steps, ")"] {
            text.push_str(part);
        }
        Some(text)
    }
}

impl Extended {
    const fn is_ranged(&self) -> bool {
        !matches!(self.wildcard, Wildcard::None)
    }

    /// Returns the child number that the wildcard, if there is one, stands for at `index`.
    const fn last_step(&self, index: u32) -> Option<u32> {
        match self.wildcard {
            Wildcard::None => None,
            Wildcard::Unhardened => Some(index),
            Wildcard::Hardened(_) => Some(index | ChildNumber::HARDENED_FLAG),
        }
    }

    /// Returns the public keys of the range at `first..end`, up to the first that is unavailable.
    fn children(&self, first: u32, end: u32) -> Vec<PublicKey> {
        let Wildcard::Hardened(cache) = &self.wildcard else {
            let child = |index| child_key(self.parent()?, index);
            return (first..end).map_while(child).collect();
        };
        let parent = self.secret_parent();
        let derive = |index| {
            let number = ChildNumber::new(index, true).ok()?;
            public_key(&parent.as_ref()?.derive_child(number).ok()?.public_key())
        };
        let child = |index| cache.get(index).or_else(|| derive(index));
        (first..end).map_while(child).collect()
    }

    /// Returns the private key at the end of `path`.
    fn secret_parent(&self) -> Option<XPrv> {
        let derive = |key: XPrv, step: &u32| key.derive_child(ChildNumber(*step)).ok();
        self.path.iter().try_fold(self.secret.clone()?, derive)
    }

    /// Returns the key at the end of `path`, which is the parent of a range's keys.
    fn parent(&self) -> Option<&XPub> {
        let child = |key: XPub, step: &u32| key.derive_child(ChildNumber(*step)).ok();
        let derive = || self.path.iter().try_fold(self.public.clone(), child);
        self.parent.get_or_init(derive).as_ref()
    }

    fn steps_text(&self) -> String {
        let mut text = String::new();
        for step in &self.path {
            text += &format!("/{}", ChildNumber(*step).index());
        }
        text += match self.wildcard {
            Wildcard::None => "",
            Wildcard::Unhardened => "/*",
            Wildcard::Hardened(_) => "/*h",
        };
        text
    }
}

fn public_key(key: &XPub) -> Option<PublicKey> {
    PublicKey::from_bytes(&key.to_bytes()).ok()
}

fn child_key(parent: &XPub, index: u32) -> Option<PublicKey> {
    let number = ChildNumber::new(index, false).ok()?;
    public_key(&parent.derive_child(number).ok()?)
}

fn origin_text(origin: Option<&KeyOrigin>) -> String {
    origin.map_or_else(String::new, |origin| {
        let slash = if origin.path.is_empty() { "" } else { "/" };
        let fingerprint = hex::encode(origin.fingerprint);
        format!("[{fingerprint}{slash}{}]", origin.path_text())
    })
}

fn path_text(path: &[u32]) -> String {
    let step = |step: &u32| {
        let number = ChildNumber(*step);
        let mark = if number.is_hardened() { "h" } else { "" };
        format!("{}{mark}", number.index())
    };
    path.iter().map(step).collect::<Vec<_>>().join("/")
}

/// Appends `#` and the checksum to a descriptor.
#[must_use]
pub fn with_checksum(body: String) -> String {
    let sum = checksum::of(&body).unwrap_or_default();
    format!("{body}#{sum}")
}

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
