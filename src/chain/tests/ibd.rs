//! Batched connection during IBD gives exactly the same state as connecting blocks one at a time.

use quarry_core::primitives::{OutPoint, Transaction};

use super::*;

/// How blocks are submitted.
#[derive(Clone, Copy, PartialEq)]
enum Mode {
    /// Each block on its own.
    Single,
    /// A series, waiting for each result before sending the next block.
    OneByOne,
    /// A series, all pipelined.
    Pipelined,
    /// A series, pipelined after its headers.
    HeadersFirst,
}

const MODES: [Mode; 4] = [Mode::Single, Mode::OneByOne, Mode::Pipelined, Mode::HeadersFirst];

/// Submits the blocks and returns the result for each.
fn feed(
    chain: &TestChain,
    blocks: &[Block],
    mode: Mode,
) -> Vec<Result<BlockAccepted, SubmitError>> {
    if mode == Mode::HeadersFirst {
        let headers = blocks.iter().map(|block| block.header).collect();
        chain.handle().submit_headers_blocking(headers).unwrap();
    }
    let send = |block: &Block| {
        let block = PreparedBlock::decode(chain.reader().spec(), block.to_bytes()).unwrap();
        chain.handle().send_block_blocking(block).unwrap()
    };
    match mode {
        Mode::Single => blocks.iter().map(|block| chain.submit(block)).collect(),
        Mode::OneByOne => blocks.iter().map(|block| send(block).wait_blocking()).collect(),
        Mode::Pipelined | Mode::HeadersFirst => {
            let results: Vec<_> = blocks.iter().map(send).collect();
            results.into_iter().map(PendingBlockResult::wait_blocking).collect()
        }
    }
}

/// Twelve blocks. Most spend an output of the previous block, and an output created within the
/// block itself.
fn spending_blocks() -> Vec<Block> {
    let source = TestChain::new();
    let mut blocks = source.extend(2);
    let mut coin = coinbase_coin(&blocks[0]);
    let mut units = 50 * COIN;
    for _ in 0..10 {
        let first = pay(1, &[coin], &[(2, 10), (1, units - 10)]);
        let change = OutPoint { txid: first.txid(), vout: 1 };
        let second = pay(1, &[change], &[(1, units - 20), (3, 10)]);
        coin = OutPoint { txid: second.txid(), vout: 0 };
        units -= 20;
        let block = source.block_on(tip(&source), vec![first, second], 0);
        source.submit(&block).unwrap();
        blocks.push(block);
    }
    blocks
}

fn everything(chain: &TestChain) -> Vec<(&'static str, Vec<u8>, Vec<u8>)> {
    let mut entries = chain.reader().store().dump();
    entries.retain(|(column, key, _)| !is_of_archive(column, key));
    entries
}

/// Every database entry and every submission result must be identical in all modes.
#[test]
fn state_does_not_depend_on_batching() {
    let blocks = spending_blocks();
    let mut states = Vec::new();
    for mode in MODES {
        let mut chain = TestChain::new();
        let results = feed(&chain, &blocks, mode);
        for (height, result) in (1..).zip(results) {
            assert_eq!(result, Ok(BlockAccepted::NewTip { height }));
        }
        assert_consistent(&chain);
        let state = everything(&chain);
        chain.restart();
        assert_eq!(everything(&chain), state);
        states.push(state);
    }
    for state in &states {
        assert_eq!(state, &states[0]);
    }
}

/// An invalid signature is detected after later blocks were staged on top of its block.
/// ```text
/// 0 ── 1 ── … ── 6 ── 7 (a bad signature) ── 8 ── …
/// ```
#[test]
fn invalid_block_in_batch_is_rejected_as_if_submitted_alone() {
    let mut blocks = spending_blocks();
    {
        let source = TestChain::new();
        for block in &blocks[..6] {
            source.submit(block).unwrap();
        }
        let bad =
            source.block_with(tip(&source), blocks[6].transactions[1..].to_vec(), 0, |block| {
                // The amounts stay valid, but the signature does not.
                block.transactions[1].outputs[0].value = UncheckedAmount(9);
            });
        let bad = rebuilt(&source, bad);
        blocks[6] = bad.clone();
        source.handle().submit_headers_blocking(vec![bad.header]).unwrap();
        let mut parent = bad.hash();
        for block in &mut blocks[7..] {
            *block = source.block_on(parent, Vec::new(), 0);
            let header = block.header;
            source.handle().submit_headers_blocking(vec![header]).unwrap();
            parent = block.hash();
        }
    }
    let mut outcomes = Vec::new();
    for mode in MODES {
        let chain = TestChain::new();
        let results = feed(&chain, &blocks, mode);
        assert!(results[..6].iter().all(Result::is_ok));
        assert!(
            matches!(results[6], Err(SubmitError::Invalid(RuleError::BadSignature { .. }))),
            "{:?}",
            results[6]
        );
        assert!(results[7..].iter().all(Result::is_err), "{results:?}");
        assert_eq!(tip(&chain), blocks[5].hash());
        assert_consistent(&chain);
        outcomes.push(active_state(&chain));
        // The invalid block's coins were in the cache while it was staged.
        let txid = blocks[6].transactions[1].txid();
        let spend = pay(1, &[OutPoint { txid, vout: 1 }], &[(2, 10)]);
        let result = chain.submit(&chain.block_on(tip(&chain), vec![spend], 0));
        assert!(matches!(result, Err(SubmitError::Invalid(_))), "{result:?}");
        // The chain can still be extended.
        chain.extend(2);
        assert_consistent(&chain);
    }
    for outcome in &outcomes {
        assert_eq!(outcome, &outcomes[0]);
    }
}

/// Drops the block's second transaction, whose input vanished when the first one's txid changed.
fn rebuilt(source: &TestChain, block: Block) -> Block {
    let first: Transaction = block.transactions[1].clone();
    let parent = block.header.prev_block;
    source.block_on(parent, vec![first], 0)
}

/// At any moment the disk holds a prefix of the chain that includes all acknowledged blocks.
///
/// Covers scenario D1.
#[test]
fn crash_leaves_prefix_with_all_acknowledged_blocks() {
    let blocks = spending_blocks();
    let chain = TestChain::new();
    let spec = chain.reader().spec().clone();
    let results: Vec<_> = blocks
        .iter()
        .map(|block| {
            let block = PreparedBlock::decode(&spec, block.to_bytes()).unwrap();
            chain.handle().send_block_blocking(block).unwrap()
        })
        .collect();
    for (acknowledged, result) in (1..).zip(results) {
        result.wait_blocking().unwrap();
        let copy = tempfile::TempDir::new().unwrap();
        for file in std::fs::read_dir(chain.dir.path()).unwrap() {
            let file = file.unwrap();
            std::fs::copy(file.path(), copy.path().join(file.file_name())).unwrap();
        }
        let (handle, writer) = open(copy.path(), (*spec).clone(), ChainOptions::default()).unwrap();
        let tip = handle.reader().tip();
        assert!(tip.height >= acknowledged, "{} of {acknowledged}", tip.height);
        assert_eq!(tip.hash, blocks[tip.height as usize - 1].hash());
        assert!(handle.reader().audit(&mut |_| {}).unwrap().is_consistent());
        handle.stop_blocking();
        drop(handle);
        writer.join().unwrap();
    }
}

/// A reorg and a manual invalidation give the same state with and without batching.
/// ```text
/// 0 ── 1 ── … ── 12
///       └── b2 ── … ── b13
/// ```
#[test]
fn reorg_gives_same_state_with_and_without_batching() {
    let blocks = spending_blocks();
    let source = TestChain::new();
    for block in &blocks {
        source.submit(block).unwrap();
    }
    let mut all = blocks.clone();
    all.extend(branch(&source, blocks[0].hash(), 12, 5));
    let mut states = Vec::new();
    for mode in [Mode::Single, Mode::OneByOne, Mode::Pipelined] {
        let chain = TestChain::new();
        let results = feed(&chain, &all, mode);
        assert!(results.iter().all(Result::is_ok), "{results:?}");
        assert_eq!(tip(&chain), all.last().unwrap().hash());
        assert_consistent(&chain);
        chain.handle().invalidate_block_blocking(all[12].hash()).unwrap();
        assert_eq!(tip(&chain), blocks[11].hash());
        assert_consistent(&chain);
        states.push(everything(&chain));
    }
    for state in &states {
        assert_eq!(state, &states[0]);
    }
}
