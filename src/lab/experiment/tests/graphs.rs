//! The network of a run: its own seed, and its files.

use std::fs;

use quarry_sim::report::record_level::RecordLevel;

use super::run::{Files, run_with, scenario};

fn with_graph(text: &str) -> Files {
    run_with(&scenario(text), |settings| {
        (settings.record, settings.writes_graph) = (RecordLevel::Blocks, true);
    })
}

#[test]
fn written_graph_gives_the_same_blocks() {
    let attacker = "{ name = '#x', share = 0.3, strategy = 'selfish', linked = true }";
    let tables = format!("node = [{attacker}, {{ name = '=pool', count = 3, share = 0.41 }}]");
    let shaped = "network.latency = '33.333ms'\nnetwork.jitter = '7ms'\nnetwork.bandwidth = '3333kbit'\n\
                  network.regions = 'internet-2019'\nlink = [{ a = '2-4', b = '2-4', up = true, latency = 0 }]";
    let common = "model.block_size = '20kB'\nend.blocks = 60";
    for (count, tables, kept) in [(23, &*tables, attacker), (300, "", "")] {
        let nodes = format!("{common}\n{tables}\n{shaped}\nnetwork.nodes = {count}");
        let first = with_graph(&format!("{nodes}\nnetwork.topology = 'random:3'"));
        let directory = tempfile::tempdir().unwrap();
        let [link_file, node_file] = ["links", "nodes"].map(|key| {
            let name = format!("graph-{key}.csv");
            fs::write(directory.path().join(&name), &first.0[&name]).unwrap();
            format!("network.{key} = {:?}", directory.path().join(name))
        });
        assert!(first.0["blocks.csv"].contains("true"), "some blocks are stale");
        for text in [nodes, format!("{common}\nnode = [{kept}]\n{node_file}")] {
            let again = with_graph(&format!("{text}\n{link_file}"));
            for name in ["blocks.csv", "graph-links.csv", "graph-nodes.csv"] {
                assert!(again.0[name] == first.0[name], "{name}:\n{text}");
            }
        }
    }
}

#[test]
fn each_seed_changes_only_its_own_part() {
    let [first, other_luck, other_network] = [(1, 1), (2, 1), (1, 2)].map(|(seed, topology)| {
        let files = with_graph(&format!(
            "end.blocks = 20\n[network]\nnodes = 20\nregions = 'internet-2019'\nseed = {seed}\n\
             topology_seed = {topology}"
        ));
        (files.0["graph-links.csv"].clone(), files.rows("blocks.csv", &["miner", "found_at"]))
    });
    assert!(first.0 == other_luck.0 && first.1 != other_luck.1);
    assert!(first.0 != other_network.0 && first.1 == other_network.1);
}
