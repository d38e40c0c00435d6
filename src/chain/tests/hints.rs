//! Verification hints: a node stores the correct ones whatever it was offered, and no hint changes
//! the verdict on a block.

use quarry_core::keys::Hint;
use quarry_core::primitives::{OutPoint, Transaction};

use super::*;

/// Input counts of the transactions in each spending block. The largest is split between threads.
const SHAPES: [&[usize]; 5] = [&[1], &[2, 1, 20], &[1, 1], &[3], &[1, 2, 1]];
/// Index of the block with the shape `SHAPES[0]`.
const FIRST_SPENDING: usize = 2;

/// A chain that verified its blocks without hints, and the hints that it stored for each.
struct Source {
    chain: TestChain,
    blocks: Vec<Block>,
    hints: Vec<Vec<u8>>,
}

impl Source {
    /// An empty block, a block that splits its coinbase, and one block for each of [`SHAPES`].
    fn new() -> Self {
        let chain = TestChain::new();
        let mut blocks = chain.extend(1);
        let funding = pay(1, &[coinbase_coin(&blocks[0])], &[(2, COIN); 40]);
        let txid = funding.txid();
        let mut coins = (0..).map(|vout| OutPoint { txid, vout });
        let mut spend = |inputs: &usize| {
            let coins: Vec<OutPoint> = coins.by_ref().take(*inputs).collect();
            pay(2, &coins, &[(3, COIN / 2)])
        };
        let spends = SHAPES.map(|shape| shape.iter().map(&mut spend).collect::<Vec<_>>());
        for transactions in std::iter::once(vec![funding]).chain(spends) {
            let block = chain.block_on(tip(&chain), transactions, 0);
            chain.submit(&block).unwrap();
            blocks.push(block);
        }
        let hints = stored_hints(&chain, &blocks);
        Self { chain, blocks, hints }
    }

    /// A new chain with the first `count` blocks.
    fn follower(&self, count: usize) -> TestChain {
        let chain = TestChain::new();
        for block in &self.blocks[..count] {
            chain.submit(block).unwrap();
        }
        chain
    }

    /// Offers all blocks to a new chain, each with the hints and source that `offer` returns for
    /// its index and correct hints. The chain must accept them and store the correct hints.
    fn assert_syncs(&self, is_ibd: bool, offer: impl Fn(usize, Vec<u8>) -> (Vec<u8>, HintSource)) {
        let chain = self.follower(0);
        let mut results = Vec::new();
        for (at, block) in self.blocks.iter().enumerate() {
            let (hints, source) = offer(at, self.hints[at].clone());
            results.push(send(&chain, is_ibd, block, &hints, &source));
        }
        for (height, result) in (1..).zip(results) {
            assert_eq!(result.wait_blocking(), Ok(BlockAccepted::NewTip { height }));
        }
        assert_eq!(stored_hints(&chain, &self.blocks), self.hints);
        assert_eq!(active_state(&chain), active_state(&self.chain));
    }
}

/// If `is_ibd`, the chain connects the block in a segment.
fn send(
    chain: &TestChain,
    is_ibd: bool,
    block: &Block,
    hints: &[u8],
    source: &HintSource,
) -> PendingBlockResult {
    let block = PreparedBlock::decode(chain.reader().spec(), block.to_bytes()).unwrap();
    let block = block.with_hints(hints, source);
    futures::executor::block_on(chain.handle().send_prepared(block, is_ibd)).unwrap()
}

/// The hints that `chain` serves for each block, empty if there are none.
fn stored_hints(chain: &TestChain, blocks: &[Block]) -> Vec<Vec<u8>> {
    let hints = |block: &Block| chain.reader().hints(&block.hash()).unwrap();
    blocks.iter().map(hints).map(Option::unwrap_or_default).collect()
}

/// Flips a bit in the last hint.
fn corrupt(mut hints: Vec<u8>) -> Vec<u8> {
    if let Some(last) = hints.last_mut() {
        *last ^= 1;
    }
    hints
}

#[test]
fn every_verified_input_gets_a_hint_that_survives_a_restart() {
    let mut source = Source::new();
    let empty = source.chain.reader().hints(&source.blocks[0].hash());
    assert_eq!(empty.unwrap(), None);
    for (shape, hints) in SHAPES.iter().zip(&source.hints[FIRST_SPENDING..]) {
        assert_eq!(hints.len(), shape.iter().sum::<usize>() * Hint::LEN);
        assert!(hints.chunks(Hint::LEN).all(|hint| hint != [0; Hint::LEN]));
    }
    source.chain.restart();
    assert_eq!(stored_hints(&source.chain, &source.blocks), source.hints);
}

#[test]
fn right_and_missing_hints_leave_their_source_in_good_standing() {
    let source = Source::new();
    let changes: [fn(Vec<u8>) -> Vec<u8>; 4] = [
        |hints| hints,
        |_| Vec::new(),
        |hints| vec![0; hints.len()],
        |mut hints| {
            hints.chunks_mut(Hint::LEN).step_by(2).for_each(|hint| hint.fill(0));
            hints
        },
    ];
    for (number, change) in changes.into_iter().enumerate() {
        for is_ibd in [true, false] {
            let peer = HintSource::default();
            source.assert_syncs(is_ibd, |_, hints| (change(hints), peer.clone()));
            assert!(!peer.has_failed(), "case {number}, IBD {is_ibd}");
        }
    }
}

#[test]
fn wrong_hints_mark_only_their_source_and_are_not_stored() {
    let source = Source::new();
    let changes: [fn(Vec<u8>) -> Vec<u8>; 5] = [
        corrupt,
        |hints| vec![0xff; hints.len()],
        |mut hints| {
            hints.rotate_left(Hint::LEN);
            hints
        },
        |hints| hints[1..].to_vec(),
        |hints| [hints, vec![1; Hint::LEN]].concat(),
    ];
    for (number, change) in changes.into_iter().enumerate() {
        for is_ibd in [true, false] {
            let (honest, liar) = (HintSource::default(), HintSource::default());
            source.assert_syncs(is_ibd, |at, hints| {
                if at % 2 == 1 { (change(hints), liar.clone()) } else { (hints, honest.clone()) }
            });
            let has_failed = (honest.has_failed(), liar.has_failed());
            assert_eq!(has_failed, (false, true), "case {number}, IBD {is_ibd}");
        }
    }
}

#[test]
fn first_invalid_input_is_reported_whatever_the_hints() {
    let source = Source::new();
    let at = FIRST_SPENDING + 1;
    let mut transactions: Vec<Transaction> = source.blocks[at].transactions[1..].to_vec();
    // Well-formed signatures of other inputs, and after them a malformed script.
    let inputs = &mut transactions[2].inputs;
    inputs[5].script_sig = inputs[0].script_sig.clone();
    inputs[17].script_sig = inputs[0].script_sig.clone();
    inputs[6].script_sig = vec![0x51].into();
    let parent = source.blocks[at - 1].hash();
    let invalid = source.chain.block_on(parent, transactions, 1);
    let right = source.hints[at].clone();
    for hints in [right.clone(), corrupt(right), Vec::new(), vec![1]] {
        for is_ibd in [true, false] {
            let chain = source.follower(at);
            let result = send(&chain, is_ibd, &invalid, &hints, &HintSource::default());
            let expected = SubmitError::Invalid(RuleError::BadSignature { index: 5 });
            assert_eq!(result.wait_blocking(), Err(expected));
            assert_eq!(tip(&chain), parent);
            assert_eq!(chain.reader().hints(&invalid.hash()).unwrap(), None);
        }
    }
}

/// ```text
/// 0 ── 1 ── 2 ── a3 {the transactions of 3}
///           └── 3 ── 4 ── …
/// ```
#[test]
fn blocks_connected_by_a_reorg_get_their_hints() {
    let source = Source::new();
    let chain = source.follower(FIRST_SPENDING);
    let rest = &source.blocks[FIRST_SPENDING..];
    let stale = chain.block_on(tip(&chain), rest[0].transactions[1..].to_vec(), 1);
    chain.submit(&stale).unwrap();
    let peer = HintSource::default();
    let offered = &source.hints[FIRST_SPENDING..];
    let side = send(&chain, false, &rest[0], &offered[0], &peer).wait_blocking();
    assert_eq!(side, Ok(BlockAccepted::SideBranch { height: 3 }));
    let unverified = chain.reader().hints(&rest[0].hash()).unwrap();
    assert_eq!(unverified, None, "only verified hints are stored");
    for (block, hints) in rest.iter().zip(offered).skip(1) {
        send(&chain, false, block, hints, &peer).wait_blocking().unwrap();
    }
    assert_eq!(tip(&chain), tip(&source.chain));
    assert!(!peer.has_failed());
    assert_eq!(stored_hints(&chain, &source.blocks), source.hints);

    chain.handle().invalidate_block_blocking(rest[0].hash()).unwrap();
    assert_eq!(tip(&chain), stale.hash());
    assert_eq!(stored_hints(&chain, &[stale]), offered[..1]);
    assert_consistent(&chain);
}
