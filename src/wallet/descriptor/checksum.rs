//! The BIP380 descriptor checksum: the eight characters after `#`.

/// BIP380's `INPUT_CHARSET`: the characters allowed in descriptors, in groups of 32.
const INPUT: &[u8] = b"0123456789()[],'/*abcdefgh@:$%{}\
IJKLMNOPQRSTUVWXYZ&+-.;<=>?!^_|~\
ijklmnopqrstuvwxyzABCDEFGH`#\"\\ ";
/// The position of each ASCII character in [`INPUT`]. A lookup table pays off because verbose block
/// output needs a checksum for every transaction output.
const POSITIONS: [u64; 128] = {
    let mut positions = [INVALID; 128];
    let (mut at, mut position) = (0, 0);
    while at < INPUT.len() {
        positions[INPUT[at] as usize] = position;
        at += 1;
        position += 1;
    }
    positions
};
/// Marks characters that are not allowed in descriptors.
const INVALID: u64 = u64::MAX;
/// BIP380's `CHECKSUM_CHARSET`, the Bech32 alphabet.
const OUTPUT: &[u8] = b"qpzry9x8gf2tvdw0s3jn54khce6mua7l";
/// The generator constants, selected by the top five bits of the state.
const GENERATORS: [u64; 5] =
    [0xf5_dee5_1989, 0xa9_fdca_3312, 0x1b_ab10_e32d, 0x37_06b1_677a, 0x64_4d62_6ffd];
/// Length of a checksum in characters.
pub(super) const LEN: usize = 8;

/// One step of BIP380's polymod over GF(32).
fn polymod(state: u64, value: u64) -> u64 {
    let top = state >> 35;
    let mut next = ((state & 0x07_ffff_ffff) << 5) ^ value;
    for (bit, generator) in GENERATORS.iter().enumerate() {
        if (top >> bit) & 1 == 1 {
            next ^= generator;
        }
    }
    next
}

/// Returns a descriptor's checksum, or `None` if it contains an invalid character.
pub(super) fn of(text: &str) -> Option<String> {
    let mut state = 1;
    let (mut class, mut count) = (0, 0);
    for byte in text.bytes() {
        let position = *POSITIONS.get(usize::from(byte))?;
        if position == INVALID {
            return None;
        }
        state = polymod(state, position & 31);
        class = class * 3 + (position >> 5);
        count += 1;
        if count == 3 {
            state = polymod(state, class);
            (class, count) = (0, 0);
        }
    }
    if count > 0 {
        state = polymod(state, class);
    }
    for _ in 0..LEN {
        state = polymod(state, 0);
    }
    state ^= 1;
    let character = |position: usize| {
        let value = (state >> (5 * (LEN - 1 - position))) & 31;
        char::from(OUTPUT[value as usize])
    };
    Some((0..LEN).map(character).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// BIP380, "Test Vectors".
    #[test]
    fn vectors_of_bip380() {
        assert_eq!(of("raw(deadbeef)").as_deref(), Some("89f8spxm"));
        for wrong in ["raw(deedbeef)", "raw(deadbeef)#", "RAW(deadbeef)"] {
            assert_ne!(of(wrong).as_deref(), Some("89f8spxm"), "{wrong}");
        }
        assert_eq!(of("raw(Ü)"), None);
    }
}
