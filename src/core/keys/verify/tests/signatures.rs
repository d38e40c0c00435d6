//! Ordinary signatures, wrong hints, and signatures built to reach the exceptional cases.

use std::collections::HashSet;

use k256::Scalar;
use k256::elliptic_curve::ops::Reduce;
use k256::elliptic_curve::point::AffineCoordinates;

use super::super::claim::Claim;
use super::super::fuzzing::batch_accepts;
use super::super::{
    HINTED_BATCH, Hint, MIN_HINTED_BATCH, SignatureCheck, UNHINTED_BATCH, VerifyOutcome, batch,
    k256_accepts, verify_groups, verify_many,
};
use super::{
    K256Element, arbitrary, forged_with, hint_for, hint_with_signs, key_point, lambda, neighbours,
    nonce_point, ordinary, signed_with, times_g, without_hints,
};

/// Asserts that both fast paths accept all checks, and that the hints are the correct ones.
fn assert_fast_paths_accept(checks: &[SignatureCheck]) {
    assert!(checks.iter().all(|check| !check.hint.is_none()));
    assert!(batch_accepts(checks));
    for mut copy in [checks.to_vec(), without_hints(checks)] {
        assert_eq!(verify_many(&mut copy), VerifyOutcome::default());
        assert_eq!(copy, checks);
    }
}

/// Asserts that `check` is rejected, with and without its hint, and that its neighbours are not
/// affected.
fn assert_rejected(check: SignatureCheck) {
    assert!(!batch_accepts(&[check]));
    let mut hinted = neighbours();
    hinted.insert(1, check);
    let mut expected = hinted.clone();
    expected[1].hint = Hint::NONE;
    for mut checks in [without_hints(&hinted), hinted] {
        let verdicts = verify_many(&mut checks);
        assert_eq!((verdicts.invalid, verdicts.fallbacks), (vec![1], 1));
        assert!(!verdicts.has_wrong_hints);
        assert_eq!(checks, expected);
    }
}

/// Returns valid checks, of which only 50 differ.
fn repeated(count: usize) -> Vec<SignatureCheck> {
    ordinary(50).into_iter().cycle().take(count).collect()
}

/// Invalidates a check by moving u₁·G + u₂·Q by `multiple`·G.
fn shift(check: &mut SignatureCheck, multiple: Scalar) {
    let digest = Scalar::reduce(&k256::FieldBytes::from(check.digest));
    let shifted = digest + multiple * check.signature.s();
    check.digest = shifted.to_bytes().into();
    assert!(!k256_accepts(check));
}

#[test]
fn ordinary_signatures_do_not_take_the_fallback() {
    let checks = ordinary(UNHINTED_BATCH + 1);
    for count in [0, 1, 2, MIN_HINTED_BATCH - 1, MIN_HINTED_BATCH, 40, checks.len()] {
        assert_fast_paths_accept(&checks[..count]);
    }
}

#[test]
fn missing_hints_are_filled_in_beside_a_batch() {
    let expected = ordinary(3 * MIN_HINTED_BATCH);
    let mut checks = expected.clone();
    for check in checks.iter_mut().step_by(3) {
        check.hint = Hint::NONE;
    }
    assert_eq!(verify_many(&mut checks), VerifyOutcome::default());
    assert_eq!(checks, expected);
}

#[test]
fn positions_are_reported_across_batches() {
    let mut checks = repeated(2 * HINTED_BATCH + 1);
    let invalid = [0, HINTED_BATCH, HINTED_BATCH + 1, 2 * HINTED_BATCH];
    for index in invalid {
        checks[index].digest[0] ^= 1;
        checks[index].hint = Hint::NONE;
    }
    assert_eq!(verify_many(&mut checks).invalid, invalid);
}

#[test]
fn wrong_hints_are_reported_and_replaced() {
    let expected = neighbours();
    let wrong: [fn(&SignatureCheck) -> Hint; 5] = [
        |check| hint_with_signs(check, true, false),
        |check| hint_with_signs(check, false, true),
        |check| hint_with_signs(check, true, true),
        |check| Hint::from_bytes(check.digest),
        |_| Hint::from_bytes([0xff; 32]),
    ];
    for wrong in wrong {
        for count in [1, expected.len()] {
            let mut checks = expected.clone();
            for check in &mut checks[..count] {
                check.hint = wrong(check);
            }
            assert!(!batch_accepts(&checks));
            let verdicts = verify_many(&mut checks);
            assert!(verdicts.has_wrong_hints && verdicts.invalid.is_empty());
            assert_eq!(verdicts.fallbacks, 0);
            assert_eq!(checks, expected);
        }
    }
}

#[test]
fn signature_and_hint_for_the_negated_key_are_rejected() {
    for mut check in ordinary(8) {
        check.key[0] ^= 1;
        assert_rejected(check);
    }
}

#[test]
fn malformed_keys_are_rejected() {
    let valid = ordinary(1)[0];
    for prefix in [0, 1, 4, 5, 6, 7, 0x82, 0x83] {
        let mut check = valid;
        check.key[0] = prefix;
        assert_rejected(check);
    }
    // No point has x = 0 or x = 5. The last value is p + 1, and a point with x = 1 exists.
    let above_p = "fffffffffffffffffffffffffffffffffffffffffffffffffffffffefffffc30";
    for x in ["0", "5", above_p] {
        let mut check = valid;
        hex::decode_to_slice(format!("{x:0>64}"), &mut check.key[1..]).unwrap();
        assert_eq!(Claim::parse_all(&[check]).is_empty(), x == above_p);
        assert_rejected(check);
    }
}

#[test]
fn hint_for_points_on_another_curve_does_not_decode() {
    let checks: Vec<_> = ordinary(16)
        .into_iter()
        .map(|check| SignatureCheck { hint: Hint::from_bytes(check.digest), ..check })
        .collect();
    let claims = Claim::parse_all(&checks);
    let (equations, rest) = batch::decode(&claims, &checks);
    assert_eq!((equations.len(), rest.len()), (0, 16));
}

#[test]
fn errors_that_cancel_under_equal_randomisers_are_rejected() {
    let mut checks = neighbours();
    shift(&mut checks[0], Scalar::ONE);
    shift(&mut checks[1], -Scalar::ONE);
    let claims = Claim::parse_all(&checks);
    let (equations, _) = batch::decode(&claims, &checks);
    let mut randomisers = vec![0x1234_5678_9abc_def0_0fed_cba9_8765_4321; checks.len()];
    assert_eq!(batch::combination_is_infinity(&equations, &randomisers), Some(true));
    // Every bit of a randomiser counts.
    for bit in 0..128 {
        randomisers[0] = randomisers[1] ^ (1 << bit);
        assert_eq!(batch::combination_is_infinity(&equations, &randomisers), Some(false));
    }
    assert!(!batch::all_hold(&equations));
    assert_eq!(verify_many(&mut checks).invalid, [0, 1]);
}

#[test]
fn repeated_keys_agree_with_k256() {
    // The first two keys share their x coordinate.
    let secrets = [arbitrary(0), -arbitrary(0), arbitrary(1)];
    let sign = |i: usize| signed_with(secrets[i % 3], arbitrary(2 * i + 2), arbitrary(2 * i + 3));
    let valid: Vec<_> = (0..12).map(sign).collect();
    assert!(valid.iter().all(k256_accepts));
    assert_fast_paths_accept(&valid);
    for (one, other) in (0..6).flat_map(|one| (6..9).map(move |other| (one, other))) {
        // Errors that would cancel if a key's signatures shared a randomiser.
        let mut cancelling = valid.clone();
        shift(&mut cancelling[one], Scalar::ONE);
        shift(&mut cancelling[other], -Scalar::ONE);
        // A signature under another key of the batch, with a hint that decodes.
        let mut moved = valid.clone();
        moved[one].key = valid[other].key;
        moved[one].hint = hint_for(nonce_point(&valid[one]), key_point(&valid[other]));
        for mut checks in [cancelling, moved] {
            let invalid: Vec<_> = (0..12).filter(|at| !k256_accepts(&checks[*at])).collect();
            assert_eq!(batch_accepts(&checks), invalid.is_empty());
            assert_eq!(verify_many(&mut checks).invalid, invalid);
        }
    }
}

/// The bound of 2^-128 needs every bit of every randomiser to be unpredictable.
#[test]
fn randomisers_have_128_random_bits_and_are_never_reused() {
    let draws = [(); 2].map(|()| batch::draw_randomisers(HINTED_BATCH).unwrap());
    let distinct: HashSet<_> = draws.iter().flatten().collect();
    assert_eq!(distinct.len(), 2 * HINTED_BATCH);
    for bit in 0..128 {
        let ones = draws[0].iter().filter(|value| *value >> bit & 1 == 1);
        // The standard deviation is 32, so a fair bit is never this far off.
        assert!(ones.count().abs_diff(HINTED_BATCH / 2) < 400, "bit {bit}");
    }
}

/// Under the randomisers a and b, the errors b·G and −a·G cancel.
#[test]
fn errors_that_cancel_under_small_randomisers_are_rejected() {
    for (a, b) in (1..=4_u64).flat_map(|a| (1..=4_u64).map(move |b| (a, b))) {
        let mut checks = neighbours();
        shift(&mut checks[0], Scalar::from(b));
        shift(&mut checks[1], -Scalar::from(a));
        let claims = Claim::parse_all(&checks);
        let (equations, _) = batch::decode(&claims, &checks);
        let known = [a.into(), b.into(), 1, 1];
        assert_eq!(batch::combination_is_infinity(&equations, &known), Some(true));
        assert_eq!(verify_many(&mut checks).invalid, [0, 1], "{a} and {b}");
    }
}

#[test]
fn full_batch_notices_a_false_equation_at_any_position() {
    let valid = repeated(HINTED_BATCH);
    assert!(batch_accepts(&valid));
    for index in [0, 1_024, HINTED_BATCH / 2 + 1, HINTED_BATCH - 1] {
        let mut checks = valid.clone();
        // The hint still decodes, so only the batch equation can reject the signature.
        shift(&mut checks[index], Scalar::ONE);
        assert!(!batch_accepts(&checks), "position {index}");
    }
}

/// If u₁·G equals u₂·Q, the chord through both is undefined. A slope of zero in its place would
/// give x(R) = −2·x(u₁·G).
#[test]
fn equal_points_are_not_added_along_a_chord() {
    let (secret, u2) = (arbitrary(100), arbitrary(101));
    let u1 = u2 * secret;
    let x = K256Element::from_bytes(&times_g(u1).x()).unwrap();
    let r = Scalar::reduce(&(-(x + x)).to_bytes());
    assert_rejected(forged_with(secret, u1, u2, r));
}

#[test]
fn group_is_not_verified_beyond_its_first_invalid_signature() {
    let (group, valid) = (HINTED_BATCH + 300, repeated(2 * HINTED_BATCH + 600));
    for mut checks in [without_hints(&valid), valid.clone()] {
        for check in &mut checks[200..group] {
            check.digest[0] ^= 1;
        }
        checks[2 * group - 1].digest[0] ^= 1;
        let verdicts = verify_groups(&mut checks, |position| (position / group + 1) * group);
        assert_eq!(verdicts.invalid, [200, 2 * group - 1]);
        assert_eq!(verdicts.fallbacks, 2);
        assert!(checks[200..group].iter().all(|check| check.hint.is_none()));
        assert_eq!(checks[group..2 * group - 1], valid[group..2 * group - 1]);
    }
}

#[test]
fn equal_and_opposite_points_do_not_fail_a_batch() {
    let (one, nonce) = (Scalar::ONE, arbitrary(1));
    let related = |k: Scalar| [k, -k, k * lambda(), -k * lambda(), k + k];
    let mut checks = Vec::new();
    for secret in related(one).into_iter().chain(related(arbitrary(0))) {
        for nonce in related(nonce) {
            let u2 = arbitrary(checks.len() + 2);
            checks.extend([signed_with(secret, nonce - u2 * secret, u2); 2]);
        }
    }
    assert_fast_paths_accept(&checks);
}

#[test]
fn extreme_scalars_do_not_take_the_fallback() {
    let half = Scalar::from(2_u64).invert().unwrap();
    let sizes = [1, 2, 15, 16, 17, 128, 1 << 127, u128::MAX].map(Scalar::from);
    let mut checks = Vec::new();
    for k in sizes.into_iter().chain([half, lambda(), lambda() + Scalar::ONE]) {
        for k in [k, k * lambda()] {
            checks.push(signed_with(arbitrary(0), k, arbitrary(1)));
            checks.push(signed_with(arbitrary(0), arbitrary(1), k));
        }
    }
    assert_fast_paths_accept(&checks);
}

#[test]
fn exceptional_valid_signatures_fall_back_alone() {
    let (secret, u2) = (arbitrary(100), arbitrary(101));
    // u₁·G is infinity in the first, and equal to u₂·Q in the second.
    for u1 in [Scalar::ZERO, u2 * secret] {
        let mut expected = neighbours();
        expected.insert(1, signed_with(secret, u1, u2));
        let mut checks = expected.clone();
        assert_eq!(verify_many(&mut checks), VerifyOutcome::default());

        // An invalid neighbour fails the batch. The correct hint must not be blamed.
        checks[0].digest[0] ^= 1;
        let verdicts = verify_many(&mut checks);
        assert_eq!((verdicts.invalid, verdicts.fallbacks), (vec![0], 2));
        assert!(!verdicts.has_wrong_hints);
        assert!(checks[1].hint.is_none());
        assert_eq!(checks[2..], expected[2..]);
    }
}

#[test]
fn sum_at_infinity_is_rejected() {
    let (secret, u2) = (arbitrary(100), arbitrary(101));
    let part = times_g(u2 * secret);
    // These values of r would pass if the addition of opposite points were skipped or doubled.
    for nonce in [part, times_g((u2 + u2) * secret)] {
        let check = forged_with(secret, -u2 * secret, u2, Scalar::reduce(&nonce.x()));
        assert_eq!(nonce_point(&check), k256::AffinePoint::IDENTITY);
        for nonce in [nonce, -nonce] {
            let hint = hint_for(nonce, key_point(&check));
            assert_rejected(SignatureCheck { hint, ..check });
        }
    }
}

#[test]
fn signature_whose_hint_would_be_zero_gets_none() {
    // With R = −Q the y coordinates cancel. Low S decides the sign of R, so try several.
    let secret = arbitrary(0);
    let build = |seed| signed_with(secret, -secret - arbitrary(seed) * secret, arbitrary(seed));
    let check = (1..40).map(build).find(|check| check.hint.is_none()).unwrap();
    let mut checks = [check];
    assert_eq!(verify_many(&mut checks), VerifyOutcome::default());
    assert_eq!(checks, [check]);
}
