//! Tests of the address book's limits, sampling and flood resistance.

use super::*;

const NOW: u64 = 1_800_000_000;

fn address(ip: [u8; 4]) -> Multiaddr {
    let [a, b, c, d] = ip;
    format!("/ip4/{a}.{b}.{c}.{d}/tcp/7667").parse().unwrap()
}

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

/// Adds an address with a random peer ID, as advertised by `source`.
fn advertise(table: &mut AddressBook, advertised: [u8; 4], source: &str) -> bool {
    table.add_advertised(PeerId::random(), &address(advertised), NOW, NOW, ip(source))
}

/// Covers scenario P14.
#[test]
fn address_flood_is_limited_per_netgroup() {
    let mut table = AddressBook::default();
    let honest: Vec<_> =
        (1..=50_u8).filter(|i| advertise(&mut table, [40 + i, 1, 1, 1], "30.1.1.1")).collect();
    assert_eq!(honest.len(), 50);
    let taken = (0..10_000_u32)
        .filter(|i| {
            let [_, _, c, d] = i.to_be_bytes();
            advertise(&mut table, [9, 9, c, d], "9.9.0.1")
        })
        .count();
    assert_eq!(taken, MAX_PER_GROUP);
    assert_eq!(table.len(), 50 + MAX_PER_GROUP);
}

/// Covers scenario P14.
#[test]
fn address_flood_is_limited_per_source() {
    let mut table = AddressBook::default();
    let advertised = |table: &mut AddressBook, source: &str| {
        (0..10_000_u32)
            .filter(|i| {
                let [_, b, c, d] = i.to_be_bytes();
                advertise(table, [50 + c, d, b, 1], source)
            })
            .count()
    };
    assert_eq!(advertised(&mut table, "9.9.0.1"), MAX_PER_SOURCE);
    assert_eq!(advertised(&mut table, "9.9.255.1"), 0, "same source netgroup");
    assert_eq!(advertised(&mut table, "9.8.0.1"), MAX_PER_SOURCE);
}

/// P14: attackers in many netgroups fill the book, and the tried entries remain.
///
/// Covers scenario P14.
#[test]
fn new_entries_do_not_displace_tried_entries() {
    let mut table = AddressBook::default();
    let friends: Vec<_> = (0..100_u8)
        .map(|i| {
            let peer = PeerId::random();
            table.mark_tried(peer, &address([20 + i, 1, 1, 1]), NOW);
            peer
        })
        .collect();
    // The attackers advertise ten times as many addresses as the book holds.
    for source in 0..50_u8 {
        for advertised in 0..200_u8 {
            let source = format!("{}.{source}.1.1", 130 + source);
            advertise(&mut table, [131 + advertised % 90, advertised, 1, 1], &source);
        }
    }
    assert_eq!(table.address_count(), MAX_ADDRESSES);
    let tried = table.all_tried();
    assert!(friends.iter().all(|friend| tried.iter().any(|(peer, _)| peer == friend)));
}

/// Covers scenario P14.
#[test]
fn timestamps_are_capped_and_old_addresses_ignored() {
    let mut table = AddressBook::default();
    let source = ip("30.1.1.1");
    let mut advertise = |last: u8, claimed| {
        table.add_advertised(PeerId::random(), &address([40, last, 1, 1]), claimed, NOW, source)
    };
    assert!(advertise(1, u64::MAX) && advertise(2, NOW + 599));
    assert!(!advertise(3, NOW - MAX_AGE) && !advertise(4, 0));
    let seen: Vec<_> = table.peers.values().map(|entry| entry.last_seen).collect();
    assert!(seen.iter().all(|seen| *seen <= NOW - TIME_PENALTY), "{seen:?}");
    table.expire(NOW + MAX_AGE);
    assert_eq!(table.len(), 0);
}

/// P14: a public peer cannot make us dial private addresses, or change a known peer's address.
///
/// Covers scenario P14.
#[test]
fn private_addresses_stay_within_their_scope() {
    let public = [40, 1, 1, 1];
    for (source, advertised, taken) in [
        ("30.1.1.1", public, true),
        ("30.1.1.1", [10, 0, 0, 7], false),
        ("30.1.1.1", [127, 0, 0, 1], false),
        ("10.0.0.1", public, true),
        ("10.0.0.1", [10, 0, 0, 7], true),
        ("10.0.0.1", [127, 0, 0, 1], false),
        ("127.0.0.1", [127, 0, 0, 1], true),
        ("30.1.1.1", [0, 0, 0, 0], false),
        ("30.1.1.1", [224, 0, 0, 1], false),
    ] {
        let mut table = AddressBook::default();
        assert_eq!(advertise(&mut table, advertised, source), taken, "{source} {advertised:?}");
        // An accepted address is shared only with peers in its scope.
        let given = |to| table.sample_for(0, 64, ip(to), &PeerId::random()).len() == 1;
        assert_eq!(given(source), taken);
        assert_eq!(given("31.1.1.1"), taken && advertised == public);
    }
    let mut table = AddressBook::default();
    let peer = PeerId::random();
    table.mark_tried(peer, &address(public), NOW);
    assert!(!table.add_advertised(peer, &address([41, 1, 1, 1]), NOW, NOW, ip("30.1.1.1")));
    assert_eq!(table.all_tried(), [(peer, vec![address(public)])]);
}

#[test]
fn lan_of_five_hundred_nodes_fits() {
    let mut table = AddressBook::default();
    let taken = (0..500_u16)
        .filter(|i| {
            let [c, d] = i.to_be_bytes();
            advertise(&mut table, [10, 0, c, d], "10.0.9.9")
        })
        .count();
    assert_eq!(taken, 500);
    let (one, another) = (PeerId::random(), PeerId::random());
    let advertised = |salt, to| table.sample_for(salt, 64, ip("10.0.9.9"), to);
    assert_eq!(advertised(7, &one).len(), 64);
    assert_eq!(advertised(7, &one), advertised(7, &one));
    assert_ne!(advertised(7, &one), advertised(8, &one), "the sample depends on the salt");
    assert_ne!(advertised(7, &one), advertised(7, &another), "the sample depends on the requester");
}

/// P14: requests under different peer IDs must not reveal the whole book.
///
/// Covers scenario P14.
#[test]
fn one_netgroup_always_gets_the_same_sample() {
    let mut table = AddressBook::default();
    for i in 0..100_u8 {
        table.mark_tried(PeerId::random(), &address([20 + i, 1, 1, 1]), NOW);
    }
    let advertised = |from: &str| table.sample_for(7, 64, ip(from), &PeerId::random());
    assert_eq!(advertised("9.9.1.1"), advertised("9.9.2.2"));
    assert_ne!(advertised("9.9.1.1"), advertised("9.8.1.1"));
}

/// The receiver stores one address per peer and may not support QUIC.
#[test]
fn newest_tcp_address_is_shared() {
    let mut table = AddressBook::default();
    let peer = PeerId::random();
    let quic: Multiaddr = "/ip4/40.1.1.1/udp/7667/quic-v1".parse().unwrap();
    let shared = |table: &AddressBook| {
        let given = table.sample_for(0, 64, ip("30.1.1.1"), &PeerId::random());
        assert_eq!(given, table.all(0));
        given[0].1.clone()
    };
    table.mark_tried(peer, &quic, NOW);
    assert_eq!(shared(&table), quic, "QUIC is used if there is no TCP address");
    for last in 1..=2_u8 {
        let tcp = address([40, 1, 1, last]);
        table.mark_tried(peer, &tcp, NOW);
        let newer = format!("/ip4/40.1.1.1/udp/{last}/quic-v1");
        table.mark_tried(peer, &newer.parse().unwrap(), NOW);
        assert_eq!(shared(&table), tcp);
    }
    // A private address is hidden from public peers, but appears in the full listing.
    table.mark_tried(peer, &address([10, 0, 0, 7]), NOW);
    let given = table.sample_for(0, 64, ip("30.1.1.1"), &PeerId::random());
    assert_eq!(given[0].1, address([40, 1, 1, 2]));
    assert_eq!(table.all(0), [(peer, address([10, 0, 0, 7]), NOW)]);
}

#[test]
fn full_listing_is_interleaved_by_netgroup() {
    let mut table = AddressBook::default();
    for i in 0..20_u8 {
        advertise(&mut table, [9, 9, i, 1], "30.1.1.1");
    }
    for i in 0..3_u8 {
        advertise(&mut table, [60 + i, 1, 1, 1], "30.1.1.1");
    }
    let all = table.all(5);
    assert_eq!(all.len(), 23);
    let groups = all[..4].iter().map(|shared| NetGroup::of_address(&shared.1));
    let mut groups: Vec<_> = groups.collect();
    groups.sort_unstable();
    groups.dedup();
    assert_eq!(groups.len(), 4);
}

/// The list may be truncated, and many receivers support only TCP.
#[test]
fn own_addresses_are_advertised_tcp_first_and_by_scope() {
    let own = [
        "/ip4/40.1.1.1/udp/7667/quic-v1",
        "/ip4/10.0.0.7/tcp/7667",
        "/ip4/40.1.1.1/tcp/7667",
        "/ip6/2001:db8::1/tcp/7667",
    ]
    .map(|text| text.parse::<Multiaddr>().unwrap());
    let outside = advertisable(ip("30.1.1.1"), own.iter());
    assert_eq!(outside, [&own[2], &own[3], &own[0]]);
    let inside = advertisable(ip("10.0.0.9"), own.iter());
    assert_eq!(inside, [&own[1], &own[2], &own[3], &own[0]]);
}

/// P15: an attacker with 90% of the addresses, in two netgroups, gets two of eight candidates.
///
/// Covers scenario P15.
#[test]
fn candidates_are_spread_over_netgroups() {
    let mut table = AddressBook::default();
    for i in 0..64_u8 {
        advertise(&mut table, [9, i % 2, i, 1], &format!("9.{}.1.1", i % 2));
    }
    for i in 0..7_u8 {
        advertise(&mut table, [60 + i, 1, 1, 1], "30.1.1.1");
    }
    for salt in 0..50 {
        let chosen = table.candidates(NOW, salt, 8, |_| false);
        let attackers =
            chosen.iter().filter(|(_, addresses)| addresses[0].to_string().starts_with("/ip4/9."));
        assert!(chosen.len() == 8 && attackers.count() <= 2, "{chosen:?}");
    }
}

#[test]
fn failing_addresses_are_removed() {
    let mut table = AddressBook::default();
    let (new, tried) = (PeerId::random(), PeerId::random());
    table.add_advertised(new, &address([40, 1, 1, 1]), NOW, NOW, ip("30.1.1.1"));
    table.mark_tried(tried, &address([41, 1, 1, 1]), NOW);
    for failure in 0..20 {
        let candidates = table.candidates(NOW + failure, 0, 8, |peer| *peer == tried);
        assert_eq!(
            candidates.len(),
            usize::from(failure == 0),
            "a failed peer is not retried at once"
        );
        for peer in [&new, &tried] {
            table.mark_failed(peer, NOW + failure);
            table.remove_if_failing(peer, NOW + failure);
        }
    }
    assert_eq!((table.all_tried().len(), table.len()), (1, 1));
    // Only enough later peers can take the place of a former one.
    for last in (1..).take(PERMANENT_PEERS) {
        assert!(!table.remove_if_failing(&tried, NOW + MIN_FAILURE_AGE + 1));
        table.mark_tried(PeerId::random(), &address([50, last, 1, 1]), NOW + 1);
    }
    assert!(!table.remove_if_failing(&tried, NOW + MIN_FAILURE_AGE));
    assert!(table.remove_if_failing(&tried, NOW + MIN_FAILURE_AGE + 1));
}

#[test]
fn tried_peers_are_bounded_per_netgroup_and_in_total() {
    let mut table = AddressBook::default();
    for i in 0..100_u8 {
        table.mark_tried(PeerId::random(), &address([9, 9, 1, i]), NOW + u64::from(i));
    }
    assert_eq!(table.len(), MAX_TRIED_PER_GROUP);
    for i in 0..900_u16 {
        let [a, b] = i.to_be_bytes();
        table.mark_tried(PeerId::random(), &address([60 + a, b, 1, 1]), NOW);
    }
    assert_eq!(table.len(), MAX_TRIED);
    let peer = table.all_tried()[0].0;
    (0..10).for_each(|i| table.mark_identified(peer, &address([60, 1, 1, i]), NOW));
    assert_eq!(table.peers[&peer].addresses.len(), MAX_PER_PEER);
}
