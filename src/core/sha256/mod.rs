//! SHA-256 of many short messages: a block's transactions, merkle tree nodes and coins.
//!
//! The `sha2` crate hashes one message at a time. On an x86-64 CPU without SHA extensions, that
//! would be the largest cost of a new block, so eight messages are hashed in parallel there.

#[cfg(target_arch = "x86_64")]
pub(crate) mod avx2;

use std::{array, iter};

use sha2::{Digest, Sha256};

/// The initial hash value (FIPS 180-4, 5.3.3).
pub(crate) const INITIAL: [u32; 8] = [
    0x6a09_e667,
    0xbb67_ae85,
    0x3c6e_f372,
    0xa54f_f53a,
    0x510e_527f,
    0x9b05_688c,
    0x1f83_d9ab,
    0x5be0_cd19,
];

/// The round constants (FIPS 180-4, 4.2.2).
#[rustfmt::skip]
pub(crate) const K: [u32; 64] = [
    0x428a_2f98, 0x7137_4491, 0xb5c0_fbcf, 0xe9b5_dba5, 0x3956_c25b, 0x59f1_11f1, 0x923f_82a4, 0xab1c_5ed5,
    0xd807_aa98, 0x1283_5b01, 0x2431_85be, 0x550c_7dc3, 0x72be_5d74, 0x80de_b1fe, 0x9bdc_06a7, 0xc19b_f174,
    0xe49b_69c1, 0xefbe_4786, 0x0fc1_9dc6, 0x240c_a1cc, 0x2de9_2c6f, 0x4a74_84aa, 0x5cb0_a9dc, 0x76f9_88da,
    0x983e_5152, 0xa831_c66d, 0xb003_27c8, 0xbf59_7fc7, 0xc6e0_0bf3, 0xd5a7_9147, 0x06ca_6351, 0x1429_2967,
    0x27b7_0a85, 0x2e1b_2138, 0x4d2c_6dfc, 0x5338_0d13, 0x650a_7354, 0x766a_0abb, 0x81c2_c92e, 0x9272_2c85,
    0xa2bf_e8a1, 0xa81a_664b, 0xc24b_8b70, 0xc76c_51a3, 0xd192_e819, 0xd699_0624, 0xf40e_3585, 0x106a_a070,
    0x19a4_c116, 0x1e37_6c08, 0x2748_774c, 0x34b0_bcb5, 0x391c_0cb3, 0x4ed8_aa4a, 0x5b9c_ca4f, 0x682e_6ff3,
    0x748f_82ee, 0x78a5_636f, 0x84c8_7814, 0x8cc7_0208, 0x90be_fffa, 0xa450_6ceb, 0xbef9_a3f7, 0xc671_78f2,
];

/// Number of messages that are hashed together.
const LANES: usize = 8;

type Digests = [[u8; 32]; LANES];

/// Iterates over the SHA-256 of each message. Apply it twice for the double SHA-256.
pub(crate) fn digests<M: AsRef<[u8]>>(
    messages: impl Iterator<Item = M>,
) -> impl Iterator<Item = [u8; 32]> {
    let mut messages = messages.fuse();
    let groups = iter::from_fn(move || {
        let group: [Option<M>; LANES] = array::from_fn(|_| messages.next());
        let count = group.iter().flatten().count();
        if count == 0 {
            return None;
        }
        // Unused lanes get an empty message.
        let lanes = array::from_fn(|lane| group[lane].as_ref().map_or(&[][..], M::as_ref));
        Some(hash(&lanes, count).into_iter().take(count))
    });
    groups.flatten()
}

/// Hashes at least the first `count` messages.
fn hash(messages: &[&[u8]; LANES], count: usize) -> Digests {
    #[cfg(target_arch = "x86_64")]
    if count > 1
        && !is_x86_feature_detected!("sha")
        && let Some(digests) = avx2::hash(messages)
    {
        return digests;
    }
    let mut digests = Digests::default();
    for (digest, message) in digests.iter_mut().zip(&messages[..count]) {
        *digest = Sha256::digest(message).into();
    }
    digests
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn reference(message: impl AsRef<[u8]>) -> [u8; 32] {
        Sha256::digest(message).into()
    }

    proptest! {
        #[test]
        fn digests_match_sha2(messages in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..300), 0..20)) {
            prop_assert!(digests(messages.iter()).eq(messages.iter().map(reference)));
        }
    }

    /// Also runs on a CPU with SHA extensions, where [`digests`] does not use AVX2.
    #[cfg(target_arch = "x86_64")]
    #[test]
    fn avx2_matches_sha2_for_each_length_in_each_lane() {
        let bytes: Vec<u8> = (0..=u8::MAX).cycle().take(400).collect();
        for first in 0..260 {
            let messages = array::from_fn(|lane| &bytes[lane..][..(first + 37 * lane) % 260]);
            let expected = is_x86_feature_detected!("avx2").then(|| messages.map(reference));
            assert_eq!(avx2::hash(&messages), expected, "{first}");
        }
    }
}
