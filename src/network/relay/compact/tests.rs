//! Tests of compact block reconstruction and its fallback to a full download.

use std::sync::Arc;

use proptest::prelude::*;
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{
    Block, BlockHash, BlockHeader, CompactTarget, MerkleRoot, OutPoint, Script, Transaction, TxIn,
    TxOut, UncheckedAmount,
};
use quarry_mempool::HashedTx;

use super::assemble::Candidate;
use super::machine::MAX_REQUESTS_PER_PEER;
use super::{Action, CompactBlocks, ReconstructionId, assemble, pick};
use crate::sync::{PeerKey, Progress};
use crate::testing::ms;
use crate::wire::limits::MAX_GOSSIP_BLOCK;
use crate::wire::{BlockGossip, CompactBlock};

const PEER: PeerKey = PeerKey(1);

fn transaction(number: u32) -> Transaction {
    Transaction {
        version: 1,
        inputs: vec![TxIn {
            previous_output: OutPoint::NULL,
            script_sig: Script::from(vec![0x51; 100]),
            sequence: number,
        }],
        outputs: vec![TxOut {
            value: UncheckedAmount(1),
            script_pubkey: Script::from(vec![0x52; 25]),
        }],
        lock_time: 0,
    }
}

/// A block of `count` transactions numbered from `first`. Its coinbase alone makes it too large to
/// be gossiped in full.
fn block(first: u32, count: u32) -> Block {
    let mut transactions: Vec<_> = (first..first + count).map(transaction).collect();
    transactions[0].inputs[0].script_sig = Script::from(vec![0x51; MAX_GOSSIP_BLOCK]);
    let mut block = Block {
        header: BlockHeader {
            version: 1,
            prev_block: BlockHash::from_bytes([7; 32]),
            merkle_root: MerkleRoot::ZERO,
            time: 1_700_000_000,
            bits: CompactTarget(0x207f_ffff),
            nonce: first,
        },
        transactions,
    };
    block.header.merkle_root = block.compute_merkle_root().0;
    block
}

fn announce(block: &Block) -> CompactBlock {
    match BlockGossip::announce(block, Some(9)) {
        BlockGossip::Compact(compact) => compact,
        other => panic!("unexpected {other:?}"),
    }
}

/// The ID of the reconstruction of `block` as announced by [`PEER`].
fn fill(block: &Block) -> ReconstructionId {
    let block = block.hash();
    ReconstructionId { block, peer: PEER }
}

/// The lookup result of a mempool that has the transactions whose index satisfies `knows`.
fn matches(block: &Block, knows: impl Fn(usize) -> bool) -> Vec<Option<HashedTx>> {
    let others = block.transactions.iter().enumerate().skip(1);
    others.map(|(index, tx)| knows(index).then(|| (tx.txid(), Arc::new(tx.clone())))).collect()
}

/// Announces `block` and supplies the mempool lookup result.
fn begin(
    compact: &mut CompactBlocks,
    now: u64,
    block: &Block,
    knows: impl Fn(usize) -> bool,
) -> Option<Action> {
    match compact.announced(ms(now), PEER, announce(block), true) {
        Some(Action::Match { id: at, key, short_ids: ids }) => {
            assert_eq!(at, fill(block));
            let others = block.transactions.iter().skip(1);
            let expected: Vec<_> = others.map(|tx| key.short_id(&tx.txid())).collect();
            assert_eq!(ids, expected);
            compact.matched(ms(now), at, matches(block, knows), false)
        }
        other => other,
    }
}

/// Performs an [`Action::Assemble`].
fn run_assembly(compact: &mut CompactBlocks, action: Option<Action>) -> Option<Action> {
    match action {
        Some(Action::Assemble { id: fill, header, transactions }) => {
            assert!(compact.is_reconstructing(&fill.block));
            let block = assemble(&ChainSpec::regtest(), header, &transactions);
            compact.assembled(ms(0), fill, block.map(Box::new))
        }
        other => panic!("unexpected {other:?}"),
    }
}

fn is_full_download(action: Option<Action>, block: &Block) -> bool {
    matches!(action, Some(Action::FetchFull { peer: PEER, header }) if header == block.header)
}

fn holds_up_sync(compact: &CompactBlocks) -> bool {
    compact.reconstructions().iter().any(|it| it.is_exclusive)
}

fn arriving_until(until: u64) -> Progress {
    Progress { until: ms(until), is_receiving: true }
}

proptest! {
    #[test]
    fn block_is_reconstructed_from_any_mempool_subset(known in prop::collection::vec(any::<bool>(), 0..40)) {
        let block = block(0, u32::try_from(known.len()).unwrap() + 1);
        let hash = block.hash();
        let mut compact = CompactBlocks::default();
        let mut action = begin(&mut compact, 0, &block, |index| known[index - 1]);
        if let Some(Action::Request { id: at, request }) = &action {
            prop_assert_eq!(*at, fill(&block));
            prop_assert_eq!(request.block(), hash);
            let missing = pick(&block, request.indexes());
            prop_assert_eq!(missing.len(), known.iter().filter(|known| !**known).count());
            action = compact.on_response(ms(0), fill(&block), missing);
        } else {
            prop_assert!(known.iter().all(|known| *known));
        }
        match run_assembly(&mut compact, action) {
            Some(Action::Submit { peer: PEER, block: whole, announce: false }) => prop_assert_eq!(&**whole.block(), &block),
            other => prop_assert!(false, "unexpected {:?}", other),
        }
        prop_assert!(!compact.is_reconstructing(&hash));
        prop_assert_eq!(compact.validating(&hash).map(|whole| whole.hash()), Some(hash));
        compact.forget(&hash);
        prop_assert!(compact.validating(&hash).is_none());
    }
}

#[test]
fn failed_transaction_request_falls_back_to_full_download() {
    let block = block(0, 5);
    let at = fill(&block);
    let mut compact = CompactBlocks::default();
    for response in [vec![], vec![transaction(1)]] {
        let action = begin(&mut compact, 0, &block, |index| index < 3);
        assert!(matches!(action, Some(Action::Request { .. })));
        assert!(is_full_download(compact.on_response(ms(0), at, response), &block));
    }
    begin(&mut compact, 20_000, &block, |_| false);
    assert!(is_full_download(compact.on_request_failed(ms(20_000), at), &block));

    begin(&mut compact, 20_000, &block, |_| false);
    assert!(compact.tick(ms(21_999)).is_empty());
    assert!(is_full_download(compact.tick(ms(22_000)).pop(), &block));
    compact.forget(&block.hash());

    begin(&mut compact, 40_000, &block, |_| false);
    assert!(compact.remove_peer(ms(40_000), PeerKey(2)).is_empty());
    assert!(is_full_download(compact.remove_peer(ms(40_000), PEER).pop(), &block));
}

/// A stopped or restarting mempool returns no matches, so all transactions are requested.
#[test]
fn empty_mempool_result_requests_all_transactions() {
    let block = block(0, 4);
    let mut compact = CompactBlocks::default();
    assert!(compact.announced(ms(0), PEER, announce(&block), true).is_some());
    let action = compact.matched(ms(0), fill(&block), Vec::new(), false);
    assert!(
        matches!(action, Some(Action::Request { request, .. }) if request.indexes() == [1, 2, 3])
    );
}

/// Covers a collision within the block and a collision with a mempool transaction.
#[test]
fn short_id_collision_falls_back_to_full_download() {
    let block = block(0, 5);
    let mut compact = CompactBlocks::default();
    let mut twice = announce(&block);
    twice.short_ids[3] = twice.short_ids[0];
    assert!(is_full_download(compact.announced(ms(0), PEER, twice, true), &block));

    let mut found = matches(&block, |_| true);
    found[2] = Some((transaction(99).txid(), Arc::new(transaction(99))));
    assert!(compact.announced(ms(0), PEER, announce(&block), true).is_some());
    let action = compact.matched(ms(0), fill(&block), found, false);
    assert!(is_full_download(run_assembly(&mut compact, action), &block));

    let action = begin(&mut compact, 0, &block, |_| true);
    let taken = run_assembly(&mut compact, action);
    assert!(matches!(taken, Some(Action::Submit { .. })));
}

/// P5: a forged compact block that arrives first must not force a full download.
///
/// Covers scenario P5.
#[test]
fn forged_compact_block_does_not_block_the_real_one() {
    let block = block(0, 5);
    let mut compact = CompactBlocks::default();
    let mut copied = announce(&block);
    copied.coinbase = transaction(77);
    let forger = PeerKey(6);
    let Some(Action::Match { id: at, .. }) = compact.announced(ms(0), forger, copied.clone(), true)
    else {
        panic!("a forged compact block is indistinguishable at this stage");
    };
    let requested = compact.matched(ms(0), at, Vec::new(), false);
    assert!(matches!(requested, Some(Action::Request { id, .. }) if id == at));
    // The unresponsive attacker causes no delay, and we announce the real block ourselves.
    let action = compact.announced(ms(1), PEER, announce(&block), false);
    assert!(matches!(action, Some(Action::Match { id: right, .. }) if right == fill(&block)));
    let action = compact.matched(ms(1), fill(&block), matches(&block, |_| true), false);
    match run_assembly(&mut compact, action) {
        Some(Action::Submit { announce, .. }) => assert!(announce),
        other => panic!("unexpected {other:?}"),
    }
    assert!(compact.tick(ms(10_000)).is_empty());
    assert!(compact.on_request_failed(ms(10_000), at).is_none());
    compact.forget(&block.hash());

    // If all are forged, the full block is downloaded. Only three announcements are tried.
    let forgers = [6, 7, 8, 9].map(PeerKey);
    let taken = forgers.map(|forger| {
        let action = compact.announced(ms(20_000), forger, copied.clone(), true);
        action.is_some()
    });
    assert_eq!(taken, [true, true, true, false]);
    for forger in &forgers[..3] {
        let block = block.hash();
        let at = ReconstructionId { block, peer: *forger };
        compact.matched(ms(20_000), at, Vec::new(), false);
    }
    let given_up = compact.tick(ms(30_000));
    assert!(matches!(given_up[..], [Action::FetchFull { .. }, ..]));
    assert!(!holds_up_sync(&compact));
}

#[test]
fn response_that_is_arriving_is_awaited_and_not_requested_again() {
    let block = block(0, 5);
    let mut compact = CompactBlocks::default();
    begin(&mut compact, 0, &block, |_| false);
    compact.on_progress(fill(&block), arriving_until(20_000));
    assert!(compact.tick(ms(19_000)).is_empty());
    assert!(holds_up_sync(&compact));

    let (block_hash, peer) = (block.hash(), PeerKey(2));
    compact.announced(ms(19_000), peer, announce(&block), false);
    let second = ReconstructionId { block: block_hash, peer };
    let action = compact.matched(ms(19_000), second, Vec::new(), false);
    assert!(action.is_none(), "{action:?}");

    let action = compact.on_response(ms(19_000), fill(&block), block.transactions[1..].to_vec());
    let action = run_assembly(&mut compact, action);
    assert!(matches!(action, Some(Action::Submit { .. })));
}

#[test]
fn second_announcement_leaves_the_block_to_the_first_sender_until_it_stalls() {
    let (block, peer) = (block(0, 5), PeerKey(2));
    let mut compact = CompactBlocks::default();
    begin(&mut compact, 0, &block, |_| false);
    compact.announced(ms(1), peer, announce(&block), false);
    assert!(compact.senders_of(block.hash()).eq([PEER]));
    let second = ReconstructionId { peer, ..fill(&block) };
    assert!(compact.matched(ms(1), second, Vec::new(), true).is_none());
    assert!(holds_up_sync(&compact));
    assert!(is_full_download(compact.tick(ms(2_000)).pop(), &block));
    assert_eq!(compact.senders_of(block.hash()).count(), 0);
}

#[test]
fn late_response_completes_the_block() {
    let block = block(0, 5);
    let mut compact = CompactBlocks::default();
    begin(&mut compact, 0, &block, |_| false);
    assert!(is_full_download(compact.tick(ms(2_000)).pop(), &block));
    assert!(!holds_up_sync(&compact));
    assert_eq!(compact.reconstructions()[0].peer, PEER);
    let action = compact.on_response(ms(9_000), fill(&block), block.transactions[1..].to_vec());
    let action = run_assembly(&mut compact, action);
    assert!(matches!(action, Some(Action::Submit { .. })));
    assert!(holds_up_sync(&compact));
}

#[test]
fn transactions_of_a_block_that_sync_is_downloading_are_not_requested() {
    let block = block(0, 5);
    let mut compact = CompactBlocks::default();
    compact.announced(ms(0), PEER, announce(&block), true);
    let action = compact.matched(ms(0), fill(&block), Vec::new(), true);
    assert!(is_full_download(action, &block));
}

#[test]
fn peer_that_still_lacks_the_block_is_asked_again_for_a_minute() {
    let block = block(0, 5);
    let mut compact = CompactBlocks::default();
    begin(&mut compact, 0, &block, |index| index < 3);
    for now in (1_500..60_000).step_by(1_500) {
        let action = compact.on_not_ready(ms(now), fill(&block), true);
        assert!(
            matches!(action, Some(Action::Request { request, .. }) if request.indexes() == [3, 4])
        );
        assert!(compact.tick(ms(now + 1_499)).is_empty());
    }
    let action = compact.on_not_ready(ms(60_000), fill(&block), true);
    assert!(is_full_download(action, &block));

    begin(&mut compact, 70_000, &block, |_| false);
    let action = compact.on_not_ready(ms(71_500), fill(&block), false);
    assert!(is_full_download(action, &block));
}

/// P5: a slow response with false transactions delays a node once.
///
/// Covers scenario P5.
#[test]
fn peer_whose_slow_response_was_forged_gets_no_more_time() {
    let (first, second) = (block(0, 2), block(10, 2));
    let mut compact = CompactBlocks::default();
    begin(&mut compact, 0, &first, |_| false);
    compact.on_progress(fill(&first), arriving_until(20_000));
    let action = compact.on_response(ms(19_000), fill(&first), vec![transaction(99)]);
    assert!(is_full_download(run_assembly(&mut compact, action), &first));

    begin(&mut compact, 30_000, &second, |_| false);
    compact.on_progress(fill(&second), arriving_until(50_000));
    assert!(is_full_download(compact.tick(ms(32_000)).pop(), &second));
}

/// P5: after a failure, an attacker that repeats its announcement must not hold up sync again.
///
/// Covers scenario P5.
#[test]
fn repeated_announcements_do_not_hold_up_the_full_download() {
    let block = block(0, 5);
    let mut compact = CompactBlocks::default();
    begin(&mut compact, 0, &block, |_| false);
    assert!(holds_up_sync(&compact));
    compact.on_response(ms(1_000), fill(&block), Vec::new());
    let action = begin(&mut compact, 1_000, &block, |_| false);
    assert!(matches!(action, Some(Action::Request { .. })));
    assert!(!holds_up_sync(&compact));
}

/// P5: requests that stay open after they have stalled must not use up the reconstructions.
///
/// Covers scenario P5.
#[test]
fn stalled_requests_give_way_to_new_blocks() {
    let mut compact = CompactBlocks::default();
    for number in 0..8 {
        let (block, peer) = (block(number * 100, 3), PeerKey(10 + u64::from(number)));
        compact.announced(ms(0), peer, announce(&block), true);
        let block = block.hash();
        compact.matched(ms(0), ReconstructionId { block, peer }, Vec::new(), false);
    }
    assert_eq!(compact.tick(ms(2_000)).len(), 8);
    let action = begin(&mut compact, 2_000, &block(900, 3), |_| true);
    assert!(matches!(action, Some(Action::Assemble { .. })));
    assert_eq!(compact.reconstructions().len(), 8);
}

/// P5: two attackers whose reconstructions always overlap must not postpone the download forever.
///
/// Covers scenario P5.
#[test]
fn alternating_attackers_cannot_delay_a_block() {
    let block = block(0, 5);
    let mut compact = CompactBlocks::default();
    let fetched_at = (0_u64..10).map(|turn| turn * 500).find(|now| {
        let peer = PeerKey(6 + now / 500 % 2);
        let at = ReconstructionId { block: block.hash(), peer };
        // The attacker fails its previous request with an empty response and announces again.
        let given_up = compact.on_response(ms(*now), at, Vec::new());
        compact.announced(ms(*now), peer, announce(&block), false);
        let requested = compact.matched(ms(*now), at, Vec::new(), false);
        assert!(matches!(requested, Some(Action::Request { .. })));
        matches!(given_up, Some(Action::FetchFull { .. }))
    });
    assert_eq!(fetched_at, Some(2_000));
}

/// Duplicating trailing transactions preserves the merkle root (CVE-2012-2459).
#[test]
fn mutated_block_is_not_assembled() {
    let block = block(0, 6);
    let parts = block.transactions.iter().cloned().map(Candidate::from_peer);
    let (spec, mut parts) = (ChainSpec::regtest(), parts.collect::<Vec<_>>());
    assert!(assemble(&spec, block.header, &parts).is_some());
    parts.extend_from_within(4..);
    assert!(assemble(&spec, block.header, &parts).is_none());
}

#[test]
fn out_of_range_index_returns_no_transactions() {
    let block = block(0, 3);
    assert_eq!(pick(&block, &[1, 2]), block.transactions[1..]);
    assert!(pick(&block, &[1, 3]).is_empty());
}

/// Re-announcing a withheld block with new nonces must not trigger unlimited mempool scans.
///
/// Covers scenario P5.
#[test]
fn reconstructions_are_rate_limited_per_peer() {
    let block = block(0, 3);
    let mut compact = CompactBlocks::default();
    let entry = (0..60).filter(|now| {
        let action = compact.announced(ms(*now), PEER, announce(&block), false);
        compact.matched(ms(*now), fill(&block), Vec::new(), false);
        compact.on_response(ms(*now), fill(&block), Vec::new());
        let is_started = matches!(action, Some(Action::Match { .. }));
        assert!(is_started || is_full_download(action, &block));
        is_started
    });
    assert_eq!(entry.count(), 12, "80 % of 16");
}

#[test]
fn concurrent_reconstructions_and_requests_are_bounded() {
    let mut compact = CompactBlocks::default();
    let blocks: Vec<_> = (0..20).map(|number| block(number * 100, 3)).collect();
    let mut requested = 0;
    for block in &blocks {
        match begin(&mut compact, 0, block, |_| false) {
            Some(Action::Request { .. }) => requested += 1,
            other => assert!(is_full_download(other, block)),
        }
    }
    assert_eq!(requested, MAX_REQUESTS_PER_PEER);

    let mut compact = CompactBlocks::default();
    let taken = blocks.iter().filter(|block| {
        let action = compact.announced(ms(0), PEER, announce(block), true);
        matches!(action, Some(Action::Match { .. }))
    });
    assert_eq!(taken.count(), 8);
    compact.forget(&blocks[0].hash());
    assert!(compact.announced(ms(0), PEER, announce(&blocks[19]), true).is_some());
}
