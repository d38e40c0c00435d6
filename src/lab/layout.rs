//! The intended state of a lab: its links, partition and hash shares. It does no I/O; the controller
//! makes the nodes follow it. A method that fails changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::LabError;
use super::action::LinkChange;
use super::event::Event;
use super::plan::{Plan, free_name};
use super::topology::{Edge, Topology, components, edge};
use super::values::{Delay, MAX_DELAY, NodeRef};

/// Maximum number of links. Each is a TCP connection with buffers at both ends.
const MAX_LINKS: usize = 2_500;

/// How a link treats data, in each direction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct LinkShape {
    pub(crate) latency: Duration,
    pub(crate) jitter: Duration,
    /// Bits per second; `None` is unlimited.
    pub(crate) bandwidth: Option<u64>,
}

impl LinkShape {
    fn check(self) -> Result<(), LabError> {
        if self.latency + self.jitter <= MAX_DELAY {
            return Ok(());
        }
        let most = Delay(MAX_DELAY);
        Err(LabError::invalid(format!(
            "a link's latency and jitter can add up to at most {most}"
        )))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Link {
    pub(super) shape: LinkShape,
    pub(super) up: bool,
    /// Whether a heal brings it up.
    in_topology: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Layout {
    /// Node 1's name comes first.
    pub(super) names: Vec<String>,
    pub(super) links: BTreeMap<Edge, Link>,
    /// The groups of the partition, which together hold every node; empty without a partition.
    pub(super) groups: Vec<Vec<usize>>,
    pub(super) shares: Vec<f64>,
    pub(super) mining: bool,
    /// The rule by which an added node is linked.
    pub(super) topology: Topology,
    /// The shape of a new link.
    shape: LinkShape,
    seed: u64,
}

/// Converts a duration to fractional milliseconds.
pub(super) fn millis(duration: Duration) -> f64 {
    duration.as_micros() as f64 / 1e3
}

fn check_link_count(count: usize) -> Result<(), LabError> {
    if count <= MAX_LINKS {
        return Ok(());
    }
    Err(LabError::invalid(format!(
        "the topology would have {count} links, and the limit is {MAX_LINKS}; choose a sparser one, such as random:8"
    )))
}

impl Layout {
    pub(super) fn new(plan: &Plan, shares: Vec<f64>) -> Result<Self, LabError> {
        let edges = plan
            .topology
            .edges(plan.nodes.len(), plan.seed)
            .map_err(LabError::invalid)?;
        check_link_count(edges.len())?;
        plan.link.check()?;
        let link = Link {
            shape: plan.link,
            up: true,
            in_topology: true,
        };
        Ok(Self {
            names: plan.nodes.iter().map(|node| node.name.clone()).collect(),
            links: edges.into_iter().map(|edge| (edge, link)).collect(),
            groups: Vec::new(),
            shares,
            mining: false,
            topology: plan.topology.clone(),
            shape: plan.link,
            seed: plan.seed,
        })
    }

    /// Returns the number of the node with this number or name.
    pub(super) fn resolve(&self, node: &NodeRef) -> Result<usize, LabError> {
        resolve(node, self.names.iter().map(String::as_str))
    }

    /// Makes the links that are up now the ones that a heal restores.
    pub(super) fn keep_as_topology(&mut self) {
        for link in self.links.values_mut() {
            link.in_topology = link.up;
        }
    }

    /// Returns the links that carry data: those that are up and do not cross the partition.
    pub(super) fn open_links(&self) -> impl Iterator<Item = (Edge, LinkShape)> {
        let group_of = |node: &usize| {
            self.groups
                .iter()
                .position(|group| group.binary_search(node).is_ok())
        };
        let open = self
            .links
            .iter()
            .filter(move |((a, b), link)| link.up && group_of(a) == group_of(b));
        open.map(|(edge, link)| (*edge, link.shape))
    }

    /// Returns the sets of `nodes` that can reach each other without passing other nodes.
    pub(super) fn components(&self, nodes: impl IntoIterator<Item = usize>) -> Vec<Vec<usize>> {
        components(nodes, self.open_links().map(|(edge, _)| edge))
    }

    /// Applies a change, and returns the link that it concerns.
    pub(super) fn change_link(&mut self, change: &LinkChange) -> Result<(Edge, Link), LabError> {
        let (a, b) = edge(self.resolve(&change.a)?, self.resolve(&change.b)?);
        if a == b {
            return Err(LabError::invalid(format!("cannot link node {a} to itself")));
        }
        let mut link = match self.links.get(&(a, b)) {
            Some(link) => *link,
            None if change.up == Some(true) => {
                check_link_count(self.links.len() + 1)?;
                Link {
                    shape: self.shape,
                    up: true,
                    in_topology: false,
                }
            }
            None => {
                return Err(LabError::invalid(format!(
                    "there is no link between nodes {a} and {b}; set it up to create one"
                )));
            }
        };
        let shape = &mut link.shape;
        shape.latency = change.latency.map_or(shape.latency, |delay| delay.0);
        shape.jitter = change.jitter.map_or(shape.jitter, |delay| delay.0);
        shape.bandwidth = change.bandwidth.map_or(shape.bandwidth, |bits| bits.0);
        shape.check()?;
        link.up = change.up.unwrap_or(link.up);
        self.links.insert((a, b), link);
        Ok(((a, b), link))
    }

    /// Partitions the network. The nodes that are in no group form one more.
    pub(super) fn cut(&mut self, groups: &[Vec<NodeRef>]) -> Result<(), LabError> {
        let mut rest: BTreeSet<usize> = (1..=self.names.len()).collect();
        let mut resolved = Vec::new();
        for group in groups {
            let mut numbers = Vec::new();
            for node in group {
                let number = self.resolve(node)?;
                if !rest.remove(&number) {
                    return Err(LabError::invalid(format!("node {number} is listed twice")));
                }
                numbers.push(number);
            }
            numbers.sort_unstable();
            resolved.push(numbers);
        }
        resolved.push(rest.into_iter().collect());
        resolved.retain(|group| !group.is_empty());
        if resolved.len() < 2 {
            return Err(LabError::invalid(
                "a partition needs two groups, but all nodes are in one",
            ));
        }
        self.groups = resolved;
        Ok(())
    }

    /// Restores the topology. Returns false if it was intact.
    pub(super) fn heal(&mut self) -> bool {
        let before = self.clone();
        self.groups.clear();
        for link in self.links.values_mut() {
            link.up |= link.in_topology;
        }
        *self != before
    }

    /// Adds a node with an average share, on the first side of a partition. Returns its number.
    /// It gets a default name unless `name` is valid and free.
    pub(super) fn add_node(&mut self, name: Option<&str>) -> Result<usize, LabError> {
        let number = self.names.len() + 1;
        super::plan::check_node_count(number)?;
        let neighbours = self.topology.neighbours_of_new(number, self.seed);
        check_link_count(self.links.len() + neighbours.len())?;
        // The new node goes between the last and the first. In a ring of two they stay neighbours.
        if self.topology == Topology::Ring
            && number > 3
            && let Some(link) = self.links.get_mut(&(1, number - 1))
        {
            (link.up, link.in_topology) = (false, false);
        }
        let link = Link {
            shape: self.shape,
            up: true,
            in_topology: true,
        };
        self.links
            .extend(neighbours.into_iter().map(|other| ((other, number), link)));
        self.names.push(free_name(name, &self.names));
        let share = 1.0 / number as f64;
        self.shares = self
            .shares
            .iter()
            .map(|old| old * (1.0 - share))
            .chain([share])
            .collect();
        if let Some(first) = self.groups.first_mut() {
            first.push(number);
        }
        Ok(number)
    }

    /// Returns the events that lead from `before` to this layout, or that describe all of it.
    pub(super) fn events_since(&self, before: Option<&Self>) -> Vec<Event> {
        let is_new = |(edge, link): &(&Edge, &Link)| {
            before.is_none_or(|before| before.links.get(edge) != Some(link))
        };
        let links = self
            .links
            .iter()
            .filter(is_new)
            .map(|(&(a, b), link)| Event::Link {
                a,
                b,
                latency_ms: millis(link.shape.latency),
                jitter_ms: millis(link.shape.jitter),
                bandwidth: link.shape.bandwidth,
                up: link.up,
            });
        let mut events: Vec<_> = links.collect();
        if before.is_some_and(|before| before.groups != self.groups) {
            events.push(Event::Partition {
                groups: self.groups.clone(),
            });
        }
        if before
            .is_none_or(|before| (&before.shares, before.mining) != (&self.shares, self.mining))
        {
            events.push(Event::Shares {
                shares: self.shares.clone(),
                mining: self.mining,
            });
        }
        events
    }
}

/// Returns the number of the node with this number or name. `names` starts with node 1's.
pub(crate) fn resolve<'a>(
    node: &NodeRef,
    names: impl ExactSizeIterator<Item = &'a str> + Clone,
) -> Result<usize, LabError> {
    let count = names.len();
    let by_number = node
        .0
        .parse()
        .ok()
        .filter(|number| (1..=count).contains(number));
    let by_name = || {
        (1..)
            .zip(names.clone())
            .find(|(_, name)| name.eq_ignore_ascii_case(&node.0))
    };
    by_number.or_else(|| by_name().map(|(number, _)| number)).ok_or_else(|| {
        let examples = names.clone().take(5).collect::<Vec<_>>().join(", ");
        let more = if count > 5 { ", …" } else { "" };
        LabError::invalid(format!("unknown node '{node}': expected a number from 1 to {count}, or a name ({examples}{more})"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::ChainSpec;
    use crate::lab::plan::{NodePlan, default_name};

    fn ring(nodes: usize) -> Layout {
        let node = |number| NodePlan {
            name: default_name(number),
            share: 1.0 / nodes as f64,
        };
        let plan = Plan {
            nodes: (1..=nodes).map(node).collect(),
            topology: Topology::Ring,
            link: LinkShape::default(),
            links: Vec::new(),
            chain: ChainSpec::dev(),
            block_time: None,
            mining: false,
            traffic: 0.0,
            seed: 1,
            allow_disconnected: false,
        };
        plan.layout().unwrap()
    }

    fn open(layout: &Layout) -> Vec<Edge> {
        layout.open_links().map(|(edge, _)| edge).collect()
    }

    #[test]
    fn heal_restores_the_topology_after_a_cut_and_a_link_failure() {
        let mut layout = ring(4);
        let intact = layout.clone();
        layout
            .cut(&[vec![NodeRef("Marble".into()), 1.into()]])
            .unwrap();
        assert_eq!(layout.groups, [[1, 2], [3, 4]]);
        let down = LinkChange {
            a: 4.into(),
            b: 3.into(),
            latency: None,
            jitter: None,
            bandwidth: None,
            up: Some(false),
        };
        layout.change_link(&down).unwrap();
        assert_eq!(open(&layout), [(1, 2)]);
        assert!(layout.heal());
        assert_eq!(layout, intact);
        assert!(!layout.heal());
    }

    #[test]
    fn added_node_joins_the_ring_with_an_average_share() {
        let mut layout = ring(3);
        assert_eq!(layout.add_node(None).unwrap(), 4);
        layout.heal();
        assert_eq!(open(&layout), [(1, 2), (1, 4), (2, 3), (3, 4)]);
        assert!(
            layout
                .shares
                .iter()
                .all(|share| (share - 0.25).abs() < 1e-9)
        );
    }
}
