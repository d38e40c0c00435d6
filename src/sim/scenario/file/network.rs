//! Validates the part of a scenario that describes the lab: `[network]`, `[chain]`, `[[node]]` and
//! `[[link]]`.

use std::path::Path;
use std::time::Duration;

use quarry_core::consensus::ChainSpec;

use super::cursor::{Cursor, Parsed};
use super::deserializer::deserialize;
use super::strategies::{self, GivenProgram, NO_LINKS};
use super::tables::{ChainTable, File, NetworkTable, keys_of};
use super::values::OneOrList;
use super::{model, nodes};
use crate::model::action::{Action, LinkChange};
use crate::model::chain::{ChainParameters, MAX_SPACING, Retargeting, SCENARIO_CHAIN, lab_chain};
use crate::model::config::{BackendKind, LabConfig};
use crate::model::desired::DesiredState;
use crate::model::limits;
use crate::model::names::{NodeNames, format_groups};
use crate::model::random::Random;
use crate::model::topology::{Topology, components};
use crate::model::values::{Bandwidth, Delay, LinkShape, NodeRef};
use crate::scenario::attacker::Role;

pub(super) const DEFAULT_BLOCK_TIME: Duration = Duration::from_secs(1);

/// The names of the nodes, by which a file refers to them.
#[derive(Debug, Clone, Copy)]
pub(super) struct Names<'a> {
    pub(super) names: &'a NodeNames,
    /// In the order of their nodes.
    pub(super) attackers: &'a [Role],
}

impl Names<'_> {
    pub(super) fn is_attacker(self, node: usize) -> bool {
        let found = self.attackers.binary_search_by_key(&node, |role| role.node);
        found.is_ok()
    }

    pub(super) fn node(self, node: &NodeRef, cursor: Cursor<'_>) -> Parsed<usize> {
        self.names.node(node).map_err(|error| cursor.invalid(error))
    }

    /// A node that can have links.
    fn public_node(self, node: &NodeRef, cursor: Cursor<'_>) -> Parsed<usize> {
        match self.node(node, cursor)? {
            node if self.is_attacker(node) => Err(cursor.invalid(NO_LINKS)),
            node => Ok(node),
        }
    }

    fn public_nodes(self, nodes: &[NodeRef], list: Cursor<'_>) -> Parsed<Vec<usize>> {
        let nodes = nodes.iter().zip(list.items());
        nodes
            .map(|(node, cursor)| self.public_node(node, cursor))
            .collect()
    }

    /// Returns the change with the numbers of its nodes.
    pub(super) fn link(self, change: &LinkChange, table: Cursor<'_>) -> Parsed<LinkChange> {
        Ok(LinkChange {
            a: self.public_node(&change.a, table.at("a"))?.into(),
            b: self.public_node(&change.b, table.at("b"))?.into(),
            ..*change
        })
    }
}

/// Returns the validated configuration, its initial state, and the nodes with a strategy. A relative
/// path begins at `base`.
pub(super) fn validate(
    file: &File,
    root: Cursor<'_>,
    base: &Path,
    programs: &[GivenProgram],
    backend: BackendKind,
) -> Parsed<(LabConfig, DesiredState, Vec<Role>)> {
    let (network, cursor) = (&file.network, root.at("network"));
    let tables = nodes::number(&file.node, root.at("node"), backend)?;
    let (nodes, names) = nodes::build(network, cursor, &tables, backend)?;
    let mut model = model::model(file, root, backend)?;
    let described = (&tables[..], nodes.len());
    let placement = model::placement(file, root, described, base, backend)?;
    model.bandwidths = model::bandwidths(file, described, placement.as_ref(), backend)?;
    let attackers = strategies::validate(&tables, &nodes, &names, programs, model.gamma)?;
    let names = Names {
        names: &names,
        attackers: &attackers,
    };
    let block_time = network.block_time.map(|time| time.0);
    let spacing = block_time.unwrap_or(DEFAULT_BLOCK_TIME);
    limits::check_block_time(spacing, backend)
        .map_err(|error| cursor.at("block_time").invalid(error))?;
    check_link_values(
        [network.latency, network.jitter],
        network.bandwidth,
        cursor,
        backend,
    )?;
    let traffic = network.traffic.map_or(0.0, |rate| rate.0);
    limits::check_traffic(traffic, backend).map_err(|error| cursor.at("traffic").invalid(error))?;
    let mining = network.mining.unwrap_or(true);
    let seed = network.seed();
    let cursor = cursor.at("topology");
    let mut config = LabConfig {
        backend,
        model,
        placement,
        retargeting: retargeting(&file.chain, root.at("chain"), spacing, backend)?,
        groups: names.names.groups().to_vec(),
        nodes,
        topology: topology(network, cursor, names, relies_on_links(root), backend)?,
        link: LinkShape {
            latency: network.latency.map_or(Duration::ZERO, |delay| delay.0),
            jitter: network.jitter.map_or(Duration::ZERO, |delay| delay.0),
            bandwidth: network.bandwidth.and_then(|bits| bits.0),
        },
        links: Vec::new(),
        chain: chain(&file.chain, root.at("chain"), spacing)?,
        block_time: block_time.or(mining.then_some(DEFAULT_BLOCK_TIME)),
        mining,
        traffic,
        seed,
        // Connectivity is checked below, without the attackers.
        allow_disconnected: true,
    };
    let mut desired = DesiredState::initial(&config).map_err(|error| cursor.problem(error))?;
    for (change, table) in file.link.iter().zip(root.at("link").items()) {
        check_link_values(
            [change.latency, change.jitter],
            change.bandwidth,
            table,
            backend,
        )?;
        let change = names.link(change, table)?;
        let changed = desired.change_link(&change);
        changed.map_err(|error| table.problem(error))?;
        config.links.push(Action::Link(change));
    }
    let public = (1..=config.nodes.len()).filter(|node| !names.is_attacker(*node));
    let parts = components(public, desired.open_links().map(|(edge, _)| edge));
    if parts.len() > 1 {
        return Err(cursor.problem(format!(
            "the topology is disconnected: it falls into nodes {}; \
             link them, and use a `cut` step for a partition",
            format_groups(&parts)
        )));
    }
    config.allow_disconnected = !attackers.is_empty();
    Ok((config, desired, attackers))
}

/// Rejects a link's latency, jitter or bandwidth that the back end cannot honour.
pub(super) fn check_link_values(
    delays: [Option<Delay>; 2],
    bandwidth: Option<Bandwidth>,
    table: Cursor<'_>,
    backend: BackendKind,
) -> Parsed<()> {
    for (key, delay) in ["latency", "jitter"].into_iter().zip(delays) {
        let delay = delay.map_or(Duration::ZERO, |delay| delay.0);
        limits::check_delay(delay, backend).map_err(|error| table.at(key).invalid(error))?;
    }
    limits::check_bandwidth(bandwidth.and_then(|bits| bits.0), backend)
        .map_err(|error| table.at("bandwidth").invalid(error))
}

/// Whether the file names links of its topology, or extends it.
fn relies_on_links(root: Cursor<'_>) -> bool {
    let steps = root.get("step").map(Cursor::items).unwrap_or_default();
    let mut actions = steps.iter().filter_map(|step| step.get("action"));
    root.get("link").is_some() || actions.any(|action| action.keyword(&["link", "add"]).is_ok())
}

/// The links. A named topology is laid over the nodes without the attackers.
fn topology(
    network: &NetworkTable,
    cursor: Cursor<'_>,
    names: Names<'_>,
    is_relied_on: bool,
    backend: BackendKind,
) -> Parsed<Topology> {
    let nodes = 1..=names.names.len();
    let mut public: Vec<_> = nodes.filter(|node| !names.is_attacker(*node)).collect();
    let named = match &network.topology {
        None => Topology::default_for(public.len()),
        Some(OneOrList::One(named)) => named.clone(),
        Some(OneOrList::List(pairs)) => {
            let mut edges = Vec::new();
            for (pair, cursor) in pairs.iter().zip(cursor.items()) {
                let [a, b] = names.public_nodes(pair, cursor)?[..] else {
                    return Err(cursor.invalid("each link is a pair of nodes, such as [1, 2]"));
                };
                edges.push((a, b));
            }
            return Ok(Topology::Edges(edges));
        }
    };
    let (seed, size) = (network.seed(), public.len());
    if !is_relied_on
        && matches!(named, Topology::Random(degree) if degree % 2 == 1 && size % 2 == 1)
    {
        // One node has a link fewer, which would always be the last.
        public.rotate_left(Random::new(seed, "rotation").below(size));
    } else if names.attackers.is_empty() {
        return Ok(named);
    }
    let count = named
        .link_count(public.len())
        .map_err(|error| cursor.problem(error))?;
    limits::check_link_count(count, backend).map_err(|error| cursor.problem(error))?;
    let edges = named.edges(public.len(), seed);
    let edges = edges.map_err(|error| cursor.problem(error))?.into_iter();
    let renumbered = edges.map(|(a, b)| (public[a - 1], public[b - 1]));
    Ok(Topology::Edges(renumbered.collect()))
}

fn retargeting(
    table: &ChainTable,
    cursor: Cursor<'_>,
    block_time: Duration,
    backend: BackendKind,
) -> Parsed<Retargeting> {
    let is_spacing = block_time.subsec_nanos() == 0 && block_time.as_secs() <= MAX_SPACING.into();
    match table.retarget.unwrap_or_default() {
        Retargeting::Bitcoin if backend == BackendKind::Nodes => {
            Err(cursor.at("retarget").invalid(limits::ONLY_SIMULATED))
        }
        Retargeting::Quarry if !is_spacing => Err(cursor.at("retarget").invalid(
            "Quarry's rule uses timestamps, so it needs a `block_time` of whole seconds, \
             up to a day",
        )),
        rule => Ok(rule),
    }
}

fn chain(table: &ChainTable, cursor: Cursor<'_>, block_time: Duration) -> Parsed<ChainSpec> {
    let create = |table: &ChainTable| {
        let default = ChainParameters::default();
        let parameters = ChainParameters {
            subsidy: table.subsidy.map_or(default.subsidy, |coins| coins.0),
            halving_interval: (table.halving_interval).map_or(default.halving_interval, |n| n.0),
            maturity: table.maturity.map_or(default.maturity, |blocks| blocks.0),
            max_block_size: (table.max_block_size).map_or(default.max_block_size, |size| size.0),
            retargeting: table.retarget.unwrap_or_default(),
        };
        lab_chain(SCENARIO_CHAIN, block_time, parameters)
    };
    create(table).map_err(|error| {
        // The limits depend on each other, so a later key can make an earlier one valid. The key to
        // blame is the last one before which the chain was valid.
        let keys = keys_of::<ChainTable>();
        let was_valid = |index: &usize| {
            deserialize(cursor.with_only(&keys[..*index]))
                .is_ok_and(|table: ChainTable| create(&table).is_ok())
        };
        let mut blamed = (0..keys.len()).rev().filter(was_valid);
        let blamed = blamed.find_map(|index| cursor.get(&keys[index]));
        blamed.unwrap_or(cursor).problem(error)
    })
}

/// Whether the seed decides on links or regions, among `public` nodes without a strategy.
pub(super) fn is_random(network: &NetworkTable, config: &LabConfig, public: usize) -> bool {
    let has_choice =
        |named: &Topology| matches!(named, Topology::Random(degree) if degree + 1 < public);
    let has_random_links = match &network.topology {
        None => has_choice(&Topology::default_for(public)),
        Some(OneOrList::One(named)) => has_choice(named),
        Some(OneOrList::List(_)) => false,
    };
    has_random_links || config.placement.iter().any(|placement| placement.is_random)
}
