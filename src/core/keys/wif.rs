//! Wallet import format (WIF): the Base58Check encoding of a version byte, a secret key and a
//! compression flag.

use zeroize::Zeroizing;

use super::secp::SecretKey;

/// Length of the version byte and the key. The payload for an uncompressed key ends here.
const UNCOMPRESSED_LEN: usize = 33;
/// Length of the version byte, key and compression flag.
const PAYLOAD_LEN: usize = UNCOMPRESSED_LEN + 1;
/// Flag indicating that the public key is compressed.
const COMPRESSED: u8 = 1;
/// Input length limit. A valid WIF key is 38 bytes with its checksum, or at most 52 characters.
const MAX_INPUT_LEN: usize = 64;

/// The reason a string is not a valid WIF key for the network. It never includes the input, which
/// may be secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum WifError {
    /// The string is not valid Base58Check, or its payload is not a key.
    #[error("not a key in wallet import format; check for a typo")]
    Malformed,
    /// The key is for an uncompressed public key, which cannot spend any output on this chain.
    #[error("the key is for an uncompressed public key; this chain supports only compressed keys")]
    Uncompressed,
    /// The version byte belongs to another network.
    #[error("the key is for another network: version byte {found:#04x}, expected {expected:#04x}")]
    WrongNetwork {
        /// The network's version byte.
        expected: u8,
        /// The key's version byte.
        found: u8,
    },
}

impl SecretKey {
    /// Parses a WIF key for the network whose version byte is `version`.
    ///
    /// # Errors
    /// Returns a [`WifError`], which does not include the input.
    pub fn from_wif(text: &str, version: u8) -> Result<Self, WifError> {
        if text.len() > MAX_INPUT_LEN {
            return Err(WifError::Malformed);
        }
        let decoded = bs58::decode(text).with_check(None).into_vec();
        let payload = Zeroizing::new(decoded.map_err(|_| WifError::Malformed)?);
        let Some((version_and_key, flags)) = payload.split_first_chunk::<UNCOMPRESSED_LEN>() else {
            return Err(WifError::Malformed);
        };
        let [key_version, key @ ..] = version_and_key;
        match flags {
            [] | [_] if *key_version != version => {
                Err(WifError::WrongNetwork { expected: version, found: *key_version })
            }
            [] => Err(WifError::Uncompressed),
            [COMPRESSED] => Self::from_bytes(key).map_err(|_| WifError::Malformed),
            _ => Err(WifError::Malformed),
        }
    }

    /// Encodes the key in the format that [`from_wif`](Self::from_wif) parses.
    ///
    /// # Security
    /// Anyone who learns this string can spend the key's coins.
    pub fn to_wif(&self, version: u8) -> Zeroizing<String> {
        let mut payload = Zeroizing::new([0; PAYLOAD_LEN]);
        let [key_version, key @ .., flag] = &mut *payload;
        *key_version = version;
        key.copy_from_slice(self.to_bytes().as_slice());
        *flag = COMPRESSED;
        Zeroizing::new(bs58::encode(payload.as_slice()).with_check().into_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The secret key 1 in Bitcoin mainnet WIF.
    const ONE: &str = "KwDiBf89QgGbjEhKnhXJuH7LrciVrZi3qYjgd9M7rFU73sVHnoWn";

    fn one() -> SecretKey {
        let mut bytes = [0; 32];
        bytes[31] = 1;
        SecretKey::from_bytes(&bytes).expect("in range")
    }

    #[test]
    fn wif_matches_the_known_vector() {
        assert_eq!(one().to_wif(0x80).as_str(), ONE);
        let read = SecretKey::from_wif(ONE, 0x80).expect("valid WIF");
        assert_eq!(read.public_key(), one().public_key());
        let theirs = bitcoin::PrivateKey::from_wif(ONE).expect("valid WIF");
        assert_eq!(theirs.to_bytes(), *one().to_bytes());
    }

    #[test]
    fn errors_identify_the_problem_without_leaking_the_key() {
        let uncompressed = "5HpHagT65TZzG1PH3CSu63k8DbpvD8s5ip4nEB3kEsreAnchuDf";
        for (text, version, error) in [
            (ONE, 0xef, WifError::WrongNetwork { expected: 0xef, found: 0x80 }),
            (uncompressed, 0x80, WifError::Uncompressed),
            ("", 0x80, WifError::Malformed),
            (&ONE[1..], 0x80, WifError::Malformed),
            (&"1".repeat(500), 0x80, WifError::Malformed),
        ] {
            let found = SecretKey::from_wif(text, version).expect_err("invalid WIF");
            assert_eq!(found, error);
            assert!(text.is_empty() || !found.to_string().contains(text));
        }
        for at in 0..ONE.len() {
            let mut text = ONE.to_owned();
            let other = if text[at..].starts_with('x') { "y" } else { "x" };
            text.replace_range(at..=at, other);
            assert!(SecretKey::from_wif(&text, 0x80).is_err(), "{at}");
        }
    }
}
