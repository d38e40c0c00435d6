//! Encryption of wallet secrets with XChaCha20-Poly1305, and passphrase key derivation with
//! Argon2id (RFC 9106).
//!
//! # Security
//! The format, version, wallet ID, creation time, KDF parameters and salt are authenticated as
//! associated data. KDF parameters are checked before memory is allocated, so a malicious file
//! cannot exhaust the machine. Every encryption uses a fresh salt and nonce.

use std::borrow::Cow;
use std::iter;

use argon2::{Algorithm, Argon2, Block, Params, Version};
use bip39::Mnemonic;
use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use chacha20poly1305::{Key, XChaCha20Poly1305, XNonce};
use hex::FromHex;
use quarry_core::util::input::{self, BOM};
use serde::{Deserialize, Serialize};
use zeroize::{Zeroize, Zeroizing};

use super::mnemonic::fill_random;
use crate::error::WalletError;

/// Maximum Argon2 memory: 1 GiB. This bounds what unlocking a malicious file can allocate.
const MAX_MEMORY_KIB: u64 = 1 << 20;
/// Minimum Argon2 memory per lane: two 1 KiB blocks in each of four slices.
const MIN_MEMORY_KIB: u64 = 8;
/// Maximum number of Argon2 passes.
const MAX_PASSES: u64 = 64;
/// Maximum number of Argon2 lanes. They are computed sequentially.
const MAX_LANES: u64 = 16;
/// Maximum of memory (KiB) times passes: 4 GiB, a few seconds on one core.
const MAX_WORK: u64 = 1 << 22;

const SALT_BYTES: usize = 16;
const NONCE_BYTES: usize = 24;
const KEY_BYTES: usize = 32;
/// Maximum ciphertext length: 32 bytes of entropy (24 words) and the 16-byte tag.
const MAX_CIPHERTEXT_BYTES: usize = 48;

const KDF_NAME: &str = "argon2id";
const CIPHER_NAME: &str = "xchacha20poly1305";

/// The Argon2id cost parameters for deriving a key from a passphrase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KdfParams {
    memory_kib: u32,
    passes: u32,
    lanes: u32,
}

impl KdfParams {
    /// 64 MiB and 3 passes, RFC 9106's recommendation for memory-constrained machines, with one
    /// lane. Takes a few tenths of a second.
    pub const DEFAULT: Self = Self { memory_kib: 64 * 1024, passes: 3, lanes: 1 };

    /// Creates custom parameters: memory in KiB (at most 1 GiB), passes (at most 64) and lanes (at
    /// most 16).
    ///
    /// # Errors
    /// [`WalletError::KdfOutOfBounds`] if a value is out of range.
    pub fn new(memory_kib: u64, passes: u64, lanes: u64) -> Result<Self, WalletError> {
        let lanes = check_bounds("lanes", lanes, 1, MAX_LANES)?;
        let min_memory_kib = MIN_MEMORY_KIB * u64::from(lanes);
        let memory_kib = check_bounds("memory_kib", memory_kib, min_memory_kib, MAX_MEMORY_KIB)?;
        let passes = check_bounds("passes", passes, 1, MAX_PASSES)?;
        let work = u64::from(memory_kib) * u64::from(passes);
        check_bounds("memory_kib * passes", work, 1, MAX_WORK)?;
        Ok(Self { memory_kib, passes, lanes })
    }
}

/// Returns the value of the KDF parameter `what`, if it is in `min..=max`.
fn check_bounds(what: &'static str, value: u64, min: u64, max: u64) -> Result<u32, WalletError> {
    match u32::try_from(value) {
        Ok(narrowed) if (min..=max).contains(&value) => Ok(narrowed),
        Ok(_) | Err(_) => Err(WalletError::KdfOutOfBounds { what, found: value, min, max }),
    }
}

/// The encrypted entropy, as stored in the wallet file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct EncryptedSecret {
    kdf: Kdf,
    cipher: String,
    /// 24 bytes, hex.
    nonce: String,
    /// The encrypted entropy and authentication tag, in hex.
    ciphertext: String,
}

/// The stored KDF parameters. They are 64 bits wide so that an absurd value is reported as out of
/// bounds rather than as a parse error.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Kdf {
    algorithm: String,
    memory_kib: u64,
    passes: u64,
    lanes: u64,
    /// 16 bytes, hex.
    salt: String,
}

/// The AEAD associated data: the file header, the KDF parameters and the cipher name.
#[derive(Serialize)]
struct AssociatedData<'a, H: Serialize> {
    header: &'a H,
    kdf: &'a Kdf,
    cipher: &'a str,
}

impl EncryptedSecret {
    /// Encrypts `secret` under `passphrase`, authenticating `header`.
    pub(crate) fn encrypt<H: Serialize>(
        secret: &[u8],
        passphrase: &str,
        params: KdfParams,
        header: &H,
    ) -> Result<Self, WalletError> {
        if passphrase.is_empty() {
            return Err(WalletError::EmptyPassphrase);
        }
        let mut salt = [0; SALT_BYTES];
        let mut nonce = [0; NONCE_BYTES];
        fill_random(&mut salt)?;
        fill_random(&mut nonce)?;
        let kdf = Kdf {
            algorithm: KDF_NAME.to_owned(),
            memory_kib: params.memory_kib.into(),
            passes: params.passes.into(),
            lanes: params.lanes.into(),
            salt: hex::encode(salt),
        };
        let key = derive_key(passphrase, params, &salt)?;
        let aad = associated_data(header, &kdf, CIPHER_NAME);
        let ciphertext = cipher(&key)
            .encrypt(&XNonce::from(nonce), Payload { msg: secret, aad: &aad })
            .expect("XChaCha20-Poly1305 encrypts any message below 256 GiB");
        Ok(Self {
            kdf,
            cipher: CIPHER_NAME.to_owned(),
            nonce: hex::encode(nonce),
            ciphertext: hex::encode(ciphertext),
        })
    }

    /// Decrypts the secret. Fails with [`WalletError::WrongPassphrase`] if the passphrase is wrong,
    /// or if the stored data or `header` was modified.
    pub(crate) fn decrypt<H: Serialize>(
        &self,
        passphrase: &str,
        header: &H,
    ) -> Result<Zeroizing<Vec<u8>>, WalletError> {
        // Older releases treated a byte order mark or a line ending as part of the passphrase. The
        // owner of such a wallet does not know that and cannot type them, so try each variant.
        let visible = input::secret(passphrase);
        let bom = BOM.to_string();
        let affixes = [("", ""), ("", "\r"), ("", "\n"), ("", "\r\n"), (bom.as_str(), "")];
        let variants =
            affixes.map(|(prefix, suffix)| Zeroizing::new([prefix, visible, suffix].concat()));
        let fallbacks = variants
            .iter()
            .map(|variant| variant.as_str())
            .filter(|variant| *variant != passphrase);

        for candidate in iter::once(passphrase).chain(fallbacks) {
            match self.decrypt_exactly(candidate, header) {
                Err(WalletError::WrongPassphrase) => {}
                result => return result,
            }
        }
        Err(WalletError::WrongPassphrase)
    }

    /// Decrypts the secret with `passphrase` as it is, without trying any variant.
    fn decrypt_exactly<H: Serialize>(
        &self,
        passphrase: &str,
        header: &H,
    ) -> Result<Zeroizing<Vec<u8>>, WalletError> {
        let params = self.params()?;
        let tampered = |_| WalletError::WrongPassphrase;
        let salt = <[u8; SALT_BYTES]>::from_hex(&self.kdf.salt).map_err(tampered)?;
        let nonce = <[u8; NONCE_BYTES]>::from_hex(&self.nonce).map_err(tampered)?;
        let ciphertext = hex::decode(&self.ciphertext).map_err(tampered)?;
        let key = derive_key(passphrase, params, &salt)?;
        let aad = associated_data(header, &self.kdf, &self.cipher);
        cipher(&key)
            .decrypt(&XNonce::from(nonce), Payload { msg: &ciphertext, aad: &aad })
            .map(Zeroizing::new)
            .map_err(|_| WalletError::WrongPassphrase)
    }

    /// Returns the stored KDF parameters, after checking their bounds.
    pub(crate) fn params(&self) -> Result<KdfParams, WalletError> {
        KdfParams::new(self.kdf.memory_kib, self.kdf.passes, self.kdf.lanes)
    }

    /// Checks the algorithm names and field encodings. Success does not imply that decryption will
    /// succeed.
    pub(crate) fn check_encoding(&self) -> Result<(), &'static str> {
        if self.kdf.algorithm != KDF_NAME {
            return Err("unknown key derivation");
        }
        if self.cipher != CIPHER_NAME {
            return Err("unknown cipher");
        }
        if <[u8; SALT_BYTES]>::from_hex(&self.kdf.salt).is_err() {
            return Err("the salt is not 16 bytes of hex");
        }
        if <[u8; NONCE_BYTES]>::from_hex(&self.nonce).is_err() {
            return Err("the nonce is not 24 bytes of hex");
        }
        match hex::decode(&self.ciphertext) {
            Ok(bytes) if bytes.len() <= MAX_CIPHERTEXT_BYTES => Ok(()),
            _ => Err("the ciphertext is not hex or is too long"),
        }
    }
}

/// Encrypts `secret` under `key`, authenticating `associated_data`. Returns the nonce followed by
/// the ciphertext, in hex.
pub(crate) fn encrypt_with_key(
    key: &Zeroizing<[u8; KEY_BYTES]>,
    secret: &str,
    associated_data: &str,
) -> Result<String, WalletError> {
    let mut nonce = [0; NONCE_BYTES];
    fill_random(&mut nonce)?;
    let payload = Payload { msg: secret.as_bytes(), aad: associated_data.as_bytes() };
    let encrypted = cipher(key)
        .encrypt(&XNonce::from(nonce), payload)
        .expect("XChaCha20-Poly1305 encrypts any message below 256 GiB");
    Ok(hex::encode([&nonce[..], &encrypted].concat()))
}

/// Reverses [`encrypt_with_key`]. Returns `None` if authentication or decoding fails.
pub(crate) fn decrypt_with_key(
    key: &Zeroizing<[u8; KEY_BYTES]>,
    encrypted: &str,
    associated_data: &str,
) -> Option<Zeroizing<String>> {
    let bytes = hex::decode(encrypted).ok()?;
    let (nonce, encrypted) = bytes.split_first_chunk::<NONCE_BYTES>()?;
    let payload = Payload { msg: encrypted, aad: associated_data.as_bytes() };
    let plaintext = cipher(key).decrypt(&XNonce::from(*nonce), payload).ok()?;
    match String::from_utf8(plaintext) {
        Ok(text) => Some(Zeroizing::new(text)),
        Err(error) => {
            error.into_bytes().zeroize();
            None
        }
    }
}

fn cipher(key: &Zeroizing<[u8; KEY_BYTES]>) -> XChaCha20Poly1305 {
    XChaCha20Poly1305::new(&Key::from(**key))
}

fn associated_data<H: Serialize>(header: &H, kdf: &Kdf, cipher: &str) -> Vec<u8> {
    serde_json::to_vec(&AssociatedData { header, kdf, cipher })
        .expect("strings and numbers always serialize to JSON")
}

/// Runs Argon2id. Its memory is allocated fallibly and zeroized afterwards.
fn derive_key(
    passphrase: &str,
    params: KdfParams,
    salt: &[u8; SALT_BYTES],
) -> Result<Zeroizing<[u8; KEY_BYTES]>, WalletError> {
    let out_of_memory = || WalletError::KdfMemory { kib: u64::from(params.memory_kib) };
    let costs = Params::new(params.memory_kib, params.passes, params.lanes, Some(KEY_BYTES))
        .expect("KdfParams holds only costs that Argon2 allows");
    let block_count = costs.block_count();
    let mut memory: Vec<Block> = Vec::new();
    memory.try_reserve_exact(block_count).map_err(|_| out_of_memory())?;
    memory.resize(block_count, Block::new());

    // Normalize to NFKD, as BIP39 does: systems can encode the same characters differently.
    let mut normalized = Cow::Borrowed(passphrase);
    Mnemonic::normalize_utf8_cow(&mut normalized);
    let mut key = Zeroizing::new([0; KEY_BYTES]);
    let argon2 = Argon2::new(Algorithm::Argon2id, Version::V0x13, costs);
    let result = argon2.hash_password_into_with_memory(
        normalized.as_bytes(),
        salt,
        &mut *key,
        memory.as_mut_slice(),
    );

    if let Cow::Owned(text) = &mut normalized {
        text.zeroize();
    }
    for block in &mut memory {
        AsMut::<[u64]>::as_mut(block).zeroize();
    }
    // Lengths are fixed above and no passphrase reaches 4 GiB, so only memory can be at fault.
    result.map_err(|_| out_of_memory())?;
    Ok(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHEAP: KdfParams = KdfParams { memory_kib: 8, passes: 1, lanes: 1 };

    fn flip_hex(text: &str, at: usize) -> String {
        let mut bytes = hex::decode(text).expect("hex");
        bytes[at] ^= 1;
        hex::encode(bytes)
    }

    #[test]
    fn decryption_needs_same_passphrase_and_header() {
        let encrypted =
            EncryptedSecret::encrypt(b"sixteen byte key", "correct horse", CHEAP, &"head")
                .expect("encrypt");
        assert_eq!(encrypted.check_encoding(), Ok(()));
        let opened = encrypted.decrypt("correct horse", &"head").expect("open");
        assert_eq!(opened.as_slice(), b"sixteen byte key");
        for (passphrase, header) in [
            ("correct horsf", "head"),
            ("", "head"),
            ("correct horse ", "head"),
            ("correct horse", "heae"),
        ] {
            let error = encrypted.decrypt(passphrase, &header).expect_err("must be rejected");
            assert!(matches!(error, WalletError::WrongPassphrase));
        }
    }

    #[test]
    fn every_stored_byte_is_authenticated() {
        let encrypted = EncryptedSecret::encrypt(&[7; 16], "p", CHEAP, &0).expect("encrypt");
        let mut changed = Vec::new();
        for at in 0..SALT_BYTES {
            let mut copy = encrypted.clone();
            copy.kdf.salt = flip_hex(&encrypted.kdf.salt, at);
            changed.push(copy);
        }
        for at in 0..NONCE_BYTES {
            let mut copy = encrypted.clone();
            copy.nonce = flip_hex(&encrypted.nonce, at);
            changed.push(copy);
        }
        for at in 0..16 + 16 {
            let mut copy = encrypted.clone();
            copy.ciphertext = flip_hex(&encrypted.ciphertext, at);
            changed.push(copy);
        }
        for (memory_kib, passes) in [(9, 1), (8, 2)] {
            let mut copy = encrypted.clone();
            copy.kdf.memory_kib = memory_kib;
            copy.kdf.passes = passes;
            changed.push(copy);
        }
        for cut in [0, 2, 30, 62] {
            let mut copy = encrypted.clone();
            copy.ciphertext.truncate(cut);
            changed.push(copy);
        }
        for copy in changed {
            assert!(matches!(copy.decrypt("p", &0), Err(WalletError::WrongPassphrase)), "{copy:?}");
        }
    }

    /// W2 in `tests/faults.md`: a cost such as 2^40 is rejected before any memory is allocated.
    #[test]
    fn rejects_absurd_kdf_costs_before_allocation() {
        let encrypted = EncryptedSecret::encrypt(&[7; 16], "p", CHEAP, &0).expect("encrypt");
        let absurd = [
            (1 << 40, 1, 1),
            (u64::MAX, 1, 1),
            (8, 1 << 40, 1),
            (8, 1, 1 << 40),
            (MAX_MEMORY_KIB, MAX_PASSES, 1),
            (MAX_MEMORY_KIB + 1, 1, 1),
            (0, 1, 1),
            (8, 0, 1),
            (8, 1, 0),
            (8, 1, 2),
        ];
        for (memory_kib, passes, lanes) in absurd {
            let mut copy = encrypted.clone();
            copy.kdf.memory_kib = memory_kib;
            copy.kdf.passes = passes;
            copy.kdf.lanes = lanes;
            let error = copy.decrypt("p", &0).expect_err("must be rejected");
            assert!(matches!(error, WalletError::KdfOutOfBounds { .. }), "{error}");
        }
    }

    #[test]
    fn passphrase_is_unicode_normalized() {
        let encrypted =
            EncryptedSecret::encrypt(&[1; 16], "caf\u{e9}", CHEAP, &0).expect("encrypt");
        assert!(encrypted.decrypt("cafe\u{301}", &0).is_ok());
    }

    #[test]
    fn secret_encrypted_with_a_byte_order_mark_or_a_line_end_opens_with_and_without_it() {
        for stored in ["p", "\u{feff}p", "p\r", "p\n", "p\r\n"] {
            let encrypted = EncryptedSecret::encrypt(&[1; 16], stored, CHEAP, &0).expect("encrypt");
            for given in ["p", "\u{feff}p\r\n", stored] {
                assert!(encrypted.decrypt(given, &0).is_ok(), "{stored:?} {given:?}");
            }
            assert!(encrypted.decrypt("q", &0).is_err() && encrypted.decrypt("p ", &0).is_err());
        }
    }

    #[test]
    fn rejects_empty_passphrase() {
        let error =
            EncryptedSecret::encrypt(&[1; 16], "", CHEAP, &0).expect_err("must be rejected");
        assert!(matches!(error, WalletError::EmptyPassphrase));
    }

    #[test]
    fn encryption_uses_fresh_salt_and_nonce() {
        let one = EncryptedSecret::encrypt(&[1; 16], "p", CHEAP, &0).expect("encrypt");
        let two = EncryptedSecret::encrypt(&[1; 16], "p", CHEAP, &0).expect("encrypt");
        assert_ne!(one.nonce, two.nonce);
        assert_ne!(one.kdf.salt, two.kdf.salt);
        assert_ne!(one.ciphertext, two.ciphertext);
    }

    /// Checks the order of the cost parameters. RFC 9106 has no vector without a secret and
    /// associated data, so this one is from the reference implementation (P-H-C/phc-winner-argon2,
    /// src/test.c: Argon2id v19, t=2, m=2^8 KiB, p=1).
    #[test]
    fn argon2_reference_vector() {
        let costs = Params::new(256, 2, 1, Some(32)).expect("params");
        let mut out = [0; 32];
        Argon2::new(Algorithm::Argon2id, Version::V0x13, costs)
            .hash_password_into(b"password", b"somesalt", &mut out)
            .expect("hash");
        assert_eq!(
            hex::encode(out),
            "9dfeb910e80bad0311fee20f9c0e2b12c17987b4cac90c2ef54d5b3021c68bfe"
        );
    }
}
