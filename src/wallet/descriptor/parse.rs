//! Parses output descriptors (BIP380) for P2PKH: `pkh(KEY)`, `combo(KEY)`, `addr(ADDRESS)` and
//! `raw(HEX)`. A *hardened range* is a key whose path ends in `/*h`.

use std::collections::HashSet;

use bip32::{ChildNumber, ExtendedKey, XPrv, XPub};
use quarry_core::consensus::ChainSpec;
use quarry_core::keys::{Address, PublicKey, SecretKey};
use quarry_core::primitives::Script;
use quarry_core::util::input::trim;

use super::{Descriptor, Key, KeyCache, KeyOrigin, KeyPrefixes, Wildcard, checksum};

/// Maximum length of an encoded key, because Base58 decoding takes quadratic time. An extended key
/// has 111 characters.
const MAX_KEY_TEXT: usize = 112;
/// Maximum length of a derivation path, because BIP32 stores the depth in one byte.
const MAX_STEPS: usize = 255;
/// Maximum number of alternatives in a multipath step `<…>`. Wallets use two, and each one adds a
/// range to derive.
const MAX_ALTERNATIVES: usize = 10;

/// A descriptor parsing error. It never quotes the input, which may contain a private key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DescriptorError {
    /// A required checksum is missing.
    #[error("Missing checksum")]
    MissingChecksum,
    /// The checksum does not match, or the descriptor contains an invalid character.
    #[error("descriptor checksum mismatch; check the descriptor for typos")]
    Checksum,
    /// The script function is not supported on this chain.
    #[error(
        "unsupported descriptor: this chain has only P2PKH outputs; use pkh(KEY), \
         addr(ADDRESS) or raw(HEX)"
    )]
    Function,
    /// The address or script is not valid on this network.
    #[error("the address or script is not valid on this network")]
    Address,
    /// The key is not valid on this network.
    #[error(
        "invalid key: expected a compressed public key, or a private or extended key of this \
         network"
    )]
    Key,
    /// The origin is not `[fingerprint/path]`.
    #[error("invalid key origin: expected the form [d34db33f/44h/0h/0h]")]
    Origin,
    /// A path step is not a number below 2^31, or the path is too long.
    #[error(
        "invalid derivation path: expected at most 255 numbers below 2147483648, each with an \
         optional h"
    )]
    Path,
    /// A hardened step or range follows a public key.
    #[error("Cannot derive script without private keys: a hardened step follows a public key")]
    Hardened,
    /// A multipath step `<a;b>` does not have 2 to 10 distinct values, or occurs twice.
    #[error("invalid multipath step: <…> must list 2 to 10 distinct steps and occur only once")]
    Multipath,
}

impl Descriptor {
    /// Parses a descriptor for a network, verifying the checksum if there is one.
    ///
    /// # Errors
    /// [`DescriptorError`].
    pub fn parse(text: &str, spec: &ChainSpec) -> Result<Self, DescriptorError> {
        parse_derivable(strip_checksum(text)?, spec)
    }

    /// Like [`parse`](Self::parse), but expands a BIP389 multipath step such as `<0;1>`. Returns at
    /// least one descriptor.
    ///
    /// # Errors
    /// [`DescriptorError`].
    pub fn parse_all(text: &str, spec: &ChainSpec) -> Result<Vec<Self>, DescriptorError> {
        let bodies = expand_multipath(strip_checksum(text)?)?;
        bodies.iter().map(|body| parse_derivable(body, spec)).collect()
    }

    /// Like [`parse_all`](Self::parse_all), but requires a checksum.
    ///
    /// # Errors
    /// [`DescriptorError`].
    pub fn parse_checked(text: &str, spec: &ChainSpec) -> Result<Vec<Self>, DescriptorError> {
        if text.contains('#') {
            Self::parse_all(text, spec)
        } else {
            Err(DescriptorError::MissingChecksum)
        }
    }

    /// Computes the checksum of a descriptor, verifying the one that it already has, if any.
    ///
    /// # Errors
    /// [`DescriptorError`].
    pub fn checksum_of(text: &str) -> Result<String, DescriptorError> {
        checksum::of(strip_checksum(text)?).ok_or(DescriptorError::Checksum)
    }
}

/// Verifies and removes the checksum, if there is one.
fn strip_checksum(text: &str) -> Result<&str, DescriptorError> {
    let text = trim(text);
    let Some((body, given)) = text.split_once('#') else {
        return Ok(text);
    };
    if checksum::of(body).as_deref() != Some(given) {
        return Err(DescriptorError::Checksum);
    }
    Ok(body)
}

/// Expands a multipath step `<…>` into one descriptor string per alternative.
fn expand_multipath(text: &str) -> Result<Vec<String>, DescriptorError> {
    let Some((before, rest)) = text.split_once('<') else {
        return Ok(vec![text.to_owned()]);
    };
    let (list, after) = rest.split_once('>').ok_or(DescriptorError::Multipath)?;
    // Take one more than the limit, to detect a list that is too long.
    let steps: Vec<&str> = list.split(';').take(MAX_ALTERNATIVES + 1).collect();
    let distinct: HashSet<&str> = steps.iter().copied().collect();
    let is_count_valid = (2..=MAX_ALTERNATIVES).contains(&steps.len());
    if after.contains('<') || !is_count_valid || distinct.len() != steps.len() {
        return Err(DescriptorError::Multipath);
    }
    Ok(steps.iter().map(|step| format!("{before}{step}{after}")).collect())
}

/// Like [`parse_body`], but rejects the public form of a hardened range, which can derive no key.
fn parse_derivable(text: &str, spec: &ChainSpec) -> Result<Descriptor, DescriptorError> {
    let descriptor = parse_body(text, KeyPrefixes::of(spec), spec.address_version)?;
    if descriptor.has_hardened_range() && !descriptor.has_secret() {
        return Err(DescriptorError::Hardened);
    }
    Ok(descriptor)
}

/// Parses a descriptor that has no checksum.
pub(super) fn parse_body(
    text: &str,
    prefixes: KeyPrefixes,
    address_version: u8,
) -> Result<Descriptor, DescriptorError> {
    let argument_of = |name: &str| text.strip_prefix(name)?.strip_suffix(')');
    // `combo` (BIP384) covers every script type for a key, which here is only P2PKH.
    let key = if let Some(key) = argument_of("pkh(").or_else(|| argument_of("combo(")) {
        parse_key_expression(key, prefixes)?
    } else if let Some(address) = argument_of("addr(") {
        let address =
            Address::parse(address, address_version).map_err(|_| DescriptorError::Address)?;
        Key::Hash(address.pubkey_hash())
    } else if let Some(script) = argument_of("raw(") {
        let bytes = hex::decode(script).map_err(|_| DescriptorError::Address)?;
        let hash = Script::from(bytes).as_p2pkh().ok_or(DescriptorError::Address)?;
        Key::Hash(hash)
    } else {
        return Err(DescriptorError::Function);
    };
    Ok(Descriptor { key })
}

/// Parses `[ORIGIN]KEY/STEPS`. The origin is optional, and only an extended key can have steps.
fn parse_key_expression(text: &str, prefixes: KeyPrefixes) -> Result<Key, DescriptorError> {
    let (origin, text) = match text.strip_prefix('[') {
        None => (None, text),
        Some(rest) => {
            let (origin, key) = rest.split_once(']').ok_or(DescriptorError::Origin)?;
            (Some(parse_origin(origin)?), key)
        }
    };
    let mut parts = text.split('/');
    let key = parts.next().unwrap_or_default();
    if key.len() > MAX_KEY_TEXT {
        return Err(DescriptorError::Key);
    }
    // Two more than the limit: one for a range, and one to show that the path is too long.
    let steps: Vec<&str> = parts.take(MAX_STEPS + 2).collect();

    if let Ok(extended) = key.parse::<ExtendedKey>() {
        return parse_extended_key(&extended, origin, &steps, prefixes);
    }
    if !steps.is_empty() {
        return Err(DescriptorError::Key);
    }
    if let Ok(bytes) = hex::decode(key) {
        let public = PublicKey::from_bytes(&bytes).map_err(|_| DescriptorError::Key)?;
        return Ok(Key::single_public(origin, public));
    }
    let secret = SecretKey::from_wif(key, prefixes.wif).map_err(|_| DescriptorError::Key)?;
    Ok(Key::single_private(origin, secret))
}

/// Parses `FINGERPRINT/PATH`, the text between the brackets of a key origin.
fn parse_origin(text: &str) -> Result<KeyOrigin, DescriptorError> {
    let mut parts = text.split('/');
    let mut fingerprint = [0; 4];
    hex::decode_to_slice(parts.next().unwrap_or_default(), &mut fingerprint)
        .map_err(|_| DescriptorError::Origin)?;
    // Take one more than the limit, so that `parse_path` detects a path that is too long.
    let path = parse_path(parts.take(MAX_STEPS + 1))?;
    Ok(KeyOrigin { fingerprint, path })
}

fn parse_path<'a>(steps: impl Iterator<Item = &'a str>) -> Result<Vec<u32>, DescriptorError> {
    let path = steps.map(parse_step).collect::<Result<Vec<_>, _>>()?;
    if path.len() > MAX_STEPS {
        return Err(DescriptorError::Path);
    }
    Ok(path)
}

/// Parses a step such as `44h` into a BIP32 child number, whose top bit is set if it is hardened.
fn parse_step(text: &str) -> Result<u32, DescriptorError> {
    let without_mark = text.strip_suffix(['h', 'H', '\'']);
    let is_hardened = without_mark.is_some();
    let digits = without_mark.unwrap_or(text);
    // `parse` alone would accept a leading `+`.
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(DescriptorError::Path);
    }
    let index = digits.parse().map_err(|_| DescriptorError::Path)?;
    let ChildNumber(step) =
        ChildNumber::new(index, is_hardened).map_err(|_| DescriptorError::Path)?;
    Ok(step)
}

fn parse_extended_key(
    key: &ExtendedKey,
    origin: Option<KeyOrigin>,
    steps: &[&str],
    prefixes: KeyPrefixes,
) -> Result<Key, DescriptorError> {
    let (wildcard, steps) = match steps.split_last() {
        Some((&"*", rest)) => (Wildcard::Unhardened, rest),
        Some((&("*h" | "*'" | "*H"), rest)) => (Wildcard::Hardened(KeyCache::default()), rest),
        _ => (Wildcard::None, steps),
    };
    let path = parse_path(steps.iter().copied())?;

    if key.prefix == prefixes.public {
        if path.iter().any(|step| ChildNumber(*step).is_hardened()) {
            return Err(DescriptorError::Hardened);
        }
        let public = XPub::try_from(key.clone()).map_err(|_| DescriptorError::Key)?;
        Ok(Key::extended_public(origin, public, path, wildcard))
    } else if key.prefix == prefixes.private {
        let secret = XPrv::try_from(key.clone()).map_err(|_| DescriptorError::Key)?;
        derive_hardened_steps(origin, secret, &path, wildcard)
    } else {
        Err(DescriptorError::Key)
    }
}

/// Derives `secret` along `path` up to the last hardened step, and moves those steps to the origin.
fn derive_hardened_steps(
    mut origin: Option<KeyOrigin>,
    mut secret: XPrv,
    path: &[u32],
    wildcard: Wildcard,
) -> Result<Key, DescriptorError> {
    let last_hardened = path.iter().rposition(|step| ChildNumber(*step).is_hardened());
    let (private_steps, public_steps) = path.split_at(last_hardened.map_or(0, |last| last + 1));
    if !private_steps.is_empty() {
        let origin = origin.get_or_insert(KeyOrigin::master(secret.public_key().fingerprint()));
        origin.path.extend(private_steps);
        // A longer origin would be written to the wallet file but fail to parse on reload.
        if origin.path.len() > MAX_STEPS {
            return Err(DescriptorError::Path);
        }
    }
    for step in private_steps {
        secret = secret.derive_child(ChildNumber(*step)).map_err(|_| DescriptorError::Key)?;
    }
    Ok(Key::extended_private(origin, secret, public_steps.to_vec(), wildcard))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TPRV: &str = "tprv8ZgxMBicQKsPd7Uf69XL1XwhmjHopUGep8GuEiJDZmbQz6o58LninorQAfcKZWARbtRtfnLcJ5MQ2AtHcQJCCRUcMRvmDUjyEmNUWwx8UbK";
    const WIF: &str = "cTGhosGriPpuGA586jemcuH9pE9spwUmneMBmYYzrQEbY92DJrbo";

    fn parse(text: &str) -> Result<Descriptor, DescriptorError> {
        Descriptor::parse(text, &ChainSpec::regtest())
    }

    fn fails(text: &str) -> DescriptorError {
        parse(text).map(|_| ()).expect_err(text)
    }

    /// Hardened steps move to the origin, and must not make it too long to reload from a wallet
    /// file.
    #[test]
    fn origin_path_length_is_limited() {
        let before = "/0".repeat(MAX_STEPS - 1);
        let of = |steps: &str| format!("pkh([d34db33f{before}]{TPRV}{steps}/*)");
        assert!(parse(&of("/0h")).is_ok());
        assert_eq!(fails(&of("/0h/0h")), DescriptorError::Path);
    }

    /// Compares with rust-bitcoin's BIP32 derivation, including hardened steps.
    #[test]
    fn private_and_public_descriptors_derive_same_keys() {
        let text = format!("pkh({TPRV}/44h/1'/0h/0/*)");
        let private = parse(&text).expect("valid input");
        let public_text = private.to_text(&ChainSpec::regtest());
        let public = parse(&public_text).expect("round trip");
        assert!(private.has_secret() && !public.has_secret() && public.is_ranged());
        assert_eq!(public.to_text(&ChainSpec::regtest()), public_text);
        assert!(!format!("{private:?}").contains("prv"));

        let secp = bitcoin::secp256k1::Secp256k1::new();
        let master: bitcoin::bip32::Xpriv = TPRV.parse().expect("valid input");
        let fingerprint = master.fingerprint(&secp).to_bytes();
        let hashes = public.hashes(0, 20);
        assert_eq!(hashes.len(), 20);
        for (index, hash) in (0_u32..).zip(&hashes) {
            let path: bitcoin::bip32::DerivationPath =
                format!("m/44h/1h/0h/0/{index}").parse().expect("a path");
            let theirs = master.derive_priv(&secp, &path).expect("a key");
            let key = private.secret_key(index).expect("has the private key");
            assert_eq!(*key.to_bytes(), theirs.private_key.secret_bytes());
            assert_eq!(key.public_key().pubkey_hash(), *hash);
            assert_eq!(public.secret_key(index).map(|_| ()), None);
            let derived = public.public_key(index).expect("known");
            assert_eq!(derived.public, key.public_key());
            assert_eq!(derived.origin.fingerprint, fingerprint);
            assert_eq!(derived.origin.path_text(), format!("44h/1h/0h/0/{index}"));
        }
        let back = private.to_private_text(&ChainSpec::regtest()).expect("has the private key");
        let back = parse(&back).expect("round trip");
        assert_eq!(back.hashes(5, 6), hashes[5..6]);
        assert!(back.secret_key(3).is_some());
        let file = private.secret_to_file().expect("has the private key");
        let file = Descriptor::from_file(&file).expect("round trip");
        assert_eq!(file.hashes(0, 20), hashes);
    }

    #[test]
    fn long_descriptor_is_accepted() {
        let text = format!("pkh([d34db33f{}]{WIF})", "/2147483647h".repeat(MAX_STEPS));
        assert!(text.len() > 3_000 && parse(&text).is_ok());
    }

    #[test]
    fn hardened_range_matches_rust_bitcoin() {
        let private = parse(&format!("pkh({TPRV}/0h/7/*')")).expect("valid input");
        assert!(private.to_file().ends_with("/7/*h)"));
        let public = Descriptor::from_file(&private.to_file()).expect("round trip");
        assert_eq!(public.hashes(0, 3), []);
        let cache = KeyCache::default().covering(&private, 1, 3);
        let public = public.with_cache(&cache);

        let secp = bitcoin::secp256k1::Secp256k1::new();
        let master: bitcoin::bip32::Xpriv = TPRV.parse().expect("valid input");
        for index in 1..3 {
            let path = format!("0h/7/{index}h");
            let steps: bitcoin::bip32::DerivationPath = path.parse().expect("a path");
            let theirs = master.derive_priv(&secp, &steps).expect("a key");
            let key = private.secret_key(index).expect("has the private key");
            assert_eq!(*key.to_bytes(), theirs.private_key.secret_bytes());
            for descriptor in [&private, &public] {
                let derived = descriptor.public_key(index).expect("derived or cached");
                assert_eq!(derived.public, key.public_key());
                assert_eq!(derived.origin.path_text(), path);
            }
        }
        assert_eq!(public.hashes(1, 9), private.hashes(1, 3));
    }

    #[test]
    fn pkh_addr_and_raw_yield_same_hash() {
        let secret = parse(&format!("pkh({WIF})")).expect("valid input");
        let public = secret.to_text(&ChainSpec::regtest());
        let hash = secret.hashes(0, 0)[0];
        let address = Address::new(hash, 0x6f);
        let script = hex::encode(Script::p2pkh(&hash).as_bytes());
        for text in [public, format!("addr({address})"), format!("raw({script})")] {
            assert_eq!(parse(&text).expect("valid input").hashes(7, 9), [hash], "{text}");
        }
        assert_eq!(
            secret.secret_to_file().as_deref().map(|text| text.starts_with("pkh(")),
            Some(true)
        );
    }

    #[test]
    fn multipath_expands_to_one_descriptor_per_step() {
        let body = format!("pkh({TPRV}/44h/1h/0h/<0;1>/*)");
        let sum = Descriptor::checksum_of(&body).expect("valid input");
        let both = Descriptor::parse_checked(&format!("{body}#{sum}"), &ChainSpec::regtest());
        let both = both.expect("valid input");
        assert_eq!(both.len(), 2);
        assert_ne!(both[0].hashes(0, 1), both[1].hashes(0, 1));
        let missing = Descriptor::parse_checked(&body, &ChainSpec::regtest()).map(|_| ());
        assert_eq!(missing, Err(DescriptorError::MissingChecksum));
    }

    #[test]
    fn parse_errors_are_specific_and_leak_no_key() {
        let xpub = "xpub661MyMwAqRbcFtXgS5sYJABqqG9YLmC4Q1Rdap9gSE8NqtwybGhePY2gZ29ESFjqJoCu1Rupje8YtGqsefD265TMg7usUDFdp6W1EGMcet8";
        let tpub = parse(&format!("pkh({TPRV})")).expect("valid input");
        let tpub = tpub.extended_key(&ChainSpec::regtest()).expect("extended");
        for (text, error) in [
            (format!("wpkh({WIF})"), DescriptorError::Function),
            (format!("pkh({WIF}"), DescriptorError::Function),
            (format!("pkh({xpub}/*)"), DescriptorError::Key),
            ("pkh(02)".to_owned(), DescriptorError::Key),
            (format!("pkh({WIF}/0)"), DescriptorError::Key),
            (format!("pkh([d34d]{WIF})"), DescriptorError::Origin),
            (format!("pkh({tpub}/*h)"), DescriptorError::Hardened),
            (format!("pkh({tpub}/0h/*)"), DescriptorError::Hardened),
            (format!("pkh({TPRV}/x/*)"), DescriptorError::Path),
            (format!("pkh({TPRV}/2147483648/*)"), DescriptorError::Path),
            (format!("pkh({WIF})#aaaaaaaa"), DescriptorError::Checksum),
            ("addr(1BvBMSEYstWetqTFn5Au4m4GFg7xJaNVN2)".to_owned(), DescriptorError::Address),
            ("raw(00)".to_owned(), DescriptorError::Address),
            ("x".repeat(5000), DescriptorError::Function),
            (format!("pkh({})", "x".repeat(500_000)), DescriptorError::Key),
            (format!("pkh({TPRV}{})", "/0".repeat(5000)), DescriptorError::Path),
        ] {
            assert_eq!(fails(&text), error, "{text}");
            assert!(!error.to_string().contains(WIF));
        }
    }
}
