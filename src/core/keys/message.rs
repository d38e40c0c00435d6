//! Signed messages in Bitcoin's format (Bitcoin Core, `common/signmessage.cpp`).
//!
//! The digest is the double SHA-256 of a fixed prefix and the message, each preceded by its length.
//! The 65-byte signature allows public key recovery: its first byte encodes the recovery ID and
//! whether the key is compressed.

use k256::ecdsa::{RecoveryId, Signature as EcdsaSignature, VerifyingKey};

use super::secp::SecretKey;
use crate::primitives::{PubkeyHash, hash160, sha256d, write_compact_size};

/// Domain separator that prevents a message signature from being valid for a transaction.
const MESSAGE_MAGIC: &[u8] = b"Bitcoin Signed Message:\n";
/// Header byte for a compressed key, before adding the recovery ID.
const COMPRESSED: u8 = 31;
/// Header byte for an uncompressed key, before adding the recovery ID.
const UNCOMPRESSED: u8 = 27;

/// Returns the digest that is signed for `message`.
fn message_hash(message: &[u8]) -> [u8; 32] {
    /// The CompactSize of the magic has one byte, and that of the message at most nine.
    const MAX_PREFIXES_LEN: usize = 1 + 9;
    let mut bytes = Vec::with_capacity(MESSAGE_MAGIC.len() + message.len() + MAX_PREFIXES_LEN);
    for part in [MESSAGE_MAGIC, message] {
        write_compact_size(part.len(), &mut bytes);
        bytes.extend_from_slice(part);
    }
    sha256d(&bytes)
}

/// Signs a message. The 65-byte signature is conventionally displayed in Base64.
pub fn sign_message(key: &SecretKey, message: &[u8]) -> [u8; 65] {
    let (signature, recovery) = key.sign_recoverable(&message_hash(message));
    let mut bytes = [0; 65];
    bytes[0] = COMPRESSED + recovery.to_byte();
    bytes[1..].copy_from_slice(&signature.to_bytes());
    bytes
}

/// Recovers the hash of the public key that signed a message. Returns `None` if the signature is
/// invalid.
pub fn message_signer(signature: &[u8; 65], message: &[u8]) -> Option<PubkeyHash> {
    let [header, scalars @ ..] = signature;
    let is_compressed = *header >= COMPRESSED;
    let header_base = if is_compressed { COMPRESSED } else { UNCOMPRESSED };
    // Recovery IDs above 3 are wallet extensions for other address types, and are rejected.
    let recovery = RecoveryId::from_byte(header.checked_sub(header_base)?)?;
    let signature = EcdsaSignature::from_slice(scalars).ok()?;
    let hash = message_hash(message);
    let point = VerifyingKey::recover_from_prehash(&hash, &signature, recovery).ok()?;
    let key = point.to_sec1_point(is_compressed);
    Some(hash160(key.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use bitcoin::hashes::Hash as _;
    use bitcoin::sign_message::{MessageSignature, signed_msg_hash};
    use proptest::prelude::*;

    #[test]
    fn altered_message_or_signature_does_not_recover_the_signer() {
        let key = SecretKey::from_bytes(&[7; 32]).expect("in range");
        let good = sign_message(&key, b"pay me");
        let signer = key.public_key().pubkey_hash();
        assert_eq!(message_signer(&good, b"pay me"), Some(signer));
        assert_ne!(message_signer(&good, b"pay me!"), Some(signer));
        for at in 0..65 {
            let mut other = good;
            other[at] ^= 1;
            assert_ne!(message_signer(&other, b"pay me"), Some(signer), "{at}");
        }
        for first in [0, 26, 35, 39, 255] {
            let mut other = good;
            other[0] = first;
            assert_eq!(message_signer(&other, b"pay me"), None, "{first}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]
        /// Quarry and rust-bitcoin each recover the correct key from the other's signatures.
        #[test]
        fn agrees_with_rust_bitcoin(secret in proptest::array::uniform32(1_u8..), message in ".{0,300}") {
            let key = SecretKey::from_bytes(&secret).expect("in range");
            let ours = sign_message(&key, message.as_bytes());
            let secp = bitcoin::secp256k1::Secp256k1::new();
            let hash = signed_msg_hash(&message);
            let theirs = MessageSignature::from_slice(&ours).expect("65 bytes");
            let found = theirs.recover_pubkey(&secp, hash).expect("a key");
            prop_assert_eq!(found.to_bytes(), key.public_key().to_bytes().to_vec());

            let secret = bitcoin::secp256k1::SecretKey::from_slice(&secret).expect("in range");
            let digest = bitcoin::secp256k1::Message::from_digest(hash.to_byte_array());
            let signature = secp.sign_ecdsa_recoverable(&digest, &secret);
            let bytes = MessageSignature::new(signature, true).serialize();
            prop_assert_eq!(message_signer(&bytes, message.as_bytes()), Some(key.public_key().pubkey_hash()));

            let uncompressed = bitcoin::PublicKey::new_uncompressed(secret.public_key(&secp));
            let signer = PubkeyHash::from_bytes(uncompressed.pubkey_hash().to_byte_array());
            let bytes = MessageSignature::new(signature, false).serialize();
            prop_assert_eq!(message_signer(&bytes, message.as_bytes()), Some(signer));
        }
    }
}
