//! The desired state of a lab: its links, partition and hash shares. A back end, which is real
//! nodes or the simulator, makes the network follow it. A method that fails changes nothing.
//!
//! Nodes are numbered from 1. To "cut" is to partition the network, and to "heal" is to restore it.
//! In a class, each student has a node, and all other nodes are the teacher's.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use quarry_core::util::format;

use super::action::{LinkChange, Outcome};
use super::config::{BackendKind, LabConfig, LabNodeConfig, fractions};
use super::event::Event;
use super::limits::{
    check_config, check_hash_rate, check_link_count, check_node_count, check_shape,
};
use super::names::{NodeNames, format_groups};
use super::regions::Placement;
use super::students::{StudentNode, Students};
use super::topology::{Edge, Topology, components, edge};
use super::values::{LinkSettings, LinkShape, NodeRef, Percent};
use crate::error::LabError;

/// The desired state of the link between two nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Link {
    /// The shape as the user has set it, so that a capped jitter returns when the latency rises.
    pub shape: LinkShape,
    /// Whether the link is switched on. A partition blocks a link without changing this.
    pub up: bool,
    /// Whether a heal brings the link up.
    in_topology: bool,
}

impl Link {
    /// Takes the link down for good: a heal does not restore it.
    const fn retire(&mut self) {
        self.up = false;
        self.in_topology = false;
    }
}

/// The network as the configuration and all actions so far have specified it.
#[derive(Debug, Clone, PartialEq)]
pub struct DesiredState {
    /// The names of the nodes and groups. They are behind an `Arc` because each action clones the
    /// state, and few actions change a name.
    pub names: Arc<NodeNames>,
    pub links: BTreeMap<Edge, Link>,
    /// The groups of the partition, which together hold every node; empty without a partition.
    pub groups: Vec<Vec<usize>>,
    /// Each node's fraction of the hash rate, beginning with node 1.
    pub shares: Vec<f64>,
    /// The total hash rate, as a multiple of that at the start.
    pub hash_rate: f64,
    pub mining: bool,
    pub students: Students,
    /// The rule by which an added node is linked.
    pub topology: Topology,
    /// The shape of a new link, without the latency between its regions.
    shape: LinkShape,
    /// The geographic region of each node, if the scenario uses regions.
    placement: Option<Placement>,
    /// The seed of a random topology.
    seed: u64,
    backend: BackendKind,
}

/// Converts a duration to fractional milliseconds.
pub fn millis(duration: Duration) -> f64 {
    duration.as_micros() as f64 / 1e3
}

impl DesiredState {
    /// Returns the initial desired state for the nodes that an attached lab has found, with the names that
    /// they have. If the configuration expects another number of nodes, their shares are equal.
    pub fn for_found_nodes(
        config: &LabConfig,
        reported_names: &[Option<&str>],
        topology: Topology,
    ) -> Result<Self, LabError> {
        let mut names = NodeNames::default();
        for name in reported_names {
            names.push_free(*name);
        }
        let count = names.len();
        let share = |index: usize| {
            if count == config.nodes.len() { config.nodes[index].share } else { 1.0 / count as f64 }
        };
        let nodes = names
            .iter()
            .enumerate()
            .map(|(index, name)| LabNodeConfig { name: name.clone(), share: share(index) })
            .collect();

        let adapted = LabConfig {
            nodes,
            topology: match &topology {
                Topology::Random(degree) if *degree >= count => Topology::Mesh,
                other => other.clone(),
            },
            groups: Vec::new(),
            links: Vec::new(),
            ..config.clone()
        };
        let mut desired = Self::initial(&adapted)?;
        desired.topology = topology;
        Ok(desired)
    }

    /// Validates the configuration and returns its initial desired state.
    pub fn initial(config: &LabConfig) -> Result<Self, LabError> {
        check_config(config)?;
        let percents: Vec<_> =
            config.nodes.iter().map(|node| Percent(node.share * 100.0)).collect();
        let mut desired = Self::new(config, fractions(&percents, config.nodes.len())?)?;
        for (edge, settings) in &config.links {
            desired.set_link(*edge, *settings)?;
        }
        desired.keep_as_topology();
        if config.allow_disconnected {
            return Ok(desired);
        }
        let parts = desired.components(1..=config.nodes.len());
        if parts.len() > 1 {
            return Err(LabError::invalid(format!(
                "topology {} is disconnected: it falls into nodes {}",
                config.topology,
                format_groups(&parts)
            )));
        }
        Ok(desired)
    }

    fn new(config: &LabConfig, shares: Vec<f64>) -> Result<Self, LabError> {
        let names = Arc::new(NodeNames::of(config)?);
        let count = config.topology.link_count(config.nodes.len()).map_err(LabError::invalid)?;
        check_link_count(count, config.backend)?;
        let edges = config
            .topology
            .edges(config.nodes.len(), config.topology_seed)
            .map_err(LabError::invalid)?;
        let mut desired = Self {
            names,
            links: BTreeMap::new(),
            groups: Vec::new(),
            shares,
            hash_rate: 1.0,
            mining: false,
            students: Students::default(),
            topology: config.topology.clone(),
            shape: config.link,
            placement: config.placement.clone(),
            seed: config.topology_seed,
            backend: config.backend,
        };
        desired.links = edges.into_iter().map(|edge| (edge, desired.new_link(edge))).collect();
        Ok(desired)
    }

    /// A link of the topology that nothing has changed.
    fn new_link(&self, edge: Edge) -> Link {
        let mut shape = self.shape;
        if let Some(placement) = &self.placement {
            shape.latency += placement.latency(edge);
        }
        Link { shape, up: true, in_topology: true }
    }

    /// Multiplies the hash rate of one node, or of all nodes. Returns the new total.
    pub fn scale_hash_rate(
        &mut self,
        factor: f64,
        node: Option<&NodeRef>,
    ) -> Result<f64, LabError> {
        let number = node.map(|node| self.resolve(node)).transpose()?;
        if number.is_some_and(|number| self.students.contains(number)) {
            return Err(LabError::invalid(
                "all students have the same hash rate; change that of a teacher's node, or of all",
            ));
        }
        let share = number.map_or(1.0, |number| self.shares[number - 1]);
        if share == 0.0 {
            return Err(LabError::invalid(
                "that node has no hash rate to multiply; give it a share first",
            ));
        }

        // The factor by which the total grows, if only `share` of it is multiplied.
        let growth = (1.0 - share) + share * factor;
        check_hash_rate(self.hash_rate * growth, self.backend)?;
        self.hash_rate *= growth;
        if let Some(number) = number {
            self.shares[number - 1] *= factor;
            for share in &mut self.shares {
                *share /= growth;
            }
            self.students.adopt(&mut self.shares)?;
        }
        Ok(self.hash_rate)
    }

    /// Returns the number of the node with this number or name.
    pub(crate) fn resolve(&self, node: &NodeRef) -> Result<usize, LabError> {
        self.names.node(node)
    }

    /// Converts shares to one fraction per node. There is one share for each node, or one for each
    /// group and for each node outside the groups. The members of a group split its share.
    pub(crate) fn fractions(&self, shares: &[Percent]) -> Result<Vec<f64>, LabError> {
        let nodes = self.names.len();
        let sizes = self.names.miner_sizes();
        if shares.len() == nodes || sizes.len() == nodes {
            return fractions(shares, nodes);
        }
        if shares.len() != sizes.len() {
            return Err(LabError::invalid(format!(
                "expected one hash share for each of the {nodes} nodes, or {} with one for each \
                 group, but got {}",
                sizes.len(),
                shares.len()
            )));
        }
        let miners = fractions(shares, sizes.len())?.into_iter().zip(sizes);
        let split = |(share, size): (f64, usize)| iter::repeat_n(share / size as f64, size);
        Ok(miners.flat_map(split).collect())
    }

    /// Sets the shares as `Self::fractions` reads them. In a class, they may leave out the students.
    pub fn set_shares(&mut self, shares: &[Percent]) -> Result<(), LabError> {
        let nodes = self.names.len();
        let students = self.students.nodes.len();
        let mut fractions = if students > 0 && shares.len() == nodes - students {
            let teacher_nodes = (1..=nodes).filter(|node| !self.students.contains(*node));
            let mut all_shares = vec![0.0; nodes];
            for (node, share) in teacher_nodes.zip(fractions(shares, shares.len())?) {
                all_shares[node - 1] = share;
            }
            all_shares
        } else {
            self.fractions(shares)?
        };
        self.students.adopt(&mut fractions)?;
        self.shares = fractions;
        Ok(())
    }

    /// Makes the links that are up now the ones that a heal restores.
    fn keep_as_topology(&mut self) {
        for link in self.links.values_mut() {
            link.in_topology = link.up;
        }
    }

    /// Returns the links that carry data: those that are up and do not cross the partition.
    pub fn open_links(&self) -> impl Iterator<Item = (Edge, LinkShape)> {
        let mut side = self.group_indexes(&self.groups);
        for node in self.students.nodes.keys() {
            if self.students.is_absent(*node) {
                // An absent student is alone on a side.
                side[*node] = self.groups.len() + node;
            }
        }
        self.links
            .iter()
            .filter(move |((a, b), link)| link.up && side[*a] == side[*b])
            .map(|(edge, link)| (*edge, link.shape.with_capped_jitter()))
    }

    /// Returns the sets of `nodes` that can reach each other without passing other nodes.
    pub fn components(&self, nodes: impl IntoIterator<Item = usize>) -> Vec<Vec<usize>> {
        components(nodes, self.open_links().map(|(edge, _)| edge))
    }

    /// Describes the partition into `groups`, and the nodes that it cuts off as a side effect.
    pub fn cut_outcome(&self, groups: &[Vec<usize>], running: &[usize]) -> Outcome {
        let separated = self.separated_from_own_side(running);
        let groups = format_groups(groups);
        if separated.is_empty() {
            return Outcome::done(format!("cut: nodes {groups}"));
        }
        let count = format::count(separated.len(), "node");
        Outcome::done(format!(
            "cut: nodes {groups}; the topology has too few links to keep each side connected, \
             which also cuts off {count}: {}",
            format_groups(&[separated])
        ))
    }

    /// Returns the `running` nodes that the partition separates from the largest part of their own
    /// side, because all their paths to it lead through another side.
    fn separated_from_own_side(&self, running: &[usize]) -> Vec<usize> {
        let present = || running.iter().copied().filter(|node| !self.students.is_absent(*node));
        let uncut_part = self.group_indexes(&components(present(), self.edges_that_are_up()));
        let side = self.group_indexes(&self.groups);

        // Of the parts that are on one side and would be connected without the cut, drop the largest.
        let mut parts = self.components(present());
        parts.sort_by_key(|part| Reverse(part.len()));
        let mut seen = BTreeSet::new();
        parts.retain(|part| {
            let member = part[0];
            let is_largest = seen.insert((side[member], uncut_part[member]));
            !is_largest
        });

        let mut nodes = parts.concat();
        nodes.sort_unstable();
        nodes
    }

    /// The links that are up, whether or not they cross the partition.
    fn edges_that_are_up(&self) -> impl Iterator<Item = Edge> {
        self.links.iter().filter(|(_, link)| link.up).map(|(edge, _)| *edge)
    }

    /// Maps each node's number to the index of its group, or to 0 if it has none.
    fn group_indexes(&self, groups: &[Vec<usize>]) -> Vec<usize> {
        let mut indexes = vec![0; self.names.len() + 1];
        for (index, group) in groups.iter().enumerate() {
            for node in group {
                indexes[*node] = index;
            }
        }
        indexes
    }

    /// Applies a change, and returns the link that it concerns.
    pub fn change_link(&mut self, change: &LinkChange) -> Result<(Edge, Link), LabError> {
        let (a, b) = edge(self.resolve(&change.a)?, self.resolve(&change.b)?);
        if a == b {
            return Err(LabError::invalid(format!("cannot link node {a} to itself")));
        }
        let link = self.set_link((a, b), change.settings())?;
        Ok(((a, b), link))
    }

    /// Changes a link, or creates it if the settings bring it up.
    pub(crate) fn set_link(
        &mut self,
        (a, b): Edge,
        settings: LinkSettings,
    ) -> Result<Link, LabError> {
        let backend = self.backend;
        let changed = |link: Link| {
            let shape = settings.applied_to(link.shape);
            let up = settings.up.unwrap_or(link.up);
            check_shape(shape, backend).map(|()| Link { shape, up, ..link })
        };
        if let Some(link) = self.links.get_mut(&(a, b)) {
            *link = changed(*link)?;
            return Ok(*link);
        }
        if settings.up != Some(true) {
            return Err(LabError::invalid(format!(
                "there is no link between nodes {a} and {b}; set it up to create one"
            )));
        }
        check_link_count(self.links.len() + 1, backend)?;
        let link = changed(Link { in_topology: false, ..self.new_link((a, b)) })?;
        self.links.insert((a, b), link);
        Ok(link)
    }

    /// Partitions the network. A side can list nodes, ranges and the names of groups. The nodes that
    /// are not listed form one more side.
    pub fn cut(&mut self, groups: &[Vec<NodeRef>]) -> Result<(), LabError> {
        let mut is_listed = vec![false; self.names.len() + 1];
        let mut resolved = Vec::new();
        for group in groups {
            let mut numbers = Vec::new();
            for node in group {
                for number in self.names.nodes(node)? {
                    if mem::replace(&mut is_listed[number], true) {
                        return Err(LabError::invalid(format!("node {number} is listed twice")));
                    }
                    numbers.push(number);
                }
            }
            numbers.sort_unstable();
            resolved.push(numbers);
        }
        let rest = (1..=self.names.len()).filter(|node| !is_listed[*node]);
        resolved.push(rest.collect());
        resolved.retain(|group| !group.is_empty());
        if resolved.len() < 2 {
            return Err(LabError::invalid(
                "a partition needs two groups, but all nodes are in one",
            ));
        }
        self.groups = resolved;
        self.connect_students();
        Ok(())
    }

    /// Partitions the network so that each side has half of the `running` nodes. In a class, each has
    /// half of the teacher's nodes too, so that both go on mining.
    pub fn cut_in_halves(&mut self, running: &[usize]) -> Result<(), LabError> {
        if running.len() < 2 {
            return Err(self.too_few_to_cut(running));
        }
        let (student_nodes, teacher_nodes): (Vec<usize>, Vec<usize>) =
            running.iter().copied().partition(|node| self.students.contains(*node));
        let teacher_half = teacher_nodes.len().div_ceil(2);
        let side_size = running.len().div_ceil(2).max(teacher_half);
        let side = teacher_nodes[..teacher_half].iter().chain(&student_nodes).take(side_size);
        self.cut(&[side.map(|node| NodeRef::from(*node)).collect()])
    }

    fn too_few_to_cut(&self, running: &[usize]) -> LabError {
        let stopped: Vec<_> =
            (1..=self.names.len()).filter(|node| !running.contains(node)).collect();
        let detail = match &stopped[..] {
            [] => String::new(),
            [other] => format!(": node {other} is stopped"),
            _ => format!(": nodes {} are stopped", format_groups(&[stopped])),
        };
        let count = if running.is_empty() { "no" } else { "only one" };
        LabError::invalid(format!("cannot partition a network with {count} running node{detail}"))
    }

    /// Ends the partition, and brings up the topology's links. If `with_students` is true, the
    /// students who have left the network return too. Returns false if there was nothing to
    /// restore.
    pub fn heal(&mut self, with_students: bool) -> bool {
        let mut was_broken = !self.groups.is_empty();
        self.groups.clear();
        if with_students {
            was_broken |= self.return_students();
        } else {
            self.connect_students();
        }
        for link in self.links.values_mut().filter(|link| link.in_topology) {
            was_broken |= !link.up;
            link.up = true;
        }
        was_broken
    }

    /// Adds a node with an average share, on the first side of a partition. Returns its number.
    /// It gets a default name unless `name` is valid and free.
    pub fn add_node(&mut self, name: Option<&str>) -> Result<usize, LabError> {
        let number = self.names.len() + 1;
        check_node_count(number, self.backend)?;
        let neighbours = self.topology.neighbours_of_new(number, self.seed);
        check_link_count(self.links.len() + neighbours.len(), self.backend)?;
        // The new node goes between the last and the first. In a ring of two they stay neighbours.
        if self.topology == Topology::Ring
            && number > 3
            && let Some(link) = self.links.get_mut(&(1, number - 1))
        {
            link.retire();
        }
        for edge in neighbours.into_iter().map(|other| (other, number)) {
            self.links.insert(edge, self.new_link(edge));
        }
        Arc::make_mut(&mut self.names).push_free(name);

        let share = 1.0 / (number - self.students.nodes.len()) as f64;
        let teacher_total = if self.students.nodes.is_empty() {
            1.0
        } else {
            self.students.teacher_shares(&self.shares).sum()
        };
        for old in &mut self.shares {
            *old *= 1.0 - share;
        }
        self.shares.push(share * teacher_total);
        self.students.rebalance(&mut self.shares);
        if let Some(first) = self.groups.first_mut() {
            first.push(number);
        }
        Ok(number)
    }

    /// The teacher's nodes to which students can be linked: those that have a link that is up, or
    /// else node 1. This leaves out an attacker's private node, which has no links.
    pub fn hosts(&self) -> Vec<usize> {
        let hosts: BTreeSet<usize> = self
            .edges_that_are_up()
            .flat_map(|(a, b)| [a, b])
            .filter(|node| !self.students.contains(*node))
            .collect();
        if hosts.is_empty() { vec![1] } else { hosts.into_iter().collect() }
    }

    /// Adds a student's node on the first side of a partition, and returns its number. It is linked
    /// to one of the teacher's nodes and to two earlier students: a mesh of 60 would cost too much.
    pub fn add_student(&mut self, name: &str) -> Result<usize, LabError> {
        let number = self.names.len() + 1;
        check_node_count(number, self.backend)?;
        let earlier: Vec<usize> = self
            .students
            .nodes
            .iter()
            .filter(|(_, student)| !student.is_removed)
            .map(|(node, _)| *node)
            .collect();
        let hosts = self.hosts();
        let others = [earlier.last(), earlier.get(earlier.len() / 2)];
        let host = &hosts[earlier.len() % hosts.len()];
        let name = self.names.free_variant(name, None);
        Arc::make_mut(&mut self.names).push(name)?;
        for other in others.into_iter().flatten().chain([host]) {
            let edge = (*other, number);
            self.links.insert(edge, self.new_link(edge));
        }

        // A node without any link is an attacker's private node.
        let linked: BTreeSet<_> = self.links.keys().flat_map(|(a, b)| [*a, *b]).collect();
        self.students.attackers = (1..number).filter(|node| !linked.contains(node)).collect();
        self.students.release_sole_attackers(&self.shares);
        self.students.nodes.insert(number, StudentNode::default());
        self.shares.push(0.0);
        if let Some(first) = self.groups.first_mut() {
            first.push(number);
        }
        self.connect_students();
        Ok(number)
    }

    /// Changes the state of a student's node.
    pub fn change_student(
        &mut self,
        node: usize,
        change: impl FnOnce(&mut StudentNode),
    ) -> Result<(), LabError> {
        let student = self.students.nodes.get_mut(&node).filter(|student| !student.is_removed);
        let Some(student) = student else {
            return Err(LabError::invalid(format!("node {node} is not a student's node")));
        };
        let before = *student;
        change(student);
        let after = *student;
        if after.is_removed {
            for (&(a, b), link) in &mut self.links {
                if a == node || b == node {
                    link.retire();
                }
            }
        }
        if before.is_away != after.is_away || before.is_removed != after.is_removed {
            self.connect_students();
        }
        self.students.rebalance(&mut self.shares);
        Ok(())
    }

    /// Returns all students to the network. Returns false if none had left.
    pub fn return_students(&mut self) -> bool {
        let mut any_was_away = false;
        for student in self.students.nodes.values_mut() {
            any_was_away |= student.is_away;
            student.is_away = false;
        }
        self.connect_students();
        any_was_away
    }

    /// Adds the links that let each student reach its side of a partition. Students have so few links
    /// that a side would otherwise fall into parts.
    fn connect_students(&mut self) {
        if self.students.nodes.is_empty() {
            return;
        }
        let hosts = self.hosts();
        let sides = if self.groups.is_empty() {
            vec![(1..=self.names.len()).collect()]
        } else {
            self.groups.clone()
        };
        for side in sides {
            let present = side.iter().filter(|node| !self.students.is_absent(**node));
            let mut parts = self.components(present.copied());
            parts.retain(|part| part.iter().all(|node| self.students.contains(*node)));
            let host = hosts.iter().find(|host| side.contains(host)).copied();

            // Link each part without a teacher's node to a host of the side, or else to the first part.
            let mut ends = host.into_iter().chain(parts.iter().map(|part| part[0]));
            let Some(hub) = ends.next() else {
                continue;
            };
            for other in ends {
                let edge = edge(hub, other);
                self.links.insert(edge, self.new_link(edge));
            }
        }
    }

    /// Returns the events that lead from `before` to this desired state, or that describe all of it.
    pub fn events_since(&self, before: Option<&Self>) -> Vec<Event> {
        let is_new = |(edge, link): &(&Edge, &Link)| {
            before.is_none_or(|before| before.links.get(edge) != Some(link))
        };
        let links = self.links.iter().filter(is_new).map(|(&(a, b), link)| Event::Link {
            a,
            b,
            latency_ms: millis(link.shape.latency),
            jitter_ms: millis(link.shape.with_capped_jitter().jitter),
            bandwidth: link.shape.bandwidth,
            up: link.up,
        });
        let students = self.students.events_since(before.map(|before| &before.students));
        let mut events: Vec<_> = students.chain(links).collect();
        if before.is_some_and(|before| before.groups != self.groups) {
            events.push(Event::Partition { groups: self.groups.clone() });
        }
        if before.is_none_or(|before| before.shares != self.shares || before.mining != self.mining)
        {
            events.push(Event::Shares { shares: self.shares.clone(), mining: self.mining });
        }
        if before.map_or(1.0, |before| before.hash_rate) != self.hash_rate {
            events.push(Event::HashRate { factor: self.hash_rate });
        }
        events
    }
}

#[cfg(test)]
mod tests {
    use quarry_core::consensus::ChainSpec;

    use super::*;
    use crate::model::chain::Retargeting;
    use crate::model::config::Model;
    use crate::model::names::default_name;

    fn ring(nodes: usize) -> DesiredState {
        let node = |number| LabNodeConfig { name: default_name(number), share: 1.0 / nodes as f64 };
        let config = LabConfig {
            backend: BackendKind::Nodes,
            model: Model::default(),
            groups: Vec::new(),
            nodes: (1..=nodes).map(node).collect(),
            topology: Topology::Ring,
            link: LinkShape::default(),
            links: Vec::new(),
            placement: None,
            chain: ChainSpec::dev(),
            retargeting: Retargeting::None,
            block_time: None,
            mining: false,
            traffic: 0.0,
            seed: 1,
            topology_seed: 1,
            allow_disconnected: false,
        };
        DesiredState::initial(&config).unwrap()
    }

    fn open(desired: &DesiredState) -> Vec<Edge> {
        desired.open_links().map(|(edge, _)| edge).collect()
    }

    #[test]
    fn heal_restores_the_topology_after_a_cut_and_a_link_failure() {
        let mut desired = ring(4);
        let intact = desired.clone();
        desired.cut(&[vec![NodeRef("Marble".into()), 1.into()]]).unwrap();
        assert_eq!(desired.groups, [[1, 2], [3, 4]]);
        let down = LinkChange {
            a: 4.into(),
            b: 3.into(),
            latency: None,
            jitter: None,
            bandwidth: None,
            up: Some(false),
        };
        desired.change_link(&down).unwrap();
        assert_eq!(open(&desired), [(1, 2)]);
        assert!(desired.heal(true));
        assert_eq!(desired, intact);
        assert!(!desired.heal(true));
    }

    #[test]
    fn nodes_that_a_cut_separates_from_their_side_are_found() {
        let (mut desired, all) = (ring(8), Vec::from_iter(1..=8));
        desired.cut_in_halves(&all).unwrap();
        assert!(desired.separated_from_own_side(&all).is_empty());
        assert_eq!(desired.separated_from_own_side(&[1, 3, 4, 5, 6, 7, 8]), [1]);
        // Without nodes 2 and 8, node 1 is alone whether or not there is a partition.
        assert!(desired.separated_from_own_side(&[1, 3, 4, 5]).is_empty());
        desired.cut(&[vec![1.into(), 3.into(), 4.into()]]).unwrap();
        assert_eq!(desired.separated_from_own_side(&all), [1, 2]);
    }

    #[test]
    fn hash_rate_of_one_node_changes_the_total_and_the_shares() {
        let mut desired = ring(4);
        assert_eq!(desired.scale_hash_rate(5.0, Some(&1.into())).unwrap(), 2.0);
        assert_eq!(desired.shares, [0.625, 0.125, 0.125, 0.125]);
        assert_eq!(desired.scale_hash_rate(0.25, None).unwrap(), 0.5);
        let before = desired.clone();
        assert!(desired.scale_hash_rate(0.0, None).is_err());
        assert_eq!(desired, before);
    }

    #[test]
    fn added_node_joins_the_ring_with_an_average_share() {
        let mut desired = ring(3);
        assert_eq!(desired.add_node(None).unwrap(), 4);
        desired.heal(true);
        assert_eq!(open(&desired), [(1, 2), (1, 4), (2, 3), (3, 4)]);
        assert!(desired.shares.iter().all(|share| (share - 0.25).abs() < 1e-9));
    }
}
