//! Tests of the dial schedule.

use super::*;
use crate::testing::ms;

fn address(last: u8) -> Multiaddr {
    format!("/ip4/10.0.0.{last}/tcp/7667").parse().unwrap()
}

fn route(last: u8) -> Route {
    Route::Addresses { addresses: vec![address(last)], peer: None }
}

/// The times, in milliseconds, at which an unreachable target is dialed.
fn attempts(source: Source, until: u64) -> Vec<u64> {
    let mut dialer = Dialer::default();
    let id = dialer.add(source, route(1), ms(0)).unwrap();
    let mut times = Vec::new();
    for now in (0..until).step_by(100) {
        if !dialer.take_due(ms(now), 0, &[], |_| false).is_empty() {
            times.push(now);
            dialer.on_dial_failed(ms(now), id);
        }
    }
    times
}

#[test]
fn manual_peers_are_redialed_every_few_seconds() {
    let times = attempts(Source::Manual, 600_000);
    let gaps: Vec<_> = times.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(gaps[0] <= 1_300);
    assert!(gaps.iter().all(|gap| *gap <= 12_600), "{gaps:?}");
}

#[test]
fn bootnode_dials_back_off() {
    let times = attempts(Source::Bootnode, 3_600_000);
    let gaps: Vec<_> = times.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!((5_000..=6_400).contains(&gaps[0]));
    assert!(gaps[2..].iter().all(|gap| (20_000..=25_100).contains(gap)));
}

#[test]
fn lost_peer_is_redialed_quickly_when_slots_are_full() {
    let mut dialer = Dialer::default();
    let peer = PeerId::random();
    for i in 0..20 {
        dialer.add_address(Source::Known, PeerId::random(), address(100 + i), ms(u64::MAX));
    }
    dialer.add_address(Source::Known, peer, address(1), ms(0));
    assert!(dialer.take_due(ms(0), OUTBOUND_TARGET, &[], |_| false).is_empty());
    let (id, _) = dialer.take_due(ms(0), 0, &[], |_| false)[0];
    dialer.on_connected(ms(0), id, peer);
    dialer.on_disconnected(ms(50_000), &peer, DisconnectReason::Lost);
    let mut dials = 0;
    for now in (50_000..110_000).step_by(100) {
        for (id, _) in dialer.take_due(ms(now), OUTBOUND_TARGET, &[], |_| false) {
            dials += 1;
            dialer.on_dial_failed(ms(now), id);
        }
    }
    assert!(dials >= 6, "{dials} attempts in a minute");
}

/// P18: after a partition of over ten minutes, both sides have full slots but must reconnect.
///
/// Covers scenario P18.
#[test]
fn extra_peer_is_dialed_periodically_when_slots_are_full() {
    let mut dialer = Dialer::default();
    let peers: Vec<_> = (0..30).map(|_| PeerId::random()).collect();
    for (number, peer) in (1..).zip(&peers) {
        dialer.add_address(Source::Known, *peer, address(number), ms(0));
    }
    let is_near = |peer: &PeerId| peers[..10].contains(peer);
    let mut dialed = Vec::new();
    for now in (0..3_600_000).step_by(100) {
        for (id, route) in dialer.take_due(ms(now), OUTBOUND_TARGET, &[], is_near) {
            dialer.on_dial_failed(ms(now), id);
            dialed.push((now, route.peer().expect("the route has a peer ID")));
        }
    }
    assert_eq!(dialed.len(), 29, "one in two minutes");
    assert_eq!(dialed[0].0, millis(EXTRA_DIAL_INTERVAL));
    // Every target is dialed once before any is retried.
    let first: HashSet<PeerId> = dialed.iter().take(20).map(|(_, peer)| *peer).collect();
    assert_eq!(first.len(), 20);
}

/// A LAN attacker can announce any number of fake peers. They must not fill the target list or
/// starve known peers.
#[test]
fn fake_mdns_peers_do_not_starve_other_targets() {
    let mut dialer = Dialer::default();
    for _ in 0..2 * MAX_TARGETS {
        dialer.add_address(Source::Mdns, PeerId::random(), address(1), ms(0));
    }
    let dial = |dialer: &mut Dialer, now| -> Vec<Route> {
        let due = dialer.take_due(ms(now), 0, &[], |_| false).into_iter();
        due.map(|(id, route)| {
            dialer.on_dial_failed(ms(now), id);
            route
        })
        .collect()
    };
    for now in (0..60_000).step_by(1_000) {
        dial(&mut dialer, now);
    }
    let known = PeerId::random();
    dialer.add_address(Source::Known, known, address(2), ms(60_000));
    assert!(dialer.add(Source::Manual, route(3), ms(60_000)).is_some());
    let mut times = (60_000..600_000).step_by(1_000);
    let is_known = |route: &Route| route.peer() == Some(known);
    assert!(times.any(|now| dial(&mut dialer, now).iter().any(is_known)));
}

#[test]
fn unreachable_manual_peer_is_logged_periodically() {
    let mut dialer = Dialer::default();
    let given = Route::parse("127.0.0.1:1").expect("a valid address");
    let id = dialer.add(Source::Manual, given, ms(0)).expect("the target list is not full");
    let mut logged = Vec::new();
    for now in (0..1_500_000).step_by(100) {
        for (id, _) in dialer.take_due(ms(now), 0, &[], |_| false) {
            assert_eq!(dialer.failure_to_log(ms(now), id), None, "the dial is in flight");
            dialer.on_dial_failed(ms(now), id);
            logged.extend(dialer.failure_to_log(ms(now), id).map(|name| (now, name)));
        }
    }
    assert_eq!(logged.len(), 3, "{logged:?}");
    assert_eq!(logged[0], (0, "127.0.0.1:1".to_owned()));
    dialer.on_connected(ms(2_000_000), id, PeerId::random());
    assert_eq!(dialer.failure_to_log(ms(2_000_001), id), None);

    let found = Route::parse("127.0.0.1:2").expect("a valid address");
    let id = dialer.add(Source::Known, found, ms(0)).expect("the target list is not full");
    dialer.on_dial_failed(ms(0), id);
    assert_eq!(dialer.failure_to_log(ms(0), id), None, "discovered peers are not logged");
}

#[test]
fn connected_peers_are_not_dialed() {
    let mut dialer = Dialer::default();
    let peer = PeerId::random();
    let id = dialer.add(Source::Manual, route(1), ms(0)).unwrap();
    assert_eq!(dialer.take_due(ms(0), 0, &[], |_| false).len(), 1);
    assert!(dialer.take_due(ms(0), 0, &[], |_| false).is_empty(), "one attempt at a time");
    dialer.on_connected(ms(0), id, peer);
    assert!(dialer.take_due(ms(99_999), 0, &[], |other| *other == peer).is_empty());
    assert!(dialer.leads_to(Source::Manual, &peer));
    dialer.on_disconnected(ms(100_000), &peer, DisconnectReason::Lost);
    assert!(dialer.take_due(ms(100_999), 0, &[], |_| false).is_empty());
    assert_eq!(dialer.take_due(ms(101_000), 0, &[], |_| false).len(), 1);
}

#[test]
fn given_target_is_lacking_unless_it_is_dialed_or_connected() {
    let mut dialer = Dialer::default();
    let peer = PeerId::random();
    assert!(!dialer.has_idle_explicit_target(|_| false));
    let id = dialer.add(Source::Manual, route(1), ms(0)).unwrap();
    assert!(dialer.has_idle_explicit_target(|_| false));
    assert_eq!(dialer.take_due(ms(0), 0, &[], |_| false).len(), 1);
    assert!(!dialer.has_idle_explicit_target(|_| false));
    dialer.on_connected(ms(0), id, peer);
    assert!(!dialer.has_idle_explicit_target(|other| *other == peer));
    dialer.on_disconnected(ms(1_000), &peer, DisconnectReason::Lost);
    assert!(dialer.has_idle_explicit_target(|_| false));
}

#[test]
fn manual_target_can_be_removed_before_connecting() {
    let mut dialer = Dialer::default();
    assert_eq!(dialer.remove_manual(&route(1)), None);
    dialer.add(Source::Known, route(1), ms(0)).unwrap();
    assert!(!dialer.has_manual(&route(1)));
    dialer.add(Source::Manual, route(1), ms(0)).unwrap();
    assert!(dialer.has_manual(&route(1)) && !dialer.has_manual(&route(2)));
    assert_eq!(dialer.remove_manual(&route(1)), Some(Vec::new()));
    assert_eq!(dialer.remove_manual(&route(1)), None);
}

#[test]
fn one_shot_target_is_dialed_once_without_a_slot() {
    let mut dialer = Dialer::default();
    for _ in 0..20 {
        dialer.add_address(Source::Known, PeerId::random(), address(9), ms(u64::MAX));
    }
    let id = dialer.add(Source::OneShot, route(1), ms(0)).unwrap();
    assert_eq!(dialer.take_due(ms(0), OUTBOUND_TARGET, &[], |_| false).len(), 1);
    dialer.on_dial_failed(ms(0), id);
    assert!(dialer.take_due(ms(999_999), OUTBOUND_TARGET, &[], |_| false).is_empty());
    assert!(dialer.route(id).is_none(), "the target is removed");
    let id = dialer.add(Source::OneShot, route(1), ms(0)).unwrap();
    dialer.on_connected(ms(0), id, PeerId::random());
    dialer.on_dial_failed(ms(0), id);
    assert!(dialer.route(id).is_some(), "the target is kept after connecting");
}

/// P15: 100 recently lost attackers in two netgroups compete with seven honest peers.
///
/// Covers scenario P15.
#[test]
fn outbound_slots_are_shared_by_netgroup() {
    let address_of = |text: String| -> Multiaddr { text.parse().unwrap() };
    let mut dialer = Dialer::default();
    let mut peers = Vec::new();
    for i in 0..107_u8 {
        let peer = PeerId::random();
        let text = if i < 100 {
            format!("/ip4/9.{}.1.{i}/tcp/7667", i % 2)
        } else {
            format!("/ip4/{i}.1.1.1/tcp/7667")
        };
        dialer.add_address(Source::Known, peer, address_of(text), ms(0));
        peers.push(peer);
    }
    peers[..100]
        .iter()
        .for_each(|peer| dialer.on_disconnected(ms(0), peer, DisconnectReason::Lost));
    let due = dialer.take_due(ms(5_000), 0, &[], |_| false);
    let attackers = due.iter().filter(|(_, route)| peers[..100].contains(&route.peer().unwrap()));
    assert_eq!((due.len(), attackers.count()), (9, 2));
    assert!(dialer.take_due(ms(5_001), 0, &[], |_| false).is_empty());
    for (id, route) in due {
        dialer.on_connected(ms(6_000), id, route.peer().unwrap());
    }
    // With a connection in each attacker netgroup, no further attacker is dialed.
    let groups = [NetGroup::V4(0x0900), NetGroup::V4(0x0901)];
    let connected = |peer: &PeerId| peers[100..].contains(peer);
    assert!(dialer.take_due(ms(7_000), 0, &groups, connected).is_empty());
}

/// P15: attackers in 16 netgroups connect, advertise a listen address and disconnect. They must not
/// be dialed ahead of honest peers.
///
/// Covers scenario P15.
#[test]
fn disconnected_inbound_peer_is_not_dialed() {
    let address_of =
        |first: u8| -> Multiaddr { format!("/ip4/{first}.1.1.1/tcp/7667").parse().unwrap() };
    let mut dialer = Dialer::default();
    let honest: Vec<_> = (100..112)
        .map(|first| {
            let peer = PeerId::random();
            dialer.add_address(Source::Known, peer, address_of(first), ms(0));
            peer
        })
        .collect();
    for first in 1..=16 {
        let peer = PeerId::random();
        dialer.on_identified(peer, address_of(first), ms(0), true);
        dialer.on_disconnected(ms(0), &peer, DisconnectReason::InboundClosed);
        assert!(!dialer.knows(&peer));
    }
    // A known peer that connects from a new address gains no priority either.
    dialer.on_identified(honest[0], address_of(99), ms(0), true);
    dialer.on_disconnected(ms(0), &honest[0], DisconnectReason::InboundClosed);
    let due = dialer.take_due(ms(5_000), 0, &[], |_| false);
    assert_eq!(due.len(), OUTBOUND_TARGET);
    assert!(due.iter().all(|(_, route)| honest.contains(&route.peer().unwrap())));
    assert!(dialer.take_due(ms(5_000), OUTBOUND_TARGET, &[], |_| false).is_empty());
}

/// A peer without free slots closes at once. That must not count as a lost connection, which would
/// be redialed every second.
#[test]
fn dials_back_off_when_the_peer_closes_before_the_handshake() {
    let mut dialer = Dialer::default();
    let peer = PeerId::random();
    dialer.add_address(Source::Known, peer, address(1), ms(0));
    let mut dials = 0;
    for now in (0..600_000).step_by(100) {
        for (id, _) in dialer.take_due(ms(now), 0, &[], |_| false) {
            dials += 1;
            dialer.on_connected(ms(now), id, peer);
            dialer.on_disconnected(ms(now), &peer, DisconnectReason::Rejected);
        }
    }
    assert!((5..10).contains(&dials), "{dials} in ten minutes");
    dialer.on_disconnected(ms(600_000), &peer, DisconnectReason::Evicted);
    assert!(dialer.take_due(ms(899_999), 0, &[], |_| false).is_empty());
}

#[test]
fn single_netgroup_gets_all_slots() {
    let mut dialer = Dialer::default();
    for i in 0..50_u8 {
        let address_of = format!("/ip4/9.9.1.{i}/tcp/7667").parse().unwrap();
        dialer.add_address(Source::Known, PeerId::random(), address_of, ms(0));
    }
    assert_eq!(dialer.take_due(ms(0), 0, &[], |_| false).len(), OUTBOUND_TARGET);
}

/// Many offline known peers could occupy a free slot forever, each until its dial times out.
#[test]
fn offline_peers_do_not_starve_advertised_peers() {
    let mut dialer = Dialer::default();
    for last in 1..=100 {
        dialer.add_address(Source::Known, PeerId::random(), address(last), ms(0));
    }
    let dial = |dialer: &mut Dialer, now: u64| -> Vec<Option<PeerId>> {
        let due = dialer.take_due(ms(now), OUTBOUND_TARGET - 1, &[], |_| false);
        for (id, _) in &due {
            dialer.on_dial_failed(ms(now + 5_000), *id);
        }
        due.iter().map(|(_, route)| route.peer()).collect()
    };
    for now in (0..4_000_000).step_by(5_000) {
        dial(&mut dialer, now);
    }
    let advertised = PeerId::random();
    dialer.add_address(Source::Advertised, advertised, address(200), ms(4_000_000));
    let mut times = (4_000_000..4_600_000).step_by(5_000);
    assert!(times.any(|now| dial(&mut dialer, now).contains(&Some(advertised))));
}

#[test]
fn advertised_peer_is_dialed_once() {
    let mut dialer = Dialer::default();
    let peer = PeerId::random();
    assert_eq!(dialer.wanted_targets(ms(0), 0), CONNECT_TO_ALL);
    dialer.add_address(Source::Advertised, peer, address(1), ms(0));
    let (id, _) = dialer.take_due(ms(0), 0, &[], |_| false)[0];
    assert!(dialer.knows(&peer) && dialer.wanted_targets(ms(0), 0) == CONNECT_TO_ALL - 1);
    dialer.on_dial_failed(ms(0), id);
    assert!(!dialer.knows(&peer));
}

#[test]
fn suspended_peer_is_not_dialed_until_expiry() {
    let mut dialer = Dialer::default();
    let peer = PeerId::random();
    dialer.add_address(Source::Mdns, peer, address(1), ms(0));
    let (id, _) = dialer.take_due(ms(0), 0, &[], |_| false)[0];
    dialer.on_connected(ms(0), id, peer);
    dialer.suspend(ms(0), &peer, ms(3_600_000));
    dialer.on_disconnected(ms(1), &peer, DisconnectReason::Lost);
    assert!(dialer.take_due(ms(3_599_999), 0, &[], |_| false).is_empty());
    assert_eq!(dialer.take_due(ms(3_600_000), 0, &[], |_| false).len(), 1);
}

/// A bootnode that was on the wrong chain must be redialed soon after it is fixed.
#[test]
fn target_without_peer_id_is_not_suspended() {
    let mut dialer = Dialer::default();
    let id = dialer.add(Source::Bootnode, route(1), ms(0)).unwrap();
    let incompatible = PeerId::random();
    assert_eq!(dialer.take_due(ms(0), 0, &[], |_| false).len(), 1);
    dialer.on_connected(ms(0), id, incompatible);
    dialer.suspend(ms(0), &incompatible, ms(3_600_000));
    dialer.on_disconnected(ms(0), &incompatible, DisconnectReason::Rejected);
    assert_eq!(dialer.take_due(ms(60_000), 0, &[], |_| false).len(), 1);
}

/// A manual ban can have any duration, so computing its expiry must not overflow.
#[test]
fn unlimited_suspension_does_not_overflow() {
    let mut dialer = Dialer::default();
    let peer = PeerId::random();
    dialer.add_address(Source::Known, peer, address(1), ms(0));
    dialer.suspend(ms(1_000), &peer, ms(u64::MAX));
    assert!(dialer.take_due(ms(u64::MAX - 1), 0, &[], |_| false).is_empty());
    dialer.resume(&peer);
    assert_eq!(dialer.take_due(ms(2_000), 0, &[], |_| false).len(), 1);
}

/// A node that returns at its old address must not wait out the backoff.
#[test]
fn peer_rediscovered_by_mdns_is_dialed_immediately() {
    let mut dialer = Dialer::default();
    let peer = PeerId::random();
    dialer.add_address(Source::Mdns, peer, address(1), ms(0));
    let mut now = 0;
    for _ in 0..200 {
        while dialer.take_due(ms(now), 0, &[], |_| false).is_empty() {
            now += 1_000;
        }
        let id = *dialer.targets.keys().next().unwrap();
        dialer.on_dial_failed(ms(now), id);
    }
    assert!(dialer.take_due(ms(now + 19_000), 0, &[], |_| false).is_empty());
    dialer.add_address(Source::Known, peer, address(1), ms(now));
    assert!(dialer.take_due(ms(now), 0, &[], |_| false).is_empty());
    dialer.add_address(Source::Mdns, peer, address(1), ms(now));
    let (id, _) = dialer.take_due(ms(now), 0, &[], |_| false)[0];
    dialer.on_dial_failed(ms(now), id);
    assert_eq!(dialer.take_due(ms(now + 2_000), 0, &[], |_| false).len(), 1);
}

#[test]
fn service_name_is_resolved_again_and_only_its_new_addresses_are_dialed() {
    let mut dialer = Dialer::default();
    let name = Route::parse("quarry.example").unwrap();
    let id = dialer.add(Source::Manual, name, ms(0)).unwrap();
    let mut reached = HashSet::new();
    let mut round = |dialer: &mut Dialer, now: u64, hosts: u8| {
        if dialer.take_due(ms(now), 0, &[], |_| true).is_empty() {
            return None;
        }
        let dialed = dialer.on_resolved(ms(now), id, (1..=hosts).map(address).collect(), |_| true);
        dialer.set_attempts(id, dialed.len());
        for address in &dialed {
            assert!(reached.insert(address.clone()), "{address} is already connected");
            let peer = PeerId::random();
            dialer.record_service_peer(id, address, peer);
            dialer.on_connected(ms(now), id, peer);
        }
        Some(dialed.len())
    };
    assert_eq!(round(&mut dialer, 0, 0), Some(0));
    assert!(dialer.has_only_itself());
    assert_eq!(round(&mut dialer, 9_999, 20), None);
    let rounds = [10_000, 10_500, 11_000, 11_500].map(|now| round(&mut dialer, now, 20));
    assert_eq!(rounds, [Some(16), Some(4), Some(0), None]);
    assert!(!dialer.has_only_itself());
    assert_eq!(round(&mut dialer, 21_000, 21), Some(1));
    let more = (0..10).filter_map(|step| round(&mut dialer, 22_000 + step, 200));
    assert_eq!(21 + more.sum::<usize>(), MAX_PEERS);
}

/// After a restart, a manual peer is also in the address book.
#[test]
fn peer_known_by_address_and_by_id_is_dialed_once() {
    for given in [route(1), Route::parse("hub.example").unwrap()] {
        let (mut dialer, peer) = (Dialer::default(), PeerId::random());
        let id = dialer.add(Source::Manual, given.clone(), ms(0)).unwrap();
        dialer.add_address(Source::Known, peer, address(1), ms(0));
        assert_eq!(dialer.take_due(ms(0), 0, &[], |_| false), [(id, given)]);
        dialer.on_dial_failed(ms(0), id);
        let due = dialer.take_due(ms(500), 0, &[], |_| false);
        assert_eq!(due[0].1.peer(), Some(peer), "the other target gets its turn");
    }
}

#[test]
fn nodes_with_the_same_targets_redial_at_different_times() {
    let next = |_| {
        let mut dialer = Dialer::default();
        let id = dialer.add(Source::Manual, route(1), ms(0)).unwrap();
        dialer.on_dial_failed(ms(0), id);
        dialer.targets[&id].next_dial
    };
    assert!((0..20).map(next).collect::<HashSet<_>>().len() > 1);
}

#[test]
fn manual_target_with_our_own_id_is_dropped() {
    let mut dialer = Dialer::default();
    let id = dialer.add(Source::Manual, route(1), ms(0)).unwrap();
    dialer.take_due(ms(0), 0, &[], |_| false);
    dialer.on_dial_failed(ms(0), id);
    dialer.remove_own_address(id, &address(1));
    assert!(dialer.take_due(ms(99_999), 0, &[], |_| false).is_empty());
}

/// `addnode … remove` must find a peer that has advertised another address, and a wrong peer ID at
/// the configured address must not remove that address.
#[test]
fn manual_target_keeps_its_configured_route() {
    let (mut dialer, peer) = (Dialer::default(), PeerId::random());
    let given = Route::Addresses { addresses: vec![address(1)], peer: Some(peer) };
    dialer.add(Source::Manual, given.clone(), ms(0));
    dialer.add_address(Source::Known, peer, address(2), ms(0));
    dialer.forget_address(&peer, &address(1));
    assert!(dialer.has_manual(&given));
    assert_eq!(dialer.manual_targets(), [(given.clone(), vec![peer])]);
    let due = dialer.take_due(ms(0), 0, &[], |_| false);
    assert!(
        matches!(&due[..], [(_, Route::Addresses { addresses, .. })] if addresses.contains(&address(1)))
    );
    assert_eq!(dialer.remove_manual(&given), Some(vec![peer]));
}
