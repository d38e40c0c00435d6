//! Access to the fast paths and their arithmetic for the fuzz target `signatures`.

use super::claim::Claim;
use super::field::{Element, invert_all, to_limbs};
use super::point::{Affine, to_affine};
pub use super::{Hint, SignatureCheck, verify_many};
use super::{batch, pippenger};

/// Returns whether one batch accepts all the checks, however few they are.
pub fn batch_accepts(checks: &[SignatureCheck]) -> bool {
    let claims = Claim::parse_all(checks);
    let (equations, _) = batch::decode(&claims, checks);
    equations.len() == checks.len() && batch::all_hold(&equations)
}

/// Returns a + b, a − b, a · b, a², −a, a / 2 and 1 / a modulo p, for any 256-bit integers.
pub fn field_operations(a: &[u8; 32], b: &[u8; 32]) -> [[u8; 32]; 7] {
    let a = Element(to_limbs(a));
    let b = Element(to_limbs(b));
    let mut inverses = [b, a];
    invert_all(&mut inverses);
    let [_, a_inverse] = inverses;
    [a + b, a - b, a * b, a.square(), -a, a.half(), a_inverse].map(Element::to_bytes)
}

/// Returns Σ scalar · (x, y) for points on the curve, or `None` for infinity.
pub fn linear_combination(terms: &[(u128, [[u8; 32]; 2])]) -> Option<[[u8; 32]; 2]> {
    let parse = |(scalar, point): &(u128, [[u8; 32]; 2])| {
        let [x, y] = point.map(|bytes| Element(to_limbs(&bytes)));
        (*scalar, Affine { x, y })
    };
    let (scalars, points): (Vec<_>, Vec<_>) = terms.iter().map(parse).unzip();
    let sum = pippenger::linear_combination(&points, &scalars);
    let Affine { x, y } = to_affine(&[sum])[0];
    (!sum.is_infinity()).then(|| [x.to_bytes(), y.to_bytes()])
}
