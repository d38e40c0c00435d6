//! Validates `[model]` and the regions: what a file says about distances, bandwidths and relay.

use std::time::Duration;

use quarry_core::util::input::escape_controls;
use quarry_core::util::units::format_duration;

use super::cursor::{Cursor, Parsed};
use super::inputs::InputReader;
use super::matrix;
use super::nodes::Nodes;
use super::tables::File;
use super::values::Time;
use crate::model::chain::EMPTY_BLOCK_SIZE;
use crate::model::config::{BackendKind, Model, Relay, TieRule};
use crate::model::limits;
use crate::model::regions::{self, DEFAULT_TABLE, Placement, Region, is_same_name};
use crate::model::spreadsheet::{is_missing, shown};
use crate::model::values::{Bandwidth, NodeBandwidth};

/// Maximum size of a matrix, which is enough for the most regions.
const MAX_MATRIX_BYTES: u64 = 8 << 20;
/// The regions that an error lists.
const MAX_LISTED: usize = 12;
const SIMULATED_KEYS: [&str; 6] =
    ["gamma", "block_size", "miss_rate", "miss_size", "upload", "download"];

/// Rejects any of these keys of a table, unless the simulator will run the scenario.
pub(super) fn need_simulator(table: Cursor<'_>, keys: &[&str], backend: BackendKind) -> Parsed<()> {
    match keys.iter().find_map(|key| table.get(key)) {
        Some(entry) if backend == BackendKind::Nodes => Err(entry.invalid(limits::ONLY_SIMULATED)),
        _ => Ok(()),
    }
}

/// Replaces each direction that is given.
fn set_bandwidth(bandwidth: &mut NodeBandwidth, [upload, download]: [Option<Bandwidth>; 2]) {
    bandwidth.upload = upload.map_or(bandwidth.upload, |bits| bits.0);
    bandwidth.download = download.map_or(bandwidth.download, |bits| bits.0);
}

/// Returns the model without what it says about single nodes.
pub(super) fn model(file: &File, root: Cursor<'_>, backend: BackendKind) -> Parsed<Model> {
    let (table, cursor, default) = (&file.model, root.at("model"), Model::default());
    let delay = |given: Option<Time>, key, default| match given {
        Some(Time(delay)) if delay > limits::YEAR => {
            let most = format_duration(limits::YEAR);
            Err(cursor.at(key).expected(format!("at most {most}")))
        }
        Some(Time(delay)) => Ok(delay),
        None => Ok(default),
    };
    let relay = table.relay.unwrap_or_default();
    if relay != Relay::Flood {
        need_simulator(cursor, &["relay"], backend)?;
    }
    need_simulator(cursor, &SIMULATED_KEYS, backend)?;
    let ties = table.ties.unwrap_or_default();
    if ties != TieRule::FirstSeen {
        need_simulator(cursor, &["ties"], backend)?;
        if table.gamma.is_some() {
            return Err(cursor
                .at("ties")
                .invalid("`gamma` decides ties too; give only one of them"));
        }
    }
    let block_size = table.block_size.map(|size| size.0);
    if block_size.is_some_and(|size| size < EMPTY_BLOCK_SIZE) {
        let least = format!("at least {EMPTY_BLOCK_SIZE} bytes, the size of an empty block");
        return Err(cursor.at("block_size").expected(least));
    } else if block_size.is_some() && file.network.traffic.is_some_and(|rate| rate.0 > 0.0) {
        let reason = "`traffic` sets the size of the blocks too; give only one of them";
        return Err(cursor.at("block_size").invalid(reason));
    }
    Ok(Model {
        // The steps decide this.
        signs_payments: false,
        hop: delay(table.hop_delay, "hop_delay", default.hop)?,
        validation: delay(table.validation_delay, "validation_delay", default.validation)?,
        reaction: delay(table.reaction_delay, "reaction_delay", default.reaction)?,
        gamma: table.gamma.map(|gamma| gamma.0),
        ties,
        linked_attackers: Vec::new(),
        relay,
        block_size,
        miss_rate: table.miss_rate.map_or(default.miss_rate, |rate| rate.0),
        miss_size: table.miss_size.map_or(default.miss_size, |size| size.0),
        bandwidths: Vec::new(),
    })
}

/// Returns a built-in table, or reads a matrix.
fn table(name: &str, reader: &mut InputReader<'_>, cursor: Cursor<'_>) -> Parsed<Vec<Region>> {
    if let Some(regions) = regions::built_in(name) {
        reader.inputs.has_simblock_regions = regions::is_simblock(name);
        return Ok(regions);
    }
    let (shown, text) = reader.read(name, cursor, MAX_MATRIX_BYTES).map_err(|error| {
        let tables = regions::TABLES;
        cursor.invalid(format!("expected {tables} or a CSV file, but {error}"))
    })?;
    matrix::parse(&text).map_err(|((line, column), message)| {
        cursor.invalid(format!("{shown}, line {line}, column {column}: {message}"))
    })
}

/// The error lists the regions.
fn find(regions: &[Region], name: &str) -> Result<usize, String> {
    let found = regions.iter().position(|region| is_same_name(&region.name, name));
    found.ok_or_else(|| {
        let names = regions.iter().map(|region| escape_controls(&region.name));
        let mut names = Vec::from_iter(names.take(MAX_LISTED));
        names.extend((regions.len() > MAX_LISTED).then(|| "…".to_owned()));
        format!("one of {}", names.join(", "))
    })
}

/// Whether a cell of a file of nodes is meant as a region. `NA` can be North America.
fn is_region(cell: &str) -> bool {
    !is_missing(cell) || cell.eq_ignore_ascii_case("NA")
}

/// Returns the region of each node, if the file has regions.
pub(super) fn placement(
    file: &File,
    root: Cursor<'_>,
    nodes: &Nodes<'_>,
    reader: &mut InputReader<'_>,
    backend: BackendKind,
) -> Parsed<Option<Placement>> {
    let rows = || nodes.file.iter().flat_map(|file| &file.rows);
    let is_used = !file.region.is_empty()
        || rows().any(|(_, row)| row.region.as_deref().is_some_and(is_region))
        || file.node.iter().any(|node| node.region.is_some());
    let Some(name) = file.network.regions.as_deref().or(is_used.then_some(DEFAULT_TABLE)) else {
        return Ok(None);
    };
    let (network, cursor) = (&file.network, root.at("network").at("regions"));
    let files = reader.inputs.files.len();
    let mut regions = table(name, reader, cursor)?;
    // All built-in tables have the same names, so choosing one changes only latencies and bandwidths.
    let has_bandwidths = || rows().all(|(_, row)| row.bandwidth.iter().all(Option::is_some));
    let gives_only_latencies = reader.inputs.files.len() == files
        && reader.is_flag(cursor)
        && nodes.file.is_some()
        && has_bandwidths();
    let longest = regions.iter().flat_map(|region| &region.latencies).max();
    let others = [network.latency, network.jitter].into_iter().flatten();
    let longest =
        others.fold(*longest.unwrap_or(&Duration::ZERO), |sum, delay| sum.saturating_add(delay.0));
    limits::check_delay(longest, backend).map_err(|error| cursor.invalid(error))?;
    for region in &mut regions {
        set_bandwidth(&mut region.bandwidth, [file.model.upload, file.model.download]);
    }
    let mut changed = Vec::new();
    for (table, cursor) in file.region.iter().zip(root.at("region").items()) {
        need_simulator(cursor, &["upload", "download"], backend)?;
        let index = find(&regions, &table.name).map_err(|all| cursor.at("name").expected(all))?;
        if changed.contains(&index) {
            return Err(cursor.at("name").invalid("an earlier [[region]] has this name"));
        }
        changed.push(index);
        let region = &mut regions[index];
        set_bandwidth(&mut region.bandwidth, [table.upload, table.download]);
        region.weight = table.weight.map_or(region.weight, |weight| weight.0);
        if regions.iter().all(|region| region.weight == 0.0) {
            return Err(cursor.at("weight").invalid("at least one region needs a weight above 0"));
        }
    }
    let mut given = vec![None; nodes.names.len()];
    if let Some(file) = &nodes.file {
        for (node, row) in &file.rows {
            let unknown = |name, all| {
                file.error(row, format!("unknown region {}: expected {all}", shown(name)))
            };
            let index = row
                .region
                .as_deref()
                .filter(|name| is_region(name) || find(&regions, name).is_ok())
                .map(|name| find(&regions, name).map_err(|all| unknown(name, all)));
            given[node - 1] = index.transpose()?;
        }
    }
    for described in &nodes.tables {
        if let Some(name) = &described.table.region {
            let index =
                find(&regions, name).map_err(|all| described.cursor.at("region").expected(all))?;
            given[described.indices()].fill(Some(index));
        }
    }
    reader.inputs.names_regions = given.iter().any(Option::is_some) && !gives_only_latencies;
    Ok(Some(Placement::new(regions, &given, network.topology_seed())))
}

/// Returns [`Model::bandwidths`]. Real nodes get only the latencies of a table.
pub(super) fn bandwidths(
    file: &File,
    nodes: &Nodes<'_>,
    placement: Option<&Placement>,
    backend: BackendKind,
) -> Parsed<Vec<NodeBandwidth>> {
    let mut default = NodeBandwidth::default();
    set_bandwidth(&mut default, [file.model.upload, file.model.download]);
    let of_node = |node| placement.map_or(default, |placement| placement.region(node).bandwidth);
    let mut all = Vec::from_iter((1..=nodes.names.len()).map(of_node));
    if let Some(file) = &nodes.file {
        for (node, row) in &file.rows {
            if backend == BackendKind::Nodes
                && row.bandwidth.iter().flatten().any(|bits| bits.0.is_some())
            {
                return Err(
                    file.error(row, format!("`upload` or `download`: {}", limits::ONLY_SIMULATED))
                );
            }
            set_bandwidth(&mut all[node - 1], row.bandwidth);
        }
    }
    for described in &nodes.tables {
        need_simulator(described.cursor, &["upload", "download"], backend)?;
        for bandwidth in &mut all[described.indices()] {
            set_bandwidth(bandwidth, [described.table.upload, described.table.download]);
        }
    }
    if backend == BackendKind::Nodes || all.iter().all(|own| *own == NodeBandwidth::default()) {
        all.clear();
    }
    Ok(all)
}
