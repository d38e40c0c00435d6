//! Scalars: shared inversion, the GLV decomposition and signed digits. The arithmetic is k256's.
//!
//! A scalar is an integer modulo n, the order of the secp256k1 group. Multiplying a point by the
//! constant λ costs only one field multiplication. The GLV decomposition uses this to replace a
//! 256-bit scalar by two 128-bit ones, which halves the number of point doublings.

use k256::elliptic_curve::ops::Reduce;
use k256::elliptic_curve::scalar::IsHigh;
use k256::{Scalar, U256};

use super::field::{Limbs, mul_limbs, to_limbs};

/// A cube root of unity modulo the group order n.
pub(super) const LAMBDA: U256 =
    U256::from_be_hex("5363ad4cc05c30e0a5261c028812645a122e22ea20816678df02967c1b23bd72");

/// (a₁, b₁) and (a₂, b₂) are a short basis of the solutions of a + b·λ = 0 modulo n.
const MINUS_B1: u128 = 0xe443_7ed6_010e_8828_6f54_7fa9_0abf_e4c3;
const B2: u128 = 0x3086_d221_a7d4_6bcd_e86c_90e4_9284_eb15;

/// 2^384 · b₂ / n, rounded.
const B2_OVER_N: Limbs =
    [0xe893_209a_45db_b031, 0x3daa_8a14_71e8_ca7f, 0xe86c_90e4_9284_eb15, 0x3086_d221_a7d4_6bcd];

/// 2^384 · −b₁ / n, rounded.
const MINUS_B1_OVER_N: Limbs =
    [0x1571_b4ae_8ac4_7f71, 0x2212_08ac_9df5_06c6, 0x6f54_7fa9_0abf_e4c4, 0xe443_7ed6_010e_8828];

/// Number of bit positions that the signed digits of a 128-bit integer can occupy.
pub(super) const SIGNED_BITS: usize = 129;

/// Width of the non-adjacent form.
const NAF_WIDTH: usize = 5;

/// Number of magnitudes that a nonzero digit of the non-adjacent form can have: 1, 3, …, 15.
pub(super) const NAF_MAGNITUDES: usize = 1 << (NAF_WIDTH - 2);

/// One half of a GLV decomposition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Half {
    pub(super) magnitude: u128,
    pub(super) is_negative: bool,
}

/// Returns k₁ and k₂ with k = k₁ + k₂·λ (Gallant, Lambert and Vanstone).
///
/// k₁ is computed from that equation, so the result is correct whatever the rounding does. The
/// rounding keeps both halves below 2^128; `None` would mean that it failed to.
pub(super) fn split(k: &Scalar) -> Option<[Half; 2]> {
    let limbs = to_limbs(&k.to_bytes().into());
    // Returns k · fraction / 2^384, rounded to the nearest integer.
    let rounded = |fraction| {
        let [.., below, low, high] = mul_limbs(limbs, fraction);
        // The top two limbs are the quotient, and the bit below them decides the rounding.
        Scalar::from(join(low, high) + u128::from(below >> 63))
    };
    let k2 =
        rounded(B2_OVER_N) * Scalar::from(MINUS_B1) - rounded(MINUS_B1_OVER_N) * Scalar::from(B2);
    let k1 = *k - k2 * Scalar::reduce(&LAMBDA);
    Some([to_half(k1)?, to_half(k2)?])
}

/// Converts `k` to a sign and a magnitude, reading values above n / 2 as negative. Returns `None`
/// if the magnitude exceeds 128 bits.
fn to_half(k: Scalar) -> Option<Half> {
    let is_negative = k.is_high().into();
    let magnitude = if is_negative { -k } else { k };
    let [low, high, 0, 0] = to_limbs(&magnitude.to_bytes().into()) else {
        return None;
    };
    Some(Half { magnitude: join(low, high), is_negative })
}

fn join(low: u64, high: u64) -> u128 {
    (u128::from(high) << 64) | u128::from(low)
}

/// Returns the inverses of nonzero scalars, with one shared inversion.
pub(super) fn inverses(values: &[Scalar]) -> Vec<Scalar> {
    let mut product = Scalar::ONE;
    let mut results = Vec::with_capacity(values.len());
    for value in values {
        results.push(product);
        product *= value;
    }
    let mut inverse = product.invert_vartime().expect("no factor is zero");
    for (result, value) in results.iter_mut().zip(values).rev() {
        *result *= inverse;
        inverse *= value;
    }
    results
}

/// Returns the signed digit of `k` that has the weight 2^`start`, for digits of `width` bits
/// (Booth's recoding). Its magnitude is at most 2^(`width` − 1).
#[inline]
pub(super) fn window_digit(k: u128, start: usize, width: usize) -> i32 {
    // Take the window and the bit below it. That bit counted as negative in the window below.
    let shifted = if start == 0 { k << 1 } else { k >> (start - 1) };
    // Sign-extend those `width` + 1 bits.
    let unused_bits = 31 - width;
    let signed = ((shifted as i32) << unused_bits) >> unused_bits;
    (signed >> 1) + (signed & 1)
}

/// Returns the width-5 non-adjacent form of `k`, least significant digit first.
pub(super) fn non_adjacent_form(k: Half) -> [i8; SIGNED_BITS] {
    let mut digits = [0; SIGNED_BITS];
    let mut rest = k.magnitude;
    let mut position = 0;
    while rest != 0 {
        let zeros = rest.trailing_zeros() as usize;
        rest >>= zeros;
        // Sign-extend the lowest `NAF_WIDTH` bits.
        let digit = ((rest as i8) << (8 - NAF_WIDTH)) >> (8 - NAF_WIDTH);
        digits[position + zeros] = if k.is_negative { -digit } else { digit };
        rest = (rest >> NAF_WIDTH) + u128::from(digit < 0);
        position += zeros + NAF_WIDTH;
    }
    digits
}
