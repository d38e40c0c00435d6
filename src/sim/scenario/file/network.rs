//! Validates the part of a scenario that describes the lab: `[network]`, `[chain]`, `[[node]]` and
//! `[[link]]`.
//!
//! An attacker is a node with a mining strategy. Besides errors, validation collects doubts:
//! ambiguities for which an experiment rejects the scenario, while a live lab still plays it.

use std::time::Duration;

use quarry_core::consensus::ChainSpec;
use quarry_core::util::format;

use super::cursor::{Cursor, Parsed};
use super::deserializer::deserialize;
use super::graph::LinkFile;
use super::inputs::{InputReader, Inputs};
use super::links::{self, Names, Rotation, check_link_values};
use super::nodes::Described;
use super::strategies::{self, GivenProgram};
use super::tables::{ChainTable, File, NetworkTable, keys_of};
use super::values::{Size, Time, Whole};
use super::{model, nodes};
use crate::model::chain::{ChainParameters, MAX_SPACING, Retargeting, SCENARIO_CHAIN, lab_chain};
use crate::model::config::{BackendKind, LabConfig};
use crate::model::desired::DesiredState;
use crate::model::limits;
use crate::model::topology::{Edge, Topology};
use crate::model::values::{Coins, LinkSettings, LinkShape, TrafficRate};
use crate::scenario::attacker::Role;
use crate::scenario::source::Source;
use crate::scenario::strategy::Kind;

pub(super) const DEFAULT_BLOCK_TIME: Duration = Duration::from_secs(1);

/// The validated lab of a scenario.
pub(super) struct Network {
    pub(super) config: LabConfig,
    /// The state before the first step.
    pub(super) desired: DesiredState,
    pub(super) attackers: Vec<Role>,
}

/// The links before the `[[link]]` tables change them.
struct InitialLinks {
    topology: Topology,
    /// The values that the file of links gives to single links.
    settings: Vec<(Edge, LinkSettings)>,
}

/// Builds the lab's configuration: the nodes, the model, the attackers, the links and the chain, in
/// this order. Warnings and doubts are added to `reader.inputs`.
pub(super) fn validate(
    file: &File,
    root: Cursor<'_>,
    reader: &mut InputReader<'_>,
    programs: &[GivenProgram],
    backend: BackendKind,
    rotation: Rotation,
) -> Parsed<Network> {
    let network = &file.network;
    let cursor = root.at("network");

    let tables = nodes::assign_numbers(&file.node, root.at("node"), backend)?;
    let mut link_file = read_link_file(network, cursor, reader)?;
    let nodes = nodes::build(file, cursor, tables, link_file.as_mut(), reader, backend)?;

    let mut model = model::model(file, root, backend)?;
    let placement = model::placement(file, root, &nodes, reader, backend)?;
    model.bandwidths = model::bandwidths(file, &nodes, placement.as_ref(), backend)?;

    let attackers = strategies::validate(&nodes, programs, model.known_gamma())?;
    let doubt = replaced_strategy(&nodes.tables, &attackers, reader);
    reader.inputs.doubts.extend(doubt);
    for described in nodes.tables.iter().filter(|described| described.is_linked()) {
        model::need_simulator(described.cursor, &["linked"], backend)?;
    }
    model.linked_attackers =
        attackers.iter().filter(|role| role.is_linked).map(|role| role.node).collect();

    let block_time = network.block_time.map(|Time(time)| time);
    let spacing = block_time.unwrap_or(DEFAULT_BLOCK_TIME);
    limits::check_block_time(spacing, backend)
        .map_err(|error| cursor.at("block_time").invalid(error))?;
    check_link_values(network.link_defaults(), cursor, backend)?;
    let traffic = network.traffic.map_or(0.0, |TrafficRate(rate)| rate);
    limits::check_traffic(traffic, backend).map_err(|error| cursor.at("traffic").invalid(error))?;
    let mining = network.mining.unwrap_or(true);

    let names = Names { names: &nodes.names, attackers: &attackers };
    let links_cursor = cursor.get("links").unwrap_or(cursor.at("topology"));
    let initial_links = if let Some(link_file) = link_file {
        let has_default = has_default_latency(cursor, reader, placement.is_some());
        links_from_file(link_file, file, root, names, has_default, &mut reader.inputs, backend)?
    } else {
        let rotation = if links::adds_nodes(root) { Rotation::None } else { rotation };
        let warnings = &mut reader.inputs.warnings;
        let topology = links::topology(network, links_cursor, names, rotation, backend, warnings)?;
        InitialLinks { topology, settings: Vec::new() }
    };

    let mut config = LabConfig {
        backend,
        model,
        placement,
        retargeting: retargeting(&file.chain, root.at("chain"), spacing, backend)?,
        groups: names.names.groups().to_vec(),
        nodes: nodes.configs,
        topology: initial_links.topology,
        link: network.link_defaults().applied_to(LinkShape::default()),
        links: initial_links.settings,
        chain: chain(&file.chain, root.at("chain"), spacing)?,
        block_time: block_time.or(mining.then_some(DEFAULT_BLOCK_TIME)),
        mining,
        traffic,
        seed: network.seed(),
        topology_seed: network.topology_seed(),
        // Connectivity is checked below, without the attackers.
        allow_disconnected: true,
    };
    let mut desired =
        DesiredState::initial(&config).map_err(|error| links_cursor.problem(error))?;
    links::apply_tables(file, root.at("link"), names, &mut config, &mut desired)?;
    links::check_connected(&desired, names, links_cursor)?;
    config.allow_disconnected = !attackers.is_empty();

    let inputs = &mut reader.inputs;
    inputs.warnings.extend(separating_attacker(&config, &desired, names));
    inputs.warnings.extend(config.chain.half_life_warning());
    let program_nodes = programs.iter().map(|(node, _)| node);
    inputs.doubts.extend(inputs.numbers.doubt(root, program_nodes, names.names));
    inputs.doubts.extend(unplaced_attacker(network, &config, &nodes.tables, names));
    inputs.doubts.extend(instant_ties(&config, &desired, &attackers));
    inputs.has_capped_jitter =
        desired.links.values().any(|link| link.shape.jitter > link.shape.latency);
    Ok(Network { config, desired, attackers })
}

/// Whether the user has chosen a latency for the links to which the file of links gives none.
fn has_default_latency(network: Cursor<'_>, reader: &InputReader<'_>, has_regions: bool) -> bool {
    // A built-in scenario's latency was not chosen with the user's file of links in mind, so it
    // counts only if `--set` gives it.
    let is_users_scenario = Source::built_in(&reader.source.name).is_none();
    let is_chosen =
        |key| network.get(key).is_some_and(|value| is_users_scenario || reader.is_flag(value));
    is_chosen("latency")
        || is_chosen("regions")
        || reader.inputs.names_regions
        || (is_users_scenario && has_regions)
}

/// Returns the links of a file of links. Unless the user has chosen a default latency, it also
/// checks that the file's own latencies are not missing by mistake.
fn links_from_file(
    link_file: LinkFile<'_>,
    file: &File,
    root: Cursor<'_>,
    names: Names<'_>,
    has_default_latency: bool,
    inputs: &mut Inputs,
    backend: BackendKind,
) -> Parsed<InitialLinks> {
    if !has_default_latency {
        inputs.warnings.extend(link_file.check_unread_latency()?);
    }
    let mut links =
        link_file.links(names.names, |node| names.check_linked(node), backend, inputs)?;
    if !has_default_latency {
        inputs.doubts.extend(missing_latency(&links, file, root));
    }
    inputs.has_simblock_regions &= links.iter().any(|(_, link)| link.latency.is_none());

    let edges = links.iter().map(|(edge, _)| *edge).collect();
    links.retain(|(_, settings)| *settings != LinkSettings::default());
    Ok(InitialLinks { topology: Topology::Edges(edges), settings: links })
}

/// Finds a strategy from `--set` that `--strategy` replaces.
fn replaced_strategy(
    tables: &[Described<'_>],
    attackers: &[Role],
    reader: &InputReader<'_>,
) -> Option<String> {
    let is_program = |node| {
        attackers.iter().any(|role| role.node == node && matches!(role.kind, Kind::External(_)))
    };
    let is_replaced = |described: &Described<'_>| {
        described.cursor.get("strategy").is_some_and(|strategy| reader.is_flag(strategy))
            && described.nodes.clone().all(is_program)
    };
    tables.iter().any(is_replaced).then(|| {
        "--strategy replaces the strategy that --set gives its node; remove one of them".to_owned()
    })
}

/// Warns if only attackers connect some of the honest nodes.
fn separating_attacker(
    config: &LabConfig,
    desired: &DesiredState,
    names: Names<'_>,
) -> Option<String> {
    let honest = names.linked().filter(|node| !names.is_attacker(*node));
    let is_separated =
        !config.model.linked_attackers.is_empty() && desired.components(honest).len() > 1;
    is_separated.then(|| {
        "all paths between some honest nodes lead through an attacker, which keeps \
         their blocks from each other; the results include that advantage"
            .to_owned()
    })
}

/// Finds an attacker whose table does not say whether the network's graph, regions and bandwidths
/// apply to it.
fn unplaced_attacker(
    network: &NetworkTable,
    config: &LabConfig,
    tables: &[Described<'_>],
    names: Names<'_>,
) -> Option<String> {
    let places_nodes = network.links.is_some()
        || config.placement.is_some()
        || !config.model.bandwidths.is_empty();
    if !places_nodes {
        return None;
    }
    let is_decided = |role: &Role| {
        nodes::table_of(tables, role.node)
            .is_some_and(|Described { table, .. }| table.linked.is_some() || table.peers.is_some())
    };
    let role = names.attackers.iter().find(|role| !is_decided(role))?;
    Some(format!(
        "the attacker {} would be outside the network's graph, regions and bandwidths, and \
         reach every node at once; in its [[node]] table, confirm this with `linked = false`, \
         or simulate it as one of the network's nodes with `linked = true`",
        names.names[role.node - 1]
    ))
}

/// Finds ties that neither `gamma` nor any delay decides.
fn instant_ties(config: &LabConfig, desired: &DesiredState, attackers: &[Role]) -> Option<String> {
    let model = &config.model;
    let mut shapes = desired.open_links().map(|(_, shape)| shape);
    let has_open_ties = attackers.iter().any(|role| !role.kind.is_race())
        && model.known_gamma().is_none()
        && config.backend == BackendKind::Simulator;
    let is_instant = model.reaction.is_zero() && model.hop.is_zero() && model.bandwidths.is_empty();
    (has_open_ties && is_instant && shapes.any(|shape| shape == LinkShape::default())).then(|| {
        "without any delay, the order of simultaneous messages would decide the ties, which says \
         nothing about a real network; set `gamma` or a latency"
            .to_owned()
    })
}

/// Finds links without a latency, if the file of links gives one to other links.
fn missing_latency(
    links: &[(Edge, LinkSettings)],
    file: &File,
    root: Cursor<'_>,
) -> Option<String> {
    let blanks = links.iter().filter(|(_, link)| link.latency.is_none()).count();
    if blanks == links.len() {
        return None;
    }
    let adds_blank_links = links::adds_nodes(root)
        || file.link.iter().any(|link| link.up == Some(true) && link.latency.is_none());
    let which = match blanks {
        0 if adds_blank_links => "the links that the scenario adds".to_owned(),
        0 => return None,
        _ => format::count(blanks, "link"),
    };
    Some(format!(
        "the file of links has no latency for {which}; set `latency` for them, in [network] or \
         with --set, even if it is 0"
    ))
}

/// Reads the file of `links`. If it comes from `--set`, it replaces the scenario's own topology.
fn read_link_file<'a>(
    network: &NetworkTable,
    table: Cursor<'a>,
    reader: &mut InputReader<'_>,
) -> Parsed<Option<LinkFile<'a>>> {
    let Some(name) = &network.links else {
        return Ok(None);
    };
    let cursor = table.at("links");
    if let Some(topology) = table.get("topology") {
        let is_replaced = reader.is_flag(cursor) && !reader.is_flag(topology);
        if !is_replaced {
            return Err(topology.invalid("`links` gives the links too; give only one of them"));
        }
    }
    LinkFile::read(reader, name, cursor).map(Some)
}

/// Returns the rule for difficulty adjustment, if it suits the block time and the back end.
fn retargeting(
    table: &ChainTable,
    cursor: Cursor<'_>,
    block_time: Duration,
    backend: BackendKind,
) -> Parsed<Retargeting> {
    model::need_simulator(cursor, &["half_life"], backend)?;
    if let Some(Time(half_life)) = table.half_life {
        let cursor = cursor.at("half_life");
        if table.retarget != Some(Retargeting::Quarry) {
            return Err(cursor.invalid("it needs retarget = \"quarry\""));
        }
        if !(block_time..=limits::YEAR).contains(&half_life) {
            return Err(cursor.expected("from one block time to 365 days"));
        }
    }

    let is_valid_spacing =
        block_time.subsec_nanos() == 0 && block_time.as_secs() <= MAX_SPACING.into();
    match table.retarget.unwrap_or_default() {
        Retargeting::Bitcoin if backend == BackendKind::Nodes => {
            Err(cursor.at("retarget").invalid(limits::ONLY_SIMULATED))
        }
        Retargeting::Quarry if !is_valid_spacing => Err(cursor.at("retarget").invalid(
            "Quarry's rule uses timestamps, so it needs a `block_time` of whole seconds, \
             up to a day",
        )),
        rule => Ok(rule),
    }
}

fn chain_parameters(table: &ChainTable) -> ChainParameters {
    let default = ChainParameters::default();
    ChainParameters {
        subsidy: table.subsidy.map_or(default.subsidy, |Coins(coins)| coins),
        halving_interval: table
            .halving_interval
            .map_or(default.halving_interval, |Whole(blocks)| blocks),
        maturity: table.maturity.map_or(default.maturity, |Whole(blocks)| blocks),
        max_block_size: table.max_block_size.map_or(default.max_block_size, |Size(bytes)| bytes),
        retargeting: table.retarget.unwrap_or_default(),
        half_life: table.half_life.map(|Time(time)| time.as_secs_f64().round() as u32),
    }
}

/// Builds the chain spec. An error is reported at the key of `[chain]` that has caused it.
fn chain(table: &ChainTable, cursor: Cursor<'_>, block_time: Duration) -> Parsed<ChainSpec> {
    let create =
        |table: &ChainTable| lab_chain(SCENARIO_CHAIN, block_time, chain_parameters(table));
    create(table).map_err(|error| {
        // The limits depend on each other, so a later key can make an earlier one valid. The key to
        // blame is the last one before which the chain was valid.
        let keys = keys_of::<ChainTable>();
        let is_valid_before = |index: &usize| {
            deserialize(cursor.with_only(&keys[..*index]))
                .is_ok_and(|table: ChainTable| create(&table).is_ok())
        };
        let blamed = (0..keys.len())
            .rev()
            .filter(is_valid_before)
            .find_map(|index| cursor.get(&keys[index]));
        blamed.unwrap_or(cursor).problem(error)
    })
}
