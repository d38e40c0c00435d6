//! Block failure scenarios (B): missing inputs, coinbase maturity and lock times.

use quarry_core::consensus::ChainSpec;
use quarry_core::keys::sign_input;
use quarry_core::primitives::{OutPoint, SEQUENCE_FINAL, Transaction};

use super::blocks::{first_output, is_new_tip, reject_reason};
use super::*;

/// A signed transaction with the given version, sequence number and lock time.
fn locked(coin: OutPoint, version: i32, sequence: u32, lock_time: u32) -> Transaction {
    let mut tx = pay(1, &[coin], &[(2, COIN)]);
    (tx.version, tx.lock_time, tx.inputs[0].sequence) = (version, lock_time, sequence);
    sign_input(&mut tx, 0, &testing::key(1));
    tx
}

/// B9: regtest's coinbase maturity is 100 blocks.
///
/// Covers scenario B9.
#[test]
fn regtest_coinbase_matures_at_depth_100() {
    let chain = TestChain::with_spec(ChainSpec::regtest());
    let first = chain.extend(1).remove(0);
    let spend = pay(1, &[coinbase_coin(&first)], &[(2, 50 * COIN)]);
    chain.extend(98);
    let early = chain.block_on(tip(&chain), vec![spend.clone()], 0);
    assert_eq!(reject_reason(&chain, &early), "bad-txns-premature-spend-of-coinbase");
    chain.extend(1);
    let ripe = chain.block_on(tip(&chain), vec![spend], 0);
    assert_eq!(chain.submit(&ripe), Ok(BlockAccepted::NewTip { height: 101 }));
}

/// B10, B11: an input must be unspent at its position in the block.
///
/// Covers scenario B10.
#[test]
fn missing_or_spent_inputs_are_rejected() {
    let chain = TestChain::new();
    let base = chain.extend(3);
    let coin = coinbase_coin(&base[0]);
    let spent = pay(1, &[coinbase_coin(&base[1])], &[(2, 50 * COIN)]);
    let block = chain.block_on(tip(&chain), vec![spent.clone()], 0);
    chain.submit(&block).unwrap();
    let parent = pay(1, &[coin], &[(2, 50 * COIN)]);
    let child = pay(2, &[first_output(&parent)], &[(3, 50 * COIN)]);
    let missing = OutPoint { txid: Txid::from_bytes([9; 32]), vout: 0 };
    let out_of_range = OutPoint { vout: 1, ..coin };
    let cases = [
        vec![pay(1, &[missing], &[(2, 1)])],
        vec![pay(1, &[out_of_range], &[(2, 1)])],
        vec![pay(1, &[coinbase_coin(&base[1])], &[(3, 1)])],
        vec![child.clone(), parent.clone()],
        vec![pay(1, &[coin], &[(2, 1)]), pay(1, &[coin], &[(3, 1)])],
        vec![parent.clone(), child.clone(), pay(2, &[first_output(&parent)], &[(1, 1)])],
    ];
    for (case, transactions) in cases.into_iter().enumerate() {
        let block = chain.block_on(tip(&chain), transactions, 0);
        let reason = reject_reason(&chain, &block);
        assert_eq!(reason, "bad-txns-inputs-missingorspent", "case {case}");
    }
}

/// B11: a block may contain a chain of dependent transactions, parents first.
///
/// Covers scenario B11.
#[test]
fn chained_transactions_in_one_block_are_accepted() {
    let chain = TestChain::new();
    let base = chain.extend(1);
    let mut family = vec![pay(1, &[coinbase_coin(&base[0])], &[(2, 50 * COIN)])];
    for owner in 2..20 {
        let coin = first_output(family.last().unwrap());
        family.push(pay(owner, &[coin], &[(owner + 1, 50 * COIN)]));
    }
    let block = chain.block_on(tip(&chain), family, 0);
    assert!(is_new_tip(chain.submit(&block)));
    assert_consistent(&chain);
}

/// B12: a block cannot spend a coin created on another branch.
/// ```text
/// 0 ── a1 ── a2 (makes the coin)
///  └── b1 ── b2 ── b3 (spends it)
/// ```
///
/// Covers scenario B12.
#[test]
fn a_coin_of_another_branch_does_not_exist() {
    let chain = TestChain::new();
    let genesis = tip(&chain);
    let a = chain.extend(1);
    let created = pay(1, &[coinbase_coin(&a[0])], &[(2, 50 * COIN)]);
    let a2 = chain.block_on(tip(&chain), vec![created.clone()], 0);
    chain.submit(&a2).unwrap();
    let before = active_state(&chain);
    let b = branch(&chain, genesis, 2, 1);
    for block in &b {
        chain.submit(block).unwrap();
    }
    for coin in [first_output(&created), coinbase_coin(&a[0])] {
        let spender = pay(1, &[coin], &[(3, COIN)]);
        let b3 = chain.block_on(b[1].hash(), vec![spender], 0);
        assert_eq!(reject_reason(&chain, &b3), "bad-txns-inputs-missingorspent");
    }
    assert_eq!(tip(&chain), a2.hash());
    assert_eq!(active_state(&chain), before);
}

/// B15: lock times are compared with the median time past, not the block's timestamp (BIP113).
///
/// Covers scenario B15.
#[test]
fn absolute_lock_times_use_median_time_past() {
    let chain = TestChain::new();
    let base = chain.extend(12);
    let (height, median) = (13, chain.reader().tip().median_time_past);
    let coin = coinbase_coin(&base[0]);
    let block = |tx: Transaction| chain.block_on(tip(&chain), vec![tx], 0);
    let own_time = block(locked(coin, 1, SEQUENCE_FINAL, 0)).header.time;
    assert!(median + 1 < own_time);
    for lock in [height, height + 1, median, median + 1, own_time, u32::MAX] {
        let block = block(locked(coin, 1, 0, lock));
        assert_eq!(reject_reason(&chain, &block), "bad-txns-nonfinal", "{lock}");
    }
    // The lock time also applies to the coinbase.
    let own = chain.block_with(tip(&chain), Vec::new(), 0, |block| {
        block.transactions[0].lock_time = height;
        block.transactions[0].inputs[0].sequence = 0;
    });
    assert_eq!(reject_reason(&chain, &own), "bad-txns-nonfinal");
    for (index, (sequence, lock)) in
        [(0, height - 1), (0, median - 1), (SEQUENCE_FINAL, u32::MAX)].into_iter().enumerate()
    {
        let tx = locked(coinbase_coin(&base[index]), 1, sequence, lock);
        let block = chain.block_on(tip(&chain), vec![tx], 0);
        assert!(is_new_tip(chain.submit(&block)), "{lock}");
    }
}

/// B16: relative lock times apply to version 2 but not version 1. Other versions are always
/// rejected.
///
/// Covers scenario B16.
#[test]
fn relative_lock_times_are_enforced_for_version_2() {
    /// BIP68: the lock counts units of 512 s.
    const TIME: u32 = 1 << 22;
    let chain = TestChain::new();
    let base = chain.extend(12);
    // In block 13, the coin of block 12 has an age of one block and almost no elapsed median time.
    let young = coinbase_coin(&base[11]);
    let old = coinbase_coin(&base[0]);
    let block = |tx: Transaction| chain.block_on(tip(&chain), vec![tx], 0);
    for (coin, sequence) in
        [(young, 2), (old, 13), (old, 0xffff), (young, TIME | 1), (old, TIME | 1)]
    {
        let unmet = block(locked(coin, 2, sequence, 0));
        assert_eq!(reject_reason(&chain, &unmet), "non-BIP68-final", "{sequence:#x}");
        let unknown = block(locked(coin, -1, sequence, 0));
        assert_eq!(reject_reason(&chain, &unknown), "bad-txns-version");
    }
    // Advance the median time past beyond the lock, with blocks 512 s apart.
    let start = chain.reader().tip().header.time;
    for step in 1..=7 {
        let block = chain.block_with(tip(&chain), Vec::new(), 0, |block| {
            block.header.time = start + 512 * step;
        });
        chain.submit(&block).unwrap();
    }
    let met = block(locked(old, 2, TIME | 1, 0));
    assert!(is_new_tip(chain.submit(&met)));
    let version_1 = block(locked(coinbase_coin(&base[1]), 1, 0xffff, 0));
    assert!(is_new_tip(chain.submit(&version_1)));
    let by_height = block(locked(coinbase_coin(&base[2]), 2, 12, 0));
    assert!(is_new_tip(chain.submit(&by_height)));
    let disabled = block(locked(coinbase_coin(&base[3]), 2, 1 << 31 | 0xffff, 0));
    assert!(is_new_tip(chain.submit(&disabled)));
}

/// B17: two branches may contain an identical coinbase. Reorgs between them lose no coin, and one
/// chain cannot contain it twice.
/// ```text
/// 0 ── 1 ── a2 ── a3 (spends the coin of a2)
///       └── b2 ── b3 ── b4      b2 has the coinbase of a2
/// ```
///
/// Covers scenario B17.
#[test]
fn identical_coinbase_on_two_branches_survives_reorgs() {
    let chain = TestChain::new();
    let base = chain.extend(1);
    let a2 = chain.block_on(base[0].hash(), Vec::new(), 5);
    chain.submit(&a2).unwrap();
    let coin = coinbase_coin(&a2);
    let spend = pay(1, &[coin], &[(2, 50 * COIN)]);
    let a3 = chain.block_on(a2.hash(), vec![spend], 5);
    chain.submit(&a3).unwrap();
    let unspent = |chain: &TestChain| chain.reader().coins(&[coin]).unwrap()[0].is_some();
    assert!(!unspent(&chain));
    let b2 = chain.block_with(base[0].hash(), Vec::new(), 5, |block| {
        block.header.time += 1;
    });
    assert_eq!(b2.transactions, a2.transactions);
    assert_ne!(b2.hash(), a2.hash());
    chain.submit(&b2).unwrap();
    let b3 = chain.block_on(b2.hash(), Vec::new(), 6);
    chain.submit(&b3).unwrap();
    let b4 = chain.block_on(b3.hash(), Vec::new(), 6);
    assert!(is_new_tip(chain.submit(&b4)));
    assert!(unspent(&chain));
    assert_consistent(&chain);
    // Reorg back with `invalidateblock`: the coin is spent again.
    chain.handle().invalidate_block_blocking(b2.hash()).unwrap();
    assert_eq!(tip(&chain), a3.hash());
    assert!(!unspent(&chain));
    assert_consistent(&chain);
    // A repeated coinbase fails the BIP34 height check before it could overwrite a coin (BIP30).
    let mut again = chain.block_on(a3.hash(), Vec::new(), 7);
    again.transactions[0] = base[0].transactions[0].clone();
    again.header.merkle_root = again.compute_merkle_root().0;
    solve(&mut again.header);
    assert_eq!(reject_reason(&chain, &again), "bad-cb-height");
    let older = chain.reader().coins(&[coinbase_coin(&base[0])]).unwrap();
    assert!(older[0].is_some());
}
