//! Tests of the response budget with fast, slow and non-reading peers.

use super::*;

/// Maximum block size in these tests.
const BLOCK: usize = 1_000_000;
/// A response to a request for 16 blocks.
const BLOCKS: Size = Size {
    least: BLOCK,
    most: (4 << 20) + BLOCK,
};
/// A block of the maximum size that any chain spec allows.
const LARGEST: Size = Size::whole(4_000_000);
const HEADERS: Size = Size::whole(160_000);

fn ask(room: &mut AnswerRoom, peer: u64, size: Size) -> Ticket {
    room.ask(PeerKey(peer), Group::Local, size)
}

/// Builds all permitted responses at full size. Returns them and the disconnected peers.
fn serve(room: &mut AnswerRoom, now: u64, peers: usize) -> (Vec<(Ticket, usize)>, Vec<u64>) {
    let (mut made, mut cut) = (Vec::new(), Vec::new());
    while let Some(step) = room.next(now, peers) {
        match step {
            Step::Make { ticket, bytes } => {
                assert!(room.made(now, ticket, bytes));
                made.push((ticket, bytes));
            }
            Step::Cut { peer } => cut.push(peer.0),
        }
    }
    (made, cut)
}

/// Total bytes of large responses.
fn held(room: &AnswerRoom) -> usize {
    bytes_of(&room.holdings(), |_, _| true)
}

/// Makes `peer` proven by letting it read a large response.
fn let_read(room: &mut AnswerRoom, peer: u64) {
    let ticket = ask(room, peer, LARGEST);
    assert_eq!(serve(room, 0, 2).0, [(ticket, LARGEST.most)]);
    room.end(ticket, true);
}

#[test]
fn proven_peer_is_limited_to_a_quarter() {
    let mut room = AnswerRoom::default();
    let_read(&mut room, 1);
    let tickets: Vec<_> = (0..3).map(|_| ask(&mut room, 1, BLOCKS)).collect();
    let full = |place: usize| (tickets[place], BLOCKS.most);
    assert_eq!(serve(&mut room, 0, 1), (vec![full(0), full(1)], vec![]));
    assert!(held(&room) <= QUARTER);
    // No disconnect, however long it takes: the peer blocks only its own requests.
    assert_eq!(serve(&mut room, 100_000, 1), (vec![], vec![]));
    room.end(tickets[0], true);
    assert_eq!(serve(&mut room, 100_000, 1), (vec![full(2)], vec![]));
}

#[test]
fn stalled_proven_peer_gets_a_lower_limit() {
    let mut room = AnswerRoom::default();
    let_read(&mut room, 1);
    let first = ask(&mut room, 1, BLOCKS);
    assert_eq!(serve(&mut room, 0, 40).0, [(first, BLOCKS.most)]);
    let second = ask(&mut room, 1, BLOCKS);
    assert_eq!(serve(&mut room, UNREAD_TIME, 40), (vec![], vec![]));
    room.end(first, true);
    let full = (second, BLOCKS.most);
    assert_eq!(serve(&mut room, UNREAD_TIME, 40), (vec![full], vec![]));
}

/// The first peers to connect must not take so much that later peers have to wait.
#[test]
fn twenty_unproven_peers_are_served_immediately() {
    let mut room = AnswerRoom::default();
    for (peers, peer) in (1..).zip(1..=20) {
        let ticket = ask(&mut room, peer, BLOCKS);
        ask(&mut room, peer, BLOCKS);
        let served = serve(&mut room, 0, peers);
        assert_eq!(served, (vec![(ticket, UNPROVEN)], vec![]), "peer {peer}");
    }
}

/// Below 8 Mbit/s, two full responses take longer than [`UNREAD_TIMEOUT`]. Such slow proven peers
/// must not be counted against the unproven peers' half and disconnected.
#[test]
fn slow_proven_peers_are_not_disconnected_for_unproven_peers() {
    let mut room = AnswerRoom::default();
    for peer in [1, 2] {
        let_read(&mut room, peer);
    }
    for peer in [1, 2, 1, 2] {
        ask(&mut room, peer, BLOCKS);
    }
    assert_eq!(serve(&mut room, 0, 2).0.len(), 4);
    for peer in 3..=22 {
        ask(&mut room, peer, BLOCKS);
    }
    let (made, cut) = serve(&mut room, UNREAD_TIME, 22);
    assert_eq!((made.len(), cut), (20, vec![]));
    // When the unproven half is full, an unproven peer is disconnected, although proven peers have
    // been stalled for longer.
    ask(&mut room, 23, BLOCKS);
    let (made, cut) = serve(&mut room, 2 * UNREAD_TIME, 23);
    assert_eq!((made.len(), cut), (1, vec![3]));
}

/// P13: a new peer is served without delay, and no peer is disconnected.
#[test]
fn p13_sixteen_non_reading_peers_do_not_exhaust_the_budget() {
    let mut room = AnswerRoom::default();
    for peer in 1..=16 {
        for _ in 0..4 {
            ask(&mut room, peer, BLOCKS);
        }
    }
    let (made, cut) = serve(&mut room, 0, 18);
    assert_eq!((made.len(), cut.len()), (16, 0), "one response per peer");
    for round in 0..100 {
        let tickets = [ask(&mut room, 99, BLOCKS), ask(&mut room, 99, BLOCKS)];
        for ticket in tickets {
            let (made, cut) = serve(&mut room, 1_000 * round, 18);
            let [(which, bytes)] = made[..] else {
                panic!("round {round}: {made:?}");
            };
            assert_eq!((which, cut), (ticket, vec![]));
            let is_first = round == 0 && ticket == tickets[0];
            assert!(bytes >= if is_first { BLOCK } else { BLOCKS.most });
            assert!(held(&room) <= MAX_SERVING_BYTES);
            room.end(ticket, true);
        }
    }
}

/// P13: each blocked request disconnects the peer that has been stalled the longest.
#[test]
fn p13_longest_stalled_peer_is_disconnected_when_budget_is_full() {
    let mut room = AnswerRoom::default();
    for peer in 1..=5 {
        ask(&mut room, peer, LARGEST);
        assert_eq!(serve(&mut room, 100 * (6 - peer), 40).0.len(), 1);
    }
    let tickets = [ask(&mut room, 8, LARGEST), ask(&mut room, 9, LARGEST)];
    let too_early = UNREAD_TIME + 99;
    assert_eq!(serve(&mut room, too_early, 40), (vec![], vec![]));
    let (made, cut) = serve(&mut room, UNREAD_TIME + 100, 40);
    assert_eq!((made, cut), (vec![(tickets[0], LARGEST.most)], vec![5]));
    let (made, cut) = serve(&mut room, UNREAD_TIME + 500, 40);
    assert_eq!((made, cut), (vec![(tickets[1], LARGEST.most)], vec![4]));
    assert_eq!(serve(&mut room, 1_000_000, 40), (vec![], vec![]));
}

#[test]
fn half_of_the_budget_is_reserved_for_proven_peers() {
    let mut room = AnswerRoom::default();
    let_read(&mut room, 9);
    for peer in 1..=8 {
        ask(&mut room, peer, LARGEST);
    }
    assert_eq!(serve(&mut room, 0, 10).0.len(), HALF / LARGEST.most);
    for _ in 0..10 {
        let ticket = ask(&mut room, 9, LARGEST);
        let served = serve(&mut room, 0, 10);
        assert_eq!(served, (vec![(ticket, LARGEST.most)], vec![]));
        room.end(ticket, true);
    }
    // A peer that fails to read a response becomes unproven again.
    let ticket = ask(&mut room, 9, LARGEST);
    serve(&mut room, 0, 10);
    room.end(ticket, false);
    ask(&mut room, 9, LARGEST);
    assert_eq!(serve(&mut room, 0, 10), (vec![], vec![]));
}

/// A request blocked by its netgroup's limit disconnects a stalled peer of that netgroup only.
/// Otherwise an honest peer would time out behind non-reading peers at the same provider.
#[test]
fn public_netgroup_is_limited_to_a_quarter() {
    let mut room = AnswerRoom::default();
    let public = |room: &mut AnswerRoom, peer, network| {
        room.ask(PeerKey(peer), Group::V4(network), LARGEST);
    };
    public(&mut room, 1, 8);
    assert_eq!(serve(&mut room, 0, 8).0.len(), 1);
    for peer in 2..=5 {
        public(&mut room, peer, 7);
    }
    assert_eq!(serve(&mut room, 1, 8).0.len(), QUARTER / LARGEST.most);
    assert_eq!(serve(&mut room, UNREAD_TIME, 8), (vec![], vec![]));
    let (made, cut) = serve(&mut room, UNREAD_TIME + 1, 8);
    assert_eq!((made.len(), cut), (2, vec![2, 3]));
    public(&mut room, 6, 8);
    ask(&mut room, 7, LARGEST);
    let (made, cut) = serve(&mut room, UNREAD_TIME + 1, 8);
    assert_eq!((made.len(), cut), (2, vec![]));
}

#[test]
fn small_responses_have_a_separate_allowance() {
    let mut room = AnswerRoom::default();
    for peer in 1..=8 {
        ask(&mut room, peer, Size::whole(HALF / 5));
    }
    assert_eq!(serve(&mut room, 0, 40).0.len(), 5);
    assert_eq!(held(&room), HALF);
    // Includes peers at their limit, peers with queued requests and idle peers.
    for peer in 1..=40 {
        for _ in 0..3 {
            ask(&mut room, peer, HEADERS);
        }
    }
    let (made, cut) = serve(&mut room, 0, 40);
    assert_eq!((made.len(), cut), (80, vec![]), "each peer's third request is queued");
    assert_eq!(held(&room), HALF);
    // Three stalled peers are disconnected for the three queued large responses.
    let (made, cut) = serve(&mut room, 1_000_000, 40);
    assert_eq!((made.len(), cut), (3, vec![1, 2, 3]));
}

/// Requesting, disconnecting and reconnecting must not allow unlimited concurrent builds.
#[test]
fn cancelled_responses_count_until_built() {
    let mut room = AnswerRoom::default();
    let mut making = Vec::new();
    for peer in 0..20 {
        let ticket = ask(&mut room, peer, LARGEST);
        making.extend(std::iter::from_fn(|| room.next(0, 20)));
        room.end(ticket, false);
        room.gone(PeerKey(peer));
    }
    assert_eq!(making.len(), HALF / LARGEST.most);
    for peer in 20..40 {
        ask(&mut room, peer, HEADERS);
        making.extend(std::iter::from_fn(|| room.next(0, 20)));
        room.gone(PeerKey(peer));
    }
    assert_eq!(making.len(), MAX_ANSWERS_MADE);
    assert_eq!(held(&room), HALF / LARGEST.most * LARGEST.most);
    for step in making {
        let Step::Make { ticket, bytes } = step else {
            panic!("unexpected disconnect: {step:?}");
        };
        assert!(!room.made(0, ticket, bytes));
    }
    assert!(room.answers.is_empty());
}

#[test]
fn unused_reservation_is_released_after_building() {
    let mut room = AnswerRoom::default();
    let first = ask(&mut room, 1, LARGEST);
    for peer in 2..=6 {
        ask(&mut room, peer, LARGEST);
    }
    assert_eq!(std::iter::from_fn(|| room.next(0, 20)).count(), 5);
    assert!(room.made(0, first, 3));
    assert_eq!(held(&room), 4 * LARGEST.most + 3);
    assert!(matches!(room.next(0, 20), Some(Step::Make { .. })));
}

#[test]
fn concurrent_builds_are_limited() {
    let mut room = AnswerRoom::default();
    for peer in 0..20 {
        ask(&mut room, peer, HEADERS);
    }
    let steps: Vec<_> = std::iter::from_fn(|| room.next(0, 20)).collect();
    assert_eq!(steps.len(), MAX_ANSWERS_MADE);
    let Step::Make { ticket, bytes } = steps[0] else {
        panic!("unexpected disconnect: {steps:?}");
    };
    assert!(room.made(0, ticket, bytes));
    assert!(room.next(0, 20).is_some() && room.next(0, 20).is_none());
}

/// Under random operations the limits hold, and no state remains once all peers are removed.
#[test]
fn limits_hold_and_nothing_leaks() {
    const PEERS: u64 = 30;
    let mut seed = 7_u64;
    let mut random = move |below: u64| {
        seed = seed
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) % below
    };
    let group = |peer: u64| match peer % 3 {
        0 => Group::Local,
        1 => Group::V4(u16::try_from(peer % 5).unwrap()),
        _ => Group::V6(7),
    };
    let mut room = AnswerRoom::default();
    let mut making = Vec::new();
    for time in 0..20_000 {
        let now = 10 * time;
        match random(8) {
            0..=2 => {
                let peer = random(PEERS);
                let size = [BLOCKS, LARGEST, HEADERS][usize::try_from(random(3)).unwrap()];
                let all = room.answers.values();
                if all.filter(|answer| answer.peer.0 == peer).count() < 4 {
                    room.ask(PeerKey(peer), group(peer), size);
                }
            }
            3 | 4 => {
                if let Some(Step::Make { ticket, bytes }) = room.next(now, 30) {
                    making.push((ticket, bytes));
                }
            }
            5 => {
                if let Some((ticket, bytes)) = making.pop() {
                    // Returns false if the peer has been removed.
                    room.made(now, ticket, bytes / 2);
                }
            }
            6 => {
                let place = usize::try_from(random(120)).unwrap();
                let some = room.answers.keys().nth(place).copied();
                if let Some(ticket) = some {
                    room.end(ticket, random(2) == 0);
                    room.end(ticket, true);
                }
            }
            _ => {
                if random(20) == 0 {
                    room.gone(PeerKey(random(PEERS)));
                }
            }
        }
        assert!(held(&room) <= MAX_SERVING_BYTES);
        let holdings = room.holdings();
        for holding in holdings.values() {
            assert!(holding.bytes <= QUARTER && holding.small <= SMALL_ANSWERS);
            let of_network = bytes_of(&holdings, |_, other| other.group == holding.group);
            assert!(holding.group == Group::Local || of_network <= QUARTER);
        }
    }
    for peer in 0..PEERS {
        room.gone(PeerKey(peer));
    }
    assert!(making.iter().all(|(ticket, _)| !room.made(0, *ticket, 1)));
    assert!(room.answers.is_empty() && room.readers.is_empty());
}
