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

use super::keychain::hd::{fingerprint, hardened_child, unhardened_child};

/// Networks with this WIF version byte use `xpub` and `xprv`; all others use `tpub` and `tprv`.
const MAIN_WIF: u8 = 0x80;
/// The address version byte used in wallet files, regardless of network.
const NEUTRAL_ADDRESS_VERSION: u8 = 0;

/// A key origin (BIP380): the master key's fingerprint and the derivation path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyOrigin {
    /// The first four bytes of the hash of the master public key.
    pub fingerprint: [u8; 4],
    /// The child numbers. Hardened ones have the top bit set.
    pub path: Vec<u32>,
}

impl KeyOrigin {
    /// Creates the origin of a key that counts as the master key.
    const fn master(fingerprint: [u8; 4]) -> Self {
        Self { fingerprint, path: Vec::new() }
    }

    /// Formats the path, for example as `44h/1h/0h`.
    #[must_use]
    pub fn path_text(&self) -> String {
        let step_text = |step: &u32| {
            let number = ChildNumber(*step);
            let mark = if number.is_hardened() { "h" } else { "" };
            format!("{}{mark}", number.index())
        };
        self.path.iter().map(step_text).collect::<Vec<_>>().join("/")
    }
}

/// A parsed P2PKH output descriptor, with or without its private key.
#[derive(Clone)]
pub struct Descriptor {
    key: Key,
}

/// The argument of a descriptor.
#[derive(Clone)]
enum Key {
    /// From `addr(…)` or `raw(…)`: the public key is unknown.
    Hash(PubkeyHash),
    Single(Box<Single>),
    Extended(Box<Extended>),
}

impl Key {
    fn single_public(origin: Option<KeyOrigin>, public: PublicKey) -> Self {
        Self::Single(Box::new(Single { origin, public, secret: None }))
    }

    fn single_private(origin: Option<KeyOrigin>, secret: SecretKey) -> Self {
        Self::Single(Box::new(Single { origin, public: secret.public_key(), secret: Some(secret) }))
    }

    fn extended_public(
        origin: Option<KeyOrigin>,
        public: XPub,
        path: Vec<u32>,
        wildcard: Wildcard,
    ) -> Self {
        let parent = OnceLock::new();
        Self::Extended(Box::new(Extended { origin, public, secret: None, path, wildcard, parent }))
    }

    fn extended_private(
        origin: Option<KeyOrigin>,
        secret: XPrv,
        path: Vec<u32>,
        wildcard: Wildcard,
    ) -> Self {
        Self::Extended(Box::new(Extended {
            origin,
            public: secret.public_key(),
            secret: Some(secret),
            path,
            wildcard,
            parent: OnceLock::new(),
        }))
    }
}

/// One key, given as a public key in hex or as a WIF private key.
#[derive(Clone)]
struct Single {
    origin: Option<KeyOrigin>,
    public: PublicKey,
    secret: Option<SecretKey>,
}

/// A BIP32 extended key, with the derivation steps that follow it.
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
struct KeyPrefixes {
    public: Prefix,
    private: Prefix,
    wif: u8,
}

impl KeyPrefixes {
    /// The prefixes used in wallet files, regardless of network.
    const NEUTRAL: Self = Self { public: Prefix::XPUB, private: Prefix::XPRV, wif: MAIN_WIF };

    fn of(spec: &ChainSpec) -> Self {
        match spec.wif_version {
            MAIN_WIF => Self::NEUTRAL,
            wif => Self { public: Prefix::TPUB, private: Prefix::TPRV, wif },
        }
    }
}

impl fmt::Debug for Descriptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.to_file())
    }
}

impl Descriptor {
    /// Creates a `pkh` descriptor for a private key.
    pub fn of_secret(secret: SecretKey) -> Self {
        let origin = None;
        Self { key: Key::single_private(origin, secret) }
    }

    /// Creates a `pkh` descriptor for a public key.
    pub fn of_public(public: PublicKey) -> Self {
        let origin = None;
        Self { key: Key::single_public(origin, public) }
    }

    /// Creates an `addr` descriptor for a public key hash.
    pub const fn of_hash(hash: PubkeyHash) -> Self {
        Self { key: Key::Hash(hash) }
    }

    /// Creates a ranged `pkh` descriptor for the children of `public` at `path`.
    pub(super) fn ranged_public(origin: KeyOrigin, public: XPub, path: Vec<u32>) -> Self {
        Self { key: Key::extended_public(Some(origin), public, path, Wildcard::Unhardened) }
    }

    /// Creates a ranged `pkh` descriptor for the children of `secret` at `path`.
    pub(super) fn ranged_private(origin: KeyOrigin, secret: XPrv, path: Vec<u32>) -> Self {
        Self { key: Key::extended_private(Some(origin), secret, path, Wildcard::Unhardened) }
    }

    /// Returns whether the descriptor's path ends in `/*` or `/*h`.
    #[must_use]
    pub fn is_ranged(&self) -> bool {
        matches!(&self.key, Key::Extended(extended) if extended.is_ranged())
    }

    /// Returns whether the descriptor's path ends in `/*h`.
    pub(crate) fn has_hardened_range(&self) -> bool {
        match &self.key {
            Key::Extended(extended) => matches!(extended.wildcard, Wildcard::Hardened(_)),
            Key::Hash(_) | Key::Single(_) => false,
        }
    }

    /// Makes the keys of a hardened range available without the private key.
    pub(super) fn with_cache(mut self, cache: &KeyCache) -> Self {
        if let Key::Extended(extended) = &mut self.key
            && let Wildcard::Hardened(cached) = &mut extended.wildcard
        {
            cached.clone_from(cache);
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
                extended.children(first, end).into_iter().map(|key| key.pubkey_hash()).collect()
            }
            Key::Extended(extended) => match extended.parent().and_then(public_key) {
                Some(key) => vec![key.pubkey_hash()],
                None => Vec::new(),
            },
        }
    }

    /// Returns the public key at `index`, if it is known.
    #[must_use]
    pub fn public_key(&self, index: u32) -> Option<DerivedKey> {
        match &self.key {
            Key::Hash(_) => None,
            Key::Single(single) => {
                let origin = match &single.origin {
                    Some(origin) => origin.clone(),
                    None => KeyOrigin::master(fingerprint(&single.public.pubkey_hash())),
                };
                Some(DerivedKey { public: single.public, origin })
            }
            Key::Extended(extended) => {
                let public = if extended.is_ranged() {
                    extended.children(index, index.checked_add(1)?).pop()?
                } else {
                    public_key(extended.parent()?)?
                };
                let mut origin = match &extended.origin {
                    Some(origin) => origin.clone(),
                    None => KeyOrigin::master(extended.public.fingerprint()),
                };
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

    /// Returns the descriptor's extended public key in the network's encoding, or `None` for a
    /// single key or an address.
    #[must_use]
    pub fn extended_key(&self, spec: &ChainSpec) -> Option<String> {
        match &self.key {
            Key::Extended(extended) => {
                Some(extended.public.to_string(KeyPrefixes::of(spec).public))
            }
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
                Some(secret.to_string(KeyPrefixes::of(spec).private))
            }
            Key::Single(_) | Key::Hash(_) => None,
        }
    }

    /// Formats the public descriptor for a network, with its checksum.
    #[must_use]
    pub fn to_text(&self, spec: &ChainSpec) -> String {
        with_checksum(self.public_body(KeyPrefixes::of(spec), spec.address_version))
    }

    /// Formats the single-key public descriptor at `index`, with its checksum.
    #[must_use]
    pub fn text_at(&self, index: u32, spec: &ChainSpec) -> String {
        match self.public_key(index) {
            None => self.to_text(spec),
            Some(derived) => {
                let key = Key::single_public(Some(derived.origin), derived.public);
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
        let mut text = self.private_body(KeyPrefixes::of(spec))?;
        // This cannot fail, because `private_body` writes only characters that BIP380 allows.
        let checksum = checksum::of(&text).unwrap_or_default();
        // `private_body` reserved capacity for the checksum, so this does not reallocate.
        text.push('#');
        text.push_str(&checksum);
        Some(text)
    }

    /// Formats the public descriptor for the wallet file, independently of the network.
    pub(super) fn to_file(&self) -> String {
        self.public_body(KeyPrefixes::NEUTRAL, NEUTRAL_ADDRESS_VERSION)
    }

    /// Formats the private descriptor for the wallet file. The caller must encrypt it.
    pub(super) fn secret_to_file(&self) -> Option<Zeroizing<String>> {
        self.private_body(KeyPrefixes::NEUTRAL)
    }

    /// Parses the output of [`to_file`](Self::to_file) or [`secret_to_file`](Self::secret_to_file).
    pub(super) fn from_file(text: &str) -> Option<Self> {
        parse::parse_body(text, KeyPrefixes::NEUTRAL, NEUTRAL_ADDRESS_VERSION).ok()
    }

    /// Formats the public descriptor without a checksum.
    fn public_body(&self, prefixes: KeyPrefixes, address_version: u8) -> String {
        match &self.key {
            Key::Hash(hash) => format!("addr({})", Address::new(*hash, address_version)),
            Key::Single(single) => {
                let key = hex::encode(single.public.to_bytes());
                format!("pkh({}{key})", origin_text(single.origin.as_ref()))
            }
            Key::Extended(extended) => {
                let key = extended.public.to_string(prefixes.public);
                format!(
                    "pkh({}{key}{})",
                    origin_text(extended.origin.as_ref()),
                    extended.steps_text()
                )
            }
        }
    }

    /// Formats the private descriptor without a checksum. Returns `None` if it has no private key.
    fn private_body(&self, prefixes: KeyPrefixes) -> Option<Zeroizing<String>> {
        match &self.key {
            Key::Hash(_) => None,
            Key::Single(single) => {
                let key = single.secret.as_ref()?.to_wif(prefixes.wif);
                Some(private_pkh_text(single.origin.as_ref(), &key, ""))
            }
            Key::Extended(extended) => {
                let key = extended.secret.as_ref()?.to_string(prefixes.private);
                Some(private_pkh_text(extended.origin.as_ref(), &key, &extended.steps_text()))
            }
        }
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
            let number = hardened_child(index).ok()?;
            let secret = parent.as_ref()?.derive_child(number).ok()?;
            public_key(&secret.public_key())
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

    /// Formats the steps after the key, for example as `/0/*`.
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
    let number = unhardened_child(index).ok()?;
    public_key(&parent.derive_child(number).ok()?)
}

/// Formats a key origin, for example as `[d34db33f/44h/0h]`. No origin yields an empty string.
fn origin_text(origin: Option<&KeyOrigin>) -> String {
    let Some(origin) = origin else {
        return String::new();
    };
    let slash = if origin.path.is_empty() { "" } else { "/" };
    let fingerprint = hex::encode(origin.fingerprint);
    format!("[{fingerprint}{slash}{}]", origin.path_text())
}

/// Formats `pkh(…)` around a private key, with spare capacity for `#` and the checksum.
fn private_pkh_text(origin: Option<&KeyOrigin>, key: &str, steps: &str) -> Zeroizing<String> {
    let origin = origin_text(origin);
    let parts = ["pkh(", &origin, key, steps, ")"];
    // Allocate once: a reallocation would leave an unwiped copy of the key.
    let body_len: usize = parts.iter().map(|part| part.len()).sum();
    let mut text = Zeroizing::new(String::with_capacity(body_len + "#".len() + checksum::LEN));
    for part in parts {
        text.push_str(part);
    }
    text
}

/// Appends `#` and the checksum to a descriptor. The checksum is empty if `body` has a character
/// that BIP380 does not allow.
#[must_use]
pub fn with_checksum(body: String) -> String {
    let checksum = checksum::of(&body).unwrap_or_default();
    format!("{body}#{checksum}")
}
