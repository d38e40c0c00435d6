//! secp256k1 keys and ECDSA signatures, restricted to the encodings that consensus accepts.

use std::fmt;

use k256::ecdsa::signature::hazmat::{PrehashSigner, PrehashVerifier, RandomizedPrehashSigner};
use k256::ecdsa::{RecoveryId, Signature as EcdsaSignature, SigningKey, VerifyingKey};
use k256::{NonZeroScalar, ProjectivePoint, Scalar};
use zeroize::Zeroizing;

use crate::primitives::{PubkeyHash, hash160};

/// First byte of a compressed public key whose y coordinate is even (SEC 1, section 2.3.3).
pub(super) const EVEN_Y_PREFIX: u8 = 2;
/// First byte of a compressed public key whose y coordinate is odd.
pub(super) const ODD_Y_PREFIX: u8 = 3;

const DER_SEQUENCE_TAG: u8 = 0x30;
const DER_INTEGER_TAG: u8 = 0x02;
/// The sign bit in the first byte of a DER integer.
const DER_SIGN_BIT: u8 = 0x80;

/// The reason a byte string is not a valid key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The public key is not in the 33-byte compressed form.
    #[error(
        "expected a 33-byte public key starting with 02 or 03, found {len} bytes starting with {first:02x}"
    )]
    NotCompressed {
        /// The length in bytes.
        len: usize,
        /// The first byte.
        first: u8,
    },
    /// No curve point has this x coordinate.
    #[error("the public key is not a point on the curve")]
    NotOnCurve,
    /// The secret key is zero or not below the curve order.
    #[error("the secret key must be nonzero and below the curve order")]
    SecretOutOfRange,
}

/// The reason a byte string is not a canonical signature.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SignatureError {
    /// The encoding is not strict DER (BIP66).
    #[error("the signature is not strict DER (BIP66)")]
    NotStrictDer,
    /// `r` or `s` is zero or not below the curve order.
    #[error("the signature's R or S value is out of range")]
    OutOfRange,
    /// `s` is above half the curve order, which would allow malleability (BIP62 rule 5).
    #[error("the signature has a high S value")]
    HighS,
}

/// A secret key. It is zeroized on drop, and its `Debug` output is redacted.
#[derive(Clone)]
pub struct SecretKey(SigningKey);

/// A compressed public key, known to be on the curve.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct PublicKey {
    bytes: [u8; 33],
    point: VerifyingKey,
}

/// A low-S ECDSA signature.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Signature(EcdsaSignature);

impl SecretKey {
    /// Creates a key from a 32-byte big-endian scalar.
    ///
    /// # Errors
    /// Returns [`KeyError::SecretOutOfRange`] if the scalar is zero or not below the curve order.
    pub fn from_bytes(bytes: &[u8; 32]) -> Result<Self, KeyError> {
        SigningKey::from_slice(bytes).map(Self).map_err(|_| KeyError::SecretOutOfRange)
    }

    /// Returns the corresponding public key.
    pub fn public_key(&self) -> PublicKey {
        PublicKey::from_point(*self.0.verifying_key())
    }

    /// Signs a 32-byte digest, deterministically (RFC 6979) and with low S.
    ///
    /// # Panics
    /// Only if signing fails, which has a probability of about 2^-256.
    pub fn sign(&self, digest: &[u8; 32]) -> Signature {
        let signature: EcdsaSignature =
            self.0.sign_prehash(digest).expect("a 32-byte digest can be signed");
        Signature(signature.normalize_s())
    }

    /// Like [`Self::sign`], but adds random data to the nonce (RFC 6979, section 3.6). Returns
    /// `None` if the system has no random data.
    pub(super) fn sign_randomized(&self, digest: &[u8; 32]) -> Option<Signature> {
        let signature: EcdsaSignature =
            self.0.sign_prehash_with_rng(&mut getrandom::SysRng, digest).ok()?;
        Some(Signature(signature.normalize_s()))
    }

    /// Like [`Self::sign`], but also returns the ID needed for public key recovery.
    pub(super) fn sign_recoverable(&self, digest: &[u8; 32]) -> (EcdsaSignature, RecoveryId) {
        // k256 normalizes to low S and adjusts the recovery ID to match.
        self.0.sign_prehash_recoverable(digest)
    }

    /// Returns the 32-byte scalar, in the form that [`from_bytes`](Self::from_bytes) reads.
    ///
    /// # Security
    /// Anyone who learns these bytes can spend the key's coins.
    pub fn to_bytes(&self) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(self.0.to_bytes().into())
    }
}

impl fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretKey(…)")
    }
}

impl PublicKey {
    /// Wraps a point of the curve.
    pub fn from_point(point: VerifyingKey) -> Self {
        let mut bytes = [0; 33];
        let compress = true;
        bytes.copy_from_slice(point.to_sec1_point(compress).as_bytes());
        Self { bytes, point }
    }

    /// Parses a compressed public key.
    ///
    /// # Errors
    /// Returns a [`KeyError`] if the key is not in compressed form or not on the curve.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, KeyError> {
        let first = bytes.first().copied().unwrap_or_default();
        if bytes.len() != 33 || !matches!(first, EVEN_Y_PREFIX | ODD_Y_PREFIX) {
            return Err(KeyError::NotCompressed { len: bytes.len(), first });
        }
        VerifyingKey::from_sec1_bytes(bytes).map(Self::from_point).map_err(|_| KeyError::NotOnCurve)
    }

    /// Adds `tweak` times the generator, as BIP32 does. Returns `None` if the tweak is not a valid
    /// secret key, or if the sum is infinity.
    pub fn add_tweak(&self, tweak: [u8; 32]) -> Option<Self> {
        let tweak = NonZeroScalar::from_repr(tweak.into()).into_option()?;
        let sum = ProjectivePoint::mul_by_generator(&tweak) + self.point.as_affine();
        let sum = VerifyingKey::from_affine(sum.to_affine()).ok()?;
        Some(Self::from_point(sum))
    }

    /// Returns the 33-byte compressed encoding.
    pub const fn to_bytes(&self) -> [u8; 33] {
        self.bytes
    }

    /// Returns the HASH160 of the key, as used in P2PKH outputs.
    pub fn pubkey_hash(&self) -> PubkeyHash {
        hash160(&self.bytes)
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PublicKey({})", hex::encode(self.bytes))
    }
}

impl Signature {
    pub(super) fn r(&self) -> Scalar {
        *self.0.r()
    }

    pub(super) fn s(&self) -> Scalar {
        *self.0.s()
    }

    /// Returns the DER encoding.
    pub fn to_der(&self) -> Vec<u8> {
        self.0.to_der().as_bytes().to_vec()
    }

    /// Parses a low-S signature in strict DER (BIP66), without the sighash type byte.
    ///
    /// # Errors
    /// Returns a [`SignatureError`] for the first rule that fails.
    pub fn from_der_strict(der: &[u8]) -> Result<Self, SignatureError> {
        let (r, s) = split_strict_der(der).ok_or(SignatureError::NotStrictDer)?;
        let r = to_scalar(r).ok_or(SignatureError::OutOfRange)?;
        let s = to_scalar(s).ok_or(SignatureError::OutOfRange)?;
        let signature =
            EcdsaSignature::from_scalars(r, s).map_err(|_| SignatureError::OutOfRange)?;
        if signature.normalize_s() != signature {
            return Err(SignatureError::HighS);
        }
        Ok(Self(signature))
    }
}

/// Returns whether `signature` is valid for `digest` under `key`.
pub fn verify(key: &PublicKey, digest: &[u8; 32], signature: &Signature) -> bool {
    key.point.verify_prehash(digest, &signature.0).is_ok()
}

/// Extracts `r` and `s` from a strict DER signature.
///
/// BIP66 requires `30 len 02 lenR R 02 lenS S` with consistent one-byte lengths. Both integers must
/// be non-empty, non-negative and free of unnecessary zero padding. Without the sighash type, the
/// encoding has 8 to 72 bytes.
fn split_strict_der(der: &[u8]) -> Option<(&[u8], &[u8])> {
    if !(8..=72).contains(&der.len()) {
        return None;
    }
    let body = der.strip_prefix(&[DER_SEQUENCE_TAG])?;
    let (body_len, body) = body.split_first()?;
    if usize::from(*body_len) != body.len() {
        return None;
    }
    let (r, rest) = split_der_integer(body)?;
    let (s, rest) = split_der_integer(rest)?;
    rest.is_empty().then_some((r, s))
}

/// Splits a leading non-negative DER integer from the remaining bytes.
fn split_der_integer(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (len, rest) = bytes.strip_prefix(&[DER_INTEGER_TAG])?.split_first()?;
    let (integer, rest) = rest.split_at_checked(usize::from(*len))?;
    match integer {
        [] => None,
        // The integer is negative.
        [first, ..] if first & DER_SIGN_BIT != 0 => None,
        // The zero padding is unnecessary.
        [0, second, ..] if second & DER_SIGN_BIT == 0 => None,
        _ => Some((integer, rest)),
    }
}

/// Left-pads a DER integer to 32 bytes, or returns `None` if it is too large.
fn to_scalar(integer: &[u8]) -> Option<[u8; 32]> {
    let digits = integer.strip_prefix(&[0]).unwrap_or(integer);
    let mut scalar = [0; 32];
    let start = scalar.len().checked_sub(digits.len())?;
    scalar[start..].copy_from_slice(digits);
    Some(scalar)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(byte: u8) -> SecretKey {
        SecretKey::from_bytes(&[byte; 32]).unwrap()
    }

    #[test]
    fn signatures_verify_under_their_key_and_digest_only() {
        let signature = key(1).sign(&[9; 32]);
        assert!(verify(&key(1).public_key(), &[9; 32], &signature));
        assert!(!verify(&key(2).public_key(), &[9; 32], &signature));
        assert!(!verify(&key(1).public_key(), &[8; 32], &signature));
        assert_eq!(Signature::from_der_strict(&signature.to_der()), Ok(signature));
    }

    // A widely used test vector for RFC 6979 nonces on secp256k1 with SHA-256: key 1 and the
    // message "Satoshi Nakamoto". Source: the tests of trezor-crypto and python-ecdsa.
    #[test]
    fn rfc6979_vector() {
        let mut one = [0; 32];
        one[31] = 1;
        let digest = crate::primitives::sha256(b"Satoshi Nakamoto");
        let der = SecretKey::from_bytes(&one).unwrap().sign(&digest).to_der();
        assert_eq!(
            hex::encode(der),
            "3045022100934b1ea10a4b3c1757e2b0c017d0b6143ce3c9a7e6a4a49860d7a6ab210ee3d8\
             02202442ce9d2b916064108014783e923ec36b49743e2ffa1c4496f01a512aafd9e5"
        );
    }

    #[test]
    fn only_strict_low_s_der_is_accepted() {
        let der = key(3).sign(&[5; 32]).to_der();
        let rejected = |bytes: &[u8]| Signature::from_der_strict(bytes).unwrap_err();
        for at in [0, 1, 2, 3] {
            let mut wrong = der.clone();
            wrong[at] ^= 0x40;
            assert_eq!(rejected(&wrong), SignatureError::NotStrictDer, "byte {at}");
        }
        let padded = [&der[..], &[0]].concat();
        assert_eq!(rejected(&padded), SignatureError::NotStrictDer);
        assert_eq!(rejected(&der[..der.len() - 1]), SignatureError::NotStrictDer);
        assert_eq!(rejected(&[]), SignatureError::NotStrictDer);
        assert_eq!(rejected(&hex::decode("3006020100020101").unwrap()), SignatureError::OutOfRange);
        // r = 1, s = order − 1: both in range, but S is high.
        let high =
            "3026020101022100fffffffffffffffffffffffffffffffebaaedce6af48a03bbfd25e8cd0364140";
        assert_eq!(rejected(&hex::decode(high).unwrap()), SignatureError::HighS);
    }

    #[test]
    fn public_keys_are_compressed_points() {
        let bytes = key(4).public_key().to_bytes();
        assert_eq!(PublicKey::from_bytes(&bytes).unwrap().to_bytes(), bytes);
        assert!(matches!(PublicKey::from_bytes(&bytes[1..]), Err(KeyError::NotCompressed { .. })));
        assert!(matches!(PublicKey::from_bytes(&[4; 33]), Err(KeyError::NotCompressed { .. })));
        assert!(matches!(PublicKey::from_bytes(&[0; 33]), Err(KeyError::NotCompressed { .. })));
        // No curve point has x = 5.
        let mut off = [0; 33];
        (off[0], off[32]) = (2, 5);
        assert!(matches!(PublicKey::from_bytes(&off), Err(KeyError::NotOnCurve)));
    }
}
