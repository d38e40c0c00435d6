//! Sync tests with chains so long that peers send ranges of blocks.

use quarry_core::primitives::BlockHeader;

use super::headers::{branch, flat, work};
use super::sim::{Behaviour, World};
use crate::sync::{Arrivals, PeerKey, Progress, SyncMisbehavior};
use crate::testing::ms;
use crate::wire::limits::MAX_RANGE_BLOCKS;

/// The first response to a headers request is never a range.
const FIRST_RESPONSE: usize = 2_000;

#[track_caller]
fn assert_joined(sim: &mut World, chain: &[BlockHeader]) {
    assert_eq!(sim.tip(), (chain.len() as u32, chain[chain.len() - 1].hash()));
    assert!(!sim.sync().is_syncing());
}

fn requested_by_hash(sim: &World) -> usize {
    sim.requested.values().sum()
}

/// Runs until the first range has arrived, and returns the peer that has sent it.
fn run_to_first_range(sim: &mut World) -> PeerKey {
    while sim.report.range_blocks == 0 {
        assert!(sim.now < 60_000, "no range has arrived");
        sim.run(sim.now + 1);
    }
    // All peers respond equally fast, and the first one is asked first.
    PeerKey(1)
}

#[test]
fn twelve_peers_send_each_block_once() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 30_000);
    // Their statuses are of different ages.
    for behind in 0..12 {
        let peer = sim.connect(&chain[..chain.len() - behind / 3], Behaviour::Honest);
        sim.peer(peer).delay = 200;
    }
    sim.run(3_000);
    assert_joined(&mut sim, &chain);
    assert_eq!(sim.misbehaviors, []);
    assert!(requested_by_hash(&sim) <= 2 * FIRST_RESPONSE, "{:?}", sim.requested);
    assert!(sim.report.range_blocks <= chain.len() - FIRST_RESPONSE);
}

#[test]
fn peer_that_is_joining_too_starts_no_second_download() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 40_000);
    let full = sim.connect(&chain, Behaviour::Honest);
    sim.peer(full).delay = 200;
    run_to_first_range(&mut sim);
    let joining = sim.connect(&chain[..30_000], Behaviour::Honest);
    sim.run(5_000);
    assert_joined(&mut sim, &chain);
    assert_eq!((sim.peer(joining).headers_sent, requested_by_hash(&sim)), (0, FIRST_RESPONSE));
}

#[test]
fn node_is_downloading_between_two_ranges_of_an_untrusted_peer() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 40_000);
    let peer = sim.connect(&chain, Behaviour::Honest);
    sim.peer(peer).delay = 500;
    sim.run(600);
    while sim.tip().0 < 40_000 {
        let chains = sim.sync().peer_chains(|_| false);
        assert!(chains.download.is_some() && sim.now < 20_000, "{chains:?} at {}", sim.now);
        sim.run(sim.now + 10);
    }
}

#[test]
fn other_peer_takes_over_from_a_source_that_leaves_or_stalls() {
    let chain = branch(&[], 0, 40_000);
    for leaves in [true, false] {
        let mut sim = World::scripted(flat());
        for _ in 0..2 {
            let peer = sim.connect(&chain, Behaviour::Honest);
            sim.peer(peer).delay = 200;
        }
        let source = run_to_first_range(&mut sim);
        if leaves {
            sim.disconnect(source);
        } else {
            sim.peer(source).behaviour = Behaviour::Silent;
        }
        sim.run(10_000);
        assert_joined(&mut sim, &chain);
        assert!(sim.report.range_blocks >= 34_000, "{:?}", sim.report);
    }
}

#[test]
fn late_range_of_the_only_peer_is_used() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 30_000);
    let peer = sim.connect(&chain, Behaviour::Honest);
    run_to_first_range(&mut sim);
    sim.peer(peer).delay = 10_000;
    sim.run(120_000);
    assert_joined(&mut sim, &chain);
    assert!(sim.report.range_blocks <= chain.len() - FIRST_RESPONSE);
}

#[test]
fn range_on_a_busy_slow_link_is_not_requested_twice() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 25_000);
    let source = sim.connect(&chain, Behaviour::Honest);
    let other = sim.connect(&chain, Behaviour::Honest);
    sim.run(60);
    sim.peer(source).delay = 12_000;
    while sim.tip().0 < 25_000 {
        assert!(sim.now < 300_000);
        // 64 kbit/s.
        let (now, arrivals) = (sim.now, Arrivals { responses: 1, new_bytes: 800 });
        sim.sync().on_traffic(ms(now), now * 8, arrivals);
        sim.run(now + 100);
    }
    assert_eq!(sim.peer(other).headers_sent, 0);
    assert_eq!(sim.report.range_blocks, chain.len() - FIRST_RESPONSE);
}

#[test]
fn range_that_takes_half_a_minute_is_still_a_download() {
    let mut sim = World::scripted(flat());
    let source = sim.connect(&branch(&[], 0, 20_000), Behaviour::Honest);
    // The first range is requested at once, and the second one after the blocks before the first.
    while sim.requested.get(&source) != Some(&FIRST_RESPONSE) {
        assert!(sim.now < 10_000);
        sim.run(sim.now + 1);
    }
    sim.peer(source).delay = 60_000;
    sim.run(sim.now + 1_000);
    while sim.now < 30_000 {
        let now = ms(sim.now);
        let request = *sim.in_flight.keys().next().unwrap();
        let progress = Progress { until: now + ms(2_000), is_receiving: true };
        sim.sync().on_progress(now, request, progress);
        sim.run(sim.now + 100);
    }
    assert!(sim.sync().peer_chains(|_| true).download.is_some());
}

#[test]
fn large_blocks_between_ranges_are_requested_by_hash() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 30_000);
    sim.connect(&chain, Behaviour::Honest);
    for height in [9_000, 9_500, 20_000] {
        sim.block_store.set_size(&chain[height].hash(), 1_000_000);
    }
    sim.run(10_000);
    assert_joined(&mut sim, &chain);
    assert_eq!(sim.misbehaviors, []);
    assert_eq!(requested_by_hash(&sim), 3 * FIRST_RESPONSE);
    assert_eq!(sim.report.range_blocks, chain.len() - 3 * FIRST_RESPONSE);
}

#[test]
fn ranges_start_once_a_deep_fork_has_proven_its_work() {
    let mut sim = World::scripted(flat());
    let common = branch(&[], 0, 100);
    sim.own(&[&common[..], &branch(&common, 1, 5_000)].concat());
    let chain = [&common[..], &branch(&common, 2, 30_000)].concat();
    sim.connect(&chain, Behaviour::Honest);
    sim.run(20_000);
    assert_joined(&mut sim, &chain);
    assert!(sim.report.presyncs > 0 && sim.report.range_blocks >= 20_000, "{:?}", sim.report);
}

#[test]
fn ranges_start_once_the_minimum_chain_work_is_proven() {
    let mut sim = World::scripted(flat());
    sim.minimum = work(7_000);
    let chain = branch(&[], 0, 30_000);
    sim.connect(&chain, Behaviour::Honest);
    sim.run(20_000);
    assert_joined(&mut sim, &chain);
    assert_eq!(sim.report.range_blocks, 22_000);
}

#[test]
fn unrequested_range_stores_nothing_below_the_minimum_chain_work() {
    let mut sim = World::scripted(flat());
    sim.minimum = work(7_000);
    sim.connect(&branch(&[], 0, 6_000), Behaviour::PushesRanges);
    sim.run(20_000);
    assert!(sim.report.range_blocks > 0);
    assert_eq!(sim.header_count(), 0);
}

#[test]
fn source_is_blamed_for_an_invalid_or_mutated_block() {
    let chain = branch(&[], 0, 9_000);
    let mut sim = World::scripted(flat());
    let source = sim.connect(&chain, Behaviour::Honest);
    sim.block_store.invalid_bodies.insert(chain[5_000].hash());
    sim.run(10_000);
    assert_eq!(sim.tip().0, 5_000);
    assert_eq!(sim.misbehaviors, [(source, SyncMisbehavior::InvalidBlock)]);

    let mut sim = World::scripted(flat());
    let source = sim.connect(&chain, Behaviour::Mutates);
    sim.connect(&chain, Behaviour::Honest);
    sim.run(10_000);
    assert!(sim.misbehaviors.iter().all(|it| *it == (source, SyncMisbehavior::MutatedBlock)));
    assert!(!sim.misbehaviors.is_empty());
    sim.disconnect(source);
    sim.run(20_000);
    assert_joined(&mut sim, &chain);
}

#[test]
fn invalidateblock_during_a_range_blames_nobody() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 0, 40_000);
    sim.connect(&chain, Behaviour::Honest);
    while sim.tip().0 <= 2_000 {
        sim.run(sim.now + 1);
    }
    sim.invalidate(chain[1_000].hash());
    sim.run(20_000);
    assert_eq!((sim.tip().0, &sim.misbehaviors[..]), (1_000, &[][..]));
    sim.reconsider();
    sim.run(90_000);
    assert_joined(&mut sim, &chain);
}

#[test]
fn ranges_behind_withheld_blocks_are_bounded_and_end() {
    let mut sim = World::scripted(flat());
    let withheld = branch(&[], 1, 90_000);
    sim.connect(&withheld, Behaviour::SendsOnlyRanges);
    sim.run(5_000);
    assert!(sim.report.range_blocks <= MAX_RANGE_BLOCKS, "only one range is requested");
    assert_eq!((sim.tip().0, sim.header_count()), (0, FIRST_RESPONSE));

    let chain = branch(&[], 2, 100);
    sim.connect(&chain, Behaviour::Honest);
    sim.run(60_000);
    assert_eq!(sim.tip(), (100, chain[99].hash()));
    assert_eq!(sim.sync().sizes().range_bytes, 0);
}

#[test]
fn source_that_switches_to_a_better_chain_is_followed() {
    let mut sim = World::scripted(flat());
    let first = branch(&[], 0, 30_000);
    let source = sim.connect(&first, Behaviour::Honest);
    run_to_first_range(&mut sim);
    let second = [&first[..5_000], &branch(&first[..5_000], 1, 26_000)].concat();
    sim.set_chain(source, &second);
    sim.run(30_000);
    assert_joined(&mut sim, &second);
    assert_eq!(sim.misbehaviors, []);
}
