//! Writes the network with which a run starts, in the form that a scenario can read.

use std::borrow::Cow;
use std::path::Path;

use super::files::{GRAPH_LINKS, GRAPH_NODES, LINK_COLUMNS, NODE_COLUMNS};
use super::output::Output;
use crate::error::LabError;
use crate::model::config::LabConfig;
use crate::model::desired::{DesiredState, millis};
use crate::model::spreadsheet::cell;

/// Like [`cell`], but also keeps a name from being read as a comment.
fn name_cell(text: &str) -> Cow<'_, str> {
    if text.starts_with('#') { cell(&format!("'{text}")).into_owned().into() } else { cell(text) }
}

/// Converts bit/s to Mbit/s. An unlimited bandwidth becomes `inf`, which pandas reads as a number.
fn megabits(bits: Option<u64>) -> f64 {
    bits.map_or(f64::INFINITY, |bits| bits as f64 / 1e6)
}

/// Writes `graph-links.csv` and `graph-nodes.csv` into `directory`.
pub(super) fn write(directory: &Path, config: &LabConfig) -> Result<(), LabError> {
    write_links(directory, config)?;
    write_nodes(directory, config)
}

fn write_links(directory: &Path, config: &LabConfig) -> Result<(), LabError> {
    let mut links = Output::csv(directory, GRAPH_LINKS, LINK_COLUMNS)?;
    for ((a, b), shape) in DesiredState::initial(config)?.open_links() {
        let [a, b] = [a, b].map(|node| name_cell(&config.nodes[node - 1].name));
        let [latency, jitter] = [shape.latency, shape.jitter].map(millis);
        links.line(format_args!("{a},{b},{latency},{jitter},{}", megabits(shape.bandwidth)))?;
    }
    links.flush()
}

fn write_nodes(directory: &Path, config: &LabConfig) -> Result<(), LabError> {
    let mut nodes = Output::csv(directory, GRAPH_NODES, NODE_COLUMNS)?;
    for (number, node) in (1..).zip(&config.nodes) {
        let group = config.group_of(number).map_or("", |group| &group.name);
        let region =
            config.placement.as_ref().map_or("", |placement| &placement.region(number).name);
        let [label, group, region] = [&node.name, group, region].map(name_cell);
        let bandwidth = config.model.bandwidths.get(number - 1).copied().unwrap_or_default();
        let [upload, download] = [bandwidth.upload, bandwidth.download].map(megabits);
        nodes.line(format_args!("{label},{group},{},{region},{upload},{download}", node.share))?;
    }
    nodes.flush()
}
