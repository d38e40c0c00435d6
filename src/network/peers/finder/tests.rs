//! A year in the life of a small network, with the real address book, address exchange and dialer.
//!
//! The model supplies connections and time. After each change it runs second by second, and then it
//! skips ahead to the next change. `QUARRY_SIM_SEEDS` and `QUARRY_SIM_FIRST` select the seeds.

use std::collections::BTreeMap;

use itertools::Itertools;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};

use super::*;
use crate::discovery::{NetGroup, Route, socket_address};
use crate::limits::DIAL_TIMEOUT;
use crate::peers::TargetId;
use crate::peers::dialer::DisconnectReason;
use crate::wire::limits::MAX_ADDRESSES;

const NODES: usize = 6;
const DAY: u64 = 86_400;
const START: u64 = 1_800_000_000;
/// Seconds within which a known, working address must lead to a connection.
const LIMIT: u64 = 60;

struct Link {
    is_inbound: bool,
    since: u64,
    requested_at: u64,
}

#[derive(Default)]
struct Node {
    book: AddressBook,
    dialer: Dialer,
    is_running: bool,
    is_offline: bool,
    is_firewalled: bool,
    /// The last byte of its IP address. A node can return to an earlier one.
    place: u8,
    links: BTreeMap<usize, Link>,
    /// The dials that will time out, with the time at which they do.
    failing: Vec<(u64, TargetId, Option<PeerId>)>,
    /// Where each former peer was at their last connection. The node must not forget that.
    met: BTreeMap<usize, u8>,
}

impl Node {
    const fn is_online(&self) -> bool {
        self.is_running && !self.is_offline
    }

    const fn finder(&mut self, unix: u64) -> PeerFinder<'_> {
        PeerFinder {
            book: &mut self.book,
            dialer: &mut self.dialer,
            now: Duration::from_secs(unix),
            unix_time: unix,
        }
    }
}

fn id(node: usize) -> PeerId {
    PeerId::from_bytes(&[0, 1, node as u8]).unwrap()
}

fn ip(node: usize, place: u8) -> IpAddr {
    [40 + node as u8, 1, 1, place].into()
}

fn address(node: usize, place: u8) -> Multiaddr {
    socket_address((ip(node, place), 7667).into())
}

struct World {
    nodes: [Node; NODES],
    unix: u64,
    random: ChaCha8Rng,
    /// Whether an untrusted peer keeps advertising false addresses of all nodes.
    has_liar: bool,
    /// For how many seconds one node has been able to find another.
    waiting: [[u64; NODES]; NODES],
    longest_wait: u64,
}

impl World {
    const fn now(&self) -> Duration {
        Duration::from_secs(self.unix)
    }

    fn below(&mut self, end: u64) -> u64 {
        self.random.next_u64() % end
    }

    /// Starts a node from its stored address book. All have joined at the first address of node 0.
    fn restart(&mut self, at: usize) {
        self.disconnect(at);
        let (now, node) = (self.now(), &mut self.nodes[at]);
        let file = serde_json::to_string(&node.book.to_file()).unwrap();
        node.book = AddressBook::from_file(serde_json::from_str(&file).unwrap());
        (node.dialer, node.failing, node.is_running) = (Dialer::default(), Vec::new(), true);
        if at != 0 {
            node.dialer.add(Source::Manual, Route::from_multiaddr(&address(0, 0)).unwrap(), now);
        }
        for (peer, addresses) in node.book.all_tried() {
            node.dialer.add(Source::Known, Route::Addresses { addresses, peer: Some(peer) }, now);
        }
    }

    fn disconnect(&mut self, at: usize) {
        let now = self.now();
        for (node, peer) in (0..NODES).flat_map(|other| [(at, other), (other, at)]) {
            let reason = match self.nodes[node].links.remove(&peer) {
                None => continue,
                Some(link) if link.is_inbound => DisconnectReason::InboundClosed,
                Some(link) if self.unix < link.since + 60 => DisconnectReason::Rejected,
                Some(_) => DisconnectReason::Lost,
            };
            self.nodes[node].dialer.on_disconnected(now, &id(peer), reason);
        }
    }

    fn change(&mut self) {
        let at = self.below(NODES as u64) as usize;
        let (kind, place, is_rare) = (self.below(8), self.below(6) as u8, self.below(3) == 0);
        self.disconnect(at);
        let node = &mut self.nodes[at];
        match kind {
            0..=2 => (node.place, node.is_firewalled) = (place, is_rare),
            3 => node.is_running = false,
            4 => node.is_offline = true,
            _ => {
                node.is_offline = false;
                if !node.is_running || is_rare {
                    self.restart(at);
                }
            }
        }
    }

    fn accepts(&self, from: usize, to: usize) -> bool {
        let listener = &self.nodes[to];
        from != to
            && self.nodes[from].is_online()
            && listener.is_online()
            && !listener.is_firewalled
    }

    fn dial(&mut self, from: usize, target: TargetId, route: Route) {
        let (now, unix) = (self.now(), self.unix);
        let Route::Addresses { addresses, peer } = route else {
            panic!("the model has no DNS");
        };
        let listens = |to: usize| address(to, self.nodes[to].place);
        let Some(to) =
            (0..NODES).find(|to| self.accepts(from, *to) && addresses.contains(&listens(*to)))
        else {
            return self.nodes[from].failing.push((unix + DIAL_TIMEOUT.as_secs(), target, peer));
        };
        let reached = listens(to);
        self.nodes[from].dialer.on_connected(now, target, id(to));
        self.nodes[from].finder(unix).on_dial_succeeded(id(to), reached);
        for (node, peer, is_inbound, requested_at) in [(from, to, false, 0), (to, from, true, unix)]
        {
            let link = Link { is_inbound, since: unix, requested_at };
            self.nodes[node].links.entry(peer).or_insert(link);
            self.identify(node, peer);
        }
    }

    fn identify(&mut self, at: usize, peer: usize) {
        let (place, node) = (self.nodes[peer].place, &mut self.nodes[at]);
        let is_inbound = node.links[&peer].is_inbound;
        node.finder(self.unix).on_identified(id(peer), address(peer, place), is_inbound);
        node.met.insert(peer, place);
    }

    /// Does what the network task does in its peer maintenance.
    fn maintain(&mut self, at: usize) {
        let (now, unix, salt) = (self.now(), self.unix, self.random.next_u64());
        let (own_ip, node) = (ip(at, self.nodes[at].place), &mut self.nodes[at]);
        let connected = node.links.keys().copied().map(id).collect_vec();
        let is_connected = |peer: &PeerId| connected.contains(peer);
        let outbound = node.links.iter().filter(|(_, link)| !link.is_inbound);
        let groups = outbound.map(|(peer, _)| NetGroup::of(ip(*peer, 0))).collect_vec();
        for (_, target, peer) in node.failing.extract_if(.., |dial| dial.0 <= unix).collect_vec() {
            node.dialer.on_dial_failed(now, target);
            if let Some(peer) = peer {
                node.finder(unix).on_dial_failed(&peer, &connected);
            }
        }
        if self.has_liar && node.is_online() && unix % SEEKING_INTERVAL.as_secs() == 0 {
            let others = (0..NODES).filter(|other| *other != at);
            let lies = others.map(|other| (id(other), address(NODES + other, salt as u8), unix));
            node.finder(unix).on_advertised(ip(NODES, 1), lies, is_connected);
        }
        for peer in node.links.keys().copied().collect_vec() {
            let link = self.nodes[at].links.get_mut(&peer).unwrap();
            if wants_addresses(
                groups.len(),
                link.is_inbound,
                Duration::from_secs(unix - link.requested_at),
            ) {
                link.requested_at = unix;
                let list = self.nodes[peer].book.sample_for(1, MAX_ADDRESSES, own_ip, &id(at));
                self.nodes[at].finder(unix).on_advertised(ip(peer, 0), list, is_connected);
            }
        }
        let node = &mut self.nodes[at];
        node.finder(unix).top_up(groups.len(), salt, is_connected);
        for (target, route) in node.dialer.take_due(now, groups.len(), &groups, is_connected) {
            self.dial(at, target, route);
        }
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.unix += 1;
            for at in 0..NODES {
                if self.nodes[at].is_running {
                    self.maintain(at);
                }
            }
            for (from, to) in (0..NODES).cartesian_product(0..NODES) {
                let links = &self.nodes[from].links;
                let knows =
                    |node: &usize| self.nodes[*node].met.get(&to) == Some(&self.nodes[to].place);
                let is_due = !links.contains_key(&to)
                    && self.accepts(from, to)
                    && links.keys().chain([&from]).any(knows);
                let waiting = &mut self.waiting[from][to];
                *waiting = if is_due { *waiting + 1 } else { 0 };
                self.longest_wait = self.longest_wait.max(*waiting);
            }
        }
    }

    /// Lets days pass, in which peers identify themselves again and old entries expire.
    fn skip(&mut self, days: u64) {
        self.unix += days * DAY;
        for at in 0..NODES {
            for peer in self.nodes[at].links.keys().copied().collect_vec() {
                self.identify(at, peer);
            }
            self.nodes[at].book.expire(self.unix);
        }
    }
}

/// Returns the longest time in a year for which a node has not connected although it could have.
fn longest_wait(seed: u64) -> u64 {
    let mut world = World {
        nodes: Default::default(),
        unix: START,
        random: ChaCha8Rng::seed_from_u64(seed),
        has_liar: seed.is_multiple_of(2),
        waiting: Default::default(),
        longest_wait: 0,
    };
    (0..NODES).for_each(|at| world.restart(at));
    while world.unix < START + 365 * DAY {
        world.run(2 * LIMIT);
        let (days, seconds) = (world.below(14), world.below(30));
        if days == 0 {
            (0..NODES).for_each(|at| world.restart(at));
        }
        world.skip(if days == 0 { 90 } else { days });
        world.run(seconds);
        for _ in 0..=world.below(4) {
            world.change();
        }
    }
    world.longest_wait
}

#[test]
fn known_address_connects_within_a_minute_for_a_year() {
    let setting =
        |name, default: u64| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let first = setting("QUARRY_SIM_FIRST", 1);
    let seeds = first..first + setting("QUARRY_SIM_SEEDS", 6);
    let waits = seeds.map(|seed| (seed, longest_wait(seed)));
    let failed = waits.filter(|(_, wait)| !(1..=LIMIT).contains(wait));
    assert_eq!(failed.collect_vec(), [], "seeds with their longest waits");
}

#[test]
fn dialer_gets_the_earlier_addresses_of_a_peer() {
    let mut node = Node::default();
    node.finder(START).on_identified(id(1), address(1, 0), true);
    node.finder(START).on_dial_succeeded(id(1), address(1, 1));
    let due = node.dialer.take_due(Duration::from_secs(START), 0, &[], |_| false);
    let (addresses, peer) = (vec![address(1, 1), address(1, 0)], Some(id(1)));
    assert_eq!(due[0].1, Route::Addresses { addresses, peer });
}

#[test]
fn advertisements_do_not_displace_an_address_that_has_worked() {
    let mut node = Node::default();
    node.finder(START).on_dial_succeeded(id(1), address(1, 0));
    for probes in [0, MAX_PROBES_PER_RESPONSE] {
        let lies = (0..64).map(|place| (id(1), address(9, place), START));
        node.finder(START).on_advertised(ip(9, 0), lies, |_| false);
        let due = node.dialer.take_due(Duration::from_secs(START), 0, &[], |_| true);
        assert_eq!(due.len(), probes);
        assert_eq!(node.book.all_tried(), [(id(1), vec![address(1, 0)])]);
        node.finder(START).on_dial_failed(&id(1), &[id(2)]);
    }
}

#[test]
fn node_without_peers_forgets_no_address() {
    let mut node = Node::default();
    node.finder(START).on_advertised(ip(2, 0), [(id(1), address(1, 0), START)], |_| false);
    (0..100).for_each(|day| node.finder(START + day * DAY).on_dial_failed(&id(1), &[]));
    assert_eq!(node.book.len(), 1);
    node.finder(START + 100 * DAY).on_dial_failed(&id(1), &[id(2)]);
    assert_eq!(node.book.len(), 0);
}
