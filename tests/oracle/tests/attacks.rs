//! Known invalid-block scenarios from `tests/faults.md`, run against Quarry, Bitcoin Core and the
//! reference model.

use quarry_core::consensus::height_push;
use quarry_core::primitives::{Block, BlockHash, Decode, Encode, OutPoint, Script};
use quarry_oracle::factory::{FINAL, TxSpec};
use quarry_oracle::generator::{Generator, Shape};
use quarry_oracle::harness::Outcome;
use quarry_oracle::mutations::{self, Core, subsidy};
use quarry_oracle::view::{MATURITY, Owned};

fn accepted(chain: &mut Generator, raw: &[u8]) {
    let outcome = chain.submit(raw).unwrap_or_else(|divergence| panic!("{divergence}"));
    assert_eq!(outcome, Outcome::Accepted);
}

fn rejected(chain: &mut Generator, raw: &[u8], rule: &str) {
    let outcome = chain.submit(raw).unwrap_or_else(|divergence| panic!("{divergence}"));
    assert_eq!(outcome.rule(), Some(rule), "{outcome:?}");
}

/// Applies every mutation that violates one of these rules.
fn apply_mutations(chain: &mut Generator, rules: &[&str]) {
    for mutation in mutations::all().into_iter().filter(|mutation| rules.contains(&mutation.rule)) {
        mutation.try_on(chain).unwrap_or_else(|divergence| panic!("{divergence}"));
        if mutation.core == Core::Accepts {
            chain.grow(2).expect("two blocks reorg Bitcoin Core back to the common chain");
        }
    }
}

/// Covers scenario B1.
#[test]
fn mutated_merkle_tree_does_not_invalidate_the_genuine_block() {
    let mut chain = Generator::ready(101);
    let honest = chain.block_with(|draft, ctx| {
        let coin = ctx.left.pop().expect("a coin");
        let third = ctx.factory.pay(&TxSpec::plain(&[coin], 1, 0)).0;
        draft.block.transactions.push(third);
    });
    let mut doubled = Block::from_bytes(&honest).expect("a block");
    let last = doubled.transactions[2].clone();
    doubled.transactions.push(last);
    rejected(&mut chain, &doubled.to_bytes(), "MerkleTreeMutated");
    let mut cut = Block::from_bytes(&honest).expect("a block");
    cut.transactions.pop();
    rejected(&mut chain, &cut.to_bytes(), "MerkleRootMismatch");
    accepted(&mut chain, &honest);
}

// CVE-2018-17144 had two cases: the duplicated coin is from an earlier block, or from the same
// block.
/// Covers scenario B2.
#[test]
fn duplicate_inputs_are_rejected() {
    let mut chain = Generator::ready(102);
    apply_mutations(&mut chain, &["DuplicateInput"]);
    let fresh = chain.block_with(|draft, ctx| {
        let (parent, made) = spend_and_coin(ctx, 1);
        let twice =
            TxSpec { inputs: vec![(made, FINAL), (made, FINAL)], ..TxSpec::plain(&[made], 1, 0) };
        let child = ctx.factory.pay(&twice).0;
        draft.block.transactions.extend([parent, child]);
    });
    rejected(&mut chain, &fresh, "DuplicateInput");
}

/// Builds a transaction that spends an unused coin. Returns it with the coin that it creates.
fn spend_and_coin(
    ctx: &mut mutations::MutationContext<'_>,
    key: usize,
) -> (quarry_core::primitives::Transaction, Owned) {
    let coin = ctx.left.pop().expect("a coin");
    let (tx, _) = ctx.factory.pay(&TxSpec::plain(&[coin], key, 0));
    let made = Owned {
        outpoint: OutPoint { txid: tx.txid(), vout: 0 },
        key,
        height: ctx.height(),
        coinbase: false,
        ..coin
    };
    (tx, made)
}

/// Covers scenario B3.
#[test]
fn outputs_above_max_money_are_rejected() {
    apply_mutations(&mut Generator::ready(103), &["OutputValue", "OutputSum"]);
}

/// Covers scenario B4.
#[test]
fn coinbase_may_claim_at_most_subsidy_plus_fees() {
    let mut chain = Generator::ready(104);
    for (extra, taken) in [(1_i64, false), (0, true), (-1, true), (-5000, true)] {
        let raw = chain.block_with(|draft, ctx| {
            ctx.respend(draft, |payment| payment.outputs[0].1 -= 700);
            let claim = (subsidy(ctx.height()) + 700)
                .checked_add_signed(extra)
                .expect("the value is small");
            draft.block.transactions[0].outputs[0].value.0 = claim;
        });
        if taken {
            accepted(&mut chain, &raw);
        } else {
            rejected(&mut chain, &raw, "CoinbaseAmount");
        }
    }
}

/// Covers scenario B5.
#[test]
fn subsidy_halves_at_the_exact_height() {
    let mut chain = Generator::new(105, 1, Shape { steps: 0, payments: 1, depth: 1 });
    chain.grow(148).expect("the implementations agree");
    for height in [149, 150, 299, 300] {
        let view = chain.current();
        chain.grow(height - 1 - view.height as usize).expect("the implementations agree");
        let claim = |more: u64| {
            move |draft: &mut mutations::Draft, ctx: &mut mutations::MutationContext<'_>| {
                assert_eq!(ctx.height() as usize, height);
                let halved = [5_000_000_000, 2_500_000_000, 1_250_000_000][height / 150];
                draft.block.transactions[0].outputs[0].value.0 = halved + more;
            }
        };
        let (greedy, honest) = (chain.block_with(claim(1)), chain.block_with(claim(0)));
        rejected(&mut chain, &greedy, "CoinbaseAmount");
        accepted(&mut chain, &honest);
    }
}

/// Covers scenario B6.
#[test]
fn only_the_first_transaction_is_a_coinbase() {
    apply_mutations(&mut Generator::ready(106), &["CoinbaseMissing", "CoinbaseNotFirst"]);
}

/// Covers scenario B7.
#[test]
fn coinbase_scripts_have_2_to_100_bytes() {
    let mut chain = Generator::ready(107);
    apply_mutations(&mut chain, &["CoinbaseScriptLength"]);
    for length in [2, 100] {
        let raw = chain.block_with(|draft, ctx| {
            let mut script = height_push(ctx.height());
            assert!(script.len() <= 2, "below height 128 the push has 2 bytes");
            script.resize(length, 0);
            draft.block.transactions[0].inputs[0].script_sig = Script::from(script);
        });
        accepted(&mut chain, &raw);
    }
}

/// Covers scenario B8.
#[test]
fn the_coinbase_begins_with_the_height() {
    apply_mutations(&mut Generator::ready(108), &["CoinbaseHeight"]);
}

/// Covers scenario B9.
#[test]
fn coinbase_matures_after_100_blocks() {
    let mut chain = Generator::ready(109);
    apply_mutations(&mut chain, &["ImmatureCoinbase"]);
    let oldest_young = chain.current().height + 1 - MATURITY;
    let view = chain.current();
    let coin = view.coins.iter().find(|coin| coin.coinbase && coin.height == oldest_young).copied();
    let raw = chain.block_with(|draft, ctx| {
        ctx.spent = vec![coin.expect("the newest mature coinbase is unspent")];
        ctx.respend(draft, |_| {});
    });
    accepted(&mut chain, &raw);
}

/// Covers scenario B10.
#[test]
fn missing_and_spent_inputs_are_rejected() {
    let mut chain = Generator::ready(110);
    apply_mutations(&mut chain, &["MissingCoin", "NullInput"]);
    let mut spent = None;
    let first = chain.block_with(|_, ctx| spent = Some(ctx.spent[0]));
    accepted(&mut chain, &first);
    let again = chain.block_with(|draft, ctx| {
        ctx.spent = vec![spent.expect("just spent")];
        ctx.respend(draft, |payment| payment.outputs[0].1 -= 3);
    });
    rejected(&mut chain, &again, "MissingCoin");
}

/// Covers scenario B11.
#[test]
fn ordered_transaction_chain_in_a_block_is_accepted() {
    let mut chain = Generator::ready(111);
    let raw = chain.block_with(|draft, ctx| {
        let (parent, mut coin) = spend_and_coin(ctx, 1);
        draft.block.transactions.push(parent);
        for _ in 0..50 {
            let (child, _) = ctx.factory.pay(&TxSpec::plain(&[coin], 2, 1));
            coin.outpoint.txid = child.txid();
            (coin.key, coin.value) = (2, coin.value - 1);
            draft.block.transactions.push(child);
        }
        let fees = 50;
        draft.block.transactions[0].outputs[0].value.0 = subsidy(ctx.height()) + fees;
    });
    accepted(&mut chain, &raw);
    chain.harness.compare_all().expect("the implementations agree");
}

// base ── a (makes a coin) ── tip
//    └─── b ── c (spends the coin of a): c never connects
/// Covers scenario B12.
#[test]
fn spending_a_coin_of_another_branch_is_rejected() {
    let mut chain = Generator::ready(112);
    let base = chain.current();
    let mut made = None;
    let a = chain.block_with(|draft, ctx| {
        let (tx, coin) = spend_and_coin(ctx, 3);
        draft.block.transactions.push(tx);
        made = Some(coin);
    });
    accepted(&mut chain, &a);
    let b = chain.block_after(&base, |_, _| {});
    accepted(&mut chain, &b);
    let beside = chain.view_at(Block::from_bytes(&b).expect("a block").hash());
    let c = chain.block_after(&beside, |draft, ctx| {
        ctx.spent = vec![made.expect("just made")];
        ctx.respend(draft, |_| {});
    });
    rejected(&mut chain, &c, "MissingCoin");
    assert_eq!(
        chain.harness.model.tip(),
        Block::from_bytes(&a).expect("a block").hash().to_bytes()
    );
}

// All signatures are valid, so the size is the only defect.
/// Covers scenario B13.
#[test]
fn a_block_has_at_most_1000000_bytes() {
    let mut chain = Generator::ready(113);
    let coins = many_coins(&mut chain, 2_400);
    let too_large = chain.block_with(|draft, ctx| fill(draft, ctx, &coins, 1_000_001));
    assert_eq!(too_large.len(), 1_000_001);
    rejected(&mut chain, &too_large, "BlockTooLarge");
    let full = chain.block_with(|draft, ctx| fill(draft, ctx, &coins, 1_000_000));
    assert_eq!(full.len(), 1_000_000);
    accepted(&mut chain, &full);
    chain.harness.compare_all().expect("the implementations agree");
}

/// Mines a block that creates `count` coins for key 0.
fn many_coins(chain: &mut Generator, count: u32) -> Vec<Owned> {
    let mut coins = Vec::new();
    let raw = chain.block_with(|draft, ctx| {
        let largest = ctx.left.iter().chain(&ctx.spent).max_by_key(|coin| coin.value).copied();
        ctx.spent = largest.into_iter().collect();
        let each = ctx.spent[0].value / u64::from(count);
        ctx.respend(draft, |payment| payment.outputs = vec![(0, each); count as usize]);
        let txid = draft.block.transactions[1].txid();
        coins = (0..count)
            .map(|vout| Owned {
                outpoint: OutPoint { txid, vout },
                value: each,
                key: 0,
                height: ctx.height(),
                coinbase: false,
                median_before: ctx.view.median(),
            })
            .collect();
    });
    accepted(chain, &raw);
    coins
}

/// Fills a block to exactly `size` bytes: with 100-input transactions, then coinbase outputs, then
/// padding in the coinbase script.
fn fill(
    draft: &mut mutations::Draft,
    ctx: &mut mutations::MutationContext<'_>,
    coins: &[Owned],
    size: usize,
) {
    for part in coins.chunks(100) {
        // An output takes 34 bytes and an input about 148. This ratio stays below the sigop limit.
        let outputs = vec![(1, 1); 780];
        let inputs = part.iter().map(|coin| (*coin, FINAL)).collect();
        let payment = TxSpec { version: 2, lock_time: 0, inputs, outputs };
        let (tx, _) = ctx.factory.pay(&payment);
        if draft.block.encoded_len() + tx.encoded_len() > size - 200 {
            break;
        }
        draft.block.transactions.push(tx);
    }
    while size - draft.block.encoded_len() > 60 {
        let output = ctx.factory.output(4, 0);
        let room = (size - draft.block.encoded_len() - 26) / 34;
        draft.block.transactions[0].outputs.extend(vec![output; room.max(1)]);
    }
    let rest = size - draft.block.encoded_len();
    let coinbase = &mut draft.block.transactions[0].inputs[0].script_sig;
    let script = [coinbase.as_bytes(), &vec![0; rest]].concat();
    *coinbase = Script::from(script);
    assert_eq!(draft.block.encoded_len(), size);
}

/// Covers scenario B14.
#[test]
fn a_block_has_at_most_20000_signature_operations() {
    let mut chain = Generator::ready(114);
    apply_mutations(&mut chain, &["TooManySigops"]);
    let full = chain.block_with(|draft, ctx| {
        let output = ctx.factory.output(3, 0);
        draft.block.transactions[0].outputs = vec![output; 20_000 - 1];
    });
    accepted(&mut chain, &full);
}

// BIP113: a lock time between the median time past and the block's timestamp is not yet satisfied.
/// Covers scenario B15.
#[test]
fn lock_times_use_median_time_past() {
    let mut chain = Generator::ready(115);
    apply_mutations(&mut chain, &["NotFinal"]);
    let lock = |after: i64| {
        move |draft: &mut mutations::Draft, ctx: &mut mutations::MutationContext<'_>| {
            let median = i64::from(ctx.view.median());
            let time = u32::try_from(median + after).expect("a time");
            draft.block.header.time = ctx.view.median() + 600;
            ctx.respend_locked(draft, time, FINAL - 1);
        }
    };
    let (early, exact) = (chain.block_with(lock(300)), chain.block_with(lock(0)));
    rejected(&mut chain, &early, "NotFinal");
    rejected(&mut chain, &exact, "NotFinal");
    let passed = chain.block_with(lock(-1));
    accepted(&mut chain, &passed);
}

/// Covers scenario B16.
#[test]
fn relative_locks_apply_to_version_2_only() {
    let mut chain = Generator::ready(116);
    apply_mutations(&mut chain, &["SequenceLock"]);
    let locked = |version: i32| {
        move |draft: &mut mutations::Draft, ctx: &mut mutations::MutationContext<'_>| {
            let lock = ctx.height() - ctx.spent[0].height + 1;
            ctx.respend(draft, |payment| {
                payment.version = version;
                payment.inputs[0].1 = lock;
            });
        }
    };
    // As an unsigned number, -1 is the highest version. Bitcoin Core therefore enforces the lock,
    // while Quarry rejects the version.
    let highest = chain.block_with(locked(-1));
    rejected(&mut chain, &highest, "TransactionVersion");
    let one = chain.block_with(locked(1));
    accepted(&mut chain, &one);
}

// base ── a ── b            the active chain
//    └─── c ── d ── e       d, then e, is invalid: the old tip comes back
/// Covers scenario B19.
#[test]
fn a_heavier_branch_with_an_invalid_block_leaves_the_old_tip() {
    for bad in [1, 2] {
        let mut chain = Generator::ready(119);
        let base = chain.current();
        chain.grow(2).expect("the implementations agree");
        let (tip, stats) = (chain.harness.model.tip(), digest(&chain));
        let mut parent = base;
        for place in 0..3 {
            let raw = chain.block_after(&parent, |draft, ctx| {
                if place == bad {
                    draft.block.transactions[0].outputs[0].value.0 = subsidy(ctx.height()) + 1;
                }
            });
            parent = chain.view_at(Block::from_bytes(&raw).expect("a block").hash());
            let outcome = chain.submit(&raw).unwrap_or_else(|divergence| panic!("{divergence}"));
            assert_eq!(outcome == Outcome::Accepted, place < 2, "{outcome:?}");
        }
        assert_eq!(chain.harness.model.tip(), tip);
        assert_eq!(digest(&chain), stats);
        chain.harness.compare_all().expect("the old chain is fully restored");
    }
}

/// Returns Quarry's UTXO set statistics.
fn digest(chain: &Generator) -> quarry_core::primitives::CoinStats {
    let reader = chain.harness.engine.reader();
    reader.coin_stats().expect("database I/O succeeds")
}

/// Covers scenario B20.
#[test]
fn known_invalid_block_and_its_children_are_rejected() {
    let mut chain = Generator::ready(120);
    let bad = chain.block_with(|draft, ctx| {
        draft.block.transactions[0].outputs[0].value.0 = subsidy(ctx.height()) + 1;
    });
    rejected(&mut chain, &bad, "CoinbaseAmount");
    rejected(&mut chain, &bad, "KnownInvalid");
    let view = chain.view_at(Block::from_bytes(&bad).expect("a block").hash());
    let child = chain.block_after(&view, |_, _| {});
    rejected(&mut chain, &child, "InvalidParent");
}

// Between blocks of equal work, the one whose body arrived first wins, even if both arrived before
// their parent's body.
/// Covers scenario B22.
#[test]
fn of_equal_branches_the_first_received_wins() {
    for headers_first in [false, true] {
        for swapped in [false, true] {
            let mut chain = Generator::ready(122);
            let base = chain.current();
            let parent = chain.block_after(&base, |_, _| {});
            let view = chain.view_at(Block::from_bytes(&parent).expect("a block").hash());
            let mut siblings =
                [chain.block_after(&view, |_, _| {}), chain.block_after(&view, |_, _| {})];
            if headers_first {
                for raw in [&parent, &siblings[0], &siblings[1]] {
                    chain.harness.header(raw[..80].to_vec()).expect("the implementations agree");
                }
            } else {
                accepted(&mut chain, &parent);
            }
            if swapped {
                siblings.swap(0, 1);
            }
            accepted(&mut chain, &siblings[0]);
            accepted(&mut chain, &siblings[1]);
            if headers_first {
                accepted(&mut chain, &parent);
            }
            let first = Block::from_bytes(&siblings[0]).expect("a block").hash();
            assert_eq!(BlockHash::from_bytes(chain.harness.model.tip()), first);
            chain.harness.reopen().expect("a restart changes nothing");
        }
    }
}

/// Covers scenario B24.
#[test]
fn truncated_padded_and_non_canonical_blocks_do_not_decode() {
    let mut chain = Generator::ready(124);
    let raw = chain.block_with(|_, _| {});
    for length in 0..raw.len() {
        let outcome =
            chain.submit(&raw[..length]).unwrap_or_else(|error| panic!("{length}: {error}"));
        assert_eq!(outcome, Outcome::Undecodable, "{length} bytes");
    }
    // Non-canonical CompactSize encodings of the transaction count (2).
    for count in [&[0xfd, 2, 0][..], &[0xfe, 2, 0, 0, 0], &[0xff, 2, 0, 0, 0, 0, 0, 0, 0]] {
        let long = [&raw[..80], count, &raw[81..]].concat();
        assert_eq!(chain.submit(&long).expect("the implementations agree"), Outcome::Undecodable);
    }
    // `bitcoinkernel` ignores trailing bytes, so it is left out here. Bitcoin Core's P2P and RPC
    // layers reject them, as Quarry does.
    let trailing = [&raw[..], &[0]].concat();
    assert!(matches!(
        chain.harness.engine.block(&trailing),
        quarry_oracle::engine::SubmitResult::Undecodable(_)
    ));
    assert!(quarry_oracle::model::bytes::block(&trailing).is_none());
    accepted(&mut chain, &raw);
}

/// Covers scenario H1.
#[test]
fn invalid_work_and_targets_are_rejected() {
    apply_mutations(
        &mut Generator::ready(201),
        &["TargetInvalid", "TargetAboveLimit", "HighHash", "WrongBits"],
    );
}

/// Covers scenario H2.
#[test]
fn timestamp_must_exceed_median_time_past() {
    let mut chain = Generator::ready(202);
    apply_mutations(&mut chain, &["TimeTooOld"]);
    let next = chain.block_with(|draft, ctx| draft.block.header.time = ctx.view.median() + 1);
    accepted(&mut chain, &next);
}

// Both implementations use the system clock, so keep a one-minute margin around the limit.
/// Covers scenario H3.
#[test]
fn a_block_is_at_most_two_hours_ahead() {
    let mut chain = Generator::ready(203);
    let now = u32::try_from(quarry_core::primitives::unix_now()).expect("before 2106");
    let at = |time: u32| {
        move |draft: &mut mutations::Draft, _: &mut mutations::MutationContext<'_>| {
            draft.block.header.time = time
        }
    };
    let (early, fine) = (chain.block_with(at(now + 7_260)), chain.block_with(at(now + 7_140)));
    rejected(&mut chain, &early, "TimeTooNew");
    // A future block is not marked invalid: resubmitting it gives `TimeTooNew` again.
    rejected(&mut chain, &early, "TimeTooNew");
    accepted(&mut chain, &fine);
}

/// Covers scenario B18.
#[test]
fn high_s_is_rejected_as_a_restriction() {
    let mutation = mutations::all().into_iter().find(|mutation| mutation.name == "a high S");
    let mut chain = Generator::ready(118);
    mutation
        .expect("the table has it")
        .try_on(&mut chain)
        .expect("Quarry rejects it and Bitcoin Core accepts it");
    chain.grow(2).expect("two blocks reorg Bitcoin Core back to the common chain");
    let next = chain.block_with(|_, _| {});
    accepted(&mut chain, &next);
}
