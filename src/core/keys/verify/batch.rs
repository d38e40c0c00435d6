//! Randomised batch verification of signatures that come with hints.
//!
//! Notation: G is the generator, Q the public key, (r, s) the signature and R its nonce point. The
//! scalars are u₁ = digest / s and u₂ = r / s. A *claim* holds these values for one signature, but
//! only the x coordinates of Q and R. A *hint* is the untrusted value y(R) + y(Q), modulo the
//! field's prime p.
//!
//! A hint yields the points Q and R. A signature is then valid if u₁·G + u₂·Q − R is infinity, and
//! one random linear combination tests this for all signatures at once.

use std::collections::HashMap;

use k256::Scalar;

use super::claim::Claim;
use super::field::{Element, invert_all};
use super::pippenger::linear_combination;
use super::point::{Affine, y_squared};
use super::{SignatureCheck, scalar};

/// A claim with its points, which are both on the curve.
#[derive(Debug)]
pub(super) struct Equation<'a> {
    claim: &'a Claim,
    key: Affine,
    nonce: Affine,
}

impl<'a> Equation<'a> {
    pub(super) fn claim(&self) -> &'a Claim {
        self.claim
    }
}

/// The terms of a linear combination.
struct Terms {
    points: Vec<Affine>,
    scalars: Vec<u128>,
}

impl Terms {
    fn with_capacity(capacity: usize) -> Self {
        Self { points: Vec::with_capacity(capacity), scalars: Vec::with_capacity(capacity) }
    }

    fn push(&mut self, point: Affine, scalar: u128) {
        self.points.push(point);
        self.scalars.push(scalar);
    }

    /// Adds a term with a 256-bit scalar as two terms with 128-bit scalars (the GLV decomposition).
    /// Returns `None` if the scalar cannot be split.
    fn push_split(&mut self, point: Affine, scalar: &Scalar) -> Option<()> {
        let halves = scalar::split(scalar)?;
        for (point, half) in [point, point.endomorphism()].into_iter().zip(halves) {
            self.push(point.negate_if(half.is_negative), half.magnitude);
        }
        Some(())
    }
}

/// Decodes the hints. Returns the equations, and the claims whose hints are missing or malformed.
pub(super) fn decode<'a>(
    claims: &'a [Claim],
    checks: &[SignatureCheck],
) -> (Vec<Equation<'a>>, Vec<&'a Claim>) {
    // Zero stands for a hint that is missing or not below p.
    let hints: Vec<_> = claims
        .iter()
        .map(|claim| checks[claim.index].hint.to_bytes())
        .map(|bytes| Element::from_bytes(&bytes).unwrap_or(Element::ZERO))
        .collect();
    if hints.iter().all(|hint| hint.is_zero()) {
        return (Vec::new(), claims.iter().collect());
    }
    let mut inverses = hints.clone();
    invert_all(&mut inverses);

    let mut equations = Vec::with_capacity(claims.len());
    let mut unhinted = Vec::new();
    for ((claim, hint), inverse) in claims.iter().zip(hints).zip(inverses) {
        match to_equation(claim, hint, inverse) {
            Some(equation) => equations.push(equation),
            None => unhinted.push(claim),
        }
    }
    (equations, unhinted)
}

/// Recovers Q and R from a hint and its inverse. Returns `None` if either point is invalid.
fn to_equation(claim: &Claim, hint: Element, inverse: Element) -> Option<Equation<'_>> {
    if hint.is_zero() {
        return None;
    }
    // The hint is y(R) + y(Q), and the curve equation gives y(R)² − y(Q)².
    let difference = (y_squared(claim.nonce_x) - y_squared(claim.key_x)) * inverse;
    let key = claim.key_with((hint - difference).half())?;
    let nonce = Affine { x: claim.nonce_x, y: hint - key.y };
    nonce.is_on_curve().then_some(Equation { claim, key, nonce })
}

/// Returns whether all equations hold. A false one goes unnoticed with a probability of at most
/// 2^-128. The result is also `false` if the operating system provides no randomness.
pub(super) fn all_hold(equations: &[Equation]) -> bool {
    let Some(randomisers) = draw_randomisers(equations.len()) else {
        return false;
    };
    combination_is_infinity(equations, &randomisers) == Some(true)
}

/// Draws randomisers from the operating system. An attacker who predicts them can make two invalid
/// signatures cancel.
pub(super) fn draw_randomisers(count: usize) -> Option<Vec<u128>> {
    let mut random = vec![[0; 16]; count];
    getrandom::fill(random.as_flattened_mut()).ok()?;
    Some(random.into_iter().map(u128::from_le_bytes).collect())
}

/// Returns whether Σ aᵢ·(u₁·G + u₂·Q − R) is infinity for the randomisers aᵢ, or `None` if
/// [`scalar::split`] fails.
pub(super) fn combination_is_infinity(
    equations: &[Equation],
    randomisers: &[u128],
) -> Option<bool> {
    assert_eq!(equations.len(), randomisers.len());
    // Each R has one term. Each Q has two, and so has G.
    let mut terms = Terms::with_capacity(3 * equations.len() + 2);
    let mut generator_factor = Scalar::ZERO;
    // A key that signs several times, as a miner's does, needs only one term.
    let mut keys = HashMap::with_capacity(equations.len());
    for (Equation { claim, key, nonce }, randomiser) in equations.iter().zip(randomisers) {
        let factor = Scalar::from(*randomiser);
        generator_factor += factor * claim.u1;
        let compressed_key = (key.x.to_bytes(), key.y.is_odd());
        let (_, key_factor) = keys.entry(compressed_key).or_insert((key, Scalar::ZERO));
        *key_factor += factor * claim.u2;
        terms.push(nonce.negate_if(true), *randomiser);
    }
    for (key, factor) in keys.into_values() {
        terms.push_split(*key, &factor)?;
    }
    terms.push_split(Affine::GENERATOR, &generator_factor)?;
    Some(linear_combination(&terms.points, &terms.scalars).is_infinity())
}
