//! Sync scenarios with honest, slow and malicious peers.

use quarry_core::primitives::BlockHash;

use super::headers::{branch, flat, work};
use super::sim::{Behaviour, World};
use crate::sync::downloads::MAX_VALIDATING;
use crate::sync::{BlocksResponse, PeerKey, PeerStatus, SyncEvent, SyncMisbehavior};

#[track_caller]
fn assert_synced(sim: &mut World, height: u32) {
    assert_eq!((sim.sync().is_syncing(), sim.tip().0), (false, height));
}

#[test]
fn ibd_downloads_from_all_peers() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 5_000);
    let keys: Vec<_> = (1..=3).map(|_| sim.connect(&chain, Behaviour::Honest)).collect();
    for key in &keys {
        sim.peer(*key).sends_ranges = false;
    }
    sim.run(30_000);
    assert_eq!(sim.tip(), (5_000, chain[4_999].hash()));
    assert_synced(&mut sim, 5_000);
    assert!(sim.misbehaviors.is_empty(), "{:?}", sim.misbehaviors);
    for key in keys {
        assert!(sim.requested[&key] > 1_000, "{:?}", sim.requested);
    }
    let requested: usize = sim.requested.values().sum();
    assert_eq!(requested, 5_000, "each block is requested once");
    assert!(sim.report.max_requests <= 10);
    // At most the limit, plus one response.
    assert!(
        (65..=MAX_VALIDATING + 256).contains(&sim.report.max_validating),
        "{}",
        sim.report.max_validating
    );
}

#[test]
fn equal_chain_triggers_no_requests() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 20);
    sim.own(&chain);
    sim.connect(&chain, Behaviour::Honest);
    sim.run(5_000);
    assert_eq!(sim.report.max_requests, 0);
}

/// P5: a peer announces blocks and withholds them. Other peers deliver them within seconds.
///
/// Covers scenario P5.
#[test]
fn withheld_blocks_are_reassigned() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 100);
    let bad = sim.connect(&chain, Behaviour::Withholds);
    sim.connect(&chain, Behaviour::Honest);
    sim.run(6_000);
    assert_eq!(sim.tip().0, 100);
    sim.run(60_000);
    assert!(
        sim.misbehaviors
            .iter()
            .all(|(peer, misbehavior)| *peer == bad && *misbehavior == SyncMisbehavior::Silent)
    );
    assert!(!sim.misbehaviors.is_empty());
}

/// P5: the only honest peer exceeds the stall timeout and sends truncated responses. Withholding
/// peers must not delay it until the first missing block is marked unavailable.
///
/// Covers scenario P5.
#[test]
fn withholding_peers_do_not_starve_a_slow_peer() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 300);
    for _ in 0..3 {
        sim.connect(&chain, Behaviour::Withholds);
    }
    let slow = sim.connect(&chain, Behaviour::Honest);
    let peer = sim.peer(slow);
    (peer.delay, peer.max_blocks) = (2_500, 5);
    while sim.tip().0 < 300 {
        sim.run(sim.now + 1_000);
        assert!(sim.now < 240_000, "at {:?}", sim.tip());
        assert!(sim.sync().candidate_tips().unavailable_blocks.is_empty(), "at {} ms", sim.now);
    }
    assert!(sim.misbehaviors.iter().all(|(peer, _)| *peer != slow));
}

/// P5: a peer that skips the first requested block is not retried for it ahead of other peers.
///
/// Covers scenario P5.
#[test]
fn skipped_block_is_requested_from_other_peers() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 400);
    for _ in 0..8 {
        sim.connect(&chain, Behaviour::SkipsFirstBlock);
    }
    sim.connect(&chain, Behaviour::Honest);
    sim.run(10_000);
    assert_eq!(sim.tip().0, 400);
    assert!(sim.misbehaviors.is_empty(), "{:?}", sim.misbehaviors);
}

/// P5: the first two peers never respond, and the third is honest.
///
/// Covers scenario P5.
#[test]
fn unresponsive_peers_do_not_block_header_sync() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 300);
    sim.connect(&chain, Behaviour::Silent);
    sim.connect(&chain, Behaviour::Silent);
    sim.connect(&chain, Behaviour::Honest);
    sim.run(12_000);
    assert_eq!(sim.tip().0, 300);
}

/// ```text
/// genesis ── a1 … a50            (ours)
///        └── b1 … b70            (peer 1: more work)
/// ```
///
/// Covers scenario P17.
#[test]
fn branch_with_more_work_is_downloaded_from_the_fork_point() {
    let mut sim = World::scripted(flat());
    let ours = branch(&[], 1, 50);
    let theirs = branch(&[], 2, 70);
    sim.own(&ours);
    sim.connect(&theirs, Behaviour::Honest);
    sim.run(10_000);
    assert_eq!(sim.tip(), (70, theirs[69].hash()));
    assert!(sim.misbehaviors.is_empty());
}

/// Peer 2 is on a branch with less work and lacks the requested blocks, which is not misbehavior.
#[test]
fn peer_on_another_branch_is_not_penalized() {
    let mut sim = World::scripted(flat());
    let best = branch(&[], 1, 200);
    let other = branch(&[], 2, 199);
    sim.connect(&best, Behaviour::Honest);
    sim.connect(&other, Behaviour::Honest);
    sim.run(20_000);
    assert_eq!(sim.tip(), (200, best[199].hash()));
    assert!(sim.misbehaviors.is_empty(), "{:?}", sim.misbehaviors);
}

/// P16: a claim that the headers do not support is penalized once and does not stop sync.
///
/// Covers scenario P16.
#[test]
fn false_work_claim_is_detected() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 150);
    let liar = sim.connect(&chain[..10], Behaviour::Claims(1_000_000));
    sim.connect(&chain, Behaviour::Honest);
    sim.run(20_000);
    assert_eq!(sim.tip().0, 150);
    assert_eq!(sim.misbehaviors, [(liar, SyncMisbehavior::FalseClaim)]);
    assert!(!sim.sync().is_syncing());
}

/// H6: the headers in a response are not contiguous.
///
/// Covers scenario H6.
#[test]
fn discontinuous_headers_are_penalized() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 30);
    let bad = sim.connect(&chain, Behaviour::Discontinuous);
    sim.connect(&chain, Behaviour::Honest);
    sim.run(20_000);
    assert_eq!(sim.tip().0, 30);
    assert!(
        sim.misbehaviors.iter().all(|entry| *entry == (bad, SyncMisbehavior::DiscontinuousHeaders))
    );
    assert_eq!(sim.misbehaviors.len(), 1);
}

/// H6: headers that ignore our locator cause a retry, and eventually a penalty.
///
/// Covers scenario H6.
#[test]
fn unconnecting_headers_are_retried_then_penalized() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 100);
    let bad = sim.connect(&chain, Behaviour::IgnoresLocator);
    sim.run(5_000);
    assert_eq!(sim.misbehaviors, [(bad, SyncMisbehavior::UnconnectedHeaders)]);
    // Once the peer behaves and reports a new tip, it is queried again.
    let longer = branch(&[], 0, 101);
    sim.peer(bad).behaviour = Behaviour::Honest;
    sim.set_chain(bad, &longer);
    sim.run(20_000);
    assert_eq!(sim.tip().0, 101);
}

/// After a burst of blocks, the peer's status is outdated and one gossiped block was lost. Its
/// headers prove that it has the blocks, so they are downloaded without waiting for a new status.
#[test]
fn received_headers_override_an_outdated_status() {
    let mut sim = World::scripted(flat());
    let peer = sim.connect(&[], Behaviour::Honest);
    let chain = branch(&[], 0, 30);
    sim.set_chain_silently(peer, &chain);
    sim.event(SyncEvent::UnknownParent { peer });
    // A status response from before the burst.
    let status = PeerStatus { best_hash: sim.block_store.genesis, best_height: 0, work: work(0) };
    sim.run(100);
    sim.event(SyncEvent::PeerStatus { peer, status });
    sim.run(2_000);
    assert_eq!(sim.tip().0, 30);
    assert!(sim.misbehaviors.is_empty());
}

/// P4: only the sender of a mutated block is penalized, and the real block is accepted.
///
/// Covers scenario P4.
#[test]
fn mutated_block_penalizes_only_its_sender() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 40);
    let bad = sim.connect(&chain, Behaviour::Mutates);
    sim.connect(&chain, Behaviour::Honest);
    sim.run(30_000);
    assert_eq!(sim.tip().0, 40);
    assert!(!sim.misbehaviors.is_empty());
    assert!(sim.misbehaviors.iter().all(|entry| *entry == (bad, SyncMisbehavior::MutatedBlock)));
}

/// P3: a response contains a block that was not requested.
///
/// Covers scenario P3.
#[test]
fn unsolicited_blocks_are_penalized() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 20);
    let bad = sim.connect(&chain, Behaviour::Unsolicited);
    sim.run(60_000);
    assert_eq!(sim.tip().0, 20);
    assert!(sim.misbehaviors.contains(&(bad, SyncMisbehavior::UnsolicitedBlock)));
}

/// P3: responses with an unknown request ID are ignored.
///
/// Covers scenario P3.
#[test]
fn responses_to_unknown_requests_are_ignored() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 20);
    let request = crate::sync::RequestId(999);
    sim.connect(&chain, Behaviour::Honest);
    sim.event(SyncEvent::HeadersReceived { request, headers: chain });
    sim.event(SyncEvent::BlocksReceived { request, response: BlocksResponse::default() });
    sim.run(5_000);
    assert_eq!(sim.tip().0, 20);
    assert!(sim.misbehaviors.is_empty());
}

/// P3: responses to a request that has already failed are ignored.
///
/// Covers scenario P3.
#[test]
fn late_and_duplicate_responses_are_ignored() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 20);
    let silent = sim.connect(&chain, Behaviour::Silent);
    let request = *sim.in_flight.keys().next().unwrap();
    let failure = crate::sync::RequestFailure::Timeout;
    sim.event(SyncEvent::RequestFailed { request, failure });
    for _ in 0..2 {
        let headers = chain.clone();
        sim.event(SyncEvent::HeadersReceived { request, headers });
        sim.event(SyncEvent::RequestFailed { request, failure });
    }
    sim.run(1_000);
    assert_eq!(sim.header_count(), 0);
    assert_eq!(sim.misbehaviors, [(silent, SyncMisbehavior::Silent)]);
}

#[test]
fn rate_limiting_peer_is_not_penalized() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 60);
    sim.connect(&chain, Behaviour::RateLimits);
    sim.run(120_000);
    assert_eq!(sim.tip().0, 60);
    assert!(sim.misbehaviors.is_empty());
}

#[test]
fn sync_resumes_after_a_peer_disconnects() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 3_000);
    let first = sim.connect(&chain, Behaviour::Honest);
    sim.run(1_000);
    sim.disconnect(first);
    sim.run(2_000);
    sim.connect(&chain, Behaviour::Honest);
    sim.run(30_000);
    assert_eq!(sim.tip().0, 3_000);
    assert!(sim.misbehaviors.is_empty());
}

/// P16.
///
/// ```text
/// genesis ── a1 ── a2 … a20            (peer 2)
///              └── x2 (invalid) … x60  (peer 1)
/// ```
///
/// Covers scenario P16.
#[test]
fn best_valid_branch_replaces_an_invalid_branch_with_more_work() {
    let mut sim = World::scripted(flat());
    let good = branch(&[], 1, 20);
    let mut bad = vec![good[0]];
    bad.extend(branch(&good[..1], 2, 59));
    sim.block_store.invalid_bodies.insert(bad[1].hash());
    let liar = sim.connect(&bad, Behaviour::Honest);
    sim.run(10_000);
    assert_eq!(sim.tip().0, 1);
    assert!(sim.misbehaviors.contains(&(liar, SyncMisbehavior::InvalidBlock)));
    sim.connect(&good, Behaviour::Honest);
    sim.run(40_000);
    assert_eq!(sim.tip(), (20, good[19].hash()));
}

/// After a partition heals, a block with an unknown parent triggers a headers request regardless of
/// the sender's latest status.
#[test]
fn unknown_parent_triggers_a_headers_request() {
    let mut sim = World::scripted(flat());
    let ours = branch(&[], 1, 5);
    let theirs = branch(&[], 2, 9);
    sim.own(&ours);
    let key = sim.connect(&theirs[..5], Behaviour::Honest);
    sim.run(1_000);
    assert_eq!(sim.tip(), (5, ours[4].hash()), "equal work: the first wins");
    sim.set_chain_silently(key, &theirs);
    sim.event(SyncEvent::UnknownParent { peer: key });
    sim.run(1_100);
    sim.set_chain(key, &theirs);
    sim.run(1_500);
    assert_eq!(sim.tip(), (9, theirs[8].hash()));
}

/// Headers whose blocks never arrive must not keep the node in IBD, which would stop mining.
///
/// ```text
/// genesis ── a1 … a10 ── a11 … a15   (ours up to a10; peer 3 has all)
///        └── b1 … b40                (peer 1: more work; leaves before it sends a body)
/// ```
#[test]
fn headers_with_withheld_blocks_do_not_count_as_ibd() {
    let mut sim = World::scripted(flat());
    let good = branch(&[], 1, 15);
    let withheld = branch(&[], 2, 40);
    sim.own(&good[..10]);
    let bad = sim.connect(&withheld, Behaviour::Withholds);
    sim.run(1_000);
    let chains = sim.sync().peer_chains(|_| true);
    assert_eq!(chains.download.map(|it| it.end.best_height), Some(40));
    assert_eq!(chains.claim, None);
    sim.run(20_000);
    assert_synced(&mut sim, 10);
    assert_eq!(sim.sync().blocks_behind(), 0);
    assert!(!sim.sync().is_downloading());
    sim.disconnect(bad);
    // Reconnecting does not count as progress.
    sim.run(21_000);
    let again = branch(&[], 2, 40);
    let bad = sim.connect(&again, Behaviour::Withholds);
    sim.run(22_000);
    assert!(!sim.sync().is_downloading());
    sim.disconnect(bad);
    // The best available chain is downloaded, although headers with more work are known.
    sim.connect(&good, Behaviour::Honest);
    sim.run(25_000);
    assert_eq!(sim.tip(), (15, good[14].hash()));
    assert_synced(&mut sim, 15);
}

/// An honest peer relays the header of a block that the miner withholds. The peer's own chain must
/// still be downloaded, or a partition would not heal.
///
/// ```text
/// genesis ── a1 … a3            (ours)
///        ├── b1 … b5            (peer 2, who has relayed the header of c7)
///        └── c1 … c7            (peer 1 sends the headers alone)
/// ```
///
/// Covers scenario P5.
#[test]
fn peer_relaying_a_withheld_block_still_serves_its_own_chain() {
    let mut sim = World::scripted(flat());
    sim.own(&branch(&[], 1, 3));
    let (theirs, withheld) = (branch(&[], 2, 5), branch(&[], 3, 7));
    sim.connect(&withheld, Behaviour::SendsNoBlocks);
    sim.run(1_000);
    let honest = sim.connect(&theirs, Behaviour::Honest);
    let status = PeerStatus { best_hash: withheld[6].hash(), best_height: 7, work: work(7) };
    let peer = honest;
    sim.event(SyncEvent::PeerHas { peer, status });
    sim.run(60_000);
    assert_eq!(sim.tip(), (5, theirs[4].hash()));
    assert!(sim.misbehaviors.is_empty(), "{:?}", sim.misbehaviors);
    // The withheld chain is retried periodically, but new blocks on the honest chain still arrive.
    let longer = [theirs.clone(), branch(&theirs, 4, 1)].concat();
    sim.set_chain(peer, &longer);
    sim.run(240_000);
    assert_eq!(sim.tip(), (6, longer[5].hash()));
}

/// P16: an unproven claim counts only until the first stall.
///
/// Covers scenario P16.
#[test]
fn unproven_claim_expires() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 10);
    sim.own(&chain);
    let key = sim.connect(&branch(&[], 7, 90), Behaviour::Silent);
    let claim = sim.sync().peer_chains(|_| true).claim;
    assert_eq!(claim.map(|it| it.end.best_height), Some(90));
    sim.run(3_000);
    assert_synced(&mut sim, 10);
    assert_eq!(sim.sync().blocks_behind(), 0);
    // A new claim gets no grace period until the peer has proven something.
    let status = PeerStatus {
        best_hash: BlockHash::from_bytes([9; 32]),
        best_height: 1_000,
        work: work(1_000),
    };
    sim.event(SyncEvent::PeerStatus { peer: key, status });
    assert_synced(&mut sim, 10);
}

/// A refuted claim is retried after a minute, because the peer may have the headers by then.
#[test]
fn refuted_claim_is_retried() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 30);
    let key = sim.connect(&chain, Behaviour::Discontinuous);
    sim.run(50_000);
    assert_eq!(sim.tip().0, 0);
    sim.peer(key).behaviour = Behaviour::Honest;
    sim.run(70_000);
    assert_eq!(sim.tip().0, 30);
}

/// A delayed status must not discard the chain that the peer's headers have proven.
#[test]
fn delayed_status_does_not_undo_proven_headers() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 2_000);
    let peer = sim.connect(&chain, Behaviour::Honest);
    sim.run(200);
    let status = PeerStatus { best_hash: sim.block_store.genesis, best_height: 0, work: work(0) };
    sim.event(SyncEvent::PeerStatus { peer, status });
    sim.run(20_000);
    assert_eq!(sim.tip().0, 2_000);
}

/// After many peers have failed to deliver a block, it is retried with backoff.
#[test]
fn blocks_are_retried_after_many_peers_fail() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 3);
    for _ in 0..12 {
        sim.connect(&chain, Behaviour::SendsNoBlocks);
    }
    sim.run(10_000);
    let requested: usize = sim.requested.values().sum();
    assert!((36..2_000).contains(&requested), "{requested} blocks requested");
    sim.peer(PeerKey(4)).behaviour = Behaviour::Honest;
    sim.run(20_000);
    assert_eq!(sim.tip().0, 3);
}
