//! Reads the part of a scenario that describes the lab: `[network]`, `[chain]`, `[[node]]` and
//! `[[link]]`.

use std::time::Duration;

use super::attacker::Role;
use super::document::{Data, Parsed, Table, Value};
use super::strategy::Kind;
use crate::lab::model::action::{Action, LinkChange};
use crate::lab::model::chain::{ChainParameters, SCENARIO_CHAIN};
use crate::lab::model::chain::{check_block_time, lab_chain};
use crate::lab::model::config::{self, LabConfig, LabNodeConfig};
use crate::lab::model::desired::DesiredState;
use crate::lab::model::names::{check_name, default_name, format_groups, resolve};
use crate::lab::model::topology::{Topology, components};
use crate::lab::model::values::{Bandwidth, Coins, Delay, LinkShape, NodeRef, TrafficRate};

pub(super) const NETWORK_KEYS: [&str; 9] = [
    "nodes",
    "topology",
    "latency",
    "jitter",
    "bandwidth",
    "block_time",
    "mining",
    "traffic",
    "seed",
];
pub(super) const CHAIN_KEYS: [&str; 4] =
    ["subsidy", "halving_interval", "maturity", "max_block_size"];
pub(super) const LINK_KEYS: [&str; 6] = ["a", "b", "latency", "jitter", "bandwidth", "up"];
const NODE_KEYS: [&str; 6] = [
    "name",
    "share",
    "strategy",
    "peers",
    "confirmations",
    "give_up",
];

const DEFAULT_NODES: usize = 3;
pub(super) const DEFAULT_BLOCK_TIME: Duration = Duration::from_secs(1);
const DEFAULT_GIVE_UP: u32 = 10;
/// Maximum confirmations and give-up depth of a race, which bound the depth of its reorgs.
const MAX_DEPTH: u32 = 100;
/// How far from 1 the sum of the shares may be, so that three shares of 0.333 are accepted.
const SHARES_TOLERANCE: f64 = 0.005;

/// The names of the nodes, by which a file refers to them.
#[derive(Debug, Clone, Copy)]
pub(super) struct Names<'a> {
    pub(super) names: &'a [String],
    /// The node that has a strategy.
    pub(super) attacker: Option<usize>,
}

impl Names<'_> {
    pub(super) fn node(self, value: &Value) -> Parsed<usize> {
        let names = self.names.iter().map(String::as_str);
        resolve(&value.parsed()?, names).map_err(|error| value.invalid(error))
    }

    /// A node that can have links.
    fn public_node(self, value: &Value) -> Parsed<usize> {
        match self.node(value)? {
            node if Some(node) == self.attacker => Err(value.invalid(
                "a node with a strategy has no links, because they would reveal its blocks",
            )),
            node => Ok(node),
        }
    }

    pub(super) fn link(self, table: Table<'_>) -> Parsed<LinkChange> {
        Ok(LinkChange {
            a: NodeRef::from(self.public_node(table.required("a")?)?),
            b: NodeRef::from(self.public_node(table.required("b")?)?),
            latency: table.read("latency", Value::parsed)?,
            jitter: table.read("jitter", Value::parsed)?,
            bandwidth: table.read("bandwidth", Value::parsed)?,
            up: table.read("up", Value::flag)?,
        })
    }
}

/// Returns the validated configuration, and the node with a strategy if there is one.
pub(super) fn read(root: Table<'_>) -> Parsed<(LabConfig, Option<Role>)> {
    let network = root.section("network", &NETWORK_KEYS)?;
    let tables = root.sections("node")?.iter();
    let tables: Vec<_> = tables
        .map(|node| node.table(&NODE_KEYS))
        .collect::<Parsed<_>>()?;
    let nodes = nodes(network, &tables)?;
    let names: Vec<_> = nodes.iter().map(|node| node.name.clone()).collect();
    let attacker = attacker(&tables, &nodes, &names)?;
    let names = Names {
        names: &names,
        attacker: attacker.as_ref().map(|role| role.node),
    };
    let block_time = network.read("block_time", |value| {
        let time = value.duration()?;
        check_block_time(time).map_err(|error| value.invalid(error))?;
        Ok(time)
    })?;
    let mining = network.read("mining", Value::flag)?.unwrap_or(true);
    let seed = network.read("seed", |seed| seed.integer(0..=i64::MAX.unsigned_abs()))?;
    let seed = seed.unwrap_or(1);
    let delay = |key| Ok((network.read(key, Value::parsed::<Delay>)?).map(|delay| delay.0));
    let bandwidth = network.read("bandwidth", Value::parsed::<Bandwidth>)?;
    let traffic = network.read("traffic", Value::parsed::<TrafficRate>)?;
    let mut config = LabConfig {
        nodes,
        topology: topology(network, names, seed)?,
        link: LinkShape {
            latency: delay("latency")?.unwrap_or_default(),
            jitter: delay("jitter")?.unwrap_or_default(),
            bandwidth: bandwidth.and_then(|bits| bits.0),
        },
        links: Vec::new(),
        chain: chain(root, block_time.unwrap_or(DEFAULT_BLOCK_TIME))?,
        block_time: block_time.or(mining.then_some(DEFAULT_BLOCK_TIME)),
        mining,
        traffic: traffic.map_or(0.0, |rate| rate.0),
        seed,
        // Connectivity is checked below, without the attacker.
        allow_disconnected: true,
    };
    let origin = network
        .get("topology")
        .map_or(network.origin, |value| &value.origin);
    let mut desired = DesiredState::initial(&config).map_err(|error| origin.problem(error))?;
    for link in root.sections("link")? {
        let change = names.link(link.table(&LINK_KEYS)?)?;
        let changed = desired.change_link(&change);
        changed.map_err(|error| link.origin.problem(error))?;
        config.links.push(Action::Link(change));
    }
    let public = (1..=config.nodes.len()).filter(|node| Some(*node) != names.attacker);
    let parts = components(public, desired.open_links().map(|(edge, _)| edge));
    if parts.len() > 1 {
        return Err(origin.problem(format!(
            "the topology is disconnected: it falls into nodes {}; link them, and use a `cut` step for a partition",
            format_groups(&parts)
        )));
    }
    config.allow_disconnected = attacker.is_some();
    Ok((config, attacker))
}

/// The nodes without a share split what the others leave.
fn nodes(network: Table<'_>, tables: &[Table<'_>]) -> Parsed<Vec<LabNodeConfig>> {
    let count = network.read("nodes", |value| {
        let (least, most) = crate::lab::NODES.into_inner();
        match value.integer(least as usize..=most as usize)? {
            count if count < tables.len() => Err(value.invalid(format!(
                "the file has {} [[node]] tables, which is more than {count}",
                tables.len()
            ))),
            count => Ok(count),
        }
    })?;
    let listed = tables.last().map(|last| {
        config::check_node_count(tables.len()).map_err(|error| last.origin.problem(error))?;
        Ok(tables.len())
    });
    let count = count.or(listed.transpose()?).unwrap_or(DEFAULT_NODES);
    let mut nodes = Vec::new();
    let (mut sum, mut open, mut last_share) = (0.0, Vec::new(), None);
    for index in 0..count {
        let value = |key| tables.get(index).and_then(|table| table.get(key));
        let name = value("name").map(Value::text).transpose()?;
        let name = name.map_or_else(|| default_name(index + 1), str::to_owned);
        let origin = value("name").map_or(network.origin, |name| &name.origin);
        check_name(&name, &nodes).map_err(|error| origin.problem(error))?;
        let share = value("share").map(Value::fraction).transpose()?;
        match share {
            Some(share) => (sum, last_share) = (sum + share, value("share")),
            None => open.push(index),
        }
        let share = share.unwrap_or_default();
        nodes.push(LabNodeConfig { name, share });
    }
    let is_wrong = sum > 1.0 + SHARES_TOLERANCE || open.is_empty() && sum < 1.0 - SHARES_TOLERANCE;
    if let Some(last) = last_share.filter(|_| is_wrong) {
        let sum = (sum * 1e4_f64).round() / 1e4;
        return Err(last
            .origin
            .problem(format!("the shares add up to {sum}, not 1")));
    }
    for index in &open {
        nodes[*index].share = (1.0 - sum).max(0.0) / open.len() as f64;
    }
    if open.is_empty() || sum > 1.0 {
        nodes.iter_mut().for_each(|node| node.share /= sum);
    }
    Ok(nodes)
}

fn attacker(
    tables: &[Table<'_>],
    nodes: &[LabNodeConfig],
    names: &[String],
) -> Parsed<Option<Role>> {
    let mut found = None;
    for (node, table) in (1..).zip(tables) {
        let Some((kind, value)) = strategy(*table)? else {
            continue;
        };
        if found.is_some() {
            return Err(value.invalid("only one node can have a strategy"));
        }
        let share = nodes[node - 1].share;
        if share <= 0.0 || share >= 1.0 {
            let reason = "the attacker and the honest nodes both need some of the hash rate";
            return Err(table.get("share").unwrap_or(value).invalid(reason));
        }
        let names = Names {
            names,
            attacker: Some(node),
        };
        let peers = table.read("peers", |peers| match peers.list()? {
            [] => Err(peers.invalid("the attacker needs at least one peer")),
            peers => peers.iter().map(|peer| names.public_node(peer)).collect(),
        })?;
        let others = || (1..=nodes.len()).filter(|other| *other != node).collect();
        let peers = peers.unwrap_or_else(others);
        found = Some(Role { node, kind, peers });
    }
    Ok(found)
}

/// A node's strategy and the value that names it, or `None` for an honest node.
fn strategy(node: Table<'_>) -> Parsed<Option<(Kind, &Value)>> {
    let reject = |keys: &[&str], needs: &str| match keys.iter().find_map(|key| node.get(key)) {
        Some(value) => Err(value
            .key_origin
            .problem(format!("`{}` needs {needs}", value.key))),
        None => Ok(()),
    };
    let value = node.get("strategy");
    let name = value.map(Value::keyword).transpose()?;
    let (Some(value), Some(name)) = (value, name.filter(|name| name != "honest")) else {
        reject(&["peers", "confirmations", "give_up"], "a `strategy`")?;
        return Ok(None);
    };
    let depth = |value: &Value| value.integer(1..=MAX_DEPTH);
    let kind = match name.as_str() {
        "race" => Kind::Race {
            confirmations: depth(node.required("confirmations")?)?,
            give_up: node.read("give_up", depth)?.unwrap_or(DEFAULT_GIVE_UP),
        },
        "selfish" => {
            reject(&["confirmations", "give_up"], "strategy = \"race\"")?;
            Kind::Selfish
        }
        _ => return Err(value.expected("\"honest\", \"race\" or \"selfish\"")),
    };
    Ok(Some((kind, value)))
}

/// The links. A named topology is laid over the nodes without the attacker.
fn topology(network: Table<'_>, names: Names<'_>, seed: u64) -> Parsed<Topology> {
    let nodes = 1..=names.names.len();
    let public: Vec<_> = nodes.filter(|node| Some(*node) != names.attacker).collect();
    let value = network.get("topology");
    if let Some(Data::List(pairs)) = value.map(|value| &value.data) {
        let edge = |pair: &Value| match pair.list() {
            Ok([a, b]) => Ok((names.public_node(a)?, names.public_node(b)?)),
            _ => Err(pair.invalid("each link is a pair of nodes, such as [1, 2]")),
        };
        return Ok(Topology::Edges(
            pairs.iter().map(edge).collect::<Parsed<_>>()?,
        ));
    }
    let named = value.map(Value::parsed).transpose()?;
    let named = named.unwrap_or(Topology::default_for(public.len()));
    if names.attacker.is_none() {
        return Ok(named);
    }
    let origin = value.map_or(network.origin, |value| &value.origin);
    let edges = named.edges(public.len(), seed);
    let edges = edges.map_err(|error| origin.problem(error))?.into_iter();
    let renumbered = edges.map(|(a, b)| (public[a - 1], public[b - 1]));
    Ok(Topology::Edges(renumbered.collect()))
}

fn chain(root: Table<'_>, block_time: Duration) -> Parsed<crate::consensus::ChainSpec> {
    let table = root.section("chain", &CHAIN_KEYS)?;
    let create = |parameters| lab_chain(SCENARIO_CHAIN, block_time, parameters);
    let mut parameters = ChainParameters::default();
    let mut blamed = table.origin;
    for value in CHAIN_KEYS.iter().filter_map(|key| table.get(key)) {
        let was_valid = create(parameters).is_ok();
        match value.key.as_str() {
            "subsidy" => parameters.subsidy = value.parsed::<Coins>()?.0,
            "halving_interval" => parameters.halving_interval = value.integer(1..=u32::MAX)?,
            "maturity" => parameters.maturity = value.integer(0..=u32::MAX)?,
            _ => parameters.max_block_size = value.size()?,
        }
        // The limits depend on each other, so a later value can make an earlier one valid.
        if was_valid {
            blamed = &value.origin;
        }
    }
    create(parameters).map_err(|error| blamed.problem(error))
}
