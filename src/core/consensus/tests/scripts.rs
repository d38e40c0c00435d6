//! Failure scenarios T2 to T5: each non-canonical hash type, signature, script and public key is
//! rejected with a specific error. `docs/reference/consensus.md` lists the forms that Bitcoin Core
//! accepts as deliberate restrictions.

use super::*;
use crate::consensus::{
    InputRange, RuleError, ScriptChecks, SharedScriptChecks, verify_input_ranges,
};
use crate::keys::{KeyError, ScriptSigError, SignatureError, parse_script_sig, signature_hash};
use crate::primitives::hash160;

/// Verifies a transaction with this input script against a coin that pays `owner`.
fn verify_script(script: &[u8], owner: PubkeyHash) -> Result<(), RuleError> {
    let mut tx = spend_tx(&[outpoint(1)], &[5]);
    tx.inputs[0].script_sig = script.to_vec().into();
    let spent = Coin { pubkey_hash: owner, ..coin(Amount::MAX) };
    verify_both_ways(&[ScriptChecks::new(&tx, &[spent])]).remove(0)
}

/// Verifies the transactions one at a time and in one batch, which must give the same results.
fn verify_both_ways(all: &[ScriptChecks<'_>]) -> Vec<Result<(), RuleError>> {
    let shared: Vec<SharedScriptChecks> = all.iter().cloned().map(Into::into).collect();
    let ranges = all.iter().zip(&shared).map(|(one, checks)| InputRange {
        tx: one.tx,
        checks,
        range: 0..checks.inputs(),
        hints: &[],
    });
    let batched = verify_input_ranges(&ranges.collect::<Vec<_>>()).results;
    let batched: Vec<_> = batched.into_iter().map(|it| it.map(drop)).collect();
    let exact: Vec<_> = all.iter().map(ScriptChecks::verify).collect();
    assert_eq!(batched, exact);
    exact
}

/// Returns the reason why the input script is rejected.
fn reject_reason(script: &[u8]) -> ScriptSigError {
    match verify_script(script, key_hash()) {
        Err(RuleError::InputScript { index: 0, reason }) => reason,
        other => panic!("{}: {other:?}", hex::encode(script)),
    }
}

/// A valid input script.
fn valid_script() -> Vec<u8> {
    let tx = spend_tx(&[outpoint(1)], &[5]);
    tx.inputs[0].script_sig.as_bytes().to_vec()
}

fn push(bytes: &[u8]) -> Vec<u8> {
    [&[u8::try_from(bytes.len()).unwrap()], bytes].concat()
}

/// An input script with the given signature bytes (including the hash type) and the correct key.
fn with_signature(signature: &[u8]) -> Vec<u8> {
    [push(signature), push(&key().public_key().to_bytes())].concat()
}

fn valid_der() -> Vec<u8> {
    let (signature, _) = parse_script_sig(&Script::from(valid_script())).unwrap();
    signature.to_der()
}

/// Encodes `r` and `s` verbatim as a DER signature with `SIGHASH_ALL`.
fn der(r: &[u8], s: &[u8]) -> Vec<u8> {
    let body = [&[2][..], &push(r), &[2], &push(s)].concat();
    [&[0x30][..], &push(&body), &[1]].concat()
}

/// Covers scenario T2.
#[test]
fn only_sighash_all_is_accepted() {
    let der = valid_der();
    for hash_type in 0..=255 {
        let script = with_signature(&[&der[..], &[hash_type]].concat());
        if hash_type == 1 {
            assert_eq!(verify_script(&script, key_hash()), Ok(()));
        } else {
            assert_eq!(reject_reason(&script), ScriptSigError::HashType(hash_type));
        }
    }
    // The `SIGHASH_SINGLE` bug: in Bitcoin Core, an input without a matching output signs the
    // number 1.
    let mut one = [0; 32];
    one[0] = 1;
    let single = [&key().sign(&one).to_der()[..], &[3]].concat();
    assert_eq!(reject_reason(&with_signature(&single)), ScriptSigError::HashType(3));
}

/// Covers scenario T3.
#[test]
fn signatures_are_strict_der() {
    use SignatureError::{NotStrictDer, OutOfRange};
    let order = hex::decode("fffffffffffffffffffffffffffffffebaaedce6af48a03bbfd25e8cd0364141");
    let order = order.unwrap();
    let signed_order = [&[0], &order[..]].concat();
    let (long, longer) = ([0x7f; 33], [0x7f; 34]);
    let good = [&valid_der()[..], &[1]].concat();
    let patched = |at: usize, byte: u8| {
        let mut bytes = good.clone();
        bytes[at] = byte;
        bytes
    };
    let with_long_form = [&[0x30, 0x81, good[1]], &good[2..]].concat();
    let with_tail = [&good[..good.len() - 1], &[0, 1]].concat();
    let without_s = [&[0x30][..], &push(&good[2..4 + usize::from(good[3])]), &[1]].concat();
    for (signature, reason) in [
        (der(&[0, 1], &[1]), NotStrictDer),
        (der(&[1], &[0, 1]), NotStrictDer),
        (der(&[0, 0], &[1]), NotStrictDer),
        (der(&[0x80], &[1]), NotStrictDer),
        (der(&[1], &[0xff]), NotStrictDer),
        (der(&order, &[1]), NotStrictDer),
        (der(&[], &[1]), NotStrictDer),
        (der(&[1], &[]), NotStrictDer),
        (der(&[], &[]), NotStrictDer),
        (der(&[0], &[1]), OutOfRange),
        (der(&[1], &[0]), OutOfRange),
        (der(&[0], &[0]), OutOfRange),
        (der(&signed_order, &[1]), OutOfRange),
        (der(&[1], &signed_order), OutOfRange),
        (der(&long, &[1]), OutOfRange),
        (der(&longer, &[1]), OutOfRange),
        (der(&[1], &signed_order[1..]), NotStrictDer),
        (patched(0, 0x31), NotStrictDer),
        (patched(1, good[1] + 1), NotStrictDer),
        (patched(1, good[1] - 1), NotStrictDer),
        (patched(2, 3), NotStrictDer),
        (patched(3, 0), NotStrictDer),
        (patched(3, 0xff), NotStrictDer),
        (with_long_form, NotStrictDer),
        (with_tail, NotStrictDer),
        (without_s, NotStrictDer),
        (vec![1], NotStrictDer),
        (vec![0x30, 1], NotStrictDer),
        (vec![0x30, 0, 1], NotStrictDer),
    ] {
        let found = reject_reason(&with_signature(&signature));
        let shown = hex::encode(&signature);
        assert_eq!(found, ScriptSigError::Signature(reason), "{shown}");
    }
    // Signatures that are too long or empty.
    for signature in [vec![1; 74], vec![1; 75], Vec::new()] {
        let found = reject_reason(&with_signature(&signature));
        assert_eq!(found, ScriptSigError::NotTwoPushes);
    }
}

/// Covers scenario T3.
#[test]
fn no_flipped_bit_leaves_a_valid_script() {
    let good = valid_script();
    for bit in 0..good.len() * 8 {
        let mut script = good.clone();
        script[bit / 8] ^= 1 << (bit % 8);
        assert!(verify_script(&script, key_hash()).is_err(), "bit {bit}");
        assert!(verify_script(&script[..bit / 8], key_hash()).is_err());
    }
}

/// Covers scenario T3.
#[test]
fn signature_of_other_data_is_rejected() {
    let tx = spend_tx(&[outpoint(1)], &[6]);
    let other = tx.inputs[0].script_sig.as_bytes();
    let wrong = Err(RuleError::BadSignature { index: 0 });
    assert_eq!(verify_script(other, key_hash()), wrong);
    // A well-formed signature with arbitrary r and s.
    assert_eq!(verify_script(&with_signature(&der(&[1], &[1])), key_hash()), wrong);
    let valid_tx = spend_tx(&[outpoint(1)], &[5]);
    let digest = signature_hash(&valid_tx, 0, &Script::p2pkh(&key_hash()));
    assert_eq!(key().sign(&digest).to_der(), valid_der(), "RFC 6979");
}

/// Covers scenario T4.
#[test]
fn input_scripts_are_exactly_two_direct_pushes() {
    let good = valid_script();
    let (signature, public) = good.split_at(1 + usize::from(good[0]));
    let long_push = |bytes: &[u8]| [&[76], bytes].concat();
    for script in [
        Vec::new(),
        signature.to_vec(),
        public.to_vec(),
        [public, signature].concat(),
        [&[0][..], &good].concat(),
        [&[0x51][..], &good].concat(),
        [&good[..], &[0]].concat(),
        [&good[..], &[0x51]].concat(),
        [&good[..], public].concat(),
        [signature, &good].concat(),
        [&[0x61][..], &good].concat(),
        [signature, &[0x61], public].concat(),
        [&good[..], &[0xac]].concat(),
        [&good[..], &[0x75]].concat(),
        [signature, &long_push(public)].concat(),
        [&long_push(signature)[..], public].concat(),
        [&[77, good[0], 0], &good[1..]].concat(),
        [&[78, good[0], 0, 0, 0], &good[1..]].concat(),
        [&[0xff][..], &good].concat(),
        vec![75],
        vec![76],
        vec![77, 0xff],
        vec![0; 10_000],
    ] {
        let found = reject_reason(&script);
        assert!(
            matches!(found, ScriptSigError::NotTwoPushes | ScriptSigError::HashType(_)),
            "{}: {found}",
            hex::encode(&script)
        );
    }
}

/// Covers scenario T5.
#[test]
fn keys_are_compressed_points() {
    let good = valid_script();
    let signature = &good[..=usize::from(good[0])];
    let point = key().public_key().to_bytes();
    let mut hybrid = [6; 65];
    hybrid[1..33].copy_from_slice(&point[1..]);
    let uncompressed = [&[4][..], &hybrid[1..]].concat();
    let with_head = |first: u8| [&[first], &point[1..]].concat();
    // No curve point has x = 5, and values from the field prime upwards are not field elements.
    let off_curve = [&[2][..], &[0; 31], &[5]].concat();
    let prime = hex::decode("02fffffffffffffffffffffffffffffffffffffffffffffffffffffffefffffc2f");
    let length = ScriptSigError::NotTwoPushes;
    let form = |first| ScriptSigError::PublicKey(KeyError::NotCompressed { len: 33, first });
    let curve = ScriptSigError::PublicKey(KeyError::NotOnCurve);
    for (bytes, reason) in [
        (hybrid.to_vec(), length),
        (uncompressed, length),
        (vec![0], length),
        (point[..32].to_vec(), length),
        ([&point[..], &[0]].concat(), length),
        (with_head(0), form(0)),
        (with_head(4), form(4)),
        (with_head(6), form(6)),
        (vec![0; 33], form(0)),
        (off_curve, curve),
        (vec![2; 1].into_iter().chain([0; 32]).collect(), curve),
        (prime.unwrap(), curve),
        (vec![2; 1].into_iter().chain([0xff; 32]).collect(), curve),
    ] {
        // The coin pays to the hash of these exact bytes, so only their format can cause the
        // rejection.
        let script = [signature, &push(&bytes)].concat();
        let rejected = Err(RuleError::InputScript { index: 0, reason });
        let shown = hex::encode(&bytes);
        assert_eq!(verify_script(&script, hash160(&bytes)), rejected, "{shown}");
    }
    // A valid key that does not match the coin's key hash.
    let found = verify_script(&good, PubkeyHash::ZERO);
    assert!(matches!(found, Err(RuleError::WrongKey { index: 0, .. })));
}

/// Covers every combination of five kinds of input in a transaction with three inputs.
#[test]
fn batch_reports_the_first_failure_of_each_transaction() {
    let valid = spend_tx(&[1, 2, 3].map(outpoint), &[5]);
    let off_curve = [&[2][..], &[0; 32]].concat();
    let signature = [valid_der(), vec![1]].concat();
    let mut cases = Vec::new();
    for number in 0..125 {
        let (mut tx, mut key_hashes) = (valid.clone(), vec![key_hash(); 3]);
        for (at, kind) in [number % 5, number / 5 % 5, number / 25].into_iter().enumerate() {
            let script = &mut tx.inputs[at].script_sig;
            match kind {
                0 => {}
                1 => *script = Script::default(),
                2 => key_hashes[at] = PubkeyHash::ZERO,
                3 => *script = with_signature(&signature).into(),
                _ => {
                    *script = [push(&signature), push(&off_curve)].concat().into();
                    key_hashes[at] = hash160(&off_curve);
                }
            }
        }
        cases.push((tx, key_hashes));
    }
    let all =
        cases.iter().map(|(tx, key_hashes)| ScriptChecks { tx, key_hashes: key_hashes.clone() });
    let results = verify_both_ways(&all.collect::<Vec<_>>());
    assert_eq!(results[0], Ok(()));
    assert!(results[1..].iter().all(Result::is_err));
    assert_eq!(results[3 * 5 + 25], Err(RuleError::BadSignature { index: 1 }));
}
