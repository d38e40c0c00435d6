//! The BIP380 descriptor checksum: the eight characters after `#`.

/// BIP380's `INPUT_CHARSET`: the characters allowed in descriptors, in groups of 32.
const INPUT: &[u8] = b"0123456789()[],'/*abcdefgh@:$%{}\
IJKLMNOPQRSTUVWXYZ&+-.;<=>?!^_|~\
ijklmnopqrstuvwxyzABCDEFGH`#\"\\ ";
/// Marks characters that are not allowed in descriptors.
const INVALID: u64 = u64::MAX;
/// The position of each ASCII character in [`INPUT`]. A lookup table pays off because verbose block
/// output needs a checksum for every transaction output.
const POSITIONS: [u64; 128] = {
    let mut positions = [INVALID; 128];
    let mut position = 0;
    while position < INPUT.len() {
        positions[INPUT[position] as usize] = position as u64;
        position += 1;
    }
    positions
};
/// BIP380's `CHECKSUM_CHARSET`, the Bech32 alphabet.
const OUTPUT: &[u8] = b"qpzry9x8gf2tvdw0s3jn54khce6mua7l";
/// The generator constants, selected by the top five bits of the state.
const GENERATORS: [u64; 5] =
    [0xf5_dee5_1989, 0xa9_fdca_3312, 0x1b_ab10_e32d, 0x37_06b1_677a, 0x64_4d62_6ffd];
/// Length of a checksum in characters.
pub(super) const LEN: usize = 8;
/// The bits in a symbol, which is an element of GF(32). The state holds [`LEN`] symbols.
const SYMBOL_BITS: usize = 5;
const SYMBOL_MASK: u64 = (1 << SYMBOL_BITS) - 1;
/// The bit position of the state's highest symbol.
const TOP_SHIFT: usize = SYMBOL_BITS * (LEN - 1);

/// One step of BIP380's polymod over GF(32).
fn polymod(state: u64, value: u64) -> u64 {
    let top = state >> TOP_SHIFT;
    let rest = state & ((1 << TOP_SHIFT) - 1);
    let mut next = (rest << SYMBOL_BITS) ^ value;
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
    // Each character contributes its position within its group as a symbol. The group numbers of
    // three characters, as digits in base 3, form one more symbol.
    let mut groups = 0;
    let mut group_count = 0;
    for byte in text.bytes() {
        let position = *POSITIONS.get(usize::from(byte))?;
        if position == INVALID {
            return None;
        }
        state = polymod(state, position & SYMBOL_MASK);
        groups = groups * 3 + (position >> SYMBOL_BITS);
        group_count += 1;
        if group_count == 3 {
            state = polymod(state, groups);
            groups = 0;
            group_count = 0;
        }
    }
    if group_count > 0 {
        state = polymod(state, groups);
    }

    for _ in 0..LEN {
        state = polymod(state, 0);
    }
    state ^= 1;
    let character = |position: usize| {
        let symbol = (state >> (SYMBOL_BITS * (LEN - 1 - position))) & SYMBOL_MASK;
        char::from(OUTPUT[symbol as usize])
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
