//! Tests of the response budget with fast, slow and non-reading peers.

use quarry_core::util::limits::sized;
use quarry_core::util::millis;

use super::*;
use crate::testing::ms;

/// Maximum block size in these tests.
const BLOCK: usize = 1_000_000;
/// A response to a request for 16 blocks.
const BLOCKS: SizeRange = SizeRange { min: BLOCK, max: (4 << 20) + BLOCK };
/// A block of the maximum size that any chain spec allows.
const LARGEST: SizeRange = SizeRange::exact(4_000_000);
const HEADERS: SizeRange = SizeRange::exact(160_000);

fn request(budget: &mut ResponseBudget, peer: u64, size: SizeRange) -> Ticket {
    budget.request(PeerKey(peer), NetGroup::Local, size)
}

/// Builds all permitted responses at full size. Returns them and the disconnected peers.
fn serve(budget: &mut ResponseBudget, now: u64, peers: usize) -> (Vec<(Ticket, usize)>, Vec<u64>) {
    let (mut built, mut disconnected) = (Vec::new(), Vec::new());
    while let Some(step) = budget.next(ms(now), peers) {
        match step {
            BudgetAction::Build { ticket, bytes } => {
                assert!(budget.built(ms(now), ticket, bytes));
                built.push((ticket, bytes));
            }
            BudgetAction::Disconnect { peer } => disconnected.push(peer.0),
        }
    }
    (built, disconnected)
}

/// Total bytes of large responses.
fn held(budget: &ResponseBudget) -> usize {
    large_bytes(&budget.usage(), |_, _| true)
}

/// Makes `peer` proven by letting it read a large response.
fn make_proven(budget: &mut ResponseBudget, peer: u64) {
    let ticket = request(budget, peer, LARGEST);
    assert_eq!(serve(budget, 0, 2).0, [(ticket, LARGEST.max)]);
    budget.finish(ticket, Delivery::Read);
}

/// 256 blocks of 1.1 kB are just beyond the window. An unproven peer would get one such response in
/// each round trip.
#[test]
fn response_that_needs_a_window_update_proves_its_reader() {
    for (bytes, is_proof) in [(STREAM_WINDOW, false), (STREAM_WINDOW + 1, true)] {
        let mut budget = ResponseBudget::default();
        let ticket = request(&mut budget, 1, BLOCKS);
        assert!(budget.next(ms(0), 1).is_some() && budget.built(ms(0), ticket, bytes));
        budget.finish(ticket, Delivery::Read);
        assert_eq!(budget.is_proven(PeerKey(1)), is_proof);
    }
}

#[test]
fn proven_peer_is_limited_to_a_quarter() {
    let mut budget = ResponseBudget::default();
    make_proven(&mut budget, 1);
    let tickets: Vec<_> = (0..3).map(|_| request(&mut budget, 1, BLOCKS)).collect();
    let full = |index: usize| (tickets[index], BLOCKS.max);
    assert_eq!(serve(&mut budget, 0, 1), (vec![full(0), full(1)], vec![]));
    assert!(held(&budget) <= QUARTER);
    // No disconnect, however long it takes: the peer blocks only its own requests.
    assert_eq!(serve(&mut budget, 100_000, 1), (vec![], vec![]));
    budget.finish(tickets[0], Delivery::Read);
    assert_eq!(serve(&mut budget, 100_000, 1), (vec![full(2)], vec![]));
}

#[test]
fn stalled_proven_peer_gets_a_lower_limit() {
    let mut budget = ResponseBudget::default();
    make_proven(&mut budget, 1);
    let first = request(&mut budget, 1, BLOCKS);
    assert_eq!(serve(&mut budget, 0, 40).0, [(first, BLOCKS.max)]);
    let second = request(&mut budget, 1, BLOCKS);
    assert_eq!(serve(&mut budget, millis(UNREAD_TIMEOUT), 40), (vec![], vec![]));
    budget.finish(first, Delivery::Read);
    let full = (second, BLOCKS.max);
    assert_eq!(serve(&mut budget, millis(UNREAD_TIMEOUT), 40), (vec![full], vec![]));
}

/// The first peers to connect must not take so much that later peers have to wait.
#[test]
fn twenty_unproven_peers_are_served_immediately() {
    let mut budget = ResponseBudget::default();
    for (peers, peer) in (1..).zip(1..=20) {
        let ticket = request(&mut budget, peer, BLOCKS);
        request(&mut budget, peer, BLOCKS);
        let served = serve(&mut budget, 0, peers);
        assert_eq!(served, (vec![(ticket, UNPROVEN_PER_PEER)], vec![]), "peer {peer}");
    }
}

/// Below 8 Mbit/s, two full responses take longer than [`UNREAD_TIMEOUT`]. Such slow proven peers
/// must not be counted against the unproven peers' half and disconnected.
#[test]
fn slow_proven_peers_are_not_disconnected_for_unproven_peers() {
    let mut budget = ResponseBudget::default();
    for peer in [1, 2] {
        make_proven(&mut budget, peer);
    }
    for peer in [1, 2, 1, 2] {
        request(&mut budget, peer, BLOCKS);
    }
    assert_eq!(serve(&mut budget, 0, 2).0.len(), 4);
    for peer in 3..=22 {
        request(&mut budget, peer, BLOCKS);
    }
    let (built, disconnected) = serve(&mut budget, millis(UNREAD_TIMEOUT), 22);
    assert_eq!((built.len(), disconnected), (20, vec![]));
    // When the unproven half is full, an unproven peer is disconnected, although proven peers have
    // been stalled for longer.
    request(&mut budget, 23, BLOCKS);
    let (built, disconnected) = serve(&mut budget, 2 * millis(UNREAD_TIMEOUT), 23);
    assert_eq!((built.len(), disconnected), (1, vec![3]));
}

/// P13: a new peer is served without delay, and no peer is disconnected.
///
/// Covers scenario P13.
#[test]
fn sixteen_non_reading_peers_do_not_exhaust_the_budget() {
    let mut budget = ResponseBudget::default();
    for peer in 1..=16 {
        for _ in 0..4 {
            request(&mut budget, peer, BLOCKS);
        }
    }
    let (built, disconnected) = serve(&mut budget, 0, 18);
    assert_eq!((built.len(), disconnected.len()), (16, 0), "one response per peer");
    for round in 0..100 {
        let tickets = [request(&mut budget, 99, BLOCKS), request(&mut budget, 99, BLOCKS)];
        for ticket in tickets {
            let (built, disconnected) = serve(&mut budget, 1_000 * round, 18);
            let [(which, bytes)] = built[..] else {
                panic!("round {round}: {built:?}");
            };
            assert_eq!((which, disconnected), (ticket, vec![]));
            let is_first = round == 0 && ticket == tickets[0];
            assert!(bytes >= if is_first { BLOCK } else { BLOCKS.max });
            assert!(held(&budget) <= MAX_SERVING_BYTES);
            budget.finish(ticket, Delivery::Read);
        }
    }
}

/// P13: each blocked request disconnects the peer that has been stalled the longest.
///
/// Covers scenario P13.
#[test]
fn longest_stalled_peer_is_disconnected_when_budget_is_full() {
    let mut budget = ResponseBudget::default();
    for peer in 1..=5 {
        request(&mut budget, peer, LARGEST);
        assert_eq!(serve(&mut budget, 100 * (6 - peer), 40).0.len(), 1);
    }
    let tickets = [request(&mut budget, 8, LARGEST), request(&mut budget, 9, LARGEST)];
    let too_early = millis(UNREAD_TIMEOUT) + 99;
    assert_eq!(serve(&mut budget, too_early, 40), (vec![], vec![]));
    let (built, disconnected) = serve(&mut budget, millis(UNREAD_TIMEOUT) + 100, 40);
    assert_eq!((built, disconnected), (vec![(tickets[0], LARGEST.max)], vec![5]));
    let (built, disconnected) = serve(&mut budget, millis(UNREAD_TIMEOUT) + 500, 40);
    assert_eq!((built, disconnected), (vec![(tickets[1], LARGEST.max)], vec![4]));
    assert_eq!(serve(&mut budget, 1_000_000, 40), (vec![], vec![]));
}

#[test]
fn half_of_the_budget_is_reserved_for_proven_peers() {
    let mut budget = ResponseBudget::default();
    make_proven(&mut budget, 9);
    for peer in 1..=8 {
        request(&mut budget, peer, LARGEST);
    }
    assert_eq!(serve(&mut budget, 0, 10).0.len(), HALF / LARGEST.max);
    for _ in 0..10 {
        let ticket = request(&mut budget, 9, LARGEST);
        let served = serve(&mut budget, 0, 10);
        assert_eq!(served, (vec![(ticket, LARGEST.max)], vec![]));
        budget.finish(ticket, Delivery::Read);
    }
    // A peer that fails to read a response becomes unproven again.
    let ticket = request(&mut budget, 9, LARGEST);
    serve(&mut budget, 0, 10);
    budget.finish(ticket, Delivery::Failed);
    request(&mut budget, 9, LARGEST);
    assert_eq!(serve(&mut budget, 0, 10), (vec![], vec![]));
}

/// A request blocked by its netgroup's limit disconnects a stalled peer of that netgroup only.
/// Otherwise an honest peer would time out behind non-reading peers at the same provider.
#[test]
fn public_netgroup_is_limited_to_a_quarter() {
    let mut budget = ResponseBudget::default();
    let public = |budget: &mut ResponseBudget, peer, network| {
        budget.request(PeerKey(peer), NetGroup::V4(network), LARGEST);
    };
    public(&mut budget, 1, 8);
    assert_eq!(serve(&mut budget, 0, 8).0.len(), 1);
    for peer in 2..=5 {
        public(&mut budget, peer, 7);
    }
    assert_eq!(serve(&mut budget, 1, 8).0.len(), QUARTER / LARGEST.max);
    assert_eq!(serve(&mut budget, millis(UNREAD_TIMEOUT), 8), (vec![], vec![]));
    let (built, disconnected) = serve(&mut budget, millis(UNREAD_TIMEOUT) + 1, 8);
    assert_eq!((built.len(), disconnected), (2, vec![2, 3]));
    public(&mut budget, 6, 8);
    request(&mut budget, 7, LARGEST);
    let (built, disconnected) = serve(&mut budget, millis(UNREAD_TIMEOUT) + 1, 8);
    assert_eq!((built.len(), disconnected), (2, vec![]));
}

#[test]
fn small_responses_have_a_separate_allowance() {
    let mut budget = ResponseBudget::default();
    for peer in 1..=8 {
        request(&mut budget, peer, SizeRange::exact(HALF / 5));
    }
    assert_eq!(serve(&mut budget, 0, 40).0.len(), 5);
    assert_eq!(held(&budget), HALF);
    // Includes peers at their limit, peers with queued requests and idle peers.
    for peer in 1..=40 {
        for _ in 0..3 {
            request(&mut budget, peer, HEADERS);
        }
    }
    let (built, disconnected) = serve(&mut budget, 0, 40);
    assert_eq!((built.len(), disconnected), (80, vec![]), "each peer's third request is queued");
    assert_eq!(held(&budget), HALF);
    // Three stalled peers are disconnected for the three queued large responses.
    let (built, disconnected) = serve(&mut budget, 1_000_000, 40);
    assert_eq!((built.len(), disconnected), (3, vec![1, 2, 3]));
}

/// Requesting, disconnecting and reconnecting must not allow unlimited concurrent builds.
#[test]
fn cancelled_responses_count_until_built() {
    let mut budget = ResponseBudget::default();
    let mut building = Vec::new();
    for peer in 0..20 {
        let ticket = request(&mut budget, peer, LARGEST);
        building.extend(std::iter::from_fn(|| budget.next(ms(0), 20)));
        budget.finish(ticket, Delivery::Failed);
        budget.remove_peer(PeerKey(peer));
    }
    assert_eq!(building.len(), HALF / LARGEST.max);
    for peer in 20..40 {
        request(&mut budget, peer, HEADERS);
        building.extend(std::iter::from_fn(|| budget.next(ms(0), 20)));
        budget.remove_peer(PeerKey(peer));
    }
    assert_eq!(building.len(), MAX_CONCURRENT_BUILDS);
    assert_eq!(held(&budget), HALF / LARGEST.max * LARGEST.max);
    for step in building {
        let BudgetAction::Build { ticket, bytes } = step else {
            panic!("unexpected disconnect: {step:?}");
        };
        assert!(!budget.built(ms(0), ticket, bytes));
    }
    assert!(budget.reservations.is_empty());
}

#[test]
fn unused_reservation_is_released_after_building() {
    let mut budget = ResponseBudget::default();
    let first = request(&mut budget, 1, LARGEST);
    for peer in 2..=6 {
        request(&mut budget, peer, LARGEST);
    }
    assert_eq!(std::iter::from_fn(|| budget.next(ms(0), 20)).count(), 5);
    assert!(budget.built(ms(0), first, 3));
    assert_eq!(held(&budget), 4 * LARGEST.max + 3);
    assert!(matches!(budget.next(ms(0), 20), Some(BudgetAction::Build { .. })));
}

#[test]
fn concurrent_builds_are_limited() {
    let mut budget = ResponseBudget::default();
    for peer in 0..20 {
        request(&mut budget, peer, HEADERS);
    }
    let steps: Vec<_> = std::iter::from_fn(|| budget.next(ms(0), 20)).collect();
    assert_eq!(steps.len(), MAX_CONCURRENT_BUILDS);
    let BudgetAction::Build { ticket, bytes } = steps[0] else {
        panic!("unexpected disconnect: {steps:?}");
    };
    assert!(budget.built(ms(0), ticket, bytes));
    assert!(budget.next(ms(0), 20).is_some() && budget.next(ms(0), 20).is_none());
}

/// Under random operations the limits hold, and no state remains once all peers are removed.
#[test]
fn limits_hold_and_nothing_leaks() {
    const PEERS: u64 = 30;
    let mut seed = 7_u64;
    let mut random = move |below: u64| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) % below
    };
    let group = |peer: u64| match peer % 3 {
        0 => NetGroup::Local,
        1 => NetGroup::V4(u16::try_from(peer % 5).unwrap()),
        _ => NetGroup::V6(7),
    };
    let mut budget = ResponseBudget::default();
    let mut building = Vec::new();
    for time in 0..sized(4_000, 20_000) {
        let now = 10 * time;
        match random(8) {
            0..=2 => {
                let peer = random(PEERS);
                let size = [BLOCKS, LARGEST, HEADERS][usize::try_from(random(3)).unwrap()];
                let all = budget.reservations.values();
                if all.filter(|reservation| reservation.peer.0 == peer).count() < 4 {
                    budget.request(PeerKey(peer), group(peer), size);
                }
            }
            3 | 4 => {
                if let Some(BudgetAction::Build { ticket, bytes }) = budget.next(ms(now), 30) {
                    building.push((ticket, bytes));
                }
            }
            5 => {
                if let Some((ticket, bytes)) = building.pop() {
                    // Returns false if the peer has been removed.
                    budget.built(ms(now), ticket, bytes / 2);
                }
            }
            6 => {
                let index = usize::try_from(random(120)).unwrap();
                let some = budget.reservations.keys().nth(index).copied();
                if let Some(ticket) = some {
                    let delivery = if random(2) == 0 { Delivery::Read } else { Delivery::Failed };
                    budget.finish(ticket, delivery);
                    budget.finish(ticket, Delivery::Read);
                }
            }
            _ => {
                if random(20) == 0 {
                    budget.remove_peer(PeerKey(random(PEERS)));
                }
            }
        }
        assert!(held(&budget) <= MAX_SERVING_BYTES);
        let usage = budget.usage();
        for peer_usage in usage.values() {
            assert!(
                peer_usage.large_bytes <= QUARTER && peer_usage.small_bytes <= SMALL_RESPONSE_BYTES
            );
            let netgroup_usage = large_bytes(&usage, |_, other| other.group == peer_usage.group);
            assert!(peer_usage.group == NetGroup::Local || netgroup_usage <= QUARTER);
        }
    }
    for peer in 0..PEERS {
        budget.remove_peer(PeerKey(peer));
    }
    assert!(building.iter().all(|(ticket, _)| !budget.built(ms(0), *ticket, 1)));
    assert!(budget.reservations.is_empty() && budget.proven.is_empty());
}
