//! Validates the part of a scenario that describes the lab: `[network]`, `[chain]`, `[model]`,
//! `[[node]]` and `[[link]]`.

use std::mem;
use std::time::Duration;

use super::cursor::{Cursor, Parsed};
use super::deserializer::deserialize;
use super::nodes::{self, Described};
use super::tables::{ChainTable, File, ModelTable, NetworkTable, NodeTable, StrategyName, keys_of};
use super::values::{OneOrList, Time};
use crate::consensus::ChainSpec;
use crate::lab::model::action::{Action, LinkChange};
use crate::lab::model::chain::{ChainParameters, SCENARIO_CHAIN, lab_chain};
use crate::lab::model::config::{BackendKind, LabConfig, LabNodeConfig, ModelDelays};
use crate::lab::model::desired::DesiredState;
use crate::lab::model::limits;
use crate::lab::model::names::{NodeNames, format_groups};
use crate::lab::model::topology::{Topology, components};
use crate::lab::model::values::{Bandwidth, Delay, LinkShape, NodeRef};
use crate::lab::scenario::attacker::Role;
use crate::lab::scenario::strategy::Kind;
use crate::util::units::format_duration;

pub(super) const DEFAULT_BLOCK_TIME: Duration = Duration::from_secs(1);
const DEFAULT_GIVE_UP: u32 = 10;
const NO_LINKS: &str = "a node with a strategy has no links, because they would reveal its blocks";

/// The names of the nodes, by which a file refers to them.
#[derive(Debug, Clone, Copy)]
pub(super) struct Names<'a> {
    pub(super) names: &'a NodeNames,
    /// The node that has a strategy.
    pub(super) attacker: Option<usize>,
}

impl Names<'_> {
    pub(super) fn node(self, node: &NodeRef, cursor: Cursor<'_>) -> Parsed<usize> {
        self.names.node(node).map_err(|error| cursor.invalid(error))
    }

    /// A node that can have links.
    fn public_node(self, node: &NodeRef, cursor: Cursor<'_>) -> Parsed<usize> {
        match self.node(node, cursor)? {
            node if Some(node) == self.attacker => Err(cursor.invalid(NO_LINKS)),
            node => Ok(node),
        }
    }

    fn public_nodes(self, nodes: &[NodeRef], list: Cursor<'_>) -> Parsed<Vec<usize>> {
        let nodes = nodes.iter().zip(list.items());
        nodes
            .map(|(node, cursor)| self.public_node(node, cursor))
            .collect()
    }

    /// Returns each node of a list that can also have groups and ranges, once.
    fn peers(self, peers: &[NodeRef], list: Cursor<'_>) -> Parsed<Vec<usize>> {
        let (mut numbers, mut is_listed) = (Vec::new(), vec![false; self.names.len() + 1]);
        for (peer, cursor) in peers.iter().zip(list.items()) {
            let nodes = self
                .names
                .nodes(peer)
                .map_err(|error| cursor.invalid(error))?;
            if self.attacker.is_some_and(|node| nodes.contains(&node)) {
                return Err(cursor.invalid(NO_LINKS));
            }
            numbers.extend(nodes.filter(|node| !mem::replace(&mut is_listed[*node], true)));
        }
        Ok(numbers)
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

/// Returns the validated configuration, its initial state, and the node with a strategy if there is
/// one.
pub(super) fn validate(
    file: &File,
    root: Cursor<'_>,
    backend: BackendKind,
) -> Parsed<(LabConfig, DesiredState, Option<Role>)> {
    let (network, cursor) = (&file.network, root.at("network"));
    let tables = nodes::number(&file.node, root.at("node"), backend)?;
    let (nodes, names) = nodes::build(network, cursor, &tables, backend)?;
    let attacker = attacker(&tables, &nodes, &names)?;
    let names = Names {
        names: &names,
        attacker: attacker.as_ref().map(|role| role.node),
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
    let seed = network.seed.map_or(1, |seed| seed.0);
    let cursor = cursor.at("topology");
    let mut config = LabConfig {
        backend,
        model: model(&file.model, root.at("model"))?,
        groups: names.names.groups().to_vec(),
        nodes,
        topology: topology(network, cursor, names, seed, backend)?,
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
        // Connectivity is checked below, without the attacker.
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
    let public = (1..=config.nodes.len()).filter(|node| Some(*node) != names.attacker);
    let parts = components(public, desired.open_links().map(|(edge, _)| edge));
    if parts.len() > 1 {
        return Err(cursor.problem(format!(
            "the topology is disconnected: it falls into nodes {}; \
             link them, and use a `cut` step for a partition",
            format_groups(&parts)
        )));
    }
    config.allow_disconnected = attacker.is_some();
    Ok((config, desired, attacker))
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

fn model(table: &ModelTable, cursor: Cursor<'_>) -> Parsed<ModelDelays> {
    let delay = |given: Option<Time>, key, default| match given {
        Some(Time(delay)) if delay > limits::YEAR => {
            let most = format_duration(limits::YEAR);
            Err(cursor.at(key).expected(format!("at most {most}")))
        }
        Some(Time(delay)) => Ok(delay),
        None => Ok(default),
    };
    let default = ModelDelays::default();
    Ok(ModelDelays {
        hop: delay(table.hop_delay, "hop_delay", default.hop)?,
        validation: delay(
            table.validation_delay,
            "validation_delay",
            default.validation,
        )?,
        reaction: delay(table.reaction_delay, "reaction_delay", default.reaction)?,
    })
}

fn attacker(
    tables: &[Described<'_>],
    nodes: &[LabNodeConfig],
    names: &NodeNames,
) -> Parsed<Option<Role>> {
    let mut found = None;
    for described in tables {
        let (node, table, cursor) = (*described.nodes.start(), described.table, described.cursor);
        let Some(kind) = strategy(table, cursor)? else {
            continue;
        };
        let strategy = cursor.at("strategy");
        if found.is_some() {
            return Err(strategy.invalid("only one node can have a strategy"));
        }
        if described.count() > 1 {
            return Err(cursor.at("count").invalid(
                "a strategy needs a single node; give one node the share of the whole group",
            ));
        }
        let share = nodes[node - 1].share;
        if share <= 0.0 || share >= 1.0 {
            let reason = "the attacker and the honest nodes both need some of the hash rate";
            return Err(cursor.get("share").unwrap_or(strategy).invalid(reason));
        }
        let names = Names {
            names,
            attacker: Some(node),
        };
        let list = cursor.at("peers");
        let peers = match table.peers.as_deref() {
            None => (1..=nodes.len()).filter(|other| *other != node).collect(),
            Some([]) => return Err(list.invalid("the attacker needs at least one peer")),
            Some(peers) => names.peers(peers, list)?,
        };
        found = Some(Role { node, kind, peers });
    }
    Ok(found)
}

/// A node's strategy, or `None` for an honest node.
fn strategy(node: &NodeTable, cursor: Cursor<'_>) -> Parsed<Option<Kind>> {
    let reject = |keys: &[&str], needs: &str| match keys.iter().find_map(|key| cursor.get(key)) {
        Some(entry) => Err(entry.key_problem(format!("`{}` needs {needs}", entry.key))),
        None => Ok(()),
    };
    let kind = match node.strategy.unwrap_or(StrategyName::Honest) {
        StrategyName::Honest => {
            reject(&["peers", "confirmations", "give_up"], "a `strategy`")?;
            return Ok(None);
        }
        StrategyName::Race => Kind::Race {
            confirmations: (node.confirmations.map(|depth| depth.0))
                .ok_or_else(|| cursor.missing("confirmations"))?,
            give_up: node.give_up.map_or(DEFAULT_GIVE_UP, |depth| depth.0),
        },
        StrategyName::Selfish => Kind::Selfish,
    };
    if node.strategy != Some(StrategyName::Race) {
        reject(&["confirmations", "give_up"], "strategy = \"race\"")?;
    }
    Ok(Some(kind))
}

/// The links. A named topology is laid over the nodes without the attacker.
fn topology(
    network: &NetworkTable,
    cursor: Cursor<'_>,
    names: Names<'_>,
    seed: u64,
    backend: BackendKind,
) -> Parsed<Topology> {
    let nodes = 1..=names.names.len();
    let public: Vec<_> = nodes.filter(|node| Some(*node) != names.attacker).collect();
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
    if names.attacker.is_none() {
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

fn chain(table: &ChainTable, cursor: Cursor<'_>, block_time: Duration) -> Parsed<ChainSpec> {
    let create = |table: &ChainTable| {
        let default = ChainParameters::default();
        let parameters = ChainParameters {
            subsidy: table.subsidy.map_or(default.subsidy, |coins| coins.0),
            halving_interval: (table.halving_interval).map_or(default.halving_interval, |n| n.0),
            maturity: table.maturity.map_or(default.maturity, |blocks| blocks.0),
            max_block_size: (table.max_block_size).map_or(default.max_block_size, |size| size.0),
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
