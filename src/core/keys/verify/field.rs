//! Arithmetic modulo secp256k1's prime p = 2^256 − 2^32 − 977, on four 64-bit limbs.
//!
//! Every 256-bit value is a valid operand, so unlike in libsecp256k1, callers need not track how
//! far a value is from being reduced. Nothing here runs in constant time: it must never see a
//! secret key.
//!
//! Release builds check overflow and do not inline across codegen units, hence the carrying and
//! wrapping operations and the `inline` attributes.

use std::array;
use std::ops::{Add, Mul, Neg, Sub};

/// A 256-bit integer, least significant limb first.
pub(super) type Limbs = [u64; 4];

/// 2^256 mod p.
const WRAP: u64 = (1 << 32) + 977;

/// The modulus p.
const P: Limbs = [WRAP.wrapping_neg(), u64::MAX, u64::MAX, u64::MAX];

/// A residue modulo p. The limbs may exceed p; comparison and encoding reduce them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Element(pub(super) Limbs);

impl Element {
    pub(super) const ZERO: Self = Self([0; 4]);
    pub(super) const ONE: Self = Self([1, 0, 0, 0]);

    /// Parses a big-endian integer, or returns `None` if it is not below p.
    pub(super) fn from_bytes(bytes: &[u8; 32]) -> Option<Self> {
        let element = Self(to_limbs(bytes));
        (element.reduced() == element.0).then_some(element)
    }

    /// Returns the big-endian encoding of the representative below p.
    pub(super) fn to_bytes(self) -> [u8; 32] {
        let mut bytes = [0; 32];
        for (chunk, limb) in bytes.rchunks_exact_mut(8).zip(self.reduced()) {
            chunk.copy_from_slice(&limb.to_be_bytes());
        }
        bytes
    }

    /// Returns the representative below p.
    #[inline]
    fn reduced(self) -> Limbs {
        let (difference, is_below_p) = sub_limbs(self.0, P);
        if is_below_p { self.0 } else { difference }
    }

    #[inline(always)]
    pub(super) fn is_zero(self) -> bool {
        // Zero is represented by 0 or by p. The lowest limb alone rules out almost every other value.
        (self.0[0] == 0 || self.0[0] == P[0]) && self.reduced() == [0; 4]
    }

    pub(super) fn is_odd(self) -> bool {
        self.reduced()[0] & 1 == 1
    }

    /// Divides by 2 modulo p.
    #[inline(always)]
    pub(super) fn half(self) -> Self {
        // Adding p makes an odd value even.
        let mask = (self.0[0] & 1).wrapping_neg();
        let ([a, b, c, d], carry) = add_limbs(self.0, [P[0] & mask, mask, mask, mask]);
        let shift = |low: u64, high: u64| (low >> 1) | (high << 63);
        Self([shift(a, b), shift(b, c), shift(c, d), shift(d, carry.into())])
    }

    #[inline(always)]
    pub(super) fn square(self) -> Self {
        let [a, b, c, d] = self.0;
        // The six products of different limbs, which count twice.
        let (t1, carry) = a.carrying_mul(b, 0);
        let (t2, carry) = a.carrying_mul(c, carry);
        let (t3, t4) = a.carrying_mul(d, carry);
        let (t3, carry) = b.carrying_mul(c, t3);
        let (t4, t5) = b.carrying_mul_add(d, t4, carry);
        let (t5, t6) = c.carrying_mul(d, t5);
        let mixed = [0, t1, t2, t3, t4, t5, t6, 0];
        let mut squares = [0; 8];
        for i in 0..4 {
            (squares[2 * i], squares[2 * i + 1]) = self.0[i].carrying_mul(self.0[i], 0);
        }
        // The square is below 2^512, so neither sum carries.
        let (doubled, _) = add_limbs(mixed, mixed);
        let (wide, _) = add_limbs(doubled, squares);
        Self::from_wide(wide)
    }

    /// Reduces a 512-bit integer by replacing 2^256 with `WRAP`, twice.
    #[inline(always)]
    fn from_wide([a, b, c, d, e, f, g, h]: [u64; 8]) -> Self {
        let [a, b, c, d, top] = mul_add_row([a, b, c, d], [e, f, g, h], WRAP);
        let (low, high) = top.carrying_mul(WRAP, 0);
        let ([a, b], carry) = add_limbs([a, b], [low, high]);
        if carry {
            return Self([a, b, c, d]).add_slowly([0, 0, 1, 0]);
        }
        Self([a, b, c, d])
    }

    /// Adds with full carry propagation. The operators use it for carries that random operands
    /// cause with a probability of 2^-31 or less.
    #[inline(always)]
    fn add_slowly(self, small: Limbs) -> Self {
        std::hint::cold_path();
        let (sum, carry) = add_limbs(self.0, small);
        // After a carry the sum is below `small`, so this cannot carry again.
        let (sum, _) = add_limbs(sum, [wrap_if(carry), 0, 0, 0]);
        Self(sum)
    }

    /// Subtracts with full borrow propagation, for borrows as rare as the carries of
    /// [`Self::add_slowly`].
    #[inline(always)]
    fn sub_slowly(self, small: Limbs) -> Self {
        std::hint::cold_path();
        let (difference, borrow) = sub_limbs(self.0, small);
        let (difference, _) = sub_limbs(difference, [wrap_if(borrow), 0, 0, 0]);
        Self(difference)
    }

    /// Returns the inverse of a nonzero element, as its power p − 2.
    fn invert(self) -> Self {
        // `xN` is the power 2^N − 1, whose exponent is N ones.
        let x2 = self.append(1, self);
        let x3 = x2.append(1, self);
        let x11 = x3.append(3, x3).append(3, x3).append(2, x2);
        let x22 = x11.append(11, x11);
        let x44 = x22.append(22, x22);
        let x88 = x44.append(44, x44);
        let x223 = x88.append(88, x88).append(44, x44).append(3, x3);
        // In binary, p − 2 is 223 ones, a zero, 22 ones and 00001 011 01.
        x223.append(23, x22).append(5, self).append(3, x2).append(2, self)
    }

    /// Returns `self`^(2^`bits`) · `low`. For two powers of the same base, this shifts the exponent
    /// of `self` left by `bits` and adds the exponent of `low`.
    fn append(self, bits: u32, low: Self) -> Self {
        (0..bits).fold(self, |power, _| power.square()) * low
    }
}

impl PartialEq for Element {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        (*self - *other).is_zero()
    }
}

impl Add for Element {
    type Output = Self;

    #[inline(always)]
    fn add(self, other: Self) -> Self {
        let ([a, b, c, d], carry) = add_limbs(self.0, other.0);
        let (a, carry) = a.overflowing_add(wrap_if(carry));
        if carry {
            return Self([a, b, c, d]).add_slowly([0, 1, 0, 0]);
        }
        Self([a, b, c, d])
    }
}

impl Sub for Element {
    type Output = Self;

    #[inline(always)]
    fn sub(self, other: Self) -> Self {
        let ([a, b, c, d], borrow) = sub_limbs(self.0, other.0);
        let (a, borrow) = a.overflowing_sub(wrap_if(borrow));
        if borrow {
            return Self([a, b, c, d]).sub_slowly([0, 1, 0, 0]);
        }
        Self([a, b, c, d])
    }
}

impl Neg for Element {
    type Output = Self;

    #[inline(always)]
    fn neg(self) -> Self {
        Self(P) - self
    }
}

impl Mul for Element {
    type Output = Self;

    #[inline(always)]
    fn mul(self, other: Self) -> Self {
        Self::from_wide(mul_limbs(self.0, other.0))
    }
}

/// Replaces each value by its inverse, for one inversion in all and three multiplications each
/// (Montgomery's trick). A zero stays zero and does not affect the others.
pub(super) fn invert_all(values: &mut [Element]) {
    let mut product = Element::ONE;
    let mut prefix_products = vec![product; values.len()];
    for (value, prefix_product) in values.iter().zip(&mut prefix_products) {
        if !value.is_zero() {
            *prefix_product = product;
            product = product * *value;
        }
    }
    let mut inverse = product.invert();
    for (value, prefix_product) in values.iter_mut().zip(&prefix_products).rev() {
        if !value.is_zero() {
            let value_inverse = inverse * *prefix_product;
            inverse = inverse * *value;
            *value = value_inverse;
        }
    }
}

/// Parses a big-endian integer.
#[inline]
pub(super) fn to_limbs(bytes: &[u8; 32]) -> Limbs {
    let (chunks, _) = bytes.as_chunks();
    array::from_fn(|i| u64::from_be_bytes(chunks[3 - i]))
}

/// Returns the 512-bit product.
#[inline(always)]
pub(super) fn mul_limbs(x: Limbs, y: Limbs) -> [u64; 8] {
    let [a, b, c, d, e] = mul_row(x, y[0]);
    let [b, c, d, e, f] = mul_add_row([b, c, d, e], x, y[1]);
    let [c, d, e, f, g] = mul_add_row([c, d, e, f], x, y[2]);
    let [d, e, f, g, h] = mul_add_row([d, e, f, g], x, y[3]);
    [a, b, c, d, e, f, g, h]
}

/// Returns `x · factor`.
#[inline(always)]
fn mul_row(x: Limbs, factor: u64) -> [u64; 5] {
    let mut low = [0; 5];
    let mut high = [0; 5];
    for i in 0..4 {
        (low[i], high[i + 1]) = x[i].carrying_mul(factor, 0);
    }
    let (product, _) = add_limbs(low, high);
    product
}

/// Returns `x · factor` plus the first argument. The result is below 2^320.
#[inline(always)]
fn mul_add_row([a, b, c, d]: Limbs, x: Limbs, factor: u64) -> [u64; 5] {
    let (total, _) = add_limbs(mul_row(x, factor), [a, b, c, d, 0]);
    total
}

/// Returns the wrapped sum and the carry.
#[inline(always)]
fn add_limbs<const N: usize>(mut x: [u64; N], y: [u64; N]) -> ([u64; N], bool) {
    let mut carry = false;
    for i in 0..N {
        (x[i], carry) = carrying_add(x[i], y[i], carry);
    }
    (x, carry)
}

/// Returns the wrapped difference and the borrow.
#[inline(always)]
fn sub_limbs(mut x: Limbs, y: Limbs) -> (Limbs, bool) {
    let mut borrow = false;
    for i in 0..4 {
        (x[i], borrow) = borrowing_sub(x[i], y[i], borrow);
    }
    (x, borrow)
}

/// Like `u64::carrying_add`. On x86-64 this uses the intrinsic, because the compiler breaks up
/// carry chains of the portable operation.
#[inline(always)]
fn carrying_add(x: u64, y: u64, carry: bool) -> (u64, bool) {
    cfg_select! {
        target_arch = "x86_64" => {
            let mut sum = 0;
            let carry = std::arch::x86_64::_addcarry_u64(carry.into(), x, y, &mut sum);
            (sum, carry != 0)
        }
        _ => {
            x.carrying_add(y, carry)
        }
    }
}

#[inline(always)]
fn borrowing_sub(x: u64, y: u64, borrow: bool) -> (u64, bool) {
    cfg_select! {
        target_arch = "x86_64" => {
            let mut difference = 0;
            let borrow = std::arch::x86_64::_subborrow_u64(borrow.into(), x, y, &mut difference);
            (difference, borrow != 0)
        }
        _ => {
            x.borrowing_sub(y, borrow)
        }
    }
}

/// Returns `WRAP` or zero without a branch, which would be unpredictable.
#[inline(always)]
fn wrap_if(condition: bool) -> u64 {
    std::hint::select_unpredictable(condition, WRAP, 0)
}
