//! Ordinary signatures, wrong hints, and signatures built to reach the exceptional cases.

use k256::Scalar;
use k256::elliptic_curve::ops::Reduce;
use k256::elliptic_curve::point::AffineCoordinates;

use super::super::claim::Claim;
use super::super::fuzzing::batch_accepts;
use super::super::{
    HINTED_BATCH, Hint, MIN_HINTED_BATCH, SignatureCheck, UNHINTED_BATCH, Verdicts, batch,
    k256_accepts, verify_many,
};
use super::{
    arbitrary, forged_with, hint_for, hint_with_signs, key_point, lambda, neighbours, nonce_point,
    ordinary, signed_with, times_g, without_hints,
};

/// Asserts that both fast paths accept all checks, and that the hints are the correct ones.
fn assert_fast_paths_accept(checks: &[SignatureCheck]) {
    assert!(checks.iter().all(|check| !check.hint.is_none()));
    assert!(batch_accepts(checks));
    for mut copy in [checks.to_vec(), without_hints(checks)] {
        assert_eq!(verify_many(&mut copy), Verdicts::default());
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

#[test]
fn ordinary_signatures_do_not_take_the_fallback() {
    let checks = ordinary(UNHINTED_BATCH + 1);
    for count in [
        0,
        1,
        2,
        MIN_HINTED_BATCH - 1,
        MIN_HINTED_BATCH,
        40,
        checks.len(),
    ] {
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
    assert_eq!(verify_many(&mut checks), Verdicts::default());
    assert_eq!(checks, expected);
}

#[test]
fn positions_are_reported_across_batches() {
    let mut checks: Vec<_> = ordinary(50)
        .into_iter()
        .cycle()
        .take(2 * HINTED_BATCH + 1)
        .collect();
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
        .map(|check| SignatureCheck {
            hint: Hint::from_bytes(check.digest),
            ..check
        })
        .collect();
    let claims = Claim::parse_all(&checks);
    let (equations, rest) = batch::decode(&claims, &checks);
    assert_eq!((equations.len(), rest.len()), (0, 16));
}

#[test]
fn errors_that_cancel_under_equal_randomisers_are_rejected() {
    let mut checks = neighbours();
    // Adding ±s to the digest moves u₁·G + u₂·Q by ±G.
    for (check, sign) in checks.iter_mut().zip([Scalar::ONE, -Scalar::ONE]) {
        let digest = Scalar::reduce(&k256::FieldBytes::from(check.digest));
        check.digest = (digest + sign * check.signature.scalars().1)
            .to_bytes()
            .into();
        assert!(!k256_accepts(check));
    }
    let claims = Claim::parse_all(&checks);
    let (equations, _) = batch::decode(&claims, &checks);
    let mut randomisers = vec![0x1234_5678_9abc_def0_0fed_cba9_8765_4321; checks.len()];
    assert_eq!(
        batch::combination_is_infinity(&equations, &randomisers),
        Some(true)
    );
    // Every bit of a randomiser counts.
    for bit in 0..128 {
        randomisers[0] = randomisers[1] ^ (1 << bit);
        assert_eq!(
            batch::combination_is_infinity(&equations, &randomisers),
            Some(false)
        );
    }
    assert!(!batch::all_hold(&equations));
    assert_eq!(verify_many(&mut checks).invalid, [0, 1]);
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
    for k in sizes
        .into_iter()
        .chain([half, lambda(), lambda() + Scalar::ONE])
    {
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
        assert_eq!(verify_many(&mut checks), Verdicts::default());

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
    let check = (1..40)
        .map(build)
        .find(|check| check.hint.is_none())
        .unwrap();
    let mut checks = [check];
    assert_eq!(verify_many(&mut checks), Verdicts::default());
    assert_eq!(checks, [check]);
}
