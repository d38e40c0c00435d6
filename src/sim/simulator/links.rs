//! The links that carry data, and the time that a message takes on one.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Range;

use super::time::{Micros, NEVER, micros};
use crate::model::topology::Edge;
use crate::model::values::{LinkShape, NodeBandwidth};

/// The position of one direction of a link. Links are sorted by their two nodes, so the order of
/// positions depends on nothing else.
pub(super) type LinkId = usize;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Shape {
    /// The latency and the delay of a hop.
    delay: Micros,
    latency: Micros,
    jitter: Micros,
    /// In bits per second.
    bandwidth: Option<u64>,
}

/// The time for `bytes` at a bandwidth in bits per second.
#[inline]
fn sending_time(bandwidth: Option<u64>, bytes: u64) -> Micros {
    bandwidth.map_or(0, |bits| match bytes.checked_mul(8_000_000) {
        Some(scaled) => scaled.div_ceil(bits),
        None => (bytes / bits).saturating_mul(8_000_000),
    })
}

/// A node's own bandwidth, which its transfers use one after another.
#[derive(Debug, Clone, Copy, Default)]
struct Interface {
    bandwidth: NodeBandwidth,
    /// When it has sent all that it was given.
    sent_at: Micros,
    /// When it can have received all that was addressed to it, without the latency.
    received_at: Micros,
}

/// One direction of a link.
#[derive(Debug, Clone, Copy)]
pub(super) struct Link {
    pub(super) node: u32,
    pub(super) peer: u32,
    /// The other direction.
    pub(super) back: u32,
    shape: u32,
    /// When it has sent all that it was given.
    free_at: Micros,
    /// When the last of that arrives.
    pub(super) last_arrival: Micros,
}

/// Upper bounds on the time that a single block needs to cross an idle network.
#[derive(Debug)]
pub(super) struct Reach {
    /// The longest delay and the hops of one path from each node to a common root.
    paths: Vec<(Micros, u64)>,
    /// The same from the root to any node and one hop beyond, to a peer that has the block.
    onwards: (Micros, u64),
    longest_link: Micros,
    /// The lowest bandwidth of a link or a node.
    slowest: Option<u64>,
    /// The most transfers of a block that one hop can take.
    transfers: u64,
}

impl Reach {
    /// By this time after its find, every message about a flooded block of `bytes` has arrived.
    pub(super) fn longest(&self, miner: usize, bytes: u64) -> Micros {
        self.longest_on_request(miner, bytes, 0, 0)
    }

    /// The same if each node takes `round_trips` on any of its links to get the bytes, and validates
    /// the block before it announces it.
    pub(super) fn longest_on_request(
        &self,
        miner: usize,
        bytes: u64,
        round_trips: u64,
        validation: Micros,
    ) -> Micros {
        let (delay, hops) = self.paths[miner];
        // Each response is rounded up to a microsecond.
        let transfer = sending_time(self.slowest, bytes).saturating_add(round_trips);
        let hop = (transfer.saturating_mul(self.transfers))
            .saturating_add(2 * round_trips * self.longest_link + validation);
        (delay.saturating_add(self.onwards.0))
            .saturating_add(hop.saturating_mul(hops + self.onwards.1))
    }
}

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
        let (mut new, mut indices) = (Self::default(), BTreeMap::new());
        let interface = |(node, bandwidth): (usize, &NodeBandwidth)| {
            self.interfaces
                .get(node)
                .copied()
                .unwrap_or(Interface { bandwidth: *bandwidth, ..Interface::default() })
        };
        let repeated = bandwidths.iter().cycle().take(nodes);
        new.interfaces = repeated.enumerate().map(interface).collect();
        for ((a, b), shape) in open {
            let shape = Shape {
                delay: micros(shape.latency) + hop,
                latency: micros(shape.latency),
                jitter: micros(shape.jitter),
                bandwidth: shape.bandwidth,
            };
            let shape = *indices.entry(shape).or_insert_with(|| {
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
        new.all.sort_unstable_by_key(|link| (link.node, link.peer));
        let start = |node| new.all.partition_point(|link| (link.node as usize) < node) as u32;
        new.starts = (0..=nodes).map(start).collect();
        for index in 0..new.all.len() {
            let Link { node, peer, .. } = new.all[index];
            let back = new.find(peer as usize, node as usize);
            new.all[index].back = back.expect("both directions were added") as u32;
        }
        new
    }

    pub(super) fn all(&self) -> &[Link] {
        &self.all
    }

    pub(super) fn get(&self, link: LinkId) -> &Link {
        &self.all[link]
    }

    pub(super) fn of(&self, node: usize) -> Range<LinkId> {
        match self.starts.get(node..node + 2) {
            Some(&[start, end]) => start as usize..end as usize,
            _ => 0..0,
        }
    }

    pub(super) fn find(&self, node: usize, peer: usize) -> Option<LinkId> {
        let own = self.of(node);
        let found = self.all[own.clone()].binary_search_by_key(&(peer as u32), |link| link.peer);
        Some(own.start + found.ok()?)
    }

    /// The links that `other` lacks, as pairs of node numbers.
    pub(super) fn without(&self, other: &Self) -> impl Iterator<Item = Edge> {
        let pairs = (self.all.iter()).map(|link| (link.node as usize, link.peer as usize));
        let only_here = pairs.filter(|(a, b)| a < b && other.find(*a, *b).is_none());
        only_here.map(|(a, b)| (a + 1, b + 1))
    }

    /// Whether a transfer can delay those on the sender's other links.
    pub(super) const fn share_bandwidth(&self) -> bool {
        !self.interfaces.is_empty()
    }

    /// The time that a small request or response takes, without jitter.
    pub(super) fn one_way(&self, link: LinkId) -> Micros {
        self.shapes[self.all[link].shape as usize].delay
    }

    /// Puts a message into the queue of each of `links`, except `skipped`, and returns when the last
    /// copy arrives. [`Link::last_arrival`] has each time. `random` is asked only if a link has jitter.
    #[inline(always)]
    pub(super) fn transmit(
        &mut self,
        (links, skipped): (Range<LinkId>, Option<LinkId>),
        now: Micros,
        bytes: u64,
        random: impl Fn(&Link) -> u64,
    ) -> Micros {
        let (shapes, interfaces) = (&self.shapes[..], &mut self.interfaces[..]);
        let mut latest = 0;
        for (id, link) in links.clone().zip(&mut self.all[links]) {
            if Some(id) == skipped {
                continue;
            }
            let shape = &shapes[link.shape as usize];
            let mut start = link.free_at.max(now);
            let mut end = start;
            if bytes > 0 && !interfaces.is_empty() {
                let sender = &mut interfaces[link.node as usize];
                start = start.max(sender.sent_at);
                let sent_at = start.saturating_add(sending_time(sender.bandwidth.upload, bytes));
                sender.sent_at = sent_at;
                let receiver = &mut interfaces[link.peer as usize];
                let receiving = sending_time(receiver.bandwidth.download, bytes);
                receiver.received_at = receiver.received_at.max(now).saturating_add(receiving);
                end = (sent_at.max(receiver.received_at)).max(start.saturating_add(receiving));
            }
            link.free_at = end.max(start.saturating_add(sending_time(shape.bandwidth, bytes)));
            let mut delay = shape.delay;
            if shape.jitter > 0 {
                let offset = (u128::from(random(link)) * u128::from(2 * shape.jitter + 1)) >> 64;
                let latency = (shape.latency + offset as Micros).saturating_sub(shape.jitter);
                delay = delay - shape.latency + latency;
            }
            link.last_arrival = link.last_arrival.max(link.free_at.saturating_add(delay));
            latest = latest.max(link.last_arrival);
        }
        latest
    }

    /// Returns the bounds for the network of the `running` nodes, if all can reach each other.
    pub(super) fn reach(&self, running: &[usize]) -> Option<Reach> {
        let longest = |shape: &Shape| shape.delay + shape.jitter;
        let mut paths = vec![(NEVER, 0); self.starts.len() - 1];
        // Dijkstra's algorithm, with each link at its longest delay.
        let mut pending = BinaryHeap::from([Reverse((0, 0, *running.first()?))]);
        let (mut reached, mut farthest) = (0, (0, 0));
        while let Some(Reverse((delay, hops, node))) = pending.pop() {
            if paths[node].0 != NEVER {
                continue;
            }
            paths[node] = (delay, hops);
            reached += 1;
            farthest = (delay, hops.max(farthest.1));
            for link in &self.all[self.of(node)] {
                let step = longest(&self.shapes[link.shape as usize]);
                if paths[link.peer as usize].0 == NEVER {
                    let delay = delay.saturating_add(step).min(NEVER - 1);
                    pending.push(Reverse((delay, hops + 1, link.peer as usize)));
                }
            }
        }
        let last_hop = self.shapes.iter().map(longest).max().unwrap_or(0);
        let of_nodes = self.interfaces.iter().map(|interface| interface.bandwidth);
        let of_nodes = of_nodes.flat_map(|bandwidth| [bandwidth.upload, bandwidth.download]);
        let bandwidths = self.shapes.iter().map(|shape| shape.bandwidth).chain(of_nodes);
        let degree = running.iter().map(|node| self.of(*node).len()).max()? as u64;
        (reached == running.len()).then(|| Reach {
            paths,
            onwards: (farthest.0.saturating_add(last_hop), farthest.1 + 1),
            longest_link: last_hop,
            slowest: bandwidths.flatten().min(),
            // The sender's other transfers and the receiver's can all come first.
            transfers: if self.interfaces.is_empty() { 1 } else { 2 * degree },
        })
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
        let (mut level, mut hops) = (vec![miner], 0);
        while !level.is_empty() {
            let links = level.iter().flat_map(|node| &self.all[self.of(*node)]);
            let peers = links.map(|link| link.peer as usize);
            level = Vec::from_iter(
                peers.filter(|peer| !std::mem::replace(&mut is_reached[*peer], true)),
            );
            hops += 1;
        }
        let hop = (shape.delay + shape.jitter)
            .saturating_add(sending_time(shape.bandwidth, bytes.into()));
        Some(hop.saturating_mul(hops))
    }

    /// Returns for each node the lowest index of a node that it can reach. A node for which `relays` is
    /// false counts as alone.
    pub(super) fn components(&self, relays: impl Fn(usize) -> bool) -> Vec<usize> {
        let mut lowest = vec![usize::MAX; self.starts.len() - 1];
        for first in 0..lowest.len() {
            let mut pending = vec![first];
            while let Some(node) = pending.pop() {
                if lowest[node] == usize::MAX {
                    lowest[node] = first;
                    pending.extend(
                        self.all[self.of(node)]
                            .iter()
                            .map(|link| link.peer as usize)
                            .filter(|peer| relays(node) && relays(*peer)),
                    );
                }
            }
        }
        lowest
    }
}
