//! The field, scalar and point arithmetic against k256, at the values where carries and special
//! cases occur.

use k256::elliptic_curve::ops::Reduce;
use k256::elliptic_curve::point::AffineCoordinates;
use k256::{AffinePoint, FieldBytes, Scalar};

use super::super::field::{Element, Limbs, invert_all};
use super::super::point::{Affine, Jacobian, to_affine};
use super::super::scalar::{self, Half, SIGNED_BITS};
use super::super::sums::{Summand, sum_all};
use super::super::{generator, pippenger};
use super::{K256Element, arbitrary, lambda, times_g};

const WRAP: u64 = (1 << 32) + 977;

/// Returns limbs around 0, p and 2^256, with every pattern of empty and full upper limbs.
fn extreme_limbs() -> Vec<Limbs> {
    let p = WRAP.wrapping_neg();
    let upper = [0, 1 << 63, u64::MAX];
    let mut all = Vec::new();
    for a in [0, 1, 2, WRAP - 1, WRAP, p - 1, p, p + 1, u64::MAX] {
        for i in 0..27 {
            all.push([a, upper[i % 3], upper[i / 3 % 3], upper[i / 9]]);
        }
    }
    all
}

fn reference(limbs: Limbs) -> K256Element {
    let radix = K256Element::from_u64(1 << 32).square();
    let push = |high: K256Element, limb: &u64| high * radix + K256Element::from_u64(*limb);
    limbs.iter().rev().fold(K256Element::ZERO, push).normalize()
}

#[track_caller]
fn assert_same(ours: Element, theirs: K256Element) {
    assert_eq!(ours.to_bytes()[..], theirs.to_bytes()[..], "{ours:x?}");
}

fn convert(point: AffinePoint) -> Option<Affine> {
    let [x, y] = [point.x(), point.y()].map(|bytes| Element::from_bytes(&bytes.into()).unwrap());
    (point != AffinePoint::IDENTITY).then_some(Affine { x, y })
}

fn finite(point: Jacobian) -> Option<Affine> {
    (!point.is_infinity()).then(|| to_affine(&[point])[0])
}

fn signed(k: i64) -> Scalar {
    let magnitude = Scalar::from(k.unsigned_abs());
    if k < 0 { -magnitude } else { magnitude }
}

fn extreme_integers() -> Vec<u128> {
    let patterns: [u128; 5] = [0, u128::MAX, u128::MAX / 3, u128::MAX / 31, u128::MAX / 255 * 128];
    let shifted =
        |shift: u32| patterns.map(|bits| [bits >> shift, bits << shift, bits ^ (1 << shift)]);
    (0..128).flat_map(shifted).flatten().collect()
}

fn extreme_scalars() -> Vec<Scalar> {
    let half = Scalar::from(2_u64).invert().unwrap();
    let mut all: Vec<_> = (0..100).map(arbitrary).collect();
    for k in [0, 1, 127, 128, 129, 255, 256, 1 << 127, u128::MAX].map(Scalar::from) {
        let l = lambda();
        for k in [k, k * l, k + l, k + half, k + half * l, k + half + half * l] {
            all.extend([k, -k]);
        }
    }
    all
}

#[test]
fn field_operations_match_k256_at_extreme_limbs() {
    let values: Vec<_> =
        extreme_limbs().into_iter().map(|limbs| (Element(limbs), reference(limbs))).collect();
    for &(a, x) in &values {
        assert_same(a, x);
        assert_same(-a, -x);
        assert_same(a.square(), x.square());
        assert_same(a.half() + a.half(), x);
        assert_eq!(a.is_zero(), bool::from(x.is_zero()));
        assert_eq!(a.is_odd(), bool::from(x.is_odd()));
        for &(b, y) in &values {
            assert_same(a + b, x + y);
            assert_same(a - b, x - y);
            assert_same(a * b, x * y);
            assert_eq!(a == b, x == y);
        }
    }
}

/// A product that is congruent to a value just above a power of two takes the rare last carry.
#[test]
fn products_with_extreme_results_match_k256() {
    for (seed, limbs) in extreme_limbs().into_iter().enumerate() {
        let result = reference(limbs);
        let x = K256Element::from_bytes(&arbitrary(seed).to_bytes()).unwrap();
        let ours = |x: K256Element| Element::from_bytes(&x.to_bytes().into()).unwrap();
        assert_same(ours(x) * ours(result * x.invert().unwrap()), result);
        if let Some(root) = result.sqrt().into_option() {
            assert_same(ours(root).square(), result);
        }
    }
}

#[test]
fn only_encodings_below_p_parse() {
    let mut bytes = (-Element::ONE).to_bytes();
    assert_eq!(Element::from_bytes(&bytes), Some(-Element::ONE));
    bytes[31] += 1;
    assert_eq!(Element::from_bytes(&bytes), None);
    assert_eq!(Element::from_bytes(&[0xff; 32]), None);
}

#[test]
fn zeros_do_not_spoil_a_shared_inversion() {
    let limbs = extreme_limbs();
    let mut inverses: Vec<_> = limbs.iter().copied().map(Element).collect();
    assert_eq!(inverses.iter().filter(|value| value.is_zero()).count(), 2);
    invert_all(&mut inverses);
    for (limbs, inverse) in limbs.into_iter().zip(inverses) {
        assert_same(inverse, reference(limbs).invert().unwrap_or(K256Element::ZERO));
    }
}

#[test]
fn constants_match_k256() {
    assert_eq!(convert(times_g(Scalar::ONE)), Some(Affine::GENERATOR));
    assert_eq!(convert(times_g(lambda())), Some(Affine::GENERATOR.endomorphism()));
}

#[test]
fn scalars_split_into_two_halves() {
    let value =
        |half: Half| Scalar::from(half.magnitude) * signed(if half.is_negative { -1 } else { 1 });
    for k in extreme_scalars() {
        let [k1, k2] = scalar::split(&k).unwrap().map(value);
        assert_eq!(k1 + k2 * lambda(), k);
    }
}

#[test]
fn signed_digits_add_up_to_their_integer() {
    for k in extreme_integers() {
        for width in 2..=13 {
            let starts = (0..SIGNED_BITS).step_by(width).rev();
            let sum = starts.fold(Scalar::ZERO, |sum, start| {
                let digit = scalar::window_digit(k, start, width);
                assert!(digit.abs() <= 1 << (width - 1));
                sum * signed(1 << width) + signed(digit.into())
            });
            assert_eq!(sum, Scalar::from(k), "{k:x} in windows of {width}");
        }
        let digits = scalar::non_adjacent_form(Half { magnitude: k, is_negative: true });
        assert!(digits.iter().all(|digit| *digit == 0 || (digit % 2 != 0 && digit.abs() <= 15)));
        let push = |sum: Scalar, digit: &i8| sum + sum + signed((*digit).into());
        assert_eq!(digits.iter().rev().fold(Scalar::ZERO, push), -Scalar::from(k));
    }
}

#[test]
fn every_table_entry_and_extreme_multiple_of_the_generator_matches_k256() {
    let mut scalars = extreme_scalars();
    // Between them, these use every entry of the first 32 rows.
    let repeated = |byte| Scalar::reduce(&FieldBytes::from([byte; 32]));
    scalars.extend((1..=128).map(repeated));
    scalars.extend((0..32).scan(signed(128), |k, _| Some(std::mem::replace(k, *k * signed(256)))));
    for (k, multiple) in scalars.iter().zip(generator::multiples(&scalars)) {
        assert_eq!(multiple, convert(times_g(*k)), "{k:?}");
        assert_eq!(generator::multiples(&[*k]), [multiple], "{k:?}");
    }
}

/// Every sequence of up to four of ±G, ±2G and −λ·G: equal points, opposite points, equal y
/// coordinates and infinity occur in every round.
#[test]
fn sums_handle_equal_points_opposite_points_and_infinity() {
    let logarithms = [signed(1), signed(2), lambda()];
    let points = logarithms.map(|k| convert(times_g(k)).unwrap());
    let choices = [(0, false), (0, true), (1, false), (1, true), (2, true)];
    let (mut summands, mut expected) = (Vec::new(), Vec::new());
    for length in 0..=4 {
        for sequence in 0..5_usize.pow(length) {
            let (mut logarithm, mut jacobian) = (Scalar::ZERO, Jacobian::INFINITY);
            for place in 0..length {
                let (point, is_negated) = choices[sequence / 5_usize.pow(place) % 5];
                summands.push(Summand::new(expected.len(), point, is_negated));
                jacobian.add(&points[point].negate_if(is_negated));
                logarithm += logarithms[point] * signed(if is_negated { -1 } else { 1 });
            }
            let sum = convert(times_g(logarithm));
            assert_eq!(finite(jacobian), sum);
            expected.push(sum);
        }
    }
    assert_eq!(sum_all(expected.len(), &points, &summands), expected);
}

#[test]
fn linear_combinations_match_k256() {
    let logarithms =
        [signed(1), signed(-1), signed(2), lambda(), arbitrary(0), -arbitrary(0), arbitrary(1)];
    let points = logarithms.map(|k| convert(times_g(k)).unwrap());
    let integers = extreme_integers();
    // The sizes select different window widths, and one or several windows per pass.
    for count in [0, 1, 2, 7, 30, 100, 400, 2000, 9000] {
        let scalars: Vec<_> = integers.iter().rev().copied().cycle().take(count).collect();
        let points: Vec<_> = points.into_iter().cycle().take(count).collect();
        let terms = scalars.iter().zip(logarithms.iter().cycle());
        let logarithm: Scalar = terms.map(|(scalar, k)| Scalar::from(*scalar) * k).sum();
        let expected = times_g(logarithm);
        let sum = pippenger::linear_combination(&points, &scalars);
        assert_eq!(finite(sum), convert(expected), "{count} terms");
    }
}
