//! Multiples of the generator from a table, without doublings.
//!
//! G is secp256k1's generator. A scalar k is written in signed base-256 digits, and k · G is the
//! sum of one precomputed point per digit. Signature verification uses this, and so does BIP32 key
//! derivation, in which the scalar is called a *tweak*.

use std::sync::LazyLock;

use k256::ecdsa::VerifyingKey;
use k256::elliptic_curve::PrimeField;
use k256::elliptic_curve::point::AffineCoordinates;
use k256::{AffinePoint, ProjectivePoint, Scalar};

use super::field::Element;
use super::point::{Affine, Jacobian, to_affine};
use super::sums::{Summand, sum_all};
use crate::keys::secp::EVEN_Y_PREFIX;
use crate::primitives::{PubkeyHash, hash160};

/// Number of signed base-256 digits in a scalar: one for each byte, and a carry.
const DIGITS: usize = 33;

/// Largest magnitude of a digit.
const MAGNITUDES: usize = 128;

/// Fewest scalars for which the table is used. Fewer do not repay the inversions of its sums, and a
/// node that verifies only single transactions, as in a lab, never builds the table.
const MIN_SCALARS: usize = 5;

/// Number of tweaks in one call of [`multiples`]. With more, the sums need megabytes of fresh
/// memory; with fewer, their inversions dominate.
const TWEAKS_AT_ONCE: usize = 125;

/// Row i holds 1, 2, …, 128 times 256^i · G: 264 KiB in all.
static TABLE: LazyLock<Vec<Affine>> = LazyLock::new(|| {
    let mut table = Vec::with_capacity(DIGITS * MAGNITUDES);
    let mut base = Affine::GENERATOR;
    for _ in 0..DIGITS {
        let mut multiple = Jacobian::INFINITY;
        let mut row = Vec::with_capacity(MAGNITUDES);
        for _ in 0..MAGNITUDES {
            multiple.add(&base);
            row.push(multiple);
        }
        table.extend(to_affine(&row));
        multiple.double();
        base = to_affine(&[multiple])[0];
    }
    table
});

/// Returns k · G for each scalar k, with `None` for infinity.
pub(super) fn multiples(scalars: &[Scalar]) -> Vec<Option<Affine>> {
    if scalars.len() < MIN_SCALARS {
        return scalars.iter().map(multiple_by_k256).collect();
    }
    let mut summands = Vec::with_capacity(scalars.len() * DIGITS);
    for (sum_index, scalar) in scalars.iter().enumerate() {
        // Each byte becomes a signed digit, least significant first. The extra zero takes the last
        // carry.
        let mut carry = 0;
        for (row, byte) in scalar.to_bytes().into_iter().rev().chain([0]).enumerate() {
            let digit = isize::from(byte.cast_signed()) + carry;
            carry = isize::from(byte >> 7);
            if digit != 0 {
                let entry = row * MAGNITUDES + digit.unsigned_abs() - 1;
                summands.push(Summand::new(sum_index, entry, digit < 0));
            }
        }
    }
    sum_all(scalars.len(), &TABLE, &summands)
}

/// Returns the hash of `key` + t · G for each tweak t, as BIP32 derives child keys. Returns `None` if
/// a tweak or a sum is not a valid key. The running time depends on the tweaks, so they must not be
/// secret.
pub fn tweaked_key_hashes(key: &VerifyingKey, tweaks: &[[u8; 32]]) -> Option<Vec<PubkeyHash>> {
    let key = coordinates(key.as_affine())?;
    let scalars: Vec<Scalar> = tweaks
        .iter()
        .map(|tweak| Scalar::from_repr((*tweak).into()).into_option())
        .collect::<Option<_>>()?;

    let mut child_keys = Vec::with_capacity(scalars.len());
    for multiple in scalars.chunks(TWEAKS_AT_ONCE).flat_map(multiples) {
        let mut child_key = Jacobian::from(multiple?);
        child_key.add(&key);
        if child_key.is_infinity() {
            return None;
        }
        child_keys.push(child_key);
    }
    Some(to_affine(&child_keys).into_iter().map(pubkey_hash).collect())
}

/// Returns the HASH160 of a point's compressed encoding.
fn pubkey_hash(point: Affine) -> PubkeyHash {
    let mut compressed = [0; 33];
    compressed[0] = EVEN_Y_PREFIX + u8::from(point.y.is_odd());
    compressed[1..].copy_from_slice(&point.x.to_bytes());
    hash160(&compressed)
}

/// Computes `scalar` · G with the k256 crate instead of the table. Returns `None` for infinity.
fn multiple_by_k256(scalar: &Scalar) -> Option<Affine> {
    if *scalar == Scalar::ZERO {
        return None;
    }
    coordinates(&ProjectivePoint::mul_by_generator_vartime(scalar).to_affine())
}

fn coordinates(point: &AffinePoint) -> Option<Affine> {
    Some(Affine {
        x: Element::from_bytes(&point.x().into())?,
        y: Element::from_bytes(&point.y().into())?,
    })
}
