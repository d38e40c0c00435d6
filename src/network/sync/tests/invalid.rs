//! Sync tests with `invalidateblock` and `reconsiderblock`.

use super::node::{branch, flat};
use super::peer::Behavior;
use super::simulation::Simulation;
use crate::network::sync::Event;

/// Each new tip on an invalid chain doubles the peer's backoff, up to a minute. After
/// `reconsiderblock`, the node must not wait out that backoff.
///
/// ```text
/// genesis ── a1 ── a2 ── a3 (invalid) ── a4 ── a5 ── … a12   (one more every 70 s)
/// ```
#[test]
fn reconsidered_chain_is_downloaded_promptly() {
    let mut sim = Simulation::new();
    let mut chain = branch(&[], 1, 5);
    sim.make_invalid(chain[2].hash());
    let peer = sim.connect(1, chain.clone(), Behavior::Honest);
    for _ in 0..7 {
        sim.run(sim.now + 70_000);
        chain.extend(branch(&chain, 1, 1));
        let sender = sim.peers.get_mut(&peer).unwrap();
        sender.chain.clone_from(&chain);
        let status = sender.status(&flat());
        sim.event(Event::PeerStatus { peer, status });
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
    let mut sim = Simulation::new();
    let (ours, theirs) = (branch(&[], 2, 40), branch(&[], 1, 530));
    sim.own(&ours[..10]);
    sim.make_invalid(theirs[2].hash());
    let peer = sim.connect(1, theirs[..500].to_vec(), Behavior::Honest);
    for (mine, next) in ours[10..].iter().zip(501..) {
        sim.run(sim.now + 10_000);
        sim.own(std::slice::from_ref(mine));
        let sender = sim.peers.get_mut(&peer).unwrap();
        sender.chain = theirs[..next].to_vec();
        let status = sender.status(&flat());
        sim.event(Event::PeerStatus { peer, status });
    }
    assert_eq!(sim.tip().0, 40);
    let responses = sim.peers[&peer].headers_sent / 500;
    assert!(
        (2..=14).contains(&responses),
        "{responses} responses in five minutes"
    );
}

/// The work of the peer's old, now invalid chain must not be the threshold for its new chain.
///
/// ```text
/// genesis ── 1 … 49 ── 50 (invalid) … 100
///                  └── … 59   (the peer's)
/// ```
#[test]
fn peer_that_leaves_the_invalid_chain_is_followed_promptly() {
    let mut sim = Simulation::new();
    let old = branch(&[], 1, 100);
    let peer = sim.connect(1, old.clone(), Behavior::Honest);
    sim.run(sim.now + 20_000);
    assert_eq!(sim.tip().0, 100);
    let mut new = old[..49].to_vec();
    new.extend(branch(&new, 2, 10));
    let sender = sim.peers.get_mut(&peer).unwrap();
    sender.chain.clone_from(&new);
    let status = sender.status(&flat());
    sim.event(Event::PeerStatus { peer, status });
    sim.run(sim.now + 70_000);
    assert_eq!(sim.tip().0, 100, "the peer's new chain has less work");
    sim.invalidate(old[49].hash());
    sim.event(Event::PeerStatus { peer, status });
    sim.run(sim.now + 6_000);
    assert_eq!(sim.tip(), (59, new[58].hash()));
}
