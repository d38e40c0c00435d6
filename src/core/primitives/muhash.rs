//! MuHash3072, Bitcoin Core's order-independent set hash (`crypto/muhash.h`).
//!
//! Each element is hashed with SHA-256 and expanded by ChaCha20 to a 3072-bit number. The numbers
//! are multiplied modulo 2^3072 − 1103717. Unlike [`CoinAccumulator`](super::coin_stats::CoinAccumulator), it
//! is collision resistant, so it can be compared between nodes. It costs a few microseconds per
//! element.

use chacha20::ChaCha20;
use chacha20::cipher::{KeyIvInit, StreamCipher};
use crypto_bigint::{Limb, U3072};

use super::hash::sha256;

/// The modulus is 2^3072 minus this value: the largest 3072-bit safe prime.
const MODULUS_OFFSET: Limb = Limb(1_103_717);

/// Length of a 3072-bit number in bytes.
const LEN: usize = 3072 / 8;

/// The ChaCha20 nonce.
const NONCE: [u8; 12] = [0; 12];

/// The hash state of a multiset of byte strings. The default is the empty set.
///
/// # Invariants
/// The product is always fully reduced, so equal sets have equal representations.
#[derive(Debug, Clone)]
pub struct MuHash(U3072);

impl Default for MuHash {
    fn default() -> Self {
        Self(U3072::ONE)
    }
}

impl MuHash {
    /// Adds an element. Duplicates count separately.
    pub fn insert(&mut self, element: &[u8]) {
        self.0 = self.0.mul_mod_special(&number(element), MODULUS_OFFSET);
    }

    /// Returns the digest: the SHA-256 of the product.
    #[must_use]
    pub fn finish(&self) -> [u8; 32] {
        sha256(self.0.to_le_bytes().as_ref())
    }
}

/// Maps an element to its 3072-bit number.
fn number(element: &[u8]) -> U3072 {
    let key = sha256(element);
    let mut bytes = [0; LEN];
    ChaCha20::new(&key.into(), &NONCE.into()).apply_keystream(&mut bytes);
    U3072::from_le_slice(&bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use ruint::Uint;

    fn element(first: u8) -> [u8; 32] {
        let mut element = [0; 32];
        element[0] = first;
        element
    }

    fn of(elements: &[[u8; 32]]) -> MuHash {
        let mut digest = MuHash::default();
        for element in elements {
            digest.insert(element);
        }
        digest
    }

    /// Formats a digest byte-reversed, as Bitcoin Core displays it.
    fn shown(mut digest: [u8; 32]) -> String {
        digest.reverse();
        hex::encode(digest)
    }

    /// Computes the modular inverse as `number`^(p − 2), by Fermat's little theorem.
    fn inverse(number: &U3072) -> U3072 {
        let exponent = U3072::MAX.wrapping_sub(&U3072::from_u32(1_103_718));
        let mut power = U3072::ONE;
        for bit in (0..3072).rev() {
            power = power.mul_mod_special(&power, MODULUS_OFFSET);
            if exponent.bit_vartime(bit) {
                power = power.mul_mod_special(number, MODULUS_OFFSET);
            }
        }
        power
    }

    /// Vectors from `muhash_tests` in Bitcoin Core's `src/test/crypto_tests.cpp`. The first is also
    /// in its `test/functional/test_framework/crypto/muhash.py`.
    #[test]
    fn bitcoin_cores_vectors() {
        let mut quotient = of(&[element(0), element(1)]);
        let divisor = inverse(&number(&element(2)));
        quotient.0 = quotient.0.mul_mod_special(&divisor, MODULUS_OFFSET);
        assert_eq!(
            shown(quotient.finish()),
            "10d312b100cbd32ada024a6646e40d3482fcff103668d2625f10002a607d5863"
        );

        let product = hex::encode(of(&[element(1), element(2)]).0.to_le_bytes());
        assert_eq!(product.len(), 2 * LEN);
        let (first, last) = (&product[..64], &product[2 * LEN - 64..]);
        assert_eq!(
            (first, last),
            (
                "1fa093295ea30a6a3acdc7b3f770fa538eff537528e990e2910e40bbcfd7f669",
                "16bb6d1c700bafabc8bd86fac8df24be519a2f2836b16392e18036cb13e48c5c"
            )
        );

        // A value above the modulus must be reduced.
        let reduced = MuHash(U3072::MAX.mul_mod_special(&U3072::ONE, MODULUS_OFFSET));
        assert_eq!(
            hex::encode(reduced.finish()),
            "3a31e6903aff0de9f62f9a9f7f8b861de76ce2cda09822b90014319ae5dc2271"
        );
    }

    #[test]
    fn dividing_out_an_element_gives_the_empty_set() {
        let divisor = inverse(&number(&element(7)));
        let mut digest = of(&[element(7)]);
        digest.0 = digest.0.mul_mod_special(&divisor, MODULUS_OFFSET);
        assert_eq!(digest.finish(), MuHash::default().finish());
    }

    type Number = Uint<3072, 48>;

    proptest! {
        #[test]
        fn digest_is_order_independent_and_matches_ruint(
            bytes in prop::collection::vec(any::<[u8; 32]>(), 0..6),
        ) {
            let modulus = Number::MAX - Number::from(1_103_716_u64);
            let product = bytes.iter().fold(Number::from(1_u64), |product, element| {
                let factor = Number::from_le_slice(number(element).to_le_bytes().as_ref());
                product.mul_mod(factor, modulus)
            });
            let backwards: Vec<[u8; 32]> = bytes.iter().rev().copied().collect();
            prop_assert_eq!(of(&bytes).finish(), sha256(&product.to_le_bytes::<LEN>()));
            prop_assert_eq!(of(&bytes).finish(), of(&backwards).finish());
        }
    }
}
