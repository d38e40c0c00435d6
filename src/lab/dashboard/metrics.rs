//! `/metrics`: what only the lab can see, because it compares all nodes.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::IntoResponse;
use quarry_core::primitives::BlockHash;
use quarry_core::util::build::VERSION;
use quarry_http::MetricsPage;
use quarry_sim::model::event::Event;
use quarry_sim::model::log::Log;
use quarry_sim::model::status::{NodeStatus, Status};

use super::response::{Handled, busy, run_blocking};
use super::site::Site;

/// `GET /metrics`: responds with the lab's gauges in the Prometheus text format.
pub(super) async fn metrics(State(site): State<Arc<Site>>, headers: HeaderMap) -> Handled {
    let _waiting = site.capacity(&headers).waiting.try_acquire().map_err(|_| busy())?;
    let network = Arc::clone(&site.network);
    let work = move || {
        let mut status = network.status("");
        if network.has_removed_stopped_nodes() {
            status.nodes.retain(|node| !node.state.is_down());
        }
        render(&status, network.log())
    };
    Ok(run_blocking(&site.scrapes, work).await?.into_response())
}

fn render(status: &Status, log: &Log) -> MetricsPage {
    let running = status.nodes.iter().filter(|node| node.up);
    let mut tips: BTreeSet<_> = running.clone().map(|node| (node.height, node.tip)).collect();
    let mut node_count = status.nodes.len();
    let mut running_count = running.count();
    let mut tip_count = tips.len();
    // A large simulation lists only a sample of its nodes, and its census counts all of them.
    if let Some(census) = status.census() {
        tips.extend(census.tips.iter().map(|tip| (tip.height, tip.hash)));
        node_count = census.nodes;
        running_count = census.running;
        tip_count = census.tip_count;
    }

    let mut page = MetricsPage::default();
    page.labelled(
        "gauge",
        "quarry_lab_info",
        "Always 1, with the lab's `version` and `chain`.",
        ["version", "chain"],
        [([VERSION, status.chain.as_str()], 1)],
    );
    page.gauge(
        "quarry_lab_ready",
        "1 once all nodes have been started and linked, otherwise 0.",
        u8::from(status.ready),
    );
    page.gauge("quarry_lab_nodes", "Nodes of the lab.", node_count);
    page.gauge(
        "quarry_lab_nodes_down",
        "Nodes that are starting, stopped, failed or unresponsive.",
        node_count.saturating_sub(running_count),
    );
    page.gauge("quarry_lab_tips", "Different tips among the running nodes.", tip_count);
    page.gauge(
        "quarry_lab_fork_depth",
        "Blocks between the highest tip and the last block that all running nodes have in their \
         chains.",
        fork_depth(tips, log),
    );

    let labels = |node: &NodeStatus| [node.node.to_string(), node.name.clone()];
    page.labelled(
        "gauge",
        "quarry_lab_node_up",
        "1 if the node with this `number` and `name` is running, otherwise 0.",
        ["number", "name"],
        status.nodes.iter().map(|node| (labels(node), u8::from(node.up))),
    );
    page.labelled(
        "gauge",
        "quarry_lab_node_height",
        "Height of the last known tip of the node with this `number` and `name`.",
        ["number", "name"],
        status.nodes.iter().map(|node| (labels(node), node.height)),
    );
    page
}

/// Returns the distance from the highest of `tips` to their common ancestor, or a lower bound if the
/// log does not reach that block.
fn fork_depth(mut tips: BTreeSet<(u32, BlockHash)>, log: &Log) -> u32 {
    let highest = match tips.last() {
        Some((height, _)) if tips.len() > 1 => *height,
        _ => return 0,
    };
    let records = log.records();
    let blocks = records.iter().filter_map(|record| match record.event {
        Event::Block { hash, parent, .. } => Some((hash, parent)),
        _ => None,
    });
    let parents: HashMap<_, _> = blocks.collect();

    // Replace the highest block by its parent, until one block is left.
    while tips.len() > 1
        && let Some((height, hash)) = tips.pop_last()
    {
        if height > 0
            && let Some(parent) = parents.get(&hash)
        {
            tips.insert((height - 1, *parent));
        }
    }
    tips.first().map_or(0, |(common, _)| highest - common)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fork_depth_counts_from_the_common_ancestor_or_the_start_of_the_log() {
        let hash = |branch: u32, height: u32| -> BlockHash {
            format!("{branch:032x}{height:032x}").parse().unwrap()
        };
        // The log starts at height 10. Branch 2 leaves branch 1 after height 15, and branch 3 earlier
        // than the log knows.
        let log = Log::new();
        for (branch, heights) in [(1, 10..=20), (2, 16..=18), (3, 10..=12)] {
            for height in heights {
                let parent_branch = if height == 16 { 1 } else { branch };
                log.push(Event::Block {
                    hash: hash(branch, height),
                    parent: hash(parent_branch, height - 1),
                    height,
                    transactions: 1,
                    size: 200,
                    payments: Vec::new(),
                    chain_work: height.into(),
                });
            }
        }
        for (tips, depth) in [
            (&[][..], 0),
            (&[(1, 20)], 0),
            (&[(1, 20), (1, 19)], 1),
            (&[(1, 16), (2, 16)], 1),
            (&[(1, 20), (1, 19), (2, 18)], 5),
            (&[(1, 20), (3, 12)], 11),
            (&[(1, 20), (1, 2)], 18),
        ] {
            let set = tips.iter().map(|&(it, height)| (height, hash(it, height)));
            assert_eq!(fork_depth(set.collect(), &log), depth, "{tips:?}");
        }
    }
}
