//! Sync tests with responses that take long to arrive.

use super::headers::{branch, flat};
use super::sim::{Behaviour, World};
use crate::sync::{Arrivals, PeerKey, Progress, Reconstructing};
use crate::testing::ms;

/// Connects a peer with `length` blocks, and lets its block responses take `delay` ms.
fn connect_slow(sim: &mut World, behaviour: Behaviour, length: usize, delay: u64) -> PeerKey {
    let peer = sim.connect(&branch(&[], 1, length), behaviour);
    sim.peer(peer).delay = delay;
    sim.run(sim.now + 200);
    peer
}

/// Runs until `until`, and reports that the responses of `peer` are arriving.
fn run_arriving(sim: &mut World, peer: PeerKey, until: u64) {
    while sim.now < until {
        let progress = Progress { until: ms(sim.now + 2_000), is_receiving: true };
        for (request, _) in sim.in_flight.iter().filter(|(_, to)| **to == peer) {
            sim.hosts[0].sync.on_progress(ms(sim.now), *request, progress);
        }
        sim.run(sim.now + 100);
    }
}

#[test]
fn arriving_block_is_not_requested_from_another_peer() {
    let mut sim = World::scripted(flat());
    let slow = connect_slow(&mut sim, Behaviour::Honest, 1, 19_000);
    let other = sim.connect(&branch(&[], 1, 1), Behaviour::Honest);
    run_arriving(&mut sim, slow, 20_000);
    assert_eq!(sim.tip().0, 1);
    assert_eq!(sim.requested[&slow], 1);
    assert!(!sim.requested.contains_key(&other));
}

/// P5.
///
/// Covers scenario P5.
#[test]
fn block_that_stops_arriving_is_requested_from_another_peer() {
    let mut sim = World::scripted(flat());
    let slow = connect_slow(&mut sim, Behaviour::Withholds, 1, 0);
    sim.connect(&branch(&[], 1, 1), Behaviour::Honest);
    run_arriving(&mut sim, slow, 10_000);
    assert_eq!(sim.tip().0, 0);
    sim.run(12_200);
    assert_eq!(sim.tip().0, 1);
}

/// P5: a slow response without the block delays a node once.
///
/// Covers scenario P5.
#[test]
fn peer_whose_slow_response_was_useless_gets_no_more_time() {
    let mut sim = World::scripted(flat());
    let slow = connect_slow(&mut sim, Behaviour::SendsNoBlocks, 1, 10_000);
    run_arriving(&mut sim, slow, 11_000);
    assert_eq!(sim.requested[&slow], 2);
    sim.connect(&branch(&[], 1, 1), Behaviour::Honest);
    run_arriving(&mut sim, slow, 13_500);
    assert_eq!(sim.tip().0, 1);
}

/// The block counts as withheld after 40 s, and its chain is a sync target again a minute later.
#[test]
fn block_that_arrives_after_it_counted_as_withheld_is_kept() {
    for delay in [70_000, 130_000] {
        let mut sim = World::scripted(flat());
        let slow = connect_slow(&mut sim, Behaviour::Honest, 1, delay);
        sim.run(delay + 1_000);
        assert_eq!((sim.tip().0, sim.requested[&slow]), (1, 1), "{delay} ms");
    }
}

#[test]
fn block_under_reconstruction_is_requested_only_from_others_and_after_a_stall() {
    let mut sim = World::scripted(flat());
    let (chain, announcer) = (branch(&[], 1, 1), PeerKey(1));
    let reconstructing = |is_exclusive| {
        vec![Reconstructing { block: chain[0].hash(), peer: announcer, is_exclusive }]
    };
    sim.set_reconstructions(reconstructing(true));
    sim.connect(&chain, Behaviour::Honest);
    let other = sim.connect(&chain, Behaviour::Honest);
    sim.run(60_000);
    assert!(sim.requested.is_empty());
    assert_eq!(sim.sync().obstacle(other), None, "the block is on its way");
    sim.set_reconstructions(reconstructing(false));
    sim.run(60_100);
    assert_eq!(sim.tip().0, 1);
    assert_eq!(Vec::from_iter(sim.requested), [(other, 1)]);
}

/// Runs until `until` behind a link of 64 kbit/s, on which this many `responses` are arriving.
fn run_shared(sim: &mut World, responses: u32, until: u64) {
    while sim.now < until {
        let arrivals = Arrivals { responses, new_bytes: if responses > 0 { 800 } else { 0 } };
        sim.hosts[0].sync.on_traffic(ms(sim.now), sim.now * 8, arrivals);
        sim.run(sim.now + 100);
    }
}

#[test]
fn busy_link_gets_two_requests_and_silent_peers_are_replaced_once_it_is_idle() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 1, 40);
    run_shared(&mut sim, 0, 100);
    for _ in 0..2 {
        sim.connect(&chain, Behaviour::Withholds);
    }
    run_shared(&mut sim, 2, 1_000);
    for _ in 0..6 {
        sim.connect(&chain, Behaviour::Honest);
    }
    run_shared(&mut sim, 2, 10_000);
    assert_eq!((sim.in_flight.len(), sim.tip().0), (2, 0));
    run_shared(&mut sim, 0, 24_000);
    assert_eq!(sim.tip().0, 40);
}

#[test]
fn response_that_takes_minutes_on_a_busy_link_is_still_a_download() {
    let mut sim = World::scripted(flat());
    connect_slow(&mut sim, Behaviour::Honest, 8, 250_000);
    for second in 1..250 {
        run_shared(&mut sim, 2, second * 1_000);
        assert!(sim.sync().is_downloading(), "after {second} s");
    }
    run_shared(&mut sim, 0, 251_000);
    assert_eq!(sim.tip().0, 8);
}
