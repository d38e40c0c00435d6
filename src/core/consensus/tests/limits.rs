//! Failure scenarios B17, B23, B24, B25 and H9: sums, sizes, validation cost and integer
//! boundaries.

use std::cell::Cell;
use std::collections::HashMap;
use std::sync::Arc;

use super::*;
use crate::consensus::{
    BlockValidationResult, CheckedBlock, ConnectContext, ParentContext, RuleError,
    check_block_context_free, check_block_contextual, check_header_contextual, connect_block,
    height_push, is_final, required_bits,
};
use crate::primitives::{Decode, Encode, UncheckedAmount, UtxoView, Work};

/// A UTXO view that counts lookups.
#[derive(Default)]
struct CountingView {
    coins: HashMap<OutPoint, Coin>,
    lookups: Cell<usize>,
}

impl UtxoView for CountingView {
    fn coin(&self, outpoint: &OutPoint) -> Option<Coin> {
        self.lookups.set(self.lookups.get() + 1);
        self.coins.get(outpoint).copied()
    }
}

const CONTEXT: ConnectContext<'_> =
    ConnectContext { height: 1, median_time_past: 0, median_time_at: &|_| 0 };

fn connect(view: &CountingView, block: Block) -> Result<usize, RuleError> {
    let spec = ChainSpec::regtest();
    let hash = block.hash();
    let block = CheckedBlock::trusted(Arc::new(block), hash);
    let effect = connect_block(&spec, &block, &CONTEXT, view, &|_| false)?;
    Ok(effect.script_checks.len())
}

fn view(coins: &[(OutPoint, Amount)]) -> CountingView {
    CountingView {
        coins: coins.iter().map(|(at, value)| (*at, coin(*value))).collect(),
        lookups: Cell::default(),
    }
}

/// BIP30: no height push is a prefix of another, so coinbases at different heights differ, and all
/// transactions of a chain are unique.
///
/// Covers scenario B17.
#[test]
fn no_height_push_is_a_prefix_of_another() {
    let heights =
        (0..70_000).chain([8_388_607, 8_388_608, 16_777_216, i32::MAX.unsigned_abs(), u32::MAX]);
    let mut pushes: Vec<Vec<u8>> = heights.map(height_push).collect();
    pushes.sort();
    for pair in pushes.windows(2) {
        assert!(!pair[1].starts_with(&pair[0]), "{pair:?}");
    }
}

/// B3: input and fee totals above `MAX_MONEY` are rejected, although a valid UTXO set cannot
/// produce them.
///
/// Covers scenario B3.
#[test]
fn input_and_fee_totals_are_limited_to_max_money() {
    let (one, two) = (outpoint(1), outpoint(2));
    let rich = view(&[(one, Amount::MAX), (two, Amount::MAX)]);
    let together = block(vec![spend_tx(&[one, two], &[1])]);
    assert_eq!(connect(&rich, together), Err(RuleError::InputSum));
    let in_turn = block(vec![spend_tx(&[one], &[1]), spend_tx(&[two], &[1])]);
    assert_eq!(connect(&rich, in_turn), Err(RuleError::FeeSum));
    let with_subsidy = block(vec![spend_tx(&[one], &[0])]);
    assert_eq!(connect(&rich, with_subsidy), Err(RuleError::FeeSum));
    let enough = 50 * crate::primitives::COIN;
    let within = block(vec![spend_tx(&[one], &[enough])]);
    assert_eq!(connect(&rich, within), Ok(1));
}

/// B23: validation does one UTXO lookup per input and one script check per transaction, so its cost
/// is linear.
///
/// Covers scenario B23.
#[test]
fn validation_cost_is_linear_in_inputs() {
    let count = |txs: u8, inputs: u8| {
        let coins: Vec<OutPoint> = (0..txs * inputs).map(outpoint).collect();
        let ten = Amount::from_units(10).unwrap();
        let priced: Vec<_> = coins.iter().map(|at| (*at, ten)).collect();
        let txs: Vec<Transaction> =
            coins.chunks(usize::from(inputs)).map(|coins| spend_tx(coins, &[10])).collect();
        let small = view(&priced);
        let checks = connect(&small, block(txs)).unwrap();
        (small.lookups.get(), checks)
    };
    for (txs, inputs) in [(10, 1), (20, 1), (40, 1), (1, 40), (2, 40), (4, 40)] {
        let expected = usize::from(txs) * usize::from(inputs);
        assert_eq!(count(txs, inputs), (expected, usize::from(txs)));
    }
    // In a chain of dependent transactions, only the first input is looked up in the parent's UTXO
    // set.
    for len in [20, 40, 80] {
        let mut at = outpoint(1);
        let family: Vec<Transaction> = (0..len)
            .map(|_| {
                let tx = spend_tx(&[at], &[10]);
                at = OutPoint { txid: tx.txid(), vout: 0 };
                tx
            })
            .collect();
        let view = view(&[(outpoint(1), Amount::from_units(10).unwrap())]);
        assert_eq!(connect(&view, block(family)), Ok(len));
        assert_eq!(view.lookups.get(), 1);
    }
}

/// B24: a block has exactly one valid serialization.
///
/// Covers scenario B24.
#[test]
fn non_canonical_block_encodings_do_not_decode() {
    let bytes = block(vec![spend_tx(&[outpoint(1)], &[5, 6])]).to_bytes();
    let decoded = Block::from_bytes(&bytes).unwrap();
    assert_eq!(decoded.to_bytes(), bytes);
    for len in 0..bytes.len() {
        assert!(Block::from_bytes(&bytes[..len]).is_err(), "cut at {len}");
    }
    for tail in [&[0][..], &[1, 2, 3], &bytes] {
        assert!(Block::from_bytes(&[&bytes, tail].concat()).is_err());
    }
    // The three non-canonical CompactSize encodings of the transaction count 2. Other counts and
    // lengths use the same decoder.
    for count in [&[0xfd, 2, 0][..], &[0xfe, 2, 0, 0, 0], &[0xff, 2, 0, 0, 0, 0, 0, 0, 0]] {
        let longer = [&bytes[..80], count, &bytes[81..]].concat();
        assert!(Block::from_bytes(&longer).is_err(), "{count:?}");
    }
    // The BIP144 witness marker parses as an empty input list, and the remaining bytes do not
    // decode.
    let with_marker = [&bytes[..85], &[0, 1], &bytes[85..]].concat();
    assert!(Block::from_bytes(&with_marker).is_err());
}

/// B25: a 64-byte transaction could be mistaken for two merkle tree nodes. The block counts as
/// mutated, so its hash is not marked invalid.
///
/// Covers scenario B25.
#[test]
fn transaction_of_64_bytes_is_rejected_as_mutated() {
    let mut short = spend_tx(&[outpoint(1)], &[5]);
    short.inputs[0].script_sig = vec![0; 2].into();
    short.outputs[0].script_pubkey = vec![0; 2].into();
    assert_eq!(short.encoded_len(), 64);
    let checked = check_block_context_free(&ChainSpec::regtest(), Arc::new(block(vec![short])));
    let error = checked.unwrap_err();
    assert_eq!(error, RuleError::SixtyFourByteTransaction { index: 1 });
    assert_eq!(error.validation_result(), BlockValidationResult::Mutated);
}

/// T1: the transaction size limit of 1,000,000 bytes applies even if blocks may be larger.
///
/// Covers scenario T1.
#[test]
fn oversized_transaction_is_rejected() {
    let mut tx = spend_tx(&[outpoint(1)], &[5]);
    tx.inputs[0].script_sig = vec![0; 1_000_000].into();
    for max_block_size in [1_000_000, 4_000_000] {
        let spec = ChainSpec { max_block_size, ..ChainSpec::regtest() };
        let rejected = crate::consensus::check_transaction_context_free(&spec, &tx);
        assert!(matches!(rejected, Err(RuleError::TransactionTooLarge { limit: 1_000_000, .. })));
    }
    tx.outputs[0].value = UncheckedAmount(u64::MAX);
    tx.inputs[0].script_sig = Script::default();
    let rejected = crate::consensus::check_transaction_context_free(&ChainSpec::regtest(), &tx);
    assert!(matches!(rejected, Err(RuleError::OutputValue { index: 0, .. })));
}

/// H9: boundary values of times, heights and work produce a validation result, never an overflow.
///
/// Covers scenario H9.
#[test]
fn boundary_values_do_not_overflow() {
    let (dev, regtest) = (ChainSpec::dev(), ChainSpec::regtest());
    let ends = [0, 1, u32::MAX - 1, u32::MAX];
    for spec in [&dev, &regtest] {
        for latest in ends {
            for before in ends.into_iter().filter(|before| *before <= latest) {
                for time in ends {
                    let parent = ParentContext {
                        hash: crate::primitives::BlockHash::ZERO,
                        height: u32::MAX - 1,
                        latest_time: latest,
                        base: spec.pow_limit,
                        latest_time_before: Some(before),
                        median_time_past: latest,
                    };
                    let target = required_bits(spec, &parent, time).bits.to_target();
                    assert!(target.unwrap() <= spec.pow_limit_target());
                    let mut header = spec.genesis_block().header;
                    header.time = time;
                    for now in [0, u64::from(u32::MAX), u64::MAX] {
                        let result = check_header_contextual(spec, &header, &parent, now);
                        assert!(result.is_err(), "the genesis header has the obsolete version 1");
                    }
                }
            }
        }
        for height in ends {
            spec.subsidy_at(height);
            let mut tx = spend_tx(&[outpoint(1)], &[5]);
            for lock_time in [0, 1, 499_999_999, 500_000_000, u32::MAX] {
                (tx.lock_time, tx.inputs[0].sequence) = (lock_time, 0);
                is_final(&tx, height, u32::MAX);
            }
            let body = block(Vec::new());
            let hash = body.hash();
            let body = CheckedBlock::trusted(Arc::new(body), hash);
            let result = check_block_contextual(&body, height, u32::MAX);
            assert_eq!(result.is_ok(), height == 1);
        }
    }
    let most = Work::from_be_bytes([0xff; 32]);
    let least = regtest.pow_limit_target().work();
    assert_eq!(most.checked_add(least), None);
    assert_eq!(least.saturating_sub(most), Work::ZERO);
}
