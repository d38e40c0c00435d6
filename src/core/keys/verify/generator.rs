//! Multiples of the generator from a table, without doublings.

use std::sync::LazyLock;

use k256::elliptic_curve::point::AffineCoordinates;
use k256::{ProjectivePoint, Scalar};

use super::field::Element;
use super::point::{Affine, Jacobian, to_affine};
use super::sums::{Summand, sum_all};

/// Number of signed base-256 digits in a scalar: one for each byte, and a carry.
const DIGITS: usize = 33;

/// Largest magnitude of a digit.
const MAGNITUDES: usize = 128;

/// Fewest scalars for which the table is used. Fewer do not repay the inversions of its sums, and a
/// node that verifies only single transactions, as in a lab, never builds the table.
const MIN_SCALARS: usize = 5;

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
    for (sum, scalar) in scalars.iter().enumerate() {
        let mut carry = 0;
        for (row, byte) in scalar.to_bytes().into_iter().rev().chain([0]).enumerate() {
            let digit = isize::from(byte.cast_signed()) + carry;
            carry = isize::from(byte >> 7);
            if digit != 0 {
                let entry = row * MAGNITUDES + digit.unsigned_abs() - 1;
                summands.push(Summand::new(sum, entry, digit < 0));
            }
        }
    }
    sum_all(scalars.len(), &TABLE, &summands)
}

fn multiple_by_k256(scalar: &Scalar) -> Option<Affine> {
    if *scalar == Scalar::ZERO {
        return None;
    }
    let point = ProjectivePoint::mul_by_generator_vartime(scalar).to_affine();
    Some(Affine {
        x: Element::from_bytes(&point.x().into())?,
        y: Element::from_bytes(&point.y().into())?,
    })
}
