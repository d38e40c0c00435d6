//! Points in affine and Jacobian coordinates.
//!
//! The formulas hold on every curve y² = x³ + b, because they never use b. They therefore cannot
//! notice a point that is not on secp256k1: callers must check [`Affine::is_on_curve`].

use std::hint::select_unpredictable;

use super::field::{Element, invert_all};

/// A cube root of unity modulo the field's prime p. Multiplying a point's x by it has the same
/// effect as multiplying the point by the scalar λ, a cube root of unity modulo the group order.
const BETA: Element = Element([
    0xc139_6c28_7195_01ee,
    0x9cf0_4975_12f5_8995,
    0x6e64_479e_ac34_34e9,
    0x7ae9_6a2b_657c_0710,
]);

/// A point other than the point at infinity.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Affine {
    pub(super) x: Element,
    pub(super) y: Element,
}

/// The point (x/z², y/z³), or the point at infinity if z is zero.
#[derive(Clone, Copy, Debug)]
pub(super) struct Jacobian {
    pub(super) x: Element,
    pub(super) y: Element,
    pub(super) z: Element,
}

/// Returns x³ + 7. This is never zero, because the curve has no point of order 2.
pub(super) fn y_squared(x: Element) -> Element {
    x.square() * x + Element([7, 0, 0, 0])
}

impl Affine {
    /// The generator G (SEC 2, section 2.4.1).
    pub(super) const GENERATOR: Self = Self {
        x: Element([
            0x59f2_815b_16f8_1798,
            0x029b_fcdb_2dce_28d9,
            0x55a0_6295_ce87_0b07,
            0x79be_667e_f9dc_bbac,
        ]),
        y: Element([
            0x9c47_d08f_fb10_d4b8,
            0xfd17_b448_a685_5419,
            0x5da4_fbfc_0e11_08a8,
            0x483a_da77_26a3_c465,
        ]),
    };

    pub(super) fn is_on_curve(&self) -> bool {
        self.y.square() == y_squared(self.x)
    }

    #[inline(always)]
    pub(super) fn negate_if(self, condition: bool) -> Self {
        // Selecting a whole element would pass it through memory, which stalls the next load.
        let Element(negated) = -self.y;
        let Element(original) = self.y;
        let limb = |i: usize| select_unpredictable(condition, negated[i], original[i]);
        let y = Element([limb(0), limb(1), limb(2), limb(3)]);
        Self { y, ..self }
    }

    /// Multiplies the point by λ.
    #[inline]
    pub(super) fn endomorphism(self) -> Self {
        Self { x: self.x * BETA, ..self }
    }

    /// Returns (x·factor², y·factor³).
    #[inline]
    pub(super) fn scale(self, factor: Element) -> Self {
        let square = factor.square();
        Self { x: self.x * square, y: self.y * square * factor }
    }

    /// Adds `other`, given the slope of the line through both points.
    #[inline(always)]
    pub(super) fn add_along(&self, other: &Self, slope: Element) -> Self {
        let x = slope.square() - self.x - other.x;
        let y = slope * (self.x - x) - self.y;
        Self { x, y }
    }
}

impl From<Affine> for Jacobian {
    #[inline]
    fn from(Affine { x, y }: Affine) -> Self {
        Self { x, y, z: Element::ONE }
    }
}

impl Jacobian {
    pub(super) const INFINITY: Self = Self { x: Element::ZERO, y: Element::ZERO, z: Element::ZERO };

    #[inline]
    pub(super) fn is_infinity(&self) -> bool {
        self.z.is_zero()
    }

    /// Returns x and y: the point as it appears on the isomorphic curve scaled by z.
    #[inline]
    pub(super) fn without_z(&self) -> Affine {
        let Self { x, y, .. } = *self;
        Affine { x, y }
    }

    /// Doubles any point.
    pub(super) fn double(&mut self) {
        let Self { x, y, z } = *self;
        let xx = x.square();
        let yy = y.square();
        // The tangent's slope is this divided by the new z.
        let slope = xx + xx.half();
        let xyy = x * yy;
        self.z = y * z;
        self.x = slope.square() - xyy - xyy;
        self.y = slope * (xyy - self.x) - yy.square();
    }

    /// Adds to any point, including an equal or opposite one.
    pub(super) fn add(&mut self, other: &Affine) {
        if self.is_infinity() {
            *self = (*other).into();
            return;
        }
        let this = self.without_z();
        let other = other.scale(self.z);
        if this == other {
            self.double();
            return;
        }
        // For opposite points the factor is zero, which yields infinity.
        let (Affine { x, y }, _, factor) = add_with_common_z(&this, &other);
        *self = Self { x, y, z: self.z * factor };
    }
}

/// Adds two distinct points that share a z coordinate (Meloni's addition). Returns the sum, `p`
/// with the z of the sum, and the factor by which z grew.
#[inline(always)]
pub(super) fn add_with_common_z(p: &Affine, q: &Affine) -> (Affine, Affine, Element) {
    let dx = q.x - p.x;
    let dy = q.y - p.y;
    let square = dx.square();
    let px = p.x * square;
    let qx = q.x * square;
    let p = Affine { x: px, y: p.y * (qx - px) };
    let x = dy.square() - px - qx;
    let y = dy * (px - x) - p.y;
    (Affine { x, y }, p, dx)
}

/// Converts points other than infinity with one shared inversion.
pub(super) fn to_affine(points: &[Jacobian]) -> Vec<Affine> {
    let mut inverses: Vec<_> = points.iter().map(|point| point.z).collect();
    invert_all(&mut inverses);
    points.iter().zip(inverses).map(|(point, inverse)| point.without_z().scale(inverse)).collect()
}
