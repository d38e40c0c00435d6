//! Tests of templates and block generation against a real chain and mempool.

mod full_blocks;
mod guest;
mod template;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quarry_chain::BlockAccepted;
use quarry_chain::testing::{TestChain, coinbase_coin, key_hash, pay};
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{BlockHash, COIN, Encode, OutPoint, Transaction};

use super::testing::Node;
use super::*;

#[test]
fn generated_blocks_include_mempool_transactions_and_fees() {
    let node = Node::new();
    let blocks = node.generate(2);
    let parent = pay(1, &[coinbase_coin(&blocks[0])], &[(2, 49 * COIN)]);
    let child = pay(2, &[OutPoint { txid: parent.txid(), vout: 0 }], &[(3, 47 * COIN)]);
    node.submit_tx(&parent);
    node.submit_tx(&child);
    let found = node.generate(3);
    assert_eq!(found[0].transactions[1..], [parent, child]);
    assert_eq!(found[0].transactions[0].outputs[0].value.0, 53 * COIN);
    assert!(node.mempool().ids_blocking().unwrap().is_empty());
    assert_eq!(node.chain.reader().tip().height, 5);
}

// Covers the heights at which the BIP34 push changes length, and regtest's halving, under full
// validation.
#[test]
fn templates_are_valid_at_every_height() {
    let node = Node::with_spec(ChainSpec::regtest());
    assert_eq!(node.generate(301).len(), 301);
    assert_eq!(node.chain.reader().tip().height, 301);
}

// B26: the mempool holds more than fits in one block, by size or by sigops.
/// Covers scenario B26.
#[test]
fn templates_fill_a_block_and_stay_within_its_limits() {
    let limits = |max_block_size, max_block_sigops| ChainSpec {
        name: "unit".into(),
        coinbase_maturity: 1,
        max_block_size,
        max_block_sigops,
        ..ChainSpec::regtest()
    };
    for (spec, outputs) in [
        (limits(3000, 20_000), 1),
        (limits(1_000_000, 40), 3),
        // Each transaction is 85 kB and has the most sigops that policy allows.
        (limits(1_000_000, 20_000), 2_500),
    ] {
        let node = Node::with_spec(spec.clone());
        let blocks = node.generate(21);
        for block in &blocks[..20] {
            let outputs = vec![(2, 40 * COIN / outputs as u64); outputs];
            node.submit_tx(&pay(1, &[coinbase_coin(block)], &outputs));
        }
        let mut left = 20;
        while left > 0 {
            let block = node.mine_template();
            let taken = block.transactions.len() - 1;
            let sigops: usize = block.transactions.iter().map(|tx| tx.outputs.len()).sum();
            let size = block.encoded_len();
            assert!(
                size <= spec.max_block_size as usize && sigops <= spec.max_block_sigops as usize
            );
            let largest = block.transactions.iter().map(Encode::encoded_len).max().unwrap();
            let full = size + largest + 9 > spec.max_block_size as usize
                || sigops + outputs > spec.max_block_sigops as usize;
            assert!(
                full || taken == left,
                "{taken} of {left} in {size} bytes with {sigops} sigops"
            );
            left -= taken;
        }
    }
}

/// The block contains exactly the given transactions, in order, and the coinbase does not claim
/// their fees.
#[test]
fn generate_block_includes_only_given_transactions() {
    let node = Node::new();
    let blocks = node.generate(3);
    let [first, second, third] =
        [0, 1, 2].map(|at| pay(1, &[coinbase_coin(&blocks[at])], &[(2, 49 * COIN)]));
    let child = pay(2, &[OutPoint { txid: second.txid(), vout: 0 }], &[(3, 49 * COIN)]);
    node.submit_tx(&first);
    node.submit_tx(&second);
    let never = AtomicBool::new(false);
    let make = |transactions: &[&Transaction]| {
        let transactions = transactions.iter().map(|tx| Arc::new((*tx).clone()));
        generate_block_blocking(
            node.chain.handle(),
            transactions.collect(),
            key_hash(5),
            &node.clock,
            &never,
        )
    };
    let before = node.chain.reader().tip();
    let block = make(&[&third, &second, &child]).unwrap();
    assert_eq!(node.chain.reader().tip(), before, "the block is not submitted");
    assert_eq!(block.transactions[1..], [third.clone(), second.clone(), child.clone()]);
    let coinbase = &block.transactions[0].outputs[0];
    assert_eq!(coinbase.value.0, 50 * COIN);
    assert_eq!(coinbase.script_pubkey.as_p2pkh(), Some(key_hash(5)));

    let error = make(&[&child, &second]).unwrap_err();
    let GenerateError::Proposal { reason, .. } = &error else { panic!("{error}") };
    assert_eq!(*reason, "bad-txns-inputs-missingorspent");
    assert_eq!(node.chain.reader().tip(), before);

    assert_eq!(node.chain.submit(&block), Ok(BlockAccepted::NewTip { height: 4 }));
    assert_eq!(node.mempool().ids_blocking().unwrap(), [first.txid()]);
}

/// Returns a node with a future time limit of 20 s, which allows about 120 blocks in a row without
/// backdating.
fn short_drift_node() -> Node {
    Node::with_spec(ChainSpec { name: "unit".into(), max_future_drift: 20, ..ChainSpec::regtest() })
}

/// Generates up to `count` blocks, announcing that `following_blocks` will follow.
fn generate_batch(
    node: &Node,
    count: u32,
    following_blocks: u32,
) -> Result<Vec<BlockHash>, GenerateError> {
    let options = GenerateOptions { following_blocks, ..GenerateOptions::new(key_hash(1), count) };
    let never = AtomicBool::new(false);
    generate_blocking(node.chain.handle(), None, &options, &node.clock, &never)
}

// Every six blocks advance the median time past by one second. Without backdating, `quarry mine
// 50000` would hit the future time limit.
#[test]
fn large_batch_is_backdated_to_end_at_current_time() {
    let node = short_drift_node();
    let now = (node.clock)();
    // Generate in batches, as `quarry mine` does.
    assert_eq!(generate_batch(&node, 300, 700).unwrap().len(), 300);
    assert_eq!(generate_batch(&node, 700, 0).unwrap().len(), 700);
    let reader = node.chain.reader();
    let time = |height| {
        let hash = reader.hash_at(height).unwrap();
        u64::from(reader.block(&hash).unwrap().unwrap().header.time)
    };
    assert_eq!(time(1), now - 999 / 6);
    assert!((now..now + 5).contains(&time(1000)));

    // Backdating is no longer possible. The first call returns as many blocks as it can, and only
    // the next call fails.
    let found = generate_batch(&node, 1000, 0).unwrap().len();
    assert!((95..=120).contains(&found), "{found}");
    let error = generate_batch(&node, 1000, 0).unwrap_err();
    assert!(matches!(error, GenerateError::Template(TemplateError::Early { .. })));
    node.chain.clock.fetch_add(10, Ordering::Relaxed);
    assert_eq!(generate_batch(&node, 1000, 0).unwrap().len(), 60);
}

// Only a batch's final block triggers an fsync, so a batch that ends early needs an explicit one.
#[test]
fn blocks_are_synced_when_nonce_limit_ends_batch() {
    let chain = TestChain::new().syncing();
    let options = GenerateOptions { tries: 50, ..GenerateOptions::new(key_hash(1), 1000) };
    let never = AtomicBool::new(false);
    let clock = chain.as_clock();
    let found = generate_blocking(chain.handle(), None, &options, &clock, &never);
    assert!((1..=50).contains(&found.unwrap().len()));
    assert!(!chain.handle().has_unsynced_blocking());
}

#[test]
fn generating_can_be_cancelled() {
    let node = Node::new();
    let cancel = AtomicBool::new(true);
    let result = generate_blocking(
        node.chain.handle(),
        None,
        &GenerateOptions::new(key_hash(1), 5),
        &node.clock,
        &cancel,
    );
    let cancelled = GenerateError::Cancelled;
    assert_eq!(result, Err(cancelled.clone()));
    // Cancellation is also checked before validation, which is the step that repeats while the tip
    // keeps changing.
    let invalid = Arc::new(pay(1, &[OutPoint::NULL], &[(2, COIN)]));
    for transactions in [Vec::new(), vec![invalid]] {
        let result = generate_block_blocking(
            node.chain.handle(),
            transactions,
            key_hash(1),
            &node.clock,
            &cancel,
        );
        assert_eq!(result, Err(cancelled.clone()));
    }
}
