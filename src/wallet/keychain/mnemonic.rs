//! BIP39 recovery phrases, with the English word list.
//!
//! New phrases have 12 words; any standard length can be restored. The optional BIP39 passphrase
//! (the "25th word") is not used. The wallet passphrase only encrypts the file and does not affect
//! the keys, so the phrase alone restores them.

use std::borrow::Cow;

use bip39::{Language, Mnemonic};
use quarry_core::util::input::is_invisible;
use zeroize::{Zeroize, Zeroizing};

use crate::error::{PhraseError, WalletError};

/// Entropy of a new wallet in bytes: 12 words, 128 bits, the strength of a secp256k1 key.
const NEW_ENTROPY_BYTES: usize = 16;
/// Length of a BIP39 seed in bytes.
pub(super) const SEED_BYTES: usize = 64;
/// Upper bound on the length of a phrase: 24 words of up to 8 letters, each with a space.
const MAX_PHRASE_BYTES: usize = 24 * 9;

/// The entropy that a recovery phrase encodes. It is zeroized on drop and never printed.
#[derive(Clone)]
pub(crate) struct Entropy(Zeroizing<Vec<u8>>);

impl Entropy {
    /// Generates entropy with the operating system's random number generator.
    pub(crate) fn generate() -> Result<Self, WalletError> {
        let mut bytes = Zeroizing::new(vec![0; NEW_ENTROPY_BYTES]);
        fill_random(&mut bytes)?;
        Ok(Self(bytes))
    }

    /// Wraps decrypted entropy. Returns `None` if its length is not valid for BIP39.
    pub(crate) fn from_bytes(bytes: Zeroizing<Vec<u8>>) -> Option<Self> {
        Mnemonic::from_entropy_in(Language::English, &bytes).ok()?;
        Some(Self(bytes))
    }

    /// Parses a phrase, ignoring case, numbering, punctuation and white space.
    pub(crate) fn from_phrase(phrase: &str) -> Result<Self, PhraseError> {
        let words = plain_words(phrase);
        let mnemonic =
            Mnemonic::parse_in_normalized(Language::English, &words).map_err(phrase_error)?;
        Ok(Self(Zeroizing::new(mnemonic.to_entropy())))
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the phrase in lower case, with single spaces.
    pub(crate) fn phrase(&self) -> Zeroizing<String> {
        // Allocate once: a reallocation would leave an unwiped copy.
        let mut text = Zeroizing::new(String::with_capacity(MAX_PHRASE_BYTES));
        for word in self.mnemonic().words() {
            if !text.is_empty() {
                text.push(' ');
            }
            text.push_str(word);
        }
        text
    }

    /// Returns the BIP32 seed, with an empty BIP39 passphrase.
    pub(crate) fn seed(&self) -> Zeroizing<[u8; SEED_BYTES]> {
        self.seed_with("")
    }

    fn seed_with(&self, bip39_passphrase: &str) -> Zeroizing<[u8; SEED_BYTES]> {
        let mut bytes = self.mnemonic().to_seed_normalized(bip39_passphrase);
        let seed = Zeroizing::new(bytes);
        // The array was copied, not moved.
        bytes.zeroize();
        seed
    }

    fn mnemonic(&self) -> Mnemonic {
        Mnemonic::from_entropy_in(Language::English, &self.0)
            .expect("every constructor ensures a valid BIP39 entropy length")
    }
}

fn phrase_error(error: bip39::Error) -> PhraseError {
    match error {
        bip39::Error::BadWordCount(count) => PhraseError::WordCount { found: count },
        bip39::Error::UnknownWord(index) => PhraseError::UnknownWord { position: index + 1 },
        bip39::Error::InvalidChecksum => PhraseError::Checksum,
        // These cannot occur when parsing with a fixed language.
        bip39::Error::BadEntropyBitCount(_) | bip39::Error::AmbiguousLanguages(_) => {
            PhraseError::Checksum
        }
    }
}

/// Converts a phrase, as people write it down, into lower-case NFKD words separated by spaces.
fn plain_words(phrase: &str) -> Zeroizing<String> {
    let mut normalized = Cow::Borrowed(phrase);
    Mnemonic::normalize_utf8_cow(&mut normalized);
    let normalized = Zeroizing::new(normalized.into_owned());
    let mut text = Zeroizing::new(normalized.to_lowercase());
    text.retain(|c| !is_invisible(c));
    // Users may copy the label that `create-wallet` prints before the phrase, so skip it.
    let text = text.split_once("recovery phrase:").map_or(text.as_str(), |(_, rest)| rest);

    // Pair each word with the number that precedes it, if any.
    let mut words = Vec::new();
    let mut number = None;
    for token in text.split(|c: char| !c.is_alphanumeric()) {
        let word = token.trim_start_matches(|c: char| c.is_ascii_digit());
        let digits = &token[..token.len() - word.len()];
        number = digits.parse::<usize>().ok().or(number);
        if !word.is_empty() {
            words.push((number.take(), word));
        }
    }

    // If the words are numbered from 1 to n, sort them by their numbers. A list in several columns
    // is copied row by row, which scrambles it. One scrambled phrase in 16 would pass the checksum,
    // and restore a different wallet.
    let has_number = |wanted| words.iter().any(|(number, _)| *number == Some(wanted));
    let is_numbered_list = (1..=words.len()).all(has_number);
    if is_numbered_list {
        words.sort_by_key(|(number, _)| *number);
    }
    let words: Vec<&str> = words.into_iter().map(|(_, word)| word).collect();
    Zeroizing::new(words.join(" "))
}

/// Fills `bytes` from the operating system's random number generator.
pub(crate) fn fill_random(bytes: &mut [u8]) -> Result<(), WalletError> {
    getrandom::fill(bytes).map_err(|error| WalletError::Random(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// (entropy, phrase, seed with BIP39 passphrase "TREZOR").
    /// Source: github.com/trezor/python-mnemonic, vectors.json, named by BIP39 as its test vectors.
    const VECTORS: [(&str, &str, &str); 4] = [
        (
            "00000000000000000000000000000000",
            "abandon abandon abandon abandon abandon abandon abandon abandon abandon abandon abandon about",
            "c55257c360c07c72029aebc1b53c05ed0362ada38ead3e3e9efa3708e53495531f09a6987599d18264c1e1c92f2cf141630c7a3c4ab7c81b2f001698e7463b04",
        ),
        (
            "7f7f7f7f7f7f7f7f7f7f7f7f7f7f7f7f",
            "legal winner thank year wave sausage worth useful legal winner thank yellow",
            "2e8905819b8723fe2c1d161860e5ee1830318dbf49a83bd451cfb8440c28bd6fa457fe1296106559a3c80937a1c1069be3a3a5bd381ee6260e8d9739fce1f607",
        ),
        (
            "80808080808080808080808080808080",
            "letter advice cage absurd amount doctor acoustic avoid letter advice cage above",
            "d71de856f81a8acc65e6fc851a38d4d7ec216fd0796d0a6827a3ad6ed5511a30fa280f12eb2e47ed2ac03b5c462a0358d18d69fe4f985ec81778c1b370b652a8",
        ),
        (
            "ffffffffffffffffffffffffffffffff",
            "zoo zoo zoo zoo zoo zoo zoo zoo zoo zoo zoo wrong",
            "ac27495480225222079d7be181583751e86f571027b0497b5b5d11218e0a8a13332572917f0f8e5a589620c6f15b11c61dee327651a14c34e18231052e48c069",
        ),
    ];

    #[test]
    fn published_vectors() {
        for (entropy, phrase, seed) in VECTORS {
            let bytes = hex::decode(entropy).expect("hex");
            let made = Entropy::from_bytes(Zeroizing::new(bytes.clone())).expect("length");
            assert_eq!(made.phrase().as_str(), phrase);
            assert_eq!(hex::encode(made.seed_with("TREZOR").as_slice()), seed);
            let read = Entropy::from_phrase(phrase).expect("phrase");
            assert_eq!(read.as_bytes(), bytes);
        }
    }

    #[test]
    fn parsing_ignores_case_and_whitespace() {
        let (entropy, phrase, _) = VECTORS[1];
        let typed = format!("  {}\n", phrase.to_uppercase().replace(' ', " \t "));
        let read = Entropy::from_phrase(&typed).expect("phrase");
        assert_eq!(hex::encode(read.as_bytes()), entropy);
    }

    #[test]
    fn written_down_phrases_equal_the_clean_form() {
        let (entropy, phrase, _) = VECTORS[1];
        let words: Vec<_> = phrase.split(' ').collect();
        let numbered = |order: [usize; 12], mark: &str| {
            order.map(|n| format!("{n}{mark}{}\r\n", words[n - 1])).concat()
        };
        for written in [
            numbered([1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12], ". "),
            numbered([1, 7, 2, 8, 3, 9, 4, 10, 5, 11, 6, 12], ")"),
            words.join(", "),
            format!("{words:?}"),
            format!("\u{feff}“{phrase}”"),
            format!("Recovery phrase: {phrase}"),
            phrase.replace(' ', "\u{3000}").replace('w', "ｗ\u{ad}"),
        ] {
            let read = Entropy::from_phrase(&written).expect(&written);
            assert_eq!(hex::encode(read.as_bytes()), entropy, "{written}");
        }
    }

    #[test]
    fn phrase_errors_do_not_quote_words() {
        let find = |text: &str| Entropy::from_phrase(text).err().expect("must be rejected");
        assert_eq!(find("legal winner"), PhraseError::WordCount { found: 2 });
        assert_eq!(find(""), PhraseError::WordCount { found: 0 });
        let misspelt = VECTORS[1].1.replace("thank", "thankk");
        assert_eq!(find(&misspelt), PhraseError::UnknownWord { position: 3 });
        assert!(!find(&misspelt).to_string().contains("thank"));
        let swapped = VECTORS[1].1.replacen("legal winner", "winner legal", 1);
        assert_eq!(find(&swapped), PhraseError::Checksum);
    }

    #[test]
    fn new_wallets_differ() {
        let one = Entropy::generate().expect("random");
        let other = Entropy::generate().expect("random");
        assert_ne!(one.as_bytes(), other.as_bytes());
        assert_eq!(one.phrase().split(' ').count(), 12);
    }
}
