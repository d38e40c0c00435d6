//! Validates the part of a scenario that describes the lab: `[network]`, `[chain]`, `[[node]]` and
//! `[[link]]`.

use std::time::Duration;

use quarry_core::consensus::ChainSpec;
use quarry_core::util::format;

use super::cursor::{Cursor, Parsed};
use super::deserializer::deserialize;
use super::graph::LinkFile;
use super::inputs::InputReader;
use super::links::{self, Names, check_link_values};
use super::strategies::{self, GivenProgram};
use super::tables::{ChainTable, File, NetworkTable, keys_of};
use super::values::Time;
use super::{model, nodes};
use crate::model::chain::{ChainParameters, MAX_SPACING, Retargeting, SCENARIO_CHAIN, lab_chain};
use crate::model::config::{BackendKind, LabConfig};
use crate::model::desired::DesiredState;
use crate::model::limits;
use crate::model::topology::{Edge, Topology};
use crate::model::values::{LinkSettings, LinkShape};
use crate::scenario::attacker::Role;
use crate::scenario::source::Source;
use crate::scenario::strategy::Kind;

pub(super) const DEFAULT_BLOCK_TIME: Duration = Duration::from_secs(1);

/// Returns the validated configuration, its initial state, and the nodes with a strategy. With
/// `may_rotate`, the seed chooses the node that lacks a link in a random topology of odd degree.
pub(super) fn validate(
    file: &File,
    root: Cursor<'_>,
    reader: &mut InputReader<'_>,
    programs: &[GivenProgram],
    backend: BackendKind,
    may_rotate: bool,
) -> Parsed<(LabConfig, DesiredState, Vec<Role>)> {
    let (network, cursor) = (&file.network, root.at("network"));
    let tables = nodes::number(&file.node, root.at("node"), backend)?;
    let mut link_file = link_file(network, cursor, reader)?;
    let nodes = nodes::build((file, cursor), tables, link_file.as_mut(), reader, backend)?;
    let mut model = model::model(file, root, backend)?;
    let placement = model::placement(file, root, &nodes, reader, backend)?;
    model.bandwidths = model::bandwidths(file, &nodes, placement.as_ref(), backend)?;
    let attackers = strategies::validate(
        &nodes.tables,
        &nodes.configs,
        &nodes.names,
        programs,
        model.known_gamma(),
    )?;
    let is_program = |node| {
        attackers.iter().any(|role| role.node == node && matches!(role.kind, Kind::External(_)))
    };
    if nodes.tables.iter().any(|described| {
        described.cursor.get("strategy").is_some_and(|it| reader.is_flag(it))
            && described.nodes.clone().all(is_program)
    }) {
        reader.inputs.doubts.push(
            "--strategy replaces the strategy that --set gives its node; remove one of them"
                .to_owned(),
        );
    }
    for described in nodes.tables.iter().filter(|described| described.table.linked == Some(true)) {
        model::need_simulator(described.cursor, &["linked"], backend)?;
    }
    let linked = attackers.iter().filter(|role| role.is_linked);
    model.linked_attackers = linked.map(|role| role.node).collect();
    let names = Names { names: &nodes.names, attackers: &attackers };
    let block_time = network.block_time.map(|time| time.0);
    let spacing = block_time.unwrap_or(DEFAULT_BLOCK_TIME);
    limits::check_block_time(spacing, backend)
        .map_err(|error| cursor.at("block_time").invalid(error))?;
    check_link_values([network.latency, network.jitter], network.bandwidth, cursor, backend)?;
    let traffic = network.traffic.map_or(0.0, |rate| rate.0);
    limits::check_traffic(traffic, backend).map_err(|error| cursor.at("traffic").invalid(error))?;
    let mining = network.mining.unwrap_or(true);
    let cursor = cursor.get("links").unwrap_or(cursor.at("topology"));
    let (topology, links) = if let Some(list) = link_file {
        // The default of a built-in scenario is no statement about the user's file.
        let is_own = Source::built_in(&reader.source.name).is_none();
        let states =
            |key| root.at("network").get(key).is_some_and(|it| is_own || reader.is_flag(it));
        let has_regions = states("regions") || reader.inputs.names_regions;
        let has_default = states("latency") || has_regions || is_own && placement.is_some();
        list.check_weights(has_default)?;
        let mut links =
            list.links(names.names, |node| names.check_linked(node), backend, &mut reader.inputs)?;
        reader.inputs.doubts.extend(missing_latency(&links, file, root, has_default));
        reader.inputs.has_simblock_regions &= links.iter().any(|(_, link)| link.latency.is_none());
        let edges = links.iter().map(|(edge, _)| *edge).collect();
        links.retain(|(_, settings)| *settings != LinkSettings::default());
        (Topology::Edges(edges), links)
    } else {
        (
            links::topology(
                network,
                cursor,
                names,
                may_rotate && !links::adds_nodes(root),
                backend,
                &mut reader.inputs.doubts,
            )?,
            Vec::new(),
        )
    };
    let mut config = LabConfig {
        backend,
        model,
        placement,
        retargeting: retargeting(&file.chain, root.at("chain"), spacing, backend)?,
        groups: names.names.groups().to_vec(),
        nodes: nodes.configs,
        topology,
        link: LinkShape {
            latency: network.latency.map_or(Duration::ZERO, |delay| delay.0),
            jitter: network.jitter.map_or(Duration::ZERO, |delay| delay.0),
            bandwidth: network.bandwidth.and_then(|bits| bits.0),
        },
        links,
        chain: chain(&file.chain, root.at("chain"), spacing)?,
        block_time: block_time.or(mining.then_some(DEFAULT_BLOCK_TIME)),
        mining,
        traffic,
        seed: network.seed(),
        topology_seed: network.topology_seed(),
        // Connectivity is checked below, without the attackers.
        allow_disconnected: true,
    };
    let mut desired = DesiredState::initial(&config).map_err(|error| cursor.problem(error))?;
    links::apply_tables(file, root.at("link"), names, &mut config, &mut desired)?;
    links::check_connected(&desired, names, cursor)?;
    config.allow_disconnected = !attackers.is_empty();
    let inputs = &mut reader.inputs;
    let honest = || names.linked().filter(|node| !names.is_attacker(*node));
    if !config.model.linked_attackers.is_empty() && desired.components(honest()).len() > 1 {
        inputs.warnings.push(
            "all paths between some honest nodes lead through an attacker, which keeps \
             their blocks from each other; the results include that advantage"
                .to_owned(),
        );
    }
    inputs.doubts.extend(inputs.numbers.doubt(
        root,
        programs.iter().map(|(node, _)| node),
        names.names,
    ));
    inputs.warnings.extend(config.chain.half_life_warning());
    let is_placed = network.links.is_some()
        || config.placement.is_some()
        || !config.model.bandwidths.is_empty();
    let is_decided = |role: &Role| {
        let described = nodes.tables.iter().find(|it| it.nodes.contains(&role.node));
        described.is_some_and(|it| it.table.linked.is_some() || it.table.peers.is_some())
    };
    if let Some(role) = attackers.iter().find(|role| is_placed && !is_decided(role)) {
        inputs.doubts.push(format!(
            "the attacker {} would be outside the network's graph, regions and bandwidths, and \
             reach every node at once; in its [[node]] table, confirm this with `linked = false`, \
             or simulate it as one of the network's nodes with `linked = true`",
            names.names[role.node - 1]
        ));
    }
    inputs.doubts.extend(unusable_delays(&config, &desired, &attackers));
    Ok((config, desired, attackers))
}

/// Finds delays with which the network would not behave as they suggest.
fn unusable_delays(
    config: &LabConfig,
    desired: &DesiredState,
    attackers: &[Role],
) -> Option<String> {
    let (model, mut shapes) = (&config.model, desired.links.values().map(|link| link.shape));
    if shapes.clone().any(|shape| shape.jitter > shape.latency) {
        return Some(
            "the jitter of a link exceeds its latency, which would raise the mean delay, because no \
             delay is negative; lower `jitter`, or raise `latency`"
                .to_owned(),
        );
    }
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

/// Finds the links without a latency beside those to which the file gives one.
fn missing_latency(
    links: &[(Edge, LinkSettings)],
    file: &File,
    root: Cursor<'_>,
    has_default: bool,
) -> Option<String> {
    let blanks = links.iter().filter(|(_, link)| link.latency.is_none()).count();
    let adds_links = links::adds_nodes(root)
        || file.link.iter().any(|link| link.up == Some(true) && link.latency.is_none());
    ((blanks > 0 || adds_links) && blanks < links.len() && !has_default).then(|| {
        let which = match blanks {
            0 => "the links that the scenario adds".to_owned(),
            _ => format::count(blanks, "link"),
        };
        format!(
            "the file of links has no latency for {which}; set `latency` for them, in [network] or \
             with --set, even if it is 0"
        )
    })
}

/// Reads the file of `links`. If it comes from `--set`, it replaces the scenario's own topology.
fn link_file<'a>(
    network: &NetworkTable,
    table: Cursor<'a>,
    reader: &mut InputReader<'_>,
) -> Parsed<Option<LinkFile<'a>>> {
    let (Some(name), cursor) = (&network.links, table.at("links")) else {
        return Ok(None);
    };
    match table.get("topology") {
        Some(topology) if reader.is_flag(topology) || !reader.is_flag(cursor) => {
            Err(topology.invalid("`links` gives the links too; give only one of them"))
        }
        _ => LinkFile::read(reader, (name, cursor)).map(Some),
    }
}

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
        } else if !(block_time..=limits::YEAR).contains(&half_life) {
            return Err(cursor.expected("from one block time to 365 days"));
        }
    }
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
            half_life: table.half_life.map(|time| time.0.as_secs_f64().round() as u32),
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
