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
fn hear(table: &mut AddressTable, told: [u8; 4], source: &str) -> bool {
    table.heard(PeerId::random(), &address(told), NOW, NOW, ip(source))
}

#[test]
fn p14_address_flood_is_limited_per_netgroup() {
    let mut table = AddressTable::default();
    let honest: Vec<_> = (1..=50_u8)
        .filter(|i| hear(&mut table, [40 + i, 1, 1, 1], "30.1.1.1"))
        .collect();
    assert_eq!(honest.len(), 50);
    let taken = (0..10_000_u32)
        .filter(|i| {
            let [_, _, c, d] = i.to_be_bytes();
            hear(&mut table, [9, 9, c, d], "9.9.0.1")
        })
        .count();
    assert_eq!(taken, MAX_PER_GROUP);
    assert_eq!(table.len(), 50 + MAX_PER_GROUP);
}

#[test]
fn p14_address_flood_is_limited_per_source() {
    let mut table = AddressTable::default();
    let told = |table: &mut AddressTable, source: &str| {
        (0..10_000_u32)
            .filter(|i| {
                let [_, b, c, d] = i.to_be_bytes();
                hear(table, [50 + c, d, b, 1], source)
            })
            .count()
    };
    assert_eq!(told(&mut table, "9.9.0.1"), MAX_PER_SOURCE);
    assert_eq!(told(&mut table, "9.9.255.1"), 0, "same source netgroup");
    assert_eq!(told(&mut table, "9.8.0.1"), MAX_PER_SOURCE);
}

/// P14: attackers in many netgroups fill the book, and the tried entries remain.
#[test]
fn p14_new_entries_do_not_displace_tried_entries() {
    let mut table = AddressTable::default();
    let friends: Vec<_> = (0..100_u8)
        .map(|i| {
            let peer = PeerId::random();
            table.reached(peer, &address([20 + i, 1, 1, 1]), NOW);
            peer
        })
        .collect();
    for source in 0..200_u8 {
        for told in 0..200_u8 {
            let source = format!("{}.{source}.1.1", 130 + source % 50);
            hear(&mut table, [131 + told % 90, told, 1, 1], &source);
        }
    }
    assert!(table.addresses() <= MAX_ADDRESSES);
    let reached = table.all_reached();
    assert!(
        friends
            .iter()
            .all(|friend| reached.iter().any(|(peer, _)| peer == friend))
    );
}

#[test]
fn p14_timestamps_are_capped_and_old_addresses_ignored() {
    let mut table = AddressTable::default();
    let source = ip("30.1.1.1");
    let mut hear = |last: u8, claimed| {
        table.heard(
            PeerId::random(),
            &address([40, last, 1, 1]),
            claimed,
            NOW,
            source,
        )
    };
    assert!(hear(1, u64::MAX) && hear(2, NOW + 599));
    assert!(!hear(3, NOW - OLD) && !hear(4, 0));
    let seen: Vec<_> = table.peers.values().map(|known| known.last_seen).collect();
    assert!(seen.iter().all(|seen| *seen <= NOW - TOLD_AGE), "{seen:?}");
    table.expire(NOW + OLD);
    assert_eq!(table.len(), 0);
}

/// P14: a public peer cannot make us dial private addresses, or change a known peer's address.
#[test]
fn p14_private_addresses_stay_within_their_scope() {
    let public = [40, 1, 1, 1];
    for (source, told, taken) in [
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
        let mut table = AddressTable::default();
        assert_eq!(hear(&mut table, told, source), taken, "{source} {advertised:?}");
        // An accepted address is shared only with peers in its scope.
        let given = |to| table.give(0, 64, ip(to), &PeerId::random()).len() == 1;
        assert_eq!(given(source), taken);
        assert_eq!(given("31.1.1.1"), taken && told == public);
    }
    let mut table = AddressTable::default();
    let peer = PeerId::random();
    table.reached(peer, &address(public), NOW);
    assert!(!table.heard(peer, &address([41, 1, 1, 1]), NOW, NOW, ip("30.1.1.1")));
    assert_eq!(table.all_reached(), [(peer, vec![address(public)])]);
}

#[test]
fn lan_of_five_hundred_nodes_fits() {
    let mut table = AddressTable::default();
    let taken = (0..500_u16)
        .filter(|i| {
            let [c, d] = i.to_be_bytes();
            hear(&mut table, [10, 0, c, d], "10.0.9.9")
        })
        .count();
    assert_eq!(taken, 500);
    let (one, another) = (PeerId::random(), PeerId::random());
    let told = |salt, to| table.give(salt, 64, ip("10.0.9.9"), to);
    assert_eq!(told(7, &one).len(), 64);
    assert_eq!(told(7, &one), told(7, &one));
    assert_ne!(told(7, &one), told(8, &one), "the sample depends on the salt");
    assert_ne!(told(7, &one), told(7, &another), "the sample depends on the requester");
}

/// P14: requests under different peer IDs must not reveal the whole book.
#[test]
fn p14_one_netgroup_always_gets_the_same_sample() {
    let mut table = AddressTable::default();
    for i in 0..100_u8 {
        table.reached(PeerId::random(), &address([20 + i, 1, 1, 1]), NOW);
    }
    let told = |from: &str| table.give(7, 64, ip(from), &PeerId::random());
    assert_eq!(told("9.9.1.1"), told("9.9.2.2"));
    assert_ne!(told("9.9.1.1"), told("9.8.1.1"));
}

/// The receiver stores one address per peer and may not support QUIC.
#[test]
fn newest_tcp_address_is_shared() {
    let mut table = AddressTable::default();
    let peer = PeerId::random();
    let quic: Multiaddr = "/ip4/40.1.1.1/udp/7667/quic-v1".parse().unwrap();
    let shown = |table: &AddressTable| {
        let given = table.give(0, 64, ip("30.1.1.1"), &PeerId::random());
        assert_eq!(given, table.all(0));
        given[0].1.clone()
    };
    table.reached(peer, &quic, NOW);
    assert_eq!(shown(&table), quic, "QUIC is used if there is no TCP address");
    for last in 1..=2_u8 {
        let place = address([40, 1, 1, last]);
        table.reached(peer, &place, NOW);
        let newer = format!("/ip4/40.1.1.1/udp/{last}/quic-v1");
        table.reached(peer, &newer.parse().unwrap(), NOW);
        assert_eq!(shown(&table), place);
    }
    // A private address is hidden from public peers, but appears in the full listing.
    table.reached(peer, &address([10, 0, 0, 7]), NOW);
    let given = table.give(0, 64, ip("30.1.1.1"), &PeerId::random());
    assert_eq!(given[0].1, address([40, 1, 1, 2]));
    assert_eq!(table.all(0), [(peer, address([10, 0, 0, 7]), NOW)]);
}

#[test]
fn full_listing_is_interleaved_by_netgroup() {
    let mut table = AddressTable::default();
    for i in 0..20_u8 {
        hear(&mut table, [9, 9, i, 1], "30.1.1.1");
    }
    for i in 0..3_u8 {
        hear(&mut table, [60 + i, 1, 1, 1], "30.1.1.1");
    }
    let all = table.all(5);
    assert_eq!(all.len(), 23);
    let groups = all[..4].iter().map(|shown| Group::of_address(&shown.1));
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
    let outside = told_of_ourselves(ip("30.1.1.1"), own.iter());
    assert_eq!(outside, [&own[2], &own[3], &own[0]]);
    let inside = told_of_ourselves(ip("10.0.0.9"), own.iter());
    assert_eq!(inside, [&own[1], &own[2], &own[3], &own[0]]);
}

/// P15: an attacker with 90% of the addresses, in two netgroups, gets two of eight candidates.
#[test]
fn p15_candidates_are_spread_over_netgroups() {
    let mut table = AddressTable::default();
    for i in 0..64_u8 {
        hear(&mut table, [9, i % 2, i, 1], &format!("9.{}.1.1", i % 2));
    }
    for i in 0..7_u8 {
        hear(&mut table, [60 + i, 1, 1, 1], "30.1.1.1");
    }
    for salt in 0..50 {
        let chosen = table.candidates(NOW, salt, 8, |_| false);
        let attackers = chosen
            .iter()
            .filter(|(_, places)| places[0].to_string().starts_with("/ip4/9."));
        assert!(chosen.len() == 8 && attackers.count() <= 2, "{chosen:?}");
    }
}

#[test]
fn failing_addresses_are_removed() {
    let mut table = AddressTable::default();
    let (heard, reached) = (PeerId::random(), PeerId::random());
    table.heard(heard, &address([40, 1, 1, 1]), NOW, NOW, ip("30.1.1.1"));
    table.reached(reached, &address([41, 1, 1, 1]), NOW);
    for failure in 0..20 {
        let candidates = table.candidates(NOW + failure, 0, 8, |_| false);
        assert_eq!(candidates.len(), usize::from(failure == 0), "a failed peer is not retried at once");
        table.failed(&heard, NOW + failure);
        table.failed(&reached, NOW + failure);
    }
    assert_eq!(table.all_reached().len(), table.len());
    table.failed(&reached, NOW + UNREACHED + 1);
    assert_eq!(table.len(), 0);
}

#[test]
fn tried_peers_are_bounded_per_netgroup_and_in_total() {
    let mut table = AddressTable::default();
    for i in 0..100_u8 {
        table.reached(PeerId::random(), &address([9, 9, 1, i]), NOW + u64::from(i));
    }
    assert_eq!(table.len(), MAX_REACHED_PER_GROUP);
    for i in 0..900_u16 {
        let [a, b] = i.to_be_bytes();
        table.reached(PeerId::random(), &address([60 + a, b, 1, 1]), NOW);
    }
    assert_eq!(table.len(), MAX_REACHED);
    let peer = table.all_reached()[0].0;
    (0..10).for_each(|i| table.identified(peer, &address([60, 1, 1, i]), NOW));
    assert_eq!(table.peers[&peer].addresses.len(), MAX_PER_PEER);
}
