//! Compares the fast paths of signature verification, and their arithmetic, with k256. The first
//! input byte selects the subject.
//!
//! Random bytes are never a valid signature, so the input describes how to build one: the secret
//! key, u₁ and u₂, a defect and a kind of hint. Scalars can repeat or derive from earlier ones,
//! which yields equal points, opposite points and infinity.

use k256::ecdsa::signature::hazmat::PrehashVerifier;
use k256::ecdsa::{Signature as EcdsaSignature, VerifyingKey};
use k256::elliptic_curve::hazmat::FieldArithmetic;
use k256::elliptic_curve::ops::Reduce;
use k256::elliptic_curve::point::AffineCoordinates;
use k256::elliptic_curve::{Field, PrimeField};
use k256::{AffinePoint, FieldBytes, ProjectivePoint, Scalar, Secp256k1, U256};
use quarry_core::keys::Signature;
use quarry_core::keys::fuzzing::{self, Hint, SignatureCheck};
use quarry_core::primitives::sha256;

type Element = <Secp256k1 as FieldArithmetic>::FieldElement;

/// The scalar that multiplies a point's x coordinate by a cube root of unity.
const LAMBDA: U256 =
    U256::from_be_hex("5363ad4cc05c30e0a5261c028812645a122e22ea20816678df02967c1b23bd72");

/// Most signatures or terms that one input describes. More would only slow the fuzzer down.
const MAX_ITEMS: usize = 12;

/// Runs one input.
pub fn run(data: &[u8]) {
    let mut input = Input { data, scalars: vec![Scalar::ONE] };
    match input.byte() % 4 {
        0 => field(&mut input),
        1 => linear_combination(&mut input),
        _ => signatures(&mut input),
    }
}

/// The rest of the input, which is followed by zeros, and the scalars read so far.
struct Input<'a> {
    data: &'a [u8],
    scalars: Vec<Scalar>,
}

impl Input<'_> {
    fn byte(&mut self) -> u8 {
        self.data.split_off_first().copied().unwrap_or_default()
    }

    fn bytes<const N: usize>(&mut self) -> [u8; N] {
        std::array::from_fn(|_| self.byte())
    }

    /// Returns 32 bytes whose limbs are often near zero, 2^64 or the lowest limb of p.
    fn limbs(&mut self) -> [u8; 32] {
        let limbs: [_; 4] = std::array::from_fn(|_| {
            let choice = self.byte();
            let base = match choice % 4 {
                0 => 0,
                1 => 0xffff_fffe_ffff_fc2f,
                2 => 1 << (self.byte() % 64),
                _ => return self.bytes(),
            };
            u64::wrapping_add_signed(base, i64::from(choice.cast_signed() >> 2)).to_be_bytes()
        });
        limbs.as_flattened().try_into().expect("four limbs have 32 bytes")
    }

    /// Returns an earlier scalar. Zero selects the latest.
    fn earlier(&mut self) -> Scalar {
        let age = usize::from(self.byte()) % self.scalars.len();
        self.scalars[self.scalars.len() - 1 - age]
    }

    fn scalar(&mut self) -> Scalar {
        let choice = self.byte();
        let mut scalar = match choice % 8 {
            0 => reduce(sha256(&[self.byte()])),
            1 => Scalar::from(u64::from(self.byte())),
            2 => Scalar::from(2_u64).pow_vartime([u64::from(self.byte())]),
            3 => reduce(self.limbs()),
            4 => self.earlier(),
            5 => self.earlier() + self.earlier(),
            6 => self.earlier() * self.earlier(),
            _ => self.earlier().invert_vartime().unwrap_or(Scalar::ZERO),
        };
        for (bit, factor) in
            [(8, -Scalar::ONE), (16, Scalar::reduce(&LAMBDA)), (32, Scalar::TWO_INV)]
        {
            if choice & bit != 0 {
                scalar *= factor;
            }
        }
        self.scalars.push(scalar);
        scalar
    }

    fn nonzero_scalar(&mut self) -> Scalar {
        or_one(self.scalar())
    }

    /// Calls `read` until the input ends.
    fn items<T>(&mut self, mut read: impl FnMut(&mut Self) -> T) -> Vec<T> {
        let next = || (!self.data.is_empty()).then(|| read(self));
        std::iter::from_fn(next).take(MAX_ITEMS).collect()
    }
}

fn reduce(bytes: [u8; 32]) -> Scalar {
    Scalar::reduce(&FieldBytes::from(bytes))
}

fn or_one(scalar: Scalar) -> Scalar {
    if scalar == Scalar::ZERO { Scalar::ONE } else { scalar }
}

fn times_g(scalar: Scalar) -> AffinePoint {
    ProjectivePoint::mul_by_generator(&scalar).to_affine()
}

fn coordinates(point: AffinePoint) -> [[u8; 32]; 2] {
    [point.x().into(), point.y().into()]
}

/// Reduces any 256-bit integer modulo p.
fn element(bytes: [u8; 32]) -> Element {
    let push =
        |high: Element, byte: u8| high * Element::from_u64(256) + Element::from_u64(byte.into());
    bytes.into_iter().fold(Element::ZERO, push).normalize()
}

fn field(input: &mut Input) {
    let (a, mut b) = (input.limbs(), input.limbs());
    let inverse = element(a).invert_vartime().unwrap_or(Element::ZERO);
    if input.byte() % 2 == 1 {
        // Makes the product extreme, instead of the factor.
        b = (element(b) * inverse).to_bytes().into();
    }
    let (x, y) = (element(a), element(b));
    let expected = [x + y, x - y, x * y, x.square(), -x, x * Element::TWO_INV, inverse];
    let expected = expected.map(|element| <[u8; 32]>::from(element.to_bytes()));
    assert_eq!(fuzzing::field_operations(&a, &b), expected);
}

/// Unlike a batch, this lets the fuzzer choose the scalars, and thereby the buckets.
fn linear_combination(input: &mut Input) {
    let mut logarithm = Scalar::ZERO;
    let terms = input.items(|input| {
        let secret = input.nonzero_scalar();
        let bytes: [u8; 32] = input.scalar().to_bytes().into();
        let factor = u128::from_be_bytes(*bytes.last_chunk().expect("32 bytes contain 16"));
        let copies = input.byte() % 8 + 1;
        logarithm += secret * Scalar::from(factor) * Scalar::from(u64::from(copies));
        vec![(factor, coordinates(times_g(secret))); copies.into()]
    });
    let expected = (logarithm != Scalar::ZERO).then(|| coordinates(times_g(logarithm)));
    assert_eq!(fuzzing::linear_combination(&terms.concat()), expected);
}

/// A check, and what k256 says about it.
#[derive(Clone, Copy)]
struct Case {
    check: SignatureCheck,
    /// The correct hint, or `None` if the signature is invalid.
    right: Option<Hint>,
    /// Whether u₁·G is infinity or u₂·Q, which only a batch or k256 accepts.
    is_exceptional: bool,
}

impl Case {
    fn read(input: &mut Input) -> Self {
        let (secret, u2, u1) = (input.nonzero_scalar(), input.nonzero_scalar(), input.scalar());
        let (point, nonce) = (times_g(secret), times_g(u1 + u2 * secret));
        let mut key = [2 + point.y_is_odd().unwrap_u8(); 33];
        key[1..].copy_from_slice(&point.x());
        let defect = input.byte() % 16;
        let r = or_one(match defect {
            1 => input.scalar(),
            2 => reduce(times_g(input.scalar()).x().into()),
            _ => reduce(nonce.x().into()),
        });
        let s = r * u2.invert_vartime().expect("u₂ is not zero");
        let mut digest: [u8; 32] = (u1 * s).to_bytes().into();
        match defect {
            // Moves R by a chosen multiple of G, so that the errors of two signatures can cancel.
            3 => digest = ((u1 + input.scalar()) * s).to_bytes().into(),
            4 => digest = input.limbs(),
            5 => key[0] ^= 1,
            6 => key[0] = input.byte(),
            7 => key[1..].copy_from_slice(&input.limbs()),
            _ => {}
        }
        let high_or_low = EcdsaSignature::from_scalars(r, s).expect("r and s are not zero");
        let signature = high_or_low.normalize_s();
        let nonce = if signature == high_or_low { nonce } else { -nonce };
        let hint = match input.byte() % 8 {
            1 => Hint::NONE,
            2 => hint_for(-nonce, point),
            3 => hint_for(nonce, -point),
            4 => hint_for(-nonce, -point),
            5 => Hint::from_bytes(input.limbs()),
            6 => hint_for(times_g(input.scalar()), point),
            _ => hint_for(nonce, point),
        };
        Self::with_k256_verdict(key, digest, &signature, hint)
    }

    /// Uses only the encoded values, not the way in which they were built.
    fn with_k256_verdict(
        key: [u8; 33],
        digest: [u8; 32],
        signature: &EcdsaSignature,
        hint: Hint,
    ) -> Self {
        let valid_key = VerifyingKey::from_sec1_bytes(&key).ok().filter(|point| {
            matches!(key[0], 2 | 3) && point.verify_prehash(&digest, signature).is_ok()
        });
        let (mut right, mut is_exceptional) = (None, false);
        if let Some(point) = valid_key {
            let inverse = signature.s().invert_vartime().expect("s is not zero");
            let first = ProjectivePoint::mul_by_generator(&(reduce(digest) * inverse));
            let second = *point.as_affine() * (*signature.r() * inverse);
            right = Some(hint_for((first + second).to_affine(), *point.as_affine()));
            is_exceptional = first == ProjectivePoint::IDENTITY || first == second;
        }
        let signature = Signature::from_der_strict(signature.to_der().as_bytes())
            .expect("the signature is canonical");
        let check = SignatureCheck { key, digest, signature, hint };
        Self { check, right, is_exceptional }
    }

    fn has_wrong_hint(&self) -> bool {
        !self.check.hint.is_none() && self.right.is_some_and(|right| right != self.check.hint)
    }
}

fn hint_for(nonce: AffinePoint, key: AffinePoint) -> Hint {
    let sum = element(nonce.y().into()) + element(key.y().into());
    Hint::from_bytes(sum.to_bytes().into())
}

fn signatures(input: &mut Input) {
    let copies = usize::from(input.byte() % 2) + 1;
    let cases = input.items(Case::read).repeat(copies);
    let mut checks: Vec<_> = cases.iter().map(|case| case.check).collect();

    let is_provable =
        |case: &Case| !case.check.hint.is_none() && case.right == Some(case.check.hint);
    assert_eq!(fuzzing::batch_accepts(&checks), cases.iter().all(is_provable));

    let verdicts = fuzzing::verify_many(&mut checks);
    let invalid: Vec<_> = (0..cases.len()).filter(|i| cases[*i].right.is_none()).collect();
    assert_eq!(verdicts.invalid, invalid);
    let exceptional = cases.iter().filter(|case| case.is_exceptional).count();
    assert!((invalid.len()..=invalid.len() + exceptional).contains(&verdicts.fallbacks));
    let is_blamed = |case: &Case| case.has_wrong_hint() && !case.is_exceptional;
    assert_eq!(verdicts.has_wrong_hints, cases.iter().any(is_blamed));
    for (case, check) in cases.iter().zip(&checks) {
        let is_right = check.hint == case.right.unwrap_or(Hint::NONE);
        assert!(is_right || (case.is_exceptional && check.hint.is_none()));
    }
}

/// Returns each defect and each kind of hint among valid neighbours, and exceptional points.
pub fn seeds() -> Vec<(String, Vec<u8>)> {
    // A signature is its secret key, u₂, u₁, a defect and a kind of hint.
    let valid = |n: u8| [0, n, 0, n + 1, 0, n + 2, 0, 0];
    let among_valid =
        |last: &[u8]| [&[2, 0][..], &valid(10), &valid(20), &valid(30), last].concat();
    let mut seeds = Vec::new();
    for kind in 0..8 {
        let last = [0, 1, 0, 2, 0, 3];
        seeds.push((format!("defect-{kind}"), among_valid(&[&last[..], &[kind, 0, 9]].concat())));
        seeds.push((format!("hint-{kind}"), among_valid(&[&last[..], &[0, kind, 0, 9]].concat())));
    }
    let special = [
        ("zero-digest", among_valid(&[0, 1, 0, 2, 1, 0, 0, 0])),
        ("equal-parts", among_valid(&[0, 1, 0, 2, 6, 0, 1, 0, 0])),
        ("opposite-parts", among_valid(&[0, 1, 0, 2, 14, 0, 1, 0, 0])),
        ("key-is-generator", among_valid(&[1, 1, 17, 1, 2, 128, 0, 0])),
        (
            "errors-cancel",
            among_valid(&[0, 1, 0, 2, 0, 3, 3, 1, 1, 0, 0, 4, 0, 5, 0, 6, 3, 9, 1, 0]),
        ),
        ("repeated", [&[2, 1][..], &valid(1), &valid(1)].concat()),
        ("sum-of-equal-points", vec![1, 1, 1, 0, 1, 7, 1, 2, 0, 1, 3]),
        ("sum-at-infinity", vec![1, 0, 1, 0, 2, 0, 8, 1, 0, 2, 0]),
        ("field-largest", [&[0][..], &[0xfc; 8]].concat()),
        ("field-extreme-product", vec![0, 0xfc, 2, 9, 4, 1, 0xfc, 0xfc, 0xfc, 0xfd, 1]),
    ];
    seeds.extend(special.map(|(name, bytes)| (name.to_owned(), bytes)));
    seeds
}
