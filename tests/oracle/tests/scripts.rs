//! ScriptSig edge cases in blocks. Quarry never accepts what Bitcoin Core rejects, and names the
//! rule wherever it is stricter.

use quarry_core::primitives::{Script, Txid};
use quarry_oracle::factory::{TxSpec, pushes};
use quarry_oracle::generator::Generator;
use quarry_oracle::harness::Outcome;
use quarry_oracle::mutations::high_s;
use quarry_oracle::sighash;
use quarry_oracle::view::Owned;

/// Submits a block whose last input has the scriptSig that `script` builds. Returns the rule by
/// which Quarry rejected it, if any, and whether Bitcoin Core accepted it.
fn probe(
    chain: &mut Generator,
    inputs: usize,
    script: impl FnOnce(&mut ScriptContext<'_>) -> Script,
) -> (Option<&'static str>, bool) {
    let raw = chain.block_with(|draft, ctx| {
        let mut coins: Vec<Owned> = ctx.spent.clone();
        while coins.len() < inputs {
            coins.push(ctx.left.pop().expect("there are coins"));
        }
        let (mut tx, _) = ctx.factory.pay(&TxSpec::plain(&coins, 1, 0));
        let index = inputs - 1;
        let made =
            script(&mut ScriptContext { factory: ctx.factory, tx: &tx, index, coin: coins[index] });
        tx.inputs[index].script_sig = made;
        draft.block.transactions[1] = tx;
    });
    let (outcome, taken) =
        chain.harness.probe(&raw, &chain.factory.signed).unwrap_or_else(|error| panic!("{error}"));
    if taken && outcome != Outcome::Accepted {
        chain.grow(2).expect("two blocks reorg Bitcoin Core back to the common chain");
    }
    (outcome.rule(), taken)
}

/// The context for building a scriptSig.
struct ScriptContext<'a> {
    factory: &'a quarry_oracle::factory::Factory,
    tx: &'a quarry_core::primitives::Transaction,
    index: usize,
    coin: Owned,
}

impl ScriptContext<'_> {
    fn der(&self, hash_type: u8) -> Vec<u8> {
        self.factory.signature(self.tx, self.index, self.coin.key, hash_type)
    }

    fn key(&self) -> [u8; 33] {
        self.factory.keys[self.coin.key].public.serialize()
    }

    fn with(&self, der: &[u8], hash_type: u8) -> Script {
        pushes(&[&[der, &[hash_type]].concat(), &self.key()])
    }
}

// With two inputs and one output, the second input triggers the SIGHASH_SINGLE bug.
/// Covers scenario T2.
#[test]
fn only_sighash_all_is_accepted() {
    let mut chain = Generator::ready(12);
    for hash_type in 0..=u8::MAX {
        for inputs in [1, 2] {
            let outcome =
                probe(&mut chain, inputs, |made| made.with(&made.der(hash_type), hash_type));
            let expected =
                if hash_type == sighash::ALL { (None, true) } else { (Some("InputScript"), true) };
            assert_eq!(outcome, expected, "type {hash_type:#04x}, {inputs} inputs");
        }
    }
    // Both implementations reject a signature labelled with the wrong sighash type.
    let lie = probe(&mut chain, 1, |made| made.with(&made.der(sighash::NONE), sighash::ALL));
    assert_eq!(lie, (Some("BadSignature"), false));
}

/// Covers scenario T3.
#[test]
fn non_strict_der_is_rejected_by_both() {
    let mut chain = Generator::ready(13);
    type Change = fn(&[u8]) -> Vec<u8>;
    let variants: [(&str, Change); 17] = [
        ("R padded", |der| rebuild(der, |r, _| r.insert(0, 0))),
        ("S padded", |der| rebuild(der, |_, s| s.insert(0, 0))),
        ("R negative", |der| rebuild(der, |r, _| r[0] |= 0x80)),
        ("S negative", |der| rebuild(der, |_, s| s[0] |= 0x80)),
        ("R zero", |der| rebuild(der, |r, _| *r = vec![0])),
        ("S zero", |der| rebuild(der, |_, s| *s = vec![0])),
        ("R empty", |der| rebuild(der, |r, _| r.clear())),
        ("S empty", |der| rebuild(der, |_, s| s.clear())),
        ("R of 33 digits", |der| rebuild(der, |r, _| *r = vec![1; 33])),
        ("S of 33 digits", |der| rebuild(der, |_, s| *s = vec![1; 33])),
        ("S is the order", |der| {
            rebuild(der, |_, s| {
                *s = hex::decode(
                    "00fffffffffffffffffffffffffffffffebaaedce6af48a03bbfd25e8cd0364141",
                )
                .expect("hex");
            })
        }),
        ("length one too long", |der| change(der, 1, 1)),
        ("length of R one too long", |der| change(der, 3, 1)),
        ("another sequence tag", |der| change(der, 0, 1)),
        ("another integer tag", |der| change(der, 2, 1)),
        ("bytes after the end", |der| [der, &[0]].concat()),
        ("cut off", |der| der[..der.len() - 1].to_vec()),
    ];
    for (name, variant) in variants {
        let (rule, taken) =
            probe(&mut chain, 1, |made| made.with(&variant(&made.der(sighash::ALL)), sighash::ALL));
        assert!(!taken, "{name}: Bitcoin Core accepted it");
        assert!(matches!(rule, Some("InputScript" | "BadSignature")), "{name}: {rule:?}");
    }
    let empty = probe(&mut chain, 1, |made| Script::from([&[0, 33][..], &made.key()].concat()));
    assert_eq!(empty, (Some("InputScript"), false), "no signature");
    let long = probe(&mut chain, 1, |made| pushes(&[&[0x30; 74], &made.key()]));
    assert_eq!(long, (Some("InputScript"), false), "74 bytes");
    let high =
        probe(&mut chain, 1, |made| made.with(&high_s(&made.der(sighash::ALL)), sighash::ALL));
    assert_eq!(high, (Some("InputScript"), true), "b18: only Quarry rejects a high S");
}

fn change(der: &[u8], at: usize, by: u8) -> Vec<u8> {
    let mut der = der.to_vec();
    der[at] += by;
    der
}

/// Applies `change` to a signature's R and S, and re-encodes it with correct lengths.
fn rebuild(der: &[u8], change: impl FnOnce(&mut Vec<u8>, &mut Vec<u8>)) -> Vec<u8> {
    let r_len = usize::from(der[3]);
    let (mut r, mut s) = (der[4..4 + r_len].to_vec(), der[6 + r_len..].to_vec());
    change(&mut r, &mut s);
    let length = |bytes: &[u8]| u8::try_from(bytes.len()).expect("short");
    let body = [&[2, length(&r)][..], &r, &[2, length(&s)], &s].concat();
    [&[0x30, length(&body)][..], &body].concat()
}

/// Covers scenario T4.
#[test]
fn non_canonical_script_sigs_are_rejected() {
    let mut chain = Generator::ready(14);
    // Name, script prefix, script suffix, and whether Bitcoin Core accepts the script.
    let around: [(&str, &[u8], &[u8], bool); 5] = [
        ("a push before", &[0x51], &[], true),
        ("data before", &[3, 1, 2, 3], &[], true),
        ("an operation before", &[0x61], &[], true),
        ("a push after", &[], &[0x51], false),
        ("OP_RETURN after", &[], &[0x6a], false),
    ];
    for (name, before, after, kernel) in around {
        let outcome = probe(&mut chain, 1, |made| {
            let script = made.with(&made.der(sighash::ALL), sighash::ALL);
            Script::from([before, script.as_bytes(), after].concat())
        });
        assert_eq!(outcome, (Some("InputScript"), kernel), "{name}");
    }
    let long_push = probe(&mut chain, 1, |made| {
        let signature = [made.der(sighash::ALL), vec![sighash::ALL]].concat();
        let length = u8::try_from(signature.len()).expect("short");
        Script::from([&[76, length][..], &signature, &[33], &made.key()].concat())
    });
    assert_eq!(long_push, (Some("InputScript"), true), "a signature pushed in a longer form");
    let long_key = probe(&mut chain, 1, |made| {
        let signature = [made.der(sighash::ALL), vec![sighash::ALL]].concat();
        let pushed = pushes(&[&signature]);
        Script::from([pushed.as_bytes(), &[76, 33], &made.key()].concat())
    });
    assert_eq!(long_key, (Some("InputScript"), true), "a key pushed in a longer form");
    let swapped = probe(&mut chain, 1, |made| {
        pushes(&[&made.key(), &[made.der(sighash::ALL), vec![sighash::ALL]].concat()])
    });
    assert!(!swapped.1 && swapped.0.is_some(), "key before signature: {swapped:?}");
    let cut = probe(&mut chain, 1, |made| {
        let script = made.with(&made.der(sighash::ALL), sighash::ALL);
        Script::from(script.as_bytes()[..script.len() - 1].to_vec())
    });
    assert_eq!(cut, (Some("InputScript"), false), "a push that is cut off");
    assert_eq!(
        probe(&mut chain, 1, |_| Script::default()),
        (Some("InputScript"), false),
        "nothing"
    );
    let alone = probe(&mut chain, 1, |made| {
        pushes(&[&[made.der(sighash::ALL), vec![sighash::ALL]].concat()])
    });
    assert_eq!(alone, (Some("InputScript"), false), "a signature alone");
}

/// Covers scenario T5.
#[test]
fn uncompressed_and_invalid_keys_are_rejected() {
    let mut chain = Generator::ready(15);
    let compressed = chain.factory.keys[0].public.serialize();
    let full = chain.factory.keys[0].public.serialize_uncompressed();
    let with_first = |key: &[u8], first: u8| [&[first], &key[1..]].concat();
    let mut off_curve = vec![2; 33];
    off_curve[1..].fill(0);
    off_curve[32] = 5;
    let hybrid = 6 + (full[64] & 1);
    let variants: [(&str, Vec<u8>, bool); 9] = [
        ("uncompressed", full.to_vec(), true),
        ("hybrid", with_first(&full, hybrid), true),
        ("hybrid of the other parity", with_first(&full, hybrid ^ 1), false),
        ("another first byte", with_first(&compressed, 5), false),
        ("the other parity", with_first(&compressed, compressed[0] ^ 1), false),
        ("not on the curve", off_curve, false),
        ("the point at infinity", vec![0], false),
        ("all zero", vec![0; 33], false),
        ("one byte short", compressed[..32].to_vec(), false),
    ];
    for (name, key, kernel) in variants {
        // Paying to the hash of such a key is valid. The test is whether the coin can be spent with
        // it.
        let script = Script::p2pkh(&quarry_core::primitives::hash160(&key));
        let mut coin = None;
        let raw = chain.block_with(|draft, ctx| {
            let tx = &mut draft.block.transactions[1];
            tx.outputs[0].script_pubkey = script.clone();
            ctx.factory.sign(tx, &ctx.spent);
            coin = Some((tx.txid(), tx.outputs[0].value.0));
        });
        assert_eq!(
            chain.submit(&raw).expect("the implementations agree"),
            Outcome::Accepted,
            "{name}"
        );
        let (txid, value) = coin.expect("just made");
        let raw = chain.block_with(|draft, ctx| {
            let mut tx = spend(ctx.spent[0], txid, value, ctx.factory);
            let digest = sighash::signature_hash(&tx, 0, &script, sighash::ALL);
            let der = ctx.factory.sign_digest(&digest, 0).serialize_der();
            tx.inputs[0].script_sig = pushes(&[&[&der[..], &[sighash::ALL]].concat(), &key]);
            draft.block.transactions[1] = tx;
        });
        let (outcome, taken) = chain
            .harness
            .probe(&raw, &chain.factory.signed)
            .unwrap_or_else(|error| panic!("{name}: {error}"));
        assert!(
            matches!(outcome.rule(), Some("InputScript" | "BadSignature")),
            "{name}: {outcome:?}"
        );
        assert_eq!(taken, kernel, "{name}");
        if taken {
            chain.grow(2).expect("two blocks reorg Bitcoin Core back to the common chain");
        }
    }
}

fn spend(
    like: Owned,
    txid: Txid,
    value: u64,
    factory: &mut quarry_oracle::factory::Factory,
) -> quarry_core::primitives::Transaction {
    let mut coin = like;
    coin.outpoint = quarry_core::primitives::OutPoint { txid, vout: 0 };
    coin.value = value;
    let (tx, _) = factory.pay(&TxSpec::plain(&[coin], 1, 0));
    tx
}
