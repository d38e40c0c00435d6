//! Block failure scenarios (B): blocks that violate exactly one rule, and their valid boundary
//! cases.

use quarry_core::consensus::{ChainSpec, RuleError, height_push};
use quarry_core::keys::{ScriptSigError, SignatureError, sign_input};
use quarry_core::primitives::{OutPoint, SEQUENCE_FINAL, Script, Transaction, TxIn, TxOut};

use super::*;

/// The first output of a transaction.
pub(super) fn first_output(tx: &Transaction) -> OutPoint {
    OutPoint { txid: tx.txid(), vout: 0 }
}

/// Submits an invalid block, both as a proposal and normally, and returns the reject reason.
/// Asserts that the state is unchanged.
pub(super) fn reject_reason(chain: &TestChain, block: &Block) -> &'static str {
    let before = active_state(chain);
    let now = chain.clock.load(Ordering::Relaxed);
    let proposed = chain.reader().check_proposal(block.clone(), now);
    assert_eq!(active_state(chain), before, "{proposed:?}");
    let error = chain.submit(block).expect_err("the block is invalid");
    assert_eq!(active_state(chain), before, "{error}");
    let reason = error.reject_reason();
    match proposed {
        Ok(()) => assert_eq!(reason, "high-hash", "{error}"),
        // The proposal was not validated: it is not on the tip, or was submitted before.
        Err(
            ProposalError::NotOnTip
            | ProposalError::Duplicate
            | ProposalError::DuplicateInvalid
            | ProposalError::DuplicateInconclusive,
        ) => {}
        // Submission checks the proof of work first, while a proposal skips it.
        Err(proposed) => assert!(
            reason == "high-hash" || reason == proposed.reject_reason(),
            "{error}, {proposed}"
        ),
    }
    reason
}

pub(super) fn is_new_tip(result: Result<BlockAccepted, SubmitError>) -> bool {
    matches!(result, Ok(BlockAccepted::NewTip { .. }))
}

pub(super) fn output(units: u64) -> TxOut {
    TxOut { value: UncheckedAmount(units), script_pubkey: Script::p2pkh(&key_hash(1)) }
}

/// B1: duplicating a whole subtree, not just one transaction, also leaves the merkle root
/// unchanged.
///
/// Covers scenario B1.
#[test]
fn duplicated_subtree_does_not_invalidate_block_hash() {
    let chain = TestChain::new();
    let base = chain.extend(6);
    let spends = base[..5].iter().map(|block| pay(1, &[coinbase_coin(block)], &[(2, 50 * COIN)]));
    let valid = chain.block_on(tip(&chain), spends.collect(), 0);
    let mut repeated = valid.clone();
    repeated.transactions.extend_from_within(valid.transactions.len() - 2..);
    assert_eq!(repeated.compute_merkle_root().0, valid.header.merkle_root);
    for _ in 0..2 {
        assert_eq!(reject_reason(&chain, &repeated), "bad-txns-duplicate");
    }
    assert!(is_new_tip(chain.submit(&valid)));
    assert_consistent(&chain);
}

/// B2, CVE-2018-17144: the first case crashed Bitcoin Core 0.14, and the second allowed inflation
/// in 0.15.
///
/// Covers scenario B2.
#[test]
fn duplicate_inputs_are_rejected() {
    let chain = TestChain::new();
    let base = chain.extend(2);
    let parent = pay(1, &[coinbase_coin(&base[0])], &[(2, 50 * COIN)]);
    let new_coin = first_output(&parent);
    let of_this_block = pay(2, &[new_coin, new_coin], &[(3, 100 * COIN)]);
    let older = coinbase_coin(&base[1]);
    let of_an_older_one = pay(1, &[older, older], &[(3, 100 * COIN)]);
    for transactions in [vec![parent, of_this_block], vec![of_an_older_one]] {
        let block = chain.block_on(tip(&chain), transactions, 0);
        assert_eq!(reject_reason(&chain, &block), "bad-txns-inputs-duplicate");
    }
}

/// B3: values above `MAX_MONEY`, values that are negative as signed integers, and sums that
/// overflow 64 bits.
///
/// Covers scenario B3.
#[test]
fn output_values_and_totals_are_limited_to_max_money() {
    let chain = TestChain::new();
    let base = chain.extend(1);
    let max = Amount::MAX.units();
    for (values, reason) in [
        (vec![max + 1], "bad-txns-vout-toolarge"),
        (vec![1 << 63], "bad-txns-vout-negative"),
        (vec![u64::MAX], "bad-txns-vout-negative"),
        (vec![1 << 63, 1 << 63], "bad-txns-vout-negative"),
        (vec![max, 1], "bad-txns-txouttotal-toolarge"),
        (vec![max; 8_785], "bad-txns-txouttotal-toolarge"),
        (vec![max], "bad-txns-in-belowout"),
    ] {
        let mut tx = pay(1, &[coinbase_coin(&base[0])], &[]);
        tx.outputs = values.iter().map(|units| output(*units)).collect();
        sign_input(&mut tx, 0, &testing::key(1));
        let block = chain.block_on(tip(&chain), vec![tx], 0);
        assert_eq!(reject_reason(&chain, &block), reason);
        let block = chain.block_with(tip(&chain), Vec::new(), 0, |block| {
            block.transactions[0].outputs = values.iter().map(|units| output(*units)).collect();
        });
        let reason = reason.replace("bad-txns-in-belowout", "bad-cb-amount");
        assert_eq!(reject_reason(&chain, &block), reason);
    }
}

/// B4: the coinbase may claim up to the subsidy plus fees.
///
/// Covers scenario B4.
#[test]
fn coinbase_claims_at_most_subsidy_plus_fees() {
    let chain = TestChain::new();
    let base = chain.extend(3);
    let with_fee = |coin, accepted: u64| {
        let tx = pay(1, &[coin], &[(2, 50 * COIN - 7)]);
        chain.block_with(tip(&chain), vec![tx], 0, |block| {
            block.transactions[0].outputs[0].value = UncheckedAmount(accepted);
        })
    };
    let coin = |index: usize| coinbase_coin(&base[index]);
    let rejected = with_fee(coin(0), 50 * COIN + 8);
    assert_eq!(reject_reason(&chain, &rejected), "bad-cb-amount");
    assert!(is_new_tip(chain.submit(&with_fee(coin(0), 50 * COIN + 7))));
    assert!(is_new_tip(chain.submit(&with_fee(coin(1), 1))));
    assert!(is_new_tip(chain.submit(&with_fee(coin(2), 0))));
    assert_consistent(&chain);
}

/// B5: the first regtest halving applies to submitted blocks.
///
/// Covers scenario B5.
#[test]
fn subsidy_is_halved_at_the_halving_height() {
    let chain = TestChain::with_spec(ChainSpec::regtest());
    chain.extend(149);
    let takes = |units: u64| {
        chain.block_with(tip(&chain), Vec::new(), 0, |block| {
            block.transactions[0].outputs[0].value = UncheckedAmount(units);
        })
    };
    assert_eq!(reject_reason(&chain, &takes(50 * COIN)), "bad-cb-amount");
    assert_eq!(reject_reason(&chain, &takes(25 * COIN + 1)), "bad-cb-amount");
    assert!(is_new_tip(chain.submit(&takes(25 * COIN))));
}

/// B6: exactly one coinbase, and it comes first.
///
/// Covers scenario B6.
#[test]
fn block_has_one_coinbase_in_first_position() {
    let chain = TestChain::new();
    let base = chain.extend(1);
    let spend = pay(1, &[coinbase_coin(&base[0])], &[(2, 50 * COIN)]);
    let block = |change: &dyn Fn(&mut Block)| {
        chain.block_with(tip(&chain), vec![spend.clone()], 0, |block| change(block))
    };
    let none = block(&|block| block.transactions.clear());
    assert_eq!(reject_reason(&chain, &none), "bad-cb-missing");
    let spend_only = block(&|block| drop(block.transactions.remove(0)));
    assert_eq!(reject_reason(&chain, &spend_only), "bad-cb-missing");
    let swapped = block(&|block| block.transactions.swap(0, 1));
    assert_eq!(reject_reason(&chain, &swapped), "bad-cb-missing");
    let two = block(&|block| {
        let mut second = block.transactions[0].clone();
        second.outputs[0].value = UncheckedAmount(1);
        block.transactions.push(second);
    });
    assert_eq!(reject_reason(&chain, &two), "bad-cb-multiple");
}

/// B7: the coinbase script must be 2 to 100 bytes long.
///
/// Covers scenario B7.
#[test]
fn coinbase_script_length_is_limited() {
    let chain = TestChain::new();
    let sized = |len: usize| {
        let height = chain.reader().tip().height + 1;
        chain.block_with(tip(&chain), Vec::new(), 0, |block| {
            let mut script = height_push(height);
            script.resize(len, 0);
            block.transactions[0].inputs[0].script_sig = script.into();
        })
    };
    for rejected in [0, 1, 101, 300] {
        assert_eq!(reject_reason(&chain, &sized(rejected)), "bad-cb-length");
    }
    for accepted in [2, 100] {
        assert!(is_new_tip(chain.submit(&sized(accepted))), "{accepted}");
    }
}

/// B8: the BIP34 height must use the only encoding that Bitcoin Core accepts.
///
/// Covers scenario B8.
#[test]
fn the_coinbase_begins_with_its_height() {
    let chain = TestChain::new();
    chain.extend(16);
    let begins = |bytes: &[u8]| {
        chain.block_with(tip(&chain), Vec::new(), 0, |block| {
            block.transactions[0].inputs[0].script_sig = [bytes, &[0; 4]].concat().into();
        })
    };
    // The block has height 17. Try 16, 18, a padded number, `OP_PUSHDATA1`, and scripts without a
    // height push.
    for wrong in [&[0x60][..], &[1, 18], &[2, 17, 0], &[76, 1, 17], &[0x61], &[17], &[]] {
        let block = begins(wrong);
        assert_eq!(reject_reason(&chain, &block), "bad-cb-height", "{wrong:?}");
    }
    assert!(is_new_tip(chain.submit(&begins(&[1, 17]))));
    // Heights up to 16 must use `OP_1` to `OP_16`, not a one-byte push.
    let young = TestChain::new();
    let block = young.block_with(tip(&young), Vec::new(), 0, |block| {
        block.transactions[0].inputs[0].script_sig = vec![1, 1, 0].into();
    });
    assert_eq!(reject_reason(&young, &block), "bad-cb-height");
}

/// B13: a block of exactly 1,000,000 bytes is valid, and one more byte is not.
///
/// Covers scenario B13.
#[test]
fn block_size_limit_is_exact() {
    let chain = TestChain::new();
    let mint = chain.block_with(tip(&chain), Vec::new(), 0, |block| {
        block.transactions[0].outputs = vec![output(COIN / 100); 2_400];
    });
    chain.submit(&mint).unwrap();
    let txid = mint.transactions[0].txid();
    let coins: Vec<OutPoint> = (0..2_400).map(|vout| OutPoint { txid, vout }).collect();
    let spends: Vec<Transaction> =
        coins.chunks(100).map(|coins| pay(1, coins, &[(2, COIN)])).collect();
    let sized = |target: usize| {
        chain.block_with(tip(&chain), spends.clone(), 0, |block| {
            block.transactions[0].inputs[0].script_sig = vec![0x52, 0].into();
            // The count of more than 252 outputs needs two more bytes.
            let room = target - block.encoded_len() - 2;
            let coinbase = &mut block.transactions[0];
            coinbase.outputs.extend(vec![output(0); room / 34]);
            let mut script = vec![0x52, 0];
            script.resize(2 + room % 34, 0);
            coinbase.inputs[0].script_sig = script.into();
            assert_eq!(block.encoded_len(), target);
        })
    };
    assert_eq!(reject_reason(&chain, &sized(1_000_001)), "bad-blk-length");
    assert!(is_new_tip(chain.submit(&sized(1_000_000))));
    assert_consistent(&chain);
}

/// B14: both P2PKH outputs and opcodes in the coinbase script count as sigops.
///
/// Covers scenario B14.
#[test]
fn sigop_limit_is_exact() {
    let chain = TestChain::new();
    let counted = |outputs: usize, script: &[u8]| {
        let height = chain.reader().tip().height + 1;
        chain.block_with(tip(&chain), Vec::new(), 0, |block| {
            let coinbase = &mut block.transactions[0];
            coinbase.outputs = vec![output(0); outputs];
            coinbase.inputs[0].script_sig = [&height_push(height)[..], script].concat().into();
        })
    };
    let rejected =
        [counted(20_001, &[0; 4]), counted(20_000, &[0, 0xac]), counted(19_981, &[0, 0xae])];
    for block in &rejected {
        assert_eq!(reject_reason(&chain, block), "bad-blk-sigops");
    }
    assert!(is_new_tip(chain.submit(&counted(20_000, &[0; 4]))));
    assert!(is_new_tip(chain.submit(&counted(19_980, &[0, 0xae]))));
    assert!(is_new_tip(chain.submit(&counted(19_999, &[0, 0xac]))));
}

/// B18: a high-S signature, which Bitcoin Core accepts in blocks, is rejected (a deliberate
/// restriction).
///
/// Covers scenario B18.
#[test]
fn high_s_signature_is_rejected() {
    let chain = TestChain::new();
    let base = chain.extend(1);
    let mut tx = pay(1, &[coinbase_coin(&base[0])], &[(2, 50 * COIN)]);
    let script = with_high_s(tx.inputs[0].script_sig.as_bytes());
    tx.inputs[0].script_sig = script.into();
    let block = chain.block_on(tip(&chain), vec![tx], 0);
    assert_eq!(
        chain.submit(&block),
        Err(SubmitError::Invalid(RuleError::InputScript {
            index: 0,
            reason: ScriptSigError::Signature(SignatureError::HighS),
        }))
    );
}

/// Replaces S with the curve order minus S, which is an equally valid ECDSA signature.
fn with_high_s(script: &[u8]) -> Vec<u8> {
    let order = hex::decode("fffffffffffffffffffffffffffffffebaaedce6af48a03bbfd25e8cd0364141");
    let order = ruint::aliases::U256::from_be_slice(&order.unwrap());
    let der_len = usize::from(script[2]) + 2;
    let (der, rest) = script[1..].split_at(der_len);
    let s_at = 4 + usize::from(der[3]) + 2;
    let high = order - ruint::aliases::U256::from_be_slice(&der[s_at..]);
    let s = [&[0][..], &high.to_be_bytes::<32>()].concat();
    let r = &der[2..s_at - 2];
    let body = [r, &[2, 33], &s].concat();
    let len = |bytes: &[u8]| u8::try_from(bytes.len()).unwrap();
    let der = [&[0x30, len(&body)], &body[..]].concat();
    [&[len(&der) + 1], &der[..], rest].concat()
}

/// T1: blocks with malformed transactions or null outpoints are rejected.
///
/// Covers scenario T1.
#[test]
fn malformed_transactions_in_blocks_are_rejected() {
    let chain = TestChain::new();
    let base = chain.extend(1);
    let coin = coinbase_coin(&base[0]);
    let with = |change: &dyn Fn(&mut Transaction)| {
        let mut tx = pay(1, &[coin], &[(2, COIN), (3, COIN)]);
        change(&mut tx);
        tx
    };
    let null = TxIn {
        previous_output: OutPoint::NULL,
        script_sig: Script::default(),
        sequence: SEQUENCE_FINAL,
    };
    for (tx, reason) in [
        (with(&|tx| tx.inputs.clear()), "bad-txns-vin-empty"),
        (with(&|tx| tx.outputs.clear()), "bad-txns-vout-empty"),
        (with(&|tx| tx.inputs.push(null.clone())), "bad-txns-prevout-null"),
        (with(&|tx| tx.outputs[1].value = UncheckedAmount(1 << 63)), "bad-txns-vout-negative"),
        (with(&|tx| tx.version = 0), "bad-txns-version"),
        (with(&|tx| tx.version = 3), "bad-txns-version"),
        (with(&|tx| tx.version = i32::MIN), "bad-txns-version"),
    ] {
        let block = chain.block_on(tip(&chain), vec![tx], 0);
        assert_eq!(reject_reason(&chain, &block), reason);
    }
}

/// T6: only P2PKH outputs are valid, in coinbases as in other transactions.
///
/// Covers scenario T6.
#[test]
fn non_p2pkh_outputs_in_blocks_are_rejected() {
    let chain = TestChain::new();
    let base = chain.extend(1);
    let hash = key_hash(2);
    let p2pkh = Script::p2pkh(&hash).as_bytes().to_vec();
    let others: Vec<Vec<u8>> = vec![
        Vec::new(),
        vec![0x51],
        [&[0xa9, 20][..], hash.as_bytes(), &[0x87]].concat(),
        [&[0, 20][..], hash.as_bytes()].concat(),
        [&[0x6a, 20][..], hash.as_bytes()].concat(),
        [&[33, 2][..], &[7; 32], &[0xac]].concat(),
        [&p2pkh[..], &[0x61]].concat(),
        [&[0x61][..], &p2pkh].concat(),
        p2pkh[..24].to_vec(),
    ];
    for script in others {
        let mut tx = pay(1, &[coinbase_coin(&base[0])], &[(2, COIN)]);
        tx.outputs[0].script_pubkey = script.clone().into();
        sign_input(&mut tx, 0, &testing::key(1));
        let block = chain.block_on(tip(&chain), vec![tx], 0);
        assert_eq!(reject_reason(&chain, &block), "bad-txns-vout-not-p2pkh");
        let coinbase = chain.block_with(tip(&chain), Vec::new(), 0, |block| {
            block.transactions[0].outputs[0].script_pubkey = script.clone().into();
        });
        assert_eq!(reject_reason(&chain, &coinbase), "bad-txns-vout-not-p2pkh");
    }
}
