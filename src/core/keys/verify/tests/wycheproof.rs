//! Project Wycheproof's cases for Bitcoin's ECDSA, through every path and with every kind of hint.

use k256::AffinePoint;
use k256::elliptic_curve::point::DecompressPoint;

use super::super::fuzzing::batch_accepts;
use super::super::{Hint, Signature, SignatureCheck, k256_accepts, verify_many};
use super::{hint_for, key_point, neighbours, nonce_point, without_hints};
use crate::primitives::sha256;

const VECTORS: &str = include_str!("../../../../../tests/vectors/wycheproof-ecdsa.txt");

/// The valid cases that only k256 accepts without a hint: x(R) = r + n in the first, and
/// u₁·G = u₂·Q in the second.
const EXCEPTIONAL: [u32; 2] = [346, 423];

struct Case {
    id: u32,
    is_valid: bool,
    check: SignatureCheck,
}

/// Returns the cases with a canonical signature, after checking that all others are invalid.
fn cases() -> Vec<Case> {
    let bytes = |text: &str| hex::decode(text.trim_start_matches('-')).unwrap();
    let (mut cases, mut key, mut total) = (Vec::new(), [0; 33], 0);
    for line in VECTORS.lines().filter(|line| !line.starts_with('#')) {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["key", text] => key = bytes(text).try_into().unwrap(),
            [id, result, message, der] => {
                total += 1;
                let is_valid = result == "valid";
                let Ok(signature) = Signature::from_der_strict(&bytes(der)) else {
                    assert!(!is_valid, "case {id}");
                    continue;
                };
                let (digest, hint) = (sha256(&bytes(message)), Hint::NONE);
                let check = SignatureCheck { key, digest, signature, hint };
                cases.push(Case { id: id.parse().unwrap(), is_valid, check });
            }
            _ => panic!("malformed line: {line}"),
        }
    }
    let valid = cases.iter().filter(|case| case.is_valid).count();
    assert_eq!((total, valid), (463, 162));
    cases
}

/// Returns the hints for (R, Q), (−R, Q) and (R, −Q), and garbage. For an invalid case R is a
/// point with x = r if there is one, so that the hint decodes and the batch itself must fail.
fn hints(case: &Case) -> [Hint; 4] {
    let r = case.check.signature.r();
    let lifted = AffinePoint::decompress(&r.to_bytes(), 0.into()).into_option();
    let nonce = lifted.filter(|_| !case.is_valid).unwrap_or_else(|| nonce_point(&case.check));
    let key = key_point(&case.check);
    let garbage = Hint::from_bytes(sha256(&case.id.to_le_bytes()));
    [hint_for(nonce, key), hint_for(-nonce, key), hint_for(nonce, -key), garbage]
}

/// Verifies the case with `hint` at every position among `others`, whose hints must end up as in
/// `expected`.
fn assert_at_every_position(
    case: &Case,
    hint: Hint,
    right: Hint,
    others: &[SignatureCheck],
    expected: &[SignatureCheck],
) {
    for position in 0..=others.len() {
        let context = format!("case {} at {position} with {hint:?}", case.id);
        let mut checks = others.to_vec();
        checks.insert(position, SignatureCheck { hint, ..case.check });
        let verdicts = verify_many(&mut checks);
        let learned = checks.remove(position).hint;
        assert_eq!(checks, expected, "{context}");
        if !case.is_valid {
            assert_eq!(verdicts.invalid, [position], "{context}");
            assert_eq!((verdicts.fallbacks, learned), (1, Hint::NONE), "{context}");
            assert!(!verdicts.has_wrong_hints, "{context}");
        } else if EXCEPTIONAL.contains(&case.id) {
            assert!(verdicts.invalid.is_empty() && verdicts.fallbacks <= 1, "{context}");
            assert!(learned == right || learned.is_none(), "{context}");
        } else {
            assert!(verdicts.invalid.is_empty(), "{context}");
            assert_eq!((verdicts.fallbacks, learned), (0, right), "{context}");
            let is_wrong = !hint.is_none() && hint != right;
            assert_eq!(verdicts.has_wrong_hints, is_wrong, "{context}");
        }
    }
}

#[test]
fn k256_gives_the_expected_verdicts() {
    for case in cases() {
        assert_eq!(k256_accepts(&case.check), case.is_valid, "case {}", case.id);
    }
}

#[test]
fn cases_without_a_hint_get_the_expected_verdicts() {
    let hinted = neighbours();
    let unhinted = without_hints(&hinted);
    for case in cases() {
        let [right, ..] = hints(&case);
        assert_at_every_position(&case, Hint::NONE, right, &[], &[]);
        assert_at_every_position(&case, Hint::NONE, right, &unhinted, &hinted);
    }
}

#[test]
fn cases_with_right_and_wrong_hints_get_the_expected_verdicts() {
    let others = neighbours();
    for case in cases() {
        let hints = hints(&case);
        for hint in hints {
            assert_at_every_position(&case, hint, hints[0], &others, &others);
        }
    }
}

#[test]
fn batch_accepts_exactly_the_valid_cases_with_their_right_hints() {
    let mut accepted = Vec::new();
    for case in cases() {
        let hints = hints(&case);
        for hint in hints {
            let check = SignatureCheck { hint, ..case.check };
            let is_provable = case.is_valid && case.id != EXCEPTIONAL[0] && !hint.is_none();
            let expected = is_provable && hint == hints[0];
            assert_eq!(batch_accepts(&[check]), expected, "case {}", case.id);
            accepted.extend(expected.then_some(check));
        }
    }
    assert!(batch_accepts(&accepted));
}
