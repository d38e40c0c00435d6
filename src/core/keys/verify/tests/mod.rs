//! Tests of the fast paths, with k256 as the reference. This file builds the inputs.

mod arithmetic;
mod signatures;
mod wycheproof;

use k256::ecdsa::Signature as EcdsaSignature;
use k256::elliptic_curve::hazmat::FieldArithmetic;
use k256::elliptic_curve::ops::Reduce;
use k256::elliptic_curve::point::AffineCoordinates;
use k256::{AffinePoint, FieldBytes, ProjectivePoint, Scalar, Secp256k1};

use super::{Hint, MIN_HINTED_BATCH, Signature, SignatureCheck, scalar};
use crate::primitives::sha256;

type K256Element = <Secp256k1 as FieldArithmetic>::FieldElement;

/// Returns a scalar that looks random.
fn arbitrary(seed: usize) -> Scalar {
    Scalar::reduce(&FieldBytes::from(sha256(&seed.to_le_bytes())))
}

fn lambda() -> Scalar {
    Scalar::reduce(&scalar::LAMBDA)
}

fn times_g(k: Scalar) -> AffinePoint {
    ProjectivePoint::mul_by_generator(&k).to_affine()
}

/// Returns a valid check whose verification computes ±(u₁·G + u₂·Q), with its correct hint.
fn signed_with(secret: Scalar, u1: Scalar, u2: Scalar) -> SignatureCheck {
    let r = Scalar::reduce(&times_g(u1 + u2 * secret).x());
    let check = forged_with(secret, u1, u2, r);
    let hint = hint_with_signs(&check, false, false);
    SignatureCheck { hint, ..check }
}

/// Like [`signed_with`], but for any r and without a hint.
fn forged_with(secret: Scalar, u1: Scalar, u2: Scalar, r: Scalar) -> SignatureCheck {
    let point = times_g(secret);
    let mut key = [2 + point.y_is_odd().unwrap_u8(); 33];
    key[1..].copy_from_slice(&point.x());
    let s = r * u2.invert_vartime().unwrap();
    let der = EcdsaSignature::from_scalars(r, s).unwrap().normalize_s().to_der();
    SignatureCheck {
        key,
        digest: (u1 * s).to_bytes().into(),
        signature: Signature::from_der_strict(der.as_bytes()).unwrap(),
        hint: Hint::NONE,
    }
}

/// Returns valid checks with distinct keys and correct hints.
fn ordinary(count: usize) -> Vec<SignatureCheck> {
    let check = |i| signed_with(arbitrary(3 * i), arbitrary(3 * i + 1), arbitrary(3 * i + 2));
    (0..count).map(check).collect()
}

/// Returns enough valid checks to form a batch by themselves.
fn neighbours() -> Vec<SignatureCheck> {
    ordinary(MIN_HINTED_BATCH)
}

fn without_hints(checks: &[SignatureCheck]) -> Vec<SignatureCheck> {
    let hint = Hint::NONE;
    checks.iter().map(|check| SignatureCheck { hint, ..*check }).collect()
}

fn key_point(check: &SignatureCheck) -> AffinePoint {
    *k256::PublicKey::from_sec1_bytes(&check.key).unwrap().as_affine()
}

/// Returns u₁·G + u₂·Q.
fn nonce_point(check: &SignatureCheck) -> AffinePoint {
    let r = check.signature.r();
    let s = check.signature.s();
    let digest = Scalar::reduce(&FieldBytes::from(check.digest));
    let inverse = s.invert_vartime().unwrap();
    (ProjectivePoint::mul_by_generator(&(digest * inverse)) + key_point(check) * (r * inverse))
        .to_affine()
}

/// Returns the hint for ±R and ±Q. Without negation it is the correct one, if the check is valid.
fn hint_with_signs(check: &SignatureCheck, negate_nonce: bool, negate_key: bool) -> Hint {
    let signed = |point: AffinePoint, negate| if negate { -point } else { point };
    hint_for(signed(nonce_point(check), negate_nonce), signed(key_point(check), negate_key))
}

fn hint_for(nonce: AffinePoint, key: AffinePoint) -> Hint {
    let y = |point: AffinePoint| K256Element::from_bytes(&point.y()).unwrap();
    Hint::from_bytes((y(nonce) + y(key)).to_bytes().into())
}
