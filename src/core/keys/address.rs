//! P2PKH addresses: the Base58Check encoding of a version byte and a public key hash.

use std::fmt;

use crate::primitives::{PubkeyHash, sha256d};
use crate::util::input::excerpt;

/// Length of a decoded address: version, key hash and checksum.
const DECODED_LEN: usize = 25;
/// Length of the Base58Check checksum.
const CHECKSUM_LEN: usize = 4;
/// Maximum number of characters in a Base58 address.
const MAX_ADDRESS_LEN: usize = 35;
/// Longer input is rejected without decoding it, because Base58 decoding takes quadratic time.
const MAX_INPUT_LEN: usize = 64;
/// The beginnings of segwit addresses on Bitcoin's networks.
const BECH32_PREFIXES: [&str; 3] = ["bc1", "tb1", "bcrt1"];
/// P2SH version bytes of Bitcoin's networks (Bitcoin Core, `base58Prefixes`).
const SCRIPT_VERSIONS: [u8; 2] = [5, 196];

/// A P2PKH address on a specific network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Address {
    version: u8,
    pubkey_hash: PubkeyHash,
}

/// The reason a string is not a valid address for the network.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// A character is outside the Base58 alphabet.
    #[error(
        "'{text}' is not an address: character '{character}' at position {position} is not Base58"
    )]
    Character {
        /// The input string.
        text: String,
        /// The invalid character.
        character: char,
        /// Its position, starting at 1.
        position: usize,
    },
    /// A segwit address (BIP173, BIP350). This chain has no segwit outputs.
    #[error(
        "'{text}' is a Bech32 address, but this chain does not support segwit: use a P2PKH address (type \"legacy\")"
    )]
    Bech32 {
        /// The input string.
        text: String,
    },
    /// A P2SH address (BIP13). This chain has no P2SH outputs.
    #[error(
        "'{text}' is a P2SH address, but this chain does not support P2SH: use a P2PKH address (type \"legacy\")"
    )]
    Script {
        /// The input string.
        text: String,
    },
    /// The decoded length is wrong.
    #[error(
        "'{text}' is not an address: it has {found} bytes instead of {DECODED_LEN}; check for missing or extra characters"
    )]
    Length {
        /// The input string.
        text: String,
        /// The decoded length in bytes, or the string's length if it is too long to decode.
        found: usize,
    },
    /// The checksum does not match, usually because of a typo.
    #[error("'{text}' is not an address: its checksum is wrong; check for a typo")]
    Checksum {
        /// The input string.
        text: String,
    },
    /// The address has another network's version byte.
    #[error(
        "'{text}' is an address for another network: version byte {found:#04x}, expected {expected:#04x}"
    )]
    WrongNetwork {
        /// The input string.
        text: String,
        /// The network's version byte.
        expected: u8,
        /// The address's version byte.
        found: u8,
    },
}

impl Address {
    /// Creates an address from a key hash and the network's version byte.
    pub const fn new(pubkey_hash: PubkeyHash, version: u8) -> Self {
        Self { version, pubkey_hash }
    }

    /// Returns the public key hash.
    pub const fn pubkey_hash(&self) -> PubkeyHash {
        self.pubkey_hash
    }

    /// Parses an address for the network whose version byte is `version`.
    ///
    /// # Errors
    /// Returns an [`AddressError`] that quotes the input and describes the problem.
    pub fn parse(text: &str, version: u8) -> Result<Self, AddressError> {
        if is_bech32(text) {
            return Err(AddressError::Bech32 { text: excerpt(text) });
        }
        let address = Self::decode(text)?;
        if address.version == version {
            return Ok(address);
        }
        let text = excerpt(text);
        if SCRIPT_VERSIONS.contains(&address.version) {
            Err(AddressError::Script { text })
        } else {
            Err(AddressError::WrongNetwork { text, expected: version, found: address.version })
        }
    }

    /// Decodes a Base58Check address with any version byte.
    fn decode(text: &str) -> Result<Self, AddressError> {
        if text.len() > MAX_INPUT_LEN {
            return Err(AddressError::Length { text: excerpt(text), found: text.len() });
        }
        let bytes = bs58::decode(text).into_vec().map_err(|error| not_base58(text, &error))?;
        let Ok(bytes) = <[u8; DECODED_LEN]>::try_from(bytes.as_slice()) else {
            return Err(AddressError::Length { text: excerpt(text), found: bytes.len() });
        };
        let (payload, checksum) = bytes.split_at(DECODED_LEN - CHECKSUM_LEN);
        if sha256d(payload)[..CHECKSUM_LEN] != *checksum {
            return Err(AddressError::Checksum { text: excerpt(text) });
        }
        let [version, pubkey_hash @ .., _, _, _, _] = bytes;
        Ok(Self::new(PubkeyHash::from_bytes(pubkey_hash), version))
    }
}

/// Returns whether `text` looks like a Bitcoin segwit address.
fn is_bech32(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    text.len() > MAX_ADDRESS_LEN && BECH32_PREFIXES.iter().any(|prefix| text.starts_with(prefix))
}

/// Builds the error for the first character that is not Base58.
fn not_base58(text: &str, error: &bs58::decode::Error) -> AddressError {
    let index = match error {
        bs58::decode::Error::InvalidCharacter { index, .. }
        | bs58::decode::Error::NonAsciiCharacter { index } => *index,
        _ => 0,
    };
    let character = text.get(index..).and_then(|rest| rest.chars().next());
    AddressError::Character {
        text: excerpt(text),
        character: character.unwrap_or(char::REPLACEMENT_CHARACTER),
        position: index + 1,
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = bs58::encode(self.pubkey_hash.as_bytes())
            .with_check_version(self.version)
            .into_string();
        f.pad(&text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address() -> String {
        Address::new(PubkeyHash::from_bytes([0x5a; 20]), 0).to_string()
    }

    /// Covers scenario W1.
    #[test]
    fn every_single_character_error_is_rejected() {
        let good = address();
        assert!(Address::parse(&good, 0).is_ok());
        let alphabet = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz0OIl";
        for at in 0..good.len() {
            for other in alphabet.chars().filter(|c| !good[at..].starts_with(*c)) {
                let mut text = good.clone();
                text.replace_range(at..=at, &other.to_string());
                assert!(Address::parse(&text, 0).is_err(), "{text}");
            }
            let mut cut = good.clone();
            cut.remove(at);
            assert!(Address::parse(&cut, 0).is_err(), "{cut}");
        }
        for at in 1..good.len() {
            let mut bytes = good.clone().into_bytes();
            bytes.swap(at - 1, at);
            let swapped = String::from_utf8(bytes).unwrap();
            assert!(swapped == good || Address::parse(&swapped, 0).is_err(), "{swapped}");
        }
    }

    /// Covers scenario W1.
    #[test]
    fn the_error_says_what_is_wrong() {
        let good = address();
        assert!(matches!(
            Address::parse(&good, 0x6f),
            Err(AddressError::WrongNetwork { expected: 0x6f, found: 0, .. })
        ));
        assert!(matches!(
            Address::parse("1O", 0),
            Err(AddressError::Character { character: 'O', position: 2, .. })
        ));
        // A P2SH version byte is rejected, unless the network uses it for P2PKH.
        let script = Address::new(PubkeyHash::ZERO, 5).to_string();
        assert!(matches!(Address::parse(&script, 0x6f), Err(AddressError::Script { .. })));
        assert!(Address::parse(&script, 5).is_ok());
        // The default address type of Bitcoin wallets. The second example is also valid Base58.
        for witness in [
            "bcrt1qw508d6qejxtdg4y5r3zarvary0c5xw7kygt080",
            "tb1qqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqq",
        ] {
            assert!(matches!(Address::parse(witness, 0), Err(AddressError::Bech32 { .. })));
        }
        assert!(matches!(Address::parse("", 0), Err(AddressError::Length { found: 0, .. })));
        assert!(matches!(
            Address::parse("1é", 0),
            Err(AddressError::Character { character: 'é', position: 2, .. })
        ));
        assert!(matches!(Address::parse(&"1".repeat(10_000), 0), Err(AddressError::Length { .. })));
    }
}
