//! Verification without hints. The signatures pass each stage together and share its inversions.
//!
//! Notation: G is the generator, Q the public key, (r, s) the signature and R its nonce point. The
//! scalars are u₁ = digest / s and u₂ = r / s. A *claim* states that R = u₁·G + u₂·Q has the x
//! coordinate r. For each valid claim, this module returns its *hint*, y(R) + y(Q), with which the
//! signature can later be verified in a faster batch.
//!
//! Decompressing a key would cost a square root, an eighth of the work. Instead u₂·Q is computed
//! with y(Q) as an unknown. The verification equation is then solved for y(Q), and the solution is
//! tested.

use std::array;

use super::claim::Claim;
use super::field::{Element, invert_all};
use super::point::{Affine, Jacobian, add_with_common_z, y_squared};
use super::scalar::{self, NAF_MAGNITUDES, SIGNED_BITS};
use super::{Hint, generator};

/// Returns the hint of each claim that is proven valid. `None` means that the claim is invalid, or
/// an exceptional case for these formulas.
pub(super) fn prove(claims: &[&Claim]) -> Vec<Option<Hint>> {
    // Compute u₁·G and u₂·Q.
    let u1: Vec<_> = claims.iter().map(|claim| claim.u1).collect();
    let generator_parts = generator::multiples(&u1);
    let key_parts: Vec<_> =
        claims.iter().map(|claim| multiply_key(claim).unwrap_or(Jacobian::INFINITY)).collect();

    // Convert u₂·Q to affine coordinates, up to the unknown y(Q).
    let mut inverses: Vec<_> = claims
        .iter()
        .zip(&key_parts)
        .map(|(claim, part)| part.z * y_squared(claim.key_x))
        .collect();
    invert_all(&mut inverses);
    let sums: Vec<_> = (0..claims.len())
        .map(|i| Sum::new(claims[i], generator_parts[i]?, &key_parts[i], inverses[i]))
        .collect();

    // Solve for y(Q), and test the solution.
    let mut inverses: Vec<_> =
        sums.iter().map(|sum| sum.as_ref().map_or([Element::ZERO; 2], Sum::denominators)).collect();
    invert_all(inverses.as_flattened_mut());
    sums.into_iter().zip(inverses).map(|(sum, inverses)| sum?.prove(inverses)).collect()
}

/// Returns u₂·Q in Jacobian coordinates, except that z lacks the unknown factor y(Q).
fn multiply_key(claim: &Claim) -> Option<Jacobian> {
    let digits = scalar::split(&claim.u2)?.map(scalar::non_adjacent_form);
    // Q scaled by y(Q) is (x·y², y⁴), which only needs y².
    let square = y_squared(claim.key_x);
    let (table, table_z) = odd_multiples(Affine { x: claim.key_x * square, y: square.square() });
    let tables = [table, table.map(Affine::endomorphism)];

    let mut product = Jacobian::INFINITY;
    for position in (0..SIGNED_BITS).rev() {
        if !product.is_infinity() {
            product.double();
        }
        for (digits, table) in digits.iter().zip(&tables) {
            let digit = digits[position];
            if digit != 0 {
                let multiple = &table[usize::from(digit.unsigned_abs() / 2)];
                product.add(&multiple.negate_if(digit < 0));
            }
        }
    }
    product.z = product.z * table_z;
    Some(product)
}

/// Returns 1, 3, …, 15 times `point` with a common z coordinate, and that z. They can be added as
/// affine points if the z of the result is multiplied by it.
fn odd_multiples(point: Affine) -> ([Affine; NAF_MAGNITUDES], Element) {
    let mut double = Jacobian::from(point);
    double.double();
    let mut step = double.without_z();
    let mut table = [point.scale(double.z); NAF_MAGNITUDES];
    // `factors[i]` is the z of entry i + 1 divided by the z of entry i.
    let factors: [_; NAF_MAGNITUDES - 1] = array::from_fn(|i| {
        let factor;
        (table[i + 1], step, factor) = add_with_common_z(&step, &table[i]);
        factor
    });

    // Scale the earlier entries to the z of the last one.
    let mut growth = Element::ONE;
    for (entry, factor) in table.iter_mut().zip(factors).rev() {
        growth = growth * factor;
        *entry = entry.scale(growth);
    }
    (table, double.z * growth)
}

/// The last addition, R = u₁·G + u₂·Q, of two finite points with different x coordinates.
struct Sum<'a> {
    claim: &'a Claim,
    /// u₁·G.
    generator_part: Affine,
    /// x(u₂·Q).
    x: Element,
    /// y(u₂·Q) / y(Q).
    ratio: Element,
}

impl<'a> Sum<'a> {
    /// `key_part` comes from [`multiply_key`], and `inverse` is 1 / (z · y(Q)²).
    fn new(
        claim: &'a Claim,
        generator_part: Affine,
        key_part: &Jacobian,
        inverse: Element,
    ) -> Option<Self> {
        let square = y_squared(claim.key_x);
        let scaled = key_part.without_z().scale(inverse);
        let x = scaled.x * square;
        let ratio = scaled.y * square;
        (!key_part.is_infinity() && x != generator_part.x).then_some(Self {
            claim,
            generator_part,
            x,
            ratio,
        })
    }

    /// Returns the two values that `prove` divides by, so that the caller can invert those of all
    /// signatures together: one to solve for y(Q), and one for the slope of the addition.
    fn denominators(&self) -> [Element; 2] {
        [self.ratio * self.generator_part.y, self.x - self.generator_part.x]
    }

    /// Finishes the verification, given the inverses of the [denominators](Self::denominators).
    fn prove(self, [inverse_product, inverse_dx]: [Element; 2]) -> Option<Hint> {
        let Self { claim, generator_part, x, ratio } = self;
        // With u₁·G = (x₁, y₁), x(R) = r means (ratio·y(Q) − y₁)² = (r + x + x₁)·(x − x₁)², which is
        // linear in y(Q) because y(Q)² is known. Soundness does not rest on this solution, because
        // the key and the nonce are both checked afterwards.
        let left = y_squared(claim.key_x) * ratio.square() + generator_part.y.square();
        let right = (claim.nonce_x + x + generator_part.x) * (x - generator_part.x).square();
        let key = claim.key_with(((left - right) * inverse_product).half())?;

        let key_part = Affine { x, y: ratio * key.y };
        let slope = (key_part.y - generator_part.y) * inverse_dx;
        let nonce = generator_part.add_along(&key_part, slope);
        (nonce.x == claim.nonce_x).then(|| Hint::from_bytes((nonce.y + key.y).to_bytes()))
    }
}
