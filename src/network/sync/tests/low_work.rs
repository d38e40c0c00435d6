//! H5: floods of low-work headers (CVE-2019-25220, CVE-2024-52916).

use std::sync::{Arc, OnceLock};

use proptest::prelude::*;
use quarry_core::consensus::HeaderChain;
use quarry_core::primitives::BlockHeader;

use super::headers::{NOW, branch, flat, grow, steep, work};
use super::sim::{Behaviour, World};
use crate::sync::{HeadersPresync, PresyncError, SyncMisbehavior};

/// Minimum number of headers that the attacker sends in each test.
const FLOOD: usize = 100_000;

/// A chain whose blocks each take about 8,000 hashes from height 80 on, so that a few of them have
/// more work than a whole flood.
fn honest() -> &'static [BlockHeader] {
    static CHAIN: OnceLock<Vec<BlockHeader>> = OnceLock::new();
    CHAIN.get_or_init(|| {
        let spec = steep();
        let mut end = HeaderChain::from_genesis(&spec);
        let mut chain = grow(&spec, &mut end, 1, 1, 80);
        chain.extend(grow(&spec, &mut end, 1, 10, 340));
        chain
    })
}

/// A single long chain with on-schedule timestamps, which keeps it at minimum difficulty.
fn flood() -> Vec<BlockHeader> {
    let spec = steep();
    grow(&spec, &mut HeaderChain::from_genesis(&spec), 2, 10, FLOOD)
}

/// Runs until `peer` has sent the flood.
fn run_flood(sim: &mut World, peer: crate::sync::PeerKey) {
    while sim.peer(peer).headers_sent < FLOOD {
        assert!(sim.now < 3_600_000, "the flood was not sent in time");
        sim.run(sim.now + 10_000);
    }
}

/// ```text
/// genesis ── a1 … a400 … a420    (ours up to a400; an honest peer has all)
///        └── x1 … x100000        (an attacker: a tenth of the work, and the claim of much more)
/// ```
///
/// Covers scenario H5.
#[test]
fn long_low_work_chain_is_not_stored() {
    let mut sim = World::scripted(steep());
    sim.own(&honest()[..400]);
    let attacker = sim.connect(&flood(), Behaviour::Claims(1 << 60));
    sim.connect(honest(), Behaviour::Honest);
    run_flood(&mut sim, attacker);
    assert_eq!(sim.header_count(), 420, "nothing of the flood is stored");
    assert_eq!(sim.tip().0, 420, "honest blocks are fetched meanwhile");
    assert!((1..=HeadersPresync::MAX_BYTES).contains(&sim.report.max_presync_bytes));
    sim.run(sim.now + 10_000);
    assert!(sim.misbehaviors.contains(&(attacker, SyncMisbehavior::FalseClaim)));
    assert!(sim.misbehaviors.iter().all(|(peer, _)| *peer == attacker));
}

/// ```text
/// genesis ── a1 … a400 … a420    (ours up to a400; an honest peer has all)
///        ├── x1 … x2000
///        ├── y1 … y2000          (an attacker: a new block in every response)
///        └── …
/// ```
///
/// Covers scenario H5.
#[test]
fn low_work_branches_are_not_stored() {
    let mut sim = World::scripted(steep());
    sim.own(&honest()[..400]);
    let attacker = sim.connect(&[], Behaviour::Branches);
    sim.connect(honest(), Behaviour::Honest);
    run_flood(&mut sim, attacker);
    assert_eq!(sim.header_count(), 420, "nothing of the flood is stored");
    assert_eq!(sim.tip().0, 420);
    assert!((1..=HeadersPresync::MAX_BYTES).contains(&sim.report.max_presync_bytes));
    let misbehavior = (attacker, SyncMisbehavior::UnconnectedHeaders);
    assert!(
        !sim.misbehaviors.is_empty() && sim.misbehaviors.iter().all(|found| *found == misbehavior)
    );
}

/// Attackers respond just within the stall timeout. Their presyncs must not occupy download slots.
///
/// Covers scenario H5.
#[test]
fn slow_floods_do_not_delay_honest_peers() {
    let mut sim = World::scripted(steep());
    sim.own(&honest()[..400]);
    let flood = flood();
    for _ in 0..3 {
        let attacker = sim.connect(&flood, Behaviour::Claims(1 << 60));
        sim.peer(attacker).delay = 1_900;
    }
    sim.run(10_000);
    sim.connect(honest(), Behaviour::Honest);
    sim.run(20_000);
    assert_eq!((sim.header_count(), sim.tip().0), (420, 420));
}

/// A node with no blocks is protected by its configured minimum chain work.
///
/// Covers scenario H5.
#[test]
fn minimum_chain_work_protects_a_new_node() {
    let mut sim = World::scripted(steep());
    let spec = steep();
    let mut known = HeaderChain::from_genesis(&spec);
    for header in &honest()[..400] {
        known.extend(&spec, header, &header.hash(), NOW).unwrap();
    }
    sim.minimum = known.work();
    let line = sim.connect(&flood(), Behaviour::Claims(1 << 60));
    let branches = sim.connect(&[], Behaviour::Branches);
    run_flood(&mut sim, line);
    assert_eq!(sim.header_count(), 0);
    sim.connect(honest(), Behaviour::Honest);
    run_flood(&mut sim, branches);
    assert_eq!((sim.header_count(), sim.tip().0), (420, 420));
}

/// A node with no blocks and no minimum chain work must store the first branch, but further
/// branches only if they have more work.
///
/// Covers scenario H5.
#[test]
fn new_node_stores_few_branches() {
    let mut sim = World::scripted(flat());
    let attacker = sim.connect(&[], Behaviour::Branches);
    run_flood(&mut sim, attacker);
    assert!((2_000..=FLOOD / 5).contains(&sim.header_count()));
    // The attacker withholds its blocks, so the honest chain is the sync target despite less work.
    let chain = branch(&[], 1, 300);
    sim.connect(&chain, Behaviour::Honest);
    sim.run(sim.now + 120_000);
    assert_eq!(sim.tip(), (300, chain[299].hash()));
}

/// ```text
/// genesis ── a1 … a3000    (ours)
///        └── b1 … b7000    (an honest peer)
/// ```
#[test]
fn most_work_chain_wins_across_many_responses() {
    let mut sim = World::scripted(flat());
    sim.own(&branch(&[], 1, 3_000));
    let heavier = branch(&[], 2, 7_000);
    let peer = sim.connect(&heavier, Behaviour::Honest);
    sim.run(60_000);
    assert_eq!(sim.tip(), (7_000, heavier[6_999].hash()));
    assert!(sim.report.max_presync_bytes > 0, "the chain needed a presync");
    // The headers needed to prove the work are sent twice, and the rest once.
    assert_eq!(sim.peer(peer).headers_sent + sim.report.range_blocks, 4_000 + 7_000);
    assert!(sim.misbehaviors.is_empty(), "{:?}", sim.misbehaviors);
}

#[test]
fn node_is_behind_during_the_whole_presync_of_a_long_fork() {
    let mut sim = World::scripted(flat());
    sim.own(&branch(&[], 1, 12_100));
    let peer = sim.connect(&branch(&[], 2, 12_101), Behaviour::Honest);
    sim.peer(peer).delay = 1_900;
    for second in 1..24 {
        sim.run(second * 1_000);
        assert!(sim.sync().blocks_behind() > 12_000, "second {second}");
    }
    sim.disconnect(peer);
    assert!(!sim.sync().is_syncing());
}

#[test]
fn two_peers_presync_a_chain_and_another_takes_over_when_one_leaves() {
    let (ours, theirs) = (branch(&[], 1, 5_000), branch(&[], 2, 5_100));
    for leaves in [false, true] {
        let mut sim = World::scripted(flat());
        sim.own(&ours);
        let peers = [(); 5].map(|()| sim.connect(&theirs, Behaviour::Honest));
        for peer in peers {
            sim.peer(peer).delay = 1_000;
        }
        sim.run(1_500);
        if leaves {
            sim.disconnect(peers[0]);
        }
        sim.run(120_000);
        assert_eq!(sim.tip().0, 5_100);
        let senders =
            peers[leaves.into()..].iter().filter(|peer| sim.peer(**peer).headers_sent > 0);
        assert_eq!(senders.count(), 2);
    }
}

#[test]
fn slow_presync_does_not_hold_back_a_faster_peer() {
    let (ours, theirs) = (branch(&[], 1, 5_000), branch(&[], 2, 5_100));
    let mut sim = World::scripted(flat());
    sim.own(&ours);
    let slow = sim.connect(&theirs, Behaviour::Honest);
    sim.peer(slow).delay = 1_000;
    sim.run(1_500);
    let fast = sim.connect(&theirs, Behaviour::Honest);
    sim.run(120_000);
    assert_eq!(sim.tip().0, 5_100);
    assert_eq!(sim.peer(fast).headers_sent, 2 * theirs.len());
}

#[test]
fn false_claims_stop_counting_until_the_chain_grows() {
    let (ours, claimed) = (branch(&[], 1, 20), branch(&[], 2, 90));
    let mut sim = World::scripted(flat());
    sim.own(&ours[..10]);
    let counts = |sim: &mut World| {
        let peer = sim.connect(&claimed, Behaviour::Silent);
        let is_syncing = sim.sync().is_syncing();
        sim.disconnect(peer);
        is_syncing
    };
    assert_eq!((0..20).filter(|_| counts(&mut sim)).count(), 8);
    sim.own(&ours[..11]);
    sim.own(&ours[..12]);
    assert!(counts(&mut sim) && !counts(&mut sim));
    sim.connect(&ours, Behaviour::Honest);
    sim.run(5_000);
    assert!(!sim.sync().is_syncing() && counts(&mut sim));
}

/// Newly mined blocks with unknown parents must not restart a presync.
#[test]
fn block_announcements_do_not_restart_presync() {
    let mut sim = World::scripted(flat());
    // The last response of the presync pass is not full.
    sim.minimum = work(4_500);
    let chain = branch(&[], 2, 5_000);
    let peer = sim.connect(&chain, Behaviour::Honest);
    for _ in 0..50 {
        sim.run(sim.now + 100);
        sim.event(crate::sync::SyncEvent::UnknownParent { peer });
    }
    assert_eq!(sim.header_count(), 5_000);
}

/// Work proven in the presync pass must not admit different headers in the redownload.
///
/// Covers scenario H5.
#[test]
fn headers_that_differ_on_redownload_are_not_stored() {
    let mut sim = World::scripted(flat());
    sim.own(&branch(&[], 1, 3_000));
    let theirs = branch(&[], 2, 5_000);
    let attacker = sim.connect(&theirs, Behaviour::SwitchesChain);
    sim.run(20_000);
    assert_eq!(sim.header_count(), 3_000);
    assert_eq!(sim.misbehaviors, [(attacker, SyncMisbehavior::FalseClaim)]);
}

/// Peers in IBD can be below our minimum chain work. Their tips must not count as false claims,
/// which would get them banned within two minutes.
#[test]
fn honest_peers_below_minimum_work_are_not_penalized() {
    let mut sim = World::scripted(flat());
    sim.minimum = work(4_500);
    let mut chain = branch(&[], 1, 2_000);
    let peer = sim.connect(&chain, Behaviour::Honest);
    let send_status = |sim: &mut World, chain: &[BlockHeader]| {
        sim.set_chain(peer, chain);
        sim.run(sim.now + 10_000);
    };
    for _ in 0..12 {
        chain.extend(branch(&chain, 1, 10));
        send_status(&mut sim, &chain);
    }
    assert!(sim.misbehaviors.is_empty(), "{:?}", sim.misbehaviors);
    assert_eq!(sim.header_count(), 0);
    let sent = sim.peer(peer).headers_sent;
    assert!(sent < 4 * chain.len(), "{sent} headers for as many tips");
    chain.extend(branch(&chain, 1, 3_000));
    for _ in 0..12 {
        send_status(&mut sim, &chain);
    }
    assert_eq!(sim.tip().0, 5_120);
}

fn long() -> &'static [BlockHeader] {
    static CHAIN: OnceLock<Vec<BlockHeader>> = OnceLock::new();
    CHAIN.get_or_init(|| branch(&[], 5, 9_000))
}

fn presync(min_work: usize, salt: [u8; 32]) -> HeadersPresync {
    let spec = flat();
    let start = HeaderChain::from_genesis(&spec);
    HeadersPresync::new(Arc::new(spec), salt, work(min_work as u64), start)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    // For any response size, presync releases nothing and redownload releases each header once.
    #[test]
    fn honest_chain_passes_presync_intact(min_work in 0..8_000_usize, salt: [u8; 32], size in 1..2_500_usize) {
        let mut presync = presync(min_work, salt);
        let mut stored = Vec::new();
        for _pass in 0..2 {
            let mut sent = 0;
            while !presync.is_done() {
                let response = &long()[sent..(sent + size).min(long().len())];
                stored.extend(presync.process(response, NOW).unwrap());
                prop_assert!(presync.bytes() <= HeadersPresync::MAX_BYTES);
                sent += response.len();
                if presync.height() == 0 {
                    break;
                }
            }
        }
        prop_assert!(presync.is_done());
        prop_assert!(stored.len() > min_work);
        prop_assert_eq!(&stored[..], &long()[..stored.len()]);
    }

    // Wherever the redownloaded chain forks, only headers from the presync pass are released.
    /// Covers scenario H5.
    #[test]
    fn only_presynced_headers_are_released(fork in 0..6_000_usize, salt: [u8; 32]) {
        let mut presync = presync(6_500, salt);
        for response in long().chunks(2_000) {
            presync.process(response, NOW).unwrap();
            if presync.height() == 0 {
                break;
            }
        }
        let mut other = long()[..fork].to_vec();
        other.extend(branch(&long()[..fork], 6, 9_000 - fork));
        let mut stored = Vec::new();
        let mut rejected = false;
        for response in other.chunks(2_000) {
            match presync.process(response, NOW) {
                Ok(released) => stored.extend(released),
                Err(error) => {
                    prop_assert_eq!(error, PresyncError::OtherChain);
                    rejected = true;
                    break;
                }
            }
        }
        prop_assert!(rejected && stored.len() <= fork);
        prop_assert_eq!(&stored[..], &long()[..stored.len()]);
    }
}
