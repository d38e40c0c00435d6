//! The values of a signature check that both fast paths need, parsed and within range.
//!
//! The fast paths are ECDSA verification with hints (`batch`) and without (`lockstep`). G is the
//! generator, Q the public key, (r, s) the signature and R its nonce point. p is the field's prime,
//! and n the order of the group.

use k256::elliptic_curve::ops::Reduce;
use k256::{FieldBytes, Scalar};

use super::field::Element;
use super::point::Affine;
use super::{SignatureCheck, scalar};
use crate::keys::secp::{EVEN_Y_PREFIX, ODD_Y_PREFIX};

/// The claim that R = u₁·G + u₂·Q has the x coordinate r, where u₁ = digest / s and u₂ = r / s.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    /// Position of the check in the caller's slice.
    pub(super) index: usize,
    /// x(Q). It has not been checked that the curve has a point with this x coordinate.
    pub(super) key_x: Element,
    /// Whether y(Q) is odd, according to the prefix of the compressed key.
    key_is_odd: bool,
    /// r as a field element. The rare valid signature with x(R) = r + n is left to k256.
    pub(super) nonce_x: Element,
    /// The factor of G: digest / s modulo n.
    pub(super) u1: Scalar,
    /// The factor of Q: r / s modulo n.
    pub(super) u2: Scalar,
}

impl Claim {
    /// Returns the claims of the checks whose key has a compressed prefix and an x below p.
    pub(super) fn parse_all(checks: &[SignatureCheck]) -> Vec<Self> {
        // The type `Signature` guarantees 0 < r < n and 0 < s < n / 2.
        let s_values: Vec<_> = checks.iter().map(|check| check.signature.s()).collect();
        let s_inverses = scalar::inverses(&s_values);
        let mut claims = Vec::with_capacity(checks.len());
        for (index, check) in checks.iter().enumerate() {
            if let Some(claim) = Self::parse(index, check, s_inverses[index]) {
                claims.push(claim);
            }
        }
        claims
    }

    #[inline]
    fn parse(index: usize, check: &SignatureCheck, s_inverse: Scalar) -> Option<Self> {
        let [prefix @ (EVEN_Y_PREFIX | ODD_Y_PREFIX), x @ ..] = &check.key else {
            return None;
        };
        let r = check.signature.r();
        Some(Self {
            index,
            key_x: Element::from_bytes(x)?,
            key_is_odd: *prefix == ODD_Y_PREFIX,
            nonce_x: Element::from_bytes(&r.to_bytes().into())?,
            u1: Scalar::reduce(&FieldBytes::from(check.digest)) * s_inverse,
            u2: r * s_inverse,
        })
    }

    /// Returns Q if `y` is its y coordinate. Without the parity test, a signature for −Q would pass.
    pub(super) fn key_with(&self, y: Element) -> Option<Affine> {
        let key = Affine { x: self.key_x, y };
        (key.is_on_curve() && y.is_odd() == self.key_is_odd).then_some(key)
    }
}
