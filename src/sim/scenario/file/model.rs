//! Validates `[model]` and the regions: what a file says about distances, bandwidths and relay.

use std::time::Duration;

use quarry_core::util::input::escape_controls;
use quarry_core::util::units::format_duration;

use super::cursor::{Cursor, Parsed};
use super::inputs::InputReader;
use super::matrix::{self, MatrixError};
use super::nodes::Nodes;
use super::tables::{File, NetworkTable};
use super::values::{Fraction, Size, Time, Weight};
use crate::model::chain::EMPTY_BLOCK_SIZE;
use crate::model::config::{BackendKind, Model, Relay, TieRule};
use crate::model::limits;
use crate::model::regions::{self, DEFAULT_TABLE, Placement, Region, is_same_name};
use crate::model::spreadsheet::{is_missing, shown};
use crate::model::values::{Bandwidth, Delay, NodeBandwidth, TrafficRate};

/// Maximum size of a matrix, which is enough for the most regions.
const MAX_MATRIX_BYTES: u64 = 8 << 20;
/// Maximum number of regions that an error lists.
const MAX_LISTED_REGIONS: usize = 12;
/// The keys of `[model]` that only the simulator accepts, whatever their value.
const SIMULATED_KEYS: [&str; 6] =
    ["gamma", "block_size", "miss_rate", "miss_size", "upload", "download"];

/// Rejects any of these keys of a table, unless the simulator will run the scenario.
pub(super) fn need_simulator(table: Cursor<'_>, keys: &[&str], backend: BackendKind) -> Parsed<()> {
    match keys.iter().find_map(|key| table.get(key)) {
        Some(entry) if backend == BackendKind::Nodes => Err(entry.invalid(limits::ONLY_SIMULATED)),
        _ => Ok(()),
    }
}

/// Overwrites the upload rate and the download rate, each only if it is given.
fn set_bandwidth(bandwidth: &mut NodeBandwidth, [upload, download]: [Option<Bandwidth>; 2]) {
    if let Some(Bandwidth(bits)) = upload {
        bandwidth.upload = bits;
    }
    if let Some(Bandwidth(bits)) = download {
        bandwidth.download = bits;
    }
}

/// Validates `[model]`. The caller fills in the fields about single nodes, `bandwidths` and
/// `linked_attackers`.
pub(super) fn model(file: &File, root: Cursor<'_>, backend: BackendKind) -> Parsed<Model> {
    let table = &file.model;
    let cursor = root.at("model");
    let default = Model::default();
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
            let reason = "`gamma` decides ties too; give only one of them";
            return Err(cursor.at("ties").invalid(reason));
        }
    }

    let block_size = table.block_size.map(|Size(bytes)| bytes);
    if block_size.is_some_and(|size| size < EMPTY_BLOCK_SIZE) {
        let least = format!("at least {EMPTY_BLOCK_SIZE} bytes, the size of an empty block");
        return Err(cursor.at("block_size").expected(least));
    }
    if block_size.is_some() && file.network.traffic.is_some_and(|TrafficRate(rate)| rate > 0.0) {
        let reason = "`traffic` sets the size of the blocks too; give only one of them";
        return Err(cursor.at("block_size").invalid(reason));
    }

    Ok(Model {
        // Validating the steps sets this if one of them needs real transactions.
        signs_payments: false,
        hop: delay(table.hop_delay, "hop_delay", default.hop)?,
        validation: delay(table.validation_delay, "validation_delay", default.validation)?,
        reaction: delay(table.reaction_delay, "reaction_delay", default.reaction)?,
        gamma: table.gamma.map(|Fraction(gamma)| gamma),
        ties,
        linked_attackers: Vec::new(),
        relay,
        block_size,
        miss_rate: table.miss_rate.map_or(default.miss_rate, |Fraction(rate)| rate),
        miss_size: table.miss_size.map_or(default.miss_size, |Fraction(size)| size),
        bandwidths: Vec::new(),
    })
}

/// Returns the built-in table of regions called `name`, or else reads the CSV matrix at that path.
fn load_regions(
    name: &str,
    reader: &mut InputReader<'_>,
    cursor: Cursor<'_>,
) -> Parsed<Vec<Region>> {
    if let Some(regions) = regions::built_in(name) {
        reader.inputs.has_simblock_regions = regions::is_simblock(name);
        return Ok(regions);
    }
    let (shown, text) = reader.read(name, cursor, MAX_MATRIX_BYTES).map_err(|error| {
        let tables = regions::TABLES;
        cursor.invalid(format!("expected {tables} or a CSV file, but {error}"))
    })?;
    matrix::parse(&text).map_err(|MatrixError { line, column, message }| {
        let column = column.map(|column| format!(", column {column}")).unwrap_or_default();
        cursor.invalid(format!("{shown}, line {line}{column}: {message}"))
    })
}

/// Returns the index of a region. The error lists the regions that exist.
fn find_region(regions: &[Region], name: &str) -> Result<usize, String> {
    if let Some(index) = regions.iter().position(|region| is_same_name(&region.name, name)) {
        return Ok(index);
    }
    let mut names: Vec<_> = regions
        .iter()
        .take(MAX_LISTED_REGIONS)
        .map(|region| escape_controls(&region.name))
        .collect();
    if regions.len() > MAX_LISTED_REGIONS {
        names.push("…".to_owned());
    }
    Err(format!("one of {}", names.join(", ")))
}

/// Whether a cell in a file of nodes names a region, rather than marking a missing value. `NA`
/// counts as a region, because it can mean North America.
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
    let uses_regions = !file.region.is_empty()
        || rows().any(|(_, row)| row.region.as_deref().is_some_and(is_region))
        || file.node.iter().any(|node| node.region.is_some());
    let name = match file.network.regions.as_deref() {
        Some(name) => name,
        None if uses_regions => DEFAULT_TABLE,
        None => return Ok(None),
    };

    let cursor = root.at("network").at("regions");
    let files_before = reader.inputs.files.len();
    let mut regions = load_regions(name, reader, cursor)?;
    let is_built_in = reader.inputs.files.len() == files_before;
    limits::check_delay(longest_delay(&regions, &file.network), backend)
        .map_err(|error| cursor.invalid(error))?;
    change_regions(&mut regions, file, root, backend)?;

    let given = given_regions(&regions, nodes)?;
    // All built-in tables have the same names, so choosing one changes only latencies and bandwidths.
    let gives_only_latencies = is_built_in
        && reader.is_flag(cursor)
        && nodes.file.is_some()
        && rows().all(|(_, row)| row.bandwidth.iter().all(Option::is_some));
    reader.inputs.names_regions = given.iter().any(Option::is_some) && !gives_only_latencies;
    Ok(Some(Placement::new(regions, &given, file.network.topology_seed())))
}

/// The longest latency between two regions, plus the latency and the jitter of `[network]`.
fn longest_delay(regions: &[Region], network: &NetworkTable) -> Duration {
    let latencies = regions.iter().flat_map(|region| &region.latencies);
    let mut longest = latencies.copied().max().unwrap_or_default();
    for Delay(delay) in [network.latency, network.jitter].into_iter().flatten() {
        longest = longest.saturating_add(delay);
    }
    longest
}

/// Applies the bandwidths of `[model]` to all regions, and then the `[[region]]` tables.
fn change_regions(
    regions: &mut [Region],
    file: &File,
    root: Cursor<'_>,
    backend: BackendKind,
) -> Parsed<()> {
    for region in regions.iter_mut() {
        set_bandwidth(&mut region.bandwidth, [file.model.upload, file.model.download]);
    }

    let mut changed = Vec::new();
    for (table, cursor) in file.region.iter().zip(root.at("region").items()) {
        need_simulator(cursor, &["upload", "download"], backend)?;
        let index =
            find_region(regions, &table.name).map_err(|known| cursor.at("name").expected(known))?;
        if changed.contains(&index) {
            return Err(cursor.at("name").invalid("an earlier [[region]] has this name"));
        }
        changed.push(index);

        let region = &mut regions[index];
        set_bandwidth(&mut region.bandwidth, [table.upload, table.download]);
        if let Some(Weight(weight)) = table.weight {
            region.weight = weight;
        }
        if regions.iter().all(|region| region.weight == 0.0) {
            return Err(cursor.at("weight").invalid("at least one region needs a weight above 0"));
        }
    }
    Ok(())
}

/// Returns the index of each node's region, if its row or its `[[node]]` table names one. The table
/// takes precedence.
fn given_regions(regions: &[Region], nodes: &Nodes<'_>) -> Parsed<Vec<Option<usize>>> {
    let mut given = vec![None; nodes.names.len()];
    if let Some(file) = &nodes.file {
        for (node, row) in &file.rows {
            let Some(name) = row.region.as_deref() else {
                continue;
            };
            match find_region(regions, name) {
                Ok(index) => given[node - 1] = Some(index),
                Err(known) if is_region(name) => {
                    let message = format!("unknown region {}: expected {known}", shown(name));
                    return Err(file.error(row, message));
                }
                // The cell marks a missing value.
                Err(_) => {}
            }
        }
    }
    for described in &nodes.tables {
        if let Some(name) = &described.table.region {
            let index = find_region(regions, name)
                .map_err(|known| described.cursor.at("region").expected(known))?;
            given[described.indices()].fill(Some(index));
        }
    }
    Ok(given)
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
    let mut bandwidths: Vec<_> = (1..=nodes.names.len()).map(of_node).collect();

    if let Some(file) = &nodes.file {
        for (node, row) in &file.rows {
            let is_limited = row.bandwidth.iter().flatten().any(|Bandwidth(bits)| bits.is_some());
            if backend == BackendKind::Nodes && is_limited {
                let message = format!("`upload` or `download`: {}", limits::ONLY_SIMULATED);
                return Err(file.error(row, message));
            }
            set_bandwidth(&mut bandwidths[node - 1], row.bandwidth);
        }
    }
    for described in &nodes.tables {
        need_simulator(described.cursor, &["upload", "download"], backend)?;
        for bandwidth in &mut bandwidths[described.indices()] {
            set_bandwidth(bandwidth, [described.table.upload, described.table.download]);
        }
    }

    let is_unlimited = |bandwidth: &NodeBandwidth| *bandwidth == NodeBandwidth::default();
    if backend == BackendKind::Nodes || bandwidths.iter().all(is_unlimited) {
        bandwidths.clear();
    }
    Ok(bandwidths)
}
