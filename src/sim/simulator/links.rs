//! The links that carry data, and the time that a message takes on one.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Range;

use super::time::{Micros, NEVER, micros};
use crate::model::topology::Edge;
use crate::model::values::{LinkShape, NodeBandwidth};

/// The index of one direction of a link in `Links::all`. That list is sorted by sender and
/// receiver, so the indices do not depend on the order in which the links were created.
pub(super) type LinkId = usize;

/// Multiplies bytes so that a division by bits per second gives microseconds.
const BIT_MICROS_PER_BYTE: u64 = 8 * 1_000_000;

/// The links of one node on which it sends a message.
#[derive(Debug, Clone)]
pub(super) struct Fanout {
    pub(super) links: Range<LinkId>,
    /// A link that is left out.
    pub(super) except: Option<LinkId>,
}

impl Fanout {
    #[inline(always)]
    pub(super) const fn single(link: LinkId) -> Self {
        Self { links: link..link + 1, except: None }
    }
}

/// The delay and the bandwidth of a link. Links with equal values share one `Shape`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Shape {
    /// The latency plus the delay of a hop.
    delay: Micros,
    latency: Micros,
    jitter: Micros,
    /// In bits per second.
    bandwidth: Option<u64>,
}

impl Shape {
    const fn longest_delay(&self) -> Micros {
        self.delay + self.jitter
    }

    /// The delay with a jitter that is uniform in both directions. The latency cannot fall below zero.
    #[inline(always)]
    fn jittered_delay(&self, random_bits: u64) -> Micros {
        // Scale the random bits to a uniform number in `0..=2 * jitter`.
        let offset = (u128::from(random_bits) * u128::from(2 * self.jitter + 1)) >> 64;
        let latency = (self.latency + offset as Micros).saturating_sub(self.jitter);
        self.delay - self.latency + latency
    }
}

/// The time for `bytes` at a bandwidth in bits per second.
#[inline]
fn sending_time(bandwidth: Option<u64>, bytes: u64) -> Micros {
    let Some(bits_per_second) = bandwidth else {
        return 0;
    };
    match bytes.checked_mul(BIT_MICROS_PER_BYTE) {
        Some(scaled) => scaled.div_ceil(bits_per_second),
        None => (bytes / bits_per_second).saturating_mul(BIT_MICROS_PER_BYTE),
    }
}

/// A node's own bandwidth, which its transfers use one after another.
#[derive(Debug, Clone, Copy, Default)]
struct Interface {
    bandwidth: NodeBandwidth,
    /// When the node has sent all its queued data.
    sent_at: Micros,
    /// The earliest time at which the node has received all data addressed to it, without the latency.
    received_at: Micros,
}

/// One direction of a link.
#[derive(Debug, Clone, Copy)]
pub(super) struct Link {
    /// The index of the sending node.
    pub(super) node: u32,
    /// The index of the receiving node.
    pub(super) peer: u32,
    /// The `LinkId` of the other direction.
    pub(super) back: u32,
    /// An index into `Links::shapes`.
    shape: u32,
    /// When the link has sent all its queued data.
    free_at: Micros,
    /// When the last of that data arrives.
    pub(super) last_arrival: Micros,
}

/// Queues a transfer at the interfaces of both ends of a link, and returns its start and its end.
#[inline(always)]
fn occupy_interfaces(
    interfaces: &mut [Interface],
    link: &Link,
    now: Micros,
    bytes: u64,
) -> Range<Micros> {
    let sender = &mut interfaces[link.node as usize];
    let start = link.free_at.max(now).max(sender.sent_at);
    let sent_at = start.saturating_add(sending_time(sender.bandwidth.upload, bytes));
    sender.sent_at = sent_at;

    let receiver = &mut interfaces[link.peer as usize];
    let download_time = sending_time(receiver.bandwidth.download, bytes);
    receiver.received_at = receiver.received_at.max(now).saturating_add(download_time);

    let end = sent_at.max(receiver.received_at).max(start.saturating_add(download_time));
    start..end
}

/// The length of a path, with each link at its longest delay.
#[derive(Debug, Clone, Copy)]
struct Distance {
    delay: Micros,
    hops: u64,
}

/// Upper bounds on the time that a single block needs to cross an idle network. They come from the
/// paths through one arbitrary node, the root, since no shortest path is longer than such a detour.
#[derive(Debug)]
pub(super) struct Reach {
    /// The distance from each node to a common root.
    to_root: Vec<Distance>,
    /// The greatest distance from the root to any node, plus one hop. The extra hop covers the last
    /// node's announcements to peers that already have the block.
    from_root: Distance,
    /// The longest delay of any link, including its jitter.
    longest_link: Micros,
    /// The lowest bandwidth of a link or a node.
    slowest: Option<u64>,
    /// The most transfers of a block that one hop can take.
    transfers: u64,
}

impl Reach {
    /// By this time after its find, every message about a flooded block of `bytes` has arrived.
    pub(super) fn longest(&self, miner: usize, bytes: u64) -> Micros {
        // A flooded block is not requested, and is passed on before it is validated.
        let round_trips = 0;
        let validation = 0;
        self.longest_on_request(miner, bytes, round_trips, validation)
    }

    /// Like [`Self::longest`], if each node takes `round_trips` on any of its links to get the bytes, and
    /// validates the block before it announces it.
    pub(super) fn longest_on_request(
        &self,
        miner: usize,
        bytes: u64,
        round_trips: u64,
        validation: Micros,
    ) -> Micros {
        let to_root = self.to_root[miner];
        let delay = to_root.delay.saturating_add(self.from_root.delay);
        let hops = to_root.hops + self.from_root.hops;

        // Each response is rounded up to a microsecond.
        let transfer = sending_time(self.slowest, bytes).saturating_add(round_trips);
        let overhead = 2 * round_trips * self.longest_link + validation;
        let per_hop = transfer.saturating_mul(self.transfers).saturating_add(overhead);
        delay.saturating_add(per_hop.saturating_mul(hops))
    }
}

/// All open links, as an adjacency list that has each link once in each direction.
#[derive(Debug, Default)]
pub(super) struct Links {
    all: Vec<Link>,
    /// The first link of each node, and the end of the last node's links.
    starts: Vec<u32>,
    shapes: Vec<Shape>,
    /// One for each node, or none if no node has a bandwidth of its own.
    interfaces: Vec<Interface>,
}

impl Links {
    /// Builds the links among `nodes` nodes. `open` uses node numbers. A link that `self` has too
    /// keeps its queue.
    pub(super) fn rebuilt(
        &self,
        nodes: usize,
        open: impl Iterator<Item = (Edge, LinkShape)>,
        hop: Micros,
        bandwidths: &[NodeBandwidth],
    ) -> Self {
        let mut new = Self::default();
        for (node, &bandwidth) in bandwidths.iter().cycle().take(nodes).enumerate() {
            let idle = Interface { bandwidth, ..Interface::default() };
            new.interfaces.push(self.interfaces.get(node).copied().unwrap_or(idle));
        }

        let mut shape_indices = BTreeMap::new();
        for ((a, b), shape) in open {
            let shape = Shape {
                delay: micros(shape.latency) + hop,
                latency: micros(shape.latency),
                jitter: micros(shape.jitter),
                bandwidth: shape.bandwidth,
            };
            let shape = *shape_indices.entry(shape).or_insert_with(|| {
                new.shapes.push(shape);
                new.shapes.len() as u32 - 1
            });
            for (node, peer) in [(a - 1, b - 1), (b - 1, a - 1)] {
                let old = self.find(node, peer).map(|link| self.all[link]);
                new.all.push(Link {
                    node: node as u32,
                    peer: peer as u32,
                    back: 0,
                    shape,
                    free_at: old.map_or(0, |old| old.free_at),
                    last_arrival: old.map_or(0, |old| old.last_arrival),
                });
            }
        }
        new.index(nodes);
        new
    }

    /// Sorts the links, and finds each node's first link and each link's other direction.
    fn index(&mut self, nodes: usize) {
        self.all.sort_unstable_by_key(|link| (link.node, link.peer));
        let start = |node| self.all.partition_point(|link| (link.node as usize) < node) as u32;
        self.starts = (0..=nodes).map(start).collect();
        for id in 0..self.all.len() {
            let Link { node, peer, .. } = self.all[id];
            let back = self.find(peer as usize, node as usize).expect("both directions were added");
            self.all[id].back = back as u32;
        }
    }

    pub(super) fn all(&self) -> &[Link] {
        &self.all
    }

    pub(super) fn get(&self, link: LinkId) -> &Link {
        &self.all[link]
    }

    /// The links from `node` to its peers. A node that was added after the last rebuild has none.
    pub(super) fn of(&self, node: usize) -> Range<LinkId> {
        match self.starts.get(node..node + 2) {
            Some(&[start, end]) => start as usize..end as usize,
            _ => 0..0,
        }
    }

    pub(super) fn find(&self, node: usize, peer: usize) -> Option<LinkId> {
        let ids = self.of(node);
        let links = &self.all[ids.clone()];
        let position = links.binary_search_by_key(&(peer as u32), |link| link.peer).ok()?;
        Some(ids.start + position)
    }

    /// The links that `other` lacks, as pairs of node numbers.
    pub(super) fn without(&self, other: &Self) -> impl Iterator<Item = Edge> {
        self.all
            .iter()
            .map(|link| (link.node as usize, link.peer as usize))
            .filter(|(a, b)| a < b && other.find(*a, *b).is_none())
            .map(|(a, b)| (a + 1, b + 1))
    }

    /// Whether a transfer can delay those on the sender's other links.
    pub(super) const fn share_bandwidth(&self) -> bool {
        !self.interfaces.is_empty()
    }

    /// The time that a small request or response takes, without jitter.
    pub(super) fn one_way(&self, link: LinkId) -> Micros {
        self.shapes[self.all[link].shape as usize].delay
    }

    /// Puts a message into the queue of each link of `fanout`, and returns when the last copy arrives.
    /// [`Link::last_arrival`] has each time. `jitter_bits` is called only for a link with jitter.
    #[inline(always)]
    pub(super) fn transmit(
        &mut self,
        fanout: Fanout,
        now: Micros,
        bytes: u64,
        jitter_bits: impl Fn(&Link) -> u64,
    ) -> Micros {
        let shapes = &self.shapes[..];
        let interfaces = &mut self.interfaces[..];
        let mut latest = 0;
        for (id, link) in fanout.links.clone().zip(&mut self.all[fanout.links]) {
            if Some(id) == fanout.except {
                continue;
            }
            let shape = &shapes[link.shape as usize];
            let Range { start, end } = if bytes > 0 && !interfaces.is_empty() {
                occupy_interfaces(interfaces, link, now, bytes)
            } else {
                let start = link.free_at.max(now);
                start..start
            };
            link.free_at = end.max(start.saturating_add(sending_time(shape.bandwidth, bytes)));

            let delay = if shape.jitter > 0 {
                shape.jittered_delay(jitter_bits(link))
            } else {
                shape.delay
            };
            link.last_arrival = link.last_arrival.max(link.free_at.saturating_add(delay));
            latest = latest.max(link.last_arrival);
        }
        latest
    }

    /// Returns the bounds for the network of the `running` nodes, if all can reach each other.
    pub(super) fn reach(&self, running: &[usize]) -> Option<Reach> {
        let root = *running.first()?;
        let mut to_root = vec![Distance { delay: NEVER, hops: 0 }; self.starts.len() - 1];
        let mut farthest = Distance { delay: 0, hops: 0 };
        let mut reached = 0;

        // Dijkstra's algorithm, with each link at its longest delay.
        let mut pending = BinaryHeap::from([Reverse((0, 0, root))]);
        while let Some(Reverse((delay, hops, node))) = pending.pop() {
            if to_root[node].delay != NEVER {
                continue;
            }
            to_root[node] = Distance { delay, hops };
            reached += 1;
            farthest = Distance { delay, hops: hops.max(farthest.hops) };
            for link in &self.all[self.of(node)] {
                let step = self.shapes[link.shape as usize].longest_delay();
                if to_root[link.peer as usize].delay == NEVER {
                    // Stay below `NEVER`, which marks a node that has not been reached.
                    let delay = delay.saturating_add(step).min(NEVER - 1);
                    pending.push(Reverse((delay, hops + 1, link.peer as usize)));
                }
            }
        }
        if reached != running.len() {
            return None;
        }

        let longest_link = self.shapes.iter().map(Shape::longest_delay).max().unwrap_or(0);
        let degree = running.iter().map(|node| self.of(*node).len()).max()? as u64;
        Some(Reach {
            to_root,
            from_root: Distance {
                delay: farthest.delay.saturating_add(longest_link),
                hops: farthest.hops + 1,
            },
            longest_link,
            slowest: self.lowest_bandwidth(),
            // The sender's other transfers and the receiver's can all come first.
            transfers: if self.interfaces.is_empty() { 1 } else { 2 * degree },
        })
    }

    /// The lowest bandwidth of a link or a node, unless all are unlimited.
    fn lowest_bandwidth(&self) -> Option<u64> {
        let link_bandwidths = self.shapes.iter().map(|shape| shape.bandwidth);
        let node_bandwidths = self
            .interfaces
            .iter()
            .flat_map(|interface| [interface.bandwidth.upload, interface.bandwidth.download]);
        link_bandwidths.chain(node_bandwidths).flatten().min()
    }

    /// A tighter bound than [`Reach::longest`], if all links are alike. It takes a breadth-first search,
    /// which is still much faster than propagating the block.
    pub(super) fn longest_on_equal_links(&self, miner: usize, bytes: u32) -> Option<Micros> {
        let ([shape], []) = (&self.shapes[..], &self.interfaces[..]) else {
            return None;
        };
        let mut is_reached = vec![false; self.starts.len() - 1];
        is_reached[miner] = true;
        // The last level sends too, although all its peers have the block.
        let mut level = vec![miner];
        let mut hops = 0;
        while !level.is_empty() {
            let mut next_level = Vec::new();
            for node in level {
                for link in &self.all[self.of(node)] {
                    let peer = link.peer as usize;
                    if !is_reached[peer] {
                        is_reached[peer] = true;
                        next_level.push(peer);
                    }
                }
            }
            level = next_level;
            hops += 1;
        }

        let transfer = sending_time(shape.bandwidth, bytes.into());
        let per_hop = shape.longest_delay().saturating_add(transfer);
        Some(per_hop.saturating_mul(hops))
    }

    /// Returns for each node the lowest index of a node that it can reach. A node for which `relays` is
    /// false counts as alone.
    pub(super) fn components(&self, relays: impl Fn(usize) -> bool) -> Vec<usize> {
        let mut lowest = vec![usize::MAX; self.starts.len() - 1];
        for first in 0..lowest.len() {
            let mut pending = vec![first];
            while let Some(node) = pending.pop() {
                if lowest[node] != usize::MAX {
                    continue;
                }
                lowest[node] = first;
                if relays(node) {
                    let peers = self.all[self.of(node)].iter().map(|link| link.peer as usize);
                    pending.extend(peers.filter(|peer| relays(*peer)));
                }
            }
        }
        lowest
    }
}
