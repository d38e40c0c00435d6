//! Sync tests in which an honest peer's tip changes while a request is in flight.

use super::headers::{branch, flat, work};
use super::sim::{Behaviour, World};
use crate::sync::{Obstacle, PeerStatus, SyncEvent, SyncMisbehavior};

/// The response was built before the peer had the blocks of its next status, and arrives after it.
#[test]
fn status_that_overtakes_a_headers_response_is_followed_at_once() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 1, 101);
    let peer = sim.connect(&chain[..75], Behaviour::Honest);
    sim.set_chain(peer, &chain);
    sim.run(500);
    assert_eq!(sim.tip().0, 101);
    assert_eq!(sim.misbehaviors, []);
}

/// The same race, when an orphan announcement has caused the request and the response is empty.
#[test]
fn status_that_overtakes_an_empty_response_is_followed_at_once() {
    let mut sim = World::scripted(flat());
    let peer = sim.connect(&[], Behaviour::Honest);
    sim.event(SyncEvent::UnknownParent { peer });
    sim.set_chain(peer, &branch(&[], 1, 26));
    sim.run(500);
    assert_eq!(sim.tip().0, 26);
    assert_eq!(sim.misbehaviors, []);
}

/// The peer reports a tip, invalidates it before our request arrives, and then reconsiders it, so
/// that its status never changes.
#[test]
fn claim_that_is_contradicted_once_is_checked_again_without_a_penalty() {
    let mut sim = World::scripted(flat());
    let peer = sim.connect(&[], Behaviour::Honest);
    let chain = branch(&[], 1, 20);
    let status = PeerStatus { best_hash: chain[19].hash(), best_height: 20, work: work(20) };
    sim.event(SyncEvent::PeerStatus { peer, status });
    sim.set_chain_silently(peer, &chain);
    sim.run(6_000);
    assert_eq!(sim.tip().0, 20);
    assert_eq!(sim.misbehaviors, []);
}

/// P16: changing the claim while each request is in flight must not avoid the penalty.
///
/// Covers scenario P16.
#[test]
fn false_claims_that_keep_changing_are_penalized() {
    let mut sim = World::scripted(flat());
    let liar = sim.connect(&[], Behaviour::Claims(1_000));
    let mut status = sim.hosts[1].advertised_status(&sim.block_store);
    for header in branch(&[], 9, 20) {
        status.best_hash = header.hash();
        sim.event(SyncEvent::PeerStatus { peer: liar, status });
        sim.run(sim.now + 30);
    }
    let penalty = (liar, SyncMisbehavior::FalseClaim);
    assert!(sim.misbehaviors.len() >= 10, "{:?}", sim.misbehaviors);
    assert!(sim.misbehaviors.iter().all(|found| *found == penalty));
}

/// The peer sends headers, and invalidates their blocks before we request them.
///
/// ```text
/// genesis ── a1 … a50    (headers only)
///        └── b1 … b30    (the peer's new chain)
/// ```
#[test]
fn peer_that_leaves_its_chain_during_the_download_is_followed_promptly() {
    let mut sim = World::scripted(flat());
    let peer = sim.connect(&branch(&[], 1, 50), Behaviour::Honest);
    let shorter = branch(&[], 2, 30);
    sim.set_chain(peer, &shorter);
    sim.run(5_000);
    assert_eq!(sim.tip(), (30, shorter[29].hash()));
    assert_eq!(sim.misbehaviors, []);
}

/// A peer at the end of a slow link relays a header minutes before it has the block.
#[test]
fn block_is_fetched_as_soon_as_the_peer_that_relayed_it_reports_it() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 1, 1);
    let peer = sim.connect(&[], Behaviour::Honest);
    let hash = sim.block_store.insert(chain[0], 300);
    sim.validate_gossip(0, peer, hash, false);
    sim.run(50_000);
    assert!(sim.requested[&peer] <= 5, "{:?}", sim.requested);
    sim.set_chain(peer, &chain);
    sim.run(sim.now + 200);
    assert_eq!(sim.tip().0, 1);
}

#[test]
fn node_names_a_silent_peer_exactly_while_it_does_not_wait_for_it() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 1, 200);
    let mut waits = Vec::new();
    for _connection in 0..12 {
        let peer = sim.connect(&chain, Behaviour::Silent);
        for _ in 0..20 {
            sim.run(sim.now + 500);
            let is_waiting = sim.sync().is_syncing();
            let obstacle = sim.sync().obstacle(peer);
            assert_eq!(obstacle, (!is_waiting).then_some(Obstacle::Undelivered));
            let chains = sim.sync().peer_chains(|_| true);
            assert_eq!(chains.undelivered.is_none(), is_waiting);
            waits.push(is_waiting);
        }
        sim.disconnect(peer);
    }
    assert!(waits[0] && !waits[19] && !waits[11 * 20]);
}

#[test]
fn node_names_a_peer_whose_few_blocks_do_not_arrive_also_after_it_reconnects() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 1, 3);
    for _connection in 0..6 {
        let peer = sim.connect(&chain, Behaviour::Withholds);
        for _ in 0..35 {
            sim.run(sim.now + 1_000);
            let expected = (!sim.sync().is_syncing()).then_some(Obstacle::Undelivered);
            assert_eq!(sim.sync().obstacle(peer), expected, "at {} ms", sim.now);
        }
        assert!(!sim.sync().is_syncing());
        sim.disconnect(peer);
    }
}

/// The presync takes more requests than a node grants to unproven claims.
#[test]
fn node_never_names_a_peer_that_delivers_a_long_chain() {
    let mut sim = World::scripted(flat());
    sim.minimum = work(23_000);
    let peer = sim.connect(&branch(&[], 1, 24_000), Behaviour::Honest);
    while sim.tip().0 < 24_000 {
        assert_eq!(sim.sync().obstacle(peer), None, "at {} ms", sim.now);
        assert!(sim.now < 600_000);
        sim.run(sim.now + 10);
    }
    // The caller's tip can be older than the snapshot, as while a reorg connects the blocks.
    assert_eq!(sim.sync().obstacle(peer), None);
}

#[test]
fn peer_is_followed_as_soon_as_it_reaches_the_minimum_work() {
    let mut sim = World::scripted(flat());
    sim.minimum = work(50);
    let chain = branch(&[], 1, 60);
    let peer = sim.connect(&chain[..20], Behaviour::Honest);
    sim.run(1_000);
    sim.set_chain(peer, &chain);
    sim.run(2_000);
    assert_eq!(sim.tip().0, 60);
}
