//! Tests of creating, signing, combining and finalizing PSBTs, and of rejecting invalid ones.

use super::*;
use crate::testing::transaction;
use bitcoin::psbt::PsbtSighashType;

fn key(number: u8) -> SecretKey {
    SecretKey::from_bytes(&[number; 32]).expect("in range")
}

fn hash(number: u8) -> PubkeyHash {
    key(number).public_key().pubkey_hash()
}

fn tx(from: &[OutPoint], to: &[(u8, u64)]) -> Transaction {
    let to = to.iter().map(|(number, units)| (hash(*number), *units));
    transaction(from, to, 0)
}

/// Finalizes all signed inputs, and returns whether the PSBT is complete.
fn finalize(psbt: &mut Psbt) -> bool {
    for input in 0..psbt.transaction().inputs.len() {
        psbt.finalize(input);
    }
    psbt.is_complete()
}

/// Returns a PSBT that spends outputs of keys 1 and 2, and its attached previous transaction.
fn unsigned() -> (Psbt, Transaction) {
    let nowhere = OutPoint { txid: tx(&[], &[]).txid(), vout: 7 };
    let before = tx(&[nowhere], &[(1, 500), (2, 700)]);
    let txid = before.txid();
    let points = [0, 1].map(|vout| OutPoint { txid, vout });
    let mut psbt = Psbt::of(&tx(&points, &[(9, 1_100)])).expect("unsigned");
    for input in 0..2 {
        psbt.put_previous(input, &before);
    }
    (psbt, before)
}

/// `createpsbt '[]' '{}'` must work, although a transaction without inputs serializes like the
/// segwit marker.
#[test]
fn psbt_without_inputs_round_trips() {
    for begun in [tx(&[], &[]), tx(&[], &[(1, 500)])] {
        let psbt = Psbt::of(&begun).expect("unsigned");
        let read = Psbt::parse(&psbt.to_text()).expect("round trip");
        assert_eq!(read.transaction(), &begun);
    }
}

#[test]
fn two_signers_combine_and_match_rust_bitcoin() {
    let (psbt, _) = unsigned();
    assert_eq!(psbt.fee(), Amount::from_units(100).ok());
    let (mut one, mut two) = (psbt.clone(), psbt.clone());
    assert!(one.sign(0, &key(1)) && !one.sign(1, &key(1)));
    assert!(two.sign(1, &key(2)));
    assert_eq!((one.state(0), one.state(1)), (InputState::Signed, InputState::Unsigned));
    assert!(!finalize(&mut one.clone()));
    let mut both = Psbt::parse(&one.to_text()).expect("round trip");
    both.combine(&Psbt::parse(&two.to_text()).expect("round trip")).expect("the same");
    assert_eq!(both.extract(), None);
    assert!(finalize(&mut both));
    let signed = both.extract().expect("complete");
    for (input, owner) in [(0, 1), (1, 2)] {
        let script = &signed.inputs[input].script_sig;
        let (signature, public) = keys::parse_script_sig(script).expect("two pushes");
        assert_eq!(public.pubkey_hash(), hash(owner));
        let digest = keys::signature_hash(&signed, input, &Script::p2pkh(&hash(owner)));
        assert!(keys::verify(&public, &digest, &signature));
    }
    let mut copy = psbt.clone();
    assert_eq!(copy.finalize_as(&signed), Ok(()));
    assert_eq!(copy, both, "as if it were signed here");
    let mut other = signed.clone();
    other.lock_time = 1;
    assert_eq!(copy.finalize_as(&other), Err(PsbtError::Different));
    let theirs = bitcoin::Psbt::deserialize(&STANDARD.decode(both.to_text()).expect("base64"));
    let extracted = theirs.expect("valid input").extract_tx_unchecked_fee_rate();
    assert_eq!(bitcoin::consensus::serialize(&extracted), signed.to_bytes());
}

#[test]
fn rejects_duplicate_input() {
    let (psbt, _) = unsigned();
    let mut twice = psbt.transaction().clone();
    twice.inputs[1] = twice.inputs[0].clone();
    let refused = PsbtError::Repeated(twice.inputs[0].previous_output);
    assert_eq!(Psbt::of(&twice), Err(refused.clone()));
    // Other software can produce such a PSBT.
    let written = bitcoin::Psbt::from_unsigned_tx(to_rust_bitcoin(&twice).expect("readable"));
    let text = STANDARD.encode(written.expect("unsigned").serialize());
    assert_eq!(Psbt::parse(&text), Err(refused));
}

/// Returns a PSBT that spends `count` outputs of key 1.
fn with_inputs(count: u64) -> Psbt {
    let nowhere = OutPoint { txid: tx(&[], &[]).txid(), vout: 7 };
    let before: Vec<Transaction> = (1..=count).map(|units| tx(&[nowhere], &[(1, units)])).collect();
    let point = |tx: &Transaction| OutPoint { txid: tx.txid(), vout: 0 };
    let points: Vec<OutPoint> = before.iter().map(point).collect();
    let mut psbt = Psbt::of(&tx(&points, &[(9, 1)])).expect("unsigned");
    for (input, before) in before.iter().enumerate() {
        psbt.put_previous(input, before);
    }
    psbt
}

/// Signing must reuse the hash state of the transaction's prefix instead of rehashing it per input.
#[test]
fn signing_reuses_sighash_midstate() {
    let mut psbt = with_inputs(200);
    assert!((0..200).all(|input| psbt.sign(input, &key(1))));
    assert!(finalize(&mut psbt));
    let digests = psbt.digests.get().expect("signing created the cache");
    // Signing and verifying each hash, per input, its script and on average half the transaction.
    let half = psbt.transaction().encoded_len() / 2;
    let hashed = digests.hashed_bytes();
    assert!(hashed < 2 * 200 * (half + 100), "{hashed} bytes");
}

/// Hashing the transaction for every unsigned input would let a large PSBT block the wallet for
/// minutes.
#[test]
fn unsigned_inputs_compute_no_sighash() {
    let mut psbt = with_inputs(1_000);
    assert!(!finalize(&mut psbt));
    assert!((0..1_000).all(|input| psbt.state(input) == InputState::Unsigned));
    assert!(psbt.digests.get().is_none());
}

#[test]
fn wrong_coins_keys_and_hash_types_sign_nothing() {
    let (psbt, before) = unsigned();
    let mut bare = Psbt::of(psbt.transaction()).expect("unsigned");
    assert_eq!(bare.state(0), InputState::NoCoin);
    assert!(!bare.sign(0, &key(1)), "the amount is not proven");
    let mut other = before.clone();
    other.lock_time = 1;
    bare.put_previous(0, &other);
    assert_eq!(bare.coin(0), None, "another transaction");
    let mut asked = psbt.clone();
    asked.inner.inputs[0].sighash_type = Some(PsbtSighashType::from_u32(0x82));
    assert!(!asked.sign(0, &key(1)));
    let mut good = psbt.clone();
    assert!(good.sign(0, &key(1)));
    // A signature over a different transaction does not count.
    let mut changed = psbt.transaction().clone();
    changed.lock_time = 5;
    let mut wrong = Psbt::of(&changed).expect("unsigned");
    wrong.put_previous(0, &before);
    wrong.inner.inputs[0].partial_sigs = good.inner.inputs[0].partial_sigs.clone();
    assert_eq!(wrong.state(0), InputState::Unsigned);
    assert!(good.combine(&wrong).is_err());
    for text in ["", "cHNidP8=", "x", &"A".repeat(MAX_TEXT + 1)] {
        assert!(Psbt::parse(text).is_err());
    }
}

/// A version 2 PSBT from raw maps, each a list of (key type, value).
fn version_2(global: &[(u8, &[u8])], inputs: &[&[(u8, &[u8])]]) -> Result<Psbt, PsbtError> {
    let mut bytes = b"psbt\xff".to_vec();
    let mut put = |maps: [&[(u8, &[u8])]; 2]| {
        for (key, value) in maps.concat() {
            bytes.extend([1, key, u8::try_from(value.len()).expect("short")]);
            bytes.extend(value);
        }
        bytes.push(0);
    };
    let count = [u8::try_from(inputs.len()).expect("few")];
    let two = 2_u32.to_le_bytes();
    put([global, &[(2, &two), (4, &count), (5, &[1]), (0xfb, &two)]]);
    for (vout, fields) in (0_u32..).zip(inputs) {
        let txid = Encode::to_bytes(&unsigned().1.txid());
        put([fields, &[(0x0e, &txid), (0x0f, &vout.to_le_bytes())]]);
    }
    let script = Script::p2pkh(&hash(9));
    put([&[(3, &1_100_u64.to_le_bytes())], &[(4, script.as_bytes())]]);
    Psbt::parse(&STANDARD.encode(bytes))
}

#[test]
fn version_2_describes_the_same_transaction_as_version_0() {
    let read = version_2(&[], &[&[], &[]]).expect("valid");
    let mut expected = unsigned().0.transaction().clone();
    expected.version = 2;
    assert_eq!(read.transaction(), &expected);
    assert_eq!(Psbt::parse(&read.to_text()), Ok(read));
    let made = Psbt::of_version(&expected, version2::PsbtVersion::V2).expect("unsigned");
    assert_eq!(Psbt::parse(&made.to_text()), Ok(made));
}

#[test]
fn version_2_lock_time_follows_bip370() {
    const TIME: u32 = 1_700_000_000;
    let [low, high, time] = [10, 20, TIME].map(u32::to_le_bytes);
    let (low, high, time) = ((0x12, &low[..]), (0x12, &high[..]), (0x11, &time[..]));
    let lock_time = |inputs: &[&[(u8, &[u8])]]| {
        let psbt = version_2(&[(3, &7_u32.to_le_bytes())], inputs);
        psbt.ok().map(|psbt| psbt.transaction().lock_time)
    };
    assert_eq!(lock_time(&[&[], &[]]), Some(7));
    assert_eq!(lock_time(&[&[low], &[], &[high]]), Some(20));
    assert_eq!(lock_time(&[&[low, time], &[high, time]]), Some(20));
    assert_eq!(lock_time(&[&[low, time], &[time]]), Some(TIME));
    assert_eq!(lock_time(&[&[low], &[time]]), None);
    assert_eq!(lock_time(&[&[(0x11, low.1)]]), None);
    assert_eq!(lock_time(&[&[(0x12, time.1)]]), None);
}

#[test]
fn signing_version_2_clears_the_modifiable_flags() {
    let blank = version_2(&[(6, &[3])], &[&[], &[]]).expect("valid");
    let mut signed = blank.clone();
    signed.put_previous(0, &unsigned().1);
    assert!(signed.sign(0, &key(1)));
    assert_eq!((blank.modifiable(), signed.modifiable()), (Some(3), Some(0)));
    signed.combine(&blank).expect("the same transaction");
    assert_eq!(signed.modifiable(), Some(0));
}

#[test]
fn malformed_version_2_is_rejected() {
    let unsigned_tx = unsigned().0.transaction().to_bytes();
    assert!(version_2(&[(0, &unsigned_tx)], &[&[], &[]]).is_err());
    assert!(version_2(&[(4, &[1])], &[&[]]).is_err(), "duplicate key");
    assert!(version_2(&[], &[&[(0x10, &[1])]]).is_err(), "short value");
    let whole = version_2(&[], &[&[]]).expect("valid").serialize();
    for length in 0..whole.len() {
        assert!(Psbt::parse(&STANDARD.encode(&whole[..length])).is_err(), "{length}");
    }
    let mut mixed = version_2(&[], &[&[]]).expect("valid");
    mixed.inner.version = 0;
    assert!(Psbt::parse(&mixed.to_text()).is_err(), "version 2 fields in version 0");
}
