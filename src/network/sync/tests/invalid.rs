//! Sync tests with `invalidateblock` and `reconsiderblock`.

use super::headers::{branch, flat};
use super::sim::{Behaviour, World};

/// A claim on an invalid chain is ignored for a minute. After `reconsiderblock`, the node must not
/// wait that out.
///
/// ```text
/// genesis ── a1 ── a2 ── a3 (invalid) ── a4 ── a5 ── … a12   (one more every 70 s)
/// ```
#[test]
fn reconsidered_chain_is_downloaded_promptly() {
    let mut sim = World::scripted(flat());
    let mut chain = branch(&[], 1, 5);
    sim.block_store.invalid_bodies.insert(chain[2].hash());
    let peer = sim.connect(&chain, Behaviour::Honest);
    for _ in 0..7 {
        sim.run(sim.now + 70_000);
        chain.extend(branch(&chain, 1, 1));
        sim.set_chain(peer, &chain);
    }
    sim.run(sim.now + 1_000);
    assert_eq!(sim.tip(), (2, chain[1].hash()));
    sim.reconsider();
    sim.run(sim.now + 6_000);
    assert_eq!(sim.tip(), (12, chain[11].hash()));
}

/// A node that mines on its own branch after `invalidateblock` must not redownload its peers'
/// headers for every block that it finds.
///
/// ```text
/// genesis ── b1 … b10 … b40                 (ours, one more every 10 s)
///        └── a1 … a3 (invalid) … a500 … a530   (the same)
/// ```
#[test]
fn peer_on_an_invalid_chain_is_rarely_queried() {
    let mut sim = World::scripted(flat());
    let (ours, theirs) = (branch(&[], 2, 40), branch(&[], 1, 530));
    sim.own(&ours[..10]);
    sim.block_store.invalid_bodies.insert(theirs[2].hash());
    let peer = sim.connect(&theirs[..500], Behaviour::Honest);
    for (mine, next) in ours[10..].iter().zip(501..) {
        sim.run(sim.now + 10_000);
        sim.own(std::slice::from_ref(mine));
        sim.set_chain(peer, &theirs[..next]);
    }
    assert_eq!(sim.tip().0, 40);
    let responses = sim.peer(peer).headers_sent / 500;
    assert!((2..=14).contains(&responses), "{responses} responses in five minutes");
}

/// The work of the peer's old, now invalid chain must not be the threshold for its new chain.
///
/// ```text
/// genesis ── 1 … 49 ── 50 (invalid) … 100
///                  └── … 59   (the peer's)
/// ```
#[test]
fn peer_that_leaves_the_invalid_chain_is_followed_promptly() {
    let mut sim = World::scripted(flat());
    let old = branch(&[], 1, 100);
    let peer = sim.connect(&old, Behaviour::Honest);
    sim.run(sim.now + 20_000);
    assert_eq!(sim.tip().0, 100);
    let mut new = old[..49].to_vec();
    new.extend(branch(&new, 2, 10));
    sim.set_chain(peer, &new);
    sim.run(sim.now + 70_000);
    assert_eq!(sim.tip().0, 100, "the peer's new chain has less work");
    sim.invalidate(old[49].hash());
    sim.set_chain(peer, &new);
    sim.run(sim.now + 6_000);
    assert_eq!(sim.tip(), (59, new[58].hash()));
}

/// However long the peer has been on an invalid chain, its move to a valid one is followed at once.
///
/// ```text
/// genesis ── a1 (invalid) … a20    (the peer's, one more every second)
///        └── b1 … b30              (then this)
/// ```
#[test]
fn peer_that_moves_to_a_longer_valid_chain_is_followed_at_once() {
    let mut sim = World::scripted(flat());
    let (old, new) = (branch(&[], 1, 20), branch(&[], 2, 30));
    sim.own(&old[..1]);
    sim.invalidate(old[0].hash());
    let peer = sim.connect(&old[..1], Behaviour::Honest);
    for length in 2..=20 {
        sim.run(sim.now + 1_000);
        sim.set_chain(peer, &old[..length]);
    }
    sim.run(sim.now + 1_000);
    assert_eq!(sim.peer(peer).headers_sent, 20, "each header is sent once");
    sim.set_chain(peer, &new);
    sim.run(sim.now + 1_000);
    assert_eq!(sim.tip(), (30, new[29].hash()));
}

#[test]
fn peer_is_not_penalized_for_blocks_that_are_invalidated_in_transit() {
    let mut sim = World::scripted(flat());
    let chain = branch(&[], 1, 3);
    let peer = sim.connect(&chain, Behaviour::Honest);
    sim.peer(peer).delay = 1_000;
    sim.run(500);
    assert_eq!(sim.requested[&peer], 3);
    sim.block_store.invalid_bodies.insert(chain[0].hash());
    sim.invalidate(chain[0].hash());
    sim.run(5_000);
    assert_eq!((sim.tip().0, sim.misbehaviors), (0, Vec::new()));
}
